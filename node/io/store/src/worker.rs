//! A thread for writes whose caller must not hang.

use std::io;
use std::path::Path;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, OnceLock, mpsc};
use std::time::Duration;

use crate::error::StoreError;

/// Far longer than a write to the page cache takes.
pub const WRITE_TIMEOUT: Duration = Duration::from_secs(1);

type Job = Box<dyn FnOnce() + Send>;

/// A thread that runs one write at a time. It starts with the first write and then stays, because every
/// activation waits for it.
#[derive(Debug, Default)]
pub struct Worker {
    is_busy: Arc<AtomicBool>,
    jobs: OnceLock<mpsc::Sender<Job>>,
}

impl Worker {
    /// Runs a write to `dir`. It continues after `timeout`, and later calls fail at once until it has ended.
    ///
    /// # Errors
    /// [`StoreError::Hung`], or the error of `write`.
    pub fn write(
        &self,
        dir: &Path,
        timeout: Duration,
        write: impl FnOnce() -> Result<(), StoreError> + Send + 'static,
    ) -> Result<(), StoreError> {
        let result = self.run(timeout, write);
        let result = result.map_err(StoreError::io("start a thread to write to", dir))?;
        result.unwrap_or_else(|| Err(StoreError::Hung { dir: dir.to_owned() }))
    }

    /// Returns the result of `write`, or `None` after `timeout`. The write then continues, and later calls
    /// return `None` at once until it has ended.
    pub(super) fn run<T: Send + 'static>(
        &self,
        timeout: Duration,
        write: impl FnOnce() -> T + Send + 'static,
    ) -> io::Result<Option<T>> {
        if self.is_busy.swap(true, Ordering::AcqRel) {
            return Ok(None);
        }
        let (is_busy, (done, result)) = (self.is_busy.clone(), mpsc::channel());
        let submitted = self.submit(Box::new(move || {
            // The call drops what `write` holds, so a caller with the result may reopen the state directory.
            let result = write();
            is_busy.store(false, Ordering::Release);
            // The caller is gone after a timeout.
            let _ = done.send(result);
        }));
        submitted.inspect_err(|_| self.is_busy.store(false, Ordering::Release))?;
        Ok(result.recv_timeout(timeout).ok())
    }

    /// Queues a job without waiting for it.
    pub(super) fn submit(&self, job: Job) -> io::Result<()> {
        let jobs = match self.jobs.get() {
            Some(jobs) => jobs,
            None => {
                let (jobs, queue) = mpsc::channel::<Job>();
                let thread = std::thread::Builder::new().name("file-writer".to_owned());
                thread.spawn(move || queue.into_iter().for_each(|job| job()))?;
                self.jobs.get_or_init(|| jobs)
            }
        };
        jobs.send(job).map_err(|_| io::Error::other("the thread has ended"))
    }
}
