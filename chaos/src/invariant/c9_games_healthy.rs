//! C9: a version that crashes or hangs an observed game on a canary does not pass that step, and a version that
//! behaves like the baseline is not rolled back.

use std::time::Duration;

use super::Violation;
use super::c4_gates::PassedStep;
use crate::timeline::{Outage, REPORT_LATENCY, RolloutResult, Timeline, before};

/// Outages more recent than this are ignored: they may have begun after the canary reported healthy, while
/// the leader waited for another canary's games and then for that canary's report.
const HEALTH_REPORT_LATENCY: Duration = REPORT_LATENCY.saturating_add(Duration::from_secs(1));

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
    if let Some(RolloutResult { at, version, allowed, ending, description }) =
        &timeline.rollout_result
        && !allowed.contains(ending)
    {
        let message = format!("{} is {ending:?}, not {allowed:?} ({description})", version.version);
        found.push(Violation { invariant: "C9", at: *at, message });
    }
}
