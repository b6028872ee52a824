//! A consumer's two threads: one reads the stream and reconnects, the other sends acknowledgements.

use std::io::{self, BufReader};
use std::sync::Mutex;
use std::time::{Duration, Instant};

use super::address::Address;
use super::error::Problem;
use super::http::{Client, Connection, Failure, escape};
use super::inbox::Inbox;
use super::sse::{self, Frame};
use super::worker::{Cancellation, Monitor};

/// An abandoned request may reach the agent after its retry, and replace the retry's session. Within
/// this time of such a retry, a replacement is not attributed to another consumer.
const REORDER_WINDOW: Duration = Duration::from_secs(2);

#[derive(Debug)]
pub(super) struct Session {
    pub(super) inbox: Monitor<Inbox>,
    pub(super) cancellation: Cancellation,
    address: Address,
    /// Held while an acknowledgement is in flight, so that it does not arrive in the next session.
    acknowledging: Mutex<()>,
}

/// The attempts since a stream was last open.
#[derive(Default)]
struct Attempts {
    failures: u32,
    is_unanswered: bool,
}

impl Session {
    pub(super) fn new(address: Address, cursor: String) -> Session {
        let (inbox, cancellation, acknowledging) = Default::default();
        let session = Session { inbox, cancellation, address, acknowledging };
        *session.inbox.lock() = Inbox::new(cursor);
        session
    }

    /// Ends the subscription and both threads.
    pub(super) fn end(&self, problem: Problem) {
        self.inbox.update(|inbox| inbox.ended = Some(problem));
        self.cancellation.cancel();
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
        let cursor = self.inbox.lock().rewind();
        let headers =
            format!("accept: text/event-stream\r\nlast-event-id: {}\r\n", escape(&cursor));
        let body = connection.request(("GET", path), &headers, "");
        let body = body.inspect_err(|failure| attempts.is_unanswered |= failure.is_ambiguous)?;
        let mut body = BufReader::new(body);
        let Frame::Open(opened) = sse::read(&mut body)? else {
            return Err(Failure::malformed("the stream did not begin with `open`"));
        };
        self.inbox.update(|inbox| inbox.open(opened));
        let retried = std::mem::take(attempts).is_unanswered.then(Instant::now);
        loop {
            match sse::read(&mut body)? {
                Frame::Event { cursor, event } => {
                    if !self.inbox.update(|inbox| inbox.push(cursor, event)) {
                        return Err(Failure::malformed("the agent exceeded its window"));
                    }
                }
                Frame::End { is_replaced: true } => {
                    let detail = "another consumer took this name; give each instance its own";
                    return Err(Failure {
                        problem: Problem::new("consumer-replaced", detail),
                        is_retryable: retried.is_some_and(|at| at.elapsed() < REORDER_WINDOW),
                        is_ambiguous: false,
                    });
                }
                Frame::End { .. } => return Err(io::Error::other("the stream ended").into()),
                Frame::Open(_) | Frame::Other => {}
            }
        }
    }

    /// Retries every failure. If a refusal is permanent, the stream ends too.
    pub(super) fn acknowledge(&self, path: &str) {
        let mut client = Client::new(&self.address, &self.cancellation);
        let mut failures = 0;
        let has_work = |inbox: &Inbox| inbox.ended.is_some() || inbox.due().is_some();
        while self.inbox.wait(Duration::MAX, has_work).ended.is_none() {
            let in_flight = self.acknowledging.lock();
            let Some(ack) = self.inbox.lock().due().cloned() else { continue };
            let json = serde_json::json!({"cursor": ack.cursor}).to_string();
            let problem = client.post(path, "", &json).err().map(|failure| failure.problem);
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
