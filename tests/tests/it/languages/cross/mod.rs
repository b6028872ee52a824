//! Packages for other platforms. `cargo xtask cross` builds them and sets the variables used here.

mod arm;
mod macos;
mod windows;

use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context, Result, ensure};

use super::{WORKSPACE, run};

const VERSION: &str = env!("CARGO_PKG_VERSION");

fn env_path(variable: &str) -> Result<PathBuf> {
    let path = std::env::var_os(variable).map(PathBuf::from);
    path.with_context(|| format!("{variable} is not set; run `cargo xtask cross`"))
}

/// A file in this module's directory.
fn source(name: &str) -> PathBuf {
    Path::new(WORKSPACE).join("tests/tests/it/languages/cross").join(name)
}

/// Extracts the archive `NAME-VERSION-SUFFIX`, and returns its top directory.
fn unpack(name: &str, suffix: &str, into: &Path) -> Result<PathBuf> {
    let file = format!("{name}-{VERSION}-{suffix}");
    let archive = env_path("CAIRN_PACKAGES")?.join(&file);
    let module = if file.ends_with(".zip") { "zipfile" } else { "tarfile" };
    run(Command::new("python3").args(["-m", module, "--extract"]).arg(archive).arg(into))?;
    Ok(into.join(file.trim_end_matches(".zip").trim_end_matches(".tar.gz")))
}

/// Compiles and links a C or C++ program against an unpacked C package. `target` is Zig's name for it.
fn compile(source: &Path, target: &str, package: &Path, out: &Path) -> Result<()> {
    let mut zig = Command::new(env_path("CAIRN_ZIG")?);
    zig.arg(if source.extension().is_some_and(|ext| ext == "c") { "cc" } else { "c++" });
    zig.args(["-target", target, "-Wall", "-Wextra", "-Werror", "-I"]).arg(package.join("include"));
    zig.arg(source).arg("-o").arg(out);
    if target.contains("windows") {
        zig.arg(package.join("lib/cairn.lib"));
    } else {
        zig.arg("-L").arg(package.join("lib")).arg("-lcairn");
    }
    run(&mut zig).map(drop)
}

/// Checks that pip selects the wheel for `platform`, and installs the library and its notices.
fn check_wheel(platform: &str, library: &str) -> Result<()> {
    let site = tempfile::tempdir()?;
    let mut pip = Command::new("python3");
    pip.args(["-m", "pip", "install", "--no-index", "--no-deps", "--platform", platform]);
    pip.arg("--find-links").arg(env_path("CAIRN_PACKAGES")?).arg("--target").arg(site.path());
    run(pip.arg("cairn-game"))?;
    let notices = format!("cairn_game-{VERSION}.dist-info/licenses/THIRD-PARTY-NOTICES");
    for file in [format!("cairn_game/{library}"), notices] {
        ensure!(site.path().join(&file).is_file(), "the wheel has no {file}");
    }
    Ok(())
}
