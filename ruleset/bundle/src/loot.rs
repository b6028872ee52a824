//! Rolling loot: guaranteed entries, then cumulative weights in declared order among the eligible
//! entries, with pity after enough misses.
//!
//! A roll is a pure function of (tables, seed, rule hash, first draw number, eligibility masks,
//! misses). It consumes draws one after the other, depth first. A request for rolls of a table
//! 1. gives each eligible guaranteed entry once, in declared order;
//! 2. for each roll asked: tries each eligible entry that has a [`Chance`], in declared order; draws how
//!    many entries when the table's `rolls` has a range, then draws that many entries by weight. Without
//!    replacement ([`Draws`]), a drawn entry is ineligible until the roll ends, which is early if none is left.
//!
//! A trial or a weighted entry takes one draw, whether a pity overrules it or not. An entry that is given
//! takes one more when its count has a range; a count of 0 gives nothing. An entry that gives a table is
//! a request for rolls of that table.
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

/// Most entries given or tried by one call, nested rolls included; more is [`LootError::TooManyRolls`].
pub const ROLLS_MAX: u32 = 100_000;
/// Deepest nesting of tables; more is [`LootError::TooDeep`].
pub const DEPTH_MAX: u32 = 16;

/// A roll that cannot be finished. What was rolled until then stays in the caller's vector, and
/// was counted in the caller's misses.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum LootError {
    /// No table has this index.
    #[error("loot table {table} does not exist")]
    NoTable {
        /// The index.
        table: u16,
    },
    /// The mask excludes every entry: it was not made for this table.
    #[error("loot table {table} has no eligible entry under mask {mask:#x}")]
    NothingEligible {
        /// The table.
        table: u16,
        /// Its mask.
        mask: u64,
    },
    /// The product of nested counts is over the limit.
    #[error("more than {ROLLS_MAX} rolls; lower the counts of nested tables")]
    TooManyRolls,
    /// Tables nest deeper than the limit, or in a circle.
    #[error("loot table {table} is nested deeper than {DEPTH_MAX}")]
    TooDeep {
        /// The innermost table.
        table: u16,
    },
    /// The misses are those of other tables. Nothing was rolled.
    #[error("{actual_count} counts of misses for tables with {expected_count} pities")]
    OtherMisses {
        /// Counts given.
        actual_count: usize,
        /// Pities there are.
        expected_count: usize,
    },
}

/// What one entry gives.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Gives<'a> {
    /// An item, by name.
    Item(&'a str),
    /// Rolls on another table.
    Table(u16),
}

/// One entry as the roller needs it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Entry<'a> {
    /// What it gives.
    pub gives: Gives<'a>,
    /// As [`EntryDef::weight`].
    pub weight: u32,
    /// Fewest and most.
    pub count: (u32, u32),
}

/// One table as the roller needs it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Head {
    /// How many entries it has.
    pub entry_count: usize,
    /// Bit by entry: the guaranteed ones, and those with a [`Chance`].
    pub guaranteed: u64,
    /// The draws for each roll asked; see [`Draws::unpack`].
    pub rolls: (u32, u32),
    /// Slot of its first pity among those of all tables.
    pub pity_first: usize,
    /// How many pities it has.
    pub pity_count: usize,
}

/// One pity as the roller needs it.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Pity {
    /// Index of the entry in the pity's table.
    pub entry: u16,
    /// Misses after which the next draw gives it.
    pub after: u32,
    /// Misses from which it weighs more.
    pub soft_from: u32,
    /// How much more for each.
    pub soft_step: u32,
    /// Other entries that end the wait as well, bit by entry.
    pub or_better: u64,
}

impl Pity {
    /// What it adds to its entry's weight after so many misses.
    #[must_use]
    pub fn extra(&self, misses: u32) -> u64 {
        match misses.checked_sub(self.soft_from) {
            Some(over) => u64::from(self.soft_step) * (u64::from(over) + 1),
            None => 0,
        }
    }

    /// Whether the wait is over when an entry falls.
    #[must_use]
    pub fn ends_with(&self, entry: usize) -> bool {
        entry == usize::from(self.entry) || (entry < 64 && self.or_better >> entry & 1 == 1)
    }
}

/// Where tables come from: a slice of definitions or an image.
pub trait Tables {
    /// The shape of a table; `None` when there is no such table.
    fn head(&self, table: u16) -> Option<Head>;
    /// The weight of an entry; 0 past the end.
    fn weight(&self, table: u16, index: usize) -> u32;
    /// The sum of the weights of some entries, bit by entry.
    fn weights(&self, table: u16, mask: u64) -> u64 {
        ones(mask).map(|at| u64::from(self.weight(table, at))).sum()
    }
    /// One entry; `None` past the end.
    fn entry(&self, table: u16, index: usize) -> Option<Entry<'_>>;
    /// How many pities all tables have: the length of what a player's misses take.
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

    /// Whether the table has a chance, draws without replacement or a count that may be 0. Releases
    /// before 0.5 would misread these, so they have their own segment and image formats.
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

/// An item that fell.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Drop<'a> {
    /// The table whose entry it was (the innermost one).
    pub table: u16,
    /// Index of the entry.
    pub entry: u16,
    /// Name of the item.
    pub item: &'a str,
    /// How many.
    pub count: u32,
}

/// A request to roll.
#[derive(Clone, Copy)]
pub struct Roll<'m> {
    /// The table.
    pub table: u16,
    /// How often; 0 gives nothing at all.
    pub count: u32,
    /// The seed of the evaluation.
    pub seed: u64,
    /// The hash of the rule that asks (or of the table's name when no rule does).
    pub rule_hash: u64,
    /// First draw number.
    pub draw_base: u32,
    /// Eligible entries of each table, bit by entry; all ones where nothing is conditional.
    pub masks: &'m dyn Fn(u16) -> u64,
}

/// Rolls and appends what fell, in order. `misses` is the player's state, one count per pity as
/// [`crate::pity::Misses`] keeps them, and is brought up to date.
///
/// # Errors
/// See [`LootError`]; an image made from a checked rule set, with misses of its own, only ever
/// runs into [`LootError::TooManyRolls`].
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
