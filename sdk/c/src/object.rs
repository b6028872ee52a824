//! The functions of the evaluation object.

use std::ffi::c_char;

use cairn_sdk::{Context, Detached, Evaluator};

use crate::abi::{cairn_answer, cairn_misses, cairn_status};
use crate::answer::Answer;
use crate::callers::Caller;
use crate::calls::{handle, write_out};
use crate::evaluation::{Evaluation, not_begun};
use crate::failure::{Failure, Result, call};
use crate::rules::Rules;
use crate::{args, cairn_rules};

/// An evaluation by name, which owns its inputs and its result. It stays on the version on which it began,
/// and obeys kill switches. Any thread may use it, but only one at a time, which is not checked. It may
/// outlive its handle.
#[derive(Default)]
pub struct cairn_evaluation {
    /// `None` until it is first begun.
    bound: Option<(Evaluation, Detached)>,
    result: Caller,
}

impl cairn_evaluation {
    /// Moves to the handle's version.
    #[inline]
    fn bind(&mut self, rules: &mut Rules) -> Result<()> {
        rules.follow_streams();
        match &mut self.bound {
            Some((state, detached)) if state.is_on(&rules.version) => {
                rules.reader.lead(detached)?
            }
            bound => *bound = Some((Evaluation::new(&rules.version), rules.reader.detached()?)),
        }
        Ok(())
    }
}

/// # Safety
/// `evaluation` is null, or comes from `cairn_evaluation_new` and is used by no other call.
#[inline(always)]
unsafe fn object<'a>(evaluation: *mut cairn_evaluation) -> Result<&'a mut cairn_evaluation> {
    // SAFETY: As above.
    unsafe { evaluation.as_mut() }.ok_or_else(|| Failure::refused("the evaluation is null"))
}

/// Runs a setter.
///
/// # Safety
/// As [`object`].
#[inline(always)]
unsafe fn set(
    evaluation: *mut cairn_evaluation,
    set: impl FnOnce(&mut Context) -> Result<&mut Context>,
) -> cairn_status {
    call(|| {
        // SAFETY: As above.
        let (state, _) = unsafe { object(evaluation) }?.bound.as_mut().ok_or_else(not_begun)?;
        set(state.context()?).map(drop)
    })
}

/// Loads the pity counters, and writes out the result of `ask`.
///
/// # Safety
/// As [`object`] and [`args::pity`]. The output pointers are writable or null.
#[inline(always)]
unsafe fn ask(
    evaluation: *mut cairn_evaluation,
    (misses, misses_count): (*const cairn_misses, usize),
    (answer, seed): (*mut cairn_answer, *mut u64),
    ask: impl FnOnce(&mut Evaluation, &mut Evaluator, &mut Answer) -> Result<u64>,
) -> cairn_status {
    call(|| {
        // SAFETY: As above.
        let cairn_evaluation { bound, result } = unsafe { object(evaluation) }?;
        let (state, detached) = bound.as_mut().ok_or_else(not_begun)?;
        // SAFETY: As above.
        state.load_misses(unsafe { args::pity(misses, misses_count) }, result)?;
        let used = ask(state, detached.evaluator()?, &mut result.answer)?;
        // SAFETY: As above.
        unsafe {
            write_out(answer, result.answer.view());
            write_out(seed, used);
        }
        Ok(())
    })
}

/// Creates an evaluation, which has not begun. Reuse it: its first use of a version takes microseconds, and
/// later ones allocate nothing.
#[unsafe(no_mangle)]
pub extern "C" fn cairn_evaluation_new() -> *mut cairn_evaluation {
    Box::into_raw(Box::default())
}

/// Frees an evaluation and its result, and releases its version. Accepts null.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn cairn_evaluation_free(evaluation: *mut cairn_evaluation) {
    call(|| {
        if !evaluation.is_null() {
            // SAFETY: The pointer comes from `Box::into_raw` in `cairn_evaluation_new`, and is freed only once.
            drop(unsafe { Box::from_raw(evaluation) });
        }
        Ok(())
    });
}

/// Begins an evaluation of a trigger or of a timer (`timer.NAME`), on the handle's current version. Set every
/// field next; all other inputs start omitted. If `rules` is null, an evaluation that has begun before keeps
/// its version. After a failure, it cannot be set, decided or rolled until it begins again.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn cairn_evaluation_begin(
    evaluation: *mut cairn_evaluation,
    rules: *mut cairn_rules,
    on: *const c_char,
) -> cairn_status {
    call(|| {
        // SAFETY: The game passes its evaluation, or null.
        let evaluation = unsafe { object(evaluation) }?;
        // A game that ignores the status must not decide the previous inputs.
        evaluation.bound.iter_mut().for_each(|(state, _)| state.end());
        if !rules.is_null() || evaluation.bound.is_none() {
            // SAFETY: The handle is open or null.
            evaluation.bind(&mut *unsafe { handle(rules) }?)?;
        }
        let (state, _) = evaluation.bound.as_mut().ok_or_else(not_begun)?;
        // SAFETY: The game passes a NUL-terminated string.
        state.begin(unsafe { args::text(on, "the trigger's name") }?).map(drop)
    })
}

