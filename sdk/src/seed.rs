//! Seeds for the evaluations that omit one.

use std::cell::Cell;
use std::hash::{BuildHasher, RandomState};

use cairn_bundle::targeting::now_ms;

use crate::fork;

thread_local! {
    static KEY: RandomState = RandomState::new();
    /// The [`fork::epoch`] in which the counter was chosen, and its next value.
    static NEXT: Cell<Option<(u32, u64)>> = const { Cell::new(None) };
}

/// Returns a seed that no player can predict from earlier ones, and that differs between threads and forked workers.
/// It has 53 bits, so it stays exact as a number in JSON, JavaScript and Lua.
#[must_use]
#[inline]
pub fn fresh_seed() -> u64 {
    let epoch = fork::epoch();
    let count = match NEXT.get() {
        Some((known, count)) if known == epoch => count,
        _ => first_count(),
    };
    NEXT.set(Some((epoch, count.wrapping_add(1))));
    KEY.with(|key| key.hash_one(count)) >> 11
}

/// A forked child inherits the key, so it continues at another count.
#[cold]
fn first_count() -> u64 {
    fork::watch();
    KEY.with(|key| key.hash_one((std::process::id(), now_ms(), NEXT.get())))
}
