//! Files for local games: the agent's heartbeat and, for games that run as other users, copies of the rules
//! in a directory that they can read.
//!
//! The state directory is private, because it holds this node's key. The files that games read are not
//! secret: the image, the activation record, the kill switches and the change notification word. A separate
//! directory (`--games`) holds copies in the same layout, so that the SDK opens it like a state directory.
//!
//! That directory may outlive the state directory, as when a DaemonSet pod is replaced. Its last version then
//! stays readable until the new agent has one, and games that have it open keep following.
//!
//! Each heartbeat inspects both directories. If a channel's files are damaged, the event loop writes them again, so
//! that a repair never overtakes a release.

mod api_file;
mod copies;
mod directory;
mod file;
mod listener;

use std::collections::BTreeSet;
use std::fs::{self, Permissions};
use std::os::unix::fs::{MetadataExt as _, PermissionsExt as _};
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use cairn_runtime::live::{Live, LiveTable};
use cairn_sdk::agent::{BEAT, Beat};
use cairn_sdk::events::api_path;
use cairn_sdk::kills::kills_path;
use cairn_sdk::live::{format_record_path, generation_path};
use cairn_sdk::report::socket_path;
use cairn_sdk::{Scope, channels, host};
use cairn_store::{StateDir, StoreError, WRITE_TIMEOUT, Worker};
use cairn_types::text::with_sources;
use tokio::net::UnixListener;
use tokio::sync::mpsc;
use tokio::time::Instant;

use self::copies::Copies;
use self::directory::{Directory, Entry};
use self::file::DIR_MODE;
pub use self::listener::Listener;
use crate::agent::interface::completion::Completion;
use crate::agent::interface::effects::Effects;
use crate::agent::interface::error::StartError;
use crate::agent::sleeper::Sleeper;

/// Creates the shared directory for games that run as other users. Rejects any agent's state directory.
pub(crate) fn prepare(games: &Path) -> Result<(), StartError> {
    for dir in directories(games, false)? {
        fs::create_dir_all(&dir).map_err(StoreError::io("create", &dir))?;
        fs::set_permissions(&dir, Permissions::from_mode(DIR_MODE))
            .map_err(StoreError::io("change the mode of", &dir))?;
    }
    Ok(())
}

/// Fails as [`prepare`] would, but writes nothing.
pub(crate) fn dry_run(games: &Path, state: &Path) -> Result<(), StartError> {
    let user = rustix::process::geteuid();
    let is_state = std::path::absolute(games).ok() == std::path::absolute(state).ok();
    for dir in directories(games, is_state)? {
        cairn_store::check_writable_dir(&dir)?;
        if !user.is_root() && dir.metadata().is_ok_and(|found| found.uid() != user.as_raw()) {
            let denied = std::io::Error::from(rustix::io::Errno::PERM);
            return Err(StoreError::io("change the mode of", &dir)(denied).into());
        }
    }
    Ok(())
}

/// Returns the directories to create, unless `games` is a state directory or is about to become one.
fn directories(games: &Path, becomes_state: bool) -> Result<[PathBuf; 3], StartError> {
    if becomes_state || games.join("lock").exists() {
        let reason = "it is an agent's state directory; games that run as other users need a \
                      separate directory";
        crate::agent::refuse("games", &games.display().to_string(), reason)?;
    }
    Ok([games.to_owned(), games.join("live"), games.join("images")])
}

/// The directories that local games read.
pub(crate) struct Games {
    state: Arc<Directory>,
    /// The world-readable directory for games that run as other users.
    shared: Option<Arc<Directory>>,
    channels: Vec<String>,
    copies: Mutex<Copies>,
    /// The channels of which a failed copy has left no version in `shared`. Never locked during I/O.
    unavailable: Mutex<BTreeSet<String>>,
    /// Writes to `shared`, whose disk may hang while that of the state directory works.
    writer: Worker,
}

impl Games {
    /// Writes the host's scope, which games must find before any version.
    pub(crate) fn open(
        state: &Path,
        shared: Option<PathBuf>,
        channels: &[String],
        scope: &Scope,
    ) -> Arc<Games> {
        let state = Arc::new(Directory::new(state.to_owned(), false));
        let shared = shared.map(|root| Arc::new(Directory::new(root, true)));
        let (copies, unavailable, writer) = Default::default();
        let games =
            Games { state, shared, channels: channels.to_vec(), copies, unavailable, writer };
        // Readers skip the blank line. With it, no file in `live` is empty.
        let scope = host::encode(scope) + "\n";
        for dir in games.both() {
            dir.keep(host::scope_path(&dir.root), Entry::Text(scope.clone()), false);
        }
        Arc::new(games)
    }

    fn both(&self) -> impl Iterator<Item = &Arc<Directory>> {
        std::iter::once(&self.state).chain(&self.shared)
    }

    /// Returns the canonical path of the shared directory.
    pub(crate) fn shared_path(&self) -> Option<String> {
        self.shared.as_ref().map(|dir| canonical(&dir.root).to_string_lossy().into_owned())
    }

    /// Binds the sockets for games' reports. Each comes with whether it is in the shared directory.
    pub(crate) fn listen(&self) -> impl Iterator<Item = (Listener, PathBuf, bool)> {
        self.both().map(|dir| {
            // Games of other users need write permission to connect.
            let mode = if dir.is_shared { 0o666 } else { 0o600 };
            let ((accepting, listener), path) = (Listener::new(None), socket_path(&dir.root));
            dir.keep(path.clone(), Entry::Socket { mode, listener }, false);
            (accepting, path, dir.is_shared)
        })
    }

