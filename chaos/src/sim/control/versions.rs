//! The published versions, and what is wrong with each.

use std::collections::BTreeMap;

use cairn_gossip::{BundleHead, NodeId};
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
    head: BundleHead,
    flaw: Option<Flaw>,
    /// Whether the flaw affects all nodes, or about half of them.
    is_everywhere: bool,
}

/// Every version of the run.
#[derive(Debug, Default)]
pub(super) struct Versions(BTreeMap<Digest, Version>);

impl Versions {
    /// Builds the next version of a channel's rule set.
    pub(super) fn build(
        &mut self,
        channel: &str,
        flaw: Option<Flaw>,
        chance: &mut Chance,
    ) -> Bundle {
        let blobs = vec![named(chance.bytes(200).into())];
        let mut bundle = Bundle::of(self.0.len() as u64, true, blobs);
        let head = &mut bundle.head;
        head.ruleset = channel.split_once('/').map_or(channel, |(ruleset, _)| ruleset).to_owned();
        head.signature = sign(&OPERATOR, &head.signed_bytes());
        let version = Version { head: head.clone(), flaw, is_everywhere: chance.percent(60) };
        self.0.insert(head.bundle.digest, version);
        bundle
    }

    pub(super) fn head(&self, digest: &Digest) -> Option<&BundleHead> {
        self.0.get(digest).map(|version| &version.head)
    }

    /// Whether no node rejects a version.
    pub(super) fn stages(&self, digest: &Digest) -> bool {
        self.0.get(digest).is_some_and(|version| version.flaw != Some(Flaw::Rejected))
    }

    /// How a version fails on a node.
    pub(super) fn flaw(&self, digest: &Digest, node: &NodeId) -> Option<Flaw> {
        let version = self.0.get(digest)?;
        version.flaw.filter(|_| version.is_everywhere || (digest.0[0] ^ node.0[0]) & 1 == 0)
    }
}
