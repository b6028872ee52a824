//! XML as a tree of maps. Attributes and child elements are keys, and an element with only text is a value.
//! An element that repeats in one parent is a list in every parent of that name, so that one path matches all.
//! Only the predefined entities are expanded.

use std::collections::{BTreeMap, BTreeSet};

use quick_xml::XmlVersion;
use quick_xml::escape::resolve_xml_entity;
use quick_xml::events::Event;

use super::node::{Node, Value};
use super::position::Position;
use super::tree::NESTING_MAX;
use super::yaml_scalar::plain_scalar;

/// The key of an element's text, if it also has attributes or children.
const TEXT_KEY: &str = "#text";

/// An element or an attribute.
struct Element {
    name: String,
    position: Position,
    text: String,
    children: Vec<Element>,
}

pub(super) struct Elements {
    current: Element,
    parents: Vec<Element>,
    count: usize,
    nodes_max: usize,
}

impl Elements {
    pub(super) fn new(nodes_max: usize) -> Elements {
        let current = Element::new("", Position::START, "");
        Elements { current, parents: Vec::new(), count: 0, nodes_max }
    }

    pub(super) fn root(&self, count: &mut usize) -> Node {
        let mut repeated = BTreeSet::new();
        self.current.find_repeated(&mut repeated);
        self.current.node(&repeated, count)
    }

    pub(super) fn event(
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
            return self.new_node(plain_scalar(text), count);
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
            entries.push((TEXT_KEY.to_owned(), self.new_node(plain_scalar(text), count)));
        }
        self.new_node(Value::Map(entries), count)
    }

    fn new_node(&self, value: Value, count: &mut usize) -> Node {
        *count += 1;
        Node { id: *count - 1, position: self.position, value }
    }
}
