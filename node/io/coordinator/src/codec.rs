//! Encoding of coordinator values, and validation of key components.
//!
//! A value is one format byte and a postcard record. A value that is read must be within the size limit,
//! have a known format and have no trailing bytes. Anything else is reported as corrupt and never panics.

use cairn_merkle::decode;
use serde::Serialize;
use serde::de::DeserializeOwned;

use crate::{CoordinatorError, NAME_BYTES_MAX, RECORD_BYTES_MAX};

/// Version of every value's layout.
pub const FORMAT: u8 = 1;

/// Encodes a record. `label` names the record in errors.
///
/// # Errors
/// [`CoordinatorError::TooLarge`] beyond [`RECORD_BYTES_MAX`].
pub fn encode<T: Serialize>(label: &str, record: &T) -> Result<Vec<u8>, CoordinatorError> {
    let too_large = |actual_bytes| CoordinatorError::TooLarge {
        label: label.to_owned(),
        actual_bytes,
        limit_bytes: RECORD_BYTES_MAX,
    };
    // Serializing into a vector can fail only by running out of memory.
    let bytes =
        postcard::serialize_with_flavor(record, vec![FORMAT]).map_err(|_| too_large(usize::MAX))?;
    if bytes.len() > RECORD_BYTES_MAX {
        return Err(too_large(bytes.len()));
    }
    Ok(bytes)
}

/// Decodes a value. The error is a human-readable reason.
pub fn decode<T: DeserializeOwned>(value: &[u8]) -> Result<T, String> {
    if value.len() > RECORD_BYTES_MAX {
        return Err(format!("{} bytes, limit {RECORD_BYTES_MAX}", value.len()));
    }
    let Some((&format, body)) = value.split_first() else {
        return Err("empty value".to_owned());
    };
    if format != FORMAT {
        return Err(format!("format {format}, but this build supports {FORMAT}"));
    }
    let (record, rest) = decode::take_from_bytes::<T>(body)
        .map_err(|error| format!("not a record of format {format}: {error}"))?;
    if !rest.is_empty() {
        return Err(format!("{} trailing bytes after the record", rest.len()));
    }
    Ok(record)
}

/// Validates one component of a key.
pub fn check_name(kind: &'static str, value: &str) -> Result<(), CoordinatorError> {
    let invalid = |reason: String| CoordinatorError::Name {
        kind,
        value: value.chars().take(64).collect(),
        reason,
    };
    if value.is_empty() {
        return Err(invalid("empty".to_owned()));
    }
    if value.len() > NAME_BYTES_MAX {
        return Err(invalid(format!("{} bytes, limit {NAME_BYTES_MAX}", value.len())));
    }
    let allowed = |c: char| c.is_ascii_alphanumeric() || matches!(c, '.' | '_' | '-' | '+');
    match value.chars().find(|&c| !allowed(c)) {
        Some(c) => Err(invalid(format!("{c:?} is not allowed"))),
        None => Ok(()),
    }
}

pub fn check_channel(channel: &str) -> Result<(), CoordinatorError> {
    match channel.split_once('/') {
        Some((ruleset, name)) => {
            check_name("rule set", ruleset)?;
            check_name("channel", name)
        }
        None => Err(CoordinatorError::Name {
            kind: "channel",
            value: channel.chars().take(64).collect(),
            reason: "expected <ruleset>/<name>".to_owned(),
        }),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn values_round_trip_and_invalid_bytes_give_a_reason() {
        let bytes = encode("pair", &(7u32, "seven".to_owned())).unwrap();
        assert_eq!(decode::<(u32, String)>(&bytes), Ok((7, "seven".to_owned())));
        let rejects = |value: &[u8], part: &str| {
            let reason = decode::<(u32, String)>(value).unwrap_err();
            assert!(reason.contains(part), "{reason}");
        };
        rejects(&[], "empty");
        rejects(b"\x02rest", "format 2");
        rejects(&bytes[..bytes.len() - 1], "not a record");
        rejects(&[bytes.as_slice(), b"x"].concat(), "1 trailing bytes");
        rejects(&vec![1; RECORD_BYTES_MAX + 1], "limit 65536");
        for length in 0..bytes.len() {
            assert!(decode::<(u32, String)>(&bytes[..length]).is_err());
        }
    }

    #[test]
    fn oversized_record_is_rejected_with_its_size() {
        let fits = vec![0u8; RECORD_BYTES_MAX - 4];
        assert_eq!(encode("blob", &fits).map(|bytes| bytes.len()), Ok(RECORD_BYTES_MAX));
        let error = encode("blob", &vec![0u8; RECORD_BYTES_MAX - 3]).unwrap_err();
        assert_eq!(error.to_string(), "blob is 65537 bytes, limit 65536");
    }

    #[test]
    fn names_cannot_escape_their_key_segment() {
        for good in ["treasure_hunt/prod", "a/b", "x.y-z/1.2.3+7"] {
            assert_eq!(check_channel(good), Ok(()), "{good}");
        }
        for bad in ["", "prod", "/prod", "a/", "a/b/c", "a/b c", "a/é", "a\0/b"] {
            assert!(check_channel(bad).is_err(), "{bad:?}");
        }
        assert!(check_name("version", &"v".repeat(NAME_BYTES_MAX)).is_ok());
        assert!(check_name("version", &"v".repeat(NAME_BYTES_MAX + 1)).is_err());
    }
}
