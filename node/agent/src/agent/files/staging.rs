//! The last step of staging: writing a candidate's files, and running `--check-files` on them.
//!
//! This runs only for versions that a directive assigns to this node. Prestaging writes no files and runs no
//! commands.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use cairn_core::files::Arrival;
use cairn_runtime::stage::{StageError, Staged};
use cairn_types::clock::wall_ms;
use tokio::sync::oneshot;

use super::config::FilesConfig;
use super::disk::{Disk, tree};
use crate::agent::command::{self, CommandError, Subject};

/// The staging of one candidate's files.
pub(in crate::agent) struct FileStaging {
    pub(super) check: Check,
    /// Completes when the channel has another candidate.
    pub(super) superseded: oneshot::Receiver<()>,
}

impl FileStaging {
    /// Writes and checks the files. Returns `None` if a newer candidate cancels the work.
    pub(in crate::agent) async fn run(self, staged: Staged) -> Option<Result<Staged, StageError>> {
        tokio::select! {
            biased;
            _ = self.superseded => None,
            result = self.check.run(&staged) => Some(result.map(|()| staged.clone())),
        }
    }
}

/// Writes one version's files, and checks them unless they have been live on this host.
pub(super) struct Check {
    pub(super) config: Arc<FilesConfig>,
    pub(super) disk: Disk,
    pub(super) channel: String,
    pub(super) arrival: Arrival,
}

#[derive(Default)]
struct CancelOnDrop(Arc<AtomicBool>);

impl Drop for CancelOnDrop {
    fn drop(&mut self) {
        self.0.store(true, Ordering::Relaxed);
    }
}

impl Check {
    pub(super) async fn run(&self, staged: &Staged) -> Result<(), StageError> {
        let guard = CancelOnDrop::default();
        let (files, cancelled) = (staged.clone(), guard.0.clone());
        let written = self.disk.run(move |dir| {
            Ok((dir.stage(&tree(&files).cancel_on(&cancelled), wall_ms())?, dir.current_folder()))
        });
        let (folder, current) = written.await?;
        let due = folder.zip(self.config.check.as_ref());
        let Some((folder, line)) = due.filter(|_| self.arrival != Arrival::AlreadyServed) else {
            return Ok(());
        };
        let check = async |folder| {
            let (channel, version) = (self.channel.clone(), staged.version().to_owned());
            command::run(line, &Subject { folder, channel, version }, self.config.timeout).await
        };
        let Err(error) = check(folder).await else { return Ok(()) };
        if let (Arrival::Rollback, Some(current)) = (self.arrival, current) {
            // A check that cannot finish, or that also rejects the live files, does not block a rollback.
            let has_finished =
                !matches!(error, CommandError::Start(_) | CommandError::Timeout { .. });
            if !has_finished || check(current).await.is_err() {
                tracing::warn!(self.channel, %error, "--check-files is broken; rolling back anyway");
                return Ok(());
            }
        }
        let reason = format!("--check-files {error}");
        Err(match error {
            CommandError::Start(_) => StageError::Files { reason },
            _ => StageError::Check { reason },
        })
    }
}
