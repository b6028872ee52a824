//! The task of a controller that watches the coordinator.
//!
//! It probes etcd with a write every 5 s, because an etcd that is out of space still answers reads.

use std::sync::Arc;
use std::time::Duration;

use cairn_control::archive::identity::{self, FleetMismatch};
use cairn_coordinator::{Coordinator, CoordinatorError, NodeRecord, Outage, WatchEvent};
use futures::StreamExt;
use tokio::sync::{Notify, mpsc};

use super::archive::{ArchiveError, Archiver};
use crate::agent::interface::event::Event;

const PROBE_PERIOD: Duration = Duration::from_secs(5);

/// Interval between rechecks of a prefix that belongs to another fleet.
const FOREIGN_PERIOD: Duration = Duration::from_secs(2);

/// Maximum number of watch events per fleet identity check.
const BATCH_MAX: usize = 256;

pub(crate) struct Watcher {
    pub(crate) coordinator: Arc<dyn Coordinator>,
    pub(crate) archiver: Option<Arc<Archiver>>,
    /// This node's entry in the registry.
    pub(crate) node: NodeRecord,
    /// Sequence number that distinguishes this watch from earlier watches.
    pub(crate) watch_id: u64,
    /// Bounded, so that a busy event loop applies backpressure to the watch.
    pub(crate) events: mpsc::WeakSender<Event>,
}

impl Watcher {
    /// Runs until aborted. While the coordinator belongs to another fleet, only its identity is rechecked.
    pub(crate) async fn run(self) {
        let mut logged = None;
        loop {
            let identified = Notify::new();
            let foreign = tokio::select! {
                foreign = self.forward(&identified) => foreign,
                foreign = self.maintain(&identified) => Some(foreign),
            };
            let Some(foreign) = foreign else { return };
            if logged.as_ref() != Some(&foreign) {
                tracing::error!(hint = identity::FIX, "etcd is not used: its prefix {foreign}");
                logged = Some(foreign);
            }
            tokio::time::sleep(FOREIGN_PERIOD).await;
        }
    }

    async fn send(&self, event: Event) -> Option<()> {
        self.events.upgrade()?.send(event).await.ok()
    }

    async fn report(&self, event: WatchEvent) -> Option<()> {
        self.send(Event::Coordinator { watch: self.watch_id, event }).await
    }

    /// Forwards watch events until the prefix proves to be another fleet's. `None` once the agent stops.
    async fn forward(&self, identified: &Notify) -> Option<FleetMismatch> {
        let mut batches = self.coordinator.watch().ready_chunks(BATCH_MAX);
        let mut is_restored = false;
        loop {
            let batch = batches.next().await?;
            let is_link = |event: &WatchEvent| {
                matches!(event, WatchEvent::Unreachable { .. } | WatchEvent::Reachable)
            };
            is_restored &= !batch
                .iter()
                .any(|event| is_link(event) || matches!(event, WatchEvent::Synced { .. }));
            // An unverifiable record may need a newer key list, so restore that before overwriting it.
            is_restored &= batch.iter().all(|event| match (event, &self.archiver) {
                (WatchEvent::Channel { record, .. }, Some(archiver)) => archiver.accepts(record),
                _ => true,
            });
            if !batch.iter().all(is_link) {
                if let Err(foreign) = self.check(is_restored).await? {
                    return Some(foreign);
                }
                is_restored = true;
                identified.notify_one();
            }
            for event in batch {
                self.report(event).await?;
            }
        }
    }

    /// Verifies that the prefix belongs to this fleet, and restores the key list and kill switches after a
    /// reconnection. Runs before any record is forwarded, so that no version goes live without them.
    async fn check(&self, is_restored: bool) -> Option<Result<(), FleetMismatch>> {
        let Some(archiver) = &self.archiver else { return Some(Ok(())) };
        let mut outage = Outage::default();
        loop {
            let checked = match archiver.verify_fleet(false).await {
                Ok(()) if !is_restored => archiver.reconcile_notices().await,
                identified => identified,
            };
            match checked {
                Err(ArchiveError::Foreign(foreign)) => return Some(Err(foreign)),
                Err(ArchiveError::Coordinator(error @ CoordinatorError::Unreachable { .. })) => {
                    let reason = error.to_string();
                    if outage.observe(&reason, tokio::time::Instant::now()) {
                        self.report(WatchEvent::Unreachable { reason }).await?;
                    }
                }
                _ if outage.end() => return self.report(WatchEvent::Reachable).await.map(Ok),
                // A refusal has been reported, and must not keep releases from working.
                _ => return Some(Ok(())),
            }
        }
    }

    /// Keeps this node in the registry, probes the coordinator, and maintains the archive.
    async fn maintain(&self, identified: &Notify) -> FleetMismatch {
        identified.notified().await;
        let probed = async {
            // Held until this future is dropped. Registration is retried while the coordinator is unavailable
            // or rejects it.
            let registered = self.coordinator.register_node(self.node.clone()).await;
            if let Err(error) = &registered {
                tracing::warn!(
                    %error,
                    hint = error.hint(),
                    "cannot register this node with the coordinator"
                );
            }
            loop {
                tokio::time::sleep(PROBE_PERIOD).await;
                let refusal = match self.coordinator.probe_write().await {
                    // The watch already reports unreachability.
                    Err(CoordinatorError::Unreachable { .. }) => continue,
                    probed => probed.err().map(|error| error.to_string()),
                };
                self.send(Event::Probed { watch: self.watch_id, refusal }).await;
            }
        };
        match &self.archiver {
            Some(archiver) => tokio::select! {
                foreign = archiver.run() => foreign,
                never = probed => never,
            },
            None => probed.await,
        }
    }
}
