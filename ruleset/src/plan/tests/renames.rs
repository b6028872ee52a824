//! Tests rename detection.

use super::{BASE, between, lines};

/// Everything that can be renamed, with a rule that uses it.
const ITEMS: &str = r#"
param "gift" {
  type    = int
  default = 3
  range   = [0, 9]
  doc     = "what a claim gives"
}
enum "mood" { values = ["calm", "wild"] }
counter "gifts" {
  on     = claim
  per    = player
  window = "1h"
}
timer "noon" {
  every    = "1d"
  duration = "1h"
  jitter   = "5m"
}
condition "few" { when = rate(gifts) < 3 }
condition "half" { when = bucket(2) == 0 }
loot_table "sack" {
  entry "nut" { weight = 3 }
  entry "fig" { weight = 1 }
  pity "nut" { after = 4 }
  pity "fig" { after = 9 }
}
trigger "greet" { fields = { mood = mood } }
rule "hello" {
  on   = greet
  when = trigger.mood == "wild"
  emit "hello" { n = param.gift }
}
rule "give" {
  on   = claim
  when = condition.few && condition.half && active(noon)
  emit "gift" {
    table = sack
    count = 1
  }
}
"#;

fn renames(from: &str, to: &str, sources: bool) -> Vec<String> {
    let plan = between(from, to, sources);
    lines(&plan).into_iter().filter(|line| line.contains("renamed")).collect()
}

#[test]
fn renames_of_every_kind_are_detected() {
    let from = format!("{BASE}{ITEMS}");
    for (kind, old, new, label) in [
        ("param", "gift", "present", "renamed"),
        ("counter", "gifts", "presents", "renamed"),
        ("timer", "noon", "midday", "renamed, draws anew"),
        ("condition", "few", "seldom", "renamed"),
        ("condition", "half", "side", "renamed, draws anew"),
        ("loot_table", "sack", "bag", "renamed"),
        ("enum", "mood", "temper", "renamed"),
        ("trigger", "greet", "meet", "renamed"),
        ("rule", "hello", "hi", "renamed"),
        ("rule", "give", "hand", "renamed, draws anew"),
    ] {
        let uses = [
            (format!("{kind} \"{old}\""), format!("{kind} \"{new}\"")),
            (format!("param.{old}"), format!("param.{new}")),
            (format!("condition.{old}"), format!("condition.{new}")),
            (format!("rate({old})"), format!("rate({new})")),
            (format!("active({old})"), format!("active({new})")),
            (format!("table = {old}\n"), format!("table = {new}\n")),
            (format!("on   = {old}\n"), format!("on   = {new}\n")),
            (format!("= {old} }}"), format!("= {new} }}")),
        ];
        let to = uses.iter().fold(ITEMS.to_owned(), |text, (a, b)| text.replace(a, b));
        let to = format!("{BASE}{to}");
        let expected = [old, new].map(|name| format!("{kind} {name} | {label} | {old} → {new}"));
        let mut found = renames(&from, &to, true);
        found.sort();
        let mut expected = expected.to_vec();
        expected.sort();
        assert_eq!(found, expected, "{kind} {old}");
    }
}

#[test]
fn uncertain_renames_are_not_reported() {
    let rule = |name: &str, level: u8| {
        format!(
            "rule \"{name}\" {{\n  on = claim\n  when = trigger.level > {level}\n  emit \"more\" {{ n = trigger.level }}\n}}\n"
        )
    };
    let with = |rules: &[String]| format!("{BASE}\n{}", rules.concat());
    let more = with(&[rule("more", 5)]);
    assert_eq!(renames(&more, &with(&[rule("extra", 5)]), true).len(), 2);
    // A rule with a different condition is not a rename, and two identical candidates are ambiguous.
    for to in [with(&[rule("extra", 6)]), with(&[rule("extra", 5), rule("other", 5)]), with(&[])] {
        assert_eq!(renames(&more, &to, true), [""; 0]);
    }
    // A bundle has no condition text to match.
    assert_eq!(renames(&more, &with(&[rule("extra", 5)]), false), [""; 0]);
    assert_eq!(renames(&more, &with(&[rule("extra", 90)]), false), [""; 0]);
    // The order of pities is their precedence.
    let (from, to) = (format!("{BASE}{ITEMS}"), ITEMS.replace("\"sack\"", "\"bag\""));
    let (nut, fig) = ("  pity \"nut\" { after = 4 }\n", "  pity \"fig\" { after = 9 }\n");
    let to = to.replace("table = sack", "table = bag");
    let swapped = to.replace(&format!("{nut}{fig}"), &format!("{fig}{nut}"));
    assert_ne!(swapped, to);
    assert_eq!(renames(&from, &format!("{BASE}{to}"), true).len(), 2);
    assert_eq!(renames(&from, &format!("{BASE}{swapped}"), true), [""; 0]);
}
