//! Referrals keep the first holder of a large bundle from being the source for every node.
//!
//! A node sends each blob to the first few peers that ask for it, and refers later ones to those. Nodes
//! fetch blobs in random order, so every peer is among the first for some. A peer follows at most one
//! referral per blob. If that fails, it asks again with a plain request, which is always served.

use std::collections::BTreeMap;
use std::time::Duration;

use cairn_merkle::Digest;

use crate::fx::Fx;
use crate::id::Peer;
use crate::time::Time;

/// Peers that get a blob from this node before others are referred to them. Fewer spare this node's uplink;
/// more spread the load over more peers.
const RECIPIENTS_MAX: usize = 3;
/// Most blobs whose recipients are remembered: eight of the largest bundles. When full, all are forgotten.
const BLOBS_MAX: usize = 16_384;
/// After so long without a request, the recipients are forgotten: they may have dropped the content.
const MEMORY: Duration = Duration::from_secs(60);

/// The peers to which this node has recently sent each blob.
#[derive(Debug, Default)]
pub(crate) struct Recipients {
    by_blob: BTreeMap<Digest, Vec<Peer>>,
    asked_at: Time,
}

impl Recipients {
    /// The peer to refer `asker` to; `None` if this node serves it.
    pub(crate) fn refer(&mut self, asker: Peer, blob: Digest, fx: &mut Fx<'_>) -> Option<Peer> {
        if fx.now.since(self.asked_at) > MEMORY || self.by_blob.len() >= BLOBS_MAX {
            self.by_blob.clear();
        }
        self.asked_at = fx.now;
        let recipients = self.by_blob.entry(blob).or_default();
        if recipients.contains(&asker) {
            return None;
        }
        if recipients.len() < RECIPIENTS_MAX {
            recipients.push(asker);
            return None;
        }
        recipients.get(fx.pick(recipients.len())).copied()
    }

    /// Stops referring others to a peer that may be gone.
    pub(crate) fn disconnected(&mut self, peer: &Peer) {
        self.by_blob.values_mut().for_each(|recipients| recipients.retain(|one| one != peer));
    }
}
