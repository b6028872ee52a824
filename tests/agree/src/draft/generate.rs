//! Random declarations and expressions, well typed and inside what interval analysis can prove.
//!
//! The bounds tracked here are coarser than the compiler's. [`super::Draft::of`] drops any rule that the
//! compiler still rejects, and a test checks that this is rare.

use cairn_ruleset::ir::{DECIMAL_ONE, INSTANT_MAX};
use cairn_ruleset::scope::Scope;
use cairn_ruleset::value::{decimal_text, duration_text, instant_text};

use super::Draft;
use super::node::{Kind, Node, Ty};
use super::rule::{Emit, Rule};
use crate::oracle::{GROUPS, Oracle};
use crate::random::Rng;

/// Largest magnitude of an intermediate value.
const BOUND: i128 = 1 << 62;
/// Maximum value of a duration field.
const DAY_MS: i64 = 86_400_000;
/// Rule names; the compiler rejects names that look alike.
const RULES: [&str; 6] = ["alpha", "bravo", "charlie", "delta", "echo", "foxtrot"];
const ZONES: [&str; 3] = ["meadow", "forest", "crypt"];

/// A field or parameter that expressions may read.
struct Input {
    ty: Ty,
    text: String,
    min: i64,
    max: i64,
}

/// The position of an expression, which determines what it may read and call.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Position {
    Trigger,
    Timer,
    /// A named condition: like `Trigger`, but may not refer to other conditions.
    Condition,
    /// A loot entry's condition: no draws.
    Entry,
}

struct Generator {
    rng: Rng,
    fields: Vec<Input>,
    params: Vec<Input>,
    conditions: usize,
    position: Position,
}

/// Formats a raw value as a literal of type `ty`.
fn literal(ty: Ty, raw: i64) -> String {
    match ty {
        Ty::Bool => (raw != 0).to_string(),
        Ty::Int => raw.to_string(),
        Ty::Decimal => {
            let text = decimal_text(raw);
            if text.contains('.') { text } else { format!("{text}.0") }
        }
        Ty::Duration => format!("\"{}\"", duration_text(raw)),
        Ty::Instant => format!("\"{}\"", instant_text(raw)),
        Ty::Zone => format!("\"{}\"", ZONES.get(raw as usize).unwrap_or(&"meadow")),
        Ty::Symbol => "\"text\"".to_owned(),
    }
}

/// Picks a random range for `ty` from a few with edge-case bounds.
fn range(rng: &mut Rng, ty: Ty) -> (i64, i64) {
    match ty {
        Ty::Bool => (0, 1),
        Ty::Int => *rng.choose(&[
            (1, 100),
            (0, 10),
            (-1_000, 1_000),
            (0, i64::MAX),
            (-i64::MAX, i64::MAX),
            (-(1 << 31), 1 << 31),
            (-3, -1),
        ]),
        Ty::Decimal => *rng.choose(&[
            (0, DECIMAL_ONE),
            (-5 * DECIMAL_ONE, 5 * DECIMAL_ONE),
            (1, 100 * DECIMAL_ONE),
            (-i64::MAX, i64::MAX),
            (-3_000_000_000_000, 3_000_000_000_000),
        ]),
        Ty::Duration => *rng.choose(&[(0, DAY_MS), (1_000, 7_200_000), (1, 60_000)]),
        Ty::Instant => (0, INSTANT_MAX),
        Ty::Zone => (0, 2),
        Ty::Symbol => (0, 0),
    }
}

/// Formats a type for a field or parameter declaration.
fn type_text(ty: Ty, min: i64, max: i64) -> String {
    let (low, high) = (literal(ty, min), literal(ty, max));
    match ty {
        Ty::Bool => "bool".to_owned(),
        Ty::Int => format!("int({low}, {high})"),
        Ty::Decimal => format!("decimal({low}, {high})"),
        Ty::Duration => format!("duration({low}, {high})"),
        Ty::Instant => "instant".to_owned(),
        Ty::Zone | Ty::Symbol => "zone".to_owned(),
    }
}

