//! Bundle uploads: registration with the coordinator, and durability.

use std::time::Duration;

use bytes::Bytes;
use cairn_coordinator::{Registered, VersionRecord};
use cairn_gossip::{BlobRef, BundleHead};
use cairn_types::durability::Storage;
use cairn_types::size;
use cairn_types::versions::Stored;
use tokio::sync::oneshot;
use tokio::time::Instant;

use super::AgentHandle;
use super::published;
use crate::agent::distribution::incoming_bundle::Intake;
use crate::agent::interface::error::AddBundleError;
use crate::agent::interface::event::Request;

/// Timeout for storing and announcing an uploaded bundle. Only a bundle that retention discards takes longer.
const STORE_TIMEOUT: Duration = Duration::from_secs(30);

/// Timeouts for a second controller to fetch a version, and to appear if none is live.
const COPY_TIMEOUT: Duration = Duration::from_secs(20);
const CONTROLLER_TIMEOUT: Duration = Duration::from_secs(3);
/// Assumed transfer rate, which extends the copy timeout for large versions.
const COPIED_BYTES_PER_SECOND: u64 = 1 << 20;

/// Interval at which the other controllers are polled for their copies.
const COPY_POLL_PERIOD: Duration = Duration::from_millis(50);

impl AgentHandle {
    /// Publishes a bundle: check limits → verify → register the version (create-only) → persist → announce →
    /// replicate.
    ///
    /// `head` is the publisher's signed announcement (`cairn_trust::identity::seal_head`), `envelope` is an
    /// encoded `cairn_ruleset::Envelope`, and `blobs` are its fragments in any order. Idempotent: adding the
    /// same bundle again succeeds and changes nothing.
    pub async fn add_bundle(
        &self,
        head: BundleHead,
        envelope: Vec<u8>,
        blobs: Vec<Vec<u8>>,
    ) -> Result<Stored, AddBundleError> {
        let mut intake = self.begin_bundle(head, envelope.into()).await?;
        let fill = move || blobs.into_iter().try_for_each(|one| intake.add(one)).map(|()| intake);
        let intake =
            tokio::task::spawn_blocking(fill).await.map_err(|_| self.stopped_error())??;
        self.finish_bundle(intake).await
    }

    /// Starts a streamed [`AgentHandle::add_bundle`]. Detects most errors before any fragment is sent.
    pub async fn begin_bundle(
        &self,
        head: BundleHead,
        envelope: Bytes,
    ) -> Result<Intake, AddBundleError> {
        self.coordinator().await?;
        let (verifier, store) = (self.shared.verifier.clone(), self.store().clone());
        let open = move || Intake::open(&verifier, store, head, envelope);
        let intake =
            tokio::task::spawn_blocking(open).await.map_err(|_| self.stopped_error())??;
        if intake.is_large() {
            self.check_version(intake.head()).await?;
        }
        Ok(intake)
    }

    /// Rejects a version number that this node has recorded with other content.
    async fn check_version(&self, head: &BundleHead) -> Result<(), AddBundleError> {
        let (ruleset, version) = (head.ruleset.clone(), head.bundle.version.clone());
        let offered = head.bundle.digest;
        match published::known_digest(self, &ruleset, &version)
            .await?
            .filter(|known| *known != offered)
        {
            Some(existing) => {
                Err(AddBundleError::VersionExists { ruleset, version, existing, offered })
            }
            None => Ok(()),
        }
    }

    /// Completes a streamed [`AgentHandle::add_bundle`], once `intake` has every fragment.
    pub async fn finish_bundle(&self, intake: Intake) -> Result<Stored, AddBundleError> {
        let coordinator = self.coordinator().await?;
        let mut upload = Box::new(intake.finish()?);
        let (head, refs) = (upload.head.clone(), upload.refs.clone());
        let span = tracing::info_span!("publish", version = head.bundle.version);
        upload.trace = crate::telemetry::traceparent(&span);
        let mut stored = Stored {
            ruleset: head.ruleset.clone(),
            version: head.bundle.version.clone(),
            digest: head.bundle.digest,
            envelope_bytes: head.bundle.envelope_bytes,
            already: false,
            node: self.node().to_string(),
            storage: None,
        };
        // A coordinator that lost its data would accept a used version number, so restore its records first.
        published::await_recovery(self).await?;
        published::ensure_registered(self, coordinator).await?;
        self.check_version(&head).await?;
        // The coordinator enforces create-only, so register before storing. A crash in between leaves a
        // registered version without content, which repeating the upload completes.
        match coordinator.register_version(VersionRecord::from(&head)).await {
            Ok(Registered::Created) => {}
            Ok(Registered::AlreadySame) => stored.already = true,
            Ok(Registered::Conflict { existing }) => {
                return Err(AddBundleError::VersionExists {
                    ruleset: stored.ruleset,
                    version: stored.version,
                    existing,
                    offered: stored.digest,
                });
            }
            Err(error) => return Err(error.into()),
        }
        let (reply, response) = oneshot::channel();
        self.send(Request::AddBundle { upload, reply }).await?;
        match tokio::time::timeout(STORE_TIMEOUT, response).await {
            Ok(response) => response.map_err(|_| self.stopped_error())??,
            Err(_) => {
                let reason = format!(
                    "the bundle was written to disk but not retained within {STORE_TIMEOUT:?}; it \
                     may be older than the retained versions of its rule set"
                );
                return Err(AddBundleError::Rejected { code: "bundle.not-kept".into(), reason });
            }
        }
        stored.storage = Some(self.make_durable(&head, &refs).await?);
        Ok(stored)
    }

    /// Stores a version in etcd. If that fails, waits until a second controller has it.
    async fn make_durable(
        &self,
        head: &BundleHead,
        blobs: &[BlobRef],
    ) -> Result<Storage, AddBundleError> {
        let digest = head.bundle.digest;
        let local = Storage { disks: vec![self.name().to_owned()], ..Storage::default() };
        let Some(archiver) = &self.shared.archiver else { return Ok(local) };
        let reason = match archiver.reconcile_content(Some((head, blobs))).await {
            Ok(stored) if stored.contains(&digest) => return Ok(Storage { etcd: true, ..local }),
            Ok(_) => {
                format!("it exceeds the etcd budget of {}", size::show(archiver.budget_bytes()))
            }
            Err(error) => format!("storing it in etcd failed ({error})"),
        };
        let bytes: u64 = blobs.iter().map(|blob| u64::from(blob.length_bytes)).sum();
        let started = Instant::now();
        loop {
            let timeout = match self.request(|reply| Request::Copies { digest, reply }).await? {
                Ok(disks) => return Ok(Storage { etcd: false, disks, reason: Some(reason) }),
                Err(0) => CONTROLLER_TIMEOUT,
                Err(_) => COPY_TIMEOUT + Duration::from_secs(bytes / COPIED_BYTES_PER_SECOND),
            };
            if started.elapsed() >= timeout {
                return Err(AddBundleError::NotDurable { reason });
            }
            tokio::time::sleep(COPY_POLL_PERIOD).await;
        }
    }
}
