//! Keeps a disk that does not complete writes from blocking the agent.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use crate::Store;
use crate::dir::StateDir;
use crate::error::StoreError;
use crate::worker::{WRITE_TIMEOUT, Worker};

/// Shorter than the time in which peers declare a silent node down.
const SYNC_TIMEOUT: Duration = Duration::from_secs(5);

impl StateDir {
    /// Runs writes without fsync for a caller that must not hang. They continue after a timeout, and later calls
    /// fail at once until they have ended, so that files change in order.
    ///
    /// # Errors
    /// [`StoreError::Hung`], or the error of `write`.
    pub fn write_bounded(
        self: &Arc<StateDir>,
        write: impl FnOnce(&StateDir) -> Result<(), StoreError> + Send + 'static,
    ) -> Result<(), StoreError> {
        self.run_bounded(&self.writer, WRITE_TIMEOUT, write)
    }

    /// Replaces a file of this directory durably, like [`StateDir::write_bounded`]. It does not hold up that
    /// function's writes, which may still work while fsync hangs.
    ///
    /// # Errors
    /// [`StoreError::Hung`], or the error of the write.
    pub fn replace_bounded(
        self: &Arc<StateDir>,
        name: &'static str,
        bytes: Vec<u8>,
    ) -> Result<(), StoreError> {
        let write = move |dir: &StateDir| dir.write_durable(&dir.path(name), &bytes);
        self.run_bounded(&self.syncer, SYNC_TIMEOUT, write)
    }

    fn run_bounded(
        self: &Arc<StateDir>,
        worker: &Worker,
        timeout: Duration,
        write: impl FnOnce(&StateDir) -> Result<(), StoreError> + Send + 'static,
    ) -> Result<(), StoreError> {
        let dir = self.clone();
        worker.write(self.root(), timeout, move || write(&dir))
    }
}

impl Store {
    /// Sets whether [`Store::check_space`] fails because the writer makes no progress.
    pub fn set_hung(&self, is_hung: bool) {
        self.inner.is_hung.store(is_hung, Ordering::Relaxed);
    }

    pub(super) fn check_progress(&self) -> Result<(), StoreError> {
        match self.inner.is_hung.load(Ordering::Relaxed) {
            true => Err(StoreError::Hung { dir: self.inner.dir.root().to_owned() }),
            false => Ok(()),
        }
    }
}

#[cfg(test)]
mod tests {
    use std::sync::mpsc;

    use super::*;

    #[test]
    fn no_write_overtakes_one_that_hangs() {
        let home = tempfile::tempdir().unwrap();
        let dir = Arc::new(StateDir::open(&home.path().join("state")).unwrap());
        let write = |text: &'static str| {
            move |dir: &StateDir| dir.write_cached(&dir.path("file"), text.as_bytes())
        };
        let (resume, resumed) = mpsc::channel::<()>();
        let first = dir.write_bounded(move |dir| {
            let _ = resumed.recv();
            write("first")(dir)
        });
        assert!(matches!(first, Err(StoreError::Hung { .. })));
        assert!(matches!(dir.write_bounded(write("second")), Err(StoreError::Hung { .. })));
        assert!(!dir.path("file").exists());
        drop(resume);
        while dir.write_bounded(write("third")).is_err() {
            std::thread::yield_now();
        }
        assert_eq!(std::fs::read_to_string(dir.path("file")).unwrap(), "third");
    }
}
