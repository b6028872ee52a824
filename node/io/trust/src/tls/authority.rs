//! The certificate authority (CA) derived from a cluster secret.
//!
//! Every holder of the secret derives the same CA and issues its own certificate. There is no CA service to
//! operate, and the CA key exists only during signing.
//!
//! The key is ECDSA on P-256, because the TLS stacks of Windows, macOS and browsers do not support ed25519,
//! and the API also presents these certificates.

use cairn_merkle::Digest;
use p256::ecdsa::signature::Signer as _;
use p256::ecdsa::{DerSignature, SigningKey};
use rcgen::{
    BasicConstraints, CertificateParams, DistinguishedName, DnType, ExtendedKeyUsagePurpose, IsCa,
    Issuer, KeyPair, KeyUsagePurpose, PKCS_ECDSA_P256_SHA256, PublicKeyData, SignatureAlgorithm,
    date_time_ymd,
};
use rustls::crypto::CryptoProvider;
use rustls::pki_types::{PrivateKeyDer, TrustAnchor};
use rustls::sign::CertifiedKey;
use zeroize::Zeroizing;

use super::secret::Secret;

const AUTHORITY_DOMAIN: &str = "cairn 2026 cluster authority v1";
const ROOT_DOMAIN: &str = "cairn 2026 loopback secret v1";
const CLUSTER_DOMAIN: &str = "cairn 2026 cluster secret name v1";

const FINGERPRINT_BYTES: usize = 6;
/// Start of the Unicode Braille block. The CA's name has one such character per fingerprint byte. A client
/// sends its accepted CA names unencrypted, so the name is deliberately not readable text.
const BRAILLE: u32 = 0x2800;

/// The CA derived from one secret.
pub(super) struct Authority {
    key: Key,
    params: CertificateParams,
    fingerprint: String,
}

struct Key {
    secret: SigningKey,
    /// The uncompressed point, as in X.509.
    public: Vec<u8>,
}

impl PublicKeyData for Key {
    fn der_bytes(&self) -> &[u8] {
        &self.public
    }

    fn algorithm(&self) -> &'static SignatureAlgorithm {
        &PKCS_ECDSA_P256_SHA256
    }
}

impl rcgen::SigningKey for Key {
    fn sign(&self, message: &[u8]) -> Result<Vec<u8>, rcgen::Error> {
        let signature: DerSignature =
            self.secret.try_sign(message).map_err(|_| rcgen::Error::RemoteKeyError)?;
        Ok(signature.as_bytes().to_vec())
    }
}

/// Derives the fallback secret of a cluster without `cluster.key`. Any reader of `root.pub` can derive it.
pub(super) fn loopback_secret(cluster: &Digest) -> Secret {
    Zeroizing::new(Digest::derive(ROOT_DOMAIN, &[&cluster.0]).0)
}

impl Authority {
    pub(super) fn of(secret: &Secret) -> Authority {
        // The fingerprint covers the hex encoding, as in the file.
        let digits = Zeroizing::new(Digest(**secret).to_string());
        let cluster = Digest::derive(CLUSTER_DOMAIN, &[digits.as_bytes()]);
        let name = cluster.0[..FINGERPRINT_BYTES].iter().map(|byte| BRAILLE + u32::from(*byte));
        let name: String = name.filter_map(char::from_u32).collect();
        // About one digest in 2³² is not a valid P-256 scalar; try the next one in that case.
        let secret = (0u8..=u8::MAX)
            .find_map(|attempt| {
                let seed = Digest::derive(AUTHORITY_DOMAIN, &[&secret[..], &[attempt]]);
                let seed = Zeroizing::new(seed.0);
                SigningKey::from_slice(&seed[..]).ok()
            })
            .expect("256 invalid scalars in a row have probability 2^-8192");
        let public = secret.verifying_key().to_sec1_point(false).as_bytes().to_vec();

        let mut params = params(&name);
        params.is_ca = IsCa::Ca(BasicConstraints::Constrained(0));
        params.key_usages = vec![KeyUsagePurpose::KeyCertSign, KeyUsagePurpose::CrlSign];
        Authority { key: Key { secret, public }, params, fingerprint: cluster.short() }
    }

