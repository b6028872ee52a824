//! An agent's durable state: the journal and the content files.
//!
//! A redb database holds small, ordered data (the event log, directives, heads, cursors, activations);
//! envelopes and fragments are files named by digest. A single writer thread commits all queued writes in
//! one transaction and one fsync. Reads never wait for it.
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
mod error;
mod free_space;
mod journal;
pub mod node_key;
mod record;
mod spool;
mod swap;
#[cfg(test)]
mod tests;
mod write;
mod writer;

use std::collections::BTreeSet;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::{Arc, Mutex, PoisonError};

use bytes::Bytes;
use cairn_core::Recovered;
use cairn_gossip::{BundleHead, NodeId, Paging, SignedBatch, SignedDirective};
use cairn_merkle::Digest;

use content::remove_if_there;
use journal::Journal;
use swap::SwapFile;

pub use crate::journal::retained::AsideKey;
pub use content::OpenEnvelope;
pub use dir::{KEYS_LIST, StateDir};
pub use dir::{check_modes, create_dir, is_held, sync_dir, write_file};
pub use error::StoreError;
pub use free_space::make_room;
pub use spool::Spool;
pub use write::{Persist, TicketId};
pub use writer::{Done, Writer};

/// The last step of giving a key up: from then on the next start draws a new one. The database says before
/// that it is no longer this node's, so that nobody goes on with it after a crash.
fn put_key_aside(dir: &StateDir, aside: &str) -> Result<(), StoreError> {
    let key = dir.path("origin.key");
    std::fs::rename(&key, dir.path(aside)).map_err(StoreError::io("rename", &key))?;
    sync_dir(dir.root())
}

/// The state of one agent on disk. Cheap to clone; all clones read, one [`Writer`] writes.
#[derive(Clone)]
pub struct Store {
    inner: Arc<Inner>,
}

struct Inner {
    dir: Arc<StateDir>,
    journal: Journal,
    swap: Arc<SwapFile>,
    /// See [`Store::spare`].
    spared: Mutex<BTreeSet<Digest>>,
}

impl Store {
    /// Read what is on disk, once this start is counted there. `node` is the key's.
    ///
    /// Envelopes are opened again with `open` and fragments hashed again; what does not hold is
    /// removed and comes back from the peers. So do records that the disk changed. A database that is
    /// damaged beyond that is an error: see [`Store::begin_again`].
    pub fn open(
        dir: Arc<StateDir>,
        node: NodeId,
        open: OpenEnvelope<'_>,
    ) -> Result<(Store, Recovered), StoreError> {
        make_room(dir.root());
        let swap = SwapFile::new(&dir.path("tmp"));
        let paging = Paging { swap: Some(swap.clone()), ..Paging::default() };
        // The database checks a part of what it reads, and gives up with a panic on the rest.
        let opened = catch_unwind(AssertUnwindSafe(|| Journal::open(dir.root(), node, paging)));
        let (journal, recorded) = opened.unwrap_or_else(|_| {
            let (table, key, reason) =
                ("all", String::new(), "the database cannot be opened".to_owned());
            Err(StoreError::Damaged { table, key, reason })
        })?;
        // The database may have been made just now: its name must last as long as what is in it.
        sync_dir(dir.root())?;
        dir.keep_reserve()?;
        let (bundles, blobs) = dir.recover(open)?;
        let replica = cairn_gossip::Recovered {
            node,
            former: recorded.meta.former,
            boot: cairn_gossip::id::boot(recorded.meta.starts, rand::random()),
            epoch_age: recorded.meta.epoch_age,
            log_first: recorded.meta.log_first,
            log: recorded.log,
            dropped: recorded.dropped,
            dropped_keys: recorded.dropped_keys,
            evicted: journal.evicted()?,
            fetched_keys: journal.fetched_keys()?,
            forwarded: recorded.meta.forwarded,
            lamport: recorded.meta.lamport,
            log_ages: recorded.meta.log_ages,
            replicated: recorded.meta.held,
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
            activations: recorded.activations,
        };
        let inner = Inner { dir, journal, swap, spared: Mutex::default() };
        Ok((Store { inner: Arc::new(inner) }, recovery))
    }

    /// After [`Store::open`] found the database damaged: puts it aside and begins a new one, for a node
    /// of another key, because how often this one was started is lost. Also what is left to do when the
    /// key was given up and the agent ended before a new one could be drawn. Any other error is handed back.
    ///
    /// # Errors
    /// `error`, or what stands in the way.
    pub fn begin_again(error: StoreError, dir: &StateDir, node: NodeId) -> Result<(), StoreError> {
        if matches!(error, StoreError::Retired { .. }) {
            return put_key_aside(dir, "origin.key.retired");
        }
        if !error.is_damage() {
            return Err(error);
        }
        let (path, aside) = (dir.path("cairn.redb"), dir.path("cairn.redb.damaged"));
        let new = dir.path("tmp");
        Journal::of(&new)?.commit(|tx| tx.forget_node(Some(node)))?;
        remove_if_there(aside.clone())?;
        // Whoever is stopped here finds one of the two at the next start, never none. Some file systems have
        // no links.
        std::fs::hard_link(&path, &aside)
            .or_else(|_| std::fs::copy(&path, &aside).map(drop))
            .map_err(StoreError::io("link", &path))?;
        std::fs::rename(new.join("cairn.redb"), &path).map_err(StoreError::io("replace", &path))?;
        sync_dir(dir.root())?;
        tracing::error!(
            %error, aside = %aside.display(),
            "database is corrupt; this node starts with a new key and resynchronizes from its \
             peers; events that only it had remain in the quarantined file"
        );
        put_key_aside(dir, "origin.key.retired")
    }

