//! The certificate authority (CA) derived from a cluster secret.
//!
//! Every holder of the secret derives the same CA and issues its own certificate. There is no CA service to
//! operate, and the CA key exists only during signing.
//!
//! The key is ECDSA on P-256, because the TLS stacks of Windows, macOS and browsers do not support ed25519,
//! and the API also presents these certificates.
//!
//! Certificates do not expire, so a host whose clock is wrong at boot is not locked out. A host is removed
//! by rotating the secret.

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

/// Bytes of the digest that names a secret.
const CLUSTER_BYTES: usize = 6;
/// The authority's name has a character of this block for each of them. A dialler names the authorities
/// that it accepts before anything is encrypted, so the name is nothing that one could read.
const BRAILLE: u32 = 0x2800;

/// The authority of one secret.
pub(super) struct Authority {
    key: Key,
    params: CertificateParams,
    cluster: String,
}

struct Key {
    secret: SigningKey,
    /// As X.509 has it: the uncompressed point.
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

/// The secret of a cluster that has none: everybody can derive it who may read `root.pub`.
pub(super) fn loopback_secret(cluster: &Digest) -> Secret {
    Zeroizing::new(Digest::derive(ROOT_DOMAIN, &[&cluster.0]).0)
}

impl Authority {
    pub(super) fn of(secret: &Secret) -> Authority {
        // Of the digits as they stand in the file.
        let digits = Zeroizing::new(Digest(**secret).to_string());
        let cluster = Digest::derive(CLUSTER_DOMAIN, &[digits.as_bytes()]);
        let shown = cluster.0[..CLUSTER_BYTES].iter().map(|byte| BRAILLE + u32::from(*byte));
        let shown: String = shown.filter_map(char::from_u32).collect();
        // One in 2³² digests is no scalar of the curve: then the next one is taken.
        let secret = (0u8..=u8::MAX)
            .find_map(|attempt| {
                let seed = Digest::derive(AUTHORITY_DOMAIN, &[&secret[..], &[attempt]]);
                let seed = Zeroizing::new(seed.0);
                SigningKey::from_slice(&seed[..]).ok()
            })
            .expect("256 digests in a row are no scalar with a chance of 2^-8192");
        let public = secret.verifying_key().to_sec1_point(false).as_bytes().to_vec();

        let mut params = params(&shown);
        params.is_ca = IsCa::Ca(BasicConstraints::Constrained(0));
        params.key_usages = vec![KeyUsagePurpose::KeyCertSign, KeyUsagePurpose::CrlSign];
        Authority { key: Key { secret, public }, params, cluster: cluster.short() }
    }

    /// Names the secret without telling it: 12 hex digits.
    pub(super) fn cluster(&self) -> &str {
        &self.cluster
    }

    /// What verifies the authority's certificates, and one of them for a new key of this process.
    pub(super) fn issue(
        &self,
        provider: &CryptoProvider,
    ) -> Result<(TrustAnchor<'static>, CertifiedKey), String> {
        self.issued(provider)
            .map_err(|error| format!("cannot derive a certificate from it: {error}"))
    }

    fn issued(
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

/// Valid for ever. An end would protect nothing: whoever could use an expired certificate holds the
/// secret, and with it makes a new one; who is put out is put out by a new secret. But it would shut
/// out a machine whose clock is wrong, which at boot is every machine without a battery.
fn params(name: &str) -> CertificateParams {
    let mut params = CertificateParams::default();
    params.distinguished_name = DistinguishedName::new();
    params.distinguished_name.push(DnType::CommonName, name);
    params.not_before = date_time_ymd(1970, 1, 1);
    params.not_after = date_time_ymd(9999, 12, 31);
    params
}

/// The cluster in an issuer's name (DER) when a cluster's authority has that name.
pub(super) fn cluster_of(issuer: &[u8]) -> Option<String> {
    // The name is the last of it.
    let name = issuer.get(issuer.len().checked_sub(3 * CLUSTER_BYTES)?..)?;
    let byte = |character: char| u8::try_from(u32::from(character).checked_sub(BRAILLE)?).ok();
    std::str::from_utf8(name).ok()?.chars().map(|c| Some(format!("{:02x}", byte(c)?))).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_secret_gives_one_authority_for_good() {
        let authority = Authority::of(&Zeroizing::new([7; 32]));
        let other = Authority::of(&Zeroizing::new([8; 32]));
        assert_ne!(authority.cluster(), other.cluster());
        // Agents of every release derive the same.
        assert_eq!(authority.cluster(), "ed0ccbca9525");
        assert_eq!(Digest::of(&authority.key.public).short(), "a43120813475");
        let name = authority.params.self_signed(&authority.key).unwrap();
        let anchor = webpki::anchor_from_trusted_cert(name.der()).unwrap();
        assert_eq!(cluster_of(&anchor.subject).as_deref(), Some(authority.cluster()));
        assert!(!anchor.subject.windows(4).any(|part| part.iter().all(u8::is_ascii_graphic)));
        assert_eq!(cluster_of("..Example Authority 1".as_bytes()), None);
        assert_eq!(cluster_of(b"short"), None);
    }
}
