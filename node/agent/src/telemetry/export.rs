//! Exports spans to an OTLP collector over gRPC, configured by the standard OpenTelemetry variables.

use std::sync::OnceLock;
use std::sync::atomic::{AtomicBool, Ordering};

use opentelemetry_otlp::tonic_types::transport::{Certificate, ClientTlsConfig, Identity};
use opentelemetry_otlp::{SpanExporter, WithTonicConfig};
use opentelemetry_sdk::Resource;
use opentelemetry_sdk::error::OTelSdkResult;
use opentelemetry_sdk::trace::{SdkTracerProvider, SpanData};
use prometheus_client::metrics::counter::Counter;
use tokio::runtime::Runtime;

use super::TelemetryError;

/// The setting of this name, for traces alone or for everything that is exported.
fn setting(name: &str) -> Option<String> {
    let of = |name: String| std::env::var(name).ok().filter(|value| !value.is_empty());
    of(format!("OTEL_EXPORTER_OTLP_TRACES_{name}"))
        .or_else(|| of(format!("OTEL_EXPORTER_OTLP_{name}")))
}

/// The exporter, if there is an endpoint. It has a runtime of its own: the caller may not have one yet,
/// and the agent's must not be needed to report that the agent's is stuck.
pub(super) fn exporter() -> Result<Option<(SdkTracerProvider, Runtime)>, TelemetryError> {
    let Some(endpoint) = setting("ENDPOINT") else { return Ok(None) };
    let failed = |reason: String| TelemetryError::Exporter { setting: "ENDPOINT", reason };
    let runtime = tokio::runtime::Builder::new_multi_thread()
        .worker_threads(1)
        .thread_name("otlp")
        .enable_all()
        .build()
        .map_err(|error| failed(error.to_string()))?;
    let entered = runtime.enter();
    let mut builder = SpanExporter::builder().with_tonic();
    if endpoint.starts_with("https://") {
        builder = builder.with_tls_config(tls()?);
    }
    let exporter = builder.build().map_err(|error| failed(error.to_string()))?;
    drop(entered);
    let provider = SdkTracerProvider::builder()
        .with_batch_exporter(Telling { exporter, endpoint, fails: AtomicBool::new(false) })
        .with_resource(Resource::builder().with_service_name("cairn").build())
        .build();
    Ok(Some((provider, runtime)))
}

/// Says what the settings ask for in vain, once there is a log.
pub(super) fn tell_settings() {
    let protocol = setting("PROTOCOL").filter(|protocol| !protocol.eq_ignore_ascii_case("grpc"));
    if let Some(protocol) = protocol {
        tracing::warn!(
            protocol,
            "OTEL_EXPORTER_OTLP_PROTOCOL is ignored: spans are exported over gRPC only, which \
             collectors accept on port 4317"
        );
    }
}

/// The authorities of the system, or the one of the settings instead, and our certificate if there is
/// one.
fn tls() -> Result<ClientTlsConfig, TelemetryError> {
    let file = |name: &'static str| {
        let read = |path: String| {
            std::fs::read(&path).map_err(|error| TelemetryError::Exporter {
                setting: name,
                reason: format!("{path}: {error}"),
            })
        };
        setting(name).map(read).transpose()
    };
    let tls = ClientTlsConfig::new();
    let tls = match file("CERTIFICATE")? {
        Some(authority) => tls.ca_certificate(Certificate::from_pem(authority)),
        None => tls.with_native_roots(),
    };
    Ok(match (file("CLIENT_CERTIFICATE")?, file("CLIENT_KEY")?) {
        (Some(certificate), Some(key)) => tls.identity(Identity::from_pem(certificate, key)),
        _ => tls,
    })
}

/// How many spans this process could not export.
pub(super) fn lost() -> Counter {
    static LOST: OnceLock<Counter> = OnceLock::new();
    LOST.get_or_init(Counter::default).clone()
}

/// Says when the collector begins to refuse spans, and when it takes them again.
#[derive(Debug)]
struct Telling {
    exporter: SpanExporter,
    endpoint: String,
    fails: AtomicBool,
}

impl opentelemetry_sdk::trace::SpanExporter for Telling {
    async fn export(&self, batch: Vec<SpanData>) -> OTelSdkResult {
        let count = u64::try_from(batch.len()).unwrap_or(u64::MAX);
        let exported = self.exporter.export(batch).await;
        let failed_before = self.fails.swap(exported.is_err(), Ordering::Relaxed);
        match &exported {
            Ok(()) if failed_before => {
                tracing::info!(endpoint = self.endpoint, "span export resumed");
            }
            Ok(()) => {}
            Err(error) => {
                lost().inc_by(count);
                if !failed_before {
                    tracing::warn!(
                        endpoint = self.endpoint, %error,
                        "cannot export spans; dropped spans are counted in cairn_spans_lost_total"
                    );
                }
            }
        }
        exported
    }

    fn set_resource(&mut self, resource: &Resource) {
        self.exporter.set_resource(resource);
    }
}
