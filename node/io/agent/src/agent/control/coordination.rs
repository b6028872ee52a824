//! This node's watch of the coordinator, and writing the fleet's state back to it. Nothing here blocks.
//!
//! [`Election`] decides whether this node watches. Callers' requests go to the coordinator from every controller.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use cairn_control::Control;
use cairn_control::admission::{Order, order, verified_order};
use cairn_control::fleet::election::{self, Election};
use cairn_control::health::durability;
use cairn_control::startup::contacts::Contacts;
use cairn_coordinator::{
    Coordinator, CoordinatorError, NodeRecord, Revision, VersionRecord, WatchEvent,
};
use cairn_gossip::{Address, BundleHead, ChannelRecord, Input, NodeId, Replica, Verify as _};
use cairn_merkle::decode;
use cairn_store::Store;
use cairn_trust::identity::Verifier;
use cairn_types::durability::SkippedRecord;

use tokio::sync::mpsc;
use tokio::task::AbortHandle;

use super::archive::{ArchiveError, Archiver};
use super::versions;
use super::watcher::Watcher;
use crate::agent::interface::completion::Completion;
use crate::agent::interface::effects::Effects;
use crate::agent::interface::event::Event;
use crate::agent::state::disk::Disk;
use crate::agent::state::last_peers::{self, PEERS_FILE};
use crate::telemetry::{release_context, set_remote_parent, traceparent};

/// Maximum number of watched version records that are stored in one batch, or that wait for disk space. Further
/// ones replace the oldest, which the next resynchronization delivers again.
const VERSIONS_GROUP_MAX: usize = 1_024;

/// The state of the coordinator watch and of pending write-backs.
pub(crate) struct Coordination {
    /// `None` unless this node is a controller.
    coordinator: Option<Arc<dyn Coordinator>>,
    archiver: Option<Arc<Archiver>>,
    /// This node's entry in the registry while it watches.
    own_record: NodeRecord,
    /// Weak, so that the agent stops when its last handle is dropped.
    events: mpsc::WeakSender<Event>,
    store: Store,
    verifier: Arc<Verifier>,
    /// The id of the current watch. Events from earlier watches are ignored.
    watch_id: u64,
    watch_task: Option<AbortHandle>,
    /// The revision and order of each channel's record at the coordinator.
    stored: BTreeMap<String, (Revision, Order)>,
    /// The coordinator's records, retained for reverification under a new key list.
    records: BTreeMap<String, ChannelRecord>,
    writing_back: BTreeSet<String>,
    /// Versions from the watch that are not stored yet.
    versions: Vec<BundleHead>,
    /// The other nodes in the registry. For an agent, its contacts.
    seeds: BTreeMap<NodeId, Address>,
    /// The names of the other nodes in the registry, as the running watch has delivered them.
    registered: BTreeMap<NodeId, String>,
    contacts: Contacts,
}

impl Coordination {
    pub(crate) fn new(
        coordinator: Option<Arc<dyn Coordinator>>,
        archiver: Option<Arc<Archiver>>,
        own_record: NodeRecord,
        events: mpsc::WeakSender<Event>,
        store: Store,
        verifier: Arc<Verifier>,
    ) -> Coordination {
        Coordination {
            coordinator,
            archiver,
            records: BTreeMap::new(),
            own_record,
            events,
            contacts: last_peers::read(&store),
            store,
            verifier,
            watch_id: 0,
            watch_task: None,
            stored: BTreeMap::new(),
            writing_back: BTreeSet::new(),
            versions: Vec::new(),
            seeds: BTreeMap::new(),
            registered: BTreeMap::new(),
        }
    }

    /// Returns the archiver while this node watches etcd.
    pub(crate) fn archiver(&self) -> Option<&Archiver> {
        self.archiver.as_deref().filter(|_| self.watch_task.is_some())
    }

    /// Dials the last known peers and reads the registry once, to join the cluster without configured seeds.
    pub(crate) fn read_registry(&mut self, fx: &mut Effects) {
        self.announce_contacts(fx);
        let (Some(coordinator), archiver) = (self.coordinator.clone(), self.archiver.clone())
        else {
            return;
        };
        fx.spawn(async move {
            let nodes = async {
                if let Some(archiver) = archiver {
                    archiver.verify_fleet(false).await?;
                }
                Ok::<_, ArchiveError>(coordinator.nodes().await?)
            };
            let nodes = nodes
                .await
                .inspect_err(|error| tracing::info!(%error, "cannot read the node registry"));
            Some(Completion::Registry(nodes.ok()))
        });
    }

