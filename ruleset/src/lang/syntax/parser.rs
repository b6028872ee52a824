//! The statement parser. Expressions are in `expressions`, and error recovery in `recovery`.

use super::error_regions::ErrorRegions;
use super::lexer::{Lexer, Token, TokenKind};
use super::tree::{NodeId, NodeKind, Tree};
use super::{foreign, lex_errors, repair};
use crate::lang::limits::{ERROR_COUNT_MAX, NESTING_MAX, TREE_BYTES_MAX};
use crate::lang::{Code, Diagnostic, Span};

/// An error was reported, and the statement is abandoned.
#[derive(Debug)]
pub(crate) struct Failed;

pub(crate) type Parsed<T> = Result<T, Failed>;

/// Top-level block kinds. Inside another block, one of these in the first column implies a missing brace.
pub(crate) const TOP_BLOCKS: [&str; 15] = [
    "ruleset",
    "enum",
    "trigger",
    "param",
    "counter",
    "condition",
    "timer",
    "loot_table",
    "rule",
    "test",
    "import",
    "data_table",
    "files",
    "audience",
    "experiment",
];

/// Nested block kinds.
pub(crate) const INNER_BLOCKS: [&str; 7] =
    ["entry", "pity", "emit", "broadcast", "budget", "override", "column"];

pub(crate) struct Parser<'a> {
    pub(crate) text: &'a str,
    file: u32,
    pub(crate) lexer: Lexer<'a>,
    pub(crate) token: Token,
    /// End of the token before `token`.
    pub(crate) previous_end: u32,
    /// Whether the parser is inside parentheses or square brackets, where newlines are skipped.
    pub(crate) in_brackets: bool,
    pub(crate) nesting: u32,
    /// Number of open objects in the current statement.
    pub(crate) open_objects: u32,
    /// Offset of the statement at which to resume after an unclosed bracket.
    pub(crate) resume_at: Option<u32>,
    /// Byte range of the current attribute's name.
    pub(crate) attribute: (u32, u32),
    pub(crate) operators: OperatorCount,
    pub(crate) tree: Tree,
    pub(crate) errors: Vec<Diagnostic>,
    /// Error count before the current statement. Only the first error of a statement is reported.
    errors_before: usize,
    /// Labels of blocks that failed to parse.
    pub(crate) failed_names: Vec<String>,
    /// Top-level statements that failed to parse, partly or completely.
    pub(crate) error_regions: ErrorRegions,
    /// Whether part of the current top-level statement failed to parse.
    top_failed: bool,
    /// Start of the last top-level block of a known kind.
    top_start: u32,
    /// Start of the current top-level statement.
    pub(crate) statement_start: u32,
    /// See `is_sibling`.
    pub(crate) indent_hints: IndentHints,
    /// Start of the declaration that follows a block already reported as unclosed.
    unclosed_before: Option<u32>,
    /// Header of a block in the current top-level statement whose `}` is indented less than the header.
    pub(crate) dedented_close: Option<(u32, u32)>,
    /// Header and `}` of a block, since the last declaration began, whose `}` is indented more than the
    /// header.
    pub(crate) early_close: Option<((u32, u32), (u32, u32))>,
    /// Whether parsing stopped at the tree size limit or the error limit.
    pub(crate) stopped: bool,
    /// Byte ranges of the properly terminated top-level `test` blocks.
    tests: Vec<(u32, u32)>,
}

/// The number of binary operators on a path through an expression, counted as other HCL tools do.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct OperatorCount {
    /// Operators in the current unparenthesized chain.
    pub(crate) chain: u32,
    /// The maximum count within any operand.
    pub(crate) operand: u32,
}

impl OperatorCount {
    pub(crate) fn total(self) -> u32 {
        self.chain + self.operand
    }
}

