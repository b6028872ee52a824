//! A node's measurements during a rollout, on the new version and on the baseline.

use cairn_types::error_rate::ErrorSample;
use cairn_types::liveness::{Lag, Liveness, Server};
use cairn_types::requests::Requests;
use serde::{Deserialize, Serialize};

use crate::{GameState, Tally};

/// A node's measurements since a rollout or its agent started.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Measurements {
    /// Game statistics while the node served the new version.
    pub canary: Tally,
    /// Game statistics while the node served the baseline.
    pub baseline: Tally,
    pub state: GameState,
    pub adoption: Adoption,
    /// The error of a probe that has failed for too long on the new version.
    pub probe_error: Option<String>,
    /// The latest evaluations on the baseline, including those before the rollout.
    pub baseline_errors: ErrorSample,
    /// Errors that fail the gate unless the baseline has them too, with the failure reason to report.
    pub errors: Option<(ErrorSample, String)>,
    /// The challenge nonces after which all the node's games have made progress.
    pub confirmed: Vec<u64>,
}

/// Whether a canary's games have run the new version.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum Adoption {
    /// The canary has no games, or only idle ones.
    #[default]
    Unknown,
    /// The games still run an earlier version.
    Pending,
    /// A game has loaded the new version. This state is final.
    Loaded,
}

impl Adoption {
    pub fn of(games: &Liveness) -> Adoption {
        match games.lag {
            Some(Lag::Active) => Adoption::Pending,
            None if games.servers.iter().any(Server::is_running) => Adoption::Loaded,
            _ => Adoption::Unknown,
        }
    }

    pub fn merge(self, later: Adoption) -> Adoption {
        if self == Adoption::Loaded { self } else { later }
    }
}

/// The sum of one agent's requests during a rollout.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct RequestCounts {
    /// On the new version, in this attempt.
    pub canary: Requests,
    /// On the baseline, also before the rollout.
    pub baseline: Requests,
}
