//! A placeholder, with the names and values that it can have.

use std::fmt;

use cairn_bundle::problem::Problem;
use cairn_bundle::value::Value as Param;

/// One `${…}` of a template.
#[derive(Clone, Copy, Debug)]
pub struct Placeholder<'a> {
    pub name: Name<'a>,
    /// The source text, with its braces.
    pub(crate) text: &'a str,
    pub(crate) line: u32,
    pub(crate) column: u32,
    /// The offset of its marker in the skeleton.
    pub(crate) offset: usize,
}

impl Placeholder<'_> {
    /// Returns an error at this placeholder, whose message starts with its text.
    pub fn error(&self, file: &str, predicate: impl fmt::Display) -> Problem {
        Problem::error(file, format!("`{}` {predicate}", self.text)).at(self.line, self.column)
    }
}

/// The source of a placeholder's value.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Name<'a> {
    NodeName,
    NodeId,
    NodeZone,
    NodeShard,
    InstanceName,
    Var(&'a str),
    Param(&'a str),
    Secret(&'a str),
}

impl<'a> Name<'a> {
    pub(crate) fn parse(text: &'a str) -> Option<Name<'a>> {
        let is_valid = |c: char| c.is_ascii_alphanumeric() || matches!(c, '_' | '-');
        Some(match text.split_once('.')? {
            (_, key) if key.is_empty() || !key.chars().all(is_valid) => return None,
            ("node", "name") => Name::NodeName,
            ("node", "id") => Name::NodeId,
            ("node", "zone") => Name::NodeZone,
            ("node", "shard") => Name::NodeShard,
            ("instance", "name") => Name::InstanceName,
            ("var", key) => Name::Var(key),
            ("param", key) => Name::Param(key),
            ("secret", key) => Name::Secret(key),
            _ => return None,
        })
    }
}

/// A placeholder's value. It displays without quotes or escapes.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Value {
    Text(String),
    /// A number in JSON's notation.
    Number(String),
    Bool(bool),
}

impl From<Param> for Value {
    fn from(param: Param) -> Value {
        match param {
            Param::Bool(value) => Value::Bool(value),
            Param::Int(_) | Param::Decimal(_) => Value::Number(param.written()),
            _ => Value::Text(param.to_string()),
        }
    }
}

impl fmt::Display for Value {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Value::Text(text) | Value::Number(text) => f.write_str(text),
            Value::Bool(value) => write!(f, "{value}"),
        }
    }
}
