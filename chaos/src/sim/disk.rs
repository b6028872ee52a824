//! A simulated disk with fsync semantics: unsynced data may be lost in a crash.
//!
//! Transactions become durable in order. A crash keeps a prefix of those in flight. The first lost
//! transaction may leave renamed files without their database commit. Torn temporary files are never visible.

use std::collections::{BTreeMap, VecDeque};
use std::num::NonZeroU16;
use std::time::Duration;

use bytes::Bytes;
use cairn_core::{ActivationRecord, Directory, Lineage, Owner, Privilege, Ticket};
use cairn_gossip::{
    BatchHeader, BundleHead, ChannelRecord, Cursor, Dropped, DroppedKeys, Evicted, FetchedKeys,
    FleetId, NodeId, Notice, Paged, Paging, SignedBatch, StoredBundle, Stream, VersionVector, id,
};
use cairn_merkle::Digest;

use super::bundle;
use super::rng::Rng;

/// The core that requested a transaction, with its completion token.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Requester {
    Replica(u64),
    Agent(Ticket),
}

#[derive(Clone, Debug)]
pub(crate) enum Change {
    Replica(cairn_gossip::Write),
    Agent(cairn_core::Write),
}

impl Change {
    /// Whether this writes a file outside the database.
    pub(crate) fn is_file(&self) -> bool {
        use cairn_gossip::Write;
        matches!(self, Change::Replica(Write::Blob { .. } | Write::Envelope { .. }))
    }

    /// Whether this change applies in memory even if the disk is full, because peers can resend it.
    pub(crate) fn is_recoverable(&self) -> bool {
        use cairn_gossip::Write;
        match self {
            Change::Replica(Write::Notice { kind, .. }) => {
                matches!(*kind, Notice::KILL | Notice::KEYS)
            }
            Change::Replica(Write::Channel { .. })
            | Change::Agent(cairn_core::Write::Activations { .. }) => true,
            _ => false,
        }
    }
}

/// The data lost in a power failure.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct CrashLoss {
    /// Number of lost transactions.
    pub(crate) writes: u64,
    /// Whether a lost transaction left files behind.
    pub(crate) is_torn: bool,
}

#[derive(Clone, Debug, Default)]
pub(crate) struct Disk {
    pub(crate) key: [u8; 32],
    /// The node's ids under earlier keys.
    former_ids: Vec<NodeId>,
    /// Set only in the control-plane mode.
    pub(crate) fleet: Option<FleetId>,
    /// Writes block while this is set.
    pub(crate) is_full: bool,
    /// For seeded defects: writes are silently discarded.
    pub(crate) drops_writes: bool,
    /// Whether a process on this disk has had a peer, which the agent records in a file.
    pub(crate) had_peers: bool,
    pub(crate) start_count: u32,
    pub(crate) lineage: Option<Lineage>,
    /// Whether the stamp shows a file-level copy.
    pub(crate) is_copy: bool,
    /// Whether the last process stopped gracefully.
    pub(crate) is_stopped: bool,
    /// Headers are cached, because parsing them at every start would dominate a simulated month.
    log: VecDeque<(SignedBatch, BatchHeader)>,
    log_first: u64,
    dropped: BTreeMap<Stream, Dropped>,
    dropped_keys: VecDeque<(u64, DroppedKeys)>,
    evicted: BTreeMap<Stream, Evicted>,
    fetched_keys: Vec<FetchedKeys>,
    forwarded: VersionVector,
    lamport: u64,
    log_ages: Vec<(u64, Duration)>,
    replicated_before: Option<u64>,
    notices: BTreeMap<(u8, String), Notice>,
    pub(crate) notice_writes_count: u64,
    epoch_age: Duration,
    channels: BTreeMap<String, ChannelRecord>,
    heads: BTreeMap<Digest, BundleHead>,
    envelopes: BTreeMap<Digest, Bytes>,
    blobs: BTreeMap<Digest, Bytes>,
    pub(crate) cursors: BTreeMap<String, Cursor>,
    idle: BTreeMap<String, Duration>,
    pub(crate) owners: BTreeMap<String, Owner>,
    privileges: BTreeMap<String, Privilege>,
    activations: BTreeMap<String, Vec<ActivationRecord>>,
    in_flight: VecDeque<(Requester, Vec<Change>)>,
}

