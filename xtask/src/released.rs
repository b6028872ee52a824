//! The binary and the sources of the previous release, for the upgrade tests and the compatibility checks.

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
}

/// The latest release.
pub(crate) const PREVIOUS: Release = Release {
    variable: "CAIRN_PREVIOUS",
    version: "0.11.0",
    commit: "4879c7c102e90c38708d59b79ab26e091adcef9b",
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
        let mut build = cargo();
        build.current_dir(work).env("CARGO_INCREMENTAL", "0");
        build.args(["build", "--locked", "--package=cairn", "--bin=cairn", "--target-dir=target"]);
        let title = format!("release {}, built once below target/tools", self.version);
        run(&title, build.arg("--profile=cross"))?;
        Ok(work.join("target/cross/cairn"))
    }
}
