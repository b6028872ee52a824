//! This node's own part in rollouts.
//!
//! A canary evaluates its own gates, because only it knows its traffic before and after the change, and
//! reports only changes of the result. It reports its participation before it activates, so it counts even
//! if the new version crashes it at once.

use std::collections::BTreeMap;

use cairn_core::{Agent, StageFault};
use cairn_gossip::Time;
use cairn_types::status::Rejection;

use super::{Identity, identity};
use crate::host::Host;
use crate::report::{Participation, count_pause};

/// A canary's evaluations in one step.
#[derive(Debug)]
struct StepCount {
    step: (Identity, u8),
    /// The host's count when the step began.
    before: u64,
    reported: u32,
    reported_at: Time,
}

/// Checks this node's gates. A failure stays for the rest of its rollout: the metrics behind it restart with
/// every generation, and the leader may not have seen it yet.
#[derive(Debug, Default)]
pub(crate) struct Gatekeeper {
    failures: BTreeMap<String, (Identity, Rejection)>,
    counts: BTreeMap<String, StepCount>,
}

impl Gatekeeper {
    /// This node's part in the rollout on a channel, if there is one.
    pub(crate) fn check(
        &mut self,
        core: &Agent,
        host: &dyn Host,
        channel: &str,
        now: Time,
    ) -> Option<Participation> {
        let (earlier, counted) = (self.failures.remove(channel), self.counts.remove(channel));
        let directive = core.replica().directive(channel)?;
        let (rollout, identity) = (directive.rollout.as_ref()?, identity(directive)?);
        let added_by = rollout.added_by(&core.who());
        let is_canary = added_by.is_some()
            && host
                .serving(channel)
                .is_some_and(|serving| serving.digest == directive.target.digest);
        // Read before the gates, so that they have judged every evaluation that is reported.
        let total = if is_canary { host.evaluations(channel) } else { 0 };
        let step = (identity, rollout.step);
        let fresh = StepCount { step, before: total, reported: 0, reported_at: now };
        let mut count = counted.filter(|count| count.step == step).unwrap_or(fresh);
        let required = rollout.limits.evaluations_min.unwrap_or(0);
        let seen = total.saturating_sub(count.before).min(required.into()) as u32;
        if seen == required || now.since(count.reported_at) >= count_pause(core.replica()) {
            (count.reported, count.reported_at) = (seen, now);
        }
        let evaluations = count.reported;
        self.counts.insert(channel.to_owned(), count);
        let failed = match earlier {
            Some((of, failure)) if of == identity => Some(failure),
            _ if is_canary => {
                failed_reload(host, channel).or_else(|| host.failed_gate(channel, rollout))
            }
            _ => None,
        };
        self.failures
            .extend(failed.clone().map(|failure| (channel.to_owned(), (identity, failure))));
        Some(Participation {
            channel: channel.to_owned(),
            generation: directive.generation,
            included: added_by.is_some(),
            failed,
            added_by,
            step: Some(rollout.step),
            evaluations,
        })
    }
}

/// A failed reload counts like a failed gate, even if it succeeds at a later step.
fn failed_reload(host: &dyn Host, channel: &str) -> Option<Rejection> {
    let StageFault { code, detail } = host.files(channel)?.failure()?.clone();
    Some(Rejection { code, reason: detail })
}
