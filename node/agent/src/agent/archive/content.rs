//! Reconciliation passes for the content of versions.

use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, Instant};

use bytes::Bytes;
use cairn_control::archive::content::{self, Bundle, Eviction, Inventory, Plan, Retained};
use cairn_control::archive::identity::FleetMismatch;
use cairn_control::durability::Event;
use cairn_coordinator::etcd::{Fence, Mirror};
use cairn_gossip::{BlobRef, BundleHead, Verify as _};
use cairn_merkle::Digest;
use cairn_trust::identity::read_envelope;
use cairn_types::durability::Skipped;
use futures::{StreamExt as _, TryStreamExt as _, stream};

use super::{ArchiveError, Archiver};
use crate::agent::event::{Request, Upload};

/// The period of passes when nothing changes, and while one has left something to do.
const IDLE_PERIOD: Duration = Duration::from_secs(60);
const BUSY_PERIOD: Duration = Duration::from_secs(2);

/// How long a version stays after its retention has ended. A directive that names it may be on its way.
const GRACE: Duration = Duration::from_secs(10);

/// How often a pass starts over because another controller wrote meanwhile. Each time, that one made progress.
const ATTEMPTS_MAX: usize = 256;

/// How many bytes of chunks are read from the disk before they are written.
const BATCH_BYTES: usize = 1 << 20;

/// How many fragments are read back from etcd at a time.
const READS_MAX: usize = 4;

/// State carried from one pass to the next.
#[derive(Default)]
pub(super) struct Memory {
    /// Since when each stored version has not been retained.
    unretained: BTreeMap<Digest, Instant>,
    /// The fragments whose chunks did not verify. They are written again once this node has them.
    damaged: BTreeMap<BlobRef, Skipped>,
    entries: Mirror,
    is_settled: bool,
}

impl Memory {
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
                // What this node found as the archivist is another's to report now.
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

