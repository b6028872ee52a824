//! Detects operands of `&&` and `||` that are constant for every input and so have no effect.
//!
//! A clause is analysed at every use of its condition, for each trigger. It is reported only if it is
//! constant in all of them and its inputs can vary: a parameter, field or enum with a single value is
//! assumed to be fixed on purpose.

use std::collections::{BTreeMap, BTreeSet};

use crate::ir::{On, Slot, Type};
use crate::lang::check::infer::{Checker, RecordMode, Ty, Val};
use crate::lang::check::truth::Constancy;
use crate::lang::declare::scope::Scope;
use crate::lang::session::{At, Session};
use crate::lang::syntax::tree::{BinOp, NodeKind, UnaryOp};
use crate::lang::{Code, Diagnostic};

impl Checker<'_, '_> {
    /// Records whether an `&&` or `||` expression, or one of its operands, is constant in this use.
    pub(crate) fn record_clause(&mut self, value: &Val) {
        let kept = match self.record_mode {
            RecordMode::All => true,
            RecordMode::Own => self.uses.is_empty(),
            RecordMode::Nothing => false,
        };
        if !kept {
            return;
        }
        let single = value.range.single().filter(|_| value.ty != Ty::Error);
        let (always, never) = (single == Some(1), single == Some(0));
        let truth = Constancy { always, never, ..Constancy::default() };
        truth.merge_into(value.at, &mut self.session.clauses);
    }

    /// Returns the operand that makes the condition at `at` constant, or the condition itself, and the range
    /// of the compared input, such as "`trigger.level` is 1 to 100".
    pub(crate) fn deciding_clause(&self, mut at: At, always: bool) -> (At, Option<String>) {
        let op = if always { BinOp::Or } else { BinOp::And };
        let decides = |part: &At| {
            let known = self.session.clauses.get(part);
            known.is_some_and(|truth| if always { truth.always } else { truth.never })
        };
        while self.session.kind(at) == NodeKind::Binary(op) {
            let Some(part) = self.session.children(at).into_iter().find(decides) else { break };
            at = part;
        }
        let compares = matches!(
            self.session.kind(at),
            NodeKind::Binary(
                BinOp::Equal
                    | BinOp::NotEqual
                    | BinOp::Less
                    | BinOp::LessEqual
                    | BinOp::Greater
                    | BinOp::GreaterEqual
            )
        );
        let sides = if compares { self.session.children(at) } else { Default::default() };
        (at, sides.into_iter().find_map(|side| self.describe_range(side)))
    }

    /// Describes the range of a field, parameter or counter.
    fn describe_range(&self, at: At) -> Option<String> {
        let (scope, text) = (self.scope, self.session.text(at));
        let slot = match (self.session.kind(at), text.split_once('.')) {
            (NodeKind::Path, Some(("trigger", name))) => {
                let Some(On::Trigger(index)) = self.on else { return None };
                let trigger = scope.triggers.get(usize::from(index))?;
                trigger.fields.get(trigger.names.find(name)?)?.1?
            }
            (NodeKind::Path, Some(("param", name))) => {
                scope.params.get(scope.param_names.find(name)?)?.slot
            }
            (NodeKind::Call, _) if self.session.text(self.session.child(at, 0)?) == "rate" => {
                let name = self.session.text(self.session.child(at, 1)?);
                let max = scope.counters.get(scope.counter_names.find(name)?)?.max;
                Slot { ty: Type::Int, min: 0, max }
            }
            _ => return None,
        };
        let ranged = matches!(slot.ty, Type::Int | Type::Decimal | Type::Duration);
        let end = |value: i64| scope.value_text(slot.ty, value.into());
        ranged.then(|| format!("`{text}` is {} to {}", end(slot.min), end(slot.max)))
    }
}

