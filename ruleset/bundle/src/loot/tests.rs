//! Worked examples of rolls, comparison with a second implementation, and the guarantees of a pity.

use proptest::prelude::*;

use super::*;
use crate::ir::{EntryDef, PityDef};
use crate::limits::MISSES_MAX;
use crate::pity::Misses;
use crate::rng;

fn entry(name: &str, loot: Loot, weight: u32, count: (u32, u32)) -> EntryDef {
    EntryDef { name: name.into(), loot, weight, count, conditional: false, guaranteed: weight == 0 }
}

fn item(name: &str, weight: u32) -> EntryDef {
    entry(name, Loot::Item(name.into()), weight, (1, 1))
}

fn table(name: &str, entries: Vec<EntryDef>) -> TableDef {
    TableDef { name: name.into(), entries, rolls: (1, 1), pities: Vec::new(), id: None }
}

fn pity(entry: u16, after: u32) -> PityDef {
    PityDef { entry, after, soft_from: 0, soft_step: 0, or_better: 0 }
}

fn tables() -> Vec<TableDef> {
    let gems = entry("gems", Loot::Table(1), 95, (1, 3));
    vec![
        table("outer", vec![item("gold", 900), item("crown", 5), gems]),
        table("gems", vec![item("ruby", 1), item("opal", 3)]),
    ]
}

fn all(_: u16) -> u64 {
    u64::MAX
}

fn request(table: u16, count: u32, seed: u64) -> Roll<'static> {
    Roll { table, count, seed, rule_hash: 42, draw_base: 3, masks: &all }
}

fn roll_items(tables: &[TableDef], roll: &Roll<'_>, misses: &mut Misses) -> Vec<(String, u32)> {
    let mut out = Vec::new();
    super::roll(tables, roll, misses.counts_mut(), &mut out).unwrap();
    out.iter().map(|drop| (drop.item.to_owned(), drop.count)).collect()
}

fn roll_once(seed: u64, mask: u64) -> Vec<(String, u32)> {
    let tables = tables();
    let masks = |table: u16| if table == 0 { mask } else { u64::MAX };
    let roll = Roll { masks: &masks, ..request(0, 1, seed) };
    roll_items(&tables, &roll, &mut Misses::new(tables.as_slice()))
}

fn roll_error(tables: &[TableDef], roll: &Roll<'_>) -> LootError {
    let mut misses = Misses::new(tables);
    super::roll(tables, roll, misses.counts_mut(), &mut Vec::new()).unwrap_err()
}

#[test]
fn distribution_follows_weights() {
    let (mut gold, mut crown, mut gems, mut ruby, mut opal) = (0u32, 0u32, 0u32, 0u32, 0u32);
    for seed in 0..100_000 {
        match roll_once(seed, u64::MAX).as_slice() {
            [(item, 1)] if item == "gold" => gold += 1,
            [(item, 1)] if item == "crown" => crown += 1,
            nested => {
                gems += 1;
                assert!((1..=3).contains(&nested.len()));
                ruby += nested.iter().filter(|(item, _)| item == "ruby").count() as u32;
                opal += nested.iter().filter(|(item, _)| item == "opal").count() as u32;
            }
        }
    }
    assert!((89_500..90_500).contains(&gold), "{gold}");
    assert!((400..600).contains(&crown), "{crown}");
    assert!((9_200..9_800).contains(&gems), "{gems}");
    let share = f64::from(ruby) / f64::from(ruby + opal);
    assert!((0.235..0.265).contains(&share), "{share}");
}

#[test]
fn masks_exclude_entries() {
    for seed in 0..2_000 {
        assert_eq!(roll_once(seed, 0b010), [("crown".to_owned(), 1)]);
    }
    let none_eligible = Roll { masks: &|_| 0, ..request(0, 1, 1) };
    let expected = LootError::NothingEligible { table: 0, mask: 0 };
    assert_eq!(roll_error(&tables(), &none_eligible), expected);
}

