//! JSON (RFC 8259). Unlike a data-binding parser, it keeps positions, exact numbers and repeated keys.

use super::node::Value;
use super::position::{Finding, Position};
use super::token::Style;
use super::tree::Tree;

const COMMENTS_HELP: &str = "remove it, or list the file in `json_comments`";

/// Accepts comments and trailing commas, which are common in game files.
pub fn read(text: &str, tree: &mut Tree) -> Result<(), Finding> {
    parse(cairn_bundle::bom::without_bom(text), true, tree)
}

pub(crate) fn parse(text: &str, allows_comments: bool, tree: &mut Tree) -> Result<(), Finding> {
    let rest = text.chars().peekable();
    let mut reader = Reader { rest, position: Position::START, allows_comments, tree };
    reader.value()?;
    let Some(c) = reader.peek() else { return Ok(()) };
    Err(reader.syntax_error(format!("{} after the end of the document", describe(c))))
}

fn describe(c: char) -> String {
    match c {
        ' '..='~' => format!("`{c}`"),
        c => format!("U+{:04X}", u32::from(c)),
    }
}

struct Reader<'a, 't> {
    rest: std::iter::Peekable<std::str::Chars<'a>>,
    position: Position,
    allows_comments: bool,
    tree: &'a mut Tree<'t>,
}

impl Reader<'_, '_> {
    fn next(&mut self) -> Option<char> {
        let c = self.rest.next()?;
        self.position = self.position.after(c);
        Some(c)
    }

    /// Skips whitespace and comments, and peeks at the next character.
    fn peek(&mut self) -> Option<char> {
        loop {
            match self.rest.peek().copied()? {
                ' ' | '\t' | '\r' | '\n' => {
                    self.next();
                }
                '/' if self.allows_comments && self.comment() => {}
                c => return Some(c),
            }
        }
    }

    /// Skips a comment, and returns whether there was one. Only in data may it be unterminated.
    fn comment(&mut self) -> bool {
        let mut ahead = self.rest.clone();
        ahead.next();
        match ahead.next() {
            Some('/') => while self.next().is_some_and(|c| c != '\n' && c != '\r') {},
            Some('*') => {
                let mut pairs = ahead.clone().zip(ahead.skip(1));
                if self.tree.is_file() && !pairs.any(|pair| pair == ('*', '/')) {
                    return false;
                }
                self.next();
                self.next();
                let mut before = ' ';
                while let Some(c) = self.next().filter(|c| (before, *c) != ('*', '/')) {
                    before = c;
                }
            }
            _ => return false,
        }
        true
    }

    fn syntax_error(&self, reason: impl Into<String>) -> Finding {
        match !self.allows_comments && self.rest.clone().next() == Some('/') {
            true => (self.position, format!("JSON has no comments; {COMMENTS_HELP}")),
            false => (self.position, reason.into()),
        }
    }

    fn expected(&mut self, token: &str) -> Finding {
        match self.rest.peek().copied() {
            Some(c) => self.syntax_error(format!("expected {token}, found {}", describe(c))),
            None => self.syntax_error(format!("expected {token}, found the end of the file")),
        }
    }

    fn value(&mut self) -> Result<(), Finding> {
        let (first, at) = (self.peek(), self.position);
        let value = match first {
            Some('{') => return self.collection(Value::Map(Vec::new()), '}'),
            Some('[') => return self.collection(Value::List(Vec::new()), ']'),
            Some('"') => Value::Text(self.string()?),
            Some('-' | '0'..='9') => Value::Number(self.number()?),
            Some('a'..='z' | 'A'..='Z') => self.word()?,
            _ => return Err(self.expected("a value")),
        };
        match &value {
            Value::Text(text) => self.tree.token(Style::Escaped, text),
            Value::Number(text) => self.tree.token(Style::Bare, text),
            Value::Bool(yes) => self.tree.token(Style::Bare, yes),
            _ => self.tree.token(Style::Bare, "null"),
        }
        self.tree.scalar(at, value)
    }

    fn collection(&mut self, empty: Value, close: char) -> Result<(), Finding> {
        self.tree.begin(self.position, empty, false)?;
        self.bracket();
        while self.peek() != Some(close) {
            if close == '}' {
                self.key()?;
            }
            self.value()?;
            match self.peek() {
                Some(',') => self.next(),
                Some(c) if c == close => break,
                _ => return Err(self.expected(&format!("`,` or `{close}`"))),
            };
            if !self.allows_comments && self.peek() == Some(close) {
                return Err(self.syntax_error(format!("trailing comma; {COMMENTS_HELP}")));
            }
        }
        self.bracket();
        self.tree.end()
    }

