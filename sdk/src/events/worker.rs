//! Background threads: their shared state, backoff and cancellation.

use std::hash::{BuildHasher as _, RandomState};
use std::sync::{Arc, Condvar, Mutex, MutexGuard, PoisonError, TryLockError, Weak};
use std::time::{Duration, SystemTime};

use super::error::Error;
use super::socket::Socket;
use crate::fork;

const BACKOFF_MIN: Duration = Duration::from_millis(50);
const BACKOFF_MAX: Duration = Duration::from_secs(2);

/// State that threads can wait on. Its lock is never held while waiting for I/O.
#[derive(Debug, Default)]
pub(super) struct Monitor<T> {
    state: Mutex<T>,
    changed: Condvar,
}

impl<T> Monitor<T> {
    pub(super) fn lock(&self) -> MutexGuard<'_, T> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub(super) fn try_lock(&self) -> Option<MutexGuard<'_, T>> {
        match self.state.try_lock() {
            Ok(state) => Some(state),
            Err(TryLockError::Poisoned(state)) => Some(state.into_inner()),
            Err(TryLockError::WouldBlock) => None,
        }
    }

    /// Changes the state and wakes all waiters.
    pub(super) fn update<R>(&self, change: impl FnOnce(&mut T) -> R) -> R {
        let result = change(&mut self.lock());
        self.notify();
        result
    }

    pub(super) fn notify(&self) {
        self.changed.notify_all();
    }

    /// Locks the state once `until` holds or the timeout has passed.
    pub(super) fn wait(&self, timeout: Duration, until: impl Fn(&T) -> bool) -> MutexGuard<'_, T> {
        if timeout.is_zero() {
            return self.lock();
        }
        let waited = self.changed.wait_timeout_while(self.lock(), timeout, |state| !until(state));
        waited.unwrap_or_else(PoisonError::into_inner).0
    }
}

/// Interrupts the I/O and the backoff of one handle's threads.
#[derive(Debug)]
pub(super) struct Cancellation {
    epoch: u32,
    /// `None` once cancelled.
    sockets: Monitor<Option<Vec<Weak<Socket>>>>,
}

impl Default for Cancellation {
    fn default() -> Cancellation {
        let sockets = Monitor { state: Mutex::new(Some(Vec::new())), changed: Condvar::new() };
        fork::watch();
        Cancellation { epoch: fork::epoch(), sockets }
    }
}

impl Cancellation {
    /// Fails in the child of a fork, which has no threads and shares its sockets with the parent.
    pub(super) fn check_process(&self) -> Result<(), Error> {
        if !self.is_inherited() {
            return Ok(());
        }
        Err(Error::Invalid("the handle was opened before a fork; open a new one".to_owned()))
    }

    pub(super) fn is_inherited(&self) -> bool {
        self.epoch != fork::epoch()
    }

    pub(super) fn cancel(&self) {
        let sockets = self.sockets.update(Option::take).unwrap_or_default();
        sockets.iter().filter_map(Weak::upgrade).for_each(|socket| socket.shutdown());
    }

    pub(super) fn register(&self, socket: &Arc<Socket>) {
        match &mut *self.sockets.lock() {
            Some(sockets) => {
                sockets.retain(|socket| socket.strong_count() > 0);
                sockets.push(Arc::downgrade(socket));
            }
            None => socket.shutdown(),
        }
    }

    /// Counts a failure and sleeps, with exponential backoff and jitter. Returns `false` if cancelled.
    pub(super) fn back_off(&self, failures: &mut u32) -> bool {
        let ceiling = BACKOFF_MIN.saturating_mul(2_u32.saturating_pow(*failures)).min(BACKOFF_MAX);
        *failures = failures.saturating_add(1);
        self.sleep(ceiling * (50 + (random() % 51) as u32) / 100)
    }

    /// Returns `false` if cancelled.
    pub(super) fn sleep(&self, duration: Duration) -> bool {
        self.sockets.wait(duration, Option::is_none).is_some()
    }
}

/// The wall-clock time since 1970.
pub(super) fn now() -> Duration {
    SystemTime::UNIX_EPOCH.elapsed().unwrap_or_default()
}

/// 64 random bits. The system seeds the hasher; its input separates forks, which inherit the seed.
pub(super) fn random() -> u64 {
    RandomState::new().hash_one((std::process::id(), SystemTime::now()))
}

pub(super) fn spawn(name: &str, run: impl FnOnce() + Send + 'static) -> Result<(), Error> {
    fork::spawn(name, run).map_err(Error::Thread)
}
