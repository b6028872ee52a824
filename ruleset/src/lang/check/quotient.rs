//! Rejects a quotient of whole numbers that can only be 0 or 1 where a decimal is needed, as in
//! `chance(param.percent / 100)`.
//!
//! A quotient with more values counts steps, as in `level / 10 * 0.05`. It is rejected only if `min`, `max` or
//! `clamp` reduces it to the same two, as in `chance(min(trigger.hp / trigger.hp_max, 1))`.

use super::infer::{Checker, Ty, Val};
use super::interval::Interval;
use crate::ir::{BinaryOp, DECIMAL_ONE, Type};
use crate::lang::declare::constant::shorten;
use crate::lang::session::At;
use crate::lang::syntax::tree::NodeKind;
use crate::lang::{Code, Diagnostic};

/// A division that drops a fraction, and from which a value is computed.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Quotient {
    at: At,
    /// Whether it contributes only 0 or 1.
    is_binary: bool,
    dividend: Dividend,
}

/// The kind of a dividend, which determines how the division can keep its fraction.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Dividend {
    Int,
    /// An int that would overflow in a division by a decimal.
    Large,
    Duration,
}

impl Quotient {
    /// Returns the quotient that `a op b` carries. The operation is at `at`, and has the type `ty` and the
    /// range `range`.
    pub(super) fn of(
        at: At,
        (a, op, b): (&Val, BinaryOp, &Val),
        ty: Type,
        range: Interval,
    ) -> Option<Quotient> {
        let one = match ty {
            Type::Int => 1,
            Type::Decimal => DECIMAL_ONE,
            _ => return None,
        };
        let is_binary = range.within(0, one);
        match (Quotient::either(a, b), op) {
            (Some(carried), _) if carried.is_binary => Some(carried),
            (Some(carried), BinaryOp::Min | BinaryOp::Max) => {
                Some(Quotient { is_binary, ..carried })
            }
            (_, BinaryOp::Div) if ty == Type::Int && !is_exact(a.range, b.range) => {
                let dividend = match a.ty {
                    Ty::Known(Type::Duration) => Dividend::Duration,
                    _ if a.range.abs().max > i64::MAX / DECIMAL_ONE / DECIMAL_ONE => {
                        Dividend::Large
                    }
                    _ => Dividend::Int,
                };
                Some(Quotient { at, is_binary, dividend })
            }
            _ => None,
        }
    }

    /// Returns the quotient of either value, preferring one that is only 0 or 1.
    pub(super) fn either(a: &Val, b: &Val) -> Option<Quotient> {
        [a.quotient, b.quotient].into_iter().flatten().min_by_key(|one| !one.is_binary)
    }
}

/// Whether a division is known to leave no remainder. The divisor excludes zero.
fn is_exact(dividend: Interval, divisor: Interval) -> bool {
    match (dividend.single(), divisor.single()) {
        (Some(0), _) | (_, Some(1 | -1)) => true,
        (Some(dividend), Some(divisor)) => dividend % divisor == 0,
        _ => false,
    }
}

impl Checker<'_, '_> {
    /// Attaches a quotient to the value that is computed from it. Reports it if it is only 0 or 1, and the value
    /// is a decimal.
    pub(super) fn carry(&mut self, value: Val, quotient: Option<Quotient>) -> Val {
        match quotient {
            Some(quotient) if quotient.is_binary && value.ty == Ty::Known(Type::Decimal) => {
                match self.report_quotient(quotient, value.at) {
                    true => self.error_val(value.at),
                    false => value,
                }
            }
            _ => Val { quotient, ..value },
        }
    }

    /// Returns false if the source allows the quotient.
    fn report_quotient(&mut self, quotient: Quotient, decimal: At) -> bool {
        let span = self.session.span(quotient.at);
        if self.session.allows(Code::WholeQuotient, span) {
            return false;
        }
        let snippet = shorten(self.session.text(quotient.at));
        let message = format!("`{snippet}` drops its fraction, and can only be 0 or 1 here");
        let fix = self.with_fraction(quotient);
        let mut diagnostic = Diagnostic::error(Code::WholeQuotient, span, message)
            .cause("`/` of two whole numbers or two durations is a whole number, also where a decimal is needed")
            .help(format!("write `{fix}`"))
            .edit(span, fix);
        if decimal != quotient.at {
            diagnostic = diagnostic.label(self.session.span(decimal), "this is used as a decimal");
        }
        if let Some(first) = self.uses.first() {
            diagnostic = diagnostic.label(self.session.span(*first), "it is used here");
        }
        self.session.reject(diagnostic, "to drop the fraction");
        true
    }

    /// Rewrites a division so that its result is a decimal.
    fn with_fraction(&self, quotient: Quotient) -> String {
        let [a, b] = [0, 1].map(|index| {
            let Some(at) = self.session.child(quotient.at, index) else { return String::new() };
            match self.session.kind(at) {
                NodeKind::Binary(_) | NodeKind::Conditional => {
                    format!("({})", self.session.text(at))
                }
                _ => self.session.text(at).to_owned(),
            }
        });
        let is_literal = |text: &str| text.bytes().all(|byte| byte.is_ascii_digit());
        match quotient.dividend {
            Dividend::Duration => format!("1.0 * ({a} / \"1ms\") / ({b} / \"1ms\")"),
            _ if is_literal(&a) => format!("{a}.0 / {b}"),
            Dividend::Int if is_literal(&b) => format!("{a} / {b}.0"),
            _ => format!("1.0 * {a} / {b}"),
        }
    }
}
