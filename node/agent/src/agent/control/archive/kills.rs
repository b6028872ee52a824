//! Reconciles the audit history of kill switches with etcd.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use cairn_control::archive::kills::{self, KILLS_MAX, PREFIX};

use super::{ArchiveError, Archiver};

impl Archiver {
    /// Requires [`Archiver::verify_fleet`]. No finding depends on the result, since no kill switch does.
    pub(in crate::agent) async fn reconcile_kills(&self) -> Result<(), ArchiveError> {
        let keys = self.archive.keys(PREFIX).await?;
        let stored = BTreeSet::from_iter(
            keys.iter().filter_map(|key| Some(key.strip_prefix(PREFIX)?.to_owned())),
        );
        let own = BTreeMap::from_iter(self.kill_history.read().await.iter().map(kills::entry));
        let names: BTreeSet<String> = own.keys().cloned().collect();
        let expired = kills::expired(&names, &stored);
        let newest = stored.iter().skip(expired.len()).rev().take(KILLS_MAX);
        for name in newest.filter(|name| !names.contains(*name)) {
            let value = self.archive.get(&format!("{PREFIX}{name}")).await?.unwrap_or_default();
            if let Some(record) = kills::verified(name, &value, &self.archive_verifier) {
                self.kill_history.add(&record);
            }
        }
        let write = |(name, value): (&String, Option<Bytes>)| (format!("{PREFIX}{name}"), value);
        let absent = own.iter().filter(|(name, _)| !stored.contains(*name));
        let absent = absent.map(|(name, value)| (name, Some(value.clone())));
        let writes = absent.chain(expired.into_iter().map(|name| (name, None)));
        Ok(self.archive.write(&Vec::from_iter(writes.map(write))).await?)
    }

    /// Schedules that pass.
    pub(crate) fn kills_changed(&self) {
        self.work().are_kills_synced = false;
        self.notices_changed();
    }

    /// Runs the pass if it is due.
    pub(super) async fn maintain_kills(&self) {
        if std::mem::replace(&mut self.work().are_kills_synced, true) {
            return;
        }
        if let Err(error) = self.reconcile_kills().await {
            tracing::debug!(%error, "cannot store the history of kill switches in etcd");
            self.work().are_kills_synced = false;
        }
    }
}
