//! A parsed value with its position.

use std::collections::BTreeMap;
use std::rc::Rc;

use serde_json::Value;

/// A position in a decoded file.
#[derive(Clone, Copy, Debug)]
pub enum At {
    Byte(usize),
    /// A line and a column, both from 1.
    Line(u32, u32),
}

/// A value. YAML aliases share their nodes.
#[derive(Debug)]
pub struct Node {
    pub(super) at: At,
    pub(super) kind: Kind,
}

#[derive(Debug)]
pub(super) enum Kind {
    Scalar(Value),
    List(Vec<Rc<Node>>),
    Map(BTreeMap<String, Rc<Node>>),
}

impl Node {
    pub fn to_json(&self) -> Value {
        match &self.kind {
            Kind::Scalar(value) => value.clone(),
            Kind::List(items) => items.iter().map(|item| item.to_json()).collect(),
            Kind::Map(entries) => {
                entries.iter().map(|(key, node)| (key.clone(), node.to_json())).collect()
            }
        }
    }

    /// The position of the value at a JSON pointer, or of its nearest ancestor.
    pub fn find(&self, pointer: &str) -> At {
        let mut node = self;
        for step in pointer.split('/').skip(1) {
            let child = match &node.kind {
                Kind::Scalar(_) => None,
                Kind::List(items) => step.parse().ok().and_then(|index: usize| items.get(index)),
                Kind::Map(entries) => entries.get(&step.replace("~1", "/").replace("~0", "~")),
            };
            let Some(child) = child else { break };
            node = child;
        }
        node.at
    }
}

/// Converts a float to JSON. Infinities become the nearest finite number, and NaN becomes null.
pub(super) fn float(number: f64) -> Value {
    Value::from(number.clamp(f64::MIN, f64::MAX))
}
