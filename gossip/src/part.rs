//! Parallel catch-up: several peers repair a lagging node at once, each sending the events of some
//! publishers.
//!
//! A publisher's stream incarnations continue each other, so they all come from the same peer. Events
//! that depend on another publisher's wait at the receiver, in a window larger than all the data that can
//! be in flight.

use serde::{Deserialize, Serialize};

use crate::id::NodeId;

/// So many missing events are worth more than one peer.
pub(crate) const FAR: u64 = 1_000;
/// Most peers that send at once.
pub(crate) const PARTS_MAX: usize = 4;

/// Some of all publishers: those whose ids leave `nth` when they are divided by `of`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Part {
    /// Which part, from 0.
    pub nth: u8,
    /// Into how many parts they are divided.
    pub of: u8,
}

impl Default for Part {
    fn default() -> Part {
        Part::WHOLE
    }
}

impl Part {
    /// All publishers.
    pub const WHOLE: Part = Part { nth: 0, of: 1 };

    /// Whether the events of `origin` belong to it. Ids are digests, so parts are about equal.
    pub(crate) fn has(&self, origin: &NodeId) -> bool {
        origin.0[0].checked_rem(self.of) == Some(self.nth)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_publisher_is_in_one_part() {
        for of in 1..=4 {
            for first in 0..=u8::MAX {
                let parts = (0..of).filter(|nth| Part { nth: *nth, of }.has(&NodeId([first; 16])));
                assert_eq!(parts.count(), 1);
            }
        }
        assert!(Part::WHOLE.has(&NodeId([7; 16])));
        // What no correct peer says asks for nothing.
        assert!(!Part { nth: 0, of: 0 }.has(&NodeId([0; 16])));
    }
}
