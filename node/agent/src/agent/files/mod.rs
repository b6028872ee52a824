//! Plain files for programs that know nothing about Cairn: `--files`, `--check-files` and `--on-activate`.
//!
//! A candidate's files are written and checked as the last step of [`staging`]. Once it is live, a
//! [`Reloader`] decides when to swap `current` and when to run the reload command; this module performs those
//! steps outside the event loop. [`directory`] describes the layout on disk.

mod config;
mod directory;
mod disk;
mod staging;
mod tree;

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::Arc;

use cairn_core::files::{Action, Arrival, Reloader};
use cairn_core::{ActivationRecord, Agent, StageFault};
use cairn_gossip::Time;
use cairn_merkle::Digest;
use cairn_runtime::stage::Staged;
use cairn_store::StoreError;
use cairn_types::clock::wall_ms;
use cairn_types::status::{RELOAD_FAILED_CODE, RELOAD_TIMEOUT_CODE};
use tokio::sync::oneshot;

pub use self::config::FilesConfig;
use self::directory::Directory;
use self::disk::{Disk, tree};
use self::staging::Check;
pub(super) use self::staging::FileStaging;
use super::command::{self, CommandError, Subject};
use super::completion::{Completion, FilesDone};
use super::effects::Effects;
use super::error::StartError;

/// The files of all channels; none without `--files`.
#[derive(Default)]
pub(super) struct Files(BTreeMap<String, Channel>);

struct Channel {
    name: String,
    config: Arc<FilesConfig>,
    disk: Disk,
    reloader: Reloader,
    live: Option<Staged>,
    /// Whether this process staged the live version, as opposed to recovering it at startup.
    was_staged: bool,
    /// The folder of the last swap, if the server has yet to reload it.
    pending_reload: Option<PathBuf>,
    /// The last version whose files went through staging.
    candidate: Option<(Digest, Arrival)>,
    /// Dropping these kills the running check and the running reload.
    check_guard: Option<oneshot::Sender<()>>,
    reload_guard: Option<oneshot::Sender<()>>,
}

impl Files {
    /// Creates and locks the channels' directories.
    pub(super) fn open(config: &FilesConfig, channels: &[String]) -> Result<Files, StartError> {
        config.validate(channels)?;
        let root = std::path::absolute(&config.dir).map_err(StoreError::io("find", &config.dir))?;
        let (config, mut files) = (Arc::new(config.clone()), Files::default());
        for name in channels {
            if files.0.contains_key(name) {
                continue;
            }
            let channel = Channel {
                name: name.clone(),
                config: config.clone(),
                disk: Disk::new(Directory::open(&root, name, wall_ms())?),
                reloader: Reloader::default(),
                live: None,
                was_staged: false,
                pending_reload: None,
                candidate: None,
                check_guard: None,
                reload_guard: None,
            };
            files.0.insert(name.clone(), channel);
        }
        Ok(files)
    }

    pub(super) fn reloader(&self, channel: &str) -> Option<&Reloader> {
        self.0.get(channel).map(|channel| &channel.reloader)
    }

    /// Supersedes a channel's previous candidate. Returns the work for the new one, unless it is live already.
    pub(super) fn staging(
        &mut self,
        channel: &str,
        digest: Digest,
        core: &Agent,
    ) -> Option<FileStaging> {
        let files = self.0.get_mut(channel)?;
        let (checking, superseded) = oneshot::channel();
        files.check_guard = Some(checking);
        let known = core.channels().into_iter().find(|known| known.channel == channel)?;
        if known.live.is_some_and(|live| live.digest == digest) {
            return None;
        }
        let arrival = Arrival::of(digest, core.replica().channel(channel), &known.kept);
        files.candidate = Some((digest, arrival));
        Some(FileStaging { check: files.check(arrival), superseded })
    }

    pub(super) fn on_activated(
        &mut self,
        channel: &str,
        record: &ActivationRecord,
        staged: &Staged,
        fx: &mut Effects,
    ) {
        let Some(files) = self.0.get_mut(channel) else { return };
        let arrival = files.candidate.filter(|(digest, _)| *digest == record.digest);
        (files.live, files.was_staged) = (Some(staged.clone()), arrival.is_some());
        let is_rollback = arrival.is_some_and(|(_, arrival)| arrival != Arrival::Release);
        let action = files.reloader.on_activated(record, is_rollback);
        files.perform(action, fx);
    }

