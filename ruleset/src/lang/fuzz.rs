//! Properties of the lexer and the parser that hold for any text.
//!
//! A violated property panics. See [`crate::fuzz`] for the callers.

use super::limits::EXPRESSION_HEIGHT_MAX;
use super::syntax::lexer::{BYTE_ORDER_MARK, Lexer, Token, TokenKind};
use super::syntax::parser::{Parse, parse};
use super::syntax::tree::{NODE_COUNT_MAX, NodeId, NodeKind, Tree};
use super::{Diagnostic, Span};

/// Asserts that tokens are ordered, non-empty and on character boundaries, that only whitespace and comments
/// are skipped, and that a valid token lexes identically in isolation.
pub(crate) fn lexer(text: &str) {
    let mut lexer = Lexer::new(text);
    let mut end = 0;
    for _ in 0..=text.len() {
        let token = lexer.next();
        let gap = text.get(end as usize..token.start as usize).expect("tokens are ordered");
        let gap = if end == 0 { gap.strip_prefix(BYTE_ORDER_MARK).unwrap_or(gap) } else { gap };
        assert!(is_skipped(gap), "skipped {gap:?} before {token:?}");
        let lexeme = text.get(token.start as usize..token.end as usize).expect("char boundary");
        if let Some(error) = token.error {
            let inside = error.start >= token.start && error.end <= token.end;
            assert!(
                inside && text.get(error.start as usize..error.end as usize).is_some(),
                "{error:?}"
            );
        }
        if token.kind == TokenKind::End {
            assert_eq!((token.start as usize, token.end), (text.len(), token.start));
            assert_eq!(lexer.next(), token, "`End` repeats");
            return;
        }
        assert!(!lexeme.is_empty(), "{token:?} makes no progress");
        if token.error.is_none() {
            let relexed = Lexer::new(lexeme).next();
            let expected = Token { start: 0, end: lexeme.len() as u32, ..token };
            assert_eq!(relexed, expected, "{lexeme:?} in isolation");
        }
        end = token.end;
    }
    panic!("more tokens than bytes");
}

/// Whether `gap` consists only of whitespace and complete comments.
fn is_skipped(mut gap: &str) -> bool {
    loop {
        gap = gap.trim_start_matches([' ', '\t']);
        gap = if let Some(comment) = gap.strip_prefix("/*") {
            let Some(end) = comment.find("*/") else { return false };
            &comment[end + 2..]
        } else if gap.starts_with('#') || gap.starts_with("//") {
            match gap.find('\n') {
                // A newline is a token.
                Some(_) => return false,
                None => "",
            }
        } else {
            return gap.is_empty();
        };
    }
}

/// Asserts that the tree is acyclic and within its size limit, that child spans are ordered and nested, that
/// diagnostics point into the text, and that accepted input is valid HCL.
pub(crate) fn parser(text: &str) {
    let Parse { tree, errors, .. } = parse(text, 0);
    let mut stack = vec![(Tree::ROOT, 1_u32)];
    let mut count = 0;
    while let Some((id, depth)) = stack.pop() {
        count += 1;
        assert!(count <= NODE_COUNT_MAX, "a node has two parents");
        assert!(depth <= 64 * u32::from(EXPRESSION_HEIGHT_MAX), "the tree has a cycle");
        assert_children_nested(&tree, id, text);
        stack.extend(tree.children(id).map(|child| (child, depth + 1)));
    }
    diagnostics(&errors, &[text]);
    if errors.is_empty() {
        assert_valid_hcl(text);
    }
}

fn assert_children_nested(tree: &Tree, id: NodeId, text: &str) {
    let (start, end) = tree.byte_range(id);
    assert!(
        text.get(start as usize..end as usize).is_some(),
        "{:?} cuts a character",
        tree.kind(id)
    );
    // A block's span covers only its header, so that a diagnostic underlines one line.
    let end = if tree.kind(id) == NodeKind::Block { text.len() as u32 } else { end };
    let mut after = start;
    for child in tree.children(id) {
        let (from, to) = tree.byte_range(child);
        assert!(
            after <= from && from <= to && to <= end,
            "{:?} {from}..{to} in {:?} {start}..{end}, after {after}",
            tree.kind(child),
            tree.kind(id)
        );
        after = to;
    }
}

/// Asserts that hcl-edit accepts `text`. Duplicate attributes are exempt, because the checker rejects them
/// later. hcl-edit expects its caller to strip the byte order mark.
fn assert_valid_hcl(text: &str) {
    let text = text.strip_prefix(BYTE_ORDER_MARK).unwrap_or(text);
    if let Err(error) = hcl_edit::parser::parse_body(text) {
        let duplicate = error.to_string().contains("redefined");
        assert!(duplicate, "accepted invalid HCL: {error}\n{text}");
    }
}

/// Asserts that all spans are in bounds, and that message, cause and help are non-empty and bounded.
pub(crate) fn diagnostics(found: &[Diagnostic], texts: &[&str]) {
    let in_bounds = |span: &Span| {
        let text = texts.get(span.file as usize);
        text.is_some_and(|text| text.get(span.start as usize..span.end as usize).is_some())
    };
    for found in found {
        let labels = found.labels.iter().map(|(span, _)| span);
        assert!(labels.chain([&found.span]).all(in_bounds), "{found:?}");
        for field in [&found.message, &found.cause, &found.help] {
            assert!(!field.is_empty() && field.len() < 2_048, "{found:?}");
        }
    }
}
