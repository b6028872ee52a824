//! Reports the process's exit status for the readers that were neither closed nor aborted.
//!
//! Only glibc passes the status to exit handlers. Elsewhere, and after a signal or `_exit`, the agent sees just
//! the end of the connection.

use std::sync::{Arc, Mutex, Weak};

use crate::reporter::Reporter;

/// Whether this platform's exit handlers learn the status.
pub(crate) const IS_REPORTED: bool = cfg!(all(target_os = "linux", target_env = "gnu"));
/// The reporters of earlier dropped readers are forgotten beyond this number.
const RELEASED_MAX: usize = 16;

struct Reporters {
    all: Vec<Weak<Mutex<Reporter>>>,
    /// Keeps those alive whose readers were dropped. They hold no descriptor.
    released: Vec<Arc<Mutex<Reporter>>>,
}

static REPORTERS: Mutex<Reporters> =
    Mutex::new(Reporters { all: Vec::new(), released: Vec::new() });

/// Call this in a section.
pub(crate) fn watch(reporter: &Arc<Mutex<Reporter>>) {
    #[cfg(all(target_os = "linux", target_env = "gnu"))]
    glibc::install();
    let Ok(mut reporters) = REPORTERS.lock() else { return };
    reporters.all.retain(|known| known.strong_count() > 0);
    reporters.all.push(Arc::downgrade(reporter));
}

/// Keeps the reporter of a dropped reader until the exit. Call this in a section.
pub(crate) fn retain(reporter: Arc<Mutex<Reporter>>) {
    let Ok(mut reporters) = REPORTERS.lock() else { return };
    reporters.released.truncate(RELEASED_MAX - 1);
    reporters.released.insert(0, reporter);
}

#[cfg(all(target_os = "linux", target_env = "gnu"))]
mod glibc {
    use std::ffi::{c_char, c_int, c_void};
    use std::ptr;
    use std::sync::atomic::{AtomicBool, Ordering};
    use std::sync::{Mutex, MutexGuard, Weak};
    use std::time::Duration;

    use super::REPORTERS;
    use crate::report::Activity;

    /// The milliseconds for which an exit waits for locks, in all. The exiting thread may hold one itself, if a
    /// signal handler has called `exit`.
    const WAIT_MS_MAX: u32 = 100;
    /// `RTLD_LAZY | RTLD_NOLOAD | RTLD_NODELETE`.
    const KEEP_LOADED: c_int = 0x1 | 0x4 | 0x1000;

    type Handler = extern "C" fn(c_int, *mut c_void);
    unsafe extern "C" {
        fn on_exit(handler: Handler, argument: *mut c_void) -> c_int;
        /// `Dl_info` is four pointers, the first of which is the file's name.
        fn dladdr(address: *const c_void, info: *mut [*const c_char; 4]) -> c_int;
        fn dlopen(file: *const c_char, flags: c_int) -> *mut c_void;
    }

    pub(super) fn install() {
        static IS_INSTALLED: AtomicBool = AtomicBool::new(false);
        if IS_INSTALLED.swap(true, Ordering::SeqCst) {
            return;
        }
        let mut info = [ptr::null(); 4];
        // SAFETY: The declarations match glibc's, and `dladdr` supplies a C string. The handler does not unwind.
        // It cannot be removed, so a shared library that contains it is marked as never to be unloaded.
        unsafe {
            if dladdr(report as *const c_void, &raw mut info) != 0 {
                dlopen(info[0], KEEP_LOADED);
            }
            on_exit(report, ptr::null_mut());
        }
    }

    extern "C" fn report(status: c_int, _: *mut c_void) {
        let activity = match status & 0xff {
            0 => Activity::Exited,
            // These stand for SIGINT and SIGTERM.
            130 | 143 => return,
            _ => Activity::Failed,
        };
        let mut wait_ms = WAIT_MS_MAX;
        let Some(reporters) = try_lock(&REPORTERS, &mut wait_ms) else { return };
        for reporter in reporters.all.iter().filter_map(Weak::upgrade) {
            if let Some(mut reporter) = try_lock(&reporter, &mut wait_ms) {
                reporter.exit(activity);
            }
        }
    }

    #[expect(clippy::disallowed_methods, reason = "a mutex has no timed lock")]
    fn try_lock<'a, T>(mutex: &'a Mutex<T>, wait_ms: &mut u32) -> Option<MutexGuard<'a, T>> {
        loop {
            if let Ok(guard) = mutex.try_lock() {
                return Some(guard);
            }
            *wait_ms = wait_ms.checked_sub(1)?;
            std::thread::sleep(Duration::from_millis(1));
        }
    }
}