    /// Returns the secret's fingerprint: 12 hex digits.
    pub(super) fn fingerprint(&self) -> &str {
        &self.fingerprint
    }

    /// Returns the CA's trust anchor, and a certificate for a newly generated key.
    pub(super) fn issue(
        &self,
        provider: &CryptoProvider,
    ) -> Result<(TrustAnchor<'static>, CertifiedKey), String> {
        self.try_issue(provider)
            .map_err(|error| format!("cannot derive a certificate from it: {error}"))
    }

    fn try_issue(
        &self,
        provider: &CryptoProvider,
    ) -> Result<(TrustAnchor<'static>, CertifiedKey), Box<dyn std::error::Error>> {
        let key = KeyPair::generate_for(&PKCS_ECDSA_P256_SHA256)?;
        let mut params = params("cairn agent");
        params.use_authority_key_identifier_extension = true;
        params.key_usages = vec![KeyUsagePurpose::DigitalSignature];
        params.extended_key_usages =
            vec![ExtendedKeyUsagePurpose::ServerAuth, ExtendedKeyUsagePurpose::ClientAuth];
        let certificate = params.signed_by(&key, &Issuer::from_params(&self.params, &self.key))?;
        let key = PrivateKeyDer::Pkcs8(key.serialize_der().into());
        let key = CertifiedKey::from_der(vec![certificate.into()], key, provider)?;
        let authority = self.params.self_signed(&self.key)?;
        Ok((webpki::anchor_from_trusted_cert(authority.der())?.to_owned(), key))
    }
}

/// Returns parameters for a certificate that never expires. Expiry would add no security, because any holder
/// of the secret can issue a new certificate; hosts are removed by rotating the secret. It would, however,
/// lock out hosts with a wrong clock, such as any that boot without a battery-backed one.
fn params(name: &str) -> CertificateParams {
    let mut params = CertificateParams::default();
    params.distinguished_name = DistinguishedName::new();
    params.distinguished_name.push(DnType::CommonName, name);
    params.not_before = date_time_ymd(1970, 1, 1);
    params.not_after = date_time_ymd(9999, 12, 31);
    params
}

/// Extracts the secret's fingerprint from a DER issuer name, if the issuer is a cluster CA.
pub(super) fn fingerprint_of(issuer: &[u8]) -> Option<String> {
    // The common name is at the end of the encoding.
    let name = issuer.get(issuer.len().checked_sub(3 * FINGERPRINT_BYTES)?..)?;
    let byte = |character: char| u8::try_from(u32::from(character).checked_sub(BRAILLE)?).ok();
    std::str::from_utf8(name).ok()?.chars().map(|c| Some(format!("{:02x}", byte(c)?))).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ca_derivation_is_stable() {
        let authority = Authority::of(&Zeroizing::new([7; 32]));
        let other = Authority::of(&Zeroizing::new([8; 32]));
        assert_ne!(authority.fingerprint(), other.fingerprint());
        // Every release must derive these values.
        assert_eq!(authority.fingerprint(), "ed0ccbca9525");
        assert_eq!(Digest::of(&authority.key.public).short(), "a43120813475");
        let name = authority.params.self_signed(&authority.key).unwrap();
        let anchor = webpki::anchor_from_trusted_cert(name.der()).unwrap();
        assert_eq!(fingerprint_of(&anchor.subject).as_deref(), Some(authority.fingerprint()));
        assert!(!anchor.subject.windows(4).any(|part| part.iter().all(u8::is_ascii_graphic)));
        assert_eq!(fingerprint_of("..Example Authority 1".as_bytes()), None);
        assert_eq!(fingerprint_of(b"short"), None);
    }
}
