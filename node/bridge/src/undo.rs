//! A return to the preceding spec, as by `helm rollback` or a reverted commit, undoes what the last spec did.
//!
//! `docs/kubernetes-reference.md` states the rules, and `tests/sequences` checks them against a model.

use cairn_control::command::Change;
use cairn_gossip::directive::Kind;
use cairn_types::channels::{Channel, Step};
use cairn_types::status::Status;

use super::ledger::{Effect, Entry, Ledger, latest_change};
use super::{ASKED_FOR, Report, Request, WRITER, report};

/// The time for which a version that a Helm rollback has brought back is a finding. It may be intended.
const RESTORED_MS: u64 = 60 * 60_000;

/// The next step for an object's current spec.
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
                format!("{version}{ASKED_FOR} again, so the last release is undone first {origin}")
            }
            _ => self.reason.clone(),
        };
        Request { reason, ..self.clone() }
    }
}

/// A spec that names the version of the spec before the last.
struct Return<'a> {
    now: &'a Entry,
    named: &'a str,
    /// The specs that it leaves, which all name one version. Empty if no bridge saw them, or if that is the named one.
    left: Vec<&'a Entry>,
    /// The specs before those.
    earlier: Vec<&'a Entry>,
}

impl Ledger {
    /// Decides the next step, after [`Ledger::learn`].
    ///
    /// # Errors
    /// A tentative report while the agent lacks the history that shows whether there is a release to undo.
    pub fn action(&self, current: &Channel, history: &[Step]) -> Result<Action, Report> {
        let Some(back) = self.as_return(current) else { return Ok(Action::Apply) };
        let is_unknown = back.is_left_desired(current)
            && back.last_change().is_none()
            && latest_change(current, history).is_none();
        // A rollback to a version of the line never waits.
        if is_unknown && !is_on_line(current, back.named) {
            let message = "the bridge's agent lacks the channel's history";
            return Err(Report::tentative("Converging", message));
        }
        Ok(back.action(current))
    }

    /// Adds to a report what a return has done, if it did not make the named version live.
    pub fn explain(&self, plain: Report, current: &Channel, status: &Status) -> Report {
        let back = self.as_return(current).filter(|back| !back.now.went_live);
        let is_final = ["Superseded", "WentBack"].contains(&plain.reason);
        let (Some(Return { now, named, .. }), Some(live), true) =
            (back, &current.version, is_final)
        else {
            return plain;
        };
        let channel = &current.channel;
        let outcome = match &now.change {
            None => format!("the return to {named} moved nothing, and {channel} stays on {live}"),
            Some(Effect { kind: Kind::Rollback, before: Some(left), replaced: false }) => {
                let hosts = report(current, status, live);
                if hosts.ready != "True" {
                    let message = format!("rolling back from {left} to {live}: {}", hosts.message);
                    return Report { message, nodes: plain.nodes, ..hosts };
                }
                format!(
                    "the hosts have left {left} and are back on {live}, so do not repeat the rollback"
                )
            }
            Some(_) => return plain,
        };
        let rest = match plain.reason {
            "WentBack" => plain.message,
            _ => format!("{named} goes live only with `cairn rollout`"),
        };
        Report { message: format!("{outcome}; {rest}"), ..plain }
    }

    /// Returns a finding, as `REASON: TEXT`, if a return has moved nothing although its version is not live, or if
    /// a Helm rollback has recently undone a rollback, which is usually a mistaken retry.
    pub fn warning(&self, current: &Channel, history: &[Step], time_ms: u64) -> Option<String> {
        let desired = current.version.as_ref()?;
        if self.idle_helm_rollback && self.specs.first()?.version == current.version {
            return Some(format!("NothingToUndo: both revisions name {desired}, as after a rerun"));
        }
        let back = self.as_return(current)?;
        let Return { now, named, .. } = &back;
        let Some(change) = &now.change else {
            return (!now.went_live && back.action(current) == Action::Stay).then(|| {
                format!(
                    "NothingToUndo: it names {named}, and {} stays on {desired}",
                    current.channel
                )
            });
        };
        let age_ms = time_ms.saturating_sub(latest_change(current, history)?.time_ms);
        let is_recent = change.kind == Kind::Release && !change.replaced && age_ms < RESTORED_MS;
        (is_recent && now.helm_rollback && back.undoes_rollback())
            .then(|| format!("Restored: it has brought back {named}"))
    }

    fn as_return(&self, current: &Channel) -> Option<Return<'_>> {
        // A spec for another channel has changed nothing here, like one that no bridge saw.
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
        // Only Helm can show that the spec is one that no bridge saw.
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
    fn action(&self, current: &Channel) -> Action {
        let is_released = self.is_left_desired(current)
            && self
                .last_change()
                .is_some_and(|(_, one)| one.kind == Kind::Release && !one.replaced);
        let undone = current.previous().filter(|_| is_released);
        let remaining = undone.map(|one| one.version.as_str()).or(current.version.as_deref());
        let is_earlier = is_on_line(current, self.named);
        // The preceding spec may have been a rollback that no bridge could write in time.
        let last_live = self.earlier.iter().find(|one| one.went_live);
        let is_own = last_live.is_some_and(|one| one.version.as_deref() == remaining);
        if remaining == Some(self.named) || (is_earlier && is_own) {
            return Action::Apply;
        }
        if let Some(target) = undone {
            // Setting `freeze` explicitly allows the change on a frozen channel.
            let freeze = Some(current.frozen);
            let change = Box::new(Change { freeze, ..Change::to(target.clone(), WRITER) });
            let is_final =
                self.now.helm_rollback || is_earlier || is_quarantined(current, self.named);
            return Action::Undo { change, is_final };
        }
        let applies = match is_earlier {
            // Otherwise a rollback would remove nothing but someone else's releases.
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

    fn last_change(&self) -> Option<(&Entry, &Effect)> {
        self.left.iter().find_map(|entry| Some((*entry, entry.change.as_ref()?)))
    }

    /// Whether the last spec rolled back to its own version, and thereby removed the named one.
    fn undoes_rollback(&self) -> bool {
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

/// Whether `version` is the desired one, or an earlier one of the channel's line that is not quarantined.
fn is_on_line(current: &Channel, version: &str) -> bool {
    let mut line = current.versions.first().into_iter().chain(current.line());
    line.any(|one| one.version == version) && !is_quarantined(current, version)
}

fn is_quarantined(current: &Channel, version: &str) -> bool {
    current.quarantined.iter().any(|one| one.version == version)
}
