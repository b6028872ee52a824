//! A copy of a version's loot tables in which a roll checks no offset and no text.

use cairn_bundle::image::Image;
use cairn_bundle::loot::{Entry, Gives, Head, Pity, Tables};

use crate::ImageBytes;

/// Most memory of a copy: some thousand entries. More are rolled from the image, which all processes share.
const COPY_BYTES_MAX: usize = 256 << 10;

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
    /// The sum of the weights of all that are not guaranteed.
    total: u64,
    entries: Vec<Owned>,
}

/// An [`Entry`] that borrows nothing.
#[derive(Debug)]
struct Owned {
    gives: Gift,
    weight: u32,
    count: (u32, u32),
}

/// A [`Gives`] that borrows nothing.
#[derive(Debug)]
enum Gift {
    Item(Box<str>),
    Table(u16),
}

/// The bytes that a copy may still take.
struct Room(usize);

impl Room {
    /// For a `T` and its texts; `None` when they are too many.
    fn take<T>(&mut self, text_bytes: usize) -> Option<()> {
        self.0 = self.0.checked_sub(size_of::<T>() + text_bytes)?;
        Some(())
    }
}

impl Loot {
    /// `None` above [`COPY_BYTES_MAX`].
    pub(crate) fn of(image: &Image<ImageBytes>) -> Option<Loot> {
        let mut room = Room(COPY_BYTES_MAX);
        let tables = (0..=u16::MAX).take(image.table_count());
        let tables = tables.map(|index| Table::of(image, index, &mut room));
        let tables = tables.collect::<Option<_>>()?;
        let pities = (0..image.pity_count()).map(|slot| {
            let (table, entry) = image.pity_name(slot)?;
            room.take::<(Pity, String, String)>(table.len() + entry.len())?;
            Some((image.pity(slot)?, table.to_owned(), entry.to_owned()))
        });
        Some(Loot { tables, pities: pities.collect::<Option<_>>()? })
    }

    #[inline]
    fn table(&self, table: u16) -> Option<&Table> {
        self.tables.get(usize::from(table))
    }
}

impl Table {
    fn of(image: &Image<ImageBytes>, index: u16, room: &mut Room) -> Option<Table> {
        room.take::<Table>(0)?;
        let head = image.head(index)?;
        // A mask has no bit for more.
        let count = head.entry_count.min(64);
        let (mut entries, mut total) = (Vec::with_capacity(count), 0);
        for at in 0..count {
            let Entry { gives, weight, count } = image.entry(index, at)?;
            let (gives, text_bytes) = match gives {
                Gives::Item(item) => (Gift::Item(item.into()), item.len()),
                Gives::Table(inner) => (Gift::Table(inner), 0),
            };
            room.take::<Owned>(text_bytes)?;
            if head.guaranteed >> at & 1 == 0 {
                total += u64::from(weight);
            }
            entries.push(Owned { gives, weight, count });
        }
        Some(Table { head, total, entries })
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
            Gift::Item(item) => Gives::Item(item),
            Gift::Table(inner) => Gives::Table(*inner),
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