/// Returns whether `cairn_evaluation_begin` on this handle would keep the evaluation's version, for a
/// wrapper that has one evaluation for each version.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn cairn_evaluation_is_current(
    evaluation: *const cairn_evaluation,
    rules: *mut cairn_rules,
) -> bool {
    let mut is_current = false;
    call(|| {
        // SAFETY: The game passes its evaluation and an open handle, or null.
        let (evaluation, mut rules) = unsafe { (evaluation.as_ref(), handle(rules)?) };
        rules.follow_streams();
        let bound = evaluation.and_then(|evaluation| evaluation.bound.as_ref());
        is_current = bound.is_some_and(|(state, _)| state.is_on(&rules.version));
        Ok(())
    });
    is_current
}

/// Sets the seed of all draws, to replay an answer. Without it, each decision and roll draws a fresh one.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn cairn_evaluation_set_seed(
    evaluation: *mut cairn_evaluation,
    seed: u64,
) -> cairn_status {
    // SAFETY: The game passes its evaluation, or null.
    unsafe { set(evaluation, |context| Ok(context.seed(seed))) }
}

/// Sets the player. Without one, a rule that reads `bucket` fails the evaluation.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn cairn_evaluation_set_player(
    evaluation: *mut cairn_evaluation,
    player: u64,
) -> cairn_status {
    // SAFETY: The game passes its evaluation, or null.
    unsafe { set(evaluation, |context| Ok(context.player(player))) }
}

/// Sets the time, in milliseconds since 1970. Without it, the evaluation reads the system clock.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn cairn_evaluation_set_time(
    evaluation: *mut cairn_evaluation,
    now_ms: i64,
) -> cairn_status {
    // SAFETY: The game passes its evaluation, or null.
    unsafe { set(evaluation, |context| Ok(context.now_ms(now_ms)?)) }
}

/// Sets a field to a raw value: a decimal times 1,000,000, milliseconds or an enum index.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn cairn_evaluation_set(
    evaluation: *mut cairn_evaluation,
    field: *const c_char,
    raw: i64,
) -> cairn_status {
    // SAFETY: The game passes its evaluation, and a NUL-terminated string.
    unsafe { set(evaluation, |context| Ok(context.set_named(args::field(field)?, raw)?)) }
}

/// Like `cairn_evaluation_set`, but refuses a decimal field, for C# and Java.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn cairn_evaluation_set_int(
    evaluation: *mut cairn_evaluation,
    field: *const c_char,
    value: i64,
) -> cairn_status {
    // SAFETY: The game passes its evaluation, and a NUL-terminated string.
    unsafe { set(evaluation, |context| Ok(context.set_whole(args::field(field)?, value)?)) }
}

/// Sets a field from a string: `12`, `1.25`, `true`, `1m30s`, `crypt`.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn cairn_evaluation_set_text(
    evaluation: *mut cairn_evaluation,
    field: *const c_char,
    text: *const c_char,
) -> cairn_status {
    // SAFETY: The game passes its evaluation, and NUL-terminated strings.
    unsafe {
        set(evaluation, |context| {
            Ok(context.set_text(args::field(field)?, args::optional(text, "the field's value")?)?)
        })
    }
}

/// Sets a counter: how often its trigger occurred for the player within its window. Set each counter that a
/// rule reads, even to 0.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn cairn_evaluation_rate(
    evaluation: *mut cairn_evaluation,
    counter: *const c_char,
    count: u32,
) -> cairn_status {
    // SAFETY: The game passes its evaluation, and a NUL-terminated string.
    unsafe {
        set(evaluation, |context| {
            Ok(context.rate_named(args::text(counter, "the counter's name")?, count.into())?)
        })
    }
}

/// Sets whether a timer is active, overriding its schedule.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn cairn_evaluation_active(
    evaluation: *mut cairn_evaluation,
    timer: *const c_char,
    active: bool,
) -> cairn_status {
    // SAFETY: The game passes its evaluation, and a NUL-terminated string.
    unsafe {
        set(evaluation, |context| {
            Ok(context.active_named(args::text(timer, "the timer's name")?, active)?)
        })
    }
}

/// Evaluates the rules. `misses` holds the player's stored pity counters; null is a new player's. `seed`
/// gets the seed that was used. The answer is valid until the evaluation is next decided, rolled or freed.
/// The inputs are kept, and can be changed and decided again.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn cairn_evaluation_decide(
    evaluation: *mut cairn_evaluation,
    misses: *const cairn_misses,
    misses_count: usize,
    answer: *mut cairn_answer,
    seed: *mut u64,
) -> cairn_status {
    // SAFETY: The game passes its evaluation, valid pity counters, and writable output pointers, or null.
    unsafe { ask(evaluation, (misses, misses_count), (answer, seed), Evaluation::decide) }
}

/// Rolls a loot table, by its game id or its name in the rules. The evaluation's inputs decide conditional
/// entries. The other arguments are those of `cairn_evaluation_decide`.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn cairn_evaluation_roll(
    evaluation: *mut cairn_evaluation,
    table: *const c_char,
    count: u32,
    misses: *const cairn_misses,
    misses_count: usize,
    answer: *mut cairn_answer,
    seed: *mut u64,
) -> cairn_status {
    // SAFETY: As in `cairn_evaluation_decide`, and the name is NUL-terminated.
    unsafe {
        ask(evaluation, (misses, misses_count), (answer, seed), |state, evaluator, answer| {
            state.roll(evaluator, (args::text(table, "the table's name")?, count), answer)
        })
    }
}
