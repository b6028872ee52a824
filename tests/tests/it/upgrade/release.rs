//! The release that fleets are upgraded from.

use std::path::PathBuf;

use anyhow::{Context, Result, ensure};
use cairn_harness::Cli;

/// The latest release.
const PREVIOUS: &str = "0.11.0";

/// Finds the previous release's binary and checks its version.
pub(super) async fn previous_binary() -> Result<PathBuf> {
    let hint = format!("set CAIRN_PREVIOUS to the binary of Cairn {PREVIOUS}");
    let binary = std::env::var_os("CAIRN_PREVIOUS").context(hint.clone())?;
    let binary = std::fs::canonicalize(binary).context(hint.clone())?;
    let output = Cli::new(&binary).ok("--version").await.context(hint.clone())?;
    let found = output.lines().next().unwrap_or_default();
    ensure!(found == format!("cairn {PREVIOUS}"), "{} is {found}: {hint}", binary.display());
    Ok(binary)
}
