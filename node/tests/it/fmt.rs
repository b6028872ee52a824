//! `cairn fmt` and the formats of `cairn check` through the real binary.

use std::fs;
use std::os::unix::fs::{MetadataExt as _, PermissionsExt as _};

use cairn_harness::Output;
use cairn_harness::files::folder;
use serde_json::Value;

use crate::cairn;

const MESSY: &str = "ruleset   \"hunt\" {\n    dialect=1\n  context = \"hunt@1\" # c\n}\n";
const TIDY: &str = "ruleset \"hunt\" {\n  dialect = 1\n  context = \"hunt@1\" # c\n}\n";

/// Creates a rule set `p/hunt` that imports from a sibling directory, and a symlink `q/link` to it.
fn with_import() -> tempfile::TempDir {
    let import = "import    \"../shared/t.rules.hcl\"   {}\n";
    let dir = folder(&[
        ("p/hunt/a.rules.hcl", &format!("{TIDY}{import}")),
        ("p/hunt/b.rules.hcl", import),
        ("p/hunt/sub/note", ""),
        ("p/shared/t.rules.hcl", SHARED),
        ("q/shared/t.rules.hcl", SHARED),
    ]);
    std::os::unix::fs::symlink("../p/hunt", dir.path().join("q/link")).unwrap();
    dir
}

const SHARED: &str = "enum \"zone\" {values=[\"crypt\"]}\n";

#[test]
fn only_the_named_files_are_formatted_and_each_once() {
    let (a, b) = ("p/hunt/a.rules.hcl", "p/hunt/b.rules.hcl");
    for (arguments, expected) in [
        // As invoked by a pre-commit hook.
        (&[a, b][..], "p/hunt/a.rules.hcl\np/hunt/b.rules.hcl\n"),
        (&[a, a], "p/hunt/a.rules.hcl\n"),
        (&["p/hunt", a], "p/hunt/a.rules.hcl\np/hunt/b.rules.hcl\n"),
        (&["q/link", b], "q/link/a.rules.hcl\nq/link/b.rules.hcl\n"),
        (&["p/hunt/sub/.."], "p/hunt/sub/../a.rules.hcl\np/hunt/sub/../b.rules.hcl\n"),
    ] {
        let dir = with_import();
        let listed = cairn().dir(&dir).exits(3, &[&["fmt", "--check"], arguments].concat());
        assert_eq!(listed, expected, "{arguments:?}");
        let written = cairn().dir(&dir).ok(&[&["fmt"], arguments].concat());
        assert_eq!(written, expected, "{arguments:?}");
        for imported in ["p/shared/t.rules.hcl", "q/shared/t.rules.hcl"] {
            assert_eq!(fs::read_to_string(dir.path().join(imported)).unwrap(), SHARED);
        }
        let text = fs::read_to_string(dir.path().join(a)).unwrap();
        assert!(text.ends_with("\nimport \"../shared/t.rules.hcl\" {}\n"), "{text}");
        cairn().dir(&dir).ok("check p/hunt");
    }
    // An absolute path through the symlink works too.
    let dir = with_import();
    let link = dir.path().join("q/link").display().to_string();
    cairn().dir("/").ok(&["fmt", &link]);
    cairn().dir(&dir).ok("fmt --check p/hunt");
}

#[test]
fn findings_in_an_imported_file_use_its_real_path() {
    let dir = with_import();
    let invalid = "enum \"zone\" { values = [] }\n";
    fs::write(dir.path().join("p/shared/t.rules.hcl"), invalid).unwrap();
    let absolute = dir.path().join("p/hunt/sub/..").display().to_string();
    for path in ["p/hunt", "q/link", "p/hunt/sub/..", &absolute, "q/link/a.rules.hcl"] {
        let stdout = cairn().dir(&dir).exits(3, &["check", path, "-o", "github"]);
        let line = "file=p/shared/t.rules.hcl,line=1,";
        assert!(stdout.contains(line) && !stdout.contains(".."), "{path} {stdout}");
        let document = cairn().dir(&dir).run(&["check", path, "-o", "sarif"]).json();
        let physical = &document["runs"][0]["results"][0]["locations"][0]["physicalLocation"];
        assert_eq!(physical["artifactLocation"]["uri"], "p/shared/t.rules.hcl", "{path}");
    }
}