    /// Makes the peers of the previous process seeds.
    pub(crate) fn announce_contacts(&mut self, fx: &mut Effects) {
        let others = self.contacts.seeds().filter(|(node, _)| *node != self.own_record.id);
        self.seeds.extend(others.cloned());
        if self.has_seeds() {
            self.announce_seeds(fx);
        }
    }

    pub(crate) fn add_seed(&mut self, node: &NodeRecord, fx: &mut Effects) {
        match node.addr.parse::<Address>() {
            _ if node.id == self.own_record.id => {}
            Ok(addr) => {
                self.seeds.insert(node.id, addr);
                self.announce_seeds(fx);
            }
            Err(error) => {
                tracing::warn!(node.addr, %error, "registered node has an invalid address; skipped")
            }
        }
    }

    /// Sends the registered nodes to the core as seeds. An empty list means that no peer is expected.
    pub(crate) fn announce_seeds(&self, fx: &mut Effects) {
        fx.input(Input::Seeds(self.seeds.values().cloned().collect()));
    }

    /// Saves the contacts for the next start. They replace an agent's earlier ones as its seeds, so that it does
    /// not dial a retired host for ever.
    pub(crate) fn save_contacts(
        &mut self,
        replica: &Replica,
        control: &mut Control,
        disk: &mut Disk,
        fx: &mut Effects,
    ) {
        if replica.config().is_ephemeral {
            return;
        }
        let earlier = self.contacts.clone();
        control.update_contacts(&mut self.contacts, replica);
        if self.contacts != earlier {
            disk.save(PEERS_FILE, self.contacts.encode().into());
            if self.coordinator.is_none() {
                self.seeds = self.contacts.seeds().cloned().collect();
                self.announce_seeds(fx);
            }
        }
    }

    /// Returns whether the watch has delivered a record that is not durable here yet.
    pub(crate) fn is_ahead_of(&self, replica: &Replica) -> bool {
        self.stored.iter().any(|(channel, (_, order))| *order > replica.order(channel))
    }

    /// Returns whether the registry lists another node.
    pub(crate) fn has_seeds(&self) -> bool {
        !self.seeds.is_empty()
    }

    pub(crate) fn registered(&self) -> &BTreeMap<NodeId, String> {
        &self.registered
    }

    pub(crate) fn start_watching(&mut self, fx: &mut Effects) {
        let Some(coordinator) = self.coordinator.clone() else { return };
        tracing::info!("started watching the coordinator");
        self.watch_id += 1;
        // The watch redelivers the registry, and the last known peers have already been tried.
        self.seeds.clear();
        if self.archiver.is_none() {
            fx.input(Input::Seeds(Vec::new()));
        }
        let (archiver, node, events) =
            (self.archiver.clone(), self.own_record.clone(), self.events.clone());
        let watcher = Watcher { coordinator, archiver, node, watch_id: self.watch_id, events };
        self.watch_task = Some(fx.tasks().spawn(watcher.run()));
    }

    pub(crate) fn stop_watching(&mut self) {
        tracing::info!("stopped watching the coordinator; other controllers watch it");
        if let Some(watching) = self.watch_task.take() {
            watching.abort();
        }
        self.clear_records();
    }

    /// Discards the watched records, when the watch ends or restarts.
    pub(crate) fn clear_records(&mut self) {
        self.stored.clear();
        self.records.clear();
        self.registered.clear();
    }

    /// Verifies the coordinator's records again after the key list has changed.
    pub(crate) fn keys_changed(&mut self, control: &mut Control, fx: &mut Effects) {
        for (channel, record) in std::mem::take(&mut self.records) {
            if let Some((revision, _)) = self.stored.get(&channel) {
                self.on_record(channel, record, *revision, control, fx);
            }
        }
    }

