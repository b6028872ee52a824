//! `src/guards.rs` of release 0.9.0, without its comments.

use cairn_gossip::directive::Kind;
use cairn_types::channels::{Channel, Step};

use super::is_manual;
use super::ledger::{Entry, Ledger, latest_change};
use super::undo::{NO_HISTORY, Return, is_on_line};
use cairn_bridge::{Action, Report};

impl Ledger {
    pub(crate) fn action(&self, current: &Channel, history: &[Step]) -> Result<Action, Report> {
        if let Some(back) = self.rollback_of_attempt(current) {
            back.check_history(current, history)?;
            return Ok(back.undo(current, true).unwrap_or(Action::Stay));
        }
        let action = self.pattern_action(current, history)?;
        let remaining = match &action {
            Action::Undo { change, .. } => Some(change.target.version.as_str()),
            _ => match &current.rollout {
                Some(rollout) if self.has_released_desired(current) => {
                    Some(rollout.from.version.as_str())
                }
                _ => current.version.as_deref(),
            },
        };
        let is_held = remaining.is_some_and(|version| self.is_outdated(version, current, history))
            || self.is_edit_of_held_rollback(current)
            || self.is_recreated_over_hotfix(current, history)?
            || self.would_skip_steps(current, history);
        Ok(match action {
            Action::Undo { change, .. } if is_held => Action::Undo { change, is_final: true },
            _ if is_held => Action::Stay,
            action => action,
        })
    }
    pub(super) fn rollback_of_attempt(&self, current: &Channel) -> Option<Return<'_>> {
        self.rollback_at(0, current).filter(|back| self.is_rendered_anew(back.named) == Some(false))
    }
    fn is_edit_of_held_rollback(&self, current: &Channel) -> bool {
        let Some(now) = self.specs.first() else { return false };
        let edits_count = self.specs.iter().skip(1).take_while(|one| one.repeats(now)).count();
        let back = self.rollback_at(edits_count, current).filter(|_| edits_count > 0);
        back.is_some_and(|back| self.specs.iter().any(|one| one.has_made_live(back.named)))
    }

    fn rollback_at(&self, index: usize, current: &Channel) -> Option<Return<'_>> {
        let [now, earlier @ ..] = self.specs.get(index..)? else { return None };
        let (named, last) = (now.version.as_deref()?, earlier.first()?);
        let is_known = now.helm_rollback
            && last.generation + 1 == now.generation
            && earlier.iter().any(|one| one.channel == now.channel && one.named() == Some(named));
        if !is_known || last.channel != now.channel || is_settled(current, named) {
            return None;
        }
        let attempted = last.version.as_deref()?;
        let length = if attempted == named { 1 } else { usize::MAX };
        let left = earlier.iter().take(length).take_while(|one| one.repeats(last)).collect();
        let back = Return { now, named, left, earlier: Vec::new() };
        let has_released = back.last_change().is_some_and(|(_, one)| one.kind == Kind::Release);
        let has_failed = !last.helm_rollback && !last.went_live && !is_settled(current, attempted);
        (has_released || has_failed).then_some(back)
    }
    fn is_outdated(&self, remaining: &str, current: &Channel, history: &[Step]) -> bool {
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
        let is_foreign = || !self.specs.iter().any(|one| one.has_made_live(remaining));
        (edits.len() > 1 && changes_since(&edits).next().is_some())
            || changes_since(&repeats).any(is_hotfix)
            || (is_on_line(current, requested) && is_foreign() && is_by_hand(remaining, history))
    }
    fn is_recreated_over_hotfix(
        &self,
        current: &Channel,
        history: &[Step],
    ) -> Result<bool, Report> {
        let [Entry { version: Some(named), .. }] = &self.specs[..] else { return Ok(false) };
        let line = current.versions.first().into_iter().chain(current.line());
        let mut removed = line.take_while(|one| one.version != *named).peekable();
        if !current.frozen || !is_on_line(current, named) || removed.peek().is_none() {
            return Ok(false);
        }
        if history.is_empty() {
            return Err(Report::tentative("Converging", NO_HISTORY));
        }
        Ok(removed.all(|one| is_by_hand(&one.version, history)))
    }
    fn would_skip_steps(&self, current: &Channel, history: &[Step]) -> bool {
        let Some(now) = self.specs.first().filter(|one| one.version.is_some()) else {
            return false;
        };
        current.rollout.is_some()
            && now.version == current.version
            && !current.needs_signing()
            && (now.helm_rollback || latest_change(current, history).is_none_or(is_manual))
    }
    fn has_released_desired(&self, current: &Channel) -> bool {
        let specs = self.specs.iter().filter(|one| one.requested() == current.version.as_deref());
        specs.flat_map(|one| &one.change).any(|one| one.kind == Kind::Release && !one.replaced)
    }
}
fn is_settled(current: &Channel, version: &str) -> bool {
    let is_canary = current.rollout.is_some() && current.version.as_deref() == Some(version);
    is_on_line(current, version) && !is_canary
}
fn has_been_live(spec: &Entry, steps: &[Step]) -> bool {
    let is_later = |step: &&Step| spec.seen_at.is_some_and(|seen_at| seen_at < step.generation);
    let is_live = |step: &Step| spec.version.as_ref() == Some(&step.version) && step.step.is_none();
    spec.went_live || steps.iter().filter(is_later).any(is_live)
}
fn is_by_hand(version: &str, history: &[Step]) -> bool {
    let is_release = |step: &&Step| step.kind == Some(Kind::Release) && step.version == version;
    history.iter().find(is_release).is_none_or(is_manual)
}
