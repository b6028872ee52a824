//! Tests the conditions and locations of compiler warnings.

#![cfg(feature = "compile")]

use cairn_ruleset::lang::{Checked, Severity, Source, check, check_with_cases, line_col};

const BASE: &str = r#"ruleset "hunt" {
  dialect = 1
  context = "hunt@1"
}
trigger "kill" {
  fields = { level = int(1, 100), elite = bool }
}
rule "base" {
  on = kill
  emit "base" {}
}
"#;

fn run(text: &str) -> Checked {
    let source = |name: &str, text: &str| Source { name: name.to_owned(), text: text.to_owned() };
    check(&[source("a.rules.hcl", BASE), source("b.rules.hcl", text)])
}

/// Formats every diagnostic as `C1101 line:column message`.
fn diagnostics(text: &str) -> Vec<String> {
    let checked = run(text);
    let lines = checked.diagnostics.iter().map(|found| {
        assert!(!found.cause.is_empty() && !found.help.is_empty(), "{found:?}");
        let (line, column) = line_col(text, found.span.start);
        format!("{} {line}:{column} {}", found.code, found.message)
    });
    lines.collect()
}

#[test]
#[rustfmt::skip]
fn warnings_are_reported_at_their_location() {
    for (text, expected) in [
        ("condition \"c\" { when = trigger.elite }\ntimer \"t\" { every = \"1h\" }\nenum \"e\" { values = [\"a\"] }",
         &["C1101 1:11 nothing uses the condition c", "C1101 2:7 nothing uses the timer t",
           "C1101 3:6 nothing uses the enum e"][..]),
        ("param \"p\" {\n  type = bool\n  default = true\n}\nparam \"q\" {\n  type = bool\n  default = true\n  external = true\n}",
         &["C1101 1:7 nothing uses the param p"]),
        ("counter \"n\" {\n  on = kill\n  per = player\n  window = \"1m\"\n}\nloot_table \"t\" {\n  entry \"a\" { weight = 1 }\n}",
         &["C1101 1:9 nothing uses the counter n", "C1101 6:12 nothing uses the loot_table t"]),
        // `external` exempts the parameter, but not other items with the same name.
        ("param \"p\" {\n  type = bool\n  default = true\n  external = true\n}\ncondition \"p\" { when = trigger.elite }",
         &["C1101 6:11 nothing uses the condition p"]),
        // A use in a test does not count.
        ("param \"p\" {\n  type = bool\n  default = true\n}\ntest \"x\" {\n  on = kill\n  params = { p = false }\n}",
         &["C1101 1:7 nothing uses the param p"]),
        ("timer \"t\" { every = \"1h\" }\nrule \"r\" {\n  on = timer.t\n  broadcast \"b\" {}\n}", &[]),
        ("timer \"t\" {\n  every = \"1h\"\n  duration = \"5m\"\n}\ncounter \"n\" {\n  on = kill\n  per = player\n  window = \"1m\"\n}\ncondition \"c\" { when = active(t) }\nrule \"r\" {\n  on = kill\n  when = condition.c && rate(n) > 1\n  emit \"b\" {}\n}", &[]),
        ("enum \"e\" { values = [\"a\", \"b\"] }\ntrigger \"x\" {\n  fields = { e = e }\n}", &[]),
        ("condition \"c\" {\n  when = trigger.elite\n  deprecated = \"go\"\n}", &[]),
        ("param \"p\" {\n  type = bool\n  default = true\n  deprecated = \"use q\"\n}\ncondition \"c\" { when = param.p }\nrule \"r\" {\n  on = kill\n  when = condition.c || param.p\n  emit \"b\" {}\n}",
         &["C1104 6:24 the param p is deprecated: use q", "C1104 9:25 the param p is deprecated: use q"]),
        ("trigger \"t\" {\n  fields = { a = bool }\n  deprecated = \"use kill\"\n}\nrule \"r\" {\n  on = t\n  emit \"b\" {}\n}",
         &["C1104 6:8 the trigger t is deprecated: use kill"]),
        ("loot_table \"t\" {\n  entry \"a\" { weight = 1000001 }\n  entry \"b\" { weight = 1 }\n}\nrule \"r\" {\n  on = kill\n  emit \"b\" { table = t }\n}",
         &["C1102 3:24 b drops in at most one of 1000002 rolls"]),
        ("loot_table \"t\" {\n  entry \"a\" { weight = 999999 }\n  entry \"b\" { weight = 1 }\n}\nrule \"r\" {\n  on = kill\n  emit \"b\" { table = t }\n}", &[]),
        ("loot_table \"t\" {\n  entry \"a\" {\n    weight = 1\n    item = \"x\"\n    when = trigger.level>5\n  }\n  entry \"b\" {\n    weight = 2\n    item = \"x\"\n    when = trigger.level > 5\n  }\n  entry \"x\" { weight = 3 }\n}\nrule \"r\" {\n  on = kill\n  emit \"b\" { table = t }\n}",
         &["C1103 7:9 b gives the same loot as a, under the same condition"]),
        // Payload values whose names resemble loot attributes.
        ("loot_table \"t\" {\n  entry \"a\" { weight = 1 }\n}\nrule \"r\" {\n  on = kill\n  emit \"b\" {\n    table = t\n    court = 2\n    amount = 3\n  }\n}",
         &["C1106 8:5 `court` is sent to the game, not used for a roll"]),
        ("rule \"r\" {\n  on = kill\n  emit \"b\" { when = true }\n  emit \"c\" { rolls = 2 }\n  emit \"d\" { chance = 0.5 }\n}",
         &["C1106 3:14 `when` is sent to the game and does not affect the rule"]),
        ("rule \"r\" {\n  on = kill\n  emit \"b\" { count = 2 }\n}",
         &["C1106 3:14 `count` is sent to the game, not used for a roll"]),
        ("loot_table \"t\" {\n  entry \"a\" { weight = 1 }\n}\nrule \"r\" {\n  on = kill\n  emit \"b\" {\n    table = t\n    count = 2\n    counts = 3\n  }\n}", &[]),
        // `count` is plausible next to a value that names what is counted.
        ("rule \"r\" {\n  on = kill\n  emit \"spawn\" {\n    creature = \"wolf\"\n    count = 2\n  }\n}", &[]),
        ("timer \"t\" {\n  cron = \"0 19 24 12 *\"\n  zone = \"UTC\"\n}\nrule \"r\" {\n  on = timer.t\n  broadcast \"b\" {}\n}", &[]),
        ("timer \"t\" {\n  cron = \"0 19 24 12 *\"\n  zone = \"EST\"\n}\nrule \"r\" {\n  on = timer.t\n  broadcast \"b\" {}\n}",
         &["C1109 3:10 `EST` is 5 hours behind UTC all year"]),
        ("timer \"t\" {\n  cron = \"0 19 24 12 *\"\n  zone = \"CET\"\n}\nrule \"r\" {\n  on = timer.t\n  broadcast \"b\" {}\n}",
         &["C1109 3:10 `CET` is UTC+1 in winter and UTC+2 in summer"]),
    ] {
        assert_eq!(diagnostics(text), expected, "{text}");
        assert!(run(text).program.is_some());
    }
}

