//! Tests every compatibility rule in both directions.

use super::{RULES, compare, compare_all};
use crate::contents::Contents;
use crate::plan;

fn contents(text: &str) -> Contents {
    plan::tests::contents(text, false)
}

const HEAD: &str = r#"
ruleset "hunt" {
  dialect = 1
  context = "hunt@1"
}
enum "zone" { values = ["meadow", "crypt"] }
enum "mood" { values = ["glad", "sad"] }
trigger "kill" { fields = { level = int(1, 100), zone = zone } }
trigger "claim" { fields = { level = int(1, 100) } }
param "bonus" {
  type    = decimal
  default = 1.25
  range   = [0.0, 5.0]
  unit    = "times"
}
param "cap" {
  type    = int
  default = 5
  range   = [0, 10]
}
counter "kills" {
  on     = kill
  per    = player
  window = "1m"
}
counter "claims" {
  on     = claim
  per    = player
  window = "1m"
}
timer "night" { every = "1h" }
timer "day" { every = "2h" }
loot_table "rare" {
  id = "game:rare"
  entry "gold"  { weight = 1 }
  entry "crown" { weight = 1 }
  pity "crown" { after = 9 }
}
rule "drop" {
  on = kill
  emit "drop" {
    table = rare
    bonus = 1.5
    where = trigger.zone
  }
}
rule "drop_too" {
  on = claim
  emit "drop" {
    table = rare
    bonus = 2.5
  }
  broadcast "spawn" { hp = 5 }
}
"#;

