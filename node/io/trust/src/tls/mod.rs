//! Cluster membership, mutual TLS between agents, and TLS for the API.
//!
//! A machine is a member if it has a cluster secret (`cluster.key`), or a certificate with an agent name
//! from the organisation's own CA. Both ends of every connection authenticate over TLS 1.3. TLS does not
//! establish *which* member the peer is: for that, a node signs [`SecureStream::binding`] with its own key.
//!
//! | file | contents |
//! |---|---|
//! | `secret` | `cluster.key` |
//! | `authority` | the CA derived from a secret |
//! | `name` | the patterns for agent names in certificates |
//! | `files`, `loaded` | the credential files, and the credentials built from them |
//! | `verify`, `handshake` | which certificates are accepted, and which one is presented |
//! | `stream` | one connection |
//! | `https`, `any_certificate` | the remote API: server and client |
//!
//! # Writing efficiently
//!
//! Every write produces at least one TLS record, which costs 22 bytes, an allocation and a system call.
//! Pass all pending frames to *one* `write_vectored`, which packs them into 16 KiB records and accepts up
//! to 64 KiB per call; then `flush` once the queue is empty. Without the flush the last bytes may stay
//! buffered until the next write, because a write completes when TLS has accepted the data, not when the
//! socket has.

mod any_certificate;
mod authority;
mod error;
mod expiry;
mod files;
mod handshake;
mod https;
mod loaded;
mod name;
mod secret;
mod stream;
#[cfg(test)]
mod tests;
mod verify;

use std::sync::Arc;
use std::time::SystemTime;

use arc_swap::ArcSwap;
use rustls::pki_types::ServerName;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _, BufReader};
use tokio::net::TcpStream;
use tokio_rustls::{TlsAcceptor, TlsConnector, TlsStream};

pub use error::{CredentialError, HandshakeError};
pub use expiry::{CertificateSet, NamedFile};
use files::Contents;
pub use files::{CredentialFiles, PkiFiles};
pub(crate) use https::KEY_ALPN;
pub use https::{CertificateFiles, HttpsClient, HttpsServer};
use loaded::Loaded;
pub use name::{NamePattern, PatternError};
pub use stream::{Proof, SecureStream};
pub use verify::CertificateFault;
use verify::{Side, unix_time};

/// TLS exporter label. RFC 5705 reserves the `EXPERIMENTAL` prefix for private use.
const BINDING_LABEL: &[u8] = b"EXPERIMENTAL-cairn-node-key-v1";

/// The first byte that the server sends. A TLS 1.3 client finishes its handshake before the server has
/// verified its certificate, so it waits for this byte or an alert to learn the result.
const WELCOME: u8 = 1;

/// This node's TLS certificates, and the trust anchors for its peers.
pub struct Credentials {
    files: CredentialFiles,
    loaded: ArcSwap<Loaded>,
}

impl Credentials {
    /// Loads the credential files.
    ///
    /// An expired or not yet valid certificate is reported only by [`Credentials::check`]: clocks may be
    /// wrong at boot, and a node that cannot connect to peers still serves its own host.
    pub fn open(files: CredentialFiles) -> Result<Arc<Credentials>, CredentialError> {
        let loaded = load(&Contents::read(&files)?, &files)?;
        Ok(Arc::new(Credentials { files, loaded: ArcSwap::from_pointee(loaded) }))
    }

    /// Reloads the files and returns whether they changed. The caller should then check each open link with
    /// [`Credentials::still_accepts`]. Blocks for microseconds if nothing changed, and about a millisecond
    /// otherwise. On error, the old credentials stay in effect.
    pub fn reload(&self) -> Result<bool, CredentialError> {
        let (old, contents) = (self.loaded.load(), Contents::read(&self.files)?);
        if old.digest == contents.digest() {
            return Ok(false);
        }
        // Falling back to loopback-only credentials would disconnect the node from its cluster.
        if old.has_secrets && contents.secrets.is_none() && contents.pki.is_none() {
            let (path, reason) = (self.files.secret.clone(), "the file was removed".to_owned());
            return Err(CredentialError::Secret { path, reason });
        }
        self.loaded.store(Arc::new(load(&contents, &self.files)?));
        Ok(true)
    }

    /// Returns whether there is neither a cluster secret nor an external certificate. The credentials then
    /// derive from the public `root.pub`, so use them only on loopback, for both listening and dialing.
    #[must_use]
    pub fn is_loopback_only(&self) -> bool {
        !self.loaded.load().has_secrets && self.files.pki.is_none()
    }

