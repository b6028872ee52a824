//! Bundle uploads: validation, and registration with the coordinator.

use std::collections::BTreeMap;
use std::time::Duration;

use bytes::Bytes;
use cairn_bundle::bundle_error::BundleError;
use cairn_bundle::envelope::Envelope;
use cairn_bundle::manifest::{FragmentKind, Manifest};
use cairn_bundle::whitelist;
use cairn_coordinator::{Registered, VersionRecord};
use cairn_gossip::{BlobRef, BundleHead, Verify as _};
use cairn_merkle::Digest;
use cairn_trust::identity::{Verifier, blobs_of};
use cairn_types::durability::Storage;
use cairn_types::size;
use cairn_types::versions::Stored;
use tokio::sync::oneshot;
use tokio::time::Instant;

use super::error::AddBundleError;
use super::event::{Request, Upload};
use super::handle::AgentHandle;
use super::versions;

/// How long an uploaded bundle may take from the disk to being announced. Only one that is not
/// worth keeping takes longer.
const STORED_WITHIN: Duration = Duration::from_secs(30);

/// How long a second controller may take to fetch a version, and to appear if none is live.
const COPIED_WITHIN: Duration = Duration::from_secs(20);
const CONTROLLER_WITHIN: Duration = Duration::from_secs(3);

/// How often the controllers are asked for their copies.
const COPY_POLL_PERIOD: Duration = Duration::from_millis(50);

