//! Rolling loot: guaranteed entries, then cumulative weights in declared order among the eligible
//! entries, with pity after enough misses.
//!
//! A roll is a pure function of (tables, seed, rule hash, first draw number, eligibility masks,
//! misses). It consumes draws one after the other, depth first. A request for rolls of a table
//! 1. drops each eligible guaranteed entry once, in declaration order;
//! 2. for each requested roll: tries each eligible entry that has a [`Chance`], in declaration order; picks
//!    the number of draws if the table's `rolls` is a range; then draws that many entries by weight. Without
//!    replacement ([`Draws`]), a drawn entry is ineligible for the rest of the roll, which ends early if none
//!    is left.
//!
//! A trial or a weighted selection consumes one draw, even if a pity overrides the result. A dropped entry
//! consumes another if its count is a range; a count of 0 drops nothing. An entry that refers to a table
//! starts a nested request.
//!
//! The pity of an entry with a chance counts its failed trials, and is independent of all others.
//! Any other pity counts the draws of its own table that missed its entry, and anything better, while the entry was
//! eligible. The first declared pity that has reached its threshold decides the next draw. Because each
//! `after` is at least the number of pities in its table, a pity queued behind others misses at most one
//! extra draw for each pity declared before it. Cost is linear in the entries visited and bounded by
//! [`ROLLS_MAX`]; only the drops are allocated.

mod chance;
mod draws;
mod roller;

use crate::ir::{EntryDef, Loot, TableDef};
pub use chance::Chance;
pub use draws::Draws;
use roller::ones;
pub use roller::{Indexed, Source, Table, roll_each};

/// Maximum number of entries dropped or tried per call, including nested rolls ([`LootError::TooManyRolls`]).
pub const ROLLS_MAX: u32 = 100_000;
/// Maximum nesting depth of tables ([`LootError::TooDeep`]).
pub const DEPTH_MAX: u32 = 16;

/// An error that aborts a roll. Earlier drops and miss count updates are not undone.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum LootError {
    /// No table has this index.
    #[error("loot table {table} does not exist")]
    NoTable {
        /// The requested index.
        table: u16,
    },
    /// The mask excludes every entry: it was not made for this table.
    #[error("loot table {table} has no eligible entry under mask {mask:#x}")]
    NothingEligible {
        /// Index of the table.
        table: u16,
        /// The eligibility mask.
        mask: u64,
    },
    /// The product of nested counts is over the limit.
    #[error("more than {ROLLS_MAX} rolls; lower the counts of nested tables")]
    TooManyRolls,
    /// Tables are nested too deeply or form a cycle.
    #[error("loot table {table} is nested deeper than {DEPTH_MAX}")]
    TooDeep {
        /// The innermost table.
        table: u16,
    },
    /// The miss counts belong to a different set of tables. Nothing was rolled.
    #[error("{actual_count} counts of misses for tables with {expected_count} pities")]
    OtherMisses {
        /// Number of miss counts passed.
        actual_count: usize,
        /// Number of pities in the tables.
        expected_count: usize,
    },
}

/// The reward of an entry.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Gives<'a> {
    /// An item, by name.
    Item(&'a str),
    /// Rolls on another table.
    Table(u16),
}

/// The roller's view of an entry.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Entry<'a> {
    /// The item or nested table.
    pub gives: Gives<'a>,
    /// As [`EntryDef::weight`].
    pub weight: u32,
    /// Minimum and maximum quantity.
    pub count: (u32, u32),
}

/// The roller's view of a table's header.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Head {
    /// Number of entries.
    pub entry_count: usize,
    /// Bitmask of the entries that are guaranteed or have a [`Chance`].
    pub guaranteed: u64,
    /// Packed number of draws per roll; see [`Draws::unpack`].
    pub rolls: (u32, u32),
    /// Global slot of the table's first pity.
    pub pity_first: usize,
    /// Number of pities in the table.
    pub pity_count: usize,
}

/// The roller's view of a pity.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Pity {
    /// Index of the entry in the pity's table.
    pub entry: u16,
    /// Number of misses after which the next draw is forced to the entry.
    pub after: u32,
    /// Number of misses at which soft pity starts.
    pub soft_from: u32,
    /// Weight added per miss from `soft_from` on.
    pub soft_step: u32,
    /// Bitmask of other entries that also reset the miss count.
    pub or_better: u64,
}

impl Pity {
    /// Returns the weight that soft pity adds to the entry after `misses` misses.
    #[must_use]
    pub fn extra(&self, misses: u32) -> u64 {
        match misses.checked_sub(self.soft_from) {
            Some(over) => u64::from(self.soft_step) * (u64::from(over) + 1),
            None => 0,
        }
    }

    /// Whether drawing `entry` resets the miss count.
    #[must_use]
    pub fn ends_with(&self, entry: usize) -> bool {
        entry == usize::from(self.entry) || (entry < 64 && self.or_better >> entry & 1 == 1)
    }
}

