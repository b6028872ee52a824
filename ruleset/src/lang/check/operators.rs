//! Type checking of binary operators, with overflow and division-by-zero diagnostics.

use std::collections::BTreeSet;

use super::infer::{Checker, Ty, Val};
use super::interval::{self, Hazard};
use super::quotient::Quotient;
use super::witness;
use crate::ir::{BinaryOp, DECIMAL_ONE, Expr, Type};
use crate::lang::declare::constant::{self, shorten};
use crate::lang::declare::shape;
use crate::lang::diagnostics::names;
use crate::lang::session::At;
use crate::lang::syntax::literal;
use crate::lang::syntax::tree::{BinOp, NodeKind, UnaryOp};
use crate::lang::{Code, Diagnostic};

impl Checker<'_, '_> {
    /// Lowers a well-typed operation and computes its range, or reports an input for which it fails.
    pub(crate) fn lower_binary(&mut self, at: At, op: BinaryOp, ty: Type, a: Val, b: Val) -> Val {
        if a.ty == Ty::Error || b.ty == Ty::Error {
            return self.error_val(at);
        }
        match interval::binary(op, a.range, b.range) {
            Ok(range) => {
                let same = interval::self_comparison(op, &a.ir, &b.ir).filter(|_| !self.reads_data);
                let range = same.unwrap_or(range);
                let size = a.size.saturating_add(b.size).saturating_add(1);
                let quotient = Quotient::of(at, (&a, op, &b), ty, range);
                let ir = Expr::Binary(op, Box::new(a.ir), Box::new(b.ir));
                let value = self.typed_val(at, ty, range, ir, size);
                self.carry(value, quotient)
            }
            Err(hazard) => {
                self.report_hazard(at, op, ty, &a, &b, hazard);
                self.error_val(at)
            }
        }
    }

    /// Describes input values for which `fails` is true. Returns an empty string if none are found.
    pub(crate) fn witness(&mut self, exprs: &[&Expr], fails: impl Fn(&[i128]) -> bool) -> String {
        if self.session.may_search() {
            witness::find(self.scope, self.on, exprs, fails)
        } else {
            String::new()
        }
    }

    fn report_hazard(&mut self, at: At, op: BinaryOp, ty: Type, a: &Val, b: &Val, hazard: Hazard) {
        let scope = self.scope;
        let snippet = shorten(self.session.text(at));
        match hazard {
            Hazard::DivisionByZero if b.range.single() == Some(0) => {
                let divisor = shorten(self.session.text(b.at));
                self.error(
                    Code::DivisionByZero,
                    b.at,
                    format!("the divisor `{divisor}` is zero"),
                    "nothing can be divided by zero",
                    "use a nonzero divisor",
                );
            }
            Hazard::DivisionByZero => {
                let when = self.witness(&[&b.ir], |values| values == [0]);
                let range = match b.ty {
                    Ty::Known(ty) => format!(
                        "{} to {}",
                        scope.value_text(ty, b.range.min.into()),
                        scope.value_text(ty, b.range.max.into())
                    ),
                    _ => String::new(),
                };
                let divisor = shorten(self.session.text(b.at));
                let when = if when.is_empty() { when } else { format!(" when {when}") };
                self.error(
                    Code::DivisionByZero,
                    b.at,
                    format!("the divisor `{divisor}` can be zero{when}"),
                    format!(
                        "its range is {range}; checking for zero with `?:` does not help, because both branches are evaluated"
                    ),
                    self.divisor_help(b),
                );
            }
            Hazard::Overflow(min, max) => {
                let when = self.witness(&[&a.ir, &b.ir], |values| {
                    let [a, b] = values else { return false };
                    let raw = match op {
                        BinaryOp::MulDecimal => a.checked_mul(*b),
                        BinaryOp::DivDecimal => a.checked_mul(i128::from(DECIMAL_ONE)),
                        _ => interval::apply(op, *a, *b),
                    };
                    raw.is_none_or(|raw| i64::try_from(raw).is_err() || raw == i128::from(i64::MIN))
                });
                let when = if when.is_empty() { String::new() } else { format!(" when {when}") };
                let extreme = if max > i128::from(i64::MAX) { max } else { min };
                let bound =
                    "narrow the ranges of the inputs, or bound a part with `min`, `max` or `clamp`";
                let limit = i128::from(i64::MAX);
                let (extreme, cause, help) = match (op, ty) {
                    // Before rescaling, a decimal product or dividend has twelve decimal places.
                    (BinaryOp::MulDecimal, _) => {
                        let (extreme, limit) =
                            (rescaled_text(ty, extreme), rescaled_text(ty, limit));
                        (
                            extreme,
                            format!("a product with a decimal must stay within ±{limit}"),
                            bound,
                        )
                    }
                    (BinaryOp::DivDecimal, _) => {
                        let (extreme, limit) =
                            (rescaled_text(ty, extreme), rescaled_text(ty, limit));
                        (
                            format!("{extreme} before it is divided"),
                            format!("a value divided by a decimal must stay within ±{limit}"),
                            "narrow the ranges of the inputs, or multiply by the inverse: `x * 0.5` is `x / 2.0`",
                        )
                    }
                    (_, Type::Decimal) => {
                        let limit = scope.value_text(ty, limit);
                        (
                            scope.value_text(ty, extreme),
                            format!("every value must stay within ±{limit}"),
                            bound,
                        )
                    }
                    _ => (
                        extreme.to_string(),
                        format!("every value must stay within ±{limit}"),
                        bound,
                    ),
                };
                self.error(
                    Code::Overflow,
                    at,
                    format!("`{snippet}` can overflow: it reaches {extreme}{when}"),
                    cause,
                    help,
                );
            }
        }
    }

