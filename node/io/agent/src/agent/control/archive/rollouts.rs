//! Stores the health evidence of running rollouts in etcd.

use cairn_bundle::key::SecretKey;
use cairn_control::rollout::Evidence;
use cairn_trust::rollout_evidence;

use super::{ArchiveError, Archiver};

impl Archiver {
    /// Returns the evidence of a channel's latest rollout, if there is a valid record.
    pub(crate) async fn evidence(&self, channel: &str) -> Result<Option<Evidence>, ArchiveError> {
        let key = Evidence::key(channel);
        let Some(value) = self.archive.get(&key).await? else { return Ok(None) };
        // A rotation of `controller.key` must not erase failures.
        let evidence = self.archive_verifier.rollout_evidence(channel, &value);
        Ok(evidence
            .inspect_err(|error| tracing::error!(key, %error, "invalid record in etcd skipped"))
            .ok())
    }

    /// Signs and stores the result of [`Evidence::encode`].
    pub(crate) async fn store_evidence(
        &self,
        channel: &str,
        encoded: Vec<u8>,
        key: &SecretKey,
    ) -> Result<(), ArchiveError> {
        self.verify_fleet(false).await?;
        let value = rollout_evidence::sign(encoded, key);
        Ok(self.archive.write(&[(Evidence::key(channel), Some(value))]).await?)
    }
}
