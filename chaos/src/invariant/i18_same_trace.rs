//! I18: the same seed gives the same trace.
//!
//! Compares the hashes of two runs instead of checking a history.

use cairn_gossip::Time;

use super::Violation;

pub fn check(seed: u64, first: u64, second: u64, at: Time, found: &mut Vec<Violation>) {
    if first != second {
        found.push(Violation {
            invariant: "I18",
            at,
            message: format!("seed {seed} gave trace {first:016x} and then {second:016x}"),
        });
    }
}
