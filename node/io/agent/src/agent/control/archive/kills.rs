//! Reconciles the audit history of kill switches with etcd.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use bytes::Bytes;
use cairn_control::archive::identity::FleetMismatch;
use cairn_control::records::kill::history::{self, KILLS_MAX, PREFIX};

use super::{ArchiveError, Archiver, DIRECTIVE_DELAY};

const RETRY_PERIOD: Duration = Duration::from_secs(5);

impl Archiver {
    /// Requires [`Archiver::verify_fleet`]. No finding depends on the result, since no kill switch does.
    pub(in crate::agent) async fn reconcile_kills(&self) -> Result<(), ArchiveError> {
        let keys = self.archive.keys(PREFIX).await?;
        let stored = BTreeSet::from_iter(
            keys.iter().filter_map(|key| Some(key.strip_prefix(PREFIX)?.to_owned())),
        );
        let own = BTreeMap::from_iter(self.kill_history.read().await.iter().map(history::entry));
        let names: BTreeSet<String> = own.keys().cloned().collect();
        let expired = history::expired(&names, &stored);
        let newest = stored.iter().skip(expired.len()).rev().take(KILLS_MAX);
        for name in newest.filter(|name| !names.contains(*name)) {
            let value = self.archive.get(&format!("{PREFIX}{name}")).await?.unwrap_or_default();
            if let Some(record) = history::verified(name, &value, &self.archive_verifier) {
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
        self.kills_changed.notify_one();
    }

    /// Runs apart from the other passes, one of which `cairn kill` waits for.
    pub(super) async fn maintain_kills(&self) -> FleetMismatch {
        loop {
            self.kills_changed.notified().await;
            tokio::time::sleep(DIRECTIVE_DELAY).await;
            let pass = async {
                self.verify_fleet(false).await?;
                self.reconcile_kills().await
            };
            match pass.await {
                Ok(()) => {}
                Err(ArchiveError::Foreign(foreign)) => return foreign,
                Err(error) => {
                    tracing::debug!(%error, "cannot store the history of kill switches in etcd");
                    tokio::time::sleep(RETRY_PERIOD).await;
                    self.kills_changed();
                }
            }
        }
    }
}
