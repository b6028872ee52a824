//! A JSON array of limited length. Elements beyond the limit are counted, not decoded.

use std::fmt;
use std::marker::PhantomData;

use axum::http::StatusCode;
use serde::de::{IgnoredAny, SeqAccess, Visitor};
use serde::{Deserialize, Deserializer};

use crate::problem::Problem;

/// An array of which at most `MAX` elements are decoded.
#[derive(Debug)]
pub struct Bounded<T, const MAX: usize> {
    items: Vec<T>,
    excess_count: usize,
}

impl<T, const MAX: usize> Bounded<T, MAX> {
    /// Returns the elements of the array in the body's `field`.
    ///
    /// # Errors
    /// 413 if there are more than `MAX`.
    pub fn items(self, field: &str) -> Result<Vec<T>, Problem> {
        if self.excess_count == 0 {
            return Ok(self.items);
        }
        Err(Problem::of(
            StatusCode::PAYLOAD_TOO_LARGE,
            "too-many",
            &format!("the batch has too many {field}"),
        )
        .detail(format!("{} {field}, limit {MAX}", MAX + self.excess_count))
        .hint("split the batch")
        .field(field))
    }
}

impl<'de, T: Deserialize<'de>, const MAX: usize> Deserialize<'de> for Bounded<T, MAX> {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        deserializer.deserialize_seq(Elements(PhantomData))
    }
}

struct Elements<T, const MAX: usize>(PhantomData<T>);

impl<'de, T: Deserialize<'de>, const MAX: usize> Visitor<'de> for Elements<T, MAX> {
    type Value = Bounded<T, MAX>;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a sequence")
    }

    fn visit_seq<A: SeqAccess<'de>>(self, mut seq: A) -> Result<Self::Value, A::Error> {
        let (mut items, mut excess_count) = (Vec::new(), 0);
        while items.len() < MAX {
            let Some(item) = seq.next_element()? else {
                return Ok(Bounded { items, excess_count });
            };
            items.push(item);
        }
        while seq.next_element::<IgnoredAny>()?.is_some() {
            excess_count += 1;
        }
        Ok(Bounded { items, excess_count })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn elements_beyond_the_limit_are_counted_and_not_decoded() {
        let read =
            |text: &str| serde_json::from_str::<Bounded<u8, 2>>(text).unwrap().items("events");
        assert_eq!((read("[]"), read("[1, 2]")), (Ok(vec![]), Ok(vec![1, 2])));
        assert_eq!(read(r#"[1, 2, "no number", {}]"#).unwrap_err().detail, "4 events, limit 2");
    }
}