    /// Stores the retained versions that fit the budget, and evicts the others. Returns those that are stored.
    ///
    /// The chunks of a version that is being `published` are read back if etcd has them already.
    pub(in crate::agent) async fn reconcile_content(
        &self,
        published: Option<(&BundleHead, &[BlobRef])>,
    ) -> Result<BTreeSet<Digest>, ArchiveError> {
        let mut memory = self.content.lock().await;
        self.identify(false).await?;
        let mut stored = BTreeSet::new();
        let outcome = async {
            let blobs = published.map_or(Vec::new(), |(_, blobs)| blobs.to_vec());
            let check = |blob| async move {
                let read = self.read_chunks(blob).await?;
                Ok::<_, ArchiveError>(read.and_then(Result::err).map(|skipped| (blob, skipped)))
            };
            let mut checks = stream::iter(blobs).map(check).buffer_unordered(READS_MAX);
            while let Some(damaged) = checks.try_next().await? {
                memory.damaged.extend(damaged);
            }
            for _ in 0..ATTEMPTS_MAX {
                if let Some(skipped) =
                    self.attempt(&mut memory, published.map(|(head, _)| head), &mut stored).await?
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

    /// `None` if something changed meanwhile.
    async fn attempt(
        &self,
        memory: &mut Memory,
        published: Option<&BundleHead>,
        stored: &mut BTreeSet<Digest>,
    ) -> Result<Option<Vec<Skipped>>, ArchiveError> {
        let mut fence = self.archive.fence().await?;
        let (entries, chunks) = tokio::try_join!(
            self.archive.list_changed(
                content::BUNDLES,
                content::ENTRY_BYTES_MAX,
                &mut memory.entries
            ),
            self.archive.keys(content::CHUNKS)
        )?;
        let mut inventory = Inventory::read(&entries, chunks, &self.historic, &read_envelope);
        let revoked = inventory
            .bundles
            .iter()
            .filter(|(_, bundle)| self.verifier.head(&bundle.head).is_err());
        inventory.revoked = revoked.map(|(digest, _)| *digest).collect();
        let snapshot = self.exchange(Vec::new(), inventory.heads()).await?;
        memory
            .damaged
            .retain(|blob, _| inventory.bundles.values().any(|bundle| bundle.blobs.contains(blob)));
        for key in memory.damaged.keys().flat_map(|blob| content::chunk_keys(*blob)) {
            inventory.chunks.remove(&key);
        }
        let retained = self.with_heads(snapshot.retained, published.cloned()).await?;
        let expired = memory.expired(&inventory, &retained);
        let eviction =
            if snapshot.may_evict { Eviction::Expired(&expired) } else { Eviction::Nothing };
        let plan = content::plan(&retained, &inventory, self.budget_bytes, eviction);
        if !self.apply(&plan, &mut fence).await? {
            return Ok(None);
        }
        memory
            .damaged
            .retain(|blob, _| plan.uploads.iter().all(|upload| !upload.blobs.contains(blob)));
        memory.is_settled = snapshot.may_evict && memory.unretained.is_empty();
        self.send(Request::Stored(Event::Content(plan.usage))).await?;
        *stored = plan.stored;
        Ok(Some(inventory.skipped.into_iter().chain(memory.damaged.values().cloned()).collect()))
    }

    /// Finds a head for each version that the key list authorises. Without one, a version cannot be uploaded.
    async fn with_heads(
        &self,
        mut retained: Vec<Retained>,
        published: Option<BundleHead>,
    ) -> Result<Vec<Retained>, ArchiveError> {
        let verifier = self.verifier.clone();
        self.on_disk(move |store| {
            for one in &mut retained {
                let is_valid =
                    |head: &BundleHead| head.bundle == one.version && verifier.head(head).is_ok();
                one.head = match one.head.take().into_iter().chain(published.clone()).find(is_valid)
                {
                    None => store.version(&one.ruleset, &one.version.version)?.filter(is_valid),
                    head => head,
                };
                one.blobs.take_if(|_| one.head.is_none());
            }
            Ok(retained)
        })
        .await
    }

    /// False if another controller has written meanwhile, or if this node has dropped a version.
    async fn apply(&self, plan: &Plan<'_>, fence: &mut Fence) -> Result<bool, ArchiveError> {
        let (mut writes, mut bytes) = (plan.deletes.clone(), 0);
        for upload in &plan.uploads {
            let digest = upload.retained.version.digest;
            if let Some(head) = upload.retained.head.as_ref().filter(|_| upload.is_new) {
                let Some(envelope) = self.on_disk(move |store| store.envelope(&digest)).await?
                else {
                    return self.lost(digest).await;
                };
                if let Err(reason) = self.verifier.open_envelope(&digest, &envelope) {
                    tracing::warn!(%digest, reason, "the stored envelope no longer verifies; fetching it again");
                    return self.lost(digest).await;
                }
                writes.push(content::entry(head, &envelope));
            }
            for blob in upload.blobs.iter().copied() {
                let Some(fragment) =
                    self.on_disk(move |store| store.fragment(&blob.digest)).await?
                else {
                    return self.lost(blob.digest).await;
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

    async fn lost(&self, digest: Digest) -> Result<bool, ArchiveError> {
        self.send(Request::ContentLost(digest)).await.map(|()| false)
    }

    pub(super) async fn restore_content(&self) -> FleetMismatch {
        loop {
            self.content_needed.notified().await;
            match self.restore_needed().await {
                Err(ArchiveError::Foreign(foreign)) => return foreign,
                // The search for the version asks again.
                Err(error) => tracing::debug!(%error, "cannot restore content from etcd"),
                Ok(()) => {}
            }
        }
    }

    async fn restore_needed(&self) -> Result<(), ArchiveError> {
        self.identify(false).await?;
        loop {
            let needed = self.work().restores.clone();
            let retained = self.snapshot().await?.retained;
            let mut lacking =
                retained.iter().filter(|one| one.blobs.is_none()).map(|one| one.version.digest);
            let Some(digest) = lacking.find(|digest| needed.contains(digest)) else {
                self.work().restores.retain(|digest| !needed.contains(digest));
                return Ok(());
            };
            let restored = self.restore(digest).await;
            self.work().restores.remove(&digest);
            restored?;
        }
    }

    /// Reads a version from the archive, if it is there and verifies.
    async fn restore(&self, digest: Digest) -> Result<(), ArchiveError> {
        let key = content::key(&digest);
        let Some(value) = self.archive.get(&key).await? else { return Ok(()) };
        // The pass over the content reports an entry that is not ours.
        let Ok(Bundle { head, envelope, blobs: refs }) =
            Bundle::read(&(key, value), &*self.verifier, &read_envelope)
        else {
            return Ok(());
        };
        if let Err(reason) = self.verifier.open_envelope(&digest, &envelope) {
            tracing::warn!(%digest, reason, "version in etcd failed verification; skipped");
            return Ok(());
        }
        let bytes: usize = refs.iter().map(|blob| blob.length_bytes as usize).sum();
        let room = self.store.check_space(envelope.len() + bytes);
        room.map_err(|full| ArchiveError::Local(full.to_string()))?;
        let mut spool = self.store.spool();
        for blob in refs.iter().copied() {
            let Some(bytes) = self.fragment(blob).await? else { return Ok(()) };
            spool = self.on_disk(move |_| spool.add(blob.digest, &bytes).map(|()| spool)).await?;
        }
        let (blobs, spool) = (Vec::new(), Some(spool));
        let (ruleset, version) = (head.ruleset.clone(), head.bundle.version.clone());
        let upload = Box::new(Upload { head, envelope, blobs, spool, refs, trace: None });
        let added = self.ask(|reply| Request::AddBundle { upload, reply }).await?;
        added.map_err(|error| ArchiveError::Local(error.to_string()))?;
        tracing::info!(ruleset, version, "version restored from etcd");
        Ok(())
    }

    /// A fragment from this node's disk, where another version may have it, or else from the archive.
    async fn fragment(&self, blob: BlobRef) -> Result<Option<Bytes>, ArchiveError> {
        if let Ok(Some(bytes)) = self.on_disk(move |store| store.fragment(&blob.digest)).await {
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

    /// A fragment from the archive; `None` unless all its chunks are there.
    async fn read_chunks(
        &self,
        blob: BlobRef,
    ) -> Result<Option<Result<Bytes, Skipped>>, ArchiveError> {
        let mut chunks = Vec::new();
        for key in content::chunk_keys(blob) {
            let Some(chunk) = self.archive.get(&key).await? else { return Ok(None) };
            chunks.push(chunk);
        }
        Ok(Some(content::assemble(blob, &chunks)))
    }
}
