//! Says what a channel's latest generation has changed. No I/O.

use cairn_gossip::directive::Kind;
use cairn_gossip::rollout::CONTROLLER;
use cairn_types::channels::{Channel, Step};

/// `history` has the newest generation first.
pub(crate) fn describe(history: &[Step], channel: &Channel) -> Option<String> {
    let (Step { version, step, .. }, before) = (history.first()?, history.get(1));
    let newest = &history[0];
    let action = match before.filter(|before| before.digest == newest.digest) {
        Some(before) if before.frozen != newest.frozen && newest.frozen => {
            "froze the channel".into()
        }
        Some(before) if before.frozen != newest.frozen => "unfroze the channel".into(),
        Some(before) => match (step, &channel.rollout) {
            (Some(step), _) if newest.step != before.step => {
                format!("advanced {version} to {step}")
            }
            (None, _) if before.step.is_some() => format!("completed the rollout of {version}"),
            (Some(step), _) if newest.writer == CONTROLLER => format!("kept {version} at {step}"),
            (_, Some(rollout)) if rollout.paused => format!("paused the rollout of {version}"),
            (_, Some(_)) => format!("resumed the rollout of {version}"),
            (_, None) => format!("kept {version} live"),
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
    Some(format!("{author} {action}: {}", newest.reason))
}
