//! The replicated state of one webhook.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use cairn_gossip::{Fault, NoticeInfo, Peer};
use cairn_merkle::decode;
use cairn_types::health::{Code, Finding, Severity};
use cairn_types::text::plural;
use serde::{Deserialize, Serialize};

use super::message::{Id, Message};
use super::watch::Cause;
use crate::timing::DROP_WARNING_MS;

const FORMAT: u8 = 1;
const DOCUMENT: &str = "outbox";
/// Number of remembered ids. The oldest are forgotten, and whatever is older than the rest counts as known.
const KNOWN_MAX: usize = 512;
/// Size of the encoded queue and announced causes, so that an outbox fits a notice. The oldest messages are dropped, findings first.
const QUEUE_BYTES_MAX: usize = 20 << 10;

/// The part of an outbox that release 0.6 skips: the messages about findings with their places in the queue, and
/// [`Outbox::announced`].
type Tail = (Vec<(usize, Message)>, BTreeMap<Cause, Severity>);

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Outbox {
    pub webhook: String,
    /// An outbox with a higher order replaces this one. It is 0 until the first write.
    pub(super) order: u64,
    /// The start of the controller that created the outbox. Earlier records are not announced.
    pub(super) created_ms: u64,
    /// The process that posts the messages.
    pub sender: Option<Peer>,
    /// Every message that is queued, delivered, dropped, or older than the webhook.
    pub(super) known: BTreeSet<Id>,
    pub queue: Vec<Message>,
    /// The cause of the last attempt's failure.
    pub(super) failure: Option<String>,
    /// That attempt's `Retry-After`, which also binds the next sender.
    pub(super) retry_after_s: u64,
    pub dropped_count: u64,
    /// The time and the cause.
    pub(super) last_drop: Option<(u64, String)>,
    /// The causes of findings whose beginning is queued or delivered, and whose end is not.
    #[serde(skip)]
    pub(super) announced: BTreeMap<Cause, Severity>,
    /// The time at which the leader found that no controller has the webhook. It follows the `Tail`.
    #[serde(skip)]
    pub(crate) missing_ms: Option<u64>,
}

impl Outbox {
    /// Encodes the outbox as a format byte followed by postcard. An empty `Tail` is omitted.
    pub fn encode(&self) -> Bytes {
        let (queue, is_finding) =
            (self.queue.iter().cloned(), |one: &Message| one.event.severity().is_some());
        let base = Outbox {
            queue: queue.clone().filter(|one| !is_finding(one)).collect(),
            ..self.clone()
        };
        let tail: Tail = (
            queue.enumerate().filter(|(_, one)| is_finding(one)).collect(),
            self.announced.clone(),
        );
        // Serialising into memory cannot fail.
        let bytes = match self.missing_ms {
            None if tail == Tail::default() => postcard::serialize_with_flavor(&base, vec![FORMAT]),
            None => postcard::serialize_with_flavor(&(base, tail), vec![FORMAT]),
            Some(_) => {
                postcard::serialize_with_flavor(&(base, tail, self.missing_ms), vec![FORMAT])
            }
        };
        bytes.unwrap_or_default().into()
    }

    /// Decodes an outbox, and skips the fields of later releases.
    pub fn decode(bytes: &[u8]) -> Result<Outbox, Fault> {
        match bytes.split_first() {
            Some((&FORMAT, body)) => {
                let (mut outbox, mut rest): (Outbox, _) = decode::take_from_bytes(body)
                    .map_err(|error| Fault::malformed(DOCUMENT, &error))?;
                let (messages, announced): Tail = crate::report::take_or_default(&mut rest);
                for (index, message) in messages {
                    outbox.queue.insert(index.min(outbox.queue.len()), message);
                }
                let missing_ms = crate::report::take_or_default(&mut rest);
                Ok(Outbox { announced, missing_ms, ..outbox })
            }
            Some((&other, _)) => Err(Fault::UnknownFormat {
                subject: DOCUMENT,
                actual: other.into(),
                supported: FORMAT.into(),
            }),
            None => Err(Fault::malformed(DOCUMENT, &"it is empty")),
        }
    }

