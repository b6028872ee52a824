//! npm packages, fetched with an installed Node or one that is downloaded first.

use std::path::{Path, PathBuf};
use std::process::Command;

use crate::fetch::tools_dir;
use crate::step::{root, run};
use crate::tools::{node_folder, path_with};

/// Returns an `npm` command with the matching Node on `PATH`.
pub(crate) fn npm_command() -> Result<Command, String> {
    let Some(folder) = node_folder()? else { return Ok(Command::new("npm")) };
    let mut npm = Command::new(folder.join("npm"));
    npm.env("PATH", path_with([folder])?);
    Ok(npm)
}

/// Installs the packages of the lock file in `from` into `target/tools/NAME`, unless they are up to date.
pub(crate) fn npm_packages(name: &str, from: &str) -> Result<PathBuf, String> {
    let (into, from) = (tools_dir().join(name), root().join(from));
    let lock = |folder: &Path| std::fs::read(folder.join("package-lock.json"));
    let expected = lock(&from).map_err(|error| format!("{}: {error}", from.display()))?;
    if lock(&into).is_ok_and(|installed| installed == expected) {
        return Ok(into);
    }
    let failed = |error: std::io::Error| format!("cannot create {}: {error}", into.display());
    // Renamed when complete. The process id keeps concurrent installations apart.
    let staging = tools_dir().join(format!("{name}.{}", std::process::id()));
    std::fs::create_dir_all(&staging).map_err(failed)?;
    for file in ["package.json", "package-lock.json"] {
        std::fs::copy(from.join(file), staging.join(file)).map_err(failed)?;
    }
    let mut install = npm_command()?;
    install.args(["ci", "--ignore-scripts", "--no-audit", "--no-fund", "--loglevel=error"]);
    run("npm ci", install.current_dir(&staging).stdout(std::io::stderr()))?;
    if lock(&into).is_ok_and(|installed| installed == expected) {
        std::fs::remove_dir_all(&staging).map_err(failed)?;
        return Ok(into);
    }
    let _ = std::fs::remove_dir_all(&into);
    std::fs::rename(&staging, &into).map_err(failed)?;
    Ok(into)
}
