//! Source positions for the console's editor. Not part of the public API.

use std::ops::Range;

pub use super::limits::WEIGHT_SUM_MAX;
use super::syntax::lexer::{Lexer, TokenKind};
pub use super::syntax::raw_blocks::{RawBlock, scan_blocks};

fn tokens(source: &str) -> impl Iterator<Item = (TokenKind, Range<usize>)> {
    let mut lexer = Lexer::with_comments(source);
    std::iter::repeat_with(move || lexer.next())
        .take_while(|token| token.kind != TokenKind::End)
        .map(|token| (token.kind, token.start as usize..token.end as usize))
}

/// The spans of the strings, bools and signed numbers in a value.
pub fn literals(value: &str) -> Vec<Range<usize>> {
    let (mut spans, mut sign) = (Vec::new(), None);
    for (kind, span) in tokens(value) {
        match kind {
            TokenKind::Minus => sign = sign.or(Some(span.start)),
            TokenKind::Number | TokenKind::Text => {
                spans.push(sign.take().unwrap_or(span.start)..span.end)
            }
            _ if matches!(value.get(span.clone()), Some("true" | "false")) => spans.push(span),
            _ => {}
        }
    }
    spans
}

/// The spans of the comments in a value.
pub fn comments(value: &str) -> Vec<Range<usize>> {
    tokens(value).filter(|(kind, _)| *kind == TokenKind::Comment).map(|(_, span)| span).collect()
}

/// The keys of an object whose values are numbers.
pub fn keys(object: &str) -> Vec<&str> {
    let names = tokens(object).filter(|(kind, _)| *kind == TokenKind::Name);
    names.filter_map(|(_, span)| object.get(span)).collect()
}

/// Decodes a string literal. Any other value is returned as it is.
pub fn text(value: &str) -> String {
    if value.starts_with('"') { super::syntax::literal::text(value) } else { value.to_owned() }
}

/// The offset after the next line break outside a comment. `from` must be between tokens.
pub fn line_end(source: &str, from: usize) -> usize {
    let newline =
        tokens(source.get(from..).unwrap_or("")).find(|(kind, _)| *kind == TokenKind::Newline);
    newline.map_or(source.len(), |(_, span)| from + span.end)
}
