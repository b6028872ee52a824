//! The messages of key authentication. Each is a big-endian `u16` length and that many bytes of postcard.
//! Later releases may append fields; an incompatible change needs another ALPN name.

use std::io;

use cairn_bundle::key::{PublicKey, SecretKey, Signature};
use cairn_bundle::trust::{Keyring, SignedKeyList};
use cairn_merkle::decode;
use rustls::ConnectionCommon;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use tokio::io::{AsyncRead, AsyncReadExt as _, AsyncWrite, AsyncWriteExt as _};

pub(super) const CONTROLLER_DOMAIN: &str = "cairn 2026 api controller signature v1";
pub(super) const CLIENT_DOMAIN: &str = "cairn 2026 api client signature v1";

const BINDING_LABEL: &[u8] = b"EXPERIMENTAL-cairn-api-key-v1";

/// Maximum number of keys per client, one for each role. A client with more is disconnected.
pub(super) const KEYS_MAX: usize = 4;

/// The server's message. The client answers with a list of [`Proof`]s.
#[derive(Serialize, Deserialize)]
pub(super) struct Greeting {
    /// The current root key, which a list of format 1 does not contain.
    pub(super) root: PublicKey,
    pub(super) list: SignedKeyList,
    /// Only explains a missing proof.
    pub(super) is_controller: bool,
    pub(super) proof: Option<Proof>,
}

impl Greeting {
    pub(super) fn new(keyring: &Keyring, is_controller: bool, proof: Option<Proof>) -> Greeting {
        Greeting { root: keyring.root(), list: keyring.signed().clone(), is_controller, proof }
    }
}

/// Proof that the holder of a key is at one end of a connection.
#[derive(Serialize, Deserialize)]
pub(super) struct Proof {
    key: [u8; 32],
    signature: Signature,
}

impl Proof {
    pub(super) fn sign(key: &SecretKey, domain: &'static str, binding: &[u8; 32]) -> Proof {
        Proof { key: key.public().to_bytes(), signature: key.sign(domain, binding) }
    }

    /// Returns the key if its signature is valid.
    pub(super) fn verify(&self, domain: &'static str, binding: &[u8; 32]) -> Option<PublicKey> {
        let key = PublicKey::from_bytes(&self.key).ok()?;
        key.verify(domain, binding, &self.signature.bytes).then_some(key)
    }
}

/// Returns the value that both ends of a connection sign.
pub(super) fn binding<Side>(session: &ConnectionCommon<Side>) -> io::Result<[u8; 32]> {
    session.export_keying_material([0; 32], BINDING_LABEL, None).map_err(io::Error::other)
}

pub(super) async fn write(
    stream: &mut (impl AsyncWrite + Unpin),
    message: &impl Serialize,
) -> io::Result<()> {
    let body = postcard::to_vec(message).map_err(io::Error::other)?;
    let length = u16::try_from(body.len()).map_err(io::Error::other)?;
    let frame = [&length.to_be_bytes()[..], &body[..]].concat();
    stream.write_all(&frame).await?;
    stream.flush().await
}

pub(super) async fn read<T: DeserializeOwned>(
    stream: &mut (impl AsyncRead + Unpin),
) -> io::Result<T> {
    let length = stream.read_u16().await?;
    let mut body = vec![0; usize::from(length)];
    stream.read_exact(&mut body).await?;
    decode::from_bytes(&body).map_err(io::Error::other)
}
