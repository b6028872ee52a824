//! Imported conditions: boolean expressions over the trigger's fields and random draws.
//!
//! A draw that appears in two places (the entries of `alternatives`) is still one draw, so
//! conditions are kept as trees with numbered draws until their placement is known.

use std::collections::{BTreeMap, BTreeSet};

/// Maximum number of variables for the truth table in [`Cond::folded`].
const VARIABLE_COUNT_MAX: usize = 8;

/// Highest enchantment level that gets its own table.
pub(super) const LEVEL_MAX: u32 = 3;

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Cond {
    Always,
    Never,
    /// A boolean trigger field.
    Field(String),
    /// An enchantment level field equals this value. [`LEVEL_MAX`] also matches higher levels.
    Level(String, u32),
    /// A random draw, by index.
    Draw(usize),
    Not(Box<Cond>),
    All(Vec<Cond>),
    Any(Vec<Cond>),
}

impl Cond {
    pub(super) fn negate(self) -> Cond {
        match self {
            Cond::Always => Cond::Never,
            Cond::Never => Cond::Always,
            Cond::Not(inner) => *inner,
            other => Cond::Not(Box::new(other)),
        }
    }

    pub(super) fn all(terms: impl IntoIterator<Item = Cond>) -> Cond {
        let mut kept: Vec<Cond> = Vec::new();
        for term in terms {
            match term {
                Cond::Always => {}
                Cond::Never => return Cond::Never,
                Cond::All(inner) => kept.extend(inner),
                term => kept.push(term),
            }
        }
        let mut seen = BTreeSet::new();
        kept.retain(|term| seen.insert(term.clone()));
        match kept.len() {
            0 => Cond::Always,
            1 => kept.remove(0),
            _ => Cond::All(kept),
        }
    }

    pub(super) fn any(terms: impl IntoIterator<Item = Cond>) -> Cond {
        let mut kept: Vec<Cond> = Vec::new();
        for term in terms {
            match term {
                Cond::Never => {}
                Cond::Always => return Cond::Always,
                Cond::Any(inner) => kept.extend(inner),
                term => kept.push(term),
            }
        }
        let mut seen = BTreeSet::new();
        kept.retain(|term| seen.insert(term.clone()));
        match kept.len() {
            0 => Cond::Never,
            1 => kept.remove(0),
            _ => Cond::Any(kept),
        }
    }

    /// Returns the number of nodes.
    pub(super) fn size(&self) -> usize {
        match self {
            Cond::Not(inner) => 1 + inner.size(),
            Cond::All(terms) | Cond::Any(terms) => 1 + terms.iter().map(Cond::size).sum::<usize>(),
            _ => 1,
        }
    }

    /// Replaces every node for which `f` returns a substitute.
    fn map(&self, f: &impl Fn(&Cond) -> Option<Cond>) -> Cond {
        if let Some(other) = f(self) {
            return other;
        }
        match self {
            Cond::Not(inner) => inner.map(f).negate(),
            Cond::All(terms) => Cond::all(terms.iter().map(|term| term.map(f))),
            Cond::Any(terms) => Cond::any(terms.iter().map(|term| term.map(f))),
            other => other.clone(),
        }
    }

    fn visit(&self, f: &mut impl FnMut(&Cond)) {
        f(self);
        match self {
            Cond::Not(inner) => inner.visit(f),
            Cond::All(terms) | Cond::Any(terms) => terms.iter().for_each(|term| term.visit(f)),
            _ => {}
        }
    }

    pub(super) fn draws(&self) -> BTreeSet<usize> {
        let mut found = BTreeSet::new();
        self.visit(&mut |part| {
            if let Cond::Draw(draw) = part {
                found.insert(*draw);
            }
        });
        found
    }

    pub(super) fn fields(&self) -> BTreeSet<String> {
        let mut found = BTreeSet::new();
        self.visit(&mut |part| {
            if let Cond::Field(field) | Cond::Level(field, _) = part {
                found.insert(field.clone());
            }
        });
        found
    }

