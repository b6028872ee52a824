//! A copy of a version's loot tables that a roll can read without validating offsets or strings.

use cairn_bundle::image::Image;
use cairn_bundle::loot::{self, Entry, Gives, Indexed, Pity, Source, Table as _, Tables as _};

use crate::ImageBytes;

/// Maximum size of the copy: a few thousand entries. Larger tables are rolled from the shared image.
const COPY_BYTES_MAX: usize = 256 << 10;

#[derive(Debug)]
pub(crate) struct Loot {
    tables: Vec<Table>,
    pity_count: usize,
}

#[derive(Debug)]
struct Table {
    /// Bit masks of the guaranteed entries and of the other entries.
    masks: (u64, u64),
    rolls: (u32, u32),
    /// Total weight of the entries that are not guaranteed.
    total: u64,
    entries: Vec<OwnedEntry>,
    pities: Vec<(usize, Pity)>,
}

/// An owned [`Entry`].
#[derive(Debug)]
struct OwnedEntry {
    gives: Reward,
    weight: u32,
    count: (u32, u32),
}

/// An owned [`Gives`].
#[derive(Debug)]
enum Reward {
    Item(Box<str>),
    Table(u16),
}

/// The remaining byte budget of a copy.
struct Budget(usize);

impl Budget {
    /// Charges for a `T` and its strings. Returns `None` if the budget is exceeded.
    fn take<T>(&mut self, text_bytes: usize) -> Option<()> {
        self.0 = self.0.checked_sub(size_of::<T>() + text_bytes)?;
        Some(())
    }
}

impl Loot {
    /// `None` above [`COPY_BYTES_MAX`].
    pub(crate) fn of(image: &Image<ImageBytes>) -> Option<Loot> {
        let mut budget = Budget(COPY_BYTES_MAX);
        let tables = (0..=u16::MAX).take(image.table_count());
        let tables = tables.map(|index| Table::of(image, index, &mut budget));
        Some(Loot { tables: tables.collect::<Option<_>>()?, pity_count: image.pity_count() })
    }
}

impl Table {
    fn of(image: &Image<ImageBytes>, index: u16, budget: &mut Budget) -> Option<Table> {
        budget.take::<Table>(0)?;
        let table = Indexed(image).table(index)?;
        let (masks, rolls) = (table.entries(), table.rolls());
        let mut entries = Vec::new();
        for at in 0..(masks.0 | masks.1).count_ones() as usize {
            let Entry { gives, weight, count } = table.entry(at)?;
            let (gives, text_bytes) = match gives {
                Gives::Item(item) => (Reward::Item(item.into()), item.len()),
                Gives::Table(inner) => (Reward::Table(inner), 0),
            };
            budget.take::<OwnedEntry>(text_bytes)?;
            entries.push(OwnedEntry { gives, weight, count });
        }
        let pities = table.pities().map(|pity| budget.take::<(usize, Pity)>(0).map(|()| pity));
        let pities = pities.collect::<Option<_>>()?;
        Some(Table { masks, rolls, total: table.weights(masks.1), entries, pities })
    }
}

impl<'a> Source<'a> for &'a Loot {
    #[inline]
    fn table(&self, table: u16) -> Option<impl loot::Table<'a> + use<'a>> {
        self.tables.get(usize::from(table))
    }

    #[inline]
    fn pity_count(&self) -> usize {
        self.pity_count
    }
}

impl<'a> loot::Table<'a> for &'a Table {
    #[inline]
    fn entries(self) -> (u64, u64) {
        self.masks
    }

    #[inline]
    fn rolls(self) -> (u32, u32) {
        self.rolls
    }

    #[inline]
    fn weight(self, index: usize) -> u32 {
        self.entries.get(index).map_or(0, |entry| entry.weight)
    }

    /// Subtracts the excluded weights from the total, since usually few entries are excluded.
    #[inline]
    fn weights(self, mask: u64) -> u64 {
        let (mut total, mut excluded) = (self.total, self.masks.1 & !mask);
        while excluded != 0 {
            total -= u64::from(self.weight(excluded.trailing_zeros() as usize));
            excluded &= excluded - 1;
        }
        total
    }

    #[inline]
    fn entry(self, index: usize) -> Option<Entry<'a>> {
        let OwnedEntry { gives, weight, count } = self.entries.get(index)?;
        let gives = match gives {
            Reward::Item(item) => Gives::Item(item),
            Reward::Table(inner) => Gives::Table(*inner),
        };
        Some(Entry { gives, weight: *weight, count: *count })
    }

    #[inline]
    fn pities(self) -> impl Iterator<Item = (usize, Pity)> {
        self.pities.iter().copied()
    }
}
