//! Flags that select a zone and a shard, for parameters with overrides.

use cairn_ruleset::scope::{self, Scope};
use serde_json::{Map, Value};

/// A zone and a shard.
#[derive(Clone, Debug, Default, clap::Args)]
pub struct ScopeArgs {
    /// Zone whose parameter overrides apply [default: the agent's zone]
    #[arg(long, value_name = "NAME", value_parser = zone)]
    zone: Option<String>,
    /// Shard whose parameter overrides apply [default: the agent's shard]
    #[arg(long, value_name = "NAME", value_parser = shard)]
    shard: Option<String>,
}

impl ScopeArgs {
    /// Adds the zone and shard to an API request.
    pub fn add_to(&self, fields: &mut Map<String, Value>) {
        for (name, value) in [("zone", &self.zone), ("shard", &self.shard)] {
            if let Some(value) = value {
                fields.insert(name.to_owned(), value.clone().into());
            }
        }
    }

    /// Returns each flag's name and whether it is set.
    pub fn options(&self) -> [(&'static str, bool); 2] {
        [("--zone", self.zone.is_some()), ("--shard", self.shard.is_some())]
    }

    /// Returns the scope for local evaluation, where no agent supplies defaults.
    pub fn scope(&self) -> Scope {
        Scope { zone: self.zone.clone(), shard: self.shard.clone() }
    }
}

pub fn zone(text: &str) -> Result<String, String> {
    name("zone", text)
}

pub fn shard(text: &str) -> Result<String, String> {
    name("shard", text)
}

fn name(kind: &'static str, text: &str) -> Result<String, String> {
    scope::check_name(kind, text).map(|()| text.to_owned()).map_err(|error| error.to_string())
}
