//! Recognizes conditions, and proposes the trigger whose fields they read.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Write as _;

use super::range;
use crate::data::number::Exact;
use crate::import::document::{Node, Value};

pub(super) fn is_condition(node: &Node) -> bool {
    let has = |key: &str| node.get(key).is_some();
    node.get("name").and_then(Node::text).is_some()
        && (has("all") || has("any") || has("not") || (has("field") && has("op")))
}

/// The tests that conditions apply to a field.
#[derive(Default)]
pub(super) struct Field {
    numbers: Vec<Exact>,
    bools: usize,
    texts: BTreeSet<String>,
}

pub(super) fn collect_fields(node: &Node, fields: &mut BTreeMap<String, Field>) {
    node.walk(&mut |node| {
        let (Some(field), Some(value)) =
            (node.get("field").and_then(Node::text), node.get("value"))
        else {
            return;
        };
        let seen = fields.entry(field.to_owned()).or_default();
        let values = if value.is_list() { value.list() } else { std::slice::from_ref(value) };
        for value in values {
            match &value.value {
                Value::Number(text) => seen.numbers.extend(Exact::parse(text)),
                Value::Bool(_) => seen.bools += 1,
                Value::Text(text) => {
                    seen.texts.insert(text.clone());
                }
                _ => {}
            }
        }
    });
}

pub(super) fn trigger(out: &mut String, fields: &BTreeMap<String, Field>) {
    let is_valid = |name: &&String| crate::lang::is_name(name);
    let known: Vec<(&String, &Field)> = fields.iter().filter(|(name, _)| is_valid(name)).collect();
    if known.is_empty() {
        return;
    }
    let mut enums = String::new();
    let _ = writeln!(out, "trigger:\n  name: event\n  fields:");
    for (name, field) in known {
        let values: Vec<&String> = field.texts.iter().filter(is_valid).collect();
        let ty = match (field.numbers.is_empty(), field.bools > 0) {
            (false, _) => {
                let fraction = field.numbers.iter().any(|number| number.scale() > 0);
                let (low, high) = range(&field.numbers, fraction);
                format!("{}({low}, {high})", if fraction { "decimal" } else { "int" })
            }
            (true, true) => "bool".to_owned(),
            (true, false) if values.len() == field.texts.len() && !values.is_empty() => {
                let values: Vec<&str> = values.into_iter().map(String::as_str).collect();
                let _ = writeln!(enums, "  {name}: [{}]", values.join(", "));
                name.clone()
            }
            (true, false) => "bool".to_owned(),
        };
        let _ = writeln!(out, "    {name}: \"{ty}\"");
    }
    if !enums.is_empty() {
        let _ = write!(out, "enums:\n{enums}");
    }
}
