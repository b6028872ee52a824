//! TLS for the remote API: the agent presents a certificate, and the client authenticates with a token
//! or [a key](crate::key_auth).

use std::path::{Path, PathBuf};
use std::sync::Arc;

use arc_swap::ArcSwap;
use cairn_merkle::Digest;
use rustls::pki_types::ServerName;
use rustls::{ClientConfig, Error, RootCertStore, ServerConfig};
use tokio::net::TcpStream;
use tokio_rustls::{TlsAcceptor, TlsConnector, client, server};
use zeroize::Zeroizing;

use super::Credentials;
use super::any_certificate::AnyCertificate;
use super::error::{CredentialError, HandshakeError};
use super::handshake::CertResolver;
use super::loaded::{certificates, certified_key};
use super::verify::PeerVerifier;
use crate::directory;

/// Distinguishes API connections from gossip connections.
const ALPN: &[u8] = b"http/1.1";
/// Selects key authentication, followed by HTTP/1.1.
pub(crate) const KEY_ALPN: &[u8] = b"cairn-key/1";

/// The certificate that the API presents.
#[derive(Clone)]
pub enum HttpsServer {
    /// The agent's gossip certificate.
    Cluster(Arc<Credentials>),
    /// A dedicated certificate.
    Files(Arc<CertificateFiles>),
}

