//! Status dissemination: updates are aggregated up a tree to one node and broadcast back down.
//!
//! During a rollout every node's status changes, and every node needs all the others'. All-to-all gossip
//! would flood the fleet with small messages. Instead the member with the lowest id, which every node can
//! determine locally, collects the updates and broadcasts them in batches (*bulletins*) along its own tree.
//! Updates travel up the same tree. A node that does not know the tree yet sends to all its peers.

use std::collections::BTreeMap;

use super::{Statuses, over};
use crate::changes::{Change, Sayings, Shared};
use crate::frame::Body;
use crate::fx::Fx;
use crate::id::{NodeId, Peer};
use crate::member::Member;
use crate::output::Class;
use crate::status::{NodeStatus, STATUS_BYTES_MAX};

/// Most bytes of records and changes in a message, unless it has only one.
const SAYINGS_BYTES_MAX: usize = 40 * 1024;
/// Tellers whose last bulletin is remembered: one, but for the moment in which another one joins.
const TELLERS_MAX: usize = 16;

impl Statuses {
    /// Tells what has gathered; `everywhere` when there is no time to ask another node to tell it.
    pub(crate) fn gathered(&mut self, to: &[Peer], everywhere: bool, fx: &mut Fx<'_>) {
        self.gathers = false;
        let (news, mut told) = (std::mem::take(&mut self.news), std::mem::take(&mut self.told));
        if everywhere {
            // Whole: who can make nothing of a change has nobody left to ask.
            told.clear();
        }
        if self.teller == self.run.node {
            for sayings in self.sayings(&news, &told, None) {
                self.bulletins_count += 1;
                let number = self.bulletins_count;
                let bulletin =
                    Body::PackedBulletin { teller: self.run, number, packed: (&sayings).into() };
                self.pass_on(self.run.node, &bulletin, None, to, fx);
            }
            return;
        }
        let parent = self.trees.parent(&self.teller).filter(|_| !everywhere);
        for peer in parent.map_or(to.to_vec(), |parent| vec![parent]) {
            for sayings in self.sayings(&news, &told, Some(peer)) {
                fx.send(peer, Body::Changes(sayings), Class::Bulk);
            }
        }
    }

    /// What gathered, but for what came from `to`.
    fn sayings(
        &self,
        news: &BTreeMap<NodeId, Option<Peer>>,
        told: &BTreeMap<NodeId, NodeStatus>,
        to: Option<Peer>,
    ) -> Vec<Sayings> {
        let (mut all, mut bytes, mut shared) = (Vec::<Sayings>::new(), 0, Shared::default());
        let nodes = news.iter().filter(|(_, from)| to.is_none() || **from != to);
        let nodes = nodes.map(|(node, _)| node);
        for status in nodes.filter_map(|node| self.of(node)) {
            if all.is_empty() || bytes + status.bytes.len() > SAYINGS_BYTES_MAX {
                all.push(Sayings::default());
                (bytes, shared) = (0, Shared::default());
            }
            let Some(last) = all.last_mut() else { break };
            match told.get(&status.node).filter(|old| old.boot == status.boot) {
                Some(old) => {
                    let change = Change::between(old, status, &mut shared);
                    bytes += change.patch.len() + 32;
                    last.changes.push(change);
                }
                None => {
                    bytes += status.bytes.len() + 64;
                    last.whole.push(status.clone());
                }
            }
        }
        all
    }

    fn pass_on(
        &self,
        teller: NodeId,
        bulletin: &Body,
        from: Option<Peer>,
        to: &[Peer],
        fx: &mut Fx<'_>,
    ) {
        let wants = |to: &&Peer| from != Some(**to) && self.trees.wants(to, &teller);
        to.iter().filter(wants).for_each(|to| fx.send(*to, bulletin.clone(), Class::Bulk));
    }

    /// A bulletin came: a new one goes on as it is.
    pub(crate) fn bulletin(
        &mut self,
        peer: Peer,
        (teller, number, sayings): (Peer, u64, Sayings),
        to: &[Peer],
        alive: &BTreeMap<NodeId, Member>,
        fx: &mut Fx<'_>,
    ) {
        let (node, place) = (teller.node, (teller.boot, number));
        if node == self.run.node || self.bulletins.get(&node).is_some_and(|last| *last >= place) {
            return self.trees.again(node, peer);
        }
        if self.bulletins.len() >= TELLERS_MAX {
            self.bulletins.clear();
        }
        self.bulletins.insert(node, place);
        self.trees.first(node, peer);
        let bulletin = Body::PackedBulletin { teller, number, packed: (&sayings).into() };
        self.pass_on(node, &bulletin, Some(peer), to, fx);
        self.said(peer, sayings, true, alive, fx);
    }

    /// A peer tells what nodes say. Unless everybody `is_told` already, it goes on to the teller.
    pub(crate) fn said(
        &mut self,
        peer: Peer,
        sayings: Sayings,
        is_told: bool,
        alive: &BTreeMap<NodeId, Member>,
        fx: &mut Fx<'_>,
    ) {
        let Sayings { whole: mut news, changes } = sayings;
        if let Some(long) = news.iter().find(|status| status.bytes.len() > STATUS_BYTES_MAX) {
            return fx.fault(peer, over("node status bytes", long.bytes.len(), STATUS_BYTES_MAX));
        }
        let (mut shared, mut lacking) = (Shared::default(), Vec::new());
        for change in &changes {
            let mut known = self.of_run(change.run);
            match known.clone().find_map(|old| change.apply(old, &shared)) {
                Some(new) => news.push(new),
                None if known.clone().next().is_some()
                    && known.all(|old| old.seq >= change.seq) => {}
                None => lacking.push(change.run),
            }
            shared.add(&change.patch);
        }
        self.heard(peer, news, is_told, alive, fx);
        self.ask(peer, lacking, fx);
    }
}
