//! `semver`: compares the public Rust API with the previous release's.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use crate::fetch::{on_path, tools_dir};
use crate::released::PREVIOUS;
use crate::step::{cargo, root, run, target_dir};
use crate::workspace::{self, Crate};

const TOOL: &str = "cargo-semver-checks";
/// This version must support the rustdoc JSON format of the workspace's Rust version.
const TOOL_VERSION: &str = "0.52.0";

/// Runs cargo-semver-checks on every publishable crate.
pub(crate) fn check() -> Result<(), String> {
    let tool = tool()?;
    let mut public = workspace::crates()?;
    let source = target_dir().join("semver").join(PREVIOUS.version);
    PREVIOUS.export(&source)?;
    // A crate that is new in this release has no baseline.
    public.retain(|member| member.is_public && source.join(&member.directory).exists());
    let baseline = rustdoc_json(&source, &public, "baseline")?;
    let current = rustdoc_json(&root(), &public, "current")?;
    for member in public {
        let file = format!("{}.json", member.library.unwrap_or_default());
        let mut check = Command::new(&tool);
        // Cargo's rules allow a break from 0.6 to 0.7. Ours do not.
        check.args(["semver-checks", "--release-type=minor"]);
        check.arg("--baseline-rustdoc").arg(baseline.join(&file));
        run(&member.name, check.arg("--current-rustdoc").arg(current.join(&file)))?;
    }
    Ok(())
}

/// Writes the rustdoc JSON of a source tree, and returns its directory.
///
/// The tool can do that itself, but it ignores the lock file, and compiles the dependencies again
/// for each crate and version.
fn rustdoc_json(source: &Path, public: &[Crate], name: &str) -> Result<PathBuf, String> {
    let target = target_dir().join("semver");
    let in_source = |subcommand| {
        let mut command = cargo();
        command.current_dir(source).args([subcommand, "--locked"]).env("CARGO_TARGET_DIR", &target);
        command.args(public.iter().flat_map(|member| ["--package", &member.name]));
        command
    };
    // The trees share a build directory, and Cargo would confuse their workspace crates.
    run("clean", &mut in_source("clean"))?;
    let flags = "-Zunstable-options --output-format=json --document-private-items \
                 --document-hidden-items --cap-lints=allow";
    let mut doc = in_source("doc");
    doc.env("RUSTC_BOOTSTRAP", "1").env("RUSTDOCFLAGS", flags);
    run(&format!("{name} API"), doc.args(["--no-deps", "--lib", "--all-features"]))?;
    let out_dir = target.join(name);
    let replaced = if out_dir.exists() { fs::remove_dir_all(&out_dir) } else { Ok(()) };
    replaced
        .and_then(|()| fs::rename(target.join("doc"), &out_dir))
        .map_err(|error| format!("cannot write {}: {error}", out_dir.display()))?;
    Ok(out_dir)
}

/// The tool on `PATH`, or else one that is built below `target/tools`.
fn tool() -> Result<PathBuf, String> {
    if let Some(found) = on_path(TOOL) {
        return Ok(found);
    }
    // This does nothing if the version is installed. Optimising the tool costs more than it saves.
    let mut install = cargo();
    install.args(["install", TOOL, "--locked", "--debug", "--version", TOOL_VERSION, "--root"]);
    run(TOOL, install.arg(tools_dir()).env("CARGO_PROFILE_DEV_DEBUG", "false"))?;
    Ok(tools_dir().join("bin").join(TOOL))
}
