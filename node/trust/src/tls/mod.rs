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
//! | `https` | the remote API: server and client |
//!
//! # Writing efficiently
//!
//! Every write produces at least one TLS record, which costs 22 bytes, an allocation and a system call.
//! Pass all pending frames to *one* `write_vectored`, which packs them into 16 KiB records and accepts up
//! to 64 KiB per call; then `flush` once the queue is empty. Without the flush the last bytes may stay
//! buffered until the next write, because a write completes when TLS has accepted the data, not when the
//! socket has.

mod authority;
mod error;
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

pub use error::{HandshakeError, SecureError};
use files::Contents;
pub use files::{CredentialFiles, PkiFiles};
pub use https::{CertificateFiles, HttpsClient, HttpsServer};
use loaded::Loaded;
pub use name::{NamePattern, PatternError};
pub use stream::{Proof, SecureStream};
pub use verify::CertificateFault;
use verify::{Side, unix};

/// RFC 5705 leaves labels that begin like this to everybody.
const BINDING_LABEL: &[u8] = b"EXPERIMENTAL-cairn-node-key-v1";

/// What an accepting node sends first. With TLS 1.3 a client is done before the server has looked at
/// its certificate: only this byte, or the refusal in its place, tells.
const WELCOME: u8 = 1;

/// What proves that this node belongs here, and who else does.
pub struct Credentials {
    files: CredentialFiles,
    loaded: ArcSwap<Loaded>,
}

impl Credentials {
    /// Reads the files.
    ///
    /// A company's certificate that has ended, or whose time is to come, is no error here but one of
    /// [`Credentials::check`]: clocks are wrong at boot, and a node that cannot speak to others
    /// still serves its own machine.
    ///
    /// # Errors
    /// The first file that cannot be used, and why.
    pub fn open(files: CredentialFiles) -> Result<Arc<Credentials>, SecureError> {
        let loaded = load(&Contents::read(&files)?, &files)?;
        Ok(Arc::new(Credentials { files, loaded: ArcSwap::from_pointee(loaded) }))
    }

    /// Reads the files again; says whether anything changed. Afterwards ask
    /// [`Credentials::still_accepts`] for each link that stands. Reads the disk: microseconds when
    /// nothing changed, else a millisecond.
    ///
    /// # Errors
    /// Why the new files cannot be used. The old credentials stay in force.
    pub fn reload(&self) -> Result<bool, SecureError> {
        let (old, contents) = (self.loaded.load(), Contents::read(&self.files)?);
        if old.digest == contents.digest() {
            return Ok(false);
        }
        // A node that falls back to what is good for loopback alone would drop out of its cluster.
        if old.has_secrets && contents.secrets.is_none() && contents.pki.is_none() {
            let (path, reason) = (self.files.secret.clone(), "the file was removed".to_owned());
            return Err(SecureError::Secret { path, reason });
        }
        self.loaded.store(Arc::new(load(&contents, &self.files)?));
        Ok(true)
    }

    /// Whether there is neither a secret nor a company's certificate. Such credentials are derived
    /// from `root.pub`, which is no secret: use them on loopback only, dialling included.
    #[must_use]
    pub fn is_loopback_only(&self) -> bool {
        !self.loaded.load().has_secrets && self.files.pki.is_none()
    }

    /// Whether peers with the same settings take this node's certificate at this time. Only a
    /// company's certificate can fail: a secret's has no end.
    ///
    /// # Errors
    /// What they will refuse, with the file.
    pub fn check(&self, now: SystemTime) -> Result<(), SecureError> {
        self.loaded.load().check(&self.files, now)
    }

    /// The validity of this node's certificate, if it is one that expires.
    #[must_use]
    pub fn validity(&self) -> Option<cairn_control::Certificate> {
        self.loaded.load().validity
    }

    /// Whether what proved a peer when its link was made would do so now. If not, close the link and
    /// dial again.
    #[must_use]
    pub fn still_accepts(&self, proof: &Proof, now: SystemTime) -> bool {
        self.loaded.load().accepted.verify(proof.side, &proof.chain, unix(now)).is_ok()
    }

    /// The TLS of a connection that a peer dialled. Has no time-out of its own: a peer that says
    /// nothing holds it for ever.
    ///
    /// # Errors
    /// Who refused whom, and why.
    pub async fn accept(&self, stream: TcpStream) -> Result<SecureStream, HandshakeError> {
        let acceptor = TlsAcceptor::from(self.loaded.load().server.clone());
        let tls = acceptor.accept(stream::buffered(stream)?).await?;
        let binding = tls.get_ref().1.export_keying_material([0; 32], BINDING_LABEL, None)?;
        let mut stream = established(tls.into(), binding, Side::Client)?;
        stream.write_all(&[WELCOME]).await?;
        stream.flush().await?;
        Ok(stream)
    }

    /// The TLS of a connection that we dialled. Has no time-out of its own either.
    ///
    /// # Errors
    /// Who refused whom, and why.
    pub async fn connect(&self, stream: TcpStream) -> Result<SecureStream, HandshakeError> {
        let connector = TlsConnector::from(self.loaded.load().client.clone());
        // Never sent, never checked: the library wants one.
        let name = ServerName::IpAddress(std::net::Ipv4Addr::LOCALHOST.into());
        let tls = connector.connect(name, stream::buffered(stream)?).await?;
        let binding = tls.get_ref().1.export_keying_material([0; 32], BINDING_LABEL, None)?;
        let mut stream = established(tls.into(), binding, Side::Server)?;
        match stream.read_u8().await? {
            WELCOME => Ok(stream),
            _ => Err(HandshakeError::NotAgent),
        }
    }
}

/// Only the clock may be against the own certificate.
fn load(contents: &Contents, files: &CredentialFiles) -> Result<Loaded, SecureError> {
    let loaded = Loaded::of(contents, files)?;
    match loaded.check(files, SystemTime::now()) {
        Ok(()) | Err(SecureError::Certificate { fault: CertificateFault::Time { .. }, .. }) => {
            Ok(loaded)
        }
        Err(error) => Err(error),
    }
}

/// A connection after its handshake, in which the peer on `side` was verified.
fn established(
    tls: TlsStream<BufReader<TcpStream>>,
    binding: [u8; 32],
    side: Side,
) -> Result<SecureStream, HandshakeError> {
    let session = tls.get_ref().1;
    // An end that names no protocol at all is let through by the library.
    if session.alpn_protocol() != Some(handshake::ALPN) {
        return Err(HandshakeError::NotAgent);
    }
    let chain = session.peer_certificates().unwrap_or_default().to_vec();
    Ok(SecureStream { tls, binding, proof: Proof { side, chain } })
}

impl std::fmt::Debug for Credentials {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "Credentials({})", self.loaded.load().accepted)
    }
}
