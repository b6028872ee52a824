//! The expression checker: name resolution, type inference, interval analysis and lowering in one pass.
//!
//! A condition is walked again at each use, for the trigger of the rule that uses it. Within one
//! rule every `chance` and `pick` in the text has one draw number, so a condition that is named
//! twice has one value. Draws are numbered from the top, except that an outcome's `count` precedes its
//! payload, and an expression of strings follows the operand that determines its type.

use std::collections::{BTreeMap, BTreeSet};

use super::interval::Interval;
use super::quotient::Quotient;
use super::truth::{Constancy, ConstantWhen};
use crate::ir::{BinaryOp, DECIMAL_ONE, Expr, On, Type};
use crate::lang::declare::constant::{self, shorten};
use crate::lang::declare::scope::Scope;
use crate::lang::diagnostics::constant_conditions::{self, ConstantCondition};
use crate::lang::limits::*;
use crate::lang::lower::trace::{self, Part};
use crate::lang::session::{At, Session};
use crate::lang::syntax::literal::{self, Number};
use crate::lang::syntax::tree::{NodeKind, UnaryOp};
use crate::lang::{Code, Diagnostic};

/// Maximum number of operations searched for constant conditions per compilation. Beyond it, constant
/// conditions go undetected.
const SEARCH_SIZE_MAX: u32 = 1 << 22;

/// The inferred type of an expression.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Ty {
    /// An error was reported. Suppresses follow-on errors.
    Error,
    /// A string literal whose type depends on its context.
    Text,
    Known(Type),
}

/// A checked expression.
#[derive(Clone, Debug)]
pub(crate) struct Val {
    pub(crate) at: At,
    pub(crate) ty: Ty,
    pub(crate) range: Interval,
    pub(crate) ir: Expr,
    /// Number of nodes in `ir`.
    pub(crate) size: u32,
    /// Whether the expression consists of string literals, and so can be inferred again as another type.
    pub(crate) literal: bool,
    /// The truncating division that the value is computed from.
    pub(super) quotient: Option<Quotient>,
}

/// Checker state that is shared across rules.
#[derive(Default)]
pub(crate) struct SharedState {
    pub(crate) symbols: Vec<String>,
    symbol_index: BTreeMap<String, i64>,
    /// Constancy of each used condition, by index.
    pub(crate) constancy: BTreeMap<usize, Constancy>,
    /// Rules that always or never fire.
    pub(crate) constants: Vec<ConstantWhen>,
    /// Cache of the constant-condition analysis, by condition and trigger or timer.
    constant_conditions: BTreeMap<(usize, Option<On>), Option<ConstantCondition>>,
    /// Number of operations searched for constant conditions.
    searched: u32,
    /// Number of expression nodes visited in this compilation.
    nodes: u32,
}

impl SharedState {
    /// Counts one visit. Returns false if the visit budget is exhausted.
    pub(crate) fn visit(&mut self) -> bool {
        self.nodes = self.nodes.saturating_add(1);
        !self.is_exhausted()
    }

    /// Counts work that equals `nodes` visits.
    pub(crate) fn charge(&mut self, nodes: u32) {
        self.nodes = self.nodes.saturating_add(nodes);
    }

    pub(crate) fn visits(&self) -> u32 {
        self.nodes
    }

    /// Runs `work` as an alternative to the work done since the visit count was `before`, and charges only
    /// the more expensive of the two.
    pub(crate) fn charge_max(&mut self, before: u32, work: impl FnOnce(&mut SharedState)) {
        let once = std::mem::replace(&mut self.nodes, before);
        work(self);
        self.nodes = self.nodes.max(once);
    }

    /// Charges a quarter of a visit per scanned node, if that exceeds the visits since `before`. Never
    /// exhausts the budget, so that the next visit reports the error.
    pub(crate) fn charge_scan(&mut self, before: u32, scanned: usize) {
        let scanned = u32::try_from(scanned / 4).unwrap_or(u32::MAX);
        self.nodes = self.nodes.max(before.saturating_add(scanned).min(RULESET_NODE_COUNT_MAX));
    }

    pub(crate) fn is_exhausted(&self) -> bool {
        self.nodes > RULESET_NODE_COUNT_MAX
    }

