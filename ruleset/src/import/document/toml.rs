//! TOML with source positions and exact numbers.

use ::toml::Spanned;
use ::toml::de::{DeTable, DeValue};

use super::{NESTING_MAX, NODE_COUNT_MAX, Node, Value};
use crate::import::report::Position;

type ParseError = (Position, String);

/// Returns the root and the node count.
pub(super) fn read(text: &str) -> Result<(Node, usize), ParseError> {
    let mut reader = Reader { text, lines: vec![0], nodes: 0 };
    reader.lines.extend(text.match_indices('\n').map(|(at, _)| at + 1));
    let table = DeTable::parse(text).map_err(|error| {
        let at = error.span().map_or(0, |span| span.start);
        (reader.position(at), error.message().lines().collect::<Vec<_>>().join(", "))
    })?;
    let root = reader.table(0, table.get_ref(), 0)?;
    Ok((root, reader.nodes))
}

struct Reader<'t> {
    text: &'t str,
    /// The byte offset of each line.
    lines: Vec<usize>,
    nodes: usize,
}

impl Reader<'_> {
    fn position(&self, at: usize) -> Position {
        let line = self.lines.partition_point(|start| *start <= at);
        let start = self.lines.get(line.saturating_sub(1)).copied().unwrap_or(0);
        let before = self.text.get(start..at).map_or(0, |before| before.chars().count());
        let number = |n: usize| u32::try_from(n).unwrap_or(u32::MAX);
        Position { line: number(line), column: number(before + 1) }
    }

    fn node(&mut self, at: usize, depth: usize) -> Result<Node, ParseError> {
        let (id, position) = (self.nodes, self.position(at));
        self.nodes += 1;
        if self.nodes > NODE_COUNT_MAX {
            return Err((position, format!("more than {NODE_COUNT_MAX} values")));
        }
        if depth > NESTING_MAX {
            return Err((position, format!("nested deeper than {NESTING_MAX}")));
        }
        Ok(Node { id, position, value: Value::Null })
    }

    fn table(&mut self, at: usize, table: &DeTable<'_>, depth: usize) -> Result<Node, ParseError> {
        let mut node = self.node(at, depth)?;
        let mut sorted: Vec<_> = table.iter().collect();
        sorted.sort_by_key(|(key, _)| key.span().start);
        let mut entries = Vec::new();
        for (key, value) in sorted {
            entries.push((key.get_ref().to_string(), self.value(value, depth + 1)?));
        }
        node.value = Value::Map(entries);
        Ok(node)
    }

    fn value(&mut self, value: &Spanned<DeValue<'_>>, depth: usize) -> Result<Node, ParseError> {
        let at = value.span().start;
        if let DeValue::Table(table) = value.get_ref() {
            return self.table(at, table, depth);
        }
        let mut node = self.node(at, depth)?;
        node.value = match value.get_ref() {
            DeValue::String(text) => Value::Text(text.to_string()),
            DeValue::Boolean(yes) => Value::Bool(*yes),
            DeValue::Integer(number) => match number.radix() {
                10 => Value::Number(number.as_str().to_owned()),
                radix => match u128::from_str_radix(number.as_str(), radix) {
                    Ok(number) => Value::Number(number.to_string()),
                    Err(_) => Value::Text(number.to_string()),
                },
            },
            // The language has no infinity or NaN.
            DeValue::Float(number) if number.as_str().ends_with(['f', 'n']) => {
                Value::Text(number.as_str().to_owned())
            }
            DeValue::Float(number) => Value::Number(number.as_str().to_owned()),
            DeValue::Datetime(time) => Value::Text(time.to_string()),
            DeValue::Array(values) => {
                let values = values.iter().map(|value| self.value(value, depth + 1));
                Value::List(values.collect::<Result<_, _>>()?)
            }
            DeValue::Table(_) => Value::Null,
        };
        Ok(node)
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
    fn preserves_key_order_and_number_text() {
        let text = "z = 1_000\n[loot.crypt]\ngold = 9007199254740993\nshare = -0.10\n\"金币\" = 0x1F\n\n[[boss]]\nname = 'x'\nat = 2026-12-24\nrate = inf\n";
        let (root, _) = read(text).unwrap();
        let keys: Vec<&str> = root.entries().iter().map(|(key, _)| key.as_str()).collect();
        assert_eq!(keys, ["z", "loot", "boss"]);
        assert_eq!(
            root.canonical(),
            r#"{"boss":[{"at":"2026-12-24","name":"x","rate":"inf"}],"loot":{"crypt":{"gold":9007199254740993,"share":-0.10,"\u91d1\u5e01":31}},"z":1000}"#
        );
        let gold = root.get("loot").and_then(|loot| loot.get("crypt")?.get("gold")).unwrap();
        assert_eq!(gold.position, Position { line: 3, column: 8 });
    }

    #[test]
    fn errors_have_positions() {
        assert!(render("a = 1\nb = \n").starts_with("2:"), "{}", render("a = 1\nb = \n"));
        assert!(render("a = 1\na = 2\n").starts_with("2:1: "), "{}", render("a = 1\na = 2\n"));
        let deep = format!("a = {}{}", "[".repeat(60), "]".repeat(60));
        assert!(render(&deep).ends_with("nested deeper than 32"), "{}", render(&deep));
    }
}
