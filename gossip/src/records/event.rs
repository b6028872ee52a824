//! Events and the signed batches they travel and are stored in.
//!
//! A batch is the unit of commit, signature, transmission and deduplication. Its bytes are signed and
//! hashed as received, never re-encoded.

use bytes::Bytes;
use serde::{Deserialize, Serialize, Serializer};

use cairn_merkle::{Digest, decode};

use crate::causality::vector::VersionVector;
use crate::records::channel_names::{ChannelNames, NAMES_BYTES_MAX};
use crate::records::earlier_formats;
use crate::records::keys::{KeyDigest, KeyKind};
use crate::types::element::{Element, appended, is_default};
use crate::types::fault::Fault;
use crate::types::id::{Dot, Incarnation, NodeId, Stream};
use crate::types::signature::Signature;

/// Maximum size of an event's payload, enforced on publish.
pub const PAYLOAD_BYTES_MAX: usize = 16 * 1024;
/// Maximum length of a topic, enforced on publish.
pub const TOPIC_BYTES_MAX: usize = 128;
/// Maximum length of a key's scope, enforced on publish.
pub const SCOPE_BYTES_MAX: usize = 128;
/// Maximum length of a channel name, enforced on publish.
pub const CHANNEL_BYTES_MAX: usize = 256;
/// The prefix of timers' key scopes, which also include the channel.
pub const TIMER_SCOPE: &str = "timer/";
/// Maximum size of an encoded batch, so that it fits one frame. Larger batches are rejected.
pub const BATCH_BYTES_MAX: usize = 48 * 1024;
/// Maximum number of events in a batch. The publisher splits at this limit; larger batches from peers are
/// rejected.
pub const BATCH_EVENTS_MAX: usize = 256;

/// A deduplication key: events that share it are delivered once, however many agents publish them.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct EventKey {
    /// The key's namespace, for example a timer; at most [`SCOPE_BYTES_MAX`] bytes.
    pub scope: String,
    /// The occurrence within the scope, for example an instant in milliseconds.
    pub n: u64,
}

/// A message that is replicated to the whole cluster.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Event {
    /// The name that consumers subscribe to; 1 to [`TOPIC_BYTES_MAX`] bytes.
    pub topic: String,
    /// Opaque to Cairn; at most [`PAYLOAD_BYTES_MAX`] bytes.
    pub payload: Bytes,
    /// A consumer receives the first event with this key that is addressed to it, and no later one.
    pub key: Option<EventKey>,
    /// A retry with the same value at the same agent gets the first event's dot.
    pub idempotency: Option<[u8; 16]>,
    /// The publisher's wall clock, milliseconds since the Unix epoch. Never used for ordering.
    pub time_ms: u64,
    #[serde(deserialize_with = "appended", skip_serializing_if = "is_default")]
    pub routing: Routing,
}

/// An event's destination, and how it entered the log.
#[derive(Clone, Debug, Default, PartialEq, Eq, Deserialize)]
pub struct Routing {
    /// Restricts delivery to the consumers of this channel. Without one, `names` decides.
    pub channel: Option<String>,
    /// An ephemeral agent published the event. After a failover it can have copies in several streams.
    pub is_forwarded: bool,
    /// An earlier leader may have fired this timer instant, in an event that was lost. Releases before
    /// 0.6 ignore this.
    #[serde(deserialize_with = "appended")]
    pub may_repeat: bool,
    /// Releases before 0.12 ignore this, and deliver to all.
    #[serde(deserialize_with = "appended")]
    pub names: ChannelNames,
}

/// Omits the trailing fields that have their defaults, so that the encoding matches that of earlier releases.
impl Serialize for Routing {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let Routing { channel, is_forwarded, may_repeat, names } = self;
        match (names.is_all(), may_repeat) {
            (true, false) => (channel, is_forwarded).serialize(serializer),
            (true, true) => (channel, is_forwarded, may_repeat).serialize(serializer),
            (false, _) => (channel, is_forwarded, may_repeat, names).serialize(serializer),
        }
    }
}

impl EventKey {
    /// Returns the index entry for this [scoped key](Event::scoped_key).
    pub(crate) fn index_key(&self) -> (KeyKind, KeyDigest) {
        let parts = [&self.n.to_le_bytes(), self.scope.as_bytes()];
        (self.kind(), truncate(Digest::derive("cairn 2026 event key v1", &parts)))
    }

    /// Returns whether the key may belong to a timer of `channel`: the scope has the channel's name, or is
    /// the digest of a scope that was too long.
    pub fn is_timer_of(&self, channel: &str) -> bool {
        self.scope.strip_prefix(TIMER_SCOPE).is_some_and(|rest| {
            rest.strip_prefix(channel).is_some_and(|name| name.starts_with('/'))
                || rest.parse::<Digest>().is_ok()
        })
    }

