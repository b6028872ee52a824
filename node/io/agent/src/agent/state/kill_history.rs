//! `STATE/kills/`: a controller's [history of kill switches](cairn_control::records::kill::history).
//!
//! A thread of its own writes it after a kill is in effect, so a slow or full disk delays and fails nothing.

use std::collections::BTreeSet;
use std::fs::{self, DirBuilder};
use std::io;
use std::os::unix::fs::DirBuilderExt as _;
use std::path::{Path, PathBuf};
use std::sync::mpsc::{self, SyncSender};
use std::time::Duration;

use cairn_control::records::kill::Record;
use cairn_control::records::kill::history::{self, KILLS_MAX};
use cairn_platform::Replacement;
use cairn_store::Store;
use tokio::sync::oneshot;

const DIRECTORY: &str = "kills";
/// Hidden, so that it is no entry.
const TEMPORARY: &str = ".new";
/// Time that a reader waits for the records in the queue.
const FLUSH_TIMEOUT: Duration = Duration::from_secs(2);

enum Job {
    Write(Box<Record>),
    Flush(oneshot::Sender<()>),
}

/// The thread ends with the last clone.
#[derive(Clone)]
pub(crate) struct KillHistory {
    path: PathBuf,
    jobs: SyncSender<Job>,
}

impl KillHistory {
    pub(crate) fn start(store: &Store) -> KillHistory {
        // A restore may queue every register's records at once.
        let (path, (jobs, queue)) =
            (store.dir().path(DIRECTORY), mpsc::sync_channel(8 * KILLS_MAX));
        let directory = path.clone();
        let work = move || {
            for job in queue {
                match job {
                    Job::Flush(done) => _ = done.send(()),
                    Job::Write(record) => write(&directory, &record).unwrap_or_else(|error| {
                        let rule = &record.kill.rule;
                        tracing::warn!(rule, %error, "cannot add a kill switch to the audit history");
                    }),
                }
            }
        };
        if let Err(error) = std::thread::Builder::new().name("kill-history".to_owned()).spawn(work)
        {
            tracing::warn!(%error, "cannot record kill switches in the audit history");
        }
        KillHistory { path, jobs }
    }

    /// Queues a verified record. One that the history already has changes nothing.
    pub(crate) fn add(&self, record: &Record) {
        if self.jobs.try_send(Job::Write(Box::new(record.clone()))).is_err() {
            tracing::warn!(
                rule = record.kill.rule,
                "a kill switch is missing from the audit history"
            );
        }
    }

    /// Returns the records, newest first, including those added so far.
    pub(crate) async fn read(&self) -> Vec<Record> {
        let (done, flushed) = oneshot::channel();
        if self.jobs.try_send(Job::Flush(done)).is_ok() {
            let _ = tokio::time::timeout(FLUSH_TIMEOUT, flushed).await;
        }
        let path = self.path.clone();
        let read = move || {
            let read = |name: String| history::decode(&name, &fs::read(path.join(&name)).ok()?);
            names(&path).into_iter().rev().filter_map(read).collect()
        };
        tokio::task::spawn_blocking(read).await.unwrap_or_default()
    }
}

fn names(directory: &Path) -> BTreeSet<String> {
    let entries = fs::read_dir(directory).into_iter().flatten().flatten();
    let names = entries.filter_map(|entry| entry.file_name().into_string().ok());
    names.filter(|name| name != TEMPORARY).collect()
}

fn write(directory: &Path, record: &Record) -> io::Result<()> {
    let (name, value) = history::entry(record);
    let target = directory.join(name);
    if fs::read(&target).is_ok_and(|stored| stored == value) {
        return Ok(());
    }
    if !directory.is_dir() {
        DirBuilder::new().mode(0o700).create(directory)?;
    }
    Replacement::named(TEMPORARY, &target, &value)?.commit_durably()?;
    let all = names(directory);
    history::expired(&all, &all)
        .into_iter()
        .try_for_each(|name| fs::remove_file(directory.join(name)))
}

#[cfg(test)]
mod tests {
    use cairn_control::records::kill::Kill;
    use cairn_gossip::Signature;
    use cairn_gossip::notice::Signed;

    use super::*;

    #[test]
    fn a_full_history_drops_its_oldest_record() {
        let directory = tempfile::tempdir().unwrap();
        let records = Vec::from_iter((0..=KILLS_MAX as u64).map(|time_ms| {
            let body = Kill { time_ms, ..Kill::default() }.encode().unwrap();
            Record::new(Signed { body, key: [0; 32], signature: Signature::default() }).unwrap()
        }));
        for (name, value) in records[..KILLS_MAX].iter().map(history::entry) {
            fs::write(directory.path().join(name), value).unwrap();
        }
        write(directory.path(), &records[KILLS_MAX]).unwrap();
        let kept = records[1..].iter().map(|record| history::entry(record).0);
        assert_eq!(names(directory.path()), kept.collect());
    }
}
