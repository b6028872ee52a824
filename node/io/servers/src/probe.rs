//! Health probes.

mod url;

use std::time::Duration;

use cairn_control::probe::Tolerance;

pub use self::url::ProbeUrl;
use crate::command::{self, Environment};

/// Short enough that a healthy server never counts as unresponsive, even at the longest probe interval.
const TIMEOUT: Duration = Duration::from_secs(4);

/// A health probe, which runs while the server's channel has a version.
#[derive(Clone, Debug)]
pub struct ProbeConfig {
    pub target: ProbeTarget,
    /// The time between the starts of two probes. A server's probes never overlap.
    pub interval: Duration,
    /// The start-up grace and the failure threshold.
    pub tolerance: Tolerance,
}

#[derive(Clone, Debug)]
pub enum ProbeTarget {
    /// A command line that must exit with 0.
    Command(String),
    /// An endpoint that must respond.
    Url(ProbeUrl),
}

impl ProbeTarget {
    /// Returns whether the server seems to have ended. The caller limits the time.
    pub(crate) async fn is_gone(&self, environment: &Environment) -> bool {
        match self {
            ProbeTarget::Url(url) => url.is_closed().await,
            ProbeTarget::Command(_) => self.run(environment).await.is_err(),
        }
    }

    /// Probes once. An error has the kind of the probe, and the reason.
    pub(crate) async fn run(
        &self,
        environment: &Environment,
    ) -> Result<(), (&'static str, String)> {
        match self {
            ProbeTarget::Url(url) => url.probe(TIMEOUT).await.map_err(|error| ("url", error)),
            ProbeTarget::Command(line) => {
                let result = command::run_probe(line, environment, TIMEOUT).await;
                result.map_err(|error| ("command", error.to_string()))
            }
        }
    }
}
