//! The SDK's background thread. It watches a channel and prepares new versions, so that a game never
//! loads, maps or frees anything during a frame.

#![expect(clippy::disallowed_methods, reason = "how long an agent is silent is real time")]

use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::mpsc::{Receiver, RecvTimeoutError};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use cairn_bundle::scope::Scope;

use crate::agent::{Agent, BEAT_BYTES, Beat, SILENCE_MAX, beat_path};
use crate::bundle_file::BundleFile;
use crate::live::{self, LIVE_BYTES_MAX, LiveRecord};
use crate::map::GenerationWord;
use crate::private::{self, Holds};
use crate::reporter::{self, Reporter};
use crate::workshop::{self, Workshop};
use crate::{Error, Evaluator, ImageBytes, Result, Version, kills};

/// Between two looks when nobody asks for one.
const PAUSE: Duration = Duration::from_secs(2);
/// The same while there is no agent yet.
const AWAITING: Duration = Duration::from_millis(200);
/// The first of the growing pauses after a failure.
const RETRY: Duration = Duration::from_millis(50);
/// A process that outlives a dropped reader by this long did not drop it on its way out after an error.
const SURVIVAL: Duration = Duration::from_secs(2);

/// What a game swaps in.
pub(crate) struct Ready {
    pub(crate) version: Arc<Version>,
    /// `None` until the game asked for one.
    pub(crate) evaluator: Option<Evaluator>,
    /// What to look at from now on, and what it was. `None` for a version from a bundle file.
    pub(crate) word: Option<Arc<GenerationWord>>,
    pub(crate) at: u64,
}

/// What the thread is asked for.
#[expect(clippy::large_enum_variant, reason = "a box would be allocated in the game's frame")]
pub(crate) enum Ask {
    /// To look now.
    Look,
    /// The game has switched to `now`, and is done with the rest.
    Switched { now: Arc<Version>, before: Arc<Version>, evaluator: Option<Evaluator> },
}

/// Where the thread and the game meet.
#[derive(Default)]
pub(crate) struct Meeting {
    is_waiting: AtomicBool,
    ready: Mutex<Option<Result<Ready>>>,
    /// Whether versions come with an evaluator.
    evaluates: AtomicBool,
    /// What the agent said last, when that was read, and how old it was by then.
    beat: Mutex<Option<(Beat, Instant, Duration)>>,
}

impl std::fmt::Debug for Meeting {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Meeting").field("is_waiting", &self.is_waiting).finish_non_exhaustive()
    }
}

pub(crate) fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    // Only whole values are ever put in.
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

impl Meeting {
    /// Whether [`Meeting::take`] has something. One load.
    #[inline]
    pub(crate) fn is_waiting(&self) -> bool {
        self.is_waiting.load(Ordering::Acquire)
    }

    pub(crate) fn take(&self) -> Option<Result<Ready>> {
        self.is_waiting.store(false, Ordering::Relaxed);
        lock(&self.ready).take()
    }

    fn put(&self, made: Result<Ready>) {
        let mut ready = lock(&self.ready);
        // A version that was not taken yet is better than what went wrong with the next one.
        if made.is_ok() || !matches!(*ready, Some(Ok(_))) {
            *ready = Some(made);
        }
        self.is_waiting.store(true, Ordering::Release);
    }

    /// From now on versions come with an evaluator.
    pub(crate) fn evaluate(&self) {
        self.evaluates.store(true, Ordering::Relaxed);
    }

    pub(crate) fn agent(&self) -> Agent {
        let Some((beat, heard, age)) = *lock(&self.beat) else { return Agent::Unknown };
        let silent = age.saturating_add(heard.elapsed());
        let (run, stale) = (beat.run, Duration::from_millis(beat.stale_ms) + silent);
        match silent < SILENCE_MAX {
            true => Agent::Running { run, stale },
            false => Agent::Gone { run, stale },
        }
    }
}

/// What is followed, and how far.
pub(crate) struct Follower {
    pub(crate) state: PathBuf,
    pub(crate) channel: String,
    pub(crate) scope: Scope,
    pub(crate) workshop: Arc<Workshop>,
    pub(crate) meeting: Arc<Meeting>,
    pub(crate) reporter: Arc<Mutex<Reporter>>,
    /// The word's file and its value at the last look that found everything well.
    pub(crate) seen: Option<(Arc<GenerationWord>, u64)>,
    /// What the game has, or will take.
    pub(crate) live: Option<Arc<Version>>,
    /// The bundle file that is followed until an agent has a live version.
    pub(crate) file: Option<BundleFile>,
    /// Whether `state` is that file, so that no agent is expected.
    pub(crate) is_standalone: bool,
}

impl Follower {
    /// Looks whenever it is asked to, and now and then. Ends with the reader.
    pub(crate) fn run(mut self, asks: &Receiver<Ask>) {
        let mut failures = 0;
        // What a game is done with, but for what it still holds: its frames free nothing.
        let mut before: Vec<Arc<Version>> = Vec::new();
        let (mut looked_at, mut report_at) = (Instant::now(), Instant::now() + reporter::PERIOD);
        loop {
            if Instant::now() >= report_at {
                lock(&self.reporter).report();
                report_at = Instant::now() + reporter::PERIOD;
            }
            before.retain(|version| Arc::strong_count(version) > 1);
            let pause = match (failures, &self.seen) {
                (0, Some(_)) => PAUSE,
                (0, None) => AWAITING,
                _ => (RETRY * (1 << failures.min(5))).min(PAUSE),
            };
            let look_at = looked_at + pause;
            match asks
                .recv_timeout(look_at.min(report_at).saturating_duration_since(Instant::now()))
            {
                Ok(Ask::Switched { now, before: version, evaluator }) => {
                    drop(evaluator);
                    before.push(version);
                    lock(&self.reporter).runs(&now);
                    continue;
                }
                Err(RecvTimeoutError::Timeout) if Instant::now() < look_at => continue,
                Ok(Ask::Look) | Err(RecvTimeoutError::Timeout) => {}
                Err(RecvTimeoutError::Disconnected) => break,
            }
            self.listen();
            let looked = self.look();
            looked_at = Instant::now();
            failures = if looked.is_ok() { 0 } else { failures + 1_u32 };
            if let Some(made) = looked.transpose() {
                self.meeting.put(made);
            }
        }
        let reporter = Arc::clone(&self.reporter);
        drop((self, before));
        if lock(&reporter).is_awaited() {
            std::thread::sleep(SURVIVAL);
            lock(&reporter).end(true);
        }
    }

