//! Status replication: one small opaque record per node, of which the newest wins.
//!
//! Statuses are ephemeral: they are outside the content root and never stored. Changes are aggregated on
//! their way to one node, which broadcasts them in batches. Peers detect lost updates by comparing checksums
//! periodically and on each new connection. Records are unsigned, so a relayed status is trusted as much as
//! the link. They only determine when a staged rollout advances or rolls back, and there a missing node
//! counts only if this node knew it as a member.

mod compare;
mod telling;

use std::collections::BTreeMap;
use std::time::Duration;

use bytes::Bytes;

use crate::fault::Fault;
use crate::frame::Body;
use crate::fx::{Due, Fx};
use crate::id::{NodeId, Peer};
use crate::membership::Member;
use crate::output::Class;
use crate::status::{
    DOWN_KEPT, Down, LEGACY_STATUS_BYTES_MAX, Missing, NodeStatus, STATUS_BYTES_MAX, STATUSES_MAX,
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

/// How long a node of which others speak may take to become a member here. Statuses are faster than
/// membership: who has just joined is not down.
const JOINS_WITHIN: Duration = Duration::from_secs(5);

/// What is known of another node.
struct Known {
    status: NodeStatus,
    /// Whether it was a member since this node began.
    was_member: bool,
}

/// The records of all nodes, this one included once it said something.
pub(crate) struct Statuses {
    own: NodeStatus,
    /// The highest place that somebody claimed for this node.
    outbid: (u64, u64),
    /// When a claim was last answered.
    refuted: Option<Time>,
    known: BTreeMap<NodeId, Known>,
    /// Those of `known` that are no members.
    down: BTreeMap<NodeId, Down>,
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
}

impl Statuses {
    pub(crate) fn new(own: Peer) -> Statuses {
        let run = own;
        let own = NodeStatus { node: run.node, boot: run.boot, seq: 0, bytes: Bytes::new() };
        let outbid = own.place();
        Statuses {
            own,
            outbid,
            refuted: None,
            known: BTreeMap::new(),
            down: BTreeMap::new(),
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
                GATHER + GATHER_RELAYED * 2 * (self.known.len() + 2).ilog2()
            } else if from.is_some() {
                GATHER_RELAYED
            } else {
                GATHER
            };
            fx.arm(after, Due::Statuses);
        }
    }

    /// A connection stands: the sum of what is known, and who is down and for how long.
    pub(crate) fn greet(&self, to: Peer, alive: &BTreeMap<NodeId, Member>, fx: &mut Fx<'_>) {
        self.compare(to, alive, fx);
        let missing = self.down().map(|(status, down)| {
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
            let is_known = self.known.get(&node).is_some_and(|known| known.was_member);
            let is_full = self.known.len() >= fx.config.members_max;
            if node == self.own.node
                || alive.contains_key(&node)
                || is_known
                || before >= DOWN_KEPT
                || is_full && !self.known.contains_key(&node)
            {
                continue;
            }
            let longest = self.down.get(&node).map_or(Duration::ZERO, |down| down.lasts(fx.now));
            let before = before.max(longest);
            let down = Down { since: fx.now, before, is_sure: true, was_member: false };
            self.down.insert(node, down);
            let later = self.known.get(&node).is_none_or(|k| k.status.place() < status.place());
            if later {
                self.known.insert(node, Known { status, was_member: false });
            }
        }
    }

    /// A peer tells whole records that were lacking here. They go on towards the teller like changes: their
    /// way there may lead through this node, where they would be no news any more. A node that is not in the
    /// teller's tree yet is on nobody's way, and asks for all records at once.
    pub(crate) fn told(
        &mut self,
        peer: Peer,
        told: Vec<NodeStatus>,
        alive: &BTreeMap<NodeId, Member>,
        fx: &mut Fx<'_>,
    ) {
        let is_in_tree = self.teller == self.run.node || self.trees.parent(&self.teller).is_some();
        match too_much(told.iter()) {
            Some(fault) => fx.fault(peer, fault),
            None => self.heard(peer, told, !is_in_tree, alive, fx),
        }
    }

    /// Takes over newer records. Unless everybody `is_told` already, or finds out by comparing sums, they are
    /// told on. `alive` says who may stay when it is crowded.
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
            let known = self.known.get(&status.node);
            if known.is_some_and(|known| known.status.place() >= status.place()) {
                continue;
            }
            let was_member = known.is_some_and(|known| known.was_member);
            if known.is_none() && self.known.len() >= fx.config.members_max {
                self.known.retain(|node, _| alive.contains_key(node));
                if self.known.len() >= fx.config.members_max {
                    continue;
                }
            }
            let (node, none) = (status.node, NodeStatus { seq: 0, ..status.clone() });
            let known = self.known.insert(node, Known { status, was_member });
            if is_told {
                self.news.remove(&node);
                self.told.remove(&node);
            } else {
                let old = known.map_or(none, |known| known.status);
                self.is_news(old, Some(peer), fx);
            }
        }
    }

    /// Compares with the members: who is none any more is down from now on, and is forgotten when
    /// it has been down for [`DOWN_KEPT`].
    pub(crate) fn members(&mut self, alive: &BTreeMap<NodeId, Member>, now: Time) {
        self.teller = alive.keys().next().copied().map_or(self.run.node, |n| n.min(self.run.node));
        self.down.retain(|node, _| !alive.contains_key(node));
        for (node, known) in &mut self.known {
            if alive.contains_key(node) {
                known.was_member = true;
                continue;
            }
            let was_member = known.was_member;
            let before = Duration::ZERO;
            let new = Down { since: now, before, is_sure: was_member, was_member };
            let down = self.down.entry(*node).or_insert(new);
            down.is_sure |= now.since(down.since) >= JOINS_WITHIN;
        }
        let forgotten = |down: &Down| down.lasts(now) >= DOWN_KEPT;
        self.known.retain(|node, _| !self.down.get(node).is_some_and(forgotten));
        self.down.retain(|node, _| self.known.contains_key(node));
    }

    /// Who is no member any more, and since when.
    pub(crate) fn down(&self) -> impl Iterator<Item = (&NodeStatus, Down)> {
        let sure = self.down.iter().filter(|(_, down)| down.is_sure);
        sure.filter_map(|(node, down)| Some((&self.known.get(node)?.status, *down)))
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
        self.known.get(node).map(|known| &known.status)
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
mod tests {
    use super::*;
    use crate::frame::Frame;
    use crate::fx::Surroundings;
    use crate::output::Output;

    fn peer(n: u8) -> Peer {
        Peer { node: NodeId([n; 16]), boot: 1 }
    }

    fn alive(nodes: &[u8]) -> BTreeMap<NodeId, Member> {
        let addr: crate::address::Address = "localhost:1".parse().unwrap();
        let member = |n: &u8| (peer(*n).node, Member { peer: peer(*n), addr: addr.clone() });
        nodes.iter().map(member).collect()
    }

    fn status(n: u8) -> NodeStatus {
        NodeStatus { node: peer(n).node, boot: 1, seq: 1, bytes: Bytes::new() }
    }

    fn down(statuses: &Statuses, now: Time) -> Vec<(u8, u64)> {
        statuses.down().map(|(s, down)| (s.node.0[0], down.lasts(now).as_secs())).collect()
    }

    /// To whom what of whom was told: whole records, and changes.
    fn told(around: &mut Surroundings) -> Vec<(u8, Vec<u8>, usize)> {
        let said = |to: Peer, sayings: crate::changes::Sayings| {
            let whole = sayings.whole.iter().map(|status| status.node.0[0]).collect();
            (to.node.0[0], whole, sayings.changes.len())
        };
        let sent = around.out.drain(..).filter_map(|output| match output {
            Output::Send { to, frame: Frame { body, .. }, .. } => match body {
                Body::Status(told) => {
                    Some((to.node.0[0], told.iter().map(|status| status.node.0[0]).collect(), 0))
                }
                Body::PackedBulletin { packed, .. } => Some(said(to, packed.unpack().unwrap())),
                Body::Changes(sayings) => Some(said(to, sayings)),
                _ => None,
            },
            _ => None,
        });
        sent.collect()
    }

    #[test]
    fn news_gather_and_go_as_changes() {
        let mut around = Surroundings::new();
        let at = |ms| Time::ZERO.plus(Duration::from_millis(ms));
        let (mut statuses, to) = (Statuses::new(peer(1)), [peer(2), peer(3)]);
        to.into_iter().for_each(|to| statuses.trees.connected(to));
        let all = alive(&[2, 3, 4, 5, 6, 7]);
        statuses.set("one".into(), &mut around.fx(at(0)));
        for n in 4..8 {
            statuses.heard(peer(2), vec![status(n)], false, &all, &mut around.fx(at(1)));
        }
        assert_eq!(told(&mut around), []);
        statuses.gathered(&to, false, &mut around.fx(at(40)));
        assert_eq!(told(&mut around), [(2, vec![1, 4, 5, 6, 7], 0), (3, vec![1, 4, 5, 6, 7], 0)]);
        statuses.set("two".into(), &mut around.fx(at(50)));
        statuses.set("three".into(), &mut around.fx(at(51)));
        statuses.gathered(&to, false, &mut around.fx(at(90)));
        assert_eq!(told(&mut around), [(2, Vec::new(), 1), (3, Vec::new(), 1)]);
        // Another one tells everybody: it is on the way to it that the third peer is.
        let mut lower = alive(&[0, 2, 3]);
        statuses.members(&lower, at(90));
        statuses.trees.connected(peer(5));
        statuses.trees.first(peer(0).node, peer(3));
        statuses.set("four".into(), &mut around.fx(at(91)));
        statuses.gathered(&[peer(3), peer(5)], false, &mut around.fx(at(131)));
        assert_eq!(told(&mut around), [(3, Vec::new(), 1)]);
        // Nobody tells it for a node that ends, or can ask it.
        statuses.set("five".into(), &mut around.fx(at(132)));
        statuses.gathered(&[peer(3), peer(5)], true, &mut around.fx(at(132)));
        assert_eq!(told(&mut around), [(3, vec![1], 0), (5, vec![1], 0)]);
        lower.remove(&peer(0).node);
        statuses.members(&lower, at(200));
        assert_eq!(statuses.teller, peer(1).node);
    }

    #[test]
    fn a_record_that_was_asked_for_goes_on_to_the_teller() {
        let (mut around, all) = (Surroundings::new(), alive(&[0, 2, 3]));
        let mut statuses = Statuses::new(peer(1));
        statuses.members(&all, Time::ZERO);
        statuses.trees.connected(peer(2));
        statuses.trees.first(peer(0).node, peer(2));
        statuses.told(peer(3), vec![status(3)], &all, &mut around.fx(Time::ZERO));
        statuses.gathered(&[peer(2), peer(3)], false, &mut around.fx(Time::ZERO));
        assert_eq!(told(&mut around), [(2, vec![3], 0)]);
    }

    #[test]
    fn a_peer_that_lacks_our_own_record_is_told_it() {
        let (mut around, mut statuses) = (Surroundings::new(), Statuses::new(peer(1)));
        statuses.set("lost on its way".into(), &mut around.fx(Time::ZERO));
        statuses.gathered(&[], false, &mut around.fx(Time::ZERO));
        statuses.others_know(peer(2), &[], &mut around.fx(Time::ZERO.plus(TOLD_WITHIN)));
        assert_eq!(told(&mut around), [(2, vec![1], 0)]);
    }

    /// Carries what nodes say to each other, until all is quiet.
    fn talk(
        nodes: &mut [(Statuses, BTreeMap<NodeId, Member>)],
        mut around: Surroundings,
        now: Time,
    ) -> usize {
        let mut count = 0;
        while let Some(output) = (!around.out.is_empty()).then(|| around.out.remove(0)) {
            let Output::Send { to, frame: Frame { body, .. }, .. } = output else { continue };
            count += 1;
            let (to, from) = (usize::from(to.node.0[0]) - 1, peer(3 - to.node.0[0]));
            let ((statuses, alive), fx) = (&mut nodes[to], &mut around.fx(now));
            match body {
                Body::StatusSum(sum) => statuses.compared(from, sum, alive, fx),
                Body::StatusKnown(places) => statuses.others_know(from, &places, fx),
                Body::StatusAsk(runs) => statuses.asked_for(from, &runs, fx),
                Body::Status(told) => statuses.told(from, told, alive, fx),
                Body::PackedBulletin { teller, number, packed } => {
                    let sayings = packed.unpack().unwrap();
                    statuses.bulletin(from, (teller, number, sayings), &[], alive, fx);
                }
                other => panic!("{other:?}"),
            }
        }
        count
    }

    #[test]
    fn who_lacks_a_record_finds_out_and_asks_for_it() {
        let node = |n: u8, knows: &[u8]| {
            let (mut statuses, mut around) = (Statuses::new(peer(n)), Surroundings::new());
            let all = alive(&[3 - n, 4, 5, 6]);
            statuses.trees.connected(peer(3 - n));
            statuses.set("own".into(), &mut around.fx(Time::ZERO));
            for n in knows {
                let told = vec![status(*n)];
                statuses.told(peer(9), told, &all, &mut around.fx(Time::ZERO));
            }
            statuses.gathered(&[], false, &mut around.fx(Time::ZERO));
            (statuses, all)
        };
        let mut nodes = [node(1, &[4, 5]), node(2, &[5, 6])];
        for from in [0, 1, 0, 1] {
            let mut around = Surroundings::new();
            let (statuses, alive) = &nodes[from];
            statuses.compare(
                peer(2 - u8::try_from(from).unwrap()),
                alive,
                &mut around.fx(Time::ZERO),
            );
            talk(&mut nodes, around, Time::ZERO);
            nodes.iter_mut().for_each(|(statuses, _)| {
                statuses.gathered(&[], false, &mut Surroundings::new().fx(Time::ZERO));
            });
        }
        for (statuses, _) in &nodes {
            let known: Vec<u8> = [1, 2, 4, 5, 6]
                .into_iter()
                .filter(|n| statuses.of(&peer(*n).node).is_some())
                .collect();
            assert_eq!(known, [1, 2, 4, 5, 6]);
        }
        // A change that is made from a record that the other one never had.
        let mut around = Surroundings::new();
        nodes[0].0.set("two".into(), &mut around.fx(Time::ZERO));
        nodes[0].0.gathered(&[], false, &mut around.fx(Time::ZERO));
        nodes[0].0.set("three".into(), &mut around.fx(Time::ZERO));
        around.out.clear();
        nodes[0].0.gathered(&[peer(2)], false, &mut around.fx(Time::ZERO));
        let later = Time::from_millis(1_000);
        assert_eq!(talk(&mut nodes, around, later), 3, "the change, the question and the answer");
        let heard = nodes[1].0.of(&peer(1).node).unwrap();
        assert_eq!((heard.bytes.as_ref(), heard.seq), (&b"three"[..], 3));
    }

    /// As two nodes are when the teller has died with their last words.
    #[test]
    fn nodes_that_are_ahead_of_each_other_have_different_sums() {
        let sum = |records: [(u8, u64); 2]| {
            let (mut around, mut statuses) = (Surroundings::new(), Statuses::new(peer(0)));
            let all = alive(&records.map(|(n, _)| n));
            let told = records.map(|(n, seq)| NodeStatus { seq, ..status(n) }).to_vec();
            statuses.told(peer(1), told, &all, &mut around.fx(Time::ZERO));
            statuses.compare(peer(1), &all, &mut around.fx(Time::ZERO));
            match around.out.pop() {
                Some(Output::Send { frame: Frame { body: Body::StatusSum(sum), .. }, .. }) => sum,
                other => panic!("{other:?}"),
            }
        };
        for n in 1..u8::MAX {
            for seq in 1..20 {
                let (one, other) = ([(n, seq + 1), (n + 1, seq)], [(n, seq), (n + 1, seq + 1)]);
                assert_ne!(sum(one), sum(other), "{one:?} and {other:?}");
            }
        }
    }

    #[test]
    fn who_has_just_joined_is_not_down_and_who_never_does_is() {
        let mut around = Surroundings::new();
        let mut statuses = Statuses::new(peer(1));
        let at = |seconds| Time::ZERO.plus(Duration::from_secs(seconds));
        let told = vec![status(2), status(3)];
        statuses.told(peer(2), told, &alive(&[2]), &mut around.fx(at(0)));
        statuses.members(&alive(&[2]), at(0));
        assert_eq!(down(&statuses, at(0)), []);
        statuses.members(&alive(&[2]), at(6));
        assert_eq!(down(&statuses, at(6)), [(3, 6)]);
        // One that was a member is missed at once.
        statuses.members(&alive(&[3]), at(7));
        assert_eq!(down(&statuses, at(8)), [(2, 1)]);
    }

    #[test]
    fn who_is_missing_is_told_to_newcomers_with_its_age_and_forgotten_by_all_at_once() {
        let mut around = Surroundings::new();
        let at = |seconds| Time::ZERO.plus(Duration::from_secs(seconds));
        let mut old = Statuses::new(peer(1));
        old.told(peer(3), vec![status(3)], &alive(&[3]), &mut around.fx(at(0)));
        old.members(&alive(&[3]), at(0));
        old.members(&alive(&[]), at(100));
        old.greet(peer(2), &alive(&[]), &mut around.fx(at(3_000)));
        let told = around.out.drain(..).find_map(|output| match output {
            Output::Send { frame: Frame { body: Body::Missing(told), .. }, .. } => Some(told),
            _ => None,
        });
        let told = told.unwrap();
        let mut new = Statuses::new(peer(2));
        new.told_missing(peer(1), told.clone(), &alive(&[1]), &mut around.fx(at(5)));
        assert_eq!(down(&new, at(6)), [(3, 2_901)]);
        let witnessed = |statuses: &Statuses| statuses.down().any(|(_, down)| down.was_member());
        assert!(witnessed(&old) && !witnessed(&new), "what others tell is no witness");
        // It is back, and a peer that has not noticed changes nothing.
        new.members(&alive(&[1, 3]), at(7));
        new.told_missing(peer(1), told, &alive(&[1, 3]), &mut around.fx(at(8)));
        assert_eq!(down(&new, at(8)), []);
        let long = vec![Missing { down_ms: 3_600_000, status: status(4) }];
        new.told_missing(peer(1), long, &alive(&[1, 3]), &mut around.fx(at(9)));
        assert_eq!(down(&new, at(9)), []);
        old.members(&alive(&[]), at(3_700));
        assert_eq!(down(&old, at(3_700)), []);
    }
}
