//! Postcard's decoders, with errors that a person can read: its own are the names of variants, such as `Pop`.
//!
//! This module is internal to Cairn. It is here because every crate that decodes depends on this one.

use std::convert::Infallible;
use std::fmt;

use postcard::{DecodeError, DeserializerError, UnexpectedEnd};
use serde::Deserialize;

/// Why bytes are not an encoded value.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Error(DeserializerError<UnexpectedEnd, Infallible>);

impl fmt::Display for Error {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match &self.0 {
            DeserializerError::Decode(DecodeError::Pop(_)) => "the data is truncated",
            DeserializerError::Decode(DecodeError::BadVarint) => "an integer is out of range",
            DeserializerError::Decode(DecodeError::BadUtf8) => "a string is not UTF-8",
            _ => "a field has an invalid value",
        })
    }
}

impl std::error::Error for Error {}

/// Decodes a value, and ignores the bytes after it.
///
/// # Errors
/// If the bytes do not start with a `T`.
pub fn from_bytes<'a, T: Deserialize<'a>>(bytes: &'a [u8]) -> Result<T, Error> {
    postcard::from_bytes(bytes).map_err(Error)
}

/// Decodes a value, and returns it with the bytes after it.
///
/// # Errors
/// If the bytes do not start with a `T`.
pub fn take_from_bytes<'a, T: Deserialize<'a>>(bytes: &'a [u8]) -> Result<(T, &'a [u8]), Error> {
    postcard::take_from_bytes(bytes).map_err(Error)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn errors_name_the_cause() {
        let reason = |bytes| from_bytes::<(u16, &str, bool)>(bytes).unwrap_err().to_string();
        assert_eq!(reason(b"\x01\x02a"), "the data is truncated");
        assert_eq!(reason(b"\xff\xff\x7f"), "an integer is out of range");
        assert_eq!(reason(b"\x01\x01\xff"), "a string is not UTF-8");
        assert_eq!(reason(b"\x01\x00\x02"), "a field has an invalid value");
    }
}
