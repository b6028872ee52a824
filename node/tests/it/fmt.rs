//! `cairn fmt` and the formats of `cairn check` through the real binary.

use std::fs;
use std::os::unix::fs::{MetadataExt as _, PermissionsExt as _};

use cairn_harness::Output;
use cairn_harness::files::folder;
use serde_json::Value;

use crate::cairn;

const UGLY: &str = "ruleset   \"hunt\" {\n    dialect=1\n  context = \"hunt@1\" # c\n}\n";
const TIDY: &str = "ruleset \"hunt\" {\n  dialect = 1\n  context = \"hunt@1\" # c\n}\n";

/// A rule set `p/hunt` that imports a file beside it, and `q/link`, which is that rule set.
fn importing() -> tempfile::TempDir {
    let import = "import    \"../shared/t.rules.hcl\"   {}\n";
    let at = folder(&[
        ("p/hunt/a.rules.hcl", &format!("{TIDY}{import}")),
        ("p/hunt/b.rules.hcl", import),
        ("p/hunt/sub/note", ""),
        ("p/shared/t.rules.hcl", SHARED),
        ("q/shared/t.rules.hcl", SHARED),
    ]);
    std::os::unix::fs::symlink("../p/hunt", at.path().join("q/link")).unwrap();
    at
}

const SHARED: &str = "enum \"zone\" {values=[\"crypt\"]}\n";

#[test]
fn what_is_named_is_formatted_once_and_nothing_else() {
    let (a, b) = ("p/hunt/a.rules.hcl", "p/hunt/b.rules.hcl");
    for (arguments, expected) in [
        // What a hook of pre-commit calls.
        (&[a, b][..], "p/hunt/a.rules.hcl\np/hunt/b.rules.hcl\n"),
        (&[a, a], "p/hunt/a.rules.hcl\n"),
        (&["p/hunt", a], "p/hunt/a.rules.hcl\np/hunt/b.rules.hcl\n"),
        (&["q/link", b], "q/link/a.rules.hcl\nq/link/b.rules.hcl\n"),
        (&["p/hunt/sub/.."], "p/hunt/sub/../a.rules.hcl\np/hunt/sub/../b.rules.hcl\n"),
    ] {
        let at = importing();
        let listed = cairn().dir(&at).exits(3, &[&["fmt", "--check"], arguments].concat());
        assert_eq!(listed, expected, "{arguments:?}");
        let written = cairn().dir(&at).ok(&[&["fmt"], arguments].concat());
        assert_eq!(written, expected, "{arguments:?}");
        for beside in ["p/shared/t.rules.hcl", "q/shared/t.rules.hcl"] {
            assert_eq!(fs::read_to_string(at.path().join(beside)).unwrap(), SHARED);
        }
        let text = fs::read_to_string(at.path().join(a)).unwrap();
        assert!(text.ends_with("\nimport \"../shared/t.rules.hcl\" {}\n"), "{text}");
        cairn().dir(&at).ok("check p/hunt");
    }
    // Named by an absolute path through the link, too.
    let at = importing();
    let link = at.path().join("q/link").display().to_string();
    cairn().dir("/").ok(&["fmt", &link]);
    cairn().dir(&at).ok("fmt --check p/hunt");
}

#[test]
fn findings_in_an_imported_file_are_told_where_it_lies() {
    let at = importing();
    let wrong = "enum \"zone\" { values = [] }\n";
    fs::write(at.path().join("p/shared/t.rules.hcl"), wrong).unwrap();
    let absolute = at.path().join("p/hunt/sub/..").display().to_string();
    for way in ["p/hunt", "q/link", "p/hunt/sub/..", &absolute, "q/link/a.rules.hcl"] {
        let stdout = cairn().dir(&at).exits(3, &["check", way, "-o", "github"]);
        let line = "file=p/shared/t.rules.hcl,line=1,";
        assert!(stdout.contains(line) && !stdout.contains(".."), "{way} {stdout}");
        let document = cairn().dir(&at).run(&["check", way, "-o", "sarif"]).json();
        let place = &document["runs"][0]["results"][0]["locations"][0]["physicalLocation"];
        assert_eq!(place["artifactLocation"]["uri"], "p/shared/t.rules.hcl", "{way}");
    }
}

