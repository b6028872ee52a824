//! Anti-entropy for statuses: two nodes compare what they know, and the lagging one catches up.

use std::collections::BTreeMap;
use std::time::Duration;

use super::{Statuses, frames};
use crate::changes::run;
use crate::frame::Body;
use crate::fx::Fx;
use crate::id::{NodeId, Peer};
use crate::membership::Member;
use crate::output::Class;
use crate::status::NodeStatus;
use crate::time::Time;

/// How long a peer may take to tell what it was asked for, before another one is.
const ANSWERS_WITHIN: Duration = Duration::from_millis(500);

/// Most runs in a [`Body::StatusKnown`] and a [`Body::StatusAsk`], so that they fit a frame. Of more the
/// rest is not compared.
const RUNS_MAX: usize = 4_096;

/// SplitMix64's finaliser. One multiplication will not do: it distributes over the sum, and two nodes that are
/// each one record ahead of the other would never find out.
fn mix(z: u64) -> u64 {
    let z = (z ^ (z >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
    let z = (z ^ (z >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
    z ^ (z >> 31)
}

impl Statuses {
    /// The records of this node and of those that live.
    fn alive(&self, alive: &BTreeMap<NodeId, Member>) -> impl Iterator<Item = &NodeStatus> {
        let own = (self.own.seq > 0).then_some(&self.own);
        let known = self.known.iter().filter(|(node, _)| alive.contains_key(node));
        own.into_iter().chain(known.map(|(_, known)| &known.status))
    }

    /// Equal, but for chance, exactly when two nodes know the same records.
    fn sum(&self, alive: &BTreeMap<NodeId, Member>) -> u64 {
        let place = |one: &NodeStatus| (u64::from(run(&one.node, one.boot)) << 32) ^ one.seq;
        self.alive(alive).map(place).map(mix).fold(0, u64::wrapping_add)
    }

    /// Whether nothing is about to be told: then a difference is one.
    pub(crate) fn is_quiet(&self, now: Time) -> bool {
        !self.gathers && now >= self.quiet_at
    }

    /// Sends the sum of what is known.
    pub(crate) fn compare(&self, to: Peer, alive: &BTreeMap<NodeId, Member>, fx: &mut Fx<'_>) {
        fx.send(to, Body::StatusSum(self.sum(alive)), Class::Bulk);
    }

    /// A peer's sum: whoever sees a difference says what it has.
    pub(crate) fn compared(
        &self,
        peer: Peer,
        sum: u64,
        alive: &BTreeMap<NodeId, Member>,
        fx: &mut Fx<'_>,
    ) {
        if sum == self.sum(alive) {
            return;
        }
        let places = self.alive(alive).map(|status| (run(&status.node, status.boot), status.seq));
        fx.send(peer, Body::StatusKnown(places.take(RUNS_MAX).collect()), Class::Bulk);
    }

    /// A peer says which records it has: we ask for those that we lack. It is told our own if it lacks that:
    /// perhaps nobody else has it, and few would ever ask here.
    pub(crate) fn others_know(&mut self, peer: Peer, places: &[(u32, u64)], fx: &mut Fx<'_>) {
        let runs = self.runs();
        let lacks = |(run, seq): &&(u32, u64)| {
            let known = runs.get(run).and_then(|node| self.of(node));
            known.is_none_or(|status| status.node != self.own.node && status.seq < *seq)
        };
        let lacking: Vec<u32> = places.iter().filter(lacks).map(|(run, _)| *run).collect();
        self.ask(peer, lacking, fx);
        let own = (run(&self.own.node, self.own.boot), self.own.seq);
        if self.own.seq > 0 && self.is_quiet(fx.now) && !places.contains(&own) {
            fx.send(peer, Body::Status(vec![self.own.clone()]), Class::Bulk);
        }
    }

    /// Asks a peer for whole records, unless another one was asked a moment ago.
    pub(super) fn ask(&mut self, peer: Peer, mut runs: Vec<u32>, fx: &mut Fx<'_>) {
        let now = fx.now;
        self.asked.retain(|_, at| now.since(*at) < ANSWERS_WITHIN);
        runs.retain(|run| {
            let is_new = self.asked.len() < RUNS_MAX && !self.asked.contains_key(run);
            is_new && self.asked.insert(*run, now).is_none()
        });
        if !runs.is_empty() {
            fx.send(peer, Body::StatusAsk(runs), Class::Bulk);
        }
    }

    /// A peer asks for whole records.
    pub(crate) fn asked_for(&self, peer: Peer, asked: &[u32], fx: &mut Fx<'_>) {
        let runs = self.runs();
        let nodes = asked.iter().take(RUNS_MAX).filter_map(|run| runs.get(run));
        let statuses: Vec<NodeStatus> = nodes.filter_map(|node| self.of(node)).cloned().collect();
        for part in frames(statuses, |status| status) {
            fx.send(peer, Body::Status(part), Class::Bulk);
        }
    }

    /// The nodes whose records are known, by the short names of their runs.
    pub(super) fn runs(&self) -> BTreeMap<u32, NodeId> {
        let known = self.known.values().map(|known| &known.status);
        let all = known.chain((self.own.seq > 0).then_some(&self.own));
        all.map(|status| (run(&status.node, status.boot), status.node)).collect()
    }
}
