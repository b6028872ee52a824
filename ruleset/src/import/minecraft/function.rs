//! Loot table functions. Those that set the drop count are supported; the others modify the item.
//!
//! They appear in the list `functions` and, since 26.3, in `modifier`, alone or in a list.

use super::Carry;
use super::cond::Cond;
use super::provider::{Dist, Odds};
use crate::import::document::{Node, Value};
use crate::import::naming::bare;
use crate::import::report::Effect;
use crate::lang::limits::TABLE_ROLLS_MAX;

/// Counts that one entry may have, each under a condition of its own.
const COUNT_WAYS_MAX: usize = 8;
/// Parts of the condition of one of them.
const WAY_PARTS_MAX: usize = 64;

/// What a function does to the count.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Act {
    Set(Dist),
    Add(Dist),
    Limit(i64, i64),
}

impl Act {
    /// The count after it, when that is one that can be said.
    fn after(self, count: Dist) -> Option<Dist> {
        match (self, count) {
            (Act::Set(dist), _) => Some(dist),
            (Act::Add(more), _) => count.plus(more),
            (Act::Limit(low, high), Dist::Range(a, b)) if low <= a && b <= high => Some(count),
            (Act::Limit(low, high), Dist::Range(a, b)) if a == b && low <= high => {
                Some(Dist::Range(a.clamp(low, high), a.clamp(low, high)))
            }
            _ => None,
        }
    }
}

/// A function that is carried over, with its place.
#[derive(Clone, Debug)]
pub(super) struct Op<'a> {
    pub(super) act: Act,
    /// When it applies; never draws.
    pub(super) cond: Cond,
    /// The document that it stands in.
    of: usize,
    node: &'a Node,
}

