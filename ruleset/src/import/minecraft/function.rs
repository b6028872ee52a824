//! Loot table functions. Those that set the drop count are supported; the others modify the item.
//!
//! Functions appear in the `functions` list and, since Minecraft 26.3, in `modifier`, singly or as a list.

use super::Converter;
use super::cond::Cond;
use super::provider::{Dist, Odds};
use crate::import::document::{Node, Value};
use crate::import::naming::bare;
use crate::import::report::Effect;
use crate::lang::limits::TABLE_ROLLS_MAX;

/// Maximum number of conditional counts per entry.
const COUNT_CASES_MAX: usize = 8;
/// Maximum number of nodes in the condition of one count.
const CASE_NODES_MAX: usize = 64;

/// A function's effect on the count.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Action {
    Set(Dist),
    Add(Dist),
    Limit(i64, i64),
}

impl Action {
    /// Returns the resulting distribution, if [`Dist`] can represent it.
    fn apply(self, count: Dist) -> Option<Dist> {
        match (self, count) {
            (Action::Set(dist), _) => Some(dist),
            (Action::Add(more), _) => count.plus(more),
            (Action::Limit(low, high), Dist::Range(a, b)) if low <= a && b <= high => Some(count),
            (Action::Limit(low, high), Dist::Range(a, b)) if a == b && low <= high => {
                Some(Dist::Range(a.clamp(low, high), a.clamp(low, high)))
            }
            _ => None,
        }
    }
}

/// A supported function and its source node.
#[derive(Clone, Debug)]
pub(super) struct Op<'a> {
    pub(super) action: Action,
    /// The function's condition, which is never random.
    pub(super) cond: Cond,
    /// The index of the source document.
    document: usize,
    node: &'a Node,
}

