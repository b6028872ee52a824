//! Status replication: one small opaque record per node, of which the newest wins.
//!
//! Statuses are ephemeral: they are outside the content root and never stored. Changes are aggregated on
//! their way to one node, which broadcasts them in batches. Peers detect lost updates by comparing checksums
//! periodically and on each new connection. Records are unsigned, so a relayed status is trusted as much as
//! the link. They only determine when a staged rollout advances or rolls back, and there a missing node
//! counts only if this node knew it as a member.

mod backup;
mod compare;
mod table;
mod telling;

use std::collections::BTreeMap;
use std::time::Duration;

use bytes::Bytes;

use self::table::Table;
use crate::fault::Fault;
use crate::frame::Body;
use crate::fx::{Due, Fx};
use crate::id::{NodeId, Peer};
use crate::member::Member;
use crate::output::Class;
use crate::status::{
    DOWN_KEPT, LEGACY_STATUS_BYTES_MAX, Missing, NodeStatus, STATUS_BYTES_MAX, STATUSES_MAX,
};
use crate::time::Time;
use crate::tree::Kind;
use crate::trees::Trees;

/// Shortest pause between two answers to claims about this node: two nodes that run on copies of
/// one state directory would outbid each other without end.
const REFUTE_PAUSE: Duration = Duration::from_secs(1);

/// How long news gathers before it is told: a release that arrives and becomes active is one change, and a
/// person does not notice.
const GATHER: Duration = Duration::from_millis(60);
/// The same for others' news, at each node on their way to the teller.
const GATHER_RELAYED: Duration = Duration::from_millis(20);
/// How long a change usually takes to the teller and back.
const TOLD_WITHIN: Duration = Duration::from_millis(500);

/// The records of all nodes, this one included once it said something.
pub(crate) struct Statuses {
    own: NodeStatus,
    /// The highest place that somebody claimed for this node.
    outbid: (u64, u64),
    /// When a claim was last answered.
    refuted: Option<Time>,
    pub(crate) table: Table,
    /// Whose records are to be told on, and from whom they came.
    news: BTreeMap<NodeId, Option<Peer>>,
    /// What peers were told last of those.
    told: BTreeMap<NodeId, NodeStatus>,
    /// News will be told in a moment.
    gathers: bool,
    /// Until then this node's last change, and those of others with the same cause, may be on their way.
    quiet_at: Time,
    /// The way of bulletins.
    pub(crate) trees: Trees,
    /// This node and its run.
    run: Peer,
    /// The member that gathers all news and tells them.
    teller: NodeId,
    /// How many bulletins this node made.
    bulletins_count: u64,
    /// The last bulletin of other tellers: their run, and its number.
    bulletins: BTreeMap<NodeId, (u64, u64)>,
    /// Runs that a peer was asked for, and when.
    asked: BTreeMap<u32, Time>,
    /// See [`backup`].
    backups: BTreeMap<NodeId, NodeStatus>,
}

impl Statuses {
    pub(crate) fn new(own: Peer, is_ephemeral: bool) -> Statuses {
        let run = own;
        let own = NodeStatus {
            node: run.node,
            boot: run.boot,
            seq: 0,
            bytes: Bytes::new(),
            is_ephemeral,
        };
        let outbid = own.place();
        Statuses {
            own,
            outbid,
            refuted: None,
            table: Table::new(),
            news: BTreeMap::new(),
            told: BTreeMap::new(),
            gathers: false,
            quiet_at: Time::ZERO,
            trees: Trees::new(Kind::Statuses, run.node),
            run,
            teller: run.node,
            bulletins_count: 0,
            bulletins: BTreeMap::new(),
            asked: BTreeMap::new(),
            backups: BTreeMap::new(),
        }
    }