    /// Recognises a [derived](EventKey::derived) key by its form.
    pub(crate) fn kind(&self) -> KeyKind {
        let digits = self.scope.rsplit('\0').next().and_then(|scope| scope.strip_prefix('~'));
        if digits.is_some_and(|hex| hex.len() == 16) { KeyKind::Forwarded } else { KeyKind::Event }
    }

    /// The key that deduplicates the copies of a forwarded event which has none of its own.
    fn derived(idempotency: [u8; 16]) -> EventKey {
        let bits = u128::from_le_bytes(idempotency);
        EventKey { scope: format!("~{:016x}", bits >> 64), n: bits as u64 }
    }
}

fn truncate(digest: Digest) -> [u8; 16] {
    std::array::from_fn(|at| digest.0[at])
}

impl Element for Event {
    const NAME: &'static str = "event";
}

/// The events of one group commit at their origin: the unit that is signed, sent and stored.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Batch {
    pub stream: Stream,
    /// Sequence number of the first event, from 1; the others follow without a gap.
    pub first_seq: u64,
    /// Set in an incarnation's first batch: the preceding incarnation and its last known sequence number. Any
    /// event of this incarnation implies that prefix.
    pub continues: Option<(Incarnation, u64)>,
    /// Lamport time, above that of every batch the origin had delivered. Replay order is (lamport, origin,
    /// seq).
    pub lamport: u64,
    /// Causal context: the entries that changed since the stream's previous batch. A node delivers the batch
    /// only after these dependencies.
    pub deps: VersionVector,
    /// 1 to [`BATCH_EVENTS_MAX`] events.
    #[serde(with = "crate::types::element")]
    pub events: Vec<Event>,
}

impl Batch {
    pub fn last_seq(&self) -> u64 {
        self.first_seq.saturating_add(self.events.len() as u64).saturating_sub(1)
    }

    pub fn dot(&self, index: usize) -> Dot {
        Dot { stream: self.stream, seq: self.first_seq.saturating_add(index as u64) }
    }

    /// Returns whether `known` contains all causal dependencies of the batch.
    pub(crate) fn is_ready(&self, known: &VersionVector) -> bool {
        known.dominates(&self.deps) && self.parent().is_none_or(|parent| known.contains(&parent))
    }

    /// Returns the last event of the preceding incarnation, if this batch starts a new one.
    pub fn parent(&self) -> Option<Dot> {
        let (incarnation, seq) = self.continues?;
        Some(Dot { stream: Stream { origin: self.stream.origin, incarnation }, seq })
    }

    /// The bytes that are signed, hashed and sent, of format [`BATCH_FORMAT`].
    ///
    /// # Errors
    /// [`Fault::BatchTooLarge`] above [`BATCH_BYTES_MAX`].
    pub fn encode(&self) -> Result<Bytes, Fault> {
        let bytes = postcard::to_vec(self).map_err(|e| Fault::malformed("batch", &e))?;
        if bytes.len() > BATCH_BYTES_MAX {
            return Err(Fault::BatchTooLarge {
                actual_bytes: bytes.len(),
                bytes_max: BATCH_BYTES_MAX,
            });
        }
        Ok(Bytes::from(bytes))
    }

    fn check(self) -> Result<Batch, Fault> {
        let count = self.events.len();
        if count == 0 || count > BATCH_EVENTS_MAX {
            return Err(Fault::BatchCount { actual: count, max: BATCH_EVENTS_MAX });
        }
        // A predecessor must be strictly older, so that chains of incarnations have no cycles.
        let continues = self.continues.is_none_or(|(incarnation, seq)| {
            self.first_seq == 1 && incarnation < self.stream.incarnation && seq > 0
        });
        let in_range = self.first_seq.checked_add(count as u64).is_some();
        if self.first_seq == 0 || !in_range || !continues {
            return Err(Fault::BatchSequence { stream: self.stream, first_seq: self.first_seq });
        }
        match self.events.iter().find_map(|event| event.oversized_field()) {
            Some((subject, actual_bytes, bytes_max)) => {
                Err(Fault::EventTooLarge { subject, actual_bytes, bytes_max })
            }
            None => Ok(self),
        }
    }
}

impl Event {
    /// Returns the client-visible id of the copy at `dot`. All copies of a forwarded event share one id.
    pub fn id(&self, dot: Dot) -> Dot {
        self.forwarded_id().unwrap_or(dot)
    }

    pub(crate) fn forwarded_id(&self) -> Option<Dot> {
        let origin = NodeId(self.idempotency.filter(|_| self.routing.is_forwarded)?);
        Some(Dot { stream: Stream { origin, incarnation: Incarnation::default() }, seq: 1 })
    }

    /// Returns the key that the publisher set, but not a key derived for forwarding.
    pub fn own_key(&self) -> Option<&EventKey> {
        self.key.as_ref().filter(|_| !self.has_derived_key())
    }

