//! The SDK's background thread. It watches a channel and prepares new versions, so that a game never
//! loads, maps or frees anything during a frame.

#![expect(clippy::disallowed_methods, reason = "heartbeat age is measured in real time")]

use std::path::{Path, PathBuf};
use std::sync::atomic::Ordering;
use std::sync::mpsc::{Receiver, RecvTimeoutError};
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use crate::agent::{BEAT_BYTES, Beat, beat_path};
use crate::bundle_file::BundleFile;
use crate::factory::EvaluatorFactory;
use crate::fault::Fault;
use crate::fork::{Section, lock};
use crate::host::Placement;
use crate::live::{self, LIVE_BYTES_MAX, LiveRecord};
use crate::mailbox::{Mailbox, Ready};
use crate::map::GenerationWord;
use crate::overdue::Overdue;
use crate::permissions::{self, FileKind};
use crate::reporter::{self, Reporter};
use crate::{Error, Evaluator, ImageBytes, Result, Version, channels, exit, fault, kills};

/// Poll interval when the reader requests no poll.
const POLL_INTERVAL: Duration = Duration::from_secs(2);
/// Poll interval until an agent appears.
const STARTUP_INTERVAL: Duration = Duration::from_millis(200);
/// Base of the exponential backoff after a failed poll.
const BACKOFF_BASE: Duration = Duration::from_millis(50);
/// Without an exit status, dropping a reader is no crash if the process keeps running for this long.
const CRASH_WINDOW: Duration = Duration::from_secs(2);

/// A message from the reader to its background thread.
#[expect(clippy::large_enum_variant, reason = "a box would be allocated in the game's frame")]
pub(crate) enum Command {
    /// Requests an immediate poll.
    Poll,
    /// The game switched to `now`; the previous version and evaluator can be freed.
    Switched { now: Arc<Version>, before: Arc<Version>, evaluator: Option<Evaluator> },
}

/// The background thread's state for one channel.
#[derive(Debug)]
pub(crate) struct Follower {
    pub(crate) state: PathBuf,
    pub(crate) channel: String,
    pub(crate) placement: Placement,
    pub(crate) factory: Arc<EvaluatorFactory>,
    pub(crate) mailbox: Arc<Mailbox>,
    pub(crate) reporter: Arc<Mutex<Reporter>>,
    pub(crate) overdue: Arc<Overdue>,
    /// The generation word, and its value at the last successful poll.
    pub(crate) last_word: Option<(Arc<GenerationWord>, u64)>,
    /// The latest version delivered to the game, which may not have taken it yet.
    pub(crate) live: Option<Arc<Version>>,
    /// The bundle file that is followed until an agent has a live version.
    pub(crate) file: Option<BundleFile>,
    /// Whether `state` is a bundle file, in which case no agent is expected.
    pub(crate) is_standalone: bool,
    pub(crate) fault: Option<Fault>,
    pub(crate) served: channels::Check,
}

impl Follower {
    /// Polls periodically and on request, until the reader and its pins are dropped.
    pub(crate) fn run(follower: Arc<Mutex<Follower>>, commands: &Receiver<Command>) {
        let mut section = Section::enter();
        let reporter = Arc::clone(&lock(&follower).reporter);
        let mut failures = 0;
        // Old versions are held until the game unpins them, so that they are never freed during a frame.
        let mut retired: Vec<Arc<Version>> = Vec::new();
        let (mut polled_at, mut report_at) = (Instant::now(), Instant::now() + reporter::PERIOD);
        loop {
            if Instant::now() >= report_at {
                lock(&reporter).report();
                report_at = Instant::now() + reporter::PERIOD;
            }
            lock(&follower).overdue.poll(Instant::now());
            retired.retain(|version| Arc::strong_count(version) > 1);
            let interval = match (failures, &lock(&follower).last_word) {
                (0, Some(_)) => POLL_INTERVAL,
                (0, None) => STARTUP_INTERVAL,
                _ => (BACKOFF_BASE * (1 << failures.min(5))).min(POLL_INTERVAL),
            };
            let poll_at = polled_at + interval;
            drop(section);
            let command = commands
                .recv_timeout(poll_at.min(report_at).saturating_duration_since(Instant::now()));
            section = Section::enter();
            // A game that does not tick requests no poll, but a command waits until it has its kill switches.
            let is_due =
                || Instant::now() >= poll_at || failures == 0 && lock(&follower).is_behind();
            match command {
                Ok(Command::Switched { now, before: version, evaluator }) => {
                    drop(evaluator);
                    retired.push(version);
                    lock(&reporter).set_version(&now);
                    continue;
                }
                Err(RecvTimeoutError::Timeout) if !is_due() => continue,
                Ok(Command::Poll) | Err(RecvTimeoutError::Timeout) => {}
                Err(RecvTimeoutError::Disconnected) => break,
            }
            failures = if lock(&follower).deliver() { 0 } else { failures + 1_u32 };
            polled_at = Instant::now();
        }
        // The reader may still hold the mailbox, and would free its machine code outside a section.
        lock(&follower).mailbox.take();
        drop((follower, retired));
        if lock(&reporter).needs_final_report() {
            drop(section);
            std::thread::sleep(CRASH_WINDOW);
            let _section = Section::enter();
            lock(&reporter).release(exit::IS_REPORTED);
            exit::retain(reporter);
        }
    }

