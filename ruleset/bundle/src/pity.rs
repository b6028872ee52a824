//! A player's pity counters: for each `pity` of the tables, the number of times its entry missed.
//!
//! The game server that owns the player stores this state with the player's record, passes it to
//! every roll and stores the result. Externally it is a small map from (table, entry) to misses. In
//! memory it is one counter per pity of one version, and it is converted to another version by
//! name.

use std::collections::BTreeMap;

use crate::limits::MISSES_MAX;
use crate::loot::Tables;

/// An error from importing a player's pity state. The counts are unchanged.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum PityError {
    /// No table of this name has a pity.
    #[error("no loot table `{table}` has a pity")]
    NoTable {
        /// The requested table name.
        table: String,
    },
    /// The table has no pity for this entry.
    #[error("loot table `{table}` has no pity for an entry `{entry}`")]
    NoEntry {
        /// Name of the table.
        table: String,
        /// The requested entry name.
        entry: String,
    },
    /// The miss count exceeds the limit.
    #[error("`{table}.{entry}` has {misses} misses, limit {MISSES_MAX}")]
    TooMany {
        /// Name of the table.
        table: String,
        /// Name of the entry.
        entry: String,
        /// The rejected count.
        misses: u64,
    },
}

/// One player's miss counts for one version's tables, with one counter per pity.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Misses {
    counts: Vec<u32>,
}

impl Misses {
    /// Creates zeroed counts. Allocates only if the tables have a pity.
    #[must_use]
    pub fn new<T: Tables + ?Sized>(tables: &T) -> Misses {
        Misses { counts: vec![0; tables.pity_count()] }
    }

    /// The counts, in declared order.
    #[must_use]
    pub fn counts(&self) -> &[u32] {
        &self.counts
    }

    /// Returns the counts mutably, for [`crate::loot::roll`].
    #[must_use]
    pub fn counts_mut(&mut self) -> &mut [u32] {
        &mut self.counts
    }

    /// Resets all counts to 0 without deallocating.
    pub fn clear(&mut self) {
        self.counts.fill(0);
    }

    /// Sets one count by name. Linear in the number of pities.
    ///
    /// # Errors
    /// See [`PityError`].
    pub fn set<T: Tables + ?Sized>(
        &mut self,
        tables: &T,
        table: &str,
        entry: &str,
        misses: u64,
    ) -> Result<(), PityError> {
        let names = |slot: usize| tables.pity_name(slot).unwrap_or_default();
        let slots = 0..self.counts.len();
        let Some(slot) = slots.clone().find(|slot| names(*slot) == (table, entry)) else {
            let table = truncate(table);
            return Err(match slots.into_iter().any(|slot| names(slot).0 == table) {
                true => PityError::NoEntry { table, entry: truncate(entry) },
                false => PityError::NoTable { table },
            });
        };
        let count = u32::try_from(misses).ok().filter(|count| *count <= MISSES_MAX);
        match (count, self.counts.get_mut(slot)) {
            (Some(count), Some(stored)) => *stored = count,
            _ => {
                let (table, entry) = (table.to_owned(), entry.to_owned());
                return Err(PityError::TooMany { table, entry, misses });
            }
        }
        Ok(())
    }

    /// Imports a player's saved counts, which may come from any version. Returns the counts that `tables` has
    /// no pity for, in input order; the caller should keep them for other versions. Costs one pass over the
    /// pities, plus a logarithmic lookup per count.
    ///
    /// # Errors
    /// `TooMany` for the first count over the limit, even of an unknown pity. No count is changed.
    pub fn restore<'n, T: Tables + ?Sized>(
        &mut self,
        tables: &T,
        counts: impl IntoIterator<Item = (&'n str, &'n str, u64)>,
    ) -> Result<Vec<(&'n str, &'n str, u64)>, PityError> {
        let slots = slots(tables);
        let (mut updated, mut unknown) = (self.clone(), Vec::new());
        for (table, entry, misses) in counts {
            if misses > MISSES_MAX.into() {
                let (table, entry) = (truncate(table), truncate(entry));
                return Err(PityError::TooMany { table, entry, misses });
            }
            match slots.get(&(table, entry)) {
                Some(slot) => updated.put(*slot, misses as u32),
                None => unknown.push((table, entry, misses)),
            }
        }
        *self = updated;
        Ok(unknown)
    }

    fn put(&mut self, slot: usize, misses: u32) {
        if let Some(stored) = self.counts.get_mut(slot) {
            *stored = misses;
        }
    }

    /// Table, entry and misses of every pity, in declared order.
    pub fn iter<'a, T: Tables + ?Sized>(
        &'a self,
        tables: &'a T,
    ) -> impl Iterator<Item = (&'a str, &'a str, u32)> {
        self.counts.iter().enumerate().filter_map(|(slot, count)| {
            let (table, entry) = tables.pity_name(slot)?;
            Some((table, entry, *count))
        })
    }

    /// Migrates the counts to another version by name. Removed pities are dropped; new ones start at 0.
    #[must_use]
    pub fn carry<A: Tables + ?Sized, B: Tables + ?Sized>(&self, from: &A, to: &B) -> Misses {
        let mut carried = Misses::new(to);
        let slots = slots(to);
        for (table, entry, count) in self.iter(from).filter(|(_, _, count)| *count > 0) {
            if let Some(slot) = slots.get(&(table, entry)) {
                carried.put(*slot, count);
            }
        }
        carried
    }
}

