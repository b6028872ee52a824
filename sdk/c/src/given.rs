//! Validation of the arguments that a game passes.

use std::ffi::{CStr, c_char};

use crate::abi::{cairn_misses, cairn_text};
use crate::failure::{Failure, Result};

/// A text that ends with a zero.
///
/// # Safety
/// `pointer` is null or such a text, which stays as it is for as long as the answer is used.
pub(crate) unsafe fn text<'a>(pointer: *const c_char, what: &str) -> Result<&'a str> {
    // SAFETY: As above.
    match unsafe { optional(pointer, what) }? {
        "" => Err(Failure::refused(format!("{what} is missing"))),
        text => Ok(text),
    }
}

/// The same where null stands for an empty text.
///
/// # Safety
/// As [`text`].
pub(crate) unsafe fn optional<'a>(pointer: *const c_char, what: &str) -> Result<&'a str> {
    if pointer.is_null() {
        return Ok("");
    }
    // SAFETY: It is a text that ends with a zero.
    let text = unsafe { CStr::from_ptr(pointer) };
    text.to_str().map_err(|_| Failure::refused(format!("{what} is not UTF-8")))
}

/// Several things in a row.
///
/// # Safety
/// `pointer` is null, and then there are none, or leads to `count` of them, which stay as they are for as
/// long as the answer is used.
pub(crate) unsafe fn list<'a, T>(pointer: *const T, count: usize) -> &'a [T] {
    if pointer.is_null() || count == 0 {
        return &[];
    }
    // SAFETY: As above.
    unsafe { std::slice::from_raw_parts(pointer, count) }
}

/// Table, entry and misses.
///
/// # Safety
/// Both texts are as [`list`] wants them.
pub(crate) unsafe fn misses<'a>(given: &cairn_misses) -> Result<(&'a str, &'a str, u32)> {
    let text = |text: cairn_text| {
        // SAFETY: As above.
        let bytes: &'a [u8] = unsafe { list(text.data.cast(), text.length) };
        str::from_utf8(bytes).map_err(|_| Failure::refused("a name among the misses is not UTF-8"))
    };
    Ok((text(given.table)?, text(given.entry)?, given.misses))
}
