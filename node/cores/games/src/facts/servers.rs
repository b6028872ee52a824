//! The state of a node's servers during a rollout, and the reasons why they hold its step.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use crate::{Presence, Tally};

/// The reason why a server holds a step, most serious first.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum Hold {
    /// It ran steadily, and is missing.
    Dead,
    Hung,
    /// It is missing, and may have been a match.
    Ended,
    /// It is back, and has not been up for the bake time since.
    Baking,
    /// A version that was rolled back has left it dead or hung.
    Inherited,
    /// Its probe has not passed on the new version yet.
    Starting,
}

impl Hold {
    /// Returns whether the server stops the bake time.
    pub fn is_down(self) -> bool {
        !matches!(self, Hold::Baking | Hold::Starting)
    }
}

/// A node's servers during a rollout. A node on the baseline reports only `count`, `is_up` and `programs`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Servers {
    /// The servers that run or are expected back.
    pub count: u32,
    pub hung_count: u32,
    /// Whether some server is up on the node's version.
    pub is_up: bool,
    /// Whether some instance has reloaded the version, while another is busy.
    pub is_partly_reloaded: bool,
    /// One server's name for each reason.
    pub holds: BTreeMap<Hold, String>,
    /// The server with the most replacements that have ended early in succession, and those runs.
    pub streak: Option<(String, Tally)>,
    /// The servers with an SDK, by program. Encoded separately.
    #[serde(skip)]
    pub programs: BTreeMap<String, Presence>,
}

impl Servers {
    pub fn state(&self) -> GameState {
        let has = |hold| self.holds.contains_key(&hold);
        match self.count {
            _ if has(Hold::Dead) || has(Hold::Ended) => GameState::Missing,
            _ if has(Hold::Hung) || has(Hold::Inherited) => GameState::Silent,
            0 => GameState::Absent,
            _ if self.is_up => GameState::Running,
            _ => GameState::Starting,
        }
    }
}

/// The summary of [`Servers`] that the evidence stores.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum GameState {
    #[default]
    Absent,
    Starting,
    Running,
    Silent,
    Missing,
}
