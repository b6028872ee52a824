//! `STATE/peers`: a few peers of a long-lived node, which it dials after a restart.
//!
//! A controller needs no seeds, and agents are not in the coordinator's registry. Without this file a controller
//! would be alone until an agent dials it, and an agent would be alone while its seeds are down.

use cairn_coordinator::NodeRecord;
use cairn_gossip::{Member, Replica};
use cairn_store::Store;

use super::disk::Disk;

/// The file's name in the state directory.
pub const PEERS_FILE: &str = "peers";
const PEERS_MAX: usize = 3;

pub(crate) struct LastPeers {
    store: Store,
    saved: Vec<Member>,
}

impl LastPeers {
    pub(crate) fn new(store: Store) -> LastPeers {
        LastPeers { store, saved: Vec::new() }
    }

    /// Returns the peers saved by the previous process, skipping invalid lines.
    pub(crate) fn read(&self) -> Vec<NodeRecord> {
        let text = std::fs::read_to_string(self.store.dir().path(PEERS_FILE)).unwrap_or_default();
        let record = |line: &str| {
            let (id, addr) = line.split_once(' ')?;
            Some(NodeRecord { id: id.parse().ok()?, name: String::new(), addr: addr.to_owned() })
        };
        text.lines().filter_map(record).take(PEERS_MAX).collect()
    }

    /// Replaces the saved peers that are gone, and returns the new list if it has changed. The previous list stays
    /// while no peer is connected.
    pub(crate) fn update(&mut self, replica: &Replica, disk: &mut Disk) -> Option<&[Member]> {
        let is_ephemeral =
            |one: &Member| replica.status(&one.peer.node).is_none_or(|status| status.is_ephemeral);
        let is_good =
            |one: &&Member| replica.member(&one.peer.node) == Some(*one) && !is_ephemeral(one);
        let mut peers: Vec<Member> = self.saved.iter().filter(is_good).cloned().collect();
        if peers.len() < PEERS_MAX {
            let view = replica.view().into_iter();
            let mut more = Vec::from_iter(view.filter_map(|(one, is_up)| is_up.then_some(one)));
            more.retain(|one| !peers.contains(one));
            more.sort_by_key(is_ephemeral);
            peers.extend(more.into_iter().take(PEERS_MAX - peers.len()));
        }
        if peers.is_empty() || peers == self.saved {
            return None;
        }
        let text: String =
            peers.iter().map(|Member { peer, addr }| format!("{} {addr}\n", peer.node)).collect();
        disk.save(PEERS_FILE, text.into());
        self.saved = peers;
        Some(&self.saved)
    }
}
