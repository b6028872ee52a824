//! Flags for the state that a game supplies besides a trigger's fields: counters and active timers.

use serde_json::{Map, Value};

/// Counters and timers.
#[derive(Clone, Debug, Default, clap::Args)]
pub struct StateArgs {
    /// Set the value of a counter (repeatable)
    #[arg(long, value_name = "NAME=N", value_parser = count)]
    counter: Vec<(String, u64)>,
    /// Set whether a timer is active, such as night_hunt=true (repeatable)
    #[arg(long, value_name = "NAME=BOOL", value_parser = active)]
    active: Vec<(String, bool)>,
}

impl StateArgs {
    /// Adds the counters and timers to an API request.
    pub fn add_to(&self, fields: &mut Map<String, Value>) {
        if !self.counter.is_empty() {
            let counters = self.counter.iter().map(|(name, n)| (name.clone(), (*n).into()));
            fields.insert("counters".to_owned(), counters.collect::<Map<_, _>>().into());
        }
        if !self.active.is_empty() {
            let active = self.active.iter().map(|(name, on)| (name.clone(), (*on).into()));
            fields.insert("active".to_owned(), active.collect::<Map<_, _>>().into());
        }
    }

    /// Returns each flag's name and whether it is set.
    pub fn options(&self) -> [(&'static str, bool); 2] {
        [("--counter", !self.counter.is_empty()), ("--active", !self.active.is_empty())]
    }
}

fn count(text: &str) -> Result<(String, u64), String> {
    pair(text, "NAME=N with a whole number of at least 0")
}

fn active(text: &str) -> Result<(String, bool), String> {
    pair(text, "NAME=true or NAME=false")
}

fn pair<T: std::str::FromStr>(text: &str, expected: &str) -> Result<(String, T), String> {
    let (name, value) = text.split_once('=').ok_or_else(|| format!("write {expected}"))?;
    let value = value.parse().map_err(|_| format!("`{value}` is not valid; write {expected}"))?;
    Ok((name.to_owned(), value))
}
