//! Formatting and linters: checked by `check` and `verify`, applied by `fix`.

use std::fs;
use std::process::Command;

use crate::fetch::{conda, tools_dir};
use crate::step::{cargo, root, run, target_dir};
use crate::tools;

/// The separate workspaces, with the compiler flags that they need.
const SEPARATE_WORKSPACES: [(&str, &str); 2] =
    [("tests/fuzz/Cargo.toml", "--cfg=fuzzing"), ("tests/rivals/Cargo.toml", "")];

/// Runs rustfmt on everything, with these flags.
pub(crate) fn format(flags: &[&str]) -> Result<(), String> {
    run("format", cargo().args(["fmt", "--all"]).args(flags))?;
    for (manifest, _) in SEPARATE_WORKSPACES {
        run("format", cargo().args(["fmt", "--manifest-path", manifest]).args(flags))?;
    }
    Ok(())
}

/// Runs clippy on the workspace with warnings denied.
pub(crate) fn clippy() -> Result<(), String> {
    let clippy = ["clippy", "--workspace", "--all-targets", "--locked", "--", "-D", "warnings"];
    run("lints", cargo().args(clippy))
}

/// Type-checks the separate workspaces. They share no build with this one, so it takes minutes.
///
/// # Errors
/// If one does not compile, or its lock file is out of date.
pub(crate) fn separate_workspaces() -> Result<(), String> {
    for (manifest, flags) in SEPARATE_WORKSPACES {
        let mut check = cargo();
        check.args(["check", "--workspace", "--all-targets", "--locked"]);
        check.args(["--manifest-path", manifest]).env("RUSTFLAGS", flags);
        check.env("CARGO_TARGET_DIR", target_dir().join("separate"));
        run("type check", check.env("CARGO_PROFILE_DEV_DEBUG", "false"))?;
    }
    Ok(())
}

/// Runs ShellCheck, actionlint and Luacheck.
pub(crate) fn scripts() -> Result<(), String> {
    let linters = conda("linters", &["shellcheck=0.11", "actionlint=1.7"])?.join("bin");
    let shellcheck = linters.join("shellcheck");
    let scripts = [
        ".ci/run",
        "examples/minetest/serve.sh",
        "tests/kubernetes/cluster.sh",
        "tests/samples/dev.sh",
        "tests/samples/state.sh",
        "tests/tests/it/languages/cross/arm.sh",
    ];
    run("shell lints", Command::new(&shellcheck).current_dir(root()).args(scripts))?;
    let mut actionlint = Command::new(linters.join("actionlint"));
    run("workflow lints", actionlint.current_dir(root()).arg("-shellcheck").arg(shellcheck))?;
    let [_, luacheck] = tools::lua()?;
    let mut mods = Command::new(&luacheck);
    mods.current_dir(root()).args(["examples/minetest/mod", "tests/tests/it/minetest"]);
    mods.args(["--std=luajit", "--globals=minetest", "--read-globals", "vector", "ItemStack"]);
    run("Minetest mod lints", &mut mods)?;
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
pub(crate) fn fix() -> Result<(), String> {
    let fix = ["--fix", "--allow-dirty", "--allow-staged"];
    run("lints", cargo().args(["clippy", "--workspace", "--all-targets"]).args(fix))?;
    format(&[])
}
