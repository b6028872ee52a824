//! Reconciliation passes for the content of versions.

use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, Instant};

use bytes::Bytes;
use cairn_control::archive::content::{self, Bundle, Eviction, Inventory, Plan, Retained};
use cairn_control::archive::identity::FleetMismatch;
use cairn_control::health::durability::Event;
use cairn_coordinator::etcd::{Fence, Mirror};
use cairn_gossip::{BlobRef, BundleHead, Verify as _};
use cairn_merkle::Digest;
use cairn_trust::identity::read_envelope;
use cairn_types::durability::SkippedRecord;
use futures::{StreamExt as _, TryStreamExt as _, stream};

use super::{ArchiveError, Archiver};
use crate::agent::interface::event::{Request, Upload};

/// Intervals between passes when idle, and while work remains.
const IDLE_PERIOD: Duration = Duration::from_secs(60);
const BUSY_PERIOD: Duration = Duration::from_secs(2);

/// Grace period before an unretained version is deleted, since a directive that names it may be in flight.
const GRACE: Duration = Duration::from_secs(10);

/// Maximum restarts of a pass after concurrent writes, each of which is another controller's progress.
const ATTEMPTS_MAX: usize = 256;

/// Amount of chunk data that is read from disk before it is written to etcd.
const BATCH_BYTES: usize = 1 << 20;

/// Maximum number of concurrent fragment reads from etcd.
const READS_MAX: usize = 4;

/// State carried from one pass to the next.
#[derive(Default)]
pub(super) struct PassState {
    /// The time at which each stored version stopped being retained.
    unretained: BTreeMap<Digest, Instant>,
    /// The fragments whose chunks did not verify. They are written again once this node has them.
    damaged: BTreeMap<BlobRef, SkippedRecord>,
    entries: Mirror,
    is_settled: bool,
}

impl PassState {
    fn expired(&mut self, inventory: &Inventory, retained: &[Retained]) -> BTreeSet<Digest> {
        let retained: BTreeSet<&Digest> = retained.iter().map(|one| &one.version.digest).collect();
        let unretained = inventory.bundles.keys().filter(|digest| !retained.contains(digest));
        let since = |digest: &Digest| {
            (*digest, self.unretained.get(digest).copied().unwrap_or_else(Instant::now))
        };
        self.unretained = unretained.map(since).collect();
        self.unretained
            .iter()
            .filter(|(_, since)| since.elapsed() >= GRACE)
            .map(|(digest, _)| *digest)
            .collect()
    }
}

impl Archiver {
    pub(super) async fn maintain_content(&self) -> FleetMismatch {
        let mut period = BUSY_PERIOD;
        loop {
            let _ = tokio::time::timeout(period, self.content_changed.notified()).await;
            period = BUSY_PERIOD;
            if !self.snapshot().await.is_ok_and(|snapshot| snapshot.is_archiver) {
                // Another controller maintains the archive now, so clear this node's reported errors.
                let _ = self.report("content", Ok(Vec::new())).await;
                continue;
            }
            match self.reconcile_content(None).await {
                Err(ArchiveError::Foreign(foreign)) => return foreign,
                Ok(_) if self.content.lock().await.is_settled => period = IDLE_PERIOD,
                _ => {}
            }
        }
    }

    /// Stores the retained versions that fit the budget, and evicts the others. Returns the stored versions.
    ///
    /// If etcd already has chunks of the `published` version, they are read back and verified.
    pub(in crate::agent) async fn reconcile_content(
        &self,
        published: Option<(&BundleHead, &[BlobRef])>,
    ) -> Result<BTreeSet<Digest>, ArchiveError> {
        let mut state = self.content.lock().await;
        self.work().stored_versions.clear();
        self.verify_fleet(false).await?;
        let mut stored = BTreeSet::new();
        let outcome = async {
            let blobs = published.map_or(Vec::new(), |(_, blobs)| blobs.to_vec());
            let check = |blob| async move {
                let read = self.read_chunks(blob).await?;
                Ok::<_, ArchiveError>(read.and_then(Result::err).map(|skipped| (blob, skipped)))
            };
            let mut checks = stream::iter(blobs).map(check).buffer_unordered(READS_MAX);
            while let Some(damaged) = checks.try_next().await? {
                state.damaged.extend(damaged);
            }
            for _ in 0..ATTEMPTS_MAX {
                if let Some(skipped) =
                    self.attempt(&mut state, published.map(|(head, _)| head), &mut stored).await?
                {
                    return Ok(skipped);
                }
            }
            Err(ArchiveError::Local(
                "other controllers keep changing the content; compare their --etcd-budget"
                    .to_owned(),
            ))
        };
        self.report("content", outcome.await).await?;
        Ok(stored)
    }

