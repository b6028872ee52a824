//! Explains an expression's result: each subexpression's value and span, and whether it was decisive.
//!
//! This is off the hot path: each subexpression is evaluated separately by the reference interpreter, using
//! the trace from [`crate::lang::check_with_trace`].

use crate::cases::text;
use crate::context::ContextView;
use crate::interp::{self, Fault};
use crate::ir::{Expr, Program};
use crate::lang::{Part, Shape, Span};
use crate::meta::FragmentMeta;

/// A subexpression and its value.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Explained {
    /// The source location.
    pub span: Span,
    /// The kind of operator.
    pub shape: Shape,
    /// The value in the representation of [`crate::ir`].
    pub raw: i64,
    /// The value in rule language syntax.
    pub value: String,
    /// Whether this is a literal, whose value needs no explanation.
    pub literal: bool,
    /// Whether this subexpression determined the result: recursively, the false operands of a false `&&`, the
    /// true operands of a true `||`, and the condition and selected arm of `? :`.
    pub decides: bool,
    /// The operands, in order.
    pub parts: Vec<Explained>,
}

/// Explains an expression for one context.
///
/// # Errors
/// [`Fault`], which cannot occur in a checked program.
pub fn explain(
    program: &Program,
    meta: &FragmentMeta,
    part: &Part,
    context: &ContextView<'_>,
    params: &[i64],
) -> Result<Explained, Fault> {
    Explainer { program, meta, context, params }.part(part, true)
}

struct Explainer<'a> {
    program: &'a Program,
    meta: &'a FragmentMeta,
    context: &'a ContextView<'a>,
    params: &'a [i64],
}

impl Explainer<'_> {
    /// Recursion is bounded by the expression's depth after inlining named conditions.
    fn part(&self, part: &Part, decides: bool) -> Result<Explained, Fault> {
        let raw = interp::value(&part.ir, self.meta, self.context, self.params)?;
        let mut parts = Vec::with_capacity(part.parts.len());
        let mut chosen = false;
        for (index, inner) in part.parts.iter().enumerate() {
            let own = interp::value(&inner.ir, self.meta, self.context, self.params)?;
            let matters = match part.shape {
                // An operand is decisive if its value equals the result.
                Shape::And | Shape::Or => own == raw,
                Shape::Choice if index == 0 => {
                    chosen = own != 0;
                    true
                }
                Shape::Choice => chosen == (index == 1),
                Shape::Not | Shape::Condition | Shape::Other => true,
            };
            parts.push(self.part(inner, decides && matters)?);
        }
        Ok(Explained {
            span: part.span,
            shape: part.shape.clone(),
            raw,
            value: text(self.program, part.ty, raw),
            literal: parts.is_empty() && matches!(part.ir, Expr::Const(_)),
            decides,
            parts,
        })
    }
}

impl Explained {
    /// Returns the decisive leaves, such as comparisons, without the logical operators that join them.
    #[must_use]
    pub fn deciding(&self) -> Vec<&Explained> {
        let joins = matches!(self.shape, Shape::And | Shape::Or | Shape::Not | Shape::Condition);
        if !self.decides {
            return Vec::new();
        }
        if !joins || self.parts.is_empty() {
            return vec![self];
        }
        self.parts.iter().flat_map(Explained::deciding).collect()
    }
}
