//! The consumer's public API.

use std::sync::Arc;
use std::time::{Duration, Instant};

use super::address::Address;
use super::error::{Error, Problem, check_length};
use super::event::{CHANNEL_BYTES_MAX, CURSOR_BYTES_MAX, NAME_BYTES_MAX};
use super::http::escape;
use super::inbox::Inbox;
use super::message::Message;
use super::session::Session;
use super::{CLOSE_TIMEOUT, Health, exit, worker};

/// The agent's limit for topics, also applied to channels.
const FILTERS_MAX: usize = 64;

/// Receives each event once and in order, across lost connections and agent restarts. Threads may
/// share it.
///
/// Dropping it flushes for up to [`CLOSE_TIMEOUT`]; [`Consumer::close`] also reports the result.
#[derive(Debug)]
pub struct Consumer {
    session: Arc<Session>,
    drop_timeout: Duration,
}

impl Consumer {
    /// Subscribes at the [agent](super#finding-the-agent), in the background. A new name receives the
    /// events that follow its first [`Kind::Subscribed`](super::Kind::Subscribed).
    ///
    /// # Errors
    /// `Invalid` for a malformed address or subscription; `Thread`.
    pub fn open(agent: &str, subscription: Subscription<'_>) -> Result<Consumer, Error> {
        let Subscription { name, topics, channels, cursor, max_age } = subscription;
        check_length("the consumer name", name, NAME_BYTES_MAX)?;
        if !cursor.is_empty() {
            check_length("the cursor", cursor, CURSOR_BYTES_MAX)?;
        }
        let name = escape(name);
        let topics = filter("topic", topics, NAME_BYTES_MAX)?;
        let channels = filter("channel", channels, CHANNEL_BYTES_MAX)?;
        let age = max_age.map(age_parameter).transpose()?.unwrap_or_default();
        let stream = format!("/v1/events?consumer={name}&topics={topics}&channel={channels}{age}");
        let ack = format!("/v1/consumers/{name}/ack");

        let session =
            Arc::new(Session::new(Address::select(agent)?, cursor.to_owned(), max_age.is_some()));
        let [receiver, acknowledger, detector] = [&session; 3].map(Arc::clone);
        // If a thread fails to start, dropping this stops the others.
        let consumer = Consumer { session, drop_timeout: CLOSE_TIMEOUT };
        worker::spawn("cairn-ack", move || acknowledger.acknowledge(&ack))?;
        worker::spawn("cairn-heartbeat", move || detector.detect_pauses())?;
        worker::spawn("cairn-consume", move || receiver.receive(&stream))?;
        exit::watch(&consumer.session);
        Ok(consumer)
    }

    /// Takes the next message without blocking. After the process was frozen for over 2 s, there is
    /// none until the consumer has reconnected, because it may have been replaced.
    ///
    /// # Errors
    /// `Ended`, on every call, once another consumer has taken the name or the agent has refused the
    /// subscription. Transient errors are retried, and appear in [`Consumer::health`].
    /// `Invalid` in the child of a fork.
    pub fn poll(&self) -> Result<Option<Message>, Error> {
        self.wait(Duration::ZERO)
    }

    /// Like [`Consumer::poll`], but waits up to `timeout` for a message.
    ///
    /// # Errors
    /// As [`Consumer::poll`].
    pub fn wait(&self, timeout: Duration) -> Result<Option<Message>, Error> {
        self.session.cancellation.check_process()?;
        let (started, mut left) = (Instant::now(), timeout);
        loop {
            let mut inbox = self.session.inbox.wait(left, Inbox::is_readable);
            let message = inbox.take(worker::now())?;
            if message.is_some() && !inbox.has_message() {
                // The reader may be waiting for an empty queue.
                self.session.inbox.notify();
            }
            left = timeout.saturating_sub(started.elapsed());
            if message.is_some() || left.is_zero() {
                return Ok(message);
            }
        }
    }

    /// Acknowledges all messages up to a [`Message::sequence`], without blocking. Delivery pauses at
    /// 256 unacknowledged events, also for a game that stores its own cursor.
    ///
    /// # Errors
    /// `Invalid` if this consumer has not returned that message.
    pub fn ack(&self, sequence: u64) -> Result<(), Error> {
        self.session.cancellation.check_process()?;
        self.session.inbox.update(|inbox| inbox.ack(sequence))
    }