/// RNG stream ids for the overrides and for the evaluation scope.
const OVERRIDES: u64 = 1 << 32;
const SCOPE: u64 = OVERRIDES + 1;
/// Zone and shard names. No override uses the last name of each list.
const SCOPE_NAMES: [(&str, [&str; 3]); 2] =
    [("zone", ["eu-west", "us \"éast\"", "moon"]), ("shard", ["eu-west-7", "7", "none"])];

/// Generates random overrides of a parameter, with distinct scopes.
fn overrides(rng: &mut Rng, ty: Ty, min: i64, max: i64) -> String {
    let mut text = String::new();
    for at in 1..9 {
        if !rng.one_in(3) {
            continue;
        }
        text.push_str("  override {\n");
        // The zone and the shard are each either unset or one of two names.
        for ((key, names), index) in SCOPE_NAMES.iter().zip([at % 3, at / 3]) {
            if let Some(name) = names.iter().take(index).next_back() {
                text.push_str(&format!("    {key} = {name:?}\n"));
            }
        }
        text.push_str(&format!("    value = {}\n  }}\n", literal(ty, rng.within(min, max))));
    }
    text
}

/// Picks the zone and shard in which a seed is evaluated.
pub(super) fn scope(seed: u64) -> Scope {
    let mut rng = Rng::new(seed, SCOPE);
    let [zone, shard] =
        SCOPE_NAMES.map(|(_, names)| (!rng.one_in(4)).then(|| (*rng.choose(&names)).to_owned()));
    Scope { zone, shard }
}

/// Generates the uncompiled draft of `seed`.
pub(super) fn draft(seed: u64) -> Draft {
    let mut rng = Rng::new(seed, 1);
    let mut blocks = vec![
        "ruleset \"random\" {\n  dialect = 1\n  context = \"random@1\"\n}".to_owned(),
        format!("enum \"zone\" {{ values = {ZONES:?} }}"),
    ];
    let mut fields = Vec::new();
    let mut lines = String::new();
    for (name, ty) in [
        ("level", Ty::Int),
        ("gold", Ty::Int),
        ("share", Ty::Decimal),
        ("ratio", Ty::Decimal),
        ("fight", Ty::Duration),
        ("born", Ty::Instant),
        ("zone", Ty::Zone),
        ("elite", Ty::Bool),
    ] {
        let (min, max) = range(&mut rng, ty);
        lines.push_str(&format!("    {name} = {}\n", type_text(ty, min, max)));
        fields.push(Input { ty, text: format!("trigger.{name}"), min, max });
    }
    blocks.push(format!("trigger \"kill\" {{\n  fields = {{\n{lines}  }}\n}}"));
    let mut params = Vec::new();
    // A separate RNG keeps overrides from changing the rest of a seed's rule set.
    let mut override_rng = Rng::new(seed, OVERRIDES);
    let mut oracle = (seed % 2 == 1).then(|| Oracle::new(&mut override_rng));
    if let Some(oracle) = &oracle {
        blocks.push(oracle.declarations());
        // Like fields, they are not available to the rules of a timer.
        fields.extend(GROUPS.map(|name| Input { ty: Ty::Bool, text: name.into(), min: 0, max: 1 }));
    }
    for (name, ty) in [
        ("least", Ty::Int),
        ("most", Ty::Int),
        ("bonus", Ty::Decimal),
        ("pause", Ty::Duration),
        ("since_when", Ty::Instant),
        ("home", Ty::Zone),
        ("open", Ty::Bool),
    ] {
        let (min, max) = range(&mut rng, ty);
        let default = literal(ty, rng.within(min, max));
        let ty_text = type_text(ty, min, max);
        let mut overrides = overrides(&mut override_rng, ty, min, max);
        if let Some(oracle) = &mut oracle {
            for _ in 0..override_rng.below(6) {
                let value = override_rng.within(min, max);
                overrides += &oracle.add(&mut override_rng, name, value, &literal(ty, value));
            }
        }
        blocks.push(format!(
            "param \"{name}\" {{\n  type = {ty_text}\n  default = {default}\n{overrides}}}"
        ));
        params.push(Input { ty, text: format!("param.{name}"), min, max });
    }
    blocks.extend([
        "counter \"claims\" {\n  on = kill\n  per = player\n  window = \"1m\"\n}".to_owned(),
        "timer \"night\" {\n  cron = \"0 20 * * FRI\"\n  zone = \"UTC\"\n  duration = \"2h\"\n}"
            .to_owned(),
        "timer \"pulse\" {\n  every = \"30s\"\n  duration = \"10s\"\n}".to_owned(),
        "loot_table \"common\" {\n  entry \"ruby\" { weight = 1 }\n  entry \"opal\" { weight = 3 }\n}"
            .to_owned(),
    ]);
    let mut generator =
        Generator { rng, fields, params, conditions: 0, position: Position::Condition };
    let depth = 1 + generator.rng.below(4) as u32;
    let mut conditions = Vec::new();
    for name in ["veteran", "worthy"] {
        if generator.rng.below(3) > 0 {
            conditions.push((name, generator.bool(depth)));
        }
    }
    generator.position = Position::Entry;
    let entries = (0..generator.rng.below(4)).map(|_| generator.bool(depth.min(2))).collect();
    generator.conditions = conditions.len();
    let count = 1 + generator.rng.below(RULES.len());
    let rules = RULES.iter().take(count).map(|name| generator.rule(name, depth)).collect();
    Draft { blocks, conditions, entries, loot_flags: seed, rules, oracle }
}

