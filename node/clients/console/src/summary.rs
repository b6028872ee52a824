//! The headline: the channel's overall health and the recommended action. No I/O.

use cairn_gossip::rollout::CONTROLLER;
use cairn_types::health::Code;
use cairn_types::text::plural;

use crate::fleet::NodeInfo;
use crate::view::{
    Change, Fleet, Headline, Health, KillSwitch, NodeState, Problem, Release, View, grouped,
};

/// Minimum percentage of up-to-date nodes for a problem to be a warning rather than critical.
const SETTLED_PERCENT_MIN: usize = 90;
/// Maximum number of disabled rules named in the headline. The rest are only counted.
const DISABLED_NAMED_MAX: usize = 3;
/// Maximum number of warnings in the headline.
const WARNINGS_MAX: usize = 3;
/// Maximum number of pending nodes named in the headline. The rest are only counted.
const PENDING_NAMED_MAX: usize = 5;

#[must_use]
pub fn headline(view: &View) -> Headline {
    let Some(version) = &view.version else {
        return Headline {
            health: Health::Warning,
            sentence: format!("Nothing is live on {} yet.", view.channel),
            advice: "Publish a version with `cairn publish`, then roll it out.".to_owned(),
            notes: Vec::new(),
        };
    };
    let problems = view.problems.as_slice();
    let mut headline = match &view.release {
        Some(release) => rollout_headline(release, &view.fleet, view.frozen),
        None => steady_headline(version, &view.fleet, problems),
    };
    if view.release.is_some() && !problems.is_empty() {
        headline.health = headline.health.max(Health::Warning);
        headline.notes.extend(problems.iter().map(|problem| problem.summary.clone()));
    }
    let warnings = view.warnings.iter().filter(|one| one.code != Code::ReloadPending.name());
    headline
        .notes
        .extend(warnings.take(WARNINGS_MAX).map(|one| format!("Warning: {}", one.summary)));
    headline.notes.extend(rollback_note(&view.history));
    headline.notes.extend(kill_switch_note(&view.kill_switches));
    if view.frozen {
        headline.notes.push("The channel is frozen: it accepts no new version.".to_owned());
    }
    headline
}

/// Builds the headline when no staged rollout is running.
fn steady_headline(version: &str, fleet: &Fleet, problems: &[Problem]) -> Headline {
    let (nodes, settled) = (grouped(fleet.nodes), grouped(fleet.settled));
    let (health, sentence, advice) = match problems.first() {
        Some(first) if fleet.settled == fleet.nodes => (
            Health::Warning,
            format!("Every node serves {version}, but {}.", first.summary.trim_end_matches('.')),
            first.remedy.clone(),
        ),
        Some(first) => (
            if fleet.settled * 100 >= fleet.nodes * SETTLED_PERCENT_MIN {
                Health::Warning
            } else {
                Health::Critical
            },
            format!(
                "{settled} of {nodes} nodes serve {version}; {}.",
                first.summary.trim_end_matches('.')
            ),
            first.remedy.clone(),
        ),
        None if fleet.settled < fleet.nodes => (
            Health::Progressing,
            format!("Rolling out {version}: {settled} of {nodes} nodes serve it."),
            "No action needed: the other nodes follow automatically.".to_owned(),
        ),
        None => {
            let subject = match fleet.nodes {
                1 => "the only node serves".to_owned(),
                _ => format!("all {nodes} nodes serve"),
            };
            (
                Health::Healthy,
                format!("Healthy: {subject} {version}."),
                "No action needed.".to_owned(),
            )
        }
    };
    Headline { health, sentence, advice, notes: Vec::new() }
}

fn rollout_headline(release: &Release, fleet: &Fleet, is_frozen: bool) -> Headline {
    let Release { version, from, .. } = release;
    let canaries = grouped(release.canaries);
    let sentence = match release.fails {
        true => format!("Canary {version} is failing: {}.", release.detail),
        false => format!("Canary: {version} on {canaries} of {} nodes.", grouped(fleet.nodes)),
    };
    let (health, advice) = match (release.fails, release.automatic, release.paused) {
        (true, true, _) => {
            (Health::Warning, format!("No action needed: it rolls back to {from} automatically."))
        }
        (true, false, _) => (
            Health::Critical,
            format!("Roll back to {from} manually: no live agent has controller.key."),
        ),
        (false, ..) if is_frozen => (
            Health::Progressing,
            "The rollout does not advance while the channel is frozen: unfreeze it, or roll back."
                .to_owned(),
        ),
        (false, _, true) => (
            Health::Progressing,
            "The rollout is paused: resume it, promote it or roll back.".to_owned(),
        ),
        (false, false, _) => (
            Health::Warning,
            "Promote the rollout manually: no live agent has controller.key.".to_owned(),
        ),
        (false, true, false) => (
            Health::Progressing,
            format!(
                "No action needed: the rollout advances, or rolls back to {from}, automatically."
            ),
        ),
    };
    Headline { health, sentence, advice, notes: Vec::new() }
}

/// Returns a note if the latest generation is an automatic rollback.
fn rollback_note(history: &[Change]) -> Option<String> {
    let last = history.first().filter(|last| last.writer == CONTROLLER && last.step.is_none())?;
    let reverted = last.before.as_ref()?;
    Some(format!("{reverted} was rolled back to {} automatically: {}", last.version, last.reason))
}

/// Returns a note if busy servers have postponed their reloads.
pub(crate) fn pending_note(nodes: &[NodeInfo]) -> Option<String> {
    let mut pending = nodes.iter().filter(|node| node.state == NodeState::Pending);
    let mut names: Vec<String> =
        pending.by_ref().take(PENDING_NAMED_MAX).map(|node| node.name.clone()).collect();
    if let more @ 1.. = pending.count() {
        names.push(plural(more, "other node"));
    }
    (!names.is_empty())
        .then(|| format!("A busy server's reload is pending on {}.", names.join(", ")))
}

fn kill_switch_note(disabled: &[KillSwitch]) -> Option<String> {
    let names: Vec<&str> =
        disabled.iter().take(DISABLED_NAMED_MAX).map(|disabled| disabled.rule.as_str()).collect();
    let names = names.join(", ");
    match (disabled, disabled.len().saturating_sub(DISABLED_NAMED_MAX)) {
        ([], _) => None,
        ([one], _) => Some(format!("{names} is disabled: {}", one.reason)),
        (_, 0) => Some(format!("{names} are disabled.")),
        (_, more) => Some(format!("{names} and {} are disabled.", plural(more, "other rule"))),
    }
}
