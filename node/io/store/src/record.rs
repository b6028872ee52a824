//! The encoding of a database record: one format byte, an eight-byte checksum, and postcard data.
//!
//! redb verifies its own pages only during repair. The checksum detects corruption between repairs, before
//! the record is used.

use cairn_merkle::{Digest, decode};
use serde::Serialize;
use serde::de::DeserializeOwned;

/// The format of a record whose type never changed.
pub(super) const FORMAT_V1: u8 = 1;
/// The format of batches and cursors.
pub(super) const FORMAT_V2: u8 = 2;
const CHECKSUM_BYTES: usize = 8;
const HEADER_BYTES: usize = 1 + CHECKSUM_BYTES;

#[derive(Debug, PartialEq, Eq, thiserror::Error)]
pub(super) enum DecodeError {
    /// The record is intact, but was written by a later release.
    #[error("record format {0} is newer than this binary supports")]
    Newer(u8),
    #[error("{0}")]
    Damaged(String),
}

/// Encodes a record. Fails only if memory runs out: no stored type has a map of unknown length.
pub(super) fn encode<T: Serialize>(format: u8, record: &T) -> Result<Vec<u8>, String> {
    let mut bytes = postcard::serialize_with_flavor(record, vec![0; HEADER_BYTES])
        .map_err(|e| e.to_string())?;
    bytes[0] = format;
    let sum = checksum(&bytes[HEADER_BYTES..]);
    bytes[1..HEADER_BYTES].copy_from_slice(&sum);
    Ok(bytes)
}

/// Decodes a record of format 1. Never panics.
pub(super) fn decode<T: DeserializeOwned>(bytes: &[u8]) -> Result<T, DecodeError> {
    match split_checked(bytes)? {
        (FORMAT_V1, body) => read(body),
        (format, _) => Err(DecodeError::Newer(format)),
    }
}

/// Decodes format 2 as `T`, or format 1 (from the initial 0.1.0 build) as `Old`, which is then converted.
pub(super) fn decode_versioned<Old, T>(bytes: &[u8]) -> Result<T, DecodeError>
where
    Old: DeserializeOwned,
    T: DeserializeOwned + From<Old>,
{
    match split_checked(bytes)? {
        (FORMAT_V1, body) => read::<Old>(body).map(T::from),
        (FORMAT_V2, body) => read(body),
        (format, _) => Err(DecodeError::Newer(format)),
    }
}

/// Verifies the checksum, and returns the record's format and body.
fn split_checked(bytes: &[u8]) -> Result<(u8, &[u8]), DecodeError> {
    let damaged = |reason| Err(DecodeError::Damaged(reason));
    let Some((head, body)) = bytes.split_at_checked(HEADER_BYTES) else {
        return damaged(format!("{} bytes, at least {HEADER_BYTES} expected", bytes.len()));
    };
    if head[1..] != checksum(body) {
        return damaged("checksum mismatch".to_owned());
    }
    Ok((head[0], body))
}

fn read<T: DeserializeOwned>(body: &[u8]) -> Result<T, DecodeError> {
    match decode::take_from_bytes(body) {
        Ok((record, [])) => Ok(record),
        Ok((_, rest)) => Err(DecodeError::Damaged(format!("{} trailing bytes", rest.len()))),
        Err(error) => Err(DecodeError::Damaged(error.to_string())),
    }
}

fn checksum(body: &[u8]) -> [u8; CHECKSUM_BYTES] {
    let digest = Digest::of(body);
    let mut sum = [0; CHECKSUM_BYTES];
    sum.copy_from_slice(&digest.0[..CHECKSUM_BYTES]);
    sum
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_bit_flip_and_truncation_is_detected() {
        let record = ("treasure_hunt/prod".to_owned(), 7u64, vec![1u8, 2, 3]);
        let bytes = encode(FORMAT_V1, &record).unwrap();
        assert_eq!(decode(&bytes), Ok(record));
        for at in 0..bytes.len() * 8 {
            let mut flipped = bytes.clone();
            flipped[at / 8] ^= 1 << (at % 8);
            assert!(decode::<(String, u64, Vec<u8>)>(&flipped).is_err(), "bit {at}");
        }
        for length in 0..bytes.len() {
            assert!(decode::<(String, u64, Vec<u8>)>(&bytes[..length]).is_err(), "{length} bytes");
        }
    }
}
