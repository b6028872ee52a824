//! The functions of a publisher.

use std::ffi::c_char;
use std::sync::Mutex;

use cairn_sdk::events::{Event, Publisher, Receipt};

use super::abi::{cairn_event, cairn_health, cairn_receipt};
use super::handle::{self, millis};
use crate::abi::cairn_status;
use crate::args;
use crate::calls::write_out;
use crate::failure::{Failure, call};

/// Publishes events in order, with batching, idempotency keys and retries. Threads may share it, but
/// only one at a time may take receipts, and closing must not overlap another call.
pub struct cairn_publisher {
    inner: Publisher,
    last: Mutex<Option<Receipt>>,
}

/// Opens a publisher; the agent may start later. `agent` is the directory of `cairn_open`, `unix:PATH`
/// or `http://HOST:PORT`. Null selects `CAIRN_ADDR`, then `CAIRN_GAMES`, then `http://127.0.0.1:7600`.
/// An event counts as stored once the agent and `replicas` other nodes have it on disk. It is retried
/// for `timeout_ms`, or for 60 s if that is 0. On failure, `publisher` is set to null.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn cairn_publisher_open(
    agent: *const c_char,
    replicas: u32,
    timeout_ms: u32,
    publisher: *mut *mut cairn_publisher,
) -> cairn_status {
    #[cfg(windows)]
    crate::resident::pin_library();
    let make = || {
        // SAFETY: The game passes a NUL-terminated string or null.
        let agent = unsafe { args::optional(agent, "agent") }?;
        let replicas = u8::try_from(replicas)
            .map_err(|_| Failure::refused(format!("{replicas} replicas, limit {}", u8::MAX)))?;
        let timeout = if timeout_ms == 0 { Publisher::TIMEOUT } else { millis(timeout_ms) };
        let inner = Publisher::open_with(agent, replicas, timeout)?;
        Ok(cairn_publisher { inner, last: Mutex::default() })
    };
    // SAFETY: The output pointer is writable or null.
    call(|| unsafe { handle::open(publisher, make) })
}

/// Queues a copy of an event without blocking. `ticket` identifies its receipt, and counts from 1.
/// Returns `CAIRN_REFUSED` for an invalid event, and `CAIRN_FULL` while 4,096 events have no receipt.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn cairn_publish(
    publisher: *mut cairn_publisher,
    event: *const cairn_event,
    ticket: *mut u64,
) -> cairn_status {
    call(|| {
        // SAFETY: The game passes an event or null.
        let raw = unsafe { event.as_ref() }.ok_or_else(|| Failure::refused("the event is null"))?;
        // SAFETY: The event's strings are NUL-terminated or null.
        let text = |pointer, label| unsafe { args::optional(pointer, label) };
        let mut event = Event::new(text(raw.topic, "topic")?, text(raw.payload, "payload")?);
        if !raw.channel.is_null() {
            event = event.channel(text(raw.channel, "channel")?);
        }
        if !raw.key_scope.is_null() || raw.key_n != 0 {
            event = event.key(text(raw.key_scope, "key_scope")?, raw.key_n);
        }
        if !raw.after.is_null() {
            event = event.after(text(raw.after, "after")?);
        }
        // SAFETY: The handle is open or null, and the output pointer is writable or null.
        unsafe { write_out(ticket, handle::borrow(publisher)?.inner.publish(event)?) };
        Ok(())
    })
}

/// Takes the next receipt, in ticket order, waiting up to `wait_ms`; pass 0 in a frame. The latest
/// 8,192 receipts are kept. Its strings are valid until the next call of this function on the handle.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn cairn_publisher_next(
    publisher: *mut cairn_publisher,
    wait_ms: u32,
    receipt: *mut cairn_receipt,
) -> cairn_status {
    call(|| {
        // SAFETY: The handle is open or null.
        let publisher = unsafe { handle::borrow(publisher) }?;
        publisher.inner.check_process()?;
        let mut last = handle::lock_last(&publisher.last)?;
        *last = publisher.inner.wait(millis(wait_ms));
        // SAFETY: The output pointer is writable or null.
        unsafe { write_out(receipt, cairn_receipt::of(last.as_ref())) };
        Ok(())
    })
}

/// Waits until every event published so far has a receipt, or returns `CAIRN_TIMEOUT`. Returns
/// `CAIRN_REFUSED`, once, if an event failed whose receipt the game has not taken.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn cairn_publisher_flush(
    publisher: *mut cairn_publisher,
    timeout_ms: u32,
) -> cairn_status {
    // SAFETY: The handle is open or null.
    call(|| Ok(unsafe { handle::borrow(publisher) }?.inner.flush(millis(timeout_ms))?))
}

/// Reports the number of events without a receipt, and the problem of the last attempt.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn cairn_publisher_health(
    publisher: *mut cairn_publisher,
    health: *mut cairn_health,
) -> cairn_status {
    call(|| {
        // SAFETY: The handle is open or null, and the output pointer is writable or null.
        unsafe { write_out(health, cairn_health::of(&handle::borrow(publisher)?.inner.health())) };
        Ok(())
    })
}

/// Flushes, then frees the handle whatever the status. Accepts null.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn cairn_publisher_close(
    publisher: *mut cairn_publisher,
    timeout_ms: u32,
) -> cairn_status {
    // SAFETY: The game closes a handle once, when no other call uses it.
    let taken = unsafe { handle::take(publisher) };
    call(|| Ok(taken.map_or(Ok(()), |taken| taken.inner.close(millis(timeout_ms)))?))
}
