//! The functions of a consumer.

use std::ffi::c_char;
use std::sync::Mutex;
use std::time::Duration;

use cairn_sdk::events::{Consumer, Message, Subscription};

use super::abi::{cairn_health, cairn_message};
use super::handle::{self, millis};
use crate::abi::cairn_status;
use crate::args;
use crate::calls::write_out;
use crate::failure::{Result, call};

/// Receives each event once and in order, across lost connections and agent restarts. Threads may
/// share it, but only one at a time may take messages, and closing must not overlap another call.
pub struct cairn_consumer {
    inner: Consumer,
    last: Mutex<Option<Message>>,
}

/// Subscribes in the background. `agent` is as for `cairn_publisher_open`. Each running consumer at an
/// agent needs its own `name`. Without `topics` it gets all, and without `channels` the agent's. It
/// resumes after `cursor` or, if that is null, after the name's last acknowledgement. On failure,
/// `consumer` is set to null.
///
/// Save the latest message's cursor with the game's state, and pass it here. Otherwise a crash loses
/// the events that were acknowledged after the last save.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn cairn_consumer_open(
    agent: *const c_char,
    name: *const c_char,
    topics: *const *const c_char,
    topic_count: usize,
    channels: *const *const c_char,
    channel_count: usize,
    cursor: *const c_char,
    consumer: *mut *mut cairn_consumer,
) -> cairn_status {
    let (topics, channels) = ((topics, topic_count), (channels, channel_count));
    // SAFETY: The game passes valid pointers or null.
    unsafe { open(agent, name, topics, channels, cursor, None, consumer) }
}

/// Like `cairn_consumer_open`, but skips events that are older than `max_age_ms`, and reports them as
/// `CAIRN_MESSAGE_GAP`. The age must be positive.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn cairn_consumer_open_max_age(
    agent: *const c_char,
    name: *const c_char,
    topics: *const *const c_char,
    topic_count: usize,
    channels: *const *const c_char,
    channel_count: usize,
    cursor: *const c_char,
    max_age_ms: u64,
    consumer: *mut *mut cairn_consumer,
) -> cairn_status {
    let (topics, channels) = ((topics, topic_count), (channels, channel_count));
    let max_age = Some(Duration::from_millis(max_age_ms));
    // SAFETY: The game passes valid pointers or null.
    unsafe { open(agent, name, topics, channels, cursor, max_age, consumer) }
}

/// # Safety
/// The pointers are as for [`cairn_consumer_open`].
unsafe fn open(
    agent: *const c_char,
    name: *const c_char,
    (topics, topic_count): (*const *const c_char, usize),
    (channels, channel_count): (*const *const c_char, usize),
    cursor: *const c_char,
    max_age: Option<Duration>,
    consumer: *mut *mut cairn_consumer,
) -> cairn_status {
    #[cfg(windows)]
    crate::resident::pin_library();
    // SAFETY: The game passes NUL-terminated strings or null.
    let text = |pointer, label| unsafe { args::optional(pointer, label) };
    let texts = |first, count, label| -> Result<Vec<&str>> {
        // SAFETY: The game passes an array of that length, or null.
        unsafe { args::list(first, count) }.iter().map(|pointer| text(*pointer, label)).collect()
    };
    let make = || {
        let topics = texts(topics, topic_count, "a topic")?;
        let channels = texts(channels, channel_count, "a channel")?;
        let subscription = Subscription::new(text(name, "name")?)
            .topics(&topics)
            .channels(&channels)
            .cursor(text(cursor, "cursor")?);
        let subscription = max_age.map_or(subscription, |age| subscription.max_age(age));
        let inner = Consumer::open(text(agent, "agent")?, subscription)?;
        Ok(cairn_consumer { inner, last: Mutex::default() })
    };
    // SAFETY: The output pointer is writable or null.
    call(|| unsafe { handle::open(consumer, make) })
}

/// Takes the next message, waiting up to `wait_ms`; pass 0 in a frame. Its strings are valid until the
/// next call of this function on the handle. Transient errors are retried in the background; after a
/// permanent one, every call returns `CAIRN_ENDED`.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn cairn_consumer_next(
    consumer: *mut cairn_consumer,
    wait_ms: u32,
    message: *mut cairn_message,
) -> cairn_status {
    call(|| {
        // SAFETY: The output pointer is writable or null. A game that ignores a failure must not see
        // the previous event again.
        unsafe { write_out(message, cairn_message::of(None)) };
        // SAFETY: The handle is open or null.
        let consumer = unsafe { handle::borrow(consumer) }?;
        let mut last = handle::lock_last(&consumer.last)?;
        *last = consumer.inner.wait(millis(wait_ms))?;
        // SAFETY: The output pointer is writable or null.
        unsafe { write_out(message, cairn_message::of(last.as_ref())) };
        Ok(())
    })
}

/// Acknowledges all messages up to `sequence`, without blocking. Delivery pauses at 256 unacknowledged
/// events, also for a game that stores its own cursor.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn cairn_consumer_ack(
    consumer: *mut cairn_consumer,
    sequence: u64,
) -> cairn_status {
    // SAFETY: The handle is open or null.
    call(|| Ok(unsafe { handle::borrow(consumer) }?.inner.ack(sequence)?))
}

/// Waits until the acknowledgements so far are on the agent's disk, or returns `CAIRN_TIMEOUT` or
/// `CAIRN_ENDED`.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn cairn_consumer_flush(
    consumer: *mut cairn_consumer,
    timeout_ms: u32,
) -> cairn_status {
    // SAFETY: The handle is open or null.
    call(|| Ok(unsafe { handle::borrow(consumer) }?.inner.flush(millis(timeout_ms))?))
}

/// Reports the number of unacknowledged events, and any problem that blocks delivery.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn cairn_consumer_health(
    consumer: *mut cairn_consumer,
    health: *mut cairn_health,
) -> cairn_status {
    call(|| {
        // SAFETY: The handle is open or null, and the output pointer is writable or null.
        unsafe { write_out(health, cairn_health::of(&handle::borrow(consumer)?.inner.health())) };
        Ok(())
    })
}

/// Flushes, then frees the handle whatever the status. Accepts null.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn cairn_consumer_close(
    consumer: *mut cairn_consumer,
    timeout_ms: u32,
) -> cairn_status {
    // SAFETY: The game closes a handle once, when no other call uses it.
    let taken = unsafe { handle::take(consumer) };
    call(|| Ok(taken.map_or(Ok(()), |taken| taken.inner.close(millis(timeout_ms)))?))
}
