//! One controller's decisions about one webhook.

use std::time::Duration;

use cairn_gossip::{Peer, Time};
use cairn_types::health::{Finding, Severity};

use super::message::{Event, Id, Message, truncate};
use super::outbox::Outbox;
use super::retry::{Outcome, Response, Retry};
use super::watch::Watch;
use crate::timing::{CATCH_UP_MS, CLAIM_DELAY, SENDER_TIMEOUT, STARTUP_TIMEOUT, WRITE_DELAY};

const CAUSE_BYTES_MAX: usize = 256;

/// A controller's current knowledge of its fleet.
#[derive(Clone, Copy, Debug)]
pub struct View {
    /// Whether it has the records of its peers and of the coordinator.
    pub is_synchronized: bool,
    /// Whether [`Outbox::sender`] is a live member, or a locked-out controller to which this one defers.
    pub is_sender_alive: bool,
    /// Whether its replica has an outbox. Revoking `controller.key` removes it.
    pub has_outbox: bool,
}

#[derive(Debug, Default)]
pub struct Actions {
    /// Sign this with `controller.key`, and pass it to the core as a notice.
    pub write: Option<Outbox>,
    /// Post this, and pass the result to [`Notifier::on_response`].
    pub post: Option<Message>,
}

#[derive(Debug)]
pub struct Notifier {
    own: Peer,
    started_ms: u64,
    ready_at: Time,
    /// The latest outbox that was received or written.
    stored: Outbox,
    /// `stored`, with what only this process knows.
    outbox: Outbox,
    in_flight: Option<Id>,
    retry: Retry,
    unwritten: Since,
    orphaned: Since,
    waiting: Since,
    watch: Watch,
}

/// The start of a condition.
#[derive(Debug, Default)]
struct Since(Option<Time>);

impl Since {
    fn has_lasted(&mut self, holds: bool, duration: Duration, now: Time) -> bool {
        self.0 = holds.then(|| self.0.unwrap_or(now));
        self.0.is_some_and(|since| now.since(since) >= duration)
    }
}

impl Notifier {
    pub fn new(webhook: String, own: Peer, started_ms: u64, now: Time) -> Notifier {
        Notifier {
            own,
            started_ms,
            ready_at: now.plus(STARTUP_TIMEOUT),
            stored: Outbox::default(),
            outbox: Outbox { webhook, created_ms: started_ms, ..Outbox::default() },
            in_flight: None,
            retry: Retry::default(),
            unwritten: Since::default(),
            orphaned: Since::default(),
            waiting: Since::default(),
            watch: Watch::default(),
        }
    }

    pub fn outbox(&self) -> &Outbox {
        &self.outbox
    }

    /// Queues the new messages among those that follow from the node's records.
    pub fn observe(&mut self, messages: &[Message], time_ms: u64) {
        for message in messages {
            // A stall is happening now, however old its directive is.
            let age_ms = match message.event {
                Event::Stall => 0,
                _ => self.started_ms.saturating_sub(message.id.time_ms),
            };
            if self.outbox.order == 0 && age_ms > 0 {
                self.outbox.remember(message.id);
            } else if age_ms <= CATCH_UP_MS {
                self.outbox.push(message, time_ms);
            }
        }
    }

    /// Queues the beginnings and ends of the findings that are at least as severe as `least`. Only the sender
    /// does, because each controller has a list of its own.
    pub fn observe_findings(&mut self, all: &[Finding], least: Severity, now: Time, time_ms: u64) {
        match self.is_sender() {
            true => self.watch.observe(&mut self.outbox, (all, least), now, time_ms),
            false => self.watch = Watch::default(),
        }
    }

    /// Merges the outbox that the replica has stored. [`Notifier::observe`] must follow.
    pub fn on_stored(&mut self, mut other: Outbox, time_ms: u64) {
        if other.order >= self.stored.order && other != self.stored {
            let head = |outbox: &Outbox| (outbox.sender, outbox.queue.first().map(|one| one.id));
            if head(&other) != head(&self.stored) {
                (self.orphaned, self.waiting) = Default::default();
            }
            self.stored = other.clone();
            std::mem::swap(&mut self.outbox, &mut other);
        }
        self.outbox.merge(other, time_ms);
    }

    /// Records the result of the last post, and returns the cause if it was not accepted.
    pub fn on_response(&mut self, response: &Response, now: Time, time_ms: u64) -> Option<String> {
        let id = self.in_flight.take()?;
        let outcome = self.retry.on_response(id, response, now);
        let cause = match response {
            Response::Status { code, .. } => format!("the receiver answered with status {code}"),
            Response::Error(cause) => truncate(cause, CAUSE_BYTES_MAX),
        };
        self.outbox.retry_after_s = response.retry_after().as_secs();
        self.outbox.failure = (outcome == Outcome::Failed).then(|| cause.clone());
        self.outbox.queue.retain(|message| message.id != id || outcome == Outcome::Failed);
        if outcome == Outcome::Rejected {
            self.outbox.record_drop(cause.clone(), time_ms);
        }
        (outcome != Outcome::Delivered).then_some(cause)
    }

    /// Decides what is due. Call it after each input and about once a second, while the node can sign.
    pub fn poll(&mut self, view: View, now: Time) -> Actions {
        if view.is_synchronized {
            self.ready_at = self.ready_at.min(now);
        }
        let (is_ready, mut actions) = (now >= self.ready_at, Actions::default());
        if !is_ready && self.outbox.order == 0 {
            return actions;
        }
        if is_ready {
            self.outbox.missing_ms = None;
            self.claim(view, now);
        }
        let (is_sender, is_changed) = (self.is_sender(), self.outbox != self.stored);
        let is_overdue =
            self.unwritten.has_lasted(is_changed || !view.has_outbox, WRITE_DELAY, now);
        if is_overdue || (is_changed && (is_sender || !view.is_sender_alive)) {
            self.outbox.order = self.outbox.order.saturating_add(1);
            (self.stored, self.unwritten) = (self.outbox.clone(), Since::default());
            actions.write = Some(self.outbox.clone());
        }
        if is_sender && self.in_flight.is_none() {
            actions.post = self.retry.next(&self.outbox.queue, now).cloned();
            self.in_flight = actions.post.as_ref().map(|message| message.id);
        }
        actions
    }

    fn is_sender(&self) -> bool {
        self.outbox.sender == Some(self.own)
    }

    fn claim(&mut self, view: View, now: Time) {
        let (is_other, retry_after) =
            (!self.is_sender(), Duration::from_secs(self.outbox.retry_after_s));
        let is_orphaned =
            self.orphaned.has_lasted(is_other && !view.is_sender_alive, CLAIM_DELAY, now);
        let timeout = SENDER_TIMEOUT.saturating_add(retry_after);
        let is_stuck =
            self.waiting.has_lasted(is_other && !self.outbox.queue.is_empty(), timeout, now);
        if self.outbox.sender.is_none() || is_orphaned || is_stuck {
            self.outbox.sender = Some(self.own);
            self.retry = Retry::starting(now.plus(CLAIM_DELAY.max(retry_after)));
        }
    }
}
