//! Extensible wire elements, each prefixed with its length and its format.
//!
//! A reader skips unknown trailing fields. A change that must not be skipped needs a new format. An
//! element of unknown format is omitted from a list of independent records, and invalidates any
//! other list.

use std::fmt;
use std::marker::PhantomData;

use cairn_merkle::decode;
use serde::de::{DeserializeOwned, Error as _, SeqAccess, Visitor};
use serde::ser::{Error as _, SerializeSeq as _};
use serde::{Deserialize, Deserializer, Serialize, Serializer};

/// A versioned element of a list on the wire.
pub(crate) trait Element: Serialize + DeserializeOwned {
    /// The element's name in error messages.
    const NAME: &'static str;
    /// The format that this release writes, and the only one it reads.
    const FORMAT: u8 = 1;
    /// Whether unreadable elements can be skipped without changing the meaning of the rest of the list.
    const IS_INDEPENDENT: bool = false;
}

pub(crate) fn serialize<T: Element, S: Serializer>(
    list: &[T],
    serializer: S,
) -> Result<S::Ok, S::Error> {
    let mut elements = serializer.serialize_seq(Some(list.len()))?;
    for element in list {
        let bytes =
            postcard::serialize_with_flavor(element, vec![T::FORMAT]).map_err(S::Error::custom)?;
        elements.serialize_element(&Raw(&bytes))?;
    }
    elements.end()
}

pub(crate) fn deserialize<'de, T: Element, D: Deserializer<'de>>(
    deserializer: D,
) -> Result<Vec<T>, D::Error> {
    deserializer.deserialize_seq(List(PhantomData))
}

/// Reads a trailing field that earlier releases do not write.
pub(crate) fn appended<'de, T: Default + Deserialize<'de>, D: Deserializer<'de>>(
    fields: D,
) -> Result<T, D::Error> {
    Ok(T::deserialize(fields).unwrap_or_default())
}

/// Returns whether to omit an [`appended`] field, so that the encoding matches that of earlier releases.
pub(crate) fn is_default<T: Default + PartialEq>(field: &T) -> bool {
    *field == T::default()
}

struct Raw<'a>(&'a [u8]);

impl Serialize for Raw<'_> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.serialize_bytes(self.0)
    }
}

struct List<T>(PhantomData<T>);

impl<'de, T: Element> Visitor<'de> for List<T> {
    type Value = Vec<T>;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "a list of {}s", T::NAME)
    }

    fn visit_seq<A: SeqAccess<'de>>(self, mut seq: A) -> Result<Vec<T>, A::Error> {
        // The announced length is untrusted, so do not preallocate.
        let mut list = Vec::new();
        while let Some(bytes) = seq.next_element::<&'de [u8]>()? {
            match read(bytes) {
                Ok(element) => list.push(element),
                Err(error) if T::IS_INDEPENDENT => {
                    tracing::debug!(error, "unreadable list element skipped")
                }
                Err(error) => return Err(A::Error::custom(error)),
            }
        }
        Ok(list)
    }
}

fn read<T: Element>(bytes: &[u8]) -> Result<T, String> {
    let (format, fields) = bytes.split_first().ok_or_else(|| format!("an empty {}", T::NAME))?;
    if *format != T::FORMAT {
        return Err(format!("a {} of format {format}, this release reads {}", T::NAME, T::FORMAT));
    }
    let (element, _trailing) =
        decode::take_from_bytes(fields).map_err(|e| format!("{}: {e}", T::NAME))?;
    Ok(element)
}

#[cfg(test)]
mod tests {
    use serde::Deserialize;

    use super::*;

    #[derive(Debug, PartialEq, Serialize, Deserialize)]
    struct Current(u32);

    #[derive(Serialize, Deserialize)]
    struct Extended(u32, String);

    impl Element for Current {
        const NAME: &'static str = "thing";
    }

    impl Element for Extended {
        const NAME: &'static str = "thing";
    }

    #[derive(Serialize, Deserialize)]
    #[serde(bound = "")]
    struct Elements<T: Element>(#[serde(with = "crate::types::element")] Vec<T>);

    #[test]
    fn unknown_fields_are_skipped_and_unknown_formats_rejected() {
        let extended = Elements(vec![Extended(1, "new".into()), Extended(2, String::new())]);
        let bytes = postcard::to_vec(&extended).unwrap();
        let current: Elements<Current> = postcard::from_bytes(&bytes).unwrap();
        assert_eq!(current.0, [Current(1), Current(2)]);
        assert_eq!(read::<Current>(&[1, 7]), Ok(Current(7)));
        let error = read::<Current>(&[2, 7]).unwrap_err();
        assert_eq!(error, "a thing of format 2, this release reads 1");
        assert!(read::<Current>(&[]).is_err() && read::<Current>(&[1]).is_err());
    }

    #[test]
    fn unreadable_independent_elements_are_skipped() {
        #[derive(Debug, PartialEq, Serialize, Deserialize)]
        struct Record(u32);
        impl Element for Record {
            const NAME: &'static str = "record";
            const IS_INDEPENDENT: bool = true;
        }
        let bytes = [3, 2, 2, 7, 2, 1, 8, 0];
        assert_eq!(postcard::from_bytes::<Elements<Record>>(&bytes).unwrap().0, [Record(8)]);
        assert!(postcard::from_bytes::<Elements<Current>>(&bytes).is_err());
    }
}