    fn bracket(&mut self) {
        let bracket = self.next().unwrap_or_default();
        self.tree.token(Style::Structure, bracket);
    }

    fn key(&mut self) -> Result<(), Finding> {
        if self.peek() != Some('"') {
            return Err(self.expected("a key in quotes"));
        }
        let key = self.string()?;
        let at = Position { column: self.position.column - 1, ..self.position };
        // A repeated key is legal, so a plain file only gets one warning.
        if self.tree.is_file()
            && self.tree.warnings.is_empty()
            && self.tree.repeats(key.clone(), at).is_some()
        {
            let key = cairn_bundle::scope::quote(&format!("{key:.80}"));
            let help = "remove one of them, because most parsers ignore the first";
            self.tree.warnings.push((at, format!("the key {key} is repeated; {help}")));
        }
        if self.peek() != Some(':') {
            return Err(self.expected("`:`"));
        }
        self.next();
        self.tree.token(Style::Structure, format_args!("\"{key}"));
        self.tree.key(key);
        Ok(())
    }

    fn word(&mut self) -> Result<Value, Finding> {
        let position = self.position;
        let mut word = String::new();
        while let Some(c) = self.rest.peek().copied().filter(char::is_ascii_alphanumeric) {
            word.push(c);
            self.next();
        }
        match word.as_str() {
            "true" => Ok(Value::Bool(true)),
            "false" => Ok(Value::Bool(false)),
            "null" => Ok(Value::Null),
            word => {
                let word: String = word.chars().take(40).collect();
                Err((position, format!("`{word}` is not a JSON value")))
            }
        }
    }

    fn number(&mut self) -> Result<String, Finding> {
        let position = self.position;
        let mut text = String::new();
        while let Some(c) = self
            .rest
            .peek()
            .copied()
            .filter(|c| matches!(c, '0'..='9' | '+' | '-' | '.' | 'e' | 'E'))
        {
            text.push(c);
            self.next();
        }
        match is_number(&text) {
            true => Ok(text),
            false => {
                let text: String = text.chars().take(40).collect();
                Err((position, format!("`{text}` is not a JSON number")))
            }
        }
    }

    fn string(&mut self) -> Result<String, Finding> {
        self.next();
        let mut text = String::new();
        loop {
            let position = self.position;
            match self.next() {
                None => return Err((position, "the document ends inside a string".to_owned())),
                Some('"') => return Ok(text),
                Some('\\') => text.push(self.escape(position)?),
                Some(c) if c < ' ' => {
                    return Err((position, format!("{} inside a string", describe(c))));
                }
                Some(c) => text.push(c),
            }
        }
    }

    fn escape(&mut self, position: Position) -> Result<char, Finding> {
        Ok(match self.next() {
            Some(c @ ('"' | '\\' | '/')) => c,
            Some('b') => '\u{8}',
            Some('f') => '\u{c}',
            Some('n') => '\n',
            Some('r') => '\r',
            Some('t') => '\t',
            Some('u') => {
                let first = self.code_unit(position)?;
                let mut units = vec![first];
                if (0xd800..0xdc00).contains(&first) {
                    if (self.next(), self.next()) != (Some('\\'), Some('u')) {
                        return Err((position, "half of a surrogate pair".to_owned()));
                    }
                    units.push(self.code_unit(position)?);
                }
                let half = |_| (position, "half of a surrogate pair".to_owned());
                let text = String::from_utf16(&units).map_err(half)?;
                text.chars().next().unwrap_or('\u{fffd}')
            }
            _ => return Err((position, "invalid JSON escape sequence".to_owned())),
        })
    }

    fn code_unit(&mut self, position: Position) -> Result<u16, Finding> {
        let mut unit = 0;
        for _ in 0..4 {
            let digit = self.next().and_then(|c| c.to_digit(16));
            let digit =
                digit.ok_or((position, "`\\u` without four hexadecimal digits".to_owned()))?;
            unit = unit << 4 | digit as u16;
        }
        Ok(unit)
    }
}

