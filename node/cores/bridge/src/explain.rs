//! Tells operators why an object's version is not live, and how to go on.

use cairn_types::channels::{Channel, Step};
use cairn_types::status::Status;

use super::past::Past;
use super::{Ledger, Report, Request, approval, report};

impl Ledger {
    /// Completes the [`report`] on the nodes' progress with what the current spec has done.
    pub fn explain(
        &self,
        plain: Report,
        request: &Request,
        (current, history): (&Channel, &[Step]),
        status: &Status,
    ) -> Report {
        if let Some(hidden) = self.hidden_version().filter(|_| plain.ready == "True") {
            let message = format!("{hidden}; remove the override before an upgrade");
            return Report { nodes: plain.nodes, ..Report::stalled("VersionHidden", message) };
        }
        let Some(live) = current.version.as_ref().filter(|_| plain.reason == "Superseded") else {
            return plain;
        };
        let (past, named) = (Past::new(self, request, (current, history)), &request.version);
        let mut parts = Vec::new();
        let undone = past.undone();
        if let Some(left) = undone {
            let hosts = report((current, history), status, live);
            if hosts.ready != "True" {
                let message = format!("rolling back from {left} to {live}: {}", hosts.message);
                return Report { message, nodes: plain.nodes, ..hosts };
            }
            parts.push(format!(
                "the hosts have left {left} and are back on {live}, so do not repeat the rollback"
            ));
        }
        let quarantine = current.quarantined.iter().find(|one| one.version == *named);
        parts.extend(match quarantine {
            Some(entry) => Some(format!("{named} was rolled back: {}", entry.reason)),
            None => past.is_left().then(|| format!("the hosts have left {named}")),
        });
        parts.extend((undone.is_none() && quarantine.is_none()).then_some(plain.message));
        let first = if current.frozen { "unfreeze the channel, then " } else { "" };
        let remedy = match past.is_inconclusive() {
            true => "change a value of the chart",
            false => "publish it with a new version number",
        };
        let command = approval::release_command(request, current, quarantine.is_some());
        parts
            .push(format!("to release {named}, {first}{remedy}, or run `{command} --reason TEXT`"));
        let reason = if past.is_left() { "WentBack" } else { plain.reason };
        Report { reason, message: parts.join("; "), ..plain }
    }
}
