//! Idle connections. At the connection limit, the one that has been idle longest is evicted for a new one.
//!
//! A connection is idle unless it holds a [`Busy`] permit, and there are fewer permits than connections. An
//! evicted connection must close at once or get a permit, so its task waits for the client only together
//! with [`ConnectionState::evicted`] or inside [`ConnectionState::finish`].

use std::future::poll_fn;
use std::pin::Pin;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::atomic::{AtomicBool, AtomicU64, AtomicUsize};
use std::sync::{Arc, Mutex, PoisonError, Weak};
use std::task::{Context, Poll};
use std::time::Duration;

use axum::body::Body;
use bytes::Bytes;
use futures::task::AtomicWaker;
use hyper::body::{Frame, SizeHint};
use tokio::sync::Notify;
use tokio::time::{Instant, sleep, sleep_until, timeout_at};

use crate::limits::{Class, Limits};

/// Time for a new connection to send a request before it can be evicted, so that the connections of a burst
/// do not evict each other.
const GRACE: Duration = Duration::from_millis(100);
/// Shortens [`GRACE`] if few connections are idle, so that a backlog of silent clients drains at 250 a second.
const GRACE_PER_IDLE: Duration = Duration::from_millis(4);
/// Time for an evicted connection to finish sending, after which it is closed.
const FINISH_TIMEOUT: Duration = Duration::from_secs(60);

/// The value of [`ConnectionState::idle_since`] before the first request.
const NEW: u64 = 0;
/// The value of [`ConnectionState::idle_since`] while a request is in progress.
const BUSY: u64 = u64::MAX;

tokio::task_local! {
    /// The state of the connection that the current task serves.
    pub(super) static CONNECTION_STATE: Arc<ConnectionState>;
}

/// Connections that share limits.
struct Pool {
    limits: Limits,
    busy_count: AtomicUsize,
}

/// State shared by a listener's connections.
struct ListenerState {
    all: Pool,
    remote: Pool,
    /// Notified when an evicted connection turns out to be busy.
    eviction_deferred: Notify,
}

/// The future that takes over a connection after a protocol upgrade.
type UpgradeTask = Pin<Box<dyn Future<Output = ()> + Send>>;

/// The idle state of one connection, updated by its task.
pub(super) struct ConnectionState {
    accepted: Instant,
    /// Nanoseconds after `accepted` at which the connection became idle.
    idle_since: AtomicU64,
    is_remote: bool,
    is_evicted: AtomicBool,
    task: AtomicWaker,
    listener: Arc<ListenerState>,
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

    /// Restarts the idle time.
    pub(super) fn touch(&self) {
        if self.idle_since().is_some() {
            self.mark_idle();
        }
    }

    fn mark_idle(&self) {
        self.idle_since.store((self.accepted.elapsed().as_nanos() as u64).max(NEW + 1), Relaxed);
    }

    /// Returns `None` while the connection is busy.
    fn idle_since(&self) -> Option<Instant> {
        let nanos = self.idle_since.load(Relaxed);
        (nanos != BUSY).then(|| self.accepted + Duration::from_nanos(nanos))
    }

    /// Returns whether no request has arrived yet.
    pub(super) fn is_new(&self) -> bool {
        self.idle_since.load(Relaxed) == NEW
    }

    fn pools(&self) -> impl Iterator<Item = &Pool> {
        std::iter::once(&self.listener.all).chain(self.is_remote.then_some(&self.listener.remote))
    }

    /// Completes once the connection is evicted.
    pub(super) async fn evicted(&self) {
        poll_fn(|context| {
            self.task.register(context.waker());
            if self.is_evicted.load(Relaxed) { Poll::Ready(()) } else { Poll::Pending }
        })
        .await;
        if self.is_new() {
            // Lets the runtime poll for I/O, so that a request that has already arrived is still answered.
            tokio::task::yield_now().await;
        }
    }

    /// Completes once the connection has been idle for [`Limits::header_timeout`].
    pub(super) async fn timed_out(&self) {
        let timeout = self.listener.all.limits.header_timeout;
        loop {
            let since = self.idle_since();
            sleep_until(since.unwrap_or_else(Instant::now) + timeout).await;
            if since.is_some() && since == self.idle_since() {
                return;
            }
        }
    }

    /// Runs `work`, which may wait for a client that does not read. After an eviction that counts as a
    /// stream: returns `None` if there is no permit for it, or after [`FINISH_TIMEOUT`].
    pub(super) async fn finish<T>(self: &Arc<Self>, work: impl Future<Output = T>) -> Option<T> {
        let abort = async {
            self.evicted().await;
            if self.idle_since().is_none() {
                self.listener.eviction_deferred.notify_one();
            }
            // This needs no waker: only `work` releases the permit, and it is polled first.
            poll_fn(|_| self.idle_since().map_or(Poll::Pending, Poll::Ready)).await;
            if let Ok(_busy) = Busy::acquire(self, Class::Stream) {
                self.listener.eviction_deferred.notify_one();
                sleep(FINISH_TIMEOUT).await;
            }
        };
        tokio::select! {
            biased;
            output = work => Some(output),
            () = abort => None,
        }
    }
}