impl AgentHandle {
    /// Take a bundle: limits → verify → register the version (create-only) → persist → announce → make durable.
    ///
    /// `head` is the publisher's signed announcement (`cairn_trust::identity::seal_head`), `envelope` is
    /// an encoded `cairn_ruleset::Envelope`, `blobs` its fragments in any order.
    /// Idempotent: the very same bundle is accepted again and changes nothing.
    pub async fn add_bundle(
        &self,
        head: BundleHead,
        envelope: Vec<u8>,
        blobs: Vec<Vec<u8>>,
    ) -> Result<Stored, AddBundleError> {
        let coordinator = self.coordinator().await?;
        let bytes = envelope.len() + blobs.iter().map(Vec::len).sum::<usize>();
        let room = self.store().room_for(bytes);
        room.map_err(|full| AddBundleError::DiskFull { reason: full.to_string() })?;
        let span = tracing::info_span!("publish", version = head.bundle.version);
        let trace = crate::telemetry::carried(&span);
        let verifier = self.shared.verifier.clone();
        // Hashing and proving 64 MiB takes a while: not on a thread that serves sockets.
        let checked = tokio::task::spawn_blocking(move || {
            verified(&verifier, &head, &envelope, blobs).map(|found| (head, envelope, found))
        });
        let (head, envelope, (manifest, blobs)) = match checked.await {
            Ok(checked) => checked?,
            Err(_) => return Err(AddBundleError::Stopped(self.stopped())),
        };

        let mut stored = Stored {
            ruleset: head.ruleset.clone(),
            version: head.bundle.version.clone(),
            digest: head.bundle.digest,
            envelope_bytes: head.bundle.envelope_bytes,
            already: false,
            node: self.node().to_string(),
            storage: None,
        };
        // A coordinator that lost its data promises the same number again; the fleet remembers.
        versions::complete(self, coordinator).await?;
        let known = versions::known(self, &stored.ruleset, &stored.version).await?;
        if let Some(existing) = known.filter(|known| *known != stored.digest) {
            let Stored { ruleset, version, digest: offered, .. } = stored;
            return Err(AddBundleError::VersionExists { ruleset, version, existing, offered });
        }
        // Create-only is the coordinator's promise, so it comes before anything is kept. A crash in
        // between leaves a registered version without content, which the same upload completes.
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
        let (reply, answer) = oneshot::channel();
        let refs = blobs_of(&manifest);
        let envelope = Bytes::from(envelope);
        let upload =
            Box::new(Upload { head: head.clone(), envelope, blobs, refs: refs.clone(), trace });
        self.send(Request::AddBundle { upload, reply }).await?;
        match tokio::time::timeout(STORED_WITHIN, answer).await {
            Ok(answer) => answer.map_err(|_| self.stopped())??,
            Err(_) => {
                let reason = format!(
                    "the bundle was written to disk but not retained within {STORED_WITHIN:?}; it \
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
        let here = Storage { disks: vec![self.name().to_owned()], ..Storage::default() };
        let Some(archiver) = &self.shared.archiver else { return Ok(here) };
        let reason = match archiver.reconcile_content(Some((head, blobs))).await {
            Ok(stored) if stored.contains(&digest) => return Ok(Storage { etcd: true, ..here }),
            Ok(_) => {
                format!("it exceeds the etcd budget of {}", size::show(archiver.budget_bytes()))
            }
            Err(error) => format!("storing it in etcd failed ({error})"),
        };
        let started = Instant::now();
        loop {
            let timeout = match self.ask(|reply| Request::Copies { digest, reply }).await? {
                Ok(disks) => return Ok(Storage { etcd: false, disks, reason: Some(reason) }),
                Err(0) => CONTROLLER_WITHIN,
                Err(_) => COPIED_WITHIN,
            };
            if started.elapsed() >= timeout {
                return Err(AddBundleError::NotDurable { reason });
            }
            tokio::time::sleep(COPY_POLL_PERIOD).await;
        }
    }
}

type Verified = (Manifest, Vec<(Digest, Bytes)>);

fn verified(
    verifier: &Verifier,
    head: &BundleHead,
    envelope: &[u8],
    blobs: Vec<Vec<u8>>,
) -> Result<Verified, AddBundleError> {
    let rejected =
        |code: &str, reason: String| AddBundleError::Rejected { code: code.into(), reason };
    let opened =
        Envelope::decode(envelope).map_err(|e| rejected("bundle.format", e.to_string()))?;
    let digest = opened.digest();
    if digest != head.bundle.digest {
        let named = head.bundle.digest;
        return Err(rejected(
            "bundle.head",
            format!("the head names digest {named}, but the envelope has digest {digest}"),
        ));
    }
    verifier.head(head).map_err(|e| rejected("bundle.head", e.to_string()))?;
    let manifest = verifier.open(&opened).map_err(|error| match error {
        BundleError::Untrusted(reason) => rejected("bundle.signature", reason.to_string()),
        error => rejected("bundle.format", format!("{error}; {}", error.hint())),
    })?;
    let named = (&head.ruleset, &head.bundle.version, u64::from(head.bundle.envelope_bytes));
    let found = (&manifest.ruleset, &manifest.version, envelope.len() as u64);
    if named != found {
        return Err(rejected(
            "bundle.head",
            format!("the head specifies {named:?}, but the bundle is {found:?}"),
        ));
    }
    let mut given: BTreeMap<Digest, Vec<u8>> =
        blobs.into_iter().map(|bytes| (Digest::of(&bytes), bytes)).collect();
    let mut kept = BTreeMap::new();
    for entry in &manifest.fragments {
        let bytes = match given.remove(&entry.digest) {
            Some(bytes) => Bytes::from(bytes),
            None if kept.contains_key(&entry.digest) => continue,
            None => {
                let (name, digest) = (entry.name.clone(), entry.digest);
                return Err(AddBundleError::MissingFragment { name, digest });
            }
        };
        if bytes.len() as u64 != u64::from(entry.length_bytes) {
            let (name, signed, actual) = (&entry.name, entry.length_bytes, bytes.len());
            let reason =
                format!("fragment {name:?} is {actual} bytes, but the manifest specifies {signed}");
            return Err(rejected("bundle.length", reason));
        }
        if entry.kind == FragmentKind::Code {
            let proved = whitelist::prove(&bytes);
            proved
                .map_err(|e| rejected("bundle.code", format!("fragment {:?}: {e}", entry.name)))?;
        }
        kept.insert(entry.digest, bytes);
    }
    if let Some(digest) = given.keys().next() {
        let reason = format!("the upload contains {digest}, which is not in its manifest");
        return Err(rejected("bundle.extra", reason));
    }
    Ok((manifest, kept.into_iter().collect()))
}
