//! A document as a tree in which every value has its source position.

mod detect;
pub(super) mod json;
mod lines;
mod toml;
mod xml;
pub(super) mod yaml;

use std::collections::BTreeMap;

pub use detect::VALUES_BYTES_MAX;

use super::report::Position;

/// Maximum size of a document.
pub const DOCUMENT_BYTES_MAX: usize = 1 << 20;
/// Maximum nesting depth of lists and maps.
pub const NESTING_MAX: usize = 32;
/// Maximum number of values in a document, after expanding aliases.
pub const NODE_COUNT_MAX: usize = 100_000;

/// Receives each top-level value with its key, so that no tree is built. An error stops parsing.
type Sink<'a> = &'a mut dyn FnMut(Option<String>, Node) -> Result<(), (Position, String)>;

/// A document that cannot be read.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{path}:{line}:{column}: {reason}")]
pub struct DocumentError {
    /// The document's path.
    pub path: String,
    /// The 1-based line.
    pub line: u32,
    /// The 1-based column, in characters.
    pub column: u32,
    /// A description of the error.
    pub reason: String,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Node {
    /// The node's 0-based index in the document.
    pub(super) id: usize,
    pub(super) position: Position,
    pub(super) value: Value,
}

/// The content of a node. Numbers keep their source text.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Value {
    Null,
    Bool(bool),
    Number(String),
    Text(String),
    List(Vec<Node>),
    /// Entries in source order, including duplicate keys.
    Map(Vec<(String, Node)>),
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Document {
    pub(super) path: String,
    pub(super) root: Node,
    pub(super) node_count: usize,
}

impl Document {
    /// Parses JSON (RFC 8259) in linear time. Comments and a byte order mark are allowed.
    pub(super) fn json(path: &str, text: &str) -> Result<Document, DocumentError> {
        Document::read(path, text, json::read)
    }

    /// Parses YAML 1.2, expanding aliases and merge keys.
    pub(super) fn yaml(path: &str, text: &str) -> Result<Document, DocumentError> {
        Document::read(path, text, yaml::read)
    }

    /// Parses JSON, TOML, `.properties` or INI according to the file extension, and otherwise YAML.
    pub(super) fn by_extension(path: &str, text: &str) -> Result<Document, DocumentError> {
        let text = text.strip_prefix('\u{feff}').unwrap_or(text);
        let extension = path.rsplit('.').next().unwrap_or("").to_ascii_lowercase();
        match extension.as_str() {
            "json" | "jsonc" | "json5" => Document::json(path, text),
            "toml" => Document::read(path, text, toml::read),
            "properties" => {
                Document::read(path, text, |text| lines::read(text, lines::Kind::Properties))
            }
            "ini" | "cfg" => Document::read(path, text, |text| lines::read(text, lines::Kind::Ini)),
            _ => Document::yaml(path, text),
        }
    }

    /// Parses a game's file, detecting the format from its content.
    ///
    /// # Errors
    /// [`DocumentError`] for an unknown format, at the first syntax error, or past a limit.
    pub(super) fn detect(path: &str, text: &str) -> Result<Document, DocumentError> {
        let extension = path.rsplit('.').next().unwrap_or("").to_ascii_lowercase();
        Document::new(path, detect::read(&extension, text.trim_start_matches('\u{feff}')))
    }

    fn read(
        path: &str,
        text: &str,
        reader: impl Fn(&str) -> Result<(Node, usize), (Position, String)>,
    ) -> Result<Document, DocumentError> {
        let result = match text.len() {
            ..=DOCUMENT_BYTES_MAX => reader(text),
            actual => Err((Position::START, format!("{actual} bytes, limit {DOCUMENT_BYTES_MAX}"))),
        };
        Document::new(path, result)
    }

    fn new(
        path: &str,
        result: Result<(Node, usize), (Position, String)>,
    ) -> Result<Document, DocumentError> {
        let (root, node_count) = result.map_err(|(position, reason)| DocumentError {
            path: path.to_owned(),
            line: position.line,
            column: position.column,
            reason,
        })?;
        Ok(Document { path: path.to_owned(), root, node_count })
    }
}

impl Node {
    /// Returns the value of `key`. The last duplicate wins, as in most JSON parsers.
    pub(super) fn get(&self, key: &str) -> Option<&Node> {
        self.entries().iter().rev().find(|(name, _)| name == key).map(|(_, node)| node)
    }

