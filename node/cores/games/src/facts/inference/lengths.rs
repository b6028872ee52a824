//! The lengths of runs. Without an orderly exit, only a run's length tells a match from a crash.

use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

use cairn_gossip::Time;
use cairn_merkle::Digest;
use cairn_types::liveness::Server;
use serde::{Deserialize, Serialize};

use super::slot::Slot;
use crate::timing::{MATCH_MS_MAX, RESTART_MAX, START_MS, STEADY_MIN};

/// The number of a program's last matches that show its usual length. It is odd, so that the median is one of them,
/// and otherwise a guess.
const RECENT_MAX: usize = 9;
/// Bounds the programs, because games are not trusted. Further ones get no usual length. The value is a guess.
const PROGRAMS_MAX: usize = 64;

/// A node's run lengths. If several programs end, they are those of the one that is furthest from a full match.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Lengths {
    /// The median of the last matches on the baseline.
    pub usual_ms: u64,
    /// The number of those matches.
    pub usual_count: u8,
    /// The longest time for which one run has stayed up on a rollout's version, up to the bake time.
    pub longest_ms: u64,
}

impl Lengths {
    /// Returns whether the node has had enough matches to be compared with itself.
    pub fn has_own_baseline(self) -> bool {
        self.usual_count >= 3
    }
}

#[derive(Debug, Default)]
pub(crate) struct Recorder {
    /// The programs that have ended without an orderly exit, by their [key].
    programs: BTreeMap<String, Program>,
    version: Option<Digest>,
    version_since: Time,
    /// The last version that the node has served outside a canary step.
    baseline: Option<Digest>,
    /// The bake time, while the node is a canary.
    bake: Option<Duration>,
    /// The longest run of any server on the live version.
    longest_ms: u64,
}

#[derive(Debug, Default)]
struct Program {
    recent_ms: VecDeque<u64>,
    /// The longest run on the live version, in the slots that have had an ending.
    longest_ms: u64,
    seen_at: Time,
}

impl Program {
    fn lengths(&self) -> Lengths {
        let mut recent = Vec::from(self.recent_ms.clone());
        recent.sort_unstable();
        let usual_ms = recent.get(recent.len() / 2).copied().unwrap_or(0);
        Lengths { usual_ms, usual_count: recent.len() as u8, longest_ms: self.longest_ms }
    }
}

/// Probed instances count as one program.
fn key(server: &Server) -> &str {
    if server.is_probed { "" } else { &server.name }
}

impl Recorder {
    /// Begins a snapshot. `bake` is set while the node is a canary.
    pub(crate) fn begin(&mut self, version: Option<Digest>, bake: Option<Duration>, now: Time) {
        self.bake = bake;
        if std::mem::replace(&mut self.version, version) != version {
            (self.version_since, self.longest_ms) = (now, 0);
            self.programs.values_mut().for_each(|program| program.longest_ms = 0);
        }
        if bake.is_none() && std::mem::replace(&mut self.baseline, version) != version {
            self.longest_ms = 0;
            self.programs.clear();
        }
    }

    /// Records a run that has just ended without an orderly exit.
    pub(crate) fn record_ending(&mut self, slot: &Slot, now: Time) {
        let (name, ms) = (key(&slot.server), slot.server.worked_for().as_millis() as u64);
        self.programs.retain(|_, one| now.since(one.seen_at).as_millis() < MATCH_MS_MAX.into());
        let has_room = self.programs.len() < PROGRAMS_MAX || self.programs.contains_key(name);
        if has_room && (START_MS..MATCH_MS_MAX).contains(&ms) {
            let recent = &mut self.programs.entry(name.to_owned()).or_default().recent_ms;
            recent.extend(self.bake.is_none().then_some(ms));
            recent.drain(..recent.len().saturating_sub(RECENT_MAX));
        }
        self.record_run(slot, now);
    }

    /// Records a run that is up, or has just ended.
    pub(crate) fn record_run(&mut self, slot: &Slot, now: Time) {
        let (server, bake) = (&slot.server, self.bake.unwrap_or_default());
        let served = now.since(self.version_since);
        let length = server.worked_for().min(served.saturating_sub(server.quiet_for)).min(bake);
        // A match that began on the baseline may be pinned to it, so it is not a full match on the version.
        let is_evidence = server.age <= served + STEADY_MIN || length == bake;
        let ms = if is_evidence { length.as_millis() as u64 } else { 0 };
        self.longest_ms = self.longest_ms.max(ms);
        if let Some(program) = self.programs.get_mut(key(server)).filter(|_| slot.has_ended()) {
            (program.longest_ms, program.seen_at) = (program.longest_ms.max(ms), now);
        }
    }

    /// Returns a running server's program, and the time for which it has been up on the live version.
    pub(crate) fn uptime(&self, server: &Server, now: Time) -> (String, Duration) {
        (key(server).to_owned(), server.worked_for().min(now.since(self.version_since)))
    }

    pub(crate) fn lengths(&self, now: Time) -> Lengths {
        let seen = |within: Duration| {
            let programs =
                self.programs.values().filter(move |one| now.since(one.seen_at) <= within);
            programs.map(Program::lengths)
        };
        let bake_ms = self.bake.unwrap_or_default().as_millis() as u64;
        let progress = |one: &Lengths| one.longest_ms * 100 / one.usual_ms.min(bake_ms).max(1);
        let known = seen(now.since(self.version_since)).filter(|one| one.has_own_baseline());
        known.min_by_key(|one| (progress(one), one.usual_ms)).unwrap_or_else(|| {
            let usual = seen(Duration::MAX).filter(|one| one.usual_count > 0);
            // A lobby that stays up says nothing about the matches beside it.
            let longest = seen(RESTART_MAX).map(|one| one.longest_ms).min();
            Lengths {
                longest_ms: longest.unwrap_or(self.longest_ms),
                ..usual.min_by_key(|one| one.usual_ms).unwrap_or_default()
            }
        })
    }
}
