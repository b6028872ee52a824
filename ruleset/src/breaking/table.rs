//! Breaking changes to the loot tables that games roll directly, by their game ids.

use std::collections::BTreeSet;

use super::{Finding, Subject};
use crate::contents::Contents;
use crate::kind::Kind;

pub(super) fn compare(old: &Contents, new: &Contents, found: &mut Vec<Finding>) {
    // A game can look up a table by id or by name.
    let known = new.tables.iter().flat_map(|table| table.id.iter().chain([&table.name]));
    let known: BTreeSet<&String> = known.collect();
    for before in &old.tables {
        let Some(id) = before.id.as_ref().filter(|id| !known.contains(id)) else { continue };
        let mut subject = Subject { kind: Kind::LootTable, name: before.name.clone(), found };
        subject.report(
            "table-id-removed",
            format!("no loot table is called {id} any more"),
            "games that roll it under this id are refused",
            "keep the table with its id, and give it an empty entry if it should drop nothing",
        );
    }
}
