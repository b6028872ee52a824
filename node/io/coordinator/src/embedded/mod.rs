//! The in-process coordinator, for `dev`, tests and a single controller (`--embedded`).
//!
//! Agents in the process share it through an `Arc`. With a directory, versions and channels survive a
//! restart: every accepted write is synced to its file or to that of the versions before
//! it is acknowledged or visible. Node registrations and the election are in memory, because they end with
//! the process that they describe.

mod election;
mod file;
mod state;
mod versions;
mod watch;

use std::path::Path;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use crate::etcd::Archive;
use cairn_gossip::{ChannelRecord, FleetId};
use futures::FutureExt;
use futures::future::BoxFuture;
use futures::stream::BoxStream;
use tokio::sync::watch as signal;

use self::file::File;
use self::state::{Durable, State};
use crate::codec::{check_channel, check_name, encode};
use crate::{
    Coordinator, CoordinatorError, Leadership, NodeRecord, Registered, Registration, Revision,
    VersionRecord, WatchEvent,
};

/// Maximum number of channels; creating another fails.
pub const CHANNELS_MAX: usize = 256;

/// The name of this backend in errors.
const ENDPOINT: &str = "embedded";

/// The in-process coordinator. Clones of the `Arc` share one store.
pub struct Embedded {
    shared: Arc<Shared>,
    /// Shared by all agents of this coordinator, so that they cannot create two fleets.
    fleet: FleetId,
}

struct Shared {
    state: Mutex<State>,
    /// Serializes writes. Never held while waiting for anything but the write itself.
    writer: Mutex<Writer>,
    /// Incremented after every change.
    changes: signal::Sender<u64>,
}

struct Writer {
    file: Option<File>,
    /// Set after a failed write, which leaves the state on disk unknown.
    failed: Option<CoordinatorError>,
}

impl Embedded {
    #[must_use]
    pub fn in_memory() -> Arc<Embedded> {
        Embedded::with(State::default(), None)
    }

    /// Opens a coordinator that persists its versions and channels in `directory`, which is created if
    /// missing. Only one process may have it open. A corrupt state file is quarantined.
    ///
    /// # Errors
    /// [`CoordinatorError::Storage`] if the directory is unusable, locked by another process, or written by a
    /// later release. Nothing is changed in that case.
    pub fn open(directory: &Path) -> Result<Arc<Embedded>, CoordinatorError> {
        let (file, mut durable) = File::open(directory)?;
        // Makes this process's terms higher than all earlier terms, without a write per election.
        durable.epoch += 1;
        let versions = versions::read(directory)?;
        file.replace(&durable)?;
        Ok(Embedded::with(State::recovered(durable, versions), Some(file)))
    }

    /// Checks the state in `directory` without locking or changing it, and returns an empty coordinator in
    /// memory.
    ///
    /// # Errors
    /// [`CoordinatorError::Storage`] if the state is unreadable or was written by a later release.
    pub fn dry_run(directory: &Path) -> Result<Arc<Embedded>, CoordinatorError> {
        File::check(directory)?;
        versions::read(directory)?;
        Ok(Embedded::in_memory())
    }

    fn with(state: State, file: Option<File>) -> Arc<Embedded> {
        let (changes, _) = signal::channel(0);
        Arc::new(Embedded {
            fleet: FleetId(rand::random()),
            shared: Arc::new(Shared {
                state: Mutex::new(state),
                writer: Mutex::new(Writer { file, failed: None }),
                changes,
            }),
        })
    }

    /// Runs a durable write on a blocking thread, because it may fsync.
    async fn write<T: Send + 'static>(
        &self,
        change: impl FnOnce(&mut Durable) -> Result<Change<T>, CoordinatorError> + Send + 'static,
    ) -> Result<T, CoordinatorError> {
        self.blocking(move |shared| shared.write(change)).await
    }

    async fn blocking<T: Send + 'static>(
        &self,
        write: impl FnOnce(&Shared) -> Result<T, CoordinatorError> + Send + 'static,
    ) -> Result<T, CoordinatorError> {
        let shared = self.shared.clone();
        let result = tokio::task::spawn_blocking(move || write(&shared)).await;
        result.unwrap_or_else(|error| Err(refused("write", error.to_string())))
    }
}

enum Change<T> {
    /// The state was changed and has to be made durable.
    Changed(T),
    Unchanged(T),
}

impl Shared {
    fn state(&self) -> MutexGuard<'_, State> {
        // Every state change is a single assignment, so a panic cannot leave the state inconsistent.
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn notify(&self) {
        self.changes.send_modify(|count| *count += 1);
    }

    fn write<T>(
        &self,
        change: impl FnOnce(&mut Durable) -> Result<Change<T>, CoordinatorError>,
    ) -> Result<T, CoordinatorError> {
        let mut writer = self.writer()?;
        let mut next = self.state().durable.clone();
        let output = match change(&mut next)? {
            Change::Unchanged(output) => return Ok(output),
            Change::Changed(output) => output,
        };
        // Persist before publishing, so that no reader acts on state that a power failure could lose.
        writer.persist(|file| file.replace(&next))?;
        self.state().durable = next;
        self.notify();
        Ok(output)
    }

