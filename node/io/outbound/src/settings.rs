//! Settings that consist of named tables, such as `[webhooks.NAME]`. Flags and variables give them as JSON,
//! to which the configuration file's tables are converted. Errors quote no value, since it may be a secret.

use std::fmt::Display;
use std::fs::File;
use std::io::Read as _;
use std::path::Path;

use cairn_types::failure::Failure;
use cairn_types::suggest;
use serde_json::{Map, Value};

const NAME_BYTES_MAX: usize = 63;
const SECRET_BYTES_MAX: u64 = 16 << 10;

/// One `[SETTING.NAME]` table.
#[derive(Clone, Debug)]
pub struct Table {
    pub name: String,
    setting: &'static str,
    entries: Map<String, Value>,
}

/// Parses at most `count_max` tables, which may have only `keys`. An empty text has none.
pub fn tables(
    setting: &'static str,
    json: &str,
    keys: &[&str],
    count_max: usize,
) -> Result<Vec<Table>, Failure> {
    if json.trim().is_empty() {
        return Ok(Vec::new());
    }
    let invalid = |reason: &str| Failure::usage(format!("setting {setting} {reason}"));
    let malformed = || {
        invalid("does not consist of named tables").hint(format!(
            "write [{setting}.NAME] in the configuration file, or {{\"NAME\": {{…}}}} in a flag or variable"
        ))
    };
    let all: Map<String, Value> = serde_json::from_str(json).map_err(|_| malformed())?;
    if all.len() > count_max {
        return Err(invalid(&format!("has {} tables, limit {count_max}", all.len())));
    }
    let mut tables = Vec::new();
    for (name, value) in all {
        let Value::Object(entries) = value else { return Err(malformed()) };
        if !is_name(&name) {
            let hint = format!("use 1 to {NAME_BYTES_MAX} letters, digits, `_`, `-` or `.`");
            return Err(invalid("has a table with an invalid name").hint(hint));
        }
        let table = Table { name, setting, entries };
        if let Some(key) = table.entries.keys().find(|key| !keys.contains(&key.as_str())) {
            let hint = suggest::hint(key, keys.iter().copied());
            let hint = format!("{hint}; all other settings go above the first table");
            return Err(table.error(format!("there is no key `{key}`")).hint(hint));
        }
        tables.push(table);
    }
    Ok(tables)
}

/// Returns the names of the tables, which are safe to show.
pub fn names(json: &str) -> Vec<String> {
    let all: Map<String, Value> = serde_json::from_str(json).unwrap_or_default();
    all.keys().filter(|name| is_name(name)).cloned().collect()
}

fn is_name(name: &str) -> bool {
    (1..=NAME_BYTES_MAX).contains(&name.len())
        && name.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"_-.".contains(&byte))
}

impl Table {
    pub fn error(&self, reason: impl Display) -> Failure {
        Failure::usage(format!("setting {}.{}: {reason}", self.setting, self.name))
    }

    pub fn get(&self, key: &str) -> Option<&Value> {
        self.entries.get(key)
    }

    pub fn text(&self, key: &str) -> Result<Option<&str>, Failure> {
        let invalid = || self.error(format!("`{key}` must be a quoted string"));
        self.get(key).map(|value| value.as_str().ok_or_else(invalid)).transpose()
    }

    /// Reads the file that `key` names, without a byte order mark or surrounding white space.
    pub fn secret(&self, key: &str) -> Result<Option<String>, Failure> {
        let Some(path) = self.text(key)? else { return Ok(None) };
        let mut text = String::new();
        File::open(path)
            .and_then(|file| file.take(SECRET_BYTES_MAX + 1).read_to_string(&mut text))
            .map_err(|error| {
                // Anything else may be the secret itself, written in place of its file.
                let file = if Path::new(path).is_absolute() { path } else { "the file" };
                self.error(format!("`{key}`: {file} cannot be read: {error}"))
                    .hint("set it to the absolute path of a file that the agent can read")
            })?;
        if text.len() as u64 > SECRET_BYTES_MAX {
            return Err(self.error(format!("`{key}`: {path} is over {SECRET_BYTES_MAX} bytes")));
        }
        Ok(Some(cairn_types::text::without_bom(&text).trim().to_owned()))
    }
}