/// The slot of each pity by its table and entry.
fn slots<T: Tables + ?Sized>(tables: &T) -> BTreeMap<(&str, &str), usize> {
    let names = (0..tables.pity_count()).filter_map(|slot| Some((tables.pity_name(slot)?, slot)));
    names.collect()
}

fn truncate(name: &str) -> String {
    name.chars().take(128).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::ir::{EntryDef, Loot, PityDef, TableDef};

    fn table(name: &str, entries: &[&str], pities: &[u16]) -> TableDef {
        let entry = |name: &&str| EntryDef {
            name: (*name).into(),
            loot: Loot::Item((*name).into()),
            weight: 1,
            count: (1, 1),
            conditional: false,
            guaranteed: false,
        };
        let pity = |entry: &u16| PityDef { entry: *entry, after: 9, ..PityDef::default() };
        TableDef {
            name: name.into(),
            entries: entries.iter().map(entry).collect(),
            rolls: (1, 1),
            pities: pities.iter().map(pity).collect(),
            id: None,
        }
    }

    #[test]
    fn counts_are_named_bounded_and_carried_to_the_next_version() {
        let old = [table("a", &["x", "y"], &[1, 0]), table("b", &["x"], &[0])];
        let old = old.as_slice();
        let mut misses = Misses::new(old);
        misses.set(old, "a", "x", 7).unwrap();
        misses.set(old, "b", "x", u64::from(MISSES_MAX)).unwrap();
        let named: Vec<_> = misses.iter(old).collect();
        assert_eq!(named, [("a", "y", 0), ("a", "x", 7), ("b", "x", MISSES_MAX)]);

        let before = misses.clone();
        for (table, entry, count, expected) in [
            ("a", "x", u64::from(MISSES_MAX) + 1, "`a.x` has 1000001 misses, limit 1000000"),
            ("a", "z", 1, "loot table `a` has no pity for an entry `z`"),
            ("c", "x", 1, "no loot table `c` has a pity"),
        ] {
            let error = misses.set(old, table, entry, count).unwrap_err();
            assert_eq!(error.to_string(), expected);
        }
        assert_eq!(misses, before);

        let saved = [("a", "z", 9), ("a", "y", 4), ("c", "x", u64::from(MISSES_MAX))];
        let mut restored = Misses::new(old);
        assert_eq!(restored.restore(old, saved), Ok(vec![saved[0], saved[2]]));
        let named: Vec<_> = restored.iter(old).collect();
        assert_eq!(named, [("a", "y", 4), ("a", "x", 0), ("b", "x", 0)]);
        // Unknown pities are range-checked too, since the version that has them would reject the count.
        let error = misses.restore(old, [("a", "x", 1), ("c", "x", 1_000_001)]).unwrap_err();
        assert_eq!(error.to_string(), "`c.x` has 1000001 misses, limit 1000000");
        assert_eq!(misses, before);

        let new = [table("c", &["x"], &[0]), table("a", &["w", "x"], &[0, 1])];
        let carried = misses.carry(old, new.as_slice());
        let named: Vec<_> = carried.iter(new.as_slice()).collect();
        assert_eq!(named, [("c", "x", 0), ("a", "w", 0), ("a", "x", 7)]);
    }
}
