//! Checks staged rollouts: each has ended, and its exit code agrees with what the hosts serve.

use std::fmt;

use anyhow::{Context, Result};
use serde::Deserialize;

use super::fleet::Fleet;
use crate::fleet::CHANNEL;

/// How a release ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Ending {
    /// The version is live on every host: exit code 0.
    Completed,
    /// The leader rolled it back: exit code 4.
    RolledBack,
}

impl fmt::Display for Ending {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Ending::Completed => "completed",
            Ending::RolledBack => "rolled back",
        })
    }
}

/// A staged rollout whose command has exited.
#[derive(Debug)]
pub(super) struct Rollout {
    pub(super) version: String,
    /// According to the exit code.
    pub(super) reported: Ending,
    /// According to the scenario.
    pub(super) expected: Option<Ending>,
}

/// The channel as one host has it.
#[derive(Debug)]
pub(super) struct Observed {
    /// The version that answers evaluations.
    served: String,
    has_rollout: bool,
    /// The versions that some generation in its history made live on the whole channel.
    completed: Vec<String>,
}

impl Observed {
    pub(super) async fn read(fleet: &Fleet, host: u8) -> Result<Observed> {
        let ruleset = fleet.get(host, &format!("/v1/ruleset?channel={CHANNEL}")).await?;
        let channel = fleet.get(host, &format!("/v1/channels/{CHANNEL}")).await?;
        let history = fleet.get(host, &format!("/v1/channels/{CHANNEL}/history")).await?;
        let generations = history["generations"].as_array().context("no generations")?;
        let whole = generations.iter().filter(|generation| generation["step"].is_null());
        Ok(Observed {
            served: ruleset["version"].as_str().context("no version")?.to_owned(),
            has_rollout: !channel["rollout"].is_null(),
            completed: whole.filter_map(|one| Some(one["version"].as_str()?.to_owned())).collect(),
        })
    }

    /// How this host contradicts the exit codes, according to which `live` is live.
    pub(super) fn contradictions(&self, live: &str, rollouts: &[Rollout]) -> Vec<String> {
        let mut found = Vec::new();
        if self.has_rollout {
            found.push("a staged rollout has not ended".to_owned());
        }
        if self.served != live {
            found.push(format!("it serves {}, but the exit codes report {live}", self.served));
        }
        // A host that was down may have skipped generations, so a missing one proves nothing.
        let rolled_back = rollouts.iter().filter(|rollout| rollout.reported == Ending::RolledBack);
        for Rollout { version, .. } in rolled_back {
            if self.completed.contains(version) {
                found.push(format!("{version} went live, but its exit code reports a rollback"));
            }
        }
        found
    }
}

impl Rollout {
    /// How it differs from what the scenario expects, if it does.
    pub(super) fn surprise(&self) -> Option<String> {
        let Rollout { version, reported, expected } = self;
        let expected = expected.filter(|expected| expected != reported)?;
        Some(format!("the rollout of {version} was {reported}; the scenario expects it {expected}"))
    }
}

#[cfg(test)]
mod tests {
    use super::Ending::{Completed, RolledBack};
    use super::*;

    fn rollout(reported: Ending, expected: Option<Ending>) -> Rollout {
        Rollout { version: "2".to_owned(), reported, expected }
    }

    #[test]
    fn a_host_must_agree_with_the_exit_code() {
        let check = |reported, served: &str, has_rollout, completed: &str, expected: &[&str]| {
            let (served, completed) = (served.to_owned(), vec![completed.to_owned()]);
            let live = if reported == Completed { "2" } else { "1" };
            let host = Observed { served, has_rollout, completed };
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
    fn a_rollout_must_end_as_the_scenario_expects() {
        assert_eq!(rollout(Completed, None).surprise(), None);
        assert_eq!(rollout(RolledBack, Some(RolledBack)).surprise(), None);
        assert!(rollout(Completed, Some(RolledBack)).surprise().is_some());
    }
}
