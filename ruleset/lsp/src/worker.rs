//! The thread that runs tests without blocking the session.

use std::io;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::mpsc::{SyncSender, sync_channel};

use crate::Event;
use crate::job::{Job, Report};

/// An update on the worker's current job.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum WorkerEvent {
    Percent(u32),
    /// The job has ended and the worker is idle.
    Ended(JobResult),
}

#[derive(Debug, PartialEq, Eq)]
pub(super) enum JobResult {
    Done(Report),
    /// The job was canceled.
    Stopped,
    /// The job hit a bug in Cairn.
    Panicked,
}

/// A detached thread that runs one job at a time. Dropping the handle cancels the job and ends the thread.
pub(super) struct Worker {
    jobs: SyncSender<(Job, Arc<AtomicBool>)>,
    /// Cleared to cancel the most recent job.
    keep_going: Arc<AtomicBool>,
}

impl Worker {
    /// Spawns the thread. It reports to `events`, and blocks while that channel is full.
    pub(super) fn spawn(events: SyncSender<Event>) -> io::Result<Worker> {
        // One slot, for a job that is submitted before the thread is back at `recv`.
        let (jobs, receive) = sync_channel::<(Job, Arc<AtomicBool>)>(1);
        std::thread::Builder::new().name("lsp-test".into()).spawn(move || {
            for (job, keep_going) in receive {
                // Sending fails only after the session has ended.
                let emit = |event: WorkerEvent| drop(events.send(Event::Worker(event)));
                let run = || {
                    job.run(&|| keep_going.load(Ordering::Relaxed), &mut |p| {
                        emit(WorkerEvent::Percent(p))
                    })
                };
                // Catch panics, so that the session survives and the request gets a response.
                emit(WorkerEvent::Ended(match catch_unwind(AssertUnwindSafe(run)) {
                    Ok(Some(report)) => JobResult::Done(report),
                    Ok(None) => JobResult::Stopped,
                    Err(_) => JobResult::Panicked,
                }));
            }
        })?;
        Ok(Worker { jobs, keep_going: Arc::default() })
    }

    /// Submits a job. The previous job must have ended, which guarantees a free slot.
    pub(super) fn start(&mut self, job: Job) {
        self.keep_going = Arc::new(AtomicBool::new(true));
        let sent = self.jobs.try_send((job, self.keep_going.clone()));
        debug_assert!(sent.is_ok(), "one job at a time");
    }

    /// Asks the current job to stop at its next cancellation check.
    pub(super) fn stop(&self) {
        self.keep_going.store(false, Ordering::Relaxed);
    }
}

impl Drop for Worker {
    fn drop(&mut self) {
        self.stop();
    }
}