    /// Checks that peers with the same settings would accept this node's certificate at `now`. Only a
    /// certificate from an external CA can fail, because those derived from a secret never expire.
    pub fn check(&self, now: SystemTime) -> Result<(), CredentialError> {
        self.loaded.load().check(&self.files, now)
    }

    /// Returns the names of the cluster secrets in effect, the presented one first.
    #[must_use]
    pub fn secret_names(&self) -> Vec<String> {
        let loaded = self.loaded.load();
        let secrets = loaded.verifier.secrets.iter().filter(|_| loaded.has_secrets);
        secrets.map(|(_, name)| name.clone()).collect()
    }

    /// Returns the validity period of this node's certificate, if it expires.
    #[must_use]
    pub fn validity(&self) -> Option<cairn_control::Certificate> {
        self.loaded.load().validity
    }

    /// Returns whether a connected peer's certificate chain is still valid. If not, the caller should redial.
    #[must_use]
    pub fn still_accepts(&self, proof: &Proof, now: SystemTime) -> bool {
        let loaded = self.loaded.load();
        // Certificates derived from a secret never expire, so only other credentials can reject them.
        (self.files.pki.is_none() && proof.verified_by == loaded.digest)
            || loaded.verifier.verify(proof.side, &proof.chain, unix_time(now)).is_ok()
    }

    /// Performs the server side of the TLS handshake. The caller must apply a timeout.
    pub async fn accept(&self, stream: TcpStream) -> Result<SecureStream, HandshakeError> {
        let loaded = self.loaded.load_full();
        let acceptor = TlsAcceptor::from(loaded.server.clone());
        let tls = acceptor.accept(stream::buffered(stream)?).await?;
        let binding = tls.get_ref().1.export_keying_material([0; 32], BINDING_LABEL, None)?;
        let mut stream = established(tls.into(), binding, Side::Client, &loaded)?;
        stream.write_all(&[WELCOME]).await?;
        stream.flush().await?;
        Ok(stream)
    }

    /// Performs the client side of the TLS handshake. The caller must apply a timeout.
    pub async fn connect(&self, stream: TcpStream) -> Result<SecureStream, HandshakeError> {
        let loaded = self.loaded.load_full();
        let connector = TlsConnector::from(loaded.client.clone());
        // rustls requires a server name, but it is neither sent nor checked.
        let name = ServerName::IpAddress(std::net::Ipv4Addr::LOCALHOST.into());
        let tls = connector.connect(name, stream::buffered(stream)?).await?;
        let binding = tls.get_ref().1.export_keying_material([0; 32], BINDING_LABEL, None)?;
        let mut stream = established(tls.into(), binding, Side::Server, &loaded)?;
        match stream.read_u8().await? {
            WELCOME => Ok(stream),
            _ => Err(HandshakeError::NotAgent),
        }
    }
}

/// Builds the credentials and checks this node's certificate, except for its validity period.
fn load(contents: &Contents, files: &CredentialFiles) -> Result<Loaded, CredentialError> {
    let loaded = Loaded::of(contents, files)?;
    match loaded.check(files, SystemTime::now()) {
        Ok(()) | Err(CredentialError::Certificate { fault: CertificateFault::Time { .. }, .. }) => {
            Ok(loaded)
        }
        Err(error) => Err(error),
    }
}

/// Wraps a connection whose handshake has verified the peer on `side`.
fn established(
    tls: TlsStream<BufReader<TcpStream>>,
    binding: [u8; 32],
    side: Side,
    loaded: &Loaded,
) -> Result<SecureStream, HandshakeError> {
    let session = tls.get_ref().1;
    // rustls accepts a peer that offers no ALPN protocol.
    if session.alpn_protocol() != Some(handshake::ALPN) {
        return Err(HandshakeError::NotAgent);
    }
    let chain = session.peer_certificates().unwrap_or_default().to_vec();
    Ok(SecureStream { tls, binding, proof: Proof { side, chain, verified_by: loaded.digest } })
}

impl std::fmt::Debug for Credentials {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "Credentials({})", self.loaded.load().verifier)
    }
}

/// The cryptography of every TLS connection in this crate.
#[expect(
    deprecated,
    reason = "ring has no post-quantum key exchange, but builds quickly for every target"
)]
fn provider() -> rustls::crypto::CryptoProvider {
    rustls::crypto::ring::default_provider()
}
