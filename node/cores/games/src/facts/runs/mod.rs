//! Counts how a node's runs end, by program and version.
//!
//! **Asks:** did this run end cleanly, or crash? A run is clean if it closed its SDK or exited with 0. And
//! however it ended, had it [hung](hangs)?
//!
//! **Reads:** snapshots of the node's processes, and which of the ended ones [were servers](super::inference).
//!
//! Each node has a [`Counter`](counter::Counter) and reports its [`Runs`], which the controllers
//! [judge](crate::judgements::crashes).

pub(crate) mod counter;
mod hangs;

use std::collections::BTreeMap;
use std::ops::Add;

use cairn_merkle::Digest;
use serde::{Deserialize, Serialize};

use crate::timing::MATCH_MS_MAX;

/// Further programs of one version are counted together, because games are not trusted. It limits the size of a
/// report. The value is a guess.
pub(crate) const PROGRAMS_MAX: usize = 16;
pub(crate) const OTHER_PROGRAMS: &str = "other programs";
/// So many clean endings show that a program plays matches. One or two may be deploys.
pub(crate) const MATCHES_MIN: u64 = 3;
/// The versions that were least recently served are forgotten. Four keep the live version, and the three before it
/// among which the [last good one](crate::Ledger::last_good) is chosen. That depth is a guess.
pub(crate) const VERSIONS_MAX: usize = 4;

/// The kind that a program declares in its name, which every SDK takes from `CAIRN_PROGRAM`.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum Kind {
    /// Only the baseline's endings show what it does. Without any, one crash of each server may be a deploy.
    #[default]
    Undeclared,
    /// `match:NAME`. Each process waits for players, plays and ends cleanly.
    Match,
}

impl Kind {
    pub(crate) fn of(program: &str) -> Kind {
        if program.starts_with("match:") { Kind::Match } else { Kind::Undeclared }
    }
}

/// Numbers of ended runs.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Counts {
    pub clean: u64,
    pub crashed: u64,
    /// The part of `crashed` that exited with an error status. A deploy may have killed the others.
    pub failed: u64,
    /// The part of `crashed` that has failed, or was no job.
    pub lost: u64,
    /// The part of `clean` that lasted long enough to be a match, and its total length.
    pub played: u64,
    pub played_ms: u64,
    /// Encoded separately.
    #[serde(skip)]
    pub exits: CleanExits,
    /// Encoded separately.
    #[serde(skip)]
    pub hangs: Hangs,
}

/// The known kinds of clean endings. Those that an agent before 0.9 has counted are in neither field.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct CleanExits {
    pub orderly: u64,
    /// The exits with 0 without an orderly exit, except those of jobs beside a running server.
    pub unclosed: u64,
}

/// The ended runs, clean or crashed, by whether they ever hung. Those that an agent before 0.11 has counted are in
/// neither field, and nor are those of which the agent cannot tell.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Hangs {
    pub hung: u64,
    pub steady: u64,
}

/// A trait of ended runs whose share is compared with the baseline's. A variant's position is its stored code.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum Symptom {
    Crash,
    /// An earlier deploy inflates the baseline's crashes, but not these.
    ErrorStatus,
    /// Java and Python exit with 0 after the game's thread has died of an exception.
    Unclosed,
    /// A match that freezes and recovers ends cleanly, and its pod takes every other trace with it. Releases before
    /// 0.11 cannot read this code.
    Hang,
}

impl Symptom {
    pub(crate) const ALL: [Symptom; 4] =
        [Symptom::Crash, Symptom::ErrorStatus, Symptom::Unclosed, Symptom::Hang];

    /// Returns the endings with this symptom as crashes, beside those that speak against it as clean runs.
    pub(crate) fn select(self, counts: Counts) -> Counts {
        let CleanExits { orderly, unclosed } = counts.exits;
        match self {
            Symptom::Crash => counts,
            Symptom::ErrorStatus => Counts {
                clean: counts.ended().saturating_sub(counts.failed),
                crashed: counts.failed,
                ..counts
            },
            Symptom::Unclosed => Counts { clean: orderly, crashed: unclosed, ..counts },
            // Orderly exits say nothing about pauses, so they do not make up for a small baseline.
            Symptom::Hang => Counts {
                clean: counts.hangs.steady,
                crashed: counts.hangs.hung,
                exits: CleanExits::default(),
                ..counts
            },
        }
    }

    /// Returns the number of ended runs that were examined for this symptom.
    pub(crate) fn examined(self, counts: Counts) -> u64 {
        match self {
            Symptom::Crash | Symptom::ErrorStatus | Symptom::Unclosed => counts.ended(),
            Symptom::Hang => self.select(counts).ended(),
        }
    }

    pub(crate) fn verb(self) -> &'static str {
        match self {
            Symptom::Crash => "crashed",
            Symptom::ErrorStatus => "crashed with an error status",
            Symptom::Unclosed => "exited with 0 instead of an orderly exit",
            Symptom::Hang => "hung",
        }
    }
}

impl Counts {
    pub fn ended(self) -> u64 {
        self.clean.saturating_add(self.crashed)
    }

    /// Returns whether most runs end cleanly, or none has ended.
    pub fn is_mostly_clean(self) -> bool {
        self.crashed <= self.clean
    }

