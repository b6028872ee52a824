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

use crate::idle::{Answer, Busy, Connections, Held, USAGE};
use crate::wait;

/// Bounds of one socket.
#[derive(Clone, Copy, Debug)]
pub(super) struct Limits {
    /// Connections served at once. One more takes the place of the one that has been silent longest,
    /// or waits when all are used: games and tools of one machine need some dozens, and a program that
    /// leaks connections must not take the agent's file descriptors.
    pub(super) count_max: usize,
    /// Streams and long polls at once. One more is refused.
    pub(super) held_max: usize,
    /// How long a connection may take to say what it wants, also between two requests. One that
    /// says nothing is closed.
    pub(super) header_timeout: Duration,
}

impl Limits {
    /// How many requests may be waiting for this one to be served; `None` if it does not wait. A publish is usually
    /// short, but can wait for other nodes, so it leaves a few connections to health probes.
    fn of<B>(&self, request: &Request<B>) -> Option<usize> {
        let spare = self.count_max.saturating_sub(self.held_max).div_ceil(4);
        match is_held(request) {
            true => Some(self.held_max),
            false => request.uri().path().starts_with("/v1/events").then(|| self.count_max - spare),
        }
    }
}

impl Default for Limits {
    fn default() -> Limits {
        let count_max = descriptors::share(1_280);
        Limits { count_max, held_max: count_max * 4 / 5, header_timeout: Duration::from_secs(60) }
    }
}

/// Accepts until `stopping` is true, then lets open requests end. `speak` is all that happens on one
/// connection.
pub(super) async fn serve<L, C>(
    mut listener: L,
    mut stopping: watch::Receiver<bool>,
    limits: Limits,
    speak: impl Fn(L::Io, L::Addr) -> C,
) where
    L: Listener,
    C: Future<Output = ()> + Send + 'static,
{
    let places = Arc::new(Semaphore::new(limits.count_max));
    let mut open = JoinSet::new();
    let mut connections = Connections::new();
    let mut arrived = None;
    loop {
        let accepted = async {
            if arrived.is_none() {
                arrived = Some(listener.accept().await);
            }
            if places.available_permits() == 0 {
                connections.close_idle().await;
            }
            places.clone().acquire_owned().await
        };
        let place = tokio::select! {
            place = accepted => place,
            // The sender is gone only when the server is.
            _ = stopping.wait_for(|stopping| *stopping) => break,
            Some(_) = open.join_next(), if !open.is_empty() => continue,
        };
        let Some((io, peer)) = arrived.take() else { continue };
        let connection = speak(io, peer);
        open.spawn(USAGE.scope(connections.add(), async move {
            connection.await;
            drop(place);
        }));
    }
    while open.join_next().await.is_some() {}
}

/// Answers requests until the client leaves or the server stops.
pub(super) async fn answer(
    io: impl AsyncRead + AsyncWrite + Send + Unpin + 'static,
    routes: Router,
    mut stopping: watch::Receiver<bool>,
    limits: Limits,
) {
    let usage = USAGE.get();
    let (routes, used) = (TowerToHyperService::new(routes), usage.clone());
    let answered = service_fn(move |request: Request<_>| {
        let _busy = Busy::new(used.clone());
        let held_max = limits.of(&request);
        let (_held, answer) = match held_max.map(|held_max| Held::take(&used, held_max)) {
            Some(None) => (None, None),
            held => (held.flatten(), Some(routes.call(request))),
        };
        async move {
            let response = match answer {
                Some(answer) => answer.await?,
                None => overloaded(held_max.unwrap_or_default()),
            };
            Ok::<_, Infallible>(response.map(|body| Answer { body, _busy, _held }))
        }
    });
    let connection = http1::Builder::new()
        .timer(TokioTimer::new())
        .header_read_timeout(limits.header_timeout)
        .serve_connection(TokioIo::new(io), answered)
        .with_upgrades();
    let mut connection = std::pin::pin!(connection);
    let stop = async {
        tokio::select! {
            // The sender is gone only when the server is.
            _ = stopping.wait_for(|stopping| *stopping) => {}
            () = usage.closed() => {}
        }
    };
    let ended = tokio::select! {
        ended = connection.as_mut() => ended,
        () = stop => {
            connection.as_mut().graceful_shutdown();
            connection.await
        }
    };
    // How a client's connection ends is the client's business.
    if let Err(error) = ended {
        tracing::debug!(%error, "API connection closed with an error");
    }
    if let Some(next) = usage.next() {
        next.await;
    }
}

