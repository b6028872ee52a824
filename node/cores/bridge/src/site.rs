//! The rollouts that a bridge is responsible for, and their withdrawal when no object requests them.
//!
//! The channel's history names the object that started a rollout. A bridge therefore needs no finalizer to notice a
//! deletion, even one from before its own start.

use std::collections::VecDeque;

use cairn_gossip::directive::{Cause, Reason};
use cairn_types::channels::{Channel, Step};

use super::{Origin, Request, WRITER};
use cairn_control::command::{Author, Change, KEEP_VERSION};

/// Maximum number of uids that a bridge tracks. The least recently seen is evicted first.
const UIDS_MAX: usize = 1_024;

/// The namespace of one Kubernetes cluster that a bridge watches. Several sites may share a fleet and a key.
#[derive(Clone, Debug)]
pub struct Site {
    /// The suffix of the actor in this cluster's staged rollouts and withdrawals.
    suffix: String,
    namespace: String,
    /// Identifies directives without the suffix: immediate ones, and those stored by bridges before 0.6.
    uids: VecDeque<String>,
}

impl Site {
    /// `cluster` is a fingerprint that all bridges of a cluster share.
    pub fn new(cluster: &str, namespace: &str) -> Site {
        let suffix = format!(" (cluster {cluster})");
        Site { suffix, namespace: namespace.to_owned(), uids: VecDeque::new() }
    }

    /// Records that an object exists at this site.
    pub fn observe(&mut self, origin: &Origin) {
        self.uids.retain(|uid| *uid != origin.uid);
        self.uids.push_front(origin.uid.clone());
        self.uids.truncate(UIDS_MAX);
    }

    /// Returns the author of a request's change. `actor` is the program that modified the object.
    pub fn author(&self, change: &Change, actor: &str, request: &Request, time_ms: u64) -> Author {
        let suffix = if change.rollout.is_some() { self.suffix.as_str() } else { "" };
        Author { actor: format!("{actor}{suffix}"), reason: request.reason.clone(), time_ms }
    }

    /// Returns the object that a directive names, if it belongs to this site.
    pub(super) fn origin(&self, step: &Step) -> Option<Origin> {
        Origin::of(&step.reason).filter(|origin| {
            origin.namespace == self.namespace
                && (step.actor.ends_with(&self.suffix) || self.uids.contains(&origin.uid))
        })
    }

    /// Returns the object of this site that started the running rollout. `history` is newest first; without
    /// the start of the rollout in it, the result is `None`.
    pub fn initiator(&self, current: &Channel, history: &[Step]) -> Option<Origin> {
        let mut next = Some(current.chain.first()?.directive);
        for step in history {
            if next.is_some_and(|directive| directive != step.directive) {
                continue;
            }
            if step.step.is_none() || Some(step.digest) != current.digest {
                return None;
            }
            // A leader's directive refers to its plan. An operator's continues the preceding directive.
            next = step.plan;
            if next.is_none() && !KEEP_VERSION.contains(&step.writer.as_str()) {
                return self.origin(step).filter(|_| step.writer == WRITER);
            }
        }
        None
    }

    /// Returns the change that reverts the rollout of `initiator` to its baseline, unless an object still
    /// requests it.
    ///
    /// `requested` has the channel and version of each object, because a renamed object takes over the
    /// rollout. It must be read after `current`, or it may predate the rollout.
    pub fn withdrawal<'a>(
        &self,
        current: &Channel,
        initiator: &Origin,
        requested: impl IntoIterator<Item = (&'a str, &'a str)>,
        time_ms: u64,
    ) -> Option<(Change, Author)> {
        let (baseline, version) = (&current.rollout.as_ref()?.from, current.version.as_deref()?);
        if requested.into_iter().any(|one| one == (current.channel.as_str(), version)) {
            return None;
        }
        // A rollout that replaced a staged rollback has a quarantined baseline.
        let is_quarantined = current.quarantined.iter().any(|one| one.digest == baseline.digest);
        let target = if is_quarantined { current.previous()? } else { baseline };
        let reason = Reason { cause: Cause::Withdrawn(version), origin: initiator.clone() };
        let reason = reason.to_string();
        let author = Author { actor: format!("bridge{}", self.suffix), reason, time_ms };
        Some((Change::to(target.clone(), WRITER), author))
    }
}
