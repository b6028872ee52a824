//! Verification of peer certificates.

use std::fmt;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use cairn_bundle::value::instant_text;
use rustls::DistinguishedName;
use rustls::crypto::WebPkiSupportedAlgorithms;
use rustls::pki_types::{CertificateDer, TrustAnchor, UnixTime};
use webpki::{EndEntityCert, KeyUsage};

use super::authority::fingerprint_of;
use super::name::NamePattern;

/// Maximum number of characters of a certificate's names in an error.
const NAMES_SHOWN_MAX: usize = 200;

/// The side of a connection that presented a certificate.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Side {
    Client,
    Server,
}

/// The reason why a certificate is rejected.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum CertificateFault {
    /// The certificate derives from another cluster secret.
    #[error("it belongs to cluster {cluster}; accepted: {accepted}")]
    OtherCluster {
        /// The fingerprint of the other secret.
        cluster: String,
        /// The accepted clusters and name patterns.
        accepted: String,
    },
    /// No trusted CA issued the certificate.
    #[error("it was not issued by a trusted CA (names: {names}); accepted: {accepted}")]
    OtherAuthority {
        names: String,
        /// The accepted clusters and name patterns.
        accepted: String,
    },
    /// The CA is trusted, but no name matches an agent name pattern.
    #[error("its names ({names}) match none of the agent name patterns: {patterns}")]
    Name { names: String, patterns: String },
    /// The certificate is expired or not yet valid.
    #[error("{bound}, and the time on this machine is {now}")]
    Time {
        /// Describes the violated validity bound.
        bound: String,
        now: String,
    },
    /// The certificate must allow both client and server authentication, because agents dial each other.
    #[error("its extended key usage lacks {0}")]
    Usage(&'static str),
    /// The certificate is malformed or otherwise invalid.
    #[error("it is invalid: {0}")]
    Invalid(String),
}

impl CertificateFault {
    pub fn hint(&self) -> &'static str {
        match self {
            CertificateFault::OtherCluster { .. } => {
                "put the same cluster.key on both machines; during a rotation it contains both \
                 secrets"
            }
            CertificateFault::OtherAuthority { .. } => {
                "add the certificate's issuer to the trusted CAs"
            }
            CertificateFault::Name { .. } => {
                "add a pattern for these names, or have the certificate issued for an agent's name"
            }
            CertificateFault::Time { .. } => "renew the certificate, or correct the clock",
            CertificateFault::Usage(_) => {
                "have it issued for both server auth and client auth: agents dial each other"
            }
            CertificateFault::Invalid(_) => "have the certificate reissued",
        }
    }
}

/// External CAs, and the patterns that identify agents among the names that they certify.
#[derive(Debug)]
pub(super) struct Pki {
    pub(super) anchors: Vec<TrustAnchor<'static>>,
    pub(super) names: Vec<NamePattern>,
}

/// Verifies peer certificates against the cluster secrets and external CAs.
#[derive(Debug)]
pub(super) struct PeerVerifier {
    pub(super) algorithms: WebPkiSupportedAlgorithms,
    /// The CA and the fingerprint of each secret.
    pub(super) secrets: Vec<(TrustAnchor<'static>, String)>,
    pub(super) pki: Option<Pki>,
    /// The CAs' names, sent to the peer so that it can select a matching certificate.
    pub(super) hints: Vec<DistinguishedName>,
}

impl PeerVerifier {
    /// Verifies that `chain`, leaf first, proves cluster membership.
    pub(super) fn verify(
        &self,
        side: Side,
        chain: &[CertificateDer<'_>],
        now: UnixTime,
    ) -> Result<(), CertificateFault> {
        let Some((leaf, intermediates)) = chain.split_first() else {
            return Err(CertificateFault::Invalid("no certificate was presented".to_owned()));
        };
        let certificate = EndEntityCert::try_from(leaf).map_err(|error| invalid(&error))?;
        let (usage, usage_text) = match side {
            Side::Client => (KeyUsage::client_auth(), "client auth"),
            Side::Server => (KeyUsage::server_auth(), "server auth"),
        };
        let verify = |anchors: &[TrustAnchor<'static>], now| {
            let algorithms = self.algorithms.all;
            certificate
                .verify_for_usage(algorithms, anchors, intermediates, now, usage, None, None)
                .map(|_| ())
        };
        // Use a fixed time, because certificates derived from a secret never expire.
        let fixed_time = UnixTime::since_unix_epoch(Duration::from_secs(1 << 30));
        let is_issued_by = |anchor: &TrustAnchor<'static>| {
            verify(std::slice::from_ref(anchor), fixed_time).is_ok()
        };
        if self.secrets.iter().any(|(anchor, _)| is_issued_by(anchor)) {
            return Ok(());
        }
        if let Some(cluster) = fingerprint_of(certificate.issuer()) {
            return Err(CertificateFault::OtherCluster { cluster, accepted: self.to_string() });
        }
        let names: Vec<&str> =
            certificate.valid_dns_names().chain(certificate.valid_uri_names()).collect();
        let name_list = || names.join(", ").escape_debug().take(NAMES_SHOWN_MAX).collect();
        let foreign =
            || CertificateFault::OtherAuthority { names: name_list(), accepted: self.to_string() };
        let pki = self.pki.as_ref().ok_or_else(foreign)?;
        verify(&pki.anchors, now).map_err(|error| match error {
            // A bad signature means a CA with the same name but another key, such as a recreated CA.
            webpki::Error::UnknownIssuer | webpki::Error::InvalidSignatureForPublicKey => foreign(),
            webpki::Error::CertExpired { time, not_after } => CertificateFault::Time {
                bound: format!("it expired at {}", format_time(not_after)),
                now: format_time(time),
            },
            webpki::Error::CertNotValidYet { time, not_before } => CertificateFault::Time {
                bound: format!("it is not valid before {}", format_time(not_before)),
                now: format_time(time),
            },
            webpki::Error::RequiredEkuNotFoundContext(_) => CertificateFault::Usage(usage_text),
            other => invalid(&other),
        })?;
        // webpki checks only for one known name, but any name that matches a pattern is acceptable.
        if !names.iter().any(|name| pki.names.iter().any(|pattern| pattern.matches(name))) {
            return Err(CertificateFault::Name { names: name_list(), patterns: list(&pki.names) });
        }
        Ok(())
    }
}

impl fmt::Display for PeerVerifier {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let clusters = self.secrets.iter().map(|(_, cluster)| format!("cluster {cluster}"));
        let pki = self.pki.iter().map(|pki| list(&pki.names));
        f.write_str(&clusters.chain(pki).collect::<Vec<_>>().join(", "))
    }
}

/// Converts a system time. Times before 1970, from an unset clock, become 0.
pub(super) fn unix_time(time: SystemTime) -> UnixTime {
    UnixTime::since_unix_epoch(time.duration_since(UNIX_EPOCH).unwrap_or_default())
}

fn format_time(time: UnixTime) -> String {
    instant_text(i64::try_from(time.as_secs()).unwrap_or(i64::MAX).saturating_mul(1000))
}

fn invalid(error: &webpki::Error) -> CertificateFault {
    CertificateFault::Invalid(error.to_string())
}

fn list(names: &[NamePattern]) -> String {
    names.iter().map(ToString::to_string).collect::<Vec<_>>().join(", ")
}
