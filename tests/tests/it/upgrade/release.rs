//! The releases that fleets are upgraded from.

use std::path::PathBuf;

use anyhow::{Context, Result, ensure};
use cairn_harness::Cli;

/// The latest release.
pub(super) const PREVIOUS: OldRelease =
    OldRelease { variable: "CAIRN_PREVIOUS", version: "0.10.0" };
/// The last release without monthly timers.
pub(super) const BEFORE_0_9: OldRelease =
    OldRelease { variable: "CAIRN_BEFORE_0_9", version: "0.8.0" };
/// The last release before version 5 of the gossip protocol.
pub(super) const BEFORE_0_8: OldRelease =
    OldRelease { variable: "CAIRN_BEFORE_0_8", version: "0.7.0" };
/// The last release that rejects a bridge's release of a revoked publisher's version.
pub(super) const BEFORE_0_7: OldRelease =
    OldRelease { variable: "CAIRN_BEFORE_0_7", version: "0.6.0" };
/// The last release without targeting, approval rules and publishers' scopes.
pub(super) const BEFORE_0_6: OldRelease =
    OldRelease { variable: "CAIRN_BEFORE_0_6", version: "0.5.1" };
/// The oldest release that gossips with the binary under test.
pub(super) const OLDEST: OldRelease = OldRelease { variable: "CAIRN_OLDEST", version: "0.1.0" };

/// A release, and the environment variable with the path of its binary.
pub(super) struct OldRelease {
    variable: &'static str,
    version: &'static str,
}

impl OldRelease {
    /// Finds the binary and checks its version.
    pub(super) async fn binary(&self) -> Result<PathBuf> {
        let OldRelease { variable, version } = self;
        let hint = format!("set {variable} to the binary of Cairn {version}");
        let binary = std::env::var_os(variable).context(hint.clone())?;
        let binary = std::fs::canonicalize(binary).context(hint.clone())?;
        let output = Cli::new(&binary).ok("--version").await.context(hint.clone())?;
        let found = output.lines().next().unwrap_or_default();
        ensure!(found == format!("cairn {version}"), "{} is {found}: {hint}", binary.display());
        Ok(binary)
    }
}
