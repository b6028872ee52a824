//! Computes a table's declared (exact) odds from its weights, without sampling.
//!
//! Without pity, rolls are independent, and one pass over the nested tables yields each entry's miss
//! probability and expected drops. With pity, a draw depends on earlier misses, so `kernel` models a player's
//! rolls as a Markov chain over miss counts, starting from zero. Weight ratios are treated as exact: real
//! rolls scale a 32-bit draw, with an error of at most 2⁻³² of the total weight. `urn` handles draws without
//! replacement.

use std::collections::BTreeMap;

use super::kernel::{Chain, Stopped};
use super::urn::{self, Ball};
use super::{Plan, SimError};
use crate::loot::{Chance, DEPTH_MAX, Draws, Gives, Head, LootError, Tables};

/// Maximum number of Markov states (combinations of miss counts). Beyond it, the odds are omitted.
pub const STATES_MAX: usize = 4_096;
/// Maximum number of steps for all rows, which takes a few seconds. A step evaluates one state for an entry,
/// or stores it. Beyond the limit, the odds are omitted.
pub const STEPS_MAX: u64 = 40_000_000;

/// The exact odds of one row per roll, averaged over all rolls of the plan.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub struct Declared {
    /// Probability that a roll drops the entry at least once.
    pub share: f64,
    /// Expected number of drops per roll.
    pub drops: f64,
    /// Expected number of items per roll.
    pub items: f64,
}

/// Computes the exact odds of each row. Returns `None` if that would exceed [`STATES_MAX`] or [`STEPS_MAX`].
///
/// # Errors
/// If a table does not exist, nests too deeply or has no eligible entry.
pub fn declared<T: Tables + ?Sized>(
    tables: &T,
    plan: &Plan,
    rows: &[(u16, u16)],
) -> Result<Option<Vec<Declared>>, SimError> {
    let mut steps = STEPS_MAX;
    declared_within(tables, plan, rows, &mut steps)
}

/// Like [`declared`], but deducts from a step budget that several tables can share.
///
/// # Errors
/// As [`declared`].
pub fn declared_within<T: Tables + ?Sized>(
    tables: &T,
    plan: &Plan,
    rows: &[(u16, u16)],
    steps: &mut u64,
) -> Result<Option<Vec<Declared>>, SimError> {
    compute(tables, plan, rows, (Basis::Plan, Grouping::Entry), steps)
}

/// Like [`declared_within`], in the long run, as in an odds sheet.
pub(crate) fn long_run<T: Tables + ?Sized>(
    tables: &T,
    plan: &Plan,
    rows: &[(u16, u16)],
    steps: &mut u64,
) -> Result<Option<Vec<Declared>>, SimError> {
    compute(tables, plan, rows, (Basis::LongRun, Grouping::Entry), steps)
}

/// Like [`declared`], as if no table had a pity.
///
/// # Errors
/// As [`declared`].
pub fn base<T: Tables + ?Sized>(
    tables: &T,
    plan: &Plan,
    rows: &[(u16, u16)],
) -> Result<Option<Vec<Declared>>, SimError> {
    compute(tables, plan, rows, (Basis::NoPity, Grouping::Entry), &mut { STEPS_MAX })
}

/// The odds of an item, from all entries that give it. A figure is `None` if computing it exceeds a limit.
#[derive(Clone, Copy, Debug, PartialEq)]
#[non_exhaustive]
pub struct ItemOdds<'a> {
    /// The item's name.
    pub item: &'a str,
    /// From [`amounts`], the range of the amount that one drop gives.
    pub amount: Option<(u32, u32)>,
    /// The odds as if no table had a pity.
    pub base: Option<Declared>,
    /// The long-run average for a player who keeps rolling this table.
    pub with_pity: Option<Declared>,
}

/// Computes the odds of every item that can drop. Only the plan's table and masks matter.
///
/// # Errors
/// As [`declared`] and [`Plan::rows`].
pub fn items<'a, T: Tables + ?Sized>(
    tables: &'a T,
    plan: &Plan,
) -> Result<Vec<ItemOdds<'a>>, SimError> {
    grouped(tables, plan, Grouping::Item)
}

/// Like [`items`], with separate odds for each `count` with which entries give an item.
///
/// # Errors
/// As [`items`].
pub fn amounts<'a, T: Tables + ?Sized>(
    tables: &'a T,
    plan: &Plan,
) -> Result<Vec<ItemOdds<'a>>, SimError> {
    grouped(tables, plan, Grouping::Amount)
}

