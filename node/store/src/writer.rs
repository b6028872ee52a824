//! The single writer thread, which commits all queued writes in one transaction and one fsync.

use std::collections::{BTreeSet, VecDeque};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, PoisonError, mpsc};
use std::thread::JoinHandle;
use std::time::Duration;

use cairn_merkle::Digest;

use crate::Inner;
use crate::content::{Kind, remove_if_there};
use crate::error::StoreError;
use crate::write::{Persist, TicketId};

/// Requests in one transaction at most: bounds what one commit holds in memory.
const GROUP_COUNT_MAX: usize = 512;
/// Bytes in one transaction at most, beyond the request that crosses it.
const GROUP_BYTES_MAX: usize = 8 << 20;

/// How often a full disk is looked at again.
const LOOK_AGAIN: Duration = Duration::from_millis(500);

/// How a group of writes ended.
#[derive(Debug)]
pub enum Done {
    /// All of these are durable.
    Durable(Vec<TicketId>),
    /// The disk is full. What was handed over waits, and is durable once there is room.
    Full(StoreError),
    /// A write failed. Nothing is known of what it was about; the writer has stopped for good,
    /// because a failed fsync may have dropped what it was asked to keep.
    Failed(StoreError),
}

/// The writing side of a store.
#[derive(Debug)]
pub struct Writer {
    queue: Option<mpsc::Sender<Vec<Persist>>>,
    thread: Option<JoinHandle<()>>,
    closing: Arc<AtomicBool>,
}

impl Writer {
    pub(super) fn start(
        inner: Arc<Inner>,
        mut done: impl FnMut(Done) + Send + 'static,
    ) -> Result<Writer, StoreError> {
        let (queue, requests) = mpsc::channel();
        let mut waiting = Waiting { requests, next: VecDeque::new() };
        let closing = Arc::new(AtomicBool::new(false));
        let closes = closing.clone();
        let thread = std::thread::Builder::new()
            .name("store-writer".to_owned())
            .spawn(move || {
                while let Some(group) = waiting.group() {
                    let mut is_told = false;
                    while let Err(full) = inner.room_for(&group) {
                        if closes.load(Ordering::Relaxed) {
                            return;
                        }
                        if !std::mem::replace(&mut is_told, true) {
                            done(Done::Full(full));
                        }
                        std::thread::park_timeout(LOOK_AGAIN);
                    }
                    match inner.write_group(&group) {
                        Ok(()) => {
                            done(Done::Durable(group.into_iter().map(|one| one.ticket).collect()));
                        }
                        Err(error) => {
                            done(Done::Failed(error));
                            return;
                        }
                    }
                }
            })
            .map_err(|source| StoreError::Stopped { reason: source.to_string() })?;
        Ok(Writer { queue: Some(queue), thread: Some(thread), closing })
    }

    /// Hand writes over. They become durable in the order in which they are handed over. Those that are
    /// handed over together are one transaction, unless it would be too large or one of them removes files.
    ///
    /// The queue itself is not bounded: the loop stops taking input while more than
    /// `Limits::persists_count_max` are under way.
    ///
    /// # Errors
    /// [`StoreError::Stopped`] after a failed write.
    pub fn persist(&self, persists: Vec<Persist>) -> Result<(), StoreError> {
        let stopped = || StoreError::Stopped { reason: "an earlier write failed".into() };
        let queue = self.queue.as_ref().ok_or_else(stopped)?;
        queue.send(persists).map_err(|_| stopped())
    }

    /// Finish what is queued, unless the disk is full, then end the thread.
    pub fn finish(mut self) {
        self.close();
    }

    fn close(&mut self) {
        self.queue = None;
        if let Some(thread) = self.thread.take() {
            self.closing.store(true, Ordering::Relaxed);
            thread.thread().unpark();
            // A panic in there is a bug, was printed, and leaves nothing to finish.
            let _ = thread.join();
        }
    }
}

impl Drop for Writer {
    fn drop(&mut self) {
        self.close();
    }
}

/// What was handed over and is not in a transaction yet.
struct Waiting {
    requests: mpsc::Receiver<Vec<Persist>>,
    next: VecDeque<Persist>,
}

impl Waiting {
    /// Waits for something to write. `None` once nobody can hand anything over any more.
    fn group(&mut self) -> Option<Vec<Persist>> {
        while self.next.is_empty() {
            self.next.extend(self.requests.recv().ok()?);
        }
        let (mut group, mut bytes, mut removes) = (Vec::new(), 0, false);
        // Files are removed last. What comes after a removal may bring the same content again, so it
        // belongs to the next group.
        while group.len() < GROUP_COUNT_MAX && bytes < GROUP_BYTES_MAX && !removes {
            if self.next.is_empty() {
                self.next.extend(self.requests.try_recv().into_iter().flatten());
            }
            let Some(next) = self.next.pop_front() else { break };
            bytes += next.bytes();
            removes = next.removes();
            group.push(next);
        }
        Some(group)
    }
}

