//! Starts a process and waits until it is ready.

use std::process::Stdio;

use anyhow::{Context, Result, bail};
use tokio::io::{AsyncBufReadExt as _, BufReader};
use tokio::process::{Child, Command};
use tokio::signal::unix::{SignalKind, signal};

/// Starts a program and waits for the first line of its standard output that `is_ready` takes. What it
/// prints afterwards is read and dropped, or it would block on a full pipe.
///
/// # Errors
/// It cannot be started, or ended instead.
pub async fn launch(command: &mut Command, is_ready: impl Fn(&str) -> bool) -> Result<Child> {
    let mut child = command.stdout(Stdio::piped()).spawn()?;
    let Some(stdout) = child.stdout.take() else { bail!("it has no standard output") };
    let mut lines = BufReader::new(stdout).lines();
    loop {
        match lines.next_line().await? {
            Some(line) if is_ready(&line) => break,
            Some(_) => {}
            None => bail!("it ended with {} before it was ready", child.wait().await?),
        }
    }
    tokio::spawn(async move { while let Ok(Some(_)) = lines.next_line().await {} });
    Ok(child)
}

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
