//! The TLS settings for an `https` collector, for both protocols.

use std::sync::Arc;

use opentelemetry_otlp::tonic_types::transport::{Certificate, ClientTlsConfig, Identity};
use rustls::pki_types::pem::PemObject as _;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use rustls::{ClientConfig, RootCertStore};

use super::TelemetryError;
use super::settings::Environment;

/// The contents of the configured PEM files.
#[derive(Clone, PartialEq, Eq)]
pub(super) struct Tls {
    /// Replaces the system's certificate authorities.
    ca: Option<Vec<u8>>,
    /// The client's certificate chain and key.
    identity: Option<(Vec<u8>, Vec<u8>)>,
}

impl Tls {
    pub(super) fn read(environment: &Environment) -> Result<Tls, TelemetryError> {
        let file = |setting: &'static str| {
            let read = |path: &str| {
                std::fs::read(path).map_err(|error| invalid(setting, format!("{path}: {error}")))
            };
            environment.exporter(setting).map(read).transpose()
        };
        Ok(Tls {
            ca: file("CERTIFICATE")?,
            identity: file("CLIENT_CERTIFICATE")?.zip(file("CLIENT_KEY")?),
        })
    }

    pub(super) fn for_grpc(self) -> ClientTlsConfig {
        let tls = match self.ca {
            Some(ca) => ClientTlsConfig::new().ca_certificate(Certificate::from_pem(ca)),
            None => ClientTlsConfig::new().with_native_roots(),
        };
        match self.identity {
            Some((chain, key)) => tls.identity(Identity::from_pem(chain, key)),
            None => tls,
        }
    }

    pub(super) fn for_http(self) -> Result<ClientConfig, TelemetryError> {
        let mut roots = RootCertStore::empty();
        roots.add_parsable_certificates(match &self.ca {
            Some(pem) => certificates("CERTIFICATE", pem)?,
            None => rustls_native_certs::load_native_certs().certs,
        });
        if roots.is_empty() {
            return Err(invalid(
                "CERTIFICATE",
                "no CA certificate found; name a PEM file with one",
            ));
        }
        let provider = Arc::new(cairn_outbound::tls::provider());
        let builder = ClientConfig::builder_with_provider(provider)
            .with_safe_default_protocol_versions()
            .map_err(|error| invalid("ENDPOINT", error))?
            .with_root_certificates(roots);
        let Some((chain, key)) = self.identity else { return Ok(builder.with_no_client_auth()) };
        let key =
            PrivateKeyDer::from_pem_slice(&key).map_err(|error| invalid("CLIENT_KEY", error))?;
        builder
            .with_client_auth_cert(certificates("CLIENT_CERTIFICATE", &chain)?, key)
            .map_err(|error| invalid("CLIENT_CERTIFICATE", error))
    }
}

fn certificates(
    setting: &'static str,
    pem: &[u8],
) -> Result<Vec<CertificateDer<'static>>, TelemetryError> {
    let certificates: Result<_, _> = CertificateDer::pem_slice_iter(pem).collect();
    certificates.map_err(|error| invalid(setting, error))
}

fn invalid(setting: &'static str, reason: impl ToString) -> TelemetryError {
    TelemetryError::Exporter { setting, reason: reason.to_string() }
}
