//! Checks simulations against declared odds, and declared odds against hand calculations.

use super::interval::{Z_999, wilson};
use super::odds::{Declared, declared};
use super::*;
use crate::ir::{EntryDef, Loot, PityDef, TableDef};
use crate::loot::{Chance, Draws};

fn entry(name: &str, loot: Loot, weight: u32, count: (u32, u32)) -> EntryDef {
    EntryDef { name: name.into(), loot, weight, count, conditional: false, guaranteed: weight == 0 }
}

fn item(name: &str, weight: u32) -> EntryDef {
    entry(name, Loot::Item(name.into()), weight, (1, 1))
}

fn table(name: &str, entries: Vec<EntryDef>) -> TableDef {
    TableDef { name: name.into(), entries, rolls: (1, 1), pities: Vec::new(), id: None }
}

fn plan(seed: u64, runs: u64, per_player: u32) -> Plan {
    let hash = crate::rng::name_hash("t");
    Plan { table: 0, hash, runs, rolls_per_player: per_player, seed, masks: Vec::new() }
}

fn simulated(tables: &[TableDef], plan: &Plan) -> Tally {
    let rows = plan.rows(tables).unwrap();
    let mut tally = Tally::new(&rows, &[]);
    players(tables, plan, 0..plan.players(), &mut tally).unwrap();
    tally
}

fn odds_of(tables: &[TableDef], plan: &Plan) -> Vec<Declared> {
    declared(tables, plan, &plan.rows(tables).unwrap()).unwrap().unwrap()
}

/// Returns the seeds in `0..seeds` for which a row's declared share is outside its confidence interval.
fn outlier_seeds(tables: &[TableDef], runs: u64, per_player: u32, seeds: u64) -> Vec<u64> {
    let odds = odds_of(tables, &plan(0, runs, per_player));
    let seeds = (0..seeds).filter(|seed| {
        let tally = simulated(tables, &plan(*seed, runs, per_player));
        tally.rows.iter().zip(&odds).any(|(row, odds)| {
            let (low, high) = wilson(row.hits, tally.rolls, Z_999);
            !(low..=high).contains(&odds.share)
        })
    });
    seeds.collect()
}

fn flat_table() -> Vec<TableDef> {
    vec![table(
        "known",
        vec![item("half", 5_000), item("third", 3_000), item("rare", 1_990), item("one", 10)],
    )]
}

fn nested() -> Vec<TableDef> {
    let mut chest = table(
        "chest",
        vec![
            entry("coin", Loot::Item("coin".into()), 60, (2, 4)),
            entry("gems", Loot::Table(1), 39, (1, 3)),
            item("crown", 1),
            item("ticket", 0),
        ],
    );
    chest.rolls = (1, 2);
    vec![chest, table("gems", vec![item("ruby", 1), item("opal", 3)])]
}

fn with_pity() -> Vec<TableDef> {
    let mut tables = nested();
    let (after, soft_from, soft_step) = (20, 10, 2);
    tables[0].pities = vec![PityDef { entry: 2, after, soft_from, soft_step, or_better: 0 }];
    tables
}

/// Guarantees five stars within thirty rolls, and four or better within five.
fn banner() -> Vec<TableDef> {
    let mut banner = table("banner", vec![item("three", 90), item("four", 8), item("five", 2)]);
    banner.pities = vec![
        PityDef { entry: 2, after: 29, soft_from: 20, soft_step: 6, or_better: 0 },
        PityDef { entry: 1, after: 4, soft_from: 0, soft_step: 0, or_better: 0b100 },
    ];
    vec![banner]
}

#[test]
fn flat_table_stays_within_the_confidence_interval() {
    let odds = odds_of(&flat_table(), &plan(0, 1, 1));
    let shares: Vec<f64> = odds.iter().map(|odds| odds.share).collect();
    for (share, expected) in shares.iter().zip([0.5, 0.3, 0.199, 0.001]) {
        assert!((share - expected).abs() < 1e-12, "{shares:?}");
    }
    let outside = outlier_seeds(&flat_table(), 20_000, 100, 100);
    assert!(outside.len() <= 1, "outside with the seeds {outside:?}");
}

#[test]
fn nested_tables_and_pities_stay_within_the_confidence_interval() {
    let nested = outlier_seeds(&nested(), 10_000, 100, 40);
    assert!(nested.len() <= 1, "outside with the seeds {nested:?}");
    let pity = outlier_seeds(&with_pity(), 10_000, 100, 40);
    assert!(pity.len() <= 1, "outside with the seeds {pity:?}");
    let banner = outlier_seeds(&banner(), 10_000, 100, 40);
    assert!(banner.len() <= 1, "outside with the seeds {banner:?}");
}

