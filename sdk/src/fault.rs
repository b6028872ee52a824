//! Failures to load a version or kill switches: which of them pass, and how they are logged.

use std::io::ErrorKind;
use std::time::{Duration, Instant};

use crate::{Agent, Error, platform};

/// After this long, any failure counts as lasting.
const TRANSIENT_MAX: Duration = Duration::from_secs(60);

/// An error that every poll has met for a while.
#[derive(Debug)]
pub(crate) struct Fault {
    pub(crate) text: String,
    pub(crate) since: Instant,
}

/// Whether a failure is expected to end by itself, so that the game does not get it as an error.
pub(crate) fn is_transient(error: &Error, lasted: Duration, agent: Agent) -> bool {
    // A running agent restores missing files, or has just replaced them with those of the next version.
    let is_repaired = matches!(agent, Agent::Running { .. });
    match error {
        _ if lasted >= TRANSIENT_MAX => false,
        Error::NotLive { .. } => is_repaired,
        Error::Read { source, .. } if source.kind() == ErrorKind::NotFound => is_repaired,
        Error::Read { source, .. } => platform::is_transient(source),
        // The agent has run this version, so only memory can be lacking.
        Error::Sandbox { .. } => true,
        _ => false,
    }
}

/// Returns the error's message, followed by those of its causes.
pub(crate) fn describe(error: &dyn std::error::Error) -> String {
    let chain = std::iter::successors(Some(error), |error| error.source());
    Vec::from_iter(chain.map(ToString::to_string)).join(": ")
}

pub(crate) fn log(channel: &str, message: &str) {
    // The agent is told too, and a game without standard error must carry on.
    let _ = platform::write_stderr(&format!("cairn: {channel}: {message}\n"));
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn missing_file_is_transient_for_a_minute_while_an_agent_runs() {
        let missing = Error::Read { path: "image".into(), source: ErrorKind::NotFound.into() };
        let running = Agent::Running { run: 1, stale: Duration::ZERO };
        for (seconds, agent, expected) in
            [(59, running, true), (60, running, false), (0, Agent::Unknown, false)]
        {
            assert_eq!(is_transient(&missing, Duration::from_secs(seconds), agent), expected);
        }
    }
}
