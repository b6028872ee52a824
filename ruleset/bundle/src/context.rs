//! The bytes of one evaluation's input: a 64-byte header, then 8-byte slots.

use crate::layout::{
    ABI, ABI_AT, MADE_FOR_AT, NOW_AT, PLAYER_AT, SEED_AT, SET_AT, SET_TIMERS_MAX, TRIGGER_AT,
    context_bytes, slot_at,
};

/// The context layout that a game's generated code was built for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct MadeFor {
    /// Number of leading counters that the generated code knows.
    pub counters: u16,
    /// Number of leading timers that the generated code knows.
    pub timers: u16,
    /// The [`crate::schema_hash::shape`] of the trigger.
    pub shape: u32,
}

impl MadeFor {
    /// Returns the packed form that is stored in the context header.
    #[must_use]
    pub const fn word(self) -> u64 {
        self.counters as u64 | (self.timers as u64) << 16 | (self.shape as u64) << 32
    }
}

/// A context as bytes, for instance to replay a decision.
#[derive(Clone, Copy, Debug)]
pub struct ContextView<'a> {
    bytes: &'a [u8],
}

impl<'a> ContextView<'a> {
    /// Wraps an encoded context; `None` if it has fewer than `slots` slots or another ABI version.
    #[must_use]
    #[inline]
    pub fn new(bytes: &'a [u8], slots: usize) -> Option<ContextView<'a>> {
        let view = ContextView { bytes };
        (bytes.len() >= context_bytes(slots) && view.u32_at(ABI_AT) == ABI).then_some(view)
    }

    #[inline]
    fn u32_at(&self, at: u32) -> u32 {
        let at = at as usize;
        self.bytes
            .get(at..at + 4)
            .and_then(|bytes| bytes.try_into().ok())
            .map_or(0, u32::from_le_bytes)
    }

    #[inline]
    fn u64_at(&self, at: usize) -> u64 {
        self.bytes
            .get(at..at + 8)
            .and_then(|bytes| bytes.try_into().ok())
            .map_or(0, u64::from_le_bytes)
    }

    /// Index of the trigger.
    #[must_use]
    #[inline]
    pub fn trigger(&self) -> u32 {
        self.u32_at(TRIGGER_AT)
    }

    /// Milliseconds since the Unix epoch.
    #[must_use]
    #[inline]
    pub fn now_ms(&self) -> i64 {
        self.u64_at(NOW_AT as usize) as i64
    }

    /// Seed for the evaluation's random draws.
    #[must_use]
    #[inline]
    pub fn seed(&self) -> u64 {
        self.u64_at(SEED_AT as usize)
    }

    /// The player's id.
    #[must_use]
    #[inline]
    pub fn player(&self) -> u64 {
        self.u64_at(PLAYER_AT as usize)
    }

    /// Returns the layout that the writer was generated for, if the header records one.
    #[must_use]
    #[inline]
    pub fn made_for(&self) -> Option<MadeFor> {
        let word = self.u64_at(MADE_FOR_AT as usize);
        let layout = MadeFor {
            counters: word as u16,
            timers: (word >> 16) as u16,
            shape: (word >> 32) as u32,
        };
        (word != 0).then_some(layout)
    }

    /// Whether the game sets the timer's active state explicitly, overriding its schedule.
    #[must_use]
    #[inline]
    pub fn sets_timer(&self, timer: usize) -> bool {
        let byte = self.bytes.get(SET_AT as usize + timer / 8).filter(|_| timer < SET_TIMERS_MAX);
        byte.is_some_and(|bits| bits >> (timer % 8) & 1 == 1)
    }

    /// Whether the game overrides the state of any timer.
    #[must_use]
    #[inline]
    pub fn sets_timers(&self) -> bool {
        (0..SET_TIMERS_MAX / 64).any(|word| self.u64_at(SET_AT as usize + word * 8) != 0)
    }

    /// The bytes of all slots.
    #[must_use]
    #[inline]
    pub fn slots(&self) -> &'a [u8] {
        self.bytes.get(slot_at(0)..).unwrap_or_default()
    }

    /// Slot number `slot`; 0 past the end.
    #[must_use]
    #[inline]
    pub fn slot(&self, slot: usize) -> i64 {
        self.u64_at(slot_at(slot)) as i64
    }
}

/// Encodes a context. The caller must check the ranges of the values.
///
/// `slots` are the trigger's fields, the counters' rates and the timers' activity, in this order.
pub fn write(into: &mut Vec<u8>, trigger: u32, now_ms: i64, seed: u64, player: u64, slots: &[i64]) {
    into.clear();
    into.resize(context_bytes(slots.len()), 0);
    let mut put = |at: usize, bytes: &[u8]| {
        if let Some(target) = into.get_mut(at..at + bytes.len()) {
            target.copy_from_slice(bytes);
        }
    };
    put(ABI_AT as usize, &ABI.to_le_bytes());
    put(TRIGGER_AT as usize, &trigger.to_le_bytes());
    put(NOW_AT as usize, &now_ms.to_le_bytes());
    put(SEED_AT as usize, &seed.to_le_bytes());
    put(PLAYER_AT as usize, &player.to_le_bytes());
    for (index, slot) in slots.iter().enumerate() {
        put(slot_at(index), &slot.to_le_bytes());
    }
}