    fn divisor_help(&self, divisor: &Val) -> String {
        let inputs = match self.session.kind(divisor.at) {
            NodeKind::Path => Vec::new(),
            _ => self.inputs(divisor.at),
        };
        let subject = match &inputs[..] {
            [] => String::new(),
            [one] => format!(" of `{one}`"),
            some => {
                format!("s of {}", shape::list(&some.iter().map(|one| &**one).collect::<Vec<_>>()))
            }
        };
        let verb = if inputs.len() > 1 { "they exclude" } else { "it excludes" };
        let narrow = format!("narrow the range{subject} so that {verb} zero");
        if divisor.range.max <= 0 {
            return narrow;
        }
        let min = match divisor.ty {
            Ty::Known(Type::Duration) => "\"1s\"",
            Ty::Known(Type::Decimal) => "0.01",
            _ => "1",
        };
        let text = self.session.text(divisor.at);
        let bounded = format!("max({}, {min})", if shorten(text) == text { text } else { "…" });
        let note = match divisor.ty {
            Ty::Known(Type::Int) => "",
            _ => " with the smallest divisor that makes sense",
        };
        // A call's result has no declared range to narrow.
        let is_call = self.session.kind(divisor.at) == NodeKind::Call;
        match (divisor.range.min < 0, is_call) {
            (true, true) => format!("divide by `{bounded}`, which raises smaller values to {min}"),
            (true, false) => {
                format!("{narrow}; `{bounded}` would raise smaller values to {min}")
            }
            (false, true) => format!("divide by `{bounded}`{note}"),
            (false, false) => format!("divide by `{bounded}`{note}, or {narrow}"),
        }
    }

    /// Returns up to four distinct fields and parameters that an expression references directly.
    fn inputs(&self, at: At) -> Vec<String> {
        let (mut found, mut stack) = (Vec::new(), vec![at]);
        while let Some(at) = stack.pop() {
            let text = self.session.text(at);
            let input = text.starts_with("trigger.") || text.starts_with("param.");
            if self.session.kind(at) == NodeKind::Path && input && found.len() < 4 {
                let name = text.to_owned();
                if !found.contains(&name) {
                    found.push(name);
                }
            }
            stack.extend(self.session.children(at).into_iter().rev());
        }
        found
    }

