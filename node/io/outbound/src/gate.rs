//! The definitions of metric gates: `[gates.NAME]` in a controller's settings.

use std::collections::BTreeMap;
use std::time::Duration;

use cairn_control::rollout::MetricGate;
use cairn_gossip::rollout::gate_name;
use cairn_types::duration;
use cairn_types::failure::Failure;

use crate::http;
use crate::prometheus::{self, Prometheus};
use crate::settings::{Table, tables};

/// Settings with more gates are rejected.
const GATES_MAX: usize = 256;
const KEYS: [&str; 5] = ["command", "min", "max", "interval", "timeout"];
/// A common scrape interval. Measuring more often would return the same samples.
const DEFAULT_INTERVAL: Duration = Duration::from_secs(15);
const DEFAULT_TIMEOUT: Duration = Duration::from_secs(10);

/// A controller's gates, by name.
pub type Gates = BTreeMap<String, Gate>;

#[derive(Clone)]
pub struct Gate {
    pub source: Source,
    pub rule: MetricGate,
    /// A measurement that takes longer is an error.
    pub timeout: Duration,
}

impl Gate {
    pub fn ca_file(&self) -> Option<&str> {
        match &self.source {
            Source::Prometheus(server) => server.endpoint.ca_file(),
            Source::Command(_) => None,
        }
    }

    /// Returns what all controllers must agree on, which excludes paths, proxies and tokens. It reads `url_file`,
    /// and is a secret. Controllers of different releases compare it, so its form is fixed.
    pub fn definition(&self) -> String {
        let source = match &self.source {
            Source::Prometheus(server) => server.definition(),
            Source::Command(line) => line.as_str().into(),
        };
        let MetricGate { min, max, interval } = self.rule;
        serde_json::json!([source, min, max, interval.as_millis(), self.timeout.as_millis()])
            .to_string()
    }
}

/// The source of a gate's values.
#[derive(Clone)]
pub enum Source {
    Prometheus(Box<Prometheus>),
    /// A command line that prints them.
    Command(String),
}

/// Rejects a command line that this host cannot run.
pub type ValidateCommand = fn(&str) -> Result<(), &'static str>;

/// Parses the setting `gates`, and reads the files that it names.
///
/// # Errors
/// Exit code 2, naming the gate.
pub fn parse(json: &str, validate: ValidateCommand) -> Result<Gates, Failure> {
    let all =
        tables("gates", json, &[&KEYS[..], &http::KEYS, &prometheus::KEYS].concat(), GATES_MAX)?;
    let named = |table: &Table| -> Result<(String, Gate), Failure> {
        Ok((gate_name(&table.name).map_err(|reason| table.error(reason))?, gate(table, validate)?))
    };
    all.iter().map(named).collect()
}

fn gate(table: &Table, validate: ValidateCommand) -> Result<Gate, Failure> {
    let prometheus_key =
        http::KEYS.into_iter().chain(prometheus::KEYS).find(|key| table.get(key).is_some());
    let source = match (table.text("command")?, prometheus_key) {
        (Some(_), Some(key)) => return Err(table.error(format!("`command` excludes `{key}`"))),
        (Some(line), None) if !line.trim().is_empty() => {
            validate(line).map_err(|reason| table.error(format!("`command`: {reason}")))?;
            Source::Command(line.to_owned())
        }
        (None, Some(_)) => Source::Prometheus(Box::new(Prometheus::new(table)?)),
        _ => return Err(table.error("it needs `url` and `query`, or `command`")),
    };
    let (min, max) = (threshold(table, "min")?, threshold(table, "max")?);
    if min.or(max).is_none() {
        let hint =
            "the query returns numbers, or the command prints them; set `max`, `min` or both";
        return Err(table.error("it has no threshold").hint(hint));
    }
    if let Some((min, max)) = min.zip(max).filter(|(min, max)| min > max) {
        return Err(table.error(format!("`min` ({min}) is above `max` ({max})")));
    }
    let interval = period(table, "interval")?.unwrap_or(DEFAULT_INTERVAL);
    let timeout = period(table, "timeout")?.unwrap_or(DEFAULT_TIMEOUT);
    Ok(Gate { source, rule: MetricGate { min, max, interval }, timeout })
}

fn threshold(table: &Table, key: &str) -> Result<Option<f64>, Failure> {
    let Some(value) = table.get(key) else { return Ok(None) };
    // `helm --set` passes a fraction as a string.
    let number = value.as_f64().or_else(|| value.as_str()?.parse().ok());
    let invalid = || table.error(format!("`{key}` is {value}, not a number such as 0.05"));
    number.filter(|number| number.is_finite()).map(Some).ok_or_else(invalid)
}

fn period(table: &Table, key: &str) -> Result<Option<Duration>, Failure> {
    let Some(text) = table.text(key)? else { return Ok(None) };
    match duration::parse(text) {
        Ok(period) if (100..=3_600_000).contains(&period.as_millis()) => Ok(Some(period)),
        Ok(_) => Err(table.error(format!("`{key}` is {text}, but must be from 100ms to 1h"))),
        Err(reason) => Err(table.error(format!("`{key}`: {reason}"))),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_gate_has_one_source_and_a_threshold() {
        let gate = |keys: &str| parse(&format!(r#"{{"a":{{{keys}}}}}"#), |_| Ok(()));
        let rule = gate(r#""command":"x","min":-1,"max":"0.5""#).unwrap()["a"].rule;
        assert_eq!(
            rule,
            MetricGate { min: Some(-1.0), max: Some(0.5), interval: DEFAULT_INTERVAL }
        );
        for (keys, definition) in [
            (r#""command":"x","max":"1","interval":"15s""#, r#"["x",null,1.0,15000,10000]"#),
            (
                r#""url":"http://a.test/","query":"up","min":1"#,
                r#"[["http://a.test","up"],1.0,null,15000,10000]"#,
            ),
        ] {
            assert_eq!(gate(keys).unwrap()["a"].definition(), definition);
        }
        for (keys, error) in [
            (r#""max":1"#, "or `command`"),
            (r#""command":"x""#, "no threshold"),
            (r#""command":"x","query":"up""#, "excludes `query`"),
            (r#""command":"x","min":2,"max":1"#, "is above"),
            (r#""command":"x","max":"NaN""#, "not a number"),
            (r#""command":"x","max":1,"timeout":"2h""#, "100ms to 1h"),
            (r#""query":"up""#, "`url` or `url_file`"),
            (r#""url":"http://a.test""#, "`query` is missing"),
            (r#""url":"http://u:p@a.test","query":"up""#, "password"),
            (r#""url":"http://a.test","query":"{{verison}}""#, "placeholder {{verison}}"),
        ] {
            let message = gate(keys).err().unwrap().message;
            assert!(message.contains("gates.a") && message.contains(error), "{message}");
        }
    }
}
