//! Attachments: the links that replace the ring where members cannot dial each other, as behind NAT.
//!
//! The ring keeps the overlay connected and every member watched. A node that has no link to a live ring neighbor
//! becomes the *dependent* of a few *anchors* that it does reach: controllers, or failing those its seeds and other
//! peers. Both ends keep the link in their views, probe each other, and pass on every membership change. An anchor
//! attaches itself in turn, so a chain of seeds leads from any node to the controllers.
//!
//! This is HyParView's high-priority neighbor request (Leitão et al., DSN 2007). It costs nothing while the ring
//! is intact.

use std::collections::BTreeMap;

use super::Membership;
use crate::interface::effects::Effects;
use crate::interface::output::{Class, Output};
use crate::timing::{
    ANCHOR_REFUSAL_TIME, ANCHOR_RETRY_INTERVAL, ATTACH_HOLD_TIME, ATTACH_REFRESH_INTERVAL,
    DEPENDENT_TTL,
};
use crate::types::id::{NodeId, Peer};
use crate::types::member::Member;
use crate::types::time::Time;
use crate::wire::frame::{Attachment, Body, Frame};

/// Number of anchors of each kind. Two groups of controllers that ignore each other would need eight of them.
const ANCHORS_MAX: usize = 3;
/// The longest chain of attachments. The limit also dissolves a cycle whose cause has ended.
pub(super) const DISTANCE_MAX: u8 = 6;

/// Whether a node has the links that it needs.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Links {
    Complete,
    /// A dial or a verdict is pending. The node stays attached, if it is.
    Unknown,
    Missing,
}

#[derive(Debug, Default)]
pub(super) struct Attachments {
    /// Each with the last request and its time. Some may still be being dialed.
    anchors: BTreeMap<Peer, (Attachment, Time)>,
    /// Each with its last request. Bounded by the open connections.
    dependents: BTreeMap<Peer, (Attachment, Time)>,
    /// The time of each candidate's last failed dial.
    failed: BTreeMap<Peer, Time>,
    lacks_links: bool,
}

impl Attachments {
    pub(super) fn is_empty(&self) -> bool {
        self.anchors.is_empty() && self.dependents.is_empty()
    }

    pub(super) fn contains(&self, peer: &Peer) -> bool {
        self.anchors.contains_key(peer) || self.dependents.contains_key(peer)
    }

    pub(super) fn disconnected(&mut self, peer: &Peer, was_open: bool, now: Time) {
        self.dependents.remove(peer);
        if self
            .anchors
            .remove(peer)
            .is_some_and(|(_, at)| !was_open || now.since(at) < ANCHOR_REFUSAL_TIME)
        {
            self.failed.insert(*peer, now);
        }
    }

    /// Returns this node's request to its anchors, if it needs any.
    fn request(&self) -> Option<Attachment> {
        let inherited =
            self.dependents.values().map(|(request, _)| request.distance.saturating_add(1));
        let distance = inherited.chain(self.lacks_links.then_some(0)).min()?;
        (distance <= DISTANCE_MAX)
            .then_some(Attachment { distance, is_relay: !self.dependents.is_empty() })
    }
}

impl Membership {
    /// Handles [`Body::Attach`].
    pub(crate) fn on_attach(&mut self, peer: Peer, request: Option<Attachment>, now: Time) {
        match request.filter(|_| self.is_open(&peer)) {
            Some(request) => self.attachments.dependents.insert(peer, (request, now)),
            None => self.attachments.dependents.remove(&peer),
        };
    }

    /// Repeats the request to an anchor that has a new connection to this node.
    pub(crate) fn reattach(&self, peer: Peer, fx: &mut Effects<'_>) {
        if let Some((request, _)) = self.attachments.anchors.get(&peer) {
            fx.send(peer, Body::Attach(Some(*request)), Class::Directive);
        }
    }

    /// Chooses the anchors, and tells them.
    pub(crate) fn update_attachments(
        &mut self,
        links: Links,
        controllers: &[Member],
        fx: &mut Effects<'_>,
    ) {
        let (now, has_anchor) = (fx.now, self.anchors().next().is_some());
        let retry =
            if has_anchor { ANCHOR_RETRY_INTERVAL } else { fx.config.membership.redial_max };
        let attachments = &mut self.attachments;
        attachments.failed.retain(|_, at| now.since(*at) < retry);
        attachments.dependents.retain(|_, (_, at)| now.since(*at) < fx.stretch(DEPENDENT_TTL));
        attachments.lacks_links = match links {
            Links::Unknown => attachments.lacks_links,
            known => known == Links::Missing,
        };
        let request = attachments.request();
        let chosen =
            if request.is_some() { self.choose_anchors(controllers, fx) } else { Vec::new() };
        let mut earlier = std::mem::take(&mut self.attachments.anchors);
        for (Member { peer, addr }, request) in chosen.into_iter().zip(request.into_iter().cycle())
        {
            let sent = earlier.remove(&peer);
            let stands = |(sent, at): &(Attachment, Time)| {
                let is_stronger =
                    (request.distance, !request.is_relay) < (sent.distance, !sent.is_relay);
                let period =
                    if *sent == request { ATTACH_REFRESH_INTERVAL } else { ATTACH_HOLD_TIME };
                !is_stronger && now.since(*at) < period
            };
            let sent = sent.filter(stands);
            if sent.is_none() {
                // Probes keep the link open, so it needs no `Output::Connect`.
                let frame = Frame::new(Body::Attach(Some(request)));
                fx.out.push(Output::Send {
                    to: peer,
                    at: Some(addr),
                    frame,
                    class: Class::Directive,
                });
            }
            self.attachments.anchors.insert(peer, sent.unwrap_or((request, now)));
        }
        let held = earlier.extract_if(.., |_, (_, at)| now.since(*at) < ATTACH_HOLD_TIME);
        self.attachments.anchors.extend(held);
        earlier.into_keys().for_each(|peer| fx.send(peer, Body::Attach(None), Class::Directive));
    }

