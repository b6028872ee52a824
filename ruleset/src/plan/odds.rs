//! Compares the exact odds per roll, as computed for `cairn sim`.
//!
//! Shares of weights (`loot`) describe one draw. A roll may draw more than once, gives its
//! guaranteed entries, rolls on the tables that entries give, and applies pity. A table that does
//! any of these is reported twice: per draw, and per roll.

use std::collections::{BTreeMap, BTreeSet};

use super::estimate::{Drops, Row};
use super::join_by_name;
use super::loot::format_millionths;
use super::model::{Aspect, Sense};
use crate::amounts::factor;
use crate::contents::Contents;
use crate::image::Image;
use crate::ir::{Loot, TableDef};
use crate::rng;
use crate::sim::{self, ROLLS_PER_PLAYER, odds};

/// Step budget for all tables of one plan: about two seconds. See [`odds::STEPS_MAX`].
pub(super) const STEPS_MAX: u64 = 10_000_000;
/// Step budget for a quick comparison: a few milliseconds.
pub(super) const QUICK_STEPS_MAX: u64 = 20_000;
/// Budget for the long-run odds of the tables that exceed it: enough for both versions of any table in an odds sheet.
const LONG_RUN_STEPS_MAX: u64 = 2 * odds::STEPS_MAX;

/// Over which rolls odds are averaged, with the remaining steps.
enum Basis<'a> {
    FirstRolls(&'a mut u64),
    LongRun(&'a mut u64),
}
/// Maximum number of rows in a table whose odds are reported.
const ROWS_MAX: usize = 512;

/// Whether each entry's share of the weights, or its chance, is the probability that a roll gives its item.
pub(super) fn is_simple(table: &TableDef) -> bool {
    let item = |loot: &Loot| matches!(loot, Loot::Item(_));
    table.rolls == (1, 1)
        && table.pities.is_empty()
        && table.entries.iter().all(|entry| {
            let is_random = !entry.guaranteed || entry.chance().is_some();
            is_random && item(&entry.loot) && !matches!(entry.count, (0, 1..))
        })
}

/// Returns the tables that are reachable from `table`, including itself.
pub(super) fn reachable<'a>(tables: &'a [TableDef], table: &TableDef) -> BTreeSet<&'a str> {
    let mut stack: Vec<&TableDef> =
        tables.iter().filter(|known| known.name == table.name).collect();
    let mut reached = BTreeSet::new();
    while let Some(next) = stack.pop() {
        if !reached.insert(next.name.as_str()) {
            continue;
        }
        for entry in &next.entries {
            if let Loot::Table(inner) = &entry.loot {
                stack.extend(tables.get(usize::from(*inner)));
            }
        }
    }
    reached
}

/// One version and its opened image.
pub(super) struct Side<'a> {
    contents: &'a Contents,
    image: Option<Image<&'a [u8]>>,
}

impl<'a> Side<'a> {
    pub(super) fn new(contents: &'a Contents) -> Side<'a> {
        // `Contents` has already validated the image.
        Side { contents, image: Image::open(contents.image.as_slice()).ok() }
    }

    /// [`Side::exact_odds`] as text.
    fn formatted(&self, table: &TableDef, basis: Basis<'_>) -> FormattedRows {
        let rows = self.exact_odds(table, basis)?.into_iter();
        let lines = rows.map(|((of, entry), odds)| {
            let inner = self.contents.tables.get(of);
            let name = inner.and_then(|inner| inner.entries.get(entry));
            let name = name.map_or("?", |entry| entry.name.as_str());
            let label = match inner.filter(|inner| inner.name != table.name) {
                Some(inner) => format!("{}.{name}", inner.name),
                None => name.to_owned(),
            };
            (label, text(odds), odds.share)
        });
        Ok(lines.collect())
    }

    /// The exact drops of one roll, unless they take too many steps.
    pub(super) fn drops(&self, table: &TableDef, steps: &mut u64) -> Option<Drops> {
        let rows = self.exact_odds(table, Basis::FirstRolls(steps)).ok()?.into_iter();
        Some(rows.map(|(row, odds)| (row, odds.items)).collect())
    }

    /// Returns the exact odds per roll of each row, in table order.
    fn exact_odds(
        &self,
        table: &TableDef,
        basis: Basis<'_>,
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
            return Err(format!("{} entries can drop from it, limit {ROWS_MAX}", rows.len()));
        }
        let declared = match basis {
            Basis::FirstRolls(steps) => odds::declared_within(image, &plan, &rows, steps),
            Basis::LongRun(steps) => odds::long_run(image, &plan, &rows, steps),
        };
        let declared = declared.map_err(|error| error.to_string())?;
        let declared = declared.ok_or("the pities combine to too many states")?;
        Ok(rows.into_iter().map(|(of, entry)| (of.into(), entry.into())).zip(declared).collect())
    }
}

