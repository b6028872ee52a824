//! Tells operators when an object's spec has not done what it seems to say.

use cairn_gossip::directive::{Cause, Kind, Reason};
use cairn_types::channels::{Channel, Step};
use cairn_types::status::Status;

use super::decision::Action;
use super::ledger::{Effect, Ledger, latest_change};
use super::{Report, Request, WRITER, approval, report};

/// The time for which a version that a Helm rollback has brought back is a finding. It may be intended.
const RESTORED_MS: u64 = 60 * 60_000;

impl Ledger {
    /// Adds to a report what the current spec has done, if that was not to make the requested version live.
    pub fn explain(
        &self,
        plain: Report,
        request: &Request,
        (current, history): (&Channel, &[Step]),
        status: &Status,
    ) -> Report {
        let now = self.specs.first().filter(|now| !now.went_live);
        let is_final = ["Superseded", "WentBack"].contains(&plain.reason);
        let (Some(now), Some(live), true) = (now, &current.version, is_final) else { return plain };
        let (named, channel) = (&request.version, &current.channel);
        let is_return = self.as_return(current).or(self.rollback_of_attempt(current)).is_some();
        let baseline = current.rollout.as_ref().map(|one| &one.from.version);
        let change = now.change.clone().or_else(|| self.withdrawal(current, history));
        let outcome = match change {
            // A person's rollout continues, and its baseline is still live.
            None if is_return && baseline == Some(named) => {
                let message = format!("this spec does not stop a person's rollout of {live}");
                return Report { message, ..plain };
            }
            None if is_return => {
                format!("the return to {named} moved nothing, and {channel} stays on {live}")
            }
            None if self.action(current, history) == Ok(Action::Stay) => {
                format!("this spec moved nothing, and {channel} stays on {live}, a person's choice")
            }
            Some(Effect { kind: Kind::Rollback, before: Some(left), replaced: false })
                if is_return =>
            {
                let hosts = report((current, history), status, live);
                if hosts.ready != "True" {
                    let message = format!("rolling back from {left} to {live}: {}", hosts.message);
                    return Report { message, nodes: plain.nodes, ..hosts };
                }
                format!(
                    "the hosts have left {left} and are back on {live}, so do not repeat the rollback"
                )
            }
            _ => return plain,
        };
        let quarantine = current.quarantined.iter().find(|one| one.version == *named);
        let cause = quarantine.map(|one| format!("; {named} was rolled back: {}", one.reason));
        let command = approval::release_command(request, current, quarantine.is_some());
        let message = format!(
            "{outcome}{}; {named} goes live only with `{command} --reason TEXT`",
            cause.unwrap_or_default()
        );
        Report { message, ..plain }
    }

    /// Returns the channel's latest change, if it withdrew the rollout of the spec that the current one has replaced.
    /// A bridge may write that before it handles the current spec, which then finds nothing to undo.
    fn withdrawal(&self, current: &Channel, history: &[Step]) -> Option<Effect> {
        let step = latest_change(current, history).filter(|step| step.writer == WRITER)?;
        let Reason { cause: Cause::Withdrawn(version), origin } = Reason::decode(&step.reason)?
        else {
            return None;
        };
        let last = self.specs.get(1).filter(|last| last.requested() == Some(version))?;
        let mut left = self.specs[1..].iter().take_while(|one| one.repeats(last));
        left.any(|one| one.generation == origin.generation).then(|| Effect {
            kind: Kind::Rollback,
            before: Some(version.to_owned()),
            replaced: false,
        })
    }

    /// Returns a sentence if the override hides a version that was named after it was set.
    pub fn hidden_version(&self) -> Option<String> {
        let pin = self.specs.first()?.pin.as_ref()?;
        (pin.outdated && pin.held_back != pin.version)
            .then(|| format!("it names {}, but spec.override pins {}", pin.held_back, pin.version))
    }

    /// Returns a finding, as `REASON: TEXT`, if an override hides a version, if a return has moved nothing although
    /// its version is not live, or if a Helm rollback has recently undone a rollback, which is usually a mistaken retry.
    pub fn warning(&self, current: &Channel, history: &[Step], time_ms: u64) -> Option<String> {
        if let Some(hidden) = self.hidden_version() {
            return Some(format!("VersionHidden: {hidden}"));
        }
        let desired = current.version.as_ref()?;
        if self.idle_helm_rollback && self.specs.first()?.version == current.version {
            return Some(format!("NothingToUndo: both revisions name {desired}, as after a rerun"));
        }
        let now = self.specs.first()?;
        let named = now.version.as_ref()?;
        let Some(change) = &now.change else {
            // Guards hold other specs too, but those are no rollbacks.
            let is_idle = !now.went_live
                && named != desired
                && self.withdrawal(current, history).is_none()
                && self.decide(current, history).is_ok_and(|(action, is_return)| {
                    action == Action::Stay && (is_return || now.helm_rollback)
                });
            return is_idle.then(|| {
                format!(
                    "NothingToUndo: it names {named}, and {} stays on {desired}",
                    current.channel
                )
            });
        };
        let age_ms = time_ms.saturating_sub(latest_change(current, history)?.time_ms);
        let is_recent = change.kind == Kind::Release && !change.replaced && age_ms < RESTORED_MS;
        (is_recent && now.helm_rollback && self.as_return(current)?.undoes_rollback())
            .then(|| format!("Restored: it has brought back {named}"))
    }
}