fn grouped<'a, T: Tables + ?Sized>(
    tables: &'a T,
    plan: &Plan,
    grouping: Grouping,
) -> Result<Vec<ItemOdds<'a>>, SimError> {
    let (mut groups, mut rows) = (Vec::new(), Vec::new());
    for row in plan.rows(tables)? {
        if let Some(entry) = tables.entry(row.0, row.1.into())
            && let Gives::Item(item) = entry.gives
            && !groups.contains(&(item, grouping.amount(entry.count)))
        {
            groups.push((item, grouping.amount(entry.count)));
            rows.push(row);
        }
    }
    let on = |basis| compute(tables, plan, &rows, (basis, grouping), &mut { STEPS_MAX });
    let (base, with_pity) = (on(Basis::NoPity)?, on(Basis::LongRun)?);
    let odds = groups.into_iter().enumerate().map(|(at, (item, amount))| ItemOdds {
        item,
        amount,
        base: base.as_ref().map(|all| all[at]),
        with_pity: with_pity.as_ref().map(|all| all[at]),
    });
    Ok(odds.collect())
}

/// The entries for which a row stands.
#[derive(Clone, Copy, PartialEq)]
enum Grouping {
    Entry,
    /// All that give its item.
    Item,
    /// All that give its item with the same count.
    Amount,
}

impl Grouping {
    fn amount(self, count: (u32, u32)) -> Option<(u32, u32)> {
        (self == Grouping::Amount).then_some(count)
    }
}

/// The miss counts over which odds are averaged.
#[derive(Clone, Copy, PartialEq)]
enum Basis {
    NoPity,
    /// Those of the plan's players, who start at 0.
    Plan,
    LongRun,
}

fn compute<T: Tables + ?Sized>(
    tables: &T,
    plan: &Plan,
    rows: &[(u16, u16)],
    (basis, grouping): (Basis, Grouping),
    steps: &mut u64,
) -> Result<Option<Vec<Declared>>, SimError> {
    let (missed, expected) = (BTreeMap::new(), BTreeMap::new());
    let mut odds = Odds { tables, plan, grouping, missed, expected, steps: *steps };
    let chain = if basis == Basis::NoPity { Chain::default() } else { Chain::new(&odds)? };
    let mut all = vec![Declared { share: 1.0, drops: 0.0, items: 0.0 }; rows.len()];
    let mut computed = || {
        let parts = match basis {
            Basis::LongRun => chain.long_run(&mut odds)?,
            Basis::NoPity | Basis::Plan => vec![chain.occupancy(&mut odds)?],
        };
        for (declared, row) in all.iter_mut().zip(rows) {
            for part in &parts {
                let (missed, (drops, items)) = chain.row_odds(&mut odds, part, *row)?;
                declared.share -= missed;
                declared.drops += drops;
                declared.items += items;
            }
            odds.missed.clear();
            odds.expected.clear();
        }
        Ok(())
    };
    let computed = computed();
    *steps = odds.steps;
    match computed {
        Ok(()) => Ok(Some(all)),
        Err(Stopped::TooMany) => Ok(None),
        Err(Stopped::Loot(error)) => Err(error.into()),
    }
}

/// An entry's expected (drops, items) for a request of `k` rolls: `once + per_roll × k`.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Expected {
    once: (f64, f64),
    per_roll: (f64, f64),
}

impl Expected {
    /// Returns the mean over a range of roll counts. Zero rolls drop nothing, not even guaranteed entries.
    pub(super) fn mean_over(self, rolls: (u32, u32)) -> (f64, f64) {
        let (any, rolls) = (1.0 - p_zero(rolls), mean(rolls));
        (self.once.0 * any + self.per_roll.0 * rolls, self.once.1 * any + self.per_roll.1 * rolls)
    }
}

pub(super) struct Odds<'a, T: ?Sized> {
    pub(super) tables: &'a T,
    pub(super) plan: &'a Plan,
    grouping: Grouping,
    /// Per table, the probability of missing the current row with the guaranteed entries, and with one roll.
    missed: BTreeMap<u16, (f64, f64)>,
    expected: BTreeMap<u16, Expected>,
    /// The remaining step budget.
    pub(super) steps: u64,
}

/// Returns the uniform distribution over an inclusive range.
pub(super) fn uniform(range: (u32, u32)) -> impl Iterator<Item = (u32, f64)> {
    let count = f64::from(range.1.saturating_sub(range.0)) + 1.0;
    (range.0..=range.1).map(move |n| (n, 1.0 / count))
}

