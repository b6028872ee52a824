//! Tests the amounts that a review shows.

use proptest::prelude::*;

use super::*;
use crate::context;
use crate::layout::OutShape;
use crate::plan::review::{EnteredTimes, Review};
use crate::plan::symbolic::{Expressions, Source as Read};

/// Returns each rule's amounts after an edit of [`BASE`] with one more rule. `«a¦b»` is that edit.
fn amounts(rule: &str, has_sources: bool) -> Vec<String> {
    let [old, new] = [0, 1].map(|side| {
        let parts =
            rule.split(['«', '»']).enumerate().map(|(at, part)| match part.split_once('¦') {
                Some(both) if at % 2 == 1 => <[&str; 2]>::from(both)[side],
                _ => part,
            });
        format!("{BASE}{}\n", String::from_iter(parts).replace(';', "\n"))
    });
    let (mut before, mut after) =
        (FakeMachine(contents(&old, true)), FakeMachine(contents(&new, true)));
    let (old, new, times) =
        (contents(&old, has_sources), contents(&new, has_sources), EnteredTimes::new());
    let comparison = Comparison::quick((&old, &mut before), (&new, &mut after), AT).unwrap();
    let review = Review::new(&comparison, [&mut before, &mut after], [&times; 2]);
    let lines =
        review.edited.iter().chain(&review.affected).flat_map(|one| &one.amounts).map(|line| {
            let Detail { what, old, new } = &line.detail;
            format!("{what} {}", Vec::from_iter(old.iter().chain(new).cloned()).join(" → "))
        });
    lines.collect()
}

#[test]
fn amounts_are_found_for_rare_rules_timers_and_zones() {
    let rare = "on = boss_kill;when = trigger.level == 77 && trigger.gold == 123.5 && trigger.zone != \"crypt\" && chance(0.000001)";
    let param = |more| format!("param \"n\" {{;type = int(0, 99);{more};}};");
    let wave = "rule \"a\" {;on = claim;when = trigger.level == 4;emit \"x\" { n = trigger.level * param.n * (active(night_hunt) ? 2 : 1) };}";
    let rush = "during night_hunt, next at 2026-12-04 20:00 CET";
    for (rule, expected) in [
        (format!("rule \"a\" {{;{rare};emit \"x\" {{ n = trigger.level * «2¦20» }};}}"), vec!["a.n 154 → 1540".to_owned()]),
        (format!("«¦rule \"a\" {{;{rare};emit \"x\" {{ n = trigger.gold * 2 }};}}»"), vec!["a.n 247".to_owned()]),
        (param("default = «3¦13»") + wave, vec![format!("a.n 24 → 104 {rush}"), "a.n 12 → 52".to_owned()]),
        (
            param("default = 3;override {;zone = \"eu\";value = «1¦2»;}") + wave,
            vec![format!("a.n 8 → 16 in zone eu {rush}")],
        ),
        // Only its condition changes, and the versions never fire together.
        ("rule \"a\" {;on = claim;when = trigger.level == «4¦5»;emit \"x\" { n = trigger.level * 2 };}".to_owned(), vec!["a.n 10".to_owned()]),
        (
            "rule \"a\" {;on = claim;when = trigger.level >= «99¦100»;emit \"x\" { n = 5 };emit \"y\" { n = true };}".to_owned(),
            vec!["a.x.n 5, as before".to_owned(), "a.y.n true, as before".to_owned()],
        ),
    ] {
        for has_sources in [false, true] {
            assert_eq!(amounts(&rule, has_sources), expected, "{rule}");
        }
    }
}

#[test]
fn a_rule_that_no_input_fires_shows_its_formula_or_says_that_it_cannot() {
    let rule = |value| {
        format!(
            "rule \"a\" {{;on = claim;when = trigger.level * trigger.level == «2¦3»;emit \"x\" {{ n = {value} }};}}"
        )
    };
    assert_eq!(amounts(&rule("(trigger.level + 1) * 9"), false), ["a.n (trigger.level + 1) * 9"]);
    assert_eq!(amounts(&rule("trigger.level / 9"), true), ["a.n trigger.level / 9"]);
    assert!(amounts(&rule("trigger.level / 9"), false)[0].starts_with("a.n unknown: no input"));
}

