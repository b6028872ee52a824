//! A replica's initial state, a pure function of the data on disk.

use std::collections::BTreeMap;
use std::time::Duration;

use cairn_merkle::Digest;

use crate::directive::ChannelRecord;
use crate::dropped::{Dropped, DroppedKeys};
use crate::evicted::{Evicted, FetchedKeys};
use crate::head::{BlobRef, BundleHead};
use crate::header::BatchHeader;
use crate::id::{NodeId, Stream};
use crate::notice::Notice;
use crate::paged::{Paged, Paging};
use crate::vector::VersionVector;

/// A bundle whose envelope is stored and was verified.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct HeldBundle {
    /// Which.
    pub digest: Digest,
    /// Length of its envelope.
    pub envelope_bytes: u32,
    /// What it consists of beside the envelope, held or not.
    pub blobs: Vec<BlobRef>,
}

/// The state of a node as its store found it.
#[derive(Clone, Debug)]
pub struct Recovered {
    /// This node, from the key that [`crate::Sign`] signs with.
    pub node: NodeId,
    /// What it was called before it took a new key: its idempotency keys still count.
    pub former: Vec<NodeId>,
    /// This start's number: see [`crate::id::boot`]. The count in it is synced already.
    pub boot: u64,
    /// How long the present epoch had lasted when the node stopped, as far as it was written.
    pub epoch_age: Duration,
    /// Place of the first batch in `log`.
    pub log_first: u64,
    /// What [`crate::Write::Drop`] left of events that are not in `log` any more.
    pub dropped: Vec<Dropped>,
    /// The keys of dropped batches by their places, in the order of the log.
    pub dropped_keys: Vec<(u64, DroppedKeys)>,
    /// The last [`crate::Write::Evicted`] of each stream.
    pub evicted: BTreeMap<Stream, Evicted>,
    /// Every [`crate::Write::FetchedKeys`] that is neither displaced nor expired.
    pub fetched_keys: Vec<FetchedKeys>,
    /// The last [`crate::Write::Forwarded`].
    pub forwarded: VersionVector,
    /// The highest Lamport time of dropped batches.
    pub lamport: u64,
    /// How old places of the log were: see [`crate::Write::LogAges`].
    pub log_ages: Vec<(u64, Duration)>,
    /// See [`crate::Write::Held`]; none of a log that never said so.
    pub held: Option<u64>,
    /// Every batch of the log in local order. The indexes of the log are paged as this is.
    pub log: Paged<BatchHeader>,
    /// The register of every channel, by name.
    pub channels: BTreeMap<String, ChannelRecord>,
    /// Every notice in force.
    pub notices: Vec<Notice>,
    /// Every head that was written and not removed.
    pub heads: Vec<BundleHead>,
    /// Every bundle whose envelope is stored.
    pub bundles: Vec<HeldBundle>,
    /// Every blob that is stored, with its length.
    pub blobs: BTreeMap<Digest, u32>,
}

impl Recovered {
    /// The state of a node that starts for the first time.
    pub fn empty(node: NodeId, boot: u64) -> Recovered {
        Recovered {
            node,
            former: Vec::new(),
            boot,
            epoch_age: Duration::ZERO,
            log_first: 0,
            dropped: Vec::new(),
            dropped_keys: Vec::new(),
            evicted: BTreeMap::new(),
            fetched_keys: Vec::new(),
            forwarded: VersionVector::new(),
            lamport: 0,
            log_ages: Vec::new(),
            held: None,
            log: Paged::new(Paging::default()),
            channels: BTreeMap::new(),
            notices: Vec::new(),
            heads: Vec::new(),
            bundles: Vec::new(),
            blobs: BTreeMap::new(),
        }
    }
}
