//! The send queue of one peer: bounded in bytes, prioritized by class.

use std::collections::VecDeque;
use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering};
use std::sync::{Arc, Mutex, PoisonError};

use bytes::Bytes;
use cairn_gossip::Class;
use tokio::sync::Notify;

use crate::telemetry::Metrics;

/// Bytes written in one go: small enough that a directive never waits behind more bulk than this,
/// large enough that a burst of small frames is one system call.
const COALESCE_BYTES_MAX: usize = 128 << 10;

/// The queue between the agent's loop and one peer's connections.
pub(crate) struct Queue {
    waiting: Mutex<Waiting>,
    /// Which connection writes: one at a time, so that the order holds.
    writer: AtomicU64,
    filled: Notify,
    bytes_max: usize,
    /// Bytes over all peers.
    total_bytes: Arc<AtomicUsize>,
    total_bytes_max: usize,
    metrics: Arc<Metrics>,
}

#[derive(Debug, Default)]
struct Waiting {
    /// In the order of [`Class`].
    classes: [VecDeque<Bytes>; 4],
    bytes: usize,
}

/// The frame did not fit: the peer reads more slowly than it is told things.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Full {
    pub(crate) queued_bytes: usize,
    pub(crate) bytes_max: usize,
}

impl Queue {
    pub(crate) fn new(
        bytes_max: usize,
        total_bytes: Arc<AtomicUsize>,
        total_bytes_max: usize,
        metrics: Arc<Metrics>,
    ) -> Queue {
        let (waiting, writer, filled) = (Mutex::default(), AtomicU64::new(0), Notify::new());
        Queue { waiting, writer, filled, bytes_max, total_bytes, total_bytes_max, metrics }
    }

    /// From now on the connection `writer` takes what waits, and no other.
    pub(crate) fn hand_to(&self, writer: u64) {
        if self.writer.swap(writer, Ordering::Relaxed) != writer {
            self.filled.notify_waiters();
        }
    }

    /// Add an encoded frame. On `Full` nothing was added. A directive is always taken: what is in
    /// its way is dropped, and repaired later.
    pub(crate) fn push(&self, class: Class, frame: Bytes) -> Result<(), Full> {
        {
            let mut waiting = self.lock();
            if class == Class::Directive {
                self.make_room(&mut waiting, frame.len());
            } else if waiting.bytes + frame.len() > self.bytes_max {
                return Err(Full { queued_bytes: waiting.bytes, bytes_max: self.bytes_max });
            }
            // Whoever has read everything so far is served in any case: a crowd of slow peers must
            // not silence the others. Each of those adds at most one frame.
            let total = self.total_bytes.load(Ordering::Relaxed);
            let crowded = waiting.bytes > 0 && total + frame.len() > self.total_bytes_max;
            if crowded && class != Class::Directive {
                return Err(Full { queued_bytes: total, bytes_max: self.total_bytes_max });
            }
            self.metrics.frame_sent(&frame);
            waiting.bytes += frame.len();
            self.total_bytes.fetch_add(frame.len(), Ordering::Relaxed);
            waiting.classes[rank(class)].push_back(frame);
        }
        self.filled.notify_waiters();
        Ok(())
    }

    /// Drops the least urgent frames until `bytes` more fit; of directives the oldest.
    fn make_room(&self, waiting: &mut Waiting, bytes: usize) {
        while waiting.bytes + bytes > self.bytes_max {
            let dropped = waiting.classes.iter_mut().rev().find_map(VecDeque::pop_front);
            let Some(dropped) = dropped else { return };
            waiting.bytes -= dropped.len();
            self.total_bytes.fetch_sub(dropped.len(), Ordering::Relaxed);
        }
    }

    /// Wait until something is there, then take what is written next: by class, then by age.
    /// Never empty. Waits for as long as another connection is the writer. Cancel-safe: nothing is
    /// taken before the wait is over.
    pub(crate) async fn take(&self, writer: u64, taken: &mut Vec<Bytes>) {
        loop {
            let filled = self.filled.notified();
            tokio::pin!(filled);
            // Before looking, so that nothing is missed in between.
            filled.as_mut().enable();
            if self.writer.load(Ordering::Relaxed) == writer && self.take_now(taken) {
                return;
            }
            filled.await;
        }
    }

    fn take_now(&self, taken: &mut Vec<Bytes>) -> bool {
        taken.clear();
        let mut waiting = self.lock();
        let mut bytes = 0;
        for class in 0..waiting.classes.len() {
            while let Some(frame) = waiting.classes[class].front() {
                if !taken.is_empty() && bytes + frame.len() > COALESCE_BYTES_MAX {
                    break;
                }
                bytes += frame.len();
                if let Some(frame) = waiting.classes[class].pop_front() {
                    taken.push(frame);
                }
            }
        }
        waiting.bytes -= bytes;
        self.total_bytes.fetch_sub(bytes, Ordering::Relaxed);
        !taken.is_empty()
    }