#[test]
fn each_change_yields_exactly_the_expected_findings() {
    // (original text, replacement, findings for the change, findings for its reversal)
    let cases: &[(&str, &str, &[&str], &[&str])] = &[
        // An override stays within the parameter's range, so it breaks no reader.
        (
            "  range   = [0, 10]\n",
            "  range   = [0, 10]\n  override {\n    zone  = \"eu\"\n    value = 10\n  }\n",
            &[],
            &[],
        ),
        ("ruleset \"hunt\"", "ruleset \"chase\"", &["ruleset-renamed"], &["ruleset-renamed"]),
        ("enum \"mood\" { values = [\"glad\", \"sad\"] }\n", "", &["enum-removed"], &[]),
        ("\"glad\", \"sad\"", "\"glad\"", &["enum-value-removed"], &[]),
        (
            "\"glad\", \"sad\"",
            "\"sad\", \"glad\"",
            &["enum-value-moved", "enum-value-moved"],
            &["enum-value-moved", "enum-value-moved"],
        ),
        ("\"glad\", \"sad\"", "\"glad\", \"sad\", \"mad\"", &[], &["enum-value-removed"]),
        (
            "level = int(1, 100), zone = zone",
            "level = int(1, 100), zone = zone, party = int(1, 5)",
            &["field-added"],
            &["field-removed"],
        ),
        (
            "level = int(1, 100), zone = zone",
            "zone = zone, level = int(1, 100)",
            &["field-moved", "field-moved"],
            &["field-moved", "field-moved"],
        ),
        ("int(1, 100), zone", "int(1, 90), zone", &["field-range-narrowed"], &[]),
        (
            "int(1, 100), zone",
            "int(2, 101), zone",
            &["field-range-narrowed"],
            &["field-range-narrowed"],
        ),
        (
            "int(1, 100), zone",
            "decimal(1.0, 100.0), zone",
            &["field-type-changed"],
            &["field-type-changed"],
        ),
        (
            "zone = zone",
            "zone = mood",
            &["field-type-changed", "payload-type-changed"],
            &["field-type-changed", "payload-type-changed"],
        ),
        (
            "trigger \"kill\"",
            "trigger \"nothing\" { fields = {} }\ntrigger \"kill\"",
            &["trigger-moved", "trigger-moved"],
            &["trigger-moved", "trigger-moved", "trigger-removed"],
        ),
        (
            "type    = decimal\n  default = 1.25\n  range   = [0.0, 5.0]",
            "type    = int\n  default = 1\n  range   = [0, 5]",
            &["param-type-changed"],
            &["param-type-changed"],
        ),
        ("[0, 10]", "[0, 9]", &["param-range-narrowed"], &[]),
        (
            "unit    = \"times\"",
            "unit    = \"per cent\"",
            &["param-unit-changed"],
            &["param-unit-changed"],
        ),
        ("param \"cap\"", "param \"lid\"", &["param-removed"], &["param-removed"]),
        ("default = 5", "default = 6", &[], &[]),
        (
            "on     = claim",
            "on     = kill",
            &["counter-trigger-changed"],
            &["counter-trigger-changed"],
        ),
        ("counter \"kills\"", "counter \"hits\"", &["counter-removed"], &["counter-removed"]),
        (
            "counter \"kills\"",
            "counter \"first\" {\n  on = kill\n  per = player\n  window = \"1m\"\n}\ncounter \"kills\"",
            &["counter-moved", "counter-moved"],
            &["counter-moved", "counter-moved", "counter-removed"],
        ),
        (
            "on     = claim\n  per    = player\n  window = \"1m\"",
            "on     = claim\n  per    = player\n  window = \"2m\"",
            &["counter-window-changed"],
            &["counter-window-changed"],
        ),
        ("hunt@1", "hunt@2", &[], &["context-lowered"]),
        ("hunt@1", "raid@1", &["context-renamed"], &["context-renamed"]),
        // Two triggers and a direct roll need the pity.
        ("  pity \"crown\" { after = 9 }\n", "", &["pity-removed"], &["input-needed"; 3]),
        ("rule \"drop\" {", "rule \"drop\" {\n  when = bucket(9) < 2", &["input-needed"], &[]),
        ("rule \"drop\" {", "rule \"drop\" {\n  when = rate(kills) < 2", &["input-needed"], &[]),
        ("rule \"drop\" {", "rule \"drop\" {\n  when = chance(0.5)", &[], &[]),
        ("after = 9", "after = 4", &[], &[]),
        ("  id = \"game:rare\"\n", "", &["table-id-removed"], &[]),
        ("timer \"day\" { every = \"2h\" }\n", "", &["timer-removed"], &[]),
        (
            "timer \"night\"",
            "timer \"dawn\" { every = \"3h\" }\ntimer \"night\"",
            &["timer-moved", "timer-moved"],
            &["timer-moved", "timer-moved", "timer-removed"],
        ),
        (
            "broadcast \"spawn\"",
            "broadcast \"spawned\"",
            &["outcome-removed"],
            &["outcome-removed"],
        ),
        ("hp = 5 ", "hp = 5.5 ", &["payload-type-changed"], &["payload-type-changed"]),
        ("hp = 5 ", "hp = 6 ", &[], &[]),
        ("hp = 5 ", "\n    hp = 5\n    at = trigger.level\n  ", &[], &["payload-field-removed"]),
        ("    where = trigger.zone\n", "", &["payload-field-removed"], &[]),
        ("    bonus = 2.5\n", "", &["payload-field-optional"], &[]),
        (
            "    table = rare\n    bonus = 2.5",
            "    bonus = 2.5",
            &["loot-removed"],
            &["input-needed"],
        ),
        ("every = \"2h\"", "every = \"3h\"", &[], &[]),
        // A renamed item, a renamed entry, and added or removed items.
        (
            "entry \"gold\"  { weight = 1 }",
            "entry \"coin\" { weight = 1 }",
            &["item-renamed"],
            &["item-renamed"],
        ),
        (
            "entry \"gold\"  { weight = 1 }",
            "entry \"coin\" {\n    weight = 1\n    item   = \"gold\"\n  }",
            &[],
            &[],
        ),
        ("entry \"gold\"  { weight = 1 }", "entry \"coin\" { weight = 2 }", &[], &[]),
        (
            "entry \"gold\"  { weight = 1 }",
            "entry \"coin\" { weight = 1 }\n  entry \"gem\" { weight = 1 }",
            &[],
            &[],
        ),
    ];
    let mut seen: Vec<&str> = Vec::new();
    for (from, to, forward, reverse) in cases {
        assert_eq!(HEAD.matches(from).count(), 1, "{from}");
        let (old, new) = (contents(HEAD), contents(&HEAD.replace(from, to)));
        for (a, b, expected) in [(&old, &new, forward), (&new, &old, reverse)] {
            let findings = compare(a, b);
            let mut rules: Vec<&str> = findings.iter().map(|finding| finding.rule).collect();
            rules.sort_unstable();
            assert_eq!(&rules, expected, "{from:?} → {to:?}: {findings:#?}");
            for finding in &findings {
                assert!(!finding.why.is_empty() && !finding.instead.is_empty());
                seen.push(finding.rule);
            }
        }
    }
    // Remove a trigger and every reference to it.
    let without = HEAD
        .replace("trigger \"claim\" { fields = { level = int(1, 100) } }\n", "")
        .replace("on     = claim", "on     = kill")
        .replace("on = claim", "on = kill");
    seen.extend(compare(&contents(HEAD), &contents(&without)).iter().map(|f| f.rule));
    let mut newer = contents(HEAD);
    newer.schema.dialect += 1;
    seen.extend(compare(&contents(HEAD), &newer).iter().map(|finding| finding.rule));
    assert_eq!(compare(&newer, &contents(HEAD)), []);
    for (rule, _) in RULES {
        assert!(seen.contains(&rule), "no case for {rule}");
    }
    assert!(RULES.is_sorted());
    for rule in seen {
        assert!(RULES.iter().any(|(known, _)| *known == rule), "{rule} is not listed");
    }
}