    fn is_behind(&self) -> bool {
        self.last_word.as_ref().is_some_and(|(word, polled)| word.load() != *polled)
    }

    /// Polls, and passes any result to the game and the agent. Returns whether the poll succeeded.
    pub(crate) fn deliver(&mut self) -> bool {
        self.read_heartbeat();
        self.served.poll(&self.state, &self.channel, self.mailbox.agent());
        match self.poll() {
            // The game waits for an agent without an error. If one is connected, it must know that no change arrives.
            Ok(None) if self.has_lost_word() => _ = self.note_fault(&self.not_live()),
            Ok(None) => self.fault = None,
            Ok(Some(ready)) => {
                if self.fault.take().is_some() {
                    fault::log(
                        &self.channel,
                        &format!("recovered, on version {}", ready.version.version),
                    );
                }
                self.mailbox.put(Ok(ready));
            }
            Err(error) => {
                if let Some(ready) = self.poll_kills() {
                    self.mailbox.put(Ok(ready));
                }
                self.fail(error);
            }
        }
        self.report_loaded();
        self.fault.is_none()
    }

    /// Logs a failed poll. Only a lasting failure is passed to the game.
    pub(crate) fn fail(&mut self, error: Error) {
        let lasted = self.note_fault(&error);
        if !fault::is_transient(&error, lasted, self.mailbox.agent()) {
            self.mailbox.put(Err(error));
        }
    }

    /// Logs an error, unless it repeats the last one. Returns the time for which it has lasted.
    fn note_fault(&mut self, error: &Error) -> Duration {
        let text = fault::describe(error);
        self.fault.take_if(|fault| fault.text != text);
        let fault = self.fault.get_or_insert_with(|| {
            fault::log(&self.channel, &format!("{text}; keeping the current rules, and retrying"));
            Fault { text, since: Instant::now() }
        });
        fault.since.elapsed()
    }

    fn has_lost_word(&self) -> bool {
        let path = live::generation_path(&self.state, &self.channel);
        self.last_word.as_ref().is_some_and(|(word, _)| !word.is_at(&path))
    }

    pub(crate) fn report_loaded(&self) {
        if let Some(live) = &self.live {
            let fault = self.fault.as_ref().map(|fault| fault.text.as_str());
            lock(&self.reporter).set_loaded(live, fault);
        }
    }

    /// Prepares the game's version with new kill switches, which must not wait for a version that does not load.
    pub(crate) fn poll_kills(&mut self) -> Option<Ready> {
        let live = self.live.as_ref()?;
        let disabled = kills::read(&self.state, &self.channel).ok()??;
        let version = (disabled != *live.kills()).then(|| live.under(disabled))?;
        let (word, word_value) = self.last_word.clone().unzip();
        self.prepare(version, word.as_ref(), word_value.unwrap_or(0)).ok()
    }

    pub(crate) fn read_heartbeat(&self) {
        let path = beat_path(&self.state);
        let read = permissions::read(&path, BEAT_BYTES as u64, FileKind::Data);
        let Some(beat) = read.ok().flatten().and_then(|bytes| Beat::decode(&bytes)) else { return };
        let known = lock(&self.mailbox.beat).map(|(known, ..)| known);
        let age = match known {
            Some(known) if known == beat => return,
            Some(_) => Duration::ZERO,
            // The first heartbeat may be from an agent that exited long ago, so its age comes from the file's
            // mtime. Later heartbeats need only the monotonic clock.
            None => {
                let mtime = std::fs::metadata(&path).and_then(|file| file.modified());
                mtime.ok().and_then(|at| at.elapsed().ok()).unwrap_or_default()
            }
        };
        *lock(&self.mailbox.beat) = Some((beat, Instant::now(), age));
    }

