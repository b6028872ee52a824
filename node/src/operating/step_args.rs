//! The flags of a staged rollout.

use std::time::Duration;

use cairn_client::steps;
use cairn_gossip::rollout::Share;
use cairn_gossip::{Gates, Pace, Step};
use cairn_types::duration;
use cairn_types::failure::Failure;

/// How a version goes through the channel.
#[derive(Clone, Debug, clap::Args)]
pub struct StepArgs {
    /// Go step by step, as in 1%,10%,100%; a step may also be zone=NAME or label=NAME
    #[arg(long, value_name = "STEPS", value_delimiter = ',')]
    steps: Vec<Step>,
    /// How long a step must hold before the next one
    #[arg(long, value_name = "DURATION", default_value = "5m", value_parser = duration::parse)]
    bake: Duration,
    /// Take further steps by `cairn rollout promote` alone
    #[arg(long)]
    manual: bool,
    /// Nodes that may reject the version or fail a check below before it goes back by itself
    #[arg(long, value_name = "COUNT", default_value_t = 0)]
    max_failing: u16,
    /// Evaluations that a node may refuse beyond those that it refused before
    #[arg(long, value_name = "PERCENT", default_value = "1%")]
    max_refused: Share,
    /// What 99 of 100 evaluations may take on a node, as in 2ms
    #[arg(long, value_name = "DURATION", value_parser = duration::parse)]
    max_p99: Option<Duration>,
}

impl StepArgs {
    /// Whether steps were named.
    #[must_use]
    pub fn are_given(&self) -> bool {
        !self.steps.is_empty()
    }

    /// The steps, whatever they bring and whoever is in them.
    ///
    /// # Errors
    /// Exit code 2 for a time that no step takes.
    pub fn pace(&self) -> Result<Pace, Failure> {
        let p99 = self.max_p99.map(|max| u32::try_from(max.as_micros()).unwrap_or(u32::MAX));
        let (failing_max, Share(refused_max)) = (self.max_failing, self.max_refused);
        let gates = Gates { failing_max, refused_max, p99_us_max: p99 };
        Ok(Pace { gates, paused: self.manual, ..steps::pace(self.steps.clone(), self.bake)? })
    }
}