#[test]
fn a_typo_in_a_rare_branch_is_found() {
    let lookup = |row: i64| {
        format!(
            "trigger.level * 2 < {} ? {} : ",
            2 * row + 1,
            if row == 37 { "«370¦3700»".to_owned() } else { (row * 10).to_string() }
        )
    };
    for (value, expected) in [
        (
            "trigger.took == \"777s\" && trigger.level == 7 ? «300¦30000» : 10".to_owned(),
            "(10 to 30000)",
        ),
        ("chance(0.000001) ? «300¦30000» : 10".to_owned(), "(10 to 30000)"),
        ("«¦chance(0.000001) ? 30000 : »10".to_owned(), "(10 to 30000)"),
        ("chance(«0.000002¦0.000001») ? «300¦30000» : 10".to_owned(), "(10 to 30000)"),
        ("«¦chance(0.000001) ? 30000 : »chance(0.00001) ? 300 : 10".to_owned(), "(10 to 30000)"),
        (String::from_iter((25..45).map(lookup)) + "250", "(250 to 3700)"),
    ] {
        let rule = format!("rule \"a\" {{;on = boss_kill;emit \"x\" {{ n = {value} }};}}");
        assert!(amounts(&rule, false)[0].ends_with(expected), "{:?}", amounts(&rule, false));
    }
    let same = "rule \"a\" {;on = claim;when = trigger.level == 4;emit \"x\" { n = trigger.level * «trigger.level¦4» };}";
    assert_eq!(amounts(same, true), ["a.n 16; no input was found on which it differs"]);
}

#[test]
fn other_odds_of_a_rare_branch_change_no_amount() {
    for value in [
        "chance(«0.000002¦0.000001») ? trigger.level * 1000 : 10",
        "«chance(0.000001) ? trigger.level * 1000 : 10¦chance(0.999999) ? 10 : trigger.level * 1000»",
    ] {
        let rule = format!("rule \"a\" {{;on = boss_kill;emit \"x\" {{ n = {value} }};}}");
        let lines = amounts(&rule, false);
        assert!(lines[0].ends_with("no input was found on which it differs"), "{lines:?}");
    }
}

const FORMULAS: &str = r#"
rule "all" {
  on = boss_kill
  emit "x" {
    a = (trigger.level - 50) / trigger.party + (trigger.level - 50) % 7
    b = trigger.gold * param.drop_bonus / 3.5 - 100.25
    c = min(max(trigger.level, 20), 60) + pick(1000) + bucket(77)
    d = active(night_hunt) && !(rate(claims) > 2) || chance(0.5) ? trigger.took : "5s"
    e = since(trigger.born) > "1d" ? "old" : "young"
  }
}
"#;

proptest! {
    #![proptest_config(ProptestConfig::with_cases(4))]

    #[test]
    fn a_formula_has_the_values_of_its_fragment(
        inputs in prop::collection::vec(([1..101_i64, 0..3, 1..6, 0..7_200_000, 0..1_000_000_000, AT - 200_000_000..AT, 0..5, 0..2], any::<[u64; 2]>()), 100),
    ) {
        let version = contents(&format!("{BASE}{FORMULAS}"), true);
        let at = version.rules()["all"];
        let mut formula = Expressions::new(&version, &version).formula(1, at).unwrap();
        let meta = &version.fragments[at.0].meta;
        for (slots, [seed, player]) in inputs {
            let mut bytes = Vec::new();
            context::write(&mut bytes, 0, AT, seed, player, &slots);
            let output = Interpreted(&version).run(at.0, &bytes).unwrap();
            let places = compiled::value_slots(meta, &OutShape::of(meta), at.1).into_iter();
            let values = formula.run(&|source| match source {
                Read::Slot(slot) => slots[slot],
                Read::Timer(timer) => slots[meta.timer_slot(timer)],
                Read::Param(slot) => version.params.values[usize::from(slot)],
                Read::Now => AT,
                Read::Seed => seed as i64,
                Read::Player => player as i64,
            }, &[]);
            prop_assert_eq!(values, Vec::from_iter(places.map(|(_, slot, _)| output[slot])));
        }
    }
}