/// Formats the probability per roll, and the average quantity if it differs.
fn text(odds: odds::Declared) -> String {
    // Millionths of a percent and of an item. Both are nonnegative and far below 2^64.
    let share = format_millionths((odds.share * 1e8).round() as u128);
    let items = format_millionths((odds.items * 1e6).round() as u128);
    let percent = if share.contains('.') { share } else { format!("{share}.0") };
    match (odds.items - odds.share).abs() > 1e-9 {
        true => format!("{percent} %, {items} on average"),
        false => format!("{percent} %"),
    }
}

/// Returns each table's changes in odds per roll.
///
/// `changed` lists the directly edited tables. Tables that nest them are affected too.
pub(super) fn changes(
    old: &Contents,
    new: &Contents,
    changed: &BTreeSet<String>,
    mut steps: u64,
) -> BTreeMap<String, Vec<Aspect>> {
    let (before, after) = (Side::new(old), Side::new(new));
    let (mut found, is_quick) = (BTreeMap::new(), steps <= QUICK_STEPS_MAX);
    let mut reserve = LONG_RUN_STEPS_MAX;
    for (name, prev, curr) in join_by_name(&old.tables, &new.tables, |table| &table.name) {
        let mut through: Vec<&str> = prev
            .map_or(BTreeSet::new(), |prev| reachable(&old.tables, prev))
            .union(&curr.map_or(BTreeSet::new(), |curr| reachable(&new.tables, curr)))
            .copied()
            .filter(|table| changed.contains(*table))
            .collect();
        if through.is_empty() || prev.is_none_or(is_simple) && curr.is_none_or(is_simple) {
            continue;
        }
        let sides = [prev.zip(Some(&before)), curr.zip(Some(&after))];
        let first = sides.map(|one| {
            one.map(|(table, side)| side.formatted(table, Basis::FirstRolls(&mut steps)))
        });
        let mut details = if is_quick || first.iter().flatten().all(Result::is_ok) {
            rows(first, "per roll")
        } else {
            let long_run = sides.map(|one| {
                one.map(|(table, side)| side.formatted(table, Basis::LongRun(&mut reserve)))
            });
            rows(long_run, "per roll in the long run")
        };
        if !changed.contains(&name) && !details.is_empty() {
            through.retain(|table| *table != name);
            let tables: Vec<String> =
                through.iter().map(|table| format!("loot_table {table}")).collect();
            let what = format!("through {}", tables.join(", "));
            details.insert(0, Aspect::note(what).meaning(Sense::Through));
        }
        found.insert(name, details);
    }
    found
}

/// The label, the text and the probability of each row.
type FormattedRows = Result<Vec<(String, String, f64)>, String>;

/// Lists the changed rows in the new version's order, followed by removed rows.
fn rows([prev, curr]: [Option<FormattedRows>; 2], basis: &str) -> Vec<Aspect> {
    let (prev, curr) = match (prev.transpose(), curr.transpose()) {
        (Ok(prev), Ok(curr)) => (prev, curr),
        (Err(reason), _) | (_, Err(reason)) => {
            let what = format!("odds per roll are not compared: {reason}");
            return vec![Aspect::note(what).meaning(Sense::OddsUnknown)];
        }
    };
    let (prev, curr) = (prev.unwrap_or_default(), curr.unwrap_or_default());
    let find = |rows: &[(String, String, f64)], label: &str| {
        rows.iter().find(|row| row.0 == label).map(|row| (row.1.clone(), row.2))
    };
    let removed = prev.iter().filter(|row| find(&curr, &row.0).is_none());
    let labels = curr.iter().chain(removed).map(|row| &row.0);
    let details = labels.map(|label| {
        let ((old, before), (new, after)) =
            (find(&prev, label).unzip(), find(&curr, label).unzip());
        let factor =
            before.zip(after).map_or(f64::INFINITY, |(before, after)| factor(before, after));
        Aspect::new(format!("{label} {basis}"), old, new).meaning(Sense::Odds(factor))
    });
    details.filter(|detail| detail.old != detail.new).collect()
}