    /// Prepares the live version, if it differs from the game's.
    ///
    /// # Errors
    /// `NotLive` if no version is live, or an error from reading the agent's files.
    pub(crate) fn poll(&mut self) -> Result<Option<Ready>> {
        if self.is_standalone {
            return self.poll_file();
        }
        let path = live::generation_path(&self.state, &self.channel);
        let known = self.last_word.as_ref().filter(|(word, _)| word.is_at(&path));
        // A different file means that the state directory was recreated, so generations may restart.
        // A fallback's generation is not comparable either.
        let was_reset = known.is_none();
        let word = match known {
            Some((word, _)) => Arc::clone(word),
            None => match self.map_word(&path)? {
                Some(word) => Arc::new(word),
                // A game that already has a version keeps it while waiting for an agent.
                None if self.live.is_some() => return self.poll_file(),
                None => return Err(self.not_live()),
            },
        };
        // Loaded before the record, so that the next poll detects any change in between.
        let now = word.load();
        let refreshed = self.placement.refresh(&self.state);
        let has_moved =
            self.live.as_ref().is_some_and(|live| *live.scope() != self.placement.scope());
        let is_polled = |(seen, then): &(_, u64)| Arc::ptr_eq(seen, &word) && *then == now;
        if self.last_word.as_ref().is_some_and(is_polled) && !has_moved {
            return Ok(None);
        }
        refreshed?;
        let record = self.read_record()?.ok_or_else(|| self.not_live())?;
        // Read after the record, so that a kill switch set before an activation applies from the start.
        let disabled = kills::read(&self.state, &self.channel)?.unwrap_or_default();
        // A reader's generation never decreases, even if the record is stale.
        let is_newer = |live: &Version| (record.generation, has_moved) > (live.generation, false);
        let changed = match &self.live {
            Some(live) if !was_reset && !is_newer(live) => {
                (disabled != *live.kills()).then(|| live.under(disabled))
            }
            _ => {
                let mut version = self.open(&record)?;
                version.set_kills(disabled);
                version.meter = lock(&self.reporter).meter(&version);
                Some(version)
            }
        };
        let ready = match changed {
            Some(version) => Some(self.prepare(version, Some(&word), now)?),
            None => None,
        };
        (self.last_word, self.file) = (Some((word, now)), None);
        Ok(ready)
    }

    /// Prepares the version in the bundle file, if it is a new one.
    fn poll_file(&mut self) -> Result<Option<Ready>> {
        let (Some(file), Some(live)) = (&mut self.file, &self.live) else { return Ok(None) };
        let read = file.poll(|path| {
            Version::shipped_for_ruleset(&live.ruleset, path, self.placement.scope())
        })?;
        let Some(mut version) = read.filter(|read| read.digest != live.digest) else {
            return Ok(None);
        };
        version.set_kills(live.kills().clone());
        self.prepare(version, None, 0).map(Some)
    }

    fn map_word(&self, path: &Path) -> Result<Option<GenerationWord>> {
        if self.live.is_none() || self.state.exists() {
            permissions::check_dir(&self.state, FileKind::Data)?;
        }
        GenerationWord::map(path)
    }

    /// Does the work that would otherwise slow the game's first frame on this version.
    fn prepare(
        &mut self,
        mut version: Version,
        word: Option<&Arc<GenerationWord>>,
        word_value: u64,
    ) -> Result<Ready> {
        self.overdue.follow(version.digest, version.kills(), version.fragments(), Instant::now());
        version.overdue = Some(Arc::clone(&self.overdue));
        let version = Arc::new(version);
        version.windows_at(cairn_bundle::targeting::now_ms(), &mut None);
        let needs_evaluator = self.mailbox.needs_evaluator.load(Ordering::Relaxed);
        let evaluator = needs_evaluator.then(|| self.factory.evaluator(&version)).transpose()?;
        if self.mailbox.needs_pool.load(Ordering::Relaxed) {
            self.factory.shared_evaluator(&version)?;
        }
        self.live = Some(Arc::clone(&version));
        Ok(Ready { version, evaluator, word: word.cloned(), word_value })
    }

    fn not_live(&self) -> Error {
        Error::NotLive { channel: self.channel.clone(), state: self.state.clone() }
    }

    /// Reads the live record with the highest generation. Each image format has its own record file.
    fn read_record(&self) -> Result<Option<LiveRecord>> {
        let read = |path: PathBuf| -> Result<Option<LiveRecord>> {
            let Some(bytes) = permissions::read(&path, LIVE_BYTES_MAX, FileKind::Data)? else {
                return Ok(None);
            };
            let malformed = |reason| Error::Live { path: path.clone(), reason };
            let record = LiveRecord::decode(&bytes).map_err(malformed)?;
            // `a/b_c` and `a_b/c` share a file name.
            if record.channel != self.channel {
                return Err(malformed(format!("it belongs to channel `{}`", record.channel)));
            }
            Ok(Some(record))
        };
        let records = live::record_paths(&self.state, &self.channel).map(read);
        let records: Vec<_> = records.collect::<Result<_>>()?;
        Ok(records.into_iter().flatten().max_by_key(|record| record.generation))
    }

    fn open(&self, record: &LiveRecord) -> Result<Version> {
        let bytes = ImageBytes::map(&live::image_path(&self.state, &record.image))?;
        let version = Version::open_at(record.generation, bytes, self.placement.scope())?;
        if version.digest != record.digest {
            let (expected, actual) = (record.digest, version.digest);
            return Err(Error::WrongImage { expected, actual });
        }
        Ok(version)
    }
}