impl HttpsServer {
    /// Performs the server side of the TLS handshake. The caller must apply a timeout.
    pub async fn accept(
        &self,
        stream: TcpStream,
    ) -> Result<server::TlsStream<TcpStream>, HandshakeError> {
        let config = match self {
            HttpsServer::Cluster(credentials) => {
                // Reloading takes microseconds if nothing changed.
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

/// A certificate and key in PEM files, reloaded when they change.
pub struct CertificateFiles {
    certificate: PathBuf,
    key: PathBuf,
    cached: ArcSwap<CachedConfig>,
}

struct CachedConfig {
    /// Digest of the last read, even if its contents were invalid.
    digest: Digest,
    config: Arc<ServerConfig>,
}

impl CertificateFiles {
    /// Loads the certificate chain and its private key.
    pub fn open(certificate: PathBuf, key: PathBuf) -> Result<CertificateFiles, CredentialError> {
        let pem = PemContents::read(&certificate, &key);
        let cached = CachedConfig { digest: PemContents::digest(&pem), config: pem?.config()? };
        Ok(CertificateFiles { certificate, key, cached: ArcSwap::from_pointee(cached) })
    }

    /// Returns the current configuration. Rereading the files takes far less time than a handshake.
    fn config(&self) -> Arc<ServerConfig> {
        let cached = self.cached.load();
        let pem = PemContents::read(&self.certificate, &self.key);
        let digest = PemContents::digest(&pem);
        if digest == cached.digest {
            return cached.config.clone();
        }
        let config = pem.and_then(|pem| pem.config()).unwrap_or_else(|error| {
            tracing::warn!(%error, "reload failed; the API keeps its certificate");
            cached.config.clone()
        });
        self.cached.store(Arc::new(CachedConfig { digest, config: config.clone() }));
        config
    }
}

struct PemContents<'a> {
    certificate: (&'a Path, Vec<u8>),
    key: (&'a Path, Zeroizing<Vec<u8>>),
}

impl PemContents<'_> {
    fn read<'a>(certificate: &'a Path, key: &'a Path) -> Result<PemContents<'a>, CredentialError> {
        let chain = directory::read(certificate)?;
        Ok(PemContents {
            certificate: (certificate, chain),
            key: (key, directory::read_secret(key)?),
        })
    }

    /// Hashes the contents or the error, so that a repeated failure is logged only once.
    fn digest(pem: &Result<PemContents<'_>, CredentialError>) -> Digest {
        const DOMAIN: &str = "cairn 2026 certificate files v1";
        match pem {
            Ok(pem) => Digest::derive(DOMAIN, &[&pem.certificate.1, &pem.key.1]),
            Err(error) => Digest::derive(DOMAIN, &[error.to_string().as_bytes()]),
        }
    }

    fn config(&self) -> Result<Arc<ServerConfig>, CredentialError> {
        let certificate = (self.certificate.0, &*self.certificate.1);
        let key = certified_key(certificate, (self.key.0, &**self.key.1), &super::provider())?;
        server(Arc::new(CertResolver(vec![Arc::new(key)]))).map_err(|error| CredentialError::Pem {
            path: self.certificate.0.to_owned(),
            reason: error.to_string(),
        })
    }
}

/// Builds a server configuration without client authentication.
pub(super) fn server(resolver: Arc<CertResolver>) -> Result<Arc<ServerConfig>, Error> {
    let mut config = ServerConfig::builder_with_provider(Arc::new(super::provider()))
        .with_protocol_versions(&[&rustls::version::TLS13])?
        .with_no_client_auth()
        .with_cert_resolver(resolver);
    config.alpn_protocols = vec![KEY_ALPN.to_vec(), ALPN.to_vec()];
    Ok(Arc::new(config))
}

/// A TLS connector for clients of the API.
#[derive(Clone)]
pub struct HttpsClient(TlsConnector);

impl HttpsClient {
    /// Trusts any agent that holds a cluster secret, regardless of its address.
    pub fn of_cluster(credentials: &Credentials) -> Result<HttpsClient, HandshakeError> {
        let verifier: Arc<PeerVerifier> = credentials.loaded.load().verifier.clone();
        let builder = ClientConfig::builder_with_provider(Arc::new(super::provider()))
            .with_protocol_versions(&[&rustls::version::TLS13])?;
        let verified = builder.dangerous().with_custom_certificate_verifier(verifier);
        Ok(HttpsClient::new(verified.with_no_client_auth()))
    }

    /// Trusts certificates for the dialed name that are issued by the CAs in a PEM file.
    pub fn of_authority(path: &Path) -> Result<HttpsClient, CredentialError> {
        let invalid = |reason| CredentialError::Pem { path: path.to_owned(), reason };
        // No size limit, because a system CA bundle exceeds the limit for trust directory files.
        let pem = std::fs::read(path).map_err(|error| invalid(error.to_string()))?;
        let mut roots = RootCertStore::empty();
        roots.add_parsable_certificates(certificates(&pem, path)?);
        let builder = ClientConfig::builder_with_provider(Arc::new(super::provider()))
            .with_protocol_versions(&[&rustls::version::TLS13])
            .map_err(|error| invalid(error.to_string()))?;
        Ok(HttpsClient::new(builder.with_root_certificates(roots).with_no_client_auth()))
    }

    /// Does not authenticate the server, which the caller must do before it sends anything.
    pub(crate) fn for_key_auth() -> Result<HttpsClient, HandshakeError> {
        let provider = super::provider();
        let verifier = Arc::new(AnyCertificate(provider.signature_verification_algorithms));
        let mut config = ClientConfig::builder_with_provider(Arc::new(provider))
            .with_protocol_versions(&[&rustls::version::TLS13])?
            .dangerous()
            .with_custom_certificate_verifier(verifier)
            .with_no_client_auth();
        // A proxy that terminates TLS selects plain HTTP, which tells it apart from a gossip port.
        config.alpn_protocols = vec![KEY_ALPN.to_vec(), ALPN.to_vec()];
        Ok(HttpsClient(TlsConnector::from(Arc::new(config))))
    }

    fn new(mut config: ClientConfig) -> HttpsClient {
        config.alpn_protocols = vec![ALPN.to_vec()];
        HttpsClient(TlsConnector::from(Arc::new(config)))
    }

    /// Returns the configuration, for an HTTP client that opens its own connections.
    pub fn config(&self) -> ClientConfig {
        ClientConfig::clone(self.0.config())
    }

    /// Performs the TLS handshake with `host`, a DNS name or IP address without a port.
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