#[test]
fn read_only_and_hard_linked_files_are_skipped_and_reported() {
    let dir = folder(&[("a.rules.hcl", MESSY), ("b.rules.hcl", MESSY), ("c.rules.hcl", MESSY)]);
    let path = |name: &str| dir.path().join(name);
    fs::set_permissions(path("a.rules.hcl"), fs::Permissions::from_mode(0o444)).unwrap();
    fs::hard_link(path("b.rules.hcl"), path("other")).unwrap();
    let unchanged = |name: &str| assert_eq!(fs::read_to_string(path(name)).unwrap(), MESSY);
    let stdout = cairn().dir(&dir).exits(3, "fmt . -o json");
    let report: Value = serde_json::from_str(&stdout).expect("one document");
    assert_eq!(report["changed"], serde_json::json!(["./c.rules.hcl"]));
    assert_eq!(report["refused"][0]["file"], "./a.rules.hcl");
    assert_eq!(report["refused"][1]["file"], "./b.rules.hcl");
    fs::write(path("c.rules.hcl"), MESSY).unwrap();
    let Output { stdout, stderr, .. } = cairn().dir(&dir).run("fmt .").exits(3);
    assert_eq!(stdout, "./c.rules.hcl\n");
    let read_only = "./a.rules.hcl is read-only, mode 444";
    for part in [read_only, "./b.rules.hcl has 2 names", "chmod u+w", "left as it is"] {
        assert!(stderr.contains(part), "{part}: {stderr}");
    }
    ["a.rules.hcl", "b.rules.hcl", "other"].into_iter().for_each(unchanged);
    // Files other than rule files are rejected too.
    for name in ["main.tf", "notes.hcl"] {
        fs::write(path(name), MESSY).unwrap();
        let stderr = cairn().dir(&dir).stderr(2, &["fmt", "c.rules.hcl", name]);
        assert!(stderr.contains(&format!("{name} is not a rule file")), "{stderr}");
        unchanged(name);
    }
}

#[test]
fn files_are_formatted_in_place_and_others_are_not_touched() {
    let dir = folder(&[
        ("a.rules.hcl", MESSY),
        ("deep/b.rules.hcl", "# b\n"),
        ("deep/c.test.hcl", "test \"x\" {on=y}\n"),
        ("notes.hcl", MESSY),
    ]);
    let path = |name: &str| dir.path().join(name);
    fs::set_permissions(path("a.rules.hcl"), fs::Permissions::from_mode(0o640)).unwrap();
    let untouched = fs::metadata(path("deep/b.rules.hcl")).unwrap().ino();
    let Output { stdout, stderr, .. } = cairn().dir(&dir).run("fmt .").ok();
    assert_eq!(stdout, "./a.rules.hcl\n./deep/c.test.hcl\n", "{stderr}");
    assert!(stderr.contains("2 of 3 files formatted"), "{stderr}");
    assert_eq!(fs::read_to_string(path("a.rules.hcl")).unwrap(), TIDY);
    assert_eq!(fs::metadata(path("a.rules.hcl")).unwrap().mode() & 0o777, 0o640);
    assert_eq!(fs::read_to_string(path("deep/c.test.hcl")).unwrap(), "test \"x\" { on = y }\n");
    assert_eq!(fs::read_to_string(path("notes.hcl")).unwrap(), MESSY);
    assert_eq!(fs::metadata(path("deep/b.rules.hcl")).unwrap().ino(), untouched);
    let left: Vec<_> = fs::read_dir(dir.path()).unwrap().collect();
    assert_eq!(left.len(), 3, "no temporary file is left: {left:?}");
    // A second run finds nothing.
    assert_eq!(cairn().dir(&dir).run("fmt .").ok().text(), "");
}