    /// Waits until the acknowledgements so far are on the agent's disk. After a reconnection, they
    /// are sent only once they cover all events taken before it.
    ///
    /// # Errors
    /// `Timeout` or `Ended`. A consumer that resumes from the agent's cursor may get events again.
    pub fn flush(&self, timeout: Duration) -> Result<(), Error> {
        self.session.cancellation.check_process()?;
        let target = self.session.inbox.lock().acked;
        let is_done = |inbox: &Inbox| inbox.stored >= target || inbox.ended.is_some();
        let inbox = self.session.inbox.wait(super::exit::limit(timeout), is_done);
        match &inbox.ended {
            _ if inbox.stored >= target => Ok(()),
            Some(problem) => Err(Error::Ended(problem.clone())),
            None => Err(Error::Timeout(inbox.health().problem)),
        }
    }

    /// The number of unacknowledged events, and any problem that blocks delivery.
    #[must_use]
    pub fn health(&self) -> Health {
        if let Err(error) = self.session.cancellation.check_process() {
            return Health::forked(&error);
        }
        self.session.inbox.lock().health()
    }

    /// Flushes and disconnects. The agent keeps the name and its cursor.
    ///
    /// # Errors
    /// As [`Consumer::flush`].
    pub fn close(mut self, timeout: Duration) -> Result<(), Error> {
        self.drop_timeout = Duration::ZERO;
        self.flush(timeout)
    }
}

impl Drop for Consumer {
    fn drop(&mut self) {
        if self.session.cancellation.check_process().is_ok() {
            let _ = self.flush(self.drop_timeout);
            self.session.end(Problem::new("closed", "the consumer was closed"));
        }
    }
}

/// A consumer's name, filters and starting point.
#[derive(Clone, Copy, Debug)]
#[must_use]
pub struct Subscription<'a> {
    name: &'a str,
    topics: &'a [&'a str],
    channels: &'a [&'a str],
    cursor: &'a str,
    max_age: Option<Duration>,
}

impl<'a> Subscription<'a> {
    /// All topics on the agent's channels, from the cursor that the agent stores under `name`. Each
    /// running consumer at an agent needs its own name, of up to 128 bytes.
    pub fn new(name: &'a str) -> Subscription<'a> {
        Subscription { name, topics: &[], channels: &[], cursor: "", max_age: None }
    }

    /// Selects up to 64 topics.
    pub fn topics(self, topics: &'a [&'a str]) -> Subscription<'a> {
        Subscription { topics, ..self }
    }

    /// Selects up to 64 channels, or all with `*`. They also get the events for their names, such as `prod`.
    pub fn channels(self, channels: &'a [&'a str]) -> Subscription<'a> {
        Subscription { channels, ..self }
    }

    /// Resumes after the [`Message::cursor`] that the game saved with its state. An empty one selects
    /// the agent's, which skips acknowledged events even if a crash has lost their effects.
    pub fn cursor(self, cursor: &'a str) -> Subscription<'a> {
        Subscription { cursor, ..self }
    }

    /// Skips events that are older than `max_age`, and reports them as a
    /// [`Kind::Gap`](super::Kind::Gap). It must be positive.
    pub fn max_age(self, max_age: Duration) -> Subscription<'a> {
        Subscription { max_age: Some(max_age), ..self }
    }
}

fn age_parameter(max_age: Duration) -> Result<String, Error> {
    if max_age.is_zero() {
        return Err(Error::Invalid("the maximum age must be positive".to_owned()));
    }
    let ms = u64::try_from(max_age.as_nanos().div_ceil(1_000_000)).unwrap_or(u64::MAX);
    Ok(format!("&max_age={ms}ms"))
}

/// Encodes names as a query value.
fn filter(kind: &str, names: &[&str], bytes_max: usize) -> Result<String, Error> {
    if names.len() > FILTERS_MAX {
        return Err(Error::Invalid(format!("{} {kind}s, limit {FILTERS_MAX}", names.len())));
    }
    for name in names {
        check_length(&format!("a {kind}"), name, bytes_max)?;
        if name.contains(',') {
            return Err(Error::Invalid(format!("cannot select {kind} {name:?}: it has a comma")));
        }
    }
    Ok(escape(&names.join(",")).to_string())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_maximum_age_is_positive_and_rounded_up() {
        assert!(age_parameter(Duration::ZERO).is_err());
        assert_eq!(age_parameter(Duration::from_nanos(1)).unwrap(), "&max_age=1ms");
        assert_eq!(age_parameter(Duration::from_secs(2)).unwrap(), "&max_age=2000ms");
    }
}