/// Whether a request asks for a stream, or may be held until something changes.
fn is_held<B>(request: &Request<B>) -> bool {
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

fn overloaded(held_max: usize) -> Response {
    let problem = Problem::of(
        StatusCode::SERVICE_UNAVAILABLE,
        "too-many-streams",
        "too many streams, long polls and publishes are open",
    )
    .detail(format!("the limit of {held_max} on this listener is reached"))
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
        let routes = routes.route("/other", get(other));
        let until = stopping.clone();
        tokio::spawn(serve(listener, stopping, limits, move |io, _| {
            answer(io, routes.clone(), until.clone(), limits)
        }));
        (addr, stop)
    }

    /// Speaks no HTTP after this, and nothing else either.
    async fn other(request: axum::extract::Request) -> axum::http::StatusCode {
        let (usage, upgraded) = (USAGE.get(), hyper::upgrade::on(request));
        let own = usage.clone();
        usage.goes_on_with(async move {
            let _io = upgraded.await.unwrap();
            own.closed().await;
        });
        axum::http::StatusCode::SWITCHING_PROTOCOLS
    }

    async fn ask(stream: &mut TcpStream) {
        stream.write_all(b"GET / HTTP/1.1\r\nhost: x\r\n\r\n").await.unwrap();
        let mut answer = Vec::new();
        while !answer.ends_with(b"here") {
            assert_ne!(stream.read_buf(&mut answer).await.unwrap(), 0, "it was closed");
        }
        assert!(answer.starts_with(b"HTTP/1.1 200"));
    }

    #[tokio::test]
    async fn one_connection_too_many_takes_the_place_of_the_one_that_was_silent_longest() {
        let limits = Limits { count_max: 2, ..Limits::default() };
        let (addr, _stop) = server(limits).await;
        let mut open = Vec::new();
        for _ in 0..2 {
            open.push(TcpStream::connect(addr).await.unwrap());
            ask(open.last_mut().unwrap()).await;
        }
        ask(&mut open[0]).await;
        let mut third = TcpStream::connect(addr).await.unwrap();
        ask(&mut third).await;
        assert_eq!(open[1].read(&mut [0]).await.unwrap(), 0, "it is closed");
        ask(&mut open[0]).await;
    }

    #[tokio::test]
    async fn a_connection_that_speaks_no_http_any_more_gives_way_like_others() {
        let limits = Limits { count_max: 1, ..Limits::default() };
        let (addr, _stop) = server(limits).await;
        let mut stream = TcpStream::connect(addr).await.unwrap();
        let request =
            b"GET /other HTTP/1.1\r\nhost: x\r\nconnection: upgrade\r\nupgrade: x\r\n\r\n";
        stream.write_all(request).await.unwrap();
        let mut answer = Vec::new();
        while !answer.ends_with(b"\r\n\r\n") {
            assert_ne!(stream.read_buf(&mut answer).await.unwrap(), 0, "it was closed");
        }
        ask(&mut TcpStream::connect(addr).await.unwrap()).await;
        assert_eq!(stream.read(&mut [0]).await.unwrap(), 0, "it is closed");
    }

    #[tokio::test]
    async fn one_connection_too_many_waits_while_all_are_used() {
        let limits = Limits { count_max: 2, ..Limits::default() };
        let (addr, _stop) = server(limits).await;
        let mut open = Vec::new();
        for _ in 0..2 {
            let mut stream = TcpStream::connect(addr).await.unwrap();
            ask(&mut stream).await;
            stream.write_all(b"GET /long HTTP/1.1\r\nhost: x\r\n\r\n").await.unwrap();
            open.push(stream);
        }
        let mut third = TcpStream::connect(addr).await.unwrap();
        let waits = tokio::time::timeout(Duration::from_millis(50), ask(&mut third)).await;
        assert!(waits.is_err(), "the third was served");
        drop(open.pop());
        let mut answer = [0; 12];
        third.read_exact(&mut answer).await.unwrap();
        assert_eq!(&answer, b"HTTP/1.1 200");
    }

    #[tokio::test]
    async fn who_says_nothing_or_half_a_request_is_closed() {
        let limits = Limits { header_timeout: Duration::from_millis(20), ..Limits::default() };
        let (addr, _stop) = server(limits).await;
        for said in ["", "GET / HT"] {
            let mut stream = TcpStream::connect(addr).await.unwrap();
            stream.write_all(said.as_bytes()).await.unwrap();
            let mut rest = Vec::new();
            stream.read_to_end(&mut rest).await.unwrap();
        }
    }

    #[tokio::test]
    async fn a_stop_ends_idle_connections() {
        let (addr, stop) = server(Limits::default()).await;
        let mut stream = TcpStream::connect(addr).await.unwrap();
        ask(&mut stream).await;
        stop.send(true).unwrap();
        let mut rest = Vec::new();
        stream.read_to_end(&mut rest).await.unwrap();
    }
}
