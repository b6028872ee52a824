//! The timer checkpoints in the archive.

use cairn_timers::ledger::{self, Progress};
use cairn_trust::timer_checkpoint::sign_progress;

use super::{ArchiveError, Archiver};
use crate::agent::interface::event::Request;

impl Archiver {
    /// Returns a channel's checkpoint, if there is a valid one.
    pub(crate) async fn timer_progress(
        &self,
        channel: &str,
    ) -> Result<Option<Progress>, ArchiveError> {
        self.verify_fleet(false).await?;
        let key = ledger::key(channel);
        let Some(value) = self.archive.get(&key).await? else { return Ok(None) };
        // A rotation of `controller.key` must not make timers fire again.
        let progress = self.archive_verifier.timer_progress(channel, value);
        Ok(progress
            .inspect_err(|error| tracing::error!(key, %error, "invalid record in etcd skipped"))
            .ok())
    }

    /// Signs and stores a channel's checkpoint.
    pub(crate) async fn store_timer_progress(
        &self,
        channel: &str,
        progress: Progress,
    ) -> Result<(), ArchiveError> {
        let key = self.request(|reply| Request::ControllerKey { reply }).await?;
        let key = key.ok_or_else(|| {
            ArchiveError::Local("this node has no valid controller.key".to_owned())
        })?;
        let value = sign_progress(channel, &progress, &key);
        Ok(self.archive.write(&[(ledger::key(channel), Some(value))]).await?)
    }
}
