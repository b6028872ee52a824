//! API connections: accepts them within a listener's [`Limits`], and serves HTTP on them.

use axum::Router;
use axum::body::Body;
use axum::http::Request;
use axum::response::Response;
use axum::serve::Listener;
use cairn_types::host;
use futures::future::{self, Either};
use futures::{FutureExt as _, TryFutureExt as _};
use hyper::body::Incoming;
use hyper::server::conn::http1;
use hyper::service::{Service as _, service_fn};
use hyper_util::rt::TokioIo;
use hyper_util::service::TowerToHyperService;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::sync::watch;
use tokio::task::JoinSet;

use crate::idle::{Busy, CONNECTION_STATE, Connections, GuardedBody};
use crate::limits::{Class, Limits};
use crate::{Api, outdated};

/// What a connection's requests pass before the router. As a layer of the router, it would cost each request
/// several allocations.
#[derive(Clone)]
pub(super) enum Front {
    /// The [`host`] check, then the response cache.
    Loopback(Api),
    /// Only the cache, because web pages cannot reach a Unix socket.
    Unix(Api),
    /// Nothing, because the router decides what the client may read.
    None,
}

impl Front {
    fn respond<B>(&self, request: &mut Request<B>) -> Option<Response> {
        match self {
            Front::Loopback(api) => host::rejection(request, &["/console", "/console/"])
                .or_else(|| api.cache.respond(&api.agent, request)),
            Front::Unix(api) => api.cache.respond(&api.agent, request),
            Front::None => None,
        }
    }
}

/// Runs the handler on each connection until `stopping` is true, then waits for open requests. The handler
/// is told whether the peer is remote, and must react to eviction; see [`crate::idle`].
pub(super) async fn serve<L, C>(
    mut listener: L,
    mut stopping: watch::Receiver<bool>,
    limits: Limits,
    is_remote: impl Fn(L::Addr) -> bool + Sync,
    handler: impl Fn(L::Io, bool) -> C,
) where
    L: Listener,
    C: Future<Output = ()> + Send + 'static,
{
    let mut open = JoinSet::new();
    let mut connections = Connections::new(limits);
    let mut pending = None;
    loop {
        let admitted = async {
            if pending.is_none() {
                let (io, peer) = listener.accept().await;
                pending = Some((io, is_remote(peer)));
            }
            let is_remote = matches!(pending, Some((_, true)));
            connections.admit(is_remote).await
        };
        let state = tokio::select! {
            state = admitted => state,
            // The sender is dropped only with the server.
            _ = stopping.wait_for(|stopping| *stopping) => break,
            Some(_) = open.join_next() => continue,
        };
        if let Some((io, is_remote)) = pending.take() {
            open.spawn(CONNECTION_STATE.scope(state, handler(io, is_remote)));
        }
    }
    while open.join_next().await.is_some() {}
}

/// Serves requests until the client disconnects or the server stops.
pub(super) async fn serve_connection(
    io: impl AsyncRead + AsyncWrite + Send + Unpin + 'static,
    routes: Router,
    front: Front,
    mut stopping: watch::Receiver<bool>,
) {
    let state = CONNECTION_STATE.get();
    let (routes, shared) = (TowerToHyperService::new(routes), state.clone());
    let service = service_fn(move |mut request: Request<Incoming>| {
        let class = Class::of(&request);
        let busy = Busy::acquire(&shared, class);
        let too_old = outdated::client_release(request.headers()).filter(|one| one.is_too_old());
        let immediate = match &busy {
            Err(limit) if class != Class::Probe => Some(class.overloaded(*limit)),
            _ if too_old.is_some() => None,
            _ => front.respond(&mut request),
        };
        let response = match (immediate, too_old) {
            (Some(response), _) => Either::Left(future::ok(response)),
            (None, Some(release)) => {
                let refusal = outdated::refuse(release, Body::new(request.into_body()));
                Either::Right(Either::Left(refusal.map(Ok).boxed()))
            }
            (None, None) => Either::Right(Either::Right(routes.call(request))),
        };
        response.map_ok(|response| response.map(|body| GuardedBody { body, _busy: busy.ok() }))
    });
    let connection = http1::Builder::new()
        // hyper would set a timer for each request; `timed_out` needs one for the connection.
        .header_read_timeout(None)
        .serve_connection(TokioIo::new(io), service)
        .with_upgrades();
    let mut connection = std::pin::pin!(connection);
    let stop = async {
        tokio::select! {
            biased;
            // The sender is dropped only with the server.
            _ = stopping.wait_for(|stopping| *stopping) => {}
            () = state.evicted() => {}
            () = state.timed_out() => {}
        }
    };
    let ended = tokio::select! {
        biased;
        ended = connection.as_mut() => ended,
        () = stop => {
            // A graceful shutdown would wait for the rest of the first request's headers.
            if state.is_new() {
                return;
            }
            connection.as_mut().graceful_shutdown();
            let Some(ended) = state.finish(connection).await else { return };
            ended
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

#[cfg(test)]
mod tests;