    pub(crate) fn binary(&mut self, at: At, op: BinOp) -> Val {
        use Type::*;
        let (Some(left), Some(right)) = (self.session.child(at, 0), self.session.child(at, 1))
        else {
            return self.error_val(at);
        };
        match op {
            BinOp::And | BinOp::Or => {
                let outer = std::mem::take(&mut self.constant_deps);
                let a = self.infer(left, None);
                let a = self.expect_bool(a);
                let first = std::mem::take(&mut self.constant_deps);
                let b = self.infer(right, None);
                let b = self.expect_bool(b);
                let second = std::mem::replace(&mut self.constant_deps, outer);
                self.record_clause(&a);
                self.record_clause(&b);
                let (op, neutral) = match op {
                    BinOp::And => (BinaryOp::And, 1),
                    _ => (BinaryOp::Or, 0),
                };
                self.constant_deps.extend(merge_deps(neutral, (&a, first), (&b, second)));
                let value = self.logic(at, op, a, b);
                self.record_clause(&value);
                value
            }
            BinOp::Equal
            | BinOp::NotEqual
            | BinOp::Less
            | BinOp::LessEqual
            | BinOp::Greater
            | BinOp::GreaterEqual => {
                let (a, b) = self.infer_pair(left, right, None);
                let op = match op {
                    BinOp::Equal => BinaryOp::Eq,
                    BinOp::NotEqual => BinaryOp::Ne,
                    BinOp::Less => BinaryOp::Lt,
                    BinOp::LessEqual => BinaryOp::Le,
                    BinOp::Greater => BinaryOp::Gt,
                    _ => BinaryOp::Ge,
                };
                self.compare(at, op, a, b)
            }
            _ => {
                if self.is_concatenation(left, right, op) {
                    let span = self.session.span(at);
                    self.session.report(
                        Diagnostic::error(Code::OperandType, span, "`+` with a text")
                            .cause("rules never build text: strings are names and short constants")
                            .help("give the value an attribute of its own in the payload"),
                    );
                    return self.error_val(at);
                }
                let (x, y) = (self.arithmetic_hint(left, op), self.arithmetic_hint(right, op));
                // Inference order determines draw numbers. Quoted numbers contain no draws, so they can be
                // inferred last, using the other operand's type.
                let (a, b) = match (self.is_quoted_number(left), self.is_quoted_number(right)) {
                    (true, true) => (self.infer(left, None), self.infer(right, None)),
                    (true, false) => {
                        let b = self.infer(right, Some(y));
                        (self.infer_quoted(left, (op, x), &b), b)
                    }
                    (false, true) => {
                        let a = self.infer(left, Some(x));
                        let b = self.infer_quoted(right, (op, y), &a);
                        (a, b)
                    }
                    (false, false) => (self.infer(left, Some(x)), self.infer(right, Some(y))),
                };
                if a.ty == Ty::Text || b.ty == Ty::Text {
                    return self.mismatch(at, op.symbol(), &a, &b);
                }
                if a.ty == Ty::Error || b.ty == Ty::Error {
                    return self.error_val(at);
                }
                let (a, b) = match (op, a.ty, b.ty) {
                    // Multiplying or dividing a decimal by an int needs no widening.
                    (BinOp::Multiply, ..) | (BinOp::Divide, Ty::Known(Decimal), _) => (a, b),
                    _ => self.promote(a, b),
                };
                let (Ty::Known(x), Ty::Known(y)) = (a.ty, b.ty) else {
                    return self.mismatch(at, op.symbol(), &a, &b);
                };
                let (ir_op, ty) = match (op, x, y) {
                    (BinOp::Add, Int | Decimal | Duration, _) if x == y => (BinaryOp::Add, x),
                    (BinOp::Add, Instant, Duration) | (BinOp::Add, Duration, Instant) => {
                        (BinaryOp::Add, Instant)
                    }
                    (BinOp::Subtract, Int | Decimal | Duration, _) if x == y => (BinaryOp::Sub, x),
                    (BinOp::Subtract, Instant, Duration) => (BinaryOp::Sub, Instant),
                    (BinOp::Subtract, Instant, Instant) => (BinaryOp::Sub, Duration),
                    (BinOp::Multiply, Int, Int | Decimal | Duration) => (BinaryOp::Mul, y),
                    (BinOp::Multiply, Decimal | Duration, Int) => (BinaryOp::Mul, x),
                    (BinOp::Multiply, Decimal, Decimal | Duration) => (BinaryOp::MulDecimal, y),
                    (BinOp::Multiply, Duration, Decimal) => (BinaryOp::MulDecimal, x),
                    (BinOp::Divide, Int | Decimal | Duration, Int) => (BinaryOp::Div, x),
                    (BinOp::Divide, Duration, Duration) => (BinaryOp::Div, Int),
                    (BinOp::Divide, Decimal | Duration, Decimal) => (BinaryOp::DivDecimal, x),
                    (BinOp::Remainder, Int | Decimal | Duration, _) if x == y => (BinaryOp::Rem, x),
                    _ => return self.mismatch(at, op.symbol(), &a, &b),
                };
                self.lower_binary(at, ir_op, ty, a, b)
            }
        }
    }