#[test]
fn what_cannot_be_replaced_without_a_loss_is_left_alone_and_told() {
    let at = folder(&[("a.rules.hcl", UGLY), ("b.rules.hcl", UGLY), ("c.rules.hcl", UGLY)]);
    let path = |name: &str| at.path().join(name);
    fs::set_permissions(path("a.rules.hcl"), fs::Permissions::from_mode(0o444)).unwrap();
    fs::hard_link(path("b.rules.hcl"), path("other")).unwrap();
    let unchanged = |name: &str| assert_eq!(fs::read_to_string(path(name)).unwrap(), UGLY);
    let stdout = cairn().dir(&at).exits(3, "fmt . -o json");
    let report: Value = serde_json::from_str(&stdout).expect("one document");
    assert_eq!(report["changed"], serde_json::json!(["./c.rules.hcl"]));
    assert_eq!(report["refused"][0]["file"], "./a.rules.hcl");
    assert_eq!(report["refused"][1]["file"], "./b.rules.hcl");
    fs::write(path("c.rules.hcl"), UGLY).unwrap();
    let Output { stdout, stderr, .. } = cairn().dir(&at).run("fmt .").exits(3);
    assert_eq!(stdout, "./c.rules.hcl\n");
    let read_only = "./a.rules.hcl is read-only, mode 444";
    for part in [read_only, "./b.rules.hcl has 2 names", "chmod u+w", "left as it is"] {
        assert!(stderr.contains(part), "{part}: {stderr}");
    }
    ["a.rules.hcl", "b.rules.hcl", "other"].into_iter().for_each(unchanged);
    // Nor is what is no rule file.
    for name in ["main.tf", "notes.hcl"] {
        fs::write(path(name), UGLY).unwrap();
        let stderr = cairn().dir(&at).stderr(2, &["fmt", "c.rules.hcl", name]);
        assert!(stderr.contains(&format!("{name} is not a rule file")), "{stderr}");
        unchanged(name);
    }
}

#[test]
fn files_are_formatted_in_place_and_others_are_not_touched() {
    let at = folder(&[
        ("a.rules.hcl", UGLY),
        ("deep/b.rules.hcl", "# b\n"),
        ("deep/c.test.hcl", "test \"x\" {on=y}\n"),
        ("notes.hcl", UGLY),
    ]);
    let path = |name: &str| at.path().join(name);
    fs::set_permissions(path("a.rules.hcl"), fs::Permissions::from_mode(0o640)).unwrap();
    let untouched = fs::metadata(path("deep/b.rules.hcl")).unwrap().ino();
    let Output { stdout, stderr, .. } = cairn().dir(&at).run("fmt .").ok();
    assert_eq!(stdout, "./a.rules.hcl\n./deep/c.test.hcl\n", "{stderr}");
    assert!(stderr.contains("2 of 3 files formatted"), "{stderr}");
    assert_eq!(fs::read_to_string(path("a.rules.hcl")).unwrap(), TIDY);
    assert_eq!(fs::metadata(path("a.rules.hcl")).unwrap().mode() & 0o777, 0o640);
    assert_eq!(fs::read_to_string(path("deep/c.test.hcl")).unwrap(), "test \"x\" { on = y }\n");
    assert_eq!(fs::read_to_string(path("notes.hcl")).unwrap(), UGLY);
    assert_eq!(fs::metadata(path("deep/b.rules.hcl")).unwrap().ino(), untouched);
    let left: Vec<_> = fs::read_dir(at.path()).unwrap().collect();
    assert_eq!(left.len(), 3, "no temporary file is left: {left:?}");
    // A second run finds nothing.
    assert_eq!(cairn().dir(&at).run("fmt .").ok().text(), "");
}

#[test]
fn check_and_diff_write_nothing_and_say_it_with_their_exit_code() {
    let at = folder(&[("a.rules.hcl", UGLY)]);
    let file = at.path().join("a.rules.hcl");
    let Output { stdout, stderr, .. } = cairn().dir(&at).run("fmt --check a.rules.hcl").exits(3);
    assert_eq!(stdout, "a.rules.hcl\n");
    assert!(stderr.contains("1 of 1 file not formatted"), "{stderr}");
    let stdout = cairn().dir(&at).exits(3, "fmt --diff a.rules.hcl");
    let diff = "--- a/a.rules.hcl\n+++ b/a.rules.hcl\n@@ -1,4 +1,4 @@\n-ruleset   \"hunt\" {\n\
                -    dialect=1\n+ruleset \"hunt\" {\n+  dialect = 1\n   context = \"hunt@1\" # c\n }\n";
    assert_eq!(stdout, diff);
    let report = cairn().dir(&at).run("fmt --check -o json .").exits(3).json();
    assert_eq!(report["changed"], serde_json::json!(["./a.rules.hcl"]));
    assert_eq!(fs::read_to_string(&file).unwrap(), UGLY);
    fs::write(&file, TIDY).unwrap();
    for flag in ["--check", "--diff"] {
        cairn().dir(&at).ok(&["fmt", flag, "."]);
    }
}