pub(crate) struct Parse {
    pub(crate) tree: Tree,
    pub(crate) errors: Vec<Diagnostic>,
    /// Labels of blocks that failed to parse.
    pub(crate) failed_names: Vec<String>,
    pub(crate) error_regions: ErrorRegions,
    /// Sorted byte ranges of the properly terminated tests. Their errors affect nothing outside them.
    pub(crate) tests: Vec<(u32, u32)>,
}

/// The extent to which error recovery uses indentation to locate a missing brace.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum IndentHints {
    Ignored,
    /// Decides which of two blocks is unclosed.
    Blocks,
    /// Also decides between an object and its enclosing block.
    Objects,
}

/// Parses one file of at most [`crate::lang::limits::SOURCE_BYTES_MAX`] bytes, in linear time. Lines after a
/// possibly unclosed object are reparsed at most `NESTING_MAX` times.
pub(crate) fn parse(text: &str, file: u32) -> Parse {
    let parse = parse_once(text, file, IndentHints::Ignored);
    // Indentation is used only after a brace is known to be missing, so it never affects validity.
    if parse.errors.iter().all(|error| error.code != Code::UnclosedBlock) {
        return parse;
    }
    let blocks = parse_once(text, file, IndentHints::Blocks);
    let objects = parse_once(text, file, IndentHints::Objects);
    // A valid but oddly indented object causes extra errors with `IndentHints::Objects`.
    if objects.errors.len() <= blocks.errors.len() { objects } else { blocks }
}

fn parse_once(text: &str, file: u32, indent_hints: IndentHints) -> Parse {
    let mut parser = Parser {
        text,
        file,
        lexer: Lexer::new(text),
        token: Token { kind: TokenKind::Newline, start: 0, end: 0, error: None },
        previous_end: 0,
        in_brackets: false,
        nesting: 0,
        open_objects: 0,
        resume_at: None,
        attribute: (0, 0),
        operators: OperatorCount::default(),
        tree: Tree::new(text.len() as u32),
        errors: Vec::new(),
        errors_before: 0,
        failed_names: Vec::new(),
        error_regions: ErrorRegions::default(),
        top_failed: false,
        top_start: 0,
        statement_start: 0,
        indent_hints,
        unclosed_before: None,
        dedented_close: None,
        early_close: None,
        stopped: false,
        tests: Vec::new(),
    };
    parser.advance();
    let mut statements = Vec::new();
    parser.body(None, &mut statements);
    parser.tree.set_children(Tree::ROOT, &statements);
    if parser.stopped {
        parser.error_regions.truncate(parser.statement_start);
    }
    let Parser { tree, errors, failed_names, error_regions, tests, .. } = parser;
    Parse { tree, errors, failed_names, error_regions, tests }
}

