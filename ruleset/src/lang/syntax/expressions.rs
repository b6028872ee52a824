//! The expression parser (Pratt, "Top Down Operator Precedence", 1973).
//!
//! Recursion is bounded by `NESTING_MAX`. Operators of equal precedence are parsed in a loop, and
//! `EXPRESSION_HEIGHT_MAX` bounds the height of the resulting tree.

use super::lexer::TokenKind;
use super::parser::{OperatorCount, Parsed, Parser};
use super::trailing;
use super::tree::{BinOp, NodeId, NodeKind, UnaryOp};
use crate::lang::check::builtins::BUILTINS;
use crate::lang::diagnostics::names;
use crate::lang::limits::{EXPRESSION_HEIGHT_MAX, OPERATOR_COUNT_MAX};
use crate::lang::{Code, Diagnostic};

fn begins_operand(kind: TokenKind) -> bool {
    use TokenKind::*;
    matches!(kind, Number | Text | Name | ParenOpen | BracketOpen | BraceOpen | Not | Minus)
}

/// Returns a binary operator with its HCL precedence, from `||` (lowest) to multiplication.
fn binary(kind: TokenKind) -> Option<(u8, BinOp)> {
    use TokenKind::*;
    Some(match kind {
        Or => (1, BinOp::Or),
        And => (2, BinOp::And),
        Equal => (3, BinOp::Equal),
        NotEqual => (3, BinOp::NotEqual),
        Less => (4, BinOp::Less),
        LessEqual => (4, BinOp::LessEqual),
        Greater => (4, BinOp::Greater),
        GreaterEqual => (4, BinOp::GreaterEqual),
        Plus => (5, BinOp::Add),
        Minus => (5, BinOp::Subtract),
        Star => (6, BinOp::Multiply),
        Slash => (6, BinOp::Divide),
        Percent => (6, BinOp::Remainder),
        _ => return None,
    })
}

