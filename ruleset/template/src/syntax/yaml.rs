//! YAML 1.2 with the core schema, merge keys, several documents and any tags.

use std::borrow::Cow;
use std::collections::BTreeMap;
use std::rc::Rc;

use cairn_bundle::problem::Problem;
use saphyr_parser::{Event, Marker, Parser, ScalarStyle, Tag};
use serde_json::Value;

use super::node::{self, At, Kind, Node};
use super::token::{Style, Token};
use super::yaml_indentation::{Padded, tabbed_lines};
use super::{DEPTH_MAX, Text, VALUES_MAX};

/// Number of scalar bytes that count as one extra value, so that aliases cannot multiply long strings.
const BYTES_PER_VALUE: usize = 64;

/// Checks a file, and returns its documents if `build_tree` is set. Aliases are measured, never expanded.
pub(super) fn parse(
    file: &Text,
    build_tree: bool,
    mut tokens: Option<&mut Vec<Token>>,
    warnings: &mut Vec<Problem>,
) -> Result<Vec<Rc<Node>>, Problem> {
    file.check_characters()?;
    let tabbed = tabbed_lines(&file.text);
    let tab = |line: usize| {
        file.invalid_with(
            At::Line(line as u32, 1),
            "a tab in the indentation",
            "indent with spaces",
        )
    };
    let (mut text, mut padded) = (Cow::from(&*file.text), None::<Padded>);
    loop {
        let position = |marker: Marker| {
            let added = padded.as_ref().map_or(0, |padded| padded.width(marker.line()));
            At::Line(marker.line() as u32, marker.col().saturating_sub(added) as u32 + 1)
        };
        let mut reader = Reader {
            file,
            build_tree,
            open: Vec::new(),
            anchors: BTreeMap::new(),
            unused: BTreeMap::new(),
            documents: Vec::new(),
            value_count: 0,
            aliased_count: 0,
        };
        let mut events = Parser::new_from_str(padded.as_ref().map_or(&*text, |one| &one.text));
        let error = loop {
            let (event, span) = match events.next() {
                Some(Ok(next)) => next,
                Some(Err(error)) => break error,
                None => {
                    warnings.extend(reader.unused.values().map(|at| unused_anchor(file, *at)));
                    return Ok(reader.documents);
                }
            };
            if let Event::Scalar(text, style, ..) = &event
                && !matches!(style, ScalarStyle::Literal | ScalarStyle::Folded)
                && !text.is_empty()
                && tabbed.contains(&span.start.line())
            {
                return Err(tab(span.start.line()));
            }
            if let Some(tokens) = &mut tokens {
                tokens.push(reader.token(&event));
            }
            reader.event(event, position(span.start))?;
        };
        drop(events);
        if let Some(tokens) = &mut tokens {
            tokens.clear();
        }
        // A tab after `:` is valid, but the parser rejects it.
        if error.info().starts_with("':' must be followed") && text.contains(":\t") {
            text = text.replace(":\t", ": ").into();
            continue;
        }
        let (at, line) = (position(*error.marker()), error.marker().line());
        // The parser reports some tabs at the scalar before them.
        let is_cause = |next: &&usize| **next == line || error.info().contains("found a tab");
        if let Some(line) = tabbed.range(line..).next().filter(is_cause) {
            return Err(tab(*line));
        }
        let Some(repaired) = Padded::of(&text, &error).filter(|_| padded.is_none()) else {
            let too_deep = format!("nested more than {DEPTH_MAX} levels deep");
            return Err(
                file.invalid(at, error.info().replace("recursion limit exceeded", &too_deep))
            );
        };
        let mut warning =
            file.error(at, "a bracket or a quote continues with too little indentation");
        warning.is_warning = true;
        warnings.push(
            warning.help("indent its lines deeper than its key; strict parsers reject the file"),
        );
        padded = Some(repaired);
    }
}

/// Unquoted text that begins with `&`, such as a Minecraft colour code, loses its first word to an anchor.
fn unused_anchor(file: &Text, at: At) -> Problem {
    let mut warning = file.error(at, "`&` starts an anchor that nothing refers to");
    warning.is_warning = true;
    warning.help("if it is part of the text, put the text in quotes")
}

