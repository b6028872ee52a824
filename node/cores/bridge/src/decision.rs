//! The three rules by which a spec moves the hosts, whoever applied it. docs/kubernetes-reference.md explains them in
//! "What a rollback undoes", and `tests/sequences` checks them.
//!
//! 1. The bridge never releases a version that the hosts have left, except after an inconclusive rollout, or by an override.
//! 2. Naming an earlier version goes back.
//! 3. An unchanged version moves nothing, except to retry a refusal.

use cairn_control::command::Change;
use cairn_gossip::BundleRef;
use cairn_gossip::directive::Kind;
use cairn_types::channels::{Channel, Step};
use cairn_types::status::Status;

use super::attempt::CAUGHT_UP_MS;
use super::past::Past;
use super::{Ledger, Report, Request, WRITER};

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Action {
    /// Make the named version live, with [`Request::change`].
    Apply,
    /// Roll back to another version than the named one.
    Undo(Box<Change>),
    /// Leave the channel as it is.
    Stay,
}

impl Ledger {
    /// Decides the next step for the spec that was [recorded](Ledger::record) last. `history` is newest first, and empty
    /// if it cannot be read.
    ///
    /// # Errors
    /// A tentative report while the agent lacks the history that the decision needs.
    pub fn action(
        &self,
        request: &Request,
        (current, history): (&Channel, &[Step]),
        status: &Status,
    ) -> Result<Action, Report> {
        if current.version.as_ref() == Some(&request.version) {
            return Ok(Action::Apply);
        }
        let past = Past::new(self, request, (current, history));
        let since = past.unchanged_since().filter(|since| *since < current.generation);
        if lacks_history(current, history, status) && (since.is_some() || !past.is_on_line()) {
            return Err(Report::tentative(
                "Converging",
                "the bridge's agent lacks the channel's history",
            ));
        }
        let is_barred = past.is_left() && !past.is_inconclusive();
        let later_release = past.later_release();

        // Rule 3. While the channel is as it was, the answer is the same, unless the edit has ended a refusal.
        let may_retry = !(is_barred || past.is_on_line() || later_release.is_some());
        let is_failed_attempt = |step: &Step| {
            step.kind == Some(Kind::AutomaticRollback) || step.version == request.version
        };
        let mut changes = since.into_iter().flat_map(|since| past.changes_since(since));
        if past.is_written() || changes.any(|step| !(may_retry && is_failed_attempt(step))) {
            return Ok(Action::Stay);
        }
        if request.is_override {
            return Ok(Action::Apply);
        }
        // Rule 2.
        if past.is_on_line() {
            return Ok(past.kept_hotfix().map_or(Action::Apply, |hotfix| undo(current, hotfix)));
        }
        if let Some(own) = later_release {
            let is_due = current.digest == Some(own.digest)
                && past.undone().is_none()
                && !request.was_refused;
            let target = current.previous().filter(|_| is_due);
            return Ok(target.map_or(Action::Stay, |target| undo(current, target)));
        }
        // Rule 1.
        Ok(if is_barred { Action::Stay } else { Action::Apply })
    }
}

/// An agent that has just started may not have restored the older part of the history yet.
fn lacks_history(current: &Channel, history: &[Step], status: &Status) -> bool {
    let has_gap = history.iter().any(|step| step.kind.is_none());
    (history.is_empty() && current.generation > 0) || (has_gap && status.uptime_ms < CAUGHT_UP_MS)
}

fn undo(current: &Channel, target: &BundleRef) -> Action {
    if current.digest == Some(target.digest) {
        return Action::Stay;
    }
    // Setting `freeze` explicitly allows the change on a frozen channel.
    let change = Change { freeze: Some(current.frozen), ..Change::to(target.clone(), WRITER) };
    Action::Undo(Box::new(change))
}