    /// Whether an expression yields only quoted numbers, which have no unit and so are not durations.
    /// Recursion is bounded by the expression's height.
    pub(crate) fn is_quoted_number(&self, at: At) -> bool {
        let parts = self.session.children(at);
        match self.session.kind(at) {
            NodeKind::Text => {
                !self.session.is_malformed(at) && literal::is_numeric(&self.session.string(at))
            }
            NodeKind::Unary(UnaryOp::Negate) => {
                parts.iter().all(|part| self.is_quoted_number(*part))
            }
            NodeKind::Conditional | NodeKind::Call => {
                self.is_only_text(at)
                    && parts.iter().skip(1).all(|part| self.is_quoted_number(*part))
            }
            _ => false,
        }
    }

    /// Infers a quoted number: as a malformed duration in a sum with a time, and as a string otherwise.
    fn infer_quoted(&mut self, at: At, (op, ty): (BinOp, Type), other: &Val) -> Val {
        let sum = matches!(op, BinOp::Add | BinOp::Subtract | BinOp::Remainder);
        match other.ty {
            // The intended type is unknown until the other operand is fixed.
            Ty::Error => self.error_val(at),
            Ty::Known(Type::Duration | Type::Instant) if sum => self.infer(at, Some(ty)),
            // Inferring a call such as `min` would treat its string arguments as durations.
            _ if self.session.kind(at) == NodeKind::Call => {
                Val { ty: Ty::Text, literal: true, ..self.error_val(at) }
            }
            _ => self.infer(at, None),
        }
    }

    /// Returns the type of a string in arithmetic: an instant for a date in `+` or `-`, otherwise a duration.
    fn arithmetic_hint(&self, at: At, op: BinOp) -> Type {
        if !(matches!(op, BinOp::Add | BinOp::Subtract) && self.is_only_text(at)) {
            return Type::Duration;
        }
        let mut text = at;
        while let Some(part) = self.session.children(text).last() {
            text = *part;
        }
        // A year, as in "2026-12-24T18:00:00Z".
        let text = self.session.string(text);
        let year = text.split_once('-').map_or("", |(year, _)| year);
        match year.len() == 4 && year.bytes().all(|byte| byte.is_ascii_digit()) {
            true => Type::Instant,
            false => Type::Duration,
        }
    }

    /// Whether this is an attempt to concatenate: `+` with a string that is not a duration.
    fn is_concatenation(&self, left: At, right: At, op: BinOp) -> bool {
        let text = |at: At| {
            self.session.kind(at) == NodeKind::Text
                && !self.session.is_malformed(at)
                && !self.session.string(at).starts_with(|c: char| c.is_ascii_digit())
                && !self.is_quoted_number(at)
        };
        op == BinOp::Add && (text(left) || text(right))
    }

    /// Checks a comparison, whose operands must have the same type.
    pub(crate) fn compare(&mut self, at: At, op: BinaryOp, a: Val, b: Val) -> Val {
        if a.ty == Ty::Error || b.ty == Ty::Error {
            return self.error_val(at);
        }
        let (a, b) = self.promote(a, b);
        if a.ty == Ty::Text && b.ty == Ty::Text {
            self.error(
                Code::UntypedText,
                at,
                "two texts are compared",
                "a string takes its type from the value that it is compared with",
                "compare with a field or a parameter",
            );
            return self.error_val(at);
        }
        let symbol = match op {
            BinaryOp::Eq => "==",
            BinaryOp::Ne => "!=",
            BinaryOp::Lt => "<",
            BinaryOp::Le => "<=",
            BinaryOp::Gt => ">",
            _ => ">=",
        };
        if a.ty != b.ty {
            return self.mismatch(at, symbol, &a, &b);
        }
        let ordered = !matches!(op, BinaryOp::Eq | BinaryOp::Ne);
        let unordered = matches!(a.ty, Ty::Known(Type::Bool | Type::Enum(_) | Type::Symbol));
        if ordered && unordered {
            let found = self.type_text(&a);
            self.error(
                Code::OperandType,
                at,
                format!("`{symbol}` compares values of {}", found.trim_start_matches("a ")),
                "only numbers, durations and instants have an order",
                "use `==`, `!=` or `one_of`",
            );
            return self.error_val(at);
        }
        self.lower_binary(at, op, Type::Bool, a, b)
    }

