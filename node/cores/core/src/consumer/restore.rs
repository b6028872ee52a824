//! Applies the [lineage](crate::lineage)'s decision to the consumers whose cursors were on disk at the start.
//!
//! A consumer that brings its own cursor never waits for the decision. But a disk snapshot is served until a peer reveals
//! it, so such a cursor may stem from the outdated one. After a reset it counts only once it has passed the gap.

use std::collections::BTreeMap;

use cairn_gossip::Cursor;
use cairn_gossip::id::KnownBoots;

use super::{Consumers, authorize};
use crate::error::ConsumerError;
use crate::input::{Subscription, Ticket};
use crate::lineage::{Lineage, Verdict};
use crate::log::Log;
use crate::output::Output;
use crate::privilege::Privilege;

#[derive(Debug)]
pub(crate) struct Restore {
    lineage: Lineage,
    /// The peers' verdict in this run.
    verdict: Option<Verdict>,
    /// The names with a cursor from disk, and whether a session has started from it.
    inherited: BTreeMap<String, bool>,
    /// The transaction of a reset. The lineage is saved after it, so that a crash cannot lose the reset alone.
    resetting: Option<Ticket>,
}

impl Restore {
    pub(crate) fn new<'a>(lineage: Lineage, names: impl Iterator<Item = &'a String>) -> Restore {
        let inherited = names.map(|name| (name.clone(), false)).collect();
        Restore { lineage, verdict: None, inherited, resetting: None }
    }

    pub(crate) fn is_held(&self) -> bool {
        self.lineage.is_held()
    }

    /// Returns whether a peer has caused a reset, but has not yet shown where the present is.
    pub(crate) fn awaits_comparison(&self, known: KnownBoots) -> bool {
        self.verdict == Some(Verdict::Reset) && !known.is_compared
    }

    /// Follows what peers know about this node.
    pub(crate) fn observe(
        &mut self,
        known: KnownBoots,
        consumers: &mut Consumers,
        out: &mut Vec<Output>,
    ) {
        if self.verdict.is_none() {
            self.verdict = self.lineage.judge(known);
            if self.verdict == Some(Verdict::Reset) {
                self.reset(consumers, out);
            }
        }
        if self.verdict.is_some() && self.lineage.settle(known) {
            self.save(out);
        }
    }

    /// See [`Input::DeclareRestore`](crate::Input::DeclareRestore).
    pub(crate) fn declare(
        &mut self,
        verdict: Verdict,
        consumers: &mut Consumers,
        out: &mut Vec<Output>,
    ) {
        if self.is_held() {
            if verdict == Verdict::Reset {
                self.reset(consumers, out);
            }
            self.lineage.declare();
            self.save(out);
        }
    }

    fn reset(&mut self, consumers: &mut Consumers, out: &mut Vec<Output>) {
        let names = self.inherited.keys().filter(|name| consumers.contains(name));
        let names = Vec::from_iter(names.cloned());
        if names.is_empty() {
            return;
        }
        tracing::warn!(
            consumers = names.len(),
            "restored from a backup: stored cursors resume at the present, with a gap"
        );
        for name in &names {
            if let Some(session) = consumers.by_name.get(name).copied() {
                consumers.end(session, ConsumerError::Overtaken { name: name.clone() }, out);
            }
        }
        self.resetting = Some(consumers.cursors.reset(names, out));
    }

    fn save(&self, out: &mut Vec<Output>) {
        if self.resetting.is_none() {
            out.push(Output::SaveLineage(self.lineage.clone()));
        }
    }

    pub(crate) fn on_persisted(&mut self, ticket: Ticket, out: &mut Vec<Output>) {
        if self.resetting.take_if(|awaited| *awaited == ticket).is_some() {
            self.save(out);
        }
    }

    /// Admits a subscription, without its cursor if that is [outdated](Restore::is_outdated).
    ///
    /// # Errors
    /// Fails if it needs a stored cursor that is held.
    pub(crate) fn admit(
        &mut self,
        Subscription { name, cursor, privilege, .. }: &mut Subscription,
        consumers: &mut Consumers,
        log: &Log,
        out: &mut Vec<Output>,
    ) -> Result<(), ConsumerError> {
        cursor.take_if(|cursor| self.is_outdated((name, privilege), cursor, consumers, log));
        if !consumers.contains(name) {
            // Unless it was reset, the name has been deleted, and this is a new consumer.
            if !consumers.cursors.is_reset(name) {
                self.inherited.remove(name);
            }
            return Ok(());
        }
        let Some(is_served) = self.inherited.get_mut(name).filter(|_| cursor.is_none()) else {
            return Ok(());
        };
        if self.lineage.is_held() {
            consumers.cursors.touch(name, consumers.node.now, out);
            return Err(ConsumerError::CursorHeld);
        }
        *is_served |= self.verdict.is_none();
        Ok(())
    }

    /// Returns whether a consumer was served from a cursor that has been reset since, and `cursor` precedes the gap.
    pub(crate) fn is_outdated(
        &self,
        (name, client): (&str, &Privilege),
        cursor: &Cursor,
        consumers: &Consumers,
        log: &Log,
    ) -> bool {
        let is_passed = |start: &Cursor| {
            log.seen(cursor).dominates(&log.seen(start))
                && log.missing(cursor).len() >= log.missing(start).len()
        };
        self.verdict == Some(Verdict::Reset)
            && self.inherited.get(name) == Some(&true)
            && consumers.cursors.is_reset(name)
            && !consumers.cursors.get(name).is_some_and(is_passed)
            && authorize(name, consumers.cursors.privilege(name), client).is_ok()
    }
}
