//! A consumer's queue and positions, without I/O. In sequence numbers, `stored ≤ acked ≤ taken`.
//!
//! A session resumes at `taken`, so the game never sees an event twice. The agent merges every
//! acknowledgement with the cursor at which the session started. Acknowledgements are therefore held back
//! until they reach that point: otherwise a crash would lose the events in between.

use std::collections::VecDeque;
use std::time::Duration;

use super::Health;
use super::error::{Error, Problem};
use super::message::{Delivery, Kind, Message};
use super::pause::PauseDetector;
use super::sse::Opened;

/// The agent pauses a session at this many unacknowledged events.
const WINDOW: usize = 256;
/// Beyond this many queued messages the session restarts. Beyond this many unacknowledged ones the
/// oldest cursor is dropped, and only a later acknowledgement covers its message.
const MESSAGES_MAX: usize = 4 * WINDOW;

#[derive(Clone, Debug)]
pub(super) struct Position {
    pub(super) sequence: u64,
    pub(super) cursor: String,
    is_event: bool,
}

#[derive(Debug, Default)]
pub(super) struct Inbox {
    queue: VecDeque<(String, Kind)>,
    unacked: VecDeque<Position>,
    /// The highest acknowledgement.
    ack: Option<Position>,
    /// The cursor of the last message taken; initially the game's own, or empty.
    resume_cursor: String,
    taken: u64,
    /// The last event or gap taken.
    last_significant: u64,
    pub(super) acked: u64,
    pub(super) stored: u64,
    /// The lowest acknowledgement that the session may send; `None` without a session.
    ack_floor: Option<u64>,
    /// The game has yet to take a `new_consumer`, which the agent reports only once.
    is_new: bool,
    pauses: PauseDetector,
    /// Another consumer may have taken over and handled the queued messages, so they are withheld.
    pub(super) is_stale: bool,
    problem: Option<Problem>,
    pub(super) ended: Option<Problem>,
}

impl Inbox {
    pub(super) fn new(resume_cursor: String) -> Inbox {
        let problem = Some(Problem::new("unreachable", "not connected yet"));
        Inbox { resume_cursor, problem, ..Inbox::default() }
    }

    /// Returns the cursor for a new session, which delivers the queued messages again.
    pub(super) fn rewind(&mut self, now: Duration) -> String {
        self.beat(now);
        self.is_stale = false;
        self.queue.clear();
        self.resume_cursor.clone()
    }

    pub(super) fn open(&mut self, Opened { cursor, gap, new_consumer }: Opened) {
        self.ack_floor = Some(if gap.is_some() { self.taken + 1 } else { self.last_significant });
        self.is_new |= new_consumer;
        self.problem = None;
        // Both cursors are past the gap, so the game must see the gap before it stores either.
        self.queue.extend(gap.map(|gap| (cursor.clone(), Kind::Gap { missed: gap.events })));
        self.queue.push_back((cursor, Kind::Subscribed { new_consumer: self.is_new }));
    }

    /// Returns whether there is capacity for another event.
    pub(super) fn push(&mut self, cursor: String, event: Delivery) -> bool {
        self.queue.push_back((cursor, Kind::Event(event)));
        self.queue.len() < MESSAGES_MAX
    }

    pub(super) fn disconnect(&mut self, problem: Problem) {
        (self.ack_floor, self.problem) = (None, Some(problem));
    }

    /// Records that the process is running. After a pause, the session is stale.
    pub(super) fn beat(&mut self, now: Duration) {
        self.is_stale |= self.pauses.beat(now);
        if !self.is_stale && self.ack_floor.is_some() && self.queue.is_empty() {
            self.pauses.progress();
        }
    }

    /// Whether the session is stale and open. Retrying before `open` could evict a newer consumer of this
    /// name.
    pub(super) fn must_reconnect(&self) -> bool {
        self.is_stale && self.ack_floor.is_some()
    }

    pub(super) fn has_message(&self) -> bool {
        self.ended.is_none() && !self.is_stale && !self.queue.is_empty()
    }

    pub(super) fn is_readable(&self) -> bool {
        self.ended.is_some() || self.has_message()
    }

    pub(super) fn take(&mut self, now: Duration) -> Result<Option<Message>, Error> {
        // Queued events are withheld, because a successor under the same name receives them.
        if let Some(problem) = &self.ended {
            return Err(Error::Ended(problem.clone()));
        }
        self.beat(now);
        if self.is_stale {
            return Ok(None);
        }
        let Some((cursor, kind)) = self.queue.pop_front() else { return Ok(None) };
        self.taken += 1;
        self.resume_cursor.clone_from(&cursor);
        match kind {
            Kind::Subscribed { .. } => self.is_new = false,
            Kind::Event(_) | Kind::Gap { .. } => self.last_significant = self.taken,
        }
        if self.unacked.len() == MESSAGES_MAX {
            self.unacked.pop_front();
        }
        let (sequence, is_event) = (self.taken, matches!(kind, Kind::Event(_)));
        if is_event {
            self.pauses.progress();
        }
        self.unacked.push_back(Position { sequence, cursor: cursor.clone(), is_event });
        Ok(Some(Message { sequence, cursor, kind }))
    }

    pub(super) fn ack(&mut self, sequence: u64) -> Result<(), Error> {
        if sequence > self.taken {
            return Err(Error::Invalid(format!(
                "cannot acknowledge message {sequence}: this consumer has returned {}",
                self.taken
            )));
        }
        self.acked = self.acked.max(sequence);
        while let Some(position) = self.unacked.pop_front_if(|next| next.sequence <= sequence) {
            self.ack = Some(position);
        }
        Ok(())
    }

