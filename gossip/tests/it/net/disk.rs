//! A replica's simulated disk.

use bytes::Bytes;
use cairn_gossip::{
    BatchHeader, BundleHead, ChannelRecord, Dropped, DroppedKeys, Evicted, FetchedKeys, Notice,
    Paged, Paging, Peer, Recovered, SignedBatch, StoredBundle, Stream, Swapped, Write,
};
use cairn_merkle::Digest;
use std::collections::BTreeMap;
use std::time::Duration;

/// The state that survives a crash.
#[derive(Clone, Default)]
pub(crate) struct Disk {
    pub(crate) had_peers: bool,
    pub(crate) starts: u32,
    pub(crate) log: Vec<SignedBatch>,
    pub(crate) log_first: u64,
    pub(crate) dropped: BTreeMap<Stream, Dropped>,
    pub(crate) dropped_keys: Vec<(u64, DroppedKeys)>,
    evicted: BTreeMap<Stream, Evicted>,
    fetched_keys: Vec<Swapped<FetchedKeys>>,
    lamport: u64,
    log_ages: Vec<(u64, Duration)>,
    replicated: Option<u64>,
    pub(crate) commits_count: usize,
    pub(crate) dead_letters: Vec<SignedBatch>,
    pub(crate) notices: BTreeMap<(u8, String), Notice>,
    pub(crate) channels: BTreeMap<String, ChannelRecord>,
    pub(crate) heads: BTreeMap<Digest, BundleHead>,
    pub(crate) envelopes: BTreeMap<Digest, Bytes>,
    pub(crate) blobs: BTreeMap<Digest, Bytes>,
}

impl Disk {
    pub(super) fn apply(&mut self, write: Write) {
        match write {
            Write::Batch { position: local, batch } => {
                assert_eq!(local, self.log_first + self.log.len() as u64, "the log has no gaps");
                self.log.push(batch);
            }
            Write::Expire { first, horizon } => {
                self.log.drain(..usize::try_from(first - self.log_first).unwrap());
                self.log_first = first;
                self.dropped.retain(|stream, _| stream.incarnation.epoch >= horizon);
                self.dropped_keys.retain(|(_, batch)| batch.stream.incarnation.epoch >= horizon);
            }
            Write::Drop { first, streams, lamport, own, displaced } => {
                let old = self.log.drain(..usize::try_from(first - self.log_first).unwrap());
                for (position, old) in (self.log_first..).zip(old) {
                    let header = BatchHeader::read(&old).unwrap();
                    let keys = DroppedKeys::of(&header, &own);
                    self.dropped_keys.extend(keys.map(|keys| (position, keys)));
                }
                let rows = self.dropped_keys.drain(..);
                self.dropped_keys = rows
                    .filter_map(|(position, row)| row.without_displaced(position, &displaced))
                    .collect();
                (self.log_first, self.lamport) = (first, lamport);
                self.dropped.extend(streams.into_iter().map(|prefix| (prefix.stream, prefix)));
            }
            Write::LogAges(ages) => self.log_ages = ages,
            Write::Replicated { before } => self.replicated = Some(before),
            Write::DeadLetter { positions } => {
                let at = |position: u64| usize::try_from(position - self.log_first).unwrap();
                self.dead_letters
                    .extend(positions.into_iter().map(|position| self.log[at(position)].clone()));
            }
            Write::Evicted(stream, summary) => drop(self.evicted.insert(stream, summary)),
            Write::FetchedKeys(keys) => self.fetched_keys.push(keys),
            Write::EpochAge(_) | Write::Forwarded(_) => {}
            Write::Notice { kind, name, notice } => {
                self.notices.insert((kind, name), notice);
            }
            Write::Channel { name, record } => {
                self.channels.insert(name, record);
            }
            Write::Head(head) => {
                self.heads.insert(head.bundle.digest, head);
            }
            Write::Envelope { digest, bytes } => {
                self.envelopes.insert(digest, bytes);
            }
            Write::Blob { digest, bytes } => {
                self.blobs.insert(digest, bytes);
            }
            Write::RemoveBundle { digest, blobs } => {
                self.heads.remove(&digest);
                self.envelopes.remove(&digest);
                blobs.iter().for_each(|blob| drop(self.blobs.remove(blob)));
            }
        }
    }

    pub(crate) fn recovered(&self, own: Peer) -> Recovered {
        let bundles = self.envelopes.iter().map(|(digest, bytes)| StoredBundle {
            digest: *digest,
            envelope_bytes: u32::try_from(bytes.len()).unwrap(),
            blobs: postcard::from_bytes(bytes).unwrap(),
        });
        let length =
            |(digest, bytes): (&Digest, &Bytes)| (*digest, u32::try_from(bytes.len()).unwrap());
        let mut log = Paged::new(Paging::default());
        log.extend(self.log.iter().map(|signed| BatchHeader::read(signed).unwrap()));
        let mut dropped_keys = Paged::new(Paging::default());
        dropped_keys.extend(self.dropped_keys.iter().cloned());
        Recovered {
            log_first: self.log_first,
            dropped: self.dropped.values().copied().collect(),
            had_peers: self.had_peers,
            dropped_keys,
            evicted: self.evicted.clone(),
            fetched_keys: self.fetched_keys.clone(),
            lamport: self.lamport,
            log_ages: self.log_ages.clone(),
            replicated_before: self.replicated,
            notices: self.notices.values().cloned().collect(),
            log,
            channels: self.channels.clone(),
            heads: self.heads.values().cloned().collect(),
            bundles: bundles.collect(),
            blobs: self.blobs.iter().map(length).collect(),
            ..Recovered::empty(own.node, own.boot)
        }
    }
}
