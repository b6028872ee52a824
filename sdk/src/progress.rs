//! A game's activity, which its thread writes and the reporter reads.

use std::sync::atomic::AtomicU32;
use std::sync::atomic::Ordering::Relaxed;

use crate::report::Activity;

/// The latest [`Activity`]. It starts as `Quiet`.
#[derive(Debug, Default)]
pub(crate) struct Progress(AtomicU32);

impl Progress {
    #[inline]
    pub(crate) fn set(&self, activity: Activity) {
        self.0.store(activity as u32, Relaxed);
    }

    /// Returns the code to report. `Active` is reported once; the other states persist.
    pub(crate) fn take(&self) -> u32 {
        let (active, quiet) = (Activity::Active as u32, Activity::Quiet as u32);
        let (Ok(code) | Err(code)) = self.0.compare_exchange(active, quiet, Relaxed, Relaxed);
        code
    }
}
