//! TOML 1.1 with source positions and exact numbers.

use ::toml::Spanned;
use ::toml::de::{DeTable, DeValue};

use super::node::Value;
use super::position::{Finding, Position};
use super::token::Style;
use super::tree::{Purpose, Tree};

pub fn read(text: &str, tree: &mut Tree) -> Result<(), Finding> {
    let mut reader = Reader { text, lines: vec![0], last: (0, Position::START) };
    reader.lines.extend(text.match_indices('\n').map(|(at, _)| at + 1));
    let table = DeTable::parse(text).map_err(|error| {
        let span = error.span().unwrap_or(0..0);
        let reason = match (error.message(), text.get(span.clone())) {
            ("duplicate key", Some(key)) => format!("the key `{key:.80}` is repeated"),
            (message, _) => message.lines().collect::<Vec<_>>().join(", "),
        };
        (reader.position(span.start), reason)
    })?;
    match tree.purpose {
        Purpose::Check => Ok(()),
        _ => reader.value(&Spanned::new(0..0, DeValue::Table(table.into_inner())), tree),
    }
}

struct Reader<'t> {
    text: &'t str,
    /// The byte offset of each line.
    lines: Vec<usize>,
    /// The last offset and its position, so that a long line is counted only once.
    last: (usize, Position),
}

impl Reader<'_> {
    fn position(&mut self, at: usize) -> Position {
        let line = self.lines.partition_point(|start| *start <= at);
        if !(self.lines[line - 1]..=at).contains(&self.last.0) {
            self.last = (self.lines[line - 1], Position { line: line as u32, column: 1 });
        }
        self.last = (at, self.last.1.past(self.text.get(self.last.0..at).unwrap_or_default()));
        self.last.1
    }

    fn value(&mut self, value: &Spanned<DeValue<'_>>, tree: &mut Tree) -> Result<(), Finding> {
        let at = self.position(value.span().start);
        let written = self.text.get(value.span()).unwrap_or_default();
        let scalar = match value.get_ref() {
            DeValue::Integer(number) if tree.is_file() => {
                let number = i64::from_str_radix(number.as_str(), number.radix());
                let number = number.map_err(|_| (at, "the number is out of range".to_owned()))?;
                Value::Number(number.to_string())
            }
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
            DeValue::Float(number) if !tree.is_file() && number.as_str().ends_with(['f', 'n']) => {
                Value::Text(number.as_str().to_owned())
            }
            DeValue::Float(number) => Value::Number(number.as_str().to_owned()),
            DeValue::Datetime(time) => Value::Text(time.to_string()),
            DeValue::Array(items) => {
                tree.begin(at, Value::List(Vec::new()), false)?;
                tree.token(Style::Structure, format_args!("[{}", items.len()));
                items.iter().try_for_each(|item| self.value(item, tree))?;
                return tree.end();
            }
            DeValue::Table(table) => {
                let mut sorted: Vec<_> = table.iter().collect();
                sorted.sort_by_key(|(key, _)| key.span().start);
                tree.begin(at, Value::Map(Vec::new()), false)?;
                tree.token(Style::Structure, format_args!("{{{}", sorted.len()));
                for (key, value) in sorted {
                    tree.token(Style::Structure, key.get_ref());
                    tree.key(key.get_ref().to_string());
                    self.value(value, tree)?;
                }
                return tree.end();
            }
        };
        match &scalar {
            Value::Text(text) if written.starts_with('"') => tree.token(Style::Escaped, text),
            Value::Text(text) if written.starts_with('\'') => tree.token(Style::Literal, text),
            _ => tree.token(Style::Bare, written),
        }
        tree.scalar(at, scalar)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::document::Node;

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
