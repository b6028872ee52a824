//! The kill switches that an evaluator applies even if its reader is never ticked.
//!
//! A game that ticks gets a kill switch at a frame boundary. One that has missed it for [`GRACE`] gets it with its next
//! evaluation instead, which changes neither its version nor its contexts.

use std::collections::VecDeque;
use std::sync::Mutex;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};

use cairn_bundle::meta::FragmentMeta;
use cairn_merkle::Digest;

use crate::Kills;
use crate::fork::{Section, lock};

const GRACE: Duration = Duration::from_secs(5);

/// Written by a reader's background thread, and read by the evaluators of all its versions.
#[derive(Debug, Default)]
pub(crate) struct Overdue {
    /// The number of changes to [`State::overdue`].
    revision: AtomicU64,
    state: Mutex<State>,
}

#[derive(Debug, Default)]
struct State {
    live: Option<Digest>,
    overdue: Set,
    /// The later values of `overdue`, each with its time.
    pending: VecDeque<(Instant, Set)>,
}

#[derive(Clone, Debug, Default, PartialEq)]
struct Set {
    names: Kills,
    /// For other versions, which may have the rules of a disabled fragment elsewhere.
    with_rules: Kills,
}

impl Set {
    fn intersection(&self, other: &Set) -> Set {
        let common = |one: &Kills, other: &Kills| {
            Kills::new(one.names().iter().filter(|name| other.contains(name)).cloned())
        };
        Set {
            names: common(&self.names, &other.names),
            with_rules: common(&self.with_rules, &other.with_rules),
        }
    }
}

impl Overdue {
    /// Records the version that the game gets with its next tick. A lifted kill switch stops being overdue at once.
    pub(crate) fn follow(
        &self,
        live: Digest,
        kills: &Kills,
        fragments: &[FragmentMeta],
        now: Instant,
    ) {
        let set = Set { with_rules: kills.with_rules_of(fragments), names: kills.clone() };
        let mut state = lock(&self.state);
        let kept = state.overdue.intersection(&set);
        state.pending.iter_mut().for_each(|(_, later)| *later = later.intersection(&set));
        if *state.pending.back().map_or(&kept, |(_, last)| last) != set {
            state.pending.push_back((now + GRACE, set));
        }
        state.live = Some(live);
        self.replace(&mut state, kept);
    }

    /// Marks the kill switches as overdue once their time has come.
    pub(crate) fn poll(&self, now: Instant) {
        let mut state = lock(&self.state);
        while let Some((_, set)) = state.pending.pop_front_if(|(due, _)| now >= *due) {
            self.replace(&mut state, set);
        }
    }

    fn replace(&self, state: &mut State, overdue: Set) {
        if std::mem::replace(&mut state.overdue, overdue) != state.overdue {
            self.revision.fetch_add(1, Ordering::Relaxed);
        }
    }

    #[inline]
    pub(crate) fn revision(&self) -> u64 {
        self.revision.load(Ordering::Relaxed)
    }

    /// Returns the overdue kill switches that a version with these `kills` lacks.
    pub(crate) fn missed_by(&self, version: Digest, kills: &Kills) -> Vec<String> {
        let Ok(_section) = Section::checked() else { return Vec::new() };
        let state = lock(&self.state);
        let is_live = state.live == Some(version);
        let overdue = if is_live { &state.overdue.names } else { &state.overdue.with_rules };
        overdue.names().iter().filter(|name| !kills.contains(name)).cloned().collect()
    }
}

#[cfg(test)]
#[allow(clippy::disallowed_methods, reason = "only the clock can create an `Instant`")]
mod tests {
    use super::*;

    #[test]
    fn each_kill_has_its_own_grace_period() {
        let (overdue, start, version) = (Overdue::default(), Instant::now(), Digest::of(b""));
        let at = |seconds| start + Duration::from_secs(seconds);
        let follow = |names: &[&str], seconds| {
            let kills = Kills::new(names.iter().map(|name| (*name).to_owned()));
            overdue.follow(version, &kills, &[], at(seconds));
        };
        let missed = |seconds| {
            overdue.poll(at(seconds));
            overdue.missed_by(version, &Kills::default()).join(" ")
        };
        follow(&["a"], 0);
        follow(&["a", "b"], 4);
        assert_eq!([4, 5, 8, 9].map(missed), ["", "a", "a", "a b"]);
        follow(&["b", "c"], 10);
        follow(&["b"], 11);
        assert_eq!([11, 20].map(missed), ["b", "b"]);
    }
}
