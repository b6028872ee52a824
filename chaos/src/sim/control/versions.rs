//! The published versions and their injected failure modes (flaws).

use std::collections::BTreeMap;

use cairn_gossip::{BundleHead, BundleRef, NodeId};
use cairn_merkle::Digest;

use crate::sim::bundle::{Bundle, with_ref};
use crate::sim::rng::Rng;
use crate::sim::trust::{OPERATOR, sign};

/// A version's failure mode on the affected nodes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Flaw {
    /// Fails staging.
    Rejected,
    /// Starts failing a gate, and never recovers.
    FailsGate,
    /// Fails a gate once, for under a second.
    FailsBriefly,
    /// Fails a gate once, and works after the agent restarts.
    FailsUntilRestart,
}

#[derive(Debug)]
struct Version {
    bundle: Bundle,
    /// Whether `publish` has run for this version.
    is_published: bool,
    flaw: Option<Flaw>,
    /// Whether the flaw affects all nodes, or about half of them.
    affects_all_nodes: bool,
}

#[derive(Debug, Default)]
pub(super) struct Versions {
    all: BTreeMap<Digest, Version>,
    built_count: u64,
}

fn ruleset(channel: &str) -> &str {
    channel.split_once('/').map_or(channel, |(ruleset, _)| ruleset)
}

impl Versions {
    /// Builds the next version of a channel's rule set. All versions of a rule set share one fragment.
    pub(super) fn build(&mut self, channel: &str, flaw: Option<Flaw>, rng: &mut Rng) -> BundleRef {
        let ruleset = ruleset(channel);
        let blobs = vec![with_ref(rng.bytes(200).into()), with_ref(ruleset.repeat(10).into())];
        let mut bundle = Bundle::from_blobs(self.built_count, true, blobs);
        self.built_count += 1;
        let head = &mut bundle.head;
        head.ruleset = ruleset.to_owned();
        head.signature = sign(&OPERATOR, &head.signed_bytes());
        let (bundle_ref, affects_all_nodes) = (head.bundle.clone(), rng.percent(60));
        self.all.insert(
            bundle_ref.digest,
            Version { bundle, is_published: false, flaw, affects_all_nodes },
        );
        bundle_ref
    }

    /// Removes a version, so that no operator of this fleet uses it.
    pub(super) fn remove(&mut self, digest: &Digest) -> Option<Bundle> {
        Some(self.all.remove(digest)?.bundle)
    }

    pub(super) fn bundle(&self, digest: &Digest) -> Option<&Bundle> {
        Some(&self.all.get(digest)?.bundle)
    }

    pub(super) fn head(&self, digest: &Digest) -> Option<&BundleHead> {
        Some(&self.bundle(digest)?.head)
    }

    pub(super) fn needs_publishing(&self, digest: &Digest) -> bool {
        self.all.get(digest).is_some_and(|version| !version.is_published)
    }

    /// Returns a version's content and marks it as published.
    pub(super) fn take_for_publishing(&mut self, digest: &Digest) -> Option<Bundle> {
        let version = self.all.get_mut(digest)?;
        version.is_published = true;
        Some(version.bundle.clone())
    }

    /// Returns every version of a channel's rule set, retained or not.
    pub(super) fn for_channel(&self, channel: &str) -> Vec<BundleRef> {
        let heads = self.all.values().map(|version| &version.bundle.head);
        heads
            .filter(|head| head.ruleset == ruleset(channel))
            .map(|one| one.bundle.clone())
            .collect()
    }

    /// Returns the versions that no node rejects.
    pub(super) fn working(&self) -> impl Iterator<Item = Digest> {
        self.all.keys().copied().filter(|digest| self.is_stageable(digest))
    }

    pub(super) fn is_stageable(&self, digest: &Digest) -> bool {
        self.all.get(digest).is_some_and(|version| version.flaw != Some(Flaw::Rejected))
    }

    /// Returns the version's failure mode on `node`.
    pub(super) fn flaw(&self, digest: &Digest, node: &NodeId) -> Option<Flaw> {
        let version = self.all.get(digest)?;
        version.flaw.filter(|_| version.affects_all_nodes || (digest.0[0] ^ node.0[0]) & 1 == 0)
    }
}
