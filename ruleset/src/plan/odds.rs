//! What a roll gives, before and after: the odds that `cairn sim` declares.
//!
//! Shares of weights (`loot`) describe one draw. A roll may draw more than once, gives its
//! guaranteed entries, rolls on the tables that entries give, and applies pity. A table that does
//! any of these is reported twice: per draw, and per roll.

use std::collections::{BTreeMap, BTreeSet};

use super::estimate::{Drops, Row};
use super::loot::significant;
use super::{Detail, paired};
use crate::contents::Contents;
use crate::image::Image;
use crate::ir::{Loot, TableDef};
use crate::rng;
use crate::sim::{self, ROLLS_PER_PLAYER, odds};

/// Steps that all tables of one plan may take together: about two seconds, see
/// [`odds::STEPS_MAX`].
pub(super) const STEPS_MAX: u64 = 10_000_000;
/// The same for a summary: a few milliseconds.
pub(super) const QUICK_STEPS_MAX: u64 = 20_000;
/// Rows of one table that are told.
const ROWS_MAX: usize = 512;

/// Whether each entry's share of the weights, or its chance, is the probability that a roll gives its item.
pub(super) fn plain(table: &TableDef) -> bool {
    let item = |loot: &Loot| matches!(loot, Loot::Item(_));
    table.rolls == (1, 1)
        && table.pities.is_empty()
        && table.entries.iter().all(|entry| {
            let is_random = !entry.guaranteed || entry.chance().is_some();
            is_random && item(&entry.loot) && !matches!(entry.count, (0, 1..))
        })
}

/// The tables that a roll of this one may roll on, itself included.
pub(super) fn reached<'a>(tables: &'a [TableDef], table: &TableDef) -> BTreeSet<&'a str> {
    let mut open: Vec<&TableDef> = tables.iter().filter(|known| known.name == table.name).collect();
    let mut reached = BTreeSet::new();
    while let Some(next) = open.pop() {
        if !reached.insert(next.name.as_str()) {
            continue;
        }
        for entry in &next.entries {
            if let Loot::Table(inner) = &entry.loot {
                open.extend(tables.get(usize::from(*inner)));
            }
        }
    }
    reached
}

/// One version with what its odds may still cost.
pub(super) struct Side<'a> {
    contents: &'a Contents,
    image: Option<Image<&'a [u8]>>,
}

