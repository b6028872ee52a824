//! Access control for consumers.
//!
//! A consumer has the privilege of the client that created it or last acknowledged its events. Only a client
//! with at least that privilege may open, acknowledge or delete it. So a token cannot keep a hold on a name by
//! creating it before the game does. A consumer from before release 0.12 has none until its next ack.

use cairn_gossip::policy::covers;
use serde::{Deserialize, Serialize};

/// The limits of an API client. The default has none, like a local client.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Privilege {
    /// Whether the client has a reader's token.
    pub is_reader: bool,
    /// The channel patterns to which the client is limited; `None` if it is not.
    pub scope: Option<Vec<String>>,
}

impl Privilege {
    /// Returns whether this client may do everything that `other` may.
    pub(crate) fn includes(&self, other: &Privilege) -> bool {
        (!self.is_reader || other.is_reader) && self.includes_scope(other)
    }

    pub(crate) fn includes_scope(&self, other: &Privilege) -> bool {
        match (&self.scope, &other.scope) {
            (None, _) => true,
            (Some(_), None) => false,
            (Some(own), Some(other)) => other.iter().all(|pattern| covers(own, pattern)),
        }
    }
}
