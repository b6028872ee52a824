//! The games of a scenario. Each is a process that reports the value that it uses and how it ends.

pub(crate) mod fate;
pub mod program;
pub(crate) mod rules;

use std::fmt;
use std::time::Duration;

use anyhow::{Result, ensure};
use serde::{Deserialize, Serialize};

const COPIES_MAX: u8 = 8;

/// A `[[game]]` table: a program that runs on every game host.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Deserialize, Serialize)]
#[serde(deny_unknown_fields)]
pub struct Game {
    pub reads: Source,
    #[serde(default)]
    pub kind: Kind,
    /// Whether it closes the SDK when it ends normally.
    #[serde(default = "yes")]
    pub closes: bool,
    /// Whether it is restarted after a crash.
    #[serde(default = "yes")]
    pub restarts: bool,
    /// Whether it survives harmful versions, as a lobby might.
    #[serde(default)]
    pub immune: bool,
    /// Whether it has its own `CAIRN_PROGRAM`. All games are one executable, as scripts are.
    #[serde(default)]
    pub named: bool,
    /// The number of its processes that run side by side.
    #[serde(default = "one")]
    pub copies: u8,
    /// Whether the lengths of its matches vary tenfold, and some are abandoned after seconds.
    #[serde(default)]
    pub varied: bool,
    /// Whether it idles until it is allocated a match. No version harms it before that.
    #[serde(default)]
    pub warm: bool,
    /// The percentage of its runs that crash on any version.
    #[serde(default)]
    pub crashes: u8,
    /// The index of its table.
    #[serde(skip)]
    pub table: u8,
}

impl Game {
    pub(crate) fn check(self) -> Result<()> {
        let Game { kind, copies, varied, warm, crashes, restarts, .. } = self;
        ensure!((1..=COPIES_MAX).contains(&copies), "copies = {copies}: 1 to {COPIES_MAX}");
        ensure!(kind == Kind::Match || !(varied || warm), "varied and warm need kind = \"match\"");
        ensure!(crashes <= 100, "crashes = {crashes}: at most 100 percent");
        ensure!(
            crashes == 0 || kind != Kind::Server && restarts,
            "crashes needs a match or a job that restarts"
        );
        Ok(())
    }
}

fn one() -> u8 {
    1
}

fn yes() -> bool {
    true
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Deserialize, Serialize)]
#[serde(rename_all = "snake_case")]
pub enum Source {
    Sdk,
    /// An unmodified server. It reads a file when it starts, and has a reload hook and a probe.
    Files,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Deserialize, Serialize)]
#[serde(rename_all = "snake_case")]
pub enum Kind {
    /// Runs until it is stopped.
    #[default]
    Server,
    /// Ends after about 20 s unless it is `varied`, and is followed by the next.
    Match,
    /// Reads the rules once, every few seconds.
    Job,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Deserialize, Serialize)]
#[serde(rename_all = "snake_case")]
pub enum Harm {
    Crash = 1,
    Hang = 2,
    /// The game releases its rules as an error unwinds, cleans up for 3 s, and exits with 1.
    Fail = 3,
}

/// The content of a version. Its value identifies it.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Deserialize, Serialize)]
pub struct Version {
    pub value: u32,
    pub harm: Option<Harm>,
    /// The time for which a game uses the version before the harm shows.
    pub after: Duration,
    /// The percentage of runs that it harms.
    pub share: u8,
}

impl Version {
    /// The content of a file that was edited by hand.
    pub const EDITED: Version = Version::harmless(99_999);

    #[must_use]
    pub const fn harmless(value: u32) -> Version {
        Version { value, harm: None, after: Duration::ZERO, share: 0 }
    }

    /// Returns the value of the version with this number, such as `1.0.7`.
    #[must_use]
    pub fn value_of(number: &str) -> Option<u32> {
        number.strip_prefix("1.0.")?.parse().ok()
    }
}

/// Formats the version number.
impl fmt::Display for Version {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "1.0.{}", self.value)
    }
}

/// The rule values that a game uses.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Deserialize, Serialize)]
pub struct Use {
    pub version: Version,
    /// Whether the rule gave no reward. A server without the SDK evaluates no rule.
    pub is_disabled: bool,
    /// Whether the game waits to be allocated, and evaluates no rule.
    pub is_idle: bool,
}

/// A line of a game's standard output.
#[derive(Clone, Copy, Debug, Deserialize, Serialize)]
pub(crate) enum Report {
    Uses(Use),
    Harmed(Harm),
    Finishes,
    /// It crashes as it would on any version.
    Crashes,
}
