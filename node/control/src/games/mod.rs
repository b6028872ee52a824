//! The health of games: each node measures its own, and rollouts compare canaries with the baseline.

mod monitor;
mod tally;

use cairn_merkle::Digest;
use cairn_types::error_rate::ErrorSample;
use cairn_types::liveness::{Lag, Liveness};
use serde::{Deserialize, Serialize};

pub(crate) use self::monitor::{Monitor, Observation};
pub(crate) use self::tally::{Comparison, Tally};

/// Maximum number of versions in a [`History`]: the live version, a baseline and a superseded canary.
const VERSIONS_MAX: usize = 3;

/// The current state of a channel's games on one node.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum GameState {
    /// No game is observed, and the last one, if any, exited cleanly.
    #[default]
    Absent,
    /// A health probe is in its start-up grace.
    Starting,
    /// Every game makes progress, or is declared idle.
    Running,
    /// A game has stopped making progress.
    Silent,
    /// The last game ended without an orderly exit.
    Missing,
}

/// Whether a canary's games have run the new version.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum Adoption {
    /// The canary has no games, or only idle ones.
    #[default]
    Unknown,
    /// The games still run an earlier version.
    Pending,
    /// A game has loaded the new version. This state is final.
    Loaded,
}

impl Adoption {
    pub(crate) fn of(games: &Liveness) -> Adoption {
        match games.lag {
            Some(Lag::Active) => Adoption::Pending,
            None if games.running > 0 => Adoption::Loaded,
            _ => Adoption::Unknown,
        }
    }

    pub(crate) fn merge(self, later: Adoption) -> Adoption {
        if self == Adoption::Loaded { self } else { later }
    }
}

/// The tallies of the latest versions, most recently updated first.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct History(pub(crate) Vec<(Digest, Tally)>);

impl History {
    pub(crate) fn of(&self, version: Digest) -> Tally {
        self.0.iter().filter(|(digest, _)| *digest == version).map(|(_, tally)| *tally).sum()
    }

    pub(crate) fn add(&mut self, version: Digest, tally: Tally) {
        let total = self.of(version) + tally;
        self.0.retain(|(digest, _)| *digest != version);
        self.0.insert(0, (version, total));
        self.0.truncate(VERSIONS_MAX);
    }
}

/// A node's report on the games of one channel, with or without a rollout.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct GameHealth {
    pub(crate) channel: String,
    /// Counted since the agent started.
    pub(crate) history: History,
    /// A crash loop or a failing probe.
    pub(crate) problem: Option<String>,
    /// A failure signal or a hung game.
    pub(crate) warning: Option<String>,
}

/// A node's measurements since a rollout or its agent started.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Measurements {
    /// Game statistics while the node served the new version.
    pub(crate) canary: Tally,
    /// Game statistics while the node served the baseline.
    pub(crate) baseline: Tally,
    pub(crate) state: GameState,
    pub(crate) adoption: Adoption,
    /// The error of a probe that reached its failure threshold on the new version.
    pub(crate) probe_error: Option<String>,
    /// The latest evaluations on the baseline, including those before the rollout.
    pub(crate) baseline_errors: ErrorSample,
    /// Errors that fail the gate unless the baseline has them too, with the failure reason to report.
    pub(crate) errors: Option<(ErrorSample, String)>,
    /// The challenge nonces after which all the node's games have made progress.
    pub(crate) confirmed: Vec<u64>,
}
