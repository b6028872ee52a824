//! Metadata of events whose payloads this node has dropped.
//!
//! Each node expires payloads independently, by age and size. It remembers that the events were seen,
//! and their idempotency keys, until the cluster garbage-collects their epoch, so an old event is
//! never redelivered.

use serde::{Deserialize, Serialize};

use crate::records::channel_names::KeyNames;
use crate::records::event::EventKey;
use crate::records::header::BatchHeader;
use crate::records::keys::{Displaced, KeyKind};
use crate::types::element::{Element, appended};
use crate::types::id::{Dot, NodeId, Stream};

/// A prefix of a stream incarnation whose payloads were dropped.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Dropped {
    pub stream: Stream,
    /// The last dropped event.
    pub seq: u64,
    /// The last event of the preceding incarnation.
    pub parent: Option<Dot>,
}

impl Element for Dropped {
    const IS_INDEPENDENT: bool = true;
    const NAME: &'static str = "dropped stream incarnation";
}

impl Dropped {
    /// Returns whether the range is not empty and any parent is in an earlier incarnation of the same origin.
    pub(crate) fn is_valid(&self) -> bool {
        let (origin, incarnation) = (self.stream.origin, self.stream.incarnation);
        let precedes =
            |parent: Dot| parent.stream.origin == origin && parent.stream.incarnation < incarnation;
        self.seq > 0 && self.parent.is_none_or(|parent| parent.seq > 0 && precedes(parent))
    }
}

/// The keys of a dropped batch, which stay in effect until its epoch expires.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct DroppedKeys {
    pub stream: Stream,
    /// Sequence number of the batch's first event.
    pub first_seq: u64,
    /// Event keys, by index in the batch.
    pub keys: Vec<(u32, EventKey)>,
    /// Idempotency keys, by index in the batch.
    pub idempotency: Vec<(u32, [u8; 16])>,
    /// Not part of the stored row, because release 0.11 takes a longer row for a corrupt one.
    #[serde(deserialize_with = "appended")]
    pub names: KeyNames,
}

impl DroppedKeys {
    /// Removes the displaced keys of the batch at `position`. Returns the row, if any keys remain.
    pub fn without_displaced(
        mut self,
        position: u64,
        displaced: &Displaced,
    ) -> Option<(u64, DroppedKeys)> {
        self.keys.retain(|(_, key)| displaced.keeps(key.kind(), position));
        self.idempotency.retain(|_| displaced.keeps(KeyKind::Idempotency, position));
        (!self.keys.is_empty() || !self.idempotency.is_empty()).then_some((position, self))
    }

    /// Extracts the keys to retain from a batch, if any. `own` lists this node's current and former ids.
    pub fn of(header: &BatchHeader, own: &[NodeId]) -> Option<DroppedKeys> {
        let is_own = own.contains(&header.stream.origin);
        let idempotency = if is_own { header.idempotency.clone() } else { Vec::new() };
        (!header.keys.is_empty() || !idempotency.is_empty()).then(|| DroppedKeys {
            stream: header.stream,
            first_seq: header.first_seq,
            keys: header.keys.clone(),
            idempotency,
            names: header.key_names(),
        })
    }
}
