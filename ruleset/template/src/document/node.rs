//! A parsed value with its position.

use std::collections::BTreeMap;

use super::position::Position;

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Node {
    /// The node's 0-based index in the document.
    pub id: usize,
    pub position: Position,
    pub value: Value,
}

/// The content of a node. Numbers keep their source text.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Value {
    Null,
    Bool(bool),
    Number(String),
    Text(String),
    List(Vec<Node>),
    /// Entries in source order, including duplicate keys.
    Map(Vec<(String, Node)>),
}

impl Node {
    /// Returns the value of `key`. The last duplicate wins, as in most JSON parsers.
    pub fn get(&self, key: &str) -> Option<&Node> {
        self.entries().iter().rev().find(|(name, _)| name == key).map(|(_, node)| node)
    }

    /// Returns the entries of a map, or an empty slice for other values.
    pub fn entries(&self) -> &[(String, Node)] {
        match &self.value {
            Value::Map(entries) => entries,
            _ => &[],
        }
    }

    /// Returns the items of a list, or an empty slice for other values.
    pub fn list(&self) -> &[Node] {
        match &self.value {
            Value::List(nodes) => nodes,
            _ => &[],
        }
    }

    pub fn text(&self) -> Option<&str> {
        match &self.value {
            Value::Text(text) => Some(text),
            _ => None,
        }
    }

    pub fn number(&self) -> Option<&str> {
        match &self.value {
            Value::Number(text) => Some(text),
            _ => None,
        }
    }

    /// Returns the text of a number or string.
    pub fn scalar(&self) -> Option<&str> {
        self.number().or(self.text())
    }

    /// The position at which each key of a map occurs last.
    pub fn last_positions(&self) -> BTreeMap<&str, usize> {
        self.entries().iter().enumerate().map(|(at, (key, _))| (key.as_str(), at)).collect()
    }

    /// The items of a list by index, or the values of a map by key, without those that a later key overrides.
    pub fn children(&self) -> Vec<(String, &Node)> {
        let last = self.last_positions();
        let items = self.list().iter().enumerate().map(|(at, item)| (at.to_string(), item));
        let entries =
            self.entries().iter().enumerate().filter(|(at, (key, _))| last[key.as_str()] == *at);
        items.chain(entries.map(|(_, (key, value))| (key.clone(), value))).collect()
    }

    /// Returns whether the value is null, `[]` or `{}`.
    pub fn is_empty(&self) -> bool {
        self.value == Value::Null
            || (self.is_container() && self.list().is_empty() && self.entries().is_empty())
    }

    pub fn is_container(&self) -> bool {
        self.is_map() || self.is_list()
    }

    pub fn is_map(&self) -> bool {
        matches!(self.value, Value::Map(_))
    }

    pub fn is_list(&self) -> bool {
        matches!(self.value, Value::List(_))
    }

    /// Visits this node and its descendants. Recursion is bounded by the nesting limit.
    pub fn walk<'n>(&'n self, visit: &mut impl FnMut(&'n Node)) {
        visit(self);
        self.list().iter().for_each(|node| node.walk(visit));
        self.entries().iter().for_each(|(_, node)| node.walk(visit));
    }

    /// Converts the value for a schema. Infinities become the nearest finite number, and NaN becomes null.
    pub fn to_json(&self) -> serde_json::Value {
        match &self.value {
            Value::Null => serde_json::Value::Null,
            Value::Bool(yes) => (*yes).into(),
            Value::Number(text) => match (text.parse::<i64>(), text.parse::<u64>()) {
                (Ok(number), _) => number.into(),
                (_, Ok(number)) => number.into(),
                _ => text.parse::<f64>().unwrap_or(f64::NAN).clamp(f64::MIN, f64::MAX).into(),
            },
            Value::Text(text) => text.as_str().into(),
            Value::List(items) => items.iter().map(Node::to_json).collect(),
            Value::Map(entries) => {
                entries.iter().map(|(key, node)| (key.clone(), node.to_json())).collect()
            }
        }
    }

    /// The position of the value at a JSON pointer, or of its nearest ancestor.
    pub fn find(&self, pointer: &str) -> Position {
        let mut node = self;
        for step in pointer.split('/').skip(1) {
            let item = step.parse().ok().and_then(|index: usize| node.list().get(index));
            let key = step.replace("~1", "/").replace("~0", "~");
            let Some(child) = item.or(node.get(&key)) else { break };
            node = child;
        }
        node.position
    }

    /// Serializes the value on one line with sorted keys, so that equal values give equal strings.
    pub fn canonical(&self) -> String {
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
