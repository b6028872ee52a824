//! The work budget of the witness search, shared by all changes of one plan.

use std::collections::BTreeSet;

use super::guided::{self, Found, TRIES_MAX};
use super::lookups::Lookups;
use super::space::Space;
use super::witness::Decision;
use crate::contents::Contents;
use crate::interp;
use crate::ir::Expr;

/// Expression nodes that all searches of one plan may evaluate together: about a second.
const WORK_MAX: u64 = 100_000_000;
/// Budget of a single search when table cells changed. An unaffected rule would otherwise spend the entire
/// budget on its large lookup.
const LOOKUP_WORK_MAX: u64 = WORK_MAX / 10;

/// The remaining search budget of a plan.
pub(super) struct SearchBudget {
    pub(super) at_ms: i64,
    pub(super) lookups: Lookups,
    remaining: u64,
}

impl SearchBudget {
    pub(super) fn new(at_ms: i64, lookups: Lookups) -> SearchBudget {
        SearchBudget { at_ms, lookups, remaining: WORK_MAX }
    }

    /// Runs a search within the remaining budget, and deducts its cost.
    pub(super) fn search(
        &mut self,
        space: &Space,
        exprs: &[&Expr],
        run: impl FnOnce(u64) -> Result<Found, interp::Fault>,
    ) -> Result<Vec<i64>, Decision> {
        if let Some(input) = space.incompatible_input() {
            let reason = format!("no value of {input} is valid in both versions");
            return Err(Decision::NotCompared { reason });
        }
        let mut size = 1;
        for expr in exprs {
            guided::walk(expr, &mut |_| size += 1);
        }
        let share = if self.lookups.is_empty() { WORK_MAX } else { LOOKUP_WORK_MAX };
        let tries = TRIES_MAX.min(self.remaining.min(share) / size);
        if tries == 0 {
            let reason = "earlier changes used up the search budget".to_owned();
            return Err(Decision::NotCompared { reason });
        }
        match run(tries) {
            Ok(Found::Point(point, inputs)) => {
                // Charge successful searches too: one changed cell can affect every rule, and lookups are
                // large.
                if !self.lookups.is_empty() {
                    self.remaining = self.remaining.saturating_sub(inputs.saturating_mul(size));
                }
                Ok(point)
            }
            Ok(Found::Nothing(inputs)) => {
                self.remaining = self.remaining.saturating_sub(inputs.saturating_mul(size));
                Err(Decision::NoDifferenceFound { inputs })
            }
            Err(fault) => Err(Decision::NotCompared { reason: fault.to_string() }),
        }
    }
}

/// Collects the constants and parameter values in `exprs`, as likely thresholds.
pub(super) fn constants(exprs: &[&Expr], old: &Contents, new: &Contents) -> BTreeSet<i64> {
    /// More would not fit in an input's candidate list.
    const CONSTANTS_MAX: usize = 256;
    let mut found = BTreeSet::new();
    for expr in exprs {
        guided::walk(expr, &mut |part| {
            if found.len() >= CONSTANTS_MAX {
                return;
            }
            match part {
                Expr::Const(value) => {
                    found.insert(*value);
                }
                Expr::Param(index) => {
                    for contents in [old, new] {
                        found.extend(contents.params.values.get(usize::from(*index)));
                    }
                }
                _ => {}
            }
        });
    }
    found
}