/// Declarations, in addition to [`BASE`], for the tested clauses to read.
const INPUTS: &str = r#"trigger "raid" {
  fields = { party = int(1, 4), level = int(40, 50), season = season, one = int(1, 1) }
}
trigger "quest" {
  fields = { level = int(1, 100) }
}
enum "season" { values = ["winter"] }
param "pinned" {
  type    = int(1, 1)
  default = 1
}
param "open" {
  type    = bool
  default = true
}
param "most" {
  type    = int(4, 9)
  default = 5
}
counter "raids" {
  on     = raid
  per    = player
  window = "1h"
}
condition "veteran" { when = trigger.level >= 30 && param.open }
rule "uses" {
  on   = quest
  when = condition.veteran && param.open && rate(raids) > 2
  emit "a" { season = param.pinned + param.most }
}
"#;

#[test]
fn constant_clause_is_reported_if_its_inputs_can_vary() {
    let warnings = |when: &str| -> Vec<String> {
        let text = format!(
            "{INPUTS}rule \"r\" {{\n  on   = raid\n  when = {when}\n  emit \"b\" {{}}\n}}\n"
        );
        diagnostics(&text)
            .into_iter()
            .map(|line| line.split_once(' ').unwrap().1.to_owned())
            .collect()
    };
    let line = INPUTS.lines().count() + 3;
    for (when, column, clause) in [
        ("rate(raids) >= 0 && param.open", 10, "`rate(raids) >= 0` is always true"),
        ("param.open && trigger.party > 0", 24, "`trigger.party > 0` is always true"),
        ("param.open || trigger.party > 4", 24, "`trigger.party > 4` is never true"),
        ("param.open && !(trigger.party > 4)", 24, "`!(trigger.party > 4)` is always true"),
        (
            "param.open && (trigger.party == 9 || param.open)",
            25,
            "`trigger.party == 9` is never true",
        ),
        (
            "param.open && trigger.party <= param.most",
            24,
            "`trigger.party <= param.most` is always true",
        ),
    ] {
        assert_eq!(warnings(when), [format!("{line}:{column} {clause}")], "{when}");
    }
    for when in [
        "rate(raids) >= 1 && trigger.party > 1",
        // These inputs deliberately have a single value.
        "param.pinned == 1 && param.open",
        "trigger.season == \"winter\" && param.open",
        "trigger.one > 0 && param.open",
        "true && param.open",
        // The condition is always true on this trigger, but not on the other.
        "condition.veteran && trigger.party > 1",
    ] {
        assert_eq!(warnings(when), [] as [String; 0], "{when}");
    }
}

