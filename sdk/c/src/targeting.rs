//! Parameter values for a player and a time.

use std::ffi::c_char;
use std::ptr::null_mut;

use cairn_bundle::ir::INSTANT_MAX;

use crate::abi::{cairn_status, cairn_text, cairn_value};
use crate::calls::{handle, write_out};
use crate::content::calls::find_param;
use crate::failure::{Failure, Result, call};
use crate::{args, cairn_cell, cairn_content, cairn_rules};

/// Converts text to a player id, as audiences and the HTTP API do: a decimal number is itself, a UUID with
/// hyphens is the XOR of its halves, and other text is hashed. Empty text is 0, which means no player.
/// `text` need not be NUL-terminated. Allocates nothing.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn cairn_player_id(
    text: *const c_char,
    length: usize,
    player: *mut u64,
) -> cairn_status {
    call(|| {
        // SAFETY: The game passes `length` bytes, or null.
        let text = str::from_utf8(unsafe { args::list(text.cast(), length) });
        let text = text.map_err(|_| Failure::refused("the player is not UTF-8"))?;
        // SAFETY: The output pointer is writable or null.
        unsafe { write_out(player, cairn_sdk::player_id(text)) };
        Ok(())
    })
}

/// Reads a parameter's current value in the handle's zone and shard, without a player. For text and
/// lists, see `cairn_pin`.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn cairn_param(
    rules: *mut cairn_rules,
    name: *const c_char,
    value: *mut cairn_value,
) -> cairn_status {
    // SAFETY: The caller's arguments are forwarded unchanged.
    unsafe { cairn_param_for(rules, name, 0, 0, value, null_mut()) }
}

/// Like `cairn_param`, for a player and a time. Player 0 is in no audience or experiment. `now_ms` is
/// milliseconds since 1970, or 0 for the system clock. `variant` names the override that supplied the
/// value, or is `default`. Allocates nothing.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn cairn_param_for(
    rules: *mut cairn_rules,
    name: *const c_char,
    player: u64,
    now_ms: i64,
    value: *mut cairn_value,
    variant: *mut cairn_text,
) -> cairn_status {
    call(|| {
        // SAFETY: The game passes an open handle, and a NUL-terminated string.
        let (mut rules, name) =
            unsafe { (handle(rules)?, args::text(name, "the parameter's name")?) };
        let (found, label) = rules.param(name, player, checked_time(now_ms)?)?;
        // SAFETY: The output pointers are writable or null.
        unsafe {
            write_out(value, found);
            write_out(variant, cairn_text::of(label));
        }
        Ok(())
    })
}

/// Like `cairn_content_param`, with the player, time and variant of `cairn_param_for`. The variant stays
/// valid until `cairn_unpin`.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn cairn_content_param_for(
    content: *const cairn_content,
    name: *const c_char,
    expected_type: *const c_char,
    player: u64,
    now_ms: i64,
    cell: *mut cairn_cell,
    variant: *mut cairn_text,
) -> cairn_status {
    call(|| {
        // SAFETY: The game passes pinned content, and NUL-terminated strings or null.
        let (param, version) = unsafe { find_param(content, name, expected_type) }?;
        let found = version.resolve_cell(param, player, checked_time(now_ms)?);
        // SAFETY: The output pointers are writable or null.
        unsafe {
            write_out(cell, cairn_cell::of(found.value));
            write_out(variant, cairn_text::of(found.variant));
        }
        Ok(())
    })
}

/// Refuses a time that an evaluation would refuse, such as one in nanoseconds.
fn checked_time(now_ms: i64) -> Result<i64> {
    if (0..=INSTANT_MAX).contains(&now_ms) {
        return Ok(now_ms);
    }
    Err(Failure::refused(format!(
        "the time is {now_ms}, expected 0 to {INSTANT_MAX}: pass milliseconds since 1970"
    )))
}