    fn on_record(
        &mut self,
        channel: String,
        record: ChannelRecord,
        revision: Revision,
        control: &mut Control,
        fx: &mut Effects,
    ) {
        let stored = verified_order(&*self.verifier, &channel, &record);
        // An invalid record must not keep ours from being written back.
        self.stored.insert(channel.clone(), (revision, stored.clone().unwrap_or_default()));
        if stored.is_ok() {
            self.forward(record.clone(), fx);
        }
        self.records.insert(channel.clone(), record);
        control.on_storage_event(durability::Event::Record { channel, stored: Some(stored) });
    }

    /// Returns whether `watch` is the id of the running watch.
    pub(crate) fn is_current(&self, watch: u64) -> bool {
        self.watch_task.is_some() && self.watch_id == watch
    }

    pub(crate) fn on_watch_event(
        &mut self,
        event: WatchEvent,
        replica: &Replica,
        control: &mut Control,
        fx: &mut Effects,
    ) {
        match event {
            WatchEvent::Channel { channel, record, revision } => {
                self.on_record(channel.clone(), record, revision, control, fx);
                self.write_back(&channel, replica, control.election(), fx);
            }
            WatchEvent::ChannelGone { channel } => {
                self.stored.remove(&channel);
                self.records.remove(&channel);
                control.on_storage_event(durability::Event::Record {
                    channel: channel.clone(),
                    stored: None,
                });
                self.write_back(&channel, replica, control.election(), fx);
            }
            WatchEvent::Synced { restored } => {
                control.on_coordinator_event(election::Event::Synced);
                self.announce_seeds(fx);
                if restored {
                    tracing::warn!(
                        "coordinator revision went backwards; writing the fleet's newer state \
                         back"
                    );
                }
                self.store_versions(fx);
                self.archiver().into_iter().for_each(Archiver::all_changed);
                self.write_back_all(replica, control.election(), fx);
            }
            WatchEvent::Unreachable { reason } => {
                tracing::warn!(reason, "coordinator unreachable; live versions keep serving");
                control.on_coordinator_event(election::Event::Unreachable(reason));
            }
            WatchEvent::Reachable => {
                tracing::info!("coordinator reachable");
                control.on_coordinator_event(election::Event::Reachable);
            }
            WatchEvent::Corrupt { key, reason } => {
                tracing::error!(key, reason, "invalid value in the coordinator ignored");
                replica
                    .channels()
                    .filter(|channel| key.ends_with(channel))
                    .for_each(|channel| self.read_revision(channel, fx));
                let result = Ok(vec![SkippedRecord { key: key.clone(), reason }]);
                control.on_storage_event(durability::Event::Checked { part: key, result });
            }
            WatchEvent::Repaired { key } => control
                .on_storage_event(durability::Event::Checked { part: key, result: Ok(Vec::new()) }),
            WatchEvent::Node(node) => {
                self.add_seed(&node, fx);
                if node.id != self.own_record.id {
                    self.registered.insert(node.id, node.name.chars().take(64).collect());
                }
            }
            WatchEvent::NodeGone { id } => {
                self.seeds.remove(&id);
                self.registered.remove(&id);
                self.announce_seeds(fx);
            }
            WatchEvent::Version(record) => {
                // Only a head that matches its record is worth verifying.
                let head = decode::from_bytes::<BundleHead>(&record.head).ok();
                self.versions.extend(head.filter(|head| VersionRecord::from(head) == record));
                if control.election().is_synced() || self.versions.len() >= VERSIONS_GROUP_MAX {
                    self.store_versions(fx);
                }
            }
        }
    }

    fn forward(&self, record: ChannelRecord, fx: &mut Effects) {
        let hop = tracing::info_span!("hop", node = self.own_record.name, addr = "coordinator");
        set_remote_parent(&hop, record.newest().map(release_context).as_deref());
        fx.input(Input::Watched { record, trace: traceparent(&hop) });
    }

    /// Reads the revision of a corrupt value, so that our record can replace it.
    fn read_revision(&self, channel: &str, fx: &mut Effects) {
        let (Some(coordinator), channel) = (self.coordinator.clone(), channel.to_owned()) else {
            return;
        };
        fx.spawn(async move {
            match coordinator.channel(&channel).await {
                Err(CoordinatorError::Corrupt { revision, .. }) => {
                    Some(Completion::CorruptAt { channel, revision })
                }
                _ => None,
            }
        });
    }

