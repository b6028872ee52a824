//! `cairn lsp`: the language server, which implements the Language Server Protocol 3.17.
//!
//! One thread reads messages and another runs tests, which may be slow; a single loop over a closed
//! `Event` enum does everything else, in order. Responses come from pure queries to
//! [`cairn_ruleset::lang::ide`] over a document's whole rule set, including unsaved documents.
//! Diagnostics are debounced, but follow the first change within `WAIT_MAX` even during continuous
//! typing. A request always sees the current text.
//!
//! | module | purpose |
//! |---|---|
//! | `frame`, `budget` | bounded messages on a byte stream; backpressure |
//! | `server` | session state and event handling |
//! | `server::requests` | request handlers |
//! | `documents`, `rulesets` | open texts; the rule sets that they belong to |
//! | `root`, `set`, `search` | a rule set's location and files; rule set discovery |
//! | `server::navigate`, `server::rename` | references and renames across all rule sets that share a name |
//! | `client`, `convert`, `uri` | editor capabilities and protocol types |
//! | `pages` | diagnostic code explanations, written to files |
//! | `server::runs`, `failures` | tests started from a code lens, and their failures |
//! | `job`, `worker` | one test run, and the thread that executes it |
//!
//! This crate is internal to Cairn: its API can change in any release.
#![allow(
    clippy::disallowed_methods,
    clippy::disallowed_types,
    reason = "an I/O crate: it uses the real clock and the system's random source"
)]
#![allow(
    clippy::mutable_key_type,
    reason = "a `Uri` keeps a parsed form in a cell; it is ordered by its text alone"
)]

mod budget;
mod client;
mod convert;
mod documents;
mod failures;
mod frame;
mod inputs;
mod job;
mod pages;
mod root;
mod rulesets;
mod search;
mod server;
mod set;
mod uri;
mod worker;

use std::collections::VecDeque;
use std::io::{self, BufRead, Write};
use std::sync::mpsc::{Receiver, RecvTimeoutError, SyncSender, TryRecvError, sync_channel};
use std::time::{Duration, Instant};

use budget::{Budget, Permit};
use frame::Frame;
use lsp_server::Message;
use server::{Effects, Server};
use worker::{Worker, WorkerEvent};

/// Maximum number of queued messages. A full queue blocks the reader thread.
const QUEUE_COUNT_MAX: usize = 1_024;
/// Maximum total size of queued messages: twice the largest message. Further input stays unread.
const QUEUE_BYTES_MAX: u64 = 2 * frame::MESSAGE_BYTES_MAX;
/// Idle time after a change before diagnostics are computed.
const DEBOUNCE: Duration = Duration::from_millis(100);
/// Maximum delay of diagnostics during continuous changes.
const WAIT_MAX: Duration = Duration::from_millis(500);

/// An input to the main loop.
enum Event {
    /// A message from the editor. It counts against the queue's byte budget until it is handled.
    Frame(Frame, Permit),
    /// The editor closed the stream between messages.
    End,
    /// The stream failed, ended mid-message or violated the framing.
    ReadError(io::Error),
    /// Progress or a result from the test worker.
    Worker(WorkerEvent),
    DiagnosticsDue,
}

/// Serves an editor until it sends `exit` or disconnects. Returns whether it sent `shutdown` first, as the
/// protocol requires.
///
/// # Errors
/// Writing to the editor failed, or its input violated the framing.
pub fn run(input: impl BufRead + Send + 'static, output: &mut impl Write) -> io::Result<bool> {
    let (send, receive) = sync_channel(QUEUE_COUNT_MAX);
    // The reader thread is detached. It exits when its input or the queue closes.
    let budget = Budget::new(QUEUE_BYTES_MAX);
    let reader = std::thread::Builder::new().name("lsp-read".into());
    let mut worker = Worker::spawn(send.clone())?;
    reader.spawn(move || read(input, &budget, &send))?;
    let mut queue = Queue { receive, pending: VecDeque::new() };
    let mut server = Server::default();
    let mut debouncer = Debouncer::default();
    loop {
        let fx = match queue.next(debouncer.deadline(), output)? {
            Event::Frame(Frame::Message(message), _permit) => server.handle(message),
            Event::Frame(Frame::Malformed(code, reason), _) => {
                frame::write_malformed(output, code, &reason)?;
                Effects::default()
            }
            // Disconnecting after `shutdown` is a clean exit, even without `exit`.
            Event::End => return Ok(server.is_shut_down()),
            Event::ReadError(error) => return Err(error),
            Event::Worker(event) => server.on_worker_event(event),
            Event::DiagnosticsDue => {
                debouncer = Debouncer::default();
                server.publish()
            }
        };
        for message in &fx.send {
            frame::write(output, message)?;
        }
        if fx.stop {
            worker.stop();
        }
        if let Some(job) = fx.start {
            worker.start(job);
        }
        if fx.changed {
            debouncer.changed(Instant::now());
        }
        if fx.exit {
            return Ok(server.is_shut_down());
        }
    }
}

