//! Tracks whether a condition is constant across all of its uses.

use std::collections::btree_map::Entry;
use std::collections::{BTreeMap, BTreeSet};

use super::Diagnostic;

/// Whether a condition is always true, always false or neither.
#[derive(Clone, Debug, Default)]
pub(super) struct Truth {
    pub(super) always: bool,
    pub(super) never: bool,
    /// The constant conditions that this condition references.
    pub(super) constant_deps: BTreeSet<usize>,
    /// The input on which the clauses contradict each other.
    pub(super) contradicted: Option<String>,
    /// The input range that makes the condition constant, such as "`trigger.level` is 1 to 100".
    pub(super) input_range: Option<String>,
}

impl Truth {
    pub(super) fn is_constant(&self) -> bool {
        self.always || self.never
    }

    /// Merges the result for one more use into the entry for `key`.
    pub(super) fn merge_into<K: Ord>(self, key: K, truths: &mut BTreeMap<K, Truth>) {
        match truths.entry(key) {
            Entry::Vacant(vacant) => drop(vacant.insert(self)),
            Entry::Occupied(mut known) => {
                let known = known.get_mut();
                known.always &= self.always;
                known.never &= self.never;
                if known.contradicted != self.contradicted {
                    known.contradicted = None;
                }
                if known.input_range != self.input_range {
                    known.input_range = None;
                }
                known.constant_deps.extend(self.constant_deps);
            }
        }
    }
}

/// The diagnostic for a constant `when`. It is suppressed if a referenced condition is the cause.
pub(super) struct Constant {
    pub(super) diagnostic: Diagnostic,
    pub(super) constant_deps: BTreeSet<usize>,
}
