//! The chunked download of one envelope or blob.

use std::collections::{BTreeMap, BTreeSet};

use bytes::{Bytes, BytesMut};
use cairn_merkle::Digest;

use super::path::{Path, Sample, UNIT_BYTES};
use crate::interface::effects::Effects;
use crate::interface::output::{Class, Output};
use crate::records::head::BlobRef;
use crate::types::address::Address;
use crate::types::fault::Fault;
use crate::types::id::Peer;
use crate::types::time::Time;
use crate::wire::frame::{Body, CHUNK_BYTES_MAX, Frame};

/// Maximum number of outstanding requests per fetch. Pipelining hides a round trip; the limit keeps one slow
/// peer from occupying many of the node's request slots.
const IN_FLIGHT_MAX: usize = 4;

/// A download in progress. Chunks arrive in any order and are assembled at the end, so a peer cannot force an
/// allocation larger than the data that it sent.
#[derive(Debug)]
pub(crate) struct Fetch {
    pub(crate) bundle: Digest,
    pub(crate) envelope: bool,
    pub(crate) total: u32,
    pub(crate) source: Peer,
    /// The address of a referred source, to which there may be no link yet.
    pub(crate) source_addr: Option<Address>,
    /// Whether the source may answer with a referral.
    pub(crate) is_referable: bool,
    pub(crate) nonce: u64,
    pub(crate) last_progress: Time,
    /// The peers that sent chunks.
    pub(crate) contributors: BTreeSet<Peer>,
    digest: Digest,
    trace: Option<String>,
    /// The received content, in pieces of [`UNIT_BYTES`] by offset.
    units: BTreeMap<u32, Bytes>,
    /// The outstanding requests, by offset.
    in_flight: BTreeMap<u32, Sample>,
    /// Local content that can serve as a patch base. If set, a patch is requested first.
    base: Option<Digest>,
}

impl Fetch {
    pub(crate) fn new(
        bundle: Digest,
        envelope: bool,
        blob: BlobRef,
        source: Peer,
        trace: Option<String>,
        (nonce, now): (u64, Time),
    ) -> Fetch {
        Fetch {
            bundle,
            envelope,
            total: blob.length_bytes,
            source,
            source_addr: None,
            is_referable: false,
            nonce,
            last_progress: now,
            contributors: BTreeSet::new(),
            digest: blob.digest,
            trace,
            units: BTreeMap::new(),
            in_flight: BTreeMap::new(),
            base: None,
        }
    }

    pub(crate) fn with_base(self, base: Option<Digest>) -> Fetch {
        Fetch { base, ..self }
    }

    pub(crate) fn base(&self) -> Option<Digest> {
        self.base
    }

    /// Returns the offsets of the units. Empty content has one empty unit, which is requested like any other.
    fn offsets(&self) -> impl Iterator<Item = u32> + use<> {
        (0..self.total.max(1)).step_by(UNIT_BYTES as usize)
    }

    pub(crate) fn in_flight(&self) -> usize {
        self.in_flight.len()
    }

    pub(crate) fn in_flight_bytes(&self) -> u32 {
        self.in_flight.values().map(|request| request.bytes).sum()
    }

    pub(crate) fn received_bytes(&self) -> u64 {
        self.units.values().map(|unit| unit.len() as u64).sum()
    }

    /// Returns the offset and length of the first range that is neither received nor requested.
    fn next_range(&self, bytes_max: u32) -> Option<(u32, u32)> {
        let is_needed = |offset: &u32| {
            let request = self.in_flight.range(..=offset).next_back();
            !self.units.contains_key(offset)
                && request.is_none_or(|(start, request)| start + request.bytes.max(1) <= *offset)
        };
        let mut offsets = self.offsets().skip_while(|offset| !is_needed(offset));
        let first = offsets.next()?;
        let more = offsets.take_while(is_needed).take((bytes_max / UNIT_BYTES - 1) as usize).count()
            as u32;
        Some((first, (more + 1) * UNIT_BYTES))
    }

    /// Sends up to `count_max` further requests, while the source's window has room beyond `outstanding_bytes`.
    pub(super) fn request(
        &mut self,
        count_max: usize,
        path: &Path,
        mut outstanding_bytes: u32,
        fx: &mut Effects<'_>,
    ) {
        let limit = if self.base.is_some() { 1 } else { IN_FLIGHT_MAX };
        for _ in 0..count_max.min(limit.saturating_sub(self.in_flight.len())) {
            let range = self.next_range(path.chunk_bytes());
            let Some((offset, length)) = range.filter(|_| outstanding_bytes < path.window_bytes)
            else {
                return;
            };
            let digest = self.digest;
            let body = match self.base {
                Some(base) => Body::PatchRequest { digest, base },
                None if self.is_referable => Body::ReferableRequest { digest, offset, length },
                None => Body::BlobRequest { digest, offset, length },
            };
            if self.in_flight.is_empty() {
                self.last_progress = fx.now;
            }
            let bytes = length.min(self.total - offset);
            outstanding_bytes += bytes;
            self.in_flight.insert(offset, Sample { sent_at: fx.now, bytes, outstanding_bytes });
            let (frame, at) = (Frame { trace: self.trace.clone(), body }, self.source_addr.clone());
            fx.out.push(Output::Send { to: self.source, at, frame, class: Class::Bulk });
        }
    }

