//! Parses lists and objects, and locates missing brackets.
//!
//! Indentation has no meaning in well-formed input. If a bracket is missing, indentation identifies the
//! line that it should precede, so that the rest parses correctly.

use super::blocks::is_block_start;
use super::lexer::{Lexer, Token, TokenKind};
use super::parser::{Failed, IndentHints, Parsed, Parser};
use super::tree::{NodeId, NodeKind};
use crate::lang::diagnostics::names;
use crate::lang::{Code, Diagnostic};

/// Attributes whose value is an object, `{ name = value }`.
const OBJECT_ATTRIBUTES: [&str; 9] =
    ["fields", "trigger", "params", "rates", "active", "pity", "payload", "loot", "misses"];

/// Maximum length of an attribute that is rescanned for each `=` in it.
const ATTRIBUTE_BYTES_MAX: u32 = 4_096;

/// Parser state to backtrack to.
#[derive(Clone, Copy)]
struct Checkpoint<'a> {
    lexer: Lexer<'a>,
    token: Token,
    previous_end: u32,
    /// Number of errors up to and including `token`.
    errors: usize,
}

impl<'a> Parser<'a> {
    pub(crate) fn list(&mut self) -> Parsed<NodeId> {
        let open = self.token;
        self.enter()?;
        let outer = self.set_in_brackets(true);
        self.advance();
        self.reject_for()?;
        let mut children = Vec::new();
        while !self.at(TokenKind::BracketClose) {
            if self.is_dedented(self.token) && self.begins_statement() {
                return self.unclosed_bracket((open, "]"), self.token);
            }
            children.push(self.expression()?);
            if self.at(TokenKind::Comma) {
                self.advance();
            } else if !(self.is_dedented(self.token) && self.begins_statement()) {
                break;
            }
        }
        self.close(open.start, TokenKind::BracketClose, "]", outer)?;
        self.nesting -= 1;
        let id = self.add(NodeKind::List, open.start, self.previous_end)?;
        self.tree.set_children(id, &children);
        Ok(id)
    }

    pub(crate) fn object(&mut self) -> Parsed<NodeId> {
        let open = self.token;
        self.enter()?;
        let outer = self.set_in_brackets(false);
        self.open_objects += 1;
        self.advance();
        self.skip_newlines();
        self.reject_for()?;
        let mut children = Vec::new();
        let had_error = self.has_error();
        // The first line that is not indented past the attribute. A missing `}` probably precedes it.
        let mut outside = None;
        loop {
            let dedented = matches!(
                (self.indentation(self.attribute.0), self.indentation(self.token.start)),
                (Some(outer), Some(end)) if end < outer
            );
            match (self.at(TokenKind::BraceClose), outside) {
                // Indentation only matters once a brace is known to be missing.
                (true, Some(start)) if self.indent_hints == IndentHints::Objects && dedented => {
                    return self.unclosed_before(open, start);
                }
                (true, _) => break,
                (false, _) => {}
            }
            if !had_error {
                self.begin_statement();
            }
            let name = self.token;
            if outside.is_none() && self.is_dedented(name) {
                outside = Some(self.checkpoint());
            }
            // A `{` after an element means that the previous row's object was not closed.
            let before = self.slice(open.end, name.start).trim_end();
            let row = name.kind == TokenKind::BraceOpen && !before.is_empty();
            if row && !self.has_error() {
                self.open_objects = 0;
                self.report(
                    Diagnostic::error(
                        Code::UnclosedBracket,
                        self.span(name.start, name.end),
                        "expected `}`, found `{`",
                    )
                    .label(self.span(open.start, open.end), "this bracket is still open")
                    .cause("an object contains only `name = value` pairs, so it must end before this `{`")
                    .help("add `}` at the end of the previous row, before its comma"),
                );
                return Err(Failed);
            }
            // The keys of `schemas` are globs.
            let is_glob = name.kind == TokenKind::Text && self.attribute_name() == "schemas";
            if name.kind != TokenKind::Name && !is_glob {
                return self.fail(
                    Code::ExpectedToken,
                    (name.start, name.end),
                    format!("expected a name, found {}", self.describe_token()),
                    "an object contains only `name = value` pairs",
                    match name.kind {
                        TokenKind::Text
                            if matches!(
                                self.peek().kind,
                                TokenKind::Comma | TokenKind::BraceClose
                            ) =>
                        {
                            "write a list between `[` and `]`"
                        }
                        TokenKind::Text => "write `name = value`, without quotes around the name",
                        _ => "write `name = value`",
                    },
                );
            }
            if self.begins_block(name) {
                return self.unclosed_before(open, outside.unwrap_or_else(|| self.checkpoint()));
            }
            let kind = if is_glob { NodeKind::Text } else { NodeKind::Name };
            let name_id = self.add(kind, name.start, name.end)?;
            self.advance();
            if self.at(TokenKind::Colon) {
                self.report_colon(name, self.token);
                self.token.kind = TokenKind::Assign;
            }
            if !self.at(TokenKind::Assign) {
                return self.expected_assign(open, name);
            }
            self.advance();
            let value = self.expression()?;
            let value = match self.peek().kind {
                // What follows a comma here is a name.
                TokenKind::Number => self.reject_comma_number(value)?,
                _ => value,
            };
            let id = self.add(NodeKind::Attribute, name.start, self.previous_end)?;
            self.tree.set_children(id, &[name_id, value]);
            children.push(id);
            let mut separated = false;
            if self.at(TokenKind::Comma) {
                self.advance();
                separated = true;
            }
            if self.at(TokenKind::Newline) {
                self.skip_newlines();
                separated = true;
            }
            if !separated {
                break;
            }
        }
        self.close(open.start, TokenKind::BraceClose, "}", outer)?;
        self.open_objects -= 1;
        self.nesting -= 1;
        let id = self.add(NodeKind::Object, open.start, self.previous_end)?;
        self.tree.set_children(id, &children);
        Ok(id)
    }

