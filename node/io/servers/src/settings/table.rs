//! Typed access to a TOML table, with errors that name the file and the line.

use std::fmt::Display;
use std::path::Path;

use cairn_types::failure::Failure;
use cairn_types::suggest;
use toml::de::{DeTable, DeValue};

#[derive(Clone, Copy)]
pub(super) struct Source<'a> {
    pub(super) path: &'a Path,
    pub(super) text: &'a str,
}

/// The entries of a table, in line order.
pub(super) struct Table<'a>(pub(super) Vec<Entry<'a>>);

pub(super) struct Entry<'a> {
    pub(super) key: &'a str,
    pub(super) value: &'a DeValue<'a>,
    source: Source<'a>,
    offset: usize,
}

impl<'a> Source<'a> {
    pub(super) fn error(self, offset: usize, reason: impl Display) -> Failure {
        let line = 1 + self.text.bytes().take(offset).filter(|byte| *byte == b'\n').count();
        Failure::usage(format!("{}:{line}: {reason}", self.path.display()))
    }

    pub(super) fn table(self, table: &'a DeTable<'a>) -> Table<'a> {
        let mut entries = Vec::new();
        for (key, value) in table.iter() {
            let offset = key.span().start;
            entries.push(Entry {
                key: key.get_ref(),
                value: value.get_ref(),
                source: self,
                offset,
            });
        }
        entries.sort_by_key(|entry| entry.offset);
        Table(entries)
    }
}

impl<'a> Table<'a> {
    pub(super) fn check_keys(&self, known: &[&str]) -> Result<(), Failure> {
        let Some(entry) = self.0.iter().find(|entry| !known.contains(&entry.key)) else {
            return Ok(());
        };
        let hint = suggest::hint(entry.key, known.iter().copied());
        Err(entry.error(format!("there is no setting `{}`", entry.key)).hint(hint))
    }

    pub(super) fn get(&self, key: &str) -> Option<&Entry<'a>> {
        self.0.iter().find(|entry| entry.key == key)
    }

    /// Returns the entries of a nested table; none if it is missing.
    pub(super) fn entries(&self, key: &str, example: &str) -> Result<Vec<Entry<'a>>, Failure> {
        self.get(key).map_or(Ok(Vec::new()), |entry| Ok(entry.table(example)?.0))
    }

    /// Parses a string or an integer, as the agent's configuration file does; `None` if the key is missing.
    pub(super) fn parse<T, E: Display>(
        &self,
        key: &str,
        parser: impl FnOnce(&str) -> Result<T, E>,
    ) -> Result<Option<T>, Failure> {
        let Some(entry) = self.get(key) else { return Ok(None) };
        let text = entry.text()?;
        let failed = |reason| entry.error(format!("`{key}` is {text:?}: {reason}"));
        parser(&text).map(Some).map_err(failed)
    }
}

impl<'a> Entry<'a> {
    pub(super) fn error(&self, reason: impl Display) -> Failure {
        self.source.error(self.offset, reason)
    }

    pub(super) fn type_error(&self, expected: &str) -> Failure {
        self.error(format!("`{}` is of type {}", self.key, self.value.type_str()))
            .hint(format!("write {expected}"))
    }

    pub(super) fn table(&self, example: &str) -> Result<Table<'a>, Failure> {
        let table = self.value.as_table().ok_or_else(|| self.type_error(example))?;
        Ok(self.source.table(table))
    }

    pub(super) fn text(&self) -> Result<String, Failure> {
        match self.value {
            // No path, argument or environment variable can hold it.
            DeValue::String(text) if text.contains('\0') => {
                Err(self.error(format!("`{}` contains a NUL character", self.key)))
            }
            DeValue::String(text) => Ok(text.to_string()),
            DeValue::Integer(number) => Ok(number.to_string()),
            _ => Err(self.type_error("a quoted string: \"…\"")),
        }
    }

    pub(super) fn strings(&self) -> Result<Vec<String>, Failure> {
        let strings = self.value.as_array().and_then(|items| {
            items.iter().map(|item| item.get_ref().as_str().map(str::to_owned)).collect()
        });
        strings.ok_or_else(|| self.type_error("a list of strings: [\"…\", \"…\"]"))
    }
}
