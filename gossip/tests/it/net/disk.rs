//! The disk of a replica.

use bytes::Bytes;
use cairn_gossip::{
    BatchHeader, BundleHead, ChannelRecord, Dropped, DroppedKeys, Evicted, FetchedKeys, HeldBundle,
    Notice, Paged, Paging, Peer, Recovered, SignedBatch, Stream, Write,
};
use cairn_merkle::Digest;
use std::collections::BTreeMap;
use std::time::Duration;

/// What survives a crash.
#[derive(Clone, Default)]
pub(crate) struct Disk {
    pub(crate) starts: u32,
    pub(crate) log: Vec<SignedBatch>,
    pub(crate) log_first: u64,
    pub(crate) dropped: BTreeMap<Stream, Dropped>,
    pub(crate) dropped_keys: Vec<(u64, DroppedKeys)>,
    evicted: BTreeMap<Stream, Evicted>,
    fetched_keys: Vec<FetchedKeys>,
    lamport: u64,
    log_ages: Vec<(u64, Duration)>,
    held: Option<u64>,
    pub(crate) aside: Vec<SignedBatch>,
    pub(crate) notices: BTreeMap<(u8, String), Notice>,
    pub(crate) channels: BTreeMap<String, ChannelRecord>,
    pub(crate) heads: BTreeMap<Digest, BundleHead>,
    pub(crate) envelopes: BTreeMap<Digest, Bytes>,
    pub(crate) blobs: BTreeMap<Digest, Bytes>,
}

impl Disk {
    pub(super) fn apply(&mut self, write: Write) {
        match write {
            Write::Batch { local, batch } => {
                assert_eq!(local, self.log_first + self.log.len() as u64, "the log has no gaps");
                self.log.push(batch);
            }
            Write::Forget { first, floor } => {
                self.log.drain(..usize::try_from(first - self.log_first).unwrap());
                self.log_first = first;
                self.dropped.retain(|stream, _| stream.life.epoch >= floor);
                self.dropped_keys.retain(|(_, batch)| batch.stream.life.epoch >= floor);
            }
            Write::Drop { first, lives, lamport, own, displaced } => {
                let old = self.log.drain(..usize::try_from(first - self.log_first).unwrap());
                for (place, old) in (self.log_first..).zip(old) {
                    let header = BatchHeader::read(&old).unwrap();
                    let keys = DroppedKeys::of(&header, &own);
                    self.dropped_keys.extend(keys.map(|keys| (place, keys)));
                }
                let rows = self.dropped_keys.drain(..);
                self.dropped_keys =
                    rows.filter_map(|(place, row)| row.without(place, &displaced)).collect();
                (self.log_first, self.lamport) = (first, lamport);
                self.dropped.extend(lives.into_iter().map(|life| (life.stream, life)));
            }
            Write::LogAges(ages) => self.log_ages = ages,
            Write::Held { before } => self.held = Some(before),
            Write::SetAside { places } => {
                let at = |place: u64| usize::try_from(place - self.log_first).unwrap();
                self.aside.extend(places.into_iter().map(|place| self.log[at(place)].clone()));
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
        let bundles = self.envelopes.iter().map(|(digest, bytes)| HeldBundle {
            digest: *digest,
            envelope_bytes: u32::try_from(bytes.len()).unwrap(),
            blobs: postcard::from_bytes(bytes).unwrap(),
        });
        let length =
            |(digest, bytes): (&Digest, &Bytes)| (*digest, u32::try_from(bytes.len()).unwrap());
        let mut log = Paged::new(Paging::default());
        log.extend(self.log.iter().map(|signed| BatchHeader::read(signed).unwrap()));
        Recovered {
            log_first: self.log_first,
            dropped: self.dropped.values().copied().collect(),
            dropped_keys: self.dropped_keys.clone(),
            evicted: self.evicted.clone(),
            fetched_keys: self.fetched_keys.clone(),
            lamport: self.lamport,
            log_ages: self.log_ages.clone(),
            held: self.held,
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
