//! The glob patterns of a `files` block.

use cairn_ruleset::data::Problem;
use cairn_template::Patterns;

/// Compiles patterns; a problem is reported for the folder `from`.
pub(super) fn compile(from: &str, patterns: &[String]) -> Result<Patterns, Problem> {
    let help = "write patterns like `*.yaml`, `items/**/*.json` or `*.{yml,yaml}`";
    Patterns::new(patterns).map_err(|message| Problem::error(from, message).help(help))
}
