//! YAML 1.2 (core schema) with source positions. Cases that a data-binding parser resolves silently
//! are explicit here: numbers stay text, keys may repeat, aliases are copied and counted, merge
//! keys are merged, and unknown tags and a second document are rejected.

use std::cell::Cell;
use std::collections::{BTreeMap, BTreeSet};

use saphyr_parser::{Event, Marker, Parser, ScalarStyle, ScanError, Span, Tag};

use super::{NESTING_MAX, NODE_COUNT_MAX, Node, Sink, Value};
use crate::import::report::Position;
use crate::scope::is_hidden;

type ParseError = (Position, String);

/// Maximum memory for copies of anchored values, which aliases can multiply.
const COPIED_BYTES_MAX: usize = 256 << 20;
/// Maximum parser lookahead in characters. The parser buffers all tokens of a `[…]` or `{…}` that could be a
/// key, at about 100 bytes each.
const LOOKAHEAD_MAX: usize = 2 << 20;

/// A list or a map that is not complete yet.
struct OpenNode {
    node: Node,
    anchor: usize,
    /// The key whose value comes next.
    key: Option<String>,
}

struct Reader<'a> {
    open: Vec<OpenNode>,
    /// Completed values and their node counts, by anchor.
    anchors: BTreeMap<usize, (Node, usize)>,
    root: Option<Node>,
    nodes: usize,
    nodes_max: usize,
    copied_bytes: usize,
    sink: Option<Sink<'a>>,
}

/// Returns the root and the node count. Linear in the text and the nodes.
pub(super) fn read(text: &str) -> Result<(Node, usize), ParseError> {
    parse(Parser::new_from_str(text), None, NODE_COUNT_MAX)
}

/// Streams the top-level items to `sink` and returns the empty root. The node limit applies per item.
pub(in crate::import) fn stream(text: &str, sink: Sink<'_>) -> Result<Node, ParseError> {
    parse_bounded(text, Some(sink), NODE_COUNT_MAX).map(|(root, _)| root)
}

/// Parses a large text with bounded lookahead.
pub(super) fn parse_bounded(
    text: &str,
    sink: Option<Sink<'_>>,
    nodes_max: usize,
) -> Result<(Node, usize), ParseError> {
    // The parser would treat a NUL as the end of input.
    if let Some((before, _)) = text.split_once('\0') {
        let line = u32::try_from(before.split('\n').count()).unwrap_or(u32::MAX);
        return Err((Position { line, column: 0 }, "the line contains a NUL character".to_owned()));
    }
    let ahead = Cell::new(0);
    let chars = text.chars().take_while(|_| ahead.replace(ahead.get() + 1) < LOOKAHEAD_MAX);
    let events = Parser::new_from_iter(chars).map(|event| {
        if ahead.replace(0) <= LOOKAHEAD_MAX {
            return event;
        }
        let marker = event.map_or_else(|error| *error.marker(), |(_, span)| span.start);
        let reason = format!(
            "a single value or `[…]` exceeds the limit of {LOOKAHEAD_MAX} characters; use block style or JSON"
        );
        Err(ScanError::new(marker, reason))
    });
    parse(events, sink, nodes_max)
}

/// A double-quoted string.
pub(in crate::import) fn quoted(text: &str) -> String {
    let escaped = text.chars().map(|c| match c {
        '"' | '\\' => format!("\\{c}"),
        c if c.is_control() || is_hidden(c) => format!("\\U{:08x}", u32::from(c)),
        c => c.to_string(),
    });
    format!("\"{}\"", escaped.collect::<String>())
}

fn parse<'t>(
    events: impl Iterator<Item = Result<(Event<'t>, Span), ScanError>>,
    sink: Option<Sink<'_>>,
    nodes_max: usize,
) -> Result<(Node, usize), ParseError> {
    let (open, anchors) = (Vec::new(), BTreeMap::new());
    let mut reader =
        Reader { open, anchors, root: None, nodes: 0, nodes_max, copied_bytes: 0, sink };
    let mut documents = 0;
    for event in events {
        let (event, span) =
            event.map_err(|error| (position_of(*error.marker()), error.info().to_owned()))?;
        if let Event::DocumentStart(_) = event {
            documents += 1;
            if documents > 1 {
                let advice = if reader.sink.is_some() {
                    "make each a list item"
                } else {
                    "import one at a time"
                };
                let reason = format!("a second document begins here; {advice}");
                return Err((position_of(span.start), reason));
            }
            continue;
        }
        reader.event(event, span)?;
    }
    let empty = || (Position::START, "the document is empty".to_owned());
    Ok((reader.root.ok_or_else(empty)?, reader.nodes))
}