#[test]
fn test_errors_do_not_hide_rule_diagnostics() {
    let param = "param \"p\" {\n  type = bool\n  default = true\n}\n";
    let test = "test \"x\" {\n  on = kill\n  params = { q = false }\n}\n";
    let codes = |base: &str| -> Vec<String> {
        let text = format!("{base}{param}{test}");
        let tested = check_with_cases(&[Source { name: "a.rules.hcl".into(), text }]);
        tested.checked.diagnostics.iter().map(|one| one.code.to_string()).collect()
    };
    assert_eq!(codes(BASE), ["C1101", "C1201"]);
    // Errors in the rules are reported too: every fragment exceeds a one-byte budget.
    let over = BASE.replace("hunt@1\"\n", "hunt@1\"\n  budget {\n    fragment_bytes = 1\n  }\n");
    assert_eq!(codes(&over), ["C1001", "C1201"]);
}

/// This holds anywhere in a test file, and in a rule file if the `test` block is properly closed.
#[test]
fn syntax_errors_in_tests_do_not_hide_rule_diagnostics() {
    let over = BASE.replace("hunt@1\"\n", "hunt@1\"\n  budget {\n    fragment_bytes = 1\n  }\n");
    let param = "param \"p\" {\n  type = bool\n  default = true\n}\n";
    let test = "test \"x\" {\n  on = kill\n  params = { q = }\n  fired = [base]\n}\n";
    let empty = "test \"y\" {\n  on = kill\n}\n";
    let codes = |rules: &str, tests: &str| -> Vec<String> {
        let source = |name: &str, text: &str| Source { name: name.into(), text: text.into() };
        let tested = check_with_cases(&[source("a.rules.hcl", rules), source("a.test.hcl", tests)]);
        tested.checked.diagnostics.iter().map(|one| one.code.to_string()).collect()
    };
    let rules = format!("{BASE}{param}");
    assert_eq!(codes(&format!("{rules}{test}"), empty), ["C0201", "C1101", "C1204"]);
    assert_eq!(codes(&rules, &format!("{test}{empty}")), ["C0201", "C1101", "C1204"]);
    assert_eq!(codes(&over, test), ["C0201", "C1001"]);
    assert_eq!(codes(&format!("{over}{test}"), empty), ["C0201", "C1001", "C1204"]);
    // An unparsable test file cannot be hiding a declaration that the rules need.
    let unknown = format!("{rules}condition \"c\" {{ when = param.nope }}\n");
    assert_eq!(codes(&unknown, "<<<<<<< HEAD\n"), ["C0101", "C0405"]);
    // An unclosed test may have swallowed a rule, and a declaration in a test file belongs to the rules.
    let open = "test \"x\" {\n  on = kill\n  fired = [base]\n/* \n";
    assert_eq!(codes(&format!("{param}{open}{BASE}"), ""), ["C0204", "C0107", "C0308"]);
    assert_eq!(codes(&rules, "enum \"e\" { values = [\"a\"] }\n"), ["C1208"]);
    let conflict = "test \"x\" {\n  on = kill\n<<<<<<< HEAD\n  fired = [base]\n}\nrule \"r\" {\n  on = kill\n  when = param.p\n  emit \"e\" {}\n=======\n  not_fired = [base]\n>>>>>>> b\n}\n";
    let uses_rule = "test \"y\" {\n  on = kill\n  fired = [r]\n}\n";
    assert_eq!(codes(&format!("{rules}{conflict}"), uses_rule), ["C0101"]);
    // A misplaced declaration, even a malformed one, suppresses follow-on errors about its name.
    let lost = format!("{rules}condition \"c\" {{ when = param.lost }}\n");
    let param = "param \"lost\" {\n  type = bool\n  default = true\n}\n";
    assert_eq!(codes(&lost, param), ["C1208"]);
    assert_eq!(codes(&lost, &param.replace("true", "true true")), ["C0212"]);
    // A missing `ruleset` block is an error of the rules, whichever file it is reported in.
    let only = "test \"x\" {\n  on = kill\n}\n";
    let source = |name: &str, text: &str| Source { name: name.into(), text: text.into() };
    let tested = check_with_cases(&[source("a.test.hcl", only), source("b.rules.hcl", param)]);
    let found: Vec<String> =
        tested.checked.diagnostics.iter().map(|d| d.code.to_string()).collect();
    assert_eq!(found, ["C0308"]);
}

