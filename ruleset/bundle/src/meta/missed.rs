//! The encoding of [`Missed`] in a timer segment; see the [parent module](super).

use std::fmt;

use serde::de::{self, SeqAccess, Visitor};
use serde::{Deserialize, Deserializer, Serialize, Serializer};

use crate::ir::Missed;

const FIRE: u8 = 0;
const LATEST: u8 = 1;
/// The varint 1, with a continuation bit and an empty second byte.
const SKIP: [u8; 2] = [0x81, 0];

impl Serialize for Missed {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        match self {
            Missed::Fire => [FIRE].serialize(serializer),
            Missed::Latest => [LATEST].serialize(serializer),
            Missed::Skip => SKIP.serialize(serializer),
        }
    }
}

impl<'de> Deserialize<'de> for Missed {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Missed, D::Error> {
        deserializer.deserialize_tuple(SKIP.len(), MissedVisitor)
    }
}

struct MissedVisitor;

impl<'de> Visitor<'de> for MissedVisitor {
    type Value = Missed;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a policy for missed instants")
    }

    fn visit_seq<A: SeqAccess<'de>>(self, mut bytes: A) -> Result<Missed, A::Error> {
        match bytes.next_element()? {
            Some(FIRE) => Ok(Missed::Fire),
            Some(LATEST) => Ok(Missed::Latest),
            Some(first) if first == SKIP[0] && bytes.next_element()? == Some(SKIP[1]) => {
                Ok(Missed::Skip)
            }
            _ => Err(de::Error::invalid_value(de::Unexpected::Seq, &self)),
        }
    }
}

#[cfg(test)]
mod tests {
    use cairn_merkle::decode;

    use super::*;

    /// The definition of release 0.11.
    #[derive(Debug, PartialEq, Deserialize)]
    enum PreviousMissed {
        Fire,
        Skip,
    }

    #[test]
    fn golden_bytes_are_read_by_this_release_and_the_previous_one() {
        let cases: [(_, &[u8], _); 3] = [
            (Missed::Fire, &[0, 7], PreviousMissed::Fire),
            (Missed::Latest, &[1, 7], PreviousMissed::Skip),
            (Missed::Skip, &[0x81, 0, 7], PreviousMissed::Skip),
        ];
        // The last byte stands for the next field.
        for (missed, bytes, previous) in cases {
            assert_eq!(postcard::to_vec(&(missed, 7_u8)).unwrap(), bytes);
            assert_eq!(decode::from_bytes(bytes), Ok((missed, 7_u8)));
            assert_eq!(decode::from_bytes(bytes), Ok((previous, 7_u8)));
        }
        for bytes in [&[2, 0][..], &[0x81, 1], &[0x81]] {
            assert!(decode::from_bytes::<Missed>(bytes).is_err(), "{bytes:?}");
        }
    }
}
