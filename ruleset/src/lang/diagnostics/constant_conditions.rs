//! Detects constant conditions that interval analysis misses.
//!
//! Operands joined by `&&` may exclude every value of an input, operands joined by `||` may cover
//! every value, and an operand may appear with its own negation. The `||` case is the negation of
//! the `&&` case, so one search finds both. The analysis is sound but not complete.

use std::collections::BTreeMap;

use crate::ir::{BinaryOp, Expr, On, Type};
use crate::lang::check::witness::Input;
use crate::lang::declare::scope::Scope;

/// A condition that is the same for every input.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct ConstantCondition {
    /// Whether the condition is always true, as opposed to never true.
    pub(crate) always: bool,
    /// The deciding input; `None` if an operand appears with its own negation.
    pub(crate) input: Option<Input>,
    /// Whether this is an unsatisfiable conjunction whose operands on `input` are each satisfiable.
    pub(crate) contradictory: bool,
}

impl ConstantCondition {
    /// Returns the name of the input on which the operands contradict each other.
    pub(crate) fn conflicting_input(self, scope: &Scope, on: Option<On>) -> Option<String> {
        self.input.filter(|_| self.contradictory).map(|input| input.name(scope, on))
    }
}

/// Maximum number of ranges tracked per input. Larger sets are approximated or skipped.
const RANGE_COUNT_MAX: usize = 64;
/// Maximum number of operands that are compared pairwise.
const PAIRED_COUNT_MAX: usize = 16;

/// A set of values, as sorted, disjoint, inclusive ranges.
type Ranges = Vec<(i64, i64)>;

/// Determines whether `expr` is constant. Linear in its size, given the limits above.
pub(crate) fn find(scope: &Scope, on: Option<On>, mut expr: &Expr) -> Option<ConstantCondition> {
    let mut negated = false;
    while let Expr::Not(inner) = expr {
        expr = inner;
        negated = !negated;
    }
    [BinaryOp::And, BinaryOp::Or].into_iter().find_map(|op| {
        let always = (op == BinaryOp::Or) != negated;
        let input = find_conflict(scope, on, (op, always), expr)?;
        let contradictory = input.is_some_and(|input| {
            op == BinaryOp::And && !negated && each_satisfiable(scope, on, input, expr)
        });
        Some(ConstantCondition { always, input, contradictory })
    })
}

/// Whether each operand of a conjunction that depends only on `input` is satisfiable.
fn each_satisfiable(scope: &Scope, on: Option<On>, input: Input, expr: &Expr) -> bool {
    let range = input.range(scope, on).1;
    let mut stack = vec![expr];
    while let Some(operand) = stack.pop() {
        match operand {
            Expr::Binary(BinaryOp::And, a, b) => stack.extend([a.as_ref(), b.as_ref()]),
            operand => {
                let ranges =
                    allowed(operand).filter(|(other, _)| *other == input).map(|(_, ranges)| ranges);
                let empty =
                    |ranges: Ranges| intersect(&ranges, &[(range.min, range.max)]).is_empty();
                if ranges.is_some_and(empty) {
                    return false;
                }
            }
        }
    }
    true
}