    /// Returns the entries of a map, or an empty slice for other values.
    pub(super) fn entries(&self) -> &[(String, Node)] {
        match &self.value {
            Value::Map(entries) => entries,
            _ => &[],
        }
    }

    /// Returns the items of a list, or an empty slice for other values.
    pub(super) fn list(&self) -> &[Node] {
        match &self.value {
            Value::List(nodes) => nodes,
            _ => &[],
        }
    }

    pub(super) fn text(&self) -> Option<&str> {
        match &self.value {
            Value::Text(text) => Some(text),
            _ => None,
        }
    }

    pub(super) fn number(&self) -> Option<&str> {
        match &self.value {
            Value::Number(text) => Some(text),
            _ => None,
        }
    }

    /// Returns the text of a number or string.
    pub(super) fn scalar(&self) -> Option<&str> {
        self.number().or(self.text())
    }

    /// The position at which each key of a map occurs last.
    pub(super) fn last_positions(&self) -> BTreeMap<&str, usize> {
        self.entries().iter().enumerate().map(|(at, (key, _))| (key.as_str(), at)).collect()
    }

    /// The items of a list by index, or the values of a map by key, without those that a later key overrides.
    pub(super) fn children(&self) -> Vec<(String, &Node)> {
        let last = self.last_positions();
        let items = self.list().iter().enumerate().map(|(at, item)| (at.to_string(), item));
        let entries =
            self.entries().iter().enumerate().filter(|(at, (key, _))| last[key.as_str()] == *at);
        items.chain(entries.map(|(_, (key, value))| (key.clone(), value))).collect()
    }

    /// Returns whether the value is null, `[]` or `{}`.
    pub(super) fn is_empty(&self) -> bool {
        self.value == Value::Null
            || (self.is_container() && self.list().is_empty() && self.entries().is_empty())
    }

    pub(super) fn is_container(&self) -> bool {
        self.is_map() || self.is_list()
    }

    pub(super) fn is_map(&self) -> bool {
        matches!(self.value, Value::Map(_))
    }

    pub(super) fn is_list(&self) -> bool {
        matches!(self.value, Value::List(_))
    }

    /// Visits this node and its descendants. Recursion is bounded by [`NESTING_MAX`].
    pub(super) fn walk<'n>(&'n self, visit: &mut impl FnMut(&'n Node)) {
        visit(self);
        self.list().iter().for_each(|node| node.walk(visit));
        self.entries().iter().for_each(|(_, node)| node.walk(visit));
    }

    /// Serializes the value on one line with sorted keys, so that equal values give equal strings.
    pub(super) fn canonical(&self) -> String {
        let mut text = String::new();
        self.write(&mut text);
        text
    }

    fn write(&self, out: &mut String) {
        match &self.value {
            Value::Null => out.push_str("null"),
            Value::Bool(yes) => out.push_str(if *yes { "true" } else { "false" }),
            Value::Number(text) => out.push_str(text),
            Value::Text(text) => quoted(text, out),
            Value::List(nodes) => {
                out.push('[');
                for (index, node) in nodes.iter().enumerate() {
                    out.push_str(if index > 0 { "," } else { "" });
                    node.write(out);
                }
                out.push(']');
            }
            Value::Map(entries) => {
                let mut sorted: Vec<&(String, Node)> = entries.iter().collect();
                sorted.sort_by(|a, b| a.0.cmp(&b.0));
                out.push('{');
                for (index, (key, node)) in sorted.into_iter().enumerate() {
                    out.push_str(if index > 0 { "," } else { "" });
                    quoted(key, out);
                    out.push(':');
                    node.write(out);
                }
                out.push('}');
            }
        }
    }
}

/// Writes an ASCII-only JSON string, which is safe to put in a comment.
fn quoted(text: &str, out: &mut String) {
    out.push('"');
    for c in text.chars() {
        match c {
            '"' => out.push_str("\\\""),
            '\\' => out.push_str("\\\\"),
            ' '..='~' => out.push(c),
            c => {
                for unit in c.encode_utf16(&mut [0; 2]) {
                    out.push_str(&format!("\\u{unit:04x}"));
                }
            }
        }
    }
    out.push('"');
}
