//! The envelope: a manifest's bytes and their signatures.

use cairn_merkle::{Digest, decode};
use serde::{Deserialize, Serialize};

use crate::bounded;
use crate::bundle_error::BundleError;
use crate::key::{SecretKey, Signature};
use crate::limits::{MANIFEST_BYTES_MAX, SIGNATURES_MAX};
use crate::manifest::Manifest;
use crate::trust::{Keyring, Role, Trust, TrustError};

/// The envelope format that this build writes, and the only one it reads.
pub const ENVELOPE_FORMAT: u8 = 1;

/// Domain separator for a bundle's digest and its manifest signatures.
pub const MANIFEST_DOMAIN: &str = "cairn 2026 bundle manifest v1";

/// Maximum size of an encoded envelope: the manifest, the signatures (80 bytes each) and length prefixes.
pub const ENVELOPE_BYTES_MAX: usize = MANIFEST_BYTES_MAX + SIGNATURES_MAX * 80 + 16;

const SUBJECT: &str = "the envelope";

/// An encoded manifest and its signatures.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Envelope {
    /// The manifest exactly as it was signed. It is never re-encoded.
    pub manifest: Vec<u8>,
    /// Signatures, sorted by key.
    #[serde(deserialize_with = "bounded::list::<SIGNATURES_MAX, _, _>")]
    pub signatures: Vec<Signature>,
}

impl Envelope {
    /// Signs `manifest` with each of `keys`. The order of the keys does not affect the result.
    ///
    /// # Errors
    /// Any error of [`Manifest::check`], so that an invalid manifest is never signed.
    pub fn seal(manifest: &Manifest, keys: &[&SecretKey]) -> Result<Envelope, BundleError> {
        let bytes = manifest.encode();
        Manifest::decode(&bytes)?;
        if keys.len() > SIGNATURES_MAX {
            return Err(BundleError::TooMany {
                what: "signatures",
                actual: keys.len(),
                max: SIGNATURES_MAX,
            });
        }
        let mut signatures: Vec<_> =
            keys.iter().map(|key| key.sign(MANIFEST_DOMAIN, &bytes)).collect();
        signatures.sort_unstable_by_key(|signature| signature.key);
        signatures.dedup();
        Ok(Envelope { manifest: bytes, signatures })
    }

    /// Returns the bundle's digest. It covers the manifest, and thus every fragment, but not the signatures.
    #[must_use]
    pub fn digest(&self) -> Digest {
        Digest::derive(MANIFEST_DOMAIN, &[&self.manifest])
    }

    /// Encodes the envelope as a format byte followed by postcard.
    #[must_use]
    pub fn encode(&self) -> Vec<u8> {
        let mut bytes = Vec::with_capacity(self.manifest.len() + self.signatures.len() * 80 + 16);
        bytes.push(ENVELOPE_FORMAT);
        bytes.extend(postcard::to_vec(self).unwrap_or_default());
        bytes
    }

    /// Decodes the output of [`Envelope::encode`] without verifying signatures.
    ///
    /// # Errors
    /// `TooLarge`, `Truncated`, `UnknownFormat`, `Malformed`, `TrailingBytes`, `NotCanonical`.
    pub fn decode(bytes: &[u8]) -> Result<Envelope, BundleError> {
        if bytes.len() > ENVELOPE_BYTES_MAX {
            return Err(BundleError::TooLarge {
                what: SUBJECT,
                actual: bytes.len() as u64,
                max: ENVELOPE_BYTES_MAX as u64,
            });
        }
        let Some((&format, body)) = bytes.split_first() else {
            return Err(BundleError::Truncated { what: SUBJECT, actual: 0, expected: 1 });
        };
        if format != ENVELOPE_FORMAT {
            return Err(BundleError::UnknownFormat {
                what: SUBJECT,
                found: u64::from(format),
                known: u16::from(ENVELOPE_FORMAT),
            });
        }
        let (envelope, rest) = decode::take_from_bytes::<Envelope>(body)
            .map_err(|error| BundleError::Malformed { what: SUBJECT, reason: error.to_string() })?;
        if !rest.is_empty() {
            return Err(BundleError::TrailingBytes { what: SUBJECT, extra: rest.len() });
        }
        if envelope.encode() != bytes {
            return Err(BundleError::NotCanonical { what: SUBJECT });
        }
        Ok(envelope)
    }

    /// Verifies the publishers' signatures, and only then reads the manifest.
    ///
    /// # Errors
    /// `TooLarge`, `Untrusted`, or any error of [`Manifest::decode`].
    pub fn open(&self, trust: &Trust) -> Result<Manifest, BundleError> {
        self.open_if(|| {
            trust.verify(Role::Publisher, MANIFEST_DOMAIN, &self.manifest, &self.signatures)
        })
    }

    /// Like [`Envelope::open`], but verifies against a cluster's keyring. A bundle signed by a revoked key is
    /// accepted if the key list explicitly allows its digest. Outside its rule sets, a key has the wrong role.
    ///
    /// # Errors
    /// As [`Envelope::open`].
    pub fn open_in(&self, keyring: &Keyring) -> Result<Manifest, BundleError> {
        let manifest = self.open_if(|| {
            let (signed, digest) = (&self.manifest, self.digest());
            keyring.verify(Role::Publisher, MANIFEST_DOMAIN, signed, &self.signatures, &digest)
        })?;
        self.check_scopes(keyring, manifest)
    }

    /// Like [`Envelope::open_in`], but accepts every revoked publisher. Use it only for a bundle whose digest a
    /// valid signature names, such as the target of a rollback.
    ///
    /// # Errors
    /// As [`Envelope::open`].
    pub fn open_referenced(&self, keyring: &Keyring) -> Result<Manifest, BundleError> {
        let manifest = self.open_if(|| {
            keyring.verify_with_revoked(
                Role::Publisher,
                MANIFEST_DOMAIN,
                &self.manifest,
                &self.signatures,
            )
        })?;
        self.check_scopes(keyring, manifest)
    }

    fn check_scopes(&self, keyring: &Keyring, manifest: Manifest) -> Result<Manifest, BundleError> {
        let mut keys = self.signatures.iter().map(|signature| signature.key);
        match keys.find(|key| !keyring.may_publish(key, &manifest.ruleset)) {
            Some(key) => Err(TrustError::WrongRole { key, role: Role::Publisher }.into()),
            None => Ok(manifest),
        }
    }

    fn open_if(
        &self,
        is_trusted: impl FnOnce() -> Result<(), TrustError>,
    ) -> Result<Manifest, BundleError> {
        if self.manifest.len() > MANIFEST_BYTES_MAX {
            return Err(BundleError::TooLarge {
                what: "the manifest",
                actual: self.manifest.len() as u64,
                max: MANIFEST_BYTES_MAX as u64,
            });
        }
        is_trusted()?;
        Manifest::decode(&self.manifest)
    }
}
