//! `cairn test` and `cairn eval --explain`: failure reports, coverage, and keeping tests out of bundles.

use cairn_harness::files::{copy, folder};

use crate::{EXAMPLE, cairn};

const RULES: &str = r#"ruleset "hunt" {
  dialect = 1
  context = "hunt@1"
}
trigger "kill" {
  fields = { level = int(1, 100) }
}
param "per_level" {
  type    = int
  default = 9
  range   = [0, 100]
}
rule "purse" {
  on   = kill
  when = trigger.level >= 10
  emit "credit" { coins = trigger.level * param.per_level }
}
"#;

const TESTS: &str = r#"test "level 50 is paid" {
  on      = kill
  trigger = { level = 50 }
  expect "credit" { payload = { coins = 450 } }
}
test "a <generous> & \"kind\" season" {
  on      = kill
  trigger = { level = 10 }
  params  = { per_level = 20 }
  expect "credit" { payload = { coins = 201 } }
}
"#;

#[test]
fn the_example_passes_its_tests() {
    let text = cairn().ok(&["test", EXAMPLE, "-o", "json"]);
    let report: serde_json::Value = serde_json::from_str(&text).unwrap();
    assert_eq!(report["failed"], 0);
    assert!(report["passed"].as_u64().unwrap() >= 25, "{text}");
    let lured = report["cases"]
        .as_array()
        .unwrap()
        .iter()
        .filter(|case| case["test"].as_str().unwrap().contains("lured out of its crypt"));
    assert_eq!(lured.count(), 2);
}

#[test]
fn rule_change_fails_only_the_affected_tests() {
    let dir = tempfile::tempdir().unwrap();
    copy(EXAMPLE, dir.path());
    let bosses = dir.path().join("bosses.rules.hcl");
    let text = std::fs::read_to_string(&bosses).unwrap();
    let changed = text.replace(
        "when = condition.out_of_place",
        "when = condition.out_of_place && trigger.level > 50",
    );
    assert_ne!(text, changed);
    std::fs::write(&bosses, changed).unwrap();
    let text = cairn().exits(3, &["test", &dir.path().display().to_string()]);
    let failed: Vec<&str> = text.lines().filter(|line| line.starts_with("FAIL")).collect();
    assert_eq!(failed.len(), 2, "{text}");
    assert!(failed.iter().all(|line| line.contains("lured") && line.contains("bosses.test.hcl:")));
    assert!(text.contains("rule lich_lured  expected fires  "), "{text}");
}

#[test]
fn failure_shows_both_values_and_its_location_in_every_format() {
    let dir = folder(&[("a.rules.hcl", RULES), ("a.test.hcl", TESTS)]);
    let rules = dir.path().display().to_string();
    let text = cairn().exits(3, &["test", &rules]);
    assert!(text.contains("ok    level 50 is paid\n"), "{text}");
    assert!(text.contains("FAIL  a <generous> & \"kind\" season  (a.test.hcl:6)\n"), "{text}");
    assert!(text.contains("credit.coins  expected 201  actual 200  a.test.hcl:10\n"), "{text}");
    assert!(text.trim_end().lines().last().unwrap().starts_with("1 of 2 cases of hunt failed"));

    let report = cairn().run(&["test", &rules, "-o", "json"]).exits(3).json();
    let difference = &report["cases"][1]["differences"][0];
    assert_eq!((&difference["expected"], &difference["actual"]), (&"201".into(), &"200".into()));
    assert_eq!((&difference["file"], &difference["line"]), (&"a.test.hcl".into(), &10.into()));

    let xml = cairn().exits(3, &["test", &rules, "-o", "junit"]);
    assert!(xml.starts_with("<?xml version=\"1.0\" encoding=\"UTF-8\"?>\n<testsuites name=\"hunt\" tests=\"2\" failures=\"1\""), "{xml}");
    assert!(xml.contains("name=\"a &lt;generous&gt; &amp; &quot;kind&quot; season\""), "{xml}");
    assert!(xml.contains("<failure message=\"credit.coins: expected 201, actual 200\""), "{xml}");

    let output = cairn().run(&["test", &rules, "--filter", "level 50"]).ok();
    assert!(output.stdout.contains("1 case of hunt passed"));
}

