//! The channels that the agent serves, which it lists in `STATE/live/channels`.
//!
//! The file has the line `run ID`, with the run id of the agent's heartbeat, and a line `channel NAME` for each
//! channel. Readers skip other lines. The file holds only for that run, because the next one may serve other channels.

use std::path::{Path, PathBuf};

use crate::permissions::{self, FileKind};
use crate::{Agent, fault};

const FILE_BYTES_MAX: u64 = 64 << 10;

/// `STATE/live/channels`.
#[must_use]
pub fn path(state: &Path) -> PathBuf {
    state.join("live").join("channels")
}

/// The contents of the file.
#[must_use]
pub fn encode(run: u64, channels: &[String]) -> String {
    let lines = channels.iter().map(|name| format!("channel {name}\n"));
    std::iter::once(format!("run {run}\n")).chain(lines).collect()
}

/// Returns the channels, if the file is that of `run`.
fn decode(text: &str, run: u64) -> Option<Vec<&str>> {
    let values = |key: &'static str| text.lines().filter_map(move |line| line.strip_prefix(key));
    (values("run ").next()?.parse() == Ok(run)).then(|| values("channel ").collect())
}

/// Logs once that a reader's agent does not serve its channel.
#[derive(Debug, Default)]
pub(crate) struct Check {
    /// The last run of the agent whose list was read.
    run: Option<u64>,
    is_unserved: bool,
}

impl Check {
    pub(crate) fn poll(&mut self, state: &Path, channel: &str, agent: Agent) {
        if let Some(message) = self.message(state, channel, agent) {
            fault::log(channel, &message);
        }
    }

    fn message(&mut self, state: &Path, channel: &str, agent: Agent) -> Option<String> {
        let Agent::Running { run, .. } = agent else { return None };
        if self.run == Some(run) {
            return None;
        }
        let bytes = permissions::read(&path(state), FILE_BYTES_MAX, FileKind::Data).ok()??;
        let text = String::from_utf8_lossy(&bytes);
        let served = decode(&text, run)?;
        self.run = Some(run);
        let was_unserved = std::mem::replace(&mut self.is_unserved, !served.contains(&channel));
        (self.is_unserved && !was_unserved).then(|| {
            format!(
                "the agent at {} does not serve this channel, so no release or kill arrives; it serves {}",
                state.display(),
                if served.is_empty() { "none".to_owned() } else { served.join(", ") }
            )
        })
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    #[test]
    fn the_format_is_stable_and_unknown_lines_are_skipped() {
        let golden = "run 7\nchannel hunt/beta\nchannel hunt/prod\n";
        assert_eq!(encode(7, &["hunt/beta".into(), "hunt/prod".into()]), golden);
        assert_eq!(decode(&format!("{golden}later 1\n"), 7), Some(vec!["hunt/beta", "hunt/prod"]));
    }

    #[test]
    fn an_unserved_channel_is_logged_once_and_never_from_the_list_of_another_run() {
        let state = tempfile::tempdir().unwrap();
        std::fs::create_dir(state.path().join("live")).unwrap();
        let mut check = Check::default();
        for (listed_run, served, run, is_logged) in [
            (1, "hunt/dev", 1, false),
            (1, "hunt/prod", 2, false),
            (2, "hunt/prod", 2, true),
            (2, "hunt/prod", 2, false),
            (3, "hunt/prod", 3, false),
            (4, "hunt/dev", 4, false),
            (5, "hunt/prod", 5, true),
        ] {
            std::fs::write(path(state.path()), encode(listed_run, &[served.into()])).unwrap();
            let agent = Agent::Running { run, stale: Duration::ZERO };
            let message = check.message(state.path(), "hunt/dev", agent);
            assert_eq!(message.is_some_and(|text| text.ends_with(served)), is_logged, "run {run}");
        }
    }
}