    /// Returns whether runs normally end without reporting how, so that only their timing tells a crash.
    pub fn depends_on_timing(self) -> bool {
        let unexplained = self.crashed.saturating_sub(self.failed);
        unexplained >= 3 && unexplained > self.ended() / 2
    }

    pub(crate) fn share(self) -> f64 {
        self.crashed as f64 / self.ended().max(1) as f64
    }

    pub(crate) fn mean_ms(self) -> Option<u64> {
        self.played_ms.checked_div(self.played)
    }

    pub(crate) fn is_long_lived(self) -> bool {
        self.mean_ms().is_some_and(|ms| ms >= MATCH_MS_MAX)
    }

    pub(crate) fn shows_matches(self) -> bool {
        self.played >= MATCHES_MIN && !self.is_long_lived()
    }

    pub(crate) fn without(self, earlier: Counts) -> Counts {
        self.combine(earlier, u64::saturating_sub)
    }

    pub(crate) fn combine(self, other: Counts, with: fn(u64, u64) -> u64) -> Counts {
        Counts {
            clean: with(self.clean, other.clean),
            crashed: with(self.crashed, other.crashed),
            failed: with(self.failed, other.failed),
            lost: with(self.lost, other.lost),
            played: with(self.played, other.played),
            played_ms: with(self.played_ms, other.played_ms),
            exits: CleanExits {
                orderly: with(self.exits.orderly, other.exits.orderly),
                unclosed: with(self.exits.unclosed, other.exits.unclosed),
            },
            hangs: Hangs {
                hung: with(self.hangs.hung, other.hangs.hung),
                steady: with(self.hangs.steady, other.hangs.steady),
            },
        }
    }
}

impl Add for Counts {
    type Output = Counts;

    fn add(self, other: Counts) -> Counts {
        self.combine(other, u64::saturating_add)
    }
}

/// One program on one version. The fields after `servers` are measured only on canaries.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Record {
    pub counts: Counts,
    /// The most processes that have run at once.
    pub servers: u64,
    /// The running processes that began on the version, and have evaluated rules for a bake time.
    pub proven: u64,
    /// The shortest and the longest run of a server that exited with 0 without closing its SDK.
    pub unclosed_ms: Option<(u64, u64)>,
    /// The number of such runs that were shorter than the bake time.
    pub early_exits: u64,
    /// The longest run that began on the version, up to the bake time.
    pub longest_ms: u64,
    /// Whether any run has stayed up on the version for a bake time.
    pub has_baked: bool,
}

impl Record {
    /// Adds another node's record.
    pub(crate) fn merge(&mut self, other: Record) {
        self.counts = self.counts + other.counts;
        self.servers = self.servers.saturating_add(other.servers);
        self.proven = self.proven.saturating_add(other.proven);
        let ranges = self.unclosed_ms.into_iter().chain(other.unclosed_ms);
        self.unclosed_ms = ranges.reduce(|a, b| (a.0.min(b.0), a.1.max(b.1)));
        self.early_exits = self.early_exits.saturating_add(other.early_exits);
        self.longest_ms = self.longest_ms.max(other.longest_ms);
        self.has_baked |= other.has_baked;
    }

    /// Returns what remains once its node has left.
    pub(crate) fn departed(self) -> Record {
        Record { servers: 0, proven: 0, ..self }
    }
}

/// The records of one channel by version and program, the most recently served version first.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Runs(pub Vec<(Digest, BTreeMap<String, Record>)>);

impl Runs {
    pub fn on(&self, version: Digest) -> impl Iterator<Item = (&String, &Record)> {
        self.0.iter().filter(move |(digest, _)| *digest == version).flat_map(|(_, all)| all)
    }

    /// Returns the counts in the order of their records, for the parts that are encoded separately.
    pub fn counts_mut(&mut self) -> impl Iterator<Item = &mut Counts> {
        let records = self.0.iter_mut().flat_map(|(_, programs)| programs.values_mut());
        records.map(|record| &mut record.counts)
    }

    /// Returns the name under which a program is counted.
    fn key<'a>(&self, version: Digest, program: &'a str) -> &'a str {
        let is_listed = self.on(version).any(|(name, _)| name == program);
        if is_listed || self.on(version).count() < PROGRAMS_MAX { program } else { OTHER_PROGRAMS }
    }

    /// Returns a program's record, and makes its version the most recent.
    pub(crate) fn entry(&mut self, version: Digest, program: &str) -> &mut Record {
        let known = self.0.iter().position(|(digest, _)| *digest == version);
        let entry = known.map_or((version, BTreeMap::new()), |index| self.0.remove(index));
        self.0.truncate(VERSIONS_MAX - 1);
        self.0.insert(0, entry);
        let key = self.key(version, program);
        self.0[0].1.entry(key.to_owned()).or_default()
    }

    #[cfg(debug_assertions)]
    pub(crate) fn check_invariants(&self) {
        assert!(self.0.len() <= VERSIONS_MAX);
        for (index, (version, programs)) in self.0.iter().enumerate() {
            assert!(self.0[..index].iter().all(|(other, _)| other != version));
            assert!(programs.keys().filter(|name| *name != OTHER_PROGRAMS).count() <= PROGRAMS_MAX);
        }
    }
}
