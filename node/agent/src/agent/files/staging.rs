//! The last step of staging: writing a candidate's files, and running `--check-files` on them.
//!
//! Only a version that a directive wants on this node gets here. Prestaging writes no file and runs no command.

use std::sync::Arc;

use cairn_runtime::stage::{StageError, Staged};
use cairn_types::clock::wall_ms;
use tokio::sync::oneshot;

use super::command::{self, CommandError, Subject};
use super::config::FilesConfig;
use super::disk::{Disk, tree};

/// The staging of one candidate's files.
pub(in crate::agent) struct FileStaging {
    pub(super) config: Arc<FilesConfig>,
    pub(super) disk: Disk,
    pub(super) channel: String,
    /// The version has been live here, so it is not checked.
    pub(super) is_rollback: bool,
    /// Completes when the channel has another candidate.
    pub(super) superseded: oneshot::Receiver<()>,
}

impl FileStaging {
    /// Writes and checks the files. `None` if another candidate came first, which kills the check.
    pub(in crate::agent) async fn run(self, staged: Staged) -> Option<Result<Staged, StageError>> {
        let FileStaging { config, disk, channel, is_rollback, superseded } = self;
        let stage = async {
            let files = staged.clone();
            let folder = disk.run(move |dir| dir.stage(&tree(&files), wall_ms())).await?;
            let Some((folder, check)) = folder.zip(config.check.as_ref()).filter(|_| !is_rollback)
            else {
                return Ok(staged);
            };
            let subject = Subject { folder, channel, version: staged.version().to_owned() };
            let checked = command::run(check, &subject, config.timeout).await;
            checked.map(|()| staged).map_err(|error| {
                let reason = format!("--check-files {error}");
                match error {
                    CommandError::Start(_) => StageError::Files { reason },
                    _ => StageError::Check { reason },
                }
            })
        };
        tokio::select! {
            biased;
            _ = superseded => None,
            result = stage => Some(result),
        }
    }
}
