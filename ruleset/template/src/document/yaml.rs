//! YAML 1.2 with the core schema, aliases and merge keys.
//!
//! A plain file may have several documents and any tags, but no repeated key. Data is one document with known
//! tags, whose repeated keys are left to the caller.

use std::cell::Cell;
use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;

use saphyr_parser::{Event, Marker, Parser, ScalarStyle, ScanError, Span, Tag};

use super::node::{Node, Value};
use super::position::{Finding, Position};
use super::token::Style;
use super::tree::{Purpose, Tree, VALUES_MAX};
use super::yaml_repair::{Padded, tabbed_lines, without_colon_tabs, without_stripped};
use super::yaml_scalar::{data_scalar, file_scalar};

/// Maximum memory for copies of anchored values, which aliases can multiply.
const COPIED_BYTES_MAX: usize = 256 << 20;
/// Maximum parser lookahead in data, in characters. The parser buffers all tokens of a `[…]` or `{…}` that
/// could be a key, at about 100 bytes each.
const LOOKAHEAD_MAX: usize = 2 << 20;
/// Number of scalar bytes that count as one extra value, so that aliases cannot multiply long strings.
const BYTES_PER_VALUE: usize = 64;
const UNTERMINATED_BLOCK: &str =
    "this text gets a final line break that the file lacks; end the file with one, or write `|-`";

pub fn read(text: &str, tree: &mut Tree) -> Result<(), Finding> {
    // The parser would treat a NUL as the end of input.
    if let Some((before, _)) = text.split_once('\0') {
        let line = u32::try_from(before.split('\n').count()).unwrap_or(u32::MAX);
        return Err((Position { line, column: 0 }, "the line contains a NUL character".to_owned()));
    }
    let is_file = tree.is_file();
    let tabbed = if is_file { tabbed_lines(text) } else { BTreeSet::new() };
    let tab = |line: usize| {
        let reason = "a tab in the indentation; indent with spaces";
        (Position { line: line as u32, column: 1 }, reason.to_owned())
    };
    let (mut text, mut padded) = (without_stripped(text), None::<Padded>);
    loop {
        let position = |marker: Marker| {
            let added = padded.as_ref().map_or(0, |padded| padded.width(marker.line()));
            let column = marker.col().saturating_sub(added) as u32 + 1;
            Position { line: marker.line() as u32, column }
        };
        let source = padded.as_ref().map_or(&*text, |one| &one.text);
        let aliased = is_file.then(|| aliased_anchors(source));
        let mut reader = Reader { aliased, ..Reader::default() };
        let mut events = events(source, is_file);
        let mut last_block = None;
        let error = loop {
            let (event, span) = match events.next() {
                Some(Ok(next)) => next,
                Some(Err(error)) => break error,
                None => {
                    tree.warnings.extend(reader.unused.into_values().map(unused_anchor));
                    tree.warnings.extend(last_block.map(|at| (at, UNTERMINATED_BLOCK.to_owned())));
                    return Ok(());
                }
            };
            if let Event::Scalar(text, style, ..) = &event
                && !matches!(style, ScalarStyle::Literal | ScalarStyle::Folded)
                && !text.is_empty()
                && tabbed.contains(&span.start.line())
            {
                return Err(tab(span.start.line()));
            }
            if let Event::Scalar(text, style, ..) = &event {
                let is_block = matches!(style, ScalarStyle::Literal | ScalarStyle::Folded);
                let last_line = text.strip_suffix('\n').and_then(|text| text.rsplit('\n').next());
                let ends_file =
                    last_line.is_some_and(|line| !line.is_empty() && source.ends_with(line));
                last_block = (!is_file && is_block && ends_file).then(|| position(span.start));
            }
            if matches!(tree.purpose, Purpose::Tokens) {
                tokenize(&event, tree);
            }
            reader.event(event, position(span.start), tree)?;
        };
        drop(events);
        tree.restart();
        if error.info().starts_with("':' must be followed") {
            // A tab after `:` is valid, but the parser rejects it.
            let mut repaired = text.replace(":\t", ": ");
            if !is_file {
                let parsed = self::events(&repaired, false).map_while(Result::ok);
                repaired = without_colon_tabs(&text, parsed);
            }
            if repaired != text {
                text = repaired.into();
                continue;
            }
        }
        let (at, line) = (position(*error.marker()), error.marker().line());
        // The parser reports some tabs at the scalar before them.
        let is_cause = |next: &&usize| **next == line || error.info().contains("found a tab");
        if let Some(line) = tabbed.range(line..).next().filter(is_cause) {
            return Err(tab(*line));
        }
        // The repair does not bound the parser's lookahead.
        let may_pad = padded.is_none() && (is_file || text.len() <= LOOKAHEAD_MAX);
        padded = if may_pad { Padded::of(&text, &error) } else { None };
        if padded.is_none() {
            return Err((at, error.info().replace("recursion limit exceeded", &tree.too_deep())));
        }
        let message = "a bracket or a quote continues with too little indentation; indent its lines \
                       deeper than its key, or strict parsers reject the file";
        tree.warnings.push((at, message.to_owned()));
    }
}

