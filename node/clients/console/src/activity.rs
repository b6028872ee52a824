//! Says what each generation of a channel has changed. No I/O.

use cairn_gossip::directive::Kind;
use cairn_gossip::rollout::CONTROLLER;
use cairn_types::channels::Step;
use cairn_types::kills::KillEvent;

use crate::tracker::{ACTIVITY_MAX, timestamp};
use crate::view::Activity;

/// Merges the recorded changes with what the console has `observed`, newest first.
pub(crate) fn feed(
    history: &[Step],
    kills: &[KillEvent],
    observed: Vec<Activity>,
) -> Vec<Activity> {
    let recorded = history.iter().enumerate().take(ACTIVITY_MAX).map(|(at, step)| Activity {
        at: timestamp(step.time_ms),
        text: describe(step, history.get(at + 1)),
    });
    let kills = kills.iter().take(ACTIVITY_MAX).map(|kill| Activity {
        at: timestamp(kill.time_ms),
        text: format!("{} {}: {}", kill.actor, kill.action(), kill.reason),
    });
    let mut all = Vec::from_iter(observed.into_iter().chain(recorded).chain(kills));
    all.sort_by_key(|one| std::cmp::Reverse(one.at.ms));
    all.truncate(ACTIVITY_MAX);
    all
}

fn describe(newest: &Step, before: Option<&Step>) -> String {
    let Step { version, step, writer, .. } = newest;
    let action = match before.filter(|before| before.digest == newest.digest) {
        Some(before) if before.frozen != newest.frozen && newest.frozen => {
            "froze the channel".into()
        }
        Some(before) if before.frozen != newest.frozen => "unfroze the channel".into(),
        Some(before) => match (step, writer.rsplit(' ').next()) {
            (Some(step), _) if newest.step != before.step => {
                format!("advanced {version} to {step}")
            }
            (None, _) if before.step.is_some() => format!("completed the rollout of {version}"),
            (_, Some("pause")) => format!("paused the rollout of {version}"),
            (_, Some("resume")) => format!("resumed the rollout of {version}"),
            (Some(step), _) => format!("kept {version} at {step}"),
            (None, _) => format!("kept {version} live"),
        },
        None => match (newest.kind, step) {
            (Some(Kind::Rollback | Kind::AutomaticRollback), _) => {
                format!("rolled back to {version}")
            }
            (Some(Kind::Continuation), _) => format!("changed the channel, and kept {version}"),
            (_, Some(step)) => format!("started the rollout of {version}, {step}"),
            (_, None) => format!("made {version} live"),
        },
    };
    // Automatic steps are attributed to the controller, not to the operator.
    let author = if newest.writer == CONTROLLER { &newest.writer } else { &newest.actor };
    format!("{author} {action}: {}", newest.reason)
}