impl Disk {
    pub(crate) fn new(key: [u8; 32]) -> Disk {
        Disk { key, ..Disk::default() }
    }

    /// Changes the node's identity and keeps its data.
    pub(crate) fn retire_key(&mut self, key: [u8; 32]) {
        self.former_ids.push(self.node());
        self.key = key;
    }

    pub(crate) fn node(&self) -> NodeId {
        NodeId::of_key(&self.key)
    }

    /// Returns the notices that are durable.
    pub(crate) fn notices(&self) -> impl Iterator<Item = &Notice> {
        self.notices.values()
    }

    /// Returns a copy of the durable state.
    pub(crate) fn copy(&self) -> Disk {
        let in_flight = VecDeque::new();
        Disk { in_flight, is_full: false, drops_writes: false, ..self.clone() }
    }

    /// Queues a transaction, which is not yet durable.
    pub(crate) fn submit(&mut self, requester: Requester, changes: Vec<Change>) {
        self.in_flight.push_back((requester, changes));
    }

    /// Makes the oldest in-flight transaction durable.
    pub(crate) fn sync_one(&mut self) -> Option<Requester> {
        let (requester, changes) = self.in_flight.pop_front()?;
        if !self.drops_writes {
            changes.into_iter().for_each(|change| self.apply(change));
        }
        Some(requester)
    }

    /// Simulates a power failure.
    pub(crate) fn crash(&mut self, rng: &mut Rng) -> CrashLoss {
        let synced = if self.is_full { 0 } else { rng.below(self.in_flight.len() + 1) };
        for _ in 0..synced {
            self.sync_one();
        }
        let mut lost = CrashLoss { writes: self.in_flight.len() as u64, is_torn: false };
        if let Some((_, changes)) = self.in_flight.pop_front() {
            for change in changes {
                if change.is_file() && !self.drops_writes && rng.percent(50) {
                    self.apply(change);
                    lost.is_torn = true;
                }
            }
        }
        self.in_flight.clear();
        self.drops_writes = false;
        lost
    }

    pub(crate) fn files(&self) -> impl Iterator<Item = &Digest> {
        self.envelopes.keys().chain(self.blobs.keys())
    }

    /// Whether a file exists and matches its digest.
    pub(crate) fn is_intact(&self, file: &Digest) -> bool {
        let envelope = self.envelopes.get(file).is_some_and(|it| bundle::open(file, it).is_ok());
        envelope || self.blobs.get(file).is_some_and(|bytes| Digest::of(bytes) == *file)
    }

    /// Flips a bit of a file.
    pub(crate) fn corrupt(&mut self, file: &Digest, rng: &mut Rng) {
        let stored = self.envelopes.get_mut(file).or_else(|| self.blobs.get_mut(file));
        if let Some(bytes) = stored {
            let mut damaged = bytes.to_vec();
            let at = rng.below(damaged.len());
            damaged[at] ^= 1 << rng.below(8);
            *bytes = damaged.into();
        }
    }

