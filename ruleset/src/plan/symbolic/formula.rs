//! Evaluates the recovered expressions of one rule, and finds the input that keeps it from firing.
//!
//! Unlike a run of its fragment, this costs only the rule's own code, needs no sandbox, and takes any parameter values.

use std::collections::{BTreeMap, BTreeSet};

use super::words::{I32_AND, I32_EQZ, I32_OR, I32_WRAP, I64_EXTEND};
use super::{Expressions, Id, Node, Place, SELECT, Source};

/// Deeper than any expression of the language. It bounds the recursion.
const DEPTH_MAX: usize = 1_024;

#[derive(Clone, Copy)]
enum Op {
    Const(i64),
    Read(Source),
    Apply(u8, [Option<usize>; 3]),
}

#[derive(Clone, Copy)]
struct Part {
    id: Id,
    op: Op,
    /// Whether it depends on a field or a counter, and on a draw.
    has_input: bool,
    has_draw: bool,
    /// Its value, if it was evaluated in the current round.
    value: (u64, i64),
}

/// A rule's condition and values.
pub(in crate::plan) struct Formula {
    /// Operands come before their operators.
    parts: Vec<Part>,
    known: BTreeMap<Id, usize>,
    when: usize,
    /// In the order of [`crate::amounts::fields`]. Equal ids in two versions mean equal expressions.
    pub(in crate::plan) values: Vec<(Id, usize)>,
    /// The inputs of the values, and of the condition too.
    pub(in crate::plan) value_sources: BTreeSet<Source>,
    pub(in crate::plan) sources: BTreeSet<Source>,
    /// The constants of the condition.
    pub(in crate::plan) constants: BTreeSet<i64>,
    round: u64,
    /// The number of parts that were built or evaluated.
    pub(in crate::plan) work: u64,
}

/// The tests that lead to one arm of a conditional or one row of a lookup, each with its result. The innermost is first.
pub(in crate::plan) type Branch = Vec<(Id, bool)>;

/// The reason why a condition is false.
pub(in crate::plan) struct Obstacle {
    /// The slot of a field or counter on which it depends. Without one, no input helps.
    pub(in crate::plan) slot: Option<usize>,
    /// The value with which that is compared.
    pub(in crate::plan) bound: Option<i64>,
}

impl Expressions<'_> {
    pub(in crate::plan) fn formula(
        &mut self,
        side: usize,
        (fragment, rule): (usize, usize),
    ) -> Option<Formula> {
        let when = *self.of(side, fragment, Place::Rule(rule))?.first()?;
        let outputs = self.fragments.get(&(side, fragment))?.as_ref()?;
        let (parts, values, value_sources, sources, constants) = Default::default();
        let mut formula = Formula {
            parts,
            known: BTreeMap::new(),
            when: 0,
            values,
            value_sources,
            sources,
            constants,
            round: 0,
            work: 0,
        };
        for (_, id, _) in outputs.values.get(rule)? {
            let part = formula.add((self, &outputs.sources), *id, 0)?;
            formula.values.push((*id, part));
        }
        formula.value_sources.clone_from(&formula.sources);
        formula.when = formula.add((self, &outputs.sources), when, 0)?;
        formula.constants = self.constants(vec![when]);
        Some(formula)
    }
}

