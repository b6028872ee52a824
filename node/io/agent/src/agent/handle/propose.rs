//! Directive submission: admission, compare-and-swap at the coordinator, then gossip.

use std::time::Duration;

use cairn_bundle::envelope::Envelope;
use cairn_bundle::key::{KeyId, PublicKey};
use cairn_control::admission::approval::Signers;
use cairn_control::admission::{ChannelView, Proposal, Refusal};
use cairn_coordinator::{Coordinator, CoordinatorError};
use cairn_gossip::directive::Kind;
use cairn_gossip::{BundleRef, Directive, SignedDirective, Verify as _};
use cairn_store::StoreError;
use cairn_types::text::with_sources;
use tokio::time::Instant;

use super::AgentHandle;
use crate::agent::interface::error::{NoCoordinator, ProposeError};
use crate::agent::interface::event::Request;
use crate::telemetry::{ReleaseSpan, set_remote_parent, trace_refusal, traceparent};

/// Timeouts for a proposed version's content and head to arrive at this node. The version may have just been
/// published at another controller.
const CONTENT_TIMEOUT: Duration = Duration::from_secs(20);
const HEAD_TIMEOUT: Duration = Duration::from_secs(2);
const POLL_PERIOD: Duration = Duration::from_millis(10);

impl AgentHandle {
    /// Appends a signed directive to its channel, if the channel is at generation `expected`. Returns the new
    /// generation once the coordinator has stored it. A break-glass directive bypasses the coordinator, and
    /// is only stored locally and gossiped.
    pub async fn propose(
        &self,
        signed: SignedDirective,
        expected: u64,
    ) -> Result<u64, ProposeError> {
        let refused = |reason: String| ProposeError::Refused { reason };
        let space = self.store().check_record_space();
        space.map_err(|full| ProposeError::DiskFull { reason: full.to_string() })?;
        let verifier = self.verifier();
        // Contact the coordinator before verifying, because it may have a newer key list. Malformed input is
        // rejected first.
        let coordinator = match Directive::decode(&signed.body)
            .map_err(|fault| refused(fault.to_string()))?
            .break_glass
        {
            true => None,
            false => Some(self.coordinator().await?),
        };
        let directive = verifier.directive(&signed).map_err(|fault| refused(fault.to_string()))?;
        let mut release = ReleaseSpan::start(self.name(), &signed, &directive);
        let is_failure = Kind::of(&directive, None) == Some(Kind::AutomaticRollback);
        let Directive { channel, generation, reason, target, .. } = directive;

        let revoked_publisher = self.revoked_publisher(&channel, &target).await;
        let mut proposal = Proposal { signed, expected, signers: None, revoked_publisher };
        let mut view = self.wait_for_content(&channel, &proposal).await?;
        let keyring = verifier.keyring();
        if keyring.approvals().rule(&channel).is_some() {
            let releaser = PublicKey::from_bytes(&proposal.signed.key)
                .map_err(|error| refused(error.to_string()))?
                .id();
            let publishers = self.publishers(&channel, target).await.unwrap_or_default();
            proposal.signers = Some(Signers { keyring: (*keyring).clone(), releaser, publishers });
        }
        let conflict =
            |actual| ProposeError::Conflict { channel: channel.clone(), expected, actual };
        let admit = |view: &ChannelView, stored| {
            view.admit(&proposal, stored, verifier).map_err(|refusal| match refusal {
                Refusal::Conflict { actual } => conflict(actual),
                Refusal::Behind { .. } => ProposeError::Behind(refusal),
                Refusal::InUse { .. } => ProposeError::InUse(refusal),
                Refusal::NoContent { .. } => ProposeError::NoContent(refusal),
                Refusal::RevokedPublisher { .. } => ProposeError::RevokedPublisher(refusal),
                Refusal::UnknownGate { .. } => ProposeError::UnknownGate(refusal),
                Refusal::Unapproved { .. } => ProposeError::Unapproved(refusal),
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
            view.available = self.channel_view(&channel).await?.available;
            let record = admit(&view, stored.as_ref())?;
            self.ensure_fleet_id(coordinator).await?;
            match coordinator.propose(&channel, revision, record.clone()).await {
                Err(CoordinatorError::Conflict { .. }) => return Err(conflict(generation)),
                Err(error @ CoordinatorError::Unreachable { .. }) => {
                    return Err(ProposeError::Unconfirmed(Box::new(error.into())));
                }
                proposed => proposed?,
            };
            record
        } else {
            admit(&view, None)?
        };
        let span =
            tracing::info_span!("publish", channel, directive.generation = generation, reason);
        set_remote_parent(&span, Some(release.mark_accepted()));
        let trace = traceparent(&span);
        if is_failure {
            trace_refusal(self.name(), trace.as_deref(), "automatic_rollback", &reason);
        }
        self.request(|reply| Request::Propose { record, channel: channel.clone(), trace, reply })
            .await
            .map_err(|stopped| ProposeError::Unconfirmed(Box::new(stopped.into())))??;
        Ok(generation)
    }

    /// Returns this node's view of the channel, after waiting a bounded time for the proposed version.
    async fn wait_for_content(
        &self,
        channel: &str,
        proposal: &Proposal,
    ) -> Result<ChannelView, ProposeError> {
        let started = Instant::now();
        loop {
            let view = self.channel_view(channel).await?;
            let timeout = match view.admit(proposal, None, self.verifier()) {
                Err(Refusal::NoContent { is_fetching: true, .. }) => CONTENT_TIMEOUT,
                Err(Refusal::NoContent { .. }) => HEAD_TIMEOUT,
                _ => return Ok(view),
            };
            if started.elapsed() >= timeout {
                return Ok(view);
            }
            tokio::time::sleep(POLL_PERIOD).await;
        }
    }

    /// See [`Proposal::revoked_publisher`]. A read error counts as a revocation, which blocks only releases.
    async fn revoked_publisher(&self, channel: &str, version: &BundleRef) -> Option<String> {
        let verifier = self.shared.verifier.clone();
        if !verifier.has_revoked_publisher() {
            return None;
        }
        let (store, version) = (self.store().clone(), version.clone());
        let ruleset = channel.split_once('/')?.0.to_owned();
        let read = tokio::task::spawn_blocking(move || {
            // The retained head is the later one, if the version was published again.
            let first = store.version(&ruleset, &version.version)?;
            let mut heads = store.heads()?.into_iter().chain(first);
            let head = heads.find(|head| head.bundle.digest == version.digest);
            let head = head.filter(|head| verifier.head(head).is_err());
            Ok::<_, StoreError>(head.and_then(|head| verifier.signer(&head.key)))
        });
        let read = read.await.map_err(|error| error.to_string());
        match read.and_then(|read| read.map_err(|error| with_sources(&error))) {
            Ok(signer) => signer.map(|signer| signer.to_string()),
            Err(reason) => Some(format!("that cannot be read ({reason}), and may be revoked")),
        }
    }

    /// Returns the key that first published a version, which publishing it again does not change, and the
    /// signers of its stored envelope. Returns `None` if either is unreadable, which does not block a rollback.
    async fn publishers(&self, channel: &str, version: BundleRef) -> Option<Vec<KeyId>> {
        let (store, ruleset) = (self.store().clone(), channel.split_once('/')?.0.to_owned());
        let read = tokio::task::spawn_blocking(move || {
            let head = store.version(&ruleset, &version.version).ok()?;
            let head = head.filter(|head| head.bundle.digest == version.digest)?;
            let first = PublicKey::from_bytes(&head.key).ok()?.id();
            let envelope = Envelope::decode(&store.envelope(&version.digest).ok()??).ok()?;
            Some(envelope.signatures.iter().map(|one| one.key).chain([first]).collect::<Vec<_>>())
        });
        read.await.ok()?
    }

    /// Gives the fleet its id before its first directive is recorded.
    async fn ensure_fleet_id(&self, coordinator: &dyn Coordinator) -> Result<(), ProposeError> {
        if self.request(|reply| Request::JoinFleet { fleet: None, reply }).await? != Ok(None) {
            return Ok(());
        }
        let pin = &self.shared.fleet_pin;
        let fleet = pin.initial_id(coordinator.new_fleet_id());
        if fleet.is_none() {
            return Err(NoCoordinator::Unidentified(pin.clone()).into());
        }
        if let Some(archiver) = &self.shared.archiver {
            return Ok(archiver.verify_fleet(true).await.map_err(NoCoordinator::from)?);
        }
        // An id that was adopted from a peer meanwhile takes precedence.
        let _ = self.request(|reply| Request::JoinFleet { fleet, reply }).await?;
        Ok(())
    }
}