    /// What this node says from now on. Saying the same again is silence.
    pub(crate) fn set(&mut self, mut bytes: Bytes, fx: &mut Fx<'_>) {
        bytes.truncate(STATUS_BYTES_MAX);
        if self.own.seq > 0 && self.own.bytes == bytes {
            return;
        }
        let (boot, seq) = self.next_place();
        let new = NodeStatus { boot, seq, bytes, ..self.own.clone() };
        let old = std::mem::replace(&mut self.own, new);
        self.quiet_at = fx.now.plus(TOLD_WITHIN);
        self.is_news(old, None, fx);
    }

    /// What followed `old` is told in a moment.
    fn is_news(&mut self, old: NodeStatus, from: Option<Peer>, fx: &mut Fx<'_>) {
        self.news.insert(old.node, from);
        if old.seq > 0 {
            self.told.entry(old.node).or_insert(old);
        }
        if !std::mem::replace(&mut self.gathers, true) {
            let after = if self.teller == self.run.node {
                // Until a release is heard of from the longest branches of its tree.
                GATHER + GATHER_RELAYED * 2 * (self.table.len() + 2).ilog2()
            } else if from.is_some() {
                GATHER_RELAYED
            } else {
                GATHER
            };
            fx.arm(after, Due::Statuses);
        }
    }

    /// A connection stands: the sum of what is known, and who is down and for how long.
    pub(crate) fn greet(&self, to: Peer, fx: &mut Fx<'_>) {
        self.compare(to, fx);
        let missing =
            self.table.down().filter(|(status, _)| !status.is_ephemeral).map(|(status, down)| {
                let down_ms = u64::try_from(down.lasts(fx.now).as_millis()).unwrap_or(u64::MAX);
                Missing { down_ms, status: status.clone() }
            });
        let missing: Vec<Missing> = missing.collect();
        for part in frames(missing, |missing| &missing.status) {
            fx.send(to, Body::Missing(part), Class::Member);
        }
    }

    /// A peer tells who was missing before this node began. What this node saw itself stands.
    pub(crate) fn told_missing(
        &mut self,
        peer: Peer,
        told: Vec<Missing>,
        alive: &BTreeMap<NodeId, Member>,
        fx: &mut Fx<'_>,
    ) {
        if let Some(fault) = too_much(told.iter().map(|missing| &missing.status)) {
            return fx.fault(peer, fault);
        }
        for Missing { down_ms, status } in told {
            let (node, before) = (status.node, Duration::from_millis(down_ms));
            let is_missing =
                node != self.own.node && !alive.contains_key(&node) && before < DOWN_KEPT;
            if is_missing && self.table.make_room(&node, fx.config.members_max) {
                self.table.insert_missing(status, before, fx.now);
            }
        }
    }

    /// A peer tells whole records that were lacking here. They go on towards the teller like changes: their
    /// way there may lead through this node, where they would be no news any more. A node that is not in the
    /// teller's tree yet is on nobody's way, and asks for all records at once. A full frame is such a
    /// catch-up too.
    pub(crate) fn told(
        &mut self,
        peer: Peer,
        told: Vec<NodeStatus>,
        alive: &BTreeMap<NodeId, Member>,
        fx: &mut Fx<'_>,
    ) {
        let is_in_tree = self.teller == self.run.node || self.trees.parent(&self.teller).is_some();
        let is_catch_up = !is_in_tree || told.len() == STATUSES_MAX;
        match too_much(told.iter()) {
            Some(fault) => fx.fault(peer, fault),
            None => self.heard(peer, told, is_catch_up, alive, fx),
        }
    }

