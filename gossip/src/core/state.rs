//! The state of a replica, and its recovery from storage.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use cairn_merkle::Digest;

use super::broadcast::RecentOrigins;
use super::join::Origin;
use super::loading::Loading;
use super::notices::Notices;
use crate::causality::era;
use crate::causality::vector::VersionVector;
use crate::config::Config;
use crate::content::bundles::Bundles;
use crate::content::channel::Channels;
use crate::content::diff::Sessions;
use crate::content::root::Content;
use crate::content::transfer::Transfer;
use crate::events::anti_entropy::AntiEntropy;
use crate::events::forward::Forwarder;
use crate::events::forward::host::ForwardHost;
use crate::events::freshness::Freshness;
use crate::events::journal::Journal;
use crate::events::key_download::KeyDownload;
use crate::events::log::{Duplicates, Log};
use crate::events::marks::Marks;
use crate::events::publish::Publisher;
use crate::events::receive::Receiver;
use crate::events::retention::{Ages, Gaps, ReplicationWatermark};
use crate::interface::recovered::{Recovered, RecoveredBatch};
use crate::overlay::membership::{self, Membership};
use crate::overlay::trees::Trees;
use crate::overlay::view::View;
use crate::records::notice::Epoch;
use crate::records::verify::{Sign, Verify};
use crate::statuses::Statuses;
use crate::timing::ESTABLISHED_AFTER;
use crate::types::id::{Dot, Incarnation, Peer, Stream};
use crate::types::member::Member;
use crate::types::time::Time;
use crate::wire::tree::Kind;

/// The age of the current epoch at a reference time.
#[derive(Clone, Copy, Debug)]
pub(crate) struct EpochAge {
    pub(crate) at: Time,
    pub(crate) age: Duration,
}

impl EpochAge {
    pub(crate) fn age(&self, now: Time) -> Duration {
        self.age.saturating_add(now.since(self.at))
    }
}

/// The protocol state of a replica. Per-call context is in [`Effects`](crate::interface::effects::Effects).
pub(crate) struct Core {
    pub(crate) own: Peer,
    pub(crate) retention: RetentionState,
    pub(crate) verify: Box<dyn Verify + Send>,
    pub(crate) sign: Box<dyn Sign + Send>,
    pub(crate) overlay: Overlay,
    pub(crate) events: EventState,
    pub(crate) sync: SyncState,
    pub(crate) records: RecordState,
    pub(crate) statuses: Statuses,
    /// Set while the event log is being read.
    pub(crate) loading: Option<Loading>,
    /// An epoch that has arrived meanwhile. It expires events, so it waits for the log.
    pub(super) deferred_epoch: Option<Epoch>,
}

/// The current epoch, and the state of expiry and eviction.
pub(crate) struct RetentionState {
    pub(crate) epoch: Epoch,
    pub(crate) epoch_age: EpochAge,
    /// Position before which the log is truncated at startup. The previous process may have stopped between
    /// expiring those batches and deleting them.
    pub(super) truncate_before: Option<u64>,
    /// Expired local batches that were never replicated, to be dead-lettered at startup.
    pub(super) unreplicated: Vec<(u64, u32)>,
    pub(crate) ages: Ages,
    pub(crate) gaps: Gaps,
    pub(super) download: KeyDownload,
    pub(crate) replicated: ReplicationWatermark,
}

/// The members, and the links and broadcast trees between them.
pub(crate) struct Overlay {
    pub(crate) membership: Membership,
    pub(crate) view: View,
    /// See [`Input::Hosts`](crate::Input::Hosts).
    pub(super) controllers: Vec<Member>,
    pub(crate) trees: Trees,
    pub(crate) recent_origins: RecentOrigins,
    /// Send times of the unanswered echo requests to new peers.
    pub(super) echoes: BTreeMap<Peer, Time>,
}

/// The event log and the paths into it.
pub(crate) struct EventState {
    pub(crate) log: Log,
    /// The last advance of the log's vector, or else the start.
    pub(super) advanced_at: Time,
    pub(crate) journal: Journal,
    pub(crate) publisher: Publisher,
    pub(super) forwarder: Forwarder,
    pub(super) forward_host: ForwardHost,
    pub(crate) receiver: Receiver,
    pub(crate) freshness: Freshness,
    pub(crate) marks: Marks,
    pub(super) origin: Origin,
}

/// Anti-entropy for both events and records.
pub(crate) struct SyncState {
    pub(crate) anti_entropy: AntiEntropy,
    pub(crate) sessions: Sessions,
    pub(super) vector_digest: Option<Digest>,
    /// The content root, which covers the key list, has matched a peer's at least once since startup.
    pub(super) has_synced: bool,
    pub(super) heartbeat_armed: bool,
    /// Number of mismatching heartbeats since the last local change.
    pub(super) mismatches: u32,
}

/// Channels, notices and bundles, under one content root.
pub(crate) struct RecordState {
    pub(crate) content: Content,
    pub(crate) channels: Channels,
    pub(crate) notices: Notices,
    /// Digest of the newest locally proposed directive of each channel, to be broadcast once it is durable.
    pub(crate) proposed: BTreeMap<String, Digest>,
    pub(crate) bundles: Bundles,
    /// See [`Input::Prefetch`](crate::Input::Prefetch).
    pub(crate) prefetched: Vec<Digest>,
    /// The retained bundles that this node fetches only for its dependents.
    pub(crate) relayed: BTreeSet<Digest>,
    pub(crate) transfer: Transfer,
}

