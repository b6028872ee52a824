//! The results that a reader's background thread leaves for the game.

use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use crate::agent::{Agent, Beat, SILENCE_MAX};
use crate::fork::lock;
use crate::map::GenerationWord;
use crate::{Evaluator, Result, Version};

/// A prepared version for the game to swap in.
pub(crate) struct Ready {
    pub(crate) version: Arc<Version>,
    /// `None` until the game first requests an evaluator.
    pub(crate) evaluator: Option<Evaluator>,
    /// The generation word to watch; `None` for a version from a bundle file.
    pub(crate) word: Option<Arc<GenerationWord>>,
    pub(crate) word_value: u64,
}

/// State shared between the background thread and the game.
#[derive(Default)]
pub(crate) struct Mailbox {
    has_result: AtomicBool,
    ready: Mutex<Option<Result<Ready>>>,
    /// The number of results so far. Pins watch it, and leave the results to their reader.
    revision: AtomicU64,
    /// The last result that had a version from the agent.
    latest: Mutex<Option<(Arc<Version>, Arc<GenerationWord>)>>,
    /// Whether to prepare the reader's evaluator with each version, and the pool for its pins.
    pub(crate) needs_evaluator: AtomicBool,
    pub(crate) needs_pool: AtomicBool,
    /// The agent's last heartbeat, the time it was read, and its age at that time.
    pub(crate) beat: Mutex<Option<(Beat, Instant, Duration)>>,
}

impl std::fmt::Debug for Mailbox {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Mailbox").field("has_result", &self.has_result).finish_non_exhaustive()
    }
}

impl Mailbox {
    /// Whether [`Mailbox::take`] would return a result. Costs one atomic load.
    #[inline]
    pub(crate) fn has_result(&self) -> bool {
        self.has_result.load(Ordering::Acquire)
    }

    pub(crate) fn take(&self) -> Option<Result<Ready>> {
        self.has_result.store(false, Ordering::Relaxed);
        lock(&self.ready).take()
    }

    #[inline]
    pub(crate) fn revision(&self) -> u64 {
        self.revision.load(Ordering::Acquire)
    }

    pub(crate) fn latest(&self) -> Option<(Arc<Version>, Arc<GenerationWord>)> {
        lock(&self.latest).clone()
    }

    pub(crate) fn put(&self, result: Result<Ready>) {
        if let Ok(Ready { version, word: Some(word), .. }) = &result {
            *lock(&self.latest) = Some((Arc::clone(version), Arc::clone(word)));
        }
        self.revision.fetch_add(1, Ordering::Release);
        let mut ready = lock(&self.ready);
        // An error must not replace a version that the game has not taken yet.
        if result.is_ok() || !matches!(*ready, Some(Ok(_))) {
            *ready = Some(result);
        }
        self.has_result.store(true, Ordering::Release);
    }

    pub(crate) fn agent(&self) -> Agent {
        let Some((beat, read_at, age)) = *lock(&self.beat) else { return Agent::Unknown };
        let silence = age.saturating_add(read_at.elapsed());
        let (run, stale) = (beat.run, Duration::from_millis(beat.stale_ms) + silence);
        match silence < SILENCE_MAX {
            true => Agent::Running { run, stale },
            false => Agent::Gone { run, stale },
        }
    }
}
