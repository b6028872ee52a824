//! `STATE/peers`: a few peers of a controller, which it dials after a restart.
//!
//! Agents are not in the coordinator's registry, and a controller needs no seeds. Without this file it would
//! consider itself alone until an agent dials it, and commands would succeed without counting any agents.

use cairn_coordinator::NodeRecord;
use cairn_gossip::{Member, Replica};
use cairn_store::Store;

const FILE: &str = "peers";
const PEERS_MAX: usize = 3;

pub(super) struct LastPeers {
    store: Store,
    saved: Vec<Member>,
}

impl LastPeers {
    pub(super) fn new(store: Store) -> LastPeers {
        LastPeers { store, saved: Vec::new() }
    }

    /// Returns the peers saved by the previous process, skipping invalid lines.
    pub(super) fn read(&self) -> Vec<NodeRecord> {
        let text = std::fs::read_to_string(self.store.dir().path(FILE)).unwrap_or_default();
        let record = |line: &str| {
            let (id, addr) = line.split_once(' ')?;
            Some(NodeRecord { id: id.parse().ok()?, name: String::new(), addr: addr.to_owned() })
        };
        text.lines().filter_map(record).take(PEERS_MAX).collect()
    }

    /// Saves a few connected peers if they have changed. Keeps the previous list while no peer is connected.
    pub(super) fn save(&mut self, replica: &Replica) {
        let connected =
            replica.view().into_iter().filter_map(|(member, is_up)| is_up.then_some(member));
        let peers: Vec<Member> = connected.take(PEERS_MAX).collect();
        if peers.is_empty() || peers == self.saved {
            return;
        }
        let text: String =
            peers.iter().map(|Member { peer, addr }| format!("{} {addr}\n", peer.node)).collect();
        let dir = self.store.dir();
        if let Err(error) = dir.write_cached(&dir.path(FILE), text.as_bytes()) {
            tracing::debug!(%error, "the list of peers is not saved");
        }
        self.saved = peers;
    }
}
