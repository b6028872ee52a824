//! Reads the configuration file, which is TOML without tables.

use std::fs::File;
use std::io::Read as _;
use std::path::Path;

use toml::de::{DeTable, DeValue};

use super::ConfigError;

/// Largest file that is read.
const FILE_BYTES_MAX: u64 = 1 << 20;

/// One key of it.
pub(super) struct Entry<'a> {
    pub(super) key: String,
    pub(super) line: usize,
    pub(super) value: DeValue<'a>,
}

/// # Errors
/// That it cannot be read, is too large, or is no text.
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

/// The keys in `text` of the file at `path`, in the order of the lines.
///
/// # Errors
/// What is no TOML, duplicate keys included.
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
