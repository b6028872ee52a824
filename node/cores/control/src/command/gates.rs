//! The optional gates of a staged rollout, as the command line and a `RulesetRelease` specify them.

use std::collections::BTreeSet;
use std::fmt;
use std::str::FromStr;
use std::time::Duration;

use cairn_gossip::RolloutStrategy;
use cairn_gossip::rollout::{Share, Slowdown};
use cairn_types::duration;

/// The gates that a user has set. `None` keeps the value of the strategy that they are applied to.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct GateOptions {
    /// Whether only `cairn rollout promote` advances the rollout.
    pub manual: Option<bool>,
    /// The failing nodes that are tolerated.
    pub max_failing: Option<Failing>,
    /// The tolerated rise of a node's evaluation error rate.
    pub max_refused: Option<Share>,
    /// The tolerated p99 evaluation latency of a node.
    pub max_p99: Option<Duration>,
    /// The successful evaluations that a step's canaries must see.
    pub min_evaluations: Option<u32>,
    /// The requests that a step's canaries must answer.
    pub min_requests: Option<u32>,
    /// The multiple of its normal 95th percentile beyond which a request is slow.
    pub max_slowdown: Option<Slowdown>,
    /// Whether crashed games, hung games and health probes are ignored.
    pub no_game_gates: Option<bool>,
    /// The names of the gates on external metrics.
    pub metric_gates: Option<BTreeSet<String>>,
    /// The time after which a step is stalled, in milliseconds.
    pub progress_deadline_ms: Option<u32>,
    /// The leader's response to a stalled step.
    pub on_stall: Option<OnStall>,
}

impl GateOptions {
    pub fn apply(&self, mut strategy: RolloutStrategy) -> RolloutStrategy {
        let RolloutStrategy { gates, limits, paused, .. } = &mut strategy;
        *paused = self.manual.unwrap_or(*paused);
        if let Some(failing) = self.max_failing {
            (gates.failing_max, limits.failing_share) = match failing {
                Failing::Count(count) => (count, None),
                Failing::Share(Share(share)) => (0, Some(share)),
            };
        }
        if let Some(Share(share)) = self.max_refused {
            gates.error_rate_max = share;
        }
        if let Some(max) = self.max_p99 {
            gates.p99_us_max = Some(u32::try_from(max.as_micros()).unwrap_or(u32::MAX));
        }
        if let Some(names) = &self.metric_gates {
            limits.metric_gates.clone_from(names);
        }
        limits.evaluations_min = self.min_evaluations.or(limits.evaluations_min);
        limits.requests_min = self.min_requests.or(limits.requests_min);
        limits.slowdown_max = self.max_slowdown.or(limits.slowdown_max);
        limits.ignores_games = self.no_game_gates.unwrap_or(limits.ignores_games);
        limits.progress_deadline_ms = self.progress_deadline_ms.or(limits.progress_deadline_ms);
        limits.rolls_back_on_stall =
            self.on_stall.map_or(limits.rolls_back_on_stall, |one| one == OnStall::Rollback);
        strategy
    }
}

/// The leader's response to a stalled step.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum OnStall {
    Hold,
    Rollback,
}

impl FromStr for OnStall {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<OnStall, &'static str> {
        match text {
            "hold" => Ok(OnStall::Hold),
            "rollback" => Ok(OnStall::Rollback),
            _ => Err("write hold or rollback"),
        }
    }
}

impl fmt::Display for OnStall {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(if *self == OnStall::Hold { "hold" } else { "rollback" })
    }
}

/// The number of nodes that may fail without an automatic rollback.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Failing {
    Count(u16),
    /// A share of the step's nodes.
    Share(Share),
}

impl FromStr for Failing {
    type Err = String;

    fn from_str(text: &str) -> Result<Failing, String> {
        match text.ends_with('%') {
            true => text.parse().map(Failing::Share),
            false => text.parse().map(Failing::Count).map_err(|_| {
                "write a count from 0 to 65535, or a percentage such as 5%".to_owned()
            }),
        }
    }
}

impl fmt::Display for Failing {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Failing::Count(count) => write!(f, "{count}"),
            Failing::Share(share) => write!(f, "{share}%"),
        }
    }
}

/// Parses a minimum number of evaluations or requests, which must be positive.
pub fn minimum(text: &str) -> Result<u32, String> {
    let count = text.parse().ok().filter(|count| *count > 0);
    count.ok_or_else(|| format!("write a whole number from 1 to {}", u32::MAX))
}

/// Parses a progress deadline of 1 ms to 49 days into milliseconds.
pub fn deadline_ms(text: &str) -> Result<u32, String> {
    let ms = u32::try_from(duration::parse(text)?.as_millis()).ok().filter(|ms| *ms > 0);
    ms.ok_or_else(|| "it must be between 1ms and 49d".to_owned())
}
