//! A document as a tree in which every value has its source position.

mod detect;
mod lines;

pub(super) use cairn_template::document::{Branch, Node, Value};
use cairn_template::document::{Finding, Position, Purpose, Sink, Tree, json, toml, yaml};
pub use detect::VALUES_BYTES_MAX;

use crate::scope::is_hidden;

/// Maximum size of a document.
pub const DOCUMENT_BYTES_MAX: usize = 1 << 20;
/// Maximum nesting depth of lists and maps.
pub const NESTING_MAX: usize = cairn_template::document::NESTING_MAX;
/// Maximum number of values in a document, after expanding aliases.
pub const NODE_COUNT_MAX: usize = 100_000;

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
pub(super) struct Document {
    pub(super) path: String,
    pub(super) root: Node,
    pub(super) node_count: usize,
}

impl Document {
    /// Parses JSON (RFC 8259) in linear time. Comments and a byte order mark are allowed.
    pub(super) fn json(path: &str, text: &str) -> Result<Document, DocumentError> {
        Document::read(path, text, |text| Tree::import(json::read, text, NODE_COUNT_MAX))
    }

    /// Parses YAML 1.2, expanding aliases and merge keys. A NUL character ends the text.
    pub(super) fn yaml(path: &str, text: &str) -> Result<Document, DocumentError> {
        Document::read(path, text, |text| {
            Tree::import(yaml::read, text.split('\0').next().unwrap_or(text), NODE_COUNT_MAX)
        })
    }

    /// Parses JSON, TOML, `.properties` or INI according to the file extension, and otherwise YAML.
    pub(super) fn by_extension(path: &str, text: &str) -> Result<Document, DocumentError> {
        let text = cairn_bundle::bom::without_bom(text);
        let extension = path.rsplit('.').next().unwrap_or("").to_ascii_lowercase();
        match extension.as_str() {
            "json" | "jsonc" | "json5" => Document::json(path, text),
            "toml" => {
                Document::read(path, text, |text| Tree::import(toml::read, text, NODE_COUNT_MAX))
            }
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
        Document::new(path, detect::read(&extension, cairn_bundle::bom::without_bom(text)))
    }

    fn read(
        path: &str,
        text: &str,
        reader: impl Fn(&str) -> Result<(Node, usize), Finding>,
    ) -> Result<Document, DocumentError> {
        let result = match text.len() {
            ..=DOCUMENT_BYTES_MAX => reader(text),
            actual => Err((Position::START, format!("{actual} bytes, limit {DOCUMENT_BYTES_MAX}"))),
        };
        Document::new(path, result)
    }

    fn new(path: &str, result: Result<(Node, usize), Finding>) -> Result<Document, DocumentError> {
        let (root, node_count) = result.map_err(|(position, reason)| DocumentError {
            path: path.to_owned(),
            line: position.line,
            column: position.column,
            reason,
        })?;
        Ok(Document { path: path.to_owned(), root, node_count })
    }
}

/// Passes the children of the value at `under` to `sink`, and returns that value without them. The node limit
/// applies to each child.
pub(super) fn stream(
    is_json: bool,
    text: &str,
    under: &[String],
    sink: Sink<'_>,
    warn: &mut dyn FnMut(Position, String),
) -> Result<Node, Finding> {
    let mut tree = Tree::new(Purpose::Stream(under, sink), NODE_COUNT_MAX);
    if is_json { json::read(text, &mut tree) } else { yaml::read(text, &mut tree) }?;
    tree.warnings.drain(..).for_each(|(position, message)| warn(position, message));
    tree.root()
}

/// Lists the lists and maps near the root, parents first, without building a tree.
pub(super) fn outline(is_json: bool, text: &str) -> Result<Vec<Branch>, Finding> {
    let mut tree = Tree::new(Purpose::Outline, NODE_COUNT_MAX);
    if is_json { json::read(text, &mut tree) } else { yaml::read(text, &mut tree) }?;
    Ok(tree.branches)
}

/// A double-quoted YAML string.
pub(super) fn quoted(text: &str) -> String {
    let escaped = text.chars().map(|c| match c {
        '"' | '\\' => format!("\\{c}"),
        c if c.is_control() || is_hidden(c) => format!("\\U{:08x}", u32::from(c)),
        c => c.to_string(),
    });
    format!("\"{}\"", escaped.collect::<String>())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn records_under_a_key_are_streamed_once() {
        for (is_json, text, expected) in [
            (true, r#"{"a": {"b": [0]}, "b": [1, {"b": [2]}], "c": [3]}"#, r#"1 {"b":[2]} []"#),
            (true, r#"{"a": [1]}"#, "the document has no key `b`; correct `records`"),
            (false, "a: &a {x: 1}\nb:\n  k: {<<: *a}", r#"{"x":1} {}"#),
            (false, "a: &a [1, 2]\nb: *a", "1 2 []"),
            (false, "b:\n- 1\n- 2\n- x:\ty\n", r#"1 2 {"x":"y"} []"#),
            (false, "b:\n- &cRed Sword\n", r#""Sword" [] warning:2"#),
            (false, "b: [1]\nb: []", "1 the key `b` is repeated; merge the two"),
        ] {
            let (mut found, mut warnings) = (Vec::new(), Vec::new());
            let mut sink = |_, node: Node| {
                found.push(node.canonical());
                Ok(())
            };
            let mut warn = |at: Position, _| warnings.push(format!("warning:{}", at.line));
            let rest = stream(is_json, text, &["b".to_owned()], &mut sink, &mut warn);
            found.push(rest.map_or_else(|(_, reason)| reason, |node| node.canonical()));
            assert_eq!([found, warnings].concat().join(" "), expected);
        }
    }

    #[test]
    fn yaml_may_be_padded_with_nul() {
        assert_eq!(Document::yaml("a", "a: 1\n\0\0").unwrap().root.canonical(), r#"{"a":1}"#);
    }

    #[test]
    fn an_outline_counts_more_values_than_a_document_may_hold() {
        let text = format!(r#"{{"a": 1, "b": [{}1]}}"#, "{},".repeat(NODE_COUNT_MAX));
        let branches = outline(true, &text).unwrap();
        let found: Vec<_> = branches.iter().map(|one| (one.children, one.records)).collect();
        assert_eq!(found, [(2, 0), (NODE_COUNT_MAX + 1, NODE_COUNT_MAX)]);
    }
}
