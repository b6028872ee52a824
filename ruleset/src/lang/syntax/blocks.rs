//! Parses blocks and their labels, and recovers from missing or extra braces.
//!
//! Indentation has no meaning in a well-formed file. If a brace is missing, indentation identifies
//! which one, so that the error is reported at the right position and parsing continues.

use super::lexer::{Token, TokenKind};
use super::literal;
use super::parser::{IndentHints, Parsed, Parser, TOP_BLOCKS};
use super::repair::is_block_keyword;
use super::tree::{NodeId, NodeKind};
use crate::lang::diagnostics::names;
use crate::lang::{Code, Diagnostic};

/// Blocks that hold no other blocks.
const LEAF_BLOCKS: [&str; 7] = ["entry", "pity", "emit", "broadcast", "budget", "expect", "column"];

/// Whether `word` is a block keyword.
pub(crate) fn is_block_start(word: &str) -> bool {
    is_block_keyword(word) || LEAF_BLOCKS.contains(&word)
}

/// Maximum indentation that is measured, in characters.
const INDENTATION_MAX: usize = 256;

impl Parser<'_> {
    pub(crate) fn block(&mut self) -> Parsed<NodeId> {
        let name = self.token;
        let mut children = vec![self.add(NodeKind::Name, name.start, name.end)?];
        self.advance();
        while matches!(self.token.kind, TokenKind::Text | TokenKind::Name) {
            let label = self.token;
            if label.kind == TokenKind::Name {
                if is_block_keyword(self.lexeme(name)) && self.peek().kind == TokenKind::Assign {
                    let mut lexer = self.lexer;
                    lexer.next();
                    // `entry ruby = {` has a label.
                    if lexer.next().kind != TokenKind::BraceOpen {
                        break;
                    }
                }
                let end = self.label_end(name, label);
                let word = self.slice(label.start, end).to_owned();
                let span = self.span(label.start, end);
                while self.token.end < end {
                    self.skip_token();
                }
                if !self.has_error() {
                    self.report(
                        Diagnostic::error(
                            Code::Labels,
                            span,
                            format!("the label {word} has no quotes"),
                        )
                        .cause("block labels are quoted to distinguish names from keywords")
                        .help(format!("write `{} \"{word}\" {{`", self.lexeme(name)))
                        .edit(span, format!("\"{word}\"")),
                    );
                }
            }
            let end = self.token.end;
            children.push(self.add(NodeKind::Text, label.start, end)?);
            self.advance();
        }
        let Some(braced) = self.open_brace(name) else {
            let labels = children.iter().skip(1).map(|id| self.tree.byte_range(*id));
            let labels: Vec<String> =
                labels.map(|(start, end)| literal::string(self.slice(start, end))).collect();
            self.failed_names.extend(labels);
            let open = self.token;
            let at = if open.kind == TokenKind::Newline {
                (name.start, self.previous_end)
            } else {
                (open.start, open.end)
            };
            return self.fail(
                Code::ExpectedToken,
                at,
                format!("the block `{}` has no `{{` on this line", self.lexeme(name)),
                "a block's opening `{` must be on the same line as its header",
                match open.kind {
                    TokenKind::Colon => {
                        "write `{` in place of the `:`, and `}` below the block's last line"
                    }
                    _ => "add `{`, or write `name = value` if an attribute was meant",
                },
            );
        };
        let header = (name.start, if braced { self.token.end } else { self.previous_end });
        let id = self.add(NodeKind::Block, header.0, header.1)?;
        self.enter()?;
        if braced {
            self.advance();
        }
        if matches!(self.token.kind, TokenKind::Newline | TokenKind::End) {
            self.body(Some(header), &mut children);
            self.begin_statement();
        } else if self.at(TokenKind::BraceClose) {
            self.advance();
        } else {
            self.one_line_body(header, &mut children)?;
        }
        self.nesting -= 1;
        self.tree.set_children(id, &children);
        Ok(id)
    }

    /// Returns the end of an unquoted label. Outcome labels may contain dots.
    fn label_end(&self, name: Token, label: Token) -> u32 {
        let rest = self.slice(label.end, self.text.len() as u32);
        let dotted = |c: char| c.is_ascii_alphanumeric() || c == '_' || c == '.';
        let length = rest.find(|c| !dotted(c)).unwrap_or(rest.len());
        let is_complete = rest.get(length..).is_some_and(|more| !more.starts_with(['-', '"']));
        let (end, outcome) = (label.end + length as u32, ["emit", "broadcast", "expect"]);
        match outcome.contains(&self.lexeme(name)) && is_complete {
            true if names::is_dotted(self.slice(label.start, end)) => end,
            _ => label.end,
        }
    }

    /// Advances to the `{` of the block that starts at `name`, and reports a missing or misplaced brace.
    /// Returns true if the brace is the current token, false if it is missing and the body starts here, and
    /// `None` if this is not a block.
    fn open_brace(&mut self, name: Token) -> Option<bool> {
        use TokenKind::*;
        let token = self.token;
        let header = self.slice(name.start, self.previous_end);
        let (message, help, edit, braced) = match token.kind {
            BraceOpen => return Some(true),
            Assign if self.peek().kind == BraceOpen => (
                format!("`=` between `{header}` and its `{{`"),
                format!("remove the `=`: write `{header} {{`"),
                (self.span(token.start, token.end), ""),
                true,
            ),
            Newline => {
                let next = self.after_newlines();
                let braced = next.kind == BraceOpen;
                if !(braced || self.is_inside(name, next)) {
                    return None;
                }
                let end = if braced { next.end } else { self.previous_end };
                (
                    format!("the block `{}` has no `{{` on this line", self.lexeme(name)),
                    format!("write `{header} {{`"),
                    (self.span(self.previous_end, end), " {"),
                    braced,
                )
            }
            Name if self.peek().kind == Assign => (
                format!("`{{` is missing after `{header}`"),
                format!("write `{header} {{`"),
                (self.span(self.previous_end, self.previous_end), " {"),
                false,
            ),
            _ => return None,
        };
        if !self.has_error() {
            let span = match token.kind {
                Assign => self.span(token.start, token.end),
                _ => self.span(name.start, self.previous_end),
            };
            self.report(
                Diagnostic::error(Code::ExpectedToken, span, message)
                    .cause("a block's opening `{` must be on the same line as its header")
                    .help(help)
                    .edit(edit.0, edit.1),
            );
        }
        if braced {
            self.advance();
            self.skip_newlines();
        }
        Some(braced)
    }

    /// Peeks at the next token after any newlines. Invalid tokens are skipped without a diagnostic.
    pub(crate) fn after_newlines(&self) -> Token {
        let mut lexer = self.lexer;
        loop {
            let token = lexer.next();
            if !matches!(token.kind, TokenKind::Newline | TokenKind::Bad) {
                return token;
            }
        }
    }

    /// Whether the next line looks like a YAML list item.
    pub(crate) fn yaml_list_follows(&self) -> bool {
        let next = self.after_newlines();
        next.kind == TokenKind::Minus && self.slice(next.end, next.end + 1) == " "
    }

    /// Whether the statement at `token` is indented deeper than the block at `name`.
    fn is_inside(&self, name: Token, token: Token) -> bool {
        let is_deeper = match (self.indentation(name.start), self.indentation(token.start)) {
            (Some(outer), Some(inner)) => inner > outer,
            _ => false,
        };
        is_deeper && token.kind == TokenKind::Name
    }

    /// Returns the indentation of the token at offset `at`, or `None` if it is not the first on its line.
    pub(crate) fn indentation(&self, at: u32) -> Option<usize> {
        let before = self.slice(0, at).bytes().rev();
        let count = before.take(INDENTATION_MAX).take_while(|b| matches!(b, b' ' | b'\t')).count();
        let start = (at as usize).checked_sub(count + 1);
        start.is_none_or(|at| self.slice(at as u32, at as u32 + 1) == "\n").then_some(count)
    }

    /// Whether the current `}` is indented less than the block that it closes.
    pub(crate) fn is_close_dedented(&self, open: (u32, u32)) -> bool {
        match (self.indentation(self.token.start), self.indentation(open.0)) {
            (Some(end), Some(start)) => end < start,
            _ => false,
        }
    }

    /// Whether the current `}` appears to close its block too early: it is indented deeper than the block's
    /// header, and the next statement is indented at least as deep as the brace.
    pub(crate) fn closes_early(&self, open: (u32, u32)) -> bool {
        let next = self.after_newlines();
        let indentations = (
            self.indentation(self.token.start),
            self.indentation(open.0),
            self.indentation(next.start),
        );
        match indentations {
            (Some(end), Some(start), Some(next_start)) => {
                end > start && next_start >= end && next.kind == TokenKind::Name
            }
            _ => false,
        }
    }

    /// Reports an unmatched `}`, and points to the likely extra brace if indentation identifies it.
    pub(crate) fn report_unmatched_close(&mut self, token: Token) {
        let span = self.span(token.start, token.end);
        let error = Diagnostic::error(Code::UnexpectedClosing, span, "this `}` closes nothing")
            .cause("every block before it is closed already");
        let error = match self.early_close.take() {
            Some((open, brace)) => error
                .label(self.span(open.0, open.1), "this block appears to continue")
                .label(self.span(brace.0, brace.1), "but this `}` closes it")
                .help("remove the over-indented `}`"),
            None => error.help(
                "look above for a block that was closed too early, or is missing its header `kind \"name\" {`; else remove it",
            ),
        };
        if !self.has_error() {
            self.report(error);
        }
    }

    /// Whether the current token starts a sibling of the open leaf block: a header such as `entry "x" {` that
    /// is indented no deeper.
    pub(crate) fn is_sibling(&self, open: (u32, u32)) -> bool {
        let token = self.token;
        if self.indent_hints == IndentHints::Ignored
            || token.kind != TokenKind::Name
            || !LEAF_BLOCKS.contains(&self.lexeme(token))
        {
            return false;
        }
        let header = self.slice(open.0, open.1);
        let outer = header.split([' ', '\t', '"', '{']).next().unwrap_or("");
        let not_deeper = match (self.indentation(open.0), self.indentation(token.start)) {
            (Some(outer), Some(inner)) => inner <= outer,
            _ => false,
        };
        LEAF_BLOCKS.contains(&outer) && not_deeper && self.peek().kind == TokenKind::Text
    }

    /// Reports that the block at `open` is still unclosed at the declaration `before`, or at the end of the
    /// file.
    pub(crate) fn report_unclosed(&mut self, open: (u32, u32), before: Option<Token>) {
        if self.stopped {
            return;
        }
        // An under-indented `}` was meant for an outer block, so blame the inner block that consumed it.
        let open = self.dedented_close.filter(|inner| inner.0 > open.0).unwrap_or(open);
        let span = self.span(open.0, open.1);
        let mut diagnostic =
            Diagnostic::error(Code::UnclosedBlock, span, "this block has no closing `}`")
                .cause("the block is still open at the next declaration or at the end of the file")
                .help("add a `}` on a line of its own after the block's last line");
        if let Some(token) = before {
            let span = self.span(token.start, token.end);
            diagnostic = diagnostic.label(span, "this declaration begins inside the open block");
        }
        self.report(diagnostic);
    }

    /// Whether the current token starts a top-level block, such as `rule "x"`.
    pub(crate) fn is_top_block(&self) -> bool {
        self.at(TokenKind::Name)
            && TOP_BLOCKS.contains(&self.lexeme(self.token))
            && self.peek().kind == TokenKind::Text
    }

    /// Whether a top-level block starts at column 0, which suggests that the open block is unclosed.
    pub(crate) fn is_top_block_at_line_start(&self) -> bool {
        let start = self.token.start;
        let line_start = start == 0 || self.slice(start - 1, start) == "\n";
        line_start && self.is_top_block()
    }
}
