//! Builds the view from an agent's responses. No I/O.

use std::time::Duration;

use cairn_gossip::rollout::{CONTROLLER, Share};
use cairn_types::channels::{Progress, Rollout, Step};
use cairn_types::duration;
use cairn_types::kills::KillStatus;

use crate::answers::Answers;
use crate::fleet::{Placed, fleet, nodes};
use crate::memory::{Memory, when};
use crate::summary::verdict;
use crate::view::{Change, Off, Release, Stage, View};

/// Generations that are shown; `cairn history` has all.
const HISTORY_MAX: usize = 50;

/// The view at `now_ms`; `memory` takes in what is new.
pub fn survey(answers: &Answers, memory: &mut Memory, now_ms: u64) -> View {
    let Answers { status, channels, channel, progress, history, kills, rules } = answers;
    let placed = nodes(answers);
    let newest = history.first();
    let what = newest.map(|step| {
        let to = step.step.as_ref().map(|step| format!(", {step}")).unwrap_or_default();
        // What a release does by itself is nobody's doing.
        let who = if step.writer == CONTROLLER { &step.writer } else { &step.actor };
        format!("{who} made {} live{to}: {}", step.version, step.reason)
    });
    memory.look(channel.generation, &placed, now_ms, what);
    let release = channel.rollout.as_ref().map(|rollout| {
        let holds = progress.as_ref().is_some_and(|progress| progress.state == "holds");
        let held_ms = memory.held(holds, now_ms);
        let version = channel.version.clone().unwrap_or_default();
        let moves_itself = status.coordinator.moves_releases;
        let known = progress.as_ref().filter(|known| known.generation == channel.generation);
        Release { version, moves_itself, held_ms, ..in_steps(rollout, known, &placed) }
    });
    let mut view = View {
        agent: status.name.clone(),
        channel: channel.channel.clone(),
        channels: channels.clone(),
        now_ms,
        version: channel.version.clone(),
        generation: channel.generation,
        frozen: channel.frozen,
        decides: status.coordinator.is_usable(),
        before: channel.previous().map(|before| before.version.clone()),
        release,
        fleet: fleet(&placed, channel.version.as_deref(), memory.reached()),
        spread: memory.spread(),
        troubles: memory.troubles(answers, &placed, now_ms),
        off: kills.iter().filter(|kill| kill.off).map(off).collect(),
        rules: rules.clone(),
        history: changes(history),
        news: memory.news(),
        events: memory.events(status.delivered_count, now_ms),
        ..View::default()
    };
    view.verdict = verdict(&view);
    view
}

fn in_steps(rollout: &Rollout, progress: Option<&Progress>, placed: &[Placed]) -> Release {
    let tried = placed.iter().filter(|node| !matches!(node.stage, Stage::Outside | Stage::Down));
    let may_fail = match rollout.failing_max {
        0 => "Failing nodes allowed: 0.".to_owned(),
        count => format!("Failing nodes allowed: {count}."),
    };
    let points = if rollout.refused_max == 100 { "point" } else { "points" };
    let refused = format!(
        "A node's evaluation error rate may rise by {} percentage {points}.",
        Share(rollout.refused_max)
    );
    let p99 = rollout.p99_us_max.map(|max_us| {
        let max = duration::show(Duration::from_micros(max_us.into()));
        format!("p99 evaluation latency limit: {max}.")
    });
    let traffic = rollout.evaluations_min.map(|min| format!("Each step needs {min} evaluations."));
    let games = rollout.ignores_games.then(|| "The game gates are off.".to_owned());
    Release {
        from: rollout.from.version.clone(),
        steps: rollout.steps.clone(),
        step: rollout.step.into(),
        tried: tried.count(),
        bake_ms: rollout.bake_ms.into(),
        paused: rollout.paused,
        fails: progress.is_some_and(|progress| progress.state == "fails"),
        detail: progress.map(|progress| progress.detail.clone()).unwrap_or_default(),
        gates: [may_fail, refused].into_iter().chain(p99).chain(traffic).chain(games).collect(),
        ..Release::default()
    }
}

fn off(kill: &KillStatus) -> Off {
    Off {
        rule: kill.rule.clone(),
        actor: kill.actor.clone(),
        reason: kill.reason.clone(),
        at: when(kill.time_ms),
        until: kill.lasts_ms.map(|lasts_ms| when(kill.time_ms.saturating_add(lasts_ms))),
        confirmed: kill.confirmed,
        nodes: kill.nodes,
        behind: kill.behind.clone(),
    }
}

/// Generations with what each one replaced.
fn changes(history: &[Step]) -> Vec<Change> {
    let shown = history.iter().enumerate().take(HISTORY_MAX);
    shown
        .map(|(index, step)| {
            let before = history.get(index + 1).map(|before| before.version.clone());
            Change {
                generation: step.generation,
                version: step.version.clone(),
                before: before.filter(|before| *before != step.version),
                step: step.step.clone(),
                actor: step.actor.clone(),
                writer: step.writer.clone(),
                reason: step.reason.clone(),
                at: when(step.time_ms),
                break_glass: step.break_glass,
                frozen: step.frozen,
            }
        })
        .collect()
}

#[cfg(test)]
#[path = "survey_tests.rs"]
mod tests;
