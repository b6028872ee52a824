//! The factor by which each item's odds change, so that a CI pipeline can enforce a limit.

use std::collections::{BTreeMap, BTreeSet};

use serde::Serialize;

use super::estimate::{Drops, Estimate, Masks};
use super::odds::{QUICK_STEPS_MAX, STEPS_MAX, Side, is_simple};
use super::{Kind, Plan};
use crate::contents::Contents;
use crate::ir::{Loot, TableDef};

/// A smaller relative difference is a rounding error.
pub(super) const TOLERANCE: f64 = 1e-9;

/// An item that both versions have, with different odds.
#[derive(Clone, Debug, PartialEq, Serialize)]
#[non_exhaustive]
pub struct OddsChange {
    /// The table that is rolled. With [`OddsChange::on`], the table of the entry.
    pub table: String,
    /// The entry that gives most of the item; `TABLE.ENTRY` if it belongs to an inner table.
    pub entry: String,
    /// The item. The quantities are sums over all entries that give it.
    pub item: String,
    /// `trigger NAME` or `rule NAME`, if the quantities are per evaluation or per firing instead of per roll.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub on: Option<String>,
    /// A description of the future date or active timer under which the change occurs.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub when: Option<String>,
    /// The average quantity in the old version.
    pub old: f64,
    /// The average quantity in the new version.
    pub new: f64,
    /// The relative standard error of the factor, if it comes from generated inputs.
    #[serde(skip)]
    pub(super) error: f64,
}

impl OddsChange {
    /// The ratio of the larger quantity to the smaller; infinite if one version never drops the item.
    #[must_use]
    pub fn factor(&self) -> f64 {
        self.old.max(self.new) / self.old.min(self.new)
    }

    /// The factor less two standard errors. A limit applies to this, so that sampling noise does not exceed it.
    #[must_use]
    pub fn factor_min(&self) -> f64 {
        self.factor() / (2.0 * self.error).exp()
    }
}

/// The result of comparing odds.
#[derive(Clone, Debug, Default)]
#[non_exhaustive]
pub struct Odds {
    /// The changes, the largest first.
    pub changes: Vec<OddsChange>,
    /// The items that drop only in the new version, by table.
    pub added: BTreeMap<String, Vec<String>>,
    /// The items that drop only in the old version, by table.
    pub removed: BTreeMap<String, Vec<String>>,
    /// One phrase for each part that the comparison left out.
    pub not_examined: Vec<String>,
}

/// The changes of [`Odds::of_tables`].
#[must_use]
pub fn odds_changes(old: &Contents, new: &Contents, plan: &Plan) -> Vec<OddsChange> {
    Odds::of_tables(old, new, plan).changes
}

impl Odds {
    /// Compares one roll of each table in a `plan` of these versions. Every condition counts as true. The odds of
    /// a table that is too complex are estimated.
    #[must_use]
    pub fn of_tables(old: &Contents, new: &Contents, plan: &Plan) -> Odds {
        Odds::with_budget([old, new], plan, STEPS_MAX)
    }

    /// As [`Odds::of_tables`], but it estimates all odds that take more than a few milliseconds.
    #[must_use]
    pub fn quick(old: &Contents, new: &Contents, plan: &Plan) -> Odds {
        Odds::with_budget([old, new], plan, QUICK_STEPS_MAX)
    }

    fn with_budget(versions: [&Contents; 2], plan: &Plan, mut steps: u64) -> Odds {
        let changes = plan.changes.iter().filter(|change| change.kind == Kind::LootTable);
        let changed: BTreeSet<&str> = changes.map(|change| change.name.as_str()).collect();
        let sides = versions.map(Side::new);
        let mut estimates = versions.map(|one| Estimate::new(&one.tables, Masks::new()));
        let mut odds = Odds::default();
        for pair in pairs(versions, &changed) {
            let tables = [0, 1].map(|side| pair[side].map(|at| &versions[side].tables[at]));
            let Some(table) = tables[1].or(tables[0]).map(|table| &table.name) else { continue };
            let mut drops = [0, 1].map(|side| {
                pair[side].map(|at| estimates[side].drops(at, (1, 1))).unwrap_or_default()
            });
            if let [Some(prev), Some(curr)] = tables
                && !(is_simple(prev) && is_simple(curr))
            {
                let before = sides[0].drops(prev, &mut steps);
                match before.and_then(|before| Some([before, sides[1].drops(curr, &mut steps)?])) {
                    Some(exact) => drops.iter_mut().zip(exact).for_each(|(all, one)| all.extend(one)),
                    None => odds.not_examined.push(format!(
                        "loot_table {table}: its exact odds, which take too long; estimates were compared"
                    )),
                }
            }
            odds.compare(table, [0, 1].map(|side| by_item(versions[side], &drops[side])));
        }
        odds.changes.sort_by(|a, b| b.factor().total_cmp(&a.factor()));
        odds
    }

