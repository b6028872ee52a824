//! Chooses the peer from which to fetch a part of a bundle.

use super::bundles::Bundle;
use super::path::Path;
use crate::types::id::Peer;
use crate::types::time::Time;

/// A source's standing, lowest first. A node waits for a busy source rather than ask one of a lower standing.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Standing {
    is_avoided: bool,
    /// The source may itself be waiting for this node, and then both would time out.
    is_fallback: bool,
    is_far: bool,
}

impl Standing {
    /// Besides the holders, a node may wait for its [upstream](super::upstream) peer. Without one, it may wait for
    /// the first announcer, which learned of the bundle earlier.
    pub(super) fn of(peer: &Peer, path: &Path, bundle: &Bundle, now: Time) -> Standing {
        let is_first = bundle.sources.first() == Some(peer);
        let is_upstream = bundle.upstream_peer() == Some(*peer);
        let is_safe = is_upstream || is_first && (bundle.upstream.is_none() || path.is_distant());
        Standing {
            is_avoided: bundle.avoids(peer, now),
            is_fallback: !is_safe && !bundle.holders.contains(peer),
            is_far: !is_upstream && path.is_distant(),
        }
    }
}

/// The result of the search for a source.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Source {
    Ready(Peer),
    /// The windows of the best sources are full.
    Busy(Peer),
    None,
}

impl Source {
    pub(super) fn peer(self) -> Option<Peer> {
        match self {
            Source::Ready(peer) | Source::Busy(peer) => Some(peer),
            Source::None => None,
        }
    }
}
