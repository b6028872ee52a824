//! Follows one channel on this machine.

#![expect(clippy::disallowed_methods, reason = "a game waits for its agent in real time")]

use std::ops::Range;
use std::path::Path;
use std::sync::atomic::Ordering;
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use cairn_bundle::scope::Scope;
use cairn_bundle::targeting::now_ms;

use crate::agent::Agent;
use crate::background::Background;
use crate::detached::{Detached, Ticked};
use crate::factory::EvaluatorFactory;
use crate::follower::{Command, Follower};
use crate::fork::{self, Section, lock};
use crate::host::Placement;
use crate::mailbox::{Mailbox, Ready};
use crate::map::GenerationWord;
use crate::progress::Progress;
use crate::progress::requests::{Request, Requests, Service};
use crate::report::Activity;
use crate::reporter::Reporter;
use crate::socket::Session;
use crate::{Error, Evaluator, Result, Version, fault, kills, live};

/// Poll interval while waiting for an agent.
const POLL_INTERVAL: Duration = Duration::from_millis(50);

/// A reader of one channel: three atomic loads and a store per [`Reader::tick`] while nothing changes.
///
/// A background thread loads, maps and warms each new version and frees the previous one; [`Reader::tick`]
/// swaps it in. A game therefore lags its agent by a few milliseconds, and a new version never lengthens a
/// frame. In the child of a fork, an inherited reader restarts its thread, and reports as a game of its own.
///
/// End with [`Reader::close`]. A drop cannot tell a normal return from `?`, so it counts as a crash if the thread
/// is panicking or the process then exits with an error. Without an exit status, it must live for two more seconds.
#[derive(Debug)]
pub struct Reader {
    /// `None` until there is an agent.
    word: Option<Arc<GenerationWord>>,
    /// The value of `word` for which a poll was last requested.
    last_word: u64,
    live: Arc<Version>,
    evaluator: Option<Evaluator>,
    background: Arc<Background>,
    mailbox: Arc<Mailbox>,
    /// Whether this reader has signalled a failure of `live`.
    is_alarmed: bool,
    progress: Arc<Progress>,
    /// The fork epoch in which the reader was last used.
    epoch: u32,
    pinned: Option<Pinned>,
    /// See [`stable_period`].
    period: Option<Range<i64>>,
    /// Whether [`Reader::follow_streams`] has made a change that the next tick or request must report.
    has_unreported_change: bool,
    /// `None` until there is a [`Detached`] evaluator.
    ticked: Option<Arc<Ticked>>,
}

/// The state of a reader that stays on its version.
#[derive(Debug)]
struct Pinned {
    /// Keeps the version in the reports.
    _token: Arc<()>,
    /// The mailbox's revision when the kill switches were read; `None` if a read is due.
    revision: Option<u64>,
}

impl Drop for Reader {
    fn drop(&mut self) {
        // Freeing machine code takes a lock.
        let evaluator = self.evaluator.take();
        let Ok(_section) = Section::checked() else { return std::mem::forget(evaluator) };
        drop(evaluator);
        if self.pinned.is_some() {
            return;
        }
        if std::thread::panicking() {
            self.end(false);
        } else {
            self.progress.set(Activity::Idle);
            self.background.report(Reporter::report);
        }
    }
}

impl Reader {
    /// Opens the channel `<ruleset>/<name>` in an agent's state directory, with the agent's zone and shard.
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