    /// Stores a chunk, unless its total, offset or length is wrong. Returns the source's request that it answers.
    pub(super) fn put(
        &mut self,
        from: Peer,
        total: u32,
        offset: u32,
        bytes: Bytes,
        now: Time,
    ) -> Result<Option<Sample>, Fault> {
        let over_limit = |subject, actual: u32, max: u32| {
            Err(Fault::OverLimit { subject, actual: u64::from(actual), max: u64::from(max) })
        };
        if total != self.total {
            return over_limit("content length", total, self.total);
        }
        if !offset.is_multiple_of(UNIT_BYTES) || offset >= self.total.max(1) {
            return over_limit("piece offset", offset, self.total);
        }
        let (length, rest) = (u32::try_from(bytes.len()).unwrap_or(u32::MAX), self.total - offset);
        let is_whole_units = length > 0 && length.is_multiple_of(UNIT_BYTES);
        if length > rest.min(CHUNK_BYTES_MAX) || !(is_whole_units || length == rest) {
            return over_limit("piece length", length, rest.min(CHUNK_BYTES_MAX));
        }
        self.base = None;
        self.last_progress = now;
        self.contributors.insert(from);
        self.insert(offset, bytes);
        Ok(self.in_flight.remove(&offset).filter(|_| from == self.source))
    }

    fn insert(&mut self, offset: u32, mut bytes: Bytes) {
        for offset in (offset..offset + (bytes.len() as u32).max(1)).step_by(UNIT_BYTES as usize) {
            let unit = bytes.split_to(bytes.len().min(UNIT_BYTES as usize));
            self.units.entry(offset).or_insert(unit);
        }
    }

    /// Stores the content that a patch produced, or falls back to requesting chunks if `content` is `None`.
    pub(crate) fn on_patched(&mut self, from: Peer, content: Option<Bytes>, now: Time) {
        (self.base, self.last_progress) = (None, now);
        self.in_flight.clear();
        let Some(content) = content else { return };
        self.contributors.insert(from);
        self.units.clear();
        self.insert(0, content);
    }

    pub(crate) fn is_complete(&self) -> bool {
        self.units.len() == self.total.max(1).div_ceil(UNIT_BYTES) as usize
    }

    /// Concatenates the units. Valid only once [`Fetch::is_complete`].
    pub(crate) fn assemble(&self) -> Bytes {
        if let (1, Some(only)) = (self.units.len(), self.units.values().next()) {
            return only.clone();
        }
        let mut content = BytesMut::with_capacity(self.total as usize);
        self.units.values().for_each(|unit| content.extend_from_slice(unit));
        content.freeze()
    }

    /// Switches to another source. Discards the received chunks unless `resume` is set.
    pub(crate) fn switch(&mut self, source: Peer, resume: bool, nonce: u64, now: Time) {
        (self.source, self.source_addr, self.is_referable) = (source, None, false);
        self.nonce = nonce;
        self.last_progress = now;
        self.in_flight.clear();
        self.base = None;
        if !resume {
            self.units.clear();
            self.contributors.clear();
        }
    }
}

pub(crate) fn check_length(length: u32) -> Result<(), Fault> {
    if length <= CHUNK_BYTES_MAX {
        return Ok(());
    }
    let (actual, max) = (u64::from(length), u64::from(CHUNK_BYTES_MAX));
    Err(Fault::OverLimit { subject: "requested piece length", actual, max })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn rejects_chunks_with_wrong_total_offset_or_length() {
        let from = Peer { node: crate::types::id::NodeId([1; 16]), boot: 1 };
        let total = CHUNK_BYTES_MAX + 10;
        let blob = BlobRef { digest: Digest::of(b"x"), length_bytes: total };
        let mut fetch = Fetch::new(Digest::of(b"b"), false, blob, from, None, (1, Time::ZERO));
        let full = Bytes::from(vec![1; 32 * 1024]);
        let mut put = |total, offset, bytes: &Bytes| {
            fetch.put(from, total, offset, bytes.clone(), Time::ZERO).is_ok()
        };
        assert!(!put(total + 1, 0, &full), "wrong total");
        assert!(!put(total, 1, &full), "unaligned offset");
        assert!(!put(total, 2 * CHUNK_BYTES_MAX, &full), "beyond the end");
        assert!(!put(total, CHUNK_BYTES_MAX, &full), "too long");
        assert!(!put(total, 0, &full.slice(1..)), "too short");
        assert!(put(total, CHUNK_BYTES_MAX, &Bytes::from_static(&[2; 10])));
        assert!(put(total, 0, &full));
        assert!(fetch.is_complete());
        assert_eq!(fetch.assemble().len(), 32 * 1024 + 10);
        assert_eq!(fetch.assemble()[32 * 1024], 2);
    }
}
