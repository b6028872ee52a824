//! The true state of the fleet at one moment.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use cairn_control::host::disk::Pace;
use cairn_gossip::{Directive, FleetId, NodeId, Rollout, Selector, Time};
use cairn_merkle::Digest;

use super::Stored;

/// Identifies an agent process. Each restart gets a new id.
pub type ProcessId = u32;

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum EtcdHealth {
    /// Serves reads and writes.
    #[default]
    Healthy,
    /// Serves no requests.
    Unreachable,
    /// Serves reads and rejects writes.
    OutOfSpace,
}

/// The fleet from `at` until the next snapshot.
#[derive(Clone, Debug, Default)]
pub struct Snapshot {
    pub at: Time,
    /// The fleet's running agents that have not announced their shutdown.
    pub nodes: Vec<Arc<NodeState>>,
    /// The number of the current partition, if there is one.
    pub partition: Option<u64>,
    pub etcd: EtcdHealth,
    pub stored: Arc<Stored>,
    /// The serial number of the newest key list.
    pub key_serial: u64,
}

impl Snapshot {
    #[must_use]
    pub fn node(&self, process: ProcessId) -> Option<&NodeState> {
        self.nodes.iter().map(Arc::as_ref).find(|node| node.process == process)
    }

    /// Returns the nodes on the same side of the partition as `node`, itself included.
    pub fn same_side(&self, node: &NodeState) -> impl Iterator<Item = &NodeState> {
        self.nodes.iter().map(Arc::as_ref).filter(|other| other.side == node.side)
    }
}

/// A running agent.
#[derive(Clone, Debug)]
pub struct NodeState {
    pub process: ProcessId,
    /// Stable across restarts.
    pub id: NodeId,
    /// The name used in messages.
    pub name: String,
    pub zone: &'static str,
    pub labels: Vec<String>,
    /// Whether games read from this node.
    pub has_games: bool,
    /// The node's side of the partition; 0 without a partition.
    pub side: u8,
    /// The state of the disk. It counts as stalled from its last completed write.
    pub disk: Pace,
    pub is_disk_full: bool,
    /// The fleet id on disk.
    pub fleet: Option<FleetId>,
    /// Whether a coordinator is configured: etcd, or an embedded one.
    pub is_controller: bool,
    /// Whether a bridge of the Helm release uses this node.
    pub has_bridge: bool,
    /// Whether this is a controller that can reach its coordinator.
    pub reaches_etcd: bool,
    /// Serial number of the node's key list.
    pub key_serial: u64,
    /// Whether the node's key list authorizes its `controller.key`.
    pub has_controller_key: bool,
    /// Ids of the stored kill records.
    pub kills: BTreeSet<Digest>,
    /// Every channel of the cluster, served here or not.
    pub channels: BTreeMap<&'static str, ChannelState>,
}

#[derive(Clone, Debug, Default)]
pub struct ChannelState {
    /// Whether the node is configured to serve the channel.
    pub is_served: bool,
    /// The newest directive of the stored record.
    pub directive: Option<Arc<Directive>>,
    /// Whether the stored record has a signature that the node's key list does not authorize.
    pub is_revoked: bool,
    /// Whether all unauthorized signatures are from a `controller.key`.
    pub needs_countersignature: bool,
    /// The number of fragments of the directive's target on the node's disk. It is counted only while that is lost.
    pub fragments_count: usize,
    /// The generation and the version that games read.
    pub serving: Option<(u64, Digest)>,
    /// The rules that games see as disabled.
    pub disabled: Vec<String>,
}

impl NodeState {
    /// Returns a channel, if this node is configured to serve it.
    #[must_use]
    pub fn served_channel(&self, channel: &str) -> Option<&ChannelState> {
        self.channels.get(channel).filter(|state| state.is_served)
    }

    /// Returns the newest stored directive of a channel.
    #[must_use]
    pub fn directive(&self, channel: &str) -> Option<&Directive> {
        self.channels.get(channel)?.directive.as_deref()
    }

    /// Whether the node's games read this version.
    #[must_use]
    pub fn serves(&self, channel: &str, digest: &Digest) -> bool {
        let serving = self.served_channel(channel).and_then(|state| state.serving);
        serving.is_some_and(|(_, served)| served == *digest)
    }

    #[must_use]
    pub fn disables(&self, channel: &str, rule: &str) -> bool {
        self.served_channel(channel)
            .is_some_and(|state| state.disabled.iter().any(|name| name == rule))
    }

    /// Whether the node can be a canary on a channel.
    #[must_use]
    pub fn is_eligible(&self, channel: &str) -> bool {
        self.has_games && self.served_channel(channel).is_some()
    }

    /// Whether the node takes part in the current step of a rollout.
    #[must_use]
    pub fn is_canary(&self, channel: &str, rollout: &Rollout) -> bool {
        let NodeState { id, zone, labels, has_games, .. } = self;
        let selector = Selector { node: id, zone: Some(zone), labels, has_games: *has_games };
        self.is_eligible(channel) && rollout.includes(&selector)
    }
}
