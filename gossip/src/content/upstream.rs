//! Lets a large bundle enter each region once.
//!
//! A node whose source is distant draws a rank, and offers itself to its near peers. Each adopts the lowest rank
//! that it is offered, fetches from the peer that offered it first, and passes the offer on. That builds a tree
//! without cycles, of which only the root fetches from afar. A near holder answers with rank 0, and so becomes the
//! root. A fleet in one region sends no offers.

use super::bundles::Bundle;
use super::path::Paths;
use crate::interface::effects::Effects;
use crate::interface::output::Class;
use crate::types::id::Peer;
use crate::wire::frame::Body;

/// A node's place in its region's tree for one bundle.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Upstream {
    rank: u32,
    /// `None` at the root.
    pub(super) peer: Option<Peer>,
    is_offered: bool,
}

/// Makes this node a root if its `source` is distant, and sends any new offer. The envelope must be open, or
/// this node would refuse the requests for blobs.
pub(super) fn offer(
    bundle: &mut Bundle,
    source: Option<Peer>,
    paths: &Paths,
    fx: &mut Effects<'_>,
) {
    let is_distant = source.is_some_and(|source| paths.get(&source, fx.now).is_distant());
    if bundle.upstream.is_none() && bundle.is_large && is_distant {
        let rank = 1 + fx.pick(u32::MAX as usize - 1) as u32;
        bundle.upstream = Some(Upstream { rank, peer: None, is_offered: false });
    }
    if let Some(upstream) = bundle.upstream.as_mut().filter(|upstream| !upstream.is_offered) {
        upstream.is_offered = true;
        for peer in paths.near().filter(|peer| Some(*peer) != upstream.peer) {
            fx.send(
                peer,
                Body::Upstream { bundle: bundle.reference.digest, rank: upstream.rank },
                Class::Event,
            );
        }
    }
}

/// Handles a near peer's offer. Returns whether this node has adopted it.
pub(super) fn on_offer(bundle: &mut Bundle, from: Peer, rank: u32, fx: &mut Effects<'_>) -> bool {
    let own = if bundle.complete { Some(0) } else { bundle.upstream.map(|upstream| upstream.rank) };
    if bundle.wanted && own.is_none_or(|own| rank < own) {
        bundle.upstream = Some(Upstream { rank, peer: Some(from), is_offered: false });
        return true;
    }
    if let Some(own) = own.filter(|own| *own < rank && bundle.blobs.is_some()) {
        fx.send(from, Body::Upstream { bundle: bundle.reference.digest, rank: own }, Class::Event);
    }
    false
}
