//! Builds the formatter's tree of statements, brackets and comments from tokens.
//!
//! The text has already parsed without errors, so brackets pair and statements end at line ends.
//! Anything unexpected is skipped, and the comparison of the syntax trees catches it.

use crate::lang::syntax::lexer::{Lexer, Token, TokenKind};

/// The contents of a file, block or object.
#[derive(Debug, Default)]
pub(super) struct Body<'a> {
    /// Comments on the line of the opening brace.
    pub(super) head: Vec<String>,
    pub(super) items: Vec<Item<'a>>,
    /// Whether the source has a line break in this body.
    pub(super) multiline: bool,
}

/// A statement, or comments on a line of their own.
#[derive(Debug)]
pub(super) struct Item<'a> {
    pub(super) blank_before: bool,
    pub(super) kind: ItemKind<'a>,
    /// Comments at the end of the item's last line.
    pub(super) trailing: Vec<String>,
}

#[derive(Debug)]
pub(super) enum ItemKind<'a> {
    Comments(Vec<String>),
    /// Key and value.
    Attribute(Vec<Piece<'a>>, Vec<Piece<'a>>),
    /// Header and body.
    Block(Vec<Piece<'a>>, Body<'a>),
}

/// A part of an expression.
#[derive(Debug)]
pub(super) enum Piece<'a> {
    Token(TokenKind, &'a str),
    Comment(String),
    /// A line break in the source; true if it includes a blank line.
    Break(bool),
    /// Elements of a list or arguments of a call, brackets left out.
    Elements(Bracket, Vec<Piece<'a>>),
    /// `name = value` pairs in braces.
    Object(Body<'a>),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Bracket {
    List,
    Call,
    Group,
}

/// Normalizes a comment: trims trailing whitespace and converts CRLF to LF.
pub(super) fn comment(text: &str) -> String {
    text.trim_end().replace("\r\n", "\n")
}

/// Reads a file that has parsed without an error. Recursion is bounded by the parser's nesting.
pub(super) fn file(text: &str) -> Body<'_> {
    let mut lexer = Lexer::with_comments(text);
    let mut tokens = Vec::new();
    loop {
        let token = lexer.next();
        tokens.push(token);
        if token.kind == TokenKind::End {
            break;
        }
    }
    Reader { text, tokens, at: 0 }.body()
}

struct Reader<'a> {
    text: &'a str,
    tokens: Vec<Token>,
    at: usize,
}

impl<'a> Reader<'a> {
    fn kind(&self) -> TokenKind {
        self.tokens.get(self.at).map_or(TokenKind::End, |token| token.kind)
    }