/// The connections of one listener.
pub(super) struct Connections {
    open: Vec<Weak<ConnectionState>>,
    listener: Arc<ListenerState>,
}

impl Connections {
    pub(super) fn new(limits: Limits) -> Connections {
        let [all, remote] = [limits, limits.remote()]
            .map(|limits| Pool { limits, busy_count: AtomicUsize::new(0) });
        let listener = Arc::new(ListenerState { all, remote, eviction_deferred: Notify::new() });
        Connections { open: Vec::new(), listener }
    }

    /// Registers a connection, after evicting another if necessary. Restart this when a connection ends.
    pub(super) async fn admit(&mut self, is_remote: bool) -> Arc<ConnectionState> {
        while let Some(retry) = self.evict(is_remote) {
            let _ = timeout_at(retry, self.listener.eviction_deferred.notified()).await;
        }
        let state = Arc::new(ConnectionState {
            accepted: Instant::now(),
            idle_since: AtomicU64::new(NEW),
            is_remote,
            is_evicted: AtomicBool::new(false),
            task: AtomicWaker::new(),
            listener: self.listener.clone(),
            upgrade: Mutex::default(),
        });
        self.open.push(Arc::downgrade(&state));
        state
    }

    /// Returns `None` if another connection fits. Otherwise evicts the longest-idle connection of the full
    /// pool, and returns when to check again.
    fn evict(&mut self, is_remote: bool) -> Option<Instant> {
        self.open.retain(|state| state.strong_count() > 0);
        let open = || self.open.iter().filter_map(Weak::upgrade);
        let is_remote_full = is_remote
            && open().filter(|state| state.is_remote).count()
                >= self.listener.remote.limits.count_max;
        if !is_remote_full && self.open.len() < self.listener.all.limits.count_max {
            return None;
        }
        let pool = open().filter(|state| state.is_remote || !is_remote_full);
        let idle = pool.filter_map(|state| Some((state.idle_since()?, state)));
        let grace = GRACE.min(GRACE_PER_IDLE * idle.clone().count() as u32);
        if let Some((since, oldest)) = idle.min_by_key(|(since, _)| *since) {
            if oldest.is_new() && since.elapsed() < grace {
                return Some(since + grace);
            }
            oldest.is_evicted.store(true, Relaxed);
            oldest.task.wake();
        }
        Some(Instant::now() + GRACE)
    }
}

/// The permit of a request in progress, which protects its connection from eviction.
pub(super) struct Busy(Arc<ConnectionState>);

impl Busy {
    /// Fails with the limit that is reached.
    pub(super) fn acquire(state: &Arc<ConnectionState>, class: Class) -> Result<Busy, usize> {
        let (busy, mut reached) = (Busy(state.clone()), None);
        for pool in state.pools() {
            let limit = pool.limits.busy_max(class);
            if pool.busy_count.fetch_add(1, Relaxed) >= limit {
                reached = Some(limit);
            }
        }
        if let Some(limit) = reached {
            return Err(limit);
        }
        state.idle_since.store(BUSY, Relaxed);
        Ok(busy)
    }
}

impl Drop for Busy {
    fn drop(&mut self) {
        self.0.mark_idle();
        for pool in self.0.pools() {
            pool.busy_count.fetch_sub(1, Relaxed);
        }
    }
}

/// A response body that holds its request's permit until it is dropped.
pub(super) struct GuardedBody {
    pub(super) body: Body,
    pub(super) _busy: Option<Busy>,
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

#[cfg(test)]
mod tests {
    use futures::FutureExt as _;

    use super::*;

    #[tokio::test]
    async fn grace_shrinks_with_few_idle_connections() {
        let mut connections = Connections::new(Limits::new(1));
        let silent = connections.admit(false).await;
        let retry = connections.evict(false).unwrap();
        assert!(retry == silent.accepted + GRACE_PER_IDLE || silent.is_evicted.load(Relaxed));
    }

    #[tokio::test]
    async fn remote_clients_displace_only_each_other() {
        let mut connections = Connections::new(Limits::new(1_280));
        let local = connections.admit(false).await;
        local.touch();
        let (mut remote, mut permits) = (Vec::new(), Vec::new());
        for _ in 0..896 {
            let state = connections.admit(true).await;
            permits.extend(Busy::acquire(&state, Class::Short));
            remote.push(state);
        }
        assert_eq!(permits.len(), 880);
        assert!(connections.admit(true).now_or_never().is_none());
        assert!(remote.remove(880).is_evicted.load(Relaxed) && !local.is_evicted.load(Relaxed));
        assert!(connections.admit(true).now_or_never().is_some());
        assert!(Busy::acquire(&local, Class::Stream).is_ok());
    }
}
