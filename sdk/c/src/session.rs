//! The socket protocol in process, for a wrapper whose callers change threads and have no frame loop.

use std::ptr::{null, null_mut};

use cairn_sdk::socket::Session;

use crate::abi::{cairn_status, cairn_text};
use crate::calls::{handle, write_out};
use crate::failure::{Failure, Result, call};
use crate::{args, cairn_rules};

/// Answers the frames of docs/socket.md on one version, for the Go package. Any thread may use it, but
/// only one at a time, which is not checked. It may outlive its handle.
pub struct cairn_session(Session);

/// Like `cairn_update`, but does not count as the game's progress.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn cairn_poll(rules: *mut cairn_rules, changed: *mut bool) -> cairn_status {
    call(|| {
        // SAFETY: The handle is open or null.
        let mut rules = unsafe { handle(rules) }?;
        let is_changed = rules.reader.poll().unwrap_or(false);
        // SAFETY: The output pointer is writable or null.
        unsafe { write_out(changed, rules.follow(is_changed)) };
        Ok(())
    })
}

/// # Safety
/// `into` is null or writable.
unsafe fn open(
    into: *mut *mut cairn_session,
    create: impl FnOnce() -> Result<Session>,
) -> cairn_status {
    call(|| {
        if into.is_null() {
            return Err(Failure::refused("the output pointer for the session is null"));
        }
        // SAFETY: As above.
        unsafe { into.write(null_mut()) };
        let session = Box::new(cairn_session(create()?));
        // SAFETY: As above.
        unsafe { into.write(Box::into_raw(session)) };
        Ok(())
    })
}

fn null_session() -> Failure {
    Failure::refused("the session is null")
}

/// Opens a session of the handle's current version and kill switches. On failure, `session` is set to null.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn cairn_session_open(
    rules: *mut cairn_rules,
    session: *mut *mut cairn_session,
) -> cairn_status {
    // SAFETY: The handle is open or null, and the output pointer is writable or null.
    unsafe { open(session, || Ok(handle(rules)?.reader.session()?)) }
}

/// Opens another session of the same version. On failure, `clone` is set to null.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn cairn_session_clone(
    session: *const cairn_session,
    clone: *mut *mut cairn_session,
) -> cairn_status {
    // SAFETY: The session is open or null, and the output pointer is writable or null.
    unsafe { open(clone, || Ok(session.as_ref().ok_or_else(null_session)?.0.try_clone()?)) }
}

/// Returns the frames that answer a request, which are binary and valid until the session's next call. They
/// are empty if the request has no response, or after an internal error.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn cairn_session_request(
    session: *mut cairn_session,
    kind: u32,
    body: *const u8,
    length: usize,
) -> cairn_text {
    // Go's runtime rejects a dangling pointer, even to no bytes.
    let mut response = cairn_text { data: null(), length: 0 };
    call(|| {
        // SAFETY: The session is open or null, no other call uses it, and `body` is `length` bytes or null.
        let (session, body) = unsafe { (session.as_mut(), args::list(body, length)) };
        let frames = session.ok_or_else(null_session)?.0.respond(kind, body);
        if !frames.is_empty() {
            response = cairn_text { data: frames.as_ptr().cast(), length: frames.len() };
        }
        Ok(())
    });
    response
}

/// Frees a session. Accepts null.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn cairn_session_close(session: *mut cairn_session) {
    call(|| {
        if !session.is_null() {
            // SAFETY: The pointer comes from `Box::into_raw` in `open`, and is freed only once.
            drop(unsafe { Box::from_raw(session) });
        }
        Ok(())
    });
}