    /// Runs the constant-condition analysis, cached by `key`. Skips it beyond [`SEARCH_SIZE_MAX`].
    pub(crate) fn constant_condition(
        &mut self,
        scope: &Scope,
        on: Option<On>,
        key: Option<(usize, Option<On>)>,
        value: &Val,
    ) -> Option<ConstantCondition> {
        if let Some(known) = key.and_then(|key| self.constant_conditions.get(&key)) {
            return *known;
        }
        self.searched = self.searched.saturating_add(value.size);
        let within = self.searched <= SEARCH_SIZE_MAX;
        let constant = within.then(|| constant_conditions::find(scope, on, &value.ir)).flatten();
        if let Some(key) = key {
            self.constant_conditions.insert(key, constant);
        }
        constant
    }
}

/// Selects the constancy results that the checker records.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum RecordMode {
    /// An actual use: records the expression and the conditions that it references.
    All,
    /// A standalone check: records only the expression, because no rule uses its conditions this way.
    Own,
    /// Only reports errors.
    Nothing,
}

/// Walks the expressions of one rule, or of one loot table for one fragment.
pub(crate) struct Checker<'c, 'a> {
    pub(crate) session: &'c mut Session<'a>,
    pub(crate) scope: &'c Scope,
    pub(crate) shared: &'c mut SharedState,
    /// The trigger or timer; `None` for an unused declaration that matches no trigger.
    pub(crate) on: Option<On>,
    pub(crate) record_mode: RecordMode,
    /// Hash of the rule's name; `None` where draws are not allowed.
    pub(crate) rule_hash: Option<u64>,
    /// Hash of the name of the declaration that is being read.
    pub(crate) salt: u64,
    /// The references through which the current condition or table was reached, outermost first.
    pub(crate) uses: Vec<At>,
    /// The referenced conditions that are constant in this use.
    pub(crate) constant_deps: BTreeSet<usize>,
    /// Whether a `lookup` was seen. Cells are compiled as constants but may be edited, so this disables the
    /// structural detection of constant conditions.
    pub(crate) reads_data: bool,
    draws: BTreeMap<At, u32>,
    depth: u32,
    pub(crate) nodes: u32,
    exhausted: bool,
}

fn rule_size_message() -> String {
    format!("more than {RULE_NODE_COUNT_MAX} operations after inlining conditions")
}

impl<'c, 'a> Checker<'c, 'a> {
    pub(crate) fn new(
        session: &'c mut Session<'a>,
        scope: &'c Scope,
        shared: &'c mut SharedState,
        on: Option<On>,
        rule_hash: Option<u64>,
        salt: u64,
    ) -> Checker<'c, 'a> {
        Checker {
            session,
            scope,
            shared,
            on,
            record_mode: RecordMode::All,
            rule_hash,
            salt,
            uses: Vec::new(),
            constant_deps: BTreeSet::new(),
            reads_data: false,
            draws: BTreeMap::new(),
            depth: 0,
            nodes: 0,
            exhausted: false,
        }
    }

    pub(crate) fn draw_count(&self) -> u32 {
        self.draws.len() as u32
    }

    pub(crate) fn draw(&mut self, at: At) -> u32 {
        let next = self.draws.len() as u32;
        *self.draws.entry(at).or_insert(next)
    }

    /// Reports an error, with a label at the outermost use site.
    pub(crate) fn error(
        &mut self,
        code: Code,
        at: At,
        message: impl Into<String>,
        cause: impl Into<String>,
        help: impl Into<String>,
    ) {
        let span = self.session.span(at);
        let mut diagnostic = Diagnostic::error(code, span, message).cause(cause).help(help);
        if let Some(first) = self.uses.first() {
            diagnostic = diagnostic.label(self.session.span(*first), "it is used here");
        }
        self.session.report(diagnostic);
    }

    pub(crate) fn error_val(&self, at: At) -> Val {
        let range = Interval::point(0);
        Val {
            at,
            ty: Ty::Error,
            range,
            ir: Expr::Const(0),
            size: 1,
            literal: false,
            quotient: None,
        }
    }

    /// Builds a typed value, folded to a constant if its range is a single point.
    pub(crate) fn typed_val(
        &mut self,
        at: At,
        ty: Type,
        range: Interval,
        ir: Expr,
        size: u32,
    ) -> Val {
        let (ir, size) = match range.single() {
            Some(value) => (Expr::Const(value), 1),
            None => (ir, size),
        };
        if size > RULE_NODE_COUNT_MAX {
            self.report_cost_limit(at, rule_size_message());
            return self.error_val(at);
        }
        Val { at, ty: Ty::Known(ty), range, ir, size, literal: false, quotient: None }
    }

    /// Reports an exceeded cost limit, at most once per checker.
    fn report_cost_limit(&mut self, at: At, message: String) {
        if !self.exhausted {
            self.exhausted = true;
            self.error(
                Code::TooCostly,
                at,
                message,
                "the worst-case cost of rules is limited at compile time",
                "split the rule, or let conditions share fewer parts",
            );
        }
    }