#[test]
fn check_and_diff_set_the_exit_code_without_writing() {
    let dir = folder(&[("a.rules.hcl", MESSY)]);
    let file = dir.path().join("a.rules.hcl");
    let Output { stdout, stderr, .. } = cairn().dir(&dir).run("fmt --check a.rules.hcl").exits(3);
    assert_eq!(stdout, "a.rules.hcl\n");
    assert!(stderr.contains("1 of 1 file not formatted"), "{stderr}");
    let stdout = cairn().dir(&dir).exits(3, "fmt --diff a.rules.hcl");
    let diff = "--- a/a.rules.hcl\n+++ b/a.rules.hcl\n@@ -1,4 +1,4 @@\n-ruleset   \"hunt\" {\n\
                -    dialect=1\n+ruleset \"hunt\" {\n+  dialect = 1\n   context = \"hunt@1\" # c\n }\n";
    assert_eq!(stdout, diff);
    let report = cairn().dir(&dir).run("fmt --check -o json .").exits(3).json();
    assert_eq!(report["changed"], serde_json::json!(["./a.rules.hcl"]));
    assert_eq!(fs::read_to_string(&file).unwrap(), MESSY);
    fs::write(&file, TIDY).unwrap();
    for flag in ["--check", "--diff"] {
        cairn().dir(&dir).ok(&["fmt", flag, "."]);
    }
}

#[test]
fn stdin_goes_to_stdout() {
    let dir = folder(&[]);
    for input in [MESSY, TIDY] {
        let output = cairn().dir(&dir).stdin(input).run("fmt -").ok();
        assert_eq!([output.stdout, output.stderr], [TIDY, ""]);
    }
    cairn().dir(&dir).stdin(MESSY).exits(3, "fmt --check -");
    cairn().dir(&dir).stdin(TIDY).ok("fmt --check -");
    let report = cairn().dir(&dir).stdin(MESSY).json("fmt -");
    assert_eq!(report["text"], TIDY);
    cairn().dir(&dir).fails(2, "fmt - x", &["stdin"]);
}

#[test]
fn file_with_syntax_errors_is_skipped_and_others_are_formatted() {
    let invalid = "rule   \"x\" {\n  on =\n}\n";
    let dir = folder(&[("a.rules.hcl", invalid), ("b.rules.hcl", MESSY)]);
    let Output { stdout, stderr, .. } = cairn().dir(&dir).run("fmt .").exits(3);
    assert_eq!(stdout, "./b.rules.hcl\n");
    for part in ["error[C0201]", "a.rules.hcl:2:", "left as they are", "cairn explain C0201"] {
        assert!(stderr.contains(part), "{part}: {stderr}");
    }
    assert_eq!(fs::read_to_string(dir.path().join("a.rules.hcl")).unwrap(), invalid);
    assert_eq!(fs::read_to_string(dir.path().join("b.rules.hcl")).unwrap(), TIDY);
    let report = cairn().dir(&dir).stdin(invalid).run("fmt - -o json").exits(3).json();
    assert_eq!(report["findings"][0]["code"], "C0201");
    let large = "#".repeat((1 << 20) + 1);
    cairn().dir(&dir).stdin(&large).fails(3, "fmt -", &["limit 1048576"]);
}

/// Creates a file with two errors, in a directory with a space in its name.
fn with_errors() -> tempfile::TempDir {
    folder(&[
        ("my rules/a.rules.hcl", TIDY),
        (
            "my rules/b.rules.hcl",
            "# é😀\nloot_table \"t\" {\n  entry \"a\" { weight = 0 } # 😀\n}\n\
             /* 😀 */ rule \"r\" {\n  on = kil\n  emit \"e\" {}\n}\n",
        ),
    ])
}

#[test]
fn check_annotates_for_github() {
    let dir = with_errors();
    let Output { stdout, stderr, .. } =
        cairn().dir(&dir).run(&["check", "my rules", "-o", "github"]).exits(3);
    let lines: Vec<&str> = stdout.lines().collect();
    assert_eq!(lines.len(), 2, "{stdout}");
    assert!(
        lines[0].starts_with(
            "::error file=my rules/b.rules.hcl,line=3,col=24,endColumn=25,title=C0703::"
        ),
        "{stdout}"
    );
    assert!(lines[1].contains("line=6,col=8,") && lines[1].contains("%0Afix: "), "{stdout}");
    assert!(stderr.contains("2 errors"), "{stderr}");
    cairn().dir(&dir).fails(2, "explain -o sarif", &["only `cairn check` supports"]);
    let valid = folder(&[("a.rules.hcl", TIDY)]);
    let stdout = cairn().dir(&valid).ok("check . -o github");
    assert_eq!(stdout, "");
}

