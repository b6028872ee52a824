//! What operators rely on, judged from what they did and what the hosts got. This never reads the bridge's ledger.

use std::collections::BTreeSet;

use super::system::{Author, Move, System};
use super::{Fate, Object};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Property {
    /// The bridge brings back no version that the hosts have left, except after an inconclusive rollout or for an override.
    StaysLeft,
    /// A chart that goes from the hosts' version to an earlier one moves them back, at once.
    GoesBack,
    /// A chart that names a later version never rolls the hosts back.
    StaysForward,
    /// A version that no chart has named before is released, unless a freeze or an override holds it.
    ReleasesFix,
    /// An unchanged version moves nothing, unless its release was refused or inconclusive.
    IgnoresEdit,
    /// A hotfix stays while the chart names the version that it has replaced.
    KeepsHotfix,
    /// Naming a version does not end its staged rollout.
    KeepsSteps,
    /// The object is not ready while an override hides a version that was named after it.
    ShowsHiddenVersion,
    /// A bridge that starts anew moves nothing for a spec that is handled.
    SurvivesRestart,
}

/// The versions that the hosts have, can return to, and have left.
#[derive(Default)]
struct Hosts {
    /// Oldest first.
    line: Vec<u8>,
    canary: Option<u8>,
    left: BTreeSet<u8>,
    /// The version of a rollout that the last move has ended as inconclusive.
    inconclusive: Option<u8>,
}

impl Hosts {
    fn after(moves: &[Move]) -> Hosts {
        let mut hosts = Hosts::default();
        moves.iter().for_each(|one| hosts.follow(*one));
        hosts
    }

    fn follow(&mut self, Move { version, author, is_staged }: Move) {
        let canary = self.canary.take().filter(|canary| *canary != version);
        self.inconclusive = canary.filter(|_| author == Author::Leader { quarantines: false });
        self.left.extend(canary);
        self.left.remove(&version);
        match self.line.iter().position(|other| *other == version) {
            Some(index) if author != Author::Hotfix => {
                self.left.extend(self.line.drain(index + 1..))
            }
            _ => {
                self.line.retain(|other| *other != version);
                self.canary = is_staged.then_some(version);
                self.line.extend((!is_staged).then_some(version));
            }
        }
    }

    fn desired(&self) -> Option<u8> {
        self.canary.or(self.line.last().copied())
    }
}

/// Returns whether one of the moves from `start` on violates [`Property::StaysLeft`].
pub(crate) fn brings_back(moves: &[Move], start: usize) -> bool {
    let mut hosts = Hosts::after(&moves[..start]);
    moves[start..].iter().any(|one| {
        let is_left = hosts.left.contains(&one.version) && hosts.inconclusive != Some(one.version);
        hosts.follow(*one);
        is_left && one.author == Author::Chart
    })
}

/// A spec that was applied, and the number of moves before it.
#[derive(Clone, Copy)]
struct Applied {
    object: Object,
    moves_count: usize,
    /// The number of moves when a bridge first saw it.
    seen_count: Option<usize>,
}

impl Applied {
    fn named(&self) -> u8 {
        self.object.overriding.unwrap_or(self.object.version.0)
    }
}

#[derive(Clone, Default)]
pub(crate) struct Witness {
    /// Oldest first, including those of deleted objects.
    specs: Vec<Applied>,
    /// Whether the last step was a rollback to a version outside the line, whose spec no bridge has recorded in time. It is
    /// exactly like an upgrade, as the manual says.
    pub(crate) is_unrecorded: bool,
}

impl Witness {
    pub(crate) fn on_spec(&mut self, object: Object, system: &System) {
        self.specs.push(Applied { object, moves_count: system.moves().len(), seen_count: None });
    }

