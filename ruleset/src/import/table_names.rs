//! The names and ids of loot tables, which share one namespace: a game may roll a table by either.

use std::collections::{BTreeMap, BTreeSet};

use super::naming::{NameAllocator, word};
use crate::lang::{Source, scan_blocks};

#[derive(Debug, Default)]
pub(super) struct TableNames {
    naming: NameAllocator,
    /// The table's name, by each name and id in use.
    known: BTreeMap<String, String>,
    /// Ids that will be claimed, and that no generated name may take.
    reserved: BTreeSet<String>,
}

impl TableNames {
    /// Starts with the tables of existing rules.
    pub(super) fn of<'s>(sources: impl IntoIterator<Item = &'s Source>) -> TableNames {
        let mut names = TableNames::default();
        for source in sources {
            for block in scan_blocks(&source.text).iter().filter(|block| block.kind == "loot_table")
            {
                names.naming.reserve(&block.label);
                for key in block.text(&source.text, "id").into_iter().chain([block.label.clone()]) {
                    names.known.insert(key, block.label.clone());
                }
            }
        }
        names
    }

    /// The name of the table that has this name or id.
    pub(super) fn find(&self, id: &str) -> Option<&str> {
        self.known.get(id).map(String::as_str)
    }

    pub(super) fn reserve(&mut self, id: &str) {
        self.reserved.insert(id.to_owned());
    }

    /// Returns an unused name derived from `base`.
    pub(super) fn fresh(&mut self, base: &str) -> String {
        loop {
            let name = self.naming.fresh(base);
            if !self.reserved.contains(&name) && !self.known.contains_key(&name) {
                self.known.insert(name.clone(), name.clone());
                return name;
            }
        }
    }

    /// Allocates a name for the table that the game calls `id`. Also returns its `id` attribute, unless that
    /// is already a table's name or id.
    pub(super) fn claim(&mut self, id: &str) -> (String, Option<String>) {
        self.reserved.remove(id);
        let name = self.fresh(&table_name(id));
        if self.known.contains_key(id) {
            return (name, None);
        }
        self.known.insert(id.to_owned(), name.clone());
        (name, Some(id.to_owned()))
    }
}

/// The preferred name for an id. A hash replaces non-ASCII letters, so that the name does not depend on
/// the order of imports.
pub(super) fn table_name(id: &str) -> String {
    if id.is_ascii() {
        return word(id);
    }
    let stem = if id.contains(|c: char| c.is_ascii_alphabetic()) { id } else { "table" };
    word(&format!("{stem}_{}", &blake3::hash(id.as_bytes()).to_hex()[..8]))
}