    /// Makes one reconciliation attempt. Returns `None` after a concurrent change.
    async fn attempt(
        &self,
        state: &mut PassState,
        published: Option<&BundleHead>,
        stored: &mut BTreeSet<Digest>,
    ) -> Result<Option<Vec<SkippedRecord>>, ArchiveError> {
        let mut fence = self.archive.fence().await?;
        let (entries, chunks) = tokio::try_join!(
            self.archive.list_changed(
                content::BUNDLES,
                content::ENTRY_BYTES_MAX,
                &mut state.entries
            ),
            self.archive.keys(content::CHUNKS)
        )?;
        let mut inventory =
            Inventory::read(&entries, chunks, &self.archive_verifier, &read_envelope);
        let snapshot = self.apply_records(Vec::new(), inventory.heads()).await?;
        state
            .damaged
            .retain(|blob, _| inventory.bundles.values().any(|bundle| bundle.blobs.contains(blob)));
        for key in state.damaged.keys().flat_map(|blob| content::chunk_keys(*blob)) {
            inventory.chunks.remove(&key);
        }
        let retained = self.with_heads(snapshot.retained, published.cloned()).await?;
        let is_valid = |head: &BundleHead| self.verifier.head(head).is_ok();
        let republished = retained.iter().filter(|one| {
            let stored = inventory.bundles.get(&one.version.digest);
            stored.is_some_and(|stored| !is_valid(&stored.head))
                && one.head.as_ref().is_some_and(is_valid)
        });
        inventory.republished = republished.map(|one| one.version.digest).collect();
        let expired = state.expired(&inventory, &retained);
        let eviction =
            if snapshot.may_evict { Eviction::Expired(&expired) } else { Eviction::Nothing };
        let plan = content::plan(&retained, &inventory, self.budget_bytes, eviction);
        if !self.apply(&plan, &mut fence).await? {
            return Ok(None);
        }
        state
            .damaged
            .retain(|blob, _| plan.uploads.iter().all(|upload| !upload.blobs.contains(blob)));
        state.is_settled = snapshot.may_evict && state.unretained.is_empty();
        self.send(Request::ArchiveResult(Event::Content(plan.usage))).await?;
        self.work().stored_versions.clone_from(&plan.stored);
        *stored = plan.stored;
        Ok(Some(inventory.skipped.into_iter().chain(state.damaged.values().cloned()).collect()))
    }

    /// Finds a head for each version, by preference one whose publisher is not revoked. A version without one cannot be uploaded.
    async fn with_heads(
        &self,
        mut retained: Vec<Retained>,
        published: Option<BundleHead>,
    ) -> Result<Vec<Retained>, ArchiveError> {
        let verifier = self.verifier.clone();
        self.with_store(move |store| {
            for entry in &mut retained {
                let is_own = |head: &BundleHead| head.bundle == entry.version;
                let heads = entry.head.take().into_iter().chain(published.clone()).filter(is_own);
                entry.head = match heads.min_by_key(|head| verifier.head(head).is_err()) {
                    None => store.version(&entry.ruleset, &entry.version.version)?.filter(|head| {
                        is_own(head) && verifier.accepting_revoked().head(head).is_ok()
                    }),
                    head => head,
                };
                entry.blobs.take_if(|_| entry.head.is_none());
            }
            Ok(retained)
        })
        .await
    }

    /// Applies `plan`. Returns false if another controller wrote concurrently, or local content is missing.
    async fn apply(&self, plan: &Plan<'_>, fence: &mut Fence) -> Result<bool, ArchiveError> {
        let (mut writes, mut bytes) = (plan.deletes.clone(), 0);
        for upload in &plan.uploads {
            let digest = upload.retained.version.digest;
            if let Some(head) = upload.retained.head.as_ref().filter(|_| upload.is_new) {
                let Some(envelope) = self.with_store(move |store| store.envelope(&digest)).await?
                else {
                    return self.report_lost(digest).await;
                };
                if let Err(reason) = self.verifier.open_envelope(&digest, &envelope) {
                    tracing::warn!(%digest, reason, "the stored envelope no longer verifies; fetching it again");
                    return self.report_lost(digest).await;
                }
                writes.push(content::entry(head, &envelope));
            }
            for blob in upload.blobs.iter().copied() {
                let Some(fragment) =
                    self.with_store(move |store| store.fragment(&blob.digest)).await?
                else {
                    return self.report_lost(blob.digest).await;
                };
                bytes += fragment.len();
                writes.extend(content::chunks(blob, fragment));
                if bytes >= BATCH_BYTES {
                    if !self.archive.write_fenced(fence, &std::mem::take(&mut writes)).await? {
                        return Ok(false);
                    }
                    bytes = 0;
                }
            }
        }
        Ok(self.archive.write_fenced(fence, &writes).await?)
    }