/// A value, measured with its aliases expanded.
#[derive(Clone)]
struct Parsed {
    /// The node has no children unless `build_tree` is set.
    node: Rc<Node>,
    size: usize,
    height: usize,
    /// Whether it is a mapping or a sequence of mappings.
    can_merge: bool,
    /// The source text of a scalar that is not a string.
    source_text: Option<Rc<str>>,
}

/// A sequence or a mapping that is not complete yet.
struct OpenNode {
    node: Node,
    anchor: usize,
    size: usize,
    height: usize,
    can_merge: bool,
    /// The key whose value comes next.
    key: Option<Parsed>,
    /// The line of each scalar key so far, by its value in JSON.
    keys: BTreeMap<String, u32>,
}

impl OpenNode {
    fn expects_key(&self) -> bool {
        matches!(self.node.kind, Kind::Map(_)) && self.key.is_none()
    }
}

struct Reader<'a> {
    file: &'a Text<'a>,
    build_tree: bool,
    open: Vec<OpenNode>,
    anchors: BTreeMap<usize, Parsed>,
    /// The anchors of scalars that no alias has referred to.
    unused: BTreeMap<usize, At>,
    documents: Vec<Rc<Node>>,
    value_count: usize,
    aliased_count: usize,
}

impl Reader<'_> {
    fn token(&self, event: &Event) -> Token {
        let Event::Scalar(text, style, ..) = event else {
            return Style::Structure.token(format!("{event:?}"));
        };
        let style = match style {
            _ if self.open.iter().any(OpenNode::expects_key) => Style::Structure,
            ScalarStyle::Plain => Style::Bare,
            ScalarStyle::DoubleQuoted => Style::Escaped,
            ScalarStyle::SingleQuoted => Style::Literal,
            ScalarStyle::Literal | ScalarStyle::Folded => Style::Block,
        };
        style.token(&**text)
    }

    fn event(&mut self, event: Event, at: At) -> Result<(), Problem> {
        match event {
            Event::DocumentStart(_) => self.anchors.clear(),
            Event::SequenceStart(anchor, _) => self.start(at, Kind::List(Vec::new()), anchor)?,
            Event::MappingStart(anchor, _) => self.start(at, Kind::Map(BTreeMap::new()), anchor)?,
            Event::SequenceEnd | Event::MappingEnd => {
                if let Some(OpenNode { node, anchor, size, height, can_merge, .. }) =
                    self.open.pop()
                {
                    let (at, node) = (node.at, Rc::new(node));
                    self.add(
                        Parsed { node, size, height, can_merge, source_text: None },
                        anchor,
                        at,
                    )?;
                }
            }
            Event::Scalar(text, style, anchor, tag) => {
                let value = scalar(&text, style, tag.as_deref());
                self.unused.extend((anchor > 0).then_some((anchor, at)));
                // A document that is only a separator or comments has nothing to validate.
                if self.open.is_empty() && text.is_empty() && value.is_null() {
                    return Ok(());
                }
                let source_text = (!value.is_string()).then(|| text.as_ref().into());
                let node = Rc::new(Node { at, kind: Kind::Scalar(value) });
                let size = 1 + text.len() / BYTES_PER_VALUE;
                self.add(
                    Parsed { node, size, height: 0, can_merge: false, source_text },
                    anchor,
                    at,
                )?;
            }
            Event::Alias(anchor) => {
                self.unused.remove(&anchor);
                let Some(target) = self.anchors.get(&anchor).cloned() else {
                    let reason = "the alias refers to its own parent or to another document";
                    return Err(self.file.invalid(at, reason));
                };
                self.aliased_count += target.size;
                if self.aliased_count > VALUES_MAX {
                    let reason = format!("the aliases expand to more than {VALUES_MAX} values");
                    return Err(self.file.invalid_with(at, reason, "use fewer nested aliases"));
                }
                self.check_depth(at, target.height)?;
                self.add(target, 0, at)?;
            }
            _ => {}
        }
        Ok(())
    }

    fn check_depth(&self, at: At, height: usize) -> Result<(), Problem> {
        match self.open.len() + height > DEPTH_MAX {
            true => Err(self.file.invalid(at, format!("nested more than {DEPTH_MAX} levels deep"))),
            false => Ok(()),
        }
    }

    fn start(&mut self, at: At, kind: Kind, anchor: usize) -> Result<(), Problem> {
        self.check_depth(at, 1)?;
        let (node, keys) = (Node { at, kind }, BTreeMap::new());
        self.open.push(OpenNode {
            node,
            anchor,
            size: 1,
            height: 1,
            can_merge: true,
            key: None,
            keys,
        });
        Ok(())
    }

    /// Adds a complete value, written at `at`, to its parent.
    fn add(&mut self, value: Parsed, anchor: usize, at: At) -> Result<(), Problem> {
        let (file, build_tree) = (self.file, self.build_tree);
        if anchor > 0 {
            self.anchors.insert(anchor, value.clone());
        }
        self.value_count += usize::from(!self.open.last().is_some_and(OpenNode::expects_key));
        if build_tree && self.value_count > VALUES_MAX {
            return Err(file.too_many_values());
        }
        let Some(parent) = self.open.last_mut() else {
            self.documents.extend(build_tree.then_some(value.node));
            return Ok(());
        };
        parent.size += value.size;
        parent.height = parent.height.max(value.height + 1);
        match (&mut parent.node.kind, parent.key.take()) {
            (Kind::List(items), _) => {
                parent.can_merge &= matches!(value.node.kind, Kind::Map(_));
                items.extend(build_tree.then_some(value.node));
            }
            (Kind::Map(entries), Some(key)) => match key_text(&key) {
                Some("<<") if !value.can_merge => {
                    return Err(file.invalid(at, "`<<` needs a mapping or a list of mappings"));
                }
                Some("<<") => merge(entries, &value.node),
                Some(key) if build_tree => drop(entries.insert(key.to_owned(), value.node)),
                None if build_tree => {
                    let message = "a list or a mapping as a key cannot be validated";
                    let help = "quote the key, or remove the file from `schemas`";
                    return Err(file.error(key.node.at, message).help(help));
                }
                _ => {}
            },
            (_, _) => {
                if let (Kind::Scalar(key), At::Line(line, _)) = (&value.node.kind, at)
                    && let Some(first) = parent.keys.insert(key.to_string(), line)
                {
                    let key = key_text(&value).unwrap_or_default();
                    let reason = format!("the key `{key:.80}` is already on line {first}");
                    let help = match key {
                        "<<" => "merge several mappings with `<<: [*a, *b]`",
                        _ => "remove one of the two",
                    };
                    return Err(file.invalid_with(at, reason, help));
                }
                parent.key = Some(value);
            }
        }
        Ok(())
    }
}