#[test]
fn invalid_tables_and_requests_return_errors() {
    let cycle = [table("circle", vec![entry("self", Loot::Table(0), 1, (2, 2))])];
    assert!(matches!(roll_error(&cycle, &request(0, 1, 1)), LootError::TooDeep { .. }));
    // Guaranteed entries can form a cycle too.
    let cycle = [table("circle", vec![entry("self", Loot::Table(0), 0, (2, 2))])];
    assert!(matches!(roll_error(&cycle, &request(0, 1, 1)), LootError::TooDeep { .. }));
    assert_eq!(roll_error(&tables(), &request(1, u32::MAX, 1)), LootError::TooManyRolls);
    assert_eq!(roll_error(&tables(), &request(9, 1, 1)), LootError::NoTable { table: 9 });
    let other = super::roll(tables().as_slice(), &request(1, 1, 1), &mut [0], &mut Vec::new());
    assert_eq!(other, Err(LootError::OtherMisses { actual_count: 1, expected_count: 0 }));
}

#[test]
fn drops_per_call_are_limited() {
    let tables = tables();
    let mut out = Vec::new();
    super::roll(tables.as_slice(), &request(1, ROLLS_MAX, 1), &mut [], &mut out).unwrap();
    assert_eq!(out.len(), ROLLS_MAX as usize);
    assert_eq!(roll_error(&tables, &request(1, ROLLS_MAX + 1, 1)), LootError::TooManyRolls);
}

#[test]
fn guaranteed_entries_drop_first_and_once_per_request() {
    let mut chest = table("chest", vec![item("coin", 3), item("key", 0), item("gem", 1)]);
    chest.rolls = (2, 2);
    let bag = table("bag", vec![entry("chest", Loot::Table(0), 1, (3, 3))]);
    let kit = table("kit", vec![item("boots", 0), item("torch", 0)]);
    let tables = [chest, bag, kit];
    let mut none = Misses::default();
    for seed in 0..200 {
        let chest = roll_items(&tables, &request(0, 3, seed), &mut none);
        assert_eq!(chest.len(), 1 + 3 * 2);
        assert_eq!(chest[0].0, "key");
        assert!(chest[1..].iter().all(|(item, _)| item != "key"));
        // Each draw of the bag is one request for three rolls of the chest.
        let bag = roll_items(&tables, &request(1, 2, seed), &mut none);
        assert_eq!(bag.len(), 2 * (1 + 3 * 2));
        assert_eq!((bag[0].0.as_str(), bag[7].0.as_str()), ("key", "key"));
        // A table with only guaranteed entries makes no draws.
        let kit = roll_items(&tables, &request(2, 5, seed), &mut none);
        assert_eq!(kit, [("boots".to_owned(), 1), ("torch".to_owned(), 1)]);
        assert_eq!(roll_items(&tables, &request(0, 0, seed), &mut none), []);
        // The mask can exclude guaranteed entries, even all of them.
        let bare = Roll { masks: &|_| 0b101, ..request(0, 1, seed) };
        assert!(roll_items(&tables, &bare, &mut none).iter().all(|(item, _)| item != "key"));
        let nothing = Roll { masks: &|_| 0, ..request(2, 1, seed) };
        assert_eq!(roll_items(&tables, &nothing, &mut none), []);
    }
}

#[test]
fn draw_count_is_uniform_within_range() {
    let mut spoils = table("spoils", vec![item("coin", 1)]);
    spoils.rolls = (0, 3);
    let tables = [spoils];
    let mut lengths = [0u32; 4];
    for seed in 0..40_000 {
        lengths[roll_items(&tables, &request(0, 1, seed), &mut Misses::default()).len()] += 1;
    }
    assert!(lengths.iter().all(|count| (9_600..10_400).contains(count)), "{lengths:?}");
}

