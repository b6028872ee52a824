//! The event format of the initial 0.1.0 build: always readable, no longer written.
//!
//! Its stream incarnations were numbered from 1 and had no epochs; they map to [`Incarnation`]s of epoch
//! 0.

use bytes::Bytes;
use cairn_merkle::decode;
use serde::Deserialize;

use crate::causality::vector::VersionVector;
use crate::records::event::{Batch, Event, EventKey, Routing};
use crate::types::fault::Fault;
use crate::types::id::{Incarnation, NodeId, Stream};
use crate::types::signature::Signature;

#[derive(Clone, Copy, Deserialize)]
struct OldStream {
    origin: NodeId,
    incarnation: u32,
}

impl From<OldStream> for Stream {
    fn from(old: OldStream) -> Stream {
        let incarnation = Incarnation { epoch: 0, boot: u64::from(old.incarnation) };
        Stream { origin: old.origin, incarnation }
    }
}

#[derive(Deserialize)]
pub struct OldVector(Vec<(OldStream, u64)>);

impl From<OldVector> for VersionVector {
    fn from(old: OldVector) -> VersionVector {
        old.0.into_iter().map(|(stream, seq)| (Stream::from(stream), seq)).collect()
    }
}

#[derive(Deserialize)]
struct OldBatch {
    stream: OldStream,
    first_seq: u64,
    lamport: u64,
    deps: OldVector,
    events: Vec<OldEvent>,
}

#[derive(Deserialize)]
struct OldEvent {
    topic: String,
    payload: Bytes,
    key: Option<EventKey>,
    idempotency: Option<[u8; 16]>,
    time_ms: u64,
}

impl From<OldEvent> for Event {
    fn from(OldEvent { topic, payload, key, idempotency, time_ms }: OldEvent) -> Event {
        Event { topic, payload, key, idempotency, time_ms, routing: Routing::default() }
    }
}

/// A signed batch of format 1, as stored in a log.
#[derive(Deserialize)]
pub struct OldSignedBatch {
    pub body: Bytes,
    /// The origin's public key.
    pub key: [u8; 32],
    /// Covers `body`.
    pub signature: Signature,
}

/// Decodes only the stream and the first sequence number of a batch.
pub(crate) fn peek(body: &[u8]) -> Result<(Stream, u64), decode::Error> {
    let ((stream, first_seq), _) = decode::take_from_bytes::<(OldStream, u64)>(body)?;
    Ok((stream.into(), first_seq))
}

pub(crate) fn batch(body: &[u8]) -> Result<Batch, Fault> {
    let (old, rest) =
        decode::take_from_bytes::<OldBatch>(body).map_err(|e| Fault::malformed("batch", &e))?;
    if !rest.is_empty() {
        return Err(Fault::Trailing { subject: "batch", extra_bytes: rest.len() });
    }
    let (stream, deps) = (Stream::from(old.stream), VersionVector::from(old.deps));
    // In format 1, an incarnation's first batch depends on all earlier incarnations of its origin.
    let earlier = deps
        .by_origin(stream.origin)
        .rfind(|(earlier, _)| earlier.incarnation < stream.incarnation);
    let continues = earlier.map(|(earlier, seq)| (earlier.incarnation, *seq));
    let continues = continues.filter(|_| old.first_seq == 1);
    let (first_seq, lamport) = (old.first_seq, old.lamport);
    let events = old.events.into_iter().map(Event::from).collect();
    Ok(Batch { stream, first_seq, continues, lamport, deps, events })
}
