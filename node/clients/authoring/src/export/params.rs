//! `cairn export params`: every parameter's default and overrides as a sheet.

use cairn_runtime::live::{Live, ParamInfo};
use cairn_sdk::{Scope, Value};
use cairn_types::value::{ParamValue, Targeted};
use serde::Serialize;

const HEAD: [&str; 7] = ["Parameter", "Type", "Zone", "Shard", "Item", "Value", "When"];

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
    /// The conditions of a targeted override.
    #[serde(skip_serializing_if = "Option::is_none")]
    when: Option<String>,
}

/// Each parameter's default, followed by its overrides.
pub(super) fn lines(live: &Live) -> Vec<Line> {
    let of_param = |ParamInfo { name, ty, default, overrides, targeted, .. }| {
        let values = std::iter::once((Scope::default(), default)).chain(overrides);
        let values = values.map(|(Scope { zone, shard }, value)| (None, zone, shard, value));
        let targeted =
            targeted.into_iter().map(|one| (Some(when(&one)), one.zone, one.shard, one.value));
        values.chain(targeted).map(move |(when, zone, shard, value)| Line {
            name: name.clone(),
            type_name: ty.name,
            items: ty.items,
            zone,
            shard,
            value,
            when,
        })
    };
    live.params(&Scope::default()).into_iter().flat_map(of_param).collect()
}

fn when(one: &Targeted) -> String {
    let [from, until] = [one.from_ms, one.until_ms].map(|at| Some(Value::Instant(at?).to_string()));
    let values = [&one.audience, &one.arm, &from, &until, &one.during];
    let all = ["audience", "arm", "from", "until", "during"].into_iter().zip(values);
    let given: Vec<_> =
        all.filter_map(|(key, value)| Some(format!("{key} {}", value.as_ref()?))).collect();
    given.join(", ")
}

/// The header and the rows. Only a rule set with targeted overrides has the last column.
pub(super) fn sheet(lines: &[Line]) -> (&'static [&'static str], Vec<Vec<String>>) {
    let width = HEAD.len() - usize::from(lines.iter().all(|line| line.when.is_none()));
    let mut rows: Vec<_> = lines.iter().flat_map(Line::rows).collect();
    rows.iter_mut().for_each(|row| row.truncate(width));
    (&HEAD[..width], rows)
}

impl Line {
    /// One row, or one for each item of a list, so that an item's text needs no further quoting.
    fn rows(&self) -> Vec<Vec<String>> {
        let ty =
            self.items.map_or_else(|| self.type_name.to_owned(), |items| format!("list({items})"));
        let row = |item: String, value: String| {
            let [zone, shard] =
                [&self.zone, &self.shard].map(|name| name.clone().unwrap_or_default());
            let when = self.when.clone().unwrap_or_default();
            vec![self.name.clone(), ty.clone(), zone, shard, item, value, when]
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