/// The threshold is exact, an ineligible entry neither misses nor drops, and miss counts carry across calls.
#[test]
fn pity_forces_drop_at_threshold() {
    let mut rare = table("rare", vec![item("gold", 1_000_000_000), item("crown", 1)]);
    rare.pities = vec![pity(1, 50)];
    let tables = [rare];
    let mut misses = Misses::new(tables.as_slice());
    let crown = ("crown".to_owned(), 1);
    for seed in 0..3 {
        let before = roll_items(&tables, &request(0, 50, seed), &mut misses);
        assert!(!before.contains(&crown));
        assert_eq!(misses.counts_mut(), [50]);
        let without = Roll { masks: &|_| 0b01, ..request(0, 1_000, seed) };
        assert!(!roll_items(&tables, &without, &mut misses).contains(&crown));
        assert_eq!(misses.counts_mut(), [50]);
        assert_eq!(roll_items(&tables, &request(0, 1, seed), &mut misses)[0], crown);
        assert_eq!(misses.counts_mut(), [0]);
    }
    // A count left by a version with a higher threshold triggers the pity and does not overflow.
    misses.counts_mut()[0] = MISSES_MAX;
    assert_eq!(roll_items(&tables, &request(0, 1, 9), &mut misses)[0], crown);
}

#[test]
fn simultaneous_pities_trigger_in_declaration_order() {
    let mut rare =
        table("rare", vec![item("gold", 1_000_000_000), item("a", 1), item("b", 1), item("c", 1)]);
    rare.pities = vec![pity(3, 3), pity(1, 3), pity(2, 3)];
    let tables = [rare];
    let mut misses = Misses::new(tables.as_slice());
    let drops = roll_items(&tables, &request(0, 9, 1), &mut misses);
    let names: Vec<&str> = drops.iter().map(|(name, _)| name.as_str()).collect();
    assert_eq!(names, ["gold", "gold", "gold", "c", "a", "b", "gold", "c", "a"]);
}

/// Checks by sampling that the drop rate after `n` misses is (weight + extra) / (sum + extra).
#[test]
fn soft_pity_adds_its_steps_exactly() {
    let mut rare = table("rare", vec![item("gold", 90), item("crown", 10)]);
    rare.pities = vec![PityDef { entry: 1, after: 6, soft_from: 3, soft_step: 40, or_better: 0 }];
    let tables = [rare];
    for (missed, extra) in [(0, 0), (2, 0), (3, 40), (4, 80), (5, 120)] {
        let mut crowns = 0;
        for seed in 0..50_000 {
            let mut misses = Misses::new(tables.as_slice());
            misses.counts_mut()[0] = missed;
            let crown = roll_items(&tables, &request(0, 1, seed), &mut misses)[0].0 == "crown";
            assert_eq!(misses.counts_mut(), [if crown { 0 } else { missed + 1 }]);
            crowns += u32::from(crown);
        }
        let p = f64::from(10 + extra) / f64::from(100 + extra);
        let sigma = (50_000.0 * p * (1.0 - p)).sqrt();
        let deviation = (f64::from(crowns) - 50_000.0 * p).abs();
        assert!(deviation < 4.0 * sigma, "{missed} misses: {crowns}, expected {}", 50_000.0 * p);
    }
}

/// "Four stars or better within ten": a five-star drop resets the pity, and keeps its normal rate in the
/// forced draw.
#[test]
fn better_entry_resets_pity() {
    let mut banner = table("banner", vec![item("three", 90), item("four", 5), item("five", 5)]);
    banner.pities = vec![PityDef { or_better: 0b100, ..pity(1, 9) }];
    let tables = [banner];
    let mut fives = 0;
    for seed in 0..50_000 {
        let mut misses = Misses::new(tables.as_slice());
        misses.counts_mut()[0] = 9;
        let dropped = roll_items(&tables, &request(0, 1, seed), &mut misses).remove(0).0;
        assert_ne!(dropped, "three");
        assert_eq!(misses.counts_mut(), [0]);
        fives += u32::from(dropped == "five");
    }
    assert!((2_300..2_700).contains(&fives), "{fives} of 50,000, expected 2,500");
}

