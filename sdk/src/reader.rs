//! Follows one channel on this machine.

#![expect(clippy::disallowed_methods, reason = "a game waits for its agent in real time")]

use std::path::Path;
use std::sync::mpsc::{self, Sender};
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use cairn_bundle::scope::Scope;

use crate::agent::Agent;
use crate::factory::EvaluatorFactory;
use crate::follower::{Command, Follower, Mailbox, Ready, lock};
use crate::map::GenerationWord;
use crate::progress::Progress;
use crate::report::Activity;
use crate::reporter::Reporter;
use crate::{Error, Evaluator, Result, Version};

/// Poll interval while waiting for an agent.
const POLL_INTERVAL: Duration = Duration::from_millis(50);

/// A reader of one channel: two atomic loads and a store per [`Reader::tick`] while nothing changes.
///
/// A background thread loads, maps and warms each new version and frees the previous one; [`Reader::tick`]
/// swaps it in. A game therefore lags its agent by a few milliseconds, and a new version never lengthens a
/// frame. A process that forks must open its reader after the fork, because threads are not inherited.
///
/// End with [`Reader::close`]. A drop cannot tell a normal return from `?`, so it counts as a crash if the thread
/// is panicking or the process ends within two seconds.
#[derive(Debug)]
pub struct Reader {
    channel: String,
    scope: Scope,
    /// `None` until there is an agent.
    word: Option<Arc<GenerationWord>>,
    /// The value of `word` for which a poll was last requested.
    last_word: u64,
    live: Arc<Version>,
    evaluator: Option<Evaluator>,
    factory: Arc<EvaluatorFactory>,
    mailbox: Arc<Mailbox>,
    reporter: Arc<Mutex<Reporter>>,
    /// Whether this reader has signalled a failure of `live`.
    is_alarmed: bool,
    thread: Sender<Command>,
    progress: Arc<Progress>,
    /// The process that opened the reader. A forked child shares the connection, and must not report on it.
    process: u32,
}

impl Drop for Reader {
    fn drop(&mut self) {
        if std::thread::panicking() {
            self.end(false);
        } else if self.process == std::process::id() {
            self.idle();
            lock(&self.reporter).report();
        }
    }
}

impl Reader {
    /// Opens the channel `<ruleset>/<name>` in an agent's state directory, without a zone or shard:
    /// parameters have their defaults.
    ///
    /// `state_dir` may instead be a bundle file of that rule set, as `cairn build --watch --out` writes it. The
    /// reader then needs no agent, and checks the file for a new version five times a second.
    ///
    /// # Errors
    /// `NotLive` before the first activation; `Mode` for files writable by other users; `Live`,
    /// `Image` or `WrongImage` for corrupt files; `Bundle` or `WrongRuleset` for an unusable bundle file.
    pub fn open(state_dir: &Path, channel: &str) -> Result<Reader> {
        Reader::open_at(state_dir, channel, Scope::default())
    }

    /// Opens a channel for a zone or shard: every version has that scope's parameter values. The
    /// agent's own zone is not inherited, because one machine may serve games of several shards.
    ///
    /// # Errors
    /// As [`Reader::open`].
    pub fn open_at(state_dir: &Path, channel: &str, scope: Scope) -> Result<Reader> {
        if state_dir.is_file() {
            let ruleset = channel.split_once('/').map_or(channel, |(ruleset, _)| ruleset);
            let version = Version::shipped_for_ruleset(ruleset, state_dir, scope)?;
            return Reader::serve(version, state_dir, channel, true);
        }
        let mut follower = follower(state_dir, channel, scope);
        let ready = follower.poll()?;
        let ready = ready.ok_or_else(|| not_live(state_dir, channel))?;
        Reader::start(follower, Arc::clone(&ready.version), Some(ready))
    }