fn position_of(marker: Marker) -> Position {
    let number = |n: usize| u32::try_from(n).unwrap_or(u32::MAX);
    Position { line: number(marker.line()), column: number(marker.col().saturating_add(1)) }
}

impl Reader<'_> {
    fn event(&mut self, event: Event<'_>, span: Span) -> Result<(), ParseError> {
        let at = position_of(span.start);
        match event {
            Event::Scalar(text, style, anchor, tag) => {
                // Keys are always strings.
                if let Some(OpenNode { node: Node { value: Value::Map(_), .. }, key, .. }) =
                    self.open.last_mut()
                    && key.is_none()
                {
                    *key = Some(text.into_owned());
                    return Ok(());
                }
                let value = scalar(&text, style, tag.as_deref()).map_err(|reason| (at, reason))?;
                let node = self.node(at, value)?;
                self.finish_node(node, anchor)
            }
            Event::SequenceStart(anchor, tag) => {
                self.start(at, Value::List(Vec::new()), anchor, tag.as_deref(), "seq")
            }
            Event::MappingStart(anchor, tag) => {
                self.start(at, Value::Map(Vec::new()), anchor, tag.as_deref(), "map")
            }
            Event::SequenceEnd | Event::MappingEnd => {
                let Some(OpenNode { mut node, anchor, .. }) = self.open.pop() else {
                    return Ok(());
                };
                merge(&mut node)?;
                self.finish_node(node, anchor)
            }
            Event::Alias(anchor) => {
                let Some((known, count)) = self.anchors.get(&anchor) else {
                    return Err((at, "the alias refers to a value that contains it".to_owned()));
                };
                // Check before copying, because nested aliases grow exponentially.
                if self.nodes.saturating_add(*count) > self.nodes_max {
                    let reason = format!("aliases expand to more than {} values", self.nodes_max);
                    return Err((at, reason));
                }
                let mut node =
                    copy(known, &mut self.copied_bytes).map_err(|reason| (at, reason))?;
                renumber(&mut node, &mut self.nodes, at);
                self.finish_node(node, 0)
            }
            _ => Ok(()),
        }
    }

    fn node(&mut self, position: Position, value: Value) -> Result<Node, ParseError> {
        let id = self.nodes;
        self.nodes += 1;
        match self.nodes > self.nodes_max {
            true => Err((position, format!("more than {} values", self.nodes_max))),
            false => Ok(Node { id, position, value }),
        }
    }

    fn start(
        &mut self,
        at: Position,
        value: Value,
        anchor: usize,
        tag: Option<&Tag>,
        core_tag: &str,
    ) -> Result<(), ParseError> {
        if let Some(tag) = tag.filter(|tag| !(tag.is_yaml_core_schema() && tag.suffix == core_tag))
        {
            return Err((at, format!("the tag `{tag}` is not known")));
        }
        if self.open.len() > NESTING_MAX {
            return Err((at, format!("nested deeper than {NESTING_MAX}")));
        }
        self.reject_complex_key(at)?;
        let node = self.node(at, value)?;
        self.open.push(OpenNode { node, anchor, key: None });
        Ok(())
    }

    fn reject_complex_key(&self, at: Position) -> Result<(), ParseError> {
        match self.open.last() {
            Some(OpenNode { node: Node { value: Value::Map(_), .. }, key: None, .. }) => {
                Err((at, "a list or a map cannot be a key here".to_owned()))
            }
            _ => Ok(()),
        }
    }

    fn finish_node(&mut self, node: Node, anchor: usize) -> Result<(), ParseError> {
        self.reject_complex_key(node.position)?;
        if anchor > 0 {
            let mut count = 0;
            node.walk(&mut |_| count += 1);
            let copy =
                copy(&node, &mut self.copied_bytes).map_err(|reason| (node.position, reason))?;
            self.anchors.insert(anchor, (copy, count));
        }
        if let (Some(sink), [outermost]) = (&mut self.sink, &mut self.open[..]) {
            self.nodes = 0;
            return sink(outermost.key.take(), node);
        }
        match self.open.last_mut() {
            None => self.root = Some(node),
            Some(OpenNode { node: Node { value: Value::List(nodes), .. }, .. }) => nodes.push(node),
            Some(OpenNode { node: Node { value: Value::Map(entries), .. }, key, .. }) => {
                entries.push((key.take().unwrap_or_default(), node));
            }
            Some(_) => {}
        }
        // An expanded alias can add nesting levels.
        let depth = self.open.len();
        let last = match self.open.last().map(|open| &open.node.value) {
            Some(Value::List(nodes)) => nodes.last(),
            Some(Value::Map(entries)) => entries.last().map(|(_, node)| node),
            _ => None,
        };
        match last {
            Some(node) if depth + height(node) > NESTING_MAX + 1 => {
                Err((node.position, format!("nested deeper than {NESTING_MAX}")))
            }
            _ => Ok(()),
        }
    }
}