/// Users follow the advice in `instead`, so it must itself be compatible.
#[test]
fn adding_a_field_breaks_despite_a_version_bump_but_appending_a_trigger_does_not() {
    let field = ("zone = zone } }", "zone = zone, party = int(1, 5) } }");
    let raised = HEAD.replace("hunt@1", "hunt@2");
    let found = compare(&contents(HEAD), &contents(&raised.replace(field.0, field.1)));
    let [found] = &found[..] else { panic!("{found:#?}") };
    assert_eq!(found.rule, "field-added");
    assert!(found.why.contains("whatever the version of the context"), "{found:#?}");
    assert!(found.instead.contains("declare another trigger after the old ones"), "{found:#?}");
    let appended = format!(
        "{raised}trigger \"kill_by\" {{ fields = {{ level = int(1, 100), zone = zone, party = int(1, 5) }} }}\n\
         rule \"by\" {{\n  on = kill_by\n  emit \"by\" {{}}\n}}\n"
    );
    assert_eq!(compare(&contents(HEAD), &contents(&appended)), []);
    // Appending a field also breaks games, so the advice must not suggest it.
    let moved = HEAD
        .replace("{ level = int(1, 100), zone = zone }", "{ zone = zone, level = int(1, 100) }");
    for found in compare(&contents(HEAD), &contents(&moved)) {
        assert!(!found.instead.contains("at the end"), "{found:#?}");
    }
}

#[test]
fn nothing_breaks_between_equal_versions() {
    assert_eq!(compare(&contents(HEAD), &contents(HEAD)), []);
}

#[test]
fn a_finding_names_the_games_that_would_misread_a_value() {
    let source = format!(
        "{HEAD}param \"temper\" {{\n  type = mood\n  default = \"sad\"\n}}\n\
         rule \"dusk\" {{\n  on = timer.night\n  broadcast \"dusk\" {{ feel = param.temper }}\n}}\n"
    );
    let cases: &[(&str, &str, &[&str], bool)] = &[
        ("hp = 5 ", "hp = 5.5 ", &["claim"], false),
        ("hp = 5 ", "health = 5 ", &["claim"], false),
        ("    bonus = 2.5\n", "", &["claim", "kill"], false),
        ("\"meadow\", ", "\"meadow\", \"moor\", ", &["kill"], false),
        ("\"glad\", ", "\"glad\", \"mad\", ", &["timer.night"], true),
        ("type    = int", "type    = decimal", &[], true),
        ("broadcast \"spawn\"", "broadcast \"spawned\"", &[], false),
        ("param \"cap\"", "param \"lid\"", &[], false),
    ];
    let old = contents(&source);
    for (from, to, triggers, reinterprets) in cases {
        let found = compare_all(&old, &contents(&source.replace(from, to))).unwrap();
        let [found] = &found[..] else { panic!("{to}: {found:#?}") };
        assert_eq!(found.outcome_triggers(&old), *triggers, "{to}");
        assert_eq!(found.reinterprets_param(&old), *reinterprets, "{to}");
    }
}
