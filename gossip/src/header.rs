//! A batch without its payloads.

use cairn_merkle::Digest;
use serde::{Deserialize, Serialize};

use crate::event::{Batch, Event, EventKey, SignedBatch};
use crate::fault::Fault;
use crate::id::{Dot, Stream};
use crate::vector::VersionVector;

/// The parts of a batch from which the indexes of the log are made.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct BatchHeader {
    /// Its stream.
    pub stream: Stream,
    /// Sequence number of its first event.
    pub first_seq: u64,
    /// How many events.
    pub count: u32,
    /// In the first batch of a life: the last event of the life that it continues.
    pub parent: Option<Dot>,
    /// Its Lamport time.
    pub lamport: u64,
    /// Its causal context, as written.
    pub deps: VersionVector,
    /// [`SignedBatch::digest`].
    pub digest: Digest,
    /// Bytes it takes in a frame, at most.
    pub bytes: u32,
    /// Its events, in order.
    pub events: Vec<EventHeader>,
    /// [Scoped keys](crate::Event::scoped_key) of its events, by index.
    pub keys: Vec<(u32, EventKey)>,
    /// Idempotency keys of its events, by index.
    pub idempotency: Vec<(u32, [u8; 16])>,
}

/// The fields that decide whether a consumer receives an event.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct EventHeader {
    /// See [`Event::topic`].
    pub topic: String,
    /// See [`Routing::channel`](crate::Routing::channel).
    pub channel: Option<String>,
    /// See [`Event::time_ms`].
    pub time_ms: u64,
    /// See [`Routing::may_repeat`](crate::Routing::may_repeat).
    pub may_repeat: bool,
}

impl EventHeader {
    fn of(Event { topic, time_ms, routing, .. }: &Event) -> EventHeader {
        let (topic, channel) = (topic.clone(), routing.channel.clone());
        EventHeader { topic, channel, time_ms: *time_ms, may_repeat: routing.may_repeat }
    }
}

impl BatchHeader {
    /// Reads the header of a batch from the log. The signature was checked before it was written.
    ///
    /// # Errors
    /// The [`Fault`] of bytes that are not a batch: the log is damaged.
    pub fn read(signed: &SignedBatch) -> Result<BatchHeader, Fault> {
        Ok(BatchHeader::of(signed, &signed.batch()?))
    }

    pub(crate) fn of(signed: &SignedBatch, batch: &Batch) -> BatchHeader {
        let events = || (0_u32..).zip(&batch.events);
        BatchHeader {
            stream: batch.stream,
            first_seq: batch.first_seq,
            count: u32::try_from(batch.events.len()).unwrap_or(u32::MAX),
            parent: batch.parent(),
            lamport: batch.lamport,
            deps: batch.deps.clone(),
            digest: signed.digest(),
            bytes: u32::try_from(signed.encoded_bytes_max()).unwrap_or(u32::MAX),
            events: batch.events.iter().map(EventHeader::of).collect(),
            keys: events().filter_map(|(i, e)| Some((i, e.scoped_key()?))).collect(),
            idempotency: events().filter_map(|(i, e)| e.idempotency.map(|key| (i, key))).collect(),
        }
    }
}
