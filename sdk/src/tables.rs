//! A version's loot tables, read from its image once: a roll then checks no offset and no text.

use cairn_bundle::image::Image;
use cairn_bundle::loot::{Entry, Gives, Head, Pity, Tables};
use cairn_bundle::rng;

use crate::ImageBytes;

/// Every loot table of a version.
#[derive(Debug)]
pub(crate) struct Loot {
    tables: Vec<Table>,
    /// With the names of table and entry.
    pities: Vec<(Pity, String, String)>,
}

#[derive(Debug)]
struct Table {
    head: Head,
    /// Of its name.
    hash: u64,
    /// Entries that need no condition, bit by entry.
    unconditional: u64,
    /// The sum of all weights.
    total: u64,
    entries: Vec<Owned>,
}

/// An [`Entry`] that borrows nothing.
#[derive(Debug)]
struct Owned {
    /// An item, or else a table.
    gives: Result<Box<str>, u16>,
    weight: u32,
    count: (u32, u32),
}

impl Loot {
    /// Linear in all entries.
    pub(crate) fn of(image: &Image<ImageBytes>) -> Loot {
        let tables = (0..=u16::MAX).map_while(|index| Table::of(image, index));
        let pities = (0..).map_while(|slot| {
            let (table, entry) = image.pity_name(slot)?;
            Some((image.pity(slot)?, table.to_owned(), entry.to_owned()))
        });
        Loot { tables: tables.collect(), pities: pities.collect() }
    }

    /// The hash of a table's name.
    pub(crate) fn hash(&self, table: u16) -> u64 {
        self.table(table).map_or(0, |table| table.hash)
    }

    /// The entries of a table that need no condition, bit by entry.
    pub(crate) fn unconditional(&self, table: u16) -> u64 {
        self.table(table).map_or(0, |table| table.unconditional)
    }

    #[inline]
    fn table(&self, table: u16) -> Option<&Table> {
        self.tables.get(usize::from(table))
    }
}

impl Table {
    fn of(image: &Image<ImageBytes>, index: u16) -> Option<Table> {
        let (head, hash) = (image.head(index)?, rng::name_hash(image.table(index)?.name));
        let (mut entries, mut unconditional) = (Vec::with_capacity(head.entry_count), 0);
        for view in image.entries(index) {
            if !view.conditional && entries.len() < 64 {
                unconditional |= 1 << entries.len();
            }
            let Entry { gives, weight, count } = view.entry;
            let gives = match gives {
                Gives::Item(item) => Ok(item.into()),
                Gives::Table(inner) => Err(inner),
            };
            entries.push(Owned { gives, weight, count });
        }
        let total = entries.iter().take(64).map(|entry| u64::from(entry.weight)).sum();
        Some(Table { head, hash, unconditional, total, entries })
    }
}

impl Tables for Loot {
    #[inline]
    fn head(&self, table: u16) -> Option<Head> {
        Some(self.table(table)?.head)
    }

    #[inline]
    fn weight(&self, table: u16, index: usize) -> u32 {
        self.table(table).and_then(|table| table.entries.get(index)).map_or(0, |entry| entry.weight)
    }

    /// Few entries are left out, as a rule: their weights are taken from the sum of all.
    #[inline]
    fn weights(&self, table: u16, mask: u64) -> u64 {
        let Some(Table { head, total, entries, .. }) = self.table(table) else { return 0 };
        let (mut total, mut others) = (*total, !(mask | head.guaranteed));
        while let Some(entry) =
            entries.get(others.trailing_zeros() as usize).filter(|_| others != 0)
        {
            total -= u64::from(entry.weight);
            others &= others - 1;
        }
        total
    }

    #[inline]
    fn entry(&self, table: u16, index: usize) -> Option<Entry<'_>> {
        let Owned { gives, weight, count } = self.table(table)?.entries.get(index)?;
        let gives = match gives {
            Ok(item) => Gives::Item(item),
            Err(inner) => Gives::Table(*inner),
        };
        Some(Entry { gives, weight: *weight, count: *count })
    }

    #[inline]
    fn pity_count(&self) -> usize {
        self.pities.len()
    }

    #[inline]
    fn pity(&self, slot: usize) -> Option<Pity> {
        self.pities.get(slot).map(|(pity, ..)| *pity)
    }

    fn pity_name(&self, slot: usize) -> Option<(&str, &str)> {
        self.pities.get(slot).map(|(_, table, entry)| (table.as_str(), entry.as_str()))
    }
}
