//! A drop list as a tree, independent of its source format, and its conversion to loot tables.

use super::document::Node;
use super::ratio::{self, Ratio};
use super::report::{Effect, Marks};
use super::source::{self, Entry, Payout, Table};
use super::table_names::TableNames;
use crate::data::number::Exact;
use crate::lang::limits::ENTRY_COUNT_MAX;
use crate::loot::Chance;

/// An inclusive range of equally likely numbers.
pub(super) type Count = (u32, u32);

/// The drops of one roll.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Drops {
    Nothing,
    Item(String, Count),
    /// A roll on the table with this name.
    Table(String),
    /// Draws by weight; without replacement if `is_unique`.
    Weighted {
        rolls: Count,
        is_unique: bool,
        entries: Vec<(u64, Drops)>,
    },
    /// One trial for each entry.
    Independent(Vec<(Chance, Drops)>),
    /// Several rolls. Their number comes from one of the ranges, which are equally likely.
    Repeated(Vec<Count>, Box<Drops>),
}

/// An entry with its weight or chance.
pub(super) struct Candidate<'a> {
    pub(super) odds: Ratio,
    pub(super) drops: Drops,
    /// The location for reports of rounding.
    pub(super) node: &'a Node,
}

impl Drops {
    /// One of the candidates, by weight.
    pub(super) fn weighted(mut candidates: Vec<Candidate<'_>>, marks: &mut Marks) -> Drops {
        candidates.retain(|one| one.odds != Ratio::ZERO);
        if candidates.iter().all(|one| one.drops == Drops::Nothing) {
            return Drops::Nothing;
        }
        let odds: Vec<Ratio> = candidates.iter().map(|one| one.odds).collect();
        let (weights, is_rounded) = ratio::weights(&odds);
        if is_rounded {
            for (one, weight) in candidates.iter().zip(&weights) {
                report_rounding(one.node, Effect::of_rounding(*weight as f64), marks);
            }
        }
        let entries = weights.into_iter().zip(candidates.into_iter().map(|one| one.drops));
        Drops::Weighted { rolls: (1, 1), is_unique: false, entries: entries.collect() }
    }

    /// Each candidate with its own chance.
    pub(super) fn independent(candidates: Vec<Candidate<'_>>, marks: &mut Marks) -> Drops {
        let mut entries = Vec::new();
        for one in candidates.into_iter().filter(|one| one.drops != Drops::Nothing) {
            let Some((chance, is_rounded)) = one.odds.chance() else { continue };
            if is_rounded {
                report_rounding(one.node, one.odds.effect_of_rounding(), marks);
            }
            entries.push((chance, one.drops));
        }
        if entries.is_empty() { Drops::Nothing } else { Drops::Independent(entries) }
    }

    /// The first candidate whose trial succeeds. Each candidate adds a level of nesting.
    pub(super) fn first_success(candidates: Vec<Candidate<'_>>, marks: &mut Marks) -> Drops {
        candidates.into_iter().rfold(Drops::Nothing, |later, one| {
            let odds = one.odds.complement().unwrap_or(Ratio::ZERO);
            let otherwise = Candidate { odds, drops: later, node: one.node };
            Drops::weighted(vec![one, otherwise], marks)
        })
    }

    pub(super) fn repeated(self, times: Count) -> Drops {
        match (self, times) {
            (Drops::Nothing, _) | (_, (_, 0)) => Drops::Nothing,
            (drops, (1, 1)) => drops,
            (Drops::Weighted { rolls: (1, 1), is_unique, entries }, rolls) => {
                Drops::Weighted { rolls, is_unique, entries }
            }
            (drops, times) => Drops::Repeated(vec![times], Box::new(drops)),
        }
    }

    /// Draws the repeat count as a rounded uniform real number, so both ends are half as likely as the
    /// numbers between them.
    pub(super) fn repeated_rounding(self, (min, max): Count) -> Drops {
        if max < min + 2 || self == Drops::Nothing {
            return self.repeated((min, max));
        }
        Drops::Repeated(vec![(min, max - 1), (min + 1, max)], Box::new(self))
    }