    fn register(&self, record: VersionRecord) -> Result<Registered, CoordinatorError> {
        let (value, mut writer) = (encode("version record", &record)?, self.writer()?);
        match self.state().version(&record.ruleset, &record.version).map(|known| known.digest) {
            Some(existing) if existing == record.digest => return Ok(Registered::AlreadySame),
            Some(existing) => return Ok(Registered::Conflict { existing }),
            None => {}
        }
        writer.persist(|file| versions::append(&file.directory, &value))?;
        self.state().add_version(record);
        self.notify();
        Ok(Registered::Created)
    }

    fn writer(&self) -> Result<MutexGuard<'_, Writer>, CoordinatorError> {
        let writer = self.writer.lock().unwrap_or_else(PoisonError::into_inner);
        writer.failed.clone().map_or(Ok(writer), Err)
    }
}

impl Writer {
    fn persist(
        &mut self,
        write: impl FnOnce(&File) -> Result<(), CoordinatorError>,
    ) -> Result<(), CoordinatorError> {
        let result = self.file.as_ref().map_or(Ok(()), write);
        result.inspect_err(|error| self.failed = Some(error.clone()))
    }
}

fn refused(operation: &str, reason: String) -> CoordinatorError {
    CoordinatorError::Refused {
        endpoint: ENDPOINT.to_owned(),
        operation: operation.to_owned(),
        reason,
    }
}

impl Coordinator for Embedded {
    fn register_version(
        &self,
        record: VersionRecord,
    ) -> BoxFuture<'_, Result<Registered, CoordinatorError>> {
        async move {
            check_name("rule set", &record.ruleset)?;
            check_name("version", &record.version)?;
            self.blocking(move |shared| shared.register(record)).await
        }
        .boxed()
    }

    fn has_version<'a>(
        &'a self,
        ruleset: &'a str,
        version: &'a str,
    ) -> BoxFuture<'a, Result<bool, CoordinatorError>> {
        let found = self.shared.state().version(ruleset, version).is_some();
        async move { Ok(found) }.boxed()
    }

    fn versions<'a>(
        &'a self,
        ruleset: &'a str,
    ) -> BoxFuture<'a, Result<Vec<VersionRecord>, CoordinatorError>> {
        let versions = self.shared.state().versions_of(ruleset);
        async move { Ok(versions) }.boxed()
    }

    fn channel<'a>(
        &'a self,
        channel: &'a str,
    ) -> BoxFuture<'a, Result<Option<(ChannelRecord, Revision)>, CoordinatorError>> {
        async move {
            check_channel(channel)?;
            let stored = self.shared.state().durable.channels.get(channel).cloned();
            let Some(stored) = stored else { return Ok(None) };
            Ok(Some((stored.decode(channel)?, stored.revision())))
        }
        .boxed()
    }

    fn propose<'a>(
        &'a self,
        channel: &'a str,
        expected: Option<Revision>,
        record: ChannelRecord,
    ) -> BoxFuture<'a, Result<Revision, CoordinatorError>> {
        async move {
            check_channel(channel)?;
            let value = encode("channel record", &record)?;
            let channel = channel.to_owned();
            self.write(move |durable| {
                let actual = durable.channels.get(&channel);
                let actual_revision = actual.map(state::Stored::revision);
                if let (Some(actual), Some(revision)) = (actual, actual_revision)
                    && actual.value == value
                {
                    return Ok(Change::Unchanged(revision));
                }
                if actual_revision != expected {
                    let actual = actual_revision;
                    return Err(CoordinatorError::Conflict { channel, expected, actual });
                }
                if expected.is_none() && durable.channels.len() >= CHANNELS_MAX {
                    let reason = format!("the limit of {CHANNELS_MAX} channels is reached");
                    return Err(refused("create a channel", reason));
                }
                let stored = durable.store(value);
                let revision = stored.revision();
                durable.channels.insert(channel, stored);
                Ok(Change::Changed(revision))
            })
            .await
        }
        .boxed()
    }

    fn archive(&self) -> Option<Archive> {
        None
    }

    fn new_fleet_id(&self) -> FleetId {
        self.fleet
    }

    fn probe_write(&self) -> BoxFuture<'_, Result<(), CoordinatorError>> {
        self.write(|_| Ok(Change::Unchanged(()))).boxed()
    }

    fn watch(&self) -> BoxStream<'static, WatchEvent> {
        watch::stream(self.shared.clone())
    }

    fn campaign(&self, node: String) -> BoxStream<'static, Leadership> {
        election::stream(self.shared.clone(), node)
    }

    fn register_node(
        &self,
        node: NodeRecord,
    ) -> BoxFuture<'_, Result<Registration, CoordinatorError>> {
        async move {
            encode("node record", &node)?;
            let ticket = self.shared.state().register(node);
            self.shared.notify();
            let (registration, dropped) = Registration::new();
            let shared = self.shared.clone();
            tokio::spawn(async move {
                let _ = dropped.await;
                shared.state().unregister(ticket);
                shared.notify();
            });
            Ok(registration)
        }
        .boxed()
    }

    fn nodes(&self) -> BoxFuture<'_, Result<Vec<NodeRecord>, CoordinatorError>> {
        let nodes = self.shared.state().nodes();
        async move { Ok(nodes) }.boxed()
    }
}