    pub(crate) fn on_corrupt_record(
        &mut self,
        channel: &str,
        revision: Revision,
        control: &mut Control,
    ) {
        self.stored.insert(channel.to_owned(), (revision, Order::default()));
        self.records.remove(channel);
        control.on_storage_event(durability::Event::Record {
            channel: channel.to_owned(),
            stored: None,
        });
    }

    /// Stores the versions from the watch, in case the coordinator loses them. On a full disk they wait for the
    /// next call.
    pub(crate) fn store_versions(&mut self, fx: &mut Effects) {
        if self.versions.is_empty() || self.store.check_record_space().is_err() {
            self.versions.drain(..self.versions.len().saturating_sub(VERSIONS_GROUP_MAX));
            return;
        }
        let received = std::mem::take(&mut self.versions);
        let (store, verifier) = (self.store.clone(), self.verifier.accepting_revoked());
        // This task writes, so it belongs in the set that shutdown waits for.
        fx.tasks().spawn_blocking(move || {
            let is_new = |head: &BundleHead| {
                matches!(store.version(&head.ruleset, &head.bundle.version), Ok(None))
                    && verifier.head(head).is_ok()
            };
            let new: Vec<_> = received.into_iter().filter(is_new).collect();
            if !new.is_empty()
                && let Err(error) = store.insert_versions(&new)
            {
                tracing::warn!(
                    %error,
                    "cannot store the version records received from the coordinator"
                );
            }
        });
    }

    /// Writes back every record and version that the coordinator is missing, if that is this node's task.
    pub(crate) fn write_back_all(
        &mut self,
        replica: &Replica,
        election: &Election,
        fx: &mut Effects,
    ) {
        if !election.writes_back() {
            return;
        }
        self.write_back_channels(replica, election, fx);
        let (Some(coordinator), store) = (self.coordinator.clone(), self.store.clone()) else {
            return;
        };
        fx.tasks().spawn(async move {
            match tokio::task::spawn_blocking(move || store.versions()).await {
                // If the coordinator becomes unavailable, the next resync retries.
                Ok(Ok(known)) => drop(versions::register_missing(&*coordinator, known).await),
                Ok(Err(error)) => tracing::warn!(
                    %error,
                    "cannot read the stored version records; they are not registered again"
                ),
                Err(_) => {}
            }
        });
    }

    pub(crate) fn write_back_channels(
        &mut self,
        replica: &Replica,
        election: &Election,
        fx: &mut Effects,
    ) {
        replica.channels().for_each(|channel| self.write_back(channel, replica, election, fx));
    }

    /// Writes a channel's record to a coordinator that is behind: restored from a backup, or unavailable during
    /// a break-glass rollback.
    pub(crate) fn write_back(
        &mut self,
        channel: &str,
        replica: &Replica,
        election: &Election,
        fx: &mut Effects,
    ) {
        let Some(record) = replica.channel(channel).filter(|_| replica.revoked(channel).is_none())
        else {
            return;
        };
        let (expected, stored) = self.stored.get(channel).copied().unzip();
        let is_behind = election.writes_back() && stored.unwrap_or_default() < order(Some(record));
        if !is_behind || !self.writing_back.insert(channel.to_owned()) {
            return;
        }
        let (Some(coordinator), channel, record) =
            (self.coordinator.clone(), channel.to_owned(), record.clone())
        else {
            return;
        };
        fx.spawn(async move {
            match coordinator.propose(&channel, expected, record).await {
                Ok(_) => {
                    tracing::info!(channel, "wrote the fleet's generation back to the coordinator")
                }
                // After a conflict or an outage, the next watch event triggers another comparison.
                Err(error) => tracing::info!(
                    channel,
                    %error,
                    "write-back to the coordinator failed; the records will be compared again"
                ),
            }
            Some(Completion::WrittenBack { channel, expected })
        });
    }

    /// Completes a write-back. Returns whether the watch reported a change meanwhile, which was not compared
    /// because each channel has at most one write in flight.
    pub(crate) fn finish_write_back(&mut self, channel: &str, expected: Option<Revision>) -> bool {
        self.writing_back.remove(channel);
        self.stored.get(channel).map(|(revision, _)| *revision) != expected
    }
}
