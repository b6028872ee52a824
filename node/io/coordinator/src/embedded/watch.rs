//! Watching the embedded coordinator.
//!
//! A watcher tracks the sequence number of the last write that it reported, and reports later writes in
//! order. A slow reader therefore skips intermediate states, and nothing is queued for it.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;

use cairn_gossip::NodeId;
use futures::StreamExt;
use futures::stream::{self, BoxStream};
use tokio::sync::watch as signal;

use super::Shared;
use super::state::{State, Stored};
use crate::{NodeRecord, WatchEvent};

struct Watcher {
    shared: Arc<Shared>,
    changes: signal::Receiver<u64>,
    /// Sequence number of the last reported write.
    reported: u64,
    reported_versions: usize,
    nodes: BTreeMap<NodeId, NodeRecord>,
    pending: VecDeque<WatchEvent>,
    synced: bool,
}

pub(super) fn stream(shared: Arc<Shared>) -> BoxStream<'static, WatchEvent> {
    let changes = shared.changes.subscribe();
    let watcher = Watcher {
        shared,
        changes,
        reported: 0,
        reported_versions: 0,
        nodes: BTreeMap::new(),
        pending: VecDeque::new(),
        synced: false,
    };
    stream::unfold(watcher, |mut watcher| async move {
        loop {
            if let Some(event) = watcher.pending.pop_front() {
                return Some((event, watcher));
            }
            if watcher.synced {
                watcher.changes.changed().await.ok()?;
            }
            watcher.changes.mark_unchanged();
            watcher.queue_changes();
        }
    })
    .boxed()
}

impl Watcher {
    fn queue_changes(&mut self) {
        let shared = self.shared.clone();
        let state = shared.state();
        self.queue_records(&state);
        let nodes = state.nodes().into_iter().map(|node| (node.id, node)).collect();
        drop(state);
        self.compare_nodes(nodes);
        if !self.synced {
            self.synced = true;
            self.pending.push_back(WatchEvent::Synced { restored: false });
        }
    }

    fn queue_records(&mut self, state: &State) {
        let durable = &state.durable;
        let mut fresh: Vec<(u64, WatchEvent)> = Vec::new();
        for (channel, stored) in &durable.channels {
            if stored.seq > self.reported {
                let revision = stored.revision();
                let name = channel.clone();
                let to_event = |record| WatchEvent::Channel { channel: name, record, revision };
                fresh.push((stored.seq, event(channel, stored, to_event)));
            }
        }
        // A version follows the write with its number, which the stable sort preserves.
        let versions = state.versions[self.reported_versions..].iter();
        fresh.extend(versions.map(|(seq, record)| (*seq, WatchEvent::Version(record.clone()))));
        self.reported_versions = state.versions.len();
        fresh.sort_by_key(|(number, _)| *number);
        self.pending.extend(fresh.into_iter().map(|(_, event)| event));
        self.reported = durable.last_seq;
    }

    fn compare_nodes(&mut self, nodes: BTreeMap<NodeId, NodeRecord>) {
        for (id, node) in &nodes {
            if self.nodes.get(id) != Some(node) {
                self.pending.push_back(WatchEvent::Node(node.clone()));
            }
        }
        for id in self.nodes.keys().filter(|id| !nodes.contains_key(*id)) {
            self.pending.push_back(WatchEvent::NodeGone { id: *id });
        }
        self.nodes = nodes;
    }
}

fn event<T: serde::de::DeserializeOwned>(
    key: &str,
    stored: &Stored,
    to_event: impl FnOnce(T) -> WatchEvent,
) -> WatchEvent {
    match crate::codec::decode(&stored.value) {
        Ok(record) => to_event(record),
        Err(reason) => WatchEvent::Corrupt { key: key.to_owned(), reason },
    }
}
