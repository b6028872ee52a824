//! Preconditions that bind a command to the state that its operator saw: `--from`, and the console's forms.
//!
//! Callers check them against the record that the change is based on. The coordinator accepts the change only on
//! top of that record, so nothing can come between the check and the change.

use cairn_gossip::rollout::CONTROLLER;
use cairn_types::channels::{Channel, Rollout};
use cairn_types::exit::Exit;
use cairn_types::failure::Failure;
use cairn_types::kills::Kills;
use cairn_types::text::{sanitize, shell_word};

use super::change::Change;
use super::release;

/// The part of a channel's state that an action depends on.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Scope {
    /// The rollout and its step.
    Step,
    /// The rollout, at any step.
    Rollout,
    /// The live version. Its rollout may advance or complete, but not start again.
    Version,
    /// As [`Scope::Version`], but the leader may also have rolled it back.
    Rollback,
}

/// The state of a channel when an operator was shown an action.
#[derive(Clone, Debug)]
pub struct Snapshot {
    scope: Scope,
    version: Option<String>,
    rollout: Option<Rollout>,
    /// The counter of each kill switch, by rule.
    kills: Vec<(String, u32)>,
}

impl Snapshot {
    pub fn of(current: &Channel, scope: Scope) -> Snapshot {
        let (version, rollout) = (current.version.clone(), current.rollout.clone());
        Snapshot { scope, version, rollout, kills: Vec::new() }
    }

    /// Also captures the channel's kill switches.
    #[must_use]
    pub fn with_kills(self, switches: &Kills) -> Snapshot {
        let kills = switches.kills.iter().map(|kill| (kill.rule.clone(), kill.counter)).collect();
        Snapshot { kills, ..self }
    }

    /// Returns the live version, which during a rollout is the new one.
    pub fn version(&self) -> Option<&str> {
        self.version.as_deref()
    }

    /// Returns the step of the running rollout, from 1.
    pub fn step(&self) -> Option<u8> {
        self.rollout.as_ref().map(|rollout| rollout.step)
    }

    /// Checks that the state within the action's scope is unchanged.
    ///
    /// # Errors
    /// Exit code 7, with the difference.
    pub fn check(&self, current: &Channel) -> Result<(), Failure> {
        if self.scope == Scope::Rollback && self.was_rolled_back_by_leader(current) {
            return Ok(());
        }
        let version = self.version().unwrap_or("no version");
        if self.version != current.version {
            return Err(other_version(current, version));
        }
        let identity = |rollout: &Rollout| (rollout.from.digest, rollout.salt);
        let difference = match (&self.rollout, &current.rollout) {
            (seen, Some(running)) if seen.as_ref().map(identity) != Some(identity(running)) => {
                "was started again".to_owned()
            }
            (Some(seen), Some(running))
                if self.scope == Scope::Step && seen.step != running.step =>
            {
                format!("has advanced to {}", running.step_label())
            }
            (Some(_), None) if matches!(self.scope, Scope::Step | Scope::Rollout) => {
                "has completed".to_owned()
            }
            _ => return Ok(()),
        };
        Err(conflict(
            current,
            format!("the rollout of {version} on {} {difference}", current.channel),
        ))
    }

    /// Checks that `rule` has not been disabled again since the snapshot.
    ///
    /// # Errors
    /// Exit code 7, with the later kill.
    pub fn check_kill(&self, switches: &Kills, rule: &str) -> Result<(), Failure> {
        let kill = switches.kills.iter().find(|kill| kill.rule == rule && kill.off);
        let Some(later) =
            kill.filter(|kill| !self.kills.contains(&(rule.to_owned(), kill.counter)))
        else {
            return Ok(());
        };
        let (actor, reason) = (sanitize(&later.actor), sanitize(&later.reason));
        Err(Failure::new(
            Exit::Conflict,
            format!("`{rule}` was disabled again by {actor}: {reason}"),
        )
        .hint("nothing was changed"))
    }

    fn was_rolled_back_by_leader(&self, current: &Channel) -> bool {
        current.rollout.is_none()
            && self.rollout.as_ref().is_some_and(|seen| Some(seen.from.digest) == current.digest)
            && current.chain.first().is_some_and(|step| step.writer == CONTROLLER)
    }
}

/// Checks that a running rollout can complete without an operator, for a command that waits for it.
///
/// # Errors
/// Exit code 7 if it is paused, or if the channel is frozen.
pub fn check_advancing(current: &Channel) -> Result<(), Failure> {
    let Some((running, version)) = current.rollout.as_ref().zip(current.version.as_ref()) else {
        return Ok(());
    };
    let channel = shell_word(&current.channel);
    let (state, remedy) = match (current.frozen, running.paused) {
        (true, _) => (
            "frozen",
            format!("to let it continue: cairn rollout unfreeze --channel {channel} --reason TEXT"),
        ),
        (false, true) => (
            "paused",
            format!("to deploy it to every node: {}", promote_command(&current.channel, version)),
        ),
        (false, false) => return Ok(()),
    };
    let message =
        format!("the rollout of {version} on {channel} is {state} at {}", running.step_label());
    Err(Failure::new(Exit::Conflict, message).hint(format!("{}; {remedy}", unchanged(current))))
}