#[test]
fn invalid_or_missing_tests_are_reported() {
    let dir = folder(&[("a.rules.hcl", RULES), ("a.test.hcl", &TESTS.replace("coins", "coin"))]);
    let rules = dir.path().display().to_string();
    for command in ["test", "check"] {
        let text = cairn().run(&[command, &rules]).exits(3).text();
        assert!(text.contains("C1201") && text.contains("did you mean `coins`?"), "{text}");
        assert!(text.contains("a.test.hcl:4:33"), "{text}");
    }
    let dir = folder(&[("a.rules.hcl", RULES), ("a.test.hcl", TESTS)]);
    let valid = dir.path().display().to_string();
    cairn().fails(
        2,
        &["test", &valid, "--filter", "dragon"],
        &["none of 2 test cases has `dragon` in its name"],
    );
    cairn().fails(2, &["check", &valid, "-o", "junit"], &["only `cairn test` supports -o junit"]);
    let dir = folder(&[("a.rules.hcl", RULES)]);
    cairn().fails(2, &["test", &dir.path().display().to_string()], &["no `test` block"]);
}

#[test]
fn test_file_without_rules_is_rejected_with_a_hint() {
    let dir = folder(&[("a.rules.hcl", RULES), ("a.test.hcl", TESTS)]);
    let (file, rules) = (dir.path().join("a.test.hcl"), dir.path().display().to_string());
    let file = file.display().to_string();
    for arguments in [["test", &file], ["check", &file], ["build", &file]] {
        let text = cairn().stderr(2, &arguments);
        let hint = format!("give the folder of its rules: `{rules}`");
        let parts = [&format!("{file} is a test file"), &hint];
        assert!(parts.iter().all(|part| text.contains(*part)), "{text}");
    }
    std::fs::remove_file(dir.path().join("a.rules.hcl")).unwrap();
    let text = cairn().stderr(2, &["check", &rules]);
    assert!(text.contains("holds tests, and no *.rules.hcl file"), "{text}");
}

#[test]
fn a_bundle_is_the_same_with_and_without_tests() {
    let build = |files: &[(&str, &str)]| {
        let dir = folder(files);
        let rules = dir.path().display().to_string();
        let output = cairn().run(&["check", &rules]);
        let report = cairn().json(&["build", &rules, "--version", "1.0.0"]);
        (report["digest"].as_str().unwrap().to_owned(), output.code())
    };
    let (without, _) = build(&[("a.rules.hcl", RULES)]);
    let inside = format!("{TESTS}{RULES}");
    assert_eq!(build(&[("a.rules.hcl", &inside), ("b.test.hcl", "")]), (without.clone(), Some(0)));
    // An invalid test fails `check` but not `build`, so it cannot block a hotfix.
    let invalid = TESTS.replace("coins", "coin");
    assert_eq!(build(&[("a.rules.hcl", RULES), ("b.test.hcl", &invalid)]), (without, Some(3)));
}

#[test]
fn watch_reruns_tests_after_an_edit() {
    let dir = folder(&[("a.rules.hcl", RULES), ("a.test.hcl", TESTS)]);
    let rules = dir.path().display().to_string();
    let mut watcher = cairn().spawn(&["test", &rules, "--watch", "-o", "json"]);
    assert_eq!(watcher.next_json()["failed"], 1);
    std::fs::write(dir.path().join("a.test.hcl"), TESTS.replace("201", "200")).unwrap();
    assert_eq!(watcher.next_json()["failed"], 0);
    std::fs::write(dir.path().join("a.test.hcl"), TESTS.replace("coins", "coin")).unwrap();
    assert_eq!(watcher.next_json()["error"]["code"], "findings");
}

#[test]
fn coverage_names_the_line_that_no_test_exercised() {
    let dir = folder(&[("a.rules.hcl", RULES), ("a.test.hcl", &TESTS.replace("201", "200"))]);
    let rules = dir.path().display().to_string();
    let text = cairn().ok(&["test", &rules, "--coverage"]);
    assert!(
        text.contains("purse:\n        a.rules.hcl:15  never false  trigger.level >= 10\n"),
        "{text}"
    );
    let expected = "coverage: 1 of 2 clause outcomes, 50 %; each clause can be true and false";
    assert!(text.contains(expected), "{text}");
    let report = cairn().run(&["test", &rules, "--coverage", "-o", "json"]).json();
    assert_eq!(report["coverage"]["missing"][0]["line"], 15);
}

#[test]
fn coverage_and_explain_truncate_long_clauses() {
    let long =
        (10..25).map(|n| format!("trigger.level > {n}")).collect::<Vec<_>>().join("\n    + ");
    let long = long.replace("trigger.level > ", "trigger.level * ");
    let rules = RULES.replace("trigger.level >= 10", &format!("({long}) > 2000"));
    let dir = folder(&[("a.rules.hcl", &rules), ("a.test.hcl", TESTS)]);
    let rules = dir.path().display().to_string();
    let text = cairn().run(&["test", &rules, "--coverage"]).stdout;
    let truncated = "(trigger.level * 10 + trigger.level * 11 + trigger.level * 12 + trigger.level * 13 + trigg…";
    assert!(text.contains(&format!("never false  {truncated}\n")), "{text}");
    let context = ["--context", "{\"level\":9}"];
    let output =
        cairn().run(&[&["eval", "purse", "--explain", "--rules", &rules], &context[..]].concat());
    assert!(output.stdout.contains(truncated), "{output}");
}

