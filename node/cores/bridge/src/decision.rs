//! The next step for an object's current spec. docs/kubernetes-reference.md has the diagram, in "What a rollback
//! undoes", and `tests/sequences` asserts the properties.

use cairn_control::command::Change;
use cairn_gossip::directive::{Cause, Reason};
use cairn_types::channels::{Channel, Step};

use super::ledger::Ledger;
use super::undo::{is_on_line, is_quarantined};
use super::{Report, Request, WRITER};

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Action {
    /// Make the named version live, with [`Request::change`].
    Apply,
    /// Roll back the last spec's release. Unless that `is_final`, the named version is released next.
    Undo { change: Box<Change>, is_final: bool },
    /// Leave the channel as it is.
    Stay,
}

impl Request {
    /// Returns the request to name in the directive of `action`. Bridges of every release take a request's own
    /// reason to mean that nothing is left to do.
    pub fn for_action(&self, action: &Action) -> Request {
        let Request { version, origin, .. } = self;
        let reason = match action {
            Action::Undo { is_final: false, .. } => {
                Reason { cause: Cause::UndoneFirst(version), origin: origin.clone() }.to_string()
            }
            _ => self.reason.clone(),
        };
        Request { reason, ..self.clone() }
    }
}

impl Ledger {
    /// Decides the next step, after [`Ledger::learn`].
    ///
    /// # Errors
    /// A tentative report while the agent lacks the history that the decision needs.
    pub fn action(&self, current: &Channel, history: &[Step]) -> Result<Action, Report> {
        self.decide(current, history).map(|(action, _)| action)
    }

    /// Also returns whether the spec is a return that does not apply its version, whatever people have done.
    pub(super) fn decide(
        &self,
        current: &Channel,
        history: &[Step],
    ) -> Result<(Action, bool), Report> {
        // 1. Does the spec return to an earlier one, and is the last spec's release still the latest change?
        let back = self.as_return(current).filter(|back| !back.is_plain_rollback(current));
        let back = self.rollback_of_attempt(current).or(back);
        let undone = back.as_ref().map(|back| back.undone(current, history)).transpose()?.flatten();

        // 2. Does the return go on to the version that it names?
        let goes_on = back.is_none_or(|back| match (undone, is_on_line(current, back.named)) {
            _ if back.follows_attempt => false,
            // Only a reverted commit releases its version after the undo.
            (Some(_), is_earlier) => {
                !(back.now.helm_rollback || is_earlier || is_quarantined(current, back.named))
            }
            // Otherwise a rollback would remove nothing but someone else's releases.
            (None, true) => back.left_version().is_some_and(|left| is_on_line(current, left)),
            (None, false) => !back.now.helm_rollback || back.undoes_rollback(),
        });

        // 3. Would that reverse what people have done?
        let applies = goes_on
            && !self.restores_removed_version(current, history)?
            && !self.is_outdated(undone, current, history)
            && !self.is_recreated_over_hotfix(current, history)?
            && !self.would_skip_steps(current, history);

        let action = match undone {
            Some(target) => {
                // Setting `freeze` explicitly allows the change on a frozen channel.
                let change =
                    Change { freeze: Some(current.frozen), ..Change::to(target.clone(), WRITER) };
                Action::Undo { change: Box::new(change), is_final: !applies }
            }
            None if applies => Action::Apply,
            None => Action::Stay,
        };
        Ok((action, !goes_on))
    }
}
