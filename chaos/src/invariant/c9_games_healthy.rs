//! C9: a version that crashes or hangs an observed game on a canary does not pass that step, and a version that
//! behaves like the baseline is not rolled back.

use std::time::Duration;

use super::Violation;
use super::c4_gates::PassedStep;
use crate::timeline::{
    DETECTION_LATENCY, Outage, REPORT_LATENCY, RolloutResult, Timeline, Write, Writer, before,
};

/// Outages more recent than this are ignored: they may have begun after the canary reported healthy, while
/// the leader waited for another canary's games and then for that canary's report.
const HEALTH_REPORT_LATENCY: Duration = REPORT_LATENCY.saturating_add(Duration::from_secs(1));

/// The fault of an [`Outage`] in which the agent is frozen too.
pub(crate) const HOST_FROZE: &str = "the host froze";

/// Adds a violation for every step that passed without a healthy bake time, and every rollout that ended wrongly.
pub fn check(timeline: &Timeline, found: &mut Vec<Violation>) {
    for step in timeline.writes.iter().filter_map(|write| PassedStep::from_write(timeline, write)) {
        let (target, bake) = (&step.directive.target, step.bake());
        let interrupts = |outage: &&Outage| {
            outage.digest == target.digest
                && outage.from < before(step.at, HEALTH_REPORT_LATENCY)
                && outage.until.is_none_or(|until| until > before(step.at, bake))
        };
        if let Some(outage) = timeline.outages.iter().rfind(interrupts) {
            let (number, ago) = (step.rollout.step + 1, step.at.since(outage.from));
            let message = format!(
                "step {number} of {} passed without a healthy {bake:?}: {} {ago:?} earlier",
                target.version, outage.description
            );
            found.push(Violation { invariant: "C9", at: step.at, message });
        }
    }
    found.extend(timeline.writes.iter().filter_map(|write| false_downtime(timeline, write)));
    if let Some(RolloutResult { at, version, allowed, ending, description }) =
        &timeline.rollout_result
        && !allowed.contains(ending)
    {
        let message = format!("{} is {ending:?}, not {allowed:?} ({description})", version.version);
        found.push(Violation { invariant: "C9", at: *at, message });
    }
}

/// Checks a rollback for a canary that is down: during the rollout, that canary or the leader must have stopped,
/// or have been cut off or frozen.
fn false_downtime(timeline: &Timeline, write: &Write) -> Option<Violation> {
    let (base, reason) = (write.base.as_ref()?, &write.directive.reason);
    if base.rollout.as_ref()?.baseline != write.directive.target || !reason.contains("(node.down)")
    {
        return None;
    }
    let first = timeline.writes.iter().find(|one| one.directive.target == base.target)?;
    let (from, at) = (before(first.at, DETECTION_LATENCY), write.decided_at);
    let Writer::Controller(leader) = write.writer else { return None };
    let mut nodes = timeline.at(at)?.nodes.iter();
    let accused = nodes.find(|node| reason.contains(&format!(" {}: ", node.name)))?;
    let was_connected = |process| timeline.always(process, (from, at), |_, node| node.side == 0);
    let freeze = format!("{HOST_FROZE} on {}", accused.name);
    let was_frozen = timeline.outages.iter().any(|outage| outage.description == freeze);
    (!was_frozen && was_connected(accused.process) && was_connected(leader)).then(|| Violation {
        invariant: "C9",
        at,
        message: format!("{} was never cut off from the leader, but: {reason}", accused.name),
    })
}