impl Generator {
    fn rule(&mut self, name: &str, depth: u32) -> Rule {
        let timed = self.rng.one_in(5);
        self.position = if timed { Position::Timer } else { Position::Trigger };
        let on = if timed { "timer.night" } else { "kill" };
        let when = (!self.rng.one_in(6)).then(|| self.bool(depth));
        let mut outcomes = Vec::new();
        for _ in 0..1 + self.rng.below(2) {
            let loot = (!timed && self.rng.one_in(3)).then(|| {
                let count = self.number(Ty::Int, 1);
                let table = *self.rng.choose(&["rare", "common"]);
                (table, clamp(count, Ty::Int, 0, 9))
            });
            let values = (0..self.rng.below(4)).map(|_| self.any(depth)).collect();
            let broadcast = timed || self.rng.one_in(3);
            outcomes.push(Emit { broadcast, loot, values });
        }
        Rule { name: name.into(), on, when, outcomes, strict: self.rng.one_in(4) }
    }

    fn any(&mut self, depth: u32) -> Node {
        match self.rng.below(9) {
            0 => self.bool(depth),
            1 | 2 => self.number(Ty::Int, depth),
            3 | 4 => self.number(Ty::Decimal, depth),
            5 => self.number(Ty::Duration, depth),
            6 => self.number(Ty::Instant, depth),
            7 => self.reference(Ty::Zone),
            _ => self.symbol(depth),
        }
    }

    fn symbol(&mut self, depth: u32) -> Node {
        let plain = Node::leaf(Ty::Symbol, "\"plain\"", 0, 0);
        if depth == 0 {
            return plain;
        }
        let heroic = Node::leaf(Ty::Symbol, "\"heroic\"", 0, 0);
        let kind = Kind::Choice(boxed(self.bool(depth - 1)), boxed(plain), boxed(heroic));
        Node { ty: Ty::Symbol, min: 0, max: 0, kind }
    }

    /// Picks a field or parameter of type `ty`. Every type has a parameter.
    fn reference(&mut self, ty: Ty) -> Node {
        let fields = if self.position == Position::Timer { &[][..] } else { &self.fields };
        let candidates: Vec<_> =
            fields.iter().chain(&self.params).filter(|input| input.ty == ty).collect();
        let input = self.rng.choose(&candidates);
        Node::leaf(ty, input.text.clone(), input.min.into(), input.max.into())
    }

