//! The chunked download of one envelope or blob.

use std::collections::{BTreeMap, BTreeSet};

use bytes::{Bytes, BytesMut};
use cairn_merkle::Digest;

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
    chunks: BTreeMap<u32, Bytes>,
    in_flight: BTreeSet<u32>,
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
            chunks: BTreeMap::new(),
            in_flight: BTreeSet::new(),
            base: None,
        }
    }

    pub(crate) fn with_base(self, base: Option<Digest>) -> Fetch {
        Fetch { base, ..self }
    }

    pub(crate) fn base(&self) -> Option<Digest> {
        self.base
    }

    /// Returns the chunk offsets. Empty content has one empty chunk, which is requested like any other.
    fn offsets(&self) -> impl Iterator<Item = u32> + use<> {
        let step = usize::try_from(CHUNK_BYTES_MAX).unwrap_or(usize::MAX);
        (0..self.total.max(1)).step_by(step)
    }

    pub(crate) fn in_flight(&self) -> usize {
        self.in_flight.len()
    }

    /// Sends up to `budget` further requests, and returns their number.
    pub(crate) fn request(&mut self, budget: usize, fx: &mut Effects<'_>) -> usize {
        if let Some(base) = self.base {
            if budget == 0 || !self.in_flight.insert(0) {
                return 0;
            }
            let body = Body::PatchRequest { digest: self.digest, base };
            fx.send_traced(self.source, body, Class::Bulk, self.trace.as_deref());
            return 1;
        }
        let budget = budget.min(IN_FLIGHT_MAX.saturating_sub(self.in_flight.len()));
        let is_needed =
            |offset: &u32| !self.chunks.contains_key(offset) && !self.in_flight.contains(offset);
        let next: Vec<u32> = self.offsets().filter(is_needed).take(budget).collect();
        for offset in &next {
            self.in_flight.insert(*offset);
            let (digest, offset, length) = (self.digest, *offset, CHUNK_BYTES_MAX);
            let body = match self.is_referable {
                true => Body::ReferableRequest { digest, offset, length },
                false => Body::BlobRequest { digest, offset, length },
            };
            let (frame, at) = (Frame { trace: self.trace.clone(), body }, self.source_addr.clone());
            fx.out.push(Output::Send { to: self.source, at, frame, class: Class::Bulk });
        }
        next.len()
    }

    /// Stores a chunk, unless its total, offset or length is wrong.
    pub(crate) fn put(
        &mut self,
        from: Peer,
        total: u32,
        offset: u32,
        bytes: Bytes,
        now: Time,
    ) -> Result<(), Fault> {
        let over_limit = |subject, actual: u32, max: u32| {
            Err(Fault::OverLimit { subject, actual: u64::from(actual), max: u64::from(max) })
        };
        if total != self.total {
            return over_limit("content length", total, self.total);
        }
        if !offset.is_multiple_of(CHUNK_BYTES_MAX) || offset >= self.total.max(1) {
            return over_limit("piece offset", offset, self.total);
        }
        let length = u32::try_from(bytes.len()).unwrap_or(u32::MAX);
        let expected = (self.total - offset).min(CHUNK_BYTES_MAX);
        if length != expected {
            return over_limit("piece length", length, expected);
        }
        self.in_flight.remove(&offset);
        self.base = None;
        self.last_progress = now;
        self.contributors.insert(from);
        self.chunks.entry(offset).or_insert(bytes);
        Ok(())
    }

    /// Stores the content that a patch produced, or falls back to requesting chunks if `content` is `None`.
    pub(crate) fn on_patched(&mut self, from: Peer, content: Option<Bytes>, now: Time) {
        (self.base, self.last_progress) = (None, now);
        self.in_flight.clear();
        let Some(content) = content else { return };
        self.contributors.insert(from);
        let step = usize::try_from(CHUNK_BYTES_MAX).unwrap_or(usize::MAX);
        let mut rest = content;
        self.chunks =
            self.offsets().map(|offset| (offset, rest.split_to(step.min(rest.len())))).collect();
    }

    pub(crate) fn is_complete(&self) -> bool {
        self.chunks.len() == self.offsets().count()
    }

    /// Concatenates the chunks. Valid only once [`Fetch::is_complete`].
    pub(crate) fn assemble(&self) -> Bytes {
        if let (1, Some(only)) = (self.chunks.len(), self.chunks.values().next()) {
            return only.clone();
        }
        let mut content = BytesMut::with_capacity(self.chunks.values().map(Bytes::len).sum());
        self.chunks.values().for_each(|chunk| content.extend_from_slice(chunk));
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
            self.chunks.clear();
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
