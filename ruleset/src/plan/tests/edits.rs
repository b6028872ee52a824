//! Checks plans of compiled versions against their behavior on every input, for random edits of rules and loot
//! conditions.

use std::collections::{BTreeMap, BTreeSet};

use proptest::prelude::*;

use super::*;
use crate::ir::On;
use crate::layout::OutShape;

/// Each `<a¦b>` is a choice, and `;` a line break. The first three only add declarations, which moves slots.
const SOURCES: &str = r#"
ruleset "t" {;dialect = 1;context = "t@1";}
<¦timer "a" {;every = "1h";duration = "1m";}>
<¦param "a" {;type = int(0, 9);default = 1;}>
<¦loot_table "a" {;entry "x" { weight = 1 };};rule "a" {;on = other;emit "x" { tag = "first" };}>
trigger "other" { fields = {} }
enum "mode" { values = <["easy", "hard"]¦["hard", "easy"]> }
trigger "kill" { fields = { level = int(1, 6), mode = mode } }
trigger "open" { fields = { level = int(1, 6), mode = mode } }
timer "day" {;every = "1d";duration = "1h";}
timer "night" {;every = "2d";duration = "1h";}
param "low" {;type = int(1, 6);default = 2;}
param "high" {;type = int(1, 6);default = 5;}
loot_table "inner" {
  entry "gem" { weight = 1 }
  <entry "crown" {;weight = 1;when = WHEN;};entry "orb" {;weight = 1;when = trigger.level == 1;}¦entry "orb" {;weight = 1;when = trigger.level == 2;};entry "crown" {;weight = 1;when = trigger.level == 1;}>
}
loot_table "chest" {;entry "coin" { weight = 1 };entry "more" {;weight = 1;table = inner;when = <WHEN>;};}
loot_table "barrel" {;id = "b";on = <open¦kill>;entry "dirt" { weight = 1 };entry "wings" {;weight = 1;when = <WHEN>;};}
rule "drop" {;on = kill;when = <WHEN>;emit "drop" {;table = <chest¦inner>;count = <1¦param.low>;};}
rule "shout" {
  on = kill
  when = <WHEN>
  emit "say" {;tag = active(day) ? <"calm"¦"loud"> : "calm";mode = trigger.mode;coins = <trigger.level¦param.high¦5>;}
}
"#;
const CONDITIONS: &str = r#"trigger.level == 6¦trigger.level == 3¦3 == trigger.level¦trigger.level == param.low¦trigger.level == param.high¦active(day)¦active(night)¦trigger.mode == "easy"¦trigger.mode == "hard""#;
/// More than [`SOURCES`] has.
const CHOICES_COUNT: usize = 18;

fn text(choices: &[u8]) -> String {
    let template = SOURCES.replace("<WHEN>", &format!("<{CONDITIONS}>"));
    let template = template.replace("WHEN", "trigger.level == 2").replace(';', "\n");
    let parts = template.split(['<', '>']).enumerate().map(|(index, part)| {
        let options: Vec<&str> = part.split('¦').collect();
        options[usize::from(choices[index / 2]) % options.len()]
    });
    parts.collect()
}

/// Returns each rule's and entry's results on all inputs, by its name and trigger.
fn behavior(version: &Contents) -> BTreeMap<(String, String), Vec<String>> {
    let (mut all, mut machine) = (BTreeMap::<_, Vec<String>>::new(), Reference::new(version));
    let fragments = version.fragments.iter().enumerate();
    for (fragment, code) in fragments.filter(|(_, code)| code.meta.fields == 2) {
        let (meta, shape) = (&code.meta, OutShape::of(&code.meta));
        let On::Trigger(trigger) = meta.on else { unreachable!() };
        for input in 0..6 * 8 {
            let mode = ["easy", "hard"][input & 1];
            let mode = version.schema.enums[0].values.iter().position(|one| one == mode).unwrap();
            let mut slots = vec![input as i64 / 8 + 1, mode as i64];
            slots.extend(version.timers.iter().map(|timer| match timer.name.as_str() {
                "day" => input as i64 >> 1 & 1,
                _ => input as i64 >> 2 & 1,
            }));
            let mut context = Vec::new();
            crate::context::write(&mut context, trigger.into(), AT, 1, 1, &slots);
            let out = machine.run(fragment, &context).unwrap();
            let mut note = |name, result| {
                all.entry((name, version.on_name(meta.on))).or_default().push(result);
            };
            for (at, rule) in meta.rules.iter().enumerate() {
                let mut values = compiled::outputs(version, meta, &shape, at, &out);
                values.retain(|_, _| compiled::has_fired(&out, at));
                note(rule.name.clone(), format!("{values:?}"));
            }
            for (mask, table) in meta.masks.iter().enumerate() {
                let table = &version.tables[usize::from(*table)];
                for (at, entry) in table.entries.iter().enumerate() {
                    let holds = out[shape.mask_slot(mask)] >> at & 1;
                    note(format!("{}.{}", table.name, entry.name), holds.to_string());
                }
            }
        }
    }
    all
}