impl<'a> Side<'a> {
    pub(super) fn new(contents: &'a Contents) -> Side<'a> {
        // Contents hold no image but one that was checked.
        Side { contents, image: Image::open(contents.image.as_slice()).ok() }
    }

    /// [`Side::declared`] as text.
    fn told(&self, table: &TableDef, steps: &mut u64) -> Told {
        let rows = self.declared(table, steps)?.into_iter();
        let told = rows.map(|((of, entry), odds)| {
            let inner = self.contents.tables.get(of);
            let name = inner.and_then(|inner| inner.entries.get(entry));
            let name = name.map_or("?", |entry| entry.name.as_str());
            let label = match inner.filter(|inner| inner.name != table.name) {
                Some(inner) => format!("{}.{name}", inner.name),
                None => name.to_owned(),
            };
            (label, text(odds))
        });
        Ok(told.collect())
    }

    /// The exact drops of one roll, unless they take too many steps.
    pub(super) fn drops(&self, table: &TableDef, steps: &mut u64) -> Option<Drops> {
        let rows = self.declared(table, steps).ok()?.into_iter();
        Some(rows.map(|(row, odds)| (row, odds.items)).collect())
    }

    /// Per row of the table, in its order: what a roll gives of it.
    fn declared(
        &self,
        table: &TableDef,
        steps: &mut u64,
    ) -> Result<Vec<(Row, odds::Declared)>, String> {
        let unreadable = || "its image cannot be read".to_owned();
        let image = self.image.as_ref().ok_or_else(unreadable)?;
        let index = image.table_named(&table.name).ok_or_else(unreadable)?.index;
        let plan = sim::Plan {
            table: index,
            hash: rng::name_hash(&table.name),
            runs: u64::from(ROLLS_PER_PLAYER),
            rolls_per_player: ROLLS_PER_PLAYER,
            seed: 0,
            masks: Vec::new(),
        };
        let rows = plan.rows(image).map_err(|error| error.to_string())?;
        if rows.len() > ROWS_MAX {
            return Err(format!("{} entries can fall from it, limit {ROWS_MAX}", rows.len()));
        }
        let declared = odds::declared_within(image, &plan, &rows, steps);
        let declared = declared.map_err(|error| error.to_string())?;
        let declared = declared.ok_or("the pities combine to too many states")?;
        Ok(rows.into_iter().map(|(of, entry)| (of.into(), entry.into())).zip(declared).collect())
    }
}

/// A share of rolls, and how many items they give on average where that says more.
fn text(odds: odds::Declared) -> String {
    // Millionths of a per cent and of an item; neither is negative, and both are far below 2^64.
    let share = significant((odds.share * 1e8).round() as u128);
    let items = significant((odds.items * 1e6).round() as u128);
    let percent = if share.contains('.') { share } else { format!("{share}.0") };
    match (odds.items - odds.share).abs() > 1e-9 {
        true => format!("{percent} %, {items} on average"),
        false => format!("{percent} %"),
    }
}

/// Details per table: what a roll of it gives, where that changed.
///
/// `changed` are the tables that differ by themselves; others change through them.
pub(super) fn changes(
    old: &Contents,
    new: &Contents,
    changed: &BTreeSet<String>,
    mut steps: u64,
) -> BTreeMap<String, Vec<Detail>> {
    let (before, after) = (Side::new(old), Side::new(new));
    let mut found = BTreeMap::new();
    for (name, was, is) in paired(&old.tables, &new.tables, |table| &table.name) {
        let mut through: Vec<&str> = was
            .map_or(BTreeSet::new(), |was| reached(&old.tables, was))
            .union(&is.map_or(BTreeSet::new(), |is| reached(&new.tables, is)))
            .copied()
            .filter(|table| changed.contains(*table))
            .collect();
        if through.is_empty() || was.is_none_or(plain) && is.is_none_or(plain) {
            continue;
        }
        let mut details = rows(
            was.map(|was| before.told(was, &mut steps)),
            is.map(|is| after.told(is, &mut steps)),
        );
        if !changed.contains(&name) && !details.is_empty() {
            through.retain(|table| *table != name);
            let tables: Vec<String> =
                through.iter().map(|table| format!("loot_table {table}")).collect();
            let what = format!("through {}", tables.join(", "));
            details.insert(0, Detail { what, old: None, new: None });
        }
        found.insert(name, details);
    }
    found
}

type Told = Result<Vec<(String, String)>, String>;

/// In the order of the new version; what is gone comes last.
fn rows(was: Option<Told>, is: Option<Told>) -> Vec<Detail> {
    let (was, is) = match (was.transpose(), is.transpose()) {
        (Ok(was), Ok(is)) => (was, is),
        (Err(reason), _) | (_, Err(reason)) => {
            let what = format!("odds per roll are not compared: {reason}");
            return vec![Detail { what, old: None, new: None }];
        }
    };
    let (was, is) = (was.unwrap_or_default(), is.unwrap_or_default());
    let of = |rows: &[(String, String)], label: &str| {
        rows.iter().find(|row| row.0 == label).map(|row| row.1.clone())
    };
    let gone = was.iter().filter(|row| of(&is, &row.0).is_none());
    let labels = is.iter().chain(gone).map(|row| &row.0);
    let details = labels.map(|label| Detail {
        what: format!("{label} per roll"),
        old: of(&was, label),
        new: of(&is, label),
    });
    details.filter(|detail| detail.old != detail.new).collect()
}
