//! Checks staged rollouts: each has ended, and its exit code agrees with what the hosts serve.

use anyhow::{Context, Result};
use cairn_harness::exit;

use crate::host::Host;
use crate::record::{Command, Intent};
use crate::scenario::EndState;
use cairn_fixtures::fleet::CHANNEL;

/// A staged rollout whose command has exited.
#[derive(Debug)]
pub(crate) struct Rollout {
    pub(crate) version: String,
    /// The state that the exit code implies.
    pub(crate) reported: EndState,
    pub(crate) expected: Option<EndState>,
}

/// One host's view of the channel.
#[derive(Debug)]
pub(crate) struct HostView {
    active_version: String,
    has_rollout: bool,
    /// The versions in the host's history that went live on the whole channel.
    completed: Vec<String>,
}

impl HostView {
    pub(crate) async fn read(host: &Host) -> Result<HostView> {
        let ruleset = host.get(&format!("/v1/ruleset?channel={CHANNEL}")).await?;
        let channel = host.get(&format!("/v1/channels/{CHANNEL}")).await?;
        let history = host.get(&format!("/v1/channels/{CHANNEL}/history")).await?;
        let generations = history["generations"].as_array().context("no generations")?;
        let unstaged = generations.iter().filter(|generation| generation["step"].is_null());
        Ok(HostView {
            active_version: ruleset["version"].as_str().context("no version")?.to_owned(),
            has_rollout: !channel["rollout"].is_null(),
            completed: unstaged
                .filter_map(|one| Some(one["version"].as_str()?.to_owned()))
                .collect(),
        })
    }

    /// Lists this host's contradictions of the exit codes, which imply that version `live` is active.
    pub(crate) fn contradictions(&self, live: &str, rollouts: &[Rollout]) -> Vec<String> {
        let mut found = Vec::new();
        if self.has_rollout {
            found.push("a staged rollout has not ended".to_owned());
        }
        if self.active_version != live {
            found.push(format!(
                "it serves {}, but the exit codes report {live}",
                self.active_version
            ));
        }
        // A host that was down may have skipped generations, so a missing one proves nothing.
        let rolled_back =
            rollouts.iter().filter(|rollout| rollout.reported == EndState::RolledBack);
        for Rollout { version, .. } in rolled_back {
            if self.completed.contains(version) {
                found.push(format!("{version} went live, but its exit code reports a rollback"));
            }
        }
        found
    }
}

impl Rollout {
    /// Returns `None` unless the command is a staged rollout that completed or was rolled back.
    pub(crate) fn of(command: &Command) -> Option<Rollout> {
        let Intent::Release { version, staged: Some(staged), .. } = &command.intent else {
            return None;
        };
        let reported = match command.exit? {
            exit::OK => EndState::Completed,
            exit::ROLLED_BACK => EndState::RolledBack,
            _ => return None,
        };
        Some(Rollout { version: version.to_string(), reported, expected: staged.expect })
    }

    /// Describes the mismatch with the scenario's expectation, if any.
    pub(crate) fn mismatch(&self) -> Option<String> {
        let Rollout { version, reported, expected } = self;
        let expected = expected.filter(|expected| expected != reported)?;
        Some(format!("the rollout of {version} was {reported}; the scenario expects it {expected}"))
    }
}

#[cfg(test)]
mod tests {
    use super::EndState::{Completed, RolledBack};
    use super::*;

    fn rollout(reported: EndState, expected: Option<EndState>) -> Rollout {
        Rollout { version: "2".to_owned(), reported, expected }
    }

    #[test]
    fn host_must_agree_with_exit_code() {
        let check =
            |reported, active_version: &str, has_rollout, completed: &str, expected: &[&str]| {
                let (active_version, completed) =
                    (active_version.to_owned(), vec![completed.to_owned()]);
                let live = if reported == Completed { "2" } else { "1" };
                let host = HostView { active_version, has_rollout, completed };
                assert_eq!(host.contradictions(live, &[rollout(reported, None)]), expected);
            };
        check(Completed, "2", false, "2", &[]);
        check(RolledBack, "1", false, "1", &[]);
        check(Completed, "1", false, "1", &["it serves 1, but the exit codes report 2"]);
        check(RolledBack, "2", false, "1", &["it serves 2, but the exit codes report 1"]);
        check(Completed, "2", true, "1", &["a staged rollout has not ended"]);
        check(RolledBack, "1", false, "2", &["2 went live, but its exit code reports a rollback"]);
    }

    #[test]
    fn rollout_must_end_as_expected() {
        assert_eq!(rollout(Completed, None).mismatch(), None);
        assert_eq!(rollout(RolledBack, Some(RolledBack)).mismatch(), None);
        assert!(rollout(Completed, Some(RolledBack)).mismatch().is_some());
    }
}
