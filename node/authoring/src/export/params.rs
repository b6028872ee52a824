//! `cairn export params`: every parameter's default and overrides as a sheet.

use cairn_runtime::live::{Live, ParamInfo};
use cairn_sdk::{Scope, Value};
use cairn_types::value::ParamValue;
use serde::Serialize;

pub(super) const HEAD: [&str; 6] = ["Parameter", "Type", "Zone", "Shard", "Item", "Value"];

/// A default or an override.
#[derive(Serialize)]
pub(super) struct Line {
    name: String,
    #[serde(rename = "type")]
    type_name: &'static str,
    #[serde(skip_serializing_if = "Option::is_none")]
    items: Option<&'static str>,
    #[serde(skip_serializing_if = "Option::is_none")]
    zone: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    shard: Option<String>,
    value: ParamValue,
}

/// Each parameter's default, followed by its overrides.
pub(super) fn lines(live: &Live) -> Vec<Line> {
    let of_param = |ParamInfo { name, ty, default, overrides, .. }| {
        let values = std::iter::once((Scope::default(), default)).chain(overrides);
        values.map(move |(Scope { zone, shard }, value)| Line {
            name: name.clone(),
            type_name: ty.name,
            items: ty.items,
            zone,
            shard,
            value,
        })
    };
    live.params(&Scope::default()).into_iter().flat_map(of_param).collect()
}

impl Line {
    /// One row, or one for each item of a list, so that an item's text needs no further quoting.
    pub(super) fn rows(&self) -> Vec<Vec<String>> {
        let ty =
            self.items.map_or_else(|| self.type_name.to_owned(), |items| format!("list({items})"));
        let row = |item: String, value: String| {
            let [zone, shard] =
                [&self.zone, &self.shard].map(|name| name.clone().unwrap_or_default());
            vec![self.name.clone(), ty.clone(), zone, shard, item, value]
        };
        match &self.value {
            ParamValue::One(value) => vec![row(String::new(), cell(value))],
            ParamValue::List(items) if items.is_empty() => vec![row(String::new(), String::new())],
            ParamValue::List(items) => {
                (1_usize..).zip(items).map(|(at, item)| row(at.to_string(), cell(item))).collect()
            }
        }
    }
}

/// Formats a value as in the API, without quotes.
fn cell(value: &Value) -> String {
    match value {
        Value::Enum(text) | Value::Symbol(text) => text.clone(),
        Value::Duration(ms) | Value::Instant(ms) => ms.to_string(),
        Value::Bool(_) | Value::Int(_) | Value::Decimal(_) => value.written(),
    }
}
