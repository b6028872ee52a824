//! The decoders of earlier stored formats: format 1 of directives, event batches and cursors.
//!
//! Directives and batches are signed, and consumers keep their own cursors, so none of them can be migrated. In
//! format 1, stream incarnations are numbered from 1 and have no epochs; they map to [`Incarnation`]s of epoch 0.

use bytes::Bytes;
use cairn_merkle::{Digest, decode};
use serde::Deserialize;

use crate::causality::cursor::Cursor;
use crate::causality::vector::VersionVector;
use crate::records::directive::Directive;
use crate::records::event::{Batch, Event, EventKey, Routing, SignedBatch};
use crate::records::head::BundleRef;
use crate::types::fault::Fault;
use crate::types::id::{Incarnation, NodeId, Stream};
use crate::types::signature::Signature;

/// A directive of format 1. No program ever wrote one with a rollout.
#[derive(Deserialize)]
pub(crate) struct DirectiveV1 {
    format: u16,
    channel: String,
    generation: u64,
    target: BundleRef,
    rollout: Option<Never>,
    freeze: bool,
    previous: Option<Digest>,
    break_glass: bool,
    actor: String,
    writer: String,
    reason: String,
    time_ms: u64,
}

#[derive(Deserialize)]
enum Never {}

impl From<DirectiveV1> for Directive {
    fn from(old: DirectiveV1) -> Directive {
        Directive {
            format: old.format,
            channel: old.channel,
            generation: old.generation,
            target: old.target,
            rollout: old.rollout.map(|never| match never {}),
            freeze: old.freeze,
            previous: old.previous,
            break_glass: old.break_glass,
            actor: old.actor,
            writer: old.writer,
            reason: old.reason,
            time_ms: old.time_ms,
            prior: Vec::new(),
            quarantined: Vec::new(),
            plan: None,
            delegation: None,
            deleted: false,
            lineage: Default::default(),
            is_on_stall_optional: false,
        }
    }
}

#[derive(Clone, Copy, Deserialize)]
struct StreamV1 {
    origin: NodeId,
    incarnation: u32,
}

impl From<StreamV1> for Stream {
    fn from(old: StreamV1) -> Stream {
        let incarnation = Incarnation { epoch: 0, boot: u64::from(old.incarnation) };
        Stream { origin: old.origin, incarnation }
    }
}

#[derive(Deserialize)]
struct VectorV1(Vec<(StreamV1, u64)>);

impl From<VectorV1> for VersionVector {
    fn from(old: VectorV1) -> VersionVector {
        old.0.into_iter().map(|(stream, seq)| (Stream::from(stream), seq)).collect()
    }
}

/// A cursor of format 1: a full version vector.
#[derive(Deserialize)]
pub struct CursorV1(VectorV1);

impl From<CursorV1> for Cursor {
    fn from(old: CursorV1) -> Cursor {
        Cursor::from(&VersionVector::from(old.0))
    }
}

#[derive(Deserialize)]
struct BatchV1 {
    stream: StreamV1,
    first_seq: u64,
    lamport: u64,
    deps: VectorV1,
    events: Vec<EventV1>,
}

#[derive(Deserialize)]
struct EventV1 {
    topic: String,
    payload: Bytes,
    key: Option<EventKey>,
    idempotency: Option<[u8; 16]>,
    time_ms: u64,
}

impl From<EventV1> for Event {
    fn from(EventV1 { topic, payload, key, idempotency, time_ms }: EventV1) -> Event {
        Event { topic, payload, key, idempotency, time_ms, routing: Routing::default() }
    }
}

/// A signed batch of format 1, as stored in a log.
#[derive(Deserialize)]
pub struct SignedBatchV1 {
    pub body: Bytes,
    /// The origin's public key.
    pub key: [u8; 32],
    /// Covers `body`.
    pub signature: Signature,
}

impl From<SignedBatchV1> for SignedBatch {
    fn from(old: SignedBatchV1) -> SignedBatch {
        SignedBatch { format: 1, body: old.body, key: old.key, signature: old.signature }
    }
}

/// Decodes only the stream and the first sequence number of a batch.
pub(crate) fn peek_batch(body: &[u8]) -> Result<(Stream, u64), decode::Error> {
    let ((stream, first_seq), _) = decode::take_from_bytes::<(StreamV1, u64)>(body)?;
    Ok((stream.into(), first_seq))
}

pub(crate) fn batch(body: &[u8]) -> Result<Batch, Fault> {
    let (old, rest) =
        decode::take_from_bytes::<BatchV1>(body).map_err(|e| Fault::malformed("batch", &e))?;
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
