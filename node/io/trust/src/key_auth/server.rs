//! The agent's side of key authentication.

use std::io;
use std::sync::Arc;

use cairn_bundle::key::{PublicKey, SecretKey};
use cairn_bundle::trust::Keyring;
use tokio::net::TcpStream;
use tokio_rustls::server::TlsStream;

use super::message::{self, CLIENT_DOMAIN, CONTROLLER_DOMAIN, Greeting, KEYS_MAX, Proof};
use crate::tls::KEY_ALPN;

/// The key with which an agent proves that it is a controller, or the reason why it has none.
pub enum ServerKey {
    Controller(Arc<SecretKey>),
    /// A controller whose `controller.key` is missing, unlisted or revoked.
    Missing,
    NotController,
}

/// Returns whether the client selected key authentication.
pub fn is_requested(tls: &TlsStream<TcpStream>) -> bool {
    tls.get_ref().1.alpn_protocol() == Some(KEY_ALPN)
}

/// Proves this agent to the client, and returns the keys that the client holds. They need not be listed:
/// the caller must authorize each request, and apply a timeout.
pub async fn accept(
    tls: &mut TlsStream<TcpStream>,
    keyring: &Keyring,
    key: &ServerKey,
) -> io::Result<Vec<PublicKey>> {
    let binding = message::binding(&**tls.get_ref().1)?;
    let proof = match key {
        ServerKey::Controller(key) => Some(Proof::sign(key, CONTROLLER_DOMAIN, &binding)),
        ServerKey::Missing | ServerKey::NotController => None,
    };
    let greeting = Greeting::new(keyring, !matches!(key, ServerKey::NotController), proof);
    message::write(tls, &greeting).await?;
    if greeting.proof.is_none() {
        return Err(io::Error::other("this agent has no valid controller.key"));
    }
    let proofs: Vec<Proof> = message::read(tls).await?;
    if proofs.len() > KEYS_MAX {
        return Err(io::Error::other(format!("{} client keys, limit {KEYS_MAX}", proofs.len())));
    }
    let keys: Option<Vec<_>> =
        proofs.iter().map(|proof| proof.verify(CLIENT_DOMAIN, &binding)).collect();
    keys.ok_or_else(|| io::Error::other("the client's signature is invalid"))
}
