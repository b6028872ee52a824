//! ed25519 keys, and the domain separation that binds a signature to its purpose.
//!
//! A signature covers [`Digest::derive`] of a domain and the bytes, never the bytes alone, so a
//! directive's signature is invalid for a manifest. Verification is `verify_strict` (no malleable
//! signatures, no keys of small order).

use std::fmt;

use cairn_merkle::Digest;
use ed25519_dalek::{Signer, SigningKey, VerifyingKey};
use serde::{Deserialize, Deserializer, Serialize, Serializer, de};
use zeroize::{Zeroize, Zeroizing};

/// First line of a file with a secret key.
pub const SECRET_KEY_HEADER: &str = "cairn secret key v1";
/// First line of a file with a public key.
pub const PUBLIC_KEY_HEADER: &str = "cairn public key v1";

/// Length of a domain-separated message, which is a digest.
const MESSAGE_BYTES: usize = 32;

const KEY_ID_DOMAIN: &str = "cairn 2026 key id v1";

/// A public key's id: the first 16 bytes of its derived hash, displayed as 32 hex digits.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct KeyId(pub [u8; 16]);

impl fmt::Display for KeyId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:x}", base16ct::HexDisplay(&self.0))
    }
}

impl fmt::Debug for KeyId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "KeyId({self})")
    }
}

/// An error from parsing a key.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum KeyError {
    /// The first line is not the expected header.
    #[error("the key file does not begin with {expected:?}")]
    Header {
        /// The expected header line.
        expected: &'static str,
    },
    /// The key is not 64 lower-case hex digits on one line.
    #[error("the line after {header:?} is not 64 lower-case hex digits and the end of the file")]
    Hex {
        /// The file's header.
        header: &'static str,
    },
    /// The 32 bytes are not a valid curve point, or the point has small order.
    #[error("these 32 bytes are not a usable ed25519 public key")]
    Point,
}

/// A signature and the id of its signing key.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Signature {
    /// Id of the signing key.
    pub key: KeyId,
    /// The ed25519 signature.
    #[serde(with = "halves")]
    pub bytes: [u8; 64],
}

/// Serializes 64 bytes as two arrays without a length prefix, since serde supports arrays only up to 32.
pub(crate) mod halves {
    use serde::{Deserialize, Deserializer, Serialize, Serializer};

    pub(crate) fn serialize<S: Serializer>(bytes: &[u8; 64], s: S) -> Result<S::Ok, S::Error> {
        let (mut head, mut tail) = ([0u8; 32], [0u8; 32]);
        head.copy_from_slice(&bytes[..32]);
        tail.copy_from_slice(&bytes[32..]);
        (head, tail).serialize(s)
    }

    pub(crate) fn deserialize<'de, D: Deserializer<'de>>(d: D) -> Result<[u8; 64], D::Error> {
        let (head, tail) = <([u8; 32], [u8; 32])>::deserialize(d)?;
        let mut bytes = [0; 64];
        bytes[..32].copy_from_slice(&head);
        bytes[32..].copy_from_slice(&tail);
        Ok(bytes)
    }
}

/// A public key that was checked to be a usable point. 32 bytes in every format.
#[derive(Clone, Copy, PartialEq, Eq)]
pub struct PublicKey(VerifyingKey);

impl PublicKey {
    /// Reads the 32 bytes of a key.
    ///
    /// # Errors
    /// `Point` if the bytes are not a curve point, or the point has small order.
    pub fn from_bytes(bytes: &[u8; 32]) -> Result<PublicKey, KeyError> {
        let key = VerifyingKey::from_bytes(bytes).map_err(|_| KeyError::Point)?;
        if key.is_weak() { Err(KeyError::Point) } else { Ok(PublicKey(key)) }
    }

    /// Returns the key's 32-byte encoding.
    #[must_use]
    pub fn to_bytes(&self) -> [u8; 32] {
        self.0.to_bytes()
    }

    /// Returns the key's id.
    #[must_use]
    pub fn id(&self) -> KeyId {
        let digest = Digest::derive(KEY_ID_DOMAIN, &[self.0.as_bytes()]);
        let mut id = [0; 16];
        id.copy_from_slice(&digest.0[..16]);
        KeyId(id)
    }

    /// Verifies `signature` over `bytes` in `domain`. Takes about 40 µs.
    #[must_use]
    pub fn verify(&self, domain: &'static str, bytes: &[u8], signature: &[u8; 64]) -> bool {
        let message = Digest::derive(domain, &[bytes]);
        let signature = ed25519_dalek::Signature::from_bytes(signature);
        self.0.verify_strict(&message.0, &signature).is_ok()
    }

