//! The limit on tests that run servers at the same time.
//!
//! Such tests mostly wait, so several share a core. Many more would miss the timeouts of commands and of failure
//! detection, although nothing has a bug. The limit therefore follows the cores, whatever `--test-threads` says.
//!
//! It applies to the threads of `cargo test`. Nextest starts a process for each test, and has its own limits in
//! `.config/nextest.toml`.

use std::sync::{Condvar, LazyLock, Mutex, PoisonError};

const SLOTS_PER_CORE: usize = 3;
/// More fleets than this could exhaust the usual limit of 1,024 open files, which they share.
const SLOTS_MAX: usize = 8;

static SLOTS: LazyLock<Slots> = LazyLock::new(|| {
    let cores = std::thread::available_parallelism().map_or(1, usize::from);
    Slots::new((cores * SLOTS_PER_CORE).min(SLOTS_MAX))
});

/// Blocks until a slot is free.
///
/// Call it once, first in the test, so that the slot outlives everything that the test starts.
pub fn take() -> Slot<'static> {
    SLOTS.take()
}

/// One running test. Dropping it admits the next, also after a panic.
#[derive(Debug)]
#[must_use = "the slot is released when this is dropped"]
pub struct Slot<'a>(&'a Slots);

#[derive(Debug)]
struct Slots {
    free_count: Mutex<usize>,
    released: Condvar,
}

impl Slots {
    fn new(count: usize) -> Slots {
        Slots { free_count: Mutex::new(count), released: Condvar::new() }
    }

    fn take(&self) -> Slot<'_> {
        let free = self.free_count.lock().unwrap_or_else(PoisonError::into_inner);
        let free = self.released.wait_while(free, |count| *count == 0);
        *free.unwrap_or_else(PoisonError::into_inner) -= 1;
        Slot(self)
    }
}

impl Drop for Slot<'_> {
    fn drop(&mut self) {
        *self.0.free_count.lock().unwrap_or_else(PoisonError::into_inner) += 1;
        self.0.released.notify_one();
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Barrier;
    use std::sync::atomic::{AtomicUsize, Ordering};

    use super::Slots;

    #[test]
    fn tests_run_side_by_side_up_to_the_limit_and_a_failed_one_frees_its_slot() {
        let (slots, pair) = (Slots::new(2), Barrier::new(2));
        let (running, peak) = (AtomicUsize::new(0), AtomicUsize::new(0));
        let test = || {
            let _slot = slots.take();
            peak.fetch_max(running.fetch_add(1, Ordering::SeqCst) + 1, Ordering::SeqCst);
            pair.wait();
            running.fetch_sub(1, Ordering::SeqCst);
            std::panic::resume_unwind(Box::new("fails on purpose"));
        };
        std::thread::scope(|scope| {
            let threads = [(); 16].map(|()| scope.spawn(test));
            assert!(threads.into_iter().all(|thread| thread.join().is_err()));
        });
        assert_eq!(peak.into_inner(), 2);
        assert_eq!(*slots.free_count.lock().unwrap(), 2);
    }
}
