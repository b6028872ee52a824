//! The settings of a health probe.

use std::time::Duration;

use cairn_control::probe::Tolerance;

use super::url::ProbeUrl;
use crate::agent::command;
use crate::agent::error::StartError;

/// A health probe, which runs for each channel that has a version. No bundle can set any of this.
#[derive(Clone, Debug)]
pub struct ProbeConfig {
    pub target: ProbeTarget,
    /// The time between the starts of two probes. A channel's probes never overlap.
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

impl ProbeConfig {
    /// Checks that this host has a shell, if the probe's command needs one.
    pub fn validate(&self) -> Result<(), StartError> {
        match &self.target {
            ProbeTarget::Command(line) => command::validate("health_command", line),
            ProbeTarget::Url(_) => Ok(()),
        }
    }
}