    pub(crate) fn type_text(&self, value: &Val) -> String {
        match value.ty {
            Ty::Known(ty) => self.scope.type_name(ty),
            Ty::Text => "a text".to_owned(),
            Ty::Error => "an error".to_owned(),
        }
    }

    /// Checks the expression at `at`. `hint` is the expected type of its string literals.
    pub(crate) fn infer(&mut self, at: At, hint: Option<Type>) -> Val {
        self.nodes += 1;
        let within_budget = self.shared.visit();
        if self.exhausted {
            return self.error_val(at);
        }
        let message = if self.nodes > RULE_NODE_COUNT_MAX {
            Some(rule_size_message())
        } else if !within_budget {
            Some(format!(
                "more than {RULESET_NODE_COUNT_MAX} operations in all rules together, after inlining conditions"
            ))
        } else if self.depth >= EXPANDED_HEIGHT_MAX {
            Some(format!(
                "operations nested more than {EXPANDED_HEIGHT_MAX} deep, after inlining conditions"
            ))
        } else {
            None
        };
        if let Some(message) = message {
            let at = self.uses.first().copied().unwrap_or(at);
            self.report_cost_limit(at, message);
            return self.error_val(at);
        }
        self.depth += 1;
        if let Some(recorder) = &mut self.session.recorder {
            recorder.enter();
        }
        let value = self.node(at, hint);
        self.depth -= 1;
        if self.session.recorder.is_some() {
            self.record(at, &value);
        }
        let span = self.session.span(at);
        if let Some(index) = &mut self.session.index {
            index.record_type(span, value.ty, value.range);
        }
        value
    }

    /// Records a literal that has no value in the lowered form.
    pub(crate) fn record_literal(&mut self, at: At) {
        if let Some(recorder) = &mut self.session.recorder {
            recorder.enter();
            let literal = self.constant(at, Type::Int, 0);
            self.record(at, &literal);
        }
    }

    /// Records an expression and its span in the trace.
    fn record(&mut self, at: At, value: &Val) {
        let has_capacity =
            self.session.recorder.as_ref().is_some_and(trace::Recorder::has_capacity);
        let (span, shape) = (self.session.span(at), trace::shape(self.session, at));
        let part = match value.ty {
            Ty::Known(ty) if has_capacity => {
                Some(Part { span, shape, ty, ir: value.ir.clone(), parts: Vec::new() })
            }
            Ty::Known(_) | Ty::Text | Ty::Error => None,
        };
        let (on, size) = (self.on, value.size);
        if let Some(recorder) = &mut self.session.recorder {
            recorder.leave(at, on, part, size);
        }
    }

    fn node(&mut self, at: At, hint: Option<Type>) -> Val {
        match self.session.kind(at) {
            NodeKind::True => self.constant(at, Type::Bool, 1),
            NodeKind::False => self.constant(at, Type::Bool, 0),
            NodeKind::Number => match literal::number(self.session.text(at)) {
                Some(Number::Int(value)) => self.constant(at, Type::Int, value),
                Some(Number::Decimal(value)) => self.constant(at, Type::Decimal, value),
                None => self.error_val(at),
            },
            NodeKind::Text => self.text(at, hint),
            NodeKind::Path => self.path(at),
            NodeKind::Call => self.call(at, hint),
            NodeKind::Unary(op) => self.unary(at, op),
            NodeKind::Binary(op) => self.binary(at, op),
            NodeKind::Conditional => self.conditional(at, hint),
            NodeKind::Error => self.error_val(at),
            _ => {
                let snippet = shorten(self.session.text(at));
                self.error(
                    Code::WrongShape,
                    at,
                    format!("`{snippet}` is not a single value"),
                    "expressions compute one value; lists and objects are only allowed in declarations",
                    match self.session.kind(at) {
                        NodeKind::Object => {
                            "write each of its values as `name = value`, directly in the block"
                        }
                        _ => {
                            "write one value, such as `1 + pick(3)` for 1, 2 or 3; to compare with several use `one_of(x, a, b)`"
                        }
                    },
                );
                self.error_val(at)
            }
        }
    }

    fn constant(&mut self, at: At, ty: Type, value: i64) -> Val {
        self.typed_val(at, ty, Interval::point(value), Expr::Const(value), 1)
    }

