//! The flags of a staged rollout.

use std::time::Duration;

use cairn_control::command::plan;
use cairn_gossip::rollout::Share;
use cairn_gossip::{Pace, Step};
use cairn_types::duration;
use cairn_types::failure::Failure;

/// The default of `--bake`.
const BAKE: Duration = Duration::from_secs(300);

/// The strategy of a staged rollout.
#[derive(Clone, Debug, clap::Args)]
pub struct StepArgs {
    /// Steps of a staged rollout, such as 1%,10%,100%; a step can also be zone=NAME or label=NAME
    #[arg(long, value_name = "STEPS", value_delimiter = ',')]
    steps: Vec<Step>,
    /// How long a step must be healthy before the next one starts [default: 5m]
    #[arg(long, value_name = "DURATION", value_parser = duration::parse)]
    bake: Option<Duration>,
    /// Advance only on `cairn rollout promote`
    #[arg(long)]
    manual: bool,
    /// Failing nodes tolerated before an automatic rollback: a count, or a percentage of the step's nodes
    /// [default: 0]
    #[arg(long, value_name = "COUNT|PERCENT", value_parser = failing)]
    max_failing: Option<Failing>,
    /// Fail a node whose evaluation error rate rises by more than this [default: 1%]
    #[arg(long, value_name = "PERCENT")]
    max_refused: Option<Share>,
    /// Fail a node whose p99 evaluation latency exceeds this, such as 2ms
    #[arg(long, value_name = "DURATION", value_parser = duration::parse)]
    max_p99: Option<Duration>,
    /// Report a step as stalled after this time, excluding bake time [default: 10m]
    #[arg(long, value_name = "DURATION", value_parser = deadline_ms)]
    progress_deadline: Option<u32>,
}

#[derive(Clone, Copy, Debug)]
enum Failing {
    Count(u16),
    Share(u16),
}

fn failing(text: &str) -> Result<Failing, String> {
    match text.ends_with('%') {
        true => text.parse().map(|Share(share)| Failing::Share(share)),
        false => text
            .parse()
            .map(Failing::Count)
            .map_err(|_| "write a count from 0 to 65535, or a percentage such as 5%".to_owned()),
    }
}

fn deadline_ms(text: &str) -> Result<u32, String> {
    let ms = u32::try_from(duration::parse(text)?.as_millis()).ok().filter(|ms| *ms > 0);
    ms.ok_or_else(|| "it must be between 1ms and 49d".to_owned())
}

impl StepArgs {
    /// The steps and gates, or `None` for a change of all nodes at once. `is_staged` asks for the default
    /// steps if none are named.
    ///
    /// # Errors
    /// Exit code 2 for a flag that has no effect without steps, and for a bake time that is too long.
    pub fn pace(&self, is_staged: bool) -> Result<Option<Pace>, Failure> {
        if self.steps.is_empty() && !is_staged {
            return match self.first_flag() {
                None => Ok(None),
                Some(flag) => Err(Failure::usage(format!(
                    "{flag} needs --steps: without steps, all nodes change at once"
                ))
                .hint("add --steps 1%,10%,100% (or --staged for a rollback)")),
            };
        }
        let mut pace = plan::pace(self.steps.clone(), self.bake.unwrap_or(BAKE))?;
        pace.paused = self.manual;
        pace.gates.p99_us_max =
            self.max_p99.map(|max| u32::try_from(max.as_micros()).unwrap_or(u32::MAX));
        pace.limits.progress_deadline_ms = self.progress_deadline;
        if let Some(Share(share)) = self.max_refused {
            pace.gates.refused_max = share;
        }
        match self.max_failing {
            Some(Failing::Count(count)) => pace.gates.failing_max = count,
            Some(Failing::Share(share)) => pace.limits.failing_share = Some(share),
            None => {}
        }
        Ok(Some(pace))
    }

    fn first_flag(&self) -> Option<&'static str> {
        let flags = [
            (self.bake.is_some(), "--bake"),
            (self.manual, "--manual"),
            (self.max_failing.is_some(), "--max-failing"),
            (self.max_refused.is_some(), "--max-refused"),
            (self.max_p99.is_some(), "--max-p99"),
            (self.progress_deadline.is_some(), "--progress-deadline"),
        ];
        flags.into_iter().find_map(|(is_given, flag)| is_given.then_some(flag))
    }
}