    /// Simplifies the condition for a known result of `draw`.
    pub(super) fn assuming(&self, draw: usize, yes: bool) -> Cond {
        self.substitute(draw, if yes { &Cond::Always } else { &Cond::Never })
    }

    pub(super) fn substitute(&self, draw: usize, other: &Cond) -> Cond {
        self.map(&|part| (*part == Cond::Draw(draw)).then(|| other.clone()))
    }

    /// Folds a tautology to `Always` and a contradiction to `Never`, because the compiler rejects constant
    /// conditions. Gives up beyond [`VARIABLE_COUNT_MAX`] variables.
    pub(super) fn folded(self) -> Cond {
        let mut variables = BTreeSet::new();
        self.visit(&mut |part| {
            if let Cond::Field(_) | Cond::Level(..) | Cond::Draw(_) = part {
                variables.insert(part.clone());
            }
        });
        if variables.len() > VARIABLE_COUNT_MAX {
            return self;
        }
        let (mut yes, mut no) = (false, false);
        for bits in 0..1_usize << variables.len() {
            let values: BTreeMap<&Cond, bool> = variables
                .iter()
                .enumerate()
                .map(|(at, part)| (part, bits >> at & 1 == 1))
                .collect();
            match self.eval(&|part| values.get(part).copied().unwrap_or(false)) {
                true => yes = true,
                false => no = true,
            }
            if yes && no {
                return self;
            }
        }
        if yes { Cond::Always } else { Cond::Never }
    }

    pub(super) fn eval(&self, value_of: &impl Fn(&Cond) -> bool) -> bool {
        match self {
            Cond::Always => true,
            Cond::Never => false,
            Cond::Not(inner) => !inner.eval(value_of),
            Cond::All(terms) => terms.iter().all(|term| term.eval(value_of)),
            Cond::Any(terms) => terms.iter().any(|term| term.eval(value_of)),
            leaf => value_of(leaf),
        }
    }

    /// Renders the condition in the rule language.
    pub(super) fn text(&self, chance: &impl Fn(usize) -> String) -> String {
        let inner = |term: &Cond, parenthesize: bool| match (term, parenthesize) {
            (Cond::All(_) | Cond::Any(_), true) => format!("({})", term.text(chance)),
            _ => term.text(chance),
        };
        let joined = |terms: &[Cond], operator: &str| -> String {
            let texts: Vec<String> = terms.iter().map(|term| inner(term, true)).collect();
            texts.join(operator)
        };
        match self {
            Cond::Always => "true".to_owned(),
            Cond::Never => "false".to_owned(),
            Cond::Field(field) => format!("trigger.{field}"),
            Cond::Level(field, LEVEL_MAX) => format!("trigger.{field} >= {LEVEL_MAX}"),
            Cond::Level(field, level) => format!("trigger.{field} == {level}"),
            Cond::Draw(draw) => chance(*draw),
            Cond::Not(term) if matches!(**term, Cond::Level(..)) => {
                format!("!({})", term.text(chance))
            }
            Cond::Not(term) => format!("!{}", inner(term, true)),
            Cond::All(terms) => joined(terms, " && "),
            Cond::Any(terms) => joined(terms, " || "),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn field(name: &str) -> Cond {
        Cond::Field(name.to_owned())
    }

    #[test]
    fn constant_conditions_are_folded() {
        let both = Cond::all([field("a"), field("a").negate()]);
        assert_eq!(both.folded(), Cond::Never);
        assert_eq!(Cond::any([field("a"), field("a").negate()]).folded(), Cond::Always);
        let variable = Cond::any([field("a"), Cond::Draw(0)]);
        assert_eq!(variable.clone().folded(), variable);
        assert_eq!(variable.assuming(0, true), Cond::Always);
        assert_eq!(variable.assuming(0, false), field("a"));
    }

    #[test]
    fn nested_operators_are_parenthesized() {
        let cond = Cond::all([
            field("a"),
            Cond::any([field("b"), Cond::all([field("c"), field("d")]).negate()]),
        ]);
        assert_eq!(
            cond.text(&|_| String::new()),
            "trigger.a && (trigger.b || !(trigger.c && trigger.d))"
        );
    }
}
