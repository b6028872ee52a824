//! Keeps the SDK usable in the child of a `fork`, which inherits locks and sockets but no threads.
//!
//! Readers take locks, including wasmtime's, only inside a [`Section`], and a fork waits until no thread is in
//! one. The child therefore finds consistent state, and has only to restart the threads.

#![expect(clippy::disallowed_methods, reason = "a fork handler cannot use a condition variable")]

use std::any::Any;
use std::cell::Cell;
use std::io;
use std::sync::atomic::Ordering::{Relaxed, SeqCst};
use std::sync::atomic::{AtomicBool, AtomicU32};
use std::sync::{Arc, Mutex, MutexGuard, OnceLock, PoisonError, Weak};
use std::time::{Duration, Instant};

/// Maximum time that a fork waits; after that, the child's readers fail. There must be a limit, because a crash
/// reporter may fork from a signal handler that has interrupted a section.
const WAIT_MAX: Duration = Duration::from_secs(5);

static EPOCH: AtomicU32 = AtomicU32::new(0);
/// The number of threads that are starting or in a section.
static BUSY: AtomicU32 = AtomicU32::new(0);
/// The number of forks in progress.
static FORKS: AtomicU32 = AtomicU32::new(0);
static IS_BROKEN: AtomicBool = AtomicBool::new(false);
static CONNECTIONS: Mutex<Vec<Weak<Mutex<dyn Connection>>>> = Mutex::new(Vec::new());

thread_local! {
    static DEPTH: Cell<u32> = const { Cell::new(0) };
}

/// Delays forks until it is dropped, on the same thread. Sections may nest.
pub(crate) struct Section(());

impl Section {
    pub(crate) fn enter() -> Section {
        if DEPTH.replace(DEPTH.get() + 1) == 0 {
            BUSY.fetch_add(1, SeqCst);
            while FORKS.load(SeqCst) > 0 {
                BUSY.fetch_sub(1, SeqCst);
                wait_until(|| FORKS.load(SeqCst) == 0);
                BUSY.fetch_add(1, SeqCst);
            }
        }
        Section(())
    }

    /// Fails in a child that may have inherited a held lock.
    pub(crate) fn checked() -> crate::Result<Section> {
        watch();
        if IS_BROKEN.load(Relaxed) { Err(crate::Error::Forked) } else { Ok(Section::enter()) }
    }
}

impl Drop for Section {
    fn drop(&mut self) {
        if DEPTH.replace(DEPTH.get() - 1) == 1 {
            BUSY.fetch_sub(1, SeqCst);
        }
    }
}

/// Call this in a section.
pub(crate) fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    // Values are only replaced as a whole, so a poisoned lock is still consistent.
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

/// Holds a value that is dropped in a section, because freeing machine code takes a lock.
#[derive(Debug, Default)]
pub(crate) struct SectionCell(pub(crate) Mutex<Option<Arc<dyn Any + Send + Sync>>>);

impl Drop for SectionCell {
    fn drop(&mut self) {
        let Some(value) = self.0.get_mut().ok().and_then(Option::take) else { return };
        match Section::checked() {
            Ok(_section) => drop(value),
            Err(_) => std::mem::forget(value),
        }
    }
}

/// The owner of a socket that a child must not keep open.
pub(crate) trait Connection: Send {
    /// Closes the child's descriptor, without allocating.
    #[cfg_attr(windows, allow(dead_code, reason = "Windows has no fork"))]
    fn disown(&mut self);
}

/// Call this in a section.
pub(crate) fn disown_in_child(connection: Weak<Mutex<impl Connection + 'static>>) {
    let mut all = lock(&CONNECTIONS);
    all.retain(|known| known.strong_count() > 0);
    all.push(connection);
}

/// A number that differs in the child of every fork after [`watch`].
#[inline]
pub(crate) fn epoch() -> u32 {
    EPOCH.load(Relaxed)
}

/// [`OnceLock::get_or_init`], which a fork cannot interrupt.
#[inline]
pub(crate) fn once<T>(cell: &OnceLock<T>, init: impl FnOnce() -> T) -> &T {
    #[cold]
    fn initialize<T>(cell: &OnceLock<T>, init: impl FnOnce() -> T) -> &T {
        let _section = Section::enter();
        cell.get_or_init(init)
    }
    cell.get().unwrap_or_else(|| initialize(cell, init))
}

/// Starts a thread. That takes a lock of the standard library, so forks wait for it, and a child verifies it.
pub(crate) fn spawn(name: &str, run: impl FnOnce() + Send + 'static) -> io::Result<()> {
    let (_section, token) = (Section::enter(), Arc::new(()));
    let starting = Arc::downgrade(&token);
    BUSY.fetch_add(1, SeqCst);
    #[cfg(unix)]
    let _mask = crate::signals::Blocked::new();
    let spawned = std::thread::Builder::new().name(name.to_owned()).spawn(move || {
        BUSY.fetch_sub(1, SeqCst);
        drop(token);
        run();
    });
    spawned.inspect_err(|_| _ = BUSY.fetch_sub(1, SeqCst))?;
    let is_running = epoch() == 0 || wait_until(|| starting.strong_count() == 0);
    if is_running { Ok(()) } else { Err(io::ErrorKind::TimedOut.into()) }
}

/// Returns `false` after [`WAIT_MAX`].
fn wait_until(is_done: impl Fn() -> bool) -> bool {
    let start = Instant::now();
    while !is_done() {
        if start.elapsed() > WAIT_MAX {
            return false;
        }
        std::thread::sleep(Duration::from_micros(100));
    }
    true
}

#[cfg(windows)]
pub(crate) fn watch() {}

/// Installs the fork handlers. They tolerate being installed twice, because a `Once` would itself be a lock.
#[cfg(unix)]
pub(crate) fn watch() {
    static IS_INSTALLED: AtomicBool = AtomicBool::new(false);
    static HAS_TIMED_OUT: AtomicBool = AtomicBool::new(false);

    type Handler = extern "C" fn();
    unsafe extern "C" {
        fn pthread_atfork(prepare: Handler, parent: Handler, child: Handler) -> std::ffi::c_int;
    }
    extern "C" fn prepare() {
        FORKS.fetch_add(1, SeqCst);
        HAS_TIMED_OUT.store(!wait_until(|| BUSY.load(SeqCst) == 0), SeqCst);
    }
    extern "C" fn parent() {
        FORKS.fetch_sub(1, SeqCst);
    }
    extern "C" fn child() {
        FORKS.store(0, SeqCst);
        BUSY.store(0, SeqCst);
        EPOCH.fetch_add(1, SeqCst);
        IS_BROKEN.fetch_or(HAS_TIMED_OUT.load(SeqCst), SeqCst);
        // Later, a daemon may already have closed the descriptors and reused their numbers.
        let Ok(all) = CONNECTIONS.try_lock() else { return };
        for connection in all.iter().filter_map(Weak::upgrade) {
            if let Ok(mut connection) = connection.try_lock() {
                connection.disown();
            }
        }
    }

    if !IS_INSTALLED.load(SeqCst) {
        // SAFETY: The declaration matches POSIX. The handlers do not unwind, allocate or wait for a lock.
        IS_INSTALLED.store(unsafe { pthread_atfork(prepare, parent, child) } == 0, SeqCst);
    }
}