    pub(crate) fn has_derived_key(&self) -> bool {
        self.routing.is_forwarded && self.key == self.idempotency.map(EventKey::derived)
    }

    /// Returns the deduplication key, scoped to the event's channel.
    pub fn scoped_key(&self) -> Option<EventKey> {
        let EventKey { scope, n } = self.key.as_ref()?;
        let scope = match &self.routing.channel {
            Some(channel) if !scope.starts_with(TIMER_SCOPE) => [channel, "\0", scope].concat(),
            _ => scope.clone(),
        };
        Some(EventKey { scope, n: *n })
    }

    /// Prepares the event for forwarding by `node`: makes its idempotency key unique in the fleet, and
    /// ensures that it has an event key. `unique` substitutes for a missing idempotency key.
    pub(crate) fn mark_forwarded(&mut self, node: NodeId, unique: &[u8]) {
        let source = self.idempotency.as_ref().map_or(unique, |key| key);
        let idempotency =
            truncate(Digest::derive("cairn 2026 forwarded event v1", &[&node.0, source]));
        self.idempotency = Some(idempotency);
        self.key.get_or_insert_with(|| EventKey::derived(idempotency));
        self.routing.is_forwarded = true;
    }

    fn channel_bytes(&self) -> usize {
        self.routing.channel.as_ref().map_or(0, String::len)
    }

    /// Returns the name, size and limit of the first field that is too long.
    pub fn oversized_field(&self) -> Option<(&'static str, usize, usize)> {
        let scope = self.key.as_ref().map_or(0, |key| key.scope.len());
        [
            ("payload", self.payload.len(), PAYLOAD_BYTES_MAX),
            ("topic", self.topic.len(), TOPIC_BYTES_MAX),
            ("key scope", scope, SCOPE_BYTES_MAX),
            ("channel", self.channel_bytes(), CHANNEL_BYTES_MAX),
            ("channel names", self.routing.names.as_str().len(), NAMES_BYTES_MAX),
        ]
        .into_iter()
        .find(|(_, actual, max)| actual > max)
    }

    /// Returns an upper bound on the event's size in an encoded batch.
    pub(crate) fn encoded_bytes_max(&self) -> usize {
        let scope = self.key.as_ref().map_or(0, |key| key.scope.len());
        let routing = self.channel_bytes() + self.routing.names.as_str().len();
        self.payload.len() + self.topic.len() + scope + routing + 64
    }
}

/// The batch format that this release writes. Format 1 is still read, because logs may contain it.
pub const BATCH_FORMAT: u8 = 2;

/// A batch as it is sent and stored: the bytes as received, never encoded again.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct SignedBatch {
    /// [`BATCH_FORMAT`] or 1. Each has a signature domain of its own, so it cannot be altered.
    pub format: u8,
    /// The encoded [`Batch`], at most [`BATCH_BYTES_MAX`] bytes.
    pub body: Bytes,
    /// The origin's public key; it must hash to the batch's origin.
    pub key: [u8; 32],
    /// Covers `body`, and verifies with `key`.
    pub signature: Signature,
}

impl Element for SignedBatch {
    const IS_INDEPENDENT: bool = true;
    const NAME: &'static str = "signed batch";
}

impl SignedBatch {
    /// Returns the payload hash. A dot must never have two different digests.
    pub fn digest(&self) -> Digest {
        match self.format {
            1 => Digest::derive("cairn 2026 event batch v1", &[&self.body]),
            _ => Digest::derive("cairn 2026 event batch v2", &[&self.body]),
        }
    }

    /// Decodes only the leading stream and first sequence number, so that a duplicate costs no full decode.
    pub(crate) fn peek(&self) -> Result<(Stream, u64), Fault> {
        let start = match self.format {
            1 => earlier_formats::peek_batch(&self.body),
            _ => decode::take_from_bytes(&self.body).map(|(start, _)| start),
        };
        start.map_err(|e| Fault::malformed("batch", &e))
    }

    /// Decodes the batch and validates its structure. The caller verifies the signature. Never panics.
    pub fn batch(&self) -> Result<Batch, Fault> {
        if self.body.len() > BATCH_BYTES_MAX {
            return Err(Fault::BatchTooLarge {
                actual_bytes: self.body.len(),
                bytes_max: BATCH_BYTES_MAX,
            });
        }
        match self.format {
            1 => earlier_formats::batch(&self.body)?.check(),
            BATCH_FORMAT => {
                // Trailing fields come from a later release and may be skipped.
                let (batch, _trailing) = decode::take_from_bytes::<Batch>(&self.body)
                    .map_err(|e| Fault::malformed("batch", &e))?;
                batch.check()
            }
            other => {
                let (actual, supported) = (u16::from(other), u16::from(BATCH_FORMAT));
                Err(Fault::UnknownFormat { subject: "event batch", actual, supported })
            }
        }
    }