/// Reports each constant clause, or the enclosing group if the clause makes that constant too.
pub(crate) fn report(session: &mut Session<'_>, scope: &Scope) {
    let clauses = std::mem::take(&mut session.clauses);
    let groups = groups(session, &clauses);
    let fixed = fixed_fields(scope);
    for (at, truth) in clauses {
        if !truth.is_constant() || !is_atomic(session, at) {
            continue;
        }
        let mut inputs = Inputs::default();
        inputs.walk(session, scope, &fixed, at);
        if inputs.fixed || inputs.count == 0 {
            continue;
        }
        let span = session.span(at);
        let snippet = crate::lang::declare::constant::shorten(session.text(at));
        let adverb = if truth.always { "always" } else { "never" };
        let decided = NodeKind::Binary(if truth.never { BinOp::And } else { BinOp::Or });
        let Some(group) = groups.get(&at).filter(|group| session.kind(**group) == decided) else {
            session.report(
                Diagnostic::warning(
                    Code::ConstantClause,
                    span,
                    format!("`{snippet}` is {adverb} true"),
                )
                .cause("the ranges of its inputs allow no other result, so it has no effect")
                .help("remove it, or compare with a value inside the ranges of its inputs"),
            );
            continue;
        };
        let (group_span, text) = (session.span(*group), session.text(*group));
        let text = crate::lang::declare::constant::shorten(text);
        session.report(
            Diagnostic::warning(Code::ConstantClause, group_span, format!("`{text}` is {adverb} true"))
                .label(span, format!("because this is {adverb} true"))
                .cause("the ranges of its inputs allow no other result, so the other clauses have no effect")
                .help("compare with a value inside the ranges of its inputs, or remove the whole group"),
        );
    }
}

/// Maps each clause to the outermost chain that it can make constant: a conjunction that is never true, or a
/// disjunction that is always true. Linear time.
fn groups(session: &Session<'_>, clauses: &BTreeMap<At, Constancy>) -> BTreeMap<At, At> {
    let mut all: Vec<(At, BinOp)> = (clauses.iter())
        .filter_map(|(at, truth)| match session.kind(*at) {
            NodeKind::Binary(op @ BinOp::And) if truth.never => Some((*at, op)),
            NodeKind::Binary(op @ BinOp::Or) if truth.always => Some((*at, op)),
            _ => None,
        })
        .collect();
    // Outer expressions first.
    all.sort_by_key(|(at, _)| {
        let span = session.span(*at);
        (span.file, span.start, std::cmp::Reverse(span.end))
    });
    let mut groups = BTreeMap::new();
    for (group, op) in all {
        // A group nested in a group with the same operator is part of the outer chain.
        if groups.get(&group).is_some_and(|outer| session.kind(*outer) == NodeKind::Binary(op)) {
            continue;
        }
        let mut stack = vec![group];
        while let Some(at) = stack.pop() {
            for part in session.children(at) {
                groups.insert(part, group);
                if session.kind(part) == NodeKind::Binary(op) {
                    stack.push(part);
                }
            }
        }
    }
    groups
}

/// Whether the expression is not `&&`, `||` or `?:`, ignoring negation.
fn is_atomic(session: &Session<'_>, at: At) -> bool {
    match session.kind(at) {
        NodeKind::Binary(BinOp::And | BinOp::Or) | NodeKind::Conditional => false,
        NodeKind::Unary(UnaryOp::Not) => {
            session.child(at, 0).is_some_and(|inner| is_atomic(session, inner))
        }
        _ => true,
    }
}

/// Returns the fields whose range in some trigger is a single value or unknown.
fn fixed_fields(scope: &Scope) -> BTreeSet<&str> {
    let fields = scope.triggers.iter().flat_map(|trigger| &trigger.fields);
    let fixed = fields.filter(|(_, slot)| slot.is_none_or(|slot| slot.min == slot.max));
    fixed.map(|(name, _)| name.as_str()).collect()
}

/// A summary of the inputs that a clause reads.
#[derive(Default)]
struct Inputs {
    count: usize,
    /// Whether any input has a single value, or is a condition, whose value depends on the use site.
    fixed: bool,
}

impl Inputs {
    /// Recursion is bounded by the height of one expression.
    fn walk(&mut self, session: &Session<'_>, scope: &Scope, fixed: &BTreeSet<&str>, at: At) {
        match session.kind(at) {
            NodeKind::Path => {
                self.count += 1;
                self.fixed |= match session.text(at).split_once('.') {
                    Some(("trigger", name)) => fixed.contains(name),
                    Some(("param", name)) => (scope.param_names.find(name))
                        .and_then(|index| scope.params.get(index))
                        .is_none_or(|param| param.slot.min == param.slot.max),
                    Some(_) => true,
                    // A bare counter or timer name in a function argument.
                    None => false,
                };
            }
            kind => {
                // The first child of a call is the function name.
                let skipped = usize::from(kind == NodeKind::Call);
                for child in session.children(at).into_iter().skip(skipped) {
                    self.walk(session, scope, fixed, child);
                }
            }
        }
    }
}