    /// Whether `name` starts a block on a dedented line, which implies an unclosed object.
    fn begins_block(&self, name: Token) -> bool {
        is_block_start(self.lexeme(name))
            && matches!(self.peek().kind, TokenKind::Text | TokenKind::BraceOpen)
            && self.is_dedented(name)
    }

    /// Whether `token` starts a line that is not indented past the current attribute.
    fn is_dedented(&self, token: Token) -> bool {
        match (self.indentation(self.attribute.0), self.indentation(token.start)) {
            (Some(outer), Some(inner)) => inner <= outer,
            _ => false,
        }
    }

    fn checkpoint(&self) -> Checkpoint<'a> {
        Checkpoint {
            lexer: self.lexer,
            token: self.token,
            previous_end: self.previous_end,
            errors: self.errors.len(),
        }
    }

    /// Reports the object at `open` as unclosed and backtracks to `start`. Later errors are discarded,
    /// because that text is parsed again.
    fn unclosed_before<T>(&mut self, open: Token, start: Checkpoint<'a>) -> Parsed<T> {
        (self.lexer, self.token) = (start.lexer, start.token);
        self.previous_end = start.previous_end;
        self.errors.truncate(start.errors);
        self.unclosed_bracket((open, "}"), start.token)
    }

    /// Reports the bracket `open` as unclosed, and resumes at the statement that starts with `name`.
    fn unclosed_bracket<T>(&mut self, (open, closer): (Token, &str), name: Token) -> Parsed<T> {
        if !self.has_error() {
            let span = self.span(name.start, name.end);
            let message = format!("expected `{closer}`, found {}", self.describe_token());
            self.report(
                Diagnostic::error(Code::UnclosedBracket, span, message)
                    .label(self.span(open.start, open.end), "this bracket is still open")
                    .cause("the indentation suggests that this line is outside the brackets")
                    .help(format!("add `{closer}` on the line before")),
            );
        }
        self.resume_at = Some(name.start);
        Err(Failed)
    }

    /// Reports a missing `=` after a key of the object at `open`. If the line looks like a block header, the
    /// help also suggests closing the object.
    fn expected_assign<T>(&mut self, open: Token, name: Token) -> Parsed<T> {
        if self.has_error() {
            return Err(Failed);
        }
        let word = self.lexeme(name).to_owned();
        let is_keyword = self.indentation(name.start).is_some() && is_block_start(&word);
        let block = matches!(self.token.kind, TokenKind::Text | TokenKind::BraceOpen);
        let span = self.span(self.token.start, self.token.end);
        let message = format!("expected `=`, found {}", self.describe_token());
        let diagnostic = Diagnostic::error(Code::ExpectedToken, span, message)
            .cause("an object contains only `name = value` pairs");
        let pair = self.span(open.start, open.end);
        self.report(match is_keyword && block {
            false => diagnostic.help(format!("write `{word} = value`")),
            true => diagnostic
                .label(pair, "these braces are still open")
                .help(format!("end the braces that are open with `}}`, or write `{word} = value`")),
        });
        Err(Failed)
    }

    /// Consumes the bracket that closes `open`, and restores the newline mode to `outer`.
    pub(crate) fn close(
        &mut self,
        open: u32,
        kind: TokenKind,
        text: &str,
        outer: bool,
    ) -> Parsed<()> {
        self.set_in_brackets(outer);
        if self.at(kind) {
            self.advance();
            return Ok(());
        }
        if self.has_error() {
            return Err(Failed);
        }
        let token = self.token;
        let (span, pair) = (self.span(token.start, token.end), self.span(open, open + 1));
        let message = format!("expected `{text}`, found {}", self.describe_token());
        let starts_value =
            matches!(token.kind, TokenKind::Name | TokenKind::Text | TokenKind::Number)
                || token.kind == TokenKind::BraceOpen;
        let starts_pair = token.kind == TokenKind::Name && self.peek().kind == TokenKind::Assign;
        let last = self.last_word();
        let ranged_type = ["int", "decimal", "duration"].into_iter().find(|ty| *ty == last);
        // `values = (a, b)`
        let lists = ["values", "count", "rolls", "range"];
        let lists = lists.contains(&self.attribute_name());
        let listed = self.slice(self.attribute.1, open).trim_start().strip_prefix('=');
        let listed = lists && listed.is_some_and(|gap| gap.trim().is_empty());
        let help = match (kind, ranged_type) {
            (TokenKind::ParenClose, _) if listed && token.kind == TokenKind::Comma => {
                "write a list between `[` and `]`".to_owned()
            }
            (_, Some(ty)) if token.kind == TokenKind::Number => {
                format!("a type takes its range in parentheses, as in `{ty}(1, 100)`")
            }
            (TokenKind::BraceClose, _) if starts_pair => {
                format!("add a comma before `{}`, or `}}`", self.lexeme(token))
            }
            (TokenKind::BracketClose, _) if starts_value => {
                format!("add a comma before `{}`, or `]`", self.lexeme(token))
            }
            _ if self.slice(self.previous_end, token.start).contains('\n') => {
                format!("add `{text}` above, or the comma or operator that is missing")
            }
            _ => format!("add `{text}`, or the comma or operator that is missing"),
        };
        self.report(
            Diagnostic::error(Code::UnclosedBracket, span, message)
                .label(pair, "this bracket is still open")
                .cause("brackets come in pairs; elements are separated by commas")
                .help(help),
        );
        Err(Failed)
    }

    /// Returns the identifier or path before the current token, or an empty string.
    pub(crate) fn last_word(&self) -> &'a str {
        let before = self.slice(self.attribute.1, self.previous_end);
        before
            .rsplit(|c: char| !(c.is_ascii_alphanumeric() || "_.".contains(c)))
            .next()
            .unwrap_or("")
    }

    /// Whether the current `=` follows a key in an object-valued attribute whose braces were omitted.
    pub(crate) fn is_missing_braces(&self) -> bool {
        let attribute = self.attribute_name();
        OBJECT_ATTRIBUTES.contains(&attribute)
            && names::is_name(self.last_word())
            && self.previous_end - self.attribute.1 <= ATTRIBUTE_BYTES_MAX
            && self.is_balanced('(', ')')
    }

    /// Whether the `open` and `close` brackets of the current attribute are balanced so far.
    fn is_balanced(&self, open: char, close: char) -> bool {
        let before = self.slice(self.attribute.1, self.previous_end);
        before.matches(open).count() == before.matches(close).count()
    }

    /// Reports an object without braces. If it was written as a list, skips to the end of the list.
    pub(crate) fn report_missing_braces<T>(&mut self) -> Parsed<T> {
        let attribute = self.attribute_name();
        let (token, list) = (self.token, !self.is_balanced('[', ']'));
        // `pity` and `misses` are nested objects, keyed by table and then by entry.
        let nested = self.open_objects == 1 && matches!(attribute, "pity" | "misses");
        let failed = self.fail(
            Code::ExpectedToken,
            (token.start, token.end),
            format!("unexpected `=` in the value of `{attribute}`"),
            "`name = value` pairs must be enclosed in `{` and `}`",
            match (list, self.open_objects == 0 || nested) {
                (true, _) => "write `{` and `}` instead of the brackets around them",
                (_, true) => "write `{` before the preceding name, and `}` after the last value",
                (_, false) => "write one value, or add a comma before the preceding name",
            },
        );
        let mut braces = 0_u32;
        while list && !self.at(TokenKind::End) {
            match self.token.kind {
                TokenKind::BracketClose => {
                    self.skip_token();
                    break;
                }
                TokenKind::BraceOpen => braces += 1,
                TokenKind::BraceClose if braces == 0 => break,
                TokenKind::BraceClose => braces -= 1,
                TokenKind::Name if self.is_dedented(self.token) => break,
                _ => {}
            }
            self.skip_token();
        }
        if list {
            self.resume_at = Some(self.token.start);
        }
        let on_own_line = self.open_objects == 0 && self.indentation(self.attribute.0).is_some();
        if !list && on_own_line && self.line_ends_object() {
            self.open_objects = 1;
        }
        failed
    }

    /// Whether the `}` that ends the line belongs to a `{` that is missing on it, and not to the block.
    fn line_ends_object(&self) -> bool {
        use TokenKind::*;
        let (mut lexer, mut token, mut last) = (self.lexer, self.token, self.token.kind);
        while !matches!(token.kind, Newline | End | BraceOpen) {
            last = token.kind;
            token = lexer.next();
        }
        if token.kind == BraceOpen || last != BraceClose {
            return false;
        }
        while token.kind == Newline {
            token = lexer.next();
        }
        token.kind == BraceClose
            || self.indentation(token.start) >= self.indentation(self.attribute.0)
    }
}
