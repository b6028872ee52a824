//! Stages versions when they are stored, before a directive names them, so that activation is only a swap.
//!
//! Only the newest version of each served rule set is prestaged, one at a time. A failure is retried and
//! reported only when a directive names the version.

use std::collections::BTreeMap;
use std::time::Instant;

use cairn_gossip::{BundleHead, Replica};
use cairn_merkle::Digest;

#[derive(Debug, Default)]
pub(crate) struct Prestaging {
    /// The prestaged version of each rule set.
    ready: BTreeMap<String, Digest>,
    /// The next version of each rule set, with its trace.
    next: BTreeMap<String, (Digest, Option<String>)>,
    /// Start time of the prestaging in progress.
    busy_since: Option<Instant>,
}

impl Prestaging {
    /// Queues a stored bundle, if it is the newest of a rule set that one of `channels` belongs to.
    pub(crate) fn offer(
        &mut self,
        digest: Digest,
        trace: Option<String>,
        replica: &Replica,
        channels: &[String],
    ) {
        let Some(head) = replica.head(&digest) else { return };
        let serves = |channel: &String| {
            channel.split_once('/').is_some_and(|(ruleset, _)| ruleset == head.ruleset)
        };
        if channels.iter().any(serves) && is_newest(replica, head) {
            self.next.insert(head.ruleset.clone(), (digest, trace));
        }
    }

    /// Starts the next version, unless one is running. Returns its rule set, digest and trace.
    pub(crate) fn start(&mut self) -> Option<(String, Digest, Option<String>)> {
        let (ruleset, (digest, trace)) =
            self.busy_since.is_none().then(|| self.next.pop_first())??;
        self.busy_since = Some(Instant::now());
        Some((ruleset, digest, trace))
    }

    /// Ends the prestaging in progress, and returns its start time.
    pub(crate) fn finish(&mut self) -> Option<Instant> {
        self.busy_since.take()
    }

    pub(crate) fn mark_ready(&mut self, ruleset: String, digest: Digest) {
        self.ready.insert(ruleset, digest);
    }

    pub(crate) fn is_busy(&self) -> bool {
        self.busy_since.is_some()
    }

    pub(crate) fn ready(&self) -> impl Iterator<Item = &Digest> {
        self.ready.values()
    }

    /// Returns whether a version is kept in memory although no directive names it.
    pub(crate) fn keeps(&self, digest: &Digest) -> bool {
        self.ready().any(|ready| ready == digest)
    }

    /// Drops the prestaged versions whose bundles are being removed from disk.
    pub(crate) fn remove(&mut self, removed: &[Digest]) {
        self.ready.retain(|_, ready| !removed.contains(ready));
    }
}

/// Returns whether `head` is the newest fully stored version of its rule set.
fn is_newest(replica: &Replica, head: &BundleHead) -> bool {
    let order = |head: &BundleHead| (head.published_ms, head.bundle.digest);
    let is_complete =
        |digest: &&Digest| replica.bundle(digest).is_some_and(|bundle| bundle.complete);
    let others = replica.bundles().filter(is_complete).filter_map(|digest| replica.head(digest));
    others.filter(|other| other.ruleset == head.ruleset).all(|other| order(other) <= order(head))
}
