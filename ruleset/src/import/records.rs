//! Reads a JSON or YAML table source into a grid, one record at a time.

use std::collections::BTreeMap;

use super::document::{self, Node, Value};
use super::report::Position;
use crate::data::grid::{MAP_KEY, quoted};
use crate::data::{CellKind, Grid, Layout, Problem};

/// Maximum length of a field name, including the names of its enclosing maps.
const FIELD_BYTES_MAX: usize = 1_024;

/// Reads a list of records, or a map from key to record. The text is JSON if `file` ends in `.json` or
/// `.jsonc`, and otherwise YAML.
///
/// # Errors
/// If the text is malformed, has another shape, or exceeds a limit.
pub fn records(file: &str, text: &str) -> Result<Grid, Problem> {
    let mut grid = Grid::new(file, Layout::Records);
    grid.fields.push(String::new());
    let mut reader = Reader { grid, columns: BTreeMap::new(), record_number: 0 };
    let mut problem = None;
    let mut each = |key: Option<String>, record: Node| {
        problem = reader.record(key.as_deref(), &record).err();
        problem.as_ref().map_or(Ok(()), |_| Err((record.position, String::new())))
    };
    let extension = file.rsplit('.').next().unwrap_or("").to_ascii_lowercase();
    let text = text.strip_prefix('\u{feff}').unwrap_or(text);
    let root = match extension.as_str() {
        "json" | "jsonc" => document::json::stream(text, &mut each),
        _ => document::yaml::stream(text, &mut each),
    };
    match root {
        Ok(root) if root.is_list() || root.is_map() => Ok(reader.grid),
        Ok(root) => {
            Err(reader.wrong_shape(root.position, "the document is neither a list nor a map"))
        }
        Err((position, reason)) => Err(problem.unwrap_or_else(|| reader.error(position, &reason))),
    }
}

struct Reader {
    grid: Grid,
    /// Each field's column, and the last record that had the field.
    columns: BTreeMap<String, (usize, u32)>,
    record_number: u32,
}

impl Reader {
    fn error(&self, position: Position, message: &str) -> Problem {
        self.grid.error(message).at(position.line, position.column)
    }

    fn wrong_shape(&self, position: Position, message: &str) -> Problem {
        self.error(position, message)
            .help("a table source is a list of records, or a map from key to record")
    }

    fn record(&mut self, key: Option<&str>, record: &Node) -> Result<(), Problem> {
        self.record_number += 1;
        let Node { position, .. } = *record;
        match key {
            Some("") => return Err(self.error(position, "the record's key is empty")),
            Some("<<") => {
                return Err(self.wrong_shape(position, "records cannot be merged in with `<<`"));
            }
            _ if record.is_map() => {}
            Some(key) => {
                let message = format!("the value of {} is not a record", quoted(key));
                return Err(self.wrong_shape(position, &message));
            }
            None => {
                return Err(self.wrong_shape(
                    position,
                    &format!("item {} is not a record", self.record_number),
                ));
            }
        }
        self.grid.start_row(self.record_number, position.line);
        self.grid.check_limits(MAP_KEY, 0)?;
        if let Some(key) = key {
            self.grid.push_exact(MAP_KEY, position.line, CellKind::Text, key, false)?;
        }
        record.entries().iter().try_for_each(|(name, value)| self.field(name, value))
    }

    fn field(&mut self, name: &str, node: &Node) -> Result<(), Problem> {
        let column = self.column(name, node.position)?;
        let (kind, text) = match &node.value {
            Value::Null => return Ok(()),
            Value::Text(text) if text.is_empty() => return Ok(()),
            Value::List(_) => (CellKind::List, ""),
            Value::Map(_) => (CellKind::Map, ""),
            value => item(value),
        };
        self.grid.push_exact(column, node.position.line, kind, text, false)?;
        for one in node.list() {
            let (kind, text) = item(&one.value);
            self.grid.push_exact(column, one.position.line, kind, text, true)?;
        }
        let mut inner = node.entries().iter();
        inner.try_for_each(|(inner, value)| self.field(&format!("{name}.{inner}"), value))
    }

    /// The column of a field of the current record.
    fn column(&mut self, name: &str, position: Position) -> Result<usize, Problem> {
        match self.columns.get_mut(name) {
            Some((_, last)) if *last == self.record_number => {
                let message =
                    format!("record {} has the field {} twice", self.record_number, quoted(name));
                Err(self.error(position, &message).help("remove one of them"))
            }
            Some((column, last)) => {
                *last = self.record_number;
                Ok(*column)
            }
            None if name.len() > FIELD_BYTES_MAX => {
                let message =
                    format!("a field's name has {} bytes, limit {FIELD_BYTES_MAX}", name.len());
                Err(self.error(position, &message))
            }
            None => {
                let column = self.grid.fields.len();
                self.grid.check_limits(column, 0)?;
                self.grid.fields.push(name.to_owned());
                self.columns.insert(name.to_owned(), (column, self.record_number));
                Ok(column)
            }
        }
    }
}

fn item(value: &Value) -> (CellKind, &str) {
    match value {
        Value::Bool(value) => (CellKind::Bool, if *value { "true" } else { "false" }),
        Value::Number(text) => (CellKind::Number, text),
        Value::Text(text) => (CellKind::Text, text),
        Value::Null | Value::List(_) | Value::Map(_) => (CellKind::Nested, ""),
    }
}
