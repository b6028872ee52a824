//! The names that key random draws. `chance`, `pick` and a rule's rolls use the rule's name,
//! `bucket` the name of its enclosing declaration, and jitter the timer's name. A rename keeps the
//! odds but changes the results.

use std::collections::BTreeSet;

use crate::ir::{Expr, Program};
use crate::rng;

/// Returns the [`rng::name_hash`] of every name that keys a draw. Takes time linear in the program's size.
pub(crate) fn draw_keys(program: &Program) -> BTreeSet<u64> {
    let jittered = program.timers.iter().filter(|timer| timer.jitter_ms > 0);
    let mut found: BTreeSet<u64> = jittered.map(|timer| rng::name_hash(&timer.name)).collect();
    let mut stack: Vec<&Expr> = Vec::new();
    for fragment in &program.fragments {
        stack.extend(fragment.masks.iter().flat_map(|mask| &mask.entries));
        for rule in &fragment.rules {
            stack.push(&rule.when);
            for outcome in &rule.outcomes {
                stack.extend(outcome.payload.iter().map(|payload| &payload.value));
                if let Some(loot) = &outcome.loot {
                    found.insert(rule.hash);
                    stack.push(&loot.count);
                }
            }
        }
    }
    while let Some(expr) = stack.pop() {
        match expr {
            Expr::Chance { p: inner, rule_hash: salt, .. }
            | Expr::Pick { n: inner, rule_hash: salt, .. }
            | Expr::Bucket { n: inner, salt } => {
                found.insert(*salt);
                stack.push(inner);
            }
            Expr::Not(inner) | Expr::Neg(inner) | Expr::Abs(inner) => stack.push(inner),
            Expr::Binary(_, left, right) => stack.extend([&**left, &**right]),
            Expr::Select(test, then, other) => stack.extend([&**test, &**then, &**other]),
            Expr::Const(_)
            | Expr::Field(_)
            | Expr::Param(_)
            | Expr::Rate(_)
            | Expr::Active(_)
            | Expr::Now => {}
        }
    }
    found
}
