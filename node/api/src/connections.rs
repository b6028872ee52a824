//! API connections: the concurrency limit and idle timeouts.

use std::convert::Infallible;
use std::sync::Arc;
use std::time::Duration;

use axum::Router;
use axum::http::header::{ACCEPT, CONNECTION};
use axum::http::{Request, StatusCode};
use axum::response::{IntoResponse as _, Response};
use axum::serve::Listener;
use cairn_agent::descriptors;
use cairn_types::problem::Problem;
use hyper::server::conn::http1;
use hyper::service::{Service as _, service_fn};
use hyper_util::rt::{TokioIo, TokioTimer};
use hyper_util::service::TowerToHyperService;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::sync::{Semaphore, watch};
use tokio::task::JoinSet;

use crate::idle::{Busy, CONNECTION_STATE, Connections, GuardedBody, StreamPermit};
use crate::wait;

/// Limits of one listener.
#[derive(Clone, Copy, Debug)]
pub(super) struct Limits {
    /// Maximum number of concurrent connections. A new connection evicts the longest-idle connection, or
    /// waits if all are busy. A host's games and tools need a few dozen, and a client that leaks connections
    /// must not exhaust the agent's file descriptors.
    pub(super) count_max: usize,
    /// Maximum number of concurrent streams and long polls. Further requests are rejected.
    pub(super) streams_max: usize,
    /// Timeout for receiving request headers, which also closes idle keep-alive connections.
    pub(super) header_timeout: Duration,
}

impl Limits {
    /// Returns the concurrency limit for a long-lived request, or `None` for a short request. A publish is
    /// usually short, but can wait for other nodes, so it leaves a few connections for health probes.
    fn for_request<B>(&self, request: &Request<B>) -> Option<usize> {
        // These answer at once, whatever the client accepts.
        if matches!(request.uri().path(), "/livez" | "/readyz" | "/metrics") {
            return None;
        }
        let spare = self.count_max.saturating_sub(self.streams_max).div_ceil(4);
        match is_long_lived(request) {
            true => Some(self.streams_max),
            false => request.uri().path().starts_with("/v1/events").then(|| self.count_max - spare),
        }
    }
}

impl Default for Limits {
    fn default() -> Limits {
        let count_max = descriptors::share(1_280);
        Limits {
            count_max,
            streams_max: count_max * 4 / 5,
            header_timeout: Duration::from_secs(60),
        }
    }
}

/// Runs the handler on each connection until `stopping` is true, then waits for open requests.
pub(super) async fn serve<L, C>(
    mut listener: L,
    mut stopping: watch::Receiver<bool>,
    limits: Limits,
    handler: impl Fn(L::Io, L::Addr) -> C,
) where
    L: Listener,
    C: Future<Output = ()> + Send + 'static,
{
    let permits = Arc::new(Semaphore::new(limits.count_max));
    let mut open = JoinSet::new();
    let mut connections = Connections::new();
    let mut pending = None;
    loop {
        let accepted = async {
            if pending.is_none() {
                pending = Some(listener.accept().await);
            }
            if permits.available_permits() == 0 {
                connections.close_idle().await;
            }
            permits.clone().acquire_owned().await
        };
        let permit = tokio::select! {
            permit = accepted => permit,
            // The sender is dropped only with the server.
            _ = stopping.wait_for(|stopping| *stopping) => break,
            Some(_) = open.join_next(), if !open.is_empty() => continue,
        };
        let Some((io, peer)) = pending.take() else { continue };
        let connection = handler(io, peer);
        open.spawn(CONNECTION_STATE.scope(connections.add(), async move {
            connection.await;
            drop(permit);
        }));
    }
    while open.join_next().await.is_some() {}
}