#[test]
fn failed_trials_count_against_the_limit() {
    let weight = Chance::new(1, Chance::ONE_IN_MAX).unwrap().pack();
    let tables = [table("rare", vec![EntryDef { weight, ..item("card", 0) }])];
    let rolled = |request: Roll<'_>| roll(tables.as_slice(), &request, &mut [], &mut Vec::new());
    assert_eq!(rolled(request(0, ROLLS_MAX, 1)), Ok(()));
    assert_eq!(rolled(request(0, u32::MAX, 1)), Err(LootError::TooManyRolls));
    assert_eq!(rolled(Roll { masks: &|_| 0, ..request(0, u32::MAX, 1) }), Ok(()));
}

/// A naive reference implementation that expands each unit of weight into one ticket.
struct Oracle<'a> {
    tables: &'a [TableDef],
    masks: &'a [u64],
    seed: u64,
    hash: u64,
    draw: u32,
    /// Misses by table and entry.
    misses: Vec<Vec<u32>>,
    out: Vec<(usize, usize, u32)>,
}

impl Oracle<'_> {
    fn number(&mut self, n: u64) -> u64 {
        let bits = rng::draw(self.seed, self.hash, self.draw);
        self.draw += 1;
        u64::try_from((u128::from(bits >> 32) * u128::from(n)) >> 32).unwrap()
    }

    fn ranged(&mut self, (min, max): (u32, u32)) -> u32 {
        if min == max { min } else { min + self.number(u64::from(max - min + 1)) as u32 }
    }

    fn award(&mut self, at: usize, index: usize) {
        let entry = &self.tables[at].entries[index];
        let count = self.ranged(entry.count);
        match entry.loot {
            Loot::Item(_) if count == 0 => {}
            Loot::Item(_) => self.out.push((at, index, count)),
            Loot::Table(inner) => self.request(usize::from(inner), count),
        }
    }

    fn trial(&mut self, at: usize, index: usize) {
        let table = &self.tables[at];
        let Some((n, d)) = table.entries[index].chance().map(Chance::fraction) else { return };
        let bits = rng::draw(self.seed, self.hash, self.draw);
        self.draw += 1;
        let pity = table.pities.iter().find(|pity| usize::from(pity.entry) == index);
        if u128::from(bits) < (u128::from(n) << 64).div_ceil(d.into())
            || pity.is_some_and(|pity| self.misses[at][index] >= pity.after)
        {
            self.misses[at][index] = 0;
            self.award(at, index);
        } else if pity.is_some() {
            self.misses[at][index] += 1;
        }
    }

    fn request(&mut self, at: usize, count: u32) {
        if count == 0 {
            return;
        }
        let table = &self.tables[at];
        let eligible = |index: usize| self.masks[at] >> index & 1 == 1;
        let available: Vec<bool> = (0..table.entries.len()).map(eligible).collect();
        for (index, available) in available.iter().enumerate() {
            if *available && table.entries[index].weight == 0 {
                self.award(at, index);
            }
        }
        for _ in 0..count {
            (0..available.len())
                .filter(|index| available[*index])
                .for_each(|index| self.trial(at, index));
            let weighted = table.entries.iter().map(|entry| !entry.guaranteed);
            let mut available: Vec<bool> = weighted.zip(&available).map(|(a, b)| a && *b).collect();
            for _ in 0..self.ranged(table.draws().range()) {
                if !available.contains(&true) {
                    break;
                }
                let mut tickets = Vec::new();
                let mut forced = None;
                for (index, entry) in
                    table.entries.iter().enumerate().filter(|(i, _)| available[*i])
                {
                    let mut weight = entry.weight;
                    let missed = self.misses[at][index];
                    let pity = table.pities.iter().find(|p| usize::from(p.entry) == index);
                    if let Some(pity) = pity
                        && missed >= pity.soft_from
                        && missed < pity.after
                    {
                        weight += pity.soft_step * (missed - pity.soft_from + 1);
                    }
                    tickets.extend(std::iter::repeat_n(index, weight as usize));
                }
                for pity in table.pities.iter().rev() {
                    let index = usize::from(pity.entry);
                    if available[index] && self.misses[at][index] >= pity.after {
                        forced = Some(pity);
                    }
                }
                let drawn = tickets[self.number(tickets.len() as u64) as usize];
                let resets = |pity: &PityDef, index: usize| {
                    usize::from(pity.entry) == index || pity.or_better >> index & 1 == 1
                };
                let index = match forced {
                    Some(pity) if !resets(pity, drawn) => usize::from(pity.entry),
                    _ => drawn,
                };
                for pity in &table.pities {
                    let missed = &mut self.misses[at][usize::from(pity.entry)];
                    if available[usize::from(pity.entry)] {
                        *missed = if resets(pity, index) { 0 } else { *missed + 1 };
                    }
                }
                available[index] = !table.draws().is_unique();
                self.award(at, index);
            }
        }
    }
}

