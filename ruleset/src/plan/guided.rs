//! Searches for an input on which two expressions differ, guided by branch distance.
//!
//! Branch distance comes from search-based testing (Korel 1990; Tracey et al. 1998): a comparison contributes
//! the gap between its operands, `&&` takes the sum, and `||` the minimum. The search uses the alternating
//! variable method: it optimizes one input at a time until it reaches a local minimum, then restarts from
//! another point. Seeds are computed directly; see [`super::seed`].

use std::collections::BTreeSet;

use super::seed;
use super::space::{Role, Side, Space};
use crate::context::ContextView;
use crate::interp::{self, Fault};
use crate::ir::{BinaryOp, Expr};
use crate::meta::FragmentMeta;
use crate::rng;

/// Maximum number of inputs tried per change.
pub(super) const TRIES_MAX: u64 = 20_000;

/// The distance of an unsatisfied subexpression that has no gradient.
const STEP: u64 = 1 << 10;

/// One side of a comparison.
pub(super) struct Subject<'a> {
    pub(super) when: &'a Expr,
    /// The values that are emitted when the condition holds.
    pub(super) values: Vec<&'a Expr>,
    pub(super) frame: &'a FragmentMeta,
    /// The parameter page at the current point.
    pub(super) params: Vec<i64>,
}

/// The kind of difference to search for.
pub(super) enum Goal<'a> {
    /// The condition holds in exactly one version.
    Condition,
    /// Both conditions hold, and some pair of values fails this equality test.
    Value(&'a dyn Fn(usize, i64, i64) -> bool),
}

pub(super) enum Found {
    /// A minimized point that meets the goal, and the number of tries used.
    Point(Vec<i64>, u64),
    /// No such point was found in this number of tries.
    Nothing(u64),
}

pub(super) struct Search<'a> {
    pub(super) space: &'a Space,
    pub(super) old: Subject<'a>,
    pub(super) new: Subject<'a>,
    pub(super) goal: Goal<'a>,
    tries: u64,
    tries_max: u64,
    buffers: (Vec<u8>, Vec<u8>),
}

/// A random draw whose result can be forced by solving for the seed.
struct Draw<'a> {
    n: &'a Expr,
    chance: bool,
    player: bool,
    hash: u64,
    number: u32,
}

