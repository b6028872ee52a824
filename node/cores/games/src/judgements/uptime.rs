//! The evidence that a server can stay up on a version for the bake time.
//!
//! A step's clock adds up the time of successive canaries. That is right for matches, which end by themselves. A
//! long-lived server that is scaled in, however, takes with it a crash that would have come a little later.
//!
//! **Asks:** has one long-lived server stayed up on the version for a whole bake time?
//!
//! **Reads:** the [`Uptimes`] of the canaries and of the baseline. A program is long-lived once most of its servers on
//! the baseline have been up for the bake time. It stays so for the rollout, because a rolling update replaces those too, unless
//! its runs keep ending on the canaries: a few long matches on the baseline are no long-lived servers.
//!
//! **Holds** a step while a canary runs such a program, until the answer has been yes once in the rollout. It fails
//! nothing.

use std::collections::{BTreeMap, BTreeSet};

use crate::Uptimes;

/// The state of the gate in one rollout. A server that has baked in one step also counts for the later ones.
#[derive(Debug, Default)]
pub struct UptimeGate {
    long_lived: BTreeSet<String>,
    is_passed: bool,
    is_waiting: bool,
}

impl UptimeGate {
    /// Takes the current servers of the canaries that run the version, and of the baseline. `is_complete`: every node
    /// has reported. See [`Verdict::short_lived`](crate::Verdict::short_lived).
    pub fn observe<'a>(
        &mut self,
        canaries: impl Iterator<Item = &'a Uptimes>,
        baseline: impl Iterator<Item = &'a Uptimes>,
        is_complete: bool,
        short_lived: &BTreeSet<String>,
    ) {
        let mut majorities = BTreeMap::<&String, i64>::new();
        for (name, count) in baseline.flat_map(|node| &node.0) {
            *majorities.entry(name).or_default() +=
                i64::from(count.baked) * 2 - i64::from(count.up);
        }
        majorities.retain(|_, lead| *lead > 0);
        // The first few reports may all come from quiet hosts, so they are not remembered.
        if is_complete {
            self.long_lived.extend(majorities.keys().map(|name| (*name).clone()));
        }
        self.long_lived.retain(|name| !short_lived.contains(name));
        self.is_waiting = false;
        // Canaries that only play matches must not wait for a lobby that runs elsewhere.
        for (name, count) in canaries.flat_map(|node| &node.0) {
            if majorities.contains_key(name) || self.long_lived.contains(name) {
                self.is_waiting = true;
                self.is_passed |= count.baked > 0;
            }
        }
    }

    /// Returns whether the step still needs a server that has stayed up for the bake time.
    pub fn is_waiting(&self) -> bool {
        self.is_waiting && !self.is_passed
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    /// Parses `PROGRAM=SECONDS ...`. The bake time is 30 s.
    fn node(servers: &str) -> Uptimes {
        let server = |text: &str| {
            let (name, seconds) = text.split_once('=').unwrap();
            (name.to_owned(), Duration::from_secs(seconds.parse().unwrap()))
        };
        Uptimes::of(
            &Vec::from_iter(servers.split_whitespace().map(server)),
            Duration::from_secs(30),
        )
    }

    #[test]
    fn one_server_must_bake_while_most_of_its_program_last_on_the_baseline() {
        for (canary_states, baseline, is_waiting) in [
            (&["zone=18", "zone=12"][..], "zone=90 zone=90 zone=5", true),
            (&["zone=29 zone=29"], "zone=90", true),
            (&["zone=30 zone=1"], "zone=90", false),
            (&["zone=30", "zone=1"], "zone=90", false),
            (&["zone=12"], "zone=90 zone=5", false),
            (&["zone=12"], "", false),
            (&["match:arena=12"], "match:arena=90", false),
            (&["arena=12"], "lobby=90 lobby=90 arena=9", false),
            (&["zone=12 arena=30"], "zone=90 arena=9", true),
            // An oversized report has no servers.
            (&[""], "zone=90", false),
        ] {
            let mut gate = UptimeGate::default();
            for canary in canary_states {
                gate.observe(
                    [&node(canary)].into_iter(),
                    [&node(baseline)].into_iter(),
                    true,
                    &BTreeSet::new(),
                );
            }
            assert_eq!(gate.is_waiting(), is_waiting, "{canary_states:?} beside {baseline}");
        }
    }

    #[test]
    fn a_program_stays_long_lived_through_a_rolling_update_but_not_if_its_runs_keep_ending() {
        for (is_complete, canary, short_lived, is_waiting) in [
            (true, "zone=12", "", true),
            (true, "zone=12", "zone", false),
            (false, "zone=12", "", false),
            (true, "arena=12", "", false),
            (true, "zone=30", "", false),
        ] {
            let (mut gate, short_lived) = (UptimeGate::default(), [short_lived.to_owned()].into());
            for (canary, baseline) in [("zone=1", "zone=90"), (canary, "zone=5")] {
                let [canary, baseline] = [canary, baseline].map(node);
                gate.observe(
                    [&canary].into_iter(),
                    [&baseline].into_iter(),
                    is_complete,
                    &short_lived,
                );
            }
            assert_eq!(gate.is_waiting(), is_waiting, "{is_complete} {canary} {short_lived:?}");
        }
    }
}