    fn take(&mut self) -> &'a str {
        let token = self.tokens.get(self.at);
        self.at += 1;
        token
            .and_then(|token| self.text.get(token.start as usize..token.end as usize))
            .unwrap_or("")
    }

    fn comments(&mut self) -> Vec<String> {
        let mut comments = Vec::new();
        while self.kind() == TokenKind::Comment {
            comments.push(comment(self.take()));
        }
        comments
    }

    fn at_line_end(&self) -> bool {
        matches!(self.kind(), TokenKind::Newline | TokenKind::End | TokenKind::BraceClose)
    }

    /// Reads statements up to, but not including, the closing brace or the end of the file.
    fn body(&mut self) -> Body<'a> {
        let mut body = Body::default();
        let mut newlines = 0;
        loop {
            match self.kind() {
                TokenKind::End | TokenKind::BraceClose => return body,
                TokenKind::Newline => {
                    self.take();
                    newlines += 1;
                    body.multiline = true;
                }
                TokenKind::Comment => {
                    let comments = self.comments();
                    let own_line = self.at_line_end() || comments.iter().any(|c| c.contains('\n'));
                    let first = body.items.is_empty() && !body.multiline;
                    if first && self.kind() == TokenKind::Newline {
                        body.head = comments;
                    } else if own_line {
                        let blank_before = newlines > 1;
                        let (kind, trailing) = (ItemKind::Comments(comments), Vec::new());
                        body.items.push(Item { blank_before, kind, trailing });
                        newlines = 0;
                    } else {
                        let lead = comments.into_iter().map(Piece::Comment).collect();
                        self.statement(&mut body, lead, newlines > 1);
                        newlines = 0;
                    }
                }
                _ => {
                    self.statement(&mut body, Vec::new(), newlines > 1);
                    newlines = 0;
                }
            }
        }
    }

    fn statement(&mut self, body: &mut Body<'a>, mut key: Vec<Piece<'a>>, blank_before: bool) {
        loop {
            match self.kind() {
                TokenKind::Comment => key.push(Piece::Comment(comment(self.take()))),
                kind @ (TokenKind::Name | TokenKind::Text) => {
                    key.push(Piece::Token(kind, self.take()));
                }
                _ => break,
            }
        }
        let mut kind = if self.kind() == TokenKind::BraceOpen {
            self.take();
            let inner = self.body();
            self.take();
            ItemKind::Block(key, inner)
        } else {
            // The `=`.
            self.take();
            ItemKind::Attribute(key, self.pieces(false))
        };
        let mut trailing = self.comments();
        if let ItemKind::Attribute(_, value) = &mut kind {
            trailing.splice(0..0, trailing_comments(value));
        }
        // A comma separates the pairs of an object. A comment after it belongs to the preceding pair.
        if self.kind() == TokenKind::Comma {
            self.take();
            let at = self.at;
            let after = self.comments();
            if self.at_line_end() {
                trailing.extend(after);
            } else {
                self.at = at;
            }
        }
        body.items.push(Item { blank_before, kind, trailing });
    }

    /// Reads an expression. Inside brackets, it continues across line breaks and commas.
    fn pieces(&mut self, in_brackets: bool) -> Vec<Piece<'a>> {
        use TokenKind::*;
        let mut pieces: Vec<Piece<'a>> = Vec::new();
        let mut newlines = 0;
        loop {
            let kind = self.kind();
            if kind == Newline && in_brackets {
                self.take();
                newlines += 1;
                continue;
            }
            if matches!(kind, End | ParenClose | BracketClose | BraceClose)
                || (!in_brackets && matches!(kind, Newline | Comma))
            {
                if newlines > 0 {
                    pieces.push(Piece::Break(false));
                }
                return pieces;
            }
            // A leading comma moves to the end of the previous line, unless that ends in a line comment.
            let line_comment =
                matches!(pieces.last(), Some(Piece::Comment(c)) if !c.starts_with("/*"));
            if newlines > 0 && (kind != Comma || line_comment) {
                pieces.push(Piece::Break(newlines > 1));
                newlines = 0;
            }
            match kind {
                Comment => pieces.push(Piece::Comment(comment(self.take()))),
                ParenOpen => {
                    let call = matches!(pieces.last(), Some(Piece::Token(Name, _)));
                    let bracket = if call { Bracket::Call } else { Bracket::Group };
                    pieces.push(self.elements(bracket));
                }
                BracketOpen => {
                    let list = self.elements(Bracket::List);
                    pieces.push(list);
                }
                BraceOpen => {
                    self.take();
                    let body = self.body();
                    self.take();
                    pieces.push(Piece::Object(body));
                }
                _ => {
                    let text = self.take();
                    pieces.push(Piece::Token(kind, text));
                }
            }
        }
    }

    fn elements(&mut self, bracket: Bracket) -> Piece<'a> {
        self.take();
        let pieces = self.pieces(true);
        self.take();
        Piece::Elements(bracket, pieces)
    }
}

/// Removes and returns the comments at the end of a value.
fn trailing_comments(value: &mut Vec<Piece<'_>>) -> Vec<String> {
    let mut comments = Vec::new();
    while let Some(Piece::Comment(_)) = value.last() {
        if let Some(Piece::Comment(text)) = value.pop() {
            comments.insert(0, text);
        }
    }
    comments
}