    /// The key of a state directory is lost: puts what is left of it aside, so that a new one may be drawn.
    /// What the node was called is remembered, as by [`Store::retire_key`].
    ///
    /// # Errors
    /// What stands in the way.
    pub fn disown(dir: &StateDir) -> Result<(), StoreError> {
        let journal = Journal::of(dir.root());
        match journal.and_then(|journal| journal.commit(|tx| tx.forget_node(None))) {
            // Whoever opens it finds out.
            Err(error) if error.is_damage() => {}
            done => done?,
        }
        put_key_aside(dir, "origin.key.damaged")
    }

    /// Start the one writer. `done` is called on its thread.
    pub fn writer(&self, done: impl FnMut(Done) + Send + 'static) -> Result<Writer, StoreError> {
        Writer::start(self.inner.clone(), done)
    }

    /// Set the key aside, so that the next start draws a new one: another node has it too. What this
    /// one was called is remembered, for its idempotency keys.
    pub fn retire_key(&self) -> Result<(), StoreError> {
        self.inner.journal.commit(|tx| tx.forget_node(None))?;
        put_key_aside(&self.inner.dir, "origin.key.retired")
    }

    /// Files of these digests (bundles, fragments, images, machine code) stay where they are when
    /// their bundle is removed: they answer reads here, whatever the fleet has moved on to. Holds
    /// for removals from now on, until the next call; what was spared goes at a later start.
    pub fn spare(&self, digests: BTreeSet<Digest>) {
        *self.inner.spared.lock().unwrap_or_else(PoisonError::into_inner) = digests;
    }

    /// The reason, once a page of the log's indexes could not be read: nothing that the core says counts then.
    pub fn index_failure(&self) -> Option<&StoreError> {
        self.inner.swap.failure()
    }

    /// The directory.
    pub fn dir(&self) -> &Arc<StateDir> {
        &self.inner.dir
    }

    /// A batch by its place in the local order.
    pub fn batch(&self, local: u64) -> Result<Option<SignedBatch>, StoreError> {
        self.inner.journal.batch(local)
    }

    /// Batches by their places, in one look. What was dropped meanwhile is left out.
    pub fn batches(&self, places: &[u64]) -> Result<Vec<SignedBatch>, StoreError> {
        self.inner.journal.batches(places)
    }

    /// The batches that were put aside, the oldest first: own events that nobody else
    /// held when everybody forgot their epoch.
    pub fn aside(&self) -> Result<Vec<(AsideKey, SignedBatch)>, StoreError> {
        self.inner.journal.aside()
    }

    /// Forgets a batch that was put aside. Waits for the disk.
    pub fn remove_aside(&self, key: AsideKey) -> Result<(), StoreError> {
        self.inner.journal.remove_aside(key)
    }

    /// The directives of a channel that this node heard, newest first: at most a thousand.
    pub fn history(&self, channel: &str) -> Result<Vec<SignedDirective>, StoreError> {
        self.inner.journal.history(channel)
    }

    /// Adds directives to the history of a channel, for the generations that it lacks. Waits for the disk.
    pub fn restore_history(
        &self,
        channel: &str,
        directives: &[SignedDirective],
    ) -> Result<(), StoreError> {
        self.inner.journal.commit(|tx| tx.restore_history(channel, directives))
    }

    /// The heads of the bundles that are kept here.
    pub fn heads(&self) -> Result<Vec<BundleHead>, StoreError> {
        self.inner.journal.heads()
    }

    /// What a version stands for, if this node ever heard of it, also when its bundle is long gone.
    pub fn version(&self, ruleset: &str, version: &str) -> Result<Option<BundleHead>, StoreError> {
        self.inner.journal.version(ruleset, version)
    }

    /// All versions that this node ever heard of.
    pub fn versions(&self) -> Result<Vec<BundleHead>, StoreError> {
        self.inner.journal.versions()
    }

    /// Remembers versions that somebody else told. Waits for the disk.
    pub fn keep_versions(&self, heads: &[BundleHead]) -> Result<(), StoreError> {
        self.inner.journal.keep_versions(heads)
    }

    /// A whole envelope, `None` when it is not there.
    pub fn envelope(&self, digest: &Digest) -> Result<Option<Bytes>, StoreError> {
        self.inner.dir.envelope(digest)
    }

    /// A whole fragment, hashed again; `None` when it is not there.
    pub fn fragment(&self, digest: &Digest) -> Result<Option<Bytes>, StoreError> {
        self.inner.dir.fragment(digest)
    }

    /// A piece of an envelope or fragment, and its whole length.
    pub fn piece(
        &self,
        digest: &Digest,
        offset: u32,
        length: u32,
    ) -> Result<Option<(u32, Bytes)>, StoreError> {
        self.inner.dir.piece(digest, offset, length)
    }
}
