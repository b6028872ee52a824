//! The send queue of one peer: bounded in bytes, prioritized by class.

use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering};
use std::sync::{Arc, Mutex, PoisonError};

use bytes::Bytes;
use cairn_gossip::{Class, SendQueue};
use tokio::sync::Notify;

use crate::telemetry::Metrics;

/// Maximum size of one write. It bounds the bulk data that a directive can wait behind, yet lets a burst of
/// small frames share one system call.
const COALESCE_BYTES_MAX: usize = 128 << 10;

/// The queue between the agent's loop and one peer's connections.
pub(crate) struct Queue {
    backlog: Mutex<SendQueue<Bytes>>,
    /// See [`Queue::set_preamble`].
    preamble: Mutex<Option<Bytes>>,
    /// Id of the connection that writes. A single writer preserves frame order.
    writer: AtomicU64,
    filled: Notify,
    bytes_max: usize,
    /// Total size of all peers' queues.
    total_bytes: Arc<AtomicUsize>,
    total_bytes_max: usize,
    metrics: Arc<Metrics>,
}

/// The frame did not fit, because the peer reads too slowly.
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
        let (backlog, writer, filled) = (Mutex::default(), AtomicU64::new(0), Notify::new());
        let preamble = Mutex::default();
        Queue {
            backlog,
            preamble,
            writer,
            filled,
            bytes_max,
            total_bytes,
            total_bytes_max,
            metrics,
        }
    }

    /// Makes connection `writer` the queue's only consumer.
    pub(crate) fn set_writer(&self, writer: u64) {
        if self.writer.swap(writer, Ordering::Relaxed) != writer {
            self.filled.notify_waiters();
        }
    }

    /// Sends `frame` before all other frames, but not until there is another frame to send.
    pub(crate) fn set_preamble(&self, frame: Bytes) {
        *self.preamble.lock().unwrap_or_else(PoisonError::into_inner) = Some(frame);
    }

    /// Adds an encoded frame as [`SendQueue::push`] does, also within the limit for all peers.
    pub(crate) fn push(&self, class: Class, frame: Bytes) -> Result<(), Full> {
        let mut backlog = self.lock();
        let queued_bytes = backlog.bytes();
        // An empty queue is exempt from the total limit, so that slow peers cannot starve the others.
        // Each queue exceeds the limit by at most one frame.
        let total = self.total_bytes.load(Ordering::Relaxed);
        let over_limit = queued_bytes > 0 && total + frame.len() > self.total_bytes_max;
        let fits_peer = queued_bytes + frame.len() <= self.bytes_max;
        if over_limit && fits_peer && class != Class::Directive {
            return Err(Full { queued_bytes: total, bytes_max: self.total_bytes_max });
        }
        if !backlog.push(class, frame.clone(), frame.len(), self.bytes_max) {
            return Err(Full { queued_bytes, bytes_max: self.bytes_max });
        }
        // Evictions can make the difference negative; the atomic addition wraps too.
        self.total_bytes.fetch_add(backlog.bytes().wrapping_sub(queued_bytes), Ordering::Relaxed);
        drop(backlog);
        self.metrics.frame_sent(&frame);
        self.filled.notify_waiters();
        Ok(())
    }

    /// Waits until `writer` is the current writer and the queue is not empty, then dequeues a batch by class
    /// and age. Cancel-safe: nothing is dequeued before the wait ends.
    pub(crate) async fn take(&self, writer: u64, batch: &mut Vec<Bytes>) {
        loop {
            let filled = self.filled.notified();
            tokio::pin!(filled);
            // Register before checking, so that no wakeup is lost.
            filled.as_mut().enable();
            if self.writer.load(Ordering::Relaxed) == writer && self.try_take(batch) {
                return;
            }
            filled.await;
        }
    }

    fn try_take(&self, batch: &mut Vec<Bytes>) -> bool {
        batch.clear();
        let mut backlog = self.lock();
        let (mut bytes, mut budget) = (0, usize::MAX);
        while let Some(frame) = backlog.pop(budget) {
            bytes += frame.len();
            budget = COALESCE_BYTES_MAX.saturating_sub(bytes);
            batch.push(frame);
        }
        self.total_bytes.fetch_sub(bytes, Ordering::Relaxed);
        let mut preamble = self.preamble.lock().unwrap_or_else(PoisonError::into_inner);
        if let Some(frame) = preamble.take_if(|_| !batch.is_empty()) {
            self.metrics.frame_sent(&frame);
            batch.insert(0, frame);
        }
        !batch.is_empty()
    }

    fn lock(&self) -> std::sync::MutexGuard<'_, SendQueue<Bytes>> {
        // Poisoning means a bug elsewhere. The plain data inside is still consistent.
        self.backlog.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Drop for Queue {
    fn drop(&mut self) {
        let bytes = self.lock().bytes();
        self.total_bytes.fetch_sub(bytes, Ordering::Relaxed);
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
    async fn frames_are_dequeued_by_class_priority() {
        let (queue, total) = queue(1_000);
        queue.push(Class::Bulk, Bytes::from_static(b"bulk")).unwrap();
        queue.push(Class::Event, Bytes::from_static(b"event")).unwrap();
        queue.push(Class::Directive, Bytes::from_static(b"directive")).unwrap();
        queue.push(Class::Member, Bytes::from_static(b"member")).unwrap();
        queue.push(Class::Event, Bytes::from_static(b"event 2")).unwrap();
        let mut batch = Vec::new();
        queue.take(0, &mut batch).await;
        assert_eq!(batch, ["directive", "member", "event", "event 2", "bulk"]);
        assert_eq!(total.load(Ordering::Relaxed), 0);
    }

    #[test]
    fn preamble_waits_for_the_next_frame_and_precedes_it() {
        let ((queue, _), mut batch) = (queue(10), Vec::new());
        queue.set_preamble(Bytes::from_static(b"hello"));
        assert!(!queue.try_take(&mut batch));
        for expected in [&["hello", "directive"][..], &["directive"]] {
            queue.push(Class::Directive, Bytes::from_static(b"directive")).unwrap();
            assert!(queue.try_take(&mut batch));
            assert_eq!(batch, expected);
        }
    }

    #[tokio::test]
    async fn bulk_batches_are_bounded() {
        let (queue, _) = queue(1 << 20);
        for _ in 0..10 {
            queue.push(Class::Bulk, Bytes::from(vec![0; 60_000])).unwrap();
        }
        let mut batch = Vec::new();
        queue.take(0, &mut batch).await;
        assert_eq!(batch.len(), 2);
        queue.push(Class::Directive, Bytes::from_static(b"directive")).unwrap();
        queue.take(0, &mut batch).await;
        assert_eq!(batch[0], "directive");
    }

    #[test]
    fn directive_evicts_lowest_priority_frames() {
        let (queue, total) = queue(10);
        queue.push(Class::Bulk, Bytes::from_static(b"1234")).unwrap();
        queue.push(Class::Event, Bytes::from_static(b"12345")).unwrap();
        queue.push(Class::Directive, Bytes::from_static(b"first")).unwrap();
        queue.push(Class::Directive, Bytes::from_static(b"second")).unwrap();
        let mut batch = Vec::new();
        assert!(queue.try_take(&mut batch));
        assert_eq!(batch, ["second"]);
        assert_eq!(total.load(Ordering::Relaxed), 0);
    }

    #[tokio::test]
    async fn one_connection_writes_at_a_time() {
        let (queue, _) = queue(10);
        queue.set_writer(2);
        queue.push(Class::Event, Bytes::from_static(b"event")).unwrap();
        let (mut first, mut second) = (Vec::new(), Vec::new());
        tokio::select! {
            biased;
            () = queue.take(1, &mut first) => panic!("connection 1 is not the writer"),
            () = queue.take(2, &mut second) => assert_eq!(second, ["event"]),
        }
        queue.push(Class::Event, Bytes::from_static(b"next")).unwrap();
        tokio::join!(queue.take(1, &mut first), async { queue.set_writer(1) });
        assert_eq!(first, ["next"]);
    }

    #[test]
    fn slow_peers_share_total_limit_without_starving_others() {
        let total = Arc::new(AtomicUsize::new(0));
        let queues = [0, 1, 2].map(|_| Queue::new(10, total.clone(), 16, Arc::default()));
        queues[0].push(Class::Bulk, Bytes::from_static(b"12345678")).unwrap();
        queues[1].push(Class::Bulk, Bytes::from_static(b"1234")).unwrap();
        let full = queues[1].push(Class::Bulk, Bytes::from_static(b"12345")).unwrap_err();
        assert_eq!(full, Full { queued_bytes: 12, bytes_max: 16 });
        queues[2].push(Class::Member, Bytes::from_static(b"12345")).unwrap();
    }

    #[test]
    fn rejected_frame_leaves_queue_unchanged() {
        let (queue, total) = queue(10);
        queue.push(Class::Event, Bytes::from_static(b"12345678")).unwrap();
        let full = queue.push(Class::Member, Bytes::from_static(b"123")).unwrap_err();
        assert_eq!(full, Full { queued_bytes: 8, bytes_max: 10 });
        assert_eq!(total.load(Ordering::Relaxed), 8);
        drop(queue);
        assert_eq!(total.load(Ordering::Relaxed), 0);
    }
}
