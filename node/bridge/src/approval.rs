//! The command with which a second operator releases what a bridge may not.

use std::time::Duration;

use cairn_gossip::Rollout;
use cairn_gossip::rollout::Share;
use cairn_types::channels::Channel;
use cairn_types::duration::format_exact;
use cairn_types::failure::Failure;
use cairn_types::text::shell_command;

use super::Report;
use cairn_control::command::Change;

/// Returns the report for a change that the agent did not accept. If it lacks approval, the report
/// gives the whole command, so that the approval keeps the chart's steps and gates.
pub fn refusal(failure: Failure, current: &Channel, change: &Change, may_break: bool) -> Report {
    if !failure.message.contains(cairn_control::admission::approval::REQUIRED) {
        return failure.into();
    }
    let mut args = vec![
        "rollout".to_owned(),
        change.target.version.clone(),
        format!("--channel={}", current.channel),
    ];
    args.extend(change.rollout.iter().flat_map(flags));
    args.extend(may_break.then(|| "--allow-breaking".to_owned()));
    let (cause, command) = (failure.message, shell_command(&args));
    let fix = format!("a second operator approves it with `{command} --reason TEXT`");
    Report::stalled("Refused", format!("{cause}; {fix}"))
}

/// Returns the flags of `cairn rollout` that give a rollout's steps and gates.
fn flags(Rollout { steps, bake_ms, gates, paused, limits, .. }: &Rollout) -> Vec<String> {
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
