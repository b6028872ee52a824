//! A thread for writes whose caller must not hang.

use std::io;
use std::sync::atomic::AtomicBool;
use std::sync::{OnceLock, mpsc};

type Job = Box<dyn FnOnce() + Send>;

/// A thread that runs one write at a time. It starts with the first write and then stays, because every
/// activation waits for it.
#[derive(Debug, Default)]
pub(super) struct Worker {
    pub(super) is_busy: AtomicBool,
    jobs: OnceLock<mpsc::Sender<Job>>,
}

impl Worker {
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
