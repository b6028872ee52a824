//! The single writer thread, which commits all queued writes in one transaction and one fsync.

use std::collections::{BTreeSet, VecDeque};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::mpsc::RecvTimeoutError;
use std::sync::{Arc, PoisonError, mpsc};
use std::thread::JoinHandle;
use std::time::Duration;

use cairn_merkle::Digest;

use crate::Inner;
use crate::content::{Kind, remove_if_exists};
use crate::error::StoreError;
use crate::journal::wal::Wal;
use crate::write::{Persist, TicketId};

/// Maximum number of requests per transaction, which bounds the memory of a commit.
const GROUP_COUNT_MAX: usize = 512;
/// Maximum size of a transaction. The last request may exceed it.
const GROUP_BYTES_MAX: usize = 8 << 20;

/// Interval between free-space checks while the disk is full.
const DISK_POLL_INTERVAL: Duration = Duration::from_millis(500);

#[derive(Debug)]
pub enum CommitResult {
    /// The writes with these tickets are durable.
    Durable(Vec<TicketId>),
    /// The disk is full. Submitted writes stay queued until there is free space.
    Full(StoreError),
    /// A write failed, and its effect on disk is unknown. The writer has stopped permanently, because a
    /// failed fsync may have dropped dirty pages.
    Failed(StoreError),
}

#[derive(Debug)]
pub struct Writer {
    queue: Option<mpsc::Sender<Vec<Persist>>>,
    thread: Option<JoinHandle<()>>,
    closing: Arc<AtomicBool>,
}

impl Writer {
    pub(super) fn start(
        inner: Arc<Inner>,
        wal_idle_after: Duration,
        mut done: impl FnMut(CommitResult) + Send + 'static,
    ) -> Result<Writer, StoreError> {
        let (queue, requests) = mpsc::channel();
        let pending = Pending { requests, next: VecDeque::new() };
        let closing = Arc::new(AtomicBool::new(false));
        let is_closing = closing.clone();
        let thread = std::thread::Builder::new()
            .name("store-writer".to_owned())
            .spawn(move || {
                let wal = Wal::new(&inner.journal, inner.dir.root(), wal_idle_after);
                if let Err(error) = inner.write_all(pending, wal, &is_closing, &mut done) {
                    done(CommitResult::Failed(error));
                }
            })
            .map_err(|source| StoreError::Stopped { reason: source.to_string() })?;
        Ok(Writer { queue: Some(queue), thread: Some(thread), closing })
    }

    /// Submits writes, which become durable in submission order. Writes that are submitted together share a
    /// transaction, unless it would be too large or one of them removes files.
    ///
    /// The queue is unbounded, but the event loop stops accepting input while more than
    /// `Limits::persists_count_max` writes are in flight.
    ///
    /// # Errors
    /// [`StoreError::Stopped`] after a failed write.
    pub fn persist(&self, persists: Vec<Persist>) -> Result<(), StoreError> {
        let stopped = || StoreError::Stopped { reason: "an earlier write failed".into() };
        let queue = self.queue.as_ref().ok_or_else(stopped)?;
        queue.send(persists).map_err(|_| stopped())
    }

    /// Flushes the queue, unless the disk is full, and joins the thread.
    pub fn finish(mut self) {
        self.close();
    }

    fn close(&mut self) {
        self.queue = None;
        if let Some(thread) = self.thread.take() {
            self.closing.store(true, Ordering::Relaxed);
            thread.thread().unpark();
            // A panic in the thread was already printed, and leaves nothing to flush.
            let _ = thread.join();
        }
    }
}

impl Drop for Writer {
    fn drop(&mut self) {
        self.close();
    }
}

/// Submitted writes that are not in a transaction yet.
struct Pending {
    requests: mpsc::Receiver<Vec<Persist>>,
    next: VecDeque<Persist>,
}

impl Pending {
    /// Blocks until there is a group to commit. Fails after `timeout`, or once the queue is closed and empty.
    fn next_group(&mut self, timeout: Option<Duration>) -> Result<Vec<Persist>, RecvTimeoutError> {
        while self.next.is_empty() {
            self.next.extend(match timeout {
                Some(timeout) => self.requests.recv_timeout(timeout)?,
                None => self.requests.recv()?,
            });
        }
        let (mut group, mut bytes, mut removes) = (Vec::new(), 0, false);
        // Files are removed last, so a removal ends the group: a later write may add the same content again.
        while group.len() < GROUP_COUNT_MAX && bytes < GROUP_BYTES_MAX && !removes {
            if self.next.is_empty() {
                self.next.extend(self.requests.try_recv().into_iter().flatten());
            }
            let Some(next) = self.next.pop_front() else { break };
            bytes += next.size_bytes();
            removes = next.removes_files();
            group.push(next);
        }
        Ok(group)
    }
}

