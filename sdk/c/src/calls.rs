//! The functions of the library.

use std::ffi::c_char;
use std::ptr::null_mut;
use std::sync::{Mutex, MutexGuard, PoisonError, TryLockError};

use cairn_sdk::Reader;

use crate::abi::{cairn_answer, cairn_backend, cairn_misses, cairn_status, cairn_version};
use crate::failure::{self, Failure, Result, call};
use crate::rules::Rules;
use crate::{args, cairn_rules, exit};

/// Locks a handle for the duration of a call.
///
/// # Safety
/// `rules` is null, or a handle from `cairn_open` that is not closed concurrently.
pub(crate) unsafe fn handle<'a>(rules: *mut cairn_rules) -> Result<MutexGuard<'a, Rules>> {
    // SAFETY: As above.
    let rules = unsafe { rules.as_ref() }.ok_or_else(|| Failure::refused("the handle is null"))?;
    let mut rules = match rules.0.try_lock() {
        Ok(rules) => rules,
        // Each call reinitializes the state that it uses, so an earlier panic is harmless.
        Err(TryLockError::Poisoned(rules)) => rules.into_inner(),
        Err(TryLockError::WouldBlock) => {
            return Err(Failure::refused(
                "another thread is using this handle: open one for each thread",
            ));
        }
    };
    rules.callers.enter();
    Ok(rules)
}

/// Locks a handle and loads the player's pity counters into its direct evaluation.
///
/// # Safety
/// As [`handle`]. `misses` is null or points to `misses_count` items, possibly in the handle's last result.
unsafe fn with_misses<'a>(
    rules: *mut cairn_rules,
    misses: *const cairn_misses,
    misses_count: usize,
) -> Result<MutexGuard<'a, Rules>> {
    // SAFETY: As above.
    let mut rules = unsafe { handle(rules) }?;
    rules.follow_streams();
    let Rules { direct, callers, .. } = &mut *rules;
    // SAFETY: As above.
    direct.load_misses(unsafe { args::pity(misses, misses_count) }, &mut callers.current)?;
    Ok(rules)
}

/// Writes a result through an output pointer, unless the pointer is null.
///
/// # Safety
/// `into` is null or writable.
pub(crate) unsafe fn write_out<T>(into: *mut T, value: T) {
    if !into.is_null() {
        // SAFETY: As above. The previous value needs no drop.
        unsafe { into.write(value) };
    }
}

/// Returns the message of the last failed call on this thread. Valid until another call fails.
#[unsafe(no_mangle)]
pub extern "C" fn cairn_error() -> *const c_char {
    failure::last_message()
}

/// Opens the channel `RULESET/NAME` in an agent's state directory. `zone` and `shard` select parameter
/// overrides: each one that is null or empty is the agent's own.
/// `bundle` is a fallback file shipped with the game, built by
/// `cairn build --out`: its rules apply until an agent activates a version. If `bundle` is null, the agent
/// must already have activated one. A handle serves one thread, so open one per evaluating thread. On
/// failure, `rules` is set to null.
/// `state` may instead be a bundle file, which needs no agent. `cairn_tick` picks up changes to the bundle
/// file in use, such as those of `cairn build --watch`. Paths are UTF-8 on every platform.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn cairn_open(
    state: *const c_char,
    channel: *const c_char,
    zone: *const c_char,
    shard: *const c_char,
    bundle: *const c_char,
    rules: *mut *mut cairn_rules,
) -> cairn_status {
    call(|| {
        if rules.is_null() {
            return Err(Failure::refused("the output pointer for the handle is null"));
        }
        // SAFETY: The output pointer is writable. Null makes it safe to close a handle that failed to open.
        unsafe { rules.write(null_mut()) };
        // SAFETY: The game passes NUL-terminated strings, or null.
        let (state, channel) =
            unsafe { (args::text(state, "state")?, args::text(channel, "channel")?) };
        // SAFETY: As above.
        let (zone, shard, bundle) = unsafe {
            (
                args::optional(zone, "zone")?,
                args::optional(shard, "shard")?,
                args::optional(bundle, "bundle")?,
            )
        };
        exit::watch();
        let opened = Rules::open((state, channel), (zone, shard), bundle)?;
        let opened = Box::new(cairn_rules(Mutex::new(opened)));
        // SAFETY: As above.
        unsafe { rules.write(Box::into_raw(opened)) };
        Ok(())
    })
}