/// Shows that the interval check can fail: it detects odds that are off by 2%.
#[test]
fn wrong_odds_are_detected() {
    let mut wrong = flat_table();
    wrong[0].entries[0].weight += 200;
    let odds = odds_of(&wrong, &plan(0, 1, 1));
    let seen = (0..20).filter(|seed| {
        let tally = simulated(&flat_table(), &plan(*seed, 20_000, 100));
        let (low, high) = wilson(tally.rows[0].hits, tally.rolls, Z_999);
        !(low..=high).contains(&odds[0].share)
    });
    assert!(seen.count() >= 5);
}

#[test]
fn declared_odds_match_enumeration() {
    let odds = odds_of(&nested(), &plan(0, 1, 1));
    // Rows: coin, crown, ticket, ruby, opal. One or two draws, with equal probability.
    let draw = |p: f64| 1.0 - 0.5 * (1.0 - p) - 0.5 * (1.0 - p).powi(2);
    let miss = |p: f64| ((1.0 - p) + (1.0 - p).powi(2) + (1.0 - p).powi(3)) / 3.0;
    let expected = [
        draw(0.6),
        draw(0.01),
        1.0,
        draw(0.39 * (1.0 - miss(0.25))),
        draw(0.39 * (1.0 - miss(0.75))),
    ];
    for (odds, expected) in odds.iter().zip(expected) {
        assert!((odds.share - expected).abs() < 1e-12, "{odds:?} {expected}");
    }
    assert!((odds[0].items - 1.5 * 0.6 * 3.0).abs() < 1e-12);
    assert!((odds[3].drops - 1.5 * 0.39 * 2.0 * 0.25).abs() < 1e-12);
    assert!((odds[2].drops - 1.0).abs() < 1e-12);
}

/// After two misses, the third draw drops the crown.
#[test]
fn pity_odds_match_a_hand_calculation() {
    let mut rare = table("rare", vec![item("gold", 3), item("crown", 1)]);
    rare.pities = vec![PityDef { entry: 1, after: 2, soft_from: 1, soft_step: 4, or_better: 0 }];
    let tables = [rare];
    // No miss: 1/4. One miss: (1 + 4) / (4 + 4) = 5/8. Two: 1.
    let first = 0.25;
    let second = first * 0.25 + 0.75 * 0.625;
    let one_miss = first * 0.75;
    let two = 0.75 * 0.375;
    let none = second;
    let third = none * 0.25 + one_miss * 0.625 + two;
    for (per_player, expected) in
        [(1, first), (2, (first + second) / 2.0), (3, (first + second + third) / 3.0)]
    {
        let odds = odds_of(&tables, &plan(0, u64::from(per_player) * 7, per_player));
        assert!((odds[1].share - expected).abs() < 1e-12, "{per_player}: {odds:?} {expected}");
        assert!((odds[1].drops - expected).abs() < 1e-12, "{per_player}: {odds:?} {expected}");
        assert!((odds[0].share - (1.0 - expected)).abs() < 1e-12);
    }
    // With seven rolls and three per player, the last player rolls once.
    let odds = odds_of(&tables, &plan(0, 7, 3));
    let expected = (2.0 * (first + second + third) + first) / 7.0;
    assert!((odds[1].share - expected).abs() < 1e-12);
}

/// One miss guarantees four stars or better. Five stars drop in 1/4 of draws, regardless of pity.
#[test]
fn or_better_odds_match_a_hand_calculation() {
    let mut banner = table("banner", vec![item("three", 2), item("four", 1), item("five", 1)]);
    banner.pities = vec![PityDef { entry: 1, after: 1, or_better: 0b100, ..PityDef::default() }];
    let odds = odds_of(&[banner], &plan(0, 14, 2));
    let shares: Vec<f64> = odds.iter().map(|odds| odds.share).collect();
    // First draw: 1/2, 1/4, 1/4. In the second, the pity is due for half of the players.
    for (share, expected) in shares.iter().zip([0.375, 0.375, 0.25]) {
        assert!((share - expected).abs() < 1e-12, "{shares:?}");
    }
}

#[test]
fn odds_are_omitted_above_the_state_limit() {
    let entries = (0..8).map(|at| item(&format!("e{at}"), 1)).collect();
    let mut wide = table("wide", entries);
    wide.pities = (0..8).map(|entry| PityDef { entry, after: 500, ..PityDef::default() }).collect();
    let tables = [wide];
    let plan = plan(0, 1_000_000, 10_000);
    assert_eq!(declared(&tables[..], &plan, &plan.rows(&tables[..]).unwrap()), Ok(None));
}