impl Inner {
    fn room_for(&self, group: &[Persist]) -> Result<(), StoreError> {
        self.dir.room_for_write(group.iter().map(Persist::bytes).sum())
    }

    /// Files first, each synced, then their names, then the one transaction that refers to them,
    /// then the removal of what it no longer refers to: a crash at any point leaves at most files
    /// that nothing names.
    pub(super) fn write_group(&self, group: &[Persist]) -> Result<(), StoreError> {
        use cairn_gossip::Write;

        let mut folders = BTreeSet::new();
        for write in group.iter().flat_map(|one| &one.replica) {
            let (kind, digest, bytes) = match write {
                Write::Envelope { digest, bytes } => (Kind::Bundle, digest, bytes),
                Write::Blob { digest, bytes } => (Kind::Fragment, digest, bytes),
                _ => continue,
            };
            self.dir.put(kind, digest, bytes)?;
            folders.insert(kind as u8);
        }
        for spool in group.iter().filter_map(|one| one.spool.as_ref()) {
            spool.place()?;
            folders.insert(Kind::Fragment as u8);
        }
        for kind in [Kind::Bundle, Kind::Fragment] {
            if folders.contains(&(kind as u8)) {
                self.dir.sync(kind)?;
            }
        }
        let rows = |write: &Write| !matches!(write, Write::Envelope { .. } | Write::Blob { .. });
        let any = group.iter().any(|one| !one.core.is_empty() || one.replica.iter().any(rows));
        if any {
            self.commit_group(group)?;
        }
        for write in group.iter().flat_map(|one| &one.replica) {
            if let Write::RemoveBundle { digest, blobs } = write {
                self.remove_files(digest, blobs)?;
            }
        }
        Ok(())
    }

    fn remove_files(&self, digest: &Digest, blobs: &[Digest]) -> Result<(), StoreError> {
        let spared = self.spared.lock().unwrap_or_else(PoisonError::into_inner);
        for blob in blobs.iter().filter(|blob| !spared.contains(*blob)) {
            self.dir.remove(Kind::Fragment, blob)?;
            self.dir.remove_code(blob)?;
        }
        if !spared.contains(digest) {
            self.dir.remove(Kind::Bundle, digest)?;
            remove_if_there(self.dir.path(&format!("images/{digest}.img")))?;
        }
        Ok(())
    }

    fn commit_group(&self, group: &[Persist]) -> Result<(), StoreError> {
        use cairn_gossip::Write;

        self.journal.commit(|tx| {
            for one in group {
                for write in &one.replica {
                    match write {
                        Write::Batch { position, batch } => tx.batch(*position, batch)?,
                        Write::Channel { name, record } => tx.channel(name, record)?,
                        Write::Head(head) => tx.head(head)?,
                        Write::Notice { kind, name, notice } => tx.notice(*kind, name, notice)?,
                        Write::Expire { first, horizon } => tx.forget(*first, *horizon)?,
                        Write::Drop { first, streams, lamport, own, displaced } => {
                            tx.drop_events(*first, own, displaced)?;
                            tx.displace_fetched(displaced)?;
                            tx.skip(*first, streams, *lamport)?;
                        }
                        Write::Evicted(stream, summary) => tx.evicted(stream, summary)?,
                        Write::FetchedKeys(keys) => tx.fetched_keys(keys)?,
                        Write::Forwarded(events) => tx.forwarded(events)?,
                        Write::LogAges(ages) => tx.log_ages(ages)?,
                        Write::Replicated { before } => tx.held(*before)?,
                        Write::DeadLetter { positions } => tx.set_aside(positions)?,
                        Write::EpochAge(age) => tx.epoch_age(*age)?,
                        Write::RemoveBundle { digest, .. } => tx.remove_head(digest)?,
                        Write::Envelope { .. } | Write::Blob { .. } => {}
                    }
                }
                for write in &one.core {
                    match write {
                        cairn_core::Write::Cursor { name, cursor } => tx.cursor(name, cursor)?,
                        cairn_core::Write::Idle { name, idle } => tx.idle(name, *idle)?,
                        cairn_core::Write::Owner { name, owner } => tx.owner(name, owner)?,
                        cairn_core::Write::RemoveConsumer { name } => tx.remove_consumer(name)?,
                        cairn_core::Write::Activations { channel, records } => {
                            tx.activations(channel, records)?;
                        }
                    }
                }
            }
            Ok(())
        })
    }
}
