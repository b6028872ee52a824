//! A game's activity, which its thread writes and the reporter reads.

pub(crate) mod requests;

use std::sync::Mutex;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::atomic::{AtomicBool, AtomicU32};

use crate::fork::{Section, lock};
use crate::progress::requests::Requests;
use crate::report::Activity;

#[derive(Debug, Default)]
pub(crate) struct Progress {
    /// The latest [`Activity`]. It starts as `Quiet`.
    activity: AtomicU32,
    requests: Mutex<Requests>,
    /// Whether any request has been long-lived. It spares all other games a lock in each evaluation.
    pub(crate) has_streamed: AtomicBool,
    /// Whether a wrapper updates a service with only streams open before its next evaluation or read.
    pub(crate) follows_streams: AtomicBool,
}

impl Progress {
    #[inline]
    pub(crate) fn set(&self, activity: Activity) {
        self.activity.store(activity as u32, Relaxed);
    }

    /// Uses the requests, unless a fork may have left them locked.
    pub(crate) fn with_requests<T>(&self, with: impl FnOnce(&mut Requests) -> T) -> Option<T> {
        let _section = Section::checked().ok()?;
        Some(with(&mut lock(&self.requests)))
    }

    /// Returns the code to report. `Active` is reported once; the other states persist.
    pub(crate) fn take(&self) -> u32 {
        let (active, quiet) = (Activity::Active as u32, Activity::Quiet as u32);
        let (Ok(code) | Err(code)) =
            self.activity.compare_exchange(active, quiet, Relaxed, Relaxed);
        code
    }
}
