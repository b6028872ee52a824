//! Metadata of events whose payloads this node has dropped.
//!
//! Each node expires payloads independently, by age and size. It remembers that the events were seen,
//! and their idempotency keys, until the cluster garbage-collects their epoch, so an old event is
//! never redelivered.

use serde::{Deserialize, Serialize};

use crate::element::Element;
use crate::event::EventKey;
use crate::header::BatchHeader;
use crate::id::{Dot, NodeId, Stream};
use crate::keys::{Displaced, KeyKind};

/// The first events of a life, whose payloads are gone.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Dropped {
    /// Which life.
    pub stream: Stream,
    /// The last of these events.
    pub seq: u64,
    /// The last event of the life that this one continues.
    pub parent: Option<Dot>,
}

impl Element for Dropped {
    const IS_INDEPENDENT: bool = true;
    const WHAT: &'static str = "dropped stream incarnation";
}

impl Dropped {
    /// Whether a correct node says so.
    pub(crate) fn holds_together(&self) -> bool {
        let (origin, life) = (self.stream.origin, self.stream.life);
        let before = |parent: Dot| parent.stream.origin == origin && parent.stream.life < life;
        self.seq > 0 && self.parent.is_none_or(|parent| parent.seq > 0 && before(parent))
    }
}

/// The keys of a batch that was dropped: they count for as long as its epoch.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct DroppedKeys {
    /// The stream of the batch.
    pub stream: Stream,
    /// Sequence number of its first event.
    pub first_seq: u64,
    /// Keys of its events, by index.
    pub keys: Vec<(u32, EventKey)>,
    /// Idempotency keys of its events, by index.
    pub idempotency: Vec<(u32, [u8; 16])>,
}

impl DroppedKeys {
    /// Removes the displaced keys of the batch at `position`. Returns the row, if any keys remain.
    pub fn without(mut self, position: u64, displaced: &Displaced) -> Option<(u64, DroppedKeys)> {
        self.keys.retain(|(_, key)| displaced.keeps(key.kind(), position));
        self.idempotency.retain(|_| displaced.keeps(KeyKind::Idempotency, position));
        (!self.keys.is_empty() || !self.idempotency.is_empty()).then_some((position, self))
    }

    /// What must be remembered of a batch at a node that is, or was, called `own`; none when nothing.
    pub fn of(header: &BatchHeader, own: &[NodeId]) -> Option<DroppedKeys> {
        let is_own = own.contains(&header.stream.origin);
        let idempotency = if is_own { header.idempotency.clone() } else { Vec::new() };
        (!header.keys.is_empty() || !idempotency.is_empty()).then(|| DroppedKeys {
            stream: header.stream,
            first_seq: header.first_seq,
            keys: header.keys.clone(),
            idempotency,
        })
    }
}