    fn constant(&mut self, ty: Ty) -> Node {
        let raw = match ty {
            Ty::Bool => self.rng.below(2) as i64,
            Ty::Zone => self.rng.below(3) as i64,
            Ty::Symbol => 0,
            Ty::Duration => match self.rng.below(4) {
                0 => *self.rng.choose(&[0, 1, 1_000, DAY_MS]),
                _ => self.rng.within(0, DAY_MS),
            },
            Ty::Instant => self.rng.within(0, INSTANT_MAX),
            Ty::Int | Ty::Decimal => match self.rng.below(10) {
                0 => 0,
                1 => 1,
                2 => -1,
                3 => i64::MAX,
                4 => -i64::MAX,
                5 => 1 << 32,
                6 => -(1 << 31),
                7 => DECIMAL_ONE,
                _ => self.rng.within(-2_000, 2_000),
            },
        };
        Node::leaf(ty, literal(ty, raw), raw.into(), raw.into())
    }

    fn leaf(&mut self, ty: Ty) -> Node {
        match self.rng.below(5) {
            // Only numbers, because the type of a bare string literal cannot be inferred.
            0 | 1 if matches!(ty, Ty::Int | Ty::Decimal) => self.constant(ty),
            2 if ty == Ty::Int && self.position != Position::Timer => {
                call(ty, "rate", vec![Node::leaf(ty, "claims", 0, 0)], 0, 1_000_000)
            }
            3 if ty == Ty::Duration => {
                let max = i128::from(INSTANT_MAX);
                let from = self.reference(Ty::Instant);
                call(ty, "since", vec![from], -max, max)
            }
            _ => self.reference(ty),
        }
    }

    fn bool(&mut self, depth: u32) -> Node {
        let ty = Ty::Bool;
        if depth == 0 {
            return match self.rng.below(4) {
                0 => {
                    let timer = *self.rng.choose(&["night", "pulse"]);
                    call(ty, "active", vec![Node::leaf(ty, timer, 0, 1)], 0, 1)
                }
                1 if self.conditions > 0 && self.position == Position::Trigger => {
                    let name = *self.rng.choose(&["veteran", "worthy"][..self.conditions]);
                    Node::leaf(ty, format!("condition.{name}"), 0, 1)
                }
                _ => self.reference(ty),
            };
        }
        let next = depth - 1;
        let binary =
            |op, a, b| Node { ty, min: 0, max: 1, kind: Kind::Binary(op, boxed(a), boxed(b)) };
        match self.rng.below(16) {
            0 => {
                let kind = Kind::Unary("!", boxed(self.bool(next)));
                Node { ty, min: 0, max: 1, kind }
            }
            1 | 2 => binary("&&", self.bool(next), self.bool(next)),
            3 | 4 => binary("||", self.bool(next), self.bool(next)),
            5 => {
                let op = *self.rng.choose(&["==", "!="]);
                binary(op, self.bool(next), self.bool(next))
            }
            6 => {
                let (c, a, b) = (self.bool(next), self.bool(next), self.bool(next));
                choice(c, a, b)
            }
            7 if self.position != Position::Entry => {
                let p = self.number(Ty::Decimal, next);
                call(ty, "chance", vec![clamp(p, Ty::Decimal, 0, DECIMAL_ONE)], 0, 1)
            }
            8 => {
                let op = *self.rng.choose(&["==", "!="]);
                let right = if self.rng.one_in(2) {
                    self.reference(Ty::Zone)
                } else {
                    self.constant(Ty::Zone)
                };
                binary(op, self.reference(Ty::Zone), right)
            }
            9 => {
                let mut operands = vec![self.reference(Ty::Zone)];
                let first = self.rng.below(3);
                operands.extend((0..2).map(|at| {
                    let raw = (first + at) as i64 % 3;
                    Node::leaf(Ty::Zone, literal(Ty::Zone, raw), raw.into(), raw.into())
                }));
                call(ty, "one_of", operands, 0, 1)
            }
            10 => {
                let operand_ty =
                    *self.rng.choose(&[Ty::Int, Ty::Decimal, Ty::Duration, Ty::Instant]);
                let value = self.number(operand_ty, next);
                let (low, high) = (self.constant(operand_ty), self.constant(operand_ty));
                let (low, high) = if low.min <= high.min { (low, high) } else { (high, low) };
                call(ty, "between", vec![value, low, high], 0, 1)
            }
            _ => {
                let operand_ty =
                    *self.rng.choose(&[Ty::Int, Ty::Int, Ty::Decimal, Ty::Duration, Ty::Instant]);
                let op = *self.rng.choose(&["<", "<=", ">", ">=", "==", "!="]);
                let left = self.number(operand_ty, next);
                let right = if self.rng.one_in(2) {
                    self.constant(operand_ty)
                } else {
                    self.number(operand_ty, next)
                };
                binary(op, left, right)
            }
        }
    }

