//! The one definition of "back", for the command line, the console and the bridge.
//!
//! A channel has a line of versions. A rollback moves to an earlier one and abandons those after it. Any other change
//! of version is a release, and extends the line. A canary's version joins the line when its rollout completes.

use cairn_gossip::BundleRef;
use cairn_gossip::directive::LINE_MAX;
use cairn_merkle::Digest;
use cairn_types::channels::Channel;

/// Whether `target` is an earlier version of the line, or the baseline of the running rollout.
pub fn is_back(now: &Channel, target: &Digest) -> bool {
    now.digest != Some(*target) && whole(now).any(|version| version.digest == *target)
}

/// The line from the version that the whole channel last had.
fn whole(now: &Channel) -> impl Iterator<Item = &BundleRef> {
    let head = now.rollout.as_ref().map(|rollout| &rollout.from).or(now.versions.first());
    let digest = head.map(|head| head.digest);
    head.into_iter().chain(now.line().into_iter().filter(move |one| Some(one.digest) != digest))
}

/// The earlier versions after a change to `target`.
pub(super) fn after(now: &Channel, target: &Digest, is_rollback: bool) -> Vec<BundleRef> {
    if now.digest == Some(*target) {
        return now.line().into_iter().cloned().collect();
    }
    let kept = whole(now).skip_while(|version| is_rollback && version.digest != *target);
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
            assert_eq!((history.line(), history.now().versions.len()), (vec![1], 4));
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
    fn the_line_reaches_beyond_the_retained_versions() {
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
            history.lead(RolloutAction::Advance);
            history.lead(last);
            assert_eq!(history.line(), expected);
        }
    }

    #[test]
    fn a_staged_rollback_abandons_its_baseline() {
        let mut history = History::released(4);
        history.stage(2, ROLLBACK);
        assert!(is_back(&history.now(), &version(4).digest), "an abort always works");
        history.apply(&promote(&history.now(), true).unwrap()).unwrap();
        assert_eq!(history.line(), [1]);
    }

    #[test]
    fn a_frozen_channel_only_moves_back() {
        let mut history = History::released(4);
        history.set(2, BRIDGE);
        history.apply(&freeze(&history.now(), true).unwrap()).unwrap();
        let emergency = rollback(&history.now(), version(3), None, true).unwrap().unwrap();
        let plain = [ROLLBACK, BRIDGE, ROLLOUT].map(|writer| Change::to(version(3), writer));
        for forward in plain.iter().chain([&emergency]) {
            assert_eq!(history.apply(forward).unwrap_err().exit, Exit::Conflict);
        }
        history.set(1, BRIDGE);
        assert!(history.now().frozen);
    }
}