/// Finds an input for which no value satisfies all operands of the `op` chain (negated for `||`), which makes
/// the condition equal to `always`. Returns `Some(None)` for an operand and its negation.
fn find_conflict(
    scope: &Scope,
    on: Option<On>,
    (op, always): (BinaryOp, bool),
    expr: &Expr,
) -> Option<Option<Input>> {
    let mut remaining: BTreeMap<Input, Ranges> = BTreeMap::new();
    let mut operands: Vec<&Expr> = Vec::new();
    let mut open = vec![expr];
    while let Some(operand) = open.pop() {
        if let Expr::Binary(own, a, b) = operand
            && *own == op
        {
            open.push(b);
            open.push(a);
            continue;
        }
        if operands.len() < PAIRED_COUNT_MAX {
            if operands.iter().any(|other| opposite(operand, other)) {
                return Some(None);
            }
            operands.push(operand);
        }
        let Some((input, mut allowed)) = allowed(operand) else { continue };
        if op == BinaryOp::Or {
            allowed = complement(&allowed);
        }
        let (ty, range) = input.range(scope, on);
        // Listing all current values of an enum is not an error, because more may be added.
        let open = always && matches!(ty, Type::Enum(_));
        let max = if open { i64::MAX } else { range.max };
        let known = remaining.entry(input).or_insert_with(|| vec![(range.min, max)]);
        *known = intersect(known, &allowed);
        match (&known[..], known.len() > RANGE_COUNT_MAX) {
            ([], _) => return Some(Some(input)),
            // Too many ranges: over-approximate them by their hull.
            ([first, .., last], true) => *known = vec![(first.0, last.1)],
            _ => {}
        }
    }
    None
}

/// Whether one of two conditions holds exactly when the other does not.
fn opposite(a: &Expr, b: &Expr) -> bool {
    match (a, b) {
        (Expr::Not(inner), other) | (other, Expr::Not(inner)) => **inner == *other,
        (Expr::Binary(op, a, b), Expr::Binary(other, c, d)) => negated(*op).is_some_and(|op| {
            (op == *other && a == c && b == d) || (mirrored(op) == *other && a == d && b == c)
        }),
        _ => false,
    }
}

fn negated(op: BinaryOp) -> Option<BinaryOp> {
    use BinaryOp::*;
    Some(match op {
        Eq => Ne,
        Ne => Eq,
        Lt => Ge,
        Ge => Lt,
        Gt => Le,
        Le => Gt,
        _ => return None,
    })
}

/// Returns the equivalent comparison for swapped operands.
fn mirrored(op: BinaryOp) -> BinaryOp {
    use BinaryOp::*;
    match op {
        Lt => Gt,
        Le => Ge,
        Gt => Lt,
        Ge => Le,
        other => other,
    }
}

/// Returns the exact set of values that satisfy `operand`, if it depends on a single input.
fn allowed(operand: &Expr) -> Option<(Input, Ranges)> {
    use BinaryOp::*;
    if let Some(input) = Input::of(operand) {
        return Some((input, vec![(1, 1)]));
    }
    let (input, ranges) = match operand {
        Expr::Not(inner) => {
            let (input, ranges) = allowed(inner)?;
            (input, complement(&ranges))
        }
        Expr::Binary(op @ (Or | And), a, b) => {
            let (left, mut ranges) = allowed(a)?;
            let (right, more) = allowed(b)?;
            if left != right {
                return None;
            }
            ranges = match op {
                And => intersect(&ranges, &more),
                _ => {
                    ranges.extend(more);
                    normalize(ranges)
                }
            };
            (left, ranges)
        }
        Expr::Binary(op, a, b) => {
            let (term, value, op) = match (Affine::of(a), &**b, Affine::of(b), &**a) {
                (Some(term), Expr::Const(value), ..) => (term, *value, *op),
                (_, _, Some(term), Expr::Const(value)) => (term, *value, mirrored(*op)),
                _ => return None,
            };
            let (lowest, highest) = (i64::MIN, i64::MAX);
            let below = value.checked_sub(1).map(|below| (lowest, below));
            let above = value.checked_add(1).map(|above| (above, highest));
            let ranges = match op {
                Eq => [Some((value, value)), None],
                Ne => [below, above],
                Lt => [below, None],
                Le => [Some((lowest, value)), None],
                Gt => [above, None],
                Ge => [Some((value, highest)), None],
                _ => return None,
            };
            let ranges = ranges.into_iter().flatten().map(|interval| term.preimage(interval));
            (term.input, normalize(ranges.collect()))
        }
        _ => return None,
    };
    (ranges.len() <= RANGE_COUNT_MAX).then_some((input, ranges))
}