    /// Returns an upper bound on the batch's size in a frame.
    pub fn encoded_bytes_max(&self) -> usize {
        self.body.len() + 32 + 64 + 16
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::types::id::NodeId;

    fn batch(events: usize, payload: usize) -> Batch {
        let event = Event {
            topic: "t".into(),
            payload: Bytes::from(vec![7; payload]),
            key: Some(EventKey { scope: "s".into(), n: 1 }),
            idempotency: Some([1; 16]),
            time_ms: 5,
            routing: Default::default(),
        };
        let stream =
            Stream { origin: NodeId([1; 16]), incarnation: Incarnation { epoch: 0, boot: 2 } };
        let (deps, events) = (VersionVector::new(), vec![event; events]);
        Batch { stream, first_seq: 1, continues: None, lamport: 1, deps, events }
    }

    fn round_trip(batch: &Batch) -> Result<Batch, Fault> {
        signed(batch.encode().unwrap()).batch()
    }

    fn signed(body: Bytes) -> SignedBatch {
        let signature = Signature::default();
        SignedBatch { format: BATCH_FORMAT, body, key: [0; 32], signature }
    }

    /// Deduplication across an upgrade depends on these bytes.
    #[test]
    fn a_forwarded_event_keeps_its_stored_form_id_and_key() {
        let mut batch = batch(1, 2);
        let event = &mut batch.events[0];
        (event.key, event.routing.channel) = (None, Some("hunt/prod".into()));
        event.mark_forwarded(NodeId([2; 16]), &[]);
        let (id, key) = (event.forwarded_id().unwrap(), event.scoped_key().unwrap());
        let encoded = format!("{:x}\n{id}\n{:?} {}\n", batch.encode().unwrap(), key.scope, key.n);
        assert_eq!(encoded, include_str!("../../tests/it/golden/forwarded-event.txt"));
        assert_eq!(round_trip(&batch), Ok(batch));
    }

    #[test]
    fn the_size_bound_holds_for_the_largest_event() {
        let channels = Vec::from_iter((0..64).map(|n| format!("hunt/{n:0128}")));
        let mut event = batch(1, PAYLOAD_BYTES_MAX).events.remove(0);
        event.key = Some(EventKey { scope: "s".repeat(SCOPE_BYTES_MAX), n: u64::MAX });
        (event.topic, event.time_ms) = ("t".repeat(TOPIC_BYTES_MAX), u64::MAX);
        event.routing.names = ChannelNames::of(&channels);
        assert_eq!(event.oversized_field(), None);
        // Its length and its format precede an element.
        assert!(postcard::to_vec(&event).unwrap().len() + 4 <= event.encoded_bytes_max());
    }

    #[test]
    fn decoding_validates_structure() {
        let good = batch(2, 10);
        let bytes = good.encode().unwrap();
        assert_eq!(round_trip(&good), Ok(good.clone()));
        assert_eq!(signed(bytes.clone()).peek(), Ok((good.stream, 1)));
        assert!(
            bytes.len() <= good.events.iter().map(Event::encoded_bytes_max).sum::<usize>() + 64
        );
        assert!(signed(bytes.slice(..bytes.len() - 1)).batch().is_err(), "truncated");
        assert!(matches!(
            round_trip(&batch(1, PAYLOAD_BYTES_MAX + 1)),
            Err(Fault::EventTooLarge { subject: "payload", .. })
        ));
        assert!(matches!(round_trip(&batch(0, 0)), Err(Fault::BatchCount { actual: 0, .. })));
        let invalid = [
            Batch { first_seq: 0, ..batch(1, 0) },
            Batch { first_seq: u64::MAX, ..batch(1, 0) },
            // Invalid predecessors: itself, a later or an empty one, or any after the first batch.
            Batch { continues: Some((good.stream.incarnation, 1)), ..batch(1, 0) },
            Batch { continues: Some((Incarnation { epoch: 1, boot: 1 }, 1)), ..batch(1, 0) },
            Batch { continues: Some((Incarnation { epoch: 0, boot: 1 }, 0)), ..batch(1, 0) },
            Batch { first_seq: 2, continues: Some((Incarnation::default(), 1)), ..batch(1, 0) },
        ];
        for invalid in invalid {
            assert!(
                matches!(round_trip(&invalid), Err(Fault::BatchSequence { .. })),
                "{invalid:?}"
            );
        }
        assert!(matches!(batch(4, 16_000).encode(), Err(Fault::BatchTooLarge { .. })));
        let later = SignedBatch { format: 3, ..signed(bytes) };
        assert!(matches!(later.batch(), Err(Fault::UnknownFormat { actual: 3, .. })));
    }
}
