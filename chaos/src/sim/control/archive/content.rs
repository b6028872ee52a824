//! Reconciles etcd's copies of the versions' content.

use std::collections::BTreeSet;
use std::time::Duration;

use bytes::Bytes;
use cairn_control::archive::Write;
use cairn_control::archive::content::{self, Eviction, Inventory, Plan, Retained};
use cairn_control::health::durability::Event;
use cairn_gossip::{BlobRef, Input, Time};
use cairn_merkle::Digest;

use super::Archiver;
use crate::sim::bundle::{self, Bundle};
use crate::sim::control::Bug;
use crate::sim::control::cluster::Cluster;
use crate::sim::disk::Disk;

/// Interval between passes when idle, and while work remains.
const IDLE_PERIOD: Duration = Duration::from_secs(60);
const BUSY_PERIOD: Duration = Duration::from_secs(2);
/// Delay between the end of a version's retention and its eviction.
const GRACE: Duration = Duration::from_secs(10);

impl Archiver {
    fn expired(
        &mut self,
        stored: &Inventory,
        retained: &[Retained],
        now: Time,
    ) -> BTreeSet<Digest> {
        let is_retained =
            |digest: &Digest| retained.iter().any(|one| one.version.digest == *digest);
        let unretained = stored.bundles.keys().filter(|digest| !is_retained(digest));
        let since = |digest: &Digest| (*digest, *self.unretained.get(digest).unwrap_or(&now));
        self.unretained = unretained.map(since).collect();
        let expired = self.unretained.iter().filter(|(_, since)| now.since(**since) >= GRACE);
        expired.map(|(digest, _)| *digest).collect()
    }
}

impl Cluster {
    /// Runs a watcher's pass, and returns the time until the next one.
    pub(super) fn maintain_content(&mut self, slot: usize) -> Duration {
        if !self.is_archiver(slot) {
            self.report_pass(slot, "content", Ok(Vec::new()));
            return BUSY_PERIOD;
        }
        let is_settled = self.reconcile_content(slot).is_some()
            && self.archiver(slot).is_some_and(|archiver| archiver.is_settled);
        if is_settled { IDLE_PERIOD } else { BUSY_PERIOD }
    }

    /// Stores the retained versions that fit the budget, and evicts the others. Returns those that are stored,
    /// or `None` if the pass failed.
    pub(in crate::sim::control) fn reconcile_content(
        &mut self,
        slot: usize,
    ) -> Option<BTreeSet<Digest>> {
        self.identify(slot, false).ok()?;
        let (entries, chunks) = (self.etcd.list(content::BUNDLES), self.etcd.keys(content::CHUNKS));
        let historic = self.verifier(slot)?.historic();
        let inventory = Inventory::read(&entries, chunks, &historic, &bundle::read);
        for head in inventory.heads() {
            if self.node(slot)?.core.replica().head(&head.bundle.digest).is_none() {
                self.world.handle_gossip(slot, Input::Announced(head));
            }
        }
        let (mut snapshot, now) = (self.snapshot(slot)?, self.world.now);
        // A real controller has these heads (signed version records) in its list of versions.
        for one in snapshot.retained.iter_mut().filter(|one| one.head.is_none()) {
            one.head = self.versions.head(&one.version.digest).cloned();
        }
        let archiver = self.archiver(slot)?;
        let expired = archiver.expired(&inventory, &snapshot.retained, now);
        archiver.is_settled = snapshot.may_evict && archiver.unretained.is_empty();
        let eviction =
            if snapshot.may_evict { Eviction::Expired(&expired) } else { Eviction::Nothing };
        let plan = content::plan(&snapshot.retained, &inventory, self.budget_bytes, eviction);
        let Some(writes) = writes(&plan, &self.world.nodes[slot].disk) else {
            self.world.violate("C6", "a version that a node holds is not on its disk".to_owned());
            return None;
        };
        let written = self.etcd.write(&writes);
        self.report_pass(slot, "content", written.map(|()| inventory.skipped));
        written.ok()?;
        if !plan.deletes.is_empty() {
            self.observer.coverage.count("content evicted");
        }
        let mut usage = plan.usage;
        if self.has(Bug::OverBudgetNotReported) {
            usage.desired_unstored = 0;
        }
        self.record_durability(slot, Event::Content(usage));
        Some(plan.stored)
    }

    /// Restores a version from the archive, if the node is still missing it.
    pub(in crate::sim::control) fn restore_content(&mut self, slot: usize, digest: Digest) {
        let progress = self.node(slot).and_then(|node| node.core.replica().bundle(&digest));
        if progress.is_some_and(|progress| !progress.complete)
            && self.maintains_archive(slot)
            && !self.has(Bug::ContentNotRestored)
            && self.identify(slot, false).is_ok()
            && let Some(bundle) = self.read_bundle(slot, digest)
        {
            self.observer.coverage.count("restored content");
            self.add_bundle(slot, &bundle);
        }
    }

    fn read_bundle(&self, slot: usize, digest: Digest) -> Option<Bundle> {
        let entry = self.etcd.get(content::key(&digest))?;
        let content::Bundle { head, envelope, blobs } =
            content::Bundle::read(&entry, &self.verifier(slot)?, &bundle::read).ok()?;
        let fragment = |blob: BlobRef| {
            let chunks = content::chunk_keys(blob).map(|key| Some(self.etcd.get(key)?.1));
            let chunks: Vec<Bytes> = chunks.collect::<Option<_>>()?;
            Some((blob, content::assemble(blob, &chunks).ok()?))
        };
        let blobs = blobs.into_iter().map(fragment).collect::<Option<_>>()?;
        Some(Bundle { head, envelope, blobs, is_stageable: true })
    }
}

/// Returns the writes that execute a plan, or `None` if content is missing from the disk.
fn writes(plan: &Plan<'_>, disk: &Disk) -> Option<Vec<Write>> {
    let mut writes = plan.deletes.clone();
    for upload in &plan.uploads {
        if let Some(head) = upload.retained.head.as_ref().filter(|_| upload.is_new) {
            writes.push(content::entry(head, disk.content(&head.bundle.digest)?));
        }
        for blob in &upload.blobs {
            writes.extend(content::chunks(*blob, disk.content(&blob.digest)?.clone()));
        }
    }
    Some(writes)
}