#[test]
fn an_explanation_names_the_clause_that_decided() {
    let dir = folder(&[("a.rules.hcl", RULES)]);
    let rules = dir.path().display().to_string();
    let explain = |extra: &[&str]| {
        let mut arguments = vec!["eval", "purse", "--explain", "--rules", &rules];
        arguments.extend(extra);
        cairn().run(&arguments)
    };
    let text = explain(&["--context", "{\"level\":9}", "--at", "2026-11-20T20:00:00Z"]).ok().stdout;
    assert!(text.starts_with("purse does not fire, decided by\n  a.rules.hcl:15  trigger.level >= 10 is false: trigger.level is 9\n"), "{text}");
    let output = explain(&["--context", "{\"level\":50}", "-o", "json"]);
    let response = output.json();
    assert_eq!(
        (&response["holds"], &response["decided_by"][0]["line"]),
        (&true.into(), &15.into())
    );
    let coins = &response["expressions"][1];
    assert_eq!((&coins["what"], &coins["value"]), (&"credit.coins".into(), &"450".into()));
    cairn().fails(2, "eval purse --explain", &["needs the sources", "--rules DIR"]);
    let eval = cairn().args(&["eval", "--explain", "--rules", &rules]);
    eval.fails(2, "pures", &["did you mean `purse`?"]);
    eval.fails(2, "condition.x", &["no condition `x`"]);
    eval.fails(2, "purse --at soon", &["soon", "2026"]);
    eval.fails(2, "purse", &["level"]);
}

/// Rules with two triggers, a condition that reads no field, and a loot entry that can drop for both.
const TWO_TRIGGERS: &str = r#"ruleset "fair" {
  dialect = 1
  context = "fair@1"
}
trigger "fell" {
  fields = { level = int(1, 80), warmth = decimal(0.0, 1.0) }
}
trigger "open" {
  fields = { level = int(1, 80), size = int(1, 3) }
}
condition "season" { when = since("2026-12-12T00:00:00Z") >= "0s" }
condition "veteran" { when = trigger.level >= 40 }
loot_table "chest" {
  entry "coin" { weight = 9 }
  entry "crown" {
    weight = 1
    when   = condition.veteran
  }
}
rule "snow" {
  on   = fell
  when = condition.season && condition.veteran
  emit "snow" { table = chest }
}
rule "present" {
  on   = open
  when = condition.season && trigger.size > 1
  emit "present" { table = chest }
}
"#;

