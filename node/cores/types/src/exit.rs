//! Process exit codes. They are stable, so pipelines may rely on them.

use std::process::ExitCode;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[repr(u8)]
pub enum Exit {
    Ok = 0,
    /// A bug in Cairn, or a system failure (disk full, out of memory).
    Internal = 1,
    /// The command line or a setting is wrong.
    Usage = 2,
    /// The input has errors, or a comparison found differences.
    Findings = 3,
    /// A rollout was accepted and a node rejected it.
    Rollout = 4,
    /// The wait timed out; the operation may still complete.
    Timeout = 5,
    /// An agent or the coordinator could not be reached.
    Unreachable = 6,
    /// A concurrent change won, or a version already exists with other content.
    Conflict = 7,
}

impl Exit {
    /// Returns the code's name in JSON output.
    pub fn name(self) -> &'static str {
        match self {
            Exit::Ok => "ok",
            Exit::Internal => "internal",
            Exit::Usage => "usage",
            Exit::Findings => "findings",
            Exit::Rollout => "rollout_failed",
            Exit::Timeout => "timeout",
            Exit::Unreachable => "unreachable",
            Exit::Conflict => "conflict",
        }
    }
}

impl From<Exit> for ExitCode {
    fn from(exit: Exit) -> ExitCode {
        ExitCode::from(exit as u8)
    }
}