    fn text(&mut self, at: At, hint: Option<Type>) -> Val {
        if self.session.is_malformed(at) {
            return self.error_val(at);
        }
        let text = self.session.string(at);
        let (ty, value) = match hint {
            Some(Type::Duration) => {
                (Type::Duration, constant::duration_of(self.session, at, &text))
            }
            Some(Type::Instant) => (Type::Instant, constant::instant_of(self.session, at, &text)),
            Some(Type::Enum(index)) => (
                Type::Enum(index),
                constant::enum_value(self.session, self.scope, index, at, &text),
            ),
            Some(Type::Symbol) => (Type::Symbol, self.symbol(at, &text)),
            Some(Type::Bool | Type::Int | Type::Decimal) | None => {
                return Val { ty: Ty::Text, literal: true, ..self.error_val(at) };
            }
        };
        match value {
            Some(value) => Val { literal: true, ..self.constant(at, ty, value) },
            None => self.error_val(at),
        }
    }

    fn symbol(&mut self, at: At, text: &str) -> Option<i64> {
        if let Some(index) = self.shared.symbol_index.get(text) {
            return Some(*index);
        }
        if text.len() > NAME_BYTES_MAX {
            self.error(
                Code::NameTooLong,
                at,
                format!("a symbol of {} bytes, limit {NAME_BYTES_MAX}", text.len()),
                "symbols are names that games know, not prose",
                "shorten it",
            );
            return None;
        }
        if self.shared.symbols.len() >= SYMBOL_COUNT_MAX {
            self.error(
                Code::TooMany,
                at,
                format!("one symbol more than the limit of {SYMBOL_COUNT_MAX}"),
                "a rule set's memory use on each host is limited",
                "use fewer different strings",
            );
            return None;
        }
        let index = self.shared.symbols.len() as i64;
        self.shared.symbols.push(text.to_owned());
        self.shared.symbol_index.insert(text.to_owned(), index);
        Some(index)
    }

    fn unary(&mut self, at: At, op: UnaryOp) -> Val {
        let Some(operand) = self.session.child(at, 0) else { return self.error_val(at) };
        let duration = op == UnaryOp::Negate && !self.is_quoted_number(operand);
        let hint = duration.then_some(Type::Duration);
        let value = self.infer(operand, hint);
        let range = value.range;
        match (op, value.ty) {
            (_, Ty::Error) => self.error_val(at),
            (UnaryOp::Not, Ty::Known(Type::Bool)) => {
                let range = Interval::new(1 - range.max, 1 - range.min);
                self.typed_val(at, Type::Bool, range, Expr::Not(Box::new(value.ir)), value.size + 1)
            }
            (UnaryOp::Negate, Ty::Known(ty @ (Type::Int | Type::Decimal | Type::Duration))) => {
                let ir = Expr::Neg(Box::new(value.ir));
                let quotient = value.quotient;
                Val { quotient, ..self.typed_val(at, ty, range.negated(), ir, value.size + 1) }
            }
            _ => {
                let (symbol, expected) = match op {
                    UnaryOp::Not => ("!", "bools"),
                    UnaryOp::Negate => ("-", "numbers and durations"),
                };
                let found = self.type_text(&value);
                let help = match (op, value.ty) {
                    _ if self.is_quoted_number(operand) => "write the number without quotes",
                    (UnaryOp::Not, Ty::Known(_)) => {
                        "compare the value with something, and put that in brackets: `!(a > b)`"
                    }
                    _ => "remove it, or compare the value with something first",
                };
                self.error(
                    Code::OperandType,
                    operand,
                    format!("`{symbol}` before {found}"),
                    format!("`{symbol}` works on {expected}"),
                    help,
                );
                self.error_val(at)
            }
        }
    }

    /// Infers two operands. A string literal on one side takes the type of the other side.
    pub(crate) fn infer_pair(&mut self, left: At, right: At, hint: Option<Type>) -> (Val, Val) {
        let (left_text, right_text) = (self.is_only_text(left), self.is_only_text(right));
        // The other operand's type takes precedence over the outer hint.
        let hint_from = |value: &Val| match value.ty {
            Ty::Known(ty) => Some(ty),
            Ty::Error | Ty::Text => hint,
        };
        let (mut a, mut b);
        if left_text && !right_text {
            b = self.infer(right, hint);
            a = self.infer(left, hint_from(&b));
        } else {
            a = self.infer(left, hint);
            let same = hint.filter(|_| left_text == right_text);
            b = self.infer(right, same.or_else(|| hint_from(&a)));
        }
        if a.ty != b.ty {
            match (a.literal, b.ty, b.literal, a.ty) {
                (true, Ty::Known(ty), false, _) => a = self.infer(left, Some(ty)),
                (false, _, true, Ty::Known(ty)) => b = self.infer(right, Some(ty)),
                _ => {}
            }
        }
        (a, b)
    }

