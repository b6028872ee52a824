//! Validation of the arguments that a game passes.

use std::ffi::{CStr, c_char};

use crate::abi::{cairn_misses, cairn_text};
use crate::failure::{Failure, Result};

/// Reads a required, nonempty string argument.
///
/// # Safety
/// `pointer` is null, or a NUL-terminated string that is not modified during `'a`.
pub(crate) unsafe fn text<'a>(pointer: *const c_char, label: &str) -> Result<&'a str> {
    // SAFETY: As above.
    match unsafe { optional(pointer, label) }? {
        "" => Err(Failure::refused(format!("{label} is missing"))),
        text => Ok(text),
    }
}

/// Reads the name of a field.
///
/// # Safety
/// As [`text`].
pub(crate) unsafe fn field<'a>(pointer: *const c_char) -> Result<&'a str> {
    // SAFETY: As above.
    unsafe { text(pointer, "the field's name") }
}

/// Reads an optional string argument; null becomes the empty string.
///
/// # Safety
/// As [`text`].
pub(crate) unsafe fn optional<'a>(pointer: *const c_char, label: &str) -> Result<&'a str> {
    if pointer.is_null() {
        return Ok("");
    }
    // SAFETY: `pointer` is a NUL-terminated string.
    let text = unsafe { CStr::from_ptr(pointer) };
    text.to_str().map_err(|_| Failure::refused(format!("{label} is not UTF-8")))
}

/// Reads an array argument; null becomes the empty slice.
///
/// # Safety
/// `pointer` is null, or points to `count` items that are not modified during `'a`.
pub(crate) unsafe fn list<'a, T>(pointer: *const T, count: usize) -> &'a [T] {
    if pointer.is_null() || count == 0 {
        return &[];
    }
    // SAFETY: As above.
    unsafe { std::slice::from_raw_parts(pointer, count) }
}

/// Reads a player's pity counters; `None` if the count is `CAIRN_NO_MISSES`.
///
/// # Safety
/// As [`list`]. They may be in the last result.
pub(crate) unsafe fn pity<'a>(
    pointer: *const cairn_misses,
    count: usize,
) -> Option<&'a [cairn_misses]> {
    // SAFETY: As above.
    (count != usize::MAX).then(|| unsafe { list(pointer, count) })
}

/// Reads a pity counter as (table, entry, misses).
///
/// # Safety
/// Both strings meet the requirements of [`list`].
pub(crate) unsafe fn misses<'a>(counter: &cairn_misses) -> Result<(&'a str, &'a str, u32)> {
    let text = |text: cairn_text| {
        // SAFETY: As above.
        let bytes: &'a [u8] = unsafe { list(text.data.cast(), text.length) };
        str::from_utf8(bytes).map_err(|_| Failure::refused("a pity counter's name is not UTF-8"))
    };
    Ok((text(counter.table)?, text(counter.entry)?, counter.misses))
}
