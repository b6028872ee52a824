//! The reasons why a client does not accept a server as a controller of its cluster.

use std::io;

use cairn_bundle::key::KeyId;
use cairn_bundle::trust::TrustError;
use cairn_merkle::Digest;

use crate::tls::HandshakeError;

/// A failed key authentication. No request was sent.
#[derive(Debug, thiserror::Error)]
pub enum KeyAuthError {
    #[error(transparent)]
    Tls(#[from] HandshakeError),
    #[error("key authentication was interrupted: {0}")]
    Broken(#[from] io::Error),
    #[error("it does not support key authentication")]
    Unsupported,
    /// The server's id is shortened, so that nobody copies a fingerprint from an unverified server.
    #[error("it belongs to cluster {}…, but the address has the fingerprint {expected}", actual.short())]
    OtherCluster { expected: Digest, actual: Digest },
    #[error("its key list does not verify: {0}")]
    InvalidList(#[from] TrustError),
    #[error("the root keys in its key list contradict the list in {known}")]
    Forked { known: String },
    #[error("it is not a controller")]
    NotController,
    #[error("its controller.key is missing, revoked or not in the key list")]
    NoKey,
    #[error("its key {key} is not a controller's in key list {serial}")]
    NotListed { key: KeyId, serial: u64 },
    #[error("its signature is not for this connection")]
    BadSignature,
}

impl KeyAuthError {
    pub fn hint(&self) -> &'static str {
        match self {
            KeyAuthError::Tls(_) | KeyAuthError::Broken(_) => {
                "use the API port of a controller; it serves TLS if its `api` setting is not a \
                 loopback address"
            }
            KeyAuthError::Unsupported => {
                "use no proxy that terminates TLS, and upgrade an agent older than 0.11; otherwise remove \
                 #FINGERPRINT from the address, and pass --token with --trust or --ca"
            }
            KeyAuthError::OtherCluster { .. } => {
                "check the host and the fingerprint; `cairn keys show DIR` prints the fleet's"
            }
            KeyAuthError::NotController => {
                "use the address of a controller; other agents accept only tokens"
            }
            KeyAuthError::NoKey | KeyAuthError::NotListed { .. } => {
                "on that host, install the current controller.key and run `cairn keys send` with \
                 the current key list; or use another controller"
            }
            KeyAuthError::Forked { .. } => {
                "a root key may be stolen: tell its holder, and delete the remembered list only if \
                 it is the wrong one"
            }
            KeyAuthError::InvalidList(_) | KeyAuthError::BadSignature => {
                "something may be intercepting the connection; a proxy must pass TLS through"
            }
        }
    }
}
