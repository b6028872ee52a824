//! A flat view of a parsed file, in the same terms for every format.

use serde_json::Value;

use super::node::{At, Kind, Node};

/// A value with its escapes resolved, or a piece of the structure around it.
pub(crate) struct Token {
    pub(crate) style: Style,
    pub(crate) text: String,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Style {
    /// A key, a name, or the start or end of a collection.
    Structure,
    /// An unquoted value.
    Bare,
    /// Double quotes; in XML, text and attributes.
    Escaped,
    /// Single quotes; in XML, CDATA.
    Literal,
    /// A YAML block scalar.
    Block,
    Comment,
}

impl Style {
    pub(super) fn token(self, text: impl Into<String>) -> Token {
        Token { style: self, text: text.into() }
    }
}

/// Appends the tokens of a JSON or TOML value that was parsed from `source`.
pub(super) fn flatten(source: &str, node: &Node, tokens: &mut Vec<Token>) {
    let written = match node.at {
        At::Byte(at) => source.get(at..).unwrap_or_default(),
        At::Line(..) => "",
    };
    match &node.kind {
        Kind::Scalar(Value::String(text)) if written.starts_with(['"', '\'']) => {
            let style = if written.starts_with('"') { Style::Escaped } else { Style::Literal };
            tokens.push(style.token(text));
        }
        Kind::Scalar(_) => {
            let word = written.split(|c: char| c.is_whitespace() || ",]}#".contains(c)).next();
            tokens.push(Style::Bare.token(word.unwrap_or_default()));
        }
        Kind::List(items) => {
            tokens.push(Style::Structure.token(format!("[{}", items.len())));
            items.iter().for_each(|item| flatten(source, item, tokens));
        }
        Kind::Map(entries) => {
            tokens.push(Style::Structure.token(format!("{{{}", entries.len())));
            for (key, value) in entries {
                tokens.push(Style::Structure.token(key));
                flatten(source, value, tokens);
            }
        }
    }
}
