//! `sim`, `agree` and `golden`: short names for one cargo command each.

use crate::step::{cargo, run};
use crate::tools;

/// Runs an optimized build of the simulator with the given arguments.
pub(crate) fn sim(args: &[String]) -> Result<(), String> {
    // Seeded defects exist only with debug assertions.
    let has_defects = args.iter().any(|arg| arg == "--bugs" || arg == "--defect");
    let profile = if has_defects { "--profile=sim" } else { "--profile=dist" };
    run(
        "simulation",
        cargo()
            .args(["run", profile, "--quiet", "-p", "cairn-chaos", "--bin", "sim", "--"])
            .args(args),
    )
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