fn key_text(key: &Parsed) -> Option<&str> {
    match &key.node.kind {
        Kind::Scalar(Value::String(text)) => Some(text),
        _ => key.source_text.as_deref(),
    }
}

/// Applies `<<`: a mapping's own keys win, then those of earlier sources.
fn merge(entries: &mut BTreeMap<String, Rc<Node>>, source: &Node) {
    match &source.kind {
        Kind::List(sources) => sources.iter().for_each(|source| merge(entries, source)),
        Kind::Map(merged) => merged.iter().for_each(|(key, node)| {
            entries.entry(key.clone()).or_insert_with(|| node.clone());
        }),
        Kind::Scalar(_) => {}
    }
}

/// Resolves a scalar by the core schema. One with an application's tag is a string.
fn scalar(text: &str, style: ScalarStyle, tag: Option<&Tag>) -> Value {
    let is_typed = |tag: &Tag| tag.is_yaml_core_schema() && tag.suffix != "str";
    if !tag.map_or(style == ScalarStyle::Plain, is_typed) {
        return text.into();
    }
    let radix = |prefix, radix| u64::from_str_radix(text.strip_prefix(prefix)?, radix).ok();
    let is_numeric = |byte: u8| byte.is_ascii_digit() || b"+-.eE".contains(&byte);
    match text {
        "" | "~" | "null" | "Null" | "NULL" => Value::Null,
        "true" | "True" | "TRUE" => true.into(),
        "false" | "False" | "FALSE" => false.into(),
        ".inf" | ".Inf" | ".INF" | "+.inf" | "+.Inf" | "+.INF" => node::float(f64::INFINITY),
        "-.inf" | "-.Inf" | "-.INF" => node::float(f64::NEG_INFINITY),
        _ => (text.parse::<i64>().ok().map(Value::from))
            .or_else(|| radix("", 10).or(radix("0x", 16)).or(radix("0o", 8)).map(Value::from))
            .or_else(|| text.parse().ok().filter(|_| text.bytes().all(is_numeric)).map(node::float))
            .unwrap_or_else(|| text.into()),
    }
}
