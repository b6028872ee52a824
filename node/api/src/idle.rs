//! Idle connections. At the connection limit, the one that has been idle longest is evicted for a new one.

use std::pin::Pin;
use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering};
use std::sync::{Arc, Mutex, PoisonError};
use std::task::{Context, Poll};

use axum::body::Body;
use bytes::Bytes;
use hyper::body::{Frame, SizeHint};
use tokio::sync::Notify;

/// What [`Usage::silent`] is while a request is answered.
const BUSY: u64 = 0;

tokio::task_local! {
    /// Of the connection that a task serves.
    pub(super) static USAGE: Arc<Usage>;
}

/// The order in which the connections of one listener fall silent.
#[derive(Debug)]
struct Order {
    next: AtomicU64,
    fell_silent: Notify,
    /// The streams and long polls that are open.
    held_count: AtomicUsize,
}

/// What a connection does once it speaks no HTTP any more.
type Next = Pin<Box<dyn Future<Output = ()> + Send>>;

/// Whether a connection is used, as its own task says.
pub(super) struct Usage {
    /// Since when it is silent, in that order.
    silent: AtomicU64,
    order: Arc<Order>,
    close: Notify,
    next: Mutex<Option<Next>>,
}

impl Usage {
    /// Says what the connection does after the answer to this request, which is its last one.
    pub(super) fn goes_on_with(&self, next: impl Future<Output = ()> + Send + 'static) {
        *self.next.lock().unwrap_or_else(PoisonError::into_inner) = Some(Box::pin(next));
    }

    /// That, if anything.
    pub(super) fn next(&self) -> Option<Next> {
        self.next.lock().unwrap_or_else(PoisonError::into_inner).take()
    }

    fn rests(&self) {
        let place = self.order.next.fetch_add(1, Ordering::Relaxed);
        self.silent.store(place, Ordering::Relaxed);
        self.order.fell_silent.notify_one();
    }

    /// Completes when the connection is to end although its client says nothing.
    pub(super) async fn closed(&self) {
        self.close.notified().await;
    }
}

/// The connections of one listener.
pub(super) struct Connections {
    open: Vec<Arc<Usage>>,
    order: Arc<Order>,
}

impl Connections {
    pub(super) fn new() -> Connections {
        let (next, fell_silent) = (AtomicU64::new(BUSY + 1), Notify::new());
        Connections {
            open: Vec::new(),
            order: Arc::new(Order { next, fell_silent, held_count: AtomicUsize::new(0) }),
        }
    }

    /// One more; it is silent until it asks something.
    pub(super) fn add(&mut self) -> Arc<Usage> {
        self.open.retain(|usage| Arc::strong_count(usage) > 1);
        let (silent, order) = (AtomicU64::new(BUSY), self.order.clone());
        let usage = Usage { silent, order, close: Notify::new(), next: Mutex::default() };
        let usage = Arc::new(usage);
        usage.rests();
        self.open.push(usage.clone());
        usage
    }

    /// Ends the connection that has been silent longest; waits until one is silent.
    pub(super) async fn close_idle(&mut self) {
        self.open.retain(|usage| Arc::strong_count(usage) > 1);
        let silent = |usage: &&Arc<Usage>| usage.silent.load(Ordering::Relaxed);
        loop {
            let idle = self.open.iter().filter(|usage| silent(usage) != BUSY);
            if let Some(oldest) = idle.min_by_key(silent) {
                return oldest.close.notify_one();
            }
            self.order.fell_silent.notified().await;
        }
    }
}

/// Held while a request is answered, to the last byte of its body.
pub(super) struct Busy(Arc<Usage>);

impl Busy {
    pub(super) fn new(usage: Arc<Usage>) -> Busy {
        usage.silent.store(BUSY, Ordering::Relaxed);
        Busy(usage)
    }
}

impl Drop for Busy {
    fn drop(&mut self) {
        self.0.rests();
    }
}

/// The place of a stream or a long poll. They have fewer than there are connections, so that short requests are
/// always served.
pub(super) struct Held(Arc<Order>);

impl Held {
    /// `None` if `count_max` are taken on this listener.
    pub(super) fn take(usage: &Usage, count_max: usize) -> Option<Held> {
        let before = usage.order.held_count.fetch_add(1, Ordering::Relaxed);
        Some(Held(usage.order.clone())).filter(|_| before < count_max)
    }
}

impl Drop for Held {
    fn drop(&mut self) {
        self.0.held_count.fetch_sub(1, Ordering::Relaxed);
    }
}

/// The body of an answer.
pub(super) struct Answer {
    pub(super) body: Body,
    pub(super) _busy: Busy,
    pub(super) _held: Option<Held>,
}

impl hyper::body::Body for Answer {
    type Data = Bytes;
    type Error = axum::Error;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, axum::Error>>> {
        Pin::new(&mut self.body).poll_frame(context)
    }

    fn is_end_stream(&self) -> bool {
        self.body.is_end_stream()
    }

    fn size_hint(&self) -> SizeHint {
        self.body.size_hint()
    }
}