/// Clones a value, and adds its size to `copied_bytes`.
fn copy(node: &Node, copied_bytes: &mut usize) -> Result<Node, String> {
    node.walk(&mut |one| {
        let keys: usize = one.entries().iter().map(|(key, _)| key.len()).sum();
        *copied_bytes += size_of::<Node>() + keys + one.text().or(one.number()).map_or(0, str::len);
    });
    match *copied_bytes > COPIED_BYTES_MAX {
        true => Err(format!("anchors and aliases exceed the limit of {COPIED_BYTES_MAX} bytes")),
        false => Ok(node.clone()),
    }
}

/// Returns a value's nesting depth. Recursion is bounded by [`NESTING_MAX`].
fn height(node: &Node) -> usize {
    let inner = node.list().iter().chain(node.entries().iter().map(|(_, node)| node));
    1 + inner.map(height).max().unwrap_or(0)
}

fn renumber(node: &mut Node, next: &mut usize, at: Position) {
    (node.id, node.position) = (*next, at);
    *next += 1;
    match &mut node.value {
        Value::List(nodes) => nodes.iter_mut().for_each(|node| renumber(node, next, at)),
        Value::Map(entries) => entries.iter_mut().for_each(|(_, node)| renumber(node, next, at)),
        _ => {}
    }
}

/// Applies `<<` merge keys. The map's own keys take precedence.
fn merge(node: &mut Node) -> Result<(), ParseError> {
    let Value::Map(entries) = &mut node.value else { return Ok(()) };
    if !entries.iter().any(|(key, _)| key == "<<") {
        return Ok(());
    }
    let (merged, mut kept): (Vec<_>, Vec<_>) =
        std::mem::take(entries).into_iter().partition(|(key, _)| key == "<<");
    let mut known: BTreeSet<String> = kept.iter().map(|(key, _)| key.clone()).collect();
    for (_, from) in merged {
        let position = from.position;
        let maps = match from.value {
            Value::List(nodes) => nodes,
            _ => vec![from],
        };
        for map in maps {
            let Value::Map(inner) = map.value else {
                return Err((position, "`<<` can only merge maps".to_owned()));
            };
            for (key, value) in inner {
                if known.insert(key.clone()) {
                    kept.push((key, value));
                }
            }
        }
    }
    *entries = kept;
    Ok(())
}

fn scalar(text: &str, style: ScalarStyle, tag: Option<&Tag>) -> Result<Value, String> {
    let text_value = || Value::Text(text.to_owned());
    match tag {
        Some(tag) if tag.is_yaml_core_schema() => {
            let value = plain_scalar(text);
            match (tag.suffix.as_str(), &value) {
                ("str", _) => Ok(text_value()),
                ("int" | "float", Value::Number(_)) | ("bool", Value::Bool(_)) => Ok(value),
                ("null", Value::Null) => Ok(value),
                (suffix, _) => {
                    let text: String = text.chars().take(40).collect();
                    Err(format!("`{text}` is not a valid `!!{suffix}`"))
                }
            }
        }
        // The non-specific tag `!` forces a string.
        Some(tag) if tag.handle.is_empty() && tag.suffix == "!" => Ok(text_value()),
        Some(tag) => Err(format!("the tag `{tag}` is not known")),
        None if style == ScalarStyle::Plain => Ok(plain_scalar(text)),
        None => Ok(text_value()),
    }
}