/// Returns the probability of drawing 0 from a range.
pub(super) fn p_zero(range: (u32, u32)) -> f64 {
    if range.0 == 0 { 1.0 / (f64::from(range.1) + 1.0) } else { 0.0 }
}

pub(super) fn mean(range: (u32, u32)) -> f64 {
    (f64::from(range.0) + f64::from(range.1)) / 2.0
}

impl<T: Tables + ?Sized> Odds<'_, T> {
    pub(super) fn spend(&mut self, steps: usize) -> Result<(), Stopped> {
        self.steps = self.steps.checked_sub(steps as u64).ok_or(Stopped::TooMany)?;
        Ok(())
    }

    /// Whether a drop of this entry is a drop of the row.
    pub(super) fn counts_for(&self, row: (u16, u16), table: u16, index: usize) -> bool {
        let group = |table, index| {
            self.tables
                .entry(table, index)
                .map(|entry| (entry.gives, self.grouping.amount(entry.count)))
        };
        row == (table, index as u16)
            || self.grouping != Grouping::Entry
                && group(row.0, usize::from(row.1)) == group(table, index)
    }

    pub(super) fn head(&self, table: u16, depth: u32) -> Result<Head, LootError> {
        if depth > DEPTH_MAX {
            return Err(LootError::TooDeep { table });
        }
        self.tables.head(table).ok_or(LootError::NoTable { table })
    }

    pub(super) fn eligible(&self, table: u16, head: &Head) -> Result<Eligible, LootError> {
        let mask = self.plan.mask(table);
        let (mut certain, mut trials, mut drawn) = (Vec::new(), Vec::new(), Vec::new());
        let mut weighted = 0;
        for index in 0..head.entry_count.min(64) {
            let guaranteed = head.guaranteed >> index & 1 == 1;
            weighted += usize::from(!guaranteed);
            match (mask >> index & 1 == 1, guaranteed) {
                (true, true) => match Chance::unpack(self.tables.weight(table, index)) {
                    Some(chance) => trials.push((index, chance.probability())),
                    None => certain.push(index),
                },
                (true, false) => drawn.push((index, self.tables.weight(table, index))),
                _ => {}
            }
        }
        if weighted > 0 && drawn.iter().all(|(_, weight)| *weight == 0) {
            return Err(LootError::NothingEligible { table, mask });
        }
        Ok(Eligible {
            guaranteed: certain,
            trials,
            weighted: drawn,
            draws: Draws::unpack(head.rolls),
        })
    }

    /// [`urn::expectation`] for one roll, from [`Ball::gain`] and [`Ball::later_gain_factor`] of each weighted entry.
    fn without_replacement(
        &mut self,
        eligible: &Eligible,
        values: impl Iterator<Item = (f64, f64)>,
    ) -> Result<f64, Stopped> {
        let balls = eligible.shares().zip(values).map(|(share, (gain, later_gain_factor))| Ball {
            share,
            gain,
            later_gain_factor,
        });
        let balls: Vec<Ball> = balls.filter(|ball| ball.share > 0.0).collect();
        let range = eligible.draws.range();
        self.spend(urn::steps(&balls, range.1))?;
        Ok(urn::expectation(&balls, range))
    }

    /// Returns the probability that a request for `k` rolls does not drop the row.
    pub(super) fn p_miss(
        &mut self,
        table: u16,
        k: u32,
        row: (u16, u16),
        depth: u32,
    ) -> Result<f64, Stopped> {
        let head = self.head(table, depth)?;
        if k == 0 {
            return Ok(1.0);
        }
        let (once, roll) = match self.missed.get(&table) {
            Some(known) => *known,
            None => {
                self.spend(head.entry_count)?;
                let eligible = self.eligible(table, &head)?;
                let mut once = 1.0;
                for index in &eligible.guaranteed {
                    once *= self.p_entry_miss(table, *index, row, depth)?;
                }
                let missed = eligible
                    .weighted
                    .iter()
                    .map(|(index, _)| self.p_entry_miss(table, *index, row, depth));
                let missed: Vec<f64> = missed.collect::<Result<_, _>>()?;
                let mut roll = if eligible.weighted.is_empty() {
                    1.0
                } else if eligible.draws.is_unique() {
                    // Only the first draw that drops the row counts.
                    let first = missed.iter().map(|missed| (1.0 - missed, *missed));
                    1.0 - self.without_replacement(&eligible, first)?.clamp(0.0, 1.0)
                } else {
                    let draw =
                        eligible.shares().zip(missed).map(|(share, missed)| share * missed).sum();
                    uniform(eligible.draws.range()).map(|(n, share)| share * power(draw, n)).sum()
                };
                for (index, chance) in &eligible.trials {
                    roll *= 1.0 - chance * (1.0 - self.p_entry_miss(table, *index, row, depth)?);
                }
                self.missed.insert(table, (once, roll));
                (once, roll)
            }
        };
        Ok(once * power(roll, k))
    }

    /// Returns the probability that selecting one entry does not drop the row.
    fn p_entry_miss(
        &mut self,
        table: u16,
        index: usize,
        row: (u16, u16),
        depth: u32,
    ) -> Result<f64, Stopped> {
        let Some(entry) = self.tables.entry(table, index) else { return Ok(1.0) };
        match entry.gives {
            Gives::Item(_) if self.counts_for(row, table, index) => Ok(p_zero(entry.count)),
            Gives::Item(_) => Ok(1.0),
            Gives::Table(inner) => {
                let count = entry.count;
                let mut missed = 0.0;
                for (k, share) in uniform(count) {
                    missed += share * self.p_miss(inner, k, row, depth + 1)?;
                }
                Ok(missed)
            }
        }
    }

    /// Returns the row's expected drops as a function of the number of rolls.
    pub(super) fn expected(
        &mut self,
        table: u16,
        row: (u16, u16),
        depth: u32,
    ) -> Result<Expected, Stopped> {
        let head = self.head(table, depth)?;
        if let Some(known) = self.expected.get(&table) {
            return Ok(*known);
        }
        self.spend(head.entry_count)?;
        let eligible = self.eligible(table, &head)?;
        let mut expected = Expected::default();
        for index in &eligible.guaranteed {
            let (drops, items) = self.expected_from(table, *index, row, depth)?;
            expected.once = (expected.once.0 + drops, expected.once.1 + items);
        }
        let gains = eligible
            .weighted
            .iter()
            .map(|(index, _)| self.expected_from(table, *index, row, depth));
        let gains: Vec<(f64, f64)> = gains.collect::<Result<_, _>>()?;
        if eligible.draws.is_unique() {
            expected.per_roll.0 =
                self.without_replacement(&eligible, gains.iter().map(|gain| (gain.0, 1.0)))?;
            expected.per_roll.1 =
                self.without_replacement(&eligible, gains.iter().map(|gain| (gain.1, 1.0)))?;
        } else {
            for (share, (drops, items)) in eligible.shares().zip(gains) {
                let share = share * mean(eligible.draws.range());
                expected.per_roll =
                    (expected.per_roll.0 + share * drops, expected.per_roll.1 + share * items);
            }
        }
        for (index, chance) in &eligible.trials {
            let (drops, items) = self.expected_from(table, *index, row, depth)?;
            expected.per_roll =
                (expected.per_roll.0 + chance * drops, expected.per_roll.1 + chance * items);
        }
        self.expected.insert(table, expected);
        Ok(expected)
    }

    fn expected_from(
        &mut self,
        table: u16,
        index: usize,
        row: (u16, u16),
        depth: u32,
    ) -> Result<(f64, f64), Stopped> {
        let Some(entry) = self.tables.entry(table, index) else { return Ok((0.0, 0.0)) };
        match entry.gives {
            Gives::Item(_) if self.counts_for(row, table, index) => {
                Ok((1.0 - p_zero(entry.count), mean(entry.count)))
            }
            Gives::Item(_) => Ok((0.0, 0.0)),
            Gives::Table(inner) => Ok(self.expected(inner, row, depth + 1)?.mean_over(entry.count)),
        }
    }
}

pub(super) struct Eligible {
    pub(super) guaranteed: Vec<usize>,
    /// Independent entries, with their chances.
    pub(super) trials: Vec<(usize, f64)>,
    /// Weighted entries, with their weights.
    pub(super) weighted: Vec<(usize, u32)>,
    pub(super) draws: Draws,
}

impl Eligible {
    /// Each weighted entry's share of the sum of the weights.
    fn shares(&self) -> impl Iterator<Item = f64> {
        let sum: f64 = self.weighted.iter().map(|(_, weight)| f64::from(*weight)).sum();
        self.weighted.iter().map(move |(_, weight)| f64::from(*weight) / sum)
    }
}

fn power(base: f64, exponent: u32) -> f64 {
    base.powi(i32::try_from(exponent).unwrap_or(i32::MAX))
}
