//! Tracks whether a condition is constant across all of its uses.

use std::collections::btree_map::Entry;
use std::collections::{BTreeMap, BTreeSet};

use crate::lang::Diagnostic;

/// Whether a condition is always true, always false or neither.
#[derive(Clone, Debug, Default)]
pub(crate) struct Constancy {
    pub(crate) always: bool,
    pub(crate) never: bool,
    /// The constant conditions that this condition references.
    pub(crate) constant_deps: BTreeSet<usize>,
    /// The input on which the clauses contradict each other.
    pub(crate) conflicting_input: Option<String>,
    /// The input range that makes the condition constant, such as "`trigger.level` is 1 to 100".
    pub(crate) input_range: Option<String>,
}

impl Constancy {
    pub(crate) fn is_constant(&self) -> bool {
        self.always || self.never
    }

    /// Merges the result for one more use into the entry for `key`.
    pub(crate) fn merge_into<K: Ord>(self, key: K, truths: &mut BTreeMap<K, Constancy>) {
        match truths.entry(key) {
            Entry::Vacant(vacant) => drop(vacant.insert(self)),
            Entry::Occupied(mut known) => {
                let known = known.get_mut();
                known.always &= self.always;
                known.never &= self.never;
                if known.conflicting_input != self.conflicting_input {
                    known.conflicting_input = None;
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
pub(crate) struct ConstantWhen {
    pub(crate) diagnostic: Diagnostic,
    pub(crate) constant_deps: BTreeSet<usize>,
}
