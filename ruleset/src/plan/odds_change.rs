//! The factor by which the odds of each loot entry change, for limits in a pipeline.

use std::collections::{BTreeMap, BTreeSet};

use serde::Serialize;

use super::odds::{STEPS_MAX, Side, plain};
use super::{Kind, Plan, paired};
use crate::contents::Contents;
use crate::ir::{EntryDef, TableDef};
use crate::loot::Chance;

/// A smaller relative difference is a rounding error.
const TOLERANCE: f64 = 1e-12;

/// An entry that both versions have, with different odds.
#[derive(Clone, Debug, PartialEq, Serialize)]
#[non_exhaustive]
pub struct OddsChange {
    /// The table that is rolled.
    pub table: String,
    /// The entry; `TABLE.ENTRY` if it belongs to an inner table.
    pub entry: String,
    /// The average quantity that a roll gave.
    pub old: f64,
    /// The average quantity that it gives.
    pub new: f64,
}

impl OddsChange {
    /// How many times more or less it drops; infinite if it never drops in one version.
    #[must_use]
    pub fn factor(&self) -> f64 {
        self.old.max(self.new) / self.old.min(self.new)
    }
}

/// The changes of odds in a `plan` of these versions, the largest first. As in the plan, every condition counts
/// as true. A table that is too complex for exact odds is compared without pities, `unique` and inner tables.
#[must_use]
pub fn odds_changes(old: &Contents, new: &Contents, plan: &Plan) -> Vec<OddsChange> {
    let changes = plan.changes.iter().filter(|change| change.kind == Kind::LootTable);
    let changed: BTreeSet<&str> = changes.map(|change| change.name.as_str()).collect();
    let (before, after, mut steps) = (Side::new(old), Side::new(new), STEPS_MAX);
    let mut found = Vec::new();
    for (table, was, is) in paired(&old.tables, &new.tables, |table| &table.name) {
        let Some((was, is)) = was.zip(is).filter(|_| changed.contains(&*table)) else { continue };
        let mut exact = |side: &Side<'_>, table: &TableDef| {
            let rows = side.declared(table, &mut steps).ok()?.into_iter();
            let empty = table.entries.iter().filter(|entry| entry.count.1 == 0);
            let empty = empty.map(|entry| (entry.name.clone(), 0.0));
            Some(
                rows.map(|(entry, odds)| (entry, odds.items))
                    .chain(empty)
                    .collect::<BTreeMap<_, _>>(),
            )
        };
        let is_simple = plain(was) && plain(is);
        let exact = (!is_simple).then(|| exact(&before, was).zip(exact(&after, is))).flatten();
        let (was, is) = exact.unwrap_or_else(|| (by_weight(was), by_weight(is)));
        found.extend(was.into_iter().filter_map(|(entry, old)| {
            let new = *is.get(&entry).filter(|new| (**new - old).abs() > old * TOLERANCE)?;
            Some(OddsChange { table: table.clone(), entry, old, new })
        }));
    }
    found.sort_by(|a, b| b.factor().total_cmp(&a.factor()));
    found
}

fn by_weight(table: &TableDef) -> BTreeMap<String, f64> {
    let mean = |(few, many): (u32, u32)| f64::midpoint(few.into(), many.into());
    let total: f64 = table.entries.iter().map(|entry| f64::from(entry.draw_weight())).sum();
    let draws = |entry: &EntryDef| match entry.guaranteed {
        true => entry.chance().map_or(1.0, Chance::probability),
        false => mean(table.draws().range()) * f64::from(entry.weight) / total.max(1.0),
    };
    table
        .entries
        .iter()
        .map(|entry| (entry.name.clone(), draws(entry) * mean(entry.count)))
        .collect()
}
