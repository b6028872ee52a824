//! Condition coverage: tracks whether tests make each `when`, each operand of `&&` and `||`, and each
//! condition of `? :` both true and false.
//!
//! A shared condition counts once per rule that uses it, because each rule needs its own test.

use std::collections::BTreeMap;

use super::decision::{context, params};
use super::{Case, RuleAt};
use crate::context::ContextView;
use crate::interp::{self, Fault};
use crate::ir::{Expr, Program};
use crate::lang::{Clause, Owner, Part, Shape, Span, Trace};
use crate::meta::FragmentMeta;

/// The role of a clause in its enclosing expression.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Kind {
    /// An entire `when` condition.
    Whole,
    /// An operand of `&&` or `||`.
    Side,
    /// The condition of `? :`.
    Choice,
}

/// Coverage counts for one clause of a rule or loot entry.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Clausal {
    /// The rule's name, or `table.entry`.
    pub owner: String,
    /// The clause's role in its expression.
    pub kind: Kind,
    /// The source location.
    pub span: Span,
    /// Number of cases in which the clause was true.
    pub trues: u64,
    /// Number of cases in which the clause was false.
    pub falses: u64,
    ir: Expr,
}

/// Coverage accumulated over all test cases.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Coverage {
    /// The clauses, ordered by owner, then by source position.
    pub clauses: Vec<Clausal>,
    /// Indexes into `clauses`, by fragment.
    by_fragment: BTreeMap<usize, Vec<usize>>,
}

impl Coverage {
    /// Collects the program's clauses, with all counts at zero.
    #[must_use]
    pub fn new(program: &Program, trace: &Trace) -> Coverage {
        let mut rules: BTreeMap<&str, RuleAt> = BTreeMap::new();
        for (fragment, def) in program.fragments.iter().enumerate() {
            for (rule, def) in def.rules.iter().enumerate() {
                rules.insert(&def.name, RuleAt { fragment, rule });
            }
        }
        let mut coverage = Coverage::default();
        for clause in &trace.clauses {
            let (owner, fragments) = match &clause.owner {
                Owner::Rule(name) => (
                    name.clone(),
                    rules.get(name.as_str()).map(|at| at.fragment).into_iter().collect(),
                ),
                Owner::Entry(table, entry) => {
                    (format!("{table}.{entry}"), table_fragments(program, clause, table))
                }
            };
            coverage.add(&clause.root, &owner, clause.what == "when", &fragments);
        }
        coverage
    }

    fn add(&mut self, part: &Part, owner: &str, is_root: bool, fragments: &Vec<usize>) {
        if is_root {
            self.add_point(part, owner, Kind::Whole, fragments);
        }
        for (index, inner) in part.parts.iter().enumerate() {
            match part.shape {
                // `a && b && c` has three operands; the inner `a && b` does not count.
                Shape::And | Shape::Or if inner.shape != part.shape => {
                    self.add_point(inner, owner, Kind::Side, fragments);
                }
                Shape::Choice if index == 0 => {
                    self.add_point(inner, owner, Kind::Choice, fragments)
                }
                _ => {}
            }
            self.add(inner, owner, false, fragments);
        }
    }

    fn add_point(&mut self, part: &Part, owner: &str, kind: Kind, fragments: &Vec<usize>) {
        // A constant clause can never be both true and false.
        if matches!(part.ir, Expr::Const(_)) {
            return;
        }
        let known = self.clauses.iter().position(|known| {
            known.span == part.span && known.owner == owner && known.ir == part.ir
        });
        let at = known.unwrap_or(self.clauses.len());
        if known.is_none() {
            let (owner, span, ir) = (owner.to_owned(), part.span, part.ir.clone());
            self.clauses.push(Clausal { owner, kind, span, trues: 0, falses: 0, ir });
        }
        for fragment in fragments {
            let points = self.by_fragment.entry(*fragment).or_default();
            if !points.contains(&at) {
                points.push(at);
            }
        }
    }

    /// Evaluates every clause for one case.
    ///
    /// # Errors
    /// [`Fault`], which cannot occur in a checked program.
    pub fn see(&mut self, program: &Program, case: &Case) -> Result<(), Fault> {
        let (bytes, page) = (context(program, case), params(program, case));
        for (fragment, points) in &self.by_fragment {
            let Some(def) = program.fragments.get(*fragment).filter(|def| def.on == case.on) else {
                continue;
            };
            let meta = FragmentMeta::of(program, def);
            let Some(view) = ContextView::new(&bytes, meta.slots()) else { continue };
            for at in points {
                let Some(clause) = self.clauses.get_mut(*at) else { continue };
                match interp::value(&clause.ir, &meta, &view, &page)? {
                    0 => clause.falses += 1,
                    _ => clause.trues += 1,
                }
            }
        }
        Ok(())
    }

    /// Returns the numbers of covered and total branches. Each clause has two.
    #[must_use]
    pub fn seen(&self) -> (usize, usize) {
        let seen =
            |clause: &Clausal| usize::from(clause.trues > 0) + usize::from(clause.falses > 0);
        (self.clauses.iter().map(seen).sum(), 2 * self.clauses.len())
    }
}

/// Returns the first fragment on the clause's trigger that evaluates the conditions of `table`. One suffices,
/// because they all get the same input.
fn table_fragments(program: &Program, clause: &Clause, table: &str) -> Vec<usize> {
    let rolls = |fragment: &crate::ir::FragmentDef| {
        fragment.on == clause.on
            && fragment.masks.iter().any(|mask| {
                program.tables.get(usize::from(mask.table)).is_some_and(|def| def.name == table)
            })
    };
    program.fragments.iter().position(rolls).into_iter().collect()
}
