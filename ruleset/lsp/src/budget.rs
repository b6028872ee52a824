//! Backpressure for the message queue. The reader reserves bytes before it reads and blocks while
//! none are available; they are released once the message has been handled.

use std::sync::{Arc, Condvar, Mutex, PoisonError};

/// A counting semaphore for bytes.
#[derive(Clone)]
pub(super) struct Budget(Arc<Inner>);

struct Inner {
    bytes_max: u64,
    taken_bytes: Mutex<u64>,
    freed: Condvar,
}

/// A reservation of bytes, released on drop.
pub(super) struct Permit {
    budget: Arc<Inner>,
    bytes: u64,
}

impl Budget {
    pub(super) fn new(bytes_max: u64) -> Budget {
        Budget(Arc::new(Inner { bytes_max, taken_bytes: Mutex::new(0), freed: Condvar::new() }))
    }

    /// Reserves `bytes`, clamped to the capacity. Blocks until they are available.
    pub(super) fn acquire(&self, bytes: u64) -> Permit {
        let bytes = bytes.min(self.0.bytes_max);
        let taken = self.0.taken_bytes.lock().unwrap_or_else(PoisonError::into_inner);
        let full = |taken: &mut u64| *taken + bytes > self.0.bytes_max;
        let mut taken =
            self.0.freed.wait_while(taken, full).unwrap_or_else(PoisonError::into_inner);
        *taken += bytes;
        Permit { budget: self.0.clone(), bytes }
    }
}

impl Drop for Permit {
    fn drop(&mut self) {
        let mut taken = self.budget.taken_bytes.lock().unwrap_or_else(PoisonError::into_inner);
        *taken -= self.bytes;
        self.budget.freed.notify_one();
    }
}

#[cfg(test)]
mod tests {
    use std::sync::mpsc::{TryRecvError, channel};

    use super::*;

    #[test]
    fn acquire_blocks_until_enough_is_free() {
        let budget = Budget::new(10);
        let (first, second) = (budget.acquire(4), budget.acquire(6));
        let (send, receive) = channel();
        let waiter = std::thread::spawn({
            let budget = budget.clone();
            move || {
                let permit = budget.acquire(5);
                send.send(permit.bytes).unwrap();
            }
        });
        drop(first);
        // Only four bytes are free, so the thread cannot have acquired five, however it is scheduled.
        assert_eq!(receive.try_recv(), Err(TryRecvError::Empty));
        drop(second);
        assert_eq!(receive.recv().unwrap(), 5);
        waiter.join().unwrap();
        assert_eq!(budget.acquire(u64::MAX).bytes, 10);
    }
}
