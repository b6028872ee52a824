//! Reconciliation passes for notices and channel history.

use std::time::Duration;

use cairn_control::Snapshot;
use cairn_control::archive::identity::FleetMismatch;
use cairn_control::archive::{Entry, Verifiers, history, notices};
use cairn_control::durability::{Event, StateDigests};
use cairn_coordinator::CoordinatorError;
use cairn_gossip::Notice;

use super::{ArchiveError, Archiver, Outcome};
use crate::agent::event::Request;

/// The period of passes when nothing changes. They notice an emptied etcd, and retry after errors.
const PERIOD: Duration = Duration::from_secs(5);

/// How long the other watchers leave a change to the archivist, so that it is usually written once.
const HEAD_START: Duration = Duration::from_millis(500);

impl Archiver {
    pub(super) async fn maintain_records(&self) -> FleetMismatch {
        loop {
            let _ = tokio::time::timeout(PERIOD, self.records_changed.notified()).await;
            if let Err(ArchiveError::Foreign(foreign)) = self.reconcile_records().await {
                return foreign;
            }
        }
    }

    async fn reconcile_records(&self) -> Result<(), ArchiveError> {
        let Snapshot { channels, is_archiver, census, .. } = self.snapshot().await?;
        if !is_archiver {
            tokio::time::sleep(HEAD_START).await;
        }
        self.identify(!channels.is_empty()).await?;
        let notices = self.reconcile_notices().await;
        let census = self.report("census", self.store_census(census).await).await;
        for channel in channels {
            if !self.work().histories.insert(channel.clone()) {
                continue;
            }
            if let Err(error) = self.reconcile_history(&channel).await {
                self.work().histories.remove(&channel);
                return Err(error);
            }
        }
        notices.and(census)
    }

    async fn stored_notices(&self, prefix: &str) -> Result<Vec<Entry>, CoordinatorError> {
        self.archive
            .list_changed(prefix, notices::VALUE_BYTES_MAX, &mut *self.notices.lock().await)
            .await
    }

    /// Applies the newest key list among `stored`.
    async fn restore_keys(&self, stored: &[Entry]) -> Result<Snapshot, ArchiveError> {
        let own = Notice { kind: Notice::KEYS, body: self.verifier.list_bytes() };
        self.exchange(notices::key_lists(stored, &own, &self.historic), Vec::new()).await
    }

    /// Preconditions of an operator's change: the prefix is this fleet's, and this node has the
    /// newest key list. After the loss of its disk it may not have received either yet.
    pub(in crate::agent) async fn admit_change(&self) -> Result<(), ArchiveError> {
        self.identify(false).await?;
        match self.stored_notices(notices::KEYS_PREFIX).await {
            // The periodic pass reports it.
            Err(CoordinatorError::Refused { .. }) => Ok(()),
            lists => self.restore_keys(&lists?).await.map(drop),
        }
    }

    /// Restores and stores the key list, the epoch, kill switches and receipts. The prefix must be identified.
    pub(in crate::agent) async fn reconcile_notices(&self) -> Result<(), ArchiveError> {
        self.report("notices", self.notices().await).await
    }

    async fn notices(&self) -> Outcome {
        let stored = self.stored_notices(notices::PREFIX).await?;
        let own = self.restore_keys(&stored).await?.notices;
        let plan = notices::plan(
            &own,
            &stored,
            Verifiers { current: &*self.verifier, historic: &self.historic },
        );
        if !plan.restore.is_empty() {
            self.exchange(plan.restore, Vec::new()).await?;
        }
        let written = self.archive.write(&plan.writes).await;
        let marks = StateDigests::of(&own, if written.is_ok() { &[] } else { &plan.writes });
        self.send(Request::Stored(Event::Notices(marks))).await?;
        written?;
        Ok(plan.skipped)
    }

    /// Restores and stores the history of a channel. The prefix must be identified.
    pub(in crate::agent) async fn reconcile_history(
        &self,
        channel: &str,
    ) -> Result<(), ArchiveError> {
        self.report(&history::prefix(channel), self.history(channel).await).await
    }

    async fn history(&self, channel: &str) -> Outcome {
        let (prefix, name) = (history::prefix(channel), channel.to_owned());
        let keys = self.archive.keys(&prefix).await?;
        let own = self.on_disk(move |store| store.history(&name)).await?;
        let unknown = history::unknown(&own, &keys);
        let mut entries =
            if unknown.is_empty() { Vec::new() } else { self.archive.list(&prefix).await? };
        entries.retain(|(key, _)| unknown.contains(key));
        let plan = history::plan(&own, &keys, &entries, &self.historic);
        if !plan.restore.is_empty() {
            let name = channel.to_owned();
            self.on_disk(move |store| store.restore_history(&name, &plan.restore)).await?;
        }
        self.archive.write(&plan.writes).await?;
        Ok(plan.skipped)
    }
}
