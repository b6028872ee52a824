//! Editor integration tests: VS Code's client library drives `cairn lsp`, and its highlighting engine
//! tokenizes rule files with the TextMate grammar.
//!
//! Both are installed from npm into `target/tools`, pinned by `editors/package-lock.json`. Without `node` and
//! `npm` the tests fail with an explanation rather than being skipped.

use std::ffi::OsStr;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

use cairn_harness::files::copy;
use cairn_ruleset::lang::ide::vocabulary;

use crate::{CAIRN, EXAMPLE};

const ROOT: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/..");

/// The test scripts and their npm manifests.
const FILES: [(&str, &str); 4] = [
    ("package.json", include_str!("editors/package.json")),
    ("package-lock.json", include_str!("editors/package-lock.json")),
    ("client.mjs", include_str!("editors/client.mjs")),
    ("grammar.mjs", include_str!("editors/grammar.mjs")),
];

/// Runs a command with no stdin and returns its stdout. Panics with the full output on failure.
fn run(command: &mut Command) -> String {
    let line = format!("{command:?}");
    let out = command.stdin(Stdio::null()).output().unwrap_or_else(|error| {
        panic!(
            "cannot run {line}: {error}\nthis test needs Node.js 26 or later with npm on PATH \
             (`cargo xtask tools` fetches both)"
        )
    });
    let text = |bytes: &[u8]| String::from_utf8_lossy(bytes).into_owned();
    assert!(
        out.status.success(),
        "{line}: {}\n{}\n{}",
        out.status,
        text(&out.stdout),
        text(&out.stderr)
    );
    text(&out.stdout)
}

/// Returns a directory under `target/tools` with the scripts and their packages, cached by content. It is
/// installed in a staging directory and renamed, so concurrent tests are safe.
fn tools() -> PathBuf {
    let parts: Vec<&[u8]> = FILES.iter().map(|(_, text)| text.as_bytes()).collect();
    let digest = cairn_merkle::Digest::derive("cairn 2026 editor tests v1", &parts).to_string();
    let target = Path::new(CAIRN).ancestors().nth(2).expect("target");
    let dir = target.join("tools").join(format!("editors-{}", &digest[..16]));
    if dir.is_dir() {
        return dir;
    }
    let tools = target.join("tools");
    std::fs::create_dir_all(&tools).expect("target/tools");
    // The name is unique across threads too. The directory is removed if another test wins the race.
    let staging = tempfile::tempdir_in(&tools).expect("a folder in target/tools");
    for (name, text) in FILES {
        std::fs::write(staging.path().join(name), text).expect("a script");
    }
    let install = ["ci", "--ignore-scripts", "--no-audit", "--no-fund", "--loglevel=error"];
    run(Command::new("npm").args(install).current_dir(staging.path()));
    if std::fs::rename(staging.path(), &dir).is_err() {
        assert!(dir.is_dir(), "cannot move the packages to {}", dir.display());
    }
    dir
}

fn rule_files(folder: &Path, found: &mut Vec<PathBuf>) {
    for entry in std::fs::read_dir(folder).unwrap() {
        let path = entry.unwrap().path();
        if path.is_dir() {
            rule_files(&path, found);
        } else if path.extension() == Some(OsStr::new("hcl")) {
            found.push(path);
        }
    }
}

#[test]
#[ignore = "needs node and npm"]
fn vscode_client_completes_an_lsp_session() {
    let folder = tempfile::tempdir().unwrap();
    let rules = folder.path().join("rüles with a blank");
    copy(EXAMPLE, &rules);
    let script = tools().join("client.mjs");
    let steps = run(Command::new("node").arg(script).arg(CAIRN).arg(&rules));
    assert!(steps.trim_end().ends_with("shutdown and exit"), "{steps}");
}

/// Returns the file, line, text and innermost scope of every token.
fn tokenize(files: &[PathBuf]) -> Vec<(String, u64, String, String)> {
    let grammar = Path::new(ROOT).join("ruleset/editors/cairn.tmLanguage.json");
    let script = tools().join("grammar.mjs");
    let out = run(Command::new("node").arg(script).arg(grammar).args(files));
    out.lines().map(|line| serde_json::from_str(line).expect(line)).collect()
}

#[test]
#[ignore = "needs node and npm"]
fn grammar_highlights_every_token_of_the_examples() {
    let mut files = Vec::new();
    rule_files(&Path::new(ROOT).join("examples"), &mut files);
    assert!(files.len() > 10, "{files:?}");
    let tokens = tokenize(&files);
    assert!(tokens.len() > 10_000, "{}", tokens.len());
    for (file, line, text, scope) in tokens {
        let coloured = scope != "source.cairn" && !scope.starts_with("invalid");
        assert!(coloured, "{file}:{line}: `{text}` is {scope}");
    }
}