impl Core {
    pub(crate) fn new(
        config: &Config,
        verify: Box<dyn Verify + Send>,
        sign: Box<dyn Sign + Send>,
        recovered: Recovered,
        seed: u64,
        on_batch: &mut dyn FnMut(RecoveredBatch<'_>),
    ) -> Core {
        let Recovered { node, former_ids, boot, log: headers, channels: records, .. } = recovered;
        let own = Peer { node, boot };
        let mut content = Content::new();
        let mut channels = Channels::default();
        for (name, record) in records {
            channels.recover(&name, record, verify.as_ref());
            channels.advertise(&name, &mut content);
        }
        let (mut notices, mut epoch) = (Notices::default(), Epoch::default());
        for notice in recovered.notices {
            let Some(restored) = notices.recover(notice, verify.as_ref()) else { continue };
            restored.key.into_iter().for_each(|key| content.set(key, restored.digest));
            epoch = restored.epoch.unwrap_or(epoch);
        }
        let own_ids = former_ids.into_iter().chain([node]).collect();
        let mut log = Log::new(own_ids, recovered.log_first, headers.paging());
        log.vector.raise_horizon(epoch.horizon);
        recovered.dropped.iter().for_each(|dropped| log.skip(dropped));
        (log.evicted, log.lamport) = (recovered.evicted, recovered.lamport);
        // The key index is limited while it is built, so that a start needs no more memory than running.
        let keys_max = config.retention.keys_max;
        for (position, batch) in recovered.dropped_keys.into_entries() {
            log.restore_keys(position, &batch);
            log.limit_keys(keys_max);
        }
        recovered.fetched_keys.into_iter().for_each(|keys| drop(log.index_fetched(&keys)));
        let mut own_contexts: BTreeMap<Stream, VersionVector> = BTreeMap::new();
        for header in headers.into_entries() {
            let position = log.next_position();
            let Duplicates { suppressed, repeats } = log.append(&header, None);
            on_batch(RecoveredBatch {
                position,
                header: &header,
                suppressed: &suppressed,
                repeats: &repeats,
            });
            log.limit_keys(keys_max);
            if header.stream.origin == node {
                own_contexts.entry(header.stream).or_default().join(&header.deps);
            }
        }
        log.limit_keys(keys_max);
        let ages = Ages::recover(&recovered.log_ages, log.next_position());
        let is_new_node =
            era::of(log.lamport) == 0 && ages.oldest_age(0, Time::ZERO) < ESTABLISHED_AFTER;
        let replicated = ReplicationWatermark::recover(recovered.replicated_before, &log);
        let unreplicated = replicated.expired_unreplicated(&log, epoch.horizon);
        let truncate_before = log.expire(epoch.horizon);
        let publisher = recover_publisher(own, epoch, &log, &own_contexts);
        let mut journal = Journal::default();
        journal.staged.join(&log.vector);
        journal.lamport = log.lamport;
        let bundles =
            Bundles::recover(recovered.heads, recovered.bundles, recovered.blobs, verify.as_ref());
        Core {
            own,
            retention: RetentionState {
                epoch,
                epoch_age: EpochAge { at: Time::ZERO, age: recovered.epoch_age },
                truncate_before,
                unreplicated,
                ages,
                gaps: Gaps::default(),
                download: KeyDownload::default(),
                replicated,
            },
            verify,
            sign,
            overlay: Overlay {
                membership: Membership::new(config, own, membership::seed(seed)),
                view: View::default(),
                controllers: Vec::new(),
                trees: Trees::new(Kind::Updates, node),
                recent_origins: RecentOrigins::default(),
                echoes: BTreeMap::new(),
            },
            events: EventState {
                log,
                advanced_at: Time::ZERO,
                journal,
                publisher,
                forwarder: Forwarder::new(own, recovered.forwarded),
                forward_host: ForwardHost::default(),
                receiver: Receiver::default(),
                freshness: Freshness::default(),
                marks: Marks::default(),
                origin: Origin { had_peers: recovered.had_peers, is_new_node },
            },
            sync: SyncState {
                anti_entropy: AntiEntropy::new(config),
                sessions: Sessions::default(),
                vector_digest: None,
                has_synced: false,
                heartbeat_armed: false,
                mismatches: 0,
            },
            records: RecordState {
                content,
                channels,
                notices,
                proposed: BTreeMap::new(),
                bundles,
                prefetched: Vec::new(),
                relayed: BTreeSet::new(),
                transfer: Transfer::default(),
            },
            statuses: Statuses::new(own, config.is_ephemeral),
            loading: None,
            deferred_epoch: None,
        }
    }
}

/// Creates the publisher, which continues from this node's last event in the log. `contexts` has the
/// dependencies that each of its incarnations has listed.
fn recover_publisher(
    own: Peer,
    epoch: Epoch,
    log: &Log,
    contexts: &BTreeMap<Stream, VersionVector>,
) -> Publisher {
    // The newest incarnation may have started before its epoch's notice was durable.
    let newest = log
        .vector
        .by_origin(own.node)
        .next_back()
        .map_or(0, |(stream, _)| stream.incarnation.epoch);
    let incarnation = Incarnation { epoch: epoch.number.max(newest), boot: own.boot };
    let parent =
        log.vector.by_origin(own.node).rfind(|(stream, _)| stream.incarnation < incarnation);
    let parent = parent.map(|(stream, seq)| Dot { stream: *stream, seq: *seq });
    // The parent event implies all earlier incarnations and their causal contexts.
    let known = log.incarnations.expand(&parent.iter().map(|dot| (dot.stream, dot.seq)).collect());
    let mut context = known.clone();
    for (stream, listed) in contexts {
        // After a restored snapshot, the parent may imply only the start of an incarnation.
        if known.contains(&Dot { stream: *stream, seq: log.vector.get(stream) }) {
            context.join(listed);
        }
    }
    context = log.incarnations.expand(&context);
    context.raise_horizon(log.vector.horizon());
    Publisher::new(Stream { origin: own.node, incarnation }, parent, context)
}
