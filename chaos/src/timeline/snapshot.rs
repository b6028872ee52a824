//! The true state of the fleet at one moment.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use cairn_gossip::{Directive, FleetId, NodeId, Rollout, Selector, Time};
use cairn_merkle::Digest;

use super::Stored;

/// Identifies one run of an agent. A restart gets a new one.
pub type ProcessId = u32;

/// The state of etcd itself.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum EtcdHealth {
    /// It reads and writes.
    #[default]
    Healthy,
    /// It answers nobody.
    Unreachable,
    /// It reads, and refuses writes.
    OutOfSpace,
}

/// The fleet from `at` until the next snapshot.
#[derive(Clone, Debug, Default)]
pub struct Snapshot {
    /// When it became true.
    pub at: Time,
    /// The fleet's running agents that have not announced their shutdown.
    pub nodes: Vec<Arc<NodeState>>,
    /// The number of the current partition, if there is one.
    pub partition: Option<u64>,
    /// The state of etcd.
    pub etcd: EtcdHealth,
    /// The contents of etcd.
    pub stored: Arc<Stored>,
    /// The serial number of the newest key list.
    pub key_serial: u64,
}

impl Snapshot {
    /// A process, if it runs.
    #[must_use]
    pub fn node(&self, process: ProcessId) -> Option<&NodeState> {
        self.nodes.iter().map(Arc::as_ref).find(|node| node.process == process)
    }

    /// The nodes on the same side of the partition as `node`, itself included.
    pub fn beside(&self, node: &NodeState) -> impl Iterator<Item = &NodeState> {
        self.nodes.iter().map(Arc::as_ref).filter(|other| other.side == node.side)
    }
}

/// A running agent.
#[derive(Clone, Debug)]
pub struct NodeState {
    /// Its run.
    pub process: ProcessId,
    /// Its id, which survives restarts.
    pub id: NodeId,
    /// Its name in messages.
    pub name: String,
    /// Its zone.
    pub zone: &'static str,
    /// Its labels.
    pub labels: Vec<String>,
    /// Whether games read from it.
    pub has_games: bool,
    /// Its side of the partition; 0 without one.
    pub side: u8,
    /// The fleet id on its disk.
    pub fleet: Option<FleetId>,
    /// Whether it has etcd in its settings.
    pub is_controller: bool,
    /// Whether a bridge of the Helm release uses it.
    pub has_bridge: bool,
    /// Whether it is a controller that etcd answers.
    pub reaches_etcd: bool,
    /// The serial number of its key list.
    pub key_serial: u64,
    /// Whether that list authorises its `controller.key`.
    pub has_controller_key: bool,
    /// The ids of the kill records that it has stored.
    pub kills: BTreeSet<Digest>,
    /// Every channel of the cluster, served here or not.
    pub channels: BTreeMap<&'static str, ChannelState>,
}

/// One channel on one node.
#[derive(Clone, Debug, Default)]
pub struct ChannelState {
    /// Whether the node is configured to serve it.
    pub is_served: bool,
    /// The newest directive of its stored record.
    pub directive: Option<Arc<Directive>>,
    /// Whether that record has a signature that the node's key list does not authorise.
    pub is_revoked: bool,
    /// Whether all such signatures are those of a `controller.key`.
    pub needs_countersignature: bool,
    /// The generation and the version that games read.
    pub serving: Option<(u64, Digest)>,
    /// The rules that games see as disabled.
    pub disabled: Vec<String>,
}

impl NodeState {
    /// A channel, if this node is configured to serve it.
    #[must_use]
    pub fn served(&self, channel: &str) -> Option<&ChannelState> {
        self.channels.get(channel).filter(|state| state.is_served)
    }

    /// The newest directive that it has stored for a channel.
    #[must_use]
    pub fn directive(&self, channel: &str) -> Option<&Directive> {
        self.channels.get(channel)?.directive.as_deref()
    }

    /// Whether its games read this version.
    #[must_use]
    pub fn serves(&self, channel: &str, digest: &Digest) -> bool {
        let serving = self.served(channel).and_then(|state| state.serving);
        serving.is_some_and(|(_, served)| served == *digest)
    }

    /// Whether its games see a rule as disabled.
    #[must_use]
    pub fn disables(&self, channel: &str, rule: &str) -> bool {
        self.served(channel).is_some_and(|state| state.disabled.iter().any(|name| name == rule))
    }

    /// Whether it can be a canary on a channel.
    #[must_use]
    pub fn is_eligible(&self, channel: &str) -> bool {
        self.has_games && self.served(channel).is_some()
    }

    /// Whether it takes part in the current step of a rollout on a channel.
    #[must_use]
    pub fn is_canary(&self, channel: &str, rollout: &Rollout) -> bool {
        let NodeState { id, zone, labels, has_games, .. } = self;
        let who = Selector { node: id, zone: Some(zone), labels, has_games: *has_games };
        self.is_eligible(channel) && rollout.includes(&who)
    }
}
