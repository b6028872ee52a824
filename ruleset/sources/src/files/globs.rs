//! The glob patterns of a `files` block.

use cairn_ruleset::data::Problem;
use cairn_template::Patterns;

/// Compiles patterns; a problem is reported for the folder `from`.
pub(super) fn compile(from: &str, patterns: &[String]) -> Result<Patterns, Problem> {
    let help = "write patterns like `*.yaml`, `items/**/*.json` or `*.{yml,yaml}`";
    Patterns::new(patterns).map_err(|message| Problem::error(from, message).help(help))
}

/// The patterns that list a file by name: they spell out its last component without a wildcard.
pub(super) struct Named(Vec<[Patterns; 2]>);

impl Named {
    /// Invalid patterns are reported elsewhere.
    pub(super) fn among<'a>(patterns: impl IntoIterator<Item = &'a String>) -> Named {
        let compile = |pattern: &str| Patterns::new(&[pattern.to_owned()]).ok();
        let spelled = patterns.into_iter().filter_map(|pattern| {
            let name = Some(last(pattern.trim_end_matches('/')))
                .filter(|name| !name.replace("[*]", "").replace("[?]", "").contains(['*', '?']))?;
            Some([compile(&format!("/{name}"))?, compile(pattern)?])
        });
        Named(spelled.collect())
    }

    pub(super) fn lists(&self, path: &str) -> bool {
        self.0.iter().any(|[name, whole]| name.matches(last(path)) && whole.matches(path))
    }
}

/// Returns the last component of a path or a pattern.
pub(super) fn last(path: &str) -> &str {
    path.rsplit('/').next().unwrap_or_default()
}
