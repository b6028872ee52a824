//! Builds the view from an agent's responses. No I/O.

use std::time::Duration;

use cairn_gossip::rollout::Share;
use cairn_types::channels::{Progress, Rollout, Step, StepState};
use cairn_types::duration;
use cairn_types::kills::KillStatus;

use crate::fleet::{NodeInfo, fleet, nodes};
use crate::responses::Responses;
use crate::summary::{headline, pending_note};
use crate::tracker::{Tracker, timestamp};
use crate::view::{Change, KillSwitch, NodeState, Release, View};

/// Maximum number of generations shown. `cairn history` lists all.
const HISTORY_MAX: usize = 50;

/// Builds the view at `now_ms` and records the poll in `tracker`.
pub fn build_view(responses: &Responses, tracker: &mut Tracker, now_ms: u64) -> View {
    let Responses {
        status,
        channels,
        channel,
        progress,
        history,
        kill_history,
        kills,
        rules,
        params,
    } = responses;
    let members = nodes(responses);
    tracker.observe(channel.generation, &members, now_ms);
    let release = channel.rollout.as_ref().map(|rollout| {
        let is_healthy =
            progress.as_ref().is_some_and(|progress| progress.state == StepState::Baking);
        let healthy_ms = tracker.healthy_for(is_healthy, now_ms);
        let version = channel.version.clone().unwrap_or_default();
        let automatic = status.coordinator.moves_releases;
        let known = progress.as_ref().filter(|known| known.generation == channel.generation);
        Release { version, automatic, healthy_ms, ..staged_rollout(rollout, known, &members) }
    });
    let (problems, warnings) = crate::problems::group(status);
    let mut view = View {
        agent: status.name.clone(),
        channel: channel.channel.clone(),
        channels: channels.clone(),
        now_ms,
        version: channel.version.clone(),
        generation: channel.generation,
        frozen: channel.frozen,
        coordinator_up: status.coordinator.is_usable(),
        before: channel.previous().map(|before| before.version.clone()),
        release,
        fleet: fleet(&members, channel.version.as_deref(), tracker.zone_times_ms()),
        propagation: tracker.propagation(),
        problems,
        warnings,
        kill_switches: kills.iter().filter(|kill| kill.off).map(kill_switch).collect(),
        rules: rules.clone(),
        params: params.clone(),
        overrides: status
            .overrides
            .iter()
            .filter(|one| one.channel == channel.channel)
            .cloned()
            .collect(),
        history: changes(history),
        timeline: None,
        activity: crate::activity::feed(history, kill_history, tracker.activity()),
        events: tracker.events(status.delivered_count, now_ms),
        ..View::default()
    };
    view.headline = headline(&view);
    view.headline.notes.extend(pending_note(&members));
    view
}

fn staged_rollout(rollout: &Rollout, progress: Option<&Progress>, members: &[NodeInfo]) -> Release {
    let canaries =
        members.iter().filter(|node| !matches!(node.state, NodeState::Baseline | NodeState::Down));
    let may_fail = match rollout.failing_max {
        0 => "Failing nodes allowed: 0.".to_owned(),
        count => format!("Failing nodes allowed: {count}."),
    };
    let points = if rollout.refused_max == 100 { "point" } else { "points" };
    let error_rate = format!(
        "A node's evaluation error rate may rise by {} percentage {points}.",
        Share(rollout.refused_max)
    );
    let p99 = rollout.p99_us_max.map(|max_us| {
        let max = duration::show(Duration::from_micros(max_us.into()));
        format!("p99 evaluation latency limit: {max}.")
    });
    let traffic = rollout.evaluations_min.map(|min| format!("Each step needs {min} evaluations."));
    let requests = rollout.requests_min.map(|min| format!("Each step needs {min} requests."));
    let slowdown = rollout
        .slowdown_max
        .map(|max| format!("A request is slow beyond {max} its normal 95th percentile."));
    let games = rollout.ignores_games.then(|| "The game gates are off.".to_owned());
    let stall = rollout.rolls_back_on_stall.then(|| "A stalled step is rolled back.".to_owned());
    let metrics = rollout.metric_gates.iter().map(|name| format!("Metric gate: {name}."));
    let optional = p99
        .into_iter()
        .chain(traffic)
        .chain(requests)
        .chain(slowdown)
        .chain(games)
        .chain(stall)
        .chain(metrics);
    Release {
        from: rollout.from.version.clone(),
        steps: rollout.steps.clone(),
        step: rollout.step.into(),
        canaries: canaries.count(),
        bake_ms: rollout.bake_ms.into(),
        paused: rollout.paused,
        fails: progress.is_some_and(|progress| progress.state == StepState::Failed),
        detail: progress.map(|progress| progress.detail.clone()).unwrap_or_default(),
        gates: [may_fail, error_rate].into_iter().chain(optional).collect(),
        services: progress.map(|progress| progress.services.clone()).unwrap_or_default(),
        ..Release::default()
    }
}

fn kill_switch(kill: &KillStatus) -> KillSwitch {
    KillSwitch {
        rule: kill.rule.clone(),
        actor: kill.actor.clone(),
        reason: kill.reason.clone(),
        at: timestamp(kill.time_ms),
        until: kill.lasts_ms.map(|lasts_ms| timestamp(kill.time_ms.saturating_add(lasts_ms))),
        confirmed: kill.confirmed,
        nodes: kill.nodes,
        behind: kill.behind.clone(),
    }
}

/// Pairs each generation with the version that it replaced.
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
                authorship: step.authorship.clone(),
                signed_by: step.signed_by(),
                actor: step.actor.clone(),
                writer: step.writer.clone(),
                reason: step.reason.clone(),
                at: timestamp(step.time_ms),
                break_glass: step.break_glass,
                frozen: step.frozen,
            }
        })
        .collect()
}

#[cfg(test)]
#[path = "survey_tests.rs"]
mod tests;
