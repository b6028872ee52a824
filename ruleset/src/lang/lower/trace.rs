//! The source span of every part of a lowered expression, in a table separate from the program.
//!
//! A build needs no spans, so the program has none and bundles do not depend on them. Explanations
//! and coverage use this table, which records each parsed expression with its type and lowered
//! form. A condition appears once per use, as it was lowered there.

use std::collections::BTreeMap;

use crate::ir::{Expr, On, Type};
use crate::lang::declare::scope::Rule;
use crate::lang::session::{At, Session};
use crate::lang::syntax::tree::{BinOp, NodeKind, Tree, UnaryOp};
use crate::lang::{Scope, Span};

/// Maximum number of recorded operations, each counted once per enclosing expression. Beyond this limit
/// recording stops and [`Trace::complete`] is false.
pub const TRACE_SIZE_MAX: u64 = 1 << 21;

/// The operator that combines a subexpression's operands.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Shape {
    /// `a && b`.
    And,
    /// `a || b`.
    Or,
    /// `!a`.
    Not,
    /// `a ? b : c`.
    Choice,
    /// `condition.name`. The only operand is the condition's expression.
    Condition,
    /// Anything else.
    Other,
}

/// A subexpression.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Part {
    /// The source span.
    pub span: Span,
    /// The operator.
    pub shape: Shape,
    /// The result type.
    pub ty: Type,
    /// The lowered form.
    pub ir: Expr,
    /// The operands, in order.
    pub parts: Vec<Part>,
}

/// The declaration that contains an expression.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Owner {
    /// A rule, by name.
    Rule(String),
    /// A loot entry's `when`, by table name and entry name.
    Entry(String, String),
}

/// A top-level expression.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Clause {
    /// The enclosing declaration.
    pub owner: Owner,
    /// `when`, or the outcome and the value, for example `credit.coins`.
    pub what: String,
    /// The trigger or timer that the expression is evaluated for.
    pub on: On,
    /// The expression.
    pub root: Part,
}

/// Every expression of a rule set.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Trace {
    /// Expressions of rules in source order, followed by those of loot entries.
    pub clauses: Vec<Clause>,
    /// The name and expression span of each condition.
    pub conditions: Vec<(String, Span)>,
    /// Whether every expression was recorded. See [`TRACE_SIZE_MAX`].
    pub complete: bool,
}

type Key = (At, u8, u16);

/// Records subexpressions during type checking.
pub(crate) struct Recorder {
    /// The operands of each expression being checked, innermost last.
    open: Vec<Vec<Part>>,
    roots: BTreeMap<Key, Part>,
    size_left: Option<u64>,
}

impl Recorder {
    pub(crate) fn new() -> Recorder {
        Recorder { open: Vec::new(), roots: BTreeMap::new(), size_left: Some(TRACE_SIZE_MAX) }
    }

    /// Returns whether the trace is still within its size limit.
    pub(crate) fn has_capacity(&self) -> bool {
        self.size_left.is_some()
    }

    pub(crate) fn enter(&mut self) {
        self.open.push(Vec::new());
    }

    /// Finishes the expression opened by the last `enter`.
    pub(crate) fn leave(&mut self, at: At, on: Option<On>, part: Option<Part>, size: u32) {
        let parts = self.open.pop().unwrap_or_default();
        self.size_left = self.size_left.and_then(|left| left.checked_sub(size.into()));
        let (Some(mut part), Some(_)) = (part, self.size_left) else { return };
        part.parts = parts;
        match (self.open.last_mut(), on) {
            (Some(siblings), _) => {
                // A string literal is checked again once its expected type is known.
                siblings.retain(|known| known.span != part.span);
                siblings.push(part);
            }
            (None, Some(on)) => drop(self.roots.insert(key(at, on), part)),
            (None, None) => {}
        }
    }
}

fn key(at: At, on: On) -> Key {
    match on {
        On::Trigger(index) => (at, 0, index),
        On::Timer(index) => (at, 1, index),
    }
}

pub(crate) fn shape(session: &Session<'_>, at: At) -> Shape {
    match session.kind(at) {
        NodeKind::Binary(BinOp::And) => Shape::And,
        NodeKind::Binary(BinOp::Or) => Shape::Or,
        NodeKind::Unary(UnaryOp::Not) => Shape::Not,
        NodeKind::Conditional => Shape::Choice,
        NodeKind::Path if session.text(at).starts_with("condition.") => Shape::Condition,
        _ => Shape::Other,
    }
}

/// Builds the trace from the recorded expressions.
pub(crate) fn collect(session: &Session<'_>, scope: &Scope, recorder: &Recorder) -> Trace {
    let mut trace = Trace { complete: recorder.size_left.is_some(), ..Trace::default() };
    for condition in &scope.conditions {
        if let Some(when) = condition.when {
            trace.conditions.push((condition.name.clone(), session.span(when)));
        }
    }
    let mut add = |owner: &Owner, what: String, at: At| {
        for ((_, kind, index), part) in recorder.roots.range((at, 0, 0)..=(at, 1, u16::MAX)) {
            let on = if *kind == 0 { On::Trigger(*index) } else { On::Timer(*index) };
            let (owner, what, root) = (owner.clone(), what.clone(), part.clone());
            trace.clauses.push(Clause { owner, what, on, root });
        }
    };
    let rules: BTreeMap<At, &Rule> = scope.rules.iter().map(|rule| (rule.at, rule)).collect();
    for file in 0..session.files.len() as u32 {
        for at in session.children(At { file, node: Tree::ROOT }) {
            let Some(rule) = rules.get(&at) else { continue };
            let owner = Owner::Rule(rule.name.clone());
            for child in session.children(at) {
                match session.kind(child) {
                    NodeKind::Attribute => {
                        let Some(value) = session.child(child, 1) else { continue };
                        let name = session.child(child, 0).map_or("", |name| session.text(name));
                        add(&owner, name.to_owned(), value);
                    }
                    NodeKind::Block => {
                        let label = session.child(child, 1).map(|label| session.string(label));
                        for inner in session.children(child) {
                            let (Some(name), Some(value)) =
                                (session.child(inner, 0), session.child(inner, 1))
                            else {
                                continue;
                            };
                            let label = label.as_deref().unwrap_or("");
                            add(&owner, format!("{label}.{}", session.text(name)), value);
                        }
                    }
                    _ => {}
                }
            }
        }
    }
    for table in &scope.tables {
        for entry in &table.entries {
            if let Some(when) = entry.when {
                let owner = Owner::Entry(table.name.clone(), entry.name.clone());
                add(&owner, "when".to_owned(), when);
            }
        }
    }
    trace
}
