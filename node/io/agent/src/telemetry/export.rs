//! Exports spans to an OTLP collector, over gRPC or HTTP.

use std::fmt;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, OnceLock, PoisonError};
use std::time::Duration;

use opentelemetry::KeyValue;
use opentelemetry_otlp::{SpanExporter, WithExportConfig, WithHttpConfig, WithTonicConfig};
use opentelemetry_sdk::Resource;
use opentelemetry_sdk::error::OTelSdkResult;
use opentelemetry_sdk::resource::TelemetryResourceDetector;
use opentelemetry_sdk::trace::{SdkTracerProvider, SpanData, SpanExporter as _};
use prometheus_client::metrics::counter::Counter;
use tokio::runtime::{Handle, Runtime};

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
    let tls = endpoint.starts_with("https://").then(|| Tls::read(&environment)).transpose()?;
    let runtime = tokio::runtime::Builder::new_multi_thread()
        .worker_threads(1)
        .thread_name("otlp")
        .enable_all()
        .build()
        .map_err(|error| failed(error.to_string()))?;
    let resource = Resource::builder_empty()
        .with_detector(Box::new(TelemetryResourceDetector))
        .with_attributes(resource.into_iter().map(|(key, value)| KeyValue::new(key, value)))
        .build();
    let handle = runtime.handle().clone();
    let target = Target {
        environment,
        protocol,
        endpoint,
        timeout,
        resource: resource.clone(),
        runtime: handle,
    };
    let transport = match target.connect(tls) {
        Ok(transport) => Mutex::new(Arc::new(transport)),
        Err(error) => {
            // Dropping a runtime panics in asynchronous code.
            runtime.shutdown_background();
            return Err(error);
        }
    };
    let provider = SdkTracerProvider::builder()
        .with_batch_exporter(Exporter { target, transport, is_failing: AtomicBool::new(false) })
        .with_resource(resource)
        .build();
    Ok(Some((provider, runtime)))
}

fn failed(reason: String) -> TelemetryError {
    TelemetryError::Exporter { setting: "ENDPOINT", reason }
}

/// The collector, with all that a [`Transport`] to it needs besides the TLS files.
struct Target {
    environment: Environment,
    protocol: Protocol,
    endpoint: String,
    timeout: Duration,
    resource: Resource,
    runtime: Handle,
}

/// An exporter, and the TLS files that it was built with.
struct Transport {
    exporter: SpanExporter,
    http: Option<http::Client>,
    tls: Option<Tls>,
}

impl Target {
    fn connect(&self, tls: Option<Tls>) -> Result<Transport, TelemetryError> {
        let (built, http) = match self.protocol {
            Protocol::Grpc => {
                let _entered = self.runtime.enter();
                let mut builder = SpanExporter::builder().with_tonic();
                if let Some(tls) = tls.clone() {
                    builder = builder.with_tls_config(tls.for_grpc());
                }
                (builder.build(), None)
            }
            Protocol::HttpProtobuf if tls.is_none() && !self.endpoint.starts_with("http://") => {
                return Err(failed(format!(
                    "`{}` must start with http:// or https://",
                    self.endpoint
                )));
            }
            Protocol::HttpProtobuf => {
                let config = tls.clone().map(Tls::for_http).transpose()?;
                let client = http::Client::new(self.runtime.clone(), config, self.timeout);
                let builder = SpanExporter::builder()
                    .with_http()
                    .with_protocol(opentelemetry_otlp::Protocol::HttpBinary)
                    .with_http_client(client.clone());
                (builder.build(), Some(client))
            }
        };
        let mut exporter = built.map_err(|error| failed(error.to_string()))?;
        exporter.set_resource(&self.resource);
        Ok(Transport { exporter, http, tls })
    }
}

/// The number of spans that this process could not export.
pub(super) fn lost_spans() -> Counter {
    static LOST: OnceLock<Counter> = OnceLock::new();
    LOST.get_or_init(Counter::default).clone()
}

/// Counts lost spans, and logs when the export starts to fail and when it resumes.
struct Exporter {
    target: Target,
    transport: Mutex<Arc<Transport>>,
    is_failing: AtomicBool,
}

impl fmt::Debug for Exporter {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("Exporter").field(&self.target.endpoint).finish()
    }
}

impl Exporter {
    /// Returns the transport for the TLS files as they are now. While those are unusable, as in the middle of a
    /// renewal, the earlier one stays.
    fn transport(&self) -> Arc<Transport> {
        let mut current = self.transport.lock().unwrap_or_else(PoisonError::into_inner);
        let files = current.tls.as_ref().and_then(|_| Tls::read(&self.target.environment).ok());
        if files.is_some() && files != current.tls {
            match self.target.connect(files) {
                Ok(renewed) => *current = Arc::new(renewed),
                Err(error) => {
                    tracing::warn!(%error, "cannot use the changed TLS files of the span exporter")
                }
            }
        }
        current.clone()
    }
}

impl opentelemetry_sdk::trace::SpanExporter for Exporter {
    async fn export(&self, mut batch: Vec<SpanData>) -> OTelSdkResult {
        batch.iter_mut().for_each(trace::make_release_root);
        let count = u64::try_from(batch.len()).unwrap_or(u64::MAX);
        let transport = self.transport();
        let exported = transport.exporter.export(batch).await;
        let failed_before = self.is_failing.swap(exported.is_err(), Ordering::Relaxed);
        match &exported {
            Ok(()) if failed_before => {
                tracing::info!(endpoint = self.target.endpoint, "span export resumed");
            }
            Ok(()) => {}
            Err(error) => {
                lost_spans().inc_by(count);
                if !failed_before {
                    let cause = transport.http.as_ref().and_then(http::Client::last_error);
                    tracing::warn!(
                        endpoint = self.target.endpoint,
                        error = cause.unwrap_or_else(|| error.to_string()),
                        "cannot export spans; dropped spans are counted in cairn_spans_lost_total"
                    );
                }
            }
        }
        exported
    }
}