/// Returns the command that skips the remaining steps of the rollout of `version`.
pub fn promote_command(channel: &str, version: &str) -> String {
    let (channel, version) = (shell_word(channel), shell_word(version));
    format!("cairn rollout promote --all --channel {channel} --from {version} --reason TEXT")
}

/// Returns the change for `cairn rollout promote`. With `from`, returns `None` if the rollout is already past
/// `step` or has completed.
///
/// # Errors
/// Exit code 7 for another version or an earlier step, and as [`release::promote`].
pub fn promote(
    current: &Channel,
    from: Option<&str>,
    step: Option<u8>,
    all: bool,
) -> Result<Option<Change>, Failure> {
    check_live(current, from)?;
    match (&current.rollout, step) {
        (None, _) if from.is_some() => Ok(None),
        (Some(running), Some(step)) if running.step > step => Ok(None),
        (Some(running), Some(step)) if running.step < step => {
            let (channel, at) = (&current.channel, running.step_label());
            Err(conflict(
                current,
                format!("the rollout on {channel} is at {at}, not at step {step}"),
            ))
        }
        _ => release::promote(current, all).map(Some),
    }
}

/// Returns the change for `cairn rollout pause` or `resume`. With `from`, returns `None` if the rollout is
/// already in that state, or has completed since it was resumed.
///
/// # Errors
/// Exit code 7 for another version, and as [`release::pause`].
pub fn pause(
    current: &Channel,
    from: Option<&str>,
    paused: bool,
) -> Result<Option<Change>, Failure> {
    check_live(current, from)?;
    if from.is_some() && current.rollout.as_ref().is_some_and(|running| running.paused) == paused {
        return Ok(None);
    }
    release::pause(current, paused).map(Some)
}

/// Returns whether the rollout of `cairn rollout abort --from VERSION` is still running. If not, the command
/// acts as `cairn rollback --from VERSION`, so that it also succeeds on a retry, or just after the leader has
/// completed the rollout.
///
/// # Errors
/// Exit code 7 if another version is being rolled out. Exit code 2 if `from` is live for any other reason than the
/// leader's last step: it may be the good version that a rollback restored.
pub fn is_running(current: &Channel, from: &str) -> Result<bool, Failure> {
    if current.rollout.is_some() {
        return check_live(current, Some(from)).map(|()| true);
    }
    // In the chain, the entry of an ended rollout names its baseline.
    let was_completed = matches!(&current.chain[..], [newest, ended, ..]
        if newest.writer == CONTROLLER
            && ended.step.is_some()
            && current.previous().is_some_and(|before| before.digest == ended.digest));
    if current.version.as_deref() == Some(from) && !was_completed {
        return Err(Failure::usage(format!("no staged rollout is running on {}", current.channel))
            .hint(format!("`cairn rollback --from {from}` rolls back the live version")));
    }
    Ok(false)
}

pub(super) fn check_live(current: &Channel, from: Option<&str>) -> Result<(), Failure> {
    match from {
        Some(from) if current.version.as_deref() != Some(from) => Err(other_version(current, from)),
        _ => Ok(()),
    }
}

fn other_version(current: &Channel, expected: &str) -> Failure {
    let actual = current.version.as_deref().unwrap_or("nothing");
    let state = if current.rollout.is_some() { "being rolled out" } else { "live" };
    conflict(
        current,
        format!("expected {} on {}, but {actual} is {state}", sanitize(expected), current.channel),
    )
}

fn conflict(current: &Channel, message: String) -> Failure {
    Failure::new(Exit::Conflict, message).hint(unchanged(current))
}

fn unchanged(current: &Channel) -> String {
    let last = current.chain.first().map(|step| {
        format!("; the last change was by {}: {}", sanitize(step.author()), sanitize(&step.reason))
    });
    format!("nothing was changed{}", last.unwrap_or_default())
}

#[cfg(test)]
mod tests {
    use cairn_gossip::{BundleRef, ChannelRecord, Gates, Signature, SignedDirective, Step};
    use cairn_merkle::Digest;

    use super::super::change::{Author, ROLLOUT};
    use super::*;

    fn version(name: &str) -> BundleRef {
        BundleRef {
            digest: Digest::of(name.as_bytes()),
            version: name.to_owned(),
            envelope_bytes: 1,
        }
    }

    fn live(name: &str) -> Channel {
        let author = Author { actor: "bob".to_owned(), reason: "a fix".to_owned(), time_ms: 0 };
        let empty = Channel::of("hunt/prod", None).unwrap();
        let directive = Change::to(version(name), ROLLOUT).directive(&empty, &author, None);
        let body = directive.unwrap().encode().unwrap();
        let signed = SignedDirective { body, key: [0; 32], signature: Signature::default() };
        Channel::of("hunt/prod", Some(&ChannelRecord::following(None, signed))).unwrap()
    }

