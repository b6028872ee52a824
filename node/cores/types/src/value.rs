//! Values of the rule language as JSON: decimals through their exact text, durations and instants
//! as whole milliseconds, enums and symbols by name, lists as arrays.

use std::fmt;

use cairn_bundle::content::{Cell, CellType, Kind};
use cairn_bundle::value::Value;
use serde::{Serialize, Serializer};
use serde_json::value::RawValue;

/// A value in its JSON representation.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct JsonValue(pub Value);

impl Serialize for JsonValue {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        match &self.0 {
            Value::Bool(value) => serializer.serialize_bool(*value),
            Value::Int(value) | Value::Duration(value) | Value::Instant(value) => {
                serializer.serialize_i64(*value)
            }
            // The same text as below, but cheaper: a double preserves 15 digits, and these need no exponent.
            Value::Decimal(raw) if matches!(raw.unsigned_abs(), 0 | 100..1_000_000_000_000_000) => {
                serializer.serialize_f64(*raw as f64 / 1e6)
            }
            // Always include a decimal point, so that clients that infer types from syntax see one type.
            Value::Decimal(_) => RawValue::from_string(self.0.written())
                .map_err(serde::ser::Error::custom)?
                .serialize(serializer),
            Value::Enum(name) | Value::Symbol(name) => serializer.serialize_str(name),
        }
    }
}

/// A table cell in a response; an empty one is `null`.
#[derive(Clone, Copy, Debug)]
pub struct JsonCell<'a>(pub Cell<'a>);

impl Serialize for JsonCell<'_> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        match self.0 {
            Cell::List(items) => serializer.collect_seq(items.map(JsonCell)),
            Cell::Text(text) | Cell::Enum(_, text) => serializer.serialize_str(text),
            cell => cell.to_value().map(JsonValue).serialize(serializer),
        }
    }
}

/// An override by player or time. All of its conditions must hold.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct Targeted {
    #[serde(skip_serializing_if = "Option::is_none")]
    pub zone: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub shard: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub audience: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub arm: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub from_ms: Option<i64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub until_ms: Option<i64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub during: Option<String>,
    pub variant: String,
    pub value: ParamValue,
}

/// The value of a parameter of any type. Text is a [`Value::Symbol`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ParamValue {
    One(Value),
    List(Vec<Value>),
}

impl From<Cell<'_>> for ParamValue {
    fn from(cell: Cell<'_>) -> ParamValue {
        let items = || cell.list().into_iter().flatten().filter_map(Cell::to_value).collect();
        cell.to_value().map_or_else(|| ParamValue::List(items()), ParamValue::One)
    }
}

impl Serialize for ParamValue {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        match self {
            ParamValue::One(value) => JsonValue(value.clone()).serialize(serializer),
            ParamValue::List(items) => serializer.collect_seq(items.iter().cloned().map(JsonValue)),
        }
    }
}

/// As JSON.
impl fmt::Display for ParamValue {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&serde_json::to_string(self).map_err(|_| fmt::Error)?)
    }
}

/// The type and range of a parameter or a column in a response.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct JsonType {
    /// The name of the type, or `list`.
    #[serde(rename = "type")]
    pub name: &'static str,
    /// The type of a list's items.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub items: Option<&'static str>,
    /// The smallest value or item; text has none.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub min: Option<JsonValue>,
    /// The largest value or item; text has none.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub max: Option<JsonValue>,
}

impl JsonType {
    /// Returns the type of single values in this range.
    pub fn of_range(min: Value, max: Value) -> JsonType {
        let name = match min {
            Value::Bool(_) => "bool",
            Value::Int(_) => "int",
            Value::Decimal(_) => "decimal",
            Value::Duration(_) => "duration_ms",
            Value::Instant(_) => "instant_ms",
            Value::Enum(_) => "enum",
            Value::Symbol(_) => "symbol",
        };
        JsonType { name, items: None, min: Some(JsonValue(min)), max: Some(JsonValue(max)) }
    }

    /// Returns the type of a column, or of a text or list parameter.
    pub fn of_cells(ty: &CellType) -> JsonType {
        let bound = |raw: i64| match &ty.kind {
            Kind::Bool => Some(Value::Bool(raw != 0)),
            Kind::Int => Some(Value::Int(raw)),
            Kind::Decimal => Some(Value::Decimal(raw)),
            Kind::Duration => Some(Value::Duration(raw)),
            Kind::Instant => Some(Value::Instant(raw)),
            Kind::Enum(of) => of.values.get(raw as usize).cloned().map(Value::Enum),
            _ => None,
        };
        let name = kind_name(&ty.kind);
        let (name, items) = if ty.is_list { ("list", Some(name)) } else { (name, None) };
        JsonType {
            name,
            items,
            min: bound(ty.min).map(JsonValue),
            max: bound(ty.max).map(JsonValue),
        }
    }
}

/// Returns the API's name for the type of a single value.
pub fn kind_name(kind: &Kind) -> &'static str {
    match kind {
        Kind::Bool => "bool",
        Kind::Int => "int",
        Kind::Decimal => "decimal",
        Kind::Duration => "duration_ms",
        Kind::Instant => "instant_ms",
        Kind::Enum(_) => "enum",
        Kind::Symbol => "symbol",
        _ => "text",
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn decimals_of_every_magnitude_keep_their_source_text() {
        for power in (0..19).map(|exponent| 10_i64.pow(exponent)) {
            let spread = (1..900).map(|step| power / 997 * step + step);
            for raw in (power - 2..power + 3).chain(spread).flat_map(|raw| [raw, -raw]) {
                let json = serde_json::to_string(&JsonValue(Value::Decimal(raw))).unwrap();
                assert_eq!(json, Value::Decimal(raw).written());
            }
        }
    }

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
            assert_eq!(serde_json::to_string(&JsonValue(value)).unwrap(), json);
        }
    }
}
