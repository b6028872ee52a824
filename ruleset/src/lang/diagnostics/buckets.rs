//! Detects players being split with `bucket` across declarations, whose buckets are independent.
//!
//! The sign of a split is that two declarations select disjoint ranges of the same `bucket(n)`.

use std::cmp::Ordering;
use std::collections::BTreeMap;

use super::uses;
use crate::ir::{BinaryOp, Expr, Program};
use crate::lang::session::{At, Session};
use crate::lang::syntax::tree::NodeKind;
use crate::lang::{Code, Diagnostic};
use crate::rng;

/// The first and last selected bucket, by salt and number of buckets.
type Selected = BTreeMap<(u64, i64), (i64, i64)>;

pub(super) fn report(session: &mut Session<'_>, program: &Program) {
    let mut all = Selected::new();
    for fragment in &program.fragments {
        let entries = fragment.masks.iter().flat_map(|mask| &mask.entries);
        for when in fragment.rules.iter().map(|rule| &rule.when).chain(entries) {
            all = merge(all, selected(program, when, true), false);
        }
    }
    // Excluding a condition's players, as in `!condition.holdout`, does not make their complement a group.
    for condition in session.outline.conditions.values() {
        for (_, when) in &condition.uses {
            for (key, (first, last)) in selected(program, when, true) {
                all.entry(key).and_modify(|known| *known = (known.0.min(first), known.1.max(last)));
            }
        }
    }
    all.retain(|_, (first, last)| first <= last);
    // For each number of buckets, the lowest end and the highest start so far.
    let mut extremes: BTreeMap<i64, [(i64, At); 2]> = BTreeMap::new();
    for (_, block) in uses::top_level(session).collect::<Vec<_>>() {
        let Some(label) = session.child(block, 1) else { continue };
        let salt = rng::name_hash(session.text(label).trim_matches('"'));
        for (&(_, n), &(first, last)) in all.range((salt, 0)..(salt, i64::MAX)) {
            let Some(at) = first_call(session, block) else { break };
            if session.allows(Code::ConstantClause, session.span(at)) {
                break;
            }
            let [end, start] = extremes.entry(n).or_insert([(last, at), (first, at)]);
            if end.0 < first || last < start.0 {
                let other = if end.0 < first { end.1 } else { start.1 };
                let message = format!("`bucket({n})` does not split players between declarations");
                session.reject(
                    Diagnostic::error(Code::ConstantClause, session.span(at), message)
                        .label(session.span(other), "this gives the same player an unrelated number")
                        .cause("each rule, condition and loot table has its own buckets, so some players match both")
                        .help("declare an `experiment` and test `experiment.NAME.ARM`, or use one `condition` and its negation"),
                    "to keep these independent groups",
                );
            }
            (*end, *start) = ((*end).min((last, at)), (*start).max((first, at)));
        }
    }
}

fn first_call(session: &Session<'_>, at: At) -> Option<At> {
    if session.kind(at) == NodeKind::Call && session.text(at).starts_with("bucket(") {
        return Some(at);
    }
    session.children(at).into_iter().find_map(|child| first_call(session, child))
}

fn merge(mut all: Selected, more: Selected, intersect: bool) -> Selected {
    for (key, (first, last)) in more {
        let known = all.entry(key).or_insert((first, last));
        *known = match intersect {
            true => (known.0.max(first), known.1.min(last)),
            false => (known.0.min(first), known.1.max(last)),
        };
    }
    all
}

/// The buckets that favour `expr == truth`. Recursion is bounded by the height of an expression.
fn selected(program: &Program, expr: &Expr, truth: bool) -> Selected {
    match expr {
        Expr::Not(inner) => selected(program, inner, !truth),
        Expr::Binary(op @ (BinaryOp::And | BinaryOp::Or), left, right) => {
            let [left, right] = [left, right].map(|side| selected(program, side, truth));
            merge(left, right, (*op == BinaryOp::And) == truth)
        }
        _ => compared(program, expr, truth).unwrap_or_default(),
    }
}

fn compared(program: &Program, expr: &Expr, truth: bool) -> Option<Selected> {
    let Expr::Binary(op, left, right) = expr else { return None };
    let (n, salt, bound, is_left) = match (&**left, &**right) {
        (Expr::Bucket { n, salt }, bound) => (n, salt, bound, true),
        (bound, Expr::Bucket { n, salt }) => (n, salt, bound, false),
        _ => return None,
    };
    let value = |expr: &Expr| match expr {
        Expr::Const(value) => Some(*value),
        // Overrides and later versions may choose any value of the range, so take a typical one.
        Expr::Param(index) => {
            program.params.get(usize::from(*index)).map(|it| it.slot.min.midpoint(it.slot.max))
        }
        _ => None,
    };
    let holds = match op {
        BinaryOp::Eq => Ordering::is_eq,
        BinaryOp::Ne => Ordering::is_ne,
        BinaryOp::Lt => Ordering::is_lt,
        BinaryOp::Le => Ordering::is_le,
        BinaryOp::Gt => Ordering::is_gt,
        BinaryOp::Ge => Ordering::is_ge,
        _ => return None,
    };
    let (n, bound) = (value(n)?, value(bound)?);
    let edges = [0, bound.saturating_sub(1), bound, bound.saturating_add(1), n - 1];
    let edges = edges.into_iter().filter(|edge| {
        let order = if is_left { edge.cmp(&bound) } else { bound.cmp(edge) };
        (0..n).contains(edge) && holds(order) == truth
    });
    Some(Selected::from([((*salt, n), (edges.clone().min()?, edges.max()?))]))
}