    /// Generates a numeric or time expression, never a bare string literal.
    fn number(&mut self, ty: Ty, depth: u32) -> Node {
        if depth == 0 {
            return self.leaf(ty);
        }
        let node = self.compound(ty, depth - 1);
        if node.min < -BOUND || node.max > BOUND { self.leaf(ty) } else { node }
    }

    fn compound(&mut self, ty: Ty, depth: u32) -> Node {
        match self.rng.below(12) {
            0 => {
                let (c, a, b) = (self.bool(depth), self.number(ty, depth), self.number(ty, depth));
                choice(c, a, b)
            }
            1 => {
                let function = *self.rng.choose(&["min", "max"]);
                let mut operands: Vec<_> =
                    (0..2 + self.rng.below(2)).map(|_| self.number(ty, depth)).collect();
                if self.rng.one_in(3) {
                    operands.push(self.constant(ty));
                }
                let min = operands.iter().map(|node| node.min).min().unwrap_or(0);
                let max = operands.iter().map(|node| node.max).max().unwrap_or(0);
                call(ty, function, operands, min, max)
            }
            2 => {
                let value = self.number(ty, depth);
                let (low, high) = (self.constant(ty), self.constant(ty));
                let (low, high) = if low.min <= high.min { (low, high) } else { (high, low) };
                let (min, max) = (low.min, high.max);
                call(ty, "clamp", vec![value, low, high], min, max)
            }
            3 if ty != Ty::Instant => {
                let value = self.number(ty, depth);
                let max = value.min.abs().max(value.max.abs());
                call(ty, "abs", vec![value], 0, max)
            }
            4 if ty != Ty::Instant => {
                let value = self.number(ty, depth);
                let (min, max) = (-value.max, -value.min);
                Node { ty, min, max, kind: Kind::Unary("-", boxed(value)) }
            }
            5 if ty == Ty::Int && self.position != Position::Entry => {
                let bucket = self.position != Position::Timer && self.rng.one_in(2);
                let limit = *self.rng.choose(&[1 << 31, 100, 7]);
                let n = clamp(self.number(ty, depth), ty, 1, limit);
                let function = if bucket { "bucket" } else { "pick" };
                call(ty, function, vec![n], 0, i128::from(limit) - 1)
            }
            6 => self.leaf(ty),
            _ => self.arithmetic(ty, depth),
        }
    }

