//! The settings of health probes: the agent's flags, and an instance's keys.

use std::num::NonZeroU32;
use std::ops::RangeInclusive;
use std::time::Duration;

use cairn_control::probe::Tolerance;
use cairn_types::duration;
use cairn_types::failure::Failure;

use super::table::Table;
use super::values::{self, non_empty};
use crate::probe::{ProbeConfig, ProbeTarget};

/// With a longer interval, a healthy server could count as silent between two probes.
const INTERVALS: RangeInclusive<Duration> = Duration::from_millis(100)..=Duration::from_secs(5);

/// The health probe of a server without an SDK. An empty command or URL is the same as none.
#[derive(Clone, Debug, clap::Args)]
#[group(skip)]
pub(super) struct Args {
    /// Shell command that probes a server without an SDK; it must exit with 0 for a canary to pass
    #[arg(long, env = "CAIRN_HEALTH_COMMAND", value_name = "COMMAND")]
    health_command: Option<String>,
    /// URL that probes a server without an SDK, as http://HOST:PORT/PATH or tcp://HOST:PORT
    #[arg(long, env = "CAIRN_HEALTH_URL", value_name = "URL")]
    health_url: Option<String>,
    /// Time between health probes, from 100ms to 5s
    #[arg(long, env = "CAIRN_HEALTH_INTERVAL", value_name = "DURATION", default_value = "1s",
          value_parser = interval)]
    health_interval: Duration,
    /// Time that a server has to start or restart, until a health probe succeeds
    #[arg(long, env = "CAIRN_HEALTH_GRACE", value_name = "DURATION", default_value = "1m",
          value_parser = duration::parse)]
    health_grace: Duration,
    /// Consecutive failed health probes that fail a canary, in place of the grace for a restart
    #[arg(long, env = "CAIRN_HEALTH_FAILURES", value_name = "COUNT",
          value_parser = clap::value_parser!(u32).range(1..))]
    health_failures: Option<u32>,
}

impl Args {
    pub(super) fn command(&self) -> Option<String> {
        self.health_command.as_deref().and_then(non_empty)
    }

    /// The agent's configuration; `None` without a command or a URL.
    ///
    /// # Errors
    /// Exit code 2 for an invalid URL, or for both a command and a URL.
    pub(super) fn config(&self) -> Result<Option<ProbeConfig>, Failure> {
        let target = match (self.command(), self.health_url.as_deref().and_then(non_empty)) {
            (None, None) => return Ok(None),
            (Some(line), None) => ProbeTarget::Command(line),
            (None, Some(url)) => ProbeTarget::Url(url.parse().map_err(|hint: &str| {
                Failure::usage("the setting --health-url (CAIRN_HEALTH_URL) is invalid").hint(hint)
            })?),
            (Some(_), Some(_)) => {
                return Err(Failure::usage("both --health-command and --health-url are set")
                    .hint("an agent has one health probe: remove one of them"));
            }
        };
        let tolerance = Tolerance { grace: self.health_grace, threshold: self.health_failures };
        Ok(Some(ProbeConfig { target, interval: self.health_interval, tolerance }))
    }

    /// An instance's probe. It inherits the agent's timing, but not its command or URL.
    pub(super) fn instance_config(
        &self,
        table: &Table<'_>,
    ) -> Result<Option<ProbeConfig>, Failure> {
        let interval = table.parse("health_interval", interval)?.unwrap_or(self.health_interval);
        let failures = table.parse("health_failures", |text| {
            text.parse().map(NonZeroU32::get).map_err(|_| "it must be a count of at least 1")
        })?;
        let tolerance = Tolerance {
            grace: table.parse("health_grace", duration::parse)?.unwrap_or(self.health_grace),
            threshold: failures.or(self.health_failures),
        };
        let command = table.parse("health_command", values::command)?.flatten();
        let url = table.get("health_url").filter(|entry| entry.value.as_str() != Some(""));
        let target = match (command, url) {
            (None, None) => return Ok(None),
            (Some(line), None) => ProbeTarget::Command(line),
            (None, Some(url)) => {
                // The URL is not quoted, because it may contain a password.
                let invalid = |hint: &str| url.error("`health_url` is invalid").hint(hint);
                ProbeTarget::Url(url.text()?.parse().map_err(invalid)?)
            }
            (Some(_), Some(url)) => {
                return Err(url
                    .error("both `health_command` and `health_url` are set")
                    .hint("an instance has one health probe: remove one of them"));
            }
        };
        Ok(Some(ProbeConfig { target, interval, tolerance }))
    }
}

fn interval(text: &str) -> Result<Duration, String> {
    let interval = Some(duration::parse(text)?).filter(|interval| INTERVALS.contains(interval));
    interval.ok_or_else(|| "it must be between 100ms and 5s".to_owned())
}