    /// Judges a run of the bridge, before which the channel had `start` moves.
    pub(crate) fn violation(&mut self, system: &System, start: usize) -> Option<Property> {
        let seen_count = &mut self.specs.last_mut()?.seen_count;
        let is_new = seen_count.is_none();
        seen_count.get_or_insert(start);
        let moves = system.moves();
        if brings_back(moves, start) {
            return Some(Property::StaysLeft);
        }
        let (now, earlier) = self.specs.split_last()?;
        let (named, last) = (now.named(), earlier.last()?);
        let (before, after) = (Hosts::after(&moves[..start]), Hosts::after(moves));
        let has_moved = moves.len() > start;
        if now.object.overriding.is_some() && last.seen_count.is_some() {
            let is_hidden =
                now.object.version != last.object.version && named != now.object.version.0;
            if is_hidden && system.is_ready() {
                return Some(Property::ShowsHiddenVersion);
            }
        }
        if before.canary == Some(named) && has_moved && last.seen_count.is_some() {
            return Some(Property::KeepsSteps);
        }
        let is_plain = now.object.overriding.is_none();
        let is_first = earlier.iter().all(|one| one.object.version.0 != named);
        let is_fix = is_new && is_plain && is_first && now.object.version.1 == Fate::Good;
        if is_fix && !moves[..start].iter().any(|one| one.version == named) {
            let is_held = system.is_frozen() || after.desired() == Some(named);
            return (!is_held).then_some(Property::ReleasesFix);
        }
        // The remaining properties compare a spec with the one that the bridge has handled before it.
        (is_new && last.seen_count.is_some()).then_some(())?;
        // A bridge cannot know for how long a spec has waited for it.
        let seen =
            earlier.iter().filter_map(|one| Some(Applied { moves_count: one.seen_count?, ..*one }));
        let recorded = Vec::from_iter(seen.filter(|one| {
            let has_written = |one: &Applied| {
                let next = moves.get(one.moves_count).filter(|_| one.moves_count < start);
                next.is_some_and(|next| (next.version, next.author) == (one.named(), Author::Chart))
            };
            one.object.uid == now.object.uid || has_written(one)
        }));
        let is_same_object = last.object.uid == now.object.uid;
        if is_same_object
            && (last.named(), last.object.overriding) == (named, now.object.overriding)
        {
            let is_retry = !before.line.contains(&named)
                && moves.get(start).is_some_and(|first| first.version == named);
            return (has_moved && !is_retry).then_some(Property::IgnoresEdit);
        }
        is_plain.then_some(())?;

        let live = before.desired()?;
        let released = moves[..start].iter().rposition(|one| one.version == live)?;
        let was_named = |one: &Applied, index| one.named() == named && one.moves_count <= index;
        let below = before.line.iter().rev().find(|one| **one != live);
        if moves[released].author == Author::Hotfix
            && below == Some(&named)
            && earlier.iter().all(|one| one.named() != live)
            && recorded.iter().any(|one| was_named(one, released))
        {
            return has_moved.then_some(Property::KeepsHotfix);
        }

        // The release of the hosts' version, and not a later rollback to it.
        let is_release = |index: &usize| {
            moves[*index].version == live && {
                let hosts = Hosts::after(&moves[..*index]);
                hosts.canary != Some(live) && !hosts.line.contains(&live)
            }
        };
        let releases = Vec::from_iter((0..start).filter(is_release));
        let by_bridge = releases.iter().rfind(|index| moves[**index].author != Author::Hotfix);
        let released = *by_bridge.or(releases.first())?;
        let is_chart = earlier
            .iter()
            .rfind(|one| one.named() == live)
            .is_some_and(|one| one.object.overriding.is_none());
        let was_held = |one: &Applied| {
            is_chart && one.object.version.0 == named && one.moves_count <= released
        };
        let is_earlier = earlier.iter().any(was_held)
            || before.line.contains(&named)
            || earlier.iter().any(|one| was_named(one, released));
        let goes_back = after.desired() != Some(live) && after.desired() != Some(named);
        if !is_earlier && before.canary.is_none() && goes_back {
            return Some(Property::StaysForward);
        }
        (is_same_object && last.named() == live && named != live && is_earlier).then_some(())?;
        let below = *below?;
        let is_known = recorded.iter().any(|one| one.object.uid == now.object.uid && was_held(one))
            || before.line.contains(&named)
            || recorded.iter().any(|one| was_named(one, released));
        self.is_unrecorded = !is_known;
        let is_back = has_moved
            && after.canary.is_none()
            && after.desired().is_some_and(|one| one != live && before.line.contains(&one))
            && (before.line.contains(&named) || after.desired() == Some(below));
        (is_known && !is_back).then_some(Property::GoesBack)
    }
}
