//! The example rule set, the fixtures and the examples in the docs must be formatted.
//!
//! `CAIRN_FORMAT=1 cargo test -p cairn-ruleset --test it formatted` formats all of them; for rule
//! files alone there is `cairn fmt`.

use std::fs;
use std::path::{Path, PathBuf};

use cairn_ruleset::lang::format;

use crate::doc;

fn root() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("..")
}

/// Files below a folder whose name ends in one of `endings`, sorted.
fn files(folder: &str, endings: &[&str]) -> Vec<PathBuf> {
    let mut found = Vec::new();
    let mut stack = vec![root().join(folder)];
    while let Some(folder) = stack.pop() {
        for entry in fs::read_dir(&folder).unwrap() {
            let path = entry.unwrap().path();
            if path.is_dir() {
                stack.push(path);
            } else if endings.iter().any(|ending| path.to_string_lossy().ends_with(ending)) {
                found.push(path);
            }
        }
    }
    found.sort();
    found
}

/// Describes the first line that differs.
fn difference(path: &Path, text: &str, result: &str) -> Option<String> {
    let (at, (actual, expected)) = (text.lines().chain([""]).zip(result.lines().chain([""])))
        .enumerate()
        .find(|(_, (actual, expected))| actual != expected)?;
    Some(format!("{}:{}:\n  is      {actual:?}\n  becomes {expected:?}", path.display(), at + 1))
}

/// Overwrites the file if `CAIRN_FORMAT` is set.
fn fix(path: &Path, text: &str) {
    if std::env::var_os("CAIRN_FORMAT").is_some() {
        fs::write(path, text).unwrap();
    }
}

#[test]
fn rule_files_are_formatted() {
    let mut paths = files("examples", &[".rules.hcl", ".test.hcl"]);
    paths.extend(files("node/tests/fixtures", &[".rules.hcl", ".test.hcl"]));
    assert!(paths.len() >= 5, "{paths:?}");
    let mut failures = Vec::new();
    for path in paths {
        let text = fs::read_to_string(&path).unwrap();
        let result = format(&text).unwrap_or_else(|error| panic!("{}: {error:?}", path.display()));
        if result != text {
            failures.extend(difference(&path, &text, &result));
            fix(&path, &result);
        }
    }
    assert!(failures.is_empty(), "run `cairn fmt` on these\n{}", failures.join("\n"));
}

#[test]
fn doc_examples_are_formatted() {
    let mut blocks = 0;
    let mut failures = Vec::new();
    for path in [files("docs", &[".md"]), files("ruleset/errors", &[".md"])].concat() {
        let document = fs::read_to_string(&path).unwrap();
        let mut fixed = document.clone();
        for block in doc::blocks(&path.display().to_string(), &document) {
            if block.info != "hcl" && !block.info.starts_with("hcl,") {
                continue;
            }
            blocks += 1;
            // Like `cairn fmt`, skip text that does not parse.
            let Ok(result) = format(&block.text) else { continue };
            if result != block.text {
                let fenced = |text: &str| format!("```{}\n{text}```", block.info);
                fixed = fixed.replace(&fenced(&block.text), &fenced(&result));
                failures.extend(difference(&path, &block.text, &result));
            }
        }
        if fixed != document {
            fix(&path, &fixed);
        }
    }
    assert!(blocks >= 200, "{blocks}");
    assert!(failures.is_empty(), "run this test with CAIRN_FORMAT=1\n{}", failures.join("\n"));
}
