//! XML as a tree of maps. Attributes and child elements are keys, and an element with only text is a value.
//! An element that repeats in one parent is a list in every parent of that name, so that one path matches all.
//! Only the predefined entities are expanded.

use std::collections::{BTreeMap, BTreeSet};

use quick_xml::XmlVersion;
use quick_xml::escape::resolve_xml_entity;
use quick_xml::events::Event;

use super::{NESTING_MAX, Node, Value, yaml};
use crate::import::report::Position;

/// The key of an element's text, if it also has attributes or children.
const TEXT_KEY: &str = "#text";

/// An element or an attribute.
struct Element {
    name: String,
    position: Position,
    text: String,
    children: Vec<Element>,
}

/// Returns the root and the node count.
pub(super) fn read(text: &str, nodes_max: usize) -> Result<(Node, usize), (Position, String)> {
    let mut xml = quick_xml::Reader::from_str(text);
    xml.config_mut().expand_empty_elements = true;
    let current = Element::new("", Position::START, "");
    let mut parser = Parser { current, parents: Vec::new(), count: 0, nodes_max };
    let (mut position, mut offset) = (Position::START, 0);
    loop {
        match xml.read_event().map_err(|error| (position, error.to_string()))? {
            Event::Eof => break,
            event => {
                parser.event(event, position).map_err(|error| (position, error.to_string()))?
            }
        }
        let end = xml.buffer_position() as usize;
        for c in text.get(std::mem::replace(&mut offset, end)..end).unwrap_or("").chars() {
            match c {
                '\n' => position = Position { line: position.line + 1, column: 1 },
                _ => position.column += 1,
            }
        }
    }
    let root = parser.current;
    if !parser.parents.is_empty() {
        return Err((root.position, "this element is never closed".to_owned()));
    }
    let (mut repeated, mut count) = (BTreeSet::new(), 0);
    root.find_repeated(&mut repeated);
    Ok((root.node(&repeated, &mut count), count))
}

struct Parser {
    current: Element,
    parents: Vec<Element>,
    count: usize,
    nodes_max: usize,
}

impl Parser {
    fn event(
        &mut self,
        event: Event<'_>,
        position: Position,
    ) -> Result<(), Box<dyn std::error::Error>> {
        match event {
            Event::Start(_) if self.parents.len() >= NESTING_MAX => {
                return Err(format!("nested deeper than {NESTING_MAX}").into());
            }
            Event::Start(start) => {
                let mut element = self.element(start.name().as_ref(), position, "")?;
                // The check for duplicates is quadratic; a repeated attribute becomes a list.
                for attribute in start.attributes().with_checks(false) {
                    let attribute = attribute?;
                    let name: &str = attribute.key.as_ref();
                    if !matches!(name.split(':').next(), Some("xmlns")) {
                        let value = attribute.normalized_value(XmlVersion::Implicit1_0)?;
                        element.children.push(self.element(name, position, &value)?);
                    }
                }
                self.parents.push(std::mem::replace(&mut self.current, element));
            }
            Event::End(_) => {
                let parent = self.parents.pop().ok_or("an end tag without a start tag")?;
                let element = std::mem::replace(&mut self.current, parent);
                self.current.children.push(element);
            }
            Event::Text(text) => self.current.text.push_str(&text.xml10_content()),
            Event::CData(text) => self.current.text.push_str(&text.xml10_content()),
            Event::GeneralRef(entity) => match entity.resolve_char_ref()? {
                Some(c) => self.current.text.push(c),
                None => self.current.text.push_str(
                    resolve_xml_entity(&entity).ok_or("only predefined entities are supported")?,
                ),
            },
            _ => {}
        }
        Ok(())
    }

    fn element(&mut self, name: &str, position: Position, text: &str) -> Result<Element, String> {
        self.count += 1;
        match self.count > self.nodes_max {
            true => Err(format!("more than {} values", self.nodes_max)),
            false => Ok(Element::new(name, position, text)),
        }
    }
}

impl Element {
    fn new(name: &str, position: Position, text: &str) -> Element {
        Element { name: name.to_owned(), position, text: text.to_owned(), children: Vec::new() }
    }

    /// Collects the names of parent and child wherever a child repeats.
    fn find_repeated<'e>(&'e self, repeated: &mut BTreeSet<(&'e str, &'e str)>) {
        let mut seen = BTreeSet::new();
        for child in &self.children {
            if !seen.insert(&child.name) {
                repeated.insert((&self.name, &child.name));
            }
            child.find_repeated(repeated);
        }
    }

    fn node(&self, repeated: &BTreeSet<(&str, &str)>, count: &mut usize) -> Node {
        let text = self.text.trim();
        if self.children.is_empty() {
            return self.new_node(yaml::plain_scalar(text), count);
        }
        let (mut entries, mut lists) = (Vec::new(), BTreeMap::new());
        for child in &self.children {
            let node = child.node(repeated, count);
            if !repeated.contains(&(self.name.as_str(), child.name.as_str())) {
                entries.push((child.name.clone(), node));
                continue;
            }
            let at = *lists.entry(&child.name).or_insert_with(|| {
                entries.push((child.name.clone(), child.new_node(Value::List(Vec::new()), count)));
                entries.len() - 1
            });
            if let Value::List(nodes) = &mut entries[at].1.value {
                nodes.push(node);
            }
        }
        if !text.is_empty() {
            entries.push((TEXT_KEY.to_owned(), self.new_node(yaml::plain_scalar(text), count)));
        }
        self.new_node(Value::Map(entries), count)
    }

    fn new_node(&self, value: Value, count: &mut usize) -> Node {
        *count += 1;
        Node { id: *count - 1, position: self.position, value }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn elements_become_maps_and_errors_have_positions() {
        for (text, expected) in [
            (
                "<a x='1'><b>R&amp;&#68;</b><![CDATA[<]]></a>",
                r##"{"a":{"#text":"<","b":"R&D","x":1}}"##,
            ),
            (
                "<a><m><d/><d/></m><m><d>1</d></m></a>",
                r#"{"a":{"m":[{"d":[null,null]},{"d":[1]}]}}"#,
            ),
            ("<a>\n <b>", "2:2: this element is never closed"),
            (
                "<!DOCTYPE a [<!ENTITY e 'x'>]>\n<a>&e;</a>",
                "2:4: only predefined entities are supported",
            ),
            (&"<a>".repeat(33), "1:97: nested deeper than 32"),
            (&"<a/>".repeat(41), "1:161: more than 40 values"),
        ] {
            let actual = read(text, 40).map_or_else(
                |(at, reason)| format!("{}:{}: {reason}", at.line, at.column),
                |(node, _)| node.canonical(),
            );
            assert_eq!(actual, expected);
        }
    }
}