    /// Lowers `a && b` or `a || b`. Both operands must already be checked as bools.
    pub(crate) fn logic(&mut self, at: At, op: BinaryOp, a: Val, b: Val) -> Val {
        if a.ty == Ty::Error || b.ty == Ty::Error {
            return self.error_val(at);
        }
        // Fold `true && x` and `false || x` to `x`.
        let neutral = i64::from(op == BinaryOp::And);
        if a.range.single() == Some(neutral) {
            return Val { at, ..b };
        }
        if b.range.single() == Some(neutral) {
            return Val { at, ..a };
        }
        self.lower_binary(at, op, Type::Bool, a, b)
    }

    /// Returns an operand's source text, parenthesized if necessary, or an ellipsis if it is long.
    fn snippet(&self, value: &Val) -> String {
        let text = self.session.text(value.at);
        match self.session.kind(value.at) {
            _ if shorten(text) != text => "…".to_owned(),
            NodeKind::Path | NodeKind::Call | NodeKind::Text => text.to_owned(),
            _ => format!("({text})"),
        }
    }

    fn mismatch_help(&self, symbol: &str, a: &Val, b: &Val) -> String {
        let compares = matches!(symbol, "==" | "!=" | "<" | "<=" | ">" | ">=");
        let number = |side: &Val| self.session.kind(side.at) == NodeKind::Number;
        let (text, other) = match (a.ty, b.ty) {
            (Ty::Known(Type::Instant), Ty::Known(Type::Instant)) => {
                return "subtract them for the time between them, or add a duration to one".into();
            }
            (Ty::Known(Type::Duration), Ty::Known(Type::Instant)) if symbol == "-" => {
                let (first, second) = (self.snippet(b), self.snippet(a));
                return format!(
                    "the time since an instant is `since({first})`; `{first} - {second}` is an instant"
                );
            }
            (Ty::Known(Type::Duration), Ty::Known(Type::Instant))
            | (Ty::Known(Type::Instant), Ty::Known(Type::Duration))
                if compares =>
            {
                let instant = if a.ty == Ty::Known(Type::Instant) { a } else { b };
                return format!(
                    "`since({})` is a duration: how long ago it was",
                    self.snippet(instant)
                );
            }
            (Ty::Known(Type::Duration), Ty::Known(Type::Int))
            | (Ty::Known(Type::Int), Ty::Known(Type::Duration))
                if compares && [a, b].iter().any(|side| number(side)) =>
            {
                let side = if number(a) { a } else { b };
                return match constant::unit_help(self.session.text(side.at)) {
                    Some(units) if side.range.single() != Some(0) => units,
                    _ => "write a duration with its unit, as in \"0s\" or \"90m\"".to_owned(),
                };
            }
            (Ty::Known(Type::Enum(index)), Ty::Known(Type::Int))
            | (Ty::Known(Type::Int), Ty::Known(Type::Enum(index)))
                if compares =>
            {
                if !matches!(symbol, "==" | "!=") {
                    return "an enum has no order: use `==`, `!=` or `one_of`".to_owned();
                }
                let values = self.scope.enums.get(usize::from(index)).map(|def| &def.values);
                return match values.and_then(|values| values.first()) {
                    Some(value) => format!("compare with one of its values, as in \"{value}\""),
                    None => "make both sides the same type".to_owned(),
                };
            }
            (Ty::Known(Type::Bool), Ty::Known(Type::Int))
            | (Ty::Known(Type::Int), Ty::Known(Type::Bool))
                if compares && (number(a) || number(b)) =>
            {
                let side = if number(a) { a } else { b };
                let suggestion = match side.range.single() {
                    _ if !matches!(symbol, "==" | "!=") => {
                        return "true and false have no order: use `==` or `!=`".to_owned();
                    }
                    Some(0) => "false",
                    Some(1) => "true",
                    _ => {
                        return "compare a bool with true or false".to_owned();
                    }
                };
                return format!("write {suggestion} instead of {}", self.session.text(side.at));
            }
            (one, other) if one == other => {
                return "compute with numbers or durations".to_owned();
            }
            (Ty::Text, Ty::Known(Type::Bool)) | (Ty::Known(Type::Bool), Ty::Text)
                if compares && !matches!(symbol, "==" | "!=") =>
            {
                return "true and false have no order: use `==` or `!=`".to_owned();
            }
            (Ty::Text, other) => (a, other),
            (other, Ty::Text) => (b, other),
            _ => return "make both sides the same type".to_owned(),
        };
        let contents = match self.session.kind(text.at) {
            NodeKind::Text => self.session.string(text.at),
            _ => String::new(),
        };
        let (unquoted, expected) = match other {
            Ty::Known(Type::Bool) => (names::suggest_bool(&contents), "true or false"),
            Ty::Known(Type::Int | Type::Decimal) => {
                (literal::quoted_number(&contents).map(|_| &*contents), "a number")
            }
            Ty::Known(Type::Duration) if symbol == "/" && a.ty == Ty::Text => (None, "a duration"),
            Ty::Known(Type::Duration) if matches!(symbol, "*" | "/") => {
                (literal::quoted_number(&contents).map(|_| &*contents), "a number")
            }
            _ => return "make both sides the same type".to_owned(),
        };
        match unquoted {
            Some(suggestion) => format!("write {suggestion} without quotes"),
            None if compares || self.is_quoted_number(text.at) => {
                format!("write {expected} instead of {}", self.snippet(text))
            }
            None => format!("write {expected} on both sides, or on neither"),
        }
    }

