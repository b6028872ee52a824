//! Malformed statements: the diagnostic, and the repaired statement that is parsed instead.
//!
//! A statement is kept if its intent is clear, to avoid follow-on errors about missing declarations.

use super::lexer::{Token, TokenKind};
use super::literal::Number;
use super::parser::{Failed, INNER_BLOCKS, Parsed, Parser, TOP_BLOCKS};
use super::tree::{NodeId, NodeKind};
use super::{literal, trailing};
use crate::lang::{Code, Diagnostic, Span};

/// Maximum number of bytes scanned for a matching bracket.
const RANGE_BYTES_MAX: usize = 64;

/// Maximum number of bytes scanned in a number with separators.
const SEPARATED_BYTES_MAX: usize = 32;

impl Parser<'_> {
    /// Reports `name: value`, which is then parsed as `name = value`.
    pub(crate) fn report_colon(&mut self, name: Token, colon: Token) {
        if !self.has_error() {
            let (span, word) = (self.span(colon.start, colon.end), self.lexeme(name));
            let after = self.slice(colon.end, self.text.len() as u32);
            let value = after.trim_start();
            // A list as in YAML, with a line for each element.
            let yaml_list = value.starts_with("- ")
                && after.get(..after.len() - value.len()).is_some_and(|gap| gap.contains('\n'));
            let help = match yaml_list {
                true => format!("write `{word} = [a, b]`: a list needs square brackets"),
                false => format!("write `{word} = …`"),
            };
            self.report(
                Diagnostic::error(
                    Code::ExpectedToken,
                    span,
                    format!("expected `=` after `{word}`, found `:`"),
                )
                .cause("attributes are written `name = value`")
                .help(help),
            );
        }
    }

    /// Builds the diagnostic for a run of `;` that ends at `end`.
    pub(crate) fn semicolon_error(&self, end: u32, span: Span) -> Diagnostic {
        let rest = self.text.get(end as usize..).unwrap_or("").trim_start_matches([' ', '\t']);
        let ends = ["\n", "\r", "}", "#", "//", "/*"];
        let last = rest.is_empty() || ends.iter().any(|end| rest.starts_with(end));
        let message = format!("`{}` is not valid here", self.slice(span.start, span.end));
        let diagnostic = Diagnostic::error(Code::UnknownCharacter, span, message);
        match (self.in_brackets, last) {
            (true, true) => diagnostic
                .cause("the end of the line ends a statement when no bracket is open")
                .help("remove it; a bracket before it is still open"),
            (true, false) if self.in_list_or_call(span.start) => diagnostic
                .cause("elements between brackets are separated by commas")
                .help("write `,`")
                .edit(span, ","),
            (true, false) => diagnostic
                .cause("brackets around a value hold one value")
                .help("join the two parts with an operator"),
            (false, true) => diagnostic
                .cause("the end of the line ends a statement")
                .help("remove it")
                .edit(span, ""),
            (false, false) => diagnostic.cause("the end of the line ends a statement").help(
                "start a new line in its place, and put a `}` that follows on a line of its own",
            ),
        }
    }

    /// Whether the innermost open bracket shortly before `at` belongs to a list or call.
    fn in_list_or_call(&self, at: u32) -> bool {
        let before = self.slice(self.attribute.1, at).as_bytes();
        let mut closed = 0_u32;
        for (index, byte) in before.iter().enumerate().rev().take(RANGE_BYTES_MAX) {
            match byte {
                b')' | b']' => closed += 1,
                b'(' | b'[' if closed > 0 => closed -= 1,
                b'[' => return true,
                b'(' => {
                    let left = index.checked_sub(1).and_then(|left| before.get(left));
                    return left.is_some_and(u8::is_ascii_alphanumeric);
                }
                _ => {}
            }
        }
        false
    }

    /// Reports `name == value`, which is then parsed as `name = value`.
    pub(crate) fn report_double_equals(&mut self, name: Token, sign: Token) {
        if !self.has_error() {
            let span = self.span(sign.start, sign.end);
            self.report(
                Diagnostic::error(Code::ExpectedToken, span, "expected `=`, found `==`")
                    .cause("`==` compares two values; `=` assigns a value to an attribute")
                    .help(format!("write `{} = …`", self.lexeme(name)))
                    .edit(span, "="),
            );
        }
    }

    /// Reports a line that begins with a reference.
    pub(crate) fn bare_expression<T>(&mut self, name: Token) -> Parsed<T> {
        self.fail(
            Code::ExpectedStatement,
            (name.start, name.end),
            "expected an attribute, found an expression",
            "a line begins with `name = value` or with `kind \"name\" {`",
            self.test_input_help(name)
                .unwrap_or_else(|| "write `when = ` before it, if it is a condition".to_owned()),
        )
    }

    /// Returns help for `trigger.level = 3` in a test, where an object is required.
    fn test_input_help(&self, name: Token) -> Option<String> {
        let mut lexer = self.lexer;
        let (_, field, next) = (lexer.next(), lexer.next(), lexer.next());
        let attribute = match self.lexeme(name) {
            "trigger" => "trigger",
            "param" => "params",
            _ => return None,
        };
        let test = self.slice(self.statement_start, name.start).starts_with("test");
        let is_input = test && field.kind == TokenKind::Name && next.kind == TokenKind::Assign;
        is_input.then(|| format!("write `{attribute} = {{ {} = value }}`", self.lexeme(field)))
    }

    /// Reports `5%`, whose number is `left`.
    pub(crate) fn report_percent<T>(&mut self, left: NodeId, sign: Token) -> Parsed<T> {
        let (start, end) = self.tree.byte_range(left);
        let start = start - self.decimal_comma(start);
        let number = &*self.slice(start, end).replace(',', ".");
        let fraction = literal::percent(number);
        let weight = self.attribute_name() == "weight";
        let span = self.span(sign.start, sign.end);
        let diagnostic = Diagnostic::error(Code::ExpectedToken, span, "missing operand after `%`");
        let diagnostic = match fraction {
            _ if weight && number.contains('.') => diagnostic
                .cause("a weight is a whole number, relative to the sum of all weights")
                .help(scaled_weight_help(number)),
            _ if weight => diagnostic
                .cause("a weight is a whole number, relative to the sum of all weights")
                .help(format!(
                    "write `weight = {number}`, and let the weights of all entries of the table add up to 100"
                ))
                .edit(self.span(end, sign.end), ""),
            Some(fraction) => diagnostic
                .cause("`%` is the remainder of a division; there is no percent sign")
                .help(format!("{number} % is {fraction}: write {fraction}"))
                .edit(self.span(start, sign.end), fraction),
            None => diagnostic
                .cause("`%` is the remainder of a division; there is no percent sign")
                .help("write a fraction as a decimal: 5 % is 0.05"),
        };
        if !self.has_error() {
            self.report(diagnostic);
        }
        Err(Failed)
    }

    /// Reports `[` after a value.
    pub(crate) fn report_indexing<T>(&mut self) -> Parsed<T> {
        let token = self.token;
        let before = self.slice(0, token.start);
        let ty = ["int", "decimal", "duration"].into_iter().find(|ty| before.ends_with(ty));
        let inside = self.text.get(token.end as usize..).unwrap_or("");
        let length = inside.bytes().take(RANGE_BYTES_MAX).position(|b| b == b']');
        let bounds = length
            .and_then(|length| inside.get(..length))
            .filter(|bounds| bounds.contains(',') && !bounds.contains(['\n', '[', '(', '{']));
        let span = self.span(token.start, token.end);
        let diagnostic = match (ty, bounds) {
            (Some(ty), Some(bounds)) => {
                let end = token.end + bounds.len() as u32 + 1;
                Diagnostic::error(Code::Indexing, span, format!("`[` after `{ty}`"))
                    .cause("a type takes its range in parentheses")
                    .help(format!("write `{ty}({bounds})`"))
                    .edit(self.span(token.start, end), format!("({bounds})"))
            }
            _ => Diagnostic::error(Code::Indexing, span, "indexing with `[`")
                .cause("there are no lists to take an element from")
                .help("name the value: a parameter, a field, or a condition"),
        };
        if !self.has_error() {
            self.report(diagnostic);
        }
        Err(Failed)
    }

    /// Whether `name next …` looks like an attribute without its `=`.
    pub(crate) fn is_missing_assign(&self, name: Token, next: Token) -> bool {
        use TokenKind::*;
        if is_block_keyword(self.lexeme(name)) {
            return false;
        }
        match next.kind {
            Number | Not | BracketOpen => true,
            Name => {
                let mut lexer = self.lexer;
                lexer.next();
                !matches!(lexer.next().kind, BraceOpen | Text | Name | Assign)
            }
            _ => false,
        }
    }

    /// Reports a line that starts with a binary operator.
    pub(crate) fn leading_operator<T>(&mut self) -> Parsed<T> {
        self.fail(
            Code::LineBreak,
            (self.token.start, self.token.end),
            format!("a line begins with `{}`", self.lexeme(self.token)),
            "as in HCL, the end of a line ends an expression unless a bracket is open",
            "put the whole expression in parentheses: `when = (a\\n && b)`",
        )
    }

    pub(crate) fn not_a_statement<T>(&mut self) -> Parsed<T> {
        use TokenKind::*;
        let token = self.token;
        let text = self.lexeme(token);
        let operator = matches!(
            token.kind,
            And | Or
                | Plus
                | Star
                | Slash
                | Percent
                | Question
                | Colon
                | Equal
                | NotEqual
                | Less
                | LessEqual
                | Greater
                | GreaterEqual
        );
        if operator {
            return self.leading_operator();
        }
        if matches!(token.kind, ParenClose | BracketClose) && !self.has_error() {
            let diagnostic = Diagnostic::error(
                Code::ExpectedStatement,
                self.span(token.start, token.end),
                format!("this `{text}` closes nothing"),
            );
            let before = self.slice(0, token.start).trim_end();
            let last = before.len() as u32;
            // The preceding bracket may be part of a comment.
            let line = before.rsplit('\n').next().unwrap_or("");
            let comment = ["#", "//", "*/"].iter().any(|sign| line.contains(sign));
            let diagnostic = match before.ends_with(text) && !comment {
                true => diagnostic.label(self.span(last - 1, last), "every bracket is closed here"),
                false => diagnostic,
            };
            self.report(
                diagnostic
                    .cause("every bracket before it is closed already")
                    .help(trailing::UNOPENED_HELP),
            );
            return Err(Failed);
        }
        self.fail(
            Code::ExpectedStatement,
            (token.start, token.end),
            format!("`{text}` does not begin a declaration"),
            "a line begins with `name = value` or with `kind \"name\" {`",
            match (token.kind, self.peek().kind) {
                (Text, Colon | Assign) => "write `name = value`, without quotes around the name",
                (BraceOpen, Text) => {
                    "rules are not JSON: write `kind \"name\" {` with `name = value` inside"
                }
                _ => "write a declaration here, or remove it",
            },
        )
    }

    /// Parses `{ name = value }`. Further attributes on the line cause one error, but are still parsed.
    pub(crate) fn one_line_body(
        &mut self,
        header: (u32, u32),
        children: &mut Vec<NodeId>,
    ) -> Parsed<()> {
        use TokenKind::*;
        let (nesting, objects) = (self.nesting, self.open_objects);
        let mut closed = false;
        loop {
            let attribute = self.statement(true);
            let Ok(id) = attribute else {
                self.push_error_node(children);
                self.nesting = nesting;
                self.in_brackets = false;
                break;
            };
            children.push(id);
            if self.at(BraceClose) {
                self.advance();
                return Ok(());
            }
            if !self.has_error() {
                let token = self.token;
                let rest = self.trailing_help();
                let (span, help) = match token.kind {
                    Newline | End => (
                        self.span(header.0, header.1),
                        match self.block_continues(header) {
                            true => "start a new line after the `{`",
                            false => {
                                closed = true;
                                "end the line with `}`"
                            }
                        },
                    ),
                    _ => (
                        self.span(token.start, token.end),
                        rest.as_deref().unwrap_or(
                            "write each attribute on a line of its own, without a comma, and `}` on the line after",
                        ),
                    ),
                };
                self.report(
                    Diagnostic::error(
                        Code::OneLineBlock,
                        span,
                        "a one-line block allows only one attribute and must end with `}` on the same line",
                    )
                    .cause("as in HCL, attributes are separated by line breaks")
                    .help(help),
                );
            }
            if closed {
                return Ok(());
            }
            if self.at(Comma) {
                self.advance();
            }
            if self.at(BraceClose) {
                self.advance();
                return Ok(());
            }
            if !(self.at(Name) && self.peek().kind == Assign) {
                if !self.at(Newline) {
                    self.push_error_node(children);
                }
                break;
            }
        }
        // Continue as if this were a multi-line block.
        let inside = self.open_objects > objects;
        if inside || !(self.at(BraceClose) || self.at(Newline)) {
            self.recover();
        }
        self.open_objects = objects;
        if self.at(BraceClose) {
            self.advance();
            return Ok(());
        }
        let errors_before = self.errors.len();
        self.body(Some(header), children);
        // The closing brace may have been skipped with the rest of the first line.
        let span = self.span(header.0, header.1);
        let unclosed = |next: &Diagnostic| next.code == Code::UnclosedBlock && next.span == span;
        if let Some(index) = self.errors.iter().skip(errors_before).position(unclosed) {
            self.errors.remove(errors_before + index);
        }
        self.begin_statement();
        Ok(())
    }

    /// Whether the block at `header` continues or ends on a later line.
    fn block_continues(&self, header: (u32, u32)) -> bool {
        let next = self.after_newlines();
        match (self.indentation(header.0), self.indentation(next.start)) {
            (Some(own), Some(inner)) if next.kind == TokenKind::BraceClose => inner >= own,
            (Some(own), Some(inner)) if next.kind == TokenKind::Name => {
                inner > own || (own == 0 && !TOP_BLOCKS.contains(&self.lexeme(next)))
            }
            _ => false,
        }
    }

    /// Returns the length of the digits and comma before the number at `start`: `1,` in `1,5`.
    fn decimal_comma(&self, start: u32) -> u32 {
        let from = start.saturating_sub(SEPARATED_BYTES_MAX as u32);
        let before = self.text.as_bytes().get(from as usize..start as usize).unwrap_or_default();
        match before.split_last() {
            Some((b',', whole)) => match digits_at_end(whole) {
                0 => 0,
                digits => digits as u32 + 1,
            },
            _ => 0,
        }
    }

    /// Detects a number such as `1,000,000` or `0,15` around the current comma. Returns its byte range and
    /// possible corrections; `1,250` has two.
    fn comma_number(&self) -> Option<(u32, u32, Vec<String>)> {
        let attribute = self.attribute_name();
        if matches!(attribute, "range" | "cron") {
            // The comma separates two numbers.
            return None;
        }
        let comma = self.token.start as usize;
        let (before, rest) = (self.text.get(..comma)?.as_bytes(), self.text.get(comma..)?);
        let first = digits_at_end(before);
        let inside = |b: &u8| *b == b',' || b.is_ascii_digit();
        let length = rest.bytes().take(SEPARATED_BYTES_MAX).take_while(inside).count();
        // A trailing comma is not part of the number.
        let groups = rest.get(1..length)?.trim_end_matches(',');
        // `1,250.50`
        let point = rest.get(1 + groups.len()..)?.strip_prefix('.').map_or(0, |decimals| {
            let decimals = decimals.bytes().take(SEPARATED_BYTES_MAX);
            1 + decimals.take_while(u8::is_ascii_digit).count()
        });
        let length = 1 + groups.len() + point;
        let number = self.text.get(comma - first..comma + length)?;
        let mut suggestions = Vec::new();
        let thousands = (1..=3).contains(&first) && !number.starts_with('0');
        if thousands && groups.split(',').all(|group| group.len() == 3) {
            suggestions.push(number.replace(',', ""));
        }
        let decimal = number.replace(',', ".");
        let is_grouping = point > 0
            || (groups == "000" && thousands)
            || matches!(attribute, "count" | "rolls" | "weight");
        if first > 0
            && !is_grouping
            && matches!(literal::number(&decimal), Some(Number::Decimal(_)))
        {
            suggestions.push(decimal);
        }
        let end = self.token.start + length as u32;
        (!suggestions.is_empty()).then(|| (end - number.len() as u32, end, suggestions))
    }

    /// Reports a number such as `1,000` or `0,15`, and returns an error node. Otherwise returns `value`.
    pub(crate) fn reject_comma_number(&mut self, value: NodeId) -> Parsed<NodeId> {
        let Some((start, end, suggestions)) =
            self.comma_number().filter(|_| self.at(TokenKind::Comma))
        else {
            return Ok(value);
        };
        if !self.has_error() {
            let (span, snippet) = (self.span(start, end), self.slice(start, end));
            let comma = self.span(self.token.start, self.token.end);
            let message = format!("a comma inside the number `{snippet}`");
            let diagnostic = Diagnostic::error(Code::SeveralOnLine, comma, message)
                .cause("numbers have no separators, and a decimal has a point");
            self.report(match &suggestions[..] {
                [whole, decimal] => diagnostic.help(format!(
                    "write {whole}, or {decimal} if the comma is a decimal separator"
                )),
                _ => diagnostic
                    .help(format!("write {}", suggestions.concat()))
                    .edit(span, suggestions.concat()),
            });
        }
        while self.token.start < end {
            self.skip_token();
        }
        self.add(NodeKind::Error, start, end)
    }
}