impl<'a> Search<'a> {
    pub(super) fn new(
        space: &'a Space,
        old: Subject<'a>,
        new: Subject<'a>,
        goal: Goal<'a>,
        tries_max: u64,
    ) -> Search<'a> {
        let buffers = (Vec::new(), Vec::new());
        Search { space, old, new, goal, tries: 0, tries_max, buffers }
    }

    /// Tries at most `tries_max` inputs. A checked program never faults.
    pub(super) fn run(&mut self) -> Result<Found, Fault> {
        let relevant = self.relevant_inputs();
        let mut round = 0u32;
        while self.tries < self.tries_max {
            let mut point = self.start(round, &relevant);
            let mut best = self.distance(&point)?;
            loop {
                let before = best;
                for &input in &relevant {
                    for value in self.moves(&point, input)? {
                        if best == 0 || self.tries >= self.tries_max {
                            break;
                        }
                        let Some(slot) = point.get_mut(input) else { continue };
                        let saved = std::mem::replace(slot, value);
                        let current = self.distance(&point)?;
                        if current < best {
                            best = current;
                        } else if let Some(slot) = point.get_mut(input) {
                            *slot = saved;
                        }
                    }
                }
                if best == 0 {
                    return Ok(Found::Point(self.minimize(point)?, self.tries));
                }
                if best >= before || self.tries >= self.tries_max {
                    break;
                }
            }
            if relevant.is_empty() {
                // Neither expression reads any input.
                break;
            }
            round += 1;
        }
        Ok(Found::Nothing(self.tries))
    }

    /// Inputs that either side reads.
    fn relevant_inputs(&self) -> Vec<usize> {
        let mut found = BTreeSet::new();
        for (subject, side) in [(&self.old, Side::Old), (&self.new, Side::New)] {
            for expr in std::iter::once(subject.when).chain(subject.values.iter().copied()) {
                walk(expr, &mut |part| {
                    found.extend(self.space.input_of(part, side, subject.frame));
                    match part {
                        Expr::Chance { .. } | Expr::Pick { .. } => {
                            found.insert(self.space.position(Role::Seed));
                        }
                        Expr::Bucket { .. } => {
                            found.insert(self.space.position(Role::Player));
                        }
                        Expr::Param(slot) => {
                            for one in self.space.targets.targeting[side as usize].of_slot(*slot) {
                                found.extend(
                                    [Role::Player, Role::Now].map(|role| self.space.position(role)),
                                );
                                let timer = one.when.during.map(Expr::Active);
                                found.extend(timer.and_then(|timer| {
                                    self.space.input_of(&timer, side, subject.frame)
                                }));
                            }
                        }
                        _ => {}
                    }
                });
            }
        }
        found.into_iter().collect()
    }

    /// Returns a round's starting point: the default point first, then deterministic pseudorandom ones.
    fn start(&self, round: u32, relevant: &[usize]) -> Vec<i64> {
        let mut point = self.space.default_point();
        for &index in relevant.iter().filter(|_| round > 0) {
            let Some(input) = self.space.inputs.get(index) else { continue };
            let bits = rng::draw(u64::from(round), index as u64, 0);
            let at = rng::scale(bits, input.candidates.len() as u64) as usize;
            if let (Some(slot), Some(value)) = (point.get_mut(index), input.candidates.get(at)) {
                *slot = *value;
            }
        }
        point
    }

    /// Returns the values to try for an input: candidates, comparison operands and power-of-two steps.
    fn moves(&mut self, point: &[i64], index: usize) -> Result<Vec<i64>, Fault> {
        let Some(input) = self.space.inputs.get(index) else { return Ok(Vec::new()) };
        let mut moves = input.candidates.clone();
        let current = point.get(index).copied().unwrap_or(0);
        let drawn = matches!(input.role, Role::Seed | Role::Player);
        self.write_contexts(point);
        for (subject, side) in [(&self.old, Side::Old), (&self.new, Side::New)] {
            let bytes = if side == Side::Old { &self.buffers.0 } else { &self.buffers.1 };
            let Some(context) = self.space.view(bytes, side) else { continue };
            let value = |expr: &Expr| interp::value(expr, subject.frame, &context, &subject.params);
            let mut fault = None;
            for expr in std::iter::once(subject.when).chain(subject.values.iter().copied()) {
                walk(expr, &mut |part| {
                    let offered = match part {
                        _ if drawn => as_draw(part)
                            .filter(|draw| draw.player == (input.role == Role::Player))
                            .map(|draw| self.boundary_seeds(&draw, &value))
                            .unwrap_or(Ok(Vec::new())),
                        Expr::Binary(op, a, b) if is_comparison(*op) => {
                            let is_input = |operand: &Expr| {
                                self.space.input_of(operand, side, subject.frame) == Some(index)
                            };
                            let other = if is_input(a) {
                                Some(b)
                            } else if is_input(b) {
                                Some(a)
                            } else {
                                None
                            };
                            other.map_or(Ok(Vec::new()), |other| {
                                let to = value(other)?;
                                Ok(vec![to, to.saturating_sub(1), to.saturating_add(1)])
                            })
                        }
                        _ => Ok(Vec::new()),
                    };
                    match offered {
                        Ok(offered) => moves.extend(offered),
                        Err(error) => fault = Some(error),
                    }
                });
            }
            if let Some(fault) = fault {
                return Err(fault);
            }
        }
        if !drawn {
            for shift in 0..63 {
                moves.extend([
                    current.saturating_add(1 << shift),
                    current.saturating_sub(1 << shift),
                ]);
            }
        }
        moves.retain(|value| *value != current && input.accepts(*value));
        moves.truncate(512);
        moves.extend(&input.sweep);
        Ok(moves)
    }

    /// Returns seeds that put a draw on either side of its thresholds. The draw's low bits are unconstrained,
    /// so several are tried to vary the other draws.
    fn boundary_seeds(
        &self,
        draw: &Draw<'_>,
        value: &impl Fn(&Expr) -> Result<i64, Fault>,
    ) -> Result<Vec<i64>, Fault> {
        let n = value(draw.n)?;
        let (n, targets) = if draw.chance {
            (1_000_000, vec![n, n.saturating_sub(1), 0, 999_999])
        } else {
            let edges = self.space.constants.iter().flat_map(|c| [*c, c.saturating_sub(1)]);
            let near: Vec<i64> = edges.filter(|edge| (0..n).contains(edge)).take(32).collect();
            (n, [vec![0, n.saturating_sub(1), n / 2], near].concat())
        };
        let targets = targets.into_iter().filter(|to| (0..n).contains(to));
        let seeds = targets.flat_map(|to| {
            let low = |choice: u32| choice.wrapping_mul(0x9E37_79B9);
            (0..6).map(move |choice| (to, low(choice)))
        });
        Ok(seeds
            .map(|(to, low)| seed::solve(to as u64, n as u64, low, draw.hash, draw.number) as i64)
            .collect())
    }

    /// Resets each input to its default if the difference persists.
    fn minimize(&mut self, mut point: Vec<i64>) -> Result<Vec<i64>, Fault> {
        for index in 0..point.len() {
            let Some(default) =
                self.space.inputs.get(index).map(super::space::Input::default_value)
            else {
                continue;
            };
            let saved = std::mem::replace(&mut point[index], default);
            if saved != default && self.distance(&point)? != 0 {
                point[index] = saved;
            }
        }
        Ok(point)
    }

    fn write_contexts(&mut self, point: &[i64]) {
        self.space.write(point, Side::Old, &mut self.buffers.0);
        self.space.write(point, Side::New, &mut self.buffers.1);
        self.space.targets.patch(0, self.old.frame, &self.buffers.0, &mut self.old.params);
        self.space.targets.patch(1, self.new.frame, &self.buffers.1, &mut self.new.params);
    }

    /// Returns a point's distance from the goal, or 0 if it meets the goal.
    fn distance(&mut self, point: &[i64]) -> Result<u64, Fault> {
        self.tries += 1;
        self.write_contexts(point);
        let (Some(before), Some(after)) = (
            self.space.view(&self.buffers.0, Side::Old),
            self.space.view(&self.buffers.1, Side::New),
        ) else {
            return Ok(u64::MAX);
        };
        let old = |want| distance(self.old.when, want, &self.old, &before);
        let new = |want| distance(self.new.when, want, &self.new, &after);
        match &self.goal {
            Goal::Condition => {
                let old_only = old(true)?.saturating_add(new(false)?);
                let new_only = old(false)?.saturating_add(new(true)?);
                Ok(old_only.min(new_only))
            }
            Goal::Value(same) => {
                let both = old(true)?.saturating_add(new(true)?);
                let mut nearest = STEP << 4;
                let pairs = self.old.values.iter().zip(&self.new.values).enumerate();
                for (index, (a, b)) in pairs {
                    let prev = interp::value(a, self.old.frame, &before, &self.old.params)?;
                    let curr = interp::value(b, self.new.frame, &after, &self.new.params)?;
                    if !same(index, prev, curr) {
                        return Ok(both);
                    }
                    let sides = ((&self.old, &before), (&self.new, &after));
                    nearest = nearest.min(gap(a, b, sides)?.max(1));
                }
                Ok(both.saturating_add(nearest))
            }
        }
    }
}

