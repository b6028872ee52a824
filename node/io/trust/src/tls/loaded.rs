//! The credentials in effect, built from the credential files.

use std::path::Path;
use std::sync::Arc;
use std::time::SystemTime;

use cairn_control::Certificate;
use cairn_merkle::Digest;
use rustls::crypto::CryptoProvider;
use rustls::pki_types::pem::PemObject as _;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use rustls::sign::CertifiedKey;
use rustls::{ClientConfig, DistinguishedName, ServerConfig};

use super::authority::{Authority, loopback_secret};
use super::error::CredentialError;
use super::files::{Contents, CredentialFiles, PkiFiles};
use super::handshake::{self, CertResolver};
use super::verify::{PeerVerifier, Pki, Side, unix_time};
use super::{https, secret};

pub(super) struct Loaded {
    pub(super) verifier: Arc<PeerVerifier>,
    pub(super) client: Arc<ClientConfig>,
    pub(super) server: Arc<ServerConfig>,
    /// The server configuration for the API.
    pub(super) https: Arc<ServerConfig>,
    resolver: Arc<CertResolver>,
    /// Whether `cluster.key` exists.
    pub(super) has_secrets: bool,
    /// The validity period of the external certificate. Certificates derived from a secret do not expire.
    pub(super) validity: Option<Certificate>,
    pub(super) digest: Digest,
}

impl Loaded {
    pub(super) fn of(
        contents: &Contents,
        files: &CredentialFiles,
    ) -> Result<Loaded, CredentialError> {
        let provider = Arc::new(super::provider());
        let invalid = |reason| CredentialError::Secret { path: files.secret.clone(), reason };
        let secrets = match &contents.secrets {
            // Invalid UTF-8 is reported as a missing header.
            Some(bytes) => {
                secret::parse(std::str::from_utf8(bytes).unwrap_or_default()).map_err(&invalid)?
            }
            None if files.pki.is_some() => Vec::new(),
            None => vec![loopback_secret(&files.cluster)],
        };
        let mut certs = Vec::new();
        let mut verifier = PeerVerifier {
            algorithms: provider.signature_verification_algorithms,
            secrets: Vec::new(),
            pki: None,
            hints: Vec::new(),
        };
        if let (Some(contents), Some(files)) = (&contents.pki, &files.pki) {
            verifier.pki = Some(pki(&contents.authority, files)?);
            let certificate = (&*files.certificate, &*contents.certificate);
            let key = (&*files.key, &**contents.key);
            certs.push(Arc::new(certified_key(certificate, key, &provider)?));
        }
        for secret in &secrets {
            let authority = Authority::of(secret);
            let (anchor, key) = authority.issue(&provider).map_err(&invalid)?;
            verifier.secrets.push((anchor, authority.fingerprint().to_owned()));
            certs.push(Arc::new(key));
        }
        let pki = verifier.pki.iter().flat_map(|pki| &pki.anchors);
        let anchors = verifier.secrets.iter().map(|(anchor, _)| anchor).chain(pki);
        verifier.hints =
            anchors.map(|anchor| DistinguishedName::in_sequence(&anchor.subject)).collect();

        let external = certs.first().filter(|_| files.pki.is_some());
        let validity =
            external.and_then(|external| super::expiry::validity(external.cert.first()?));
        let (verifier, certs) = (Arc::new(verifier), Arc::new(CertResolver(certs)));
        let tls = |error: rustls::Error| invalid(error.to_string());
        let client = handshake::client(provider.clone(), verifier.clone(), certs.clone());
        let server = handshake::server(provider, verifier.clone(), certs.clone());
        Ok(Loaded {
            verifier,
            client: Arc::new(client.map_err(tls)?),
            server: Arc::new(server.map_err(tls)?),
            validity,
            https: https::server(certs.clone()).map_err(tls)?,
            resolver: certs,
            has_secrets: contents.secrets.is_some(),
            digest: contents.digest(),
        })
    }

    /// Checks that a peer with the same settings would accept the external certificate, as client and as
    /// server.
    pub(super) fn check(
        &self,
        files: &CredentialFiles,
        now: SystemTime,
    ) -> Result<(), CredentialError> {
        let (Some(files), Some(own)) = (&files.pki, self.resolver.0.first()) else { return Ok(()) };
        let invalid =
            |fault| CredentialError::Certificate { path: files.certificate.clone(), fault };
        for side in [Side::Client, Side::Server] {
            self.verifier.verify(side, &own.cert, unix_time(now)).map_err(invalid)?;
        }
        Ok(())
    }
}

fn pki(pem: &[u8], files: &PkiFiles) -> Result<Pki, CredentialError> {
    let path = &files.authority;
    if files.names.is_empty() {
        return Err(CredentialError::NoNames { authority: path.clone() });
    }
    let invalid = |reason| CredentialError::Pem { path: path.clone(), reason };
    let anchor = |certificate| match webpki::anchor_from_trusted_cert(certificate) {
        Ok(anchor) => Ok(anchor.to_owned()),
        Err(error) => Err(invalid(format!("a CA certificate is invalid: {error}"))),
    };
    let anchors = certificates(pem, path)?.iter().map(anchor).collect::<Result<_, _>>()?;
    Ok(Pki { anchors, names: files.names.clone() })
}

/// Parses a certificate chain and its matching private key. The paths are used only in errors.
pub(super) fn certified_key(
    (certificate, chain): (&Path, &[u8]),
    (key, secret): (&Path, &[u8]),
    provider: &CryptoProvider,
) -> Result<CertifiedKey, CredentialError> {
    let chain = certificates(chain, certificate)?;
    let invalid = |reason| CredentialError::Pem { path: key.to_owned(), reason };
    let secret = PrivateKeyDer::from_pem_slice(secret)
        .map_err(|_| invalid("it contains no usable private key".to_owned()))?;
    CertifiedKey::from_der(chain, secret, provider).map_err(|error| match error {
        rustls::Error::InconsistentKeys(_) => {
            invalid(format!("it does not match the certificate in {}", certificate.display()))
        }
        error => invalid(error.to_string()),
    })
}

/// Parses PEM certificates. Fails if there are none.
pub(super) fn certificates(
    pem: &[u8],
    path: &Path,
) -> Result<Vec<CertificateDer<'static>>, CredentialError> {
    let certificates: Result<Vec<_>, _> = CertificateDer::pem_slice_iter(pem).collect();
    let reason = match certificates {
        Ok(certs) if !certs.is_empty() => return Ok(certs),
        Ok(_) => "it contains no certificate".to_owned(),
        Err(error) => error.to_string(),
    };
    Err(CredentialError::Pem { path: path.to_owned(), reason })
}