    fn arithmetic(&mut self, ty: Ty, depth: u32) -> Node {
        let one = i128::from(DECIMAL_ONE);
        let binary = |op, a: Node, b: Node, min, max| Node {
            ty,
            min,
            max,
            kind: Kind::Binary(op, boxed(a), boxed(b)),
        };
        if ty == Ty::Instant {
            let (at, by) = (self.number(Ty::Instant, depth), self.number(Ty::Duration, depth));
            let op = *self.rng.choose(&["+", "-"]);
            let limit = by.min.abs().max(by.max.abs());
            let (min, max) = (at.min - limit, at.max + limit);
            return binary(op, at, by, min, max);
        }
        if ty == Ty::Duration && self.rng.one_in(4) {
            let (a, b) = (self.number(Ty::Instant, depth), self.number(Ty::Instant, depth));
            let (min, max) = (a.min - b.max, a.max - b.min);
            return binary("-", a, b, min, max);
        }
        if ty == Ty::Int && self.rng.one_in(8) {
            let (a, b) = (self.number(Ty::Duration, depth), self.divisor(Ty::Duration, depth));
            let limit = a.min.abs().max(a.max.abs());
            return binary("/", a, b, -limit, limit);
        }
        let a = self.number(ty, depth);
        let op = *self.rng.choose(&["+", "-", "*", "*", "/", "/", "%"]);
        // The type of the right operand.
        let other = match (ty, op) {
            (Ty::Duration, "*" | "/") | (Ty::Decimal, "*") => {
                *self.rng.choose(&[Ty::Int, Ty::Decimal])
            }
            _ => ty,
        };
        let b = if matches!(op, "/" | "%") {
            self.divisor(other, depth)
        } else {
            self.number(other, depth)
        };
        let limit = a.min.abs().max(a.max.abs());
        let products = [a.min * b.min, a.min * b.max, a.max * b.min, a.max * b.max];
        let product_min = products.into_iter().min().unwrap_or(0);
        let product_max = products.into_iter().max().unwrap_or(0);
        let (min, max) = match op {
            "+" => (a.min + b.min, a.max + b.max),
            "-" => (a.min - b.max, a.max - b.min),
            // The product must also fit before rescaling.
            "*" => (product_min, product_max),
            "/" if other == Ty::Decimal => (-limit * one, limit * one),
            _ => (-limit, limit),
        };
        let node = binary(op, a, b, min, max);
        if node.min < -BOUND || node.max > BOUND {
            return node;
        }
        let rescaled = op == "*" && other == Ty::Decimal;
        if rescaled { Node { min: min / one - 1, max: max / one + 1, ..node } } else { node }
    }

    /// A number that is never zero.
    fn divisor(&mut self, ty: Ty, depth: u32) -> Node {
        let value = self.number(ty, depth);
        if value.min > 0 || value.max < 0 {
            return value;
        }
        let magnitude = *self.rng.choose(&[1, 7, DECIMAL_ONE]);
        let (function, raw) = match ty {
            Ty::Int | Ty::Decimal if self.rng.one_in(3) => ("min", -magnitude),
            _ => ("max", magnitude),
        };
        let bound = Node::leaf(ty, literal(ty, raw), raw.into(), raw.into());
        let raw = i128::from(raw);
        let (min, max) =
            if raw < 0 { (value.min.min(raw), raw) } else { (raw, value.max.max(raw)) };
        call(ty, function, vec![value, bound], min, max)
    }
}

fn boxed(node: Node) -> Box<Node> {
    Box::new(node)
}

fn call(ty: Ty, function: &'static str, operands: Vec<Node>, min: i128, max: i128) -> Node {
    Node { ty, min, max, kind: Kind::Call(function, operands) }
}

fn choice(condition: Node, then: Node, otherwise: Node) -> Node {
    let (min, max) = (then.min.min(otherwise.min), then.max.max(otherwise.max));
    let ty = then.ty;
    Node { ty, min, max, kind: Kind::Choice(boxed(condition), boxed(then), boxed(otherwise)) }
}

fn clamp(value: Node, ty: Ty, min: i64, max: i64) -> Node {
    let end = |raw: i64| Node::leaf(ty, literal(ty, raw), raw.into(), raw.into());
    call(ty, "clamp", vec![value, end(min), end(max)], min.into(), max.into())
}
