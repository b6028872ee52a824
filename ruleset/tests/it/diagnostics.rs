//! One defect yields one error, on its line, without follow-on errors.

#![cfg(feature = "compile")]

use cairn_ruleset::lang::{Diagnostic, Edit, Source, check, line_col};

/// A file in which each faulty line follows a comment with its expected error code.
const THIRTY_ERRORS: &str = include_str!("mistakes/thirty.rules.hcl");

/// Typical beginner errors. Each case starts with `=== line:column code … | title`, optionally followed by `|
/// part of the help`. Its text is appended to the rule set at the top of the file, unless it declares its
/// own.
const BEGINNER_ERRORS: &str = include_str!("mistakes/newcomers.txt");

/// Returns a file's errors in source order.
fn errors(text: &str) -> Vec<Diagnostic> {
    let source = Source { name: "a.rules.hcl".to_owned(), text: text.to_owned() };
    let mut found: Vec<Diagnostic> = check(&[source]).errors().cloned().collect();
    for found in &found {
        assert!(!found.cause.is_empty() && !found.help.is_empty(), "{found:?}");
    }
    found.sort_by_key(|found| found.span);
    found
}

/// One case of [`BEGINNER_ERRORS`].
struct Case {
    title: &'static str,
    /// `line:column code` of every error.
    expected: &'static str,
    help: Option<&'static str>,
    /// The whole file.
    text: String,
    /// Number of lines that precede the case's own text.
    line_offset: u32,
}

fn cases() -> Vec<Case> {
    let (base, cases) = BEGINNER_ERRORS.split_once("\n=== ").unwrap();
    let case = |case: &'static str| {
        let (title, body) = case.split_once('\n').unwrap();
        let (expected, title) = title.split_once(" | ").unwrap();
        let (title, help) = match title.split_once(" | ") {
            Some((title, help)) => (title, Some(help)),
            None => (title, None),
        };
        let body = body.replace("\\u{200b}", "\u{200b}").replace("\\u{a0}", "\u{a0}");
        let standalone = body.contains("ruleset \"") || title.ends_with("(alone)");
        let text = if standalone { body } else { format!("{base}\n{body}\n") };
        let line_offset = if standalone { 0 } else { 1 + base.matches('\n').count() as u32 };
        Case { title, expected, help, text, line_offset }
    };
    cases.split("\n=== ").map(case).collect()
}

#[test]
fn thirty_errors_in_one_file_are_reported_exactly() {
    let mut expected = Vec::new();
    for (index, line) in (2..).zip(THIRTY_ERRORS.lines()) {
        let words = line.trim().strip_prefix("# C").and_then(|rest| rest.split_once(' '));
        expected.extend(words.map(|(code, _)| (index, format!("C{code}"))));
    }
    let found = errors(THIRTY_ERRORS);
    let locations: Vec<(u32, String)> = (found.iter())
        .map(|found| (line_col(THIRTY_ERRORS, found.span.start).0, found.code.to_string()))
        .collect();
    assert_eq!(locations, expected, "{found:#?}");
    assert!(expected.len() >= 30, "{} errors", expected.len());
}

#[test]
fn each_beginner_error_is_reported_once_at_its_location() {
    let cases = cases();
    let mut failures = Vec::new();
    for case in &cases {
        let found = errors(&case.text);
        let locations: Vec<String> = (found.iter())
            .map(|found| {
                let (line, column) = line_col(&case.text, found.span.start);
                format!("{}:{column} {}", i64::from(line) - i64::from(case.line_offset), found.code)
            })
            .collect();
        let helps = case.help.is_none_or(|help| found.iter().any(|f| f.help.contains(help)));
        if locations.join(" ") != case.expected || !helps {
            let lines: Vec<String> = (found.iter())
                .map(|found| format!("  {} ({}; {})", found.message, found.cause, found.help))
                .collect();
            let (title, expected, help) = (case.title, case.expected, case.help);
            let (locations, lines) = (locations.join(" "), lines.join("\n"));
            failures.push(format!("{title}: {expected} {help:?}, but {locations}\n{lines}"));
        }
    }
    assert!(failures.is_empty(), "{} cases\n{}", failures.len(), failures.join("\n"));
    assert!(cases.len() >= 100, "{} cases", cases.len());
}

#[test]
fn suggested_fixes_remove_all_errors() {
    let mut count = 0;
    for case in cases() {
        let mut found = errors(&case.text);
        if found.iter().any(|found| found.fix.is_none()) {
            continue;
        }
        found.sort_by_key(|found| std::cmp::Reverse(found.fix.as_ref().map(|fix| fix.span)));
        let mut text = case.text.clone();
        for Edit { span, text: by } in found.iter().filter_map(|found| found.fix.as_ref()) {
            text.replace_range(span.start as usize..span.end as usize, by);
        }
        let left = errors(&text);
        assert!(left.is_empty(), "{}\n{text}\n{left:#?}", case.title);
        count += 1;
    }
    assert!(count >= 40, "{count} cases with a fix");
}

#[test]
fn syntax_errors_are_reported_first() {
    let text =
        "rule \"r\" {\n  on = nothing\n  emit \"a\" {}\n}\nruleset \"x\" {\n  dialect = 1 1\n}\n";
    let source = Source { name: "a.rules.hcl".to_owned(), text: text.to_owned() };
    let codes: Vec<String> =
        check(&[source]).errors().map(|found| found.code.to_string()).collect();
    assert_eq!(codes, ["C0212", "C0405"]);
}
