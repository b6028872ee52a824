//! The state of a node's servers during a rollout, and the reasons why they hold its step.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use crate::{Measurements, Presence, Tally};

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
    /// The servers with an SDK, by program. Encoded separately, and not reported before 0.9.
    #[serde(skip)]
    pub programs: BTreeMap<String, Presence>,
}

impl Servers {
    /// Derives the servers of an agent before 0.7, which reports on all of them together.
    pub fn of_older(Measurements { canary, baseline, state, .. }: &Measurements) -> Servers {
        let name = || "a game".to_owned();
        let hold = match state {
            GameState::Missing => Some(Hold::Ended),
            GameState::Silent => Some(Hold::Hung),
            _ => None,
        };
        let is_on_baseline = *canary == Tally::default() && baseline.game_ms > 0;
        Servers {
            count: (*state != GameState::Absent || is_on_baseline).into(),
            hung_count: (hold == Some(Hold::Hung)).into(),
            is_up: *state == GameState::Running || is_on_baseline,
            is_partly_reloaded: false,
            holds: hold.map(|hold| (hold, name())).into_iter().collect(),
            streak: canary.exits.checked_sub(1).map(|exits| (name(), Tally { exits, ..*canary })),
            programs: BTreeMap::new(),
        }
    }

    /// Lets every server that a rollback has left gone hold the step. A leader before 0.9 does not read `programs`.
    pub fn hold_for_older_leader(&mut self) {
        let mut gone = self.programs.iter().filter(|(_, presence)| {
            presence.is_missed || presence.lost_earlier > 0 && !presence.may_be_match
        });
        self.holds.extend(gone.next().map(|(name, _)| (Hold::Inherited, name.clone())));
    }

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

/// The summary of [`Servers`] that the evidence stores, and that leaders of release 0.6 read.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum GameState {
    #[default]
    Absent,
    Starting,
    Running,
    Silent,
    Missing,
}
