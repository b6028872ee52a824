//! The rollouts that a bridge is responsible for, and their withdrawal when no object requests them.
//!
//! The channel's history names the object that started a rollout. A bridge therefore needs no finalizer to notice a
//! deletion, even one from before its own start.

use std::collections::VecDeque;

use cairn_types::channels::{Channel, Step};

use super::{KEEP_VERSION, Origin, Request, WRITER};
use crate::command::{Author, Change, WITHDRAWN};

/// The number of uids that a bridge remembers. Beyond it, the one seen longest ago is forgotten.
const UIDS_MAX: usize = 1_024;

/// The namespace of one Kubernetes cluster that a bridge watches. Several sites may share a fleet and a key.
#[derive(Clone, Debug)]
pub struct Site {
    /// The end of the actor of this cluster's staged rollouts and withdrawals.
    mark: String,
    namespace: String,
    /// Identifies directives without the mark: immediate ones, and those of bridges before 0.6.
    uids: VecDeque<String>,
}

impl Site {
    /// `cluster` is a fingerprint that all bridges of a cluster share.
    pub fn new(cluster: &str, namespace: &str) -> Site {
        let mark = format!(" (cluster {cluster})");
        Site { mark, namespace: namespace.to_owned(), uids: VecDeque::new() }
    }

    /// Records that an object exists at this site.
    pub fn saw(&mut self, origin: &Origin) {
        self.uids.retain(|uid| *uid != origin.uid);
        self.uids.push_front(origin.uid.clone());
        self.uids.truncate(UIDS_MAX);
    }

    /// The author of a request's change. `actor` is the program that modified the object.
    pub fn author(&self, change: &Change, actor: &str, request: &Request, time_ms: u64) -> Author {
        let mark = if change.rollout.is_some() { self.mark.as_str() } else { "" };
        Author { actor: format!("{actor}{mark}"), reason: request.reason.clone(), time_ms }
    }

    /// The object that a directive names, if it belongs to this site.
    pub(super) fn origin(&self, step: &Step) -> Option<Origin> {
        Origin::of(&step.reason).filter(|origin| {
            origin.namespace == self.namespace
                && (step.actor.ends_with(&self.mark) || self.uids.contains(&origin.uid))
        })
    }

    /// The object of this site that started the running rollout. `history` is newest first; without the start of the
    /// rollout in it, the result is `None`.
    pub fn starter(&self, now: &Channel, history: &[Step]) -> Option<Origin> {
        let mut next = Some(now.chain.first()?.directive);
        for step in history {
            if next.is_some_and(|directive| directive != step.directive) {
                continue;
            }
            if step.step.is_none() || Some(step.digest) != now.digest {
                return None;
            }
            // The leader names the plan that it carries out. An operator continues the directive before theirs.
            next = step.plan;
            if next.is_none() && !KEEP_VERSION.contains(&step.writer.as_str()) {
                return self.origin(step).filter(|_| step.writer == WRITER);
            }
        }
        None
    }

    /// The return to the baseline of the rollout that `starter` began, unless an object still requests it.
    ///
    /// `asked` has the channel and version of each object, because a renamed one takes over. It must be read
    /// after `now`, or it may be older than the rollout.
    pub fn withdrawal<'a>(
        &self,
        now: &Channel,
        starter: &Origin,
        asked: impl IntoIterator<Item = (&'a str, &'a str)>,
        time_ms: u64,
    ) -> Option<(Change, Author)> {
        let (baseline, version) = (&now.rollout.as_ref()?.from, now.version.as_deref()?);
        if asked.into_iter().any(|one| one == (now.channel.as_str(), version)) {
            return None;
        }
        // A rollout that replaced a staged rollback has a quarantined baseline.
        let is_quarantined = now.quarantined.iter().any(|one| one.digest == baseline.digest);
        let target = if is_quarantined { now.previous()? } else { baseline };
        // With the tag, an object that asks for the version again while this is in flight is overtaken, and retries.
        let reason = format!("{version} {WITHDRAWN} {starter}");
        let author = Author { actor: format!("bridge{}", self.mark), reason, time_ms };
        Some((Change::to(target.clone(), WRITER), author))
    }
}
