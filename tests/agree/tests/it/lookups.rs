//! Lookups in random data tables: the interpreter returns the table's cell, and every back end agrees.

use std::collections::BTreeMap;
use std::sync::Arc;

use cairn_agree::{Backend, Case, Rng, compare};
use cairn_ruleset::data::{FileSet, Files, Grid, Inputs, Problem};
use cairn_ruleset::lang::{self, Options, Source};

const RULES: &str = r#"ruleset "curve" {
  dialect = 1
  context = "curve@1"
}
enum "tier" { values = ["low", "mid", "high"] }
trigger "up" {
  fields = { level = int(-20, 200), tier = tier }
}
data_table "levels" {
  from = "levels"
  key  = "level"
  column "level" { type = int }
  column "coins" {
    type     = int(-3, 3)
    optional = true
  }
  column "open" { type = bool }
  column "tier" { type = tier }
}
data_table "tiers" {
  from = "tiers"
  key  = "tier"
  column "tier" { type = tier }
  column "luck" { type = decimal(0.0, 1.0) }
  column "open" { type = bool }
}
rule "mixed" {
  on   = up
  when = lookup(data.levels.open, trigger.level, trigger.tier == "mid") || !lookup(data.tiers.open, "low")
  emit "mixed" {
    open  = lookup(data.tiers.open, trigger.tier)
    lucky = chance(lookup(data.tiers.luck, lookup(data.levels.tier, pick(30), "high")))
    fixed = -lookup(data.tiers.luck, "mid") * lookup(data.levels.coins, 7, 2)
  }
}
rule "plain" {
  on = up
  emit "plain" { coins = lookup(data.levels.coins, trigger.level, trigger.level * 10) }
}
"#;

const TIERS: [&str; 3] = ["low", "mid", "high"];

struct Tables(BTreeMap<&'static str, Vec<String>>);

impl Inputs for Tables {
    fn table(&self, from: &str, _: Option<&str>) -> Result<Arc<Grid>, Problem> {
        Ok(Arc::new(Grid::from_rows(from, self.0[from].iter().map(|line| line.split(',')))))
    }

    fn files(&self, _: &FileSet) -> Files {
        Files::default()
    }
}

/// A case whose table has gaps, empty cells and equal neighbours, and its `coins` by level.
fn case(seed: u64) -> (Case, BTreeMap<i64, i64>) {
    let mut rng = Rng::new(seed, 0);
    let (mut levels, mut coins) = (vec!["level,coins,open,tier".to_owned()], BTreeMap::new());
    for level in rng.within(-30, 0)..=rng.within(1, 220) {
        if level != 0 && rng.one_in(5) {
            continue;
        }
        let cell = (!rng.one_in(5)).then(|| rng.within(-3, 3));
        coins.extend(cell.map(|cell| (level, cell)));
        let cell = cell.map(|cell| cell.to_string()).unwrap_or_default();
        levels.push(format!("{level},{cell},{},{}", rng.one_in(2), rng.choose(&TIERS)));
    }
    let mut tiers = vec!["tier,luck,open".to_owned()];
    tiers.extend(TIERS.map(|tier| format!("{tier},0.{},{}", rng.below(10), rng.one_in(2))));
    let tables = Tables(BTreeMap::from([("levels", levels), ("tiers", tiers)]));
    let source = Source { name: "curve.rules.hcl".to_owned(), text: RULES.to_owned() };
    let checked = lang::compile(&[source], &tables, Options::default()).tested.checked;
    let program = checked.program.unwrap_or_else(|| panic!("{:#?}", checked.diagnostics));
    (Case::of_program(seed, &program, 300), coins)
}

#[test]
fn lookups_return_the_cell_in_every_back_end() {
    let (cases, cells): (Vec<Case>, Vec<_>) = (0..4).map(case).unzip();
    for (case, coins) in cases.iter().zip(cells) {
        let unit = &case.units[0];
        for (input, output) in unit.inputs.iter().zip(&unit.expected) {
            let level = input.slots[0];
            let expected = coins.get(&level).copied().unwrap_or(level * 10);
            assert_eq!(output.as_ref().and_then(|slots| slots.last()), Some(&expected), "{level}");
        }
    }
    for backend in [Backend::Wasmtime, Backend::Opcodes, Backend::Rust] {
        let found = compare(backend, &cases).unwrap_or_else(|error| panic!("{error}"));
        assert!(found.is_empty(), "{} differs on seed {}", backend.name(), found[0].seed);
    }
}
