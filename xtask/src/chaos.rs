//! `chaos`: builds `cairn-chaos` and runs it on an optimised `cairn`. Also serves `nightly`.

use std::process::{Command, ExitCode};

use crate::programs::require_root;
use crate::released::PREVIOUS;
use crate::step::{cargo, root, run, target_dir};
use crate::tools;

/// The length of one round of the search. Its last scenarios take a few minutes more.
pub(crate) const ROUND_MINUTES: u64 = 10;

/// Runs `cairn-chaos` with these arguments, and returns its exit code.
pub(crate) fn chaos(args: &[String]) -> Result<ExitCode, String> {
    let has_binary = args.iter().any(|arg| arg.split('=').next() == Some("--cairn"));
    let status = command(!has_binary)?.args(args).status();
    let code = status.map_err(|error| format!("cannot run cairn-chaos: {error}"))?.code();
    Ok(code.and_then(|code| u8::try_from(code).ok()).map_or(ExitCode::FAILURE, ExitCode::from))
}

/// Runs the bundled scenarios. `cairn-chaos` draws their seed, and prints it with each failure.
pub(crate) fn scenarios() -> Result<(), String> {
    let report = target_dir().join("chaos.html");
    run(
        "scenarios",
        command(true)?.current_dir(root()).args(["run", "chaos/scenarios", "--out"]).arg(report),
    )
}

/// Runs one round of the search, which draws its first seed and prints it.
pub(crate) fn explore() -> Result<(), String> {
    let (time, failures) = (format!("--for={ROUND_MINUTES}m"), target_dir().join("chaos-failures"));
    run(
        "explore",
        command(true)?.current_dir(root()).args(["explore", &time, "--out"]).arg(failures),
    )
}

/// Only the binary under test needs the optimised build. Without that, the build of `cargo test` is reused.
fn command(builds_cairn: bool) -> Result<Command, String> {
    require_root("the chaos runs")?;
    let (etcd, previous) = (tools::etcd()?, PREVIOUS.binary()?);
    let mut build = cargo();
    build.args(["build", "--locked", "--bin=cairn-chaos"]);
    let directory = if builds_cairn {
        build.args(["--release", "--package=cairn", "--package=cairn-tests", "--bin=cairn"]);
        "release"
    } else {
        build.arg("--workspace");
        "debug"
    };
    run("build", &mut build)?;
    let mut chaos = Command::new(target_dir().join(directory).join("cairn-chaos"));
    chaos.env("CAIRN_ETCD", etcd).env(PREVIOUS.variable, previous);
    Ok(chaos)
}