    /// Opens a channel and waits for its first activation, for an agent that may start after the
    /// game.
    ///
    /// # Errors
    /// As [`Reader::open`], after the timeout; `Mode` immediately.
    pub fn open_within(
        state_dir: &Path,
        channel: &str,
        scope: Scope,
        limit: Duration,
    ) -> Result<Reader> {
        let start = Instant::now();
        loop {
            match Reader::open_at(state_dir, channel, scope.clone()) {
                Err(error) if !matches!(error, Error::Mode { .. }) && start.elapsed() < limit => {
                    std::thread::park_timeout(POLL_INTERVAL);
                }
                opened => return opened,
            }
        }
    }

    /// Starts with a version supplied by the game, such as [`Version::shipped`], and switches to the live
    /// version in this state directory as soon as there is one. Until then the game stays on its own
    /// version, and follows the bundle file that it was read from.
    ///
    /// # Errors
    /// `Thread` if the background thread cannot be spawned. If `state_dir` is a bundle file, that is opened
    /// instead, with the errors of [`Reader::open`].
    pub fn starting_with(version: Version, state_dir: &Path, channel: &str) -> Result<Reader> {
        match state_dir.is_file() {
            true => Reader::open_at(state_dir, channel, version.scope().clone()),
            false => Reader::serve(version, state_dir, channel, false),
        }
    }

    /// Starts with a version that no agent supplied.
    fn serve(version: Version, state: &Path, channel: &str, is_standalone: bool) -> Result<Reader> {
        let mut follower = follower(state, channel, version.scope().clone());
        (follower.file, follower.is_standalone) = (version.origin.clone(), is_standalone);
        let version = Arc::new(version);
        follower.live = Some(Arc::clone(&version));
        let reader = Reader::start(follower, version, None)?;
        // Polls now, without waiting for the first periodic poll.
        reader.send(Command::Poll);
        Ok(reader)
    }

    fn start(follower: Follower, live: Arc<Version>, ready: Option<Ready>) -> Result<Reader> {
        follower.read_heartbeat();
        let reporter = Arc::clone(&follower.reporter);
        lock(&reporter).set_version(&live);
        // Reports before the game gets the version, which may crash it immediately.
        lock(&reporter).report();
        let progress = Arc::clone(&lock(&reporter).progress);
        let (thread, commands) = mpsc::channel();
        let (factory, mailbox) = (Arc::clone(&follower.factory), Arc::clone(&follower.mailbox));
        let (channel, scope) = (follower.channel.clone(), follower.scope.clone());
        std::thread::Builder::new()
            .name("cairn-rules".to_owned())
            .spawn(move || follower.run(&commands))
            .map_err(|source| Error::Thread { source })?;
        let last_word = ready.as_ref().map_or(0, |ready| ready.word_value);
        let word = ready.and_then(|ready| ready.word);
        let evaluator = None;
        Ok(Reader {
            channel,
            scope,
            word,
            last_word,
            live,
            evaluator,
            factory,
            mailbox,
            reporter,
            is_alarmed: false,
            thread,
            progress,
            process: std::process::id(),
        })
    }

    /// Polls for a new version; call it about once a frame. Returns `true` if [`Reader::pin`] now
    /// returns a different one: a new generation, different kill switches, or a rebuilt bundle file.
    /// Each call also counts as progress: a game that stops ticking blocks a staged rollout.
    ///
    /// # Errors
    /// As [`Reader::open`], once per failed attempt to load a new version. The pinned version stays in
    /// effect, and the background thread retries.
    #[inline]
    pub fn tick(&mut self) -> Result<bool> {
        self.progress.set(Activity::Active);
        let word = self.word.as_ref().map_or(0, |word| word.load());
        if word == self.last_word && !self.mailbox.has_result() {
            return Ok(false);
        }
        self.follow(word)
    }

