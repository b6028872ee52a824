//! Keeps signals away from the SDK's threads.
//!
//! The kernel gives a process's signal to any thread that has not blocked it. A game that blocks SIGTERM for
//! `signalfd` or `sigwait` would otherwise die of it, and a handler would not interrupt the game's own system call.

use std::mem::zeroed;
use std::ptr::null_mut;

/// A thread's own faults. If they were blocked, they would bypass the game's crash reporter.
const FAULTS: [libc::c_int; 6] =
    [libc::SIGSEGV, libc::SIGBUS, libc::SIGILL, libc::SIGFPE, libc::SIGTRAP, libc::SIGSYS];

/// Blocks signals on this thread until it is dropped. A thread that starts meanwhile inherits the mask, and so is
/// never without it.
pub(crate) struct Blocked(libc::sigset_t);

impl Blocked {
    pub(crate) fn new() -> Blocked {
        // SAFETY: A signal set is plain data, and the pointers are valid. With these arguments no call can fail.
        unsafe {
            let mut blocked = zeroed();
            libc::sigfillset(&raw mut blocked);
            for fault in FAULTS {
                libc::sigdelset(&raw mut blocked, fault);
            }
            let mut previous = zeroed();
            libc::pthread_sigmask(libc::SIG_BLOCK, &raw const blocked, &raw mut previous);
            Blocked(previous)
        }
    }
}

impl Drop for Blocked {
    fn drop(&mut self) {
        // SAFETY: The set is valid, and the output may be null.
        unsafe { libc::pthread_sigmask(libc::SIG_SETMASK, &raw const self.0, null_mut()) };
    }
}