type Events<'t> = Box<dyn Iterator<Item = Result<(Event<'t>, Span), ScanError>> + 't>;

fn events(text: &str, is_file: bool) -> Events<'_> {
    if is_file {
        // Unity declares its tag once for all documents.
        return Box::new(Parser::new_from_str(text).keep_tags(true));
    }
    let ahead = Rc::new(Cell::new(0));
    let count = Rc::clone(&ahead);
    let chars = text.chars().take_while(move |_| count.replace(count.get() + 1) < LOOKAHEAD_MAX);
    let events = Parser::new_from_iter(chars).map(move |event| {
        if ahead.replace(0) <= LOOKAHEAD_MAX {
            return event;
        }
        let marker = event.map_or_else(|error| *error.marker(), |(_, span)| span.start);
        let reason = format!(
            "a single value or `[…]` exceeds the limit of {LOOKAHEAD_MAX} characters; use block style or JSON"
        );
        Err(ScanError::new(marker, reason))
    });
    Box::new(events)
}

/// The anchors that a plain file refers to before its first syntax error.
fn aliased_anchors(text: &str) -> BTreeSet<usize> {
    if !text.contains('&') || !text.contains('*') {
        return BTreeSet::new();
    }
    let aliases = events(text, true).map_while(Result::ok).filter_map(|(event, _)| match event {
        Event::Alias(anchor) => Some(anchor),
        _ => None,
    });
    aliases.collect()
}

/// Unquoted text that begins with `&`, such as a Minecraft colour code, loses its first word to an anchor.
fn unused_anchor(at: Position) -> Finding {
    let help = "if it is part of the text, put the text in quotes";
    (at, format!("`&` starts an anchor that nothing refers to; {help}"))
}

fn tokenize(event: &Event, tree: &mut Tree) {
    let Event::Scalar(text, style, ..) = event else {
        return tree.token(Style::Structure, format_args!("{event:?}"));
    };
    let style = match style {
        _ if tree.awaited_keys().any(|awaits| awaits) => Style::Structure,
        ScalarStyle::Plain => Style::Bare,
        ScalarStyle::DoubleQuoted => Style::Escaped,
        ScalarStyle::SingleQuoted => Style::Literal,
        ScalarStyle::Literal | ScalarStyle::Folded => Style::Block,
    };
    tree.token(style, text);
}

fn awaits_key(tree: &Tree) -> bool {
    tree.awaited_keys().next_back() == Some(true)
}

#[derive(Default)]
struct Reader {
    /// The anchor of each open list or map, or 0.
    open: Vec<usize>,
    anchors: BTreeMap<usize, Rc<Node>>,
    /// The source text of anchored scalars, for an alias that is a key.
    spellings: BTreeMap<usize, String>,
    /// In a plain file, only these anchors are copied, so that the limit on aliases also bounds the copies.
    aliased: Option<BTreeSet<usize>>,
    /// The anchors of scalars that no alias has referred to.
    unused: BTreeMap<usize, Position>,
    has_document: bool,
    aliased_count: usize,
    copied_bytes: usize,
}

