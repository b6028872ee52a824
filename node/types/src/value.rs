//! Values of the rule language as JSON: decimals through their exact text, durations and instants
//! as whole milliseconds, enums and symbols by name.

use cairn_bundle::value::Value;
use serde::{Serialize, Serializer};
use serde_json::value::RawValue;

/// A value as it stands in an answer.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Shown(pub Value);

impl Serialize for Shown {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        match &self.0 {
            Value::Bool(value) => serializer.serialize_bool(*value),
            Value::Int(value) | Value::Duration(value) | Value::Instant(value) => {
                serializer.serialize_i64(*value)
            }
            // Always with a point: a client that types its numbers by their look must see one type.
            Value::Decimal(_) => RawValue::from_string(self.0.written())
                .map_err(serde::ser::Error::custom)?
                .serialize(serializer),
            Value::Enum(name) | Value::Symbol(name) => serializer.serialize_str(name),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn decimals_are_exact_and_always_look_like_decimals() {
        for (value, json) in [
            (Value::Decimal(1_250_000), "1.25"),
            (Value::Decimal(10_000_000), "10.0"),
            (Value::Decimal(-1), "-0.000001"),
            (Value::Int(7), "7"),
            (Value::Bool(true), "true"),
            (Value::Enum("crypt".to_owned()), "\"crypt\""),
        ] {
            assert_eq!(serde_json::to_string(&Shown(value)).unwrap(), json);
        }
    }
}