/// Read access to loot tables, implemented by a slice of definitions and by an image.
pub trait Tables {
    /// The shape of a table; `None` when there is no such table.
    fn head(&self, table: u16) -> Option<Head>;
    /// The weight of an entry; 0 past the end.
    fn weight(&self, table: u16, index: usize) -> u32;
    /// Returns the total weight of the entries in `mask`.
    fn weights(&self, table: u16, mask: u64) -> u64 {
        ones(mask).map(|at| u64::from(self.weight(table, at))).sum()
    }
    /// One entry; `None` past the end.
    fn entry(&self, table: u16, index: usize) -> Option<Entry<'_>>;
    /// Returns the number of pities in all tables, which is also the number of miss counts per player.
    fn pity_count(&self) -> usize;
    /// The pity at a slot, tables in order, pities in declared order; `None` past the end.
    fn pity(&self, slot: usize) -> Option<Pity>;
    /// Names of the table and of the entry of the pity at a slot.
    fn pity_name(&self, slot: usize) -> Option<(&str, &str)>;
}

impl EntryDef {
    /// The entry's own chance on each roll, if it drops independently of the others.
    #[must_use]
    pub fn chance(&self) -> Option<Chance> {
        Chance::unpack(self.weight).filter(|_| self.guaranteed)
    }

    /// The entry's weight in a draw; 0 if it is guaranteed or has a chance.
    #[must_use]
    pub fn draw_weight(&self) -> u32 {
        if self.guaranteed { 0 } else { self.weight }
    }
}

impl TableDef {
    /// The weighted draws of one roll.
    #[must_use]
    pub fn draws(&self) -> Draws {
        Draws::unpack(self.rolls)
    }

    /// Whether the table has a chance, draws without replacement or a count that may be 0. Such
    /// tables have their own segment and image formats.
    #[must_use]
    pub fn is_extended(&self) -> bool {
        self.draws().is_unique()
            || self.entries.iter().any(|entry| entry.chance().is_some() || entry.count.0 == 0)
    }
}

impl Tables for [TableDef] {
    fn head(&self, table: u16) -> Option<Head> {
        let (before, rest) = self.split_at_checked(usize::from(table))?;
        let table = rest.first()?;
        let guaranteed = (table.entries.iter().take(64).enumerate())
            .fold(0, |mask, (at, entry)| mask | u64::from(entry.guaranteed) << at);
        Some(Head {
            entry_count: table.entries.len(),
            guaranteed,
            rolls: table.rolls,
            pity_first: before.pity_count(),
            pity_count: table.pities.len(),
        })
    }

    fn weight(&self, table: u16, index: usize) -> u32 {
        let table = self.get(usize::from(table));
        table.and_then(|table| table.entries.get(index)).map_or(0, |entry| entry.weight)
    }

    fn entry(&self, table: u16, index: usize) -> Option<Entry<'_>> {
        let entry = self.get(usize::from(table))?.entries.get(index)?;
        let gives = match &entry.loot {
            Loot::Item(name) => Gives::Item(name),
            Loot::Table(table) => Gives::Table(*table),
        };
        Some(Entry { gives, weight: entry.weight, count: entry.count })
    }

    fn pity_count(&self) -> usize {
        self.iter().map(|table| table.pities.len()).sum()
    }

    fn pity(&self, slot: usize) -> Option<Pity> {
        let pity = self.iter().flat_map(|table| &table.pities).nth(slot)?;
        Some(Pity {
            entry: pity.entry,
            after: pity.after,
            soft_from: pity.soft_from,
            soft_step: pity.soft_step,
            or_better: pity.or_better,
        })
    }

    fn pity_name(&self, slot: usize) -> Option<(&str, &str)> {
        let all = self.iter().flat_map(|table| table.pities.iter().map(move |p| (table, p)));
        let (table, pity) = all.into_iter().nth(slot)?;
        let entry = table.entries.get(usize::from(pity.entry))?;
        Some((&table.name, &entry.name))
    }
}

/// A dropped item.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Drop<'a> {
    /// Index of the innermost table, which contains the entry.
    pub table: u16,
    /// Index of the entry.
    pub entry: u16,
    /// Name of the item.
    pub item: &'a str,
    /// Quantity dropped.
    pub count: u32,
}

/// A request to roll.
#[derive(Clone, Copy)]
pub struct Roll<'m> {
    /// Index of the table.
    pub table: u16,
    /// Number of rolls. 0 drops nothing, not even guaranteed entries.
    pub count: u32,
    /// The seed of the evaluation.
    pub seed: u64,
    /// Name hash of the requesting rule, or of the table if it is rolled directly.
    pub rule_hash: u64,
    /// First draw number.
    pub draw_base: u32,
    /// Returns a table's bitmask of eligible entries: all ones if no entry is conditional.
    pub masks: &'m dyn Fn(u16) -> u64,
}

/// Rolls a table and appends the drops to `out`, in order. Updates `misses`, the player's miss count per
/// pity, in the layout of [`crate::pity::Misses`].
///
/// # Errors
/// See [`LootError`]. With a checked rule set and matching miss counts, only [`LootError::TooManyRolls`] is
/// possible.
#[inline]
pub fn roll<'a, T: Tables + ?Sized>(
    tables: &'a T,
    request: &Roll<'_>,
    misses: &mut [u32],
    out: &mut Vec<Drop<'a>>,
) -> Result<(), LootError> {
    roll_each(&Indexed(tables), request, misses, |drop| out.push(drop))
}

#[cfg(test)]
mod tests;
