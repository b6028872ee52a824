//! Formatting and linters: checked by `check` and `verify`, applied by `fix`.

use std::fs;
use std::process::Command;

use crate::fetch::{conda, tools_dir};
use crate::step::{cargo, root, run};
use crate::tools;

/// Workspaces of their own, which no check builds: they are formatted, and run by name.
const ASIDE: [&str; 2] = ["fuzz/Cargo.toml", "benches/rivals/Cargo.toml"];

/// Runs rustfmt on everything, with these flags.
///
/// # Errors
/// The first step that failed.
pub(crate) fn format(flags: &[&str]) -> Result<(), String> {
    run("format", cargo().args(["fmt", "--all"]).args(flags))?;
    for manifest in ASIDE {
        run("format", cargo().args(["fmt", "--manifest-path", manifest]).args(flags))?;
    }
    Ok(())
}

/// Runs clippy on the workspace with warnings denied.
///
/// # Errors
/// If there is a warning.
pub(crate) fn clippy() -> Result<(), String> {
    let clippy = ["clippy", "--workspace", "--all-targets", "--locked", "--", "-D", "warnings"];
    run("lints", cargo().args(clippy))
}

/// Runs ShellCheck and Luacheck.
///
/// # Errors
/// If there is a finding, or a linter cannot be fetched.
pub(crate) fn scripts() -> Result<(), String> {
    let shellcheck = conda("shellcheck", &["shellcheck=0.11"])?.join("bin/shellcheck");
    let scripts = [
        ".ci/run",
        "tests/kubernetes/cluster.sh",
        "tests/samples/dev.sh",
        "tests/tests/it/languages/cross/arm.sh",
    ];
    run("shell lints", Command::new(shellcheck).current_dir(root()).args(scripts))?;
    let [_, luacheck] = tools::lua()?;
    let failed =
        |error: std::io::Error| format!("cannot extract the Argo CD health check: {error}");
    let config = fs::read_to_string(root().join("helm/gitops/argocd-cm.yaml")).map_err(failed)?;
    let (_, lua) = config.split_once(": |\n").ok_or("argocd-cm.yaml has no health check")?;
    let file = tools_dir().join("health.lua");
    fs::write(&file, lua).map_err(failed)?;
    // Argo CD passes the object in the global variable `obj`.
    run("Lua lints", Command::new(luacheck).arg(file).args(["--std=lua51", "--read-globals=obj"]))
}

/// Applies clippy's suggestions, then formats.
///
/// # Errors
/// The first step that failed.
pub(crate) fn fix() -> Result<(), String> {
    let fix = ["--fix", "--allow-dirty", "--allow-staged"];
    run("lints", cargo().args(["clippy", "--workspace", "--all-targets"]).args(fix))?;
    format(&[])
}
