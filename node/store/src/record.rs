//! The encoding of a database record: one format byte, an eight-byte checksum, and postcard data.
//!
//! redb verifies its own pages only during repair. The checksum detects corruption between repairs, before
//! the record is used.

use cairn_merkle::Digest;
use serde::Serialize;
use serde::de::DeserializeOwned;

/// The format of a record whose type never changed.
pub(super) const FIRST: u8 = 1;
const CHECKSUM_BYTES: usize = 8;
const HEAD_BYTES: usize = 1 + CHECKSUM_BYTES;

/// Why a record is not read.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
pub(super) enum Unread {
    /// Whole, and of a later release.
    #[error("record format {0} is newer than this binary supports")]
    Newer(u8),
    /// The disk changed it.
    #[error("{0}")]
    Damaged(String),
}

/// Encode a record. Fails only when memory runs out or a map has no known length; ours have.
pub(super) fn encode<T: Serialize>(format: u8, record: &T) -> Result<Vec<u8>, String> {
    let mut bytes = postcard::to_extend(record, vec![0; HEAD_BYTES]).map_err(|e| e.to_string())?;
    bytes[0] = format;
    let sum = checksum(&bytes[HEAD_BYTES..]);
    bytes[1..HEAD_BYTES].copy_from_slice(&sum);
    Ok(bytes)
}

/// Decode a record of format [`FIRST`], or say what does not hold. Never panics.
pub(super) fn decode<T: DeserializeOwned>(bytes: &[u8]) -> Result<T, Unread> {
    match opened(bytes)? {
        (FIRST, body) => read(body),
        (format, _) => Err(Unread::Newer(format)),
    }
}

/// Decode a record that the first release wrote as `Old`, and this one writes as `T` with format 2.
pub(super) fn decode_grown<Old, T>(bytes: &[u8]) -> Result<T, Unread>
where
    Old: DeserializeOwned,
    T: DeserializeOwned + From<Old>,
{
    match opened(bytes)? {
        (FIRST, body) => read::<Old>(body).map(T::from),
        (2, body) => read(body),
        (format, _) => Err(Unread::Newer(format)),
    }
}

/// The format of a record and its body, once the checksum holds.
fn opened(bytes: &[u8]) -> Result<(u8, &[u8]), Unread> {
    let damaged = |reason| Err(Unread::Damaged(reason));
    let Some((head, body)) = bytes.split_at_checked(HEAD_BYTES) else {
        return damaged(format!("{} bytes, at least {HEAD_BYTES} expected", bytes.len()));
    };
    if head[1..] != checksum(body) {
        return damaged("checksum mismatch".to_owned());
    }
    Ok((head[0], body))
}

fn read<T: DeserializeOwned>(body: &[u8]) -> Result<T, Unread> {
    match postcard::take_from_bytes(body) {
        Ok((record, [])) => Ok(record),
        Ok((_, rest)) => Err(Unread::Damaged(format!("{} trailing bytes", rest.len()))),
        Err(error) => Err(Unread::Damaged(error.to_string())),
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
    fn every_flipped_bit_and_every_cut_is_found() {
        let record = ("treasure_hunt/prod".to_owned(), 7u64, vec![1u8, 2, 3]);
        let bytes = encode(FIRST, &record).unwrap();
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
