//! Reads a JSON or YAML table source into a grid, one record at a time.

use std::collections::BTreeMap;

use super::document::{self, Node, Value};
use super::report::Position;
use crate::data::grid::{FLAT_VALUE, MAP_KEY, WARNINGS_MAX, quoted};
use crate::data::json::{number as json_number, string as json_string};
use crate::data::{CellKind, Grid, Layout, Problem, TableSource};

/// Maximum length of a field name, including the names of its enclosing maps.
const FIELD_BYTES_MAX: usize = 1_024;

/// Reads a list of records, or a map from key to record. The text is JSON if `file` ends in `.json` or
/// `.jsonc`, and otherwise YAML.
///
/// # Errors
/// If the text is malformed, has another shape, or exceeds a limit.
pub fn records(file: &str, text: &str) -> Result<Grid, Problem> {
    records_with(&TableSource::new(file, None), text)
}

/// As [`records()`], with a table's options: records under a key, flat values, and fields as JSON text.
///
/// # Errors
/// As [`records()`], and if the key does not exist.
pub fn records_with(source: &TableSource, text: &str) -> Result<Grid, Problem> {
    let (file, under) = (source.from.as_str(), &source.records[..]);
    let grid = Grid::new(file, Layout::Records);
    let mut reader = Reader { source, grid, columns: BTreeMap::new(), record_number: 0 };
    let mut problem = None;
    let mut each = |key: Option<String>, record: Node| {
        problem = reader.record(key.as_deref(), &record).err();
        problem.as_ref().map_or(Ok(()), |_| Err((record.position, String::new())))
    };
    let mut warnings = Vec::new();
    let mut warn = |position: Position, message: String| {
        if warnings.len() < WARNINGS_MAX {
            warnings.push((position, message));
        }
    };
    let extension = file.rsplit('.').next().unwrap_or("").to_ascii_lowercase();
    let text = cairn_bundle::bom::without_bom(text);
    let is_json = matches!(extension.as_str(), "json" | "jsonc");
    let root = document::stream(is_json, text, under, &mut each, &mut warn);
    for (position, message) in warnings {
        match lost_colour_code(file, text, position).filter(|_| !is_json) {
            Some(problem) => reader.grid.misreads.push(problem),
            None => reader.grid.warn(reader.error(position, &message)),
        }
    }
    match root {
        Ok(root) if root.is_list() || root.is_map() => Ok(reader.grid),
        // YAML's `Body:` without items.
        Ok(root) if root.value == Value::Null && !under.is_empty() => Ok(reader.grid),
        Ok(root) => {
            let subject = under.last().map_or_else(|| "the document".to_owned(), |key| quoted(key));
            Err(reader
                .wrong_shape(root.position, &format!("{subject} is neither a list nor a map")))
        }
        Err((position, reason)) => Err(problem.unwrap_or_else(|| reader.error(position, &reason))),
    }
}

/// Describes the unused YAML anchor at `position`, if it is a colour code such as `&cRed` rather
/// than a name such as `&default`.
fn lost_colour_code(file: &str, text: &str, position: Position) -> Option<Problem> {
    let line = text.lines().nth(position.line.checked_sub(1)? as usize)?;
    let (start, _) = line.char_indices().nth(position.column.checked_sub(1)? as usize)?;
    let word = line[start..].split(|c: char| c.is_whitespace() || ",]}".contains(c)).next()?;
    let is_code = match word.as_bytes() {
        [b'&', b'0'..=b'9' | b'#', _, ..] => true,
        [b'&', b'a'..=b'f' | b'k'..=b'o' | b'r', next, ..] => {
            !matches!(next, b'a'..=b'z' | b'0'..=b'9' | b'_' | b'-')
        }
        _ => false,
    };
    is_code.then(|| {
        let message = format!("{} is read as an anchor, so the text loses it", quoted(word));
        let help = "put the text in quotes; if it is an anchor, remove it or refer to it";
        Problem::error(file, message).at(position.line, position.column).help(help)
    })
}

struct Reader<'a> {
    source: &'a TableSource,
    grid: Grid,
    /// Each field's column, the last record that had the field, and the grid's cell count before that value.
    columns: BTreeMap<String, (usize, u32, usize)>,
    record_number: u32,
}

