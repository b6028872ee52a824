//! `sim`, `agree` and `golden`: short names for one cargo command each.

use crate::step::{cargo, run};
use crate::tools;

/// The simulator, optimised, with the caller's arguments.
///
/// # Errors
/// That it found a violation, or that it could not be built.
pub(crate) fn sim(args: &[String]) -> Result<(), String> {
    run(
        "simulation",
        cargo()
            .args(["run", "--profile=dist", "--quiet", "-p", "cairn-chaos", "--bin", "sim", "--"])
            .args(args),
    )
}

/// The long run of the back ends' agreement, with the caller's arguments.
///
/// The time goes to `rustc` on the emitted code and to Cranelift, which the `sim` profile optimises.
///
/// # Errors
/// That two back ends differ, or that one could not run.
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

/// Writes the golden corpus of the bundle format that this tree writes.
///
/// # Errors
/// That there is one already, which is never written again, or that it could not be built.
pub(crate) fn golden() -> Result<(), String> {
    let test = ["--exact", "golden::write_the_current_format", "--ignored"];
    let mut command = cargo();
    command.args(["test", "--quiet", "--locked", "-p", "cairn-sdk", "--test", "it", "--"]);
    run("golden", command.args(test))
}
