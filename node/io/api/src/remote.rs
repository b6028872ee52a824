//! Remote connections: TLS and authentication.

use std::net::SocketAddr;
use std::time::Duration;

use axum::{Extension, Router};
use cairn_agent::agent::AgentHandle;
use cairn_trust::key_auth::{self, ServerKey};
use cairn_trust::tls::HttpsServer;
use cairn_types::problem::Problem;
use tokio::net::TcpStream;
use tokio::sync::watch;

use crate::connections::{self, Front};
use crate::idle::CONNECTION_STATE;
use crate::key_access::ClientKeys;

const HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(10);

/// The first byte of a TLS connection. Plain HTTP starts with a letter.
const TLS_HANDSHAKE: u8 = 22;

/// Serves the connections of a listener that has a certificate.
pub(super) struct Remote {
    pub(super) tls: HttpsServer,
    pub(super) routes: Router,
    pub(super) agent: AgentHandle,
}

impl Remote {
    /// Serves a connection. A peer that needs no authentication gets its `local` routes, unless it starts TLS.
    pub(super) async fn serve(
        &self,
        io: TcpStream,
        local: Option<(Router, Front)>,
        mut stopping: watch::Receiver<bool>,
    ) {
        let (state, mut first) = (CONNECTION_STATE.get(), [0]);
        let has_byte = tokio::select! {
            biased;
            peeked = io.peek(&mut first) => matches!(peeked, Ok(1)),
            _ = stopping.wait_for(|stopping| *stopping) => return,
            () = state.evicted() => false,
            () = state.timed_out() => false,
            () = tokio::time::sleep(HANDSHAKE_TIMEOUT), if local.is_none() => false,
        };
        let (routes, front) = match (has_byte.then_some(first[0]), local) {
            (None, Some(_)) => return,
            (Some(first), Some(local)) if first != TLS_HANDSHAKE => local,
            (Some(b'A'..=b'Z'), None) => {
                self.agent.metrics().api_refused("no-tls");
                (Router::new().fallback(async || tls_required()), Front::None)
            }
            // Boxed, so that local connections do not pay for the size of the TLS state.
            _ => return Box::pin(self.serve_tls(io, stopping)).await,
        };
        connections::serve_connection(io, routes, front, stopping).await;
    }

    /// Performs the TLS handshake and serves the connection.
    async fn serve_tls(&self, io: TcpStream, stopping: watch::Receiver<bool>) {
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
        let state = CONNECTION_STATE.get();
        let result = tokio::select! {
            biased;
            result = tokio::time::timeout(HANDSHAKE_TIMEOUT, handshake) => result,
            () = state.evicted() => return self.agent.metrics().api_refused("connections-too-many"),
        };
        let reason = match result {
            Ok(Ok((tls, routes))) => {
                return connections::serve_connection(tls, routes, Front::None, stopping).await;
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

fn tls_required() -> Problem {
    Problem::bad("no-tls", "this address requires HTTPS", "the request used plain HTTP")
        .hint("use https:// in the address; `cairn` also needs #FINGERPRINT after it, or --token and --trust")
}

/// Loopback peers need no authentication, unless TLS was configured on a loopback-only listener.
pub(super) fn requires_auth(listen: SocketAddr, peer: SocketAddr) -> bool {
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
