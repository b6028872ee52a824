//! Breaking changes to the pity counters that hosts store for players, by table and entry.

use super::{Finding, Subject};
use crate::contents::Contents;
use crate::ir::TableDef;
use crate::kind::Kind;

pub(super) fn compare(old: &Contents, new: &Contents, found: &mut Vec<Finding>) {
    for before in &old.tables {
        let after = new.tables.iter().find(|known| known.name == before.name);
        let mut subject = Subject { kind: Kind::LootTable, name: before.name.clone(), found };
        for entry in entries(before) {
            if after.is_some_and(|after| entries(after).any(|known| known == entry)) {
                continue;
            }
            subject.report(
                "pity-removed",
                format!("{entry} has no pity any more"),
                "hosts keep each player's misses under these names, and requests that state them \
                 are refused",
                "keep the table, the entry and its pity, and take the table out of the rules",
            );
        }
    }
}

fn entries(table: &TableDef) -> impl Iterator<Item = &str> {
    let entries = table.pities.iter().filter_map(|pity| table.entries.get(usize::from(pity.entry)));
    entries.map(|entry| entry.name.as_str())
}
