//! The flags of a staged rollout.

use std::time::Duration;

use cairn_control::command::gates::{Failing, GateOptions, OnStall, deadline_ms, minimum};
use cairn_control::command::plan;
use cairn_gossip::rollout::{Share, Slowdown, gate_name, metric_gates};
use cairn_gossip::{RolloutStrategy, Step};
use cairn_types::duration;
use cairn_types::failure::Failure;

const DEFAULT_BAKE: Duration = Duration::from_secs(300);

/// The strategy of a staged rollout.
#[derive(Clone, Debug, clap::Args)]
pub struct StepArgs {
    /// Steps of a staged rollout, such as 1%,10%,100%; a step can also be zone=NAME or label=NAME. A last step of 100% is always added
    #[arg(long, value_name = "STEPS", value_delimiter = ',')]
    steps: Vec<Step>,
    /// Time that a step must stay healthy before the next one starts [default: 5m]
    #[arg(long, value_name = "DURATION", value_parser = duration::parse)]
    bake: Option<Duration>,
    /// Advance only on `cairn rollout promote`
    #[arg(long)]
    manual: bool,
    /// Failing nodes tolerated before an automatic rollback: a count, or a percentage of the step's nodes
    /// [default: 0]
    #[arg(long, value_name = "COUNT|PERCENT")]
    max_failing: Option<Failing>,
    /// Fail a node whose evaluation error rate rises by more than this [default: 1%]
    #[arg(long, value_name = "PERCENT")]
    max_refused: Option<Share>,
    /// Fail a node whose p99 evaluation latency exceeds this, such as 2ms
    #[arg(long, value_name = "DURATION", value_parser = duration::parse)]
    max_p99: Option<Duration>,
    /// Hold a step until its canaries have seen this many successful evaluations
    #[arg(long, value_name = "COUNT", value_parser = minimum)]
    min_evaluations: Option<u32>,
    /// Hold a step until its canaries have answered this many requests in an SDK's request scope
    #[arg(long, value_name = "COUNT", value_parser = minimum)]
    min_requests: Option<u32>,
    /// Count a service's request as slow beyond this multiple of its normal 95th percentile, such as 3x, and judge
    /// slow requests like failed ones
    #[arg(long, value_name = "FACTOR")]
    max_slowdown: Option<Slowdown>,
    /// Roll back if this metric gate, defined in the controllers' settings, is breached (repeatable)
    #[arg(long, value_name = "NAME", value_delimiter = ',', value_parser = gate_name)]
    gate: Vec<String>,
    /// Ignore crashed games, hung games and health probes; the other gates still apply
    #[arg(long)]
    no_game_gates: bool,
    /// Report a step as stalled after this time, excluding bake time [default: 10m]
    #[arg(long, value_name = "DURATION", value_parser = deadline_ms)]
    progress_deadline: Option<u32>,
    /// Response to a stalled step. A rollback quarantines the version only for crashes or hangs
    /// [default: hold]
    #[arg(long, value_name = "hold|rollback")]
    on_stall: Option<OnStall>,
}

impl StepArgs {
    /// Returns the steps and gates, or `None` to change all nodes at once. `is_staged` selects the default
    /// steps if `--steps` is absent.
    ///
    /// # Errors
    /// Exit code 2 for a flag that has no effect without steps, too many gates, or too long a bake time.
    pub fn strategy(&self, is_staged: bool) -> Result<Option<RolloutStrategy>, Failure> {
        if self.steps.is_empty() && !is_staged {
            return match self.first_flag() {
                None => Ok(None),
                Some(flag) => Err(Failure::usage(format!(
                    "{flag} needs --steps: without steps, all nodes change at once"
                ))
                .hint("add --steps 1%,10%,100% (or --staged for a rollback)")),
            };
        }
        metric_gates(&self.gate).map_err(|reason| {
            Failure::usage(reason).hint("combine several conditions in one query or command")
        })?;
        Ok(Some(self.gates().apply(plan::strategy(self.steps.clone(), self.bake())?)))
    }

    /// Like [`StepArgs::strategy`], and warns of steps that add no node.
    pub(super) fn checked(&self, is_staged: bool) -> Result<Option<RolloutStrategy>, Failure> {
        let strategy = self.strategy(is_staged)?;
        plan::shrinking_steps(&self.steps)
            .iter()
            .for_each(|warning| cairn_cli::output::note(warning));
        Ok(strategy)
    }

    pub fn steps(&self) -> &[Step] {
        &self.steps
    }

    pub fn bake(&self) -> Duration {
        self.bake.unwrap_or(DEFAULT_BAKE)
    }

    pub fn gates(&self) -> GateOptions {
        GateOptions {
            manual: self.manual.then_some(true),
            max_failing: self.max_failing,
            max_refused: self.max_refused,
            max_p99: self.max_p99,
            min_evaluations: self.min_evaluations,
            min_requests: self.min_requests,
            max_slowdown: self.max_slowdown,
            no_game_gates: self.no_game_gates.then_some(true),
            metric_gates: (!self.gate.is_empty()).then(|| self.gate.iter().cloned().collect()),
            progress_deadline_ms: self.progress_deadline,
            on_stall: self.on_stall,
        }
    }

    fn first_flag(&self) -> Option<&'static str> {
        let flags = [
            (self.bake.is_some(), "--bake"),
            (self.manual, "--manual"),
            (self.max_failing.is_some(), "--max-failing"),
            (self.max_refused.is_some(), "--max-refused"),
            (self.max_p99.is_some(), "--max-p99"),
            (self.min_evaluations.is_some(), "--min-evaluations"),
            (self.min_requests.is_some(), "--min-requests"),
            (self.max_slowdown.is_some(), "--max-slowdown"),
            (!self.gate.is_empty(), "--gate"),
            (self.no_game_gates, "--no-game-gates"),
            (self.progress_deadline.is_some(), "--progress-deadline"),
            (self.on_stall.is_some(), "--on-stall"),
        ];
        flags.into_iter().find_map(|(is_set, flag)| is_set.then_some(flag))
    }
}