    #[cold]
    fn follow(&mut self, word: u64) -> Result<bool> {
        if word != self.last_word {
            self.last_word = word;
            self.send(Command::Poll);
        }
        let Some(ready) = self.mailbox.take() else { return Ok(false) };
        let Ready { version, evaluator, word, word_value } = ready?;
        let before = std::mem::replace(&mut self.live, version);
        // Unmapping is as slow as mapping, so the background thread does both.
        let evaluator = std::mem::replace(&mut self.evaluator, evaluator);
        self.is_alarmed &= before.digest == self.live.digest;
        self.send(Command::Switched { now: self.pin(), before, evaluator });
        (self.word, self.last_word) = (word, word_value);
        Ok(true)
    }

    fn send(&self, command: Command) {
        // If the thread has died, the game keeps its current version.
        let _ = self.thread.send(command);
    }

    /// The version as of the last [`Reader::tick`]. It stays consistent and mapped while it is
    /// held.
    #[must_use]
    pub fn pin(&self) -> Arc<Version> {
        Arc::clone(&self.live)
    }

    /// The evaluator for the pinned version. The first call creates it; after that the background thread
    /// prepares one for each new version.
    ///
    /// # Errors
    /// `Refused` if a fragment is not valid compiler output; `Sandbox` if memory is exhausted.
    pub fn evaluator(&mut self) -> Result<&mut Evaluator> {
        if self.evaluator.is_none() {
            self.mailbox.request_evaluators();
            self.evaluator = Some(self.factory.evaluator(&self.live)?);
        }
        self.evaluator.as_mut().ok_or_else(no_evaluator)
    }

    /// Reports the game's own health check of the pinned version. A failure (`ok` is false) fails this host's
    /// canary in a staged rollout, with `reason`. It lasts until this reader signals `ok` or another version
    /// is live, even if the game exits; other readers cannot clear it.
    ///
    /// Repeating the same result costs one comparison. A change is sent immediately, without waiting for the
    /// agent, and again after the agent restarts.
    pub fn signal(&mut self, ok: bool, reason: &str) {
        if std::mem::replace(&mut self.is_alarmed, !ok) == ok {
            lock(&self.reporter).signal((!ok).then_some((self.live.digest, reason)));
        }
    }

    /// Declares that the game stops ticking on purpose, as an empty server that hibernates does. Until the next
    /// [`Reader::tick`], it counts as neither hung nor stuck.
    pub fn idle(&mut self) {
        self.progress.set(Activity::Idle);
    }

    /// Closes the reader and reports an orderly exit, without waiting for the agent.
    pub fn close(self) {
        self.end(!std::thread::panicking());
    }

    /// Closes the reader after a fatal error. Health gates count that as a crash.
    pub fn abort(self) {
        self.end(false);
    }

    fn end(&self, is_orderly: bool) {
        if self.process == std::process::id() {
            lock(&self.reporter).end(is_orderly);
        }
    }

    /// Whether the agent is running, its run id, and how stale the rules may be.
    #[must_use]
    pub fn agent(&self) -> Agent {
        self.mailbox.agent()
    }

    /// The reader's zone and shard.
    #[must_use]
    pub fn scope(&self) -> &Scope {
        &self.scope
    }

    /// The channel.
    #[must_use]
    pub fn channel(&self) -> &str {
        &self.channel
    }
}

fn follower(state: &Path, channel: &str, scope: Scope) -> Follower {
    Follower {
        state: state.to_owned(),
        channel: channel.to_owned(),
        scope,
        factory: Arc::new(EvaluatorFactory::new(state.to_owned())),
        mailbox: Arc::default(),
        reporter: Arc::new(Mutex::new(Reporter::new(state, channel))),
        last_word: None,
        live: None,
        file: None,
        is_standalone: false,
    }
}

/// Unreachable in practice, because the caller has just created the evaluator.
#[cold]
fn no_evaluator() -> Error {
    Error::Sandbox { what: "an evaluator".to_owned(), reason: "there is none".to_owned() }
}

fn not_live(state: &Path, channel: &str) -> Error {
    Error::NotLive { channel: channel.to_owned(), state: state.to_owned() }
}
