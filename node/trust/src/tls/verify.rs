//! Verification of peer certificates.

use std::fmt;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use cairn_bundle::value::instant_text;
use cairn_control::Certificate;
use rustls::DistinguishedName;
use rustls::crypto::WebPkiSupportedAlgorithms;
use rustls::pki_types::{CertificateDer, TrustAnchor, UnixTime};
use webpki::{EndEntityCert, KeyUsage};

use super::authority::cluster_of;
use super::name::NamePattern;

/// Letters of a certificate's names that an error shows.
const NAMES_SHOWN_MAX: usize = 200;

/// Which end of a connection showed a certificate.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Side {
    /// The one that dialled.
    Client,
    /// The one that was dialled.
    Server,
}

/// Why a certificate is not accepted.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum CertificateFault {
    /// Another secret made it.
    #[error("it belongs to cluster {cluster}; accepted: {accepted}")]
    OtherCluster {
        /// The name of that secret.
        cluster: String,
        /// What would be accepted.
        accepted: String,
    },
    /// None of the accepted authorities issued it.
    #[error("it was not issued by a trusted CA (names: {names}); accepted: {accepted}")]
    OtherAuthority {
        /// The names in it.
        names: String,
        /// What would be accepted.
        accepted: String,
    },
    /// The authority is accepted, the name is not an agent's.
    #[error("its names ({names}) match none of the agent name patterns: {patterns}")]
    Name {
        /// The names in it.
        names: String,
        /// The accepted ones.
        patterns: String,
    },
    /// Its time is over, or has not come.
    #[error("{bound}, and the time on this machine is {now}")]
    Time {
        /// Its end or its begin.
        bound: String,
        /// The time here.
        now: String,
    },
    /// It may not be used for both ends of a connection, and agents dial each other.
    #[error("its extended key usage lacks {0}")]
    Usage(&'static str),
    /// It is no certificate, or one that breaks a rule.
    #[error("it is invalid: {0}")]
    Invalid(String),
}

impl CertificateFault {
    /// What to do about it.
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

/// The authorities of a company, and which of the names that they certify are agents'.
#[derive(Debug)]
pub(super) struct Pki {
    pub(super) anchors: Vec<TrustAnchor<'static>>,
    pub(super) names: Vec<NamePattern>,
}

/// All that is accepted.
#[derive(Debug)]
pub(super) struct Accepted {
    pub(super) algorithms: WebPkiSupportedAlgorithms,
    /// One authority a secret, with the cluster's name.
    pub(super) secrets: Vec<(TrustAnchor<'static>, String)>,
    pub(super) pki: Option<Pki>,
    /// The authorities' names, told to the peer so that it can show a certificate that fits.
    pub(super) hints: Vec<DistinguishedName>,
}

impl Accepted {
    /// The validity period of a certificate. webpki has no accessor for it, but names the bound that a time
    /// violates, and checks the time before the issuer.
    pub(super) fn validity(&self, certificate: &CertificateDer<'_>) -> Option<Certificate> {
        let certificate = EndEntityCert::try_from(certificate).ok()?;
        let bound = |seconds| {
            let (time, usage) =
                (UnixTime::since_unix_epoch(Duration::from_secs(seconds)), KeyUsage::server_auth());
            match certificate.verify_for_usage(
                self.algorithms.all,
                &[],
                &[],
                time,
                usage,
                None,
                None,
            ) {
                Err(
                    webpki::Error::CertNotValidYet { not_before: bound, .. }
                    | webpki::Error::CertExpired { not_after: bound, .. },
                ) => Some(bound.as_secs()),
                _ => None,
            }
        };
        Some(Certificate { not_before: bound(0).unwrap_or(0), not_after: bound(u64::MAX)? })
    }

    /// Whether a certificate proves that its holder belongs here. `chain` begins with it.
    pub(super) fn verify(
        &self,
        side: Side,
        chain: &[CertificateDer<'_>],
        now: UnixTime,
    ) -> Result<(), CertificateFault> {
        let Some((own, others)) = chain.split_first() else {
            return Err(CertificateFault::Invalid("no certificate was presented".to_owned()));
        };
        let certificate = EndEntityCert::try_from(own).map_err(|error| invalid(&error))?;
        let (usage, usage_text) = match side {
            Side::Client => (KeyUsage::client_auth(), "client auth"),
            Side::Server => (KeyUsage::server_auth(), "server auth"),
        };
        let verify = |anchors: &[TrustAnchor<'static>], now| {
            let algorithms = self.algorithms.all;
            certificate
                .verify_for_usage(algorithms, anchors, others, now, usage, None, None)
                .map(|_| ())
        };
        // No clock: a secret's certificates are valid for ever.
        let always = UnixTime::since_unix_epoch(Duration::from_secs(1 << 30));
        let is_of =
            |anchor: &TrustAnchor<'static>| verify(std::slice::from_ref(anchor), always).is_ok();
        if self.secrets.iter().any(|(anchor, _)| is_of(anchor)) {
            return Ok(());
        }
        if let Some(cluster) = cluster_of(certificate.issuer()) {
            return Err(CertificateFault::OtherCluster { cluster, accepted: self.to_string() });
        }
        let names: Vec<&str> =
            certificate.valid_dns_names().chain(certificate.valid_uri_names()).collect();
        let shown = || names.join(", ").escape_debug().take(NAMES_SHOWN_MAX).collect();
        let foreign =
            || CertificateFault::OtherAuthority { names: shown(), accepted: self.to_string() };
        let pki = self.pki.as_ref().ok_or_else(foreign)?;
        verify(&pki.anchors, now).map_err(|error| match error {
            // The second: an authority of the same name with another key, as one that was made anew.
            webpki::Error::UnknownIssuer | webpki::Error::InvalidSignatureForPublicKey => foreign(),
            webpki::Error::CertExpired { time, not_after } => CertificateFault::Time {
                bound: format!("it expired at {}", text(not_after)),
                now: text(time),
            },
            webpki::Error::CertNotValidYet { time, not_before } => CertificateFault::Time {
                bound: format!("it is not valid before {}", text(not_before)),
                now: text(time),
            },
            webpki::Error::RequiredEkuNotFoundContext(_) => CertificateFault::Usage(usage_text),
            other => invalid(&other),
        })?;
        // The library's own check compares a certificate with one name that is known beforehand.
        // Here it is the other way round: a pattern is known, and any name that fits it will do.
        if !names.iter().any(|name| pki.names.iter().any(|pattern| pattern.fits(name))) {
            return Err(CertificateFault::Name { names: shown(), patterns: list(&pki.names) });
        }
        Ok(())
    }
}

impl fmt::Display for Accepted {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let clusters = self.secrets.iter().map(|(_, cluster)| format!("cluster {cluster}"));
        let pki = self.pki.iter().map(|pki| list(&pki.names));
        f.write_str(&clusters.chain(pki).collect::<Vec<_>>().join(", "))
    }
}

/// A clock before 1970 is one that was never set.
pub(super) fn unix(time: SystemTime) -> UnixTime {
    UnixTime::since_unix_epoch(time.duration_since(UNIX_EPOCH).unwrap_or_default())
}

fn text(time: UnixTime) -> String {
    instant_text(i64::try_from(time.as_secs()).unwrap_or(i64::MAX).saturating_mul(1000))
}

fn invalid(error: &webpki::Error) -> CertificateFault {
    CertificateFault::Invalid(error.to_string())
}

fn list(names: &[NamePattern]) -> String {
    names.iter().map(ToString::to_string).collect::<Vec<_>>().join(", ")
}
