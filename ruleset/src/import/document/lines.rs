//! Parses `.properties` and INI files. Dots in keys denote nesting, so `loot.gold=3` has the same path as
//! `gold=3` in the section `[loot]`.

use std::collections::{BTreeMap, BTreeSet};

use cairn_template::document::plain_scalar;

use super::{NESTING_MAX, NODE_COUNT_MAX, Node, Value};
use crate::import::report::Position;

type ParseError = (Position, String);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Kind {
    Properties,
    Ini,
}

/// A key path and its value.
type Keyed = (Vec<String>, Node);

/// Returns the root and the node count. Takes linear time, apart from sorting keys.
pub(super) fn read(text: &str, kind: Kind) -> Result<(Node, usize), ParseError> {
    let mut section = String::new();
    let mut found: Vec<(String, Position, Value)> = Vec::new();
    // As in Java, a lone carriage return also ends a line.
    let text = text.replace("\r\n", "\n");
    for (index, line) in text.split(['\n', '\r']).enumerate() {
        let trimmed = line.trim();
        let column = line.chars().take_while(|c| c.is_whitespace()).count() + 1;
        let number = |n: usize| u32::try_from(n).unwrap_or(u32::MAX);
        let position = Position { line: number(index + 1), column: number(column) };
        let comment_chars: &[char] = if kind == Kind::Ini { &[';', '#'] } else { &['#', '!'] };
        let is_comment =
            trimmed.starts_with(comment_chars) || (kind == Kind::Ini && trimmed.starts_with("//"));
        if trimmed.is_empty() || is_comment {
            continue;
        }
        if let (Kind::Ini, Some(name)) = (kind, trimmed.strip_prefix('[')) {
            let name = name.split_once(']').map(|(name, _)| name.trim());
            section = name.ok_or((position, "a section without its `]`".to_owned()))?.to_owned();
            continue;
        }
        let slashes = trimmed.len() - trimmed.trim_end_matches('\\').len();
        if slashes % 2 == 1 || slashes > 0 && kind == Kind::Ini {
            return Err((
                position,
                "multi-line values are not supported; use a single line".to_owned(),
            ));
        }
        let Some((key, value)) = split_line(trimmed, kind) else {
            return Err((position, "expected `key = value`".to_owned()));
        };
        let decode = |text: &str| match kind {
            Kind::Properties => unescape(text.trim()),
            Kind::Ini => Some(text.trim().to_owned()),
        };
        let (Some(key), Some(value)) = (decode(key), decode(value)) else {
            return Err((position, "`\\u` needs a four-digit hex character code".to_owned()));
        };
        let key = if section.is_empty() { key } else { format!("{section}.{key}") };
        found.push((key, position, scalar(&value, kind)));
        if found.len() >= NODE_COUNT_MAX {
            return Err((position, format!("more than {NODE_COUNT_MAX} values")));
        }
    }
    let full_keys: BTreeSet<String> = found.iter().map(|(key, _, _)| key.clone()).collect();
    let mut nodes = 1;
    let keyed = found.into_iter().map(|(key, position, value)| {
        nodes += 1;
        (key_path(&key, &full_keys), Node { id: nodes - 1, position, value })
    });
    let keyed: Vec<Keyed> = keyed.collect();
    let root =
        Node { id: 0, position: Position::START, value: Value::Map(tree(keyed, 0, &mut nodes)) };
    match nodes > NODE_COUNT_MAX {
        true => Err((Position::START, format!("more than {NODE_COUNT_MAX} values"))),
        false => Ok((root, nodes)),
    }
}

/// Splits a line into key and value. In `.properties`, a backslash escapes the separator.
fn split_line(line: &str, kind: Kind) -> Option<(&str, &str)> {
    let mut is_escaped = false;
    for (at, c) in line.char_indices() {
        match c {
            '=' | ':' if !is_escaped => return Some((&line[..at], &line[at + 1..])),
            '\\' if kind == Kind::Properties => is_escaped = !is_escaped,
            _ => is_escaped = false,
        }
    }
    None
}

/// Decodes Java escapes such as `\u91d1` and `\:`. Returns `None` for a bad escape or an unpaired surrogate.
fn unescape(text: &str) -> Option<String> {
    let (mut units, mut chars) = (Vec::with_capacity(text.len()), text.chars());
    while let Some(c) = chars.next() {
        let c = match c {
            '\\' => chars.next()?,
            c => {
                units.extend_from_slice(c.encode_utf16(&mut [0; 2]));
                continue;
            }
        };
        let c = match c {
            'u' => {
                let digits: String = chars.by_ref().take(4).collect();
                let is_valid = digits.len() == 4 && digits.bytes().all(|b| b.is_ascii_hexdigit());
                units.push(u16::from_str_radix(&digits, 16).ok().filter(|_| is_valid)?);
                continue;
            }
            't' => '\t',
            'n' => '\n',
            'r' => '\r',
            'f' => '\u{c}',
            c => c,
        };
        units.extend_from_slice(c.encode_utf16(&mut [0; 2]));
    }
    String::from_utf16(&units).ok()
}