fn read(mut input: impl BufRead, budget: &Budget, send: &SyncSender<Event>) {
    loop {
        let event = match read_event(&mut input, budget) {
            Ok(event) => event,
            Err(error) => Event::ReadError(error),
        };
        let last = matches!(event, Event::ReadError(_) | Event::End);
        if send.send(event).is_err() || last {
            return;
        }
    }
}

fn read_event(input: &mut impl BufRead, budget: &Budget) -> io::Result<Event> {
    let Some(length) = frame::read_length(input)? else { return Ok(Event::End) };
    // Reserve before reading, so that a blocked message is buffered by the editor and not by the server.
    let permit = budget.acquire(length);
    Ok(Event::Frame(frame::read_body(input, length)?, permit))
}

/// Tracks the first and last unpublished change, to debounce diagnostics.
#[derive(Default)]
struct Debouncer {
    first: Option<Instant>,
    last: Option<Instant>,
}

impl Debouncer {
    fn changed(&mut self, now: Instant) {
        self.first.get_or_insert(now);
        self.last = Some(now);
    }

    fn deadline(&self) -> Option<Instant> {
        Some((self.last? + DEBOUNCE).min(self.first? + WAIT_MAX))
    }
}

/// Events that have been received but not handled.
struct Queue {
    receive: Receiver<Event>,
    pending: VecDeque<Event>,
}

impl Queue {
    /// Returns the next event. Drains the channel first, so that a request that was canceled while queued
    /// gets a cancellation response without being processed.
    fn next(&mut self, due: Option<Instant>, output: &mut impl Write) -> io::Result<Event> {
        loop {
            while self.pending.len() < QUEUE_COUNT_MAX {
                match self.receive.try_recv() {
                    Ok(event) => self.enqueue(event, output)?,
                    Err(TryRecvError::Empty | TryRecvError::Disconnected) => break,
                }
            }
            if due.is_some_and(|due| due <= Instant::now()) {
                return Ok(Event::DiagnosticsDue);
            }
            if let Some(event) = self.pending.pop_front() {
                return Ok(event);
            }
            let received = match due {
                Some(due) => {
                    self.receive.recv_timeout(due.saturating_duration_since(Instant::now()))
                }
                None => self.receive.recv().map_err(|_| RecvTimeoutError::Disconnected),
            };
            match received {
                Ok(event) => self.enqueue(event, output)?,
                Err(RecvTimeoutError::Timeout) => return Ok(Event::DiagnosticsDue),
                Err(RecvTimeoutError::Disconnected) => return Ok(Event::End),
            }
        }
    }

    fn enqueue(&mut self, event: Event, output: &mut impl Write) -> io::Result<()> {
        let cancelled = match &event {
            Event::Frame(Frame::Message(Message::Notification(message)), _) => {
                server::cancelled_request(message)
            }
            _ => None,
        };
        let Some(id) = cancelled else {
            self.pending.push_back(event);
            return Ok(());
        };
        let is_target = |event: &Event| matches!(event, Event::Frame(Frame::Message(Message::Request(request)), _) if request.id == id);
        let Some(index) = self.pending.iter().position(is_target) else {
            // The request is already answered, or is a running test. Jump the queue to stop the test
            // promptly.
            self.pending.push_front(event);
            return Ok(());
        };
        self.pending.remove(index);
        let response =
            server::error_response(id, lsp_server::ErrorCode::RequestCanceled, "cancelled");
        frame::write(output, &response)
    }
}

#[cfg(test)]
mod tests;
