//! Estimates expected drops without tracking pity counters, for comparisons that cannot afford `sim::odds`.
//!
//! The result is exact for tables without pity and `unique`. Each pity is modeled independently, at its
//! long-run rate. Draws without replacement use Rosén's approximation of successive sampling.

use std::collections::BTreeMap;

use crate::ir::{Loot, TableDef};
use crate::sim::ROLLS_PER_PLAYER;

/// The table index and entry index of an entry that drops an item.
pub(super) type Row = (usize, usize);
/// The average quantity of each row.
pub(super) type Drops = BTreeMap<Row, f64>;
/// The eligible entries by table. In other tables all are eligible.
pub(super) type Masks = BTreeMap<usize, u64>;

/// The tables of one version under one set of masks.
pub(super) struct Estimate<'a> {
    tables: &'a [TableDef],
    masks: Masks,
    /// Each table's drops per request and per roll.
    cache: BTreeMap<usize, [Drops; 2]>,
}

impl<'a> Estimate<'a> {
    pub(super) fn new(tables: &'a [TableDef], masks: Masks) -> Estimate<'a> {
        Estimate { tables, masks, cache: BTreeMap::new() }
    }

    /// The drops of one request for a range of rolls. An entry that cannot drop has the quantity 0.
    pub(super) fn drops(&mut self, table: usize, rolls: (u32, u32)) -> Drops {
        // Insert a placeholder first, so that a cycle of tables terminates.
        let parts = self.cache.insert(table, Default::default());
        let parts = parts.unwrap_or_else(|| self.parts(table));
        let none = if rolls.0 == 0 { 1.0 / (f64::from(rolls.1) + 1.0) } else { 0.0 };
        let mut drops = Drops::new();
        add(&mut drops, &parts[0], 1.0 - none);
        add(&mut drops, &parts[1], mean(rolls));
        self.cache.insert(table, parts);
        drops
    }

    fn parts(&mut self, index: usize) -> [Drops; 2] {
        let mut parts = <[Drops; 2]>::default();
        let Some(table) = self.tables.get(index) else { return parts };
        let mask = self.masks.get(&index).copied().unwrap_or(u64::MAX);
        for (at, (entry, times)) in table.entries.iter().zip(frequencies(table, mask)).enumerate() {
            let drops = match entry.loot {
                Loot::Item(_) => Drops::from([((index, at), mean(entry.count))]),
                Loot::Table(inner) => self.drops(inner.into(), entry.count),
            };
            let is_per_roll = !entry.guaranteed || entry.chance().is_some();
            add(&mut parts[usize::from(is_per_roll)], &drops, times);
        }
        parts
    }
}

fn add(sum: &mut Drops, drops: &Drops, times: f64) {
    drops.iter().for_each(|(row, quantity)| *sum.entry(*row).or_default() += quantity * times);
}

fn mean((min, max): (u32, u32)) -> f64 {
    f64::midpoint(min.into(), max.into())
}

/// Returns the expected number of times that a roll selects each entry.
fn frequencies(table: &TableDef, mask: u64) -> Vec<f64> {
    let bit = |mask: u64, at: usize| (mask >> (at % 64) & 1) as f64;
    let entries = || table.entries.iter().enumerate();
    let weights: Vec<f64> =
        entries().map(|(at, entry)| f64::from(entry.draw_weight()) * bit(mask, at)).collect();
    let total: f64 = weights.iter().sum();
    let pity = |at: usize| table.pities.iter().find(|pity| usize::from(pity.entry) == at);
    let with_pity = |at: usize, weight: f64, total: f64| {
        let pity = pity(at).filter(|_| weight > 0.0)?;
        let better: f64 = entries().map(|(at, _)| weights[at] * bit(pity.or_better, at)).sum();
        let (mut waiting, mut draws, mut hits) = (1.0, 0.0, 0.0);
        for misses in 0..=pity.after.min(ROLLS_PER_PLAYER) {
            let steps = (misses + 1).saturating_sub(pity.soft_from);
            let extra = f64::from(pity.soft_step) * f64::from(steps);
            let hit = if misses == pity.after { 1.0 } else { (weight + extra) / (total + extra) };
            draws += waiting;
            hits += waiting * hit;
            waiting *= (1.0 - hit - better / (total + extra)).max(0.0);
        }
        Some(hits / draws)
    };
    let raised: Vec<Option<f64>> =
        entries().map(|(at, _)| with_pity(at, weights[at], total)).collect();
    let left = (1.0 - raised.iter().flatten().sum::<f64>()).max(0.0);
    let others: f64 =
        entries().filter(|(at, _)| pity(*at).is_none()).map(|(at, _)| weights[at]).sum();
    let shares: Vec<f64> = entries()
        .map(|(at, _)| raised[at].unwrap_or(left * weights[at] / others.max(1.0)))
        .collect();
    let draws = mean(table.draws().range());
    let drawn = match table.draws().is_unique() && draws > 1.0 {
        true => without_replacement(&shares, draws),
        false => shares.iter().map(|share| share * draws).collect(),
    };
    let times = entries().map(|(at, entry)| match entry.chance() {
        Some(chance) => {
            let chance = chance.probability() * bit(mask, at);
            with_pity(at, chance, 1.0).unwrap_or(chance)
        }
        None if entry.guaranteed => bit(mask, at),
        None => drawn[at],
    });
    times.collect()
}

/// Each entry is drawn with the probability 1 − exp(−share × t), for the t at which these add up to `draws`.
fn without_replacement(shares: &[f64], draws: f64) -> Vec<f64> {
    let at = |log_t: f64| shares.iter().map(move |share| 1.0 - (-share * log_t.exp()).exp());
    let (mut low, mut high) = (0.0, 32.0);
    for _ in 0..48 {
        let middle = f64::midpoint(low, high);
        (low, high) = if at(middle).sum::<f64>() < draws { (middle, high) } else { (low, middle) };
    }
    at(high).collect()
}
