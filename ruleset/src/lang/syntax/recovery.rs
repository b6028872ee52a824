//! Error recovery: where parsing resumes after an error.
//!
//! An error discards one statement, never the file: the parser skips to the likely start of the
//! next statement, so one run reports all errors.

use super::lexer::TokenKind;
use super::parser::Parser;

impl Parser<'_> {
    /// Skips to the likely start of the next statement, or to the block's closing brace. Errors in skipped
    /// tokens are not reported, because their statement has already failed.
    pub(crate) fn recover(&mut self) {
        use TokenKind::*;
        self.in_brackets = false;
        let mut depth = std::mem::take(&mut self.open_objects);
        if self.resume_at.take() == Some(self.token.start) {
            return;
        }
        // An unclosed bracket is often detected at the first token of the next statement.
        let line_start = self.slice(self.previous_end, self.token.start).contains('\n');
        if line_start && depth == 0 && self.begins_statement() {
            return;
        }
        loop {
            match self.token.kind {
                End => return,
                BraceOpen => depth += 1,
                BraceClose if depth == 0 => return,
                BraceClose => depth -= 1,
                _ => {}
            }
            let newline = self.token.kind == Newline;
            self.skip_token();
            if newline && self.begins_statement() {
                // An object's braces cannot hold a block: the object was never closed.
                let block = self.is_top_block_at_line_start();
                if depth == 0 || block {
                    return;
                }
            }
            if newline && depth == 0 && self.at(BraceClose) {
                return;
            }
        }
    }

    pub(crate) fn skip_token(&mut self) {
        self.previous_end = self.token.end;
        self.token = if self.stopped { self.eof_token() } else { self.lexer.next() };
        while self.token.kind == TokenKind::Bad {
            self.token = self.lexer.next();
        }
    }

    pub(crate) fn begins_statement(&self) -> bool {
        let token = self.token;
        if token.kind != TokenKind::Name {
            return false;
        }
        let next = self.peek().kind;
        matches!(next, TokenKind::Assign | TokenKind::Text | TokenKind::BraceOpen)
    }
}