#[test]
fn errors_suppress_warnings() {
    let text = "condition \"c\" { when = trigger.elite }\ncondition \"d\" { when = trigger.elit }";
    let checked = run(text);
    assert!(checked.diagnostics.iter().all(|found| found.severity == Severity::Error));
    assert_eq!(checked.diagnostics.len(), 1);
}

#[test]
fn deprecation_warning_shows_the_message_and_both_locations() {
    let text = "param \"p\" {\n  type = bool\n  default = true\n  deprecated = \"use q\"\n}\nrule \"r\" {\n  on = kill\n  when = param.p\n  emit \"b\" {}\n}";
    let checked = run(text);
    let [found] = &checked.diagnostics[..] else { panic!("{checked:?}") };
    assert_eq!((found.severity, found.help.as_str()), (Severity::Warning, "use q"));
    assert_eq!(line_col(text, found.labels[0].0.start), (4, 16));
    // The message must be a nonblank string.
    for wrong in ["\" \"", "true"] {
        let text = text.replace("\"use q\"", wrong);
        assert_eq!(run(&text).diagnostics[0].code.to_string(), "C0307", "{text}");
    }
}

#[test]
fn warnings_are_bounded_and_never_become_an_error() {
    // At most 200 warnings are listed, and they never fail the build.
    let name = |index: usize| -> String {
        (0..3).map(|digit| char::from(b'a' + (index / 8_usize.pow(digit) % 8) as u8)).collect()
    };
    for count in [200, 201, 512] {
        let text: String = (0..count)
            .map(|index| format!("timer \"t{}\" {{ every = \"1h\" }}\n", name(index)))
            .collect();
        let checked = run(&text);
        assert_eq!(checked.diagnostics.len(), 200, "{count}");
        assert!(checked.program.is_some());
    }
}
