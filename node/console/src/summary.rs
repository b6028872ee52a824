//! The headline: the channel's overall health and the recommended action. No I/O.

use cairn_gossip::rollout::CONTROLLER;
use cairn_types::text::plural;

use crate::view::{Change, Fleet, Mood, Off, Release, Trouble, Verdict, View, grouped};

/// Of a hundred nodes so many serve what they should where nobody has to be woken.
const MOST: usize = 90;
/// Rules that are off and named in the first lines; the others are counted.
const OFF_NAMED: usize = 3;

/// Judges everything else that a view shows.
#[must_use]
pub fn verdict(view: &View) -> Verdict {
    let Some(version) = &view.version else {
        return Verdict {
            mood: Mood::Look,
            sentence: format!("Nothing is live on {} yet.", view.channel),
            todo: "Publish a version with `cairn publish`, then roll it out.".to_owned(),
            also: Vec::new(),
        };
    };
    let troubles = view.troubles.as_slice();
    let mut verdict = match &view.release {
        Some(release) => releasing(release, &view.fleet),
        None => standing(version, &view.fleet, troubles),
    };
    if view.release.is_some() && !troubles.is_empty() {
        verdict.mood = verdict.mood.max(Mood::Look);
        verdict.also.extend(troubles.iter().map(|trouble| trouble.what.clone()));
    }
    verdict.also.extend(went_back(&view.history));
    verdict.also.extend(switched_off(&view.off));
    if view.frozen {
        verdict.also.push("The channel is frozen: it accepts no new version.".to_owned());
    }
    verdict
}

/// One version is meant for all.
fn standing(version: &str, fleet: &Fleet, troubles: &[Trouble]) -> Verdict {
    let (nodes, settled) = (grouped(fleet.nodes), grouped(fleet.settled));
    let (mood, sentence, todo) = match troubles.first() {
        Some(first) if fleet.settled == fleet.nodes => (
            Mood::Look,
            format!("Every node serves {version}, but {}.", first.what.trim_end_matches('.')),
            first.todo.clone(),
        ),
        Some(first) => (
            if fleet.settled * 100 >= fleet.nodes * MOST { Mood::Look } else { Mood::Act },
            format!(
                "{settled} of {nodes} nodes serve {version}; {}.",
                first.what.trim_end_matches('.')
            ),
            first.todo.clone(),
        ),
        None if fleet.settled < fleet.nodes => (
            Mood::Moving,
            format!("Rolling out {version}: {settled} of {nodes} nodes serve it."),
            "No action needed: the other nodes follow automatically.".to_owned(),
        ),
        None => {
            let who = match fleet.nodes {
                1 => "the only node serves".to_owned(),
                _ => format!("all {nodes} nodes serve"),
            };
            (Mood::Well, format!("Healthy: {who} {version}."), "No action needed.".to_owned())
        }
    };
    Verdict { mood, sentence, todo, also: Vec::new() }
}

/// A release in steps is under way.
fn releasing(release: &Release, fleet: &Fleet) -> Verdict {
    let Release { version, from, .. } = release;
    let tried = grouped(release.tried);
    let sentence = match release.fails {
        true => format!("Canary {version} is failing: {}.", release.detail),
        false => format!("Canary: {version} on {tried} of {} nodes.", grouped(fleet.nodes)),
    };
    let (mood, todo) = match (release.fails, release.moves_itself, release.paused) {
        (true, true, _) => {
            (Mood::Look, format!("No action needed: it rolls back to {from} automatically."))
        }
        (true, false, _) => {
            (Mood::Act, format!("Roll back to {from} manually: no live agent has controller.key."))
        }
        (false, _, true) => {
            (Mood::Moving, "The rollout is paused: resume it, promote it or roll back.".to_owned())
        }
        (false, false, _) => (
            Mood::Look,
            "Promote the rollout manually: no live agent has controller.key.".to_owned(),
        ),
        (false, true, false) => (
            Mood::Moving,
            format!(
                "No action needed: the rollout advances, or rolls back to {from}, automatically."
            ),
        ),
    };
    Verdict { mood, sentence, todo, also: Vec::new() }
}

/// That the last thing that happened was a release that went back by itself.
fn went_back(history: &[Change]) -> Option<String> {
    let last = history.first().filter(|last| last.writer == CONTROLLER && last.step.is_none())?;
    let left = last.before.as_ref()?;
    Some(format!("{left} was rolled back to {} automatically: {}", last.version, last.reason))
}

fn switched_off(off: &[Off]) -> Option<String> {
    let named: Vec<&str> = off.iter().take(OFF_NAMED).map(|off| off.rule.as_str()).collect();
    let named = named.join(", ");
    match (off, off.len().saturating_sub(OFF_NAMED)) {
        ([], _) => None,
        ([one], _) => Some(format!("{named} is disabled: {}", one.reason)),
        (_, 0) => Some(format!("{named} are disabled.")),
        (_, more) => Some(format!("{named} and {} are disabled.", plural(more, "other rule"))),
    }
}
