//! `POST /v1/channels/RULESET/NAME/uses`: the names that a channel's games read, and the inputs that they supply.
//!
//! [`cairn_bundle::inputs::calls`] defines the text of a use.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use serde::{Deserialize, Serialize};

use crate::traffic::Coverage;

/// The time that the nodes have to answer.
pub const TIMEOUT: Duration = Duration::from_secs(5);
/// Maximum total size of a request's subjects, so that the reply fits a gossip frame.
pub const SUBJECTS_BYTES_MAX: usize = 16 << 10;
/// Stands for the uses of games that cannot report them.
pub const UNREPORTED: &str = "unreported";
/// The word of a request for all flags, which cannot say which of them it uses.
pub const BULK: &str = "bulk";

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Request {
    pub subjects: BTreeSet<String>,
}

impl Request {
    /// Distributes subjects over as few requests as the limit allows.
    pub fn split(subjects: impl IntoIterator<Item = String>) -> Vec<Request> {
        let (mut all, mut free_bytes) = (Vec::<Request>::new(), 0);
        for subject in subjects {
            if size(&subject) > free_bytes {
                all.push(Request::default());
                free_bytes = SUBJECTS_BYTES_MAX;
            }
            free_bytes = free_bytes.saturating_sub(size(&subject));
            all.last_mut().into_iter().for_each(|last| _ = last.subjects.insert(subject.clone()));
        }
        all
    }

    /// Returns the size that [`SUBJECTS_BYTES_MAX`] limits.
    pub fn bytes(&self) -> usize {
        self.subjects.iter().map(|subject| size(subject)).sum()
    }
}

/// Includes the length prefix.
fn size(subject: &str) -> usize {
    subject.len() + 2
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Uses {
    pub coverage: Coverage,
    /// The names of the nodes that have seen each use lately.
    pub nodes: BTreeMap<String, BTreeSet<String>>,
}
