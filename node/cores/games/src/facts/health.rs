//! A node's current report on its games: their history, their faults, and how its pod ended.

use cairn_merkle::Digest;
use serde::{Deserialize, Serialize};

use crate::Tally;

/// Maximum number of versions in a [`History`]: the live version, a baseline and a superseded canary.
pub(super) const VERSIONS_MAX: usize = 3;

/// The tallies of the latest versions, most recently updated first.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct History(pub Vec<(Digest, Tally)>);

impl History {
    pub fn of(&self, version: Digest) -> Tally {
        self.0.iter().filter(|(digest, _)| *digest == version).map(|(_, tally)| *tally).sum()
    }

    pub fn add(&mut self, version: Digest, added: Tally, removed: Tally) {
        let total = (self.of(version) + added).without(removed);
        self.0.retain(|(digest, _)| *digest != version);
        self.0.insert(0, (version, total));
        self.0.truncate(VERSIONS_MAX);
    }
}

/// A node's report on the games of one channel, with or without a rollout.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct GameHealth {
    pub channel: String,
    /// Counted since the agent started.
    pub history: History,
    /// A crash loop or a failing probe.
    pub problem: Option<String>,
    /// A failure signal, or a game that is hung or gone.
    pub warning: Option<String>,
    /// Encoded separately.
    #[serde(skip)]
    pub codes: TroubleCodes,
    /// Whether a program that is gone has no run left, and does not start on demand. Encoded separately.
    #[serde(skip)]
    pub has_lost_program: bool,
}

/// The kinds of the problem and the warning in a [`GameHealth`].
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct TroubleCodes {
    pub problem: Option<Trouble>,
    pub warning: Option<Trouble>,
}

impl GameHealth {
    /// Returns the problem and the warning, each with its kind.
    pub fn troubles(&self) -> impl Iterator<Item = (Trouble, &str)> {
        let problem = self.codes.problem.zip(self.problem.as_deref());
        let warning = self.codes.warning.zip(self.warning.as_deref());
        problem.into_iter().chain(warning)
    }
}

/// A fault of a node's games. A variant's position is its code in reports.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Trouble {
    ProbeFailing,
    CrashLoop,
    Signal,
    Hung,
    Gone,
}

impl Trouble {
    /// Returns the start of its text in a report.
    pub fn text(self) -> &'static str {
        match self {
            Trouble::ProbeFailing => "the health probe fails",
            Trouble::CrashLoop => "a game is in a crash loop",
            Trouble::Signal => "a game signals a failure",
            Trouble::Hung => "a game has stopped making progress",
            Trouble::Gone => "a game has ended and is not back",
        }
    }
}

/// The servers of one channel in a pod that is stopping.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct LastRun {
    pub channel: String,
    /// The longest run of any server.
    pub run_ms: u64,
    /// The last server that ended without an orderly exit.
    pub ended: Option<String>,
}
