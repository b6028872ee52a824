//! Words the simplest recovered expressions: constants, inputs, their comparisons, and `chance`.
//!
//! Of arithmetic, only sums and products of whole numbers are worded. The compiler has scaled and folded the rest beyond
//! recognition.

use super::{Expressions, Id, Node, Place};
use crate::contents::Contents;
use crate::ir::{DECIMAL_ONE, On, Type};
use crate::layout::{NOW_AT, SEED_AT};
use crate::targeting::is_synthetic;
use crate::value::Value;

/// Stands for a part that has no words.
pub(in crate::plan) const UNKNOWN: &str = "…";
/// The label of a condition.
pub(in crate::plan) const WHEN: &str = "when";

/// Maximum number of logical operators and operands in one expression. Further ones are [`UNKNOWN`].
const PARTS_MAX: usize = 48;

pub(super) const I32_EQZ: u8 = 0x45;
const I64_LT_S: u8 = 0x53;
pub(super) const I32_AND: u8 = 0x71;
pub(super) const I32_OR: u8 = 0x72;
const I64_ADD: u8 = 0x7c;
const I64_SUB: u8 = 0x7d;
const I64_MUL: u8 = 0x7e;
const I64_SHR_U: u8 = 0x88;
pub(super) const I32_WRAP: u8 = 0xa7;
pub(super) const I64_EXTEND: u8 = 0xad;
const COMPARISONS: [(u8, &str); 6] =
    [(0x51, "=="), (0x52, "!="), (I64_LT_S, "<"), (0x55, ">"), (0x57, "<="), (0x59, ">=")];

/// A condition or an outcome's value.
pub(in crate::plan) struct Term {
    /// [`WHEN`], or `emit gift: coins`.
    pub(in crate::plan) label: String,
    /// The label of a value's outcome: `emit gift`.
    pub(in crate::plan) outcome: Option<String>,
    /// Equal in two versions if the term means the same.
    pub(in crate::plan) id: Id,
    pub(in crate::plan) text: String,
    /// Whether `text` has no [`UNKNOWN`] part.
    pub(in crate::plan) is_whole: bool,
}

impl Expressions<'_> {
    /// Returns the condition of a place and then its values, if they can be recovered.
    pub(in crate::plan) fn terms(
        &mut self,
        side: usize,
        fragment: usize,
        place: Place,
    ) -> Option<Vec<Term>> {
        let when = *self.of(side, fragment, place)?.first()?;
        let contents = self.versions[side];
        let mut all = vec![(WHEN.to_owned(), when, Type::Bool)];
        if let Place::Rule(rule) = place {
            all.extend(self.fragments.get(&(side, fragment))?.as_ref()?.values.get(rule)?.clone());
        }
        let on = contents.fragments.get(fragment)?.meta.on;
        let mut outcomes = vec![None];
        if let Place::Rule(rule) = place {
            let meta = contents.fragments[fragment].meta.rules.get(rule)?;
            let labeled =
                crate::plan::compiled::labels(meta).into_iter().zip(crate::amounts::fields(meta));
            outcomes.extend(labeled.flat_map(|(label, fields)| vec![Some(label); fields.len()]));
        }
        let terms = all.into_iter().zip(outcomes).map(|((label, id, ty), outcome)| {
            let mut words = Words { all: self, contents, on, parts: PARTS_MAX, is_whole: true };
            let text = match (ty, words.all.node(id)) {
                (_, Node::Const(1)) if label == WHEN => "always".to_owned(),
                (_, Node::Const(0)) if label == WHEN => "never".to_owned(),
                (Type::Bool, _) => words.logic(id, I32_OR),
                (Type::Int, _) => words.arithmetic(id, false).unwrap_or_else(|| words.unknown()),
                _ => words.operand(id, ty).unwrap_or_else(|| words.unknown()),
            };
            let is_whole = words.is_whole;
            Term { label, outcome, id: self.typed(id, ty, side, 0), text, is_whole }
        });
        Some(terms.collect())
    }
}

struct Words<'a> {
    all: &'a Expressions<'a>,
    contents: &'a Contents,
    on: On,
    parts: usize,
    is_whole: bool,
}