impl<'a> Converter<'a> {
    /// Returns the count functions of a table, pool or entry, and reports the other functions as omitted.
    pub(super) fn functions(&mut self, parent: &'a Node) -> Vec<Op<'a>> {
        let mut ops = Vec::new();
        for key in ["functions", "modifier"] {
            if let Some(node) = parent.get(key) {
                self.modifier(node, &mut ops);
            }
        }
        ops
    }

    /// Converts a function or a list of functions. Recursion is bounded by the document's depth.
    fn modifier(&mut self, node: &'a Node, ops: &mut Vec<Op<'a>>) {
        if node.is_list() {
            if node.list().is_empty() {
                self.marks().imported(node, "no function");
            }
            return node.list().iter().for_each(|inner| self.modifier(inner, ops));
        }
        if let (Some((kind, "sequence")), Some(inner)) =
            (function_type(node), node.get("functions"))
        {
            self.marks().imported(kind, "one after the other");
            return self.modifier(inner, ops);
        }
        match self.function(node) {
            Some((action, cond)) => ops.push(Op { action, cond, document: self.current, node }),
            None => self.skip_function(node),
        }
    }

    fn function(&mut self, node: &'a Node) -> Option<(Action, Cond)> {
        let (kind, name) = function_type(node)?;
        let action = match name {
            "set_count" => {
                let dist = self.dist(node.get("count")?, "count")?;
                match node.get("add").map(|add| (add, &add.value)) {
                    Some((add, Value::Bool(adds))) => {
                        self.marks().imported(add, "count");
                        if *adds { Action::Add(dist) } else { Action::Set(dist) }
                    }
                    None => Action::Set(dist),
                    Some(_) => return None,
                }
            }
            "limit_count" => self.limit(node)?,
            "apply_bonus" => self.bonus_count(node)?,
            _ => return None,
        };
        let cond = self.conditions(node);
        if !cond.draws().is_empty() || (cond != Cond::Always && !self.conditional_counts) {
            return None;
        }
        self.marks().imported(kind, "count");
        Some((action, cond))
    }

    fn limit(&mut self, node: &'a Node) -> Option<Action> {
        let limit = node.get("limit")?;
        let (low, high) = match limit.is_map() {
            false => match self.dist(limit, "count")? {
                Dist::Range(low, high) if low == high => (low, high),
                _ => return None,
            },
            true => {
                let mut end = |key: &str, none: i64| match limit.get(key) {
                    None => Some(none),
                    Some(node) => match self.dist(node, "count")? {
                        Dist::Range(low, high) if low == high => Some(low),
                        _ => None,
                    },
                };
                (end("min", i64::MIN)?, end("max", i64::MAX)?)
            }
        };
        Some(Action::Limit(low, high))
    }

    /// Converts the binomial trials that apply even without the enchantment, as for crop seeds.
    fn bonus_count(&mut self, node: &'a Node) -> Option<Action> {
        let (formula, parameters) = (node.get("formula")?, node.get("parameters")?);
        let (extra, chance) = (parameters.get("extra")?, parameters.get("probability")?);
        if bare(formula.text()?) != "binomial_with_bonus_count" {
            return None;
        }
        let tries = u32::try_from(Self::exact_number(extra)?.to_i64()?).ok()?;
        let (odds, exact) = Odds::of(Self::exact_number(chance)?)?;
        if tries > TABLE_ROLLS_MAX {
            return None;
        }
        self.marks().imported(formula, "count");
        self.marks().imported(extra, "count");
        match exact {
            true => self.marks().imported(chance, "count"),
            false => self.report_rounded(chance, "count"),
        }
        if let Some(enchantment) = node.get("enchantment") {
            let reason = "each level adds a trial; only the unenchanted count is imported";
            let hint = "add rules on the trigger for the enchanted case, if your game has one";
            self.marks().omitted(enchantment, Effect::Bonus, reason, hint);
        }
        Some(Action::Add(Dist::successes(tries, odds)))
    }

    /// Reports an unsupported function.
    fn skip_function(&mut self, node: &'a Node) {
        let name = function_type(node).map_or("", |(_, name)| name);
        let formula = node.get("formula").and_then(Node::text).map(bare);
        let (effect, reason, hint) = match name {
            "set_count" | "limit_count" => (
                Effect::Odds,
                "this count depends on game state that rules cannot read",
                "write the count by hand; until then the function is ignored",
            ),
            "apply_bonus" if formula == Some("binomial_with_bonus_count") => (
                Effect::Odds,
                "its trials cannot be converted, and they apply without the enchantment too",
                "write the count by hand; until then the function is ignored",
            ),
            "looting_enchant" | "enchanted_count_increase" | "apply_bonus" => (
                Effect::Bonus,
                "the count grows with an enchantment; only the unenchanted count is imported",
                "add rules on the trigger for the enchanted case, if your game has one",
            ),
            "explosion_decay" => (
                Effect::Bonus,
                "some of the items are lost in an explosion",
                "let the game remove them",
            ),
            "set_item" | "discard" => (
                Effect::Odds,
                "it replaces or removes the item",
                "write an entry for the result by hand; until then the original item drops",
            ),
            _ if name == "reference" || node.text().is_some() => (
                Effect::Odds,
                "it refers to an item modifier file, which is not imported",
                "copy that file's functions into this table",
            ),
            "" => (Effect::Item, "the function has no type", "fix the input file"),
            _ => (
                Effect::Item,
                "it changes the item, and rules only name items",
                "apply it in the game, or give the modified item its own id",
            ),
        };
        self.marks().omitted(node, effect, reason, hint);
    }

    /// Reports functions that cannot be applied to a referenced table.
    pub(super) fn skip_outer_functions(&mut self, ops: &[Op<'a>]) {
        for op in ops {
            let reason = "it changes the counts of another table, and too many tables need that";
            let hint = "set the counts in the referenced table";
            self.omit(op, reason, hint);
        }
    }

    fn omit(&mut self, op: &Op<'a>, reason: &str, hint: &str) {
        if let Some(marks) = self.marks.get_mut(op.document) {
            marks.omitted(op.node, Effect::Odds, reason, hint);
        }
    }

    /// Applies `ops`, innermost first, and returns counts under exclusive and exhaustive conditions. A
    /// function that cannot be composed with the earlier functions is reported and skipped.
    pub(super) fn count(&mut self, ops: &[Op<'a>]) -> Vec<(Cond, Dist)> {
        let mut cases = vec![(Cond::Always, Dist::Range(1, 1))];
        for op in ops {
            let next = (self.conditional_counts || op.cond == Cond::Always)
                .then(|| compose(&cases, op))
                .flatten();
            match next {
                Some(next) => cases = next,
                None => self.omit(
                    op,
                    "combined with the earlier functions, the count is not uniformly distributed",
                    "write the count by hand; until then the function is ignored",
                ),
            }
        }
        cases
    }
}

/// Returns a function's type node and name.
fn function_type(node: &Node) -> Option<(&Node, &str)> {
    ["function", "type"].into_iter().find_map(|key| {
        let kind = node.get(key)?;
        Some((kind, bare(kind.text()?)))
    })
}

fn compose(cases: &[(Cond, Dist)], op: &Op<'_>) -> Option<Vec<(Cond, Dist)>> {
    let mut next: Vec<(Cond, Dist)> = Vec::new();
    let mut add = |cond: Cond, dist: Dist| {
        let cond = cond.folded();
        match next.iter_mut().find(|(_, known)| *known == dist) {
            _ if cond == Cond::Never => {}
            Some((known, _)) => *known = Cond::any([known.clone(), cond]).folded(),
            None => next.push((cond, dist)),
        }
    };
    for (cond, dist) in cases {
        add(Cond::all([cond.clone(), op.cond.clone().negate()]), *dist);
        if !matches!(op.action, Action::Set(_)) {
            add(Cond::all([cond.clone(), op.cond.clone()]), op.action.apply(*dist)?);
        }
    }
    if let Action::Set(dist) = op.action {
        add(op.cond.clone(), dist);
    }
    let fits =
        next.len() <= COUNT_CASES_MAX && next.iter().all(|(cond, _)| cond.size() <= CASE_NODES_MAX);
    fits.then_some(next)
}
