//! This node's own part in rollouts.
//!
//! A canary evaluates its own gates, because only it knows its traffic before and after the change, and
//! reports only changes of the result. It reports its participation before it activates, so it counts even
//! if the new version crashes it at once.

use std::collections::BTreeMap;

use cairn_core::{Agent, StageFault};
use cairn_types::status::Rejection;

use super::{Identity, identity};
use crate::host::Host;
use crate::report::Participation;

/// Checks this node's gates. A failure stays for the rest of its rollout: the metrics behind it restart with
/// every generation, and the leader may not have seen it yet.
#[derive(Debug, Default)]
pub(crate) struct Gatekeeper {
    failures: BTreeMap<String, (Identity, Rejection)>,
}

impl Gatekeeper {
    /// This node's part in the rollout on a channel, if there is one.
    pub(crate) fn check(
        &mut self,
        core: &Agent,
        host: &dyn Host,
        channel: &str,
    ) -> Option<Participation> {
        let earlier = self.failures.remove(channel);
        let directive = core.replica().directive(channel)?;
        let (rollout, identity) = (directive.rollout.as_ref()?, identity(directive)?);
        let added_by = rollout.added_by(&core.who());
        let is_canary = added_by.is_some()
            && host
                .serving(channel)
                .is_some_and(|serving| serving.digest == directive.target.digest);
        let failed = match earlier {
            Some((of, failure)) if of == identity => Some(failure),
            _ if is_canary => {
                failed_reload(host, channel).or_else(|| host.failed_gate(channel, &rollout.gates))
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
        })
    }
}

/// A failed reload counts like a failed gate, even if it succeeds at a later step.
fn failed_reload(host: &dyn Host, channel: &str) -> Option<Rejection> {
    let StageFault { code, detail } = host.files(channel)?.failure()?.clone();
    Some(Rejection { code, reason: detail })
}