    async fn report_lost(&self, digest: Digest) -> Result<bool, ArchiveError> {
        self.send(Request::ContentLost(digest)).await.map(|()| false)
    }

    pub(super) async fn restore_content(&self) -> FleetMismatch {
        loop {
            self.content_needed.notified().await;
            match self.restore_needed().await {
                Err(ArchiveError::Foreign(foreign)) => return foreign,
                // The control plane will request the version again.
                Err(error) => tracing::debug!(%error, "cannot restore content from etcd"),
                Ok(()) => {}
            }
        }
    }

    async fn restore_needed(&self) -> Result<(), ArchiveError> {
        self.verify_fleet(false).await?;
        loop {
            let needed = self.work().restores.clone();
            let retained = self.snapshot().await?.retained;
            let mut missing =
                retained.iter().filter(|one| one.blobs.is_none()).map(|one| one.version.digest);
            let Some(digest) = missing.find(|digest| needed.contains(digest)) else {
                self.work().restores.retain(|digest| !needed.contains(digest));
                return Ok(());
            };
            let restored = self.restore(digest).await;
            self.work().restores.remove(&digest);
            restored?;
        }
    }

    /// Restores a version from the archive, if it exists and verifies.
    async fn restore(&self, digest: Digest) -> Result<(), ArchiveError> {
        let key = content::key(&digest);
        let Some(value) = self.archive.get(&key).await? else { return Ok(()) };
        // The content pass reports invalid entries.
        let Ok(Bundle { head, envelope, blobs: refs }) =
            Bundle::read(&(key, value), &self.archive_verifier, &read_envelope)
        else {
            return Ok(());
        };
        if let Err(reason) = self.verifier.open_envelope(&digest, &envelope) {
            tracing::warn!(%digest, reason, "version in etcd failed verification; skipped");
            return Ok(());
        }
        let bytes: usize = refs.iter().map(|blob| blob.length_bytes as usize).sum();
        let space = self.store.check_space(envelope.len() + bytes);
        space.map_err(|full| ArchiveError::Local(full.to_string()))?;
        let mut spool = self.store.spool();
        for blob in refs.iter().copied() {
            let Some(bytes) = self.fragment(blob).await? else { return Ok(()) };
            spool =
                self.with_store(move |_| spool.add(blob.digest, &bytes).map(|()| spool)).await?;
        }
        let (blobs, spool) = (Vec::new(), Some(spool));
        let (ruleset, version) = (head.ruleset.clone(), head.bundle.version.clone());
        let upload = Box::new(Upload { head, envelope, blobs, spool, refs, trace: None });
        let added = self.request(|reply| Request::AddBundle { upload, reply }).await?;
        added.map_err(|error| ArchiveError::Local(error.to_string()))?;
        tracing::info!(ruleset, version, "version restored from etcd");
        Ok(())
    }

    /// Reads a fragment from the local disk, where another version may share it, or else from the archive.
    async fn fragment(&self, blob: BlobRef) -> Result<Option<Bytes>, ArchiveError> {
        if let Ok(Some(bytes)) = self.with_store(move |store| store.fragment(&blob.digest)).await {
            return Ok(Some(bytes));
        }
        match self.read_chunks(blob).await? {
            Some(Err(skipped)) => {
                self.content.lock().await.damaged.insert(blob, skipped);
                self.bundles_changed();
                Ok(None)
            }
            read => Ok(read.and_then(Result::ok)),
        }
    }

    /// Reads a fragment from the archive. Returns `None` if a chunk is missing.
    async fn read_chunks(
        &self,
        blob: BlobRef,
    ) -> Result<Option<Result<Bytes, SkippedRecord>>, ArchiveError> {
        let mut chunks = Vec::new();
        for key in content::chunk_keys(blob) {
            let Some(chunk) = self.archive.get(&key).await? else { return Ok(None) };
            chunks.push(chunk);
        }
        Ok(Some(content::assemble(blob, &chunks)))
    }
}
