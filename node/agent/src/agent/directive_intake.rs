//! Taking a directive from a caller: admission, compare-and-swap at the coordinator, then gossip.

use cairn_control::admission::{Proposal, Refusal};
use cairn_control::authority;
use cairn_coordinator::CoordinatorError;
use cairn_gossip::{SignedDirective, Verify as _};

use super::error::ProposeError;
use super::event::Request;
use super::handle::AgentHandle;
use crate::telemetry::{carried, continued_from, of_directive};

impl AgentHandle {
    /// Make a signed directive the newest of its channel, if the channel is at
    /// `expected_generation`. Returns the generation that is now on record with the coordinator
    /// (or, for a break-glass directive without one, durable here and in gossip).
    pub async fn propose(
        &self,
        signed: SignedDirective,
        expected: u64,
    ) -> Result<u64, ProposeError> {
        let refused = |reason: String| ProposeError::Refused { reason };
        self.store().room_for_record().map_err(|full| refused(full.to_string()))?;
        let verifier = self.verifier();
        let directive = verifier.directive(&signed).map_err(|fault| refused(fault.to_string()))?;
        let (channel, generation) = (directive.channel, directive.generation);
        let span = tracing::info_span!("publish", channel, directive.generation);
        continued_from(&span, Some(&of_directive(&signed.digest())));
        let trace = carried(&span);

        let known = self.known(&channel).await?;
        let proposal =
            Proposal { is_scoped: authority::is_scoped(verifier, &signed), signed, expected };
        let conflict =
            |actual| ProposeError::Conflict { channel: channel.clone(), expected, actual };
        let admit = |stored| {
            known.admit(&proposal, stored, verifier).map_err(|refusal| match refusal {
                Refusal::Conflict { actual } => conflict(actual),
                Refusal::InUse { .. } => ProposeError::InUse(refusal),
                Refusal::Outdated { .. } => ProposeError::Outdated(refusal),
                Refusal::Invalid(reason) => refused(reason),
            })
        };
        let record = if directive.break_glass {
            admit(None)?
        } else {
            let (stored, revision) = match self.coordinator().channel(&channel).await {
                // A valid record replaces a corrupt one.
                Err(CoordinatorError::Corrupt { revision, .. }) => (None, Some(revision)),
                stored => stored?.unzip(),
            };
            let record = admit(stored.as_ref())?;
            match self.coordinator().propose(&channel, revision, record.clone()).await {
                Err(CoordinatorError::Conflict { .. }) => return Err(conflict(generation)),
                proposed => proposed?,
            };
            record
        };
        self.ask(|reply| Request::Propose { record, channel: channel.clone(), trace, reply })
            .await??;
        Ok(generation)
    }
}