/// Serves requests until the client disconnects or the server stops.
pub(super) async fn serve_connection(
    io: impl AsyncRead + AsyncWrite + Send + Unpin + 'static,
    routes: Router,
    mut stopping: watch::Receiver<bool>,
    limits: Limits,
) {
    let state = CONNECTION_STATE.get();
    let (routes, shared) = (TowerToHyperService::new(routes), state.clone());
    let service = service_fn(move |request: Request<_>| {
        let _busy = Busy::new(shared.clone());
        let streams_max = limits.for_request(&request);
        let (_permit, future) =
            match streams_max.map(|streams_max| StreamPermit::acquire(&shared, streams_max)) {
                Some(None) => (None, None),
                permit => (permit.flatten(), Some(routes.call(request))),
            };
        async move {
            let response = match future {
                Some(future) => future.await?,
                None => overloaded(streams_max.unwrap_or_default()),
            };
            Ok::<_, Infallible>(response.map(|body| GuardedBody { body, _busy, _permit }))
        }
    });
    let connection = http1::Builder::new()
        .timer(TokioTimer::new())
        .header_read_timeout(limits.header_timeout)
        .serve_connection(TokioIo::new(io), service)
        .with_upgrades();
    let mut connection = std::pin::pin!(connection);
    let stop = async {
        tokio::select! {
            // The sender is dropped only with the server.
            _ = stopping.wait_for(|stopping| *stopping) => {}
            () = state.closed() => {}
        }
    };
    let ended = tokio::select! {
        ended = connection.as_mut() => ended,
        () = stop => {
            connection.as_mut().graceful_shutdown();
            connection.await
        }
    };
    // Connection errors are caused by clients, so log them at debug level only.
    if let Err(error) = ended {
        tracing::debug!(%error, "API connection closed with an error");
    }
    if let Some(next) = state.take_upgrade() {
        next.await;
    }
}

/// Returns whether a request is a stream or a long poll.
fn is_long_lived<B>(request: &Request<B>) -> bool {
    let accept = request.headers().get(ACCEPT).and_then(|accept| accept.to_str().ok());
    let mut waits = request
        .uri()
        .query()
        .unwrap_or_default()
        .split('&')
        .filter_map(|pair| pair.strip_prefix("wait="));
    accept.is_some_and(|accept| accept.contains("text/event-stream"))
        || waits.any(|wait| wait::parse(Some(wait)) != Ok(Duration::ZERO))
}

fn overloaded(streams_max: usize) -> Response {
    let problem = Problem::of(
        StatusCode::SERVICE_UNAVAILABLE,
        "too-many-streams",
        "too many streams, long polls and publishes are open",
    )
    .detail(format!("the limit of {streams_max} on this listener is reached"))
    .hint("close unused streams, or retry");
    ([(CONNECTION, "close")], problem).into_response()
}

#[cfg(test)]
mod tests {
    use axum::routing::get;
    use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
    use tokio::net::{TcpListener, TcpStream};

    use super::*;

    async fn server(limits: Limits) -> (std::net::SocketAddr, watch::Sender<bool>) {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let addr = listener.local_addr().unwrap();
        let (stop, stopping) = watch::channel(false);
        let routes = Router::new().route("/", get(|| async { "here" }));
        let routes = routes.route("/long", get(std::future::pending::<&str>));
        let routes = routes.route("/other", get(upgrade_and_idle));
        let shutdown = stopping.clone();
        tokio::spawn(serve(listener, stopping, limits, move |io, _| {
            serve_connection(io, routes.clone(), shutdown.clone(), limits)
        }));
        (addr, stop)
    }

    /// Upgrades the connection, and leaves it idle.
    async fn upgrade_and_idle(request: axum::extract::Request) -> axum::http::StatusCode {
        let (state, upgraded) = (CONNECTION_STATE.get(), hyper::upgrade::on(request));
        let own = state.clone();
        state.set_upgrade(async move {
            let _io = upgraded.await.unwrap();
            own.closed().await;
        });
        axum::http::StatusCode::SWITCHING_PROTOCOLS
    }

