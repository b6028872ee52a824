//! The nodes of other fleets that the handshake has recently refused.

use std::collections::BTreeMap;
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Instant;

use cairn_gossip::{Hello, NodeId};
use cairn_types::status::LockedOut;

use super::refusals::FOREIGN_TTL;

/// Maximum number of listed nodes. Further nodes are still refused.
const LISTED_MAX: usize = 256;

type Listed = BTreeMap<NodeId, (LockedOut, Instant)>;

#[derive(Default)]
pub(super) struct Lockouts(Mutex<Listed>);

impl Lockouts {
    pub(super) fn record(&self, hello: &Hello) {
        let (mut listed, node) = (self.recent(), hello.peer().node);
        let has_capacity = listed.len() < LISTED_MAX || listed.contains_key(&node);
        let Some(fleet) = hello.fleet.filter(|_| has_capacity) else { return };
        let refused = LockedOut {
            name: hello.name.chars().take(64).collect(),
            addr: hello.addr.to_string(),
            fleet: fleet.to_string(),
            game_channels: hello.game_channels.clone(),
        };
        listed.insert(node, (refused, Instant::now()));
    }

    pub(super) fn list(&self) -> Vec<LockedOut> {
        self.recent().values().map(|(one, _)| one.clone()).collect()
    }

    fn recent(&self) -> MutexGuard<'_, Listed> {
        let mut listed = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        listed.retain(|_, (_, at)| at.elapsed() < FOREIGN_TTL);
        listed
    }
}
