//! The source locations of blocks and attributes, for tools that edit values in place.

use std::ops::Range;

use super::lexer::{Lexer, TokenKind};
use super::literal;

/// A block with one label, such as `entry "coin" { … }`.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct RawBlock<'a> {
    /// The keyword. Like attribute names, it is a slice of the source.
    pub kind: &'a str,
    /// The label, or empty.
    pub label: String,
    /// The byte range between the braces.
    pub inside: Range<usize>,
    /// Each attribute's name and the byte range of its value.
    pub attributes: Vec<(&'a str, Range<usize>)>,
    /// The nested blocks.
    pub blocks: Vec<RawBlock<'a>>,
}

impl RawBlock<'_> {
    /// Returns the byte range of an attribute's value.
    pub fn value(&self, name: &str) -> Option<Range<usize>> {
        let found = self.attributes.iter().find(|(known, _)| *known == name);
        found.map(|(_, bytes)| bytes.clone())
    }

    /// Returns an attribute's value if it is a string literal.
    pub(crate) fn text(&self, source: &str, name: &str) -> Option<String> {
        let value = source.get(self.value(name)?)?;
        value.starts_with('"').then(|| literal::string(value))
    }
}

/// Returns the top-level blocks of `source`, in linear time. The result for invalid source is best effort.
pub fn scan_blocks(source: &str) -> Vec<RawBlock<'_>> {
    Reader { source, lexer: Lexer::new(source) }.body(0).blocks
}

/// Maximum nesting depth of blocks in the language.
const DEPTH_MAX: usize = 4;

struct Reader<'a> {
    source: &'a str,
    lexer: Lexer<'a>,
}

impl<'a> Reader<'a> {
    /// Reads statements up to the closing brace or the end of input.
    fn body(&mut self, depth: usize) -> RawBlock<'a> {
        let mut body = RawBlock::default();
        loop {
            let token = self.lexer.next();
            let bytes = token.start as usize..token.end as usize;
            match token.kind {
                TokenKind::End | TokenKind::BraceClose => {
                    body.inside.end = bytes.start;
                    return body;
                }
                TokenKind::Name => {
                    let name = self.source.get(bytes).unwrap_or("");
                    if self.statement(name, depth, &mut body) {
                        return body;
                    }
                }
                _ => {}
            }
        }
    }

    /// Reads the rest of a statement after `name`. Returns whether the enclosing block ended.
    fn statement(&mut self, name: &'a str, depth: usize, body: &mut RawBlock<'a>) -> bool {
        let mut label = None;
        loop {
            let token = self.lexer.next();
            match token.kind {
                TokenKind::Assign => {
                    let (value, closed) = self.value();
                    body.attributes.push((name, value));
                    body.inside.end = closed.unwrap_or_default();
                    return closed.is_some();
                }
                TokenKind::Text => {
                    let text = self.source.get(token.start as usize..token.end as usize);
                    label.get_or_insert_with(|| literal::string(text.unwrap_or("")));
                }
                TokenKind::BraceOpen if depth < DEPTH_MAX => {
                    let mut block = self.body(depth + 1);
                    block.kind = name;
                    block.label = label.unwrap_or_default();
                    block.inside.start = token.end as usize;
                    body.blocks.push(block);
                    return false;
                }
                _ => return false,
            }
        }
    }

    /// Returns a value's byte range, and the end offset of the enclosing block if it closes right after.
    fn value(&mut self) -> (Range<usize>, Option<usize>) {
        let (mut depth, mut bytes) = (0_u32, None::<Range<usize>>);
        loop {
            use TokenKind::*;
            let token = self.lexer.next();
            match token.kind {
                Newline if depth == 0 => return (bytes.unwrap_or_default(), None),
                BraceClose if depth == 0 => {
                    return (bytes.unwrap_or_default(), Some(token.start as usize));
                }
                End => return (bytes.unwrap_or_default(), Some(token.start as usize)),
                BraceOpen | BracketOpen | ParenOpen => depth += 1,
                BraceClose | BracketClose | ParenClose => depth = depth.saturating_sub(1),
                _ => {}
            }
            if token.kind != Newline {
                let start = bytes.map_or(token.start as usize, |bytes| bytes.start);
                bytes = Some(start..token.end as usize);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn finds_blocks_and_value_ranges() {
        let source = "ruleset \"r\" { dialect = 1 }\n\
            loot_table \"chest\" { # entry \"no\" {\n  \
              rolls = [1,\n 2]\n  \
              entry \"coin\" { weight = 5 }\n  \
              entry \"gem\" {\n    item = \"a \\\"b\\\"\" # }\n    count = [2, 4]\n    when = trigger.x == \"}\"\n  }\n\
            }\nparam \"p\" { type = int }\n";
        let found = scan_blocks(source);
        let kinds: Vec<&str> = found.iter().map(|block| block.kind).collect();
        assert_eq!(kinds, ["ruleset", "loot_table", "param"]);
        let value_of =
            |block: &RawBlock<'_>, name| block.value(name).map(|at| source[at].to_owned());
        let table = &found[1];
        assert_eq!((table.label.as_str(), table.blocks.len()), ("chest", 2));
        assert_eq!(value_of(table, "rolls").unwrap(), "[1,\n 2]");
        let (coin, gem) = (&table.blocks[0], &table.blocks[1]);
        assert_eq!(value_of(coin, "weight").unwrap(), "5");
        assert_eq!(&source[coin.inside.clone()], " weight = 5 ");
        assert_eq!(value_of(gem, "count").unwrap(), "[2, 4]");
        assert_eq!(value_of(gem, "when").unwrap(), "trigger.x == \"}\"");
        assert_eq!(gem.text(source, "item").unwrap(), "a \"b\"");
        assert!(source[table.inside.end..].starts_with("}\nparam"));
    }
}
