//! Breaking changes to the loot tables that games roll directly, by their game ids.

use std::collections::BTreeSet;

use super::{Finding, Subject};
use crate::contents::Contents;
use crate::kind::Kind;

pub(super) fn compare(old: &Contents, new: &Contents, found: &mut Vec<Finding>) {
    // A game asks for a table by its id or by its name.
    let known = new.tables.iter().flat_map(|table| table.id.iter().chain([&table.name]));
    let known: BTreeSet<&String> = known.collect();
    for was in &old.tables {
        let Some(id) = was.id.as_ref().filter(|id| !known.contains(id)) else { continue };
        let mut subject = Subject { kind: Kind::LootTable, name: was.name.clone(), found };
        subject.breaks(
            "table-id-removed",
            format!("no loot table is called {id} any more"),
            "games that roll it under this id are refused",
            "keep the table with its id, with an entry that gives nothing if it is to give nothing",
        );
    }
}