impl Reader<'_> {
    fn error(&self, position: Position, message: &str) -> Problem {
        self.grid.error(message).at(position.line, position.column)
    }

    fn wrong_shape(&self, position: Position, message: &str) -> Problem {
        self.error(position, message)
            .help("a table source is a list of records, or a map from key to record; `records = \"…\"` selects \
             one under a key, and a column with `position = 2` reads plain values")
    }

    fn record(&mut self, key: Option<&str>, record: &Node) -> Result<(), Problem> {
        self.record_number += 1;
        let Node { position, .. } = *record;
        match key {
            Some("") => return Err(self.error(position, "the record's key is empty")),
            Some("<<") => {
                return Err(self.wrong_shape(position, "records cannot be merged in with `<<`"));
            }
            _ if record.is_map() || self.source.has_values => {}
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
        let is_json = self.source.has_json_values;
        if is_json || !record.is_map() {
            self.cell(FLAT_VALUE, record, is_json)?;
        }
        record.entries().iter().try_for_each(|(name, value)| self.field(name, value, is_json))
    }

    /// Adds a field and its nested fields. Inside JSON text, only declared fields become columns.
    fn field(&mut self, name: &str, node: &Node, is_in_json: bool) -> Result<(), Problem> {
        let declared =
            (is_in_json || node.is_container()).then(|| self.source.is_json(name)).flatten();
        let is_json = declared == Some(true);
        if !is_in_json || declared.is_some() {
            let Some(column) = self.column(name, node)? else { return Ok(()) };
            self.cell(column, node, is_json)?;
        } else if name.len() > FIELD_BYTES_MAX {
            return Ok(());
        }
        let mut inner = node.entries().iter();
        inner.try_for_each(|(inner, value)| {
            self.field(&format!("{name}.{inner}"), value, is_in_json || is_json)
        })
    }

    fn cell(&mut self, column: usize, node: &Node, is_json: bool) -> Result<(), Problem> {
        let mut json = String::new();
        if is_json && node.is_container() {
            self.write_json(node, &mut json);
        }
        let (kind, text) = match &node.value {
            Value::Null => return Ok(()),
            Value::Text(text) if text.is_empty() => return Ok(()),
            Value::List(_) => (CellKind::List, json.as_str()),
            Value::Map(_) => (CellKind::Map, json.as_str()),
            value => item(value),
        };
        self.grid.push_exact(column, node.position.line, kind, text, false)?;
        for one in node.list() {
            let (kind, text) = item(&one.value);
            self.grid.push_exact(column, one.position.line, kind, text, true)?;
        }
        Ok(())
    }

    /// Writes compact JSON with the source's digits and order of keys.
    fn write_json(&mut self, node: &Node, out: &mut String) {
        match &node.value {
            Value::Null => out.push_str("null"),
            Value::Bool(_) => out.push_str(item(&node.value).1),
            Value::Text(text) => out.push_str(&json_string(text)),
            Value::Number(text) => out.push_str(&json_number(text).unwrap_or_else(|| {
                let message =
                    format!("{} is octal in YAML 1.1, so it becomes a string", quoted(text));
                let problem = self.error(node.position, &message);
                self.grid.warn(problem.help("remove the leading zeros, or put it in quotes"));
                json_string(text)
            })),
            Value::List(items) => {
                out.push('[');
                for (index, one) in items.iter().enumerate() {
                    out.push_str(if index > 0 { "," } else { "" });
                    self.write_json(one, out);
                }
                out.push(']');
            }
            Value::Map(entries) => {
                out.push('{');
                for (index, (key, value)) in entries.iter().enumerate() {
                    out.extend([if index > 0 { "," } else { "" }, json_string(key).as_str(), ":"]);
                    self.write_json(value, out);
                }
                out.push('}');
            }
        }
    }

    /// The column of a field of the current record. `None` if the record repeats the field with the same scalar.
    fn column(&mut self, name: &str, node: &Node) -> Result<Option<usize>, Problem> {
        let (position, cell_count) = (node.position, self.grid.cell_count());
        match self.columns.get_mut(name) {
            Some((column, last, index)) if *last == self.record_number => {
                let first = (*index < cell_count).then(|| self.grid.cell(*index));
                if first.is_some_and(|cell| {
                    cell.column == *column && (cell.kind, cell.text) == item(&node.value)
                }) {
                    return Ok(None);
                }
                let message =
                    format!("record {} has the field {} twice", self.record_number, quoted(name));
                Err(self.error(position, &message).help("remove one of them"))
            }
            Some((column, last, index)) => {
                (*last, *index) = (self.record_number, cell_count);
                Ok(Some(*column))
            }
            None if name.len() > FIELD_BYTES_MAX => {
                let message =
                    format!("a field's name has {} bytes, limit {FIELD_BYTES_MAX}", name.len());
                Err(self.error(position, &message))
            }
            None => {
                let reserved = if self.source.has_values { FLAT_VALUE } else { MAP_KEY };
                let column = reserved + 1 + self.grid.fields.len();
                self.grid.check_limits(column, 0)?;
                self.grid.fields.push((column, name.to_owned()));
                self.columns.insert(name.to_owned(), (column, self.record_number, cell_count));
                Ok(Some(column))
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