    /// Opens a channel for a zone or shard: every version has that scope's parameter values. A name that
    /// it omits is the agent's.
    ///
    /// # Errors
    /// As [`Reader::open`].
    pub fn open_at(state_dir: &Path, channel: &str, scope: Scope) -> Result<Reader> {
        let _section = Section::checked()?;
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

    /// Opens a channel with a fallback supplied by the game, such as [`Version::shipped`]. The fallback applies
    /// only until the state directory has a usable live version. Until then, the reader follows the bundle file
    /// that the fallback was read from.
    ///
    /// # Errors
    /// `Thread` if the background thread cannot be spawned. If `state_dir` is a bundle file, that is opened
    /// instead, with the errors of [`Reader::open`].
    pub fn starting_with(version: Version, state_dir: &Path, channel: &str) -> Result<Reader> {
        let _section = Section::checked()?;
        match state_dir.is_file() {
            true => Reader::open_at(state_dir, channel, version.scope().clone()),
            false => Reader::serve(version, state_dir, channel, false),
        }
    }

    /// Starts with the agent's version if there is one, and otherwise with `version`.
    fn serve(
        mut version: Version,
        state: &Path,
        channel: &str,
        is_standalone: bool,
    ) -> Result<Reader> {
        let mut follower = follower(state, channel, version.scope().clone());
        version.overdue = Some(Arc::clone(&follower.overdue));
        let mut version = Arc::new(version);
        (follower.live, follower.is_standalone) = (Some(Arc::clone(&version)), is_standalone);
        match follower.poll() {
            Ok(Some(ready)) => {
                return Reader::start(follower, Arc::clone(&ready.version), Some(ready));
            }
            Ok(None) => {}
            Err(error) => {
                version = follower.poll_kills().map_or(version, |ready| ready.version);
                follower.read_heartbeat();
                follower.fail(error);
            }
        }
        (follower.live, follower.file) = (Some(Arc::clone(&version)), version.origin.clone());
        Reader::start(follower, version, None)
    }

    fn start(follower: Follower, live: Arc<Version>, ready: Option<Ready>) -> Result<Reader> {
        follower.read_heartbeat();
        let reporter = Arc::clone(&follower.reporter);
        lock(&reporter).set_version(&live);
        // Reports before the game gets the version, which may crash it immediately.
        follower.report_loaded();
        let progress = Arc::clone(&lock(&reporter).progress);
        Ok(Reader {
            last_word: ready.as_ref().map_or(0, |ready| ready.word_value),
            word: ready.and_then(|ready| ready.word),
            period: stable_period(&live),
            live,
            evaluator: None,
            mailbox: Arc::clone(&follower.mailbox),
            background: Arc::new(Background::start(follower)?),
            is_alarmed: false,
            progress,
            epoch: fork::epoch(),
            pinned: None,
            ticked: None,
            has_unreported_change: false,
        })
    }

    /// Opens a reader for one match, which stays on this reader's current version. Tick it like any other: that
    /// applies kill switches, but never another version. It shares this reader's thread and connection, and may
    /// outlive it. The agent shows the version as pinned until the pin is dropped or this reader is closed.
    ///
    /// The pins of a version share their sandboxes. An evaluation that finds all in use by other threads builds one more.
    ///
    /// # Errors
    /// `Thread` or `Forked`, in the child of a fork only.
    pub fn pinned(&mut self) -> Result<Reader> {
        let _section = self.resume()?;
        self.report_version();
        let token = self.background.report(|reporter| reporter.pin(&self.live));
        let mut pin = Reader {
            word: self.word.clone(),
            last_word: self.last_word,
            live: self.pin(),
            period: self.period.clone(),
            evaluator: None,
            background: Arc::clone(&self.background),
            mailbox: Arc::clone(&self.mailbox),
            is_alarmed: false,
            progress: Arc::clone(&self.progress),
            epoch: self.epoch,
            pinned: Some(Pinned { _token: token.unwrap_or_default(), revision: None }),
            ticked: None,
            has_unreported_change: false,
        };
        // The first tick repeats a failed read, and returns its error.
        let _ = pin.follow_kills();
        Ok(pin)
    }

    /// Polls for a new version; call it about once a frame. Returns `true` if [`Reader::pin`] now
    /// returns a different one: a new generation, different kill switches, or a rebuilt bundle file.
    /// It also returns `true` when a scheduled override may have begun or ended, so that a game refreshes
    /// the values that it has copied. Only a version with such overrides reads the clock.
    /// Each call also counts as progress: a game that stops ticking blocks a staged rollout.
    ///
    /// # Errors
    /// As [`Reader::open`], once per failed attempt to load a new version. The pinned version stays in
    /// effect, and the background thread retries. A transient fault, such as a shortage of descriptors, is
    /// no error for a minute. Prefer [`Reader::update`], unless the game handles these errors itself.
    #[inline]
    pub fn tick(&mut self) -> Result<bool> {
        self.progress.set(Activity::Active);
        self.poll()
    }

    /// Like [`Reader::tick`], but no progress, for a wrapper that polls on the game's behalf.
    #[doc(hidden)]
    #[inline]
    pub fn poll(&mut self) -> Result<bool> {
        let word = self.word.as_ref().map_or(0, |word| word.load());
        let is_changed = if self.has_news(word) {
            self.follow(word)?
        } else {
            let has_ended = self.period.as_ref().is_some_and(|period| !period.contains(&now_ms()));
            if has_ended {
                self.period = stable_period(&self.live);
            }
            has_ended
        };
        Ok(std::mem::take(&mut self.has_unreported_change) || is_changed)
    }

    #[inline]
    fn has_news(&self, word: u64) -> bool {
        let has_mail = match &self.pinned {
            None => self.mailbox.has_result(),
            Some(pinned) => pinned.revision != Some(self.mailbox.revision()),
        };
        word != self.last_word || has_mail || self.epoch != fork::epoch()
    }

    /// Updates a service whose open requests are all long-lived, so that no new request would. A wrapper calls it at
    /// the start of an evaluation or read. Returns whether the version has changed; the next request reports that too.
    #[doc(hidden)]
    #[inline]
    pub fn follow_streams(&mut self) -> bool {
        if !self.progress.has_streamed.load(Ordering::Relaxed) || self.pinned.is_some() {
            return false;
        }
        let word = self.word.as_ref().map_or(0, |word| word.load());
        let is_changed = self.has_news(word)
            && self.progress.with_requests(|all| all.has_only_streams()) == Some(true)
            && self.follow(word).unwrap_or(false);
        self.has_unreported_change |= is_changed;
        is_changed
    }

    /// Declares whether the wrapper will call [`Reader::follow_streams`] before the next evaluation or read. A service
    /// with only streams open is then not stuck on a version that it merely has not needed yet.
    #[doc(hidden)]
    #[inline]
    pub fn set_follows_streams(&self, follows: bool) {
        if self.pinned.is_none() {
            self.progress.follows_streams.store(follows, Ordering::Relaxed);
        }
    }

    /// Like [`Reader::tick`], but never fails. If a version or a kill switch cannot be loaded, the game keeps its
    /// rules, while the background thread logs the cause to standard error, tells the agent and retries.
    #[inline]
    pub fn update(&mut self) -> bool {
        self.tick().unwrap_or(false)
    }

    #[cold]
    fn follow(&mut self, word: u64) -> Result<bool> {
        let _section = self.resume()?;
        if word != self.last_word {
            self.last_word = word;
            self.background.send(Command::Poll);
        }
        if self.pinned.is_some() {
            return self.follow_kills();
        }
        let Some(ready) = self.mailbox.take() else { return Ok(false) };
        let Ready { version, evaluator, word, word_value } = ready?;
        let before = std::mem::replace(&mut self.live, version);
        self.period = stable_period(&self.live);
        self.ticked.iter().for_each(|ticked| ticked.set(&self.live));
        // Unmapping is as slow as mapping, so the background thread does both.
        let evaluator = std::mem::replace(&mut self.evaluator, evaluator);
        self.is_alarmed &= before.digest == self.live.digest;
        self.background.send(Command::Switched { now: self.pin(), before, evaluator });
        (self.word, self.last_word) = (word, word_value);
        Ok(true)
    }

    /// A pin reads the kill switches itself, so that it gets them even if the live version does not load.
    fn follow_kills(&mut self) -> Result<bool> {
        let Some(pinned) = &mut self.pinned else { return Ok(false) };
        let (revision, latest) = (self.mailbox.revision(), self.mailbox.latest());
        let Background { state: Some(state), channel, .. } = &*self.background else {
            pinned.revision = Some(revision);
            return Ok(false);
        };
        pinned.revision = None;
        let read = match kills::read(state, channel) {
            // The background thread meets the same fault, and reports it.
            Err(error) if fault::is_transient(&error, Duration::ZERO, self.mailbox.agent()) => {
                return Ok(false);
            }
            read => read?,
        };
        let is_deleted =
            read.is_none() && latest.as_ref().is_none_or(|(live, _)| !live.kills().is_empty());
        let mut off = read.unwrap_or_default();
        pinned.revision = Some(revision);
        if let Some((version, word)) = latest {
            self.word = Some(word);
            if version.digest != self.live.digest {
                off = off.with_rules_of(version.fragments());
            }
        }
        let path = live::generation_path(state, channel);
        // The loss of the agent's files must not lift a kill switch.
        let is_lost = off.is_empty() && !self.word.as_ref().is_some_and(|word| word.is_at(&path));
        if is_deleted || is_lost || off == *self.live.kills() {
            return Ok(false);
        }
        self.live = Arc::new(self.live.under(off));
        self.period = stable_period(&self.live);
        self.ticked.iter().for_each(|ticked| ticked.set(&self.live));
        self.evaluator.iter_mut().for_each(|evaluator| evaluator.adopt(&self.live));
        Ok(true)
    }

    /// Enters a section, and restarts the background thread if the process has forked.
    fn resume(&mut self) -> Result<Section> {
        let section = Section::checked()?;
        if self.epoch != fork::epoch() {
            self.report_version();
            self.background.resume()?;
            self.epoch = fork::epoch();
        }
        Ok(section)
    }

    /// Updates the reported version without waiting for the background thread.
    fn report_version(&self) {
        if self.pinned.is_none() {
            self.background.report(|reporter| reporter.set_version(&self.live));
        }
    }

    /// The version as of the last [`Reader::tick`]. It stays consistent and mapped while it is
    /// held. Its parameters never see later kill switches, and its evaluators only after five seconds: for a
    /// whole match, use [`Reader::pinned`].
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
        if self.evaluator.is_none() || self.epoch != fork::epoch() {
            self.prepare_evaluator()?;
        }
        self.evaluator.as_mut().ok_or_else(no_evaluator)
    }

