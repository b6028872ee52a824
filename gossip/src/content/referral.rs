//! Referrals keep the first holder of a large bundle from being the source for every node.
//!
//! A node sends each blob to the first few peers that request it, and refers later requesters to them. Nodes
//! fetch blobs in random order, so every peer is among the first for some blobs. A peer follows at most one
//! referral per blob. If that fails, it falls back to a plain request, which is always served.

use std::collections::BTreeMap;

use cairn_merkle::Digest;

use crate::interface::effects::Effects;
use crate::timing::REFERRAL_IDLE_TIMEOUT;
use crate::types::id::Peer;
use crate::types::time::Time;

/// Number of peers that are served a blob before referrals start. A lower value saves this node's uplink; a
/// higher value spreads the load over more peers.
const RECIPIENTS_MAX: usize = 3;
/// Maximum number of tracked blobs, enough for eight of the largest bundles. The map is cleared when full.
const BLOBS_MAX: usize = 16_384;

/// The peers to which this node has recently sent each blob.
#[derive(Debug, Default)]
pub(crate) struct Recipients {
    by_blob: BTreeMap<Digest, Vec<Peer>>,
    last_request: Time,
}

impl Recipients {
    /// Returns the peer to refer `requester` to, or `None` if this node serves the blob.
    pub(crate) fn refer(
        &mut self,
        requester: Peer,
        blob: Digest,
        fx: &mut Effects<'_>,
    ) -> Option<Peer> {
        if fx.now.since(self.last_request) > REFERRAL_IDLE_TIMEOUT
            || self.by_blob.len() >= BLOBS_MAX
        {
            self.by_blob.clear();
        }
        self.last_request = fx.now;
        let recipients = self.by_blob.entry(blob).or_default();
        if recipients.contains(&requester) {
            return None;
        }
        if recipients.len() < RECIPIENTS_MAX {
            recipients.push(requester);
            return None;
        }
        recipients.get(fx.pick(recipients.len())).copied()
    }

    /// Stops referrals to a disconnected peer.
    pub(crate) fn disconnected(&mut self, peer: &Peer) {
        self.by_blob.values_mut().for_each(|recipients| recipients.retain(|one| one != peer));
    }
}
