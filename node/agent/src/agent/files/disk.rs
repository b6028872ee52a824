//! Access to a channel's directory from outside the event loop.

use std::sync::Arc;

use cairn_runtime::stage::{StageError, Staged};
use cairn_store::StoreError;
use cairn_types::text::with_sources;
use tokio::sync::Mutex;

use super::directory::Directory;
use super::tree::Tree;

/// Runs operations on a [`Directory`] in blocking threads, one at a time and in order.
#[derive(Clone)]
pub(super) struct Disk(Arc<Mutex<Directory>>);

impl Disk {
    pub(super) fn new(directory: Directory) -> Disk {
        Disk(Arc::new(Mutex::new(directory)))
    }

    /// Runs `operation`. Once started, it completes even if the future is dropped.
    pub(super) async fn run<T: Send + 'static>(
        &self,
        operation: impl FnOnce(&mut Directory) -> Result<T, StoreError> + Send + 'static,
    ) -> Result<T, StageError> {
        let mut directory = self.0.clone().lock_owned().await;
        match tokio::task::spawn_blocking(move || operation(&mut directory)).await {
            Ok(done) => done.map_err(|error| StageError::Files { reason: with_sources(&error) }),
            Err(error) => Err(StageError::Interrupted { reason: error.to_string() }),
        }
    }

    /// Waits until no operation is running.
    pub(super) async fn finish(&self) {
        drop(self.0.lock().await);
    }
}

pub(super) fn tree(staged: &Staged) -> Tree<'_> {
    Tree::new(staged.content().files().map(|file| (file.path, file.bytes)))
}