    async fn round_trip(stream: &mut TcpStream) {
        stream.write_all(b"GET / HTTP/1.1\r\nhost: x\r\n\r\n").await.unwrap();
        let mut response = Vec::new();
        while !response.ends_with(b"here") {
            assert_ne!(stream.read_buf(&mut response).await.unwrap(), 0, "unexpected EOF");
        }
        assert!(response.starts_with(b"HTTP/1.1 200"));
    }

    #[test]
    fn health_probes_never_count_as_streams() {
        let limits = Limits { streams_max: 3, ..Limits::default() };
        for (path, expected) in [("/livez", None), ("/readyz", None), ("/v1/events", Some(3))] {
            let request = Request::get(path).header(ACCEPT, "text/event-stream").body(()).unwrap();
            assert_eq!(limits.for_request(&request), expected, "{path}");
        }
    }

    #[tokio::test]
    async fn connection_over_limit_evicts_longest_idle() {
        let limits = Limits { count_max: 2, ..Limits::default() };
        let (addr, _stop) = server(limits).await;
        let mut open = Vec::new();
        for _ in 0..2 {
            open.push(TcpStream::connect(addr).await.unwrap());
            round_trip(open.last_mut().unwrap()).await;
        }
        round_trip(&mut open[0]).await;
        let mut third = TcpStream::connect(addr).await.unwrap();
        round_trip(&mut third).await;
        assert_eq!(open[1].read(&mut [0]).await.unwrap(), 0, "expected EOF");
        round_trip(&mut open[0]).await;
    }

    #[tokio::test]
    async fn idle_upgraded_connection_is_evicted() {
        let limits = Limits { count_max: 1, ..Limits::default() };
        let (addr, _stop) = server(limits).await;
        let mut stream = TcpStream::connect(addr).await.unwrap();
        let request =
            b"GET /other HTTP/1.1\r\nhost: x\r\nconnection: upgrade\r\nupgrade: x\r\n\r\n";
        stream.write_all(request).await.unwrap();
        let mut response = Vec::new();
        while !response.ends_with(b"\r\n\r\n") {
            assert_ne!(stream.read_buf(&mut response).await.unwrap(), 0, "unexpected EOF");
        }
        round_trip(&mut TcpStream::connect(addr).await.unwrap()).await;
        assert_eq!(stream.read(&mut [0]).await.unwrap(), 0, "expected EOF");
    }

    #[tokio::test]
    async fn connection_over_limit_waits_while_all_are_busy() {
        let limits = Limits { count_max: 2, ..Limits::default() };
        let (addr, _stop) = server(limits).await;
        let mut open = Vec::new();
        for _ in 0..2 {
            let mut stream = TcpStream::connect(addr).await.unwrap();
            round_trip(&mut stream).await;
            stream.write_all(b"GET /long HTTP/1.1\r\nhost: x\r\n\r\n").await.unwrap();
            open.push(stream);
        }
        let mut third = TcpStream::connect(addr).await.unwrap();
        let result = tokio::time::timeout(Duration::from_millis(50), round_trip(&mut third)).await;
        assert!(result.is_err(), "the third was served");
        drop(open.pop());
        let mut response = [0; 12];
        third.read_exact(&mut response).await.unwrap();
        assert_eq!(&response, b"HTTP/1.1 200");
    }

    #[tokio::test]
    async fn missing_or_partial_headers_time_out() {
        let limits = Limits { header_timeout: Duration::from_millis(20), ..Limits::default() };
        let (addr, _stop) = server(limits).await;
        for sent in ["", "GET / HT"] {
            let mut stream = TcpStream::connect(addr).await.unwrap();
            stream.write_all(sent.as_bytes()).await.unwrap();
            let mut rest = Vec::new();
            stream.read_to_end(&mut rest).await.unwrap();
        }
    }

    #[tokio::test]
    async fn shutdown_closes_idle_connections() {
        let (addr, stop) = server(Limits::default()).await;
        let mut stream = TcpStream::connect(addr).await.unwrap();
        round_trip(&mut stream).await;
        stop.send(true).unwrap();
        let mut rest = Vec::new();
        stream.read_to_end(&mut rest).await.unwrap();
    }
}
