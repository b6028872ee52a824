//! The place of a version in a channel's line, from which the [kind](cairn_gossip::directive::Kind) of a change follows.
//!
//! A channel's *line* is its rollback history: the versions that it can roll back through. A rollback moves
//! to an earlier version and drops the later ones. Any other version change is a release, and extends the
//! line. A canary's version joins the line when its rollout completes.

use cairn_gossip::BundleRef;
use cairn_gossip::directive::{LINE_MAX, PRIOR_MAX, Target};
use cairn_merkle::Digest;
use cairn_types::channels::{Channel, Step};

use super::change::DELETE;

/// Returns whether `target` is an earlier version of the line, or the baseline of the running rollout.
pub fn is_earlier(current: &Channel, target: &Digest) -> bool {
    current.digest != Some(*target) && full_line(current).any(|version| version.digest == *target)
}

/// Returns whether `target` has completed a rollout, and is no longer the desired version. `history` has the
/// channel's generations, newest first. It matters only if the record [`may_have_forgotten`] a version.
pub fn was_live(current: &Channel, history: &[Step], target: &Digest) -> bool {
    let since_deletion = history.iter().take_while(|step| step.writer != DELETE);
    let completed = since_deletion.filter(|step| step.step.is_none()).map(|step| step.digest);
    let recorded = current.versions.iter().chain(&current.line).map(|version| version.digest);
    current.digest != Some(*target) && recorded.chain(completed).any(|digest| digest == *target)
}

/// Returns whether the record's list of versions that were live is full.
pub fn may_have_forgotten(current: &Channel) -> bool {
    current.versions.len() > PRIOR_MAX
}

pub fn place(current: &Channel, target: &Digest) -> Target {
    match current.digest == Some(*target) {
        true => Target::Current,
        false if is_earlier(current, target) => Target::Earlier,
        false => Target::Other,
    }
}

/// Returns the line, starting with the last fully rolled-out version.
fn full_line(current: &Channel) -> impl Iterator<Item = &BundleRef> {
    let head = current.rollout.as_ref().map(|rollout| &rollout.from).or(current.versions.first());
    let digest = head.map(|head| head.digest);
    head.into_iter().chain(current.line.iter().filter(move |one| Some(one.digest) != digest))
}

/// Returns the rollback history after a change to `target`.
pub(super) fn after_change(
    current: &Channel,
    target: &Digest,
    is_rollback: bool,
) -> Vec<BundleRef> {
    if current.digest == Some(*target) {
        return current.line.clone();
    }
    let kept = full_line(current).skip_while(|version| is_rollback && version.digest != *target);
    kept.filter(|version| version.digest != *target).take(LINE_MAX).cloned().collect()
}

#[cfg(test)]
mod tests {
    use cairn_gossip::rollout::RolloutAction;
    use cairn_types::exit::Exit;

    use super::super::fixture::{History, version};
    use super::super::{BRIDGE, Change, ROLLBACK, ROLLOUT, freeze, promote, rollback};
    use super::*;

    #[test]
    fn a_rollback_abandons_later_versions_but_they_stay_retained() {
        for writer in [ROLLBACK, BRIDGE] {
            let mut history = History::released(4);
            history.set(2, writer);
            assert_eq!((history.line(), history.current().versions.len()), (vec![1], 4));
            history.set(5, ROLLOUT);
            assert_eq!(history.line(), [2, 1]);
            history.set(3, writer);
            assert_eq!(history.line(), [5, 2, 1], "an abandoned version returns as a release");
        }
    }

    #[test]
    fn the_release_of_an_earlier_version_can_be_rolled_back() {
        let mut history = History::released(3);
        history.set(1, ROLLOUT);
        assert_eq!(history.line(), [3, 2]);
    }

    #[test]
    fn line_extends_beyond_retained_versions() {
        let mut history = History::released(30);
        assert_eq!(history.line().len(), LINE_MAX);
        history.set(8, BRIDGE);
        assert_eq!(history.line(), [7, 6]);
    }

    #[test]
    fn the_leaders_steps_keep_the_line() {
        for (last, expected) in
            [(RolloutAction::Advance, vec![2, 1]), (RolloutAction::RollBack, vec![1])]
        {
            let mut history = History::released(4);
            history.set(2, BRIDGE);
            history.stage(5, ROLLOUT);
            history.leader_step(RolloutAction::Advance);
            history.leader_step(last);
            assert_eq!(history.line(), expected);
        }
    }

    #[test]
    fn a_staged_rollback_abandons_its_baseline() {
        let mut history = History::released(4);
        history.stage(2, ROLLBACK);
        assert!(is_earlier(&history.current(), &version(4).digest), "an abort always works");
        history.apply(&promote(&history.current(), true).unwrap()).unwrap();
        assert_eq!(history.line(), [1]);
    }

    #[test]
    fn frozen_channel_allows_only_rollback() {
        let mut history = History::released(4);
        history.set(2, BRIDGE);
        history.apply(&freeze(&history.current(), true).unwrap()).unwrap();
        let emergency = rollback(&history.current(), version(3), None, true).unwrap().unwrap();
        let plain = [ROLLBACK, BRIDGE, ROLLOUT].map(|writer| Change::to(version(3), writer));
        for forward in plain.iter().chain([&emergency]) {
            assert_eq!(history.apply(forward).unwrap_err().exit, Exit::Conflict);
        }
        history.set(1, BRIDGE);
        assert!(history.current().frozen);
    }
}