    pub(super) fn due_ack(&self) -> Option<&Position> {
        let floor = self.ack_floor?.max(self.stored + 1);
        self.ack.as_ref().filter(|ack| ack.sequence >= floor)
    }

    /// Records the result of sending an acknowledgement.
    pub(super) fn confirm(&mut self, sequence: u64, problem: Option<Problem>) {
        if problem.is_none() {
            self.stored = sequence;
        }
        if self.ack_floor.is_some() {
            self.problem = problem;
        }
    }

    pub(super) fn health(&self) -> Health {
        let pending = self.unacked.iter().filter(|position| position.is_event).count();
        let is_held = self.stored < self.acked && self.due_ack().is_none();
        let stalled = (is_held || pending >= WINDOW).then(|| {
            Problem::new("unacknowledged", "waiting for the game to acknowledge its messages")
        });
        let problem = self.ended.as_ref().or(self.problem.as_ref()).cloned().or(stalled);
        Health { pending, problem }
    }
}

#[cfg(test)]
mod tests {
    use super::super::sse::Gap;
    use super::*;

    fn reconnect(inbox: &mut Inbox, gap: Option<Gap>, new_consumer: bool) -> String {
        inbox.disconnect(Problem::new("unreachable", ""));
        let cursor = inbox.rewind(Duration::ZERO);
        inbox.open(Opened { cursor: "start".to_owned(), gap, new_consumer });
        cursor
    }

    #[test]
    fn ack_below_session_start_is_held_back() {
        let mut inbox = Inbox::new("own".to_owned());
        assert_eq!(reconnect(&mut inbox, None, false), "own");
        for cursor in ["a", "b", "c"] {
            inbox.push(cursor.to_owned(), Delivery::default());
        }
        let [_, a, b] = [(); 3].map(|()| inbox.take(Duration::ZERO).unwrap().unwrap().sequence);
        inbox.ack(a).unwrap();
        assert_eq!(inbox.due_ack().unwrap().cursor, "a");
        assert_eq!(reconnect(&mut inbox, None, false), "b");
        assert!(inbox.due_ack().is_none());
        assert_eq!(inbox.health().problem.unwrap().code, "unacknowledged");
        inbox.ack(b).unwrap();
        inbox.ack(a).unwrap();
        assert_eq!(inbox.due_ack().unwrap().cursor, "b");
        assert!(inbox.ack(b + 1).is_err());

        reconnect(&mut inbox, Some(Gap { events: Some(7) }), false);
        assert!(inbox.due_ack().is_none());
        let gap = inbox.take(Duration::ZERO).unwrap().unwrap();
        assert_eq!(gap.kind, Kind::Gap { missed: Some(7) });
        inbox.ack(gap.sequence).unwrap();
        assert_eq!(inbox.due_ack().unwrap().cursor, "start");
    }

    fn deliver(inbox: &mut Inbox, cursors: &[&str]) {
        inbox.open(Opened { cursor: inbox.resume_cursor.clone(), gap: None, new_consumer: false });
        for cursor in cursors {
            inbox.push((*cursor).to_owned(), Delivery::default());
        }
    }

    fn take(inbox: &mut Inbox, second: u64) -> Option<String> {
        inbox.take(Duration::from_secs(second)).unwrap().map(|message| message.cursor)
    }

    #[test]
    fn process_pause_withholds_messages_until_reconnect() {
        let mut inbox = Inbox::new("own".to_owned());
        deliver(&mut inbox, &["a", "b"]);
        assert_eq!([0, 1].map(|at| take(&mut inbox, at).unwrap()), ["own", "a"]);
        assert_eq!(take(&mut inbox, 4), None);
        inbox.push("c".to_owned(), Delivery::default());
        assert!(inbox.must_reconnect() && !inbox.is_readable());

        // The next pause falls between a request and its response.
        inbox.disconnect(Problem::new("unreachable", ""));
        inbox.rewind(Duration::from_secs(4));
        inbox.beat(Duration::from_secs(7));
        assert!(!inbox.must_reconnect());
        deliver(&mut inbox, &["b", "c"]);
        assert_eq!(take(&mut inbox, 7), None);

        assert_eq!(inbox.rewind(Duration::from_secs(7)), "a");
        deliver(&mut inbox, &["b", "c"]);
        assert_eq!([7; 3].map(|at| take(&mut inbox, at).unwrap()), ["a", "b", "c"]);
    }

    #[test]
    fn a_game_that_is_paused_before_every_poll_makes_progress() {
        let mut inbox = Inbox::new("own".to_owned());
        deliver(&mut inbox, &["a"]);
        assert!((0..30).step_by(3).any(|second| {
            let taken = take(&mut inbox, second);
            if inbox.must_reconnect() {
                inbox.rewind(Duration::from_secs(second));
                deliver(&mut inbox, &["a"]);
            }
            taken.as_deref() == Some("a")
        }));
    }

    #[test]
    fn new_consumer_survives_a_reconnection_until_the_game_has_seen_it() {
        let mut inbox = Inbox::new(String::new());
        reconnect(&mut inbox, None, true);
        for new_consumer in [true, false] {
            reconnect(&mut inbox, None, false);
            assert_eq!(
                inbox.take(Duration::ZERO).unwrap().unwrap().kind,
                Kind::Subscribed { new_consumer }
            );
            assert!(!inbox.is_readable());
        }
    }
}
