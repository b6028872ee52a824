//! Cleanup when a signal stops the program.

use anyhow::{Context, Result, bail};
use cairn_harness::signal::ignores_hangup;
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