impl<'a> Carry<'a> {
    /// The functions of a table, pool or entry that change counts; the others are listed.
    pub(super) fn functions(&mut self, holder: &'a Node) -> Vec<Op<'a>> {
        let mut ops = Vec::new();
        for key in ["functions", "modifier"] {
            if let Some(node) = holder.get(key) {
                self.modifier(node, &mut ops);
            }
        }
        ops
    }

    /// One function or a list of them. Nested as deeply as the document at most.
    fn modifier(&mut self, node: &'a Node, ops: &mut Vec<Op<'a>>) {
        if node.is_list() {
            if node.list().is_empty() {
                self.marks().carried(node, "no function");
            }
            return node.list().iter().for_each(|inner| self.modifier(inner, ops));
        }
        if let (Some((kind, "sequence")), Some(inner)) = (named(node), node.get("functions")) {
            self.marks().carried(kind, "one after the other");
            return self.modifier(inner, ops);
        }
        match self.function(node) {
            Some((act, cond)) => ops.push(Op { act, cond, of: self.at, node }),
            None => self.no_function(node),
        }
    }

    fn function(&mut self, node: &'a Node) -> Option<(Act, Cond)> {
        let (kind, name) = named(node)?;
        let act = match name {
            "set_count" => {
                let dist = self.dist(node.get("count")?, "count")?;
                match node.get("add").map(|add| (add, &add.value)) {
                    Some((add, Value::Bool(adds))) => {
                        self.marks().carried(add, "count");
                        if *adds { Act::Add(dist) } else { Act::Set(dist) }
                    }
                    None => Act::Set(dist),
                    Some(_) => return None,
                }
            }
            "limit_count" => self.limit(node)?,
            "apply_bonus" => self.bonus_count(node)?,
            _ => return None,
        };
        let cond = self.conditions(node);
        if !cond.draws().is_empty() || (cond != Cond::Always && !self.splits) {
            return None;
        }
        self.marks().carried(kind, "count");
        Some((act, cond))
    }

    fn limit(&mut self, node: &'a Node) -> Option<Act> {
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
        Some(Act::Limit(low, high))
    }

    /// Tries that there are without the enchantment, too: crops give their seeds so.
    fn bonus_count(&mut self, node: &'a Node) -> Option<Act> {
        let (formula, parameters) = (node.get("formula")?, node.get("parameters")?);
        let (extra, chance) = (parameters.get("extra")?, parameters.get("probability")?);
        if bare(formula.text()?) != "binomial_with_bonus_count" {
            return None;
        }
        let tries = u32::try_from(Self::exact(extra)?.whole()?).ok()?;
        let (odds, exact) = Odds::of(Self::exact(chance)?)?;
        if tries > TABLE_ROLLS_MAX {
            return None;
        }
        self.marks().carried(formula, "count");
        self.marks().carried(extra, "count");
        match exact {
            true => self.marks().carried(chance, "count"),
            false => self.rounded(chance, "count"),
        }
        if let Some(enchantment) = node.get("enchantment") {
            let reason = "each level of it adds a try; without it the count is as here";
            let hint = "add rules on the trigger for the enchanted case, if your game has one";
            self.marks().left_out(enchantment, Effect::Odds, reason, hint);
        }
        Some(Act::Add(Dist::successes(tries, odds)))
    }

    /// Lists a function that has no counterpart.
    fn no_function(&mut self, node: &'a Node) {
        let name = named(node).map_or("", |(_, name)| name);
        let (effect, reason, hint) = match name {
            "set_count" | "limit_count" => (
                Effect::Odds,
                "this count depends on what rules do not see",
                "write the count by hand; until then it is as without the function",
            ),
            "looting_enchant" | "enchanted_count_increase" | "apply_bonus" => (
                Effect::Odds,
                "the count grows with an enchantment; without it, it is as here",
                "add rules on the trigger for the enchanted case, if your game has one",
            ),
            "explosion_decay" => (
                Effect::Odds,
                "some of the items are lost in an explosion",
                "let the game remove them",
            ),
            "" if node.text().is_some() => (
                Effect::Odds,
                "what it does stands in a file of its own, which is no loot table",
                "write the functions of that file here",
            ),
            "" => (Effect::Item, "a function without its name", "mend the document"),
            _ => (
                Effect::Item,
                "it changes the item, and rules only name items",
                "let the game do it, or give the finished item a name of its own",
            ),
        };
        self.marks().left_out(node, effect, reason, hint);
    }

    /// Functions around another table that cannot be said there.
    pub(super) fn no_functions(&mut self, ops: &[Op<'a>]) {
        for op in ops {
            let reason = "it would change the count of each item of another table, and there are too many such tables";
            let hint = "set the counts where the items are";
            self.left(op, reason, hint);
        }
    }

    fn left(&mut self, op: &Op<'a>, reason: &str, hint: &str) {
        if let Some(marks) = self.marks.get_mut(op.of) {
            marks.left_out(op.node, Effect::Odds, reason, hint);
        }
    }

    /// The counts after all functions, innermost first: of their conditions exactly one holds. A function that
    /// cannot be joined with those before it is listed and left out.
    pub(super) fn count(&mut self, ops: &[Op<'a>]) -> Vec<(Cond, Dist)> {
        let mut ways = vec![(Cond::Always, Dist::Range(1, 1))];
        for op in ops {
            let next =
                (self.splits || op.cond == Cond::Always).then(|| joined(&ways, op)).flatten();
            match next {
                Some(next) => ways = next,
                None => self.left(
                    op,
                    "together with the functions before it the counts are not evenly spread",
                    "write the count by hand; until then it is as without the function",
                ),
            }
        }
        ways
    }
}

/// The name of a function, and where it stands.
fn named(node: &Node) -> Option<(&Node, &str)> {
    ["function", "type"].into_iter().find_map(|key| {
        let kind = node.get(key)?;
        Some((kind, bare(kind.text()?)))
    })
}

fn joined(ways: &[(Cond, Dist)], op: &Op<'_>) -> Option<Vec<(Cond, Dist)>> {
    let mut next: Vec<(Cond, Dist)> = Vec::new();
    let mut add = |cond: Cond, dist: Dist| {
        let cond = cond.settled();
        match next.iter_mut().find(|(_, known)| *known == dist) {
            _ if cond == Cond::Never => {}
            Some((known, _)) => *known = Cond::any([known.clone(), cond]).settled(),
            None => next.push((cond, dist)),
        }
    };
    for (cond, dist) in ways {
        add(Cond::all([cond.clone(), op.cond.clone().negate()]), *dist);
        if !matches!(op.act, Act::Set(_)) {
            add(Cond::all([cond.clone(), op.cond.clone()]), op.act.after(*dist)?);
        }
    }
    if let Act::Set(dist) = op.act {
        add(op.cond.clone(), dist);
    }
    let fits =
        next.len() <= COUNT_WAYS_MAX && next.iter().all(|(cond, _)| cond.size() <= WAY_PARTS_MAX);
    fits.then_some(next)
}