    #[cold]
    fn prepare_evaluator(&mut self) -> Result<()> {
        let _section = self.resume()?;
        if self.evaluator.is_none() {
            let factory = &self.background.factory;
            self.evaluator = Some(if self.pinned.is_some() {
                self.mailbox.needs_pool.store(true, Ordering::Relaxed);
                factory.shared_evaluator(&self.live)?
            } else {
                self.mailbox.needs_evaluator.store(true, Ordering::Relaxed);
                factory.evaluator(&self.live)?
            });
        }
        Ok(())
    }

    /// Returns an evaluator that stays on the pinned version, and gets this reader's kill switches.
    #[doc(hidden)]
    pub fn detached(&mut self) -> Result<Detached> {
        let _section = self.resume()?;
        self.mailbox.needs_pool.store(true, Ordering::Relaxed);
        let evaluator = self.background.factory.shared_evaluator(&self.live)?;
        Ok(Detached::new(evaluator, self.ticked()))
    }

    /// Reuses a detached evaluator of the pinned version, which may come from another reader.
    #[doc(hidden)]
    #[inline]
    pub fn lead(&mut self, detached: &mut Detached) -> Result<()> {
        if self.epoch != fork::epoch() {
            self.resume()?;
        }
        detached.follow(self.ticked());
        Ok(())
    }

