//! The cases in which applying a spec would reverse what a person has done.

use cairn_gossip::BundleRef;
use cairn_gossip::directive::Kind;
use cairn_types::channels::{Channel, Step};

use super::ledger::{Entry, Ledger, latest_change};
use super::undo::{NO_HISTORY, is_on_line};
use super::{Report, is_manual};

impl Ledger {
    /// Returns whether Helm has restored a version that was released and then removed, because an upgrade failed.
    /// That holds for later edits too: it is no refused or failed release, so they have nothing to retry.
    pub(super) fn restores_removed_version(
        &self,
        current: &Channel,
        history: &[Step],
    ) -> Result<bool, Report> {
        let Some(now @ Entry { version: Some(named), .. }) = self.specs.first() else {
            return Ok(false);
        };
        let was_live = self.specs.iter().any(|one| one.has_made_live(named));
        let edits_count = self.specs.iter().skip(1).take_while(|one| one.repeats(now)).count();
        if edits_count > 0 && was_live && self.rollback_at(edits_count, current).is_some() {
            return Ok(true);
        }
        if now.after_failure != Some(true) || is_on_line(current, named) {
            return Ok(false);
        }
        if !was_live && history.is_empty() && current.generation > 0 {
            return Err(Report::tentative("Converging", NO_HISTORY));
        }
        Ok(was_live || history.iter().any(|step| step.version == *named))
    }

    /// Returns whether the current spec only repeats an earlier one, and a person has since chosen the version that
    /// remains. `undone` is that version if the spec undoes a release.
    pub(super) fn is_outdated(
        &self,
        undone: Option<&BundleRef>,
        current: &Channel,
        history: &[Step],
    ) -> bool {
        // An unfinished rollout of the object's own is withdrawn in any case.
        let own = current.rollout.as_ref().filter(|_| self.has_released_desired(current));
        let before = undone.or(own.map(|rollout| &rollout.from)).map(|one| one.version.as_str());
        let Some(remaining) = before.or(current.version.as_deref()) else { return false };
        let Some(now) = self.specs.first() else { return false };
        let Some(requested) = now.requested() else { return false };
        let steps = if history.is_empty() { &current.chain } else { history };
        let never_went_live = |one: &Entry| {
            now.version.is_some()
                && one.version.is_some()
                && (!has_been_live(one, steps) || one.channel != now.channel)
        };
        let span = self.specs.iter().take_while(|one| one.repeats(now) || never_went_live(one));
        let repeats = Vec::from_iter(span.filter(|one| one.repeats(now)));
        let is_desired = current.version.as_deref() == Some(requested);
        if repeats.len() < 2 || is_desired || remaining == requested {
            return false;
        }
        // A person's release of the requested version is an approval.
        let changes_since = |specs: &[&Entry]| {
            let seen_at = specs.iter().filter_map(|one| one.seen_at).min();
            steps.iter().filter(move |step| {
                seen_at.is_some_and(|seen_at| seen_at < step.generation)
                    && is_manual(step)
                    && step.kind != Some(Kind::Continuation)
                    && step.version != requested
            })
        };
        let edits = Vec::from_iter(self.specs.iter().take_while(|one| one.repeats(now)));
        let is_hotfix = |step: &Step| step.kind == Some(Kind::Release) && step.version == remaining;
        // A hotfix from before those specs: one of them may have returned to it.
        let is_foreign = || !self.specs.iter().any(|one| one.has_made_live(remaining));
        (edits.len() > 1 && changes_since(&edits).next().is_some())
            || changes_since(&repeats).any(is_hotfix)
            || (is_on_line(current, requested) && is_foreign() && is_by_hand(remaining, history))
    }

    /// A new object has no record of its predecessor's version. But if only people have released versions after the
    /// named one, then the chart has not moved on.
    pub(super) fn is_recreated_over_hotfix(
        &self,
        current: &Channel,
        history: &[Step],
    ) -> Result<bool, Report> {
        let [Entry { version: Some(named), .. }] = &self.specs[..] else { return Ok(false) };
        let line = current.versions.first().into_iter().chain(&current.line);
        let mut removed = line.take_while(|one| one.version != *named).peekable();
        if !current.frozen || !is_on_line(current, named) || removed.peek().is_none() {
            return Ok(false);
        }
        if history.is_empty() {
            return Err(Report::tentative("Converging", NO_HISTORY));
        }
        Ok(removed.all(|one| is_by_hand(&one.version, history)))
    }

    /// A spec without steps would complete the running rollout of its version at once.
    pub(super) fn would_skip_steps(&self, current: &Channel, history: &[Step]) -> bool {
        let Some(now) = self.specs.first().filter(|one| one.version.is_some()) else {
            return false;
        };
        current.rollout.is_some()
            && now.version == current.version
            && !current.needs_signing()
            && (now.helm_rollback || latest_change(current, history).is_none_or(is_manual))
    }

    /// Returns whether the channel's latest change is a release by this object.
    fn has_released_desired(&self, current: &Channel) -> bool {
        let specs = self.specs.iter().filter(|one| one.requested() == current.version.as_deref());
        specs.flat_map(|one| &one.change).any(|one| one.kind == Kind::Release && !one.replaced)
    }
}

/// Returns whether the spec's version has been live since a bridge saw it. Once a spec has written a directive,
/// [`Entry::went_live`] has only that outcome, and misses a person who repeats a failed rollout.
fn has_been_live(spec: &Entry, steps: &[Step]) -> bool {
    let is_later = |step: &&Step| spec.seen_at.is_some_and(|seen_at| seen_at < step.generation);
    let is_live = |step: &Step| spec.version.as_ref() == Some(&step.version) && step.step.is_none();
    spec.went_live || steps.iter().filter(is_later).any(is_live)
}

/// Returns whether a person has last released `version`, or the history does not show who has.
fn is_by_hand(version: &str, history: &[Step]) -> bool {
    let is_release = |step: &&Step| step.kind == Some(Kind::Release) && step.version == version;
    history.iter().find(is_release).is_none_or(is_manual)
}