/// Asserts the SARIF 2.1.0 requirements on the emitted properties: presence, types, ranges and references.
fn assert_sarif(document: &Value) {
    let text = |value: &Value| value.as_str().filter(|text| !text.is_empty()).map(str::to_owned);
    let count = |value: &Value| value.as_u64().filter(|count| *count >= 1).unwrap();
    assert_eq!(document["version"], "2.1.0");
    assert!(text(&document["$schema"]).unwrap().starts_with("https://"));
    let [run] = &document["runs"].as_array().unwrap()[..] else { panic!("{document}") };
    assert_eq!(run["columnKind"], "utf16CodeUnits");
    assert!(run["invocations"][0]["executionSuccessful"].is_boolean());
    let driver = &run["tool"]["driver"];
    assert!(text(&driver["name"]).is_some());
    let rules = driver["rules"].as_array().unwrap();
    for rule in rules {
        assert!(text(&rule["id"]).is_some() && text(&rule["shortDescription"]["text"]).is_some());
        assert!(text(&rule["help"]["text"]).is_some());
        assert!(text(&rule["help"]["markdown"]).unwrap().contains("## How to fix it"));
    }
    let location = |location: &Value| {
        let physical = &location["physicalLocation"];
        let uri = text(&physical["artifactLocation"]["uri"]).unwrap();
        assert!(uri.bytes().all(|b| b.is_ascii_graphic()) && !uri.starts_with('/'), "{uri}");
        let region = &physical["region"];
        let start = (count(&region["startLine"]), count(&region["startColumn"]));
        let end = (count(&region["endLine"]), count(&region["endColumn"]));
        assert!(start <= end, "{region}");
    };
    for result in run["results"].as_array().unwrap() {
        let rule = &rules[usize::try_from(result["ruleIndex"].as_u64().unwrap()).unwrap()];
        assert_eq!(rule["id"], result["ruleId"]);
        assert!(["error", "warning"].contains(&result["level"].as_str().unwrap()));
        assert!(text(&result["message"]["text"]).is_some());
        assert_eq!(result["locations"].as_array().unwrap().len(), 1);
        location(&result["locations"][0]);
        for related in result["relatedLocations"].as_array().unwrap() {
            assert!(
                related["id"].as_u64().is_some() && text(&related["message"]["text"]).is_some()
            );
            location(related);
        }
        for fix in result["fixes"].as_array().into_iter().flatten() {
            let change = &fix["artifactChanges"][0];
            assert!(text(&change["artifactLocation"]["uri"]).is_some());
            let replacement = &change["replacements"][0];
            assert!(replacement["deletedRegion"].is_object());
            assert!(replacement["insertedContent"]["text"].is_string());
        }
    }
}

#[test]
fn check_writes_sarif() {
    let dir = with_errors();
    let document = cairn().dir(&dir).run(&["check", "my rules", "-o", "sarif"]).exits(3).json();
    assert_sarif(&document);
    let results = document["runs"][0]["results"].as_array().unwrap();
    assert_eq!(results.len(), 2, "{document}");
    let physical = &results[0]["locations"][0]["physicalLocation"];
    assert_eq!(physical["artifactLocation"]["uri"], "my%20rules/b.rules.hcl");
    let region =
        serde_json::json!({"startLine": 3, "startColumn": 24, "endLine": 3, "endColumn": 25});
    assert_eq!(physical["region"], region);
    let valid = folder(&[("a.rules.hcl", TIDY)]);
    let document = cairn().dir(&valid).run("check . -o sarif").ok().json();
    assert_sarif(&document);
    assert_eq!(document["runs"][0]["results"].as_array().unwrap().len(), 0);
}
