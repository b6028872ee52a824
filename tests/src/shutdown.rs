//! Cleanup when a signal stops the program.

use anyhow::{Context, Result, bail};
use tokio::signal::unix::{SignalKind, signal};

/// Runs a task, or fails on SIGINT, SIGTERM or SIGHUP. A signal drops the task, which cleans up its hosts,
/// processes and files.
pub async fn run_until_signal<T>(task: impl Future<Output = Result<T>>) -> Result<T> {
    let listen = |kind| signal(kind).context("install a signal handler");
    let mut sigterm = listen(SignalKind::terminate())?;
    let mut sighup = if ignores_hangup() { None } else { Some(listen(SignalKind::hangup())?) };
    tokio::select! {
        outcome = task => outcome,
        _ = tokio::signal::ctrl_c() => bail!("stopped by SIGINT"),
        _ = sigterm.recv() => bail!("stopped by SIGTERM"),
        Some(()) = async { sighup.as_mut()?.recv().await } => bail!("stopped by SIGHUP"),
    }
}

/// Returns whether SIGHUP is ignored, as under `nohup`.
fn ignores_hangup() -> bool {
    let status = std::fs::read_to_string("/proc/self/status").unwrap_or_default();
    let ignored = status.lines().find_map(|line| line.strip_prefix("SigIgn:"));
    let ignored = ignored.and_then(|signals| u64::from_str_radix(signals.trim(), 16).ok());
    // SIGHUP is the first signal.
    ignored.is_some_and(|signals| signals & 1 == 1)
}
