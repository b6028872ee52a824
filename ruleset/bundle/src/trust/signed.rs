//! A key list with the root's signature: the bytes in `keys.list` and in gossip.

use cairn_merkle::decode;
use serde::{Deserialize, Serialize};

use crate::key::{PublicKey, SecretKey, Signature};

use super::{Draft, KeyList, Keyring, Role, TrustError, earlier_formats};

/// The format of a list that [`SignedKeyList::sign`] writes: names, roles, thresholds.
pub const KEY_LIST_FORMAT: u8 = 1;
/// The format that [`Draft::sign`] writes. It adds the root history, revocations and scopes of a [`Keyring`].
pub const KEYRING_FORMAT: u8 = 2;

/// Maximum size of an encoded list. With framing, it fits in a 32 KiB gossip frame.
pub const KEY_LIST_BYTES_MAX: usize = 31 << 10;

const DOMAINS: [(u8, &str); 2] =
    [(KEY_LIST_FORMAT, "cairn 2026 key list v1"), (KEYRING_FORMAT, "cairn 2026 key list v2")];

/// A key list with the root's signature, as stored in a key directory.
///
/// It serializes as the bytes of [`SignedKeyList::encode`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(into = "Vec<u8>", try_from = "Vec<u8>")]
pub struct SignedKeyList {
    pub(super) format: u8,
    pub(super) signed: Signed,
}

/// The body after the format byte: the length-prefixed list and its signature.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Signed {
    /// The list exactly as it was signed. It is never re-encoded.
    pub(super) list: Vec<u8>,
    pub(super) signature: Signature,
}

impl SignedKeyList {
    pub(super) fn seal(
        format: u8,
        root: &SecretKey,
        list: Vec<u8>,
    ) -> Result<SignedKeyList, TrustError> {
        let signature = root.sign(domain(format)?, &list);
        let sealed = SignedKeyList { format, signed: Signed { list, signature } };
        check_length(sealed.encode().len())?;
        Ok(sealed)
    }

    /// Encodes the list as a format byte followed by postcard.
    #[must_use]
    pub fn encode(&self) -> Vec<u8> {
        let mut bytes = vec![self.format];
        bytes.extend(postcard::to_vec(&self.signed).unwrap_or_default());
        bytes
    }

    /// Decodes the output of [`SignedKeyList::encode`] without verifying the signature.
    ///
    /// # Errors
    /// `MalformedList`.
    pub fn decode(bytes: &[u8]) -> Result<SignedKeyList, TrustError> {
        check_length(bytes.len())?;
        let Some((&format, body)) = bytes.split_first() else {
            return Err(TrustError::malformed("it is empty"));
        };
        domain(format)?;
        let signed = SignedKeyList { format, signed: take_all(body)? };
        if signed.encode() != bytes {
            return Err(TrustError::malformed("not in canonical form"));
        }
        Ok(signed)
    }

    /// Verifies the root's signature and returns the list. `root` may also be an earlier root in the list's
    /// rotation history.
    ///
    /// A [`KeyList`] has no scopes, so a publisher that is limited to some rule sets lacks that role in it. Use
    /// a [`Keyring`] to verify such a publisher's bundles.
    ///
    /// # Errors
    /// `UnknownKey` when another key signed, `BadSignature`, `MalformedList`.
    pub fn open(&self, root: &PublicKey) -> Result<KeyList, TrustError> {
        let keyring = Keyring::open(root, self)?;
        let mut list = keyring.list().clone();
        for entry in list.entries.iter_mut().filter(|one| keyring.rulesets(one.key.id()).is_some())
        {
            entry.roles.retain(|role| *role != Role::Publisher);
        }
        Ok(list)
    }

    pub(super) fn check_signature(&self, root: &PublicKey) -> Result<(), TrustError> {
        let Signed { list, signature } = &self.signed;
        if signature.key != root.id() {
            return Err(TrustError::UnknownKey { key: signature.key });
        }
        match root.verify(domain(self.format)?, list, &signature.bytes) {
            true => Ok(()),
            false => Err(TrustError::BadSignature { key: signature.key }),
        }
    }

    /// Decodes the contents without verifying them. `root` becomes the origin of a format 1 list.
    pub(super) fn decode_content(&self, root: &PublicKey) -> Result<Draft, TrustError> {
        match self.format {
            KEYRING_FORMAT => Draft::decode(&self.signed.list),
            _ => earlier_formats::decode(root, &self.signed.list),
        }
    }
}

impl From<SignedKeyList> for Vec<u8> {
    fn from(list: SignedKeyList) -> Vec<u8> {
        list.encode()
    }
}

impl TryFrom<Vec<u8>> for SignedKeyList {
    type Error = TrustError;

    fn try_from(bytes: Vec<u8>) -> Result<SignedKeyList, TrustError> {
        SignedKeyList::decode(&bytes)
    }
}

fn domain(format: u8) -> Result<&'static str, TrustError> {
    let known = DOMAINS.iter().find(|(known, _)| *known == format);
    known.map(|(_, domain)| *domain).ok_or_else(|| {
        TrustError::malformed(format!(
            "format {format}, this build reads {KEY_LIST_FORMAT} and {KEYRING_FORMAT}"
        ))
    })
}

fn check_length(actual: usize) -> Result<(), TrustError> {
    match actual > KEY_LIST_BYTES_MAX {
        true => Err(TrustError::malformed(format!("{actual} bytes, limit {KEY_LIST_BYTES_MAX}"))),
        false => Ok(()),
    }
}

pub(super) fn take_all<'a, T: Deserialize<'a>>(bytes: &'a [u8]) -> Result<T, TrustError> {
    match decode::take_from_bytes(bytes) {
        Ok((value, [])) => Ok(value),
        Ok((_, rest)) => Err(TrustError::malformed(format!("{} bytes after its end", rest.len()))),
        Err(error) => Err(TrustError::malformed(error)),
    }
}
