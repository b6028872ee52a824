//! Directive submission: admission, compare-and-swap at the coordinator, then gossip.

use std::time::Duration;

use cairn_bundle::content::chunk;
use cairn_bundle::manifest::FragmentKind;
use cairn_bundle::meta::EXTENDED_LOOT_FORMAT;
use cairn_control::admission::{ChannelView, Proposal, Refusal};
use cairn_control::authority;
use cairn_coordinator::{Coordinator, CoordinatorError};
use cairn_gossip::{Directive, SignedDirective, Verify as _};
use cairn_merkle::Digest;
use cairn_types::text::with_sources;
use tokio::time::Instant;

use super::error::{NoCoordinator, ProposeError};
use super::event::Request;
use super::handle::AgentHandle;
use crate::telemetry::{Release, carried, continued_from};

/// How long a proposal waits for its version to arrive at this node, and for its head: it may have been
/// published at another controller a moment ago.
const CONTENT_WITHIN: Duration = Duration::from_secs(20);
const HEAD_WITHIN: Duration = Duration::from_secs(2);
const POLL_PERIOD: Duration = Duration::from_millis(10);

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
        self.store().check_record_space().map_err(|full| refused(full.to_string()))?;
        let verifier = self.verifier();
        // First, because the coordinator may have a later key list. Garbage is refused without it.
        let coordinator = match Directive::decode(&signed.body)
            .map_err(|fault| refused(fault.to_string()))?
            .break_glass
        {
            true => None,
            false => Some(self.coordinator().await?),
        };
        let directive = verifier.directive(&signed).map_err(|fault| refused(fault.to_string()))?;
        let mut release = Release::submitted(self.name(), &signed, &directive);
        let Directive { channel, generation, reason, target, .. } = directive;

        let is_scoped = authority::is_scoped(verifier, &signed);
        let mut proposal = Proposal { is_scoped, signed, expected, needs_0_5: None };
        let mut known = self.known_with_content(&channel, &proposal).await?;
        if !known.without_content.is_empty() {
            proposal.needs_0_5 = self.needs_0_5(target.digest).await;
        }
        let conflict =
            |actual| ProposeError::Conflict { channel: channel.clone(), expected, actual };
        let admit = |known: &ChannelView, stored| {
            known.admit(&proposal, stored, verifier).map_err(|refusal| match refusal {
                Refusal::Conflict { actual } => conflict(actual),
                Refusal::InUse { .. } => ProposeError::InUse(refusal),
                Refusal::Outdated { .. } => ProposeError::Outdated(refusal),
                Refusal::NoContent { .. } => ProposeError::NoContent(refusal),
                Refusal::Invalid(reason) => refused(reason),
            })
        };
        let record = if let Some(coordinator) = coordinator {
            let (stored, revision) = match coordinator.channel(&channel).await {
                // A valid record replaces a corrupt one.
                Err(CoordinatorError::Corrupt { revision, .. }) => (None, Some(revision)),
                stored => stored?.unzip(),
            };
            // A publish may have evicted the version meanwhile.
            known.available = self.known(&channel).await?.available;
            let record = admit(&known, stored.as_ref())?;
            self.found_fleet(coordinator).await?;
            match coordinator.propose(&channel, revision, record.clone()).await {
                Err(CoordinatorError::Conflict { .. }) => return Err(conflict(generation)),
                proposed => proposed?,
            };
            record
        } else {
            admit(&known, None)?
        };
        let span =
            tracing::info_span!("publish", channel, directive.generation = generation, reason);
        continued_from(&span, Some(release.accepted()));
        let trace = carried(&span);
        self.ask(|reply| Request::Propose { record, channel: channel.clone(), trace, reply })
            .await??;
        Ok(generation)
    }

    /// This node's view of the channel, once the proposal's version is here or will not come.
    async fn known_with_content(
        &self,
        channel: &str,
        proposal: &Proposal,
    ) -> Result<ChannelView, ProposeError> {
        let started = Instant::now();
        loop {
            let known = self.known(channel).await?;
            let timeout = match known.admit(proposal, None, self.verifier()) {
                Err(Refusal::NoContent { is_fetching: true, .. }) => CONTENT_WITHIN,
                Err(Refusal::NoContent { .. }) => HEAD_WITHIN,
                _ => return Ok(known),
            };
            if started.elapsed() >= timeout {
                return Ok(known);
            }
            tokio::time::sleep(POLL_PERIOD).await;
        }
    }

    /// See [`Proposal::needs_0_5`]. If its files cannot be read, older agents reject the
    /// version themselves; a fault of this disk must not block a rollback.
    async fn needs_0_5(&self, digest: Digest) -> Option<&'static str> {
        let (store, verifier) = (self.store().clone(), self.shared.verifier.clone());
        let read = tokio::task::spawn_blocking(move || {
            let envelope = store.envelope(&digest).map_err(|error| with_sources(&error))?;
            let manifest = verifier.open_envelope(&digest, &envelope.ok_or("it is not stored")?)?;
            if chunk::has_content(&manifest) {
                return Ok(Some("a version with files, data tables, or text and list parameters"));
            }
            let loot = manifest.fragments.iter().find(|entry| entry.kind == FragmentKind::Loot);
            let Some(loot) = loot else { return Ok(None) };
            let loot = store.fragment(&loot.digest).map_err(|error| with_sources(&error))?;
            let format = loot.ok_or("its loot tables are not stored")?.first().copied();
            Ok((format == Some(EXTENDED_LOOT_FORMAT))
                .then_some("a loot table with `chance`, `unique` or a count from 0"))
        });
        read.await.unwrap_or_else(|error| Err(error.to_string())).unwrap_or_else(|reason| {
            tracing::warn!(%digest, reason, "cannot tell whether older agents support a version");
            None
        })
    }

    /// Gives the fleet its id before its first directive is recorded.
    async fn found_fleet(&self, coordinator: &dyn Coordinator) -> Result<(), ProposeError> {
        if self.ask(|reply| Request::JoinFleet { fleet: None, reply }).await? != Ok(None) {
            return Ok(());
        }
        let pin = &self.shared.fleet_pin;
        let fleet = pin.initial_id(coordinator.new_fleet_id());
        if fleet.is_none() {
            return Err(NoCoordinator::Unidentified(pin.clone()).into());
        }
        if let Some(archiver) = &self.shared.archiver {
            return Ok(archiver.identify(true).await.map_err(NoCoordinator::from)?);
        }
        // If a peer has brought another id meanwhile, that one stays.
        let _ = self.ask(|reply| Request::JoinFleet { fleet, reply }).await?;
        Ok(())
    }
}