    pub(crate) fn mismatch(&mut self, at: At, symbol: &str, a: &Val, b: &Val) -> Val {
        if a.ty == Ty::Error || b.ty == Ty::Error {
            return self.error_val(at);
        }
        let (left, right) = (self.type_text(a), self.type_text(b));
        let span = self.session.span(at);
        let mut diagnostic = Diagnostic::error(
            Code::TypeMismatch,
            span,
            format!("`{symbol}` between {left} and {right}"),
        )
        .label(self.session.span(a.at), format!("this is {left}"))
        .label(self.session.span(b.at), format!("this is {right}"))
        .cause(match a.ty == b.ty {
            true => "there is no such operation on two values of this type",
            false => {
                "values of different types are never converted, except a whole number to a decimal"
            }
        })
        .help(self.mismatch_help(symbol, a, b));
        for side in [a, b] {
            if let Some((span, note)) = self.declaration(side.at) {
                diagnostic = diagnostic.label(span, note);
            }
        }
        if let Some(first) = self.uses.first() {
            diagnostic = diagnostic.label(self.session.span(*first), "it is used here");
        }
        self.session.report(diagnostic);
        self.error_val(at)
    }
}

/// Merges the constant conditions that the operands of `&&` or `||` depend on. An operand that does not
/// affect the result contributes none.
fn merge_deps(
    neutral: i64,
    (a, first): (&Val, BTreeSet<usize>),
    (b, second): (&Val, BTreeSet<usize>),
) -> BTreeSet<usize> {
    let side = |value: &Val| value.range.single().map(|value| value == neutral);
    match (side(a), side(b)) {
        // Either operand decides the result, and one of them depends on no condition.
        (Some(false), Some(false)) if first.is_empty() || second.is_empty() => BTreeSet::new(),
        (Some(true), None | Some(false)) | (None, Some(false)) => second,
        (None | Some(false), Some(true)) | (Some(false), None) => first,
        _ => &first | &second,
    }
}

/// Formats an intermediate result that has an extra scale factor of 10⁶.
fn rescaled_text(ty: Type, value: i128) -> String {
    let value = value / i128::from(DECIMAL_ONE);
    match ty {
        Type::Duration => format!("\"{}\"", literal::duration_text(value)),
        _ => literal::decimal_text(value),
    }
}