/// Visits every subexpression in pre-order.
pub(super) fn walk<'a>(expr: &'a Expr, visit: &mut dyn FnMut(&'a Expr)) {
    visit(expr);
    match expr {
        Expr::Not(a) | Expr::Neg(a) | Expr::Abs(a) => walk(a, visit),
        Expr::Binary(_, a, b) => {
            walk(a, visit);
            walk(b, visit);
        }
        Expr::Select(a, b, c) => {
            walk(a, visit);
            walk(b, visit);
            walk(c, visit);
        }
        Expr::Chance { p: n, .. } | Expr::Pick { n, .. } | Expr::Bucket { n, .. } => walk(n, visit),
        Expr::Const(_)
        | Expr::Field(_)
        | Expr::Param(_)
        | Expr::Rate(_)
        | Expr::Active(_)
        | Expr::Now => {}
    }
}

/// Whether an expression reads the time directly, not just a timer's state.
pub(super) fn reads_now(expr: &Expr) -> bool {
    let mut reads = false;
    walk(expr, &mut |part| reads |= matches!(part, Expr::Now));
    reads
}

fn as_draw(expr: &Expr) -> Option<Draw<'_>> {
    let (chance, player) = (false, false);
    match expr {
        Expr::Chance { p, rule_hash, draw } => {
            Some(Draw { n: p, chance: true, player, hash: *rule_hash, number: *draw })
        }
        Expr::Pick { n, rule_hash, draw } => {
            Some(Draw { n, chance, player, hash: *rule_hash, number: *draw })
        }
        Expr::Bucket { n, salt } => Some(Draw { n, chance, player: true, hash: *salt, number: 0 }),
        _ => None,
    }
}