    fn choose_anchors(&self, controllers: &[Member], fx: &Effects<'_>) -> Vec<Member> {
        // A seed's address may work where the one that the member advertises does not.
        let seeds = self.seeds.iter().filter_map(|(addr, responder)| {
            Some(Member { peer: (*responder)?, addr: addr.clone() })
        });
        let (configured, learned): (Vec<_>, Vec<_>) =
            seeds.partition(|seed| fx.config.seeds.contains(&seed.addr));
        let through_seed = |controller: &Member| {
            configured
                .iter()
                .find(|seed| seed.peer == controller.peer)
                .unwrap_or(controller)
                .clone()
        };
        let mut chosen = Vec::new();
        self.add_anchors(&mut chosen, controllers.iter().map(through_seed), fx);
        if chosen.iter().all(|controller| !self.is_open(&controller.peer)) {
            // A dependent is attached already.
            let is_useful = |Member { peer, .. }: &Member| {
                !self.is_dependent(peer) || self.attachments.anchors.contains_key(peer)
            };
            self.add_anchors(
                &mut chosen,
                configured.iter().filter(|seed| is_useful(seed)).cloned(),
                fx,
            );
            let open =
                self.open.iter().map(|(peer, addr)| Member { peer: *peer, addr: addr.clone() });
            self.add_anchors(&mut chosen, open.chain(learned).filter(is_useful), fx);
        }
        chosen
    }

    /// Adds the best of the `candidates`: current anchors, then open links, then an order that differs by node.
    fn add_anchors(
        &self,
        chosen: &mut Vec<Member>,
        candidates: impl Iterator<Item = Member>,
        fx: &Effects<'_>,
    ) {
        let Attachments { anchors, failed, .. } = &self.attachments;
        let may_dial = !fx.is_overloaded() || self.anchors().next().is_none();
        let is_usable = |Member { peer, .. }: &Member| {
            let is_dialable = may_dial && !failed.contains_key(peer);
            self.is_member(peer)
                && !self.has_left(peer)
                && (self.is_open(peer) || anchors.contains_key(peer) || is_dialable)
                && chosen.iter().all(|anchor| anchor.peer != *peer)
        };
        let bits = |node: NodeId| u128::from_be_bytes(node.0);
        let mut usable: Vec<Member> = candidates.filter(is_usable).collect();
        usable.sort_by_key(|Member { peer, .. }| {
            (
                !self.is_open(peer),
                !anchors.contains_key(peer),
                bits(peer.node) ^ bits(self.own.node),
            )
        });
        usable.dedup_by_key(|member| member.peer);
        chosen.extend(usable.into_iter().take(ANCHORS_MAX));
    }

    /// Returns whether this node is attached, or has dependents. Dials to random members are then likely to fail.
    pub(crate) fn is_attached(&self) -> bool {
        !self.attachments.is_empty()
    }

    pub(crate) fn is_dependent(&self, peer: &Peer) -> bool {
        self.attachments.dependents.contains_key(peer)
    }

    /// Returns the connected anchors.
    pub(crate) fn anchors(&self) -> impl Iterator<Item = Peer> {
        self.attachments.anchors.keys().copied().filter(|peer| self.is_open(peer))
    }

    /// Returns the connected anchors and the dependents that match `includes`, each once.
    fn attached_with(&self, includes: fn(&Attachment) -> bool) -> impl Iterator<Item = Peer> {
        let Attachments { anchors, dependents, .. } = &self.attachments;
        let dependents = dependents
            .iter()
            .filter(move |(peer, (request, _))| includes(request) && !anchors.contains_key(peer));
        self.anchors().chain(dependents.map(|(peer, _)| *peer))
    }

    /// Returns the attached peers that have attachments besides this node.
    pub(super) fn relays(&self) -> impl Iterator<Item = Peer> {
        self.attached_with(|request| request.is_relay)
    }

    /// Returns the members at the other end of this node's attachments.
    pub(crate) fn attached(&self) -> impl Iterator<Item = &Member> {
        self.attached_with(|_| true).filter_map(|peer| self.roster.get(&peer))
    }
}
