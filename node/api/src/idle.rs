//! Idle connections. At the connection limit, the one that has been idle longest is evicted for a new one.

use std::pin::Pin;
use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering};
use std::sync::{Arc, Mutex, PoisonError};
use std::task::{Context, Poll};

use axum::body::Body;
use bytes::Bytes;
use hyper::body::{Frame, SizeHint};
use tokio::sync::Notify;

/// The value of [`ConnectionState::idle_since`] while a request is in progress.
const BUSY: u64 = 0;

tokio::task_local! {
    /// The state of the connection that the current task serves.
    pub(super) static CONNECTION_STATE: Arc<ConnectionState>;
}

/// State shared by a listener's connections, including the logical clock that orders them by idle time.
#[derive(Debug)]
struct ListenerState {
    clock: AtomicU64,
    became_idle: Notify,
    /// Number of open streams and long polls.
    stream_count: AtomicUsize,
}

/// The future that takes over a connection after a protocol upgrade.
type UpgradeTask = Pin<Box<dyn Future<Output = ()> + Send>>;

/// The idle state of one connection, updated by its task.
pub(super) struct ConnectionState {
    /// Logical time at which the connection became idle.
    idle_since: AtomicU64,
    listener: Arc<ListenerState>,
    close: Notify,
    upgrade: Mutex<Option<UpgradeTask>>,
}

impl ConnectionState {
    /// Sets the future to run after the response to the current request, which ends HTTP on this connection.
    pub(super) fn set_upgrade(&self, task: impl Future<Output = ()> + Send + 'static) {
        *self.upgrade.lock().unwrap_or_else(PoisonError::into_inner) = Some(Box::pin(task));
    }

    pub(super) fn take_upgrade(&self) -> Option<UpgradeTask> {
        self.upgrade.lock().unwrap_or_else(PoisonError::into_inner).take()
    }

    fn mark_idle(&self) {
        let tick = self.listener.clock.fetch_add(1, Ordering::Relaxed);
        self.idle_since.store(tick, Ordering::Relaxed);
        self.listener.became_idle.notify_one();
    }

    /// Completes when the connection is evicted.
    pub(super) async fn closed(&self) {
        self.close.notified().await;
    }
}

/// The connections of one listener.
pub(super) struct Connections {
    open: Vec<Arc<ConnectionState>>,
    listener: Arc<ListenerState>,
}

impl Connections {
    pub(super) fn new() -> Connections {
        let (clock, became_idle) = (AtomicU64::new(BUSY + 1), Notify::new());
        Connections {
            open: Vec::new(),
            listener: Arc::new(ListenerState {
                clock,
                became_idle,
                stream_count: AtomicUsize::new(0),
            }),
        }
    }

    /// Registers a connection, which is idle until its first request.
    pub(super) fn add(&mut self) -> Arc<ConnectionState> {
        self.open.retain(|state| Arc::strong_count(state) > 1);
        let (idle_since, listener) = (AtomicU64::new(BUSY), self.listener.clone());
        let state = ConnectionState {
            idle_since,
            listener,
            close: Notify::new(),
            upgrade: Mutex::default(),
        };
        let state = Arc::new(state);
        state.mark_idle();
        self.open.push(state.clone());
        state
    }

    /// Evicts the longest-idle connection. Waits if all are busy.
    pub(super) async fn close_idle(&mut self) {
        self.open.retain(|state| Arc::strong_count(state) > 1);
        let idle_since = |state: &&Arc<ConnectionState>| state.idle_since.load(Ordering::Relaxed);
        loop {
            let idle = self.open.iter().filter(|state| idle_since(state) != BUSY);
            if let Some(oldest) = idle.min_by_key(idle_since) {
                return oldest.close.notify_one();
            }
            self.listener.became_idle.notified().await;
        }
    }
}

/// Marks a connection as busy until the last byte of the response is sent.
pub(super) struct Busy(Arc<ConnectionState>);

impl Busy {
    pub(super) fn new(state: Arc<ConnectionState>) -> Busy {
        state.idle_since.store(BUSY, Ordering::Relaxed);
        Busy(state)
    }
}

impl Drop for Busy {
    fn drop(&mut self) {
        self.0.mark_idle();
    }
}

/// A permit for a stream or long poll. Fewer exist than connections, so short requests are always served.
pub(super) struct StreamPermit(Arc<ListenerState>);

impl StreamPermit {
    /// Returns `None` if `count_max` permits are in use on this listener.
    pub(super) fn acquire(state: &ConnectionState, count_max: usize) -> Option<StreamPermit> {
        let before = state.listener.stream_count.fetch_add(1, Ordering::Relaxed);
        Some(StreamPermit(state.listener.clone())).filter(|_| before < count_max)
    }
}

impl Drop for StreamPermit {
    fn drop(&mut self) {
        self.0.stream_count.fetch_sub(1, Ordering::Relaxed);
    }
}

/// A response body that holds its guards until it is dropped.
pub(super) struct GuardedBody {
    pub(super) body: Body,
    pub(super) _busy: Busy,
    pub(super) _permit: Option<StreamPermit>,
}

impl hyper::body::Body for GuardedBody {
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