impl Parser<'_> {
    pub(crate) fn expression(&mut self) -> Parsed<NodeId> {
        let outer = std::mem::take(&mut self.operators);
        let id = self.conditional()?;
        let operand = outer.operand.max(self.operators.total());
        self.operators = OperatorCount { operand, ..outer };
        Ok(id)
    }

    fn conditional(&mut self) -> Parsed<NodeId> {
        let start = self.token.start;
        let condition = self.operators(0, false)?;
        if !self.at(TokenKind::Question) {
            return Ok(condition);
        }
        self.operators = OperatorCount { chain: 0, operand: self.operators.total() };
        self.enter()?;
        self.advance();
        let then = self.expression()?;
        if !self.at(TokenKind::Colon) {
            let token = self.token;
            return self.fail(
                Code::ExpectedToken,
                (token.start, token.end),
                format!("expected `:`, found {}", self.describe_token()),
                "a conditional is `condition ? value : other value`, on one line or in parentheses",
                "add `: other value`",
            );
        }
        self.advance();
        let otherwise = self.expression()?;
        self.nesting -= 1;
        self.node(NodeKind::Conditional, start, &[condition, then, otherwise])
    }

    /// Parses binary operators of precedence `min_level` or higher.
    fn operators(&mut self, min_level: u8, in_comparison: bool) -> Parsed<NodeId> {
        let start = self.token.start;
        let mut left = self.operand()?;
        let mut compared = false;
        while let Some((level, op)) = self.operator(compared || in_comparison)? {
            if level < min_level {
                break;
            }
            let token = self.token;
            let comparison = matches!(level, 3 | 4);
            if comparison && compared {
                return self.fail(
                    Code::ChainedComparison,
                    (token.start, token.end),
                    format!("a second comparison, `{}`, in a row", op.symbol()),
                    "`a < b < c` would compare a bool with c",
                    "write `between(b, a, c)`, or join two comparisons with `&&`",
                );
            }
            compared = comparison;
            let words = if token.kind == TokenKind::Name { self.word_operator_count() } else { 1 };
            for _ in 0..words {
                self.advance();
            }
            if op == BinOp::Remainder && !begins_operand(self.token.kind) {
                return self.report_percent(left, token);
            }
            if cfg!(cairn_planted = "parser") {
                // Seeded defect: accepts a line break after an operator.
                self.skip_newlines();
            }
            if self.at(TokenKind::Newline) && self.expression_continues() {
                let span = self.span(token.start, token.end);
                self.report(
                    Diagnostic::error(
                        Code::LineBreak,
                        span,
                        format!("the line ends after `{}`", op.symbol()),
                    )
                    .cause(
                        "as in HCL, the end of a line ends an expression unless a bracket is open",
                    )
                    .help("put the whole expression in parentheses"),
                );
                self.skip_newlines();
            }
            let right = self.operators(level + 1, comparison || (in_comparison && level > 4))?;
            self.operators.chain += 1;
            if self.operators.total() > OPERATOR_COUNT_MAX {
                return self.report_too_long(self.tree.byte_range(left).0);
            }
            left = self.node(NodeKind::Binary(op), start, &[left, right])?;
        }
        Ok(left)
    }

    /// Returns the operator at the current token. A spelling from another language is reported and parsed as
    /// the intended operator. In a chained comparison (`compared`), only the chaining is reported.
    fn operator(&mut self, compared: bool) -> Parsed<Option<(u8, BinOp)>> {
        let token = self.token;
        let (op, symbol) = match token.kind {
            TokenKind::Assign if self.is_missing_braces() => return self.report_missing_braces(),
            TokenKind::Assign => ((3, BinOp::Equal), "=="),
            // Part of an unquoted string, not an operator.
            TokenKind::Name
                if trailing::TEXT_ATTRIBUTES.contains(&self.attribute_name())
                    && names::is_name(&self.last_word().to_ascii_lowercase()) =>
            {
                return Ok(None);
            }
            TokenKind::Name => match (self.lexeme(token), self.word_operator_count()) {
                ("and" | "AND" | "And", _) => ((2, BinOp::And), "&&"),
                ("or" | "OR" | "Or", _) => ((1, BinOp::Or), "||"),
                ("is" | "eq" | "equals", 1) => ((3, BinOp::Equal), "=="),
                ("is" | "ne", _) => ((3, BinOp::NotEqual), "!="),
                ("mod", _) => ((6, BinOp::Remainder), "%"),
                ("in" | "not", _) => {
                    return self.fail(
                        Code::ExpectedToken,
                        (token.start, token.end),
                        format!("`{}` is not an operator", self.lexeme(token)),
                        "use the `one_of` function to compare a value with several alternatives",
                        "write `one_of(value, \"a\", \"b\")`",
                    );
                }
                _ => return Ok(None),
            },
            kind => return Ok(binary(kind)),
        };
        let span = self.span(token.start, token.end);
        // Each enclosing precedence level sees this token again.
        let reported = self.errors.last().is_some_and(|error| error.span == span);
        let chained = compared && matches!(op.0, 3 | 4);
        if !reported && !chained && !self.has_error() {
            let word = self.lexeme(token);
            self.report(
                Diagnostic::error(
                    Code::ExpectedToken,
                    span,
                    format!("expected `{symbol}`, found `{word}`"),
                )
                .cause(if word == "=" {
                    "`=` assigns a value to an attribute; `==` compares two values"
                } else {
                    "as in HCL, operators are symbols, not words"
                })
                .help(format!("write `{symbol}`")),
            );
            if begins_operand(self.peek().kind) {
                self.mark_recovered();
            }
        }
        Ok(Some(op))
    }

    /// Returns the number of tokens in the current keyword operator: 2 for `is not`, otherwise 1.
    fn word_operator_count(&self) -> usize {
        let next = self.peek();
        let negated = self.lexeme(self.token) == "is" && self.lexeme(next) == "not";
        1 + usize::from(negated)
    }

    /// Reports `not x`, and returns true so that it is parsed as `!x`.
    fn recover_not(&mut self) -> bool {
        use TokenKind::*;
        let token = self.token;
        let word = self.lexeme(token);
        if token.kind != Name || !matches!(word, "not" | "NOT" | "Not") {
            return false;
        }
        let next = self.peek();
        if !matches!(next.kind, Name | ParenOpen | Not) {
            return false;
        }
        if !self.has_error() {
            let span = self.span(token.start, token.end);
            self.report(
                Diagnostic::error(
                    Code::ExpectedToken,
                    span,
                    format!("expected `!`, found `{word}`"),
                )
                .cause("as in HCL, operators are symbols, not words")
                .help("write `!`, with parentheses around a compound operand: `!(a && b)`"),
            );
            self.mark_recovered();
        }
        true
    }

    fn operand(&mut self) -> Parsed<NodeId> {
        use TokenKind::*;
        let mut token = self.token;
        if self.recover_not() {
            token.kind = Not;
        }
        let id = match token.kind {
            Not | Minus => {
                self.enter()?;
                self.advance();
                if self.slice(token.end, self.token.start).contains('\n') {
                    return self.fail(
                        Code::LineBreak,
                        (token.start, token.end),
                        format!("the line ends after `{}`", self.lexeme(token)),
                        "as in HCL, `!` and `-` must be on the line of their operand, even in brackets",
                        "put the value on this line",
                    );
                }
                let operand = self.operand()?;
                self.nesting -= 1;
                let op = if token.kind == Not { UnaryOp::Not } else { UnaryOp::Negate };
                return self.node(NodeKind::Unary(op), token.start, &[operand]);
            }
            Number => self.leaf(NodeKind::Number)?,
            Text => self.leaf(NodeKind::Text)?,
            Name => self.name()?,
            ParenOpen => {
                self.enter()?;
                let outer = self.set_in_brackets(true);
                self.advance();
                let inner = self.expression()?;
                self.close(token.start, ParenClose, ")", outer)?;
                self.nesting -= 1;
                inner
            }
            BracketOpen => self.list()?,
            BraceOpen => self.object()?,
            _ => {
                let at = if matches!(token.kind, Newline | End) {
                    (self.previous_end.saturating_sub(1), self.previous_end)
                } else {
                    (token.start, token.end)
                };
                let help = match (token.kind, self.peek()) {
                    (Dot, next) if next.kind == Number => format!("write 0.{}", self.lexeme(next)),
                    (Newline, _) if self.yaml_list_follows() => {
                        let name = self.attribute_name();
                        format!("write `{name} = [a, b]`: a list needs square brackets")
                    }
                    _ => "write the value".to_owned(),
                };
                return self.fail(
                    Code::ExpectedExpression,
                    at,
                    format!("expected a value, found {}", self.describe_token()),
                    "a value is a literal, a reference such as `trigger.level`, or a call",
                    help,
                );
            }
        };
        self.reject_postfix()?;
        Ok(id)
    }

    /// Rejects HCL's postfix operators: indexing, attribute access, splats and expansion.
    fn reject_postfix(&mut self) -> Parsed<()> {
        let token = self.token;
        match token.kind {
            TokenKind::BracketOpen => self.report_indexing(),
            TokenKind::Dot => {
                self.advance();
                let splat = self.at(TokenKind::Star);
                let (code, message) = if splat {
                    (Code::Splat, "a splat, `.*`")
                } else {
                    (Code::Indexing, "`.` after a value that has no parts")
                };
                self.fail(
                    code,
                    (token.start, self.token.end),
                    message,
                    "expressions have no lists or objects to index",
                    "name the value: a parameter, a field, or a condition",
                )
            }
            TokenKind::Ellipsis => self.fail(
                Code::Splat,
                (token.start, token.end),
                "an expansion, `...`",
                "the number of arguments is fixed where the rule is written",
                "write the arguments out",
            ),
            _ => Ok(()),
        }
    }

    fn leaf(&mut self, kind: NodeKind) -> Parsed<NodeId> {
        let token = self.token;
        let id = self.add(kind, token.start, token.end)?;
        self.advance();
        Ok(id)
    }

    /// Parses a boolean literal, a reference or a call.
    fn name(&mut self) -> Parsed<NodeId> {
        let first = self.token;
        match self.lexeme(first) {
            "true" => return self.leaf(NodeKind::True),
            "false" => return self.leaf(NodeKind::False),
            "if" => {
                let weight = self.attribute_name() == "weight";
                return self.fail(
                    Code::ExpectedExpression,
                    (first.start, first.end),
                    "`if` cannot start a value",
                    "a choice between two values is written with `?` and `:`",
                    match weight {
                        true => "a weight is one number: write two entries, each with a `when`",
                        false => "write `condition ? value : other value`",
                    },
                );
            }
            _ => {}
        }
        self.advance();
        if self.at(TokenKind::ParenOpen) && self.token.start == first.end {
            return self.call(first.start, first.end);
        }
        let mut end = first.end;
        while self.at(TokenKind::Dot) {
            let dot = self.token;
            self.advance();
            let part = self.token;
            if self.at(TokenKind::Star) {
                return self.fail(
                    Code::Splat,
                    (dot.start, part.end),
                    "a splat, `.*`",
                    "there are no lists here",
                    "refer to a single value",
                );
            }
            if part.kind != TokenKind::Name || dot.start != end || part.start != dot.end {
                let code = if part.kind == TokenKind::Number {
                    Code::Indexing
                } else {
                    Code::ExpectedToken
                };
                return self.fail(
                    code,
                    (dot.start, part.end.max(dot.end)),
                    format!("no name right after `{}.`", self.slice(first.start, end)),
                    "a reference is names joined by dots, without spaces: `trigger.level`",
                    "write the name after the dot",
                );
            }
            end = part.end;
            self.advance();
        }
        if self.at(TokenKind::ParenOpen) && self.token.start == end {
            let path = self.slice(first.start, end);
            let (value, name) = path.rsplit_once('.').unwrap_or(("", path));
            let reference = matches!(value, "trigger" | "param" | "condition");
            return self.fail(
                Code::ExpectedToken,
                (self.token.start, self.token.end),
                format!("`(` after `{path}`"),
                match reference {
                    true => "a reference is a value, not a function",
                    false => "values have no methods: functions take them as arguments",
                },
                match reference {
                    true => format!("write `{path}`"),
                    false => match BUILTINS.iter().find(|known| known.0 == name) {
                        Some((.., 1, _)) => format!("write `{name}({value})`"),
                        _ => format!("write `{name}({value}, …)`"),
                    },
                },
            );
        }
        self.add(NodeKind::Path, first.start, end)
    }

    fn call(&mut self, start: u32, end: u32) -> Parsed<NodeId> {
        let mut children = vec![self.add(NodeKind::Name, start, end)?];
        self.enter()?;
        let open = self.token.start;
        let outer = self.set_in_brackets(true);
        self.advance();
        while !self.at(TokenKind::ParenClose) {
            children.push(self.expression()?);
            if !self.at(TokenKind::Comma) {
                break;
            }
            self.advance();
        }
        self.close(open, TokenKind::ParenClose, ")", outer)?;
        self.nesting -= 1;
        self.node(NodeKind::Call, start, &children)
    }

    pub(crate) fn reject_for(&mut self) -> Parsed<()> {
        let token = self.token;
        if token.kind == TokenKind::Name && self.lexeme(token) == "for" {
            return self.fail(
                Code::ForExpression,
                (token.start, token.end),
                "a `for` expression",
                "rules have no loops, so that their cost is known before they run",
                "write the elements out",
            );
        }
        Ok(())
    }

    /// Adds a node with `children`. Its span begins at `start`, to include a leading parenthesis.
    fn node(&mut self, kind: NodeKind, start: u32, children: &[NodeId]) -> Parsed<NodeId> {
        let id = self.add(kind, start, self.previous_end)?;
        self.tree.set_children(id, children);
        if self.tree.height(id) > EXPRESSION_HEIGHT_MAX {
            return self.report_too_long(start);
        }
        Ok(id)
    }

    fn report_too_long<T>(&mut self, start: u32) -> Parsed<T> {
        self.fail(
            Code::ExpressionTooLong,
            (start, self.previous_end),
            format!("an expression of more than {OPERATOR_COUNT_MAX} chained operators"),
            "the length of an expression is limited, as in other HCL tools",
            "put parts of it in brackets or name them as conditions, or use `one_of`, `min`, `max`",
        )
    }

    pub(crate) fn describe_token(&self) -> String {
        match self.token.kind {
            TokenKind::End => "the end of the file".to_owned(),
            TokenKind::Newline => "the end of the line".to_owned(),
            _ => {
                let text: String = self.lexeme(self.token).chars().take(40).collect();
                format!("`{text}`")
            }
        }
    }
}