/// Every roll matches `cairn roll` with the same seed, however the players are partitioned.
#[test]
fn partitioned_simulation_matches_direct_rolls() {
    let tables = with_pity();
    let plan = plan(7, 950, 100);
    let rows = plan.rows(tables.as_slice()).unwrap();
    let full = simulated(&tables, &plan);
    assert_eq!((plan.players(), full.rolls), (10, 950));
    let mut merged = Tally::new(&rows, &[]);
    for range in [7..10, 0..1, 3..7, 1..3] {
        let mut tally = Tally::new(&rows, &[]);
        players(tables.as_slice(), &plan, range, &mut tally).unwrap();
        merged.add(&tally);
    }
    assert_eq!((&merged.rows, merged.worth), (&full.rows, full.worth));

    let mut counts = vec![0_u64; rows.len()];
    for player in 0..10_u64 {
        let mut misses = crate::pity::Misses::new(tables.as_slice());
        for roll in player * 100..(player * 100 + 100).min(950) {
            let request = Roll {
                table: 0,
                count: 1,
                seed: plan.seed_of(roll),
                rule_hash: plan.hash,
                draw_base: 0,
                masks: &|_| u64::MAX,
            };
            let mut drops = Vec::new();
            loot::roll(tables.as_slice(), &request, misses.counts_mut(), &mut drops).unwrap();
            for drop in drops {
                let row = rows.iter().position(|row| *row == (drop.table, drop.entry)).unwrap();
                counts[row] += 1;
            }
        }
    }
    let drops: Vec<u64> = full.rows.iter().map(|row| row.drops).collect();
    assert_eq!(drops, counts);
    let longest = full.rows[1].drought(1_000);
    assert!(longest <= 20, "a pity of 20 and a drought of {longest}");
}

#[test]
fn drought_quantiles_use_each_players_longest_run() {
    let droughts = [(3, 50), (9, 49), (40, 1)].into_iter().collect();
    let row = Row { droughts, ..Row::default() };
    assert_eq!((row.drought(500), row.drought(510), row.drought(990)), (3, 9, 9));
    assert_eq!((row.drought(1_000), Row::default().drought(500)), (40, 0));
    let never = [table("t", vec![item("always", u32::MAX >> 1), item("never", 1)])];
    let tally = simulated(&never, &plan(1, 30, 10));
    assert_eq!(tally.rows[1].droughts.iter().collect::<Vec<_>>(), [(&10, &3)]);
    assert_eq!(tally.rows[0].droughts.iter().collect::<Vec<_>>(), [(&0, &3)]);
}

#[test]
fn wilson_interval_matches_reference_values() {
    // Computed independently.
    let (low, high) = wilson(10, 100, 1.959_963_984_540_054);
    assert!((low - 0.055_229_137).abs() < 1e-8 && (high - 0.174_365_662).abs() < 1e-8);
    assert_eq!(wilson(0, 100, Z_999).0, 0.0);
    assert_eq!(wilson(100, 100, Z_999).1, 1.0);
    assert_eq!(wilson(0, 0, Z_999), (0.0, 1.0));
}

#[test]
fn chart_escapes_labels_and_limits_bars() {
    let bar = |label: &str, observed| plot::Bar {
        label: label.to_owned(),
        observed,
        interval: (observed * 0.9, observed * 1.1),
        declared: Some(observed),
    };
    let bars = [bar("<gold> & \"silver\"", 0.6), bar("rare", 0.000_01), bar("none", 0.0)];
    let svg = plot::svg("a < b", "\u{1}", &bars);
    assert!(svg.contains("&lt;gold&gt; &amp; &quot;silver&quot;") && !svg.contains("<gold>"));
    assert!(!svg.contains("NaN") && !svg.contains("inf"), "{svg}");
    for limit in [plot::BARS_MAX, plot::BARS_MAX + 1] {
        let many = vec![bar("x", 0.5); limit];
        let svg = plot::svg("t", "s", &many);
        assert_eq!(svg.matches("text-anchor=\"end\"").count(), plot::BARS_MAX);
        assert_eq!(svg.contains("1 more entries are not drawn"), limit > plot::BARS_MAX);
    }
    assert_eq!(plot::percent(0.123_45), "12.3 %");
    assert_eq!(plot::percent(0.000_012_3), "0.00123 %");
    assert_eq!(plot::percent(1.0), "100 %");
}