#[test]
#[ignore = "needs node and npm"]
fn grammar_covers_every_keyword() {
    let words = vocabulary();
    // Keywords, a template that uses them at `@`, and the expected scope.
    let rows = [
        (&words.blocks, "@ \"x\" {\n}\n", "keyword.other.block.cairn"),
        (&words.attributes, "rule \"x\" {\n  @ = 1\n}\n", "support.type.property-name.cairn"),
        (&words.functions, "rule \"x\" {\n  x = @(1)\n}\n", "support.function.cairn"),
        (&words.types, "param \"x\" {\n  x = @\n}\n", "storage.type.cairn"),
        (&words.roots, "rule \"x\" {\n  x = @.y\n}\n", "variable.language.cairn"),
        (&words.constants, "rule \"x\" {\n  x = @\n}\n", "constant.language.cairn"),
    ];
    let dir = tempfile::tempdir().unwrap();
    let mut expected = Vec::new();
    for (number, (words, template, scope)) in rows.into_iter().enumerate() {
        assert!(!words.is_empty());
        let line =
            1 + template.lines().position(|line| line.contains('@')).expect("a placeholder") as u64;
        for word in words.iter() {
            let path = dir.path().join(format!("{number}_{word}.rules.hcl"));
            std::fs::write(&path, template.replace('@', word)).unwrap();
            expected.push((path, line, (*word).to_owned(), scope));
            // A keyword with a suffix is an ordinary identifier.
            let path = dir.path().join(format!("{number}_{word}x.rules.hcl"));
            std::fs::write(&path, template.replace('@', &format!("{word}_x"))).unwrap();
            expected.push((path, line, format!("{word}_x"), ""));
        }
    }
    let files: Vec<PathBuf> = expected.iter().map(|(path, ..)| path.clone()).collect();
    let tokens = tokenize(&files);
    for (path, line, word, scope) in expected {
        let path = path.to_str().unwrap();
        // A reference whose root is not a keyword is a single token.
        let is_match = |text: &str| text == word || (scope.is_empty() && text.starts_with(&word));
        let found =
            tokens.iter().find(|(file, at, text, _)| file == path && *at == line && is_match(text));
        let (_, _, _, found) =
            found.unwrap_or_else(|| panic!("`{word}` is split across tokens: {path}"));
        if scope.is_empty() {
            let special = keyword_scopes().contains(&found.as_str());
            assert!(!special, "`{word}` is not a keyword, but has the scope {found}");
        } else {
            assert_eq!(found, scope, "`{word}`: add it to ruleset/editors/cairn.tmLanguage.json");
        }
    }
}

fn keyword_scopes() -> [&'static str; 6] {
    [
        "keyword.other.block.cairn",
        "support.type.property-name.cairn",
        "support.function.cairn",
        "storage.type.cairn",
        "variable.language.cairn",
        "constant.language.cairn",
    ]
}

#[test]
#[ignore = "needs node and npm"]
fn grammar_tokenizes_a_sample_rule() {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("a.rules.hcl");
    let text = "rule \"drop\" { # why\n  when = trigger.zone == \"cr\\u00e9\\q\" && chance(0.5)\n  emit \"x\" { n = -veteran }\n}\nrul \"y\" {\n}\n";
    std::fs::write(&path, text).unwrap();
    let found: Vec<String> = tokenize(&[path])
        .into_iter()
        .map(|(_, line, text, scope)| format!("{line} {text} {}", scope.trim_end_matches(".cairn")))
        .collect();
    let expected = [
        "1 rule keyword.other.block",
        "1 \"drop\" entity.name.type",
        "1 { punctuation.section.block.begin",
        "1 # why comment.line.number-sign",
        "2 when support.type.property-name",
        "2 = keyword.operator.assignment",
        "2 trigger variable.language",
        "2 . punctuation.accessor",
        "2 zone variable.other.member",
        "2 == keyword.operator.comparison",
        "2 \" string.quoted.double",
        "2 cr string.quoted.double",
        "2 \\u00e9 constant.character.escape",
        "2 \\q invalid.illegal.escape",
        "2 \" string.quoted.double",
        "2 && keyword.operator.logical",
        "2 chance support.function",
        "2 ( punctuation.section.brackets",
        "2 0.5 constant.numeric",
        "2 ) punctuation.section.brackets",
        "3 emit keyword.other.block",
        "3 \"x\" entity.name.type",
        "3 { punctuation.section.block.begin",
        "3 n variable.other.property",
        "3 = keyword.operator.assignment",
        "3 - keyword.operator.arithmetic",
        "3 veteran variable.other",
        "3 } punctuation.section.block.end",
        "4 } punctuation.section.block.end",
        "5 rul invalid.illegal.block",
        "5 \"y\" entity.name.type",
        "5 { punctuation.section.block.begin",
        "6 } punctuation.section.block.end",
    ];
    assert_eq!(found, expected);
}