#[test]
fn stdin_goes_to_stdout() {
    let at = folder(&[]);
    for input in [UGLY, TIDY] {
        let output = cairn().dir(&at).stdin(input).run("fmt -").ok();
        assert_eq!([output.stdout, output.stderr], [TIDY, ""]);
    }
    cairn().dir(&at).stdin(UGLY).exits(3, "fmt --check -");
    cairn().dir(&at).stdin(TIDY).ok("fmt --check -");
    let report = cairn().dir(&at).stdin(UGLY).json("fmt -");
    assert_eq!(report["text"], TIDY);
    cairn().dir(&at).fails(2, "fmt - x", &["stdin"]);
}

#[test]
fn a_file_with_mistakes_is_left_alone_and_the_others_are_formatted() {
    let wrong = "rule   \"x\" {\n  on =\n}\n";
    let at = folder(&[("a.rules.hcl", wrong), ("b.rules.hcl", UGLY)]);
    let Output { stdout, stderr, .. } = cairn().dir(&at).run("fmt .").exits(3);
    assert_eq!(stdout, "./b.rules.hcl\n");
    for part in ["error[C0201]", "a.rules.hcl:2:", "left as they are", "cairn explain C0201"] {
        assert!(stderr.contains(part), "{part}: {stderr}");
    }
    assert_eq!(fs::read_to_string(at.path().join("a.rules.hcl")).unwrap(), wrong);
    assert_eq!(fs::read_to_string(at.path().join("b.rules.hcl")).unwrap(), TIDY);
    let report = cairn().dir(&at).stdin(wrong).run("fmt - -o json").exits(3).json();
    assert_eq!(report["findings"][0]["code"], "C0201");
    let large = "#".repeat((1 << 20) + 1);
    cairn().dir(&at).stdin(&large).fails(3, "fmt -", &["limit 1048576"]);
}

/// Two mistakes in one file of a folder with a blank in its name.
fn mistaken() -> tempfile::TempDir {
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
    let at = mistaken();
    let Output { stdout, stderr, .. } =
        cairn().dir(&at).run(&["check", "my rules", "-o", "github"]).exits(3);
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
    cairn().dir(&at).fails(2, "explain -o sarif", &["only `cairn check` supports"]);
    let sound = folder(&[("a.rules.hcl", TIDY)]);
    let stdout = cairn().dir(&sound).ok("check . -o github");
    assert_eq!(stdout, "");
}

/// What SARIF 2.1.0 requires of the parts that we write: presence, types, ranges, references.
fn is_sarif(document: &Value) {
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
        let place = &location["physicalLocation"];
        let uri = text(&place["artifactLocation"]["uri"]).unwrap();
        assert!(uri.bytes().all(|b| b.is_ascii_graphic()) && !uri.starts_with('/'), "{uri}");
        let region = &place["region"];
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
    let at = mistaken();
    let document = cairn().dir(&at).run(&["check", "my rules", "-o", "sarif"]).exits(3).json();
    is_sarif(&document);
    let results = document["runs"][0]["results"].as_array().unwrap();
    assert_eq!(results.len(), 2, "{document}");
    let place = &results[0]["locations"][0]["physicalLocation"];
    assert_eq!(place["artifactLocation"]["uri"], "my%20rules/b.rules.hcl");
    let region =
        serde_json::json!({"startLine": 3, "startColumn": 24, "endLine": 3, "endColumn": 25});
    assert_eq!(place["region"], region);
    let sound = folder(&[("a.rules.hcl", TIDY)]);
    let document = cairn().dir(&sound).run("check . -o sarif").ok().json();
    is_sarif(&document);
    assert_eq!(document["runs"][0]["results"].as_array().unwrap().len(), 0);
}
