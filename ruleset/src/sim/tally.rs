//! Drop tallies, as integers that can be summed in any order.

use std::collections::BTreeMap;

use super::wide::Wide;
use crate::loot::Drop;

/// Simulation counts for one entry.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Row {
    /// Number of rolls that dropped the entry at least once.
    pub hits: u64,
    /// Total number of drops.
    pub drops: u64,
    /// Total number of items dropped.
    pub items: u64,
    /// Histogram of each player's longest drought (run of misses), from length to number of players.
    pub droughts: BTreeMap<u32, u64>,
}

impl Row {
    /// Returns a quantile, given in thousandths, of the players' longest droughts.
    #[must_use]
    pub fn drought(&self, thousandths: u64) -> u32 {
        let players: u64 = self.droughts.values().sum();
        let rank = (players * thousandths).div_ceil(1_000).max(1);
        let mut seen = 0;
        for (length, count) in &self.droughts {
            seen += count;
            if seen >= rank {
                return *length;
            }
        }
        0
    }

    fn add(&mut self, other: &Row) {
        self.hits += other.hits;
        self.drops += other.drops;
        self.items += other.items;
        for (length, count) in &other.droughts {
            *self.droughts.entry(*length).or_default() += count;
        }
    }
}

/// The total value of rolls, in millionths. The sums are exact and cannot overflow: a roll drops fewer than
/// 2³¹ items of less than 2⁶³ millionths each, and there are at most 2³⁰ rolls.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Worth {
    /// Sum of the rolls' values.
    pub sum: i128,
    /// Sum of the squared values, for the variance.
    pub squares: Wide,
}

/// The accumulated results of simulated rolls.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Tally {
    /// Number of rolls.
    pub rolls: u64,
    /// The counts of each row.
    pub rows: Vec<Row>,
    /// The value of the drops.
    pub worth: Worth,
    /// Row of each table and entry; tables without rows are empty.
    index: Vec<Vec<u32>>,
    /// Value of one item of each row, in millionths.
    values: Vec<i64>,
    /// The current player's current and longest run of misses, per row.
    streaks: Vec<(u32, u32)>,
    /// The one-based number of the last roll that hit each row.
    last_hit: Vec<u64>,
}

const NONE: u32 = u32::MAX;

impl Tally {
    /// Creates an empty tally. `values` has the value of one item of each row; missing values are 0.
    #[must_use]
    pub fn new(rows: &[(u16, u16)], values: &[i64]) -> Tally {
        let mut index: Vec<Vec<u32>> = Vec::new();
        for (number, (table, entry)) in rows.iter().enumerate() {
            let (table, entry) = (usize::from(*table), usize::from(*entry));
            if index.len() <= table {
                index.resize(table + 1, Vec::new());
            }
            if index[table].len() <= entry {
                index[table].resize(entry + 1, NONE);
            }
            index[table][entry] = number as u32;
        }
        let mut values = values.to_vec();
        values.resize(rows.len(), 0);
        Tally {
            rows: vec![Row::default(); rows.len()],
            streaks: vec![(0, 0); rows.len()],
            last_hit: vec![0; rows.len()],
            index,
            values,
            ..Tally::default()
        }
    }

    /// Records one roll of the current player.
    pub(super) fn roll(&mut self, drops: &[Drop<'_>]) {
        self.rolls += 1;
        let mut worth = 0_i128;
        for drop in drops {
            let row = self.index.get(usize::from(drop.table));
            let row = row.and_then(|table| table.get(usize::from(drop.entry)));
            let Some(at) = row.filter(|row| **row != NONE).map(|row| *row as usize) else {
                continue;
            };
            let row = &mut self.rows[at];
            row.drops += 1;
            row.items += u64::from(drop.count);
            worth += i128::from(self.values[at]) * i128::from(drop.count);
            if self.last_hit[at] != self.rolls {
                self.last_hit[at] = self.rolls;
                row.hits += 1;
            }
        }
        self.worth.sum += worth;
        self.worth.squares += Wide::square(worth);
        for (streak, last) in self.streaks.iter_mut().zip(&self.last_hit) {
            streak.0 = if *last == self.rolls { 0 } else { streak.0 + 1 };
            streak.1 = streak.1.max(streak.0);
        }
    }

    /// Records the current player's longest droughts, and resets them for the next player.
    pub(super) fn end_of_player(&mut self) {
        for (row, streak) in self.rows.iter_mut().zip(&mut self.streaks) {
            *row.droughts.entry(streak.1).or_default() += 1;
            *streak = (0, 0);
        }
    }

    /// Merges a tally of other players into this one.
    pub fn add(&mut self, other: &Tally) {
        self.rolls += other.rolls;
        self.worth.sum += other.worth.sum;
        self.worth.squares += other.worth.squares;
        for (row, other) in self.rows.iter_mut().zip(&other.rows) {
            row.add(other);
        }
    }

    /// Returns a roll's mean value in millionths, and its margin of error for the z-score `z`.
    #[must_use]
    pub fn mean_worth(&self, z: f64) -> (f64, f64) {
        let rolls = self.rolls.max(1);
        let mean = self.worth.sum as f64 / rolls as f64;
        // Compute n·Σx² − (Σx)² in integers, so that equal values have exactly zero variance.
        let spread = self.worth.squares.times(rolls) - Wide::square(self.worth.sum);
        let variance = spread.to_f64() / (rolls as f64 * rolls as f64);
        (mean, z * (variance / rolls as f64).sqrt())
    }
}
