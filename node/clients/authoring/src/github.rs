//! Renders diagnostics as GitHub Actions workflow commands, which annotate the affected lines:
//! <https://docs.github.com/actions/reference/workflow-commands-for-github-actions>.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use cairn_ruleset::lang::{Diagnostic, Problems, Source};

use crate::diagnostics;

/// Renders one line per diagnostic. `paths` maps source names to real paths, which are printed relative to
/// the working directory (the repository root in a workflow).
pub fn annotations(
    paths: &BTreeMap<String, PathBuf>,
    sources: &[Source],
    diagnostics: &[Diagnostic],
    problems: &Problems,
) -> String {
    let lines: Vec<String> = diagnostics::findings(sources, diagnostics, problems)
        .into_iter()
        .map(|finding| {
            let location = &finding.span;
            let path = paths
                .get(&location.file)
                .map_or(Path::new(&location.file), |p| cairn_sources::shown(p));
            let path = cairn_platform::with_slashes(path);
            let mut properties = format!("file={},line={}", escape_property(&path), location.line);
            // GitHub accepts columns only for single-line ranges.
            if location.line == location.end_line {
                let end = location.end_column.max(location.column);
                properties.push_str(&format!(",col={},endColumn={end}", location.column));
            } else {
                properties.push_str(&format!(",endLine={}", location.end_line));
            }
            let title = escape_property(&finding.code);
            let text = escape_data(&format!(
                "{}\ncause: {}\nfix: {}\nexplain: cairn explain {}",
                finding.message, finding.cause, finding.fix, finding.code
            ));
            format!("::{} {properties},title={title}::{text}", finding.severity)
        })
        .collect();
    lines.join("\n")
}

fn escape_data(text: &str) -> String {
    text.replace('%', "%25").replace('\r', "%0D").replace('\n', "%0A")
}

fn escape_property(text: &str) -> String {
    escape_data(text).replace(':', "%3A").replace(',', "%2C")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn workflow_command_syntax_is_escaped() {
        assert_eq!(escape_data("50 %\r\nmore: a, b"), "50 %25%0D%0Amore: a, b");
        assert_eq!(escape_property("a:b,c%\n"), "a%3Ab%2Cc%25%0A");
    }

    #[test]
    fn diagnostic_renders_as_one_line_with_location() {
        let text = "ruleset \"x\" {\n  dialect = 2\n  context = \"x@1\"\n}\n";
        let source = [Source { name: "a.rules.hcl".to_owned(), text: text.to_owned() }];
        let checked = cairn_ruleset::lang::check(&source);
        let cwd = std::env::current_dir().unwrap();
        let paths = [("a.rules.hcl".to_owned(), cwd.join("rules/a.rules.hcl"))].into();
        let lines = annotations(&paths, &source, &checked.diagnostics, &Problems::default());
        assert!(
            lines.starts_with(
                "::error file=rules/a.rules.hcl,line=2,col=13,endColumn=14,title=C0310::dialect 2"
            ),
            "{lines}"
        );
        assert_eq!(lines.lines().count(), 1);
        assert!(lines.ends_with("%0Aexplain: cairn explain C0310"), "{lines}");
    }
}
