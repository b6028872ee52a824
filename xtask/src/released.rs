//! The binaries and sources of earlier releases, for the upgrade tests and the compatibility checks.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use crate::fetch::tools_dir;
use crate::step::{cargo, output, root, run};

/// A release that this one must stay compatible with.
pub(crate) struct Release {
    /// The environment variable that passes the binary's path to the tests.
    pub(crate) variable: &'static str,
    pub(crate) version: &'static str,
    commit: &'static str,
    /// The fastest Cargo profile to build, and its directory in `target`.
    profile: (&'static str, &'static str),
}

/// The latest release.
pub(crate) const PREVIOUS: Release = Release {
    variable: "CAIRN_PREVIOUS",
    version: "0.10.0",
    commit: "57daefe08e766fe33117123bfaa81d15650d2a4f",
    profile: ("cross", "cross"),
};

/// The last release without monthly timers.
pub(crate) const BEFORE_0_9: Release = Release {
    variable: "CAIRN_BEFORE_0_9",
    version: "0.8.0",
    commit: "1674ec03780ef1f55de21978ee9d3c0a051a472b",
    profile: ("cross", "cross"),
};

/// The last release before version 5 of the gossip protocol.
pub(crate) const BEFORE_0_8: Release = Release {
    variable: "CAIRN_BEFORE_0_8",
    version: "0.7.0",
    commit: "512ec3f962996af0da8f478934124a98e51b8bc9",
    profile: ("cross", "cross"),
};

/// The last release without kill switches for parameters.
pub(crate) const BEFORE_0_7: Release = Release {
    variable: "CAIRN_BEFORE_0_7",
    version: "0.6.0",
    commit: "f55d73f56c4e04c94e100212ed16033fb1ecdc85",
    profile: ("cross", "cross"),
};

/// The last release without targeting, approval rules and publishers' scopes.
pub(crate) const BEFORE_0_6: Release = Release {
    variable: "CAIRN_BEFORE_0_6",
    version: "0.5.1",
    commit: "50f541c53fdde0d6a6c5b54ce086ab39235e5e46",
    profile: ("cross", "cross"),
};

/// The oldest release that can share a fleet with this one.
pub(crate) const OLDEST: Release = Release {
    variable: "CAIRN_OLDEST",
    version: "0.1.0",
    commit: "712008ac5466598c775411aa8d6330893056c102",
    profile: ("dev", "debug"),
};

impl Release {
    /// Returns the binary from the environment variable, or else a copy cached in `target/tools`. The copy is
    /// built from the git history.
    pub(crate) fn binary(&self) -> Result<PathBuf, String> {
        let variable = self.variable;
        if let Some(configured) = std::env::var_os(variable).map(PathBuf::from) {
            // Absolute, because tests run in their package's directory.
            let found = configured.canonicalize().ok().filter(|path| path.is_file());
            return found.ok_or_else(|| {
                format!("{variable} names {}, which is not a file", configured.display())
            });
        }
        let name = format!("cairn-{}", self.short_commit());
        let binary = tools_dir().join(&name).join("cairn");
        if binary.is_file() {
            return Ok(binary);
        }
        // Renamed into place, so that an interrupted run leaves no partial binary.
        let work = binary.with_file_name("work");
        let failed = |error| format!("cannot write to {}: {error}", work.display());
        let built = self.build(&work).map_err(|error| {
            format!("{error}\nhint: set {variable} to the binary of release {}", self.version)
        })?;
        fs::rename(built, &binary).map_err(failed)?;
        fs::remove_dir_all(&work).map_err(failed)?;
        Ok(binary)
    }

    pub(crate) fn short_commit(&self) -> &str {
        &self.commit[..7]
    }

    /// Writes the release's source tree into `directory`.
    ///
    /// # Errors
    /// If the commit is not in the clone, or the directory cannot be written.
    pub(crate) fn export(&self, directory: &Path) -> Result<(), String> {
        fs::create_dir_all(directory)
            .map_err(|error| format!("cannot create {}: {error}", directory.display()))?;
        let archive = directory.join("source.tar");
        let mut git = Command::new("git");
        git.current_dir(root()).args(["archive", "--output"]).arg(&archive).arg(self.commit);
        output(&mut git).map_err(|error| format!("{error}\nhint: fetch the full git history"))?;
        output(Command::new("tar").arg("-xf").arg(&archive).arg("-C").arg(directory)).map(drop)
    }

    fn build(&self, work: &Path) -> Result<PathBuf, String> {
        self.export(work)?;
        let (profile, directory) = self.profile;
        let mut build = cargo();
        build.current_dir(work).env("CARGO_INCREMENTAL", "0");
        build.args(["build", "--locked", "--package=cairn", "--bin=cairn", "--target-dir=target"]);
        let title = format!("release {}, built once below target/tools", self.version);
        run(&title, build.args(["--profile", profile]))?;
        Ok(work.join("target").join(directory).join("cairn"))
    }
}