    pub(crate) fn announce_api(&self, url: &str, socket: Option<&Path>) {
        let socket = socket.map(canonical);
        for dir in self.both() {
            let text = api_file::listeners(&canonical(&dir.root), url, socket.as_deref());
            dir.keep(api_path(&dir.root), Entry::Text(text), false);
        }
    }

    pub(crate) fn keep_socket(&self, bound: UnixListener, path: &Path, mode: u32) -> Listener {
        let (accepting, listener) = Listener::new(Some(bound));
        if let Some(dir) = &self.shared
            && canonical(path).starts_with(canonical(&dir.root))
        {
            dir.keep(path.to_owned(), Entry::Socket { mode, listener }, true);
        }
        accepting
    }

    /// Starts the heartbeats of this `boot`. Each directory has its own, because either disk may hang.
    pub(crate) fn start(self: &Arc<Games>, boot: u64, live: &Arc<LiveTable>, fx: &mut Effects) {
        let channels = channels::encode(boot, &self.channels);
        for dir in self.both() {
            dir.keep(channels::path(&dir.root), Entry::Text(channels.clone()), false);
            let beats = self.clone().beat(dir.clone(), boot, live.clone(), fx.completions());
            fx.tasks().spawn(beats);
        }
    }

    async fn beat(
        self: Arc<Games>,
        dir: Arc<Directory>,
        boot: u64,
        live: Arc<LiveTable>,
        completions: mpsc::UnboundedSender<Completion>,
    ) {
        let mut sleeper = Sleeper::default();
        let mut was_written = true;
        // The receiver is gone only after the loop has stopped.
        let request_repair = || drop(completions.send(Completion::GamesDamaged));
        for count in 1.. {
            let (next, is_shared) = (Instant::now() + BEAT, dir.is_shared);
            let (games, dir, live) = (self.clone(), dir.clone(), live.clone());
            // On a hung disk this blocks, and one blocked worker can stall the runtime.
            let mut inspection = tokio::task::spawn_blocking(move || {
                let is_intact = dir.restore().unwrap_or(false)
                    && live.all().all(|one| games.has_files(&dir, &one));
                let beat = Beat { run: boot, count, stale_ms: live.contact().staleness_ms() };
                (is_intact, dir.write_beat(&beat))
            });
            let inspected = tokio::select! {
                biased;
                result = &mut inspection => result,
                // Nothing else watches that disk. If it hangs, the repair fails and is reported.
                () = sleeper.until(next), if is_shared => {
                    request_repair();
                    inspection.await
                }
            };
            // Fails only when the runtime is shutting down.
            let Ok((is_intact, written)) = inspected else { return };
            if std::mem::replace(&mut was_written, written.is_ok())
                && let Err(error) = written
            {
                tracing::warn!(
                    reason = with_sources(&error),
                    "cannot update the heartbeat for local games"
                );
            }
            if !is_intact {
                request_repair();
            }
            sleeper.until(next).await;
        }
    }

    fn has_files(&self, dir: &Directory, live: &Live) -> bool {
        let (root, channel) = (&dir.root, live.channel());
        if dir.is_shared {
            return copies::is_complete(&self.state.root, root, channel);
        }
        generation_path(root, channel).exists()
            && format_record_path(root, channel, live.image().format()).exists()
            && live.image_path(root).exists()
            && (live.kills().is_empty() || kills_path(root, channel).exists())
    }

    /// Makes the state directory ready for a channel's files. Their write reports any fault that matters.
    pub(crate) fn restore_state(&self, dir: &Arc<StateDir>) {
        let state = self.state.clone();
        if let Err(error) = dir.write_bounded(move |_| state.restore().map(drop)) {
            tracing::debug!(reason = with_sources(&error), "cannot restore the state directory");
        }
    }

    /// Restores the shared directory, and copies a channel's files to it. A version or a kill switch is not in
    /// effect until this succeeds.
    pub(crate) fn share(self: &Arc<Games>, channel: &str) -> Result<(), StoreError> {
        let Some(dir) = &self.shared else { return Ok(()) };
        let (games, shared, channel) = (self.clone(), dir.clone(), channel.to_owned());
        self.writer.write(&dir.root, WRITE_TIMEOUT, move || {
            let copies = &mut *lock(&games.copies);
            let copied =
                shared.restore().and(copies.copy(&games.state.root, &shared.root, &channel));
            // Also after a failure, because it may make room for the retry.
            if let Err(error) = copies.remove_unused(&shared.root, &games.channels)
                && copied.is_ok()
            {
                tracing::warn!(reason = with_sources(&error), "cannot remove unused images");
            }
            match copied.is_ok() || copies::has_version(&shared.root, &channel) {
                true => lock(&games.unavailable).remove(&channel),
                false => lock(&games.unavailable).insert(channel),
            };
            copied
        })
    }

    /// Returns whether games are known to find no version of a live channel in the shared directory.
    pub(crate) fn is_unavailable(&self, channel: &str) -> bool {
        lock(&self.unavailable).contains(channel)
    }
}

fn canonical(path: &Path) -> PathBuf {
    path.canonicalize().unwrap_or_else(|_| path.to_owned())
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn hung_copy_names_the_shared_directory_and_keeps_the_node_ready() {
        let [state, shared] = [(); 2].map(|()| tempfile::tempdir().unwrap());
        let games =
            Games::open(state.path(), Some(shared.path().to_owned()), &[], &Scope::default());
        let hang = lock(&games.copies);
        let result = games.share("hunt/prod");
        assert!(matches!(result, Err(StoreError::Hung { dir }) if dir == shared.path()));
        assert!(!games.is_unavailable("hunt/prod"));
        drop(hang);
        while let Err(StoreError::Hung { .. }) = games.share("hunt/prod") {
            std::thread::yield_now();
        }
    }
}
