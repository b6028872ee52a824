//! Reads the configuration file, which is TOML.

use std::fs::File;
use std::io::Read as _;
use std::path::Path;

use serde_json::Value;
use toml::de::{DeTable, DeValue};

use super::ConfigError;

const FILE_BYTES_MAX: u64 = 1 << 20;

pub(super) struct Entry<'a> {
    pub(super) key: String,
    pub(super) line: usize,
    pub(super) value: DeValue<'a>,
}

/// Reads the file. Fails if it is unreadable, too large or not UTF-8.
pub(super) fn read(path: &Path) -> Result<String, ConfigError> {
    let failed = |reason: String| ConfigError {
        path: path.to_owned(),
        line: None,
        reason,
        hint: "--config (CAIRN_CONFIG) selects another file; use /dev/null for none".to_owned(),
    };
    let mut text = String::new();
    File::open(path)
        .and_then(|file| file.take(FILE_BYTES_MAX + 1).read_to_string(&mut text))
        .map_err(|error| failed(format!("cannot be read: {error}")))?;
    if text.len() as u64 > FILE_BYTES_MAX {
        return Err(failed(format!("larger than {FILE_BYTES_MAX} bytes")));
    }
    Ok(text)
}

/// Converts a value to JSON. `None` if it contains a date or a number that JSON cannot express.
pub(super) fn to_json(value: &DeValue<'_>) -> Option<Value> {
    match value {
        DeValue::String(text) => Some(text.to_string().into()),
        DeValue::Boolean(flag) => Some((*flag).into()),
        DeValue::Integer(number) => {
            i64::from_str_radix(number.as_str(), number.radix()).ok().map(Value::from)
        }
        DeValue::Float(number) => {
            number.as_str().parse::<f64>().ok().filter(|one| one.is_finite()).map(Value::from)
        }
        DeValue::Datetime(_) => None,
        DeValue::Array(items) => items.iter().map(|item| to_json(item.get_ref())).collect(),
        DeValue::Table(table) => table
            .iter()
            .map(|(key, item)| Some((key.get_ref().to_string(), to_json(item.get_ref())?)))
            .collect::<Option<_>>()
            .map(Value::Object),
    }
}

/// Parses `text` into entries in line order. `path` is only used in errors.
///
/// # Errors
/// Fails on invalid TOML, including duplicate keys.
pub(super) fn entries<'a>(text: &'a str, path: &Path) -> Result<Vec<Entry<'a>>, ConfigError> {
    let line_at = |offset| 1 + text.bytes().take(offset).filter(|byte| *byte == b'\n').count();
    let table = DeTable::parse(text).map_err(|error| ConfigError {
        path: path.to_owned(),
        line: error.span().map(|span| line_at(span.start)),
        reason: error.message().to_owned(),
        hint: "a setting is one line, such as: state = \"/var/lib/cairn\"".to_owned(),
    })?;
    let mut entries: Vec<Entry<'_>> = table
        .into_inner()
        .into_iter()
        .map(|(key, value)| Entry {
            line: line_at(key.span().start),
            key: key.into_inner().into_owned(),
            value: value.into_inner(),
        })
        .collect();
    entries.sort_by_key(|entry| entry.line);
    Ok(entries)
}