#[test]
fn rows_have_a_limit() {
    let tables = |last: usize| -> Vec<TableDef> {
        let children = (1..=64).map(|at| entry(&format!("t{at}"), Loot::Table(at), 1, (1, 1)));
        let mut tables = vec![table("root", children.collect())];
        for at in 1..=65 {
            let count = if at == 65 { last } else { 64 };
            let mut entries: Vec<EntryDef> =
                (0..count).map(|n| item(&format!("e{n}"), 1)).collect();
            if at == 64 {
                entries[0] = entry("more", Loot::Table(65), 1, (1, 1));
            }
            tables.push(table(&format!("t{at}"), entries));
        }
        tables
    };
    let plan = plan(0, 1, 1);
    assert_eq!(plan.rows(tables(1).as_slice()).unwrap().len(), ROWS_MAX);
    let over = plan.rows(tables(2).as_slice());
    assert_eq!(over, Err(SimError::TooManyRows { actual: ROWS_MAX + 1 }));
}

fn with_chance(numerator: u64, denominator: u64, entry: EntryDef) -> EntryDef {
    EntryDef {
        weight: Chance::new(numerator, denominator).unwrap().pack(),
        guaranteed: true,
        ..entry
    }
}

/// Chances, draws without replacement and counts from 0, with three paths to one inner table.
fn satchel() -> Vec<TableDef> {
    let entries = vec![
        with_chance(1, 128, item("card", 0)),
        with_chance(2, 3, entry("pouch", Loot::Table(1), 0, (0, 2))),
        item("ring", 1),
        entry("arrow", Loot::Item("arrow".into()), 9, (0, 3)),
        entry("empty", Loot::Item("empty".into()), 5, (0, 0)),
        entry("box", Loot::Table(1), 4, (0, 1)),
        entry("crate", Loot::Table(1), 2, (1, 2)),
    ];
    let inner = vec![item("string", 0), with_chance(1, 5, item("gem", 0))];
    vec![
        TableDef { rolls: Draws::new((1, 4), true).pack(), ..table("satchel", entries) },
        table("inner", inner),
    ]
}

#[track_caller]
fn assert_close(actual: &[Declared], expected: &[[f64; 3]]) {
    assert_eq!(actual.len(), expected.len());
    for (actual, expected) in actual.iter().zip(expected) {
        let mut pairs = [actual.share, actual.drops, actual.items].into_iter().zip(expected);
        assert!(pairs.all(|(a, b)| (a - b).abs() < 1e-13), "{actual:?}, expected {expected:?}");
    }
}

#[test]
fn chances_unique_draws_and_zero_counts_equal_their_fractions() {
    let mut tables = satchel();
    tables[0].rolls = Draws::new((2, 2), true).pack();
    tables[0].entries.truncate(5);
    let ring = (1.0 + 9.0 / 6.0 + 5.0 / 10.0) / 15.0;
    let arrow = 9.0 * (1.0 + 1.0 / 14.0 + 5.0 / 10.0) / 15.0;
    let expected = [
        [1.0 / 128.0; 3],
        [ring; 3],
        [arrow * 0.75, arrow * 0.75, arrow * 1.5],
        [4.0 / 9.0; 3],
        [2.0 / 9.0 * (0.2 + 0.36), 2.0 / 15.0, 2.0 / 15.0],
    ];
    assert_close(&odds_of(&tables, &plan(0, 1, 1)), &expected);
}

#[test]
fn the_markov_chain_equals_the_closed_form_until_a_pity_is_due() {
    // The second mask leaves fewer weighted entries than draws.
    for mask in [u64::MAX, 0b010_0111] {
        let (mut tables, plan) = (satchel(), Plan { masks: vec![mask], ..plan(0, 3, 3) });
        let closed: Vec<_> =
            odds_of(&tables, &plan).iter().map(|row| [row.share, row.drops, row.items]).collect();
        tables[0].pities = vec![PityDef { entry: 2, after: 99, ..PityDef::default() }];
        tables[1].pities = vec![PityDef { entry: 1, after: 99, ..PityDef::default() }];
        assert_close(&odds_of(&tables, &plan), &closed);
    }
}

#[test]
fn rolls_with_chances_and_unique_draws_match_the_declared_odds() {
    let mut tables = satchel();
    assert_eq!(outlier_seeds(&tables, 100_000, 50, 1), [0_u64; 0]);
    tables[0].pities = vec![
        PityDef { entry: 0, after: 6, ..PityDef::default() },
        PityDef { entry: 2, after: 4, soft_from: 2, soft_step: 3, or_better: 1 << 6 },
    ];
    tables[1].pities = vec![PityDef { entry: 1, after: 2, ..PityDef::default() }];
    assert_eq!(outlier_seeds(&tables, 100_000, 50, 1), [0_u64; 0]);
}
