//! npm packages, fetched with an installed Node or one that is downloaded first.

use std::path::{Path, PathBuf};
use std::process::Command;

use crate::fetch::tools_dir;
use crate::step::{root, run};
use crate::tools::{node_folder, path_with};

/// npm, with its Node on `PATH`.
///
/// # Errors
/// As [`npm_packages`].
pub(crate) fn npm_command() -> Result<Command, String> {
    let Some(folder) = node_folder()? else { return Ok(Command::new("npm")) };
    let mut npm = Command::new(folder.join("npm"));
    npm.env("PATH", path_with([folder])?);
    Ok(npm)
}

/// What a lock file of npm names, below `target/tools`, where the same is installed once. `from` is the folder
/// with the lock file.
///
/// # Errors
/// What was missing or failed.
pub(crate) fn npm_packages(name: &str, from: &str) -> Result<PathBuf, String> {
    let (into, from) = (tools_dir().join(name), root().join(from));
    let lock = |folder: &Path| std::fs::read(folder.join("package-lock.json"));
    let wanted = lock(&from).map_err(|error| format!("{}: {error}", from.display()))?;
    if lock(&into).is_ok_and(|known| known == wanted) {
        return Ok(into);
    }
    let failed = |error: std::io::Error| format!("cannot make {}: {error}", into.display());
    // Moved there whole, and each of two at once has its own.
    let draft = tools_dir().join(format!("{name}.{}", std::process::id()));
    std::fs::create_dir_all(&draft).map_err(failed)?;
    for file in ["package.json", "package-lock.json"] {
        std::fs::copy(from.join(file), draft.join(file)).map_err(failed)?;
    }
    let mut install = npm_command()?;
    install.args(["ci", "--ignore-scripts", "--no-audit", "--no-fund", "--loglevel=error"]);
    run(
        "fetch what is missing below target/tools",
        install.current_dir(&draft).stdout(std::io::stderr()),
    )?;
    if lock(&into).is_ok_and(|known| known == wanted) {
        std::fs::remove_dir_all(&draft).map_err(failed)?;
        return Ok(into);
    }
    let _ = std::fs::remove_dir_all(&into);
    std::fs::rename(&draft, &into).map_err(failed)?;
    Ok(into)
}
