//! A consumer's threads: one reads the stream and reconnects, one sends acknowledgements, and one
//! detects pauses of the process.

use std::io::{self, BufReader};
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Mutex, Weak};
use std::time::{Duration, Instant};

use super::address::Address;
use super::error::Problem;
use super::exit::{Backlog, Progress};
use super::http::{Client, Connection, Failure, escape};
use super::inbox::Inbox;
use super::pause::PAUSE_MIN;
use super::socket::Socket;
use super::sse::{self, Frame};
use super::worker::{self, Cancellation, Monitor};

/// An abandoned request may reach the agent after its retry, and replace the retry's session. Within
/// this time of such a retry, a replacement is not attributed to another consumer.
const REORDER_WINDOW: Duration = Duration::from_secs(2);
const HEARTBEAT: Duration = Duration::from_millis(250);
const REPLACED: &str = "consumer-replaced";

#[derive(Debug)]
pub(super) struct Session {
    pub(super) inbox: Monitor<Inbox>,
    pub(super) cancellation: Cancellation,
    address: Address,
    /// The header by which the agent distinguishes this consumer from its replacement.
    instance_header: String,
    has_max_age: bool,
    stream: Monitor<Weak<Socket>>,
    /// Held while an acknowledgement is in flight, so that it does not arrive in the next session.
    acknowledging: Mutex<()>,
}

/// The attempts since a stream was last open.
#[derive(Default)]
struct Attempts {
    failures: u32,
    is_unanswered: bool,
    /// Whether this is a reconnection, which must not evict another consumer of the same name.
    is_resume: bool,
}

impl Session {
    pub(super) fn new(address: Address, cursor: String, has_max_age: bool) -> Session {
        let instance_header = format!("cairn-instance: {}\r\n", next_instance(worker::now()));
        let (inbox, cancellation, stream, acknowledging) = Default::default();
        let session = Session {
            inbox,
            cancellation,
            address,
            instance_header,
            has_max_age,
            stream,
            acknowledging,
        };
        *session.inbox.lock() = Inbox::new(cursor);
        session
    }

    /// Ends the subscription and its threads.
    pub(super) fn end(&self, problem: Problem) {
        self.inbox.update(|inbox| inbox.ended = Some(problem));
        self.cancellation.cancel();
    }

    /// Closes a stale stream one heartbeat after the pause. The delay lets the reader find a buffered
    /// `replaced` message.
    pub(super) fn detect_pauses(&self) {
        let mut was_stale = false;
        while self.cancellation.sleep(HEARTBEAT) {
            let mut inbox = self.inbox.lock();
            inbox.beat(worker::now());
            if was_stale
                && inbox.must_reconnect()
                && let Some(socket) = self.stream.lock().upgrade()
            {
                socket.shutdown();
            }
            was_stale = inbox.must_reconnect();
        }
    }

    pub(super) fn receive(&self, path: &str) {
        let mut attempts = Attempts::default();
        loop {
            let Err(failure) = self.stream(path, &mut attempts);
            if !failure.is_retryable {
                return self.end(failure.problem);
            }
            self.inbox.lock().disconnect(failure.problem);
            drop(self.acknowledging.lock());
            if !self.cancellation.back_off(&mut attempts.failures) {
                return;
            }
        }
    }

    fn stream(
        &self,
        path: &str,
        attempts: &mut Attempts,
    ) -> Result<std::convert::Infallible, Failure> {
        let mut connection = Connection::open(&self.address, &self.cancellation)?;
        *self.stream.lock() = connection.socket();
        let cursor = self.inbox.lock().rewind(worker::now());
        let resume = if attempts.is_resume { "cairn-resume: true\r\n" } else { "" };
        let headers = format!(
            "accept: text/event-stream\r\nlast-event-id: {}\r\n{}{resume}",
            escape(&cursor),
            self.instance_header
        );
        let body = connection.request(("GET", path), &headers, "");
        let body = body.inspect_err(|failure| attempts.is_unanswered |= failure.is_ambiguous)?;
        let mut body = BufReader::new(body);
        let Frame::Open(opened) = sse::read(&mut body)? else {
            return Err(Failure::malformed("the stream did not begin with `open`"));
        };
        self.inbox.update(|inbox| inbox.open(opened));
        let retried = attempts.is_unanswered.then(Instant::now);
        *attempts = Attempts { is_resume: true, ..Attempts::default() };
        loop {
            match sse::read(&mut body)? {
                Frame::Event { cursor, event } => {
                    if !self.inbox.update(|inbox| inbox.push(cursor, event)) {
                        return Err(Failure::malformed("the agent exceeded its window"));
                    }
                }
                Frame::End { is_replaced: true } => {
                    self.inbox.lock().is_stale = true;
                    let detail = "another consumer took this name; give each instance its own";
                    return Err(Failure {
                        problem: Problem::new(REPLACED, detail),
                        is_retryable: retried.is_some_and(|at| at.elapsed() < REORDER_WINDOW),
                        is_ambiguous: false,
                    });
                }
                Frame::End { .. } => {
                    // The agent ends a stream at an event that exceeds the maximum age. Let the game drain
                    // the queue first, or the next stream would end at the same event.
                    if self.has_max_age {
                        drop(self.inbox.wait(PAUSE_MIN, |inbox| !inbox.has_message()));
                    }
                    return Err(io::Error::other("the stream ended").into());
                }
                Frame::Open(_) | Frame::Other => {}
            }
        }
    }

    /// Sends acknowledgements, retrying every failure except a replacement. Any other permanent error also
    /// ends the stream, which stops this loop.
    pub(super) fn acknowledge(&self, path: &str) {
        let mut client = Client::new(&self.address, &self.cancellation);
        let mut failures = 0;
        let has_work = |inbox: &Inbox| inbox.ended.is_some() || inbox.due_ack().is_some();
        while self.inbox.wait(Duration::MAX, has_work).ended.is_none() {
            let in_flight = self.acknowledging.lock();
            let Some(ack) = self.inbox.lock().due_ack().cloned() else { continue };
            let json = serde_json::json!({"cursor": ack.cursor}).to_string();
            let problem = client
                .post(path, &self.instance_header, &json)
                .err()
                .map(|failure| failure.problem);
            if let Some(replaced) = problem.as_ref().filter(|problem| problem.code == REPLACED) {
                return self.end(replaced.clone());
            }
            let is_stored = problem.is_none();
            self.inbox.update(|inbox| inbox.confirm(ack.sequence, problem));
            drop(in_flight);
            if is_stored {
                failures = 0;
            } else {
                self.cancellation.back_off(&mut failures);
            }
        }
    }
}

impl Backlog for Session {
    fn progress(&self) -> Option<Progress> {
        if self.cancellation.is_inherited() {
            return Some(Progress::default());
        }
        let inbox = self.inbox.try_lock()?;
        let settled = if inbox.ended.is_some() { inbox.acked } else { inbox.stored };
        Some(Progress { queued: inbox.acked, settled })
    }
}

/// Microseconds since 1970, strictly increasing within the process.
fn next_instance(now: Duration) -> u64 {
    static NEXT: AtomicU64 = AtomicU64::new(0);
    NEXT.fetch_max(now.as_micros() as u64, Ordering::Relaxed);
    NEXT.fetch_add(1, Ordering::Relaxed)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn instances_increase_when_the_clock_does_not() {
        let [a, b, c] = [7, 7, 1].map(|second| next_instance(Duration::from_secs(second)));
        assert!(7_000_000 <= a && a < b && b < c);
    }
}