    #[inline]
    fn ticked(&mut self) -> &Arc<Ticked> {
        self.ticked.get_or_insert_with(|| Arc::new(Ticked::new(&self.live)))
    }

    /// Opens a session of the pinned version.
    #[doc(hidden)]
    pub fn session(&mut self) -> Result<Session> {
        let _section = self.resume()?;
        self.mailbox.needs_pool.store(true, Ordering::Relaxed);
        Session::new(&self.background.channel, &self.live, &self.background.factory, &self.progress)
    }

    /// Reports the game's own health check of the pinned version. A failure (`ok` is false) fails this host's
    /// canary in a staged rollout, with `reason`. It lasts until this reader signals `ok` or another version
    /// is live, even if the game exits; other readers cannot clear it.
    ///
    /// Repeating the same result costs one comparison. A change is sent immediately, without waiting for the
    /// agent, and again after the agent restarts.
    pub fn signal(&mut self, ok: bool, reason: &str) {
        if std::mem::replace(&mut self.is_alarmed, !ok) == ok && self.resume().is_ok() {
            self.report_version();
            let alarm = (!ok).then_some(reason);
            self.background.report(|reporter| reporter.signal(self.live.digest, alarm));
        }
    }

    /// Declares that the game stops ticking on purpose, as an empty server that hibernates does. Until the next
    /// [`Reader::tick`], it counts as neither hung nor stuck.
    pub fn idle(&mut self) {
        self.progress.set(Activity::Idle);
    }

