//! The inputs that expressions read.

use std::collections::BTreeSet;

use crate::ir::Expr;

/// Indices of the inputs that a set of expressions reads.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Reads {
    /// Fields of the trigger.
    pub fields: BTreeSet<u16>,
    /// Parameters.
    pub params: BTreeSet<u16>,
    /// Counters.
    pub counters: BTreeSet<u16>,
    /// Timers.
    pub timers: BTreeSet<u16>,
    /// Whether any expression reads the current time.
    pub now: bool,
}

impl Reads {
    /// Adds the inputs of `expr`, including both arms of a conditional. Linear in its size.
    pub fn add(&mut self, expr: &Expr) {
        let mut stack = vec![expr];
        while let Some(expr) = stack.pop() {
            match expr {
                Expr::Const(_) => {}
                Expr::Field(index) => drop(self.fields.insert(*index)),
                Expr::Param(index) => drop(self.params.insert(*index)),
                Expr::Rate(index) => drop(self.counters.insert(*index)),
                Expr::Active(index) => drop(self.timers.insert(*index)),
                Expr::Now => self.now = true,
                Expr::Not(inner)
                | Expr::Neg(inner)
                | Expr::Abs(inner)
                | Expr::Chance { p: inner, .. }
                | Expr::Pick { n: inner, .. }
                | Expr::Bucket { n: inner, .. } => stack.push(inner),
                Expr::Binary(_, left, right) => stack.extend([&**left, &**right]),
                Expr::Select(test, then, other) => stack.extend([&**test, &**then, &**other]),
            }
        }
    }

    /// Merges `other` into this set.
    pub fn join(&mut self, other: &Reads) {
        self.fields.extend(&other.fields);
        self.params.extend(&other.params);
        self.counters.extend(&other.counters);
        self.timers.extend(&other.timers);
        self.now |= other.now;
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::ir::BinaryOp;

    #[test]
    fn collects_inputs_from_both_arms() {
        let rate = Expr::Binary(BinaryOp::Lt, Box::new(Expr::Rate(3)), Box::new(Expr::Param(2)));
        let arms = (Box::new(Expr::Active(1)), Box::new(Expr::Not(Box::new(Expr::Field(4)))));
        let mut reads = Reads::default();
        reads.add(&Expr::Select(Box::new(rate), arms.0, arms.1));
        let one = |index| BTreeSet::from([index]);
        let (fields, params, counters, timers) = (one(4), one(2), one(3), one(1));
        assert_eq!(reads, Reads { fields, params, counters, timers, now: false });
        reads.add(&Expr::Bucket { n: Box::new(Expr::Now), salt: 0 });
        assert!(reads.now);
    }
}
