//! The publisher: a bounded queue, and a thread that sends one batch at a time to keep the order.

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::{Duration, Instant};

use super::address::Address;
use super::batch::{Batch, Queued};
use super::error::{Error, Problem};
use super::event::{Event, Outcome, Receipt};
use super::exit::{self, Backlog, Progress};
use super::http::Client;
use super::worker::{self, Cancellation, Monitor};
use super::{CLOSE_TIMEOUT, Health};

/// Maximum number of events without a receipt. Further events are rejected.
const PENDING_MAX: usize = 4_096;
/// Maximum number of queued receipts. The oldest is dropped, so a game need not poll.
const RECEIPTS_MAX: usize = 2 * PENDING_MAX;

/// Publishes events in order, with batching, idempotency keys and retries. Threads may share it.
///
/// Dropping it flushes for up to [`CLOSE_TIMEOUT`]; [`Publisher::close`] also reports the result.
#[derive(Debug)]
pub struct Publisher {
    shared: Arc<Shared>,
    drop_timeout: Duration,
}

impl Publisher {
    /// The default retry timeout for an event.
    pub const TIMEOUT: Duration = Duration::from_secs(60);

    /// Opens a publisher whose events count as stored once they are on the
    /// [agent's](super#finding-the-agent) disk.
    ///
    /// # Errors
    /// `Invalid` for a malformed address; `Thread`.
    pub fn open(agent: &str) -> Result<Publisher, Error> {
        Publisher::open_with(agent, 0, Publisher::TIMEOUT)
    }

    /// Opens a publisher that also waits for `replicas` other nodes, and retries for `timeout`.
    ///
    /// # Errors
    /// As [`Publisher::open`]; `Invalid` for a timeout of zero.
    pub fn open_with(agent: &str, replicas: u8, timeout: Duration) -> Result<Publisher, Error> {
        if timeout.is_zero() {
            return Err(Error::Invalid("the timeout must be positive".to_owned()));
        }
        let address = Address::select(agent)?;
        let shared = Arc::new(Shared { replicas, timeout, ..Shared::default() });
        let sender = Arc::clone(&shared);
        worker::spawn("cairn-publish", move || sender.run(&address))?;
        exit::watch(&shared);
        Ok(Publisher { shared, drop_timeout: CLOSE_TIMEOUT })
    }

    /// Queues an event without blocking. Returns the ticket of its [`Receipt`], counting from 1.
    ///
    /// # Errors
    /// `Invalid`, or `Full` while 4,096 events have no receipt. The event is not queued.
    pub fn publish(&self, event: Event<'_>) -> Result<u64, Error> {
        self.check_process()?;
        let queued = Queued {
            json: event.encode()?,
            channel: event.channel.map(str::to_owned),
            after: event.after.map(str::to_owned),
            queued_at: Instant::now(),
        };
        self.shared.outbox.update(|outbox| {
            if outbox.pending() >= PENDING_MAX {
                return Err(Error::Full { limit: PENDING_MAX });
            }
            outbox.queue.push_back(queued);
            outbox.issued += 1;
            Ok(outbox.issued)
        })
    }

    /// Takes the next receipt, in ticket order, without blocking. The latest 8,192 are kept.
    pub fn poll(&self) -> Option<Receipt> {
        self.wait(Duration::ZERO)
    }

    /// Like [`Publisher::poll`], but waits up to `timeout` for a receipt.
    pub fn wait(&self, timeout: Duration) -> Option<Receipt> {
        self.check_process().ok()?;
        let mut outbox = self.shared.outbox.wait(timeout, |outbox| !outbox.receipts.is_empty());
        let receipt = outbox.receipts.pop_front()?;
        outbox.unreported.take_if(|(ticket, _)| *ticket == receipt.ticket);
        Some(receipt)
    }

    /// Waits until every event published so far has a receipt.
    ///
    /// # Errors
    /// `Timeout`; or `Unconfirmed`, once, if an event failed whose receipt the game has not taken.
    pub fn flush(&self, timeout: Duration) -> Result<(), Error> {
        self.check_process()?;
        let target = self.shared.outbox.lock().issued;
        let mut outbox =
            self.shared.outbox.wait(super::exit::limit(timeout), |outbox| outbox.settled >= target);
        if outbox.settled < target {
            return Err(Error::Timeout(outbox.problem.clone()));
        }
        let failed = outbox.unreported.take();
        failed.map_or(Ok(()), |(ticket, problem)| Err(Error::Unconfirmed { ticket, problem }))
    }