    /// Returns a rollout from version 1, in three steps.
    fn rolling(name: &str, salt: u64, step: u8) -> Channel {
        let rollout = cairn_gossip::Rollout {
            baseline: version("1"),
            steps: vec![
                Step::BasisPoints(100),
                Step::BasisPoints(5_000),
                Step::BasisPoints(10_000),
            ],
            step: step - 1,
            salt,
            bake_ms: 0,
            gates: Gates { failing_max: 0, error_rate_max: 0, p99_us_max: None },
            paused: false,
            limits: Default::default(),
            widened: 0,
        };
        Channel { rollout: Some(Rollout::from(&rollout)), ..live(name) }
    }

    #[test]
    fn snapshot_tolerates_only_changes_outside_its_scope() {
        const SCOPES: [Scope; 4] = [Scope::Step, Scope::Rollout, Scope::Version, Scope::Rollback];
        let check =
            |seen: &Channel, current: &Channel, stale_count: usize, reason: &str| {
                for (index, scope) in SCOPES.into_iter().enumerate() {
                    let failure = Snapshot::of(seen, scope).check(current).err();
                    assert_eq!(failure.is_some(), index < stale_count, "{scope:?}: {reason}");
                    assert!(failure.is_none_or(
                        |one| one.exit == Exit::Conflict && one.message.contains(reason)
                    ));
                }
            };
        let (seen, mut failed) = (rolling("2", 7, 1), live("1"));
        failed.chain[0].writer = CONTROLLER.to_owned();
        check(&seen, &seen, 0, "");
        check(&seen, &rolling("2", 7, 2), 1, "has advanced to step 2 of 3");
        check(&seen, &live("2"), 2, "has completed");
        check(&seen, &failed, 3, "expected 2 on hunt/prod, but 1 is live");
        check(&seen, &live("1"), 4, "but 1 is live");
        check(&seen, &rolling("2", 8, 1), 4, "was started again");
        check(&seen, &rolling("3", 7, 1), 4, "but 3 is being rolled out");
        check(&live("2"), &live("2"), 0, "");
        check(&live("2"), &seen, 4, "was started again");
        check(&live("2"), &failed, 4, "but 1 is live");
        check(&Channel::of("hunt/prod", None).unwrap(), &live("1"), 4, "expected no version");
    }

    #[test]
    fn a_release_needs_the_named_version_or_is_a_repetition() {
        let release = release::Release { from: Some("1"), ..release::Release::new(version("2")) };
        let passes = |current: Channel| release.change(&current).is_ok();
        assert!(passes(live("1")) && passes(live("2")) && passes(rolling("2", 7, 1)));
        assert!(!passes(live("3")) && !passes(rolling("3", 7, 1)));
        let hint = release.change(&live("3")).unwrap_err().hint;
        assert_eq!(hint.unwrap(), "nothing was changed; the last change was by bob: a fix");
    }

    #[test]
    fn guarded_actions_refuse_another_rollout_and_are_safe_to_repeat() {
        let changes = |result: Result<Option<Change>, Failure>| {
            result.map(|change| change.is_some()).map_err(|failure| failure.exit)
        };
        let (current, done, from) = (rolling("2", 7, 2), live("2"), Some("2"));
        assert_eq!(changes(promote(&current, from, Some(1), false)), Ok(false));
        assert_eq!(changes(promote(&current, from, Some(2), false)), Ok(true));
        assert_eq!(changes(promote(&current, from, Some(3), false)), Err(Exit::Conflict));
        assert_eq!(changes(promote(&current, Some("1"), None, true)), Err(Exit::Conflict));
        assert_eq!(changes(promote(&done, from, None, true)), Ok(false));
        assert_eq!(changes(promote(&done, None, None, true)), Err(Exit::Usage));
        assert_eq!(changes(pause(&current, from, true)), Ok(true));
        assert_eq!(changes(pause(&current, from, false)), Ok(false));
        assert_eq!(changes(pause(&current, None, false)), Err(Exit::Usage));
        assert_eq!(changes(pause(&current, Some("3"), true)), Err(Exit::Conflict));
        assert_eq!(changes(pause(&done, from, true)), Err(Exit::Usage));
    }

    #[test]
    fn abort_applies_after_completion_but_not_to_restored_version() {
        let current = rolling("2", 7, 2);
        assert!(is_running(&current, "2").unwrap());
        let ended_with = |versions: &[&str]| {
            let mut ended = live(versions[0]);
            ended.versions = versions.iter().copied().map(version).collect();
            ended.line = ended.versions[1..].to_vec();
            ended.chain.extend(live("1").chain);
            ended.chain[0].writer = CONTROLLER.to_owned();
            ended.chain[1].step = Some("step 3 of 3 (100%)".to_owned());
            ended
        };
        assert!(!is_running(&ended_with(&["2", "1"]), "2").unwrap());
        assert!(!is_running(&ended_with(&["1", "0"]), "2").unwrap());
        assert_eq!(is_running(&ended_with(&["1", "0"]), "1").unwrap_err().exit, Exit::Usage);
        assert_eq!(is_running(&current, "3").unwrap_err().exit, Exit::Conflict);
    }
}
