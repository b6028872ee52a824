//! The first sentence: whether all is well, and what to do. Pure.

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
            todo: "Publish a version with `cairn publish`, then release it.".to_owned(),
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
        verdict.also.push("The channel is frozen: it takes no new version.".to_owned());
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
            format!("{version} is on its way: {settled} of {nodes} nodes serve it."),
            "Nothing to do: the others follow by themselves.".to_owned(),
        ),
        None => {
            let who = match fleet.nodes {
                1 => "the only node serves".to_owned(),
                _ => format!("all {nodes} nodes serve"),
            };
            (Mood::Well, format!("All is well: {who} {version}."), "Nothing to do.".to_owned())
        }
    };
    Verdict { mood, sentence, todo, also: Vec::new() }
}

/// A release in steps is under way.
fn releasing(release: &Release, fleet: &Fleet) -> Verdict {
    let Release { version, from, .. } = release;
    let tried = grouped(release.tried);
    let sentence = match release.fails {
        true => format!("{version} fails where it is tried: {}.", release.detail),
        false => format!("{version} is tried on {tried} of {} nodes.", grouped(fleet.nodes)),
    };
    let (mood, todo) = match (release.fails, release.moves_itself, release.paused) {
        (true, true, _) => {
            (Mood::Look, format!("Nothing to do: it goes back to {from} by itself."))
        }
        (true, false, _) => (
            Mood::Act,
            format!(
                "Go back to {from}: no agent that is up has controller.key, so nobody else does."
            ),
        ),
        (false, _, true) => {
            (Mood::Moving, "It is paused: take the next step or go back when you know.".to_owned())
        }
        (false, false, _) => (
            Mood::Look,
            "Take the next step yourself: no agent that is up has controller.key.".to_owned(),
        ),
        (false, true, false) => (
            Mood::Moving,
            format!(
                "Nothing to do: the next step comes by itself, and so does the way back to {from}."
            ),
        ),
    };
    Verdict { mood, sentence, todo, also: Vec::new() }
}

/// That the last thing that happened was a release that went back by itself.
fn went_back(history: &[Change]) -> Option<String> {
    let last = history.first().filter(|last| last.writer == CONTROLLER && last.step.is_none())?;
    let left = last.before.as_ref()?;
    Some(format!("{left} went back to {} by itself: {}", last.version, last.reason))
}

fn switched_off(off: &[Off]) -> Option<String> {
    let named: Vec<&str> = off.iter().take(OFF_NAMED).map(|off| off.rule.as_str()).collect();
    let named = named.join(", ");
    match (off, off.len().saturating_sub(OFF_NAMED)) {
        ([], _) => None,
        ([one], _) => Some(format!("{named} is switched off: {}", one.reason)),
        (_, 0) => Some(format!("{named} are switched off.")),
        (_, more) => Some(format!("{named} and {} are switched off.", plural(more, "other rule"))),
    }
}
