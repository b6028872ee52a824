//! Fencing: a consumer name belongs to the instance that opened it last.
//!
//! A hung game that wakes up reconnects with its old cursor. Without a stored owner, it would reclaim the
//! name and repeat the events that its replacement has handled.

use serde::{Deserialize, Serialize};

/// A running consumer's identity.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Instance {
    /// Higher for an instance that started later.
    pub number: u64,
    /// Whether the instance has had a session before, on any node.
    pub resumes: bool,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Owner {
    /// `None` for a client without an [`Instance`].
    pub current: Option<u64>,
    /// The highest number of any owner so far. It exceeds `current` if a game's clock was set back.
    pub highest: Option<u64>,
}

impl Owner {
    /// Returns whether instance `number` was replaced. An instance newer than every owner so far has only
    /// moved here from another node.
    pub(crate) fn fences(&self, number: u64) -> bool {
        Some(number) != self.current && Some(number) <= self.highest
    }

    /// Returns the owner after `client` opens a session, or `None` if the client is fenced.
    pub(crate) fn after_open(&self, client: Option<Instance>) -> Option<Owner> {
        let is_fenced = client.is_some_and(|client| client.resumes && self.fences(client.number));
        let current = client.map(|client| client.number);
        (!is_fenced).then_some(Owner { current, highest: self.highest.max(current) })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn replaced_instance_cannot_resume() {
        let starts = |number| Some(Instance { number, resumes: false });
        let resumes = |number| Some(Instance { number, resumes: true });
        let first = Owner::default().after_open(starts(5)).unwrap();
        assert_eq!(first.after_open(resumes(5)), Some(first));
        for successor in [starts(6), starts(4), resumes(6), None] {
            let second = first.after_open(successor).unwrap();
            assert_eq!(second.after_open(resumes(5)), None, "{successor:?}");
            assert_eq!(
                second.after_open(successor.and_then(|it| resumes(it.number))),
                Some(second)
            );
        }
        assert_eq!(Owner::default().after_open(None), Some(Owner::default()));
    }
}