/// Resolves a plain scalar by the YAML 1.2 core schema, where `yes` and `1_000` are strings. `.inf` and
/// `.nan` also stay strings, because the language cannot represent them.
pub(super) fn plain_scalar(text: &str) -> Value {
    match text {
        "" | "~" | "null" | "Null" | "NULL" => return Value::Null,
        "true" | "True" | "TRUE" => return Value::Bool(true),
        "false" | "False" | "FALSE" => return Value::Bool(false),
        _ => {}
    }
    for (prefix, radix) in [("0x", 16), ("0o", 8)] {
        if let Some(digits) = text.strip_prefix(prefix)
            && digits.bytes().all(|b| char::from(b).is_digit(radix))
            && let Ok(number) = u128::from_str_radix(digits, radix)
        {
            return Value::Number(number.to_string());
        }
    }
    let unsigned = text.strip_prefix(['-', '+']).unwrap_or(text);
    let (number, exponent) = unsigned.split_once(['e', 'E']).unwrap_or((unsigned, "0"));
    let digits = |text: &str| text.bytes().all(|b| b.is_ascii_digit());
    let (whole, fraction) = number.split_once('.').unwrap_or((number, ""));
    let exponent = exponent.strip_prefix(['-', '+']).unwrap_or(exponent);
    let is_valid = digits(whole) && digits(fraction) && whole.len() + fraction.len() > 0;
    match is_valid && !exponent.is_empty() && digits(exponent) {
        true => Value::Number(text.to_owned()),
        false => Value::Text(text.to_owned()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn render(text: &str) -> String {
        read(text).map_or_else(
            |(at, reason)| format!("{}:{}: {reason}", at.line, at.column),
            |(node, _)| node.canonical(),
        )
    }

    #[test]
    fn parses_scalars_tags_and_aliases() {
        for (text, expected) in [
            (
                "a: [1, -2.50, 1e3, .5, 0x1F, 0o17, 9223372036854775808]",
                r#"{"a":[1,-2.50,1e3,.5,31,15,9223372036854775808]}"#,
            ),
            (
                "[true, False, yes, on, ~, null, '', \"1\"]",
                r#"[true,false,"yes","on",null,null,"","1"]"#,
            ),
            (
                "[.inf, -.inf, .nan, 1_000, 12:30, 1.2.3]",
                r#"[".inf","-.inf",".nan","1_000","12:30","1.2.3"]"#,
            ),
            ("[!!str 5, !!int 5, ! 5, !!float 1.5]", r#"["5",5,"5",1.5]"#),
            ("[!!int x]", "1:2: `x` is not a valid `!!int`"),
            ("[!percent 5]", "1:2: the tag `!percent` is not known"),
            ("1: a\ntrue: b", r#"{"1":"a","true":"b"}"#),
            ("a: 1\na: 2", r#"{"a":1,"a":2}"#),
            ("a: 1\n---\nb: 2", "2:1: a second document begins here; import one at a time"),
            ("", "1:1: the document is empty"),
            ("[1, 2]: x", "1:1: a list or a map cannot be a key here"),
            (
                "a: &x {b: 1, c: 2}\nd:\n  <<: *x\n  c: 3",
                r#"{"a":{"b":1,"c":2},"d":{"b":1,"c":3}}"#,
            ),
            ("a: &x [1]\nb: *x", r#"{"a":[1],"b":[1]}"#),
            ("<<: 1", "1:5: `<<` can only merge maps"),
        ] {
            assert_eq!(render(text), expected, "{text}");
        }
        for text in ["a: [", "a: b: c", "\"x", "*x", "{a: 1"] {
            assert!(read(text).is_err(), "{text}");
        }
    }

    #[test]
    fn alias_bomb_is_rejected() {
        let mut bomb = "a0: &a0 [x, x, x, x, x, x, x, x, x, x]\n".to_owned();
        for level in 1..20 {
            let before = format!("*a{}", level - 1);
            let all = vec![before; 10].join(", ");
            bomb.push_str(&format!("a{level}: &a{level} [{all}]\n"));
        }
        assert!(
            render(&bomb).ends_with("aliases expand to more than 100000 values"),
            "{}",
            render(&bomb)
        );
        let inside = render("a: &a [*a]");
        assert!(inside.contains("1:8") || inside.contains("alias"), "{inside}");
    }

    #[test]
    fn nesting_is_bounded_with_and_without_aliases() {
        let nested = |depth: usize| "[".repeat(depth) + &"]".repeat(depth);
        assert!(read(&nested(NESTING_MAX + 1)).is_ok());
        assert!(render(&nested(NESTING_MAX + 2)).ends_with("nested deeper than 32"));
        let copied = |depth: usize| {
            format!("a: &a {}\nb: {}*a{}", nested(16), "[".repeat(depth), "]".repeat(depth))
        };
        assert!(read(&copied(16)).is_ok());
        assert!(render(&copied(17)).ends_with("nested deeper than 32"));
    }
}
