//! Anti-entropy for statuses: two nodes compare what they know, and the lagging one catches up.

use std::time::Duration;

use bytes::Bytes;

use super::table::{RANGES, Sums, range_of};
use super::{Statuses, frames};
use crate::changes::run;
use crate::frame::Body;
use crate::fx::Fx;
use crate::id::Peer;
use crate::output::Class;
use crate::status::NodeStatus;
use crate::time::Time;

/// How long a peer may take to tell what it was asked for, before another one is.
const ANSWERS_WITHIN: Duration = Duration::from_millis(500);
/// Most runs in a [`Body::StatusKnown`], so that they fit a frame. The rest follow in others.
const RUNS_MAX: usize = 4_096;
/// Most runs that one [`Body::StatusAsk`] asks for. The rest are asked of other peers.
const ASKED_MAX: usize = 1_024;
/// From this many records on, the sums of ranges cost less than listing all runs at each difference.
const RANGES_FROM: usize = 256;

impl Statuses {
    /// This node's record, once it has one.
    fn own(&self) -> Option<&NodeStatus> {
        Some(&self.own).filter(|own| own.seq > 0)
    }

    /// The records whose runs have this short name.
    pub(super) fn of_run(&self, name: u32) -> impl Iterator<Item = &NodeStatus> + Clone {
        self.table.of_run(name).chain(self.own().filter(|own| run(&own.node, own.boot) == name))
    }

    /// The sum of the live nodes' records, and of each range. Two nodes have the same, but for chance, exactly when
    /// they know the same records.
    fn sums(&self) -> (u64, [[u8; 4]; RANGES]) {
        let mut sums: Sums = self.table.sums;
        self.own().into_iter().for_each(|own| sums.add(own));
        (
            sums.0.into_iter().fold(0, u64::wrapping_add),
            sums.0.map(|sum| (sum as u32).to_le_bytes()),
        )
    }

    /// Whether nothing is about to be told: then a difference is one.
    pub(crate) fn is_quiet(&self, now: Time) -> bool {
        !self.gathers && now >= self.quiet_at
    }

    /// Sends the sum of what is known.
    pub(crate) fn compare(&self, to: Peer, fx: &mut Fx<'_>) {
        let (sum, ranges) = self.sums();
        let ranges = if self.table.len() < RANGES_FROM { &[] } else { ranges.as_flattened() };
        fx.send(to, Body::StatusSum { sum, ranges: Bytes::copy_from_slice(ranges) }, Class::Bulk);
    }

    /// A peer's sum: whoever sees a difference says what it has.
    pub(crate) fn compared(&self, peer: Peer, sum: u64, ranges: &[u8], fx: &mut Fx<'_>) {
        let ((own_sum, ours), (theirs, _)) = (self.sums(), ranges.as_chunks());
        if sum == own_sum {
            return;
        }
        let differing = (0..RANGES).filter(|range| theirs.get(*range) != ours.get(*range));
        let records = differing.flat_map(|range| {
            let own = self.own().filter(|own| range_of(run(&own.node, own.boot)) == range);
            self.table.alive_in(range).chain(own)
        });
        let mut places: Vec<_> =
            records.map(|status| (run(&status.node, status.boot), status.seq)).collect();
        places.sort_unstable();
        // An empty list says that the peer's own record is missing.
        for part in places.chunks(RUNS_MAX).chain(places.is_empty().then_some(&[][..])) {
            fx.send(peer, Body::StatusKnown(part.to_vec()), Class::Bulk);
        }
    }

    /// A peer says which records it has: we ask for those that we lack. It is told our own unless it lists that:
    /// perhaps nobody else has it, and few would ever ask here.
    pub(crate) fn others_know(&mut self, peer: Peer, places: &[(u32, u64)], fx: &mut Fx<'_>) {
        let lacks = |same: &&[(u32, u64)]| {
            let known = same.iter().take(1).flat_map(|(run, _)| self.of_run(*run));
            let is_older = |one: &NodeStatus| {
                one.node != self.own.node && same.iter().any(|(_, seq)| one.seq < *seq)
            };
            known.clone().count() < same.len() || known.clone().any(is_older)
        };
        let lacking = places.chunk_by(|one, other| one.0 == other.0).filter(lacks);
        let lacking: Vec<u32> = lacking.filter_map(|same| Some(same.first()?.0)).collect();
        self.ask(peer, lacking, fx);
        let own = (run(&self.own.node, self.own.boot), self.own.seq);
        if self.own.seq > 0 && self.is_quiet(fx.now) && !places.contains(&own) {
            fx.send(peer, Body::Status(vec![self.own.clone()]), Class::Bulk);
        }
    }

    /// Asks a peer for whole records, unless another one was asked a moment ago.
    pub(super) fn ask(&mut self, peer: Peer, runs: Vec<u32>, fx: &mut Fx<'_>) {
        let (now, asked_max) = (fx.now, fx.config.members_max);
        self.asked.retain(|_, at| now.since(*at) < ANSWERS_WITHIN);
        let is_new = |run: &u32| {
            self.asked.len() < asked_max
                && !self.asked.contains_key(run)
                && self.asked.insert(*run, now).is_none()
        };
        let runs: Vec<u32> = runs.into_iter().filter(is_new).take(ASKED_MAX).collect();
        if !runs.is_empty() {
            fx.send(peer, Body::StatusAsk(runs), Class::Bulk);
        }
    }

    /// A peer asks for whole records.
    pub(crate) fn asked_for(&self, peer: Peer, asked: &[u32], fx: &mut Fx<'_>) {
        let statuses = asked.iter().take(RUNS_MAX).flat_map(|run| self.of_run(*run));
        for part in frames(statuses.cloned().collect(), |status| status) {
            fx.send(peer, Body::Status(part), Class::Bulk);
        }
    }
}
