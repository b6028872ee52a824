//! The health of servers: each node measures its own, and rollouts compare canaries with the baseline.
//!
//! This crate is internal to Cairn: its API can change in any release.

mod inference;
mod loading;
pub mod probe;
mod requests;
mod runs;
mod timing;
mod uptime;

use std::collections::BTreeMap;
use std::time::Duration;

use cairn_merkle::Digest;
use cairn_types::error_rate::ErrorSample;
use cairn_types::liveness::{Lag, Liveness, Server};
use serde::{Deserialize, Serialize};

pub use self::inference::lengths::Lengths;
pub use self::inference::monitor::{CanaryStep, Monitor, Observation};
pub use self::inference::pods::{LastRun, Pods};
pub use self::inference::presence::Presence;
pub use self::inference::tally::Tally;
pub use self::loading::Loading;
pub use self::requests::{RequestCounts, RequestGate};
pub use self::runs::alarm::Alarm;
pub use self::runs::counter::{Counter, Snapshot};
pub use self::runs::ledger::{Ledger, Membership};
pub use self::runs::watch::{Verdict, Watch};
pub use self::runs::{CleanExits, Counts, Record, Runs, Subject};
pub use self::timing::{LOAD_WAIT, SHORT_MAX};
pub use self::uptime::{UptimeGate, Uptimes};

/// Maximum number of versions in a [`History`]: the live version, a baseline and a superseded canary.
const VERSIONS_MAX: usize = 3;

/// Returns the length below which a replacement has ended early. Longer runs may be ended by successive deploys.
pub fn early_limit(bake: Duration) -> Duration {
    bake.clamp(SHORT_MAX, SHORT_MAX * 10)
}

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
    /// Encoded separately, and not reported before 0.8.
    #[serde(skip)]
    pub codes: TroubleCodes,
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
        use Trouble::{CrashLoop, Gone, Hung, ProbeFailing, Signal};
        let problem = self.problem.as_deref().map(|text| {
            let of_older = || Trouble::of_older(text, &[ProbeFailing]).unwrap_or(CrashLoop);
            (self.codes.problem.unwrap_or_else(of_older), text)
        });
        let warning = self.warning.as_deref().map(|text| {
            let of_older = || Trouble::of_older(text, &[Hung, Gone]).unwrap_or(Signal);
            (self.codes.warning.unwrap_or_else(of_older), text)
        });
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
    /// Recognizes one of `kinds` in the text of an agent that sends no codes.
    fn of_older(text: &str, kinds: &[Trouble]) -> Option<Trouble> {
        kinds.iter().copied().find(|kind| text.starts_with(kind.text()))
    }

    /// Returns the start of its text in a report. It cannot change, because release 0.7 takes the kind from it.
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
