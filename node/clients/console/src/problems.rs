//! The agent's findings, grouped by cause for display. No I/O.

use cairn_types::health::{Code, Finding, Severity, by_cause};
use cairn_types::status::Status;
use cairn_types::text::plural;

use crate::view::{AffectedNode, Problem};

/// Maximum number of nodes named per problem. The rest are only counted.
const NODES_MAX: usize = 50;

/// Returns the findings that affect the headline, most severe first, and the mere warnings.
#[must_use]
pub fn group(status: &Status) -> (Vec<Problem>, Vec<Problem>) {
    let all = by_cause(&status.findings).into_iter().map(|group| problem(&group));
    // A failing canary is only a warning, but its players may have a bad version.
    all.partition(|one| one.severity != Severity::Warning || one.code == Code::CanaryFailing.name())
}

fn problem(group: &[&Finding]) -> Problem {
    let (first, count) = (group[0], group.len());
    let predicate = first.node.as_ref().and(first.known_code()).and_then(predicate);
    let summary = match (predicate, count) {
        (Some((one, _)), 1) => format!("1 node {one}"),
        (Some((_, many)), _) => format!("{} {many}", plural(count, "node")),
        (None, 1) => first.cause().to_owned(),
        (None, _) => format!("{}, and {} like it", first.cause(), plural(count - 1, "other")),
    };
    let affected = group.iter().filter(|_| predicate.is_some() || count > 1).map(|one| {
        let name = one.node.clone().unwrap_or_else(|| "fleet".to_owned());
        let detail =
            one.cause().strip_prefix(&format!("{name} ")).unwrap_or(one.cause()).to_owned();
        AffectedNode { name, detail }
    });
    Problem {
        code: first.code.clone(),
        severity: first.severity,
        summary,
        affected: affected.take(NODES_MAX).collect(),
        count: group.iter().filter(|one| one.node.is_some()).count(),
        since_ms: group.iter().map(|one| one.since_ms).min().unwrap_or_default(),
        remedy: first.next_step.clone(),
    }
}

/// Returns the words for one node and for several, for the codes that often affect many.
fn predicate(code: Code) -> Option<(&'static str, &'static str)> {
    Some(match code {
        Code::VersionRejected => ("rejects the version", "reject the version"),
        Code::MemberDown => ("is DOWN", "are DOWN"),
        Code::OtherRoot => ("trusts another root key", "trust another root key"),
        Code::DiskFull => ("has a full or hung disk", "have a full or hung disk"),
        Code::MemberLagging => ("is lagging", "are lagging"),
        Code::CanaryFailing => ("is failing the rollout", "are failing the rollout"),
        _ => return None,
    })
}