/// The term `factor · input + offset`. Interval analysis has proved that it cannot overflow.
struct Affine {
    input: Input,
    /// At least 1.
    factor: i128,
    offset: i128,
}

impl Affine {
    fn of(expr: &Expr) -> Option<Affine> {
        if let Some(input) = Input::of(expr) {
            return Some(Affine { input, factor: 1, offset: 0 });
        }
        let Expr::Binary(op, a, b) = expr else { return None };
        let (inner, value) = match (&**a, &**b, op) {
            (inner, Expr::Const(value), BinaryOp::Add | BinaryOp::Sub | BinaryOp::Mul)
            | (Expr::Const(value), inner, BinaryOp::Add | BinaryOp::Mul) => (inner, *value),
            _ => return None,
        };
        let input = Input::of(inner)?;
        let value = i128::from(value);
        match op {
            BinaryOp::Add => Some(Affine { input, factor: 1, offset: value }),
            BinaryOp::Sub => Some(Affine { input, factor: 1, offset: -value }),
            _ => (value > 0).then_some(Affine { input, factor: value, offset: 0 }),
        }
    }

    /// Returns the input values that map into a range. The bounds are reversed if there are none.
    fn preimage(&self, (min, max): (i64, i64)) -> (i64, i64) {
        let limit = |value: i128| {
            value.clamp(i64::MIN.into(), i64::MAX.into()).try_into().unwrap_or_default()
        };
        let (min, max) = (i128::from(min) - self.offset, i128::from(max) - self.offset);
        let lowest = -(-min).div_euclid(self.factor);
        let (highest, out) = (max.div_euclid(self.factor), i128::from(i64::MAX));
        match lowest > out || highest < i128::from(i64::MIN) {
            true => (1, 0),
            false => (limit(lowest), limit(highest)),
        }
    }
}

/// Sorts ranges, drops empty ones, and merges those that overlap or are adjacent.
fn normalize(mut ranges: Ranges) -> Ranges {
    ranges.retain(|interval| interval.0 <= interval.1);
    ranges.sort_unstable();
    let mut merged: Ranges = Vec::with_capacity(ranges.len());
    for interval in ranges {
        match merged.last_mut() {
            Some(last) if interval.0 <= last.1.saturating_add(1) => last.1 = last.1.max(interval.1),
            _ => merged.push(interval),
        }
    }
    merged
}

/// Returns the complement of a set, in linear time.
fn complement(ranges: &[(i64, i64)]) -> Ranges {
    let mut gaps = Vec::with_capacity(ranges.len() + 1);
    let mut next = Some(i64::MIN);
    for (min, max) in ranges {
        if let Some(start) = next
            && start < *min
        {
            gaps.push((start, min - 1));
        }
        next = max.checked_add(1);
    }
    gaps.extend(next.map(|start| (start, i64::MAX)));
    gaps
}