#[test]
fn explain_names_the_trigger_and_requires_only_fields_it_reads() {
    let dir = folder(&[("a.rules.hcl", TWO_TRIGGERS)]);
    let rules = dir.path().display().to_string();
    let explain = |name: &str, extra: &[&str]| {
        let head = ["eval", name, "--explain", "--rules", &rules, "--at", "2026-12-20"];
        cairn().run(&[&head[..], extra].concat())
    };
    let expect = |name: &str, extra: &[&str], head: &str, last: &str| {
        let text = explain(name, extra).ok().stdout;
        assert!(text.starts_with(head) && text.trim_end().ends_with(last), "{text}");
    };
    let either = "evaluated for fell; for another: --trigger open";
    expect("condition.season", &[], "condition.season holds", either);
    expect(
        "condition.season",
        &["--trigger", "open"],
        "condition.season holds",
        "evaluated for open",
    );
    let level = ["--context", "{\"level\":40}"];
    expect("condition.veteran", &level, "condition.veteran holds", either);
    expect("chest.crown", &level, "chest.crown may drop", either);
    // The context's fields select the trigger.
    let size = ["--context", "{\"level\":9,\"size\":1}"];
    let open = "evaluated for open; for another: --trigger fell";
    expect("chest.crown", &size, "chest.crown cannot drop", open);
    let size = ["--context", "{\"size\":1}"];
    expect("present", &size, "present does not fire", "trigger.size = 1");
    let output = explain("chest.crown", &[&level[..], &["-o", "json"]].concat());
    let response = output.json();
    let triggers = (&response["trigger"], &response["other_triggers"]);
    assert_eq!(triggers, (&"fell".into(), &serde_json::json!(["open"])));
    let fails = |name: &str, extra: &[&str], expect: &[&str], not: &str| {
        let text = explain(name, extra).exits(2).stderr;
        assert!(expect.iter().all(|part| text.contains(part)) && !text.contains(not), "{text}");
    };
    let missing = "the field `level` is missing";
    fails("chest.crown", &[], &[missing, "evaluated for fell; for another"], "warmth");
    fails("snow", &[], &[missing], "warmth");
    // An unqualified name gets a suggestion.
    fails(
        "season",
        &[],
        &["there is no rule `season`", "did you mean `condition.season`?"],
        "snow",
    );
    fails("crown", &[], &["did you mean `chest.crown`?"], "snow");
    // A context on stdin is read only once.
    let cli = cairn().stdin(r#"{"level":9,"size":1}"#);
    let text = cli.ok(&["eval", "chest.crown", "--explain", "--rules", &rules, "--context", "-"]);
    assert!(
        text.starts_with("chest.crown cannot drop") && text.contains("evaluated for open"),
        "{text}"
    );
    // Without `--at` the system time is used, and printed only if the result depends on it.
    let explain_now = |name: &str| {
        cairn().run(&["eval", name, "--explain", "--rules", &rules, level[0], level[1]]).stdout
    };
    let text = explain_now("condition.season");
    assert!(
        text.contains("\nevaluated at 20") && text.contains("use --at TIME for another time\n"),
        "{text}"
    );
    assert!(!explain_now("condition.veteran").contains("evaluated at"));
    // Without `--explain` all rules of the trigger are evaluated, so all its fields are required.
    let output = cairn().run(&["eval", "snow", "--rules", &rules, level[0], level[1]]);
    assert!(output.stderr.contains("`warmth` is missing"), "{output}");
}

#[test]
fn failing_test_lists_the_inputs_it_omits() {
    let case = |extra: &str| {
        format!(
            "test \"late\" {{\n  on      = fell\n  trigger = {{ level = 50 }}\n{extra}  fired   = [snow]\n}}\n"
        )
    };
    let run = |tests: &str| {
        let dir = folder(&[("a.rules.hcl", TWO_TRIGGERS), ("a.test.hcl", tests)]);
        cairn().run(&["test", &dir.path().display().to_string()])
    };
    let text = run(&case("")).exits(3).stdout;
    let expected = "the test leaves out now = 1970-01-01T00:00:00.000Z, warmth = 0";
    assert!(text.contains(expected), "{text}");
    let output = run(&case("  now     = \"2026-12-01T00:00:00Z\"\n"));
    let text = output.stdout;
    assert!(text.contains("the test leaves out warmth") && !text.contains("now ="), "{text}");
    run(&case("  now     = \"2026-12-20T00:00:00Z\"\n")).ok();
    // Timers that a test does not name are inactive, regardless of their schedule.
    let rules = TWO_TRIGGERS.replace("condition.season &&", "active(dawn) &&").replace(
        "condition \"season\"",
        "timer \"dawn\" {\n  every    = \"1d\"\n  duration = \"1h\"\n}\ncondition \"season\"",
    );
    let run = |active: &str| {
        let dir = folder(&[("a.rules.hcl", &rules), ("a.test.hcl", &case(active))]);
        let path = dir.path().display().to_string();
        (cairn().run(&["test", &path]).stdout, cairn().run(&["test", &path, "-o", "json"]).stdout)
    };
    let (text, report) = run("");
    let expected = "the test leaves out active(dawn) = false, warmth = 0";
    assert!(text.contains(expected), "{text}");
    let report: serde_json::Value = serde_json::from_str(&report).unwrap();
    let case = &report["cases"][0];
    let omitted = (&case["unsaid"]["active(dawn)"], &case["left_out"]["warmth"]);
    assert_eq!(omitted, (&"false".into(), &"0".into()), "{report}");
    let (text, _) = run("  active  = { dawn = true }\n");
    assert!(text.contains("1 case of fair passed"), "{text}");
}

#[test]
fn shipped_tests_accept_a_moved_event_and_a_removed_item() {
    let home = tempfile::tempdir().unwrap();
    let cli = cairn().dir(home.path());
    cli.ok("init starter");
    copy(EXAMPLE, home.path().join("example"));
    let crown = "  entry \"crown\" {\n    weight = 2\n    when   = trigger.level >= 10\n  }\n";
    for (name, file, old, new) in [
        ("starter", "loot.rules.hcl", crown, ""),
        ("example", "zones/crypt.rules.hcl", "0 20 * * FRI", "0 0 * * THU"),
    ] {
        let path = home.path().join(name).join(file);
        let text = std::fs::read_to_string(&path).unwrap();
        assert!(text.contains(old), "{text}");
        std::fs::write(path, text.replace(old, new)).unwrap();
        cli.ok(&["test", name]);
    }
}
