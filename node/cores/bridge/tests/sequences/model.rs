//! The rules of release 0.8, for the steps in [`MODELLED`](super::MODELLED). This uses no code of Cairn, so it shows
//! that the bridge's copy of those rules has not drifted.

use super::{Fate, Object, Outcome, Version};

#[derive(Clone, Default)]
pub(crate) struct Model {
    /// The fully rolled-out versions, the live one last.
    line: Vec<u8>,
    canary: Option<u8>,
    quarantined: Vec<u8>,
    is_frozen: bool,
    changes: Vec<(u8, bool)>,
    /// The specs that the bridge has seen, and every revision.
    seen: Vec<Object>,
    revisions: Vec<u32>,
    /// The version that waits for its release, and whether a Helm rollback brings it back.
    queued: Option<(Version, bool)>,
    /// Whether the channel's latest change is the last spec's release.
    has_released: bool,
    /// The versions that the last spec removed by rolling back to its own.
    removed: Vec<u8>,
    has_restored: bool,
    has_moved_nothing: bool,
    /// The version that both revisions of the last Helm rollback name.
    repeated: Option<u8>,
}

impl Model {
    pub(crate) fn outcome(&self) -> Outcome {
        let is_repeated = self.repeated == Some(self.canary.unwrap_or(self.live()));
        let has_warning = self.has_restored || self.has_moved_nothing || is_repeated;
        Outcome {
            changes: self.changes.clone(),
            live: self.live(),
            is_frozen: self.is_frozen,
            has_warning,
        }
    }

    pub(crate) fn hotfix(&mut self, number: u8) {
        self.line.push(number);
        self.go_to(number);
        self.queued = None;
    }

    pub(crate) fn toggle_freeze(&mut self) {
        self.is_frozen ^= true;
    }

    pub(crate) fn reconcile(&mut self, object: Object) {
        let is_new = self.seen.last().is_none_or(|last| last.generation != object.generation);
        let has_helm_run = self.revisions.last() != Some(&object.revision);
        let is_known = has_helm_run && self.revisions.iter().any(|seen| object.revision <= *seen);
        if is_new || has_helm_run {
            let is_same = self.seen.last().is_some_and(|last| last.version == object.version);
            self.repeated = (is_known && is_same).then_some(object.version.0);
        }
        if is_new {
            let count = self.changes.len();
            self.on_spec(object.version, is_known);
            let is_idle = self.changes.len() == count && self.queued.is_none();
            self.has_moved_nothing = is_idle && self.changes[count - 1].0 != object.version.0;
            self.seen.push(object);
        }
        self.revisions.push(object.revision);
        if let Some((version, is_restored)) = self.queued.take_if(|_| !self.is_frozen) {
            self.release(version);
            self.has_restored = is_restored && self.has_released;
        }
        if self.canary.is_some_and(|canary| canary != object.version.0) {
            self.go_to(self.live());
        }
    }

    fn on_spec(&mut self, version: Version, is_known: bool) {
        let named = version.0;
        let last = self.seen.last().map(|last| last.version.0);
        let left = last.filter(|last| *last != named);
        let preceding = self.seen.windows(2).rfind(|pair| Some(pair[0].version.0) != last);
        let is_return = last == Some(named)
            || preceding.is_some_and(|pair| {
                let is_missed = pair[0].generation + 1 < pair[1].generation;
                pair[0].version == version || (is_missed && is_known && !self.line.contains(&named))
            });
        (self.queued, self.has_restored) = (None, false);
        if self.canary.or(self.line.last().copied()) == Some(named) && left.is_none() {
            return;
        }
        let undoes_rollback = std::mem::take(&mut self.removed).contains(&named);
        // Rule 1: undo the last spec's release.
        if std::mem::take(&mut self.has_released) && is_return {
            let before = self.line[self.line.len() - if self.canary.is_some() { 1 } else { 2 }];
            let removed = self.go_to(before);
            self.removed = if before == named { removed } else { Vec::new() };
        }
        if self.line.contains(&named) {
            // Rule 2: an earlier version of the line.
            let is_wanted = !is_return || left.is_some_and(|left| self.line.contains(&left));
            if is_wanted && (self.live() != named || self.canary.is_some()) {
                self.removed = self.go_to(named);
            }
        } else if !(is_return && is_known) || undoes_rollback {
            // Rule 3: any other version.
            self.queued = Some((version, is_return && is_known));
        }
    }

    fn release(&mut self, Version(number, fate): Version) {
        if matches!(fate, Fate::Refused | Fate::Unpublished) || self.quarantined.contains(&number) {
            return;
        }
        self.changes.push((number, !self.line.is_empty()));
        (self.canary, self.has_released) = (Some(number), true);
        match fate {
            Fate::Good => self.line.extend(self.canary.take()),
            Fate::FailsCanary => {
                self.quarantined.push(number);
                self.go_to(self.live());
            }
            _ => {}
        }
    }

    fn live(&self) -> u8 {
        self.line[self.line.len() - 1]
    }

    /// Moves every host to a version of the line at once. Returns the versions that this removes.
    fn go_to(&mut self, number: u8) -> Vec<u8> {
        self.changes.push((number, false));
        (self.has_released, self.has_restored) = (false, false);
        let kept = self.line.iter().take_while(|one| **one != number).count() + 1;
        self.line.drain(kept..).chain(self.canary.take()).collect()
    }
}