    /// Takes over newer records. Unless everybody `is_told` already, or finds out by comparing sums, they are
    /// told on.
    fn heard(
        &mut self,
        peer: Peer,
        told: Vec<NodeStatus>,
        is_told: bool,
        alive: &BTreeMap<NodeId, Member>,
        fx: &mut Fx<'_>,
    ) {
        for status in told {
            if status.node == self.own.node {
                if self.refute(&status, fx.now) {
                    // Whole: nobody knows from what it could be made.
                    self.told.remove(&self.own.node);
                    let none = NodeStatus { seq: 0, ..self.own.clone() };
                    self.is_news(none, None, fx);
                }
                continue;
            }
            let node = status.node;
            if self.table.get(&node).is_some_and(|known| known.place() >= status.place())
                || !self.table.make_room(&node, fx.config.members_max)
            {
                continue;
            }
            let none = NodeStatus { seq: 0, bytes: Bytes::new(), ..status };
            let old = self.table.insert(status, alive.contains_key(&node), fx.now);
            if is_told {
                self.news.remove(&node);
                self.told.remove(&node);
            } else {
                self.is_news(old.unwrap_or(none), Some(peer), fx);
            }
        }
    }

    /// The membership of the `changed` nodes has changed.
    pub(crate) fn members(
        &mut self,
        changed: impl IntoIterator<Item = NodeId>,
        alive: &BTreeMap<NodeId, Member>,
        now: Time,
    ) {
        self.teller = alive.keys().next().copied().map_or(self.run.node, |n| n.min(self.run.node));
        changed
            .into_iter()
            .for_each(|node| self.table.set_member(node, alive.contains_key(&node), now));
    }

    /// Somebody knows more of this node than it ever said: its disk was rewound, or the record was
    /// forged. What it says now must win all the same, as in SWIM a live member outbids its death.
    /// Returns whether there is a record to tell.
    fn refute(&mut self, told: &NodeStatus, now: Time) -> bool {
        if told.place() <= self.own.place() || *told == self.own {
            return false;
        }
        self.outbid = self.outbid.max(told.place());
        let too_soon = self.refuted.is_some_and(|last| now.since(last) < REFUTE_PAUSE);
        if self.own.seq == 0 || too_soon {
            return false;
        }
        self.refuted = Some(now);
        (self.own.boot, self.own.seq) = self.next_place();
        true
    }

    /// Above all that is known of this node; the last place of all has none above it.
    fn next_place(&self) -> (u64, u64) {
        let (boot, seq) = self.own.place().max(self.outbid);
        match seq.checked_add(1) {
            Some(seq) => (boot, seq),
            None => (boot.saturating_add(1), 1),
        }
    }

    pub(crate) fn of(&self, node: &NodeId) -> Option<&NodeStatus> {
        if *node == self.own.node {
            return Some(&self.own).filter(|own| own.seq > 0);
        }
        self.table.get(node)
    }
}

/// Splits records into lists that fit a frame. A long status travels alone, so that an older agent that
/// drops it loses nothing else.
fn frames<T>(records: Vec<T>, status: impl Fn(&T) -> &NodeStatus) -> Vec<Vec<T>> {
    let is_long = |record: &T| status(record).bytes.len() > LEGACY_STATUS_BYTES_MAX;
    let mut frames: Vec<Vec<T>> = Vec::new();
    for record in records {
        match frames.last_mut() {
            Some(last)
                if last.len() < STATUSES_MAX && !is_long(&record) && !last.iter().any(is_long) =>
            {
                last.push(record)
            }
            _ => frames.push(vec![record]),
        }
    }
    frames
}

/// Why these are not taken from a peer, if they are too many or too long.
fn too_much<'a>(told: impl ExactSizeIterator<Item = &'a NodeStatus>) -> Option<Fault> {
    let (count, longest) = (told.len(), told.map(|status| status.bytes.len()).max().unwrap_or(0));
    let limits = [
        ("node statuses in a frame", count, STATUSES_MAX),
        ("node status bytes", longest, STATUS_BYTES_MAX),
    ];
    limits
        .into_iter()
        .find(|(_, actual, max)| actual > max)
        .map(|(what, actual, max)| over(what, actual, max))
}

fn over(what: &'static str, actual: usize, max: usize) -> Fault {
    Fault::OverLimit { what, actual: actual as u64, max: max as u64 }
}

#[cfg(test)]
mod tests;
