//! The published versions, and what is wrong with each.

use std::collections::BTreeMap;

use cairn_gossip::{BundleHead, BundleRef, NodeId};
use cairn_merkle::Digest;

use crate::sim::bundle::{Bundle, named};
use crate::sim::chance::Chance;
use crate::sim::trust::{OPERATOR, sign};

/// How a version fails on the nodes that it affects.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Flaw {
    /// Staging rejects it.
    Rejected,
    /// It fails a gate from some moment on.
    FailsGate,
    /// It fails a gate once, for under a second.
    FailsBriefly,
    /// It fails a gate once. The agent then restarts, and the version works.
    FailsUntilRestart,
}

#[derive(Debug)]
struct Version {
    bundle: Bundle,
    /// Whether somebody has run `publish` for it.
    is_published: bool,
    flaw: Option<Flaw>,
    /// Whether the flaw affects all nodes, or about half of them.
    is_everywhere: bool,
}

/// Every version of the run.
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
    pub(super) fn build(
        &mut self,
        channel: &str,
        flaw: Option<Flaw>,
        chance: &mut Chance,
    ) -> BundleRef {
        let ruleset = ruleset(channel);
        let blobs = vec![named(chance.bytes(200).into()), named(ruleset.repeat(10).into())];
        let mut bundle = Bundle::of(self.built_count, true, blobs);
        self.built_count += 1;
        let head = &mut bundle.head;
        head.ruleset = ruleset.to_owned();
        head.signature = sign(&OPERATOR, &head.signed_bytes());
        let (named, is_everywhere) = (head.bundle.clone(), chance.percent(60));
        self.all.insert(named.digest, Version { bundle, is_published: false, flaw, is_everywhere });
        named
    }

    /// Takes a version out, so that no operator of this fleet uses it.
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

    /// The content of a version. It is published once.
    pub(super) fn take_for_publishing(&mut self, digest: &Digest) -> Option<Bundle> {
        let version = self.all.get_mut(digest)?;
        version.is_published = true;
        Some(version.bundle.clone())
    }

    /// Every version of a channel's rule set, retained or not.
    pub(super) fn of(&self, channel: &str) -> Vec<BundleRef> {
        let heads = self.all.values().map(|version| &version.bundle.head);
        heads
            .filter(|head| head.ruleset == ruleset(channel))
            .map(|one| one.bundle.clone())
            .collect()
    }

    /// The versions that no node rejects.
    pub(super) fn working(&self) -> impl Iterator<Item = Digest> {
        self.all.keys().copied().filter(|digest| self.stages(digest))
    }

    /// Whether no node rejects a version.
    pub(super) fn stages(&self, digest: &Digest) -> bool {
        self.all.get(digest).is_some_and(|version| version.flaw != Some(Flaw::Rejected))
    }

    /// How a version fails on a node.
    pub(super) fn flaw(&self, digest: &Digest, node: &NodeId) -> Option<Flaw> {
        let version = self.all.get(digest)?;
        version.flaw.filter(|_| version.is_everywhere || (digest.0[0] ^ node.0[0]) & 1 == 0)
    }
}