/// Returns the length of the standalone integer at the end of `text`, or 0.
fn digits_at_end(text: &[u8]) -> usize {
    let mut bytes = text.iter().rev().take(SEPARATED_BYTES_MAX);
    let digits = bytes.by_ref().take_while(|byte| byte.is_ascii_digit()).count();
    let part = |byte: &u8| byte.is_ascii_alphanumeric() || b"_.,".contains(byte);
    let before = text.len().checked_sub(digits + 1).and_then(|at| text.get(at));
    if before.is_some_and(part) { 0 } else { digits }
}

/// Returns help for expressing a fractional percentage as an integer weight.
fn scaled_weight_help(percent: &str) -> String {
    let (whole, part) = percent.split_once('.').unwrap_or((percent, ""));
    let weight = format!("{whole}{part}");
    let weight = match weight.trim_start_matches('0') {
        "" => "0",
        weight => weight,
    };
    let sum = format!("100{}", "0".repeat(part.len()));
    format!("write {weight}, and let the weights of all entries of the table add up to {sum}")
}

/// Whether `word` is a block kind, so that a label follows it.
pub(crate) fn is_block_keyword(word: &str) -> bool {
    TOP_BLOCKS.contains(&word) || INNER_BLOCKS.contains(&word)
}

/// Returns help for a statement keyword from another language.
pub(crate) fn keyword_help(word: &str) -> Option<&'static str> {
    Some(match word {
        "if" | "unless" | "elseif" | "elsif" | "elif" | "else" => {
            "write `when = …`, or choose a value with `condition ? value : other value`"
        }
        "for" | "foreach" | "while" | "loop" => "write the elements out: rules have no loops",
        "switch" | "match" | "case" => "write one rule per case, or choose with `? :`",
        "let" | "var" | "const" | "local" | "def" | "function" | "func" | "fn" => {
            "declare a `param` or a `condition`"
        }
        "then" => "remove it: an outcome goes in `emit \"name\" { … }`, a condition in `when`",
        "return" => "write `emit \"name\" { … }` to return an outcome",
        _ => return None,
    })
}
