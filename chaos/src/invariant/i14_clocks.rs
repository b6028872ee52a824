//! I14: wall clocks do not affect how nodes handle events.
//!
//! Compares the traces of two runs of one seed, one with clock jumps, instead of checking a history.

use cairn_gossip::Time;

use super::Violation;

pub fn check(seed: u64, steady: u64, jumping: u64, at: Time, found: &mut Vec<Violation>) {
    if steady != jumping {
        found.push(Violation {
            invariant: "I14",
            at,
            message: format!(
                "seed {seed} gave trace {steady:016x} with steady clocks and {jumping:016x} with jumping ones"
            ),
        });
    }
}
