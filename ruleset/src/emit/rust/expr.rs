//! Renders expressions as Rust, with method calls on `i64` and operators on `bool`.
//!
//! The code cannot panic: sums and products wrap as in WebAssembly, and divisions return a fault. Arithmetic
//! uses no infix operators, so only booleans need parentheses.

use crate::ir::{BinaryOp, Expr, FragmentDef, On, Program, Type};

/// The names and types of a fragment's inputs.
pub(super) struct Scope<'a> {
    program: &'a Program,
    fragment: &'a FragmentDef,
    /// Field names of the context, in slot order.
    pub(super) slots: &'a [String],
    /// Field names of the parameters.
    pub(super) params: &'a [String],
}

/// The precedence of a rendered boolean expression.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Prec {
    /// A name, a call or a negation.
    Atom,
    Compare,
    And,
    Or,
}

impl<'a> Scope<'a> {
    pub(super) fn new(
        program: &'a Program,
        fragment: &'a FragmentDef,
        slots: &'a [String],
        params: &'a [String],
    ) -> Scope<'a> {
        Scope { program, fragment, slots, params }
    }

    fn field_count(&self) -> usize {
        self.fields().map_or(0, <[_]>::len)
    }

    fn fields(&self) -> Option<&[crate::ir::FieldDef]> {
        match self.fragment.on {
            On::Trigger(index) => {
                self.program.triggers.get(usize::from(index)).map(|trigger| &*trigger.fields)
            }
            On::Timer(_) => None,
        }
    }

    /// Whether an expression is naturally rendered as `bool`. Constants can be rendered as either type.
    fn is_bool(&self, expr: &Expr) -> bool {
        use BinaryOp as B;
        let bool_slot = |ty: Option<Type>| ty == Some(Type::Bool);
        match expr {
            Expr::Not(_) | Expr::Chance { .. } | Expr::Active(_) => true,
            Expr::Field(index) => {
                let field = self.fields().and_then(|fields| fields.get(usize::from(*index)));
                bool_slot(field.map(|field| field.slot.ty))
            }
            Expr::Param(index) => {
                let param = self.program.params.get(usize::from(*index));
                bool_slot(param.map(|param| param.slot.ty))
            }
            Expr::Binary(op, ..) => {
                matches!(op, B::Eq | B::Ne | B::Lt | B::Le | B::Gt | B::Ge | B::And | B::Or)
            }
            Expr::Select(_, then, otherwise) => self.is_bool(then) && self.is_bool(otherwise),
            _ => false,
        }
    }

    fn slot(&self, slot: usize) -> String {
        match self.slots.get(slot) {
            Some(name) => format!("context.{name}"),
            // An unknown slot reads as 0, as in every back end.
            None => "0_i64".to_owned(),
        }
    }

    /// Renders an expression as `i64`.
    pub(super) fn value(&self, expr: &Expr) -> String {
        if self.is_bool(expr) {
            return format!("i64::from({})", self.bit(expr));
        }
        match expr {
            Expr::Const(value) => value.to_string(),
            Expr::Field(index) => self.slot(usize::from(*index)),
            Expr::Rate(index) => self.slot(self.field_count() + usize::from(*index)),
            Expr::Param(index) => match self.params.get(usize::from(*index)) {
                Some(name) => format!("params.{name}"),
                None => "0_i64".to_owned(),
            },
            Expr::Now => "header.now_ms".to_owned(),
            Expr::Neg(inner) => format!("{}.wrapping_neg()", self.receiver(inner)),
            Expr::Abs(inner) => format!("{}.wrapping_abs()", self.receiver(inner)),
            Expr::Binary(op, left, right) => self.arithmetic(*op, left, right),
            Expr::Select(condition, then, otherwise) => format!(
                "select({}, {}, {})",
                self.bit(condition),
                self.typed(then),
                self.typed(otherwise)
            ),
            Expr::Pick { n, rule_hash, draw } => {
                format!("pick(draw(header.seed, {rule_hash:#018x}, {draw}), {})", self.value(n))
            }
            Expr::Bucket { n, salt } => {
                format!("pick(draw(header.player, {salt:#018x}, 0), {})", self.value(n))
            }
            // Unreachable: handled by the `is_bool` check above.
            Expr::Not(_) | Expr::Chance { .. } | Expr::Active(_) => "0_i64".to_owned(),
        }
    }

    /// Renders an `i64`, with a type suffix on literals.
    fn typed(&self, expr: &Expr) -> String {
        match expr {
            Expr::Const(value) => format!("{value}_i64"),
            _ => self.value(expr),
        }
    }

    /// Renders an `i64` that can be a method receiver.
    fn receiver(&self, expr: &Expr) -> String {
        match expr {
            Expr::Const(value) if *value < 0 => format!("({value}_i64)"),
            _ => self.typed(expr),
        }
    }

    fn arithmetic(&self, op: BinaryOp, left: &Expr, right: &Expr) -> String {
        let (a, b) = (self.value(left), self.value(right));
        let method = match op {
            BinaryOp::Add => "wrapping_add",
            BinaryOp::Sub => "wrapping_sub",
            BinaryOp::Mul => "wrapping_mul",
            BinaryOp::Min => "min",
            BinaryOp::Max => "max",
            BinaryOp::MulDecimal => return format!("mul_decimal({a}, {b})"),
            BinaryOp::Div => return format!("div({a}, {b})?"),
            BinaryOp::DivDecimal => return format!("div_decimal({a}, {b})?"),
            BinaryOp::Rem => return format!("rem({a}, {b})?"),
            // Unreachable: the remaining operators are boolean.
            _ => return "0_i64".to_owned(),
        };
        format!("{}.{method}({b})", self.receiver(left))
    }

    /// Renders an expression as `bool`.
    pub(super) fn bit(&self, expr: &Expr) -> String {
        self.bit_with_prec(expr).0
    }

    /// Renders a boolean operand of `operator`, in parentheses if needed.
    fn operand(&self, expr: &Expr, operator: Prec) -> String {
        let (text, prec) = self.bit_with_prec(expr);
        if prec == Prec::Atom || prec == operator { text } else { format!("({text})") }
    }

    fn bit_with_prec(&self, expr: &Expr) -> (String, Prec) {
        use BinaryOp as B;
        match expr {
            Expr::Const(value) => ((*value != 0).to_string(), Prec::Atom),
            Expr::Not(inner) => (format!("!{}", self.operand(inner, Prec::Atom)), Prec::Atom),
            Expr::Active(index) => {
                let at = self.field_count() + self.program.counters.len() + usize::from(*index);
                (self.slot(at), Prec::Atom)
            }
            Expr::Field(index) if self.is_bool(expr) => {
                (self.slot(usize::from(*index)), Prec::Atom)
            }
            Expr::Param(index) if self.is_bool(expr) => {
                let name = self.params.get(usize::from(*index)).map_or("", String::as_str);
                (format!("params.{name}"), Prec::Atom)
            }
            Expr::Chance { p, rule_hash, draw } => {
                let p = self.value(p);
                let text = format!("chance(draw(header.seed, {rule_hash:#018x}, {draw}), {p})");
                (text, Prec::Atom)
            }
            Expr::Select(condition, then, otherwise) if self.is_bool(expr) => {
                let (condition, then) = (self.bit(condition), self.bit(then));
                (format!("select({condition}, {then}, {})", self.bit(otherwise)), Prec::Atom)
            }
            // `&` and `|`, never `&&`: both sides are evaluated, faults included.
            Expr::Binary(B::And, left, right) => {
                let (left, right) = (self.operand(left, Prec::And), self.operand(right, Prec::And));
                (format!("{left} & {right}"), Prec::And)
            }
            Expr::Binary(B::Or, left, right) => {
                let (left, right) = (self.operand(left, Prec::Or), self.operand(right, Prec::Or));
                (format!("{left} | {right}"), Prec::Or)
            }
            Expr::Binary(op @ (B::Eq | B::Ne | B::Lt | B::Le | B::Gt | B::Ge), left, right) => {
                let sign = match op {
                    B::Eq => "==",
                    B::Ne => "!=",
                    B::Lt => "<",
                    B::Le => "<=",
                    B::Gt => ">",
                    _ => ">=",
                };
                let (left, right) = (self.receiver(left), self.value(right));
                (format!("{left} {sign} {right}"), Prec::Compare)
            }
            _ => (format!("{} != 0", self.value(expr)), Prec::Compare),
        }
    }
}
