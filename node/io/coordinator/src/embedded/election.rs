//! Leader election among the agents of one process: the earliest candidate is the leader.

use std::sync::Arc;

use futures::StreamExt;
use futures::stream::{self, BoxStream};

use super::Shared;
use crate::Leadership;

/// An entry in the queue of candidates. Dropping it resigns.
struct Candidacy {
    shared: Arc<Shared>,
    ticket: u64,
}

impl Drop for Candidacy {
    fn drop(&mut self) {
        self.shared.state().withdraw(self.ticket);
        self.shared.notify();
    }
}

impl Candidacy {
    fn leadership(&self) -> Leadership {
        match self.shared.state().leader() {
            Some((ticket, _, term)) if ticket == self.ticket => Leadership::Leader { term },
            Some((_, leader, _)) => Leadership::Follower { leader: leader.to_owned() },
            // Unreachable while this candidate is queued, but not worth a panic.
            None => Leadership::Lost { reason: "no candidates".to_owned() },
        }
    }
}

pub(super) fn stream(shared: Arc<Shared>, node: String) -> BoxStream<'static, Leadership> {
    let changes = shared.changes.subscribe();
    let ticket = shared.state().add_candidate(node);
    shared.notify();
    let candidacy = Candidacy { shared, ticket };
    stream::unfold((candidacy, changes, None), |(candidacy, mut changes, last)| async move {
        loop {
            changes.mark_unchanged();
            let current = candidacy.leadership();
            if last.as_ref() != Some(&current) {
                return Some((current.clone(), (candidacy, changes, Some(current))));
            }
            // The candidacy keeps the sender alive, so this cannot fail.
            changes.changed().await.ok()?;
        }
    })
    .boxed()
}
