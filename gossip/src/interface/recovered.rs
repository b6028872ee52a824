//! A replica's initial state, a pure function of the data on disk.

use std::collections::BTreeMap;
use std::time::Duration;

use cairn_merkle::Digest;

use crate::causality::vector::VersionVector;
use crate::interface::output::Repeat;
use crate::records::directive::ChannelRecord;
use crate::records::dropped::{Dropped, DroppedKeys};
use crate::records::evicted::{Evicted, FetchedKeys};
use crate::records::head::{BlobRef, BundleHead};
use crate::records::header::BatchHeader;
use crate::records::notice::Notice;
use crate::types::id::{NodeId, Stream};
use crate::types::paged::{Paged, Paging, Swapped};

/// A bundle whose envelope is stored and was verified.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct StoredBundle {
    pub digest: Digest,
    pub envelope_bytes: u32,
    /// All blobs of the bundle, whether stored or not.
    pub blobs: Vec<BlobRef>,
}

#[derive(Clone, Debug)]
pub struct Recovered {
    /// This node's id, derived from the key of [`crate::Sign`].
    pub node: NodeId,
    /// This node's ids before key changes. Their idempotency keys remain valid.
    pub former_ids: Vec<NodeId>,
    /// The boot number (see [`crate::types::id::boot`]). Its counter is already synced to disk.
    pub boot: u64,
    /// Whether the previous process had peers. They may hold newer events than this log.
    pub had_peers: bool,
    /// The last persisted age of the current epoch.
    pub epoch_age: Duration,
    pub log_first: u64,
    /// The truncated stream prefixes that [`crate::Write::Drop`] recorded.
    pub dropped: Vec<Dropped>,
    /// The keys of dropped batches with their positions, in log order.
    pub dropped_keys: Paged<(u64, DroppedKeys)>,
    /// The last [`crate::Write::Evicted`] of each stream.
    pub evicted: BTreeMap<Stream, Evicted>,
    /// Every [`crate::Write::FetchedKeys`] that is neither displaced nor expired.
    pub fetched_keys: Vec<Swapped<FetchedKeys>>,
    /// The last [`crate::Write::Forwarded`].
    pub forwarded: VersionVector,
    /// The highest Lamport time of dropped batches.
    pub lamport: u64,
    /// The last [`crate::Write::LogAges`].
    pub log_ages: Vec<(u64, Duration)>,
    /// The last [`crate::Write::Replicated`], if any.
    pub replicated_before: Option<u64>,
    /// Every batch of the log in local order. The log's indexes use the same paging settings.
    pub log: Paged<BatchHeader>,
    /// The register of every channel, by name.
    pub channels: BTreeMap<String, ChannelRecord>,
    /// Every notice in effect.
    pub notices: Vec<Notice>,
    /// Every head that was written and not removed.
    pub heads: Vec<BundleHead>,
    /// Every bundle whose envelope is stored.
    pub bundles: Vec<StoredBundle>,
    /// Every blob that is stored, with its length.
    pub blobs: BTreeMap<Digest, u32>,
}

/// A batch of [`Recovered::log`] that a new replica has just indexed.
pub struct RecoveredBatch<'a> {
    pub position: u64,
    pub header: &'a BatchHeader,
    /// As in [`Output::Delivered`](crate::Output::Delivered).
    pub suppressed: &'a [bool],
    /// As in [`Output::Delivered`](crate::Output::Delivered).
    pub repeats: &'a [Repeat],
}

impl Recovered {
    /// Returns the state of a node that starts for the first time.
    pub fn empty(node: NodeId, boot: u64) -> Recovered {
        Recovered {
            node,
            former_ids: Vec::new(),
            boot,
            had_peers: false,
            epoch_age: Duration::ZERO,
            log_first: 0,
            dropped: Vec::new(),
            dropped_keys: Paged::new(Paging::default()),
            evicted: BTreeMap::new(),
            fetched_keys: Vec::new(),
            forwarded: VersionVector::new(),
            lamport: 0,
            log_ages: Vec::new(),
            replicated_before: None,
            log: Paged::new(Paging::default()),
            channels: BTreeMap::new(),
            notices: Vec::new(),
            heads: Vec::new(),
            bundles: Vec::new(),
            blobs: BTreeMap::new(),
        }
    }
}