    /// What the agent says of itself.
    pub(crate) fn listen(&self) {
        let path = beat_path(&self.state);
        let read = private::read(&path, BEAT_BYTES as u64, Holds::Data);
        let Some(beat) = read.ok().flatten().and_then(|bytes| Beat::decode(&bytes)) else { return };
        let known = lock(&self.meeting.beat).map(|(known, ..)| known);
        let age = match known {
            Some(known) if known == beat => return,
            Some(_) => Duration::ZERO,
            // The first one may be of an agent that ended long ago. Later ones need no clock that can be set.
            None => {
                let written = std::fs::metadata(&path).and_then(|file| file.modified());
                written.ok().and_then(|at| at.elapsed().ok()).unwrap_or_default()
            }
        };
        *lock(&self.meeting.beat) = Some((beat, Instant::now(), age));
    }

    /// Makes ready what is live, if the game has something else.
    ///
    /// # Errors
    /// `NotLive` where nothing is, or whatever is wrong with the files.
    pub(crate) fn look(&mut self) -> Result<Option<Ready>> {
        if self.is_standalone {
            return self.poll_file();
        }
        let path = live::generation_path(&self.state, &self.channel);
        let known = self.seen.as_ref().filter(|(word, _)| word.is_at(&path));
        // Another file is another history: the agent's state was made anew.
        let began_anew = self.seen.is_some() && known.is_none();
        let word = match known {
            Some((word, _)) => Arc::clone(word),
            None => match self.map(&path)? {
                Some(word) => Arc::new(word),
                // A game that has its rules from elsewhere waits for an agent.
                None if self.live.is_some() => return self.poll_file(),
                None => return Err(self.not_live()),
            },
        };
        // Before the record: a change in between is seen by the next look.
        let now = word.load();
        if self.seen.as_ref().is_some_and(|(seen, then)| Arc::ptr_eq(seen, &word) && *then == now) {
            return Ok(None);
        }
        let record = self.read_record()?.ok_or_else(|| self.not_live())?;
        // After the record: what was switched off before a version went live is off when it does.
        let off = kills::read(&self.state, &self.channel)?;
        // The generation never decreases for a reader, whatever an old file says.
        let changed = match &self.live {
            Some(live) if !began_anew && record.generation <= live.generation => {
                (off != *live.kills()).then(|| live.under(off))
            }
            _ => {
                let mut version = self.open(&record)?;
                version.kills = off;
                version.meter = lock(&self.reporter).meter(&version);
                Some(version)
            }
        };
        let ready = match changed {
            Some(version) => Some(self.make(version, Some(&word), now)?),
            None => None,
        };
        (self.seen, self.file) = (Some((word, now)), None);
        Ok(ready)
    }

    /// Prepares the version in the bundle file, if it is a new one.
    fn poll_file(&mut self) -> Result<Option<Ready>> {
        let (Some(file), Some(live)) = (&mut self.file, &self.live) else { return Ok(None) };
        let read =
            file.poll(|path| Version::shipped_of(&live.ruleset, path, self.scope.clone()))?;
        let Some(mut version) = read.filter(|read| read.digest != live.digest) else {
            return Ok(None);
        };
        version.kills = live.kills().clone();
        self.make(version, None, 0).map(Some)
    }

    fn map(&self, path: &Path) -> Result<Option<GenerationWord>> {
        if self.live.is_none() || self.state.exists() {
            private::check_dir(&self.state, Holds::Data)?;
        }
        GenerationWord::map(path)
    }

    /// Everything that would cost the game's first frame with it.
    fn make(
        &mut self,
        version: Version,
        word: Option<&Arc<GenerationWord>>,
        at: u64,
    ) -> Result<Ready> {
        let version = Arc::new(version);
        version.windows_at(workshop::wall_ms(), &mut None);
        let evaluates = self.meeting.evaluates.load(Ordering::Relaxed);
        let evaluator = evaluates.then(|| self.workshop.evaluator(&version)).transpose()?;
        self.live = Some(Arc::clone(&version));
        Ok(Ready { version, evaluator, word: word.cloned(), at })
    }

    fn not_live(&self) -> Error {
        Error::NotLive { channel: self.channel.clone(), state: self.state.clone() }
    }

    /// What is live: the latest record, as each image format has a file of its own.
    fn read_record(&self) -> Result<Option<LiveRecord>> {
        let read = |path: PathBuf| -> Result<Option<LiveRecord>> {
            let Some(bytes) = private::read(&path, LIVE_BYTES_MAX, Holds::Data)? else {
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
        let version = Version::open_at(record.generation, bytes, self.scope.clone())?;
        if version.digest != record.digest {
            let (expected, actual) = (record.digest, version.digest);
            return Err(Error::WrongImage { expected, actual });
        }
        Ok(version)
    }
}