    /// The number of events without a receipt, and the problem of the last attempt.
    #[must_use]
    pub fn health(&self) -> Health {
        if let Err(error) = self.check_process() {
            return Health::forked(&error);
        }
        let outbox = self.shared.outbox.lock();
        Health { pending: outbox.pending(), problem: outbox.problem.clone() }
    }

    /// Fails in the child of a fork, where [`Publisher::wait`] can only return `None`.
    #[doc(hidden)]
    pub fn check_process(&self) -> Result<(), Error> {
        self.shared.cancellation.check_process()
    }

    /// Flushes and stops. Events that are still pending may or may not be stored.
    ///
    /// # Errors
    /// As [`Publisher::flush`].
    pub fn close(mut self, timeout: Duration) -> Result<(), Error> {
        self.drop_timeout = Duration::ZERO;
        self.flush(timeout)
    }
}

impl Drop for Publisher {
    fn drop(&mut self) {
        if self.check_process().is_ok() {
            let _ = self.flush(self.drop_timeout);
            self.shared.outbox.update(|outbox| outbox.is_closed = true);
            self.shared.cancellation.cancel();
        }
    }
}

#[derive(Debug, Default)]
struct Outbox {
    queue: VecDeque<Queued>,
    receipts: VecDeque<Receipt>,
    /// The last ticket.
    issued: u64,
    /// The last ticket that has a receipt.
    settled: u64,
    /// The latest failure, until a poll or a flush has returned it.
    unreported: Option<(u64, Problem)>,
    problem: Option<Problem>,
    is_closed: bool,
}

impl Outbox {
    fn pending(&self) -> usize {
        (self.issued - self.settled) as usize
    }

    fn settle(&mut self, outcomes: Vec<Outcome>) {
        for outcome in outcomes {
            self.settled += 1;
            if let Outcome::Failed(problem) | Outcome::Unknown(problem) = &outcome {
                self.unreported = Some((self.settled, problem.clone()));
            }
            if self.receipts.len() == RECEIPTS_MAX {
                self.receipts.pop_front();
            }
            self.receipts.push_back(Receipt { ticket: self.settled, outcome });
        }
    }
}

#[derive(Debug, Default)]
struct Shared {
    outbox: Monitor<Outbox>,
    cancellation: Cancellation,
    replicas: u8,
    timeout: Duration,
}

impl Backlog for Shared {
    fn progress(&self) -> Option<Progress> {
        if self.cancellation.is_inherited() {
            return Some(Progress::default());
        }
        let outbox = self.outbox.try_lock()?;
        let settled = if outbox.is_closed { outbox.issued } else { outbox.settled };
        Some(Progress { queued: outbox.issued, settled })
    }
}

impl Shared {
    fn run(&self, address: &Address) {
        let mut client = Client::new(address, &self.cancellation);
        while let Some(batch) = self.next_batch() {
            let outcomes = self.deliver(&mut client, &batch);
            self.outbox.update(|outbox| outbox.settle(outcomes));
        }
    }

    fn next_batch(&self) -> Option<Batch> {
        let has_work = |outbox: &Outbox| outbox.is_closed || !outbox.queue.is_empty();
        let mut outbox = self.outbox.wait(Duration::MAX, has_work);
        if outbox.is_closed { None } else { Batch::take(&mut outbox.queue) }
    }

    fn deliver(&self, client: &mut Client<'_>, batch: &Batch) -> Vec<Outcome> {
        // Unique in the fleet: this thread has its own 128-bit seed from the system.
        let key = format!("{:016x}{:016x}", worker::random(), worker::random());
        let mut problem = Problem::new("expired", "the event timed out behind earlier ones");
        let (mut failures, mut is_ambiguous) = (0, false);
        while batch.age() < self.timeout {
            let result = batch.send(client, &key, self.replicas, self.timeout);
            self.outbox.lock().problem = result.as_ref().err().map(|error| error.problem.clone());
            let failure = match result {
                Ok(ids) => return ids.into_iter().map(Outcome::Stored).collect(),
                Err(failure) => failure,
            };
            // An earlier attempt may have succeeded even if this one was rejected.
            is_ambiguous |= failure.is_ambiguous;
            problem = failure.problem;
            if !failure.is_retryable || !self.cancellation.back_off(&mut failures) {
                break;
            }
        }
        let outcome = if is_ambiguous { Outcome::Unknown } else { Outcome::Failed };
        vec![outcome(problem); batch.len()]
    }
}