/// Opens a handle for one match, which stays on the current version of `rules` for evaluation and
/// content. Every function accepts it. `cairn_tick` applies kill switches to it, but never another
/// version. It shares the thread and the reports of `rules`, and may serve another thread and outlive
/// `rules`. Closing it reports no exit. On failure, `pinned` is set to null.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn cairn_open_pinned(
    rules: *mut cairn_rules,
    pinned: *mut *mut cairn_rules,
) -> cairn_status {
    call(|| {
        if pinned.is_null() {
            return Err(Failure::refused("the output pointer for the handle is null"));
        }
        // SAFETY: The output pointer is writable.
        unsafe { pinned.write(null_mut()) };
        // SAFETY: The handle is open or null.
        let mut rules = unsafe { handle(rules) }?;
        rules.follow_streams();
        let reader = rules.reader.pinned()?;
        let opened = Box::new(cairn_rules(Mutex::new(Rules::new(reader)?)));
        // SAFETY: The output pointer is writable.
        unsafe { pinned.write(Box::into_raw(opened)) };
        Ok(())
    })
}

/// Frees a handle, and passes its reader to `end`.
///
/// # Safety
/// `rules` is null, or a handle from `cairn_open` that is not used again.
unsafe fn free(rules: *mut cairn_rules, end: fn(Reader)) {
    call(|| {
        // SAFETY: As above. A handle that is locked was in mid-call when the process forked, so it is leaked.
        if unsafe { handle(rules) }.is_ok() {
            // SAFETY: The pointer comes from `Box::into_raw` in `cairn_open`, and is freed only once.
            let rules = unsafe { Box::from_raw(rules) };
            end(rules.0.into_inner().unwrap_or_else(PoisonError::into_inner).reader);
        }
        Ok(())
    });
}

/// Closes a handle and frees all memory that its results point to. Accepts null. It reports an orderly
/// exit, so do not call it after a fatal error or from an exit handler: see `cairn_release`.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn cairn_close(rules: *mut cairn_rules) {
    // SAFETY: The handle is open or null, and is not used again.
    unsafe { free(rules, if exit::has_begun() { drop } else { Reader::close }) }
}

/// Frees a handle like `cairn_close`, for error paths, finalizers and exit handlers. Health gates count a
/// crash if `failed` is set, or if the process then fails; see docs/games-reference.md.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn cairn_release(rules: *mut cairn_rules, failed: bool) {
    // SAFETY: The handle is open or null, and is not used again.
    unsafe { free(rules, if failed { Reader::abort } else { drop }) }
}

/// Declares that the game stops ticking on purpose, as an empty server that hibernates does. Until the next
/// `cairn_tick`, it counts as neither hung nor stuck.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn cairn_idle(rules: *mut cairn_rules) -> cairn_status {
    call(|| {
        // SAFETY: The handle is open or null.
        unsafe { handle(rules) }?.reader.idle();
        Ok(())
    })
}

/// Polls for a new version; call it about once a frame. Costs a memory load when nothing changed. `changed`
/// reports whether the version or the kill switches changed, or a scheduled override may have begun or
/// ended; only a version with such overrides reads the clock. On failure, the handle keeps its version.
/// A transient fault, such as a shortage of descriptors, fails only after a minute. Prefer `cairn_update`.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn cairn_tick(rules: *mut cairn_rules, changed: *mut bool) -> cairn_status {
    call(|| {
        // SAFETY: The handle is open or null.
        let mut rules = unsafe { handle(rules) }?;
        let is_changed = rules.reader.tick()?;
        // SAFETY: The output pointer is writable or null.
        unsafe { write_out(changed, rules.follow(is_changed)) };
        Ok(())
    })
}

/// Like `cairn_tick`, but fails only if the handle is null or in use. If a version or a kill switch cannot be
/// loaded, the handle keeps its rules, while the library logs the cause to standard error, tells the agent
/// and retries.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn cairn_update(rules: *mut cairn_rules, changed: *mut bool) -> cairn_status {
    call(|| {
        // SAFETY: The handle is open or null.
        let mut rules = unsafe { handle(rules) }?;
        let is_changed = rules.reader.update();
        // SAFETY: The output pointer is writable or null.
        unsafe { write_out(changed, rules.follow(is_changed)) };
        Ok(())
    })
}

