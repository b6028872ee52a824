//! TLS for the remote API: the agent presents a certificate, and the client authenticates with a token.

use std::path::{Path, PathBuf};
use std::sync::Arc;

use arc_swap::ArcSwap;
use cairn_merkle::Digest;
use rustls::crypto::ring::default_provider;
use rustls::pki_types::ServerName;
use rustls::{ClientConfig, Error, RootCertStore, ServerConfig};
use tokio::net::TcpStream;
use tokio_rustls::{TlsAcceptor, TlsConnector, client, server};
use zeroize::Zeroizing;

use super::Credentials;
use super::error::{HandshakeError, SecureError};
use super::handshake::Own;
use super::loaded::{certificates, certified};
use super::verify::Accepted;
use crate::directory;

/// Keeps a connection that was meant for the gossip port from being taken for one to the API.
const ALPN: &[u8] = b"http/1.1";

/// The certificate that the API shows.
#[derive(Clone)]
pub enum HttpsServer {
    /// That which the agent shows to its peers.
    Cluster(Arc<Credentials>),
    /// One of its own.
    Files(Arc<CertificateFiles>),
}

impl HttpsServer {
    /// The TLS of a connection. Has no time-out of its own.
    ///
    /// # Errors
    /// When the client does not speak it, or does not believe the certificate.
    pub async fn accept(
        &self,
        stream: TcpStream,
    ) -> Result<server::TlsStream<TcpStream>, HandshakeError> {
        let config = match self {
            HttpsServer::Cluster(credentials) => {
                // Microseconds when nothing changed.
                if let Err(error) = credentials.reload() {
                    tracing::warn!(%error, "reload failed; the API keeps its certificate");
                }
                credentials.loaded.load().https.clone()
            }
            HttpsServer::Files(files) => files.config(),
        };
        Ok(TlsAcceptor::from(config).accept(stream).await?)
    }
}

/// A certificate in PEM files, read again when they change.
pub struct CertificateFiles {
    certificate: PathBuf,
    key: PathBuf,
    present: ArcSwap<Present>,
}

struct Present {
    /// Of what was read last, usable or not.
    digest: Digest,
    config: Arc<ServerConfig>,
}

impl CertificateFiles {
    /// Reads them: the certificate with its issuers, and its key.
    ///
    /// # Errors
    /// Which file cannot be used, and why.
    pub fn open(certificate: PathBuf, key: PathBuf) -> Result<CertificateFiles, SecureError> {
        let read = Read::of(&certificate, &key);
        let present = Present { digest: Read::digest(&read), config: read?.config()? };
        Ok(CertificateFiles { certificate, key, present: ArcSwap::from_pointee(present) })
    }

    /// Reads the files each time: some microseconds beside the handshake that follows.
    fn config(&self) -> Arc<ServerConfig> {
        let present = self.present.load();
        let read = Read::of(&self.certificate, &self.key);
        let digest = Read::digest(&read);
        if digest == present.digest {
            return present.config.clone();
        }
        let config = read.and_then(|read| read.config()).unwrap_or_else(|error| {
            tracing::warn!(%error, "reload failed; the API keeps its certificate");
            present.config.clone()
        });
        self.present.store(Arc::new(Present { digest, config: config.clone() }));
        config
    }
}

struct Read<'a> {
    certificate: (&'a Path, Vec<u8>),
    key: (&'a Path, Zeroizing<Vec<u8>>),
}

impl Read<'_> {
    fn of<'a>(certificate: &'a Path, key: &'a Path) -> Result<Read<'a>, SecureError> {
        let chain = directory::read(certificate)?;
        Ok(Read { certificate: (certificate, chain), key: (key, directory::read_secret(key)?) })
    }

    /// A failure has one too: it is told once.
    fn digest(read: &Result<Read<'_>, SecureError>) -> Digest {
        const DOMAIN: &str = "cairn 2026 certificate files v1";
        match read {
            Ok(read) => Digest::derive(DOMAIN, &[&read.certificate.1, &read.key.1]),
            Err(error) => Digest::derive(DOMAIN, &[error.to_string().as_bytes()]),
        }
    }

    fn config(&self) -> Result<Arc<ServerConfig>, SecureError> {
        let certificate = (self.certificate.0, &*self.certificate.1);
        let key = certified(certificate, (self.key.0, &**self.key.1), &default_provider())?;
        server(Arc::new(Own(vec![Arc::new(key)]))).map_err(|error| SecureError::Pem {
            path: self.certificate.0.to_owned(),
            reason: error.to_string(),
        })
    }
}

/// Settings of a server that shows `own`.
pub(super) fn server(own: Arc<Own>) -> Result<Arc<ServerConfig>, Error> {
    let mut config = ServerConfig::builder_with_provider(Arc::new(default_provider()))
        .with_protocol_versions(&[&rustls::version::TLS13])?
        .with_no_client_auth()
        .with_cert_resolver(own);
    config.alpn_protocols = vec![ALPN.to_vec()];
    Ok(Arc::new(config))
}

/// A client of the API that knows which agents to believe.
#[derive(Clone)]
pub struct HttpsClient(TlsConnector);

impl HttpsClient {
    /// Believes every agent that has a secret of the cluster, whatever its address.
    ///
    /// # Errors
    /// None that a caller can cause.
    pub fn of_cluster(credentials: &Credentials) -> Result<HttpsClient, HandshakeError> {
        let accepted: Arc<Accepted> = credentials.loaded.load().accepted.clone();
        let builder = ClientConfig::builder_with_provider(Arc::new(default_provider()))
            .with_protocol_versions(&[&rustls::version::TLS13])?;
        let verified = builder.dangerous().with_custom_certificate_verifier(accepted);
        Ok(HttpsClient::new(verified.with_no_client_auth()))
    }

    /// Believes a certificate of these authorities (a PEM file) for the name that is dialled.
    ///
    /// # Errors
    /// When the file cannot be used.
    pub fn of_authority(path: &Path) -> Result<HttpsClient, SecureError> {
        let wrong = |reason| SecureError::Pem { path: path.to_owned(), reason };
        // The list of a whole system fits, which is more than a trust directory's files may have.
        let pem = std::fs::read(path).map_err(|error| wrong(error.to_string()))?;
        let mut roots = RootCertStore::empty();
        roots.add_parsable_certificates(certificates(&pem, path)?);
        let builder = ClientConfig::builder_with_provider(Arc::new(default_provider()))
            .with_protocol_versions(&[&rustls::version::TLS13])
            .map_err(|error| wrong(error.to_string()))?;
        Ok(HttpsClient::new(builder.with_root_certificates(roots).with_no_client_auth()))
    }

    fn new(mut config: ClientConfig) -> HttpsClient {
        config.alpn_protocols = vec![ALPN.to_vec()];
        HttpsClient(TlsConnector::from(Arc::new(config)))
    }

    /// The TLS of a connection to `host`, a name or an address without its port.
    ///
    /// # Errors
    /// When the other end speaks no TLS or is not believed.
    pub async fn connect(
        &self,
        host: &str,
        stream: TcpStream,
    ) -> Result<client::TlsStream<TcpStream>, HandshakeError> {
        let name = ServerName::try_from(host.to_owned()).map_err(|_| {
            HandshakeError::Tls(Error::General(format!("`{host}` is not a valid host")))
        })?;
        Ok(self.0.connect(name, stream).await?)
    }
}
