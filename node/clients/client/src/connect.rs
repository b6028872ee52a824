//! Opens a connection to an agent: the socket, TLS and key authentication.

use std::time::Duration;

use cairn_merkle::Digest;
use cairn_trust::key_auth::KeyAuthError;
use cairn_types::exit::Exit;
use cairn_types::failure::Failure;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::TcpStream;

use crate::Client;
use crate::address::Address;

/// Timeout for connecting, after which the agent counts as unreachable.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(3);
/// Timeout for TLS and a controller's proof, which take two round trips.
const PROOF_TIMEOUT: Duration = Duration::from_secs(5);

pub(crate) type Connection = Box<dyn Stream>;

pub(crate) trait Stream: AsyncRead + AsyncWrite + Send + Unpin {}

impl<T: AsyncRead + AsyncWrite + Send + Unpin> Stream for T {}

impl Client {
    /// Connects without sending a request.
    pub(crate) async fn open(&self, address: &Address) -> Result<Connection, Failure> {
        match address {
            Address::Http(host) => Ok(Box::new(dial(address, tcp(host)).await?)),
            Address::Https(host) => {
                let https = self.https.as_ref().ok_or_else(|| {
                    Failure::internal(format!("no TLS configuration for {address}"))
                })?;
                let stream = dial(address, tcp(host)).await?;
                let tls = https.tls.connect(host_name(host), stream).await.map_err(|error| {
                    let message = format!("TLS handshake with {address} failed: {error}");
                    Failure::new(Exit::Unreachable, message).hint(error.hint())
                })?;
                Ok(Box::new(tls))
            }
            Address::Controller { host, fingerprint } => {
                self.open_controller(host, fingerprint).await
            }
            #[cfg(windows)]
            Address::Unix(_) => Err(Failure::usage(format!(
                "cannot connect to {address}: Unix sockets are not supported on Windows"
            ))
            .hint("pass --addr (CAIRN_ADDR) an http:// or https:// address")),
            #[cfg(unix)]
            Address::Unix(path) => {
                Ok(Box::new(dial(address, tokio::net::UnixStream::connect(path)).await?))
            }
        }
    }

    async fn open_controller(
        &self,
        host: &str,
        fingerprint: &Digest,
    ) -> Result<Connection, Failure> {
        const HINT: &str = "check that the controller is running, and that its `api` setting is an \
                            address that this machine can reach";
        // Messages leave out the long fingerprint.
        let address = Address::Https(host.to_owned());
        let keys = self
            .keys
            .as_ref()
            .ok_or_else(|| Failure::internal(format!("no keys for {address}")))?;
        let stream = dial(&address, tcp(host)).await.map_err(|failure| failure.hint(HINT))?;
        let connecting = keys.connect(host_name(host), stream, fingerprint);
        match tokio::time::timeout(PROOF_TIMEOUT, connecting).await {
            Ok(Ok(tls)) => Ok(Box::new(tls)),
            Ok(Err(error)) => {
                let exit = match error {
                    KeyAuthError::OtherCluster { .. } => Exit::Usage,
                    _ => Exit::Unreachable,
                };
                Err(Failure::new(exit, format!("cannot use {address}: {error}")).hint(error.hint()))
            }
            Err(_) => {
                let message = format!("no handshake from {address} within {PROOF_TIMEOUT:?}");
                Err(Failure::new(Exit::Unreachable, message).hint(HINT))
            }
        }
    }
}

async fn tcp(host: &str) -> std::io::Result<TcpStream> {
    let stream = TcpStream::connect(host.to_owned()).await?;
    stream.set_nodelay(true)?;
    Ok(stream)
}

async fn dial<S>(
    address: &Address,
    connecting: impl Future<Output = std::io::Result<S>>,
) -> Result<S, Failure> {
    let reason = match tokio::time::timeout(CONNECT_TIMEOUT, connecting).await {
        Ok(Ok(stream)) => return Ok(stream),
        Ok(Err(error)) => error.to_string(),
        Err(_) => format!("connection timed out after {CONNECT_TIMEOUT:?}"),
    };
    Err(Failure::new(Exit::Unreachable, format!("no agent at {address}: {reason}"))
        .hint("point CAIRN_ADDR at a running agent, or start this host's service (`systemctl start cairn`); `cairn dev` starts a local test fleet"))
}

/// Removes the port, and the brackets of an IPv6 address.
fn host_name(host: &str) -> &str {
    host.rsplit_once(':').map_or(host, |(name, _)| name).trim_matches(['[', ']'])
}