impl Inner {
    /// Commits groups until the queue is closed or a write fails.
    fn write_all(
        &self,
        mut pending: Pending,
        mut wal: Wal<'_>,
        is_closing: &AtomicBool,
        done: &mut impl FnMut(CommitResult),
    ) -> Result<(), StoreError> {
        loop {
            let group = match pending.next_group(wal.idle_timeout()) {
                Ok(group) => group,
                Err(reason) => {
                    if self.make_room(0).is_ok() {
                        wal.deactivate()?;
                    }
                    match reason {
                        RecvTimeoutError::Timeout => continue,
                        RecvTimeoutError::Disconnected => return Ok(()),
                    }
                }
            };
            let mut is_reported = false;
            let bytes = group.iter().map(Persist::size_bytes).sum();
            self.swap.add_content(group.iter().map(Persist::content_bytes).sum());
            self.swap.claim(bytes);
            while let Err(full) = self.make_room(bytes) {
                if is_closing.load(Ordering::Relaxed) {
                    return Ok(());
                }
                if !std::mem::replace(&mut is_reported, true) {
                    done(CommitResult::Full(full));
                }
                std::thread::park_timeout(DISK_POLL_INTERVAL);
            }
            self.write_group(&group, &mut wal)?;
            self.swap.claim(0);
            done(CommitResult::Durable(group.into_iter().map(|one| one.ticket).collect()));
        }
    }

    /// Fsyncs the new files and their directories, commits the transaction that refers to them, and then
    /// removes obsolete files. A crash at any point leaves at worst unreferenced files.
    fn write_group(&self, group: &[Persist], wal: &mut Wal<'_>) -> Result<(), StoreError> {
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
            spool.install()?;
            folders.insert(Kind::Fragment as u8);
        }
        for kind in [Kind::Bundle, Kind::Fragment] {
            if folders.contains(&(kind as u8)) {
                self.dir.sync(kind)?;
            }
        }
        let is_row = |write: &Write| !matches!(write, Write::Envelope { .. } | Write::Blob { .. });
        let has_rows =
            group.iter().any(|one| !one.core.is_empty() || one.replica.iter().any(is_row));
        if has_rows {
            Self::commit_group(group, wal)?;
        }
        for write in group.iter().flat_map(|one| &one.replica) {
            if let Write::RemoveBundle { digest, blobs } = write {
                self.remove_files(digest, blobs)?;
            }
        }
        Ok(())
    }

    fn remove_files(&self, digest: &Digest, blobs: &[Digest]) -> Result<(), StoreError> {
        let pinned = self.pinned.lock().unwrap_or_else(PoisonError::into_inner);
        for blob in blobs.iter().filter(|blob| !pinned.contains(*blob)) {
            self.dir.remove(Kind::Fragment, blob)?;
            self.dir.remove_code(blob)?;
        }
        if !pinned.contains(digest) {
            self.dir.remove(Kind::Bundle, digest)?;
            remove_if_exists(self.dir.path(&format!("images/{digest}.img")))?;
        }
        Ok(())
    }

    fn commit_group(group: &[Persist], wal: &mut Wal<'_>) -> Result<(), StoreError> {
        use cairn_gossip::Write;

        wal.commit(group, |tx| {
            for persist in group {
                for write in &persist.replica {
                    match write {
                        Write::Batch { position, batch } => tx.put_batch(*position, batch)?,
                        Write::Channel { name, record } => tx.put_channel(name, record)?,
                        Write::Head(head) => tx.put_head(head)?,
                        Write::Notice { kind, name, notice } => {
                            tx.put_notice(*kind, name, notice)?
                        }
                        Write::Expire { first, horizon } => tx.expire(*first, *horizon)?,
                        Write::Drop { first, streams: incarnations, lamport, own, displaced } => {
                            tx.evict_events(*first, own, displaced)?;
                            tx.remove_fetched_keys(displaced)?;
                            tx.skip_to(*first, incarnations, *lamport)?;
                        }
                        Write::Evicted(stream, summary) => tx.put_evicted(stream, summary)?,
                        Write::FetchedKeys(keys) => tx.put_fetched_keys(keys)?,
                        Write::Forwarded(events) => tx.set_forwarded(events)?,
                        Write::LogAges(ages) => tx.set_log_ages(ages)?,
                        Write::Replicated { before } => tx.set_replicated(*before)?,
                        Write::DeadLetter { positions: offsets } => tx.dead_letter(offsets)?,
                        Write::EpochAge(age) => tx.set_epoch_age(*age)?,
                        Write::RemoveBundle { digest, .. } => tx.remove_head(digest)?,
                        Write::Envelope { .. } | Write::Blob { .. } => {}
                    }
                }
                for write in &persist.core {
                    match write {
                        cairn_core::Write::Cursor { name, cursor } => {
                            tx.put_cursor(name, cursor)?
                        }
                        cairn_core::Write::ResetCursor { name } => tx.reset_cursor(name)?,
                        cairn_core::Write::Idle { name, idle } => tx.set_idle(name, *idle)?,
                        cairn_core::Write::Owner { name, owner } => tx.set_owner(name, owner)?,
                        cairn_core::Write::Privilege { name, privilege } => {
                            tx.set_privilege(name, privilege)?
                        }
                        cairn_core::Write::RemoveConsumer { name } => tx.remove_consumer(name)?,
                        cairn_core::Write::Activations { channel, records } => {
                            tx.put_activations(channel, records)?;
                        }
                    }
                }
            }
            Ok(())
        })
    }
}
