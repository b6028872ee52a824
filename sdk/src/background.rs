//! The background thread of a reader and its pins, and the state that they share with it.

use std::path::PathBuf;
use std::sync::mpsc::{self, Sender};
use std::sync::{Arc, Mutex};

use crate::factory::EvaluatorFactory;
use crate::follower::{Command, Follower};
use crate::fork::{self, Section, lock};
use crate::reporter::Reporter;
use crate::{Error, Result, exit};

/// Dropping it stops the thread.
#[derive(Debug)]
pub(crate) struct Background {
    /// The agent's directory; `None` if the reader follows a bundle file only.
    pub(crate) state: Option<PathBuf>,
    pub(crate) channel: String,
    pub(crate) factory: Arc<EvaluatorFactory>,
    reporter: Arc<Mutex<Reporter>>,
    follower: Arc<Mutex<Follower>>,
    thread: Mutex<Thread>,
}

impl Background {
    pub(crate) fn start(mut follower: Follower) -> Result<Background> {
        // A daemon changes its working directory.
        if let Ok(state) = std::path::absolute(&follower.state) {
            follower.state = state;
        }
        fork::disown_in_child(Arc::downgrade(&follower.reporter));
        exit::watch(&follower.reporter);
        let (factory, reporter) = (Arc::clone(&follower.factory), Arc::clone(&follower.reporter));
        let state = (!follower.is_standalone).then(|| follower.state.clone());
        let (channel, follower) = (follower.channel.clone(), Arc::new(Mutex::new(follower)));
        let thread = Mutex::new(Thread::spawn(&follower)?);
        Ok(Background { state, channel, factory, reporter, follower, thread })
    }

    /// In the child of a fork, catches up with the agent and restarts the thread. Call this in a section.
    pub(crate) fn resume(&self) -> Result<()> {
        let mut thread = lock(&self.thread);
        if thread.epoch != fork::epoch() {
            lock(&self.follower).deliver();
            *thread = Thread::spawn(&self.follower)?;
            self.report(Reporter::resume);
        }
        Ok(())
    }

    /// Call this in a section, after [`Background::resume`].
    pub(crate) fn send(&self, command: Command) {
        // If the thread has died, the game keeps its current version.
        let _ = lock(&self.thread).commands.send(command);
    }

    /// Uses the reporter, unless a fork may have left it locked.
    pub(crate) fn report<T>(&self, with: impl FnOnce(&mut Reporter) -> T) -> Option<T> {
        let _section = Section::checked().ok()?;
        Some(with(&mut lock(&self.reporter)))
    }
}

#[derive(Debug)]
struct Thread {
    epoch: u32,
    commands: Sender<Command>,
}

impl Thread {
    fn spawn(follower: &Arc<Mutex<Follower>>) -> Result<Thread> {
        let ((commands, inbox), follower) = (mpsc::channel(), Arc::clone(follower));
        fork::spawn("cairn-rules", move || Follower::run(follower, &inbox))
            .map_err(|source| Error::Thread { source })?;
        Ok(Thread { epoch: fork::epoch(), commands })
    }
}

impl Drop for Thread {
    fn drop(&mut self) {
        if self.epoch != fork::epoch() {
            // Disconnecting takes the channel's lock, which the parent's thread may have held.
            std::mem::forget(self.commands.clone());
        }
    }
}