impl Formula {
    fn add(
        &mut self,
        (all, sources): (&Expressions<'_>, &BTreeMap<Id, Source>),
        id: Id,
        depth: usize,
    ) -> Option<usize> {
        if let Some(part) = self.known.get(&id) {
            return Some(*part);
        }
        let (mut has_input, mut has_draw) = (false, false);
        let op = match *all.node(id) {
            _ if depth == DEPTH_MAX => return None,
            Node::Const(value) => Op::Const(value),
            Node::Named(_) => {
                let source = *sources.get(&id)?;
                self.sources.insert(source);
                has_input = matches!(source, Source::Slot(_));
                has_draw = matches!(source, Source::Seed | Source::Player);
                Op::Read(source)
            }
            Node::Apply(opcode, operands) => {
                let mut parts = [None; 3];
                for (part, operand) in parts.iter_mut().zip(operands.into_iter().flatten()) {
                    let at = self.add((all, sources), operand, depth + 1)?;
                    has_input |= self.parts[at].has_input;
                    has_draw |= self.parts[at].has_draw;
                    *part = Some(at);
                }
                Op::Apply(opcode, parts)
            }
        };
        self.work += 1;
        self.parts.push(Part { id, op, has_input, has_draw, value: (0, 0) });
        self.known.insert(id, self.parts.len() - 1);
        Some(self.parts.len() - 1)
    }

    pub(in crate::plan) fn all_constants(&self) -> impl Iterator<Item = i64> {
        self.parts
            .iter()
            .filter_map(|part| if let Op::Const(value) = part.op { Some(value) } else { None })
    }

    pub(in crate::plan) fn is_constant(&self, value: usize) -> bool {
        matches!(self.parts[self.values[value].1].op, Op::Const(_))
    }

    fn has(&self, id: Id) -> bool {
        self.known.contains_key(&id)
    }

    /// Returns whether the branch depends on a draw of this version that the `other` does not make.
    pub(in crate::plan) fn has_own_draw(&self, branch: &[(Id, bool)], other: &Formula) -> bool {
        let is_draw = |test| self.known.get(test).is_some_and(|at| self.parts[*at].has_draw);
        branch.iter().any(|(test, _)| is_draw(test) && !other.has(*test))
    }

    /// Returns up to `limit` branches of the values. Those that the `other` version lacks come first.
    pub(in crate::plan) fn branches(&self, other: Option<&Formula>, limit: usize) -> Vec<Branch> {
        let is_shared = |at: usize| other.is_some_and(|other| other.has(self.parts[at].id));
        let is_choice = |at: usize| matches!(self.parts[at].op, Op::Apply(SELECT, _));
        // Each decision has a test, its result, and the decision before it.
        let (mut decisions, mut ends, mut seen) = (Vec::new(), Vec::new(), BTreeSet::new());
        let mut pending = Vec::from_iter(self.values.iter().map(|(_, part)| (*part, None)));
        while let Some((at, before)) = pending.pop() {
            match self.parts[at].op {
                _ if !seen.insert(at) => {}
                Op::Apply(SELECT, [Some(then), Some(otherwise), Some(test)]) => {
                    for (arm, result) in [(then, true), (otherwise, false)] {
                        ends.extend((!is_choice(arm)).then_some((is_shared(at), decisions.len())));
                        pending.push((arm, Some(decisions.len())));
                        decisions.push((self.parts[test].id, result, before));
                    }
                }
                _ => pending.extend(self.operands(at).into_iter().map(|part| (part, before))),
            }
        }
        ends.sort_unstable();
        let path = |last| {
            std::iter::successors(
                Some(decisions[last]),
                |(.., before): &(Id, bool, Option<usize>)| before.map(|at| decisions[at]),
            )
        };
        ends.into_iter()
            .take(limit)
            .map(|(_, last)| path(last).map(|(test, result, _)| (test, result)).collect())
            .collect()
    }

    /// Returns the raw values. The tests of `lucky` that depend on a draw have the given results.
    pub(in crate::plan) fn run(
        &mut self,
        read: &dyn Fn(Source) -> i64,
        lucky: &[(Id, bool)],
    ) -> Vec<i64> {
        self.round += 1;
        for (test, result) in lucky {
            if let Some(part) =
                self.known.get(test).map(|at| &mut self.parts[*at]).filter(|part| part.has_draw)
            {
                part.value = (self.round, i64::from(*result));
            }
        }
        (0..self.values.len()).map(|at| self.value(self.values[at].1, read)).collect()
    }

    /// Returns `None` if the rule fires and takes the `branch`, given the right draws. The random `bits` choose among
    /// obstacles.
    pub(in crate::plan) fn obstacle(
        &mut self,
        read: &dyn Fn(Source) -> i64,
        branch: &[(Id, bool)],
        mut bits: u64,
    ) -> Option<Obstacle> {
        self.round += 1;
        let mut steps = 4 * self.parts.len();
        let tests =
            branch.iter().filter_map(|(test, result)| Some((*self.known.get(test)?, *result)));
        let tests = Vec::from_iter([(self.when, true)].into_iter().chain(tests));
        let mut at = tests.into_iter().find_map(|(test, result)| {
            self.false_part(test, result, read, (&mut bits, &mut steps))
        })?;
        let fixed = self.operands(at).into_iter().find(|part| !self.parts[*part].has_input);
        let bound = fixed.map(|part| self.value(part, read));
        loop {
            let mut inputs = self.operands(at);
            inputs.retain(|part| self.parts[*part].has_input);
            bits = crate::rng::mix(bits);
            match (self.parts[at].op, inputs.get(bits as usize % inputs.len().max(1))) {
                (Op::Read(Source::Slot(slot)), _) => {
                    return Some(Obstacle { slot: Some(slot), bound });
                }
                (_, Some(input)) => at = *input,
                (_, None) => return Some(Obstacle { slot: None, bound }),
            }
        }
    }

    fn operands(&self, at: usize) -> Vec<usize> {
        match self.parts[at].op {
            Op::Apply(_, operands) => operands.into_iter().flatten().collect(),
            _ => Vec::new(),
        }
    }

    /// Returns a comparison or an input that keeps a boolean from being as `wanted`. `steps` bounds the search, which
    /// may visit a shared part many times.
    fn false_part(
        &mut self,
        at: usize,
        wanted: bool,
        read: &dyn Fn(Source) -> i64,
        (bits, steps): (&mut u64, &mut usize),
    ) -> Option<usize> {
        *steps = steps.saturating_sub(1);
        match self.parts[at].op {
            Op::Apply(op @ (I32_WRAP | I64_EXTEND | I32_EQZ), [Some(inner), ..]) if *steps > 0 => {
                self.false_part(inner, wanted != (op == I32_EQZ), read, (bits, steps))
            }
            Op::Apply(op @ (I32_AND | I32_OR), [Some(left), Some(right), _]) if *steps > 0 => {
                let left = self.false_part(left, wanted, read, (bits, steps));
                if (op == I32_AND) == wanted {
                    return left.or_else(|| self.false_part(right, wanted, read, (bits, steps)));
                }
                let (left, right) = (left?, self.false_part(right, wanted, read, (bits, steps))?);
                *bits = crate::rng::mix(*bits);
                let prefers_left = !self.parts[right].has_input || *bits & 1 == 0;
                Some(if self.parts[left].has_input && prefers_left { left } else { right })
            }
            _ if self.parts[at].has_draw => None,
            _ => ((self.value(at, read) != 0) != wanted).then_some(at),
        }
    }

    fn value(&mut self, at: usize, read: &dyn Fn(Source) -> i64) -> i64 {
        let Part { op, value: (round, known), .. } = self.parts[at];
        if round == self.round {
            return known;
        }
        self.work += 1;
        let value = match op {
            Op::Const(value) => value,
            Op::Read(source) => read(source),
            // A lookup is a tree of these, of which one path matters.
            Op::Apply(SELECT, [Some(then), Some(otherwise), Some(test)]) => {
                let chosen = if self.value(test, read) != 0 { then } else { otherwise };
                self.value(chosen, read)
            }
            Op::Apply(opcode, [left, right, _]) => {
                let left = left.map_or(0, |part| self.value(part, read));
                apply(opcode, left, right.map_or(0, |part| self.value(part, read)))
            }
        };
        self.parts[at].value = (self.round, value);
        value
    }
}

/// Applies a WebAssembly opcode. The compiler has proved that no division traps.
fn apply(opcode: u8, a: i64, b: i64) -> i64 {
    let (unsigned_a, unsigned_b, shift) = (a as u64, b as u64, b as u32);
    match opcode {
        I32_EQZ => (a == 0).into(),
        I32_WRAP => (a as i32).into(),
        I64_EXTEND => (a as u32).into(),
        0x51 => (a == b).into(),
        0x52 => (a != b).into(),
        0x53 => (a < b).into(),
        0x54 => (unsigned_a < unsigned_b).into(),
        0x55 => (a > b).into(),
        0x56 => (unsigned_a > unsigned_b).into(),
        0x57 => (a <= b).into(),
        0x58 => (unsigned_a <= unsigned_b).into(),
        0x59 => (a >= b).into(),
        0x5a => (unsigned_a >= unsigned_b).into(),
        0x7c => a.wrapping_add(b),
        0x7d => a.wrapping_sub(b),
        0x7e => a.wrapping_mul(b),
        0x7f => a.checked_div(b).unwrap_or(0),
        0x80 => unsigned_a.checked_div(unsigned_b).unwrap_or(0) as i64,
        0x81 => a.checked_rem(b).unwrap_or(0),
        0x82 => unsigned_a.checked_rem(unsigned_b).unwrap_or(0) as i64,
        I32_AND | 0x83 => a & b,
        I32_OR | 0x84 => a | b,
        0x85 => a ^ b,
        0x86 => a.wrapping_shl(shift),
        0x87 => a.wrapping_shr(shift),
        0x88 => unsigned_a.wrapping_shr(shift) as i64,
        0x89 => a.rotate_left(shift),
        _ => a.rotate_right(shift),
    }
}
