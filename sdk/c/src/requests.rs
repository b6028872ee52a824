//! The request scope of a web service.

use std::ptr::null_mut;
use std::time::Duration;

use cairn_sdk::{REQUEST_TIMEOUT, Request};

use crate::abi::cairn_status;
use crate::cairn_rules;
use crate::calls::{handle, write_out};
use crate::failure::{Failure, call};

/// One request of a web service. Any thread may use it, one at a time, and it may outlive its handle.
pub struct cairn_request(Request);

/// Declares a web service, which is judged by its requests instead of its ticks, and is idle while none is
/// open. A request has failed once it is open for `timeout_ms`; 0 means 10,000. With `has_frames`, the ticks
/// stay observed too, and requests do not update. Pins and forked children share this.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn cairn_serve_requests(
    rules: *mut cairn_rules,
    timeout_ms: u32,
    has_frames: bool,
) -> cairn_status {
    call(|| {
        let timeout = if timeout_ms == 0 {
            REQUEST_TIMEOUT
        } else {
            Duration::from_millis(timeout_ms.into())
        };
        // SAFETY: The handle is open or null.
        unsafe { handle(rules) }?.reader.serve_requests(timeout, has_frames);
        Ok(())
    })
}

/// Updates the rules as `cairn_update` does, and begins a request. The first call declares a service, unless
/// `cairn_serve_requests` has. On failure, `request` is set to null.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn cairn_request_begin(
    rules: *mut cairn_rules,
    changed: *mut bool,
    request: *mut *mut cairn_request,
) -> cairn_status {
    call(|| {
        if request.is_null() {
            return Err(Failure::refused("the output pointer for the request is null"));
        }
        // SAFETY: The output pointer is writable.
        unsafe { request.write(null_mut()) };
        // SAFETY: The handle is open or null.
        let mut rules = unsafe { handle(rules) }?;
        let begun = rules.reader.request();
        // SAFETY: The output pointer is writable or null.
        unsafe { write_out(changed, rules.follow(begun.is_changed())) };
        // SAFETY: The output pointer is writable.
        unsafe { request.write(Box::into_raw(Box::new(cairn_request(begun)))) };
        Ok(())
    })
}

/// Declares a long poll or a stream, which is never overdue. While only such requests are open, each
/// evaluation and read first updates the rules. None does from `cairn_pin` until a change is reported. From
/// `cairn_begin` until `cairn_end`, only another `cairn_begin` does. Accepts null.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn cairn_request_long_lived(request: *mut cairn_request) {
    call(|| {
        // SAFETY: The request is open or null.
        unsafe { request.as_mut() }.into_iter().for_each(|request| request.0.set_long_lived());
        Ok(())
    });
}

/// Records whether the client left before any response. Call it for every request if the server can tell,
/// because only such requests are compared with the baseline's. Accepts null.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn cairn_request_client_left(request: *mut cairn_request, has_left: bool) {
    call(|| {
        // SAFETY: The request is open or null.
        unsafe { request.as_mut() }
            .into_iter()
            .for_each(|request| request.0.set_client_left(has_left));
        Ok(())
    });
}

/// Ends and frees a request. Pass false for a failure, such as a status of 500 and up. Accepts null.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn cairn_request_end(request: *mut cairn_request, ok: bool) {
    call(|| {
        if !request.is_null() {
            // SAFETY: The pointer comes from `Box::into_raw` in `cairn_request_begin`, and is freed only once.
            unsafe { Box::from_raw(request) }.0.set_ok(ok);
        }
        Ok(())
    });
}
