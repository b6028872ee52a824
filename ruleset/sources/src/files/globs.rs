//! The glob patterns of a `files` block.

use cairn_ruleset::data::Problem;
use cairn_template::Patterns;

/// Compiles patterns; a problem is reported for the folder `from`.
pub(super) fn compile(from: &str, patterns: &[String]) -> Result<Patterns, Problem> {
    let help = "write patterns like `*.yaml`, `items/**/*.json` or `*.{yml,yaml}`";
    Patterns::new(patterns).map_err(|message| Problem::error(from, message).help(help))
}

/// Returns whether a pattern lists `path` by name: it matches, and spells out the last component without a wildcard.
pub(super) fn names(patterns: &[String], path: &str) -> bool {
    let matches = |pattern: &str, path| {
        Patterns::new(&[pattern.to_owned()]).is_ok_and(|glob| glob.matches(path))
    };
    patterns.iter().any(|pattern| {
        let spelled = last(pattern.trim_end_matches('/'));
        let is_exact_glob = || {
            spelled.contains(['{', '['])
                && !spelled.replace("[*]", "").replace("[?]", "").contains(['*', '?'])
        };
        (spelled == last(path) || (is_exact_glob() && matches(spelled, last(path))))
            && matches(pattern, path)
    })
}

/// Returns the last component of a path or a pattern.
pub(super) fn last(path: &str) -> &str {
    path.rsplit('/').next().unwrap_or_default()
}
