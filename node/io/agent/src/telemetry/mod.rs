//! Logs, traces and metrics.
//!
//! Logs go to stderr, as text or as one JSON object per line. A filter in `RUST_LOG` syntax selects them,
//! and [`set_filter`] changes it. Traces are exported to an OTLP collector only when
//! OpenTelemetry's environment variables ask for it. Metrics are scraped from `/metrics`.

mod export;
mod games;
mod http;
mod metrics;
mod process;
mod settings;
mod state;
mod tls;
mod trace;

pub use metrics::Metrics;
pub(crate) use state::NodeState;
pub(crate) use trace::{ReleaseSpan, release_context, trace_refusal, trace_repair};
pub use trace::{set_remote_parent, traceparent};

use std::sync::OnceLock;
use std::sync::atomic::{AtomicBool, Ordering};

use cairn_trust::tls::CertificateSet;
use opentelemetry::trace::TracerProvider;
use opentelemetry_sdk::trace::SdkTracerProvider;
use thiserror::Error;
use tracing::Level;
use tracing_subscriber::filter::{LevelFilter, Targets};
use tracing_subscriber::layer::SubscriberExt;
use tracing_subscriber::util::SubscriberInitExt;
use tracing_subscriber::{EnvFilter, Layer, Registry, reload};

#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub enum LogFormat {
    #[default]
    Text,
    /// One JSON object per line.
    Json,
}

/// Logging could not be set up. Nothing was installed.
#[derive(Debug, Error)]
pub enum TelemetryError {
    #[error("{reason}; expected error, warn, info, debug or trace, or MODULE=LEVEL,…")]
    Filter { reason: String },
    /// The collector's settings do not parse.
    #[error("setting OTEL_EXPORTER_OTLP_{setting}: {reason}")]
    Exporter {
        /// The variable's name without the `OTEL_EXPORTER_OTLP_` prefix.
        setting: &'static str,
        reason: String,
    },
    #[error("logging is already initialized")]
    AlreadyInitialized,
}

/// Keeps the exporter alive, and flushes queued spans when dropped. Drop it last.
#[must_use = "dropping the guard stops the export of traces"]
pub struct Guard {
    exporter: Option<(SdkTracerProvider, tokio::runtime::Runtime)>,
}

impl Drop for Guard {
    fn drop(&mut self) {
        if let Some((provider, runtime)) = self.exporter.take() {
            if let Err(error) = provider.shutdown() {
                tracing::debug!(%error, "cannot export the remaining spans at shutdown");
            }
            runtime.shutdown_background();
        }
    }
}

/// Reload handle for the log filter, set by [`init`].
static FILTER: OnceLock<reload::Handle<EnvFilter, Registry>> = OnceLock::new();

static EXPORTS_SPANS: AtomicBool = AtomicBool::new(false);

/// Returns whether [`init`] has enabled the export of spans.
pub fn exports_spans() -> bool {
    EXPORTS_SPANS.load(Ordering::Relaxed)
}

/// Returns this machine's name, or `agent` if it has none.
#[must_use]
pub fn host_name() -> String {
    // Most shells set this variable without exporting it.
    let exported = std::env::var("HOSTNAME").ok();
    let host = || std::fs::read_to_string("/proc/sys/kernel/hostname").ok();
    let mut names = exported.into_iter().chain(host()).map(|name| name.trim().to_owned());
    names.find(|name| !name.is_empty()).unwrap_or_else(|| "agent".to_owned())
}

/// Returns the certificate files of the span exporter.
#[must_use]
pub fn certificates() -> CertificateSet {
    let environment = settings::Environment::from_process();
    let file = |name: &str| {
        let path = environment.exporter(name).filter(|_| exports_spans())?;
        Some((format!("OTEL_EXPORTER_OTLP_{name}"), path.into()))
    };
    let (chain, authorities) = (file("CLIENT_CERTIFICATE"), file("CERTIFICATE"));
    CertificateSet { chain, authorities, skips_leaf: false }
}

/// Parses a filter in `RUST_LOG` syntax. An empty filter means `info`.
pub fn filter(text: &str) -> Result<EnvFilter, TelemetryError> {
    EnvFilter::builder()
        .with_default_directive(LevelFilter::INFO.into())
        .parse(text)
        .map_err(|error| TelemetryError::Filter { reason: error.to_string() })
}

/// Replaces the log filter, unless `text` is invalid. Has no effect before [`init`].
pub fn set_filter(text: &str) -> Result<(), TelemetryError> {
    let filter = filter(text)?;
    if let Some(handle) = FILTER.get() {
        // Reloading fails only if the subscriber has been dropped.
        let _ = handle.reload(filter);
    }
    Ok(())
}

/// Fails as [`init`] would for the exporter's settings, but installs and sends nothing.
pub fn dry_run() -> Result<(), TelemetryError> {
    export::exporter(&mut Vec::new()).map(|exporter| drop(Guard { exporter }))
}

/// Installs logging and, if the environment enables it, trace export. Call once per process.
pub fn init(format: LogFormat, log_filter: &str) -> Result<Guard, TelemetryError> {
    let (filter, handle) = reload::Layer::new(filter(log_filter)?);
    let lines =
        tracing_subscriber::fmt::layer().with_writer(|| cairn_types::text::Log(std::io::stderr()));
    let lines = match format {
        LogFormat::Text => {
            use std::io::IsTerminal;
            let colour = std::io::stderr().is_terminal() && std::env::var_os("NO_COLOR").is_none();
            lines.with_ansi(colour).boxed()
        }
        LogFormat::Json => lines.json().boxed(),
    };
    let mut warnings = Vec::new();
    let exporter = export::exporter(&mut warnings)?;
    let spans = exporter.as_ref().map(|(provider, _)| {
        tracing_opentelemetry::layer()
            .with_tracer(provider.tracer("cairn"))
            .with_filter(exported_targets())
    });
    tracing_subscriber::registry()
        .with(lines.with_filter(filter))
        .with(spans)
        .try_init()
        .map_err(|_| TelemetryError::AlreadyInitialized)?;
    let _ = FILTER.set(handle);
    EXPORTS_SPANS.store(exporter.is_some(), Ordering::Relaxed);
    for warning in warnings {
        tracing::warn!("{warning}");
    }
    Ok(Guard { exporter })
}

/// Selects only Cairn's spans. Exporting the HTTP/2 library's over HTTP/2 would be a feedback loop.
fn exported_targets() -> Targets {
    Targets::new().with_target("cairn", Level::DEBUG)
}