/// Reports the game's own health check of the handle's version. A failure (`ok` is false) fails this host's
/// canary in a staged rollout, with `reason`, which may be null. It lasts until this handle signals `ok` or
/// another version is live. The call never waits for the agent.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn cairn_signal(
    rules: *mut cairn_rules,
    ok: bool,
    reason: *const c_char,
) -> cairn_status {
    call(|| {
        // SAFETY: The game passes a NUL-terminated string, or null.
        let reason = unsafe { args::optional(reason, "the reason") };
        // Invalid UTF-8 in the reason must not suppress the alarm.
        let reason = reason.unwrap_or("a reason that is not UTF-8");
        // SAFETY: The handle is open or null.
        unsafe { handle(rules) }?.signal(ok, reason);
        Ok(())
    })
}

/// Reports the handle's version, whether the agent is running, and how stale the rules may be.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn cairn_live(
    rules: *mut cairn_rules,
    version: *mut cairn_version,
) -> cairn_status {
    call(|| {
        // SAFETY: The handle is open or null.
        let live = unsafe { handle(rules) }?.live_version();
        // SAFETY: The output pointer is writable or null.
        unsafe { write_out(version, live) };
        Ok(())
    })
}

/// Reports whether the handle's version runs as machine code or is interpreted, and why.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn cairn_rules_backend(
    rules: *mut cairn_rules,
    backend: *mut cairn_backend,
) -> cairn_status {
    call(|| {
        // SAFETY: The handle is open or null, and the output pointer is writable or null.
        unsafe { write_out(backend, handle(rules)?.backend()?) };
        Ok(())
    })
}

/// Evaluates the rules on the bytes of a generated context (`cairn codegen`). `misses` holds the
/// player's stored pity counters; null is a new player's. `seed` gets the seed that was used.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn cairn_evaluate(
    rules: *mut cairn_rules,
    context: *const u8,
    context_bytes: usize,
    misses: *const cairn_misses,
    misses_count: usize,
    answer: *mut cairn_answer,
    seed: *mut u64,
) -> cairn_status {
    call(|| {
        // SAFETY: The bytes are valid and unmodified during the call.
        let bytes = unsafe { args::list(context, context_bytes) };
        if bytes.is_empty() {
            return Err(Failure::refused("the context is empty because a field is not set"));
        }
        // SAFETY: The game passes an open handle, and valid pity counters or null.
        let mut rules = unsafe { with_misses(rules, misses, misses_count) }?;
        let Rules { reader, direct, callers, .. } = &mut *rules;
        direct.load(bytes)?;
        let used = direct.decide(reader.evaluator()?, &mut callers.current.answer)?;
        // SAFETY: The output pointers are writable or null.
        unsafe {
            write_out(answer, callers.current.answer.view());
            write_out(seed, used);
        }
        Ok(())
    })
}

/// Like `cairn_evaluate`, without returning the seed.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn cairn_eval(
    rules: *mut cairn_rules,
    context: *const u8,
    context_bytes: usize,
    misses: *const cairn_misses,
    misses_count: usize,
    answer: *mut cairn_answer,
) -> cairn_status {
    // SAFETY: The caller's arguments are forwarded unchanged.
    unsafe {
        cairn_evaluate(rules, context, context_bytes, misses, misses_count, answer, null_mut())
    }
}

/// Returns a seed that nobody can predict, for `cairn_roll`. It has 53 bits, and differs between threads
/// and forked workers.
#[unsafe(no_mangle)]
pub extern "C" fn cairn_fresh_seed() -> u64 {
    cairn_sdk::fresh_seed()
}

/// Rolls a loot table, by its game id or its name in the rules. Pass `cairn_fresh_seed()` as `seed`. A table
/// with conditional entries fails: see `cairn_evaluation_roll`.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn cairn_roll(
    rules: *mut cairn_rules,
    table: *const c_char,
    count: u32,
    seed: u64,
    misses: *const cairn_misses,
    misses_count: usize,
    answer: *mut cairn_answer,
) -> cairn_status {
    call(|| {
        // SAFETY: The game passes a NUL-terminated string.
        let table = unsafe { args::text(table, "the table's name") }?;
        // SAFETY: The game passes an open handle, and valid pity counters or null.
        let mut rules = unsafe { with_misses(rules, misses, misses_count) }?;
        let Rules { direct, callers, .. } = &mut *rules;
        direct.roll_without_context((table, count), seed, &mut callers.current.answer)?;
        // SAFETY: The output pointer is writable or null.
        unsafe { write_out(answer, callers.current.answer.view()) };
        Ok(())
    })
}
