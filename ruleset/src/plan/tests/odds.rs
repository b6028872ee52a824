//! Odds per item: of tables, and of the rules that roll them.

use super::*;

const CHEST: &str = r#"
ruleset "tiny" {
  dialect = 1
  context = "tiny@1"
}
trigger "open" { fields = { level = int(1, 100) } }
timer "feast" {
  cron     = "0 20 * * FRI"
  zone     = "Europe/Paris"
  duration = "2h"
}
loot_table "chest" {
  entry "coin" { weight = 990 }
  entry "crown" { weight = 10 }
  # more
}
rule "loot" {
  on   = open
  when = trigger.level >= 10
  emit "drop" {
    table = chest
    count = 1
  }
}
"#;

/// Returns the odds per table and per trigger.
fn odds(old: &str, new: &str) -> [Odds; 2] {
    let (before, after) = (contents(old, false), contents(new, false));
    let (mut a, mut b) = (FakeMachine(contents(old, true)), FakeMachine(contents(new, true)));
    let quick = Comparison::quick((&before, &mut a), (&after, &mut b), AT).unwrap();
    let old = Version { contents: &before, machine: &mut a };
    let new = Version { contents: &after, machine: &mut b };
    [Odds::of_tables(&before, &after, quick.plan()), Odds::of_rules(old, new, AT)]
}

/// Checks the changes by more than 3x in the odds of the crown.
#[track_caller]
fn check(old: &str, new: &str, expected: &[&str]) {
    let changes = odds(old, new).into_iter().flat_map(|odds| odds.changes);
    let lines = changes.filter(|change| change.item == "crown" && change.factor_min() > 3.0).map(
        |change| {
            let factor = change.factor();
            let (on, when) =
                (change.on.unwrap_or(change.table), change.when.unwrap_or("now".to_owned()));
            format!("{on} {factor:.0}x {when}")
        },
    );
    assert_eq!(lines.collect::<Vec<_>>(), expected);
}

fn event(when: &str) -> String {
    let entry = format!("entry \"event\" {{\nitem = \"crown\"\nweight = 600\nwhen = {when}\n}}");
    CHEST.replace("# more", &entry)
}

#[test]
fn future_dates_and_timers_are_compared() {
    let friday = "trigger open 38x from 2026-12-04T18:00:00.000Z";
    let dated = event(r#"since("2026-12-04T18:00:00Z") > "0s""#);
    check(CHEST, &dated, &["chest 38x now", friday]);
    let feast = "trigger open 38x while timer feast is active";
    check(CHEST, &event("active(feast)"), &["chest 38x now", feast]);
    let past = event(r#"between(since("2025-11-30T18:00:00Z"), "4d", "5d")"#);
    check(&past, &past.replace("2025", "2026"), &[friday]);
}

#[test]
fn roll_counts_and_added_rules_change_the_odds() {
    check(CHEST, &CHEST.replace("count = 1", "count = 10"), &["trigger open 10x now"]);
    let rule = "rule \"more\" {\non = open\nwhen = trigger.level >= 10\n\
                emit \"drop\" {\ntable = chest\ncount = 4\n}\n}\n";
    check(CHEST, &format!("{CHEST}{rule}"), &["trigger open 5x now"]);
}

#[test]
fn a_rare_rule_is_compared_per_firing_and_its_frequency_is_not_examined() {
    let rare = CHEST.replace("trigger.level >= 10", "chance(0.0001)");
    check(&rare, &rare.replace("count = 1", "count = 10"), &["rule loot 10x now"]);
    let [_, rules] = odds(&rare, &rare.replace("0.0001", "0.001"));
    assert_eq!(rules.not_examined, ["trigger open: how often its rare rules fire (loot)"]);
}

#[test]
fn a_renamed_table_is_compared_with_its_predecessor() {
    let renamed = CHEST.replace("chest", "coffer");
    check(CHEST, &renamed, &[]);
    check(CHEST, &renamed.replace("990", "90"), &["coffer 10x now", "trigger open 10x now"]);
}

#[test]
fn harmless_edits_stay_below_the_limit() {
    let split = "weight = 1 }\nentry \"other\" {\nitem = \"crown\"\nweight = 9\n}";
    check(CHEST, &CHEST.replace("weight = 10 }", split), &[]);
    check(CHEST, &CHEST.replace(">= 10", ">= 20"), &[]);
    let random = CHEST.replace("trigger.level >= 10", "chance(0.003)");
    check(&random, &random.replace("\"loot\"", "\"prize\""), &[]);
    let pity = CHEST.replace("# more", "pity \"crown\" { after = 10 }");
    check(&pity, &pity.replace("weight = 10 ", "weight = 1 "), &[]);
}

#[test]
fn new_and_removed_items_are_listed_and_have_no_factor() {
    let [tables, rules] = odds(CHEST, &CHEST.replace("crown", "tiara"));
    assert!(tables.changes.is_empty() && rules.changes.is_empty());
    assert_eq!(tables.added["chest"], ["tiara"]);
    assert_eq!(tables.removed["chest"], ["crown"]);
}

#[test]
fn estimates_are_close_to_the_exact_odds() {
    let unique =
        "rolls = 2\nunique = true\nentry \"a\" { weight = 800 }\nentry \"b\" { weight = 700 }";
    for (more, error) in
        [("rolls = [1, 4]", 1e-9), ("pity \"crown\" { after = 20 }", 0.02), (unique, 0.35)]
    {
        let version = contents(&CHEST.replace("# more", more), false);
        let side = crate::plan::odds::Side::new(&version);
        let exact = side.drops(&version.tables[0], &mut 1_000_000).unwrap();
        let estimated =
            estimate::Estimate::new(&version.tables, Default::default()).drops(0, (1, 1));
        for (row, exact) in exact {
            assert!(
                (estimated[&row] / exact - 1.0).abs() < error,
                "{more}: {estimated:?}, {exact}"
            );
        }
    }
}

#[test]
fn a_quick_comparison_estimates_a_long_pity() {
    let old = CHEST.replace("# more", "pity \"crown\" { after = 600 }");
    let (before, after) = (contents(&old, true), contents(&old.replace("990", "90"), true));
    let (mut a, mut b) = (Interpreted(&before), Interpreted(&after));
    let quick = Comparison::quick((&before, &mut a), (&after, &mut b), AT).unwrap();
    assert!(lines(quick.plan()).iter().any(|line| line.contains("per roll are not compared")));
    let odds = Odds::quick(&before, &after, quick.plan());
    assert_eq!((odds.changes[0].factor().round(), odds.not_examined.len()), (10.0, 1));
}
