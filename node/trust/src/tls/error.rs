//! Errors in this node's credentials and in TLS handshakes with peers.

use std::io;
use std::path::PathBuf;

use rustls::{AlertDescription, CertificateError, Error, PeerIncompatible};

use super::verify::CertificateFault;
use crate::directory::TrustDirError;

/// Credentials that cannot be used. Those that were in force stay in force.
#[derive(Debug, thiserror::Error)]
pub enum SecureError {
    /// A file cannot be read, or others can read a secret one.
    #[error(transparent)]
    File(#[from] TrustDirError),
    /// The file of the cluster's secrets was there and is gone, or holds something else.
    #[error("{}: {reason}", path.display())]
    Secret {
        /// Which.
        path: PathBuf,
        /// What is wrong, without a digit of a secret.
        reason: String,
    },
    /// A PEM file cannot be used.
    #[error("{}: {reason}", path.display())]
    Pem {
        /// Which.
        path: PathBuf,
        /// What is wrong.
        reason: String,
    },
    /// Peers with the same settings would refuse the own certificate.
    #[error("the certificate in {}: {fault}", path.display())]
    Certificate {
        /// Which.
        path: PathBuf,
        /// Why.
        fault: CertificateFault,
    },
    /// Agents' names are not given, and an authority signs more than agents.
    #[error("no agent name pattern is configured for the certificates of {}", authority.display())]
    NoNames {
        /// The authorities' file.
        authority: PathBuf,
    },
}

impl SecureError {
    /// What to do about it.
    pub fn hint(&self) -> String {
        let hint = match self {
            SecureError::File(TrustDirError::File { .. }) => {
                "specify a path that exists and that this user can read"
            }
            SecureError::File(error) => return error.hint(),
            SecureError::Secret { .. } => "copy cluster.key from another machine of the cluster",
            SecureError::Pem { .. } => {
                "provide PEM files: this node's certificate followed by its issuers, its \
                 unencrypted private key, and the CAs that issue agent certificates"
            }
            SecureError::Certificate { fault, .. } => fault.hint(),
            SecureError::NoNames { .. } => {
                "specify the agents' names, for example *.cairn.game.example: the CA also issues \
                 certificates to others"
            }
        };
        hint.to_owned()
    }
}

/// A connection that did not become a link. It is closed.
#[derive(Debug, thiserror::Error)]
pub enum HandshakeError {
    /// The connection broke, or the peer closed it.
    #[error("the connection failed during the TLS handshake: {0}")]
    Broken(#[source] io::Error),
    /// What answers or dials is something else, or an agent of a release that spoke no TLS.
    #[error("the peer does not use TLS, or is not an agent")]
    NotAgent,
    /// We refuse the peer's certificate.
    #[error("the peer's certificate was rejected: {0}")]
    Refused(CertificateFault),
    /// The peer refuses ours.
    #[error("the peer rejected this node's certificate")]
    RefusedByPeer,
    /// The two ends found no common way.
    #[error("the TLS handshake failed: {0}")]
    Tls(#[from] Error),
}

impl From<io::Error> for HandshakeError {
    /// The library puts its own errors into those of the connection, and ours into its own.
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
    /// What to do about it.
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
