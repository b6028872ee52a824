//! Remote connections: TLS, authentication and a connection limit.

use std::net::SocketAddr;
use std::time::Duration;

use axum::{Extension, Router};
use cairn_agent::agent::AgentHandle;
use cairn_trust::key_auth::{self, ServerKey};
use cairn_trust::tls::HttpsServer;
use cairn_types::problem::Problem;
use tokio::net::TcpStream;
use tokio::sync::{Semaphore, watch};

use crate::connections::{self, Limits};
use crate::idle::CONNECTION_STATE;
use crate::key_access::ClientKeys;

/// Maximum number of remote connections. The rest of [`Limits`] is reserved for local clients.
const COUNT_MAX: usize = 896;
/// Number of open streams and long polls on the listener above which remote ones are rejected.
const STREAMS_MAX: usize = 768;

const HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(10);

/// The first byte of a TLS connection. Plain HTTP starts with a letter.
const TLS_HANDSHAKE: u8 = 22;

/// Serves the connections of a listener that has a certificate.
pub(super) struct Remote {
    tls: HttpsServer,
    listen: SocketAddr,
    routes: Router,
    permits: Semaphore,
    agent: AgentHandle,
}

impl Remote {
    pub(super) fn new(
        tls: HttpsServer,
        listen: SocketAddr,
        routes: Router,
        agent: AgentHandle,
    ) -> Remote {
        Remote { tls, listen, routes, permits: Semaphore::new(COUNT_MAX), agent }
    }

    /// Serves a connection. A loopback peer gets the `local` routes, unless it starts TLS.
    pub(super) async fn serve(
        &self,
        io: TcpStream,
        peer: SocketAddr,
        local: Router,
        mut stopping: watch::Receiver<bool>,
        limits: Limits,
    ) {
        if !requires_auth(self.listen, peer) {
            let state = CONNECTION_STATE.get();
            let first = tokio::select! {
                biased;
                first = first_byte(&io, limits.header_timeout) => first,
                _ = stopping.wait_for(|stopping| *stopping) => None,
                () = state.closed() => None,
            };
            match first {
                Some(TLS_HANDSHAKE) => {}
                Some(_) => return connections::serve_connection(io, local, stopping, limits).await,
                None => return,
            }
        }
        // Boxed, so that local connections do not pay for the size of the TLS state.
        Box::pin(self.serve_tls(io, stopping, limits)).await;
    }

    /// Performs the TLS handshake and serves the connection.
    async fn serve_tls(&self, io: TcpStream, stopping: watch::Receiver<bool>, limits: Limits) {
        let Ok(_permit) = self.permits.try_acquire() else {
            return self.agent.metrics().api_refused("connections-too-many");
        };
        let limits = Limits {
            count_max: limits.count_max.min(COUNT_MAX),
            streams_max: limits.streams_max.min(STREAMS_MAX),
            ..limits
        };
        if let Some(b'A'..=b'Z') = first_byte(&io, HANDSHAKE_TIMEOUT).await {
            self.agent.metrics().api_refused("no-tls");
            let routes = Router::new().fallback(async || tls_required());
            return connections::serve_connection(io, routes, stopping, limits).await;
        }
        let handshake = async {
            let mut tls = self.tls.accept(io).await.map_err(|error| error.to_string())?;
            let mut routes = self.routes.clone();
            if key_auth::is_requested(&tls) {
                let (key, keyring) = (self.server_key().await?, self.agent.verifier().keyring());
                let keys = key_auth::accept(&mut tls, &keyring, &key).await;
                let keys = keys.map_err(|error| format!("key authentication: {error}"))?;
                routes = routes.layer(Extension(ClientKeys(keys.into())));
            }
            Ok::<_, String>((tls, routes))
        };
        let reason = match tokio::time::timeout(HANDSHAKE_TIMEOUT, handshake).await {
            Ok(Ok((tls, routes))) => {
                return connections::serve_connection(tls, routes, stopping, limits).await;
            }
            Ok(Err(reason)) => reason,
            Err(_) => format!("TLS handshake timed out after {HANDSHAKE_TIMEOUT:?}"),
        };
        self.agent.metrics().api_refused("tls-failed");
        tracing::debug!(reason, "API connection refused: TLS handshake failed");
    }

    async fn server_key(&self) -> Result<ServerKey, String> {
        if !self.agent.is_controller() {
            return Ok(ServerKey::NotController);
        }
        let key = self.agent.controller_key().await.map_err(|error| error.to_string())?;
        Ok(key.map_or(ServerKey::Missing, ServerKey::Controller))
    }
}

/// Waits for the client's first byte without consuming it.
async fn first_byte(io: &TcpStream, timeout: Duration) -> Option<u8> {
    let mut first = [0];
    let peeked = tokio::time::timeout(timeout, io.peek(&mut first)).await;
    matches!(peeked, Ok(Ok(1))).then_some(first[0])
}

fn tls_required() -> Problem {
    Problem::bad("no-tls", "this address requires HTTPS", "the request used plain HTTP")
        .hint("use https:// in the address; `cairn` also needs #FINGERPRINT after it, or --token and --trust")
}

/// Loopback peers need no authentication, unless TLS was configured on a loopback-only listener.
fn requires_auth(listen: SocketAddr, peer: SocketAddr) -> bool {
    listen.ip().is_loopback() || !peer.ip().to_canonical().is_loopback()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn loopback_peers_skip_auth_unless_listener_is_loopback() {
        for (listen, peer, expected) in [
            ("0.0.0.0:1", "127.0.0.1:9", false),
            ("[::]:1", "[::1]:9", false),
            ("[::]:1", "[::ffff:127.0.0.1]:9", false),
            ("[::]:1", "[::ffff:10.0.0.1]:9", true),
            ("0.0.0.0:1", "10.0.0.1:9", true),
            ("10.0.0.1:1", "10.0.0.1:9", true),
            ("127.0.0.1:1", "127.0.0.1:9", true),
        ] {
            let [listen, peer] = [listen, peer].map(|addr| addr.parse().unwrap());
            assert_eq!(requires_auth(listen, peer), expected, "{listen} {peer}");
        }
    }
}
