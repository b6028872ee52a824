//! Flushes the open publishers and consumers when the process exits.
//!
//! The background threads still run during exit handlers, so the handler only waits for them. It blocks on no lock,
//! because a signal handler may have called `exit` while its thread held one.
//!
//! Windows ends those threads before it runs a DLL's exit handlers, so there is none.

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, Weak};
use std::time::Duration;

use crate::fork::{self, Section};

/// The shared state of a handle that sends in the background.
pub(super) trait Backlog: Send + Sync {
    /// Returns the progress without blocking, or `None` while another thread has the lock.
    #[cfg_attr(windows, allow(dead_code, reason = "Windows has no exit handler"))]
    fn progress(&self) -> Option<Progress>;
}

/// The numbers of the last item that was queued, and of the last one that has a result. They are equal for a handle that
/// is closed, or was inherited through a fork.
#[derive(Clone, Copy, Debug, Default)]
#[cfg_attr(windows, allow(dead_code, reason = "Windows has no exit handler"))]
pub(super) struct Progress {
    pub(super) queued: u64,
    pub(super) settled: u64,
}

static HANDLES: Mutex<Vec<Weak<dyn Backlog>>> = Mutex::new(Vec::new());

/// Whether the exit handler has waited in vain.
static HAS_TIMED_OUT: AtomicBool = AtomicBool::new(false);

/// Returns the time that a flush may wait. A static destructor must not wait again after the exit handler.
pub(super) fn limit(timeout: Duration) -> Duration {
    if HAS_TIMED_OUT.load(Ordering::Relaxed) { Duration::ZERO } else { timeout }
}

/// Registers a handle for the flush at exit.
pub(super) fn watch(handle: &Arc<impl Backlog + 'static>) {
    // A broken child may have inherited the lock.
    let Ok(_section) = Section::checked() else { return };
    let mut handles = fork::lock(&HANDLES);
    #[cfg(unix)]
    unix::install();
    handles.retain(|known| known.strong_count() > 0);
    let handle = Arc::downgrade(handle);
    handles.push(handle);
}

#[cfg(unix)]
mod unix {
    use std::sync::Weak;
    use std::sync::atomic::{AtomicBool, Ordering};
    use std::time::{Duration, Instant};

    use super::{HANDLES, HAS_TIMED_OUT};
    use crate::events::CLOSE_TIMEOUT;

    const WARNING: &[u8] =
        b"cairn: exiting with events or acknowledgements that the agent has not confirmed\n";

    pub(super) fn install() {
        static IS_INSTALLED: AtomicBool = AtomicBool::new(false);
        if !IS_INSTALLED.swap(true, Ordering::SeqCst) {
            // SAFETY: The handler does not unwind. If its library is unloaded, the C library runs it before.
            unsafe { libc::atexit(flush) };
        }
    }

    extern "C" fn flush() {
        let deadline = Instant::now() + CLOSE_TIMEOUT;
        let Some(handles) = poll(deadline, || HANDLES.try_lock().ok()) else { return };
        let is_flushed = handles.iter().filter_map(Weak::upgrade).all(|handle| {
            // Other threads may go on publishing.
            let mut target = None;
            let reached = || {
                let progress = handle.progress()?;
                (progress.settled >= *target.get_or_insert(progress.queued)).then_some(())
            };
            poll(deadline, reached).is_some()
        });
        if !is_flushed {
            HAS_TIMED_OUT.store(true, Ordering::Relaxed);
            // SAFETY: The pointer and the length belong to one slice. Unlike `stderr()`, this takes no lock.
            unsafe { libc::write(libc::STDERR_FILENO, WARNING.as_ptr().cast(), WARNING.len()) };
        }
    }

    fn poll<T>(deadline: Instant, mut attempt: impl FnMut() -> Option<T>) -> Option<T> {
        loop {
            let result = attempt();
            if result.is_some() || Instant::now() >= deadline {
                return result;
            }
            std::thread::sleep(Duration::from_millis(1));
        }
    }
}