fn scalar(text: &str, kind: Kind) -> Value {
    let quoted = ['"', '\''].into_iter().find_map(|quote| {
        text.strip_circumfix(quote, quote).filter(|inner| !inner.contains(quote))
    });
    match (kind, quoted) {
        (Kind::Ini, Some(text)) => Value::Text(text.to_owned()),
        (Kind::Ini, None) => {
            let text = text.split(" ;").next().unwrap_or(text).trim_end();
            // `#` and `//` may be part of a string, but not of a number or a bool.
            let end = ["#", "//", ";"].iter().filter_map(|sign| text.find(sign)).min();
            let value = end.map(|end| &text[..end]).filter(|value| value.ends_with([' ', '\t']));
            match value.map(|value| plain_scalar(value.trim_end())) {
                Some(value @ (Value::Number(_) | Value::Bool(_))) => value,
                _ => plain_scalar(text),
            }
        }
        (Kind::Properties, _) => plain_scalar(text),
    }
}

/// Splits a key at its dots. Splitting stops at a prefix that has its own value, because a node cannot be
/// both a value and a map.
fn key_path(key: &str, full_keys: &BTreeSet<String>) -> Vec<String> {
    let parts: Vec<&str> = key.split('.').collect();
    if parts.len() > NESTING_MAX || parts.contains(&"") {
        return vec![key.to_owned()];
    }
    let mut end = 0;
    for (index, part) in parts.iter().enumerate() {
        end += part.len();
        let has_value =
            index + 1 < parts.len() && key.get(..end).is_some_and(|key| full_keys.contains(key));
        if has_value {
            let before = parts.iter().take(index).map(|part| (*part).to_owned());
            let rest = key.get(end - part.len()..).unwrap_or(key);
            return before.chain([rest.to_owned()]).collect();
        }
        end += 1;
    }
    parts.into_iter().map(str::to_owned).collect()
}

/// Groups values into nested maps by key path. Each map takes the position of its first value. Recursion is
/// bounded by the path length.
fn tree(keyed: Vec<Keyed>, level: usize, nodes: &mut usize) -> Vec<(String, Node)> {
    let mut entries: Vec<(String, Node)> = Vec::new();
    let mut below: BTreeMap<String, (usize, Vec<Keyed>)> = BTreeMap::new();
    for (keys, node) in keyed {
        let Some(key) = keys.get(level).cloned() else { continue };
        if keys.len() == level + 1 {
            entries.push((key, node));
            continue;
        }
        let (_, inner) = below.entry(key.clone()).or_insert_with(|| {
            let map = Node { id: *nodes, position: node.position, value: Value::Null };
            *nodes += 1;
            entries.push((key, map));
            (entries.len() - 1, Vec::new())
        });
        inner.push((keys, node));
    }
    for (at, inner) in below.into_values() {
        let inner = tree(inner, level + 1, nodes);
        if let Some((_, node)) = entries.get_mut(at) {
            node.value = Value::Map(inner);
        }
    }
    entries
}

#[cfg(test)]
mod tests {
    use super::*;

    fn render(text: &str, kind: Kind) -> String {
        read(text, kind).map_or_else(
            |(at, reason)| format!("{}:{}: {reason}", at.line, at.column),
            |(node, _)| node.canonical(),
        )
    }

    #[test]
    fn lines_become_paths() {
        let ini = "; all\n top = yes\n[loot]\r\ngold=3 ; coins\n# x\nname = \"5\"\n[loot.crypt]\ncrown: 0.5\n";
        assert_eq!(
            render(ini, Kind::Ini),
            r#"{"loot":{"crypt":{"crown":0.5},"gold":3,"name":"5"},"top":"yes"}"#
        );
        assert_eq!(render("[loot]\rgold=3\r", Kind::Ini), r#"{"loot":{"gold":3}}"#);
        let properties = "! all\nloot.gold=3\nspawn=true\nloot.relic = 1\nspawn.rate=2\nspawn.rate.x=3\na..b=4\n";
        assert_eq!(
            render(properties, Kind::Properties),
            r#"{"a..b":4,"loot":{"gold":3,"relic":1},"spawn":true,"spawn.rate":2,"spawn.rate.x":3}"#
        );
        // As `Properties.store` writes them.
        let stored = "loot.\\u91d1\\u5e01=5\nloot.mod\\:ruby=\\u0031\nc=a\\=\\\\\n";
        assert_eq!(
            render(stored, Kind::Properties),
            r#"{"c":"a=\\","loot":{"mod:ruby":1,"\u91d1\u5e01":5}}"#
        );
        assert_eq!(
            render("a=\\u12", Kind::Properties),
            "1:1: `\\u` needs a four-digit hex character code"
        );
        for (text, expected) in [
            ("a = 1\n b", "2:2: expected `key = value`"),
            ("[a", "1:1: a section without its `]`"),
            ("a = 1 \\\n 2", "1:1: multi-line values are not supported; use a single line"),
        ] {
            assert_eq!(render(text, Kind::Ini), expected);
        }
    }

    #[test]
    fn node_ids_are_unique_and_dense() {
        let (root, count) = read("a.b=1\na.c=2\nd=3\na.e.f=4\n", Kind::Properties).unwrap();
        let mut seen = Vec::new();
        root.walk(&mut |node| seen.push(node.id));
        seen.sort_unstable();
        assert_eq!(seen, (0..count).collect::<Vec<_>>());
        assert_eq!(count, 7);
    }
}