    fn apply(&mut self, change: Change) {
        use cairn_gossip::Write;
        match change {
            Change::Replica(Write::Batch { position, batch }) => {
                // The log is addressed by offset, so a gap would be a bug in the replica.
                let next = self.log_first + self.log.len() as u64;
                debug_assert_eq!(position, next, "log offsets are contiguous");
                // Only verified batches are written.
                let header = BatchHeader::read(&batch);
                debug_assert!(header.is_ok(), "{header:?}");
                self.log.extend(header.ok().map(|header| (batch, header)));
            }
            Change::Replica(Write::Expire { first, horizon }) => {
                while self.log_first < first && self.log.pop_front().is_some() {
                    self.log_first += 1;
                }
                self.dropped.retain(|stream, _| stream.incarnation.epoch >= horizon);
                self.dropped_keys.retain(|(_, batch)| batch.stream.incarnation.epoch >= horizon);
                self.evicted.retain(|stream, _| stream.incarnation.epoch >= horizon);
                self.fetched_keys.retain(|row| row.stream.incarnation.epoch >= horizon);
            }
            Change::Replica(Write::Drop { first, streams, lamport, own, displaced }) => {
                while self.log_first < first
                    && let Some((_, header)) = self.log.pop_front()
                {
                    let keys = DroppedKeys::of(&header, &own);
                    self.dropped_keys.extend(keys.map(|keys| (self.log_first, keys)));
                    self.log_first += 1;
                }
                let rows = self.dropped_keys.drain(..);
                self.dropped_keys = rows
                    .filter_map(|(offset, row)| row.without_displaced(offset, &displaced))
                    .collect();
                self.fetched_keys.retain(|row| displaced.keeps(row.kind, row.position));
                self.lamport = lamport;
                self.dropped.extend(streams.into_iter().map(|entry| (entry.stream, entry)));
            }
            Change::Replica(Write::Evicted(stream, summary)) => {
                drop(self.evicted.insert(stream, summary))
            }
            Change::Replica(Write::FetchedKeys(keys)) => self.fetched_keys.extend(keys.read()),
            Change::Replica(Write::Forwarded(events)) => self.forwarded = events,
            Change::Replica(Write::LogAges(ages)) => self.log_ages = ages,
            Change::Replica(Write::Replicated { before }) => self.replicated_before = Some(before),
            // The simulation never republishes dead-lettered events.
            Change::Replica(Write::DeadLetter { .. }) => {}
            Change::Replica(Write::Notice { kind, name, notice }) => {
                self.notices.insert((kind, name), notice);
                self.notice_writes_count += 1;
            }
            Change::Replica(Write::EpochAge(age)) => self.epoch_age = age,
            Change::Replica(Write::Channel { name, record }) => {
                self.channels.insert(name, record);
            }
            Change::Replica(Write::Head(head)) => {
                self.heads.insert(head.bundle.digest, head);
            }
            Change::Replica(Write::Envelope { digest, bytes }) => {
                self.envelopes.insert(digest, bytes);
            }
            Change::Replica(Write::Blob { digest, bytes }) => {
                self.blobs.insert(digest, bytes);
            }
            Change::Replica(Write::RemoveBundle { digest, blobs }) => {
                self.heads.remove(&digest);
                self.envelopes.remove(&digest);
                for blob in blobs {
                    self.blobs.remove(&blob);
                }
            }
            Change::Agent(cairn_core::Write::Cursor { name, cursor }) => {
                self.cursors.insert(name, cursor);
            }
            Change::Agent(cairn_core::Write::ResetCursor { name }) => {
                self.cursors.remove(&name);
                self.idle.insert(name, cairn_core::RESET_IDLE);
            }
            Change::Agent(cairn_core::Write::Idle { name, idle }) => {
                self.idle.insert(name, idle);
            }
            Change::Agent(cairn_core::Write::RemoveConsumer { name }) => {
                self.cursors.remove(&name);
                self.idle.remove(&name);
                self.owners.remove(&name);
                self.privileges.remove(&name);
            }
            Change::Agent(cairn_core::Write::Privilege { name, privilege }) => {
                self.privileges.insert(name, privilege);
            }
            Change::Agent(cairn_core::Write::Owner { name, owner }) => {
                self.owners.insert(name, owner);
            }
            Change::Agent(cairn_core::Write::Activations { channel, records }) => {
                self.activations.insert(channel, records);
            }
        }
    }