    /// The table `name`, followed by the tables nested in it.
    pub(super) fn into_tables(
        self,
        name: &str,
        id: Option<String>,
        names: &mut TableNames,
    ) -> Vec<Table> {
        let mut builder = Builder { root: name, names, tables: Vec::new() };
        builder.table(name.to_owned(), id, self);
        builder.tables.rotate_right(1);
        builder.tables
    }

    /// Removes outer levels that always give their only entry.
    fn unwrapped(self) -> Drops {
        match self {
            Drops::Weighted { rolls: (1, 1), mut entries, .. } if entries.len() == 1 => {
                entries.remove(0).1.unwrapped()
            }
            Drops::Independent(mut entries)
                if entries.len() == 1 && entries[0].0.fraction() == (1, 1) =>
            {
                entries.remove(0).1.unwrapped()
            }
            drops => drops,
        }
    }
}

/// Parses one end of a [`Count`] from the field `name`.
pub(super) fn count(text: &str, name: &str, limit: u32) -> Result<u32, String> {
    let whole = Exact::parse(text.trim()).ok().and_then(Exact::to_i64);
    let count = whole.and_then(|whole| u32::try_from(whole).ok()).filter(|count| *count <= limit);
    count.ok_or_else(|| format!("`{name}` is not an integer from 0 to {limit}"))
}

fn entry(payout: Payout, count: Count) -> Entry {
    Entry { payout, weight: None, chance: None, count, when: None, fields: Vec::new() }
}

fn report_rounding(node: &Node, effect: Effect, marks: &mut Marks) {
    let reason = "the entry is imported, but its probability is rounded to nine decimal places";
    marks.omitted(node, effect, reason, "write fewer digits to make it exact");
}

struct Builder<'a> {
    root: &'a str,
    names: &'a mut TableNames,
    tables: Vec<Table>,
}

impl Builder<'_> {
    fn table(&mut self, name: String, id: Option<String>, drops: Drops) {
        let mut table = Table { name, id, rolls: (1, 1), ..Table::default() };
        match drops.unwrapped() {
            Drops::Weighted { rolls, is_unique, entries } => {
                (table.rolls, table.is_unique) = (rolls, is_unique);
                for (weight, drops) in entries {
                    table.entries.push(Entry { weight: Some(weight), ..self.entry(drops) });
                }
            }
            Drops::Independent(mut entries) => {
                while entries.len() > ENTRY_COUNT_MAX {
                    let part = |chunk: &[_]| {
                        Some((Chance::new(1, 1)?, Drops::Independent(chunk.to_vec())))
                    };
                    entries = entries.chunks(ENTRY_COUNT_MAX).filter_map(part).collect();
                }
                for (chance, drops) in entries {
                    table.entries.push(Entry { chance: Some(chance), ..self.entry(drops) });
                }
            }
            Drops::Repeated(ranges, inner) => {
                let payout = self.nested(*inner);
                for count in ranges {
                    table.entries.push(Entry { weight: Some(1), ..entry(payout.clone(), count) });
                }
            }
            // Not `guaranteed`, which drops once per request instead of once per roll.
            only => table.entries.push(Entry { weight: Some(1), ..self.entry(only) }),
        }
        // Splitting can fail only for conditional entries, and there are none here.
        let parts = source::split(table, &mut |base| self.names.fresh(base));
        self.tables.extend(parts.unwrap_or_default());
    }

    fn entry(&mut self, drops: Drops) -> Entry {
        match drops.unwrapped() {
            Drops::Nothing => entry(Payout::Item("nothing".to_owned()), (0, 0)),
            Drops::Item(item, count) => entry(Payout::Item(item), count),
            Drops::Repeated(ranges, inner) if ranges.len() == 1 => {
                entry(self.nested(*inner), ranges[0])
            }
            inner => entry(self.nested(inner), (1, 1)),
        }
    }

    fn nested(&mut self, drops: Drops) -> Payout {
        if let Drops::Table(name) = drops {
            return Payout::Table(name);
        }
        let name = self.names.fresh(&format!("{}_pool", self.root));
        self.table(name.clone(), None, drops);
        Payout::Table(name)
    }
}