fn is_comparison(op: BinaryOp) -> bool {
    use BinaryOp::{Eq, Ge, Gt, Le, Lt, Ne};
    matches!(op, Eq | Ne | Lt | Le | Gt | Ge)
}

/// Estimates the distance to an input on which two currently equal expressions differ: the smallest distance
/// at which a pair of their conditionals diverges.
fn gap(
    old: &Expr,
    new: &Expr,
    sides: ((&Subject<'_>, &ContextView<'_>), (&Subject<'_>, &ContextView<'_>)),
) -> Result<u64, Fault> {
    let ((before, old_context), (after, new_context)) = sides;
    Ok(match (old, new) {
        (Expr::Select(c, a, b), Expr::Select(d, x, y)) => {
            let old = |want| distance(c, want, before, old_context);
            let new = |want| distance(d, want, after, new_context);
            let old_only = old(true)?.saturating_add(new(false)?);
            let new_only = old(false)?.saturating_add(new(true)?);
            old_only.min(new_only).min(gap(a, x, sides)?).min(gap(b, y, sides)?)
        }
        (Expr::Binary(op, a, b), Expr::Binary(other, x, y)) if op == other => {
            gap(a, x, sides)?.min(gap(b, y, sides)?)
        }
        _ => STEP << 4,
    })
}

/// Returns the branch distance of a boolean expression from `want`. It is 0 exactly if they are equal.
fn distance(
    expr: &Expr,
    want: bool,
    subject: &Subject<'_>,
    context: &ContextView<'_>,
) -> Result<u64, Fault> {
    let value = |expr: &Expr| interp::value(expr, subject.frame, context, &subject.params);
    let part = |expr: &Expr, want| distance(expr, want, subject, context);
    let all = |a: u64, b: u64| a.saturating_add(b);
    Ok(match expr {
        Expr::Not(inner) => part(inner, !want)?,
        Expr::Binary(BinaryOp::And, a, b) | Expr::Binary(BinaryOp::Or, a, b) => {
            let (a, b) = (part(a, want)?, part(b, want)?);
            let both = matches!(expr, Expr::Binary(BinaryOp::And, ..)) == want;
            if both { all(a, b) } else { a.min(b) }
        }
        Expr::Select(condition, then, otherwise) => {
            let then = all(part(condition, true)?, part(then, want)?);
            then.min(all(part(condition, false)?, part(otherwise, want)?))
        }
        Expr::Binary(op, a, b) if is_comparison(*op) => {
            let (a, b) = (value(a)?, value(b)?);
            let (lesser, greater) = if a < b { (a, b) } else { (b, a) };
            let delta = greater.abs_diff(lesser);
            let held = match op {
                BinaryOp::Eq => a == b,
                BinaryOp::Ne => a != b,
                BinaryOp::Lt => a < b,
                BinaryOp::Le => a <= b,
                BinaryOp::Gt => a > b,
                _ => a >= b,
            };
            // Add one, so that an unsatisfied comparison of equal operands has a nonzero distance.
            if held == want { 0 } else { log_scale(delta.saturating_add(1)) }
        }
        other => {
            if (value(other)? != 0) == want {
                0
            } else {
                STEP
            }
        }
    })
}

/// Keeps a distance's exponent and ten mantissa bits, which preserves order and makes sums safe.
fn log_scale(distance: u64) -> u64 {
    let exponent = 63 - u64::from(distance.max(1).leading_zeros());
    let mantissa = (distance << (63 - exponent)) >> 53 & 0x3FF;
    (exponent << 10 | mantissa) + 1
}
