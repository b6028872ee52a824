//! The checks of a run with games. Each is a pure function of its record, and takes the truth from the games
//! and the injected faults alone. What they excuse is counted: as a known limit, or as not judged.

pub mod canary;
pub(crate) mod findings;
mod limits;
mod sample;
pub(crate) mod success;
#[cfg(test)]
mod tests;

use self::canary::{Truth, Verdict};
use crate::violation::Finding;

/// A command's violation, if any, or the reason why its correct result is unknown.
type Judged = Result<Option<Finding>, &'static str>;

/// The commands of a run, and a sentence for each command or game whose correct result is unknown.
#[derive(Debug, Default)]
pub struct Coverage {
    pub rollouts: Vec<(Truth, Verdict)>,
    pub unjudged_rollouts: Vec<String>,
    /// The commands other than staged rollouts.
    pub command_count: usize,
    pub unjudged_commands: Vec<String>,
    /// The games that a fault may have kept from getting their rules.
    pub unjudged_games: Vec<String>,
    /// The findings that were missing while their hosts rejoined a moved controller.
    pub unjudged_findings: Vec<String>,
}

impl Coverage {
    pub(crate) fn unjudged(&self) -> impl Iterator<Item = &String> {
        let commands = self.unjudged_rollouts.iter().chain(&self.unjudged_commands);
        commands.chain(&self.unjudged_games).chain(&self.unjudged_findings)
    }
}