    fn lock(&self) -> std::sync::MutexGuard<'_, Waiting> {
        // A panic while holding it is a bug elsewhere; the plain data inside is still whole.
        self.waiting.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Drop for Queue {
    fn drop(&mut self) {
        let bytes = self.lock().bytes;
        self.total_bytes.fetch_sub(bytes, Ordering::Relaxed);
    }
}

fn rank(class: Class) -> usize {
    match class {
        Class::Directive => 0,
        Class::Member => 1,
        Class::Event => 2,
        Class::Bulk => 3,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn queue(bytes_max: usize) -> (Queue, Arc<AtomicUsize>) {
        let total = Arc::new(AtomicUsize::new(0));
        (Queue::new(bytes_max, total.clone(), 1 << 30, Arc::default()), total)
    }

    #[tokio::test]
    async fn directives_go_before_members_before_events_before_bulk() {
        let (queue, total) = queue(1_000);
        queue.push(Class::Bulk, Bytes::from_static(b"bulk")).unwrap();
        queue.push(Class::Event, Bytes::from_static(b"event")).unwrap();
        queue.push(Class::Directive, Bytes::from_static(b"directive")).unwrap();
        queue.push(Class::Member, Bytes::from_static(b"member")).unwrap();
        queue.push(Class::Event, Bytes::from_static(b"event 2")).unwrap();
        let mut taken = Vec::new();
        queue.take(0, &mut taken).await;
        assert_eq!(taken, ["directive", "member", "event", "event 2", "bulk"]);
        assert_eq!(total.load(Ordering::Relaxed), 0);
    }

    #[tokio::test]
    async fn bulk_leaves_in_bounded_portions() {
        let (queue, _) = queue(1 << 20);
        for _ in 0..10 {
            queue.push(Class::Bulk, Bytes::from(vec![0; 60_000])).unwrap();
        }
        let mut taken = Vec::new();
        queue.take(0, &mut taken).await;
        assert_eq!(taken.len(), 2);
        queue.push(Class::Directive, Bytes::from_static(b"directive")).unwrap();
        queue.take(0, &mut taken).await;
        assert_eq!(taken[0], "directive");
    }

    #[test]
    fn a_directive_is_never_refused_and_drops_what_matters_least() {
        let (queue, total) = queue(10);
        queue.push(Class::Bulk, Bytes::from_static(b"1234")).unwrap();
        queue.push(Class::Event, Bytes::from_static(b"12345")).unwrap();
        queue.push(Class::Directive, Bytes::from_static(b"first")).unwrap();
        queue.push(Class::Directive, Bytes::from_static(b"second")).unwrap();
        let mut taken = Vec::new();
        assert!(queue.take_now(&mut taken));
        assert_eq!(taken, ["second"]);
        assert_eq!(total.load(Ordering::Relaxed), 0);
    }

    #[tokio::test]
    async fn one_connection_writes_at_a_time() {
        let (queue, _) = queue(10);
        queue.hand_to(2);
        queue.push(Class::Event, Bytes::from_static(b"event")).unwrap();
        let (mut first, mut second) = (Vec::new(), Vec::new());
        tokio::select! {
            biased;
            () = queue.take(1, &mut first) => panic!("it is not its turn"),
            () = queue.take(2, &mut second) => assert_eq!(second, ["event"]),
        }
        queue.push(Class::Event, Bytes::from_static(b"next")).unwrap();
        tokio::join!(queue.take(1, &mut first), async { queue.hand_to(1) });
        assert_eq!(first, ["next"]);
    }

    #[test]
    fn slow_peers_share_one_limit_and_silence_nobody_else() {
        let total = Arc::new(AtomicUsize::new(0));
        let queues = [0, 1, 2].map(|_| Queue::new(10, total.clone(), 16, Arc::default()));
        queues[0].push(Class::Bulk, Bytes::from_static(b"12345678")).unwrap();
        queues[1].push(Class::Bulk, Bytes::from_static(b"1234")).unwrap();
        let full = queues[1].push(Class::Bulk, Bytes::from_static(b"12345")).unwrap_err();
        assert_eq!(full, Full { queued_bytes: 12, bytes_max: 16 });
        queues[2].push(Class::Member, Bytes::from_static(b"12345")).unwrap();
    }

    #[test]
    fn what_does_not_fit_is_refused_and_nothing_is_lost_or_counted() {
        let (queue, total) = queue(10);
        queue.push(Class::Event, Bytes::from_static(b"12345678")).unwrap();
        let full = queue.push(Class::Member, Bytes::from_static(b"123")).unwrap_err();
        assert_eq!(full, Full { queued_bytes: 8, bytes_max: 10 });
        assert_eq!(total.load(Ordering::Relaxed), 8);
        drop(queue);
        assert_eq!(total.load(Ordering::Relaxed), 0);
    }
}
