//! The ways in which a node's servers deviate from its live version: edited files and pinned games.

use cairn_types::liveness::{Lag, Liveness};
use cairn_types::status::{Pins, Status};
use serde::{Deserialize, Serialize};

use crate::host::Host;

/// Maximum number of pinned versions that a node names per channel. Those that sort first are omitted.
const PINNED_MAX: usize = 16;

/// A node's deviations on one channel. They are not rate-limited, so the report that shows a rollback as
/// active also shows the games that it has not reached.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Deviation {
    pub(crate) channel: String,
    /// See [`Host::drift`].
    pub(crate) drift: Option<String>,
    /// The versions, other than the live one, that games have pinned.
    pub(crate) pinned: Vec<String>,
    /// The node is a canary, and all its games work on those versions only.
    pub(crate) is_pinned_canary: bool,
}

impl Deviation {
    /// Returns this node's deviations on a channel, if it has any.
    pub(crate) fn of(host: &dyn Host, channel: &str, is_canary: bool) -> Option<Deviation> {
        let (Liveness { mut pinned, lag, .. }, drift) =
            (host.liveness(channel), host.drift(channel));
        pinned.drain(..pinned.len().saturating_sub(PINNED_MAX));
        let is_pinned_canary = is_canary && lag == Some(Lag::Pinned);
        (drift.is_some() || !pinned.is_empty() || is_pinned_canary).then(|| Deviation {
            channel: channel.to_owned(),
            drift,
            pinned,
            is_pinned_canary,
        })
    }

    /// Adds the deviations of the node `name`. Drift is a problem, but not a blocker: a release repairs it.
    pub(crate) fn add_to(&self, status: &mut Status, name: &str) {
        let Deviation { channel, drift, pinned, .. } = self.clone();
        status
            .problems
            .extend(drift.map(|drift| format!("{name} has DRIFT on {channel}: {drift}")));
        if !pinned.is_empty() {
            let versions = pinned.join(", ");
            status.warnings.push(format!("{name} on {channel}: games are pinned to {versions}"));
            status.pins.push(Pins { name: name.to_owned(), channel, versions: pinned });
        }
    }
}

#[cfg(test)]
pub(crate) mod tests {
    use super::*;

    pub(crate) fn deviation(channel: &str) -> Deviation {
        Deviation {
            channel: channel.to_owned(),
            drift: Some("server.cfg is modified".to_owned()),
            pinned: vec!["1.0.0".to_owned()],
            is_pinned_canary: true,
        }
    }

    #[test]
    fn drift_is_a_problem_and_a_pin_is_not() {
        let mut status = Status::default();
        deviation("h/p").add_to(&mut status, "game-1");
        assert_eq!(status.problems, ["game-1 has DRIFT on h/p: server.cfg is modified"]);
        assert_eq!(status.warnings, ["game-1 on h/p: games are pinned to 1.0.0"]);
        assert_eq!(status.pins[0].versions, ["1.0.0"]);
    }
}
