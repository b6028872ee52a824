//! Sets the timers of a context from their schedules.

use cairn_bundle::schedule::Windows;

use crate::Version;

/// The timer slots of a context.
#[derive(Clone, Copy)]
pub(crate) struct Timers<'a> {
    /// The offset of the first one.
    pub(super) start: usize,
    /// Whether the game has set each one.
    pub(super) overridden: &'a [bool],
}

impl Timers<'_> {
    /// Writes the timers that the game has not set into a context's `bytes`. `cache` holds the last lookup.
    pub(crate) fn write(
        self,
        version: &Version,
        now_ms: i64,
        cache: &mut Option<Windows>,
        bytes: &mut [u8],
    ) {
        if !self.overridden.contains(&false) {
            return;
        }
        if !cache.as_ref().is_some_and(|cached| cached.hold(now_ms)) {
            version.windows_at(now_ms, cache);
        }
        let Some(windows) = cache else { return };
        let slots = bytes.get_mut(self.start..).unwrap_or_default().as_chunks_mut().0.iter_mut();
        for ((slot, active), overridden) in slots.zip(windows.active()).zip(self.overridden) {
            if !overridden {
                *slot = i64::from(*active).to_le_bytes();
            }
        }
    }
}