    /// Stores a bundle's files at once and durably, as adding one locally does.
    pub(crate) fn add_bundle(&mut self, added: &bundle::Bundle) {
        let digest = added.head.bundle.digest;
        // An agent queues this write, so no earlier removal comes after it.
        for (_, changes) in &mut self.in_flight {
            changes.retain_mut(|change| {
                use cairn_gossip::Write::RemoveBundle;
                let Change::Replica(RemoveBundle { digest: removed, blobs }) = change else {
                    return true;
                };
                blobs.retain(|blob| added.blobs.iter().all(|(kept, _)| kept.digest != *blob));
                *removed != digest
            });
        }
        self.envelopes.insert(digest, added.envelope.clone());
        for (blob, bytes) in &added.blobs {
            self.blobs.insert(blob.digest, bytes.clone());
        }
    }

    /// Returns an envelope by its bundle's digest, or a blob by its own.
    pub(crate) fn content(&self, digest: &Digest) -> Option<&Bytes> {
        self.envelopes.get(digest).or_else(|| self.blobs.get(digest))
    }

    pub(crate) fn batch(&self, position: u64) -> Option<&SignedBatch> {
        let index = usize::try_from(position.checked_sub(self.log_first)?).ok()?;
        self.log.get(index).map(|(batch, _)| batch)
    }

    /// Returns the events that are in the log, or were evicted from it.
    pub(crate) fn events(&self) -> VersionVector {
        let retained =
            self.log.iter().map(|(_, one)| (one.stream, one.first_seq + u64::from(one.count) - 1));
        retained.chain(self.dropped.values().map(|one| (one.stream, one.seq))).collect()
    }

    pub(crate) fn oldest(&self) -> Option<&SignedBatch> {
        self.log.front().map(|(batch, _)| batch)
    }

    pub(crate) fn log_batches(&self) -> usize {
        self.log.len()
    }

    /// Returns the recovered state and counts the start. `nonce` distinguishes copies of a disk.
    pub(crate) fn recover(&mut self, nonce: u32) -> cairn_core::Recovered {
        self.start_count += 1;
        let bundles = self.envelopes.iter().filter_map(|(digest, envelope)| {
            Some(StoredBundle {
                digest: *digest,
                envelope_bytes: envelope.len() as u32,
                blobs: bundle::open(digest, envelope).ok()?,
            })
        });
        // Small pages, so that short runs read from them too.
        let page_entries = NonZeroU16::MIN.saturating_add(15);
        let mut log = Paged::new(Paging { page_entries, swap: None });
        log.extend(self.log.iter().map(|(_, header)| header.clone()));
        let mut dropped_keys = Paged::new(log.paging().clone());
        dropped_keys.extend(self.dropped_keys.iter().cloned());
        let replica = cairn_gossip::Recovered {
            had_peers: self.had_peers,
            node: self.node(),
            former_ids: self.former_ids.clone(),
            boot: id::boot(self.start_count, nonce),
            epoch_age: self.epoch_age,
            log_first: self.log_first,
            dropped: self.dropped.values().copied().collect(),
            dropped_keys,
            evicted: self.evicted.clone(),
            fetched_keys: self.fetched_keys.iter().map(|row| log.paging().store(row)).collect(),
            forwarded: self.forwarded.clone(),
            lamport: self.lamport,
            log_ages: self.log_ages.clone(),
            replicated_before: self.replicated_before,
            log,
            channels: self.channels.clone(),
            notices: self.notices.values().cloned().collect(),
            heads: self.heads.values().cloned().collect(),
            bundles: bundles.collect(),
            blobs: self.blobs.iter().map(|(digest, bytes)| (*digest, bytes.len() as u32)).collect(),
        };
        let is_stopped = std::mem::take(&mut self.is_stopped);
        let directory =
            if self.is_copy { Directory::Copy { is_stopped } } else { Directory::Original };
        let lineage = Lineage::begin(self.lineage.take(), replica.boot, directory);
        self.lineage = Some(lineage.clone());
        cairn_core::Recovered {
            lineage,
            replica,
            cursors: self.cursors.clone(),
            idle: self.idle.clone(),
            owners: self.owners.clone(),
            privileges: self.privileges.clone(),
            activations: self.activations.clone(),
        }
    }
}
