//! Logs, traces and metrics.
//!
//! Logs go to stderr, as text or as one JSON object per line. A filter in `RUST_LOG` syntax selects them,
//! and [`set_filter`] changes it. Traces are exported to an OTLP collector only when
//! OpenTelemetry's environment variables ask for it. Metrics are scraped from `/metrics`.

mod export;
mod exposition;
mod games;
mod http;
mod metrics;
mod process;
mod settings;
mod state;
mod tls;
mod trace;

pub use exposition::prometheus_text;
pub use metrics::Metrics;
pub(crate) use state::NodeState;
pub(crate) use trace::{Release, of_release};
pub use trace::{carried, continued_from};

use std::sync::OnceLock;
use std::sync::atomic::{AtomicBool, Ordering};

use opentelemetry::trace::TracerProvider;
use opentelemetry_sdk::trace::SdkTracerProvider;
use thiserror::Error;
use tracing::Level;
use tracing_subscriber::filter::{LevelFilter, Targets};
use tracing_subscriber::layer::SubscriberExt;
use tracing_subscriber::util::SubscriberInitExt;
use tracing_subscriber::{EnvFilter, Layer, Registry, reload};

/// How log lines look.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub enum LogFormat {
    /// For people.
    #[default]
    Text,
    /// One JSON object a line.
    Json,
}

/// Logging could not be set up. Nothing was installed.
#[derive(Debug, Error)]
pub enum TelemetryError {
    /// The filter of log lines does not parse.
    #[error("{reason}; expected error, warn, info, debug or trace, or MODULE=LEVEL,…")]
    Filter {
        /// What is wrong with it.
        reason: String,
    },
    /// The collector's settings do not parse.
    #[error("setting OTEL_EXPORTER_OTLP_{setting}: {reason}")]
    Exporter {
        /// Which, after what all of them begin with.
        setting: &'static str,
        /// What is wrong.
        reason: String,
    },
    /// It was set up before, in this process.
    #[error("logging is already initialized")]
    Twice,
}

/// Keeps the exporter alive. Dropping it sends what is still queued; drop it last.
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

/// The filter of this process' log lines, once there is one.
static FILTER: OnceLock<reload::Handle<EnvFilter, Registry>> = OnceLock::new();

/// Whether this process exports spans.
static EXPORTS_SPANS: AtomicBool = AtomicBool::new(false);

/// Returns whether [`init`] has enabled the export of spans.
pub fn exports_spans() -> bool {
    EXPORTS_SPANS.load(Ordering::Relaxed)
}

/// A filter in the words of `RUST_LOG`; an empty one is `info`.
///
/// # Errors
/// What does not parse.
pub fn filter(text: &str) -> Result<EnvFilter, TelemetryError> {
    EnvFilter::builder()
        .with_default_directive(LevelFilter::INFO.into())
        .parse(with_current_targets(text))
        .map_err(|error| TelemetryError::Filter { reason: error.to_string() })
}

/// Log targets of 0.1.0, which was one crate, and the targets that replaced them.
const MOVED_TARGETS: [(&str, &str); 16] = [
    ("cairn::agent", "cairn_agent::agent"),
    ("cairn::api", "cairn_api"),
    ("cairn::cli::agent", "cairn::serving::agent"),
    ("cairn::cli::bridge", "cairn_kubernetes::bridge"),
    ("cairn::console", "cairn_console"),
    ("cairn::controller", "cairn_agent::controller"),
    ("cairn::coordinator", "cairn_coordinator"),
    ("cairn::identity", "cairn_trust::identity"),
    ("cairn::link", "cairn_agent::link"),
    ("cairn::live", "cairn_runtime::live"),
    ("cairn::secure", "cairn_trust::tls"),
    ("cairn::service", "cairn::serving::service"),
    ("cairn::stage", "cairn_runtime::stage"),
    ("cairn::store", "cairn_store"),
    ("cairn::telemetry", "cairn_agent::telemetry"),
    ("cairn::trust", "cairn_trust::directory"),
];

/// Rewrites the directives of a filter that name a moved target, so that existing settings keep working.
fn with_current_targets(filter: &str) -> String {
    let current = |directive: &str| {
        let mut moved = MOVED_TARGETS.iter();
        let moved =
            moved.find_map(|(old, new)| Some(format!("{new}{}", directive.strip_prefix(old)?)));
        moved.unwrap_or_else(|| directive.to_owned())
    };
    filter.split(',').map(current).collect::<Vec<_>>().join(",")
}

/// Which log lines are written from here on. Nothing happens before [`init`].
///
/// # Errors
/// As [`filter`]; the old one stays.
pub fn set_filter(text: &str) -> Result<(), TelemetryError> {
    let filter = filter(text)?;
    if let Some(handle) = FILTER.get() {
        // It fails only when there is no log any more.
        let _ = handle.reload(filter);
    }
    Ok(())
}

/// Install logging and, if the environment enables it, the export of traces. Once per process.
pub fn init(format: LogFormat, lines_wanted: &str) -> Result<Guard, TelemetryError> {
    let (filter, handle) = reload::Layer::new(filter(lines_wanted)?);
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
        tracing_opentelemetry::layer().with_tracer(provider.tracer("cairn")).with_filter(ours())
    });
    tracing_subscriber::registry()
        .with(lines.with_filter(filter))
        .with(spans)
        .try_init()
        .map_err(|_| TelemetryError::Twice)?;
    let _ = FILTER.set(handle);
    EXPORTS_SPANS.store(exporter.is_some(), Ordering::Relaxed);
    for warning in warnings {
        tracing::warn!("{warning}");
    }
    Ok(Guard { exporter })
}

/// What is exported: the spans of our own crates. HTTP/2 has spans too, and exporting those over
/// HTTP/2 would bring about the next ones, for ever.
fn ours() -> Targets {
    Targets::new().with_target("cairn", Level::DEBUG)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_filter_with_the_targets_of_0_1_0_selects_the_same_modules() {
        let filter = filter("warn,cairn::telemetry=debug,cairn::coordinator::etcd=trace").unwrap();
        tracing::subscriber::with_default(Registry::default().with(filter), || {
            assert!(tracing::enabled!(Level::DEBUG) && !tracing::enabled!(Level::TRACE));
            assert!(tracing::enabled!(target: "cairn_coordinator::etcd::watch", Level::TRACE));
            assert!(!tracing::enabled!(target: "cairn_coordinator::embedded", Level::INFO));
        });
    }
}