impl Words<'_> {
    fn unknown(&mut self) -> String {
        self.is_whole = false;
        UNKNOWN.to_owned()
    }

    /// Words a boolean that is an operand of the opcode `outer`.
    fn logic(&mut self, id: Id, outer: u8) -> String {
        let Some(parts) = self.parts.checked_sub(1) else { return self.unknown() };
        self.parts = parts;
        let text = match *self.all.node(id) {
            Node::Apply(I32_WRAP | I64_EXTEND, [Some(inner), ..]) => {
                return self.logic(inner, outer);
            }
            Node::Apply(I32_EQZ, [Some(inner), ..]) => {
                return format!("!{}", self.logic(inner, I32_EQZ));
            }
            Node::Apply(op @ (I32_AND | I32_OR), [Some(left), Some(right), _]) => {
                let (left, right) = (self.logic(left, op), self.logic(right, op));
                if left == UNKNOWN && right == UNKNOWN {
                    return left;
                }
                let text = format!("{left} {} {right}", if op == I32_AND { "&&" } else { "||" });
                Some(if outer == op || outer == I32_OR { text } else { format!("({text})") })
            }
            Node::Apply(I64_LT_S, [Some(draw), Some(p), _]) if self.is_draw(draw) == Some(true) => {
                let p = self.operand(p, Type::Decimal).unwrap_or_else(|| self.unknown());
                Some(format!("chance({p})"))
            }
            Node::Apply(op, [Some(left), Some(right), _]) => self
                .comparison(op, left, right)
                .map(|text| if outer == I32_EQZ { format!("({text})") } else { text }),
            _ => self.operand(id, Type::Bool),
        };
        text.unwrap_or_else(|| self.unknown())
    }

    /// Words a whole number. A sum that `is_bound` to an operator gets parentheses.
    fn arithmetic(&mut self, id: Id, is_bound: bool) -> Option<String> {
        self.parts = self.parts.checked_sub(1)?;
        let Node::Apply(op @ (I64_ADD | I64_SUB | I64_MUL), [Some(left), Some(right), _]) =
            *self.all.node(id)
        else {
            return self.operand(id, Type::Int);
        };
        let (left, right) =
            (self.arithmetic(left, op == I64_MUL)?, self.arithmetic(right, op != I64_ADD)?);
        let sign = if op == I64_ADD { '+' } else { '-' };
        Some(match op {
            I64_MUL => format!("{left} * {right}"),
            _ if is_bound => format!("({left} {sign} {right})"),
            _ => format!("{left} {sign} {right}"),
        })
    }

    fn comparison(&self, op: u8, left: Id, right: Id) -> Option<String> {
        let (_, sign) = COMPARISONS.iter().find(|(known, _)| *known == op)?;
        let (_, ty) = self.input(left).or_else(|| self.input(right))?;
        let [left, right] = [left, right].map(|id| {
            let is_quoted = matches!(self.all.node(id), Node::Const(_))
                && !matches!(ty, Type::Bool | Type::Int | Type::Decimal);
            self.operand(id, ty).map(|text| if is_quoted { format!("\"{text}\"") } else { text })
        });
        Some(format!("{} {sign} {}", left?, right?))
    }

    /// Words a constant or an input of this type.
    fn operand(&self, id: Id, ty: Type) -> Option<String> {
        match self.all.node(id) {
            Node::Const(raw) => Some(Value::from_raw(ty, *raw, self.contents).to_string()),
            _ => self.input(id).filter(|(_, own)| *own == ty).map(|(name, _)| name),
        }
    }

    /// Returns an input's name in the rule language, and its type.
    fn input(&self, id: Id) -> Option<(String, Type)> {
        let Node::Named(named) = self.all.node(id) else { return None };
        if *named == format!("header {}", NOW_AT / 8) {
            return Some(("now".to_owned(), Type::Instant));
        }
        let (name, schema) = (named.split(' ').next()?, &self.contents.schema);
        let ty = match (name.split_once(['.', '('])?, self.on) {
            (("trigger", field), On::Trigger(at)) => {
                let fields = &schema.triggers.get(usize::from(at))?.fields;
                fields.iter().find(|one| one.name == field)?.slot.ty
            }
            (("param", param), _) => {
                let ty = schema.params.iter().find(|one| one.name == param)?.slot.ty;
                if is_synthetic(param) {
                    return (ty == Type::Bool).then(|| (param.to_owned(), ty));
                }
                ty
            }
            (("rate", _), _) => Type::Int,
            (("active", _), _) => Type::Bool,
            _ => return None,
        };
        Some((name.to_owned(), ty))
    }

    /// Whether an expression scales a draw from the seed to a million. `bucket` draws from the player's id.
    fn is_draw(&self, id: Id) -> Option<bool> {
        let apply = |id, opcode, constant| match *self.all.node(id) {
            Node::Apply(op, [left, Some(right), _]) if op == opcode => {
                left.filter(|_| *self.all.node(right) == Node::Const(constant))
            }
            _ => None,
        };
        let mut state = apply(apply(id, I64_SHR_U, 32)?, I64_MUL, DECIMAL_ONE)?;
        while let Node::Apply(_, [Some(left), ..]) = self.all.node(state) {
            state = *left;
        }
        Some(*self.all.node(state) == Node::Named(format!("header {}", SEED_AT / 8)))
    }
}