/// Returns the names in a quick comparison, including the rules that a fragment lists.
fn listed(old: &str, new: &str) -> BTreeSet<String> {
    let (before, after) = (contents(old, false), contents(new, false));
    let (mut a, mut b) = (FakeMachine(contents(old, true)), FakeMachine(contents(new, true)));
    let comparison = Comparison::quick((&before, &mut a), (&after, &mut b), AT).unwrap();
    // An added timer moves its successors. That breaks code generated before 0.9, so they are listed too.
    let changes = comparison.plan().changes.iter().filter(|change| {
        change.breaks.is_empty() || !change.details.is_empty() || change.decision.is_some()
    });
    let names = changes.flat_map(|change| match change.kind {
        Kind::Fragment => {
            change.details.iter().map(|one| one.what.split(' ').nth(4).unwrap()).collect()
        }
        _ => vec![change.name.as_str()],
    });
    names.map(str::to_owned).collect()
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(96))]

    #[test]
    fn every_edit_that_changes_behavior_is_listed(
        choices in prop::collection::vec(any::<u8>(), CHOICES_COUNT),
        edits in prop::collection::vec((0..CHOICES_COUNT, any::<u8>()), 1..6),
    ) {
        let mut edited = choices.clone();
        edits.into_iter().for_each(|(index, choice)| edited[index] = choice);
        let (old, new) = (text(&choices), text(&edited));
        let (before, after) = (behavior(&contents(&old, true)), behavior(&contents(&new, true)));
        let listed = listed(&old, &new);
        for (key, results) in &before {
            let owner = match after.get(key) {
                Some(later) if later == results => continue,
                // A condition that a trigger no longer evaluates: the game's own roll, or that of `drop`.
                None if key.0.starts_with("barrel.") => "barrel",
                None => "drop",
                Some(_) => &key.0,
            };
            prop_assert!(listed.contains(owner), "{key:?} is not in {listed:?}");
        }
    }

    #[test]
    fn an_added_declaration_lists_nothing_else(
        mut choices in prop::collection::vec(any::<u8>(), CHOICES_COUNT),
        added in 0..3_usize,
    ) {
        let [old, new] = [0, 1].map(|choice| {
            choices[added] = choice;
            text(&choices)
        });
        prop_assert_eq!(listed(&old, &new), BTreeSet::from(["a".to_owned()]));
    }
}

#[test]
fn one_changed_rule_of_many_is_listed_alone() {
    let rule = |number| {
        format!(
            "rule \"r{number}\" {{\non = boss_kill\nwhen = trigger.took > \"{number}s\"\nemit \"x\" {{ table = crypt_rare }}\n}}\n"
        )
    };
    let old = BASE.to_owned() + &String::from_iter((1..150).map(rule));
    let new = old.replace("\"140s\"", "\"14s\"").replace(">= 40", ">= 4");
    assert_eq!(Vec::from_iter(listed(&old, &new)), ["crypt_rare.crown", "r140"]);
    assert_eq!(between(&old, &new, false).differing(), 2);
}

#[test]
fn a_timer_says_first_what_applies_at_once() {
    let first = |old: &str, new: &str| between(old, new, false).changes[0].details[0].what.clone();
    let long = edited("\"2h\"\n}\ncondition", "\"4d\"\n}\ncondition");
    let until = "until Tue 2026-12-01 20:00 +01:00";
    assert_eq!(first(BASE, &long), format!("active now, {until}; it was not active"));
    assert_eq!(first(&long, BASE), format!("ends at once; it was active {until}"));
    assert_eq!(first(BASE, &edited("\"2h\"\n}\ncondition", "\"3d\"\n}\ncondition")), "duration");
    let hourly = format!(
        "{BASE}timer \"z\" {{\ncron = \"0 * * * TUE\"\nzone = \"UTC\"\nduration = \"1h\"\n}}\n"
    );
    assert_eq!(first(BASE, &hourly), "active now, until Wed 2026-12-02 00:00 +00:00");
}
