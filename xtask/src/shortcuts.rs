//! `sim`, `agree` and `golden`: short names for one cargo command each.

use std::process::Command;

use crate::step::{cargo, run, tee};
use crate::tools;

/// Runs the simulator with the given arguments. The `sim` profile keeps debug assertions and seeded defects.
pub(crate) fn sim(args: &[String]) -> Result<(), String> {
    run("simulation", &mut sim_command(args))
}

/// As [`sim`], and returns a copy of its standard output.
pub(crate) fn sim_output(args: &[String]) -> Result<String, String> {
    tee("simulation", &mut sim_command(args))
}

fn sim_command(args: &[String]) -> Command {
    let mut sim = cargo();
    sim.args(["run", "--quiet", "--locked", "--profile=sim", "-p", "cairn-chaos", "--bin", "sim"]);
    sim.arg("--").args(args);
    sim
}

/// Runs the differential test of the back ends with the given arguments.
///
/// Most time is spent in `rustc` on the emitted code and in Cranelift, which the `sim` profile optimizes.
pub(crate) fn agree(args: &[String]) -> Result<(), String> {
    let node = tools::node()?;
    run(
        "agreement",
        cargo()
            .args(["run", "--quiet", "--locked", "--profile=sim"])
            .args(["-p", "cairn-agree", "--bin", "agree", "--"])
            .args(args)
            .env("CAIRN_NODE", node),
    )
}

/// Writes the golden corpus of the current bundle format. Refuses to overwrite an existing one.
pub(crate) fn golden() -> Result<(), String> {
    let test = ["--exact", "golden::write_the_current_format", "--ignored"];
    let mut command = cargo();
    command.args(["test", "--quiet", "--locked", "-p", "cairn-sdk", "--test", "it", "--"]);
    run("golden", command.args(test))
}
