//! An agent's durable state: the journal and the content files.
//!
//! A redb database holds small, ordered data (the event log, directives, heads, cursors, activations);
//! envelopes and fragments are files named by digest. A single writer thread commits all queued writes in
//! one transaction and one fsync; frequent events go through a write-ahead log. Reads never wait for it.
//!
//! A bundle's *envelope* is its signed manifest, its *fragments* are its content, and its *head* is the
//! signed announcement of its version. A *directive* is a channel's signed desired state. An *epoch* is a
//! cluster-wide period of about a day, by which event metadata expires.
//!
//! Recovery is a pure function of what is on disk. Write ordering guarantees this: a file is synced before
//! its directory entry, the entry before the transaction that refers to it, and a file is removed only
//! after the transaction that drops the reference. A failed write is fatal: nothing more is acknowledged,
//! the agent stops, and the next start recovers from disk. A full disk only pauses writes.
//!
//! This crate is internal to Cairn: its API can change in any release.
#![allow(
    clippy::disallowed_methods,
    clippy::disallowed_types,
    reason = "an I/O crate: it uses the real clock and the system's random source"
)]

mod content;
mod dir;
mod dry_run;
mod error;
mod free_space;
mod hang;
mod journal;
pub mod node_key;
mod record;
mod spool;
mod swap;
#[cfg(test)]
mod tests;
mod worker;
mod write;
mod writer;

use std::collections::BTreeSet;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::atomic::AtomicBool;
use std::sync::{Arc, Mutex, PoisonError};

use bytes::Bytes;
use cairn_core::Recovered;
use cairn_gossip::{BundleHead, NodeId, Paged, Paging, SignedBatch, SignedDirective};
use cairn_merkle::Digest;

use content::remove_if_exists;
use journal::Journal;
use swap::SwapFile;

pub use crate::journal::retained::DeadLetterKey;
#[cfg(any(test, fuzzing))]
pub use crate::journal::wal::fuzz::fuzz_wal;
pub use content::OpenEnvelope;
pub use dir::{KEYS_LIST, StateDir};
pub use dir::{check_modes, create_dir, is_locked, sync_dir, write_file};
pub use dry_run::{check_writable_dir, dry_run};
pub use error::StoreError;
pub use free_space::release_reserve;
pub use spool::Spool;
pub use worker::{WRITE_TIMEOUT, Worker};
pub use write::{Persist, TicketId};
pub use writer::{CommitResult, Writer};

/// Renames the node key, so that the next start generates a new one. This is the last step of retiring a key:
/// the database must record the retirement first, so that the key is not reused after a crash.
fn quarantine_key(dir: &StateDir, name: &str) -> Result<(), StoreError> {
    let key = dir.path("origin.key");
    std::fs::rename(&key, dir.path(name)).map_err(StoreError::io("rename", &key))?;
    sync_dir(dir.root())
}

/// redb detects only some corruption, and panics on the rest.
fn catch_corruption<T>(read: impl FnOnce() -> Result<T, StoreError>) -> Result<T, StoreError> {
    catch_unwind(AssertUnwindSafe(read)).unwrap_or_else(|_| {
        let reason = "the database cannot be opened".to_owned();
        Err(StoreError::Damaged { table: "all", key: String::new(), reason })
    })
}

/// The state of one agent on disk. Cheap to clone; all clones read, one [`Writer`] writes.
#[derive(Clone)]
pub struct Store {
    inner: Arc<Inner>,
}

struct Inner {
    journal: Arc<Journal>,
    swap: Arc<SwapFile>,
    /// See [`Store::pin`].
    pinned: Mutex<BTreeSet<Digest>>,
    /// See [`Store::set_hung`].
    is_hung: AtomicBool,
    /// Dropped last, so that the database is closed before the directory is unlocked.
    dir: Arc<StateDir>,
}

