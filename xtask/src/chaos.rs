//! Runs `cairn-chaos` on an optimised build, for `nightly`.

use std::process::Command;

use crate::programs::require_root;
use crate::released::PREVIOUS;
use crate::step::{cargo, root, run, target_dir};
use crate::tools;

/// The length of one round of the search. Its last scenarios take a few minutes more.
pub(crate) const ROUND_MINUTES: u64 = 10;

/// Runs the bundled scenarios. `cairn-chaos` draws their seed, and prints it with each failure.
pub(crate) fn scenarios() -> Result<(), String> {
    let report = target_dir().join("chaos.html");
    run("scenarios", command()?.args(["run", "chaos/scenarios", "--out"]).arg(report))
}

/// Runs one round of the search, which draws its first seed and prints it.
pub(crate) fn explore() -> Result<(), String> {
    let (time, failures) = (format!("--for={ROUND_MINUTES}m"), target_dir().join("chaos-failures"));
    run("explore", command()?.args(["explore", &time, "--out"]).arg(failures))
}

fn command() -> Result<Command, String> {
    require_root("the chaos runs")?;
    let (etcd, previous) = (tools::etcd()?, PREVIOUS.binary()?);
    let mut build = cargo();
    build.args(["build", "--release", "--locked", "--package=cairn", "--package=cairn-tests"]);
    run("optimised build", build.args(["--bin=cairn", "--bin=cairn-chaos"]))?;
    let mut chaos = Command::new(target_dir().join("release/cairn-chaos"));
    chaos.current_dir(root()).env("CAIRN_ETCD", etcd).env(PREVIOUS.variable, previous);
    Ok(chaos)
}
