//! Holds back activations until this node has received the fleet's kill switches.
//!
//! A connection starts with the kill switches, so a node that was offline receives them first from any peer.
//! But the coordinator may deliver a new directive before any peer has connected. The node keeps serving its
//! version meanwhile.

use std::collections::BTreeSet;

use cairn_gossip::{Peer, Time};

use crate::startup::PEER_WAIT;

/// Holds items of type `T`, each the result of staging a version.
#[derive(Debug)]
pub struct Barrier<T> {
    /// Peers that have sent their kill switches on their current connection.
    synced: BTreeSet<Peer>,
    held: Vec<T>,
    deadline: Option<Time>,
}

impl<T> Default for Barrier<T> {
    fn default() -> Barrier<T> {
        Barrier { synced: BTreeSet::new(), held: Vec::new(), deadline: None }
    }
}

impl<T> Barrier<T> {
    /// Returns `item` if it may pass now, and holds it otherwise. A node that knows no peers does not wait.
    pub fn pass(&mut self, item: T, knows_others: bool, now: Time) -> Option<T> {
        if !self.synced.is_empty() || !knows_others {
            return Some(item);
        }
        self.deadline.get_or_insert(now.plus(PEER_WAIT));
        self.held.push(item);
        None
    }

    /// Records that a peer has sent its kill switches, and returns the held items.
    pub fn mark_synced(&mut self, peer: Peer) -> Vec<T> {
        self.synced.insert(peer);
        self.release()
    }

    /// Marks a peer as unsynchronized when it connects or disconnects: its earlier state may be outdated.
    pub fn reset(&mut self, peer: &Peer) {
        self.synced.remove(peer);
    }

    /// Returns the time at which [`Barrier::expire`] releases the held items.
    pub fn deadline(&self) -> Option<Time> {
        self.deadline
    }

    /// Returns the held items, if the timeout has passed.
    pub fn expire(&mut self, now: Time) -> Vec<T> {
        if self.deadline.is_some_and(|deadline| deadline <= now) {
            self.release()
        } else {
            Vec::new()
        }
    }

    fn release(&mut self) -> Vec<T> {
        self.deadline = None;
        std::mem::take(&mut self.held)
    }
}
