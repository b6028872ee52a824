//! The ways in which a node's servers deviate from its live version: edited files and pinned games.

use cairn_types::liveness::{Lag, Liveness};
use cairn_types::status::Pins;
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

    /// Returns the pinned versions of the node `name`, if it has any.
    pub(crate) fn pins(&self, name: &str) -> Option<Pins> {
        let (channel, versions) = (self.channel.clone(), self.pinned.clone());
        (!versions.is_empty()).then(|| Pins { name: name.to_owned(), channel, versions })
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
}
