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

/// Connections at once. [`Limits`] allows more: the rest is for this machine, whatever comes from
/// outside.
const COUNT_MAX: usize = 896;
/// Streams and long polls on the listener, beyond which one from outside is refused.
const HELD_MAX: usize = 768;

/// How long a handshake may take.
const HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(10);

/// What a connection from elsewhere is led to.
pub(super) struct Remote {
    tls: HttpsServer,
    listen: SocketAddr,
    routes: Router,
    places: Semaphore,
    metrics: Arc<Metrics>,
}

impl Remote {
    pub(super) fn new(
        tls: HttpsServer,
        listen: SocketAddr,
        routes: Router,
        metrics: Arc<Metrics>,
    ) -> Remote {
        Remote { tls, listen, routes, places: Semaphore::new(COUNT_MAX), metrics }
    }

    /// Whether a peer is to prove itself.
    pub(super) fn concerns(&self, peer: SocketAddr) -> bool {
        concerns(self.listen, peer)
    }

    /// One connection, from its handshake to its end.
    pub(super) async fn answer(
        &self,
        io: TcpStream,
        stopping: watch::Receiver<bool>,
        limits: Limits,
    ) {
        let Ok(_place) = self.places.try_acquire() else {
            return self.metrics.api_refused("connections-too-many");
        };
        let limits = Limits {
            count_max: limits.count_max.min(COUNT_MAX),
            held_max: limits.held_max.min(HELD_MAX),
            ..limits
        };
        if let Ok(true) = tokio::time::timeout(HANDSHAKE_TIMEOUT, speaks_plainly(&io)).await {
            self.metrics.api_refused("no-tls");
            let routes = Router::new().fallback(async || wants_tls());
            return connections::answer(io, routes, stopping, limits).await;
        }
        let reason = match tokio::time::timeout(HANDSHAKE_TIMEOUT, self.tls.accept(io)).await {
            Ok(Ok(tls)) => {
                return connections::answer(tls, self.routes.clone(), stopping, limits).await;
            }
            Ok(Err(error)) => error.to_string(),
            Err(_) => format!("TLS handshake timed out after {HANDSHAKE_TIMEOUT:?}"),
        };
        self.metrics.api_refused("tls-failed");
        tracing::debug!(reason, "API connection refused: TLS handshake failed");
    }
}

/// Whether a client begins with a request instead of a handshake, whose first byte is no letter.
async fn speaks_plainly(io: &TcpStream) -> bool {
    let mut first = [0];
    matches!(io.peek(&mut first).await, Ok(1)) && first[0].is_ascii_uppercase()
}

fn wants_tls() -> Problem {
    Problem::bad("no-tls", "this address requires HTTPS", "the request used plain HTTP")
        .hint("use https:// in the address; `cairn` also needs --token and --trust")
}

/// Nothing from outside arrives with a loopback address. Where the API listens on one, its
/// certificate is for who comes there.
fn concerns(listen: SocketAddr, peer: SocketAddr) -> bool {
    listen.ip().is_loopback() || !peer.ip().to_canonical().is_loopback()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn who_comes_from_this_machine_is_not_asked_unless_nobody_else_can_come() {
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
            assert_eq!(concerns(listen, peer), expected, "{listen} {peer}");
        }
    }
}
