//! Renders diagnostics as SARIF 2.1.0, for code scanning:
//! <https://docs.oasis-open.org/sarif/sarif/v2.1.0/sarif-v2.1.0.html>.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use cairn_ruleset::lang::{self, Code, Diagnostic, Problems, Severity, Source, Span};
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, utf8_percent_encode};
use serde_json::{Value, json};

use crate::diagnostics;

/// The characters that are escaped in the path of a URI.
const ESCAPED: &AsciiSet =
    &NON_ALPHANUMERIC.remove(b'/').remove(b'-').remove(b'.').remove(b'_').remove(b'~');

type Paths = BTreeMap<String, PathBuf>;

/// Builds a SARIF log with one run. Each reported code becomes a rule, with its error page as help. Columns
/// count UTF-16 code units, as viewers expect. `paths` maps source names to real paths.
pub fn document(
    paths: &Paths,
    sources: &[Source],
    found: &[Diagnostic],
    problems: &Problems,
) -> Value {
    let mut codes: Vec<Code> = found.iter().map(|found| found.code).collect();
    codes.sort_unstable();
    codes.dedup();
    let results: Vec<Value> =
        found.iter().map(|found| result(paths, sources, &codes, found, problems)).collect();
    json!({
        "$schema": "https://json.schemastore.org/sarif-2.1.0.json",
        "version": "2.1.0",
        "runs": [{
            "tool": {
                "driver": {
                    "name": "cairn",
                    "semanticVersion": env!("CARGO_PKG_VERSION"),
                    "rules": codes.iter().map(|code| rule(*code)).collect::<Vec<_>>(),
                },
            },
            "columnKind": "utf16CodeUnits",
            "invocations": [{ "executionSuccessful": true }],
            "results": results,
        }],
    })
}

fn rule(code: Code) -> Value {
    let text = format!("{}. More: cairn explain {code}", code.title());
    json!({
        "id": code.to_string(),
        "name": format!("{code:?}"),
        "shortDescription": { "text": code.title() },
        "help": { "text": text, "markdown": lang::page(code).unwrap_or(code.title()) },
    })
}

fn result(
    paths: &Paths,
    sources: &[Source],
    codes: &[Code],
    diagnostic: &Diagnostic,
    problems: &Problems,
) -> Value {
    let related: Vec<Value> = (diagnostic.labels.iter().enumerate())
        .map(|(index, (span, note))| {
            let mut loc = location(paths, sources, *span);
            loc["id"] = json!(index + 1);
            loc["message"] = json!({ "text": note });
            loc
        })
        .collect();
    let (message, loc) = match diagnostics::line_problem(problems, diagnostic) {
        Some(problem) => {
            let loc = diagnostics::problem_location(problem);
            let at = (loc.line, loc.column);
            (&problem.message, region(paths, &loc.file, at, at))
        }
        None => (&diagnostic.message, location(paths, sources, diagnostic.span)),
    };
    let message = format!("{message}\ncause: {}\nfix: {}", diagnostic.cause, diagnostic.help);
    let mut result = json!({
        "ruleId": diagnostic.code.to_string(),
        "ruleIndex": codes.binary_search(&diagnostic.code).unwrap_or(0),
        "level": match diagnostic.severity {
            Severity::Error => "error",
            Severity::Warning => "warning",
        },
        "message": { "text": message },
        "locations": [loc],
        "relatedLocations": related,
    });
    if let Some(fix) = &diagnostic.fix {
        let loc = location(paths, sources, fix.span);
        let loc = &loc["physicalLocation"];
        result["fixes"] = json!([{
            "description": { "text": diagnostic.help },
            "artifactChanges": [{
                "artifactLocation": loc["artifactLocation"],
                "replacements": [{
                    "deletedRegion": loc["region"],
                    "insertedContent": { "text": fix.text },
                }],
            }],
        }]);
    }
    result
}

fn location(paths: &Paths, sources: &[Source], span: Span) -> Value {
    let source = sources.get(span.file as usize);
    let (name, text) = source.map_or(("", ""), |source| (&*source.name, &*source.text));
    region(paths, name, position(text, span.start), position(text, span.end.max(span.start)))
}

fn region(paths: &Paths, name: &str, start: (usize, usize), end: (usize, usize)) -> Value {
    let path = paths.get(name).map_or(Path::new(name), |path| cairn_sources::shown(path));
    let ((start_line, start_column), (end_line, end_column)) = (start, end);
    json!({
        "physicalLocation": {
            "artifactLocation": { "uri": uri(path) },
            "region": {
                "startLine": start_line,
                "startColumn": start_column,
                "endLine": end_line,
                "endColumn": end_column,
            },
        },
    })
}

/// Returns the 1-based line and column. The column counts UTF-16 code units.
fn position(text: &str, offset: u32) -> (usize, usize) {
    let mut offset = (offset as usize).min(text.len());
    while !text.is_char_boundary(offset) {
        offset -= 1;
    }
    let before = &text[..offset];
    let start = before.rfind('\n').map_or(0, |newline| newline + 1);
    let line = 1 + before.bytes().filter(|byte| *byte == b'\n').count();
    (line, 1 + before[start..].encode_utf16().count())
}

/// Converts a path to a relative URI reference, or to a `file://` URI if it is absolute.
fn uri(path: &Path) -> String {
    let text = cairn_platform::with_slashes(path);
    let text = text.strip_prefix("./").unwrap_or(&text);
    let (mut uri, text) = match text.split_once(':') {
        _ if text.starts_with('/') => ("file://".to_owned(), text),
        Some((drive, rest)) if path.is_absolute() => (format!("file:///{drive}:"), rest),
        _ => (String::new(), text),
    };
    uri.extend(utf8_percent_encode(text, ESCAPED));
    uri
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn columns_count_utf_16_code_units() {
        let text = "a\n\"é😀\" x";
        let at = u32::try_from(text.find('x').unwrap()).unwrap();
        // The emoji takes two code units; each quote, é and the space take one.
        assert_eq!(position(text, at), (2, 7));
        assert_eq!(position(text, 999), (2, 8));
        assert_eq!(position("", 0), (1, 1));
    }

    #[test]
    fn paths_are_uris() {
        assert_eq!(uri(Path::new("./rules/a b.rules.hcl")), "rules/a%20b.rules.hcl");
        assert_eq!(uri(Path::new("/srv/é.hcl")), "file:///srv/%C3%A9.hcl");
    }
}