impl Reader {
    fn event(&mut self, event: Event, at: Position, tree: &mut Tree) -> Result<(), Finding> {
        match event {
            Event::DocumentStart(_) => {
                self.anchors.clear();
                let is_first = !std::mem::replace(&mut self.has_document, true);
                let advice = match tree.purpose {
                    _ if is_first || tree.is_file() => return Ok(()),
                    Purpose::Import => "import one at a time",
                    _ => "make each a list item",
                };
                Err((at, format!("a second document begins here; {advice}")))
            }
            Event::Scalar(text, style, anchor, tag) => {
                let value = match tree.is_file() || awaits_key(tree) {
                    true => file_scalar(&text, style, tag.as_deref()),
                    false => data_scalar(&text, style, tag.as_deref()).map_err(|why| (at, why))?,
                };
                self.unused.extend((anchor > 0).then_some((anchor, at)));
                // A document that is only a separator or comments has nothing to validate.
                if tree.is_file() && self.open.is_empty() && text.is_empty() && value == Value::Null
                {
                    return Ok(());
                }
                let node = match awaits_key(tree) {
                    true => Node { id: 0, position: at, value },
                    false => tree.node(at, value)?,
                };
                self.remember(anchor, &node)?;
                if self.needs(anchor) && node.text().is_none() {
                    self.spellings.insert(anchor, text.to_string());
                }
                add(node, Some(&*text), tree)
            }
            Event::SequenceStart(anchor, tag) => {
                self.begin(at, Value::List(Vec::new()), anchor, tag.as_deref(), tree)
            }
            Event::MappingStart(anchor, tag) => {
                self.begin(at, Value::Map(Vec::new()), anchor, tag.as_deref(), tree)
            }
            Event::SequenceEnd | Event::MappingEnd => {
                let Some((mut node, anchor)) = tree.close().zip(self.open.pop()) else {
                    return Ok(());
                };
                merge(&mut node);
                self.remember(anchor, &node)?;
                add(node, None, tree)
            }
            Event::Alias(anchor) => self.alias(anchor, at, tree),
            _ => Ok(()),
        }
    }

    fn begin(
        &mut self,
        at: Position,
        value: Value,
        anchor: usize,
        tag: Option<&Tag>,
        tree: &mut Tree,
    ) -> Result<(), Finding> {
        let core = if matches!(value, Value::Map(_)) { "map" } else { "seq" };
        let is_known =
            |tag: &Tag| tree.is_file() || (tag.is_yaml_core_schema() && tag.suffix == core);
        if let Some(tag) = tag.filter(|tag| !is_known(tag)) {
            return Err((at, format!("the tag `{tag}` is not known")));
        }
        let is_kept = tree.begin(at, value, self.needs(anchor) || tree.is_at_key("<<"))?;
        self.open.push(if is_kept && !self.open.is_empty() { anchor } else { 0 });
        Ok(())
    }

    fn needs(&self, anchor: usize) -> bool {
        anchor > 0 && self.aliased.as_ref().is_none_or(|aliased| aliased.contains(&anchor))
    }

    fn remember(&mut self, anchor: usize, node: &Node) -> Result<(), Finding> {
        if self.needs(anchor) {
            self.measure(node, node.position)?;
            self.anchors.insert(anchor, Rc::new(node.clone()));
        }
        Ok(())
    }

    /// Accounts for a copy of `node`. Returns its number of values, and the extra values for long strings.
    fn measure(&mut self, node: &Node, at: Position) -> Result<(usize, usize), Finding> {
        let (mut count, mut extra) = (0, 0);
        node.walk(&mut |one| {
            let keys: usize = one.entries().iter().map(|(key, _)| key.len()).sum();
            let bytes = keys + one.scalar().map_or(0, str::len);
            self.copied_bytes += size_of::<Node>() + bytes;
            (count, extra) = (count + 1, extra + bytes / BYTES_PER_VALUE);
        });
        if self.copied_bytes > COPIED_BYTES_MAX {
            let reason =
                format!("anchors and aliases exceed the limit of {COPIED_BYTES_MAX} bytes");
            return Err((at, reason));
        }
        Ok((count, extra))
    }

    fn alias(&mut self, anchor: usize, at: Position, tree: &mut Tree) -> Result<(), Finding> {
        self.unused.remove(&anchor);
        let Some(known) = self.anchors.get(&anchor).cloned() else {
            let other = if tree.is_file() { "another document" } else { "all records" };
            return Err((at, format!("the alias refers to its own parent or to {other}")));
        };
        // Check before copying, because nested aliases grow exponentially.
        let (count, extra) = self.measure(&known, at)?;
        self.aliased_count += count + extra;
        let (total, limit) = match tree.is_file() {
            true => (self.aliased_count, VALUES_MAX),
            false => (tree.node_count + count, tree.nodes_max),
        };
        if total > limit {
            return Err((at, format!("the aliases expand to more than {limit} values")));
        }
        if tree.is_file() {
            tree.nodes_max = tree.nodes_max.saturating_add(count);
        }
        let node = copy(&known, at, tree)?;
        add(Node { position: at, ..node }, self.spellings.get(&anchor).map(String::as_str), tree)
    }
}