impl<'a> Parser<'a> {
    pub(crate) fn slice(&self, start: u32, end: u32) -> &'a str {
        self.text.get(start as usize..end as usize).unwrap_or("")
    }

    pub(crate) fn attribute_name(&self) -> &'a str {
        self.slice(self.attribute.0, self.attribute.1)
    }

    pub(crate) fn lexeme(&self, token: Token) -> &'a str {
        self.slice(token.start, token.end)
    }

    pub(crate) fn span(&self, start: u32, end: u32) -> Span {
        Span { file: self.file, start, end }
    }

    pub(crate) fn report(&mut self, diagnostic: Diagnostic) {
        if self.stopped {
            return;
        }
        self.errors.push(diagnostic);
        if self.errors.len() >= ERROR_COUNT_MAX {
            let span = self.span(self.token.start, self.token.end);
            self.errors.push(
                Diagnostic::error(
                    Code::TooManyErrors,
                    span,
                    format!("more than {ERROR_COUNT_MAX} errors; the rest of the file is not read"),
                )
                .cause("the compiler's memory and time are bounded")
                .help("correct those above and run the check again"),
            );
            self.stopped = true;
            self.token = self.eof_token();
        }
    }

    /// Whether the current statement already has an error, so that follow-on errors are suppressed.
    pub(crate) fn has_error(&self) -> bool {
        self.errors.len() > self.errors_before
    }

    /// Marks the last error as fully recovered, so that the statement's next error is reported too.
    pub(crate) fn mark_recovered(&mut self) {
        self.errors_before += 1;
    }

    /// Abandons the statement, and reports an error unless the statement already has one.
    pub(crate) fn fail<T>(
        &mut self,
        code: Code,
        (start, end): (u32, u32),
        message: impl Into<String>,
        cause: &str,
        help: impl Into<String>,
    ) -> Parsed<T> {
        if !self.has_error() {
            let span = self.span(start, end);
            self.report(Diagnostic::error(code, span, message).cause(cause).help(help));
        }
        Err(Failed)
    }

    /// Starts a statement at the current token. A lexer error in that token counts as its first error.
    pub(crate) fn begin_statement(&mut self) {
        self.errors_before =
            self.errors.len().saturating_sub(usize::from(self.token.error.is_some()));
    }

    pub(crate) fn eof_token(&self) -> Token {
        let end = self.text.len() as u32;
        Token { kind: TokenKind::End, start: end, end, error: None }
    }

    /// Advances to the next token, and reports any lexer errors.
    pub(crate) fn advance(&mut self) {
        self.previous_end = self.token.end;
        let before = self.token.kind;
        loop {
            if self.stopped {
                self.token = self.eof_token();
                return;
            }
            self.token = self.lexer.next();
            if self.token.error.is_some() && self.is_in_param_value() {
                self.token = self.lexer.relex_as_prose(self.token);
            }
            if let Some(lex_error) = self.token.error {
                let (start, end) = (lex_error.start, lex_error.end);
                let (span, text) = (self.span(start, end), self.slice(start, end));
                if foreign::is_conflict_marker(text) {
                    // Neither side of the merge conflict was parsed.
                    self.error_regions.truncate(self.statement_start);
                }
                self.report(match text.starts_with(';') {
                    true => self.semicolon_error(end, span),
                    false => lex_errors::describe(lex_error.code, span, text, self.slice(0, start)),
                });
                if foreign::dash_comment(text).is_some() && before.ends_value() {
                    self.mark_recovered();
                }
            }
            let skip = self.token.kind == TokenKind::Bad
                || (self.in_brackets && self.token.kind == TokenKind::Newline);
            if !skip {
                return;
            }
        }
    }

    /// Whether a `default` or an override's `value` is being read, whose strings may hold any text.
    fn is_in_param_value(&self) -> bool {
        matches!(self.attribute_name(), "default" | "value")
            && self.slice(self.statement_start, self.attribute.0).starts_with("param")
    }

    /// Whether the current token follows a block that was reported as unclosed.
    pub(crate) fn follows_unclosed(&self) -> bool {
        self.unclosed_before == Some(self.token.start)
    }

    /// Returns the next token without reporting its errors.
    pub(crate) fn peek(&self) -> Token {
        let mut lexer = self.lexer;
        loop {
            let token = lexer.next();
            let skip = token.kind == TokenKind::Bad
                || (self.in_brackets && token.kind == TokenKind::Newline);
            if !skip {
                return token;
            }
        }
    }

    pub(crate) fn at(&self, kind: TokenKind) -> bool {
        self.token.kind == kind
    }

    /// Sets whether newlines are skipped, and returns the previous setting. Call this before advancing to the
    /// first affected token.
    pub(crate) fn set_in_brackets(&mut self, in_brackets: bool) -> bool {
        std::mem::replace(&mut self.in_brackets, in_brackets)
    }

    pub(crate) fn skip_newlines(&mut self) {
        while self.at(TokenKind::Newline) {
            self.advance();
        }
    }

    /// Adds a node. Stops the parser if the tree is full.
    pub(crate) fn add(&mut self, kind: NodeKind, start: u32, end: u32) -> Parsed<NodeId> {
        if let Some(id) = self.tree.add(kind, start, end) {
            return Ok(id);
        }
        let span = self.span(start, end);
        let help = match self.text.get(self.attribute.0 as usize..self.attribute.1 as usize) {
            Some("players") if self.in_brackets => {
                "a file holds about 6,500 players; split the list into audiences in separate files, each with its own override, or use a `share`"
            }
            _ => "move some declarations to another file; the rule set stays the same",
        };
        self.report(
            Diagnostic::error(
                Code::TreeTooLarge,
                span,
                format!(
                    "the syntax tree of this file reaches its limit of {TREE_BYTES_MAX} bytes here"
                ),
            )
            .cause("the compiler's memory is bounded for every file")
            .help(help),
        );
        self.stopped = true;
        self.token = self.eof_token();
        Err(Failed)
    }

    /// Increments the nesting depth. Pair each successful call with `self.nesting -= 1`.
    pub(crate) fn enter(&mut self) -> Parsed<()> {
        if self.nesting >= NESTING_MAX {
            let token = self.token;
            return self.fail(
                Code::NestingTooDeep,
                (token.start, token.end),
                format!("this is nested deeper than {NESTING_MAX} levels"),
                "blocks, brackets, `!`, `-` and `?:` can only be nested up to a limit",
                "name an inner part as a condition and refer to it",
            );
        }
        self.nesting += 1;
        Ok(())
    }

    /// Parses statements up to the end of the file, or up to the `}` of the block whose header is `open`.
    pub(crate) fn body(&mut self, open: Option<(u32, u32)>, statements: &mut Vec<NodeId>) {
        loop {
            self.skip_newlines();
            let token = self.token;
            match (token.kind, open) {
                (TokenKind::End, None) => return,
                (TokenKind::End, Some(open)) => {
                    self.report_unclosed(open, None);
                    self.push_error_node(statements);
                    return;
                }
                (TokenKind::BraceClose, Some(open)) => {
                    if self.is_close_dedented(open) {
                        self.dedented_close.get_or_insert(open);
                    }
                    if self.closes_early(open) {
                        self.early_close.get_or_insert((open, (token.start, token.end)));
                    }
                    self.advance();
                    return;
                }
                (TokenKind::BraceClose, None) => {
                    self.begin_statement();
                    // The closing brace of an abandoned block is not a separate error.
                    if !self.error_regions.ends_at(self.previous_end) {
                        self.report_unmatched_close(token);
                    }
                    self.advance();
                    // The previous block may have been closed early, so treat it as incomplete.
                    self.error_regions.add(self.top_start, token.end);
                }
                (_, Some(open)) if self.is_top_block_at_line_start() || self.is_sibling(open) => {
                    self.report_unclosed(open, Some(token));
                    self.unclosed_before = Some(token.start);
                    self.push_error_node(statements);
                    return;
                }
                _ => {
                    let (nesting, objects) = (self.nesting, self.open_objects);
                    let start = token.start;
                    // Text after an abandoned statement may be part of that statement.
                    let orphaned = open.is_none() && {
                        let known = self.is_top_block();
                        if known {
                            self.top_start = start;
                        }
                        (self.top_failed, self.dedented_close) = (false, None);
                        if known {
                            self.early_close = None;
                        }
                        self.statement_start = start;
                        !known && self.error_regions.ends_at(self.previous_end)
                    };
                    let is_test = open.is_none() && self.lexeme(token) == "test";
                    let before = self.errors.len();
                    self.begin_statement();
                    match self.statement(false).and_then(|id| self.finish_line().map(|()| id)) {
                        Ok(id) => {
                            statements.push(id);
                            if is_test && self.is_terminated(before) {
                                self.tests.push((start, self.previous_end));
                            }
                        }
                        Err(Failed) => {
                            self.push_error_node(statements);
                            self.nesting = nesting;
                            self.recover();
                            self.open_objects = objects;
                        }
                    }
                    if open.is_none() && (self.top_failed || orphaned) {
                        self.error_regions.add(start, self.previous_end);
                    }
                }
            }
        }
    }

    /// Whether the block just parsed was properly terminated, based on the errors from index `before`.
    fn is_terminated(&self, before: usize) -> bool {
        let errors = self.errors.get(before..).unwrap_or_default();
        let unterminated = [Code::UnclosedBlock, Code::UnterminatedComment, Code::Heredoc];
        !self.stopped && errors.iter().all(|error| !unterminated.contains(&error.code))
    }

    pub(crate) fn push_error_node(&mut self, statements: &mut Vec<NodeId>) {
        self.top_failed = true;
        let at = self.previous_end;
        statements.extend(self.tree.add(NodeKind::Error, at, at));
    }

    /// Parses an attribute or a block.
    pub(crate) fn statement(&mut self, one_line: bool) -> Parsed<NodeId> {
        let name = self.token;
        if name.kind != TokenKind::Name {
            return self.not_a_statement();
        }
        let next = self.peek();
        if next.kind != TokenKind::Assign
            && let Some(help) = repair::keyword_help(self.lexeme(name))
        {
            return self.fail(
                Code::ExpectedStatement,
                (name.start, name.end),
                format!("`{}` does not begin a declaration", self.lexeme(name)),
                "rules have no statements: `when` decides whether a rule fires",
                help,
            );
        }
        match next.kind {
            TokenKind::Assign => self.attribute(true),
            _ if matches!(self.lexeme(name), "and" | "or" | "AND" | "OR") => {
                self.leading_operator()
            }
            _ if self.is_missing_assign(name, next) => {
                let word = self.lexeme(name);
                let message = format!("`=` is missing after `{word}`");
                if !self.has_error() {
                    self.report(
                        Diagnostic::error(
                            Code::ExpectedToken,
                            self.span(name.start, next.end),
                            message,
                        )
                        .cause("attributes are written `name = value`")
                        .help(format!("write `{word} = …`")),
                    );
                }
                self.attribute(false)
            }
            TokenKind::Text | TokenKind::BraceOpen | TokenKind::Name => {
                if one_line {
                    return self.fail(
                        Code::OneLineBlock,
                        (name.start, next.end),
                        "a one-line block cannot contain another block",
                        "as in HCL, a block on one line holds at most one attribute",
                        "start a new line after the outer `{`",
                    );
                }
                self.block()
            }
            TokenKind::Colon => {
                self.report_colon(name, next);
                self.attribute(true)
            }
            TokenKind::Equal => {
                self.report_double_equals(name, next);
                self.attribute(true)
            }
            TokenKind::Dot if matches!(self.lexeme(name), "trigger" | "param" | "condition") => {
                self.bare_expression(name)
            }
            _ => self.fail(
                Code::ExpectedStatement,
                (name.start, name.end),
                format!("`{}` is neither an attribute nor a block", self.lexeme(name)),
                "a line begins with `name = value` or with `kind \"name\" {`",
                format!("write `{} = value`, or remove it", self.lexeme(name)),
            ),
        }
    }

    /// Parses `name = value`, or `name value` if `has_assign` is false.
    fn attribute(&mut self, has_assign: bool) -> Parsed<NodeId> {
        let name = self.token;
        let name_id = self.add(NodeKind::Name, name.start, name.end)?;
        self.attribute = (name.start, name.end);
        self.advance();
        if has_assign {
            self.advance();
        }
        let value = self.expression()?;
        let value = self.reject_comma_number(value)?;
        let end = self.previous_end;
        let id = self.add(NodeKind::Attribute, name.start, end)?;
        self.tree.set_children(id, &[name_id, value]);
        Ok(id)
    }

    /// Whether the next line continues the current, incomplete expression.
    pub(crate) fn expression_continues(&self) -> bool {
        use TokenKind::*;
        let mut lexer = self.lexer;
        let mut token = lexer.next();
        while matches!(token.kind, Newline | Bad) {
            token = lexer.next();
        }
        match token.kind {
            Number | Not | Minus | ParenOpen => true,
            Text => !matches!(lexer.next().kind, BraceOpen),
            Name => !matches!(lexer.next().kind, Assign | Text | BraceOpen | Colon),
            _ => false,
        }
    }
}
