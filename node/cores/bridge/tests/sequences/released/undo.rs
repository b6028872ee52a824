//! `src/undo.rs` of release 0.9.0, without its comments.

use cairn_control::command::Change;
use cairn_gossip::BundleRef;
use cairn_gossip::directive::Kind;
use cairn_types::channels::{Channel, Step};

use super::ledger::{Effect, Entry, Ledger, latest_change};
use cairn_bridge::{Action, Report, WRITER};

pub(super) const NO_HISTORY: &str = "the bridge's agent lacks the channel's history";
pub(super) struct Return<'a> {
    pub(super) now: &'a Entry,
    pub(super) named: &'a str,
    pub(super) left: Vec<&'a Entry>,
    pub(super) earlier: Vec<&'a Entry>,
}

impl Ledger {
    pub(crate) fn pattern_action(
        &self,
        current: &Channel,
        history: &[Step],
    ) -> Result<Action, Report> {
        let Some(back) = self.as_return(current) else { return Ok(Action::Apply) };
        back.check_history(current, history)?;
        Ok(back.action(current))
    }

    pub(super) fn as_return(&self, current: &Channel) -> Option<Return<'_>> {
        let specs = self.specs.iter().filter(|one| one.channel == current.channel);
        let mut plain = specs.take_while(|one| one.version.is_some());
        let now = plain.next()?;
        let mut left: Vec<&Entry> = plain.collect();
        let (named, last) = (now.version.as_deref()?, *left.first()?);
        if last.version == now.version {
            let has_missed = last.generation + 1 < now.generation;
            return (has_missed || now.helm_rollback).then_some(Return {
                now,
                named,
                left: Vec::new(),
                earlier: left,
            });
        }
        let earlier =
            left.split_off(left.iter().take_while(|one| one.version == last.version).count());
        let preceding = earlier.first()?;
        let was_missed = now.helm_rollback
            && preceding.generation + 1 < left.last()?.generation
            && !is_on_line(current, named);
        (preceding.version == now.version || was_missed).then_some(Return {
            now,
            named,
            left,
            earlier,
        })
    }
}

impl Return<'_> {
    pub(super) fn check_history(&self, current: &Channel, history: &[Step]) -> Result<(), Report> {
        let is_unknown = self.is_left_desired(current)
            && self.last_change().is_none()
            && latest_change(current, history).is_none();
        if is_unknown && !is_on_line(current, self.named) {
            return Err(Report::tentative("Converging", NO_HISTORY));
        }
        Ok(())
    }
    fn undone<'a>(&self, current: &'a Channel) -> Option<&'a BundleRef> {
        let is_released = self.is_left_desired(current)
            && self
                .last_change()
                .is_some_and(|(_, one)| one.kind == Kind::Release && !one.replaced);
        current.previous().filter(|_| is_released)
    }

    pub(super) fn undo(&self, current: &Channel, is_final: bool) -> Option<Action> {
        let change = Change::to(self.undone(current)?.clone(), WRITER);
        let change = Box::new(Change { freeze: Some(current.frozen), ..change });
        Some(Action::Undo { change, is_final })
    }

    fn action(&self, current: &Channel) -> Action {
        let undone = self.undone(current);
        let remaining = undone.map(|one| one.version.as_str()).or(current.version.as_deref());
        let is_earlier = is_on_line(current, self.named);
        let last_live = self.earlier.iter().find(|one| one.went_live);
        let is_own = last_live.is_some_and(|one| one.version.as_deref() == remaining);
        if remaining == Some(self.named) || (is_earlier && is_own) {
            return Action::Apply;
        }
        let is_final = self.now.helm_rollback || is_earlier || is_quarantined(current, self.named);
        if let Some(undo) = self.undo(current, is_final) {
            return undo;
        }
        let applies = match is_earlier {
            true => self.left_version().is_some_and(|left| is_on_line(current, left)),
            false => !self.now.helm_rollback || self.undoes_rollback(),
        };
        if applies { Action::Apply } else { Action::Stay }
    }

    fn left_version(&self) -> Option<&str> {
        self.left.first()?.version.as_deref()
    }

    fn is_left_desired(&self, current: &Channel) -> bool {
        self.left_version().is_some_and(|left| current.version.as_deref() == Some(left))
    }

    pub(super) fn last_change(&self) -> Option<(&Entry, &Effect)> {
        self.left.iter().find_map(|entry| Some((*entry, entry.change.as_ref()?)))
    }
    pub(super) fn undoes_rollback(&self) -> bool {
        let was_live = self
            .earlier
            .first()
            .is_some_and(|one| one.went_live && one.version == self.now.version);
        self.last_change().is_some_and(|(entry, change)| {
            let has_removed = was_live || change.before == self.now.version;
            change.kind == Kind::Rollback && entry.went_live && has_removed
        })
    }
}
pub(super) fn is_on_line(current: &Channel, version: &str) -> bool {
    let mut line = current.versions.first().into_iter().chain(current.line());
    line.any(|one| one.version == version) && !is_quarantined(current, version)
}

fn is_quarantined(current: &Channel, version: &str) -> bool {
    current.quarantined.iter().any(|one| one.version == version)
}