    /// Returns the findings about the webhook.
    pub fn findings(&self, time_ms: u64) -> Vec<Finding> {
        let (name, waiting) = (&self.webhook, plural(self.queue.len(), "message"));
        let failure = self.failure.iter().filter(|_| !self.queue.is_empty());
        let drop = self.last_drop.iter().filter(|one| one.0.abs_diff(time_ms) < DROP_WARNING_MS);
        failure
            .map(|cause| format!("webhook {name} is failing, with {waiting} waiting: {cause}"))
            .chain(drop.map(|(_, cause)| {
                format!(
                    "webhook {name} dropped a message ({} in total): {cause}",
                    self.dropped_count
                )
            }))
            .map(|message| {
                let fix = "check the receiver, and the webhook's URL, `ca_file` and `proxy`";
                let webhook = Some(name.clone());
                Finding { webhook, ..Finding::new(Code::WebhookFailing, message, fix) }
            })
            .collect()
    }

    /// Returns the successor that records that the webhook is missing, unless this outbox does.
    pub(crate) fn marked_missing(&self, time_ms: u64) -> Option<Outbox> {
        let (order, missing_ms) = (self.order.saturating_add(1), Some(time_ms));
        self.missing_ms.is_none().then(|| Outbox { order, missing_ms, ..self.clone() })
    }

    fn knows(&self, id: &Id) -> bool {
        self.known.contains(id) || (self.known.len() >= KNOWN_MAX && Some(id) < self.known.first())
    }

    fn is_queued(&self, id: &Id) -> bool {
        self.queue.iter().any(|message| message.id == *id)
    }

    fn is_done(&self, id: &Id) -> bool {
        self.knows(id) && !self.is_queued(id)
    }

    pub(super) fn remember(&mut self, id: Id) {
        self.known.insert(id);
        if self.known.len() > KNOWN_MAX {
            self.known.pop_first();
        }
    }

    /// Queues a message, unless it is known.
    pub(super) fn push(&mut self, message: &Message, time_ms: u64) {
        if self.knows(&message.id) {
            return;
        }
        self.remember(message.id);
        self.queue.push(message.clone());
        let size =
            |one: &Outbox| postcard::to_vec(&(&one.queue, &one.announced)).map(|all| all.len());
        while !self.queue.is_empty() && size(self).is_ok_and(|bytes| bytes > QUEUE_BYTES_MAX) {
            let finding = self.queue.iter().position(|one| one.event.severity().is_some());
            self.queue.remove(finding.unwrap_or(0));
            self.record_drop("its queue is full".to_owned(), time_ms);
        }
    }

    pub(super) fn record_drop(&mut self, cause: String, time_ms: u64) {
        self.dropped_count = self.dropped_count.saturating_add(1);
        self.last_drop = Some((time_ms, cause));
    }

    /// Adds what `other` knows about messages. The order, the sender and its failure stay.
    pub(super) fn merge(&mut self, mut other: Outbox, time_ms: u64) {
        // An outbox that was created in ignorance of an earlier one mistook undelivered messages for history,
        // so it is believed only about those after its creation.
        let age = |outbox: &Outbox| (outbox.order == 0, outbox.created_ms);
        let is_same = age(self) == age(&other);
        if age(&other) < age(self) {
            std::mem::swap(&mut self.created_ms, &mut other.created_ms);
            std::mem::swap(&mut self.known, &mut other.known);
            std::mem::swap(&mut self.queue, &mut other.queue);
        }
        let is_believed = |id: &Id| is_same || id.time_ms >= other.created_ms;
        self.queue.retain(|message| !(is_believed(&message.id) && other.is_done(&message.id)));
        other.queue.iter().for_each(|message| self.push(message, time_ms));
        other.known.iter().filter(|id| is_believed(id)).for_each(|id| self.remember(*id));
        if other.dropped_count > self.dropped_count {
            (self.dropped_count, self.last_drop) = (other.dropped_count, other.last_drop);
        }
    }
}

impl From<&Outbox> for NoticeInfo {
    fn from(outbox: &Outbox) -> NoticeInfo {
        NoticeInfo { name: outbox.webhook.clone(), order: outbox.order, epoch: None }
    }
}
