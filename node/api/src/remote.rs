//! Remote connections: TLS, token authentication and a connection limit.

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use axum::Router;
use cairn_agent::telemetry::Metrics;
use cairn_trust::tls::HttpsServer;
use cairn_types::problem::Problem;
use tokio::net::TcpStream;
use tokio::sync::{Semaphore, watch};

use crate::connections::{self, Limits};

/// Maximum number of remote connections. The rest of [`Limits`] is reserved for local clients.
const COUNT_MAX: usize = 896;
/// Number of open streams and long polls on the listener above which remote ones are rejected.
const STREAMS_MAX: usize = 768;

const HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(10);

/// Serves connections from other hosts.
pub(super) struct Remote {
    tls: HttpsServer,
    listen: SocketAddr,
    routes: Router,
    permits: Semaphore,
    metrics: Arc<Metrics>,
}

impl Remote {
    pub(super) fn new(
        tls: HttpsServer,
        listen: SocketAddr,
        routes: Router,
        metrics: Arc<Metrics>,
    ) -> Remote {
        Remote { tls, listen, routes, permits: Semaphore::new(COUNT_MAX), metrics }
    }

    pub(super) fn requires_auth(&self, peer: SocketAddr) -> bool {
        requires_auth(self.listen, peer)
    }

    /// Performs the TLS handshake and serves the connection.
    pub(super) async fn serve(
        &self,
        io: TcpStream,
        stopping: watch::Receiver<bool>,
        limits: Limits,
    ) {
        let Ok(_permit) = self.permits.try_acquire() else {
            return self.metrics.api_refused("connections-too-many");
        };
        let limits = Limits {
            count_max: limits.count_max.min(COUNT_MAX),
            streams_max: limits.streams_max.min(STREAMS_MAX),
            ..limits
        };
        if let Ok(true) = tokio::time::timeout(HANDSHAKE_TIMEOUT, is_plaintext(&io)).await {
            self.metrics.api_refused("no-tls");
            let routes = Router::new().fallback(async || tls_required());
            return connections::serve_connection(io, routes, stopping, limits).await;
        }
        let reason = match tokio::time::timeout(HANDSHAKE_TIMEOUT, self.tls.accept(io)).await {
            Ok(Ok(tls)) => {
                return connections::serve_connection(tls, self.routes.clone(), stopping, limits)
                    .await;
            }
            Ok(Err(error)) => error.to_string(),
            Err(_) => format!("TLS handshake timed out after {HANDSHAKE_TIMEOUT:?}"),
        };
        self.metrics.api_refused("tls-failed");
        tracing::debug!(reason, "API connection refused: TLS handshake failed");
    }
}

/// Returns whether the client sent plain HTTP. A TLS handshake does not start with a letter.
async fn is_plaintext(io: &TcpStream) -> bool {
    let mut first = [0];
    matches!(io.peek(&mut first).await, Ok(1)) && first[0].is_ascii_uppercase()
}

fn tls_required() -> Problem {
    Problem::bad("no-tls", "this address requires HTTPS", "the request used plain HTTP")
        .hint("use https:// in the address; `cairn` also needs --token and --trust")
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
