//! The command with which an operator releases what a bridge may not, or will not.

use std::time::Duration;

use cairn_gossip::rollout::Share;
use cairn_gossip::{Rollout, RolloutStrategy};
use cairn_types::channels::Channel;
use cairn_types::duration::format_exact;
use cairn_types::failure::Failure;
use cairn_types::text::shell_command;

use super::{Report, Request};
use cairn_control::command::{Change, line};

/// Returns the report for a change that the agent did not accept. If it lacks approval, the report
/// gives the whole command, so that the approval keeps the chart's steps and gates.
pub fn refusal(failure: Failure, current: &Channel, change: &Change, may_break: bool) -> Report {
    if !failure.needs_approval {
        return failure.into();
    }
    let strategy = change.rollout.clone().map(|rollout| {
        let Rollout { steps, bake_ms, gates, paused, limits, .. } = rollout;
        RolloutStrategy { steps, bake_ms, gates, paused, limits }
    });
    let switch = may_break.then_some("--allow-breaking");
    let was_live = line::was_live(current, &[], &change.target.digest);
    let command = command(&change.target.version, current, strategy.as_ref(), switch, was_live);
    let fix = format!("a second operator approves it with `{command} --reason TEXT`");
    Report::stalled("Refused", format!("{}; {fix}", failure.message))
}

/// Returns the command that releases the version of `request`, with its steps and gates.
pub(super) fn release_command(
    request: &Request,
    current: &Channel,
    is_quarantined: bool,
) -> String {
    let strategy = request.strategy.as_ref().and_then(|strategy| strategy.as_ref().ok());
    command(&request.version, current, strategy, is_quarantined.then_some("--override"), true)
}

fn command(
    version: &str,
    current: &Channel,
    strategy: Option<&RolloutStrategy>,
    switch: Option<&str>,
    names_live: bool,
) -> String {
    let mut args =
        vec!["rollout".to_owned(), version.to_owned(), format!("--channel={}", current.channel)];
    args.extend(strategy.into_iter().flat_map(flags));
    args.extend(switch.map(str::to_owned));
    if names_live {
        args.extend(current.version.iter().map(|live| format!("--from={live}")));
    }
    shell_command(&args)
}

/// Returns the flags of `cairn rollout` that give a rollout's steps and gates.
fn flags(
    RolloutStrategy { steps, bake_ms, gates, paused, limits }: &RolloutStrategy,
) -> Vec<String> {
    let millis = |ms: u32| format_exact(Duration::from_millis(ms.into()));
    let percent = |share: u16| format!("{}%", Share(share));
    let count = (gates.failing_max > 0).then(|| gates.failing_max.to_string());
    let steps: Vec<String> = steps.iter().map(ToString::to_string).collect();
    let valued = [
        ("steps", Some(steps.join(","))),
        ("bake", Some(millis(*bake_ms))),
        ("max-failing", limits.failing_share.map(percent).or(count)),
        ("max-refused", Some(percent(gates.error_rate_max))),
        ("max-p99", gates.p99_us_max.map(|us| millis(us.div_ceil(1_000)))),
        ("min-evaluations", limits.evaluations_min.map(|count| count.to_string())),
        ("min-requests", limits.requests_min.map(|count| count.to_string())),
        ("max-slowdown", limits.slowdown_max.map(|factor| factor.to_string())),
        ("progress-deadline", limits.progress_deadline_ms.map(millis)),
        ("on-stall", limits.rolls_back_on_stall.then(|| "rollback".to_owned())),
    ];
    let valued =
        valued.into_iter().filter_map(|(name, value)| Some(format!("--{name}={}", value?)));
    let switches = [("--manual", *paused), ("--no-game-gates", limits.ignores_games)];
    let switches =
        switches.into_iter().filter(|(_, is_on)| *is_on).map(|(name, _)| name.to_owned());
    valued
        .chain(limits.metric_gates.iter().map(|name| format!("--gate={name}")))
        .chain(switches)
        .collect()
}
