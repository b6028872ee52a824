//! The calls for the one evaluation that a handle keeps, which only the thread that began it may continue.

use std::ffi::c_char;
use std::sync::MutexGuard;

use cairn_sdk::{Context, Evaluator};

use crate::abi::{cairn_answer, cairn_misses, cairn_status};
use crate::answer::Answer;
use crate::calls::{handle, write_out};
use crate::evaluation::Evaluation;
use crate::failure::{Failure, Result, call};
use crate::rules::Rules;
use crate::{args, cairn_rules};

/// Locks a handle on which this thread has begun the evaluation.
///
/// # Safety
/// As [`handle`].
#[inline(always)]
unsafe fn begun<'a>(rules: *mut cairn_rules) -> Result<MutexGuard<'a, Rules>> {
    // SAFETY: As above.
    let rules = unsafe { handle(rules) }?;
    if !rules.begun.is_begun() {
        return Err(Failure::refused(
            "no evaluation was begun on the live version: call cairn_begin, also after a tick that changes it",
        ));
    }
    if rules.begun_by.as_ptr() != rules.callers.current.thread.as_ptr() {
        return Err(Failure::refused(
            "another thread has begun this handle's evaluation: use a cairn_evaluation, which any thread may continue",
        ));
    }
    Ok(rules)
}

/// Runs a setter.
///
/// # Safety
/// As [`handle`].
#[inline(always)]
unsafe fn set(
    rules: *mut cairn_rules,
    set: impl FnOnce(&mut Context) -> Result<&mut Context>,
) -> cairn_status {
    // SAFETY: As above.
    call(|| set(unsafe { begun(rules) }?.begun.context()?).map(drop))
}

/// Loads the pity counters, and writes out the result of `ask`.
///
/// # Safety
/// As [`handle`] and [`args::pity`]. `answer` is writable or null.
#[inline(always)]
unsafe fn ask(
    rules: *mut cairn_rules,
    (misses, misses_count): (*const cairn_misses, usize),
    answer: *mut cairn_answer,
    ask: impl FnOnce(&mut Evaluation, &mut Evaluator, &mut Answer) -> Result<u64>,
) -> cairn_status {
    call(|| {
        // SAFETY: As above.
        let mut rules = unsafe { begun(rules) }?;
        let Rules { reader, begun, callers, .. } = &mut *rules;
        // SAFETY: As above.
        begun.load_misses(unsafe { args::pity(misses, misses_count) }, &mut callers.current)?;
        ask(begun, reader.evaluator()?, &mut callers.current.answer)?;
        // SAFETY: As above.
        unsafe { write_out(answer, callers.current.answer.view()) };
        Ok(())
    })
}

/// Begins the handle's own evaluation, with a seed and a player. `now_ms` is milliseconds since 1970, or 0
/// for the system clock. Only this thread may continue it, until the next `cairn_begin` or a tick that
/// changes the rules, so coroutines must not interleave their calls. Prefer a `cairn_evaluation`.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn cairn_begin(
    rules: *mut cairn_rules,
    on: *const c_char,
    now_ms: i64,
    seed: u64,
    player: u64,
) -> cairn_status {
    call(|| {
        // SAFETY: The handle is open or null.
        let rules = &mut *unsafe { handle(rules) }?;
        // A failure leaves no context, so a game that ignores the status cannot evaluate a stale one.
        rules.begun.end();
        rules.follow_streams();
        if rules.begun_by.as_ptr() != rules.callers.current.thread.as_ptr() {
            rules.begun_by = rules.callers.current.thread.clone();
        }
        // SAFETY: The game passes a NUL-terminated string.
        let context = rules.begun.begin(unsafe { args::text(on, "the trigger's name") }?)?;
        context.seed(seed).player(player);
        if now_ms != 0
            && let Err(error) = context.now_ms(now_ms)
        {
            rules.begun.end();
            return Err(error.into());
        }
        Ok(())
    })
}

/// Ends the evaluation of `cairn_begin`, once no result or roll will follow. Only a service with long-lived
/// requests needs it, so that its reads follow new versions again.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn cairn_end(rules: *mut cairn_rules) -> cairn_status {
    call(|| {
        // SAFETY: The handle is open or null.
        let mut rules = unsafe { handle(rules) }?;
        rules.begun.end();
        rules.declare_following();
        Ok(())
    })
}

/// `cairn_evaluation_set`, for the evaluation of `cairn_begin`.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn cairn_set(
    rules: *mut cairn_rules,
    field: *const c_char,
    raw: i64,
) -> cairn_status {
    // SAFETY: The game passes an open handle, and a NUL-terminated string.
    unsafe { set(rules, |context| Ok(context.set_named(args::field(field)?, raw)?)) }
}

/// `cairn_evaluation_set_text`, for the evaluation of `cairn_begin`.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn cairn_set_text(
    rules: *mut cairn_rules,
    field: *const c_char,
    text: *const c_char,
) -> cairn_status {
    // SAFETY: The game passes an open handle, and NUL-terminated strings.
    unsafe {
        set(rules, |context| {
            Ok(context.set_text(args::field(field)?, args::optional(text, "the field's value")?)?)
        })
    }
}

/// `cairn_evaluation_rate`, for the evaluation of `cairn_begin`.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn cairn_rate(
    rules: *mut cairn_rules,
    counter: *const c_char,
    count: u32,
) -> cairn_status {
    // SAFETY: The game passes an open handle, and a NUL-terminated string.
    unsafe {
        set(rules, |context| {
            Ok(context.rate_named(args::text(counter, "the counter's name")?, count.into())?)
        })
    }
}

/// `cairn_evaluation_active`, for the evaluation of `cairn_begin`.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn cairn_active(
    rules: *mut cairn_rules,
    timer: *const c_char,
    active: bool,
) -> cairn_status {
    // SAFETY: The game passes an open handle, and a NUL-terminated string.
    unsafe {
        set(rules, |context| {
            Ok(context.active_named(args::text(timer, "the timer's name")?, active)?)
        })
    }
}

/// `cairn_evaluation_decide`, for the evaluation of `cairn_begin`. The handle owns the answer.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn cairn_decide(
    rules: *mut cairn_rules,
    misses: *const cairn_misses,
    misses_count: usize,
    answer: *mut cairn_answer,
) -> cairn_status {
    // SAFETY: The game passes an open handle, valid pity counters, and a writable output pointer, or null.
    unsafe { ask(rules, (misses, misses_count), answer, Evaluation::decide) }
}

/// `cairn_evaluation_roll`, for the evaluation of `cairn_begin`. The handle owns the answer.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn cairn_roll_begun(
    rules: *mut cairn_rules,
    table: *const c_char,
    count: u32,
    misses: *const cairn_misses,
    misses_count: usize,
    answer: *mut cairn_answer,
) -> cairn_status {
    // SAFETY: As in `cairn_decide`, and the name is NUL-terminated.
    unsafe {
        ask(rules, (misses, misses_count), answer, |state, evaluator, answer| {
            state.roll(evaluator, (args::text(table, "the table's name")?, count), answer)
        })
    }
}
