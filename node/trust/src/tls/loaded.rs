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
use super::error::SecureError;
use super::files::{Contents, CredentialFiles, PkiFiles};
use super::handshake::{self, Own};
use super::https;
use super::secret;
use super::verify::{Accepted, Pki, Side, unix};

/// Credentials in force.
pub(super) struct Loaded {
    pub(super) accepted: Arc<Accepted>,
    pub(super) client: Arc<ClientConfig>,
    pub(super) server: Arc<ServerConfig>,
    /// Of the API.
    pub(super) https: Arc<ServerConfig>,
    own: Arc<Own>,
    /// Whether there is a file of secrets.
    pub(super) has_secrets: bool,
    /// The validity of a company's certificate. Those made from a secret do not expire.
    pub(super) validity: Option<Certificate>,
    pub(super) digest: Digest,
}

impl Loaded {
    pub(super) fn of(contents: &Contents, files: &CredentialFiles) -> Result<Loaded, SecureError> {
        let provider = Arc::new(rustls::crypto::ring::default_provider());
        let wrong = |reason| SecureError::Secret { path: files.secret.clone(), reason };
        let secrets = match &contents.secrets {
            // What is not UTF-8 does not begin with the header either.
            Some(bytes) => {
                secret::parse(std::str::from_utf8(bytes).unwrap_or_default()).map_err(&wrong)?
            }
            None if files.pki.is_some() => Vec::new(),
            None => vec![loopback_secret(&files.cluster)],
        };
        let mut own = Vec::new();
        let mut accepted = Accepted {
            algorithms: provider.signature_verification_algorithms,
            secrets: Vec::new(),
            pki: None,
            hints: Vec::new(),
        };
        if let (Some(contents), Some(files)) = (&contents.pki, &files.pki) {
            accepted.pki = Some(pki(&contents.authority, files)?);
            let certificate = (&*files.certificate, &*contents.certificate);
            let key = (&*files.key, &**contents.key);
            own.push(Arc::new(certified(certificate, key, &provider)?));
        }
        for secret in &secrets {
            let authority = Authority::of(secret);
            let (anchor, key) = authority.issue(&provider).map_err(&wrong)?;
            accepted.secrets.push((anchor, authority.cluster().to_owned()));
            own.push(Arc::new(key));
        }
        let pki = accepted.pki.iter().flat_map(|pki| &pki.anchors);
        let anchors = accepted.secrets.iter().map(|(anchor, _)| anchor).chain(pki);
        accepted.hints =
            anchors.map(|anchor| DistinguishedName::in_sequence(&anchor.subject)).collect();

        let company = own.first().filter(|_| files.pki.is_some());
        let validity = company.and_then(|company| accepted.validity(company.cert.first()?));
        let (accepted, own) = (Arc::new(accepted), Arc::new(Own(own)));
        let tls = |error: rustls::Error| wrong(error.to_string());
        let client = handshake::client(provider.clone(), accepted.clone(), own.clone());
        let server = handshake::server(provider, accepted.clone(), own.clone());
        Ok(Loaded {
            accepted,
            client: Arc::new(client.map_err(tls)?),
            server: Arc::new(server.map_err(tls)?),
            validity,
            https: https::server(own.clone()).map_err(tls)?,
            own,
            has_secrets: contents.secrets.is_some(),
            digest: contents.digest(),
        })
    }

    /// Whether a peer with the same settings would take the company's certificate, at both ends of
    /// a connection.
    pub(super) fn check(
        &self,
        files: &CredentialFiles,
        now: SystemTime,
    ) -> Result<(), SecureError> {
        let (Some(files), Some(own)) = (&files.pki, self.own.0.first()) else { return Ok(()) };
        let wrong = |fault| SecureError::Certificate { path: files.certificate.clone(), fault };
        for side in [Side::Client, Side::Server] {
            self.accepted.verify(side, &own.cert, unix(now)).map_err(wrong)?;
        }
        Ok(())
    }
}

fn pki(pem: &[u8], files: &PkiFiles) -> Result<Pki, SecureError> {
    let path = &files.authority;
    if files.names.is_empty() {
        return Err(SecureError::NoNames { authority: path.clone() });
    }
    let wrong = |reason| SecureError::Pem { path: path.clone(), reason };
    let anchor = |certificate| match webpki::anchor_from_trusted_cert(certificate) {
        Ok(anchor) => Ok(anchor.to_owned()),
        Err(error) => Err(wrong(format!("a CA certificate is invalid: {error}"))),
    };
    let anchors = certificates(pem, path)?.iter().map(anchor).collect::<Result<_, _>>()?;
    Ok(Pki { anchors, names: files.names.clone() })
}

/// A certificate with its issuers, and the key that belongs to it. Each path is for errors.
pub(super) fn certified(
    (certificate, chain): (&Path, &[u8]),
    (key, secret): (&Path, &[u8]),
    provider: &CryptoProvider,
) -> Result<CertifiedKey, SecureError> {
    let chain = certificates(chain, certificate)?;
    let wrong = |reason| SecureError::Pem { path: key.to_owned(), reason };
    let secret = PrivateKeyDer::from_pem_slice(secret)
        .map_err(|_| wrong("it contains no usable private key".to_owned()))?;
    CertifiedKey::from_der(chain, secret, provider).map_err(|error| match error {
        rustls::Error::InconsistentKeys(_) => {
            wrong(format!("it does not match the certificate in {}", certificate.display()))
        }
        error => wrong(error.to_string()),
    })
}

/// At least one.
pub(super) fn certificates(
    pem: &[u8],
    path: &Path,
) -> Result<Vec<CertificateDer<'static>>, SecureError> {
    let certificates: Result<Vec<_>, _> = CertificateDer::pem_slice_iter(pem).collect();
    let reason = match certificates {
        Ok(some) if !some.is_empty() => return Ok(some),
        Ok(_) => "it contains no certificate".to_owned(),
        Err(error) => error.to_string(),
    };
    Err(SecureError::Pem { path: path.to_owned(), reason })
}
