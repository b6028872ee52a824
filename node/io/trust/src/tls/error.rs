//! Errors in this node's credentials and in TLS handshakes with peers.

use std::io;
use std::path::PathBuf;

use rustls::{AlertDescription, CertificateError, Error, PeerIncompatible};

use super::verify::CertificateFault;
use crate::directory::TrustDirError;

/// An error loading credentials. The previous credentials stay in effect.
#[derive(Debug, thiserror::Error)]
pub enum CredentialError {
    /// A file is unreadable, or a secret file is readable by other users.
    #[error(transparent)]
    File(#[from] TrustDirError),
    /// `cluster.key` was removed or is invalid.
    #[error("{}: {reason}", path.display())]
    Secret {
        path: PathBuf,
        /// Never contains secret material.
        reason: String,
    },
    /// A PEM file cannot be used.
    #[error("{}: {reason}", path.display())]
    Pem { path: PathBuf, reason: String },
    /// Peers with the same settings would reject this node's certificate.
    #[error("the certificate in {}: {fault}", path.display())]
    Certificate { path: PathBuf, fault: CertificateFault },
    /// No agent name patterns are configured. They are required, because the CA may certify other services.
    #[error("no agent name pattern is configured for the certificates of {}", authority.display())]
    NoNames {
        /// The CA file.
        authority: PathBuf,
    },
}

impl CredentialError {
    pub fn hint(&self) -> String {
        let hint = match self {
            CredentialError::File(TrustDirError::File { .. }) => {
                "specify a path that exists and that this user can read"
            }
            CredentialError::File(error) => return error.hint(),
            CredentialError::Secret { .. } => {
                "copy cluster.key from another machine of the cluster"
            }
            CredentialError::Pem { .. } => {
                "provide PEM files: this node's certificate followed by its issuers, its \
                 unencrypted private key, and the CAs that issue agent certificates"
            }
            CredentialError::Certificate { fault, .. } => fault.hint(),
            CredentialError::NoNames { .. } => {
                "specify the agents' names, for example *.cairn.game.example: the CA also issues \
                 certificates to others"
            }
        };
        hint.to_owned()
    }
}

/// A failed TLS handshake. The connection is closed.
#[derive(Debug, thiserror::Error)]
pub enum HandshakeError {
    /// The connection broke, or the peer closed it.
    #[error("the connection failed during the TLS handshake: {0}")]
    Broken(#[source] io::Error),
    /// The peer is not an agent, or runs a release without TLS.
    #[error("the peer does not use TLS, or is not an agent")]
    NotAgent,
    #[error("the peer's certificate was rejected: {0}")]
    Refused(CertificateFault),
    #[error("the peer rejected this node's certificate")]
    RefusedByPeer,
    /// Any other TLS error, such as a failed negotiation.
    #[error("the TLS handshake failed: {0}")]
    Tls(#[from] Error),
}

impl From<io::Error> for HandshakeError {
    /// Unwraps the nested error: an I/O error may hold a rustls error, which may hold a [`CertificateFault`].
    fn from(error: io::Error) -> HandshakeError {
        let Some(tls) = error.get_ref().and_then(|inner| inner.downcast_ref::<Error>()) else {
            return HandshakeError::Broken(error);
        };
        match tls {
            Error::InvalidCertificate(CertificateError::Other(other)) => {
                match other.0.downcast_ref::<CertificateFault>() {
                    Some(fault) => HandshakeError::Refused(fault.clone()),
                    None => HandshakeError::Tls(tls.clone()),
                }
            }
            Error::AlertReceived(AlertDescription::CertificateUnknown) => {
                HandshakeError::RefusedByPeer
            }
            Error::AlertReceived(AlertDescription::NoApplicationProtocol)
            | Error::NoApplicationProtocol
            | Error::InvalidMessage(_)
            | Error::PeerIncompatible(PeerIncompatible::ServerDoesNotSupportTls12Or13) => {
                HandshakeError::NotAgent
            }
            _ => HandshakeError::Tls(tls.clone()),
        }
    }
}

impl HandshakeError {
    pub fn hint(&self) -> &'static str {
        match self {
            HandshakeError::Tls(Error::InvalidCertificate(_)) => {
                "specify the CA that issued the certificate, and use a host name that the \
                 certificate contains"
            }
            HandshakeError::Broken(_) | HandshakeError::Tls(_) => "check the peer's log",
            HandshakeError::NotAgent => "specify the address of an agent of this version",
            HandshakeError::Refused(fault) => fault.hint(),
            HandshakeError::RefusedByPeer => {
                "the peer's log has the reason: compare cluster.key, or the certificate, CA and \
                 clock, on both machines"
            }
        }
    }
}