    /// Declares a web service, which is judged by its [requests](Reader::request) instead of its ticks, and is idle
    /// while none is open. A request is overdue after `timeout`, usually [`REQUEST_TIMEOUT`](crate::REQUEST_TIMEOUT).
    /// With `has_frames`, the ticks stay observed too, and requests do not update. Pins and forked children share this.
    pub fn serve_requests(&mut self, timeout: Duration, has_frames: bool) {
        self.progress.with_requests(|all| all.service = Some(Service { timeout, has_frames }));
    }

    /// Updates the rules, and begins a request. The first call declares a service, unless [`Reader::serve_requests`] has.
    pub fn request(&mut self) -> Request {
        // A forked child starts its own counts here.
        let _section = self.resume();
        let service = self.progress.with_requests(Requests::service);
        let is_changed = service.is_some_and(|one| !one.has_frames) && self.poll().unwrap_or(false);
        Request::begin(&self.progress, is_changed)
    }

    /// Closes the reader and reports an orderly exit, without waiting for the agent. The end of a pin is no exit.
    pub fn close(self) {
        if self.pinned.is_none() {
            self.end(!std::thread::panicking());
        }
    }

    /// Closes the reader after a fatal error. Health gates count that as a crash.
    pub fn abort(self) {
        self.end(false);
    }

    fn end(&self, is_orderly: bool) {
        self.background.report(|reporter| reporter.end(is_orderly));
    }

    /// Whether the agent is running, its run id, and how stale the rules may be.
    #[must_use]
    pub fn agent(&self) -> Agent {
        Section::checked().map_or(Agent::Unknown, |_section| self.mailbox.agent())
    }

    /// The reader's zone and shard.
    #[must_use]
    pub fn scope(&self) -> &Scope {
        self.live.scope()
    }

    /// The channel.
    #[must_use]
    pub fn channel(&self) -> &str {
        &self.background.channel
    }
}

/// The time from now until a parameter may change; `None` if none depends on the time. A clock that is set back
/// leaves the period too.
#[cold]
fn stable_period(version: &Version) -> Option<Range<i64>> {
    let is_scheduled = version.image().targeting().overrides().any(|one| one.when.has_time());
    is_scheduled.then(now_ms).map(|now| now..version.next_change(now).unwrap_or(i64::MAX))
}

fn follower(state: &Path, channel: &str, scope: Scope) -> Follower {
    Follower {
        state: state.to_owned(),
        channel: channel.to_owned(),
        placement: Placement::new(scope),
        factory: Arc::new(EvaluatorFactory::new(state.to_owned())),
        mailbox: Arc::default(),
        reporter: Arc::new(Mutex::new(Reporter::new(state, channel))),
        overdue: Arc::default(),
        last_word: None,
        live: None,
        file: None,
        is_standalone: false,
        fault: None,
        served: crate::channels::Check::default(),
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
