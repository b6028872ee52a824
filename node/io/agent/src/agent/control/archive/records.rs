//! Reconciliation passes for notices and channel history.

use std::time::Duration;

use cairn_control::Snapshot;
use cairn_control::archive::history::Progress;
use cairn_control::archive::identity::FleetMismatch;
use cairn_control::archive::{Entry, Verifiers, history, notices};
use cairn_control::health::durability::{Event, StateDigests};
use cairn_coordinator::CoordinatorError;
use cairn_gossip::Notice;

use super::{ArchiveError, Archiver, Outcome};
use crate::agent::interface::event::Request;

/// Interval between idle passes, which detect an emptied etcd and retry after errors.
const PERIOD: Duration = Duration::from_secs(5);

/// Delay on controllers that do not maintain the archive, so that a change is usually written only once.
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
        self.verify_fleet(!channels.is_empty()).await?;
        let notices = self.reconcile_notices().await;
        let census = self.report("census", self.store_census(census).await).await;
        for channel in channels {
            if !self.work().synced_histories.insert(channel.clone()) {
                continue;
            }
            // A pass that fails leaves no progress, so the next one compares everything.
            let progress = self.work().history_progress.remove(&channel).unwrap_or_default();
            if let Err(error) = self.continue_history(&channel, progress).await {
                self.work().synced_histories.remove(&channel);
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

    /// Returns the key lists among `stored` that differ from this node's.
    fn other_key_lists(&self, stored: &[Entry]) -> Vec<Notice> {
        let own = Notice { kind: Notice::KEYS, body: self.verifier.list_bytes() };
        notices::key_lists(stored, &own, &self.archive_verifier)
    }

    /// Ensures the preconditions of an operator's change: the prefix belongs to this fleet, and this node has
    /// the newest key list. A node that lost its disk may have neither the fleet id nor the list yet.
    pub(in crate::agent) async fn admit_change(&self) -> Result<(), ArchiveError> {
        let read = async { Ok(self.stored_notices(notices::KEYS_PREFIX).await) };
        let ((), stored) = tokio::try_join!(self.verify_fleet(false), read)?;
        let lists = match stored {
            // The periodic pass reports this error.
            Err(CoordinatorError::Refused { .. }) => return Ok(()),
            stored => self.other_key_lists(&stored?),
        };
        if !lists.is_empty() {
            self.apply_records(lists, Vec::new()).await?;
        }
        Ok(())
    }

    /// Reconciles the key list, epoch, kill switches and receipts. Requires [`Archiver::verify_fleet`].
    pub(in crate::agent) async fn reconcile_notices(&self) -> Result<(), ArchiveError> {
        self.report("notices", self.notices().await).await
    }

    async fn notices(&self) -> Outcome {
        let stored = self.stored_notices(notices::PREFIX).await?;
        let own = self.apply_records(self.other_key_lists(&stored), Vec::new()).await?.notices;
        let plan = notices::plan(
            &own,
            &stored,
            Verifiers { current: &*self.verifier, historic: &self.archive_verifier },
        );
        if !plan.restore.is_empty() {
            self.apply_records(plan.restore, Vec::new()).await?;
        }
        let result = self.archive.write(&plan.writes).await;
        let digests = StateDigests::of(&own, if result.is_ok() { &[] } else { &plan.writes });
        self.send(Request::ArchiveResult(Event::Notices(digests))).await?;
        result?;
        Ok(plan.skipped)
    }

    /// Reconciles the history of a channel. [`Archiver::verify_fleet`] must have succeeded.
    pub(in crate::agent) async fn reconcile_history(
        &self,
        channel: &str,
    ) -> Result<(), ArchiveError> {
        self.continue_history(channel, Progress::default()).await
    }

    async fn continue_history(
        &self,
        channel: &str,
        progress: Progress,
    ) -> Result<(), ArchiveError> {
        self.report(&history::prefix(channel), self.history(channel, progress).await).await
    }

    async fn history(&self, channel: &str, progress: Progress) -> Outcome {
        let (prefix, name) = (history::prefix(channel), channel.to_owned());
        let keys = match progress.from {
            0 => self.archive.keys(&prefix).await?,
            from => self.archive.keys_from(&prefix, &history::first_key(channel, from)).await?,
        };
        // An emptied etcd lacks even the directives of the last pass.
        let progress = if keys.is_empty() { Progress::default() } else { progress };
        let own = self.with_store(move |store| store.history_from(&name, progress.from)).await?;
        let unknown = history::unknown_keys(&own, &keys);
        let mut entries =
            if unknown.is_empty() { Vec::new() } else { self.archive.list(&prefix).await? };
        entries.retain(|(key, _)| unknown.contains(key));
        let plan = history::plan(&own, &keys, &entries, &self.archive_verifier);
        if !plan.restore.is_empty() {
            let name = channel.to_owned();
            self.with_store(move |store| store.restore_history(&name, &plan.restore)).await?;
        }
        self.archive.write(&plan.writes).await?;
        // An invalid record stays in view, so that it is reported until it is gone.
        if plan.skipped.is_empty() {
            self.work().history_progress.insert(channel.to_owned(), progress.after(&own));
        }
        Ok(plan.skipped)
    }
}