    fn compare(&mut self, table: &str, [old, new]: [BTreeMap<&str, Yield<'_>>; 2]) {
        for item in old.keys().filter(|item| !new.contains_key(*item)) {
            self.removed.entry(table.to_owned()).or_default().push((*item).to_owned());
        }
        for (item, curr) in new {
            let Some(prev) = old.get(item) else {
                self.added.entry(table.to_owned()).or_default().push(item.to_owned());
                continue;
            };
            let Some(mut change) = curr.change(item, prev) else { continue };
            if change.table != table {
                change.entry = format!("{}.{}", change.table, change.entry);
                change.table = table.to_owned();
            }
            self.changes.push(change);
        }
    }
}

/// The average quantity of an item.
#[derive(Default)]
pub(super) struct Yield<'a> {
    pub(super) quantity: f64,
    /// The largest contribution, with its table and entry.
    largest: (f64, &'a str, &'a str),
}

impl Yield<'_> {
    /// The change from `prev`, if there is one.
    pub(super) fn change(&self, item: &str, prev: &Yield<'_>) -> Option<OddsChange> {
        let (old, new) = (prev.quantity, self.quantity);
        let [table, entry, item] = [self.largest.1, self.largest.2, item].map(str::to_owned);
        let change = OddsChange { table, entry, item, on: None, when: None, old, new, error: 0.0 };
        ((new - old).abs() > old * TOLERANCE).then_some(change)
    }
}

/// Adds up the entries that give the same item.
pub(super) fn by_item<'a>(contents: &'a Contents, drops: &Drops) -> BTreeMap<&'a str, Yield<'a>> {
    let mut items = BTreeMap::<&str, Yield<'a>>::new();
    for (&(table, entry), &quantity) in drops {
        let Some(table) = contents.tables.get(table) else { continue };
        let Some(entry) = table.entries.get(entry) else { continue };
        let Loot::Item(item) = &entry.loot else { continue };
        let sum = items.entry(item).or_default();
        sum.quantity += quantity;
        if quantity >= sum.largest.0 {
            sum.largest = (quantity, &table.name, &entry.name);
        }
    }
    items
}

/// Returns each changed table's old and new index, pairing added and removed tables by similarity.
fn pairs(versions: [&Contents; 2], changed: &BTreeSet<&str>) -> Vec<[Option<usize>; 2]> {
    let [mut removed, new] = versions.map(|contents| {
        let named = contents.tables.iter().enumerate().map(|(at, table)| (table.name.as_str(), at));
        named.filter(|(name, _)| changed.contains(name)).collect::<BTreeMap<_, _>>()
    });
    let mut pairs: Vec<_> =
        new.iter().map(|(name, at)| [removed.remove(name), Some(*at)]).collect();
    let mut renames = Vec::new();
    for (position, pair) in pairs.iter().enumerate() {
        let [None, Some(curr)] = *pair else { continue };
        renames.extend(removed.iter().filter_map(|(name, prev)| {
            Some((
                similarity(&versions[0].tables[*prev], &versions[1].tables[curr])?,
                position,
                *name,
            ))
        }));
    }
    renames.sort_by_key(|(similarity, ..)| std::cmp::Reverse(*similarity));
    for (_, position, name) in renames {
        pairs[position][0] = pairs[position][0].or_else(|| removed.remove(name));
    }
    pairs.extend(removed.into_values().map(|prev| [Some(prev), None]));
    pairs
}

/// Ranks a possible rename by id, equal entries and equal entry names; `None` unless the id or most names remain.
fn similarity(prev: &TableDef, curr: &TableDef) -> Option<(bool, bool, usize)> {
    let has_id = prev.id.is_some() && prev.id == curr.id;
    let kept =
        prev.entries.iter().filter(|a| curr.entries.iter().any(|b| a.name == b.name)).count();
    let is_similar = 2 * kept > prev.entries.len().max(curr.entries.len());
    (has_id || is_similar).then(|| (has_id, prev.entries == curr.entries, kept))
}