/// Generates tables that refer only to later tables, and masks that leave each table rollable.
fn any_tables() -> impl Strategy<Value = (Vec<TableDef>, Vec<u64>)> {
    let entry = (0u32..6, 0u32..3, 0u32..3, any::<bool>(), 0u16..4);
    let pity = (0u16..5, 0u32..6, 0u32..4, 0u32..5, 0u64..64);
    let one = (
        prop::collection::vec(entry, 1..6),
        (0u32..2, 1u32..3),
        prop::collection::vec(pity, 0..4),
        any::<u64>(),
        (any::<bool>(), prop::collection::vec((1u64..8, any::<bool>()), 0..3)),
    );
    prop::collection::vec(one, 1..4).prop_map(|drawn| {
        let mut tables = Vec::new();
        let mut masks = Vec::new();
        let count = drawn.len();
        for (at, (entries, (min, spread), pities, mask, (is_unique, chances))) in
            drawn.into_iter().enumerate()
        {
            let mut entries: Vec<EntryDef> = entries
                .into_iter()
                .enumerate()
                .map(|(index, (weight, min, spread, nested, inner))| {
                    let inner = at + 1 + usize::from(inner);
                    let loot = match nested && inner < count {
                        true => Loot::Table(inner as u16),
                        false => Loot::Item(format!("{at}.{index}")),
                    };
                    // The first entry is always weighted, and the mask below keeps it eligible.
                    let weight = if index == 0 { weight + 1 } else { weight };
                    super::tests::entry(&format!("{at}.{index}"), loot, weight, (min, min + spread))
                })
                .collect();
            let weighted: Vec<u16> = (0..entries.len() as u16)
                .filter(|index| !entries[usize::from(*index)].guaranteed)
                .collect();
            let mut table_pities: Vec<PityDef> = Vec::new();
            let least = pities.len() as u32;
            for (entry, after, soft_from, soft_step, better) in pities {
                let entry = weighted[usize::from(entry) % weighted.len()];
                if table_pities.iter().all(|known| known.entry != entry) {
                    let after = after + least;
                    let soft_from = soft_from.min(after - 1);
                    let others = weighted.iter().filter(|other| **other != entry);
                    let or_better = better & others.fold(0_u64, |all, other| all | 1 << *other);
                    table_pities.push(PityDef { entry, after, soft_from, soft_step, or_better });
                }
            }
            for (sevenths, has_pity) in chances {
                let (index, chance) = (entries.len(), Chance::new(sevenths, 7).unwrap());
                table_pities.extend(has_pity.then(|| super::tests::pity(index as u16, 2)));
                entries.push(EntryDef {
                    name: format!("{at}.{index}"),
                    weight: chance.pack(),
                    guaranteed: true,
                    ..entries[0].clone()
                });
            }
            masks.push(mask | 1);
            let name = format!("table_{at}");
            let rolls = Draws::new((min, min + spread), is_unique).pack();
            tables.push(TableDef { name, entries, rolls, pities: table_pities, id: None });
        }
        (tables, masks)
    })
}

