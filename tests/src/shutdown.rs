//! Cleanup when a signal stops the program.

use anyhow::{Context, Result, bail};
use tokio::signal::unix::{SignalKind, signal};

/// Runs a task, unless somebody ends this program before. Then the task is dropped, and with it the hosts,
/// processes and files that it made.
///
/// # Errors
/// That it was stopped, or what the task says.
pub async fn unless_stopped<T>(task: impl Future<Output = Result<T>>) -> Result<T> {
    let hear = |kind| signal(kind).context("hear signals");
    let mut ended = hear(SignalKind::terminate())?;
    let mut left = if ignores_hangup() { None } else { Some(hear(SignalKind::hangup())?) };
    tokio::select! {
        outcome = task => outcome,
        _ = tokio::signal::ctrl_c() => bail!("stopped by SIGINT"),
        _ = ended.recv() => bail!("stopped by SIGTERM"),
        Some(()) = async { left.as_mut()?.recv().await } => bail!("stopped by SIGHUP"),
    }
}

/// Whether this program is to outlive its terminal, as `nohup` starts programs.
fn ignores_hangup() -> bool {
    let status = std::fs::read_to_string("/proc/self/status").unwrap_or_default();
    let ignored = status.lines().find_map(|line| line.strip_prefix("SigIgn:"));
    let ignored = ignored.and_then(|signals| u64::from_str_radix(signals.trim(), 16).ok());
    // SIGHUP is the first signal.
    ignored.is_some_and(|signals| signals & 1 == 1)
}
