//! Loot simulation: drops, frequencies and waiting times over millions of rolls, compared with the
//! declared odds.
//!
//! Each simulated roll requests one roll of a table with its own seed, like `cairn roll`. Every player makes
//! a fixed number of rolls and keeps pity counters between them. All rolls use [`crate::loot::roll`], as the
//! SDK does. Sums are integers, so the tally does not depend on the order of players or the number of
//! threads.
//!
//! [`odds`] computes the declared odds exactly. [`interval`] bounds how far the observed odds may
//! deviate, and [`plot`] draws both.

pub mod interval;
mod kernel;
pub mod odds;
pub mod plot;
mod stationary;
mod tally;
#[cfg(test)]
mod tests;
mod urn;
mod wide;

pub use tally::{Row, Tally, Worth};
pub use wide::Wide;

use std::ops::Range;

use crate::loot::{self, Gives, LootError, Roll, Tables};
use crate::{pity, rng};

/// Maximum number of rolls in one simulation.
pub const RUNS_MAX: u64 = 1_000_000_000;
/// Maximum number of rolls per player.
pub const ROLLS_PER_PLAYER_MAX: u32 = 1_000_000;
/// Default number of rolls per player, enough to exercise a long pity.
pub const ROLLS_PER_PLAYER: u32 = 1_000;
/// Maximum number of item entries that are reachable from one table.
pub const ROWS_MAX: usize = 4_096;

/// The parameters of a simulation.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Plan {
    /// Index of the table to roll.
    pub table: u16,
    /// Hash of the table's name, which keys rolls outside a rule.
    pub hash: u64,
    /// Total number of rolls, at most [`RUNS_MAX`].
    pub runs: u64,
    /// Rolls per player, from 1 to [`ROLLS_PER_PLAYER_MAX`]. The last player may have fewer.
    pub rolls_per_player: u32,
    /// The seed from which every draw is derived.
    pub seed: u64,
    /// Eligible entries by table.
    pub masks: Vec<u64>,
}

/// A table that cannot be simulated.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum SimError {
    /// A roll failed.
    #[error(transparent)]
    Loot(#[from] LootError),
    /// The table reaches more than [`ROWS_MAX`] entries.
    #[error("{actual} entries can drop from this table, limit {ROWS_MAX}")]
    TooManyRows {
        /// Number of reachable entries.
        actual: usize,
    },
}

impl Plan {
    /// Returns the number of simulated players.
    #[must_use]
    pub fn players(&self) -> u64 {
        self.runs.div_ceil(u64::from(self.rolls_per_player.max(1)))
    }

    /// The seed of one roll, counted from 0. Different rolls have different seeds.
    #[must_use]
    pub fn seed_of(&self, roll: u64) -> u64 {
        rng::rule_state(rng::seed_state(self.seed), roll)
    }

    /// Eligible entries of a table.
    #[must_use]
    pub fn mask(&self, table: u16) -> u64 {
        self.masks.get(usize::from(table)).copied().unwrap_or(u64::MAX)
    }

    /// Returns the reachable item entries as (table, entry) indexes. These are the rows of every result.
    ///
    /// # Errors
    /// A table that does not exist, nesting that is too deep, or too many entries.
    pub fn rows<T: Tables + ?Sized>(&self, tables: &T) -> Result<Vec<(u16, u16)>, SimError> {
        let mut rows = Vec::new();
        let mut stack = vec![(self.table, 0)];
        let mut seen = vec![self.table];
        while let Some((table, depth)) = stack.pop() {
            if depth > loot::DEPTH_MAX {
                return Err(LootError::TooDeep { table }.into());
            }
            let head = tables.head(table).ok_or(LootError::NoTable { table })?;
            for index in 0..head.entry_count.min(64) {
                if self.mask(table) >> index & 1 == 0 {
                    continue;
                }
                match tables
                    .entry(table, index)
                    .filter(|entry| entry.count.1 > 0)
                    .map(|entry| entry.gives)
                {
                    Some(Gives::Item(_)) => rows.push((table, index as u16)),
                    Some(Gives::Table(inner)) if !seen.contains(&inner) => {
                        seen.push(inner);
                        stack.push((inner, depth + 1));
                    }
                    _ => {}
                }
            }
        }
        // The root table comes first, then nested tables.
        rows.sort_by_key(|(table, entry)| (*table != self.table, *table, *entry));
        match rows.len() {
            actual if actual > ROWS_MAX => Err(SimError::TooManyRows { actual }),
            _ => Ok(rows),
        }
    }
}

/// Simulates a range of the plan's players and adds their drops to the tally. Takes time linear in their
/// rolls, which allocate only to grow the tally.
///
/// # Errors
/// If a roll fails. Earlier rolls remain in the tally.
pub fn players<T: Tables + ?Sized>(
    tables: &T,
    plan: &Plan,
    players: Range<u64>,
    tally: &mut Tally,
) -> Result<(), LootError> {
    let masks = |table| plan.mask(table);
    let mut misses = pity::Misses::new(tables);
    let mut drops = Vec::new();
    let per_player = u64::from(plan.rolls_per_player.max(1));
    for player in players {
        misses.clear();
        let first = player.saturating_mul(per_player);
        for roll in first..first.saturating_add(per_player).min(plan.runs) {
            drops.clear();
            let request = Roll {
                table: plan.table,
                count: 1,
                seed: plan.seed_of(roll),
                rule_hash: plan.hash,
                draw_base: 0,
                masks: &masks,
            };
            loot::roll(tables, &request, misses.counts_mut(), &mut drops)?;
            tally.roll(&drops);
        }
        tally.end_of_player();
    }
    Ok(())
}