impl Store {
    /// Durably increments the start count, then recovers the stored state, apart from the events. `node` is the id of the node key.
    ///
    /// Envelopes are verified again with `open`, and fragments are rehashed. Invalid files and corrupt
    /// records are removed, and fetched again from peers. Worse database corruption is an error: see
    /// [`Store::reinitialize`].
    pub fn open(
        dir: Arc<StateDir>,
        node: NodeId,
        open: OpenEnvelope<'_>,
    ) -> Result<(Store, Recovered), StoreError> {
        release_reserve(dir.root());
        let swap = SwapFile::new(&dir.path("tmp"));
        let (journal, recorded) = catch_corruption(|| Journal::open(dir.root(), node))?;
        // The database may be new, and its directory entry must be as durable as its content.
        sync_dir(dir.root())?;
        dir.ensure_reserve()?;
        let (bundles, blobs) = dir.recover(open)?;
        swap.add_content(blobs.values().map(|bytes| *bytes as usize).sum());
        let replica = cairn_gossip::Recovered {
            node,
            former_ids: recorded.meta.former_ids,
            boot: cairn_gossip::id::boot(recorded.meta.starts, rand::random()),
            // The agent keeps its peers in a file of its own.
            had_peers: false,
            epoch_age: recorded.meta.epoch_age,
            log_first: recorded.meta.log_first,
            log: Paged::new(Paging::default()),
            dropped: Vec::new(),
            dropped_keys: Paged::new(Paging::default()),
            evicted: Default::default(),
            fetched_keys: Default::default(),
            forwarded: recorded.meta.forwarded,
            lamport: recorded.meta.lamport,
            log_ages: recorded.meta.log_ages,
            replicated_before: recorded.meta.replicated_before,
            channels: recorded.channels,
            notices: recorded.notices,
            heads: recorded.heads,
            bundles,
            blobs,
        };
        let recovery = Recovered {
            replica,
            cursors: recorded.cursors,
            idle: recorded.idle,
            owners: recorded.owners,
            privileges: recorded.privileges,
            activations: recorded.activations,
            // The agent keeps it in a file of its own.
            lineage: Default::default(),
        };
        let journal = Arc::new(journal);
        let inner = Inner { dir, journal, swap, pinned: Mutex::default(), is_hung: false.into() };
        Ok((Store { inner: Arc::new(inner) }, recovery))
    }

    /// Adds the events to what [`Store::open`] has recovered. That can take many seconds. Call it before
    /// [`Store::writer`].
    ///
    /// # Errors
    /// As [`Store::open`].
    pub fn read_events(&self, recovered: &mut Recovered) -> Result<(), StoreError> {
        let Inner { journal, swap, .. } = &*self.inner;
        let paging = Paging { swap: Some(swap.clone()), ..Paging::default() };
        let read = catch_corruption(|| journal.read_events(&mut recovered.replica, paging));
        if read.as_ref().is_err_and(StoreError::is_corruption) {
            // Closing a database writes to it, and would panic again.
            std::mem::forget(Arc::clone(journal));
        }
        read
    }

    /// Recovers from an error of [`Store::open`] or [`Store::read_events`]. A corrupt database is quarantined and replaced, and the
    /// node key is retired, because its start counter is lost. Also completes an interrupted key retirement.
    ///
    /// # Errors
    /// `error` itself if it is of any other kind, or an I/O or database error.
    pub fn reinitialize(error: StoreError, dir: &StateDir, node: NodeId) -> Result<(), StoreError> {
        if matches!(error, StoreError::Retired { .. }) {
            return quarantine_key(dir, "origin.key.retired");
        }
        if !error.is_corruption() {
            return Err(error);
        }
        let (path, quarantine) = (dir.path("cairn.redb"), dir.path("cairn.redb.damaged"));
        let new = dir.path("tmp");
        Journal::open_unchecked(&new)?.commit(|tx| tx.retire_node(Some(node)))?;
        remove_if_exists(quarantine.clone())?;
        // Link first, so that a crash always leaves a database. Some file systems have no hard links.
        std::fs::hard_link(&path, &quarantine)
            .or_else(|_| std::fs::copy(&path, &quarantine).map(drop))
            .map_err(StoreError::io("link", &path))?;
        std::fs::rename(new.join("cairn.redb"), &path).map_err(StoreError::io("replace", &path))?;
        // There may be no write-ahead log, and the new database ignores one that remains.
        let _ = std::fs::rename(dir.path(journal::wal::FILE), dir.path("cairn.wal.damaged"));
        sync_dir(dir.root())?;
        tracing::error!(
            %error, aside = %quarantine.display(),
            "database is corrupt; this node starts with a new key and resynchronizes from its \
             peers; events that only it had remain in the quarantined file"
        );
        quarantine_key(dir, "origin.key.retired")
    }

    /// Quarantines a corrupt node key, so that a new one can be generated. The former node id is kept, as by
    /// [`Store::retire_key`].
    pub fn discard_key(dir: &StateDir) -> Result<(), StoreError> {
        let journal = Journal::open_unchecked(dir.root());
        match journal.and_then(|journal| journal.commit(|tx| tx.retire_node(None))) {
            // `Store::open` reports the corruption.
            Err(error) if error.is_corruption() => {}
            done => done?,
        }
        quarantine_key(dir, "origin.key.damaged")
    }

    /// Discards the stored cursors, and keeps their names. Call it before [`Store::writer`].
    pub fn reset_cursors(&self, recovered: &mut Recovered) -> Result<(), StoreError> {
        self.inner.journal.commit(|tx| tx.reset_cursors())?;
        for name in std::mem::take(&mut recovered.cursors).into_keys() {
            recovered.idle.entry(name).or_default();
        }
        Ok(())
    }