/// Returns the intersection of two sets, in linear time.
fn intersect(left: &[(i64, i64)], right: &[(i64, i64)]) -> Ranges {
    let mut ranges = Vec::new();
    let (mut a, mut b) = (0, 0);
    while let (Some(x), Some(y)) = (left.get(a), right.get(b)) {
        let interval = (x.0.max(y.0), x.1.min(y.1));
        if interval.0 <= interval.1 {
            ranges.push(interval);
        }
        if x.1 < y.1 {
            a += 1;
        } else {
            b += 1;
        }
    }
    ranges
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    #[test]
    fn range_set_operations() {
        let gaps = normalize(vec![(7, 9), (1, 3), (4, 5), (9, 8), (8, 12)]);
        assert_eq!(gaps, [(1, 5), (7, 12)]);
        assert_eq!(
            intersect(&gaps, &[(2, 2), (5, 7), (11, 20)]),
            [(2, 2), (5, 5), (7, 7), (11, 12)]
        );
        assert_eq!(intersect(&gaps, &[(6, 6)]), []);
        assert_eq!(normalize(vec![(i64::MIN, 3), (5, i64::MAX)]), [(i64::MIN, 3), (5, i64::MAX)]);
        assert_eq!(complement(&gaps), [(i64::MIN, 0), (6, 6), (13, i64::MAX)]);
        assert_eq!(complement(&[(i64::MIN, i64::MAX)]), []);
        assert_eq!(complement(&[]), [(i64::MIN, i64::MAX)]);
    }

    /// Generates conditions over two counters and small constants.
    fn condition() -> impl Strategy<Value = Expr> {
        use BinaryOp::*;
        let binary = |op, a, b| Expr::Binary(op, Box::new(a), Box::new(b));
        let side =
            (0_u16..2, proptest::sample::select(vec![Add, Sub, Mul]), -3_i64..8, any::<bool>())
                .prop_map(move |(input, op, value, plain)| match plain {
                    true => Expr::Rate(input),
                    false => binary(op, Expr::Rate(input), Expr::Const(value)),
                });
        let compared = (side, -4_i64..20, proptest::sample::select(vec![Eq, Ne, Lt, Le, Gt, Ge]))
            .prop_map(move |(side, value, op)| match value % 2 {
                0 => binary(op, side, Expr::Const(value)),
                _ => binary(op, Expr::Const(value), side),
            });
        compared.prop_recursive(4, 24, 2, move |inner| {
            (inner.clone(), inner, 0_u8..5).prop_map(move |(a, b, kind)| match kind {
                0 => Expr::Not(Box::new(a)),
                1 | 2 => binary(And, a, b),
                _ => binary(Or, a, b),
            })
        })
    }

    #[test]
    fn comparisons_handle_i64_bounds() {
        use BinaryOp::*;
        let (lowest, highest) = (i64::MIN, i64::MAX);
        for (op, value, expected) in [
            (Ne, highest, vec![(lowest, highest - 1)]),
            (Ne, lowest, vec![(lowest + 1, highest)]),
            (Gt, highest, vec![]),
            (Lt, lowest, vec![]),
            (Eq, highest, vec![(highest, highest)]),
            (Ge, highest, vec![(highest, highest)]),
            (Le, highest, vec![(lowest, highest)]),
        ] {
            let compared = Expr::Binary(op, Box::new(Expr::Rate(0)), Box::new(Expr::Const(value)));
            assert_eq!(allowed(&compared), Some((Input::Rate(0), expected)), "{op:?} {value}");
        }
    }

    proptest! {
        /// A condition that is reported as constant has that value for every input.
        #[test]
        fn analysis_is_sound(expr in condition()) {
            let counter = |name: &str| crate::ir::CounterDef {
                name: name.to_owned(), trigger: 0, window_ms: 1_000, max: 12,
            };
            let scope = Scope { counters: vec![counter("a"), counter("b")], ..Scope::default() };
            if let Some(found) = find(&scope, None, &expr) {
                for (a, b) in (0..=12).flat_map(|a| (0..=12).map(move |b| (a, b))) {
                    let values = BTreeMap::from([(Input::Rate(0), a), (Input::Rate(1), b)]);
                    let value = crate::lang::check::witness::eval(&expr, &values);
                    prop_assert_eq!(value, Some(found.always.into()), "{} and {}", a, b);
                }
            }
        }

        #[test]
        fn single_input_ranges_are_exact(expr in condition()) {
            let Some((input, ranges)) = allowed(&expr) else { return Ok(()) };
            for value in 0..=12 {
                let values = BTreeMap::from([(Input::Rate(0), value), (Input::Rate(1), value)]);
                let holds = crate::lang::check::witness::eval(&expr, &values);
                let inside = ranges.iter().any(|interval| (interval.0..=interval.1).contains(&value));
                prop_assert_eq!(holds, Some(inside.into()), "{:?} {}", input, value);
            }
        }
    }
}
