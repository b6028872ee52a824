//! The binary of the previous release, which the upgrade tests start from.

use std::fs;
use std::path::PathBuf;
use std::process::Command;

use crate::fetch::tools_dir;
use crate::step::{cargo, output, root, run};

/// The variable that the tests read.
pub(crate) const VARIABLE: &str = "CAIRN_PREVIOUS";
/// Release 0.1.0.
const COMMIT: &str = "712008ac5466598c775411aa8d6330893056c102";

/// `CAIRN_PREVIOUS`, or else a build of [`COMMIT`] below `target/tools`, which is made once.
///
/// # Errors
/// If the variable names no file, the clone lacks the commit, or the build fails.
pub(crate) fn binary() -> Result<PathBuf, String> {
    if let Some(named) = std::env::var_os(VARIABLE).map(PathBuf::from) {
        // Absolute, because tests run in their package's directory.
        let found = named.canonicalize().ok().filter(|path| path.is_file());
        return found
            .ok_or_else(|| format!("{VARIABLE} names {}, which is not a file", named.display()));
    }
    let folder = tools_dir().join(format!("cairn-{}", &COMMIT[..7]));
    let binary = folder.join("cairn");
    if binary.is_file() {
        return Ok(binary);
    }
    let failed = |error: std::io::Error| format!("cannot write to {}: {error}", folder.display());
    let source = folder.join("source");
    fs::create_dir_all(&source).map_err(failed)?;
    let archive = source.join("source.tar");
    let mut git = Command::new("git");
    git.current_dir(root()).args(["archive", "--output"]).arg(&archive).arg(COMMIT);
    output(&mut git)
        .map_err(|error| format!("{error}\nfetch the full git history, or set {VARIABLE}"))?;
    output(Command::new("tar").arg("-xf").arg(&archive).arg("-C").arg(&source))?;

    let mut build = cargo();
    build.current_dir(&source).env("CARGO_INCREMENTAL", "0");
    build.args(["build", "--locked", "--package=cairn", "--bin=cairn", "--target-dir=target"]);
    run("the previous release, built once below target/tools", &mut build)?;
    fs::rename(source.join("target/debug/cairn"), &binary).map_err(failed)?;
    fs::remove_dir_all(&source).map_err(failed)?;
    Ok(binary)
}