    /// Starts the single writer. `done` is called on its thread.
    pub fn writer(
        &self,
        done: impl FnMut(CommitResult) + Send + 'static,
    ) -> Result<Writer, StoreError> {
        Writer::start(self.inner.clone(), journal::wal::IDLE_AFTER, done)
    }

    /// Retires a key that another node also uses, so that the next start generates a new one. The former node
    /// id is kept for its idempotency keys.
    pub fn retire_key(&self) -> Result<(), StoreError> {
        self.inner.journal.commit(|tx| tx.retire_node(None))?;
        quarantine_key(&self.inner.dir, "origin.key.retired")
    }

    /// Keeps the files of these digests (bundles, fragments, images, machine code) even if their bundle is
    /// removed, because they still serve reads. Applies until the next call; a later start removes leftovers.
    pub fn pin(&self, digests: BTreeSet<Digest>) {
        *self.inner.pinned.lock().unwrap_or_else(PoisonError::into_inner) = digests;
    }

    /// Returns the error if an index page could not be read, which invalidates the state machine's later outputs.
    pub fn index_failure(&self) -> Option<&StoreError> {
        self.inner.swap.failure()
    }

    pub fn dir(&self) -> &Arc<StateDir> {
        &self.inner.dir
    }

    /// Reads the batch at an offset of the local log.
    pub fn batch(&self, position: u64) -> Result<Option<SignedBatch>, StoreError> {
        Ok(self.batches(&[position])?.pop())
    }

    /// Reads the batches at these offsets in one transaction, omitting any that were evicted meanwhile.
    pub fn batches(&self, offsets: &[u64]) -> Result<Vec<SignedBatch>, StoreError> {
        self.inner.journal.batches(offsets)
    }

    /// Returns the dead-lettered batches, oldest first: local events still unreplicated when their epoch
    /// expired.
    pub fn dead_letters(&self) -> Result<Vec<(DeadLetterKey, SignedBatch)>, StoreError> {
        self.inner.journal.dead_letters()
    }

    /// Deletes a dead-lettered batch. Blocks until durable.
    pub fn remove_dead_letter(&self, key: DeadLetterKey) -> Result<(), StoreError> {
        self.journal_with_space()?.remove_dead_letter(key)
    }

    /// Returns the directives received for a channel, newest first; at most 1,000.
    pub fn history(&self, channel: &str) -> Result<Vec<SignedDirective>, StoreError> {
        self.history_from(channel, 0)
    }

    /// Like [`Store::history`], without the directives before a generation.
    pub fn history_from(
        &self,
        channel: &str,
        generation: u64,
    ) -> Result<Vec<SignedDirective>, StoreError> {
        self.inner.journal.history(channel, generation)
    }

    /// Adds directives for the generations missing from a channel's history. Blocks until durable.
    pub fn restore_history(
        &self,
        channel: &str,
        directives: &[SignedDirective],
    ) -> Result<(), StoreError> {
        self.journal_with_space()?.commit(|tx| tx.restore_history(channel, directives))
    }

    /// Returns the heads of the bundles that are kept here.
    pub fn heads(&self) -> Result<Vec<BundleHead>, StoreError> {
        self.inner.journal.heads()
    }

    /// Returns the head of any version that this node has seen, even if its bundle is no longer retained.
    pub fn version(&self, ruleset: &str, version: &str) -> Result<Option<BundleHead>, StoreError> {
        self.inner.journal.version(ruleset, version)
    }

    /// Returns the heads of all versions that this node has seen.
    pub fn versions(&self) -> Result<Vec<BundleHead>, StoreError> {
        self.inner.journal.versions()
    }

    /// Records versions learned from another source. Blocks until durable.
    pub fn insert_versions(&self, heads: &[BundleHead]) -> Result<(), StoreError> {
        self.journal_with_space()?.insert_versions(heads)
    }

    /// Returns the journal for a write that bypasses the [`Writer`]. After a commit that runs out of space the
    /// database refuses all others, which would stop the agent.
    fn journal_with_space(&self) -> Result<&Journal, StoreError> {
        self.inner.make_room(0).map(|()| &*self.inner.journal)
    }

    /// Reads an envelope; `None` if it is not stored.
    pub fn envelope(&self, digest: &Digest) -> Result<Option<Bytes>, StoreError> {
        self.inner.dir.envelope(digest)
    }

    /// Reads a fragment and verifies its digest; `None` if it is not stored.
    pub fn fragment(&self, digest: &Digest) -> Result<Option<Bytes>, StoreError> {
        self.inner.dir.fragment(digest)
    }

    /// Reads a byte range of an envelope or fragment, and returns it with the total length.
    pub fn read_range(
        &self,
        digest: &Digest,
        offset: u32,
        length: u32,
    ) -> Result<Option<(u32, Bytes)>, StoreError> {
        self.inner.dir.read_range(digest, offset, length)
    }
}
