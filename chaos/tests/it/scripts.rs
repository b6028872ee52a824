//! Scripted runs of the data plane: the faults that a failed seed needed, written out.
//!
//! `sim --seeds` shrinks a failure and prints its faults in this form. Unlike a seed, a script keeps them when the
//! schedule's generator changes.

use std::time::Duration;

use cairn_chaos::sim::{Bug, Fault, InjectedFault, SimConfig, run};
use cairn_gossip::Time;

/// The virtual time in seconds and nanoseconds, the fault, and the seed of its victims and parameters.
type Line = (u64, u32, Fault, u64);

/// Plays a script in the environment of `seed`, and returns the violated invariants.
fn play(seed: u64, config: SimConfig, script: &[Line]) -> Vec<&'static str> {
    let inject = |&(seconds, nanos, fault, seed): &Line| InjectedFault {
        at: Time::ZERO.plus(Duration::new(seconds, nanos)),
        fault,
        seed,
    };
    let config = SimConfig { script: Some(script.iter().map(inject).collect()), ..config };
    run(seed, &config).violations.iter().map(|violation| violation.invariant).collect()
}

#[test]
fn a_shrunk_failure_repeats_as_a_script() {
    let script = [(69, 269036374, Fault::Crash, 0xa85e1f38bb2dc749)];
    let config = SimConfig { duration: Duration::from_secs(120), ..SimConfig::default() };
    let defective = SimConfig { bug: Some(Bug::CursorInMemory), ..config.clone() };
    assert!(play(0, defective.clone(), &script).contains(&"I2"));
    assert!(play(0, defective, &[]).is_empty());
    assert!(play(0, config, &script).is_empty());
}
