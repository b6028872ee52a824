//! Indirect probes that follow the [attachments](super::attachments), for members without a common peer.
//!
//! A probe floods the anchors, which are few, until one has a link to the target. The acknowledgment returns on
//! the same path.

use std::collections::BTreeMap;

use super::Membership;
use super::attachments::DISTANCE_MAX;
use crate::interface::effects::Effects;
use crate::interface::output::Class;
use crate::timing::DUPLICATE_WINDOW;
use crate::types::id::Peer;
use crate::types::member::Member;
use crate::types::time::Time;
use crate::wire::frame::Body;

/// Up one chain of attachments, and down another.
const PATH_MAX: usize = 2 * (DISTANCE_MAX as usize + 1) + 1;
/// Maximum number of remembered probes. Further ones are dropped, and their probers repeat them.
const FLOODED_MAX: usize = 4_096;

/// The time at which each recent probe was flooded, by prober and target.
pub(super) type Flooded = BTreeMap<(Peer, Peer), Time>;

impl Membership {
    /// Probes `target` through the peers in `first_hops`.
    pub(super) fn probe_routed(
        &self,
        target: Peer,
        first_hops: impl Iterator<Item = Peer>,
        fx: &mut Effects<'_>,
    ) {
        for hop in first_hops.filter(|hop| *hop != target) {
            fx.send(
                hop,
                Body::RoutedProbe { target, path: vec![self.own], is_ack: false },
                Class::Member,
            );
        }
    }

    /// Handles [`Body::RoutedProbe`]. Returns an earlier boot of this node that has answered, and so is a clone.
    pub(crate) fn on_routed_probe(
        &mut self,
        (target, mut path, is_ack): (Peer, Vec<Peer>, bool),
        fx: &mut Effects<'_>,
    ) -> Option<Member> {
        if is_ack {
            path.pop_if(|hop| *hop == self.own)?;
        }
        if is_ack && path.is_empty() {
            self.on_indirect_ack(target, fx.now);
            return self.earlier_boots().find(|clone| clone.peer == target);
        }
        if is_ack || target == self.own {
            let previous = *path.last()?;
            fx.send(previous, Body::RoutedProbe { target, path, is_ack: true }, Class::Member);
            return None;
        }
        let prober = *path.first().filter(|_| path.len() < PATH_MAX)?;
        let next: Vec<Peer> = if self.is_open(&target) {
            vec![target]
        } else {
            self.flooded.retain(|_, at| fx.now.since(*at) < DUPLICATE_WINDOW);
            if self.flooded.len() >= FLOODED_MAX || self.flooded.contains_key(&(prober, target)) {
                return None;
            }
            self.flooded.insert((prober, target), fx.now);
            self.relays().filter(|relay| !path.contains(relay)).collect()
        };
        path.push(self.own);
        for hop in next {
            fx.send(
                hop,
                Body::RoutedProbe { target, path: path.clone(), is_ack: false },
                Class::Member,
            );
        }
        None
    }
}