/// RFC 8259: no leading zeros, digits on both sides of a point.
fn is_number(text: &str) -> bool {
    let text = text.strip_prefix('-').unwrap_or(text);
    let digits = |text: &str| !text.is_empty() && text.bytes().all(|b| b.is_ascii_digit());
    let (number, exponent) = match text.split_once(['e', 'E']) {
        None => (text, "0"),
        Some((number, exponent)) => (number, exponent.strip_prefix(['+', '-']).unwrap_or(exponent)),
    };
    let (whole, fraction) = number.split_once('.').unwrap_or((number, "0"));
    digits(whole)
        && digits(fraction)
        && digits(exponent)
        && (whole.len() == 1 || !whole.starts_with('0'))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::document::{NESTING_MAX, Node};

    const NODE_COUNT_MAX: usize = 100_000;

    fn read(text: &str) -> Result<(Node, usize), Finding> {
        Tree::import(super::read, text, NODE_COUNT_MAX)
    }

    fn error_of(text: &str) -> String {
        let (position, reason) = read(text).expect_err(text);
        format!("{}:{}: {reason}", position.line, position.column)
    }

    #[test]
    fn preserves_positions_and_number_text() {
        let text =
            "{\n \"a\": [1, -0.10e+2,\n {\"é\": \"x\\\"\\n\\ud83d\\ude00\"}\n ],\n \"a\": null}";
        let (root, count) = read(text).unwrap();
        assert_eq!(count, 7);
        let [(_, list), (_, last)] = root.entries() else { panic!("{root:?}") };
        assert_eq!(
            (list.position, last.position),
            (Position { line: 2, column: 7 }, Position { line: 5, column: 7 })
        );
        assert_eq!(list.list()[1].number(), Some("-0.10e+2"));
        let (_, text) = &list.list()[2].entries()[0];
        assert_eq!(
            (text.text(), text.position),
            (Some("x\"\n😀"), Position { line: 3, column: 8 })
        );
        assert_eq!(root.get("a").map(|node| &node.value), Some(&Value::Null));
        assert_eq!(read("\u{feff}[]").unwrap().0.value, Value::List(Vec::new()));
    }

    #[test]
    fn skips_comments_and_trailing_commas() {
        let text = "// gold\n{\"a\": [1, /* two,\n*/ 2,], // http://x\n \"b//\": \"/*\",\n}\n//";
        let (root, _) = read(text).unwrap();
        assert_eq!(root.canonical(), "{\"a\":[1,2],\"b//\":\"/*\"}");
        assert_eq!(root.get("b//").map(|node| node.position.line), Some(4));
    }

    #[test]
    fn syntax_errors_have_positions() {
        for (text, expected) in [
            ("", "1:1: expected a value, found the end of the file"),
            ("[1,,]", "1:4: expected a value, found `,`"),
            ("[,]", "1:2: expected a value, found `,`"),
            ("[1 /", "1:4: expected `,` or `]`, found `/`"),
            ("[1 /* 2]", "1:9: expected `,` or `]`, found the end of the file"),
            ("{\"a\" 1}", "1:6: expected `:`, found `1`"),
            ("{a: 1}", "1:2: expected a key in quotes, found `a`"),
            ("[NaN]", "1:2: `NaN` is not a JSON value"),
            ("01", "1:1: `01` is not a JSON number"),
            ("1.", "1:1: `1.` is not a JSON number"),
            ("1e", "1:1: `1e` is not a JSON number"),
            ("[] x", "1:4: `x` after the end of the document"),
            ("\"\\q\"", "1:2: invalid JSON escape sequence"),
            ("\"\\ud83d\"", "1:2: half of a surrogate pair"),
            ("\"a\nb\"", "1:3: U+000A inside a string"),
            ("\"a", "1:3: the document ends inside a string"),
        ] {
            assert_eq!(error_of(text), expected, "{text}");
        }
    }

    #[test]
    fn nesting_and_nodes_are_bounded() {
        let nested = |depth: usize| "[".repeat(depth) + &"]".repeat(depth);
        assert!(read(&nested(NESTING_MAX + 1)).is_ok());
        assert_eq!(error_of(&nested(NESTING_MAX + 2)), "1:34: nested deeper than 32");
        let many = |count: usize| format!("[{}0]", "0,".repeat(count - 2));
        assert!(read(&many(NODE_COUNT_MAX)).is_ok());
        assert!(error_of(&many(NODE_COUNT_MAX + 1)).ends_with("more than 100000 values"));
        assert!(read(&"[".repeat(1 << 20)).is_err());
    }
}
