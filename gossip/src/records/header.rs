//! A batch without its payloads.

use cairn_merkle::Digest;
use serde::{Deserialize, Serialize};

use crate::causality::vector::VersionVector;
use crate::records::channel_names::{ChannelNames, KeyNames};
use crate::records::event::{Batch, Event, EventKey, SignedBatch};
use crate::records::keys::KeyKind;
use crate::types::fault::Fault;
use crate::types::id::{Dot, Stream};

/// The fields of a batch from which the log's indexes are built.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct BatchHeader {
    pub stream: Stream,
    pub first_seq: u64,
    pub count: u32,
    /// Set in an incarnation's first batch: the last event of the preceding incarnation.
    pub parent: Option<Dot>,
    pub lamport: u64,
    /// The causal context, as encoded in the batch.
    pub deps: VersionVector,
    /// [`SignedBatch::digest`].
    pub digest: Digest,
    /// Upper bound on the batch's size in a frame.
    pub bytes: u32,
    pub events: Vec<EventHeader>,
    /// [Scoped keys](crate::Event::scoped_key), by event index.
    pub keys: Vec<(u32, EventKey)>,
    /// Idempotency keys, by event index.
    pub idempotency: Vec<(u32, [u8; 16])>,
}

/// The fields that decide whether a consumer receives an event.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct EventHeader {
    pub topic: String,
    /// See [`Routing::channel`](crate::Routing::channel).
    pub channel: Option<String>,
    /// See [`Routing::names`](crate::Routing::names).
    pub names: ChannelNames,
    pub time_ms: u64,
    /// See [`Routing::may_repeat`](crate::Routing::may_repeat).
    pub may_repeat: bool,
}

impl EventHeader {
    fn of(Event { topic, time_ms, routing, .. }: &Event) -> EventHeader {
        let (topic, channel) = (topic.clone(), routing.channel.clone());
        let (names, may_repeat) = (routing.names.clone(), routing.may_repeat);
        EventHeader { topic, channel, names, time_ms: *time_ms, may_repeat }
    }
}

impl BatchHeader {
    /// Reads the header of a batch from the log. The signature was checked before it was written.
    ///
    /// # Errors
    /// The batch cannot be decoded, which means that the log is corrupt.
    pub fn read(signed: &SignedBatch) -> Result<BatchHeader, Fault> {
        Ok(BatchHeader::of(signed, &signed.batch()?))
    }

    /// Returns the channel names of the events whose keys their publishers set.
    pub(crate) fn key_names(&self) -> KeyNames {
        let mut names = KeyNames::default();
        for (index, _) in self.keys.iter().filter(|(_, key)| key.kind() == KeyKind::Event) {
            if let Some(event) = self.events.get(*index as usize) {
                names.push(self.first_seq + u64::from(*index), &event.names);
            }
        }
        names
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
