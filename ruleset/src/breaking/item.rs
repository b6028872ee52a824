//! Breaking changes to the ids of dropped items.
//!
//! A version may change any rule, including which items drop, so adding or removing an item breaks
//! nothing. An item that replaces another is a rename to an id that no game knows.

use std::collections::{BTreeMap, BTreeSet};

use super::{Finding, Subject};
use crate::contents::Contents;
use crate::ir::{EntryDef, Loot, TableDef};
use crate::kind::Kind;

/// An entry's weight, count range, and `conditional` and `guaranteed` flags.
type Attributes = (u32, (u32, u32), bool, bool);

pub(super) fn compare(old: &Contents, new: &Contents, found: &mut Vec<Finding>) {
    let (before, after) = (items(&old.tables), items(&new.tables));
    for old_table in &old.tables {
        let Some(new_table) = new.tables.iter().find(|known| known.name == old_table.name) else {
            continue;
        };
        let mut subject = Subject { kind: Kind::LootTable, name: old_table.name.clone(), found };
        let added = unmatched_items(new_table, &before);
        for (key, removed) in unmatched_items(old_table, &after) {
            let added = added.get(&key).map_or(&[][..], Vec::as_slice);
            // Pair items in declaration order. If the counts differ, the pairing is ambiguous.
            if removed.len() != added.len() {
                continue;
            }
            for (a, b) in removed.iter().zip(added) {
                subject.report(
                    "item-renamed",
                    format!("the item {a} now drops as {b}"),
                    "games receive an unknown name instead of the old one",
                    &format!(
                        "keep the item: an entry may have another name, with `item = \"{a}\"`"
                    ),
                );
            }
        }
    }
}

fn item(entry: &EntryDef) -> Option<&str> {
    match &entry.loot {
        Loot::Item(item) if entry.count.1 > 0 => Some(item),
        _ => None,
    }
}

fn items(tables: &[TableDef]) -> BTreeSet<&str> {
    tables.iter().flat_map(|table| &table.entries).filter_map(item).collect()
}

/// Groups the table's items that are not in `known` by the attributes of their entries.
fn unmatched_items<'a>(
    table: &'a TableDef,
    known: &BTreeSet<&str>,
) -> BTreeMap<Attributes, Vec<&'a str>> {
    let mut found: BTreeMap<Attributes, Vec<&str>> = BTreeMap::new();
    for entry in &table.entries {
        if let Some(item) = item(entry).filter(|item| !known.contains(item)) {
            let key = (entry.weight, entry.count, entry.conditional, entry.guaranteed);
            found.entry(key).or_default().push(item);
        }
    }
    found
}