    /// Verifies a JSON Web Token signature, which has no domain separation (RFC 8037). Rejects text that is
    /// short enough to be a domain-separated message.
    #[must_use]
    pub fn verify_token(&self, text: &str, signature: &[u8; 64]) -> bool {
        let signature = ed25519_dalek::Signature::from_bytes(signature);
        text.len() > MESSAGE_BYTES && self.0.verify_strict(text.as_bytes(), &signature).is_ok()
    }

    /// Encodes the key file: a header line and a line of hex.
    #[must_use]
    pub fn to_file(&self) -> String {
        format!("{PUBLIC_KEY_HEADER}\n{}\n", Digest(self.to_bytes()))
    }

    /// Parses the output of [`PublicKey::to_file`].
    ///
    /// # Errors
    /// Any [`KeyError`].
    pub fn from_file(text: &str) -> Result<PublicKey, KeyError> {
        PublicKey::from_bytes(&*read_file(PUBLIC_KEY_HEADER, text)?)
    }
}

impl fmt::Debug for PublicKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "PublicKey({})", self.id())
    }
}

impl Serialize for PublicKey {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        self.to_bytes().serialize(serializer)
    }
}

impl<'de> Deserialize<'de> for PublicKey {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let bytes = <[u8; 32]>::deserialize(deserializer)?;
        PublicKey::from_bytes(&bytes).map_err(de::Error::custom)
    }
}

/// A secret key, zeroized on drop. `Debug` prints only its id, and it implements neither `Clone` nor serde.
pub struct SecretKey(SigningKey);

impl SecretKey {
    /// Derives a key from 32 bytes, which must come from the OS's RNG. The argument is zeroized.
    #[must_use]
    pub fn from_seed(mut seed: [u8; 32]) -> SecretKey {
        let key = SecretKey(SigningKey::from_bytes(&seed));
        seed.zeroize();
        key
    }

    /// Returns the matching public key.
    #[must_use]
    pub fn public(&self) -> PublicKey {
        PublicKey(self.0.verifying_key())
    }

    /// Signs `bytes` in `domain`. Deterministic; about 20 µs.
    #[must_use]
    pub fn sign(&self, domain: &'static str, bytes: &[u8]) -> Signature {
        let message = Digest::derive(domain, &[bytes]);
        Signature { key: self.public().id(), bytes: self.0.sign(&message.0).to_bytes() }
    }

    /// Signs a JSON Web Token; see [`PublicKey::verify_token`]. A token's header alone is longer than a
    /// domain-separated message, so the two cannot be confused.
    #[must_use]
    pub fn sign_token(&self, text: &str) -> [u8; 64] {
        self.0.sign(text.as_bytes()).to_bytes()
    }

    /// Encodes the key file: a header line and a line of hex. The caller must write it with mode 0600.
    #[must_use]
    pub fn to_file(&self) -> Zeroizing<String> {
        // Allocate the final size up front, because reallocation would leave copies of the key in memory.
        let mut text = Zeroizing::new(String::with_capacity(SECRET_KEY_HEADER.len() + 66));
        text.push_str(SECRET_KEY_HEADER);
        text.push('\n');
        text.push_str(&Zeroizing::new(base16ct::lower::encode_string(self.0.as_bytes())));
        text.push('\n');
        text
    }

    /// Parses the output of [`SecretKey::to_file`]. Keep `text` in a [`Zeroizing`] too.
    ///
    /// # Errors
    /// `Header` or `Hex`; no error carries a part of the key.
    pub fn from_file(text: &str) -> Result<SecretKey, KeyError> {
        let seed = read_file(SECRET_KEY_HEADER, text)?;
        Ok(SecretKey(SigningKey::from_bytes(&seed)))
    }
}

impl fmt::Debug for SecretKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "SecretKey({})", self.public().id())
    }
}

fn read_file(header: &'static str, text: &str) -> Result<Zeroizing<[u8; 32]>, KeyError> {
    let rest = text
        .strip_prefix(header)
        .and_then(|rest| rest.strip_prefix('\n').or_else(|| rest.strip_prefix("\r\n")));
    let Some(rest) = rest else { return Err(KeyError::Header { expected: header }) };
    let mut bytes = Zeroizing::new([0u8; 32]);
    if !base16ct::lower::decode(rest.trim_ascii_end(), &mut *bytes).is_ok_and(|key| key.len() == 32)
    {
        return Err(KeyError::Hex { header });
    }
    Ok(bytes)
}
