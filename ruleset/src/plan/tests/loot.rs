//! Loot tables in a plan: odds by draw and by roll, with pity.

use super::*;

#[test]
fn weight_changes_are_reported_as_odds() {
    assert_reports(
        "entry \"sword\" { weight = 20 }",
        "entry \"sword\" { weight = 35 }\n  entry \"axe\" { weight = 10 }",
        &[
            "loot_table crypt_rare | sword | 1.99 % → 3.398 %",
            "loot_table crypt_rare | axe | - → 0.9709 %",
        ],
    );
    let doubled = BASE
        .replace("weight = 980", "weight = 1960")
        .replace("weight = 20 ", "weight = 40 ")
        .replace("weight = 5\n", "weight = 10\n");
    assert_eq!(between(BASE, &doubled, true).changes, [], "scaled weights have equal odds");
}

/// A chest whose crown drops by the third draw at the latest, and a box that rolls the chest twice.
const PITY: &str = r#"
ruleset "hunt" {
  dialect = 1
  context = "hunt@1"
}
trigger "kill" { fields = {} }
loot_table "chest" {
  entry "gold" { weight = 3 }
  entry "crown" { weight = 1 }
  pity "crown" { after = 2 }
}
loot_table "box" {
  entry "ticket" { guaranteed = true }
  entry "two" {
    weight = 1
    table  = chest
    count  = 2
  }
}
loot_table "apart" {
  rolls = 2
  entry "coin" { weight = 1 }
}
rule "drop" {
  on = kill
  emit "drop" { table = box }
}
"#;

#[test]
fn pity_change_is_reported_as_odds_per_roll() {
    // The odds must match those of `cairn sim`.
    let share = |text: &str, name: &str| {
        let tables = contents(text, true).tables;
        let table = tables.iter().position(|table| table.name == name).unwrap() as u16;
        let plan = crate::sim::Plan {
            table,
            hash: 0,
            runs: 1_000_000,
            rolls_per_player: 1_000,
            seed: 7,
            masks: Vec::new(),
        };
        let rows = plan.rows(tables.as_slice()).unwrap();
        let odds = crate::sim::odds::declared(tables.as_slice(), &plan, &rows).unwrap().unwrap();
        odds.last().unwrap().share * 100.0
    };
    let edited = PITY.replace("after = 2", "after = 1");
    let found = diff(PITY, &edited);
    let (old, new) = (share(PITY, "chest"), share(&edited, "chest"));
    // In the stationary distribution, 0, 1 and 2 misses occur as 16:12:9, so 16 of 37 rolls drop the crown.
    assert!((old - 43.24).abs() < 0.05 && (new - 57.14).abs() < 0.05, "{old} {new}");
    // The box changes indirectly: two chests now always contain a crown.
    assert_eq!(
        found,
        [
            "loot_table box | through loot_table chest | - → -",
            "loot_table box | chest.gold per roll | 89.19 %, 1.135 on average → 85.73 %",
            "loot_table box | chest.crown per roll | 75.65 %, 0.8646 on average → 100.0 %, 1.143 \
             on average",
            "loot_table chest | crown pity | after 2 misses → after 1 miss",
            "loot_table chest | gold per roll | 56.78 % → 42.88 %",
            "loot_table chest | crown per roll | 43.22 % → 57.12 %",
        ]
    );
    assert_eq!(format!("{old:.2} {new:.2}"), "43.22 57.12");
}

#[test]
fn multi_draw_tables_also_report_odds_per_roll() {
    let more = PITY.replace("rolls = 2\n", "rolls = [2, 3]\n").replace(
        "entry \"coin\" { weight = 1 }",
        "entry \"coin\" { weight = 1 }\n  entry \"gem\" { weight = 1 }",
    );
    assert_eq!(
        diff(PITY, &more),
        [
            "loot_table apart | draws | 2 → 2 to 3",
            "loot_table apart | coin per draw | 100.0 % → 50.0 %",
            "loot_table apart | gem per draw | - → 50.0 %",
            "loot_table apart | coin per roll | 100.0 %, 2 on average → 81.25 %, 1.25 on average",
            "loot_table apart | gem per roll | - → 81.25 %, 1.25 on average",
        ]
    );
    // With one draw per roll, the odds are reported only once.
    assert!(
        lines(&assert_reports("weight = 980", "weight = 500", &[]))
            .iter()
            .all(|l| !l.contains(" per "))
    );
}

#[test]
fn expensive_odds_are_reported_as_not_compared() {
    let pities: String = (0..4).map(|n| format!("  pity \"p{n}\" {{ after = 900 }}\n")).collect();
    let entries: String = (0..4).map(|n| format!("  entry \"p{n}\" {{ weight = 1 }}\n")).collect();
    let many = PITY.replace(
        "  rolls = 2\n  entry \"coin\" { weight = 1 }\n",
        &format!("  entry \"coin\" {{ weight = 1 }}\n{entries}{pities}"),
    );
    let found = diff(&many, &many.replace("after = 900", "after = 901"));
    assert_eq!(
        found.last().unwrap(),
        "loot_table apart | odds per roll are not compared: the pities combine to too many states \
         | - → -"
    );
}

#[test]
fn chances_and_unique_draws_are_compared_as_odds() {
    let text = |body: &str| {
        format!("{PITY}loot_table \"t\" {{\n{body}\nentry \"a\" {{ weight = 3 }}\n}}\n")
    };
    let changes = |old: &str, new: &str| lines(&between(&text(old), &text(new), false));
    let card = |chance: &str| format!("entry \"card\" {{ chance = {chance} }}");
    assert_eq!(changes(&card("1 / 4"), &card("0.25")), [""; 0]);
    assert_eq!(
        changes(&card("1 / 128"), &card("1 / 10000")),
        ["loot_table t | card | 0.7813 % (chance 1/128) → 0.01 % (chance 1/10000)"]
    );
    let (old, new) = (text(&card("1 / 128")), text(&card("1 / 32")));
    let plan = between(&old, &new, false);
    let odds = crate::plan::odds_changes(&contents(&old, false), &contents(&new, false), &plan);
    assert_eq!(odds.iter().map(|change| change.factor()).collect::<Vec<_>>(), [4.0]);

    let two = "rolls = 2\nentry \"b\" { weight = 1 }";
    assert_eq!(
        changes(two, &format!("unique = true\n{two}")),
        [
            "loot_table t | draws | 2 → 2 without replacement",
            "loot_table t | b per roll | 43.75 %, 0.5 on average → 100.0 %",
            "loot_table t | a per roll | 93.75 %, 1.5 on average → 100.0 %",
        ]
    );
}

#[test]
fn odds_that_exceed_the_budget_are_given_for_the_long_run() {
    let [old, new] = ["89", "79"].map(|after| {
        let banner = "entry \"five\" { weight = 6 }\nentry \"three\" { weight = 994 }";
        let text = format!(
            "{BASE}loot_table \"t\" {{\n{banner}\npity \"five\" {{ after = {after} }}\n}}\n"
        );
        contents(&text, false)
    });
    let budget = crate::plan::odds::QUICK_STEPS_MAX + 1;
    let found = crate::plan::odds::changes(&old, &new, &["t".to_owned()].into(), budget);
    let expected = Detail::changed("five per roll in the long run", "1.435 %", "1.57 %");
    assert_eq!(found["t"][0].clone().into_detail(), expected);
}
