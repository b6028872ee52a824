//! Changed table cells, used to explain changes to the rules that look them up.
//!
//! A lookup compiles to a tree of comparisons, in which one changed cell affects one key among hundreds.
//! The witness search has no gradient towards that key, so it is given the changed keys to try.

use std::collections::BTreeSet;
use std::rc::Rc;

use super::targets::Targets;

/// Maximum number of keys across all tables. Further keys are dropped.
const KEYS_MAX: usize = 256;

#[derive(Clone, Debug, Default)]
pub(super) struct Lookups {
    /// Columns with changed cells, as rules name them: `data.levels.coins`.
    pub(super) columns: BTreeSet<String>,
    /// Some of the int keys, and parts of composite keys, whose rows changed.
    pub(super) keys: Vec<i64>,
    /// The search has no gradient towards an audience or a window either.
    pub(super) targets: Rc<Targets>,
}

impl Lookups {
    pub(super) fn add(&mut self, table: &str, columns: BTreeSet<&str>, keys: Vec<i64>) {
        self.columns.extend(columns.iter().map(|column| format!("data.{table}.{column}")));
        self.keys.extend(keys);
        self.keys.truncate(KEYS_MAX);
    }

    pub(super) fn is_empty(&self) -> bool {
        self.columns.is_empty()
    }
}