    /// Whether an expression yields only string literals, so that its type comes from its context. Recursion
    /// is bounded by the expression's height.
    pub(crate) fn is_only_text(&self, at: At) -> bool {
        let children = || self.session.children(at).into_iter();
        match self.session.kind(at) {
            NodeKind::Text => true,
            NodeKind::Conditional => children().skip(1).all(|part| self.is_only_text(part)),
            NodeKind::Call => {
                let name = self.session.child(at, 0).map_or("", |name| self.session.text(name));
                matches!(name, "min" | "max" | "clamp" | "abs")
                    && children().skip(1).all(|part| self.is_only_text(part))
            }
            _ => false,
        }
    }

    /// Converts an int to a decimal, exactly.
    pub(crate) fn widen(&mut self, value: Val) -> Val {
        let (at, quotient) = (value.at, value.quotient);
        let one = Val { size: 1, ..self.constant(at, Type::Int, DECIMAL_ONE) };
        Val { quotient, ..self.lower_binary(at, BinaryOp::Mul, Type::Decimal, value, one) }
    }

    /// Widens an int operand if the other operand is a decimal.
    pub(crate) fn promote(&mut self, a: Val, b: Val) -> (Val, Val) {
        match (a.ty, b.ty) {
            (Ty::Known(Type::Int), Ty::Known(Type::Decimal)) => (self.widen(a), b),
            (Ty::Known(Type::Decimal), Ty::Known(Type::Int)) => {
                let b = self.widen(b);
                (a, b)
            }
            _ => (a, b),
        }
    }

    /// Returns `value` if it is a bool, and reports an error otherwise.
    pub(crate) fn expect_bool(&mut self, value: Val) -> Val {
        match value.ty {
            Ty::Known(Type::Bool) | Ty::Error => value,
            _ => {
                let found = self.type_text(&value);
                let span = self.session.span(value.at);
                let mut diagnostic = Diagnostic::error(
                    Code::ExpectedBool,
                    span,
                    format!("expected a bool, found {found}"),
                )
                .cause("conditions are true or false; nothing else counts as either")
                .help(match value.ty {
                    Ty::Text => {
                        "compare it with a value, as in `x == \"a\"` or `one_of(x, \"a\", \"b\")`; a condition has no quotes"
                    }
                    _ => "compare the value with something, for example `x > 0`",
                });
                if let Some((span, note)) = self.declaration(value.at) {
                    diagnostic = diagnostic.label(span, note);
                }
                if let Some(first) = self.uses.first() {
                    diagnostic = diagnostic.label(self.session.span(*first), "it is used here");
                }
                self.session.report(diagnostic);
                self.error_val(value.at)
            }
        }
    }

    /// Checks a complete `when` expression. Its root is not recorded as a clause, because constant conditions
    /// are reported separately.
    pub(crate) fn check_when(&mut self, at: At) -> Val {
        let value = self.infer(at, None);
        let value = self.expect_bool(value);
        self.session.clauses.remove(&at);
        value
    }

    fn conditional(&mut self, at: At, hint: Option<Type>) -> Val {
        let parts = self.session.children(at);
        let [condition, then, otherwise] = parts[..] else { return self.error_val(at) };
        let condition = self.infer(condition, None);
        let condition = self.expect_bool(condition);
        let (a, b) = self.infer_pair(then, otherwise, hint);
        let (a, b) = self.promote(a, b);
        let literal = a.literal && b.literal;
        match (condition.ty, a.ty, b.ty) {
            (_, Ty::Error, _) | (_, _, Ty::Error) | (Ty::Error, ..) => self.error_val(at),
            (_, Ty::Text, Ty::Text) => Val { ty: Ty::Text, literal: true, ..self.error_val(at) },
            (_, Ty::Known(ty), other) if other == Ty::Known(ty) => {
                let value = match condition.range.single() {
                    Some(1) => Val { at, ..a },
                    Some(_) => Val { at, ..b },
                    None => {
                        let quotient = Quotient::either(&a, &b);
                        let size = condition.size.saturating_add(a.size).saturating_add(b.size);
                        let ir =
                            Expr::Select(Box::new(condition.ir), Box::new(a.ir), Box::new(b.ir));
                        let (range, size) = (a.range.hull(b.range), size.saturating_add(1));
                        Val { quotient, ..self.typed_val(at, ty, range, ir, size) }
                    }
                };
                Val { literal, ..value }
            }
            _ => self.mismatch(at, "?:", &a, &b),
        }
    }
}