/// Converts per-pity miss counts into a matrix indexed by table and entry.
fn by_entry(tables: &[TableDef], misses: &Misses) -> Vec<Vec<u32>> {
    let mut found: Vec<Vec<u32>> =
        tables.iter().map(|table| vec![0; table.entries.len()]).collect();
    for (table, entry, count) in misses.iter(tables) {
        let at = tables.iter().position(|known| known.name == table).unwrap();
        let index = tables[at].entries.iter().position(|known| known.name == entry).unwrap();
        found[at][index] = count;
    }
    found
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 512, failure_persistence: None, ..ProptestConfig::default() })]

    #[test]
    fn rolls_match_oracle(
        (tables, masks) in any_tables(),
        seed in any::<u64>(),
        counts in prop::collection::vec(0u32..4, 1..6),
    ) {
        let mut misses = Misses::new(tables.as_slice());
        let mut oracle = Oracle {
            tables: &tables,
            masks: &masks,
            seed,
            hash: 42,
            draw: 3,
            misses: by_entry(&tables, &misses),
            out: Vec::new(),
        };
        for count in counts {
            let mask_of = |table: u16| masks[usize::from(table)];
            let roll = Roll { masks: &mask_of, ..request(0, count, seed) };
            let mut out = Vec::new();
            super::roll(tables.as_slice(), &roll, misses.counts_mut(), &mut out).unwrap();
            let found: Vec<_> = (out.iter())
                .map(|drop| (usize::from(drop.table), usize::from(drop.entry), drop.count))
                .collect();
            (oracle.draw, oracle.out) = (3, Vec::new());
            oracle.request(0, count);
            prop_assert_eq!(&found, &oracle.out);
            prop_assert_eq!(by_entry(&tables, &misses), oracle.misses.clone());
        }
    }

    /// Consecutive misses never exceed the threshold plus the number of pities declared earlier.
    #[test]
    fn pity_bounds_consecutive_misses(
        (tables, masks) in any_tables(),
        seeds in prop::collection::vec(any::<u64>(), 1..40),
    ) {
        let mut misses = Misses::new(tables.as_slice());
        for seed in seeds {
            let mask_of = |table: u16| masks[usize::from(table)];
            let roll = Roll { masks: &mask_of, ..request(0, 2, seed) };
            super::roll(tables.as_slice(), &roll, misses.counts_mut(), &mut Vec::new()).unwrap();
            let missed = by_entry(&tables, &misses);
            for (table, missed) in tables.iter().zip(missed) {
                for (before, pity) in table.pities.iter().enumerate() {
                    let missed = missed[usize::from(pity.entry)];
                    prop_assert!(missed <= pity.after + before as u32, "{missed} {pity:?}");
                }
            }
        }
    }

    /// Exporting miss counts by name and importing them again does not change later rolls.
    #[test]
    fn pity_state_round_trips_between_requests(
        (tables, masks) in any_tables(),
        seeds in prop::collection::vec((any::<u64>(), any::<bool>()), 1..20),
    ) {
        let tables = tables.as_slice();
        let (mut kept, mut restored) = (Misses::new(tables), Misses::new(tables));
        for (seed, store) in seeds {
            let mask_of = |table: u16| masks[usize::from(table)];
            let roll = Roll { masks: &mask_of, ..request(0, 1, seed) };
            prop_assert_eq!(roll_items(tables, &roll, &mut kept), roll_items(tables, &roll, &mut restored));
            if store {
                let stored: Vec<(String, String, u32)> = (restored.iter(tables))
                    .map(|(table, entry, count)| (table.to_owned(), entry.to_owned(), count))
                    .collect();
                restored = Misses::new(tables);
                for (table, entry, count) in stored {
                    restored.set(tables, &table, &entry, count.into()).unwrap();
                }
            }
            prop_assert_eq!(&kept, &restored);
        }
    }
}