    /// Handles the completion of a swap or a reload.
    pub(super) fn on_done(&mut self, channel: &str, done: FilesDone, fx: &mut Effects) {
        let Some(files) = self.0.get_mut(channel) else { return };
        let action = match done {
            FilesDone::Swapped(result) => {
                if let Err(fault) = &result
                    && files.reloader.report(0).1 != Some(fault)
                {
                    tracing::warn!(channel, %fault, "cannot make the files current; retrying");
                }
                files.pending_reload = result.clone().ok().flatten();
                files.reloader.on_swapped(result.map(|due| due.is_some()), fx.now())
            }
            FilesDone::Reloaded(result) => files.reloader.on_reloaded(result),
        };
        files.perform(action, fx);
        fx.schedule_report();
    }

    pub(super) fn next_poll(&self) -> Option<Time> {
        self.0.values().filter_map(|files| files.reloader.next_poll()).min()
    }

    /// Retries the failed swaps that are due.
    pub(super) fn poll(&mut self, fx: &mut Effects) {
        for files in self.0.values_mut() {
            let action = files.reloader.poll(fx.now());
            files.perform(action, fx);
        }
    }

    /// Waits for the threads that are still writing.
    pub(super) async fn finish(&self) {
        for files in self.0.values() {
            files.disk.finish().await;
        }
    }
}

impl Channel {
    fn check(&self, arrival: Arrival) -> Check {
        let (config, disk, channel) = (self.config.clone(), self.disk.clone(), self.name.clone());
        Check { config, disk, channel, arrival }
    }

    fn perform(&mut self, action: Option<Action>, fx: &mut Effects) {
        match action {
            Some(Action::Swap) => self.swap(fx),
            Some(Action::Reload) => self.reload(fx),
            Some(Action::Interrupt) => self.reload_guard = None,
            None => {}
        }
    }

    fn swap(&self, fx: &mut Effects) {
        let Some(staged) = self.live.clone() else { return };
        let (channel, disk) = (self.name.clone(), self.disk.clone());
        let has_command = self.config.on_activate.is_some();
        // `--files` may be new on this host, and then nothing has checked the live version's files.
        let is_unchecked = !self.was_staged && !self.reloader.has_swapped();
        let check =
            (is_unchecked && self.config.check.is_some()).then(|| self.check(Arrival::Release));
        fx.spawn(async move {
            let swapped = async {
                if let Some(check) = check {
                    check.run(&staged).await?;
                }
                disk.run(move |dir| dir.swap(&tree(&staged), wall_ms())).await
            };
            let swapped = swapped.await;
            let pending_reload =
                swapped.map(|done| (has_command && !done.is_reloaded).then_some(done.folder));
            let done = FilesDone::Swapped(pending_reload.map_err(|error| error.fault()));
            Some(Completion::Files { channel, done })
        });
    }

    fn reload(&mut self, fx: &mut Effects) {
        let (Some(folder), Some(live)) = (self.pending_reload.take(), &self.live) else { return };
        let (config, disk) = (self.config.clone(), self.disk.clone());
        let subject =
            Subject { folder, channel: self.name.clone(), version: live.version().to_owned() };
        let (reloading, interrupted) = oneshot::channel();
        self.reload_guard = Some(reloading);
        fx.spawn(async move {
            let result = tokio::select! {
                result = reload(&config, &subject, &disk) => result,
                // The reloader ignores the result of an interrupted reload.
                _ = interrupted => Ok(()),
            };
            Some(Completion::Files { channel: subject.channel, done: FilesDone::Reloaded(result) })
        });
    }
}

/// Runs `--on-activate`, and records its success.
async fn reload(config: &FilesConfig, subject: &Subject, disk: &Disk) -> Result<(), StageFault> {
    let (Subject { channel, version, .. }, Some(line)) = (subject, &config.on_activate) else {
        return Ok(());
    };
    if let Err(error) = command::run(line, subject, config.timeout).await {
        let code = match error {
            CommandError::Timeout { .. } => RELOAD_TIMEOUT_CODE,
            _ => RELOAD_FAILED_CODE,
        };
        let detail = format!("--on-activate {error}");
        tracing::error!(channel, version, code, detail, "reload failed; the files stay current");
        return Err(StageFault { code: code.to_owned(), detail });
    }
    tracing::info!(channel, version, "reloaded");
    if let Err(error) = disk.run(|dir| dir.mark_reloaded()).await {
        tracing::warn!(channel, %error, "cannot record the reload, so it will be repeated");
    }
    Ok(())
}