/// Copies an anchored value. Data takes the position of the alias, so that a record stays in one place.
fn copy(node: &Node, alias: Position, tree: &mut Tree) -> Result<Node, Finding> {
    let at = if tree.is_file() { node.position } else { alias };
    match &node.value {
        Value::List(_) => tree.begin(at, Value::List(Vec::new()), true)?,
        Value::Map(_) => tree.begin(at, Value::Map(Vec::new()), true)?,
        scalar => return tree.node(at, scalar.clone()),
    };
    for item in node.list() {
        copy(item, alias, tree).and_then(|item| tree.add(item))?;
    }
    for (key, value) in node.entries() {
        tree.key(key.clone());
        copy(value, alias, tree).and_then(|value| tree.add(value))?;
    }
    Ok(tree.close().unwrap_or_else(|| node.clone()))
}

/// Adds a complete key or value. `written` is the source text of a scalar.
fn add(node: Node, written: Option<&str>, tree: &mut Tree) -> Result<(), Finding> {
    let at = node.position;
    if !awaits_key(tree) {
        let can_merge = || node.is_container() && node.list().iter().all(Node::is_map);
        if tree.is_at_key("<<") && !can_merge() {
            return Err((at, "`<<` needs a mapping or a list of mappings".to_owned()));
        }
        return tree.add(node);
    }
    let key = written.or(node.scalar()).map_or_else(|| node.canonical(), str::to_owned);
    if node.is_container() {
        if !matches!(tree.purpose, Purpose::Check | Purpose::Tokens) {
            return Err((at, "a list or a map cannot be a key here".to_owned()));
        }
        tree.key(String::new());
        return Ok(());
    }
    if tree.is_file()
        && let Some(first) = tree.repeats(node.to_json().to_string(), at)
    {
        let help = match key.as_str() {
            "<<" => "merge several mappings with `<<: [*a, *b]`",
            _ => "remove one of the two",
        };
        return Err((at, format!("the key `{key:.80}` is already on line {first}; {help}")));
    }
    tree.key(key);
    Ok(())
}

/// Applies `<<` merge keys. The map's own keys take precedence.
fn merge(node: &mut Node) {
    let Value::Map(entries) = &mut node.value else { return };
    if !entries.iter().any(|(key, _)| key == "<<") {
        return;
    }
    let (merged, mut kept): (Vec<_>, Vec<_>) =
        std::mem::take(entries).into_iter().partition(|(key, _)| key == "<<");
    let mut known: BTreeSet<String> = kept.iter().map(|(key, _)| key.clone()).collect();
    for (_, from) in merged {
        let maps = match from.value {
            Value::List(nodes) => nodes,
            _ => vec![from],
        };
        for map in maps {
            let Value::Map(inner) = map.value else { continue };
            kept.extend(inner.into_iter().filter(|(key, _)| known.insert(key.clone())));
        }
    }
    *entries = kept;
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::document::NESTING_MAX;

    fn read(text: &str) -> Result<(Node, usize), Finding> {
        Tree::import(super::read, text, 100_000)
    }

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
            ("a: &k 0x10\n*k : 2", r#"{"0x10":2,"a":16}"#),
            ("a: |-\n  é:\tx\nb:\tc", r#"{"a":"\u00e9:\u0009x","b":"c"}"#),
            ("<<: 1", "1:5: `<<` needs a mapping or a list of mappings"),
        ] {
            assert_eq!(render(text), expected, "{text}");
        }
        for text in ["a: [", "a: b: c", "\"x", "*x", "{a: 1"] {
            assert!(read(text).is_err(), "{text}");
        }
    }

    /// Released versions accept these, so a stricter parser would break builds or change digests.
    #[test]
    fn lenient_readings_stay() {
        for (text, expected) in [
            ("a: [|x, >5]", r#"{"a":["|x",">5"]}"#),
            ("a: x\u{1b}y", r#"{"a":"x\u001by"}"#),
            ("a: |\n b\n ", r#"{"a":"b\u000a\u000a"}"#),
        ] {
            assert_eq!(render(text), expected, "{text}");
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
