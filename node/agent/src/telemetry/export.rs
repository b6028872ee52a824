//! Exports spans to an OTLP collector, over gRPC or HTTP.

use std::sync::OnceLock;
use std::sync::atomic::{AtomicBool, Ordering};

use opentelemetry::KeyValue;
use opentelemetry_otlp::{SpanExporter, WithExportConfig, WithHttpConfig, WithTonicConfig};
use opentelemetry_sdk::Resource;
use opentelemetry_sdk::error::OTelSdkResult;
use opentelemetry_sdk::resource::TelemetryResourceDetector;
use opentelemetry_sdk::trace::{SdkTracerProvider, SpanData};
use prometheus_client::metrics::counter::Counter;
use tokio::runtime::Runtime;

use super::settings::{Environment, Protocol, Settings};
use super::tls::Tls;
use super::{TelemetryError, http, trace};

/// Builds the exporter, if the environment enables it, and adds a warning for each ignored setting.
///
/// The exporter has its own runtime: the caller may not have one yet, and it must keep working when the
/// agent's runtime is stuck.
pub(super) fn exporter(
    warnings: &mut Vec<String>,
) -> Result<Option<(SdkTracerProvider, Runtime)>, TelemetryError> {
    let environment = Environment::from_process();
    let Some(Settings { protocol, endpoint, timeout, resource }) = environment.settings(warnings)
    else {
        return Ok(None);
    };
    let failed = |reason: String| TelemetryError::Exporter { setting: "ENDPOINT", reason };
    let tls = endpoint.starts_with("https://").then(|| Tls::read(&environment)).transpose()?;
    let runtime = tokio::runtime::Builder::new_multi_thread()
        .worker_threads(1)
        .thread_name("otlp")
        .enable_all()
        .build()
        .map_err(|error| failed(error.to_string()))?;
    let built = match protocol {
        Protocol::Grpc => {
            let _entered = runtime.enter();
            let mut builder = SpanExporter::builder().with_tonic();
            if let Some(tls) = tls {
                builder = builder.with_tls_config(tls.for_grpc());
            }
            builder.build().map(|exporter| (exporter, None)).map_err(|e| failed(e.to_string()))
        }
        Protocol::HttpProtobuf if tls.is_none() && !endpoint.starts_with("http://") => {
            Err(failed(format!("`{endpoint}` must start with http:// or https://")))
        }
        Protocol::HttpProtobuf => tls.map(Tls::for_http).transpose().and_then(|tls| {
            let client = http::Client::new(runtime.handle().clone(), tls, timeout);
            let exporter = SpanExporter::builder()
                .with_http()
                .with_protocol(opentelemetry_otlp::Protocol::HttpBinary)
                .with_http_client(client.clone())
                .build();
            exporter.map(|exporter| (exporter, Some(client))).map_err(|e| failed(e.to_string()))
        }),
    };
    let (exporter, http) = match built {
        Ok(built) => built,
        Err(error) => {
            // Dropping a runtime panics in asynchronous code.
            runtime.shutdown_background();
            return Err(error);
        }
    };
    let resource = Resource::builder_empty()
        .with_detector(Box::new(TelemetryResourceDetector))
        .with_attributes(resource.into_iter().map(|(key, value)| KeyValue::new(key, value)));
    let provider = SdkTracerProvider::builder()
        .with_batch_exporter(Exporter {
            exporter,
            http,
            endpoint,
            is_failing: AtomicBool::new(false),
        })
        .with_resource(resource.build())
        .build();
    Ok(Some((provider, runtime)))
}

/// The number of spans that this process could not export.
pub(super) fn lost_spans() -> Counter {
    static LOST: OnceLock<Counter> = OnceLock::new();
    LOST.get_or_init(Counter::default).clone()
}

/// Counts lost spans, and logs when the export starts to fail and when it resumes.
#[derive(Debug)]
struct Exporter {
    exporter: SpanExporter,
    http: Option<http::Client>,
    endpoint: String,
    is_failing: AtomicBool,
}

impl opentelemetry_sdk::trace::SpanExporter for Exporter {
    async fn export(&self, mut batch: Vec<SpanData>) -> OTelSdkResult {
        batch.iter_mut().for_each(trace::make_release_root);
        let count = u64::try_from(batch.len()).unwrap_or(u64::MAX);
        let exported = self.exporter.export(batch).await;
        let failed_before = self.is_failing.swap(exported.is_err(), Ordering::Relaxed);
        match &exported {
            Ok(()) if failed_before => {
                tracing::info!(endpoint = self.endpoint, "span export resumed");
            }
            Ok(()) => {}
            Err(error) => {
                lost_spans().inc_by(count);
                if !failed_before {
                    let cause = self.http.as_ref().and_then(http::Client::last_error);
                    tracing::warn!(
                        endpoint = self.endpoint,
                        error = cause.unwrap_or_else(|| error.to_string()),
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
