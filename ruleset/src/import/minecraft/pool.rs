//! Converts pools, with their roll counts and conditions.

use super::cond::Cond;
use super::entry::{Leaf, PoolBuilder};
use super::function::Op;
use super::provider::Dist;
use super::{Chance, Converter, POOL_COUNT_MAX};
use crate::import::document::Node;
use crate::import::report::Effect;
use crate::import::source::Payout;
use crate::lang::limits::TABLE_ROLLS_MAX;

#[derive(Clone, Debug)]
pub(super) struct Pool<'a> {
    /// The condition for rolling the pool, which may be random.
    pub(super) cond: Cond,
    /// The pool's generated table.
    pub(super) payout: Payout,
    pub(super) node: &'a Node,
}

impl<'a> Converter<'a> {
    /// Converts the pools of the table `name`, applying the functions `outer`. Reports unsupported pools.
    pub(super) fn table(&mut self, node: &'a Node, name: &str, outer: &[Op<'a>]) -> Vec<Pool<'a>> {
        if let Some(kind) = node.get("type").filter(|kind| kind.text().is_some()) {
            self.marks().imported(kind, format!("a comment on loot_table {name}"));
        }
        if let Some(sequence) = node.get("random_sequence") {
            let hint = "nothing; the same seed gives the same loot";
            let reason = "the game passes a seed with every evaluation";
            self.marks().omitted(sequence, Effect::Nothing, reason, hint);
        }
        let mut ops = self.functions(node);
        ops.extend(outer.iter().cloned());
        let Some(pools) = node.get("pools") else { return Vec::new() };
        if pools.is_list() && pools.list().is_empty() {
            self.marks().imported(pools, "a table that gives nothing");
        }
        let mut converted = Vec::new();
        for (index, pool) in pools.list().iter().enumerate() {
            let name = match pools.list().len() {
                1 => name.to_owned(),
                _ => self.tables.fresh(&format!("{name}_{}", index + 1)),
            };
            // If the pool fails to convert, its partial output is discarded.
            let before = self.generated.len();
            let result = match index {
                0..POOL_COUNT_MAX => match self.pool(pool, name.clone(), &ops) {
                    // Retry without conditional counts before omitting the whole pool.
                    Err(_) if self.conditional_counts => {
                        self.generated.truncate(before);
                        self.conditional_counts = false;
                        let result = self.pool(pool, name, &ops);
                        self.conditional_counts = true;
                        result
                    }
                    result => result,
                },
                _ => Err(format!("pool {} of its table, limit {POOL_COUNT_MAX}", index + 1)),
            };
            match result {
                Ok(pool) => converted.extend(pool),
                Err(reason) => {
                    self.generated.truncate(before);
                    let hint = "write a loot table for this pool by hand";
                    self.marks().omitted(pool, Effect::Odds, reason, hint);
                }
            }
        }
        converted
    }

    fn pool(
        &mut self,
        node: &'a Node,
        name: String,
        outer: &[Op<'a>],
    ) -> Result<Option<Pool<'a>>, String> {
        if !node.is_map() {
            return Err("expected a pool".to_owned());
        }
        let rolls = node.get("rolls").ok_or("a pool without `rolls`")?;
        let to = format!("loot_table {name}: rolls");
        let drawn = self
            .dist(rolls, &to)
            .ok_or("the number of rolls depends on game state that rules cannot read")?;
        // Allocate this draw first, so that the entries' draws are nested under a successful trial.
        let (rolls, chance) = match drawn {
            Dist::Range(min, max) => ((min, max), None),
            Dist::Binomial { trials, share, .. } => {
                ((trials.into(), trials.into()), Some(self.draw(Chance::Share(share))))
            }
        };
        self.bonus_rolls(node);
        let cond = self.conditions(node);
        let mut ops = self.functions(node);
        ops.extend(outer.iter().cloned());
        let mut builder =
            PoolBuilder { base: &name, ops: &ops, leaves: Vec::new(), condition_nodes: 0 };
        let entries = node.get("entries").ok_or("a pool without `entries`")?;
        if entries.is_list() && entries.list().is_empty() {
            self.marks().imported(entries, "a pool that gives nothing");
        }
        for entry in entries.list() {
            self.entry(entry, Cond::Always, &mut builder)?;
        }
        let mut leaves = builder.leaves;
        for leaf in &mut leaves {
            leaf.cond = std::mem::replace(&mut leaf.cond, Cond::Never).folded();
        }
        leaves.retain(|leaf| leaf.cond != Cond::Never);
        let cond = self.hoist(cond, rolls, &mut leaves).folded();
        if let Some(chance) = chance {
            // A failed trial is a roll that drops nothing.
            for leaf in &mut leaves {
                leaf.cond = Cond::all([leaf.cond.clone(), chance.clone()]);
            }
        }
        if leaves.is_empty() || rolls.1 <= 0 || cond == Cond::Never {
            return Ok(None);
        }
        let fit = |n: i64| u32::try_from(n).ok().filter(|n| *n <= TABLE_ROLLS_MAX);
        let (Some(min), Some(max)) = (fit(rolls.0), fit(rolls.1)) else {
            let (min, max) = rolls;
            return Err(format!("{min} to {max} rolls, must be 0 to {TABLE_ROLLS_MAX}"));
        };
        self.omit_level_entries(&mut leaves);
        self.build(name.clone(), (min, max), leaves)?;
        Ok(Some(Pool { cond, payout: Payout::Table(name), node }))
    }

    fn bonus_rolls(&mut self, node: &'a Node) {
        let Some(bonus) = node.get("bonus_rolls") else { return };
        match Self::exact_number(bonus).map(|number| number.to_i64()) {
            Some(Some(0)) => self.marks().imported(bonus, "no luck bonus"),
            _ => self.marks().omitted(
                bonus,
                Effect::Bonus,
                "it adds rolls with the player's luck, which is not supported",
                "add rolls with `count` in a rule if your game has luck; otherwise they are exact",
            ),
        }
    }

    /// Moves a condition shared by all entries to the pool, where it may be random. A random condition moves
    /// only if there is exactly one roll, so that it is still evaluated once.
    fn hoist(&mut self, cond: Cond, rolls: (i64, i64), leaves: &mut [Leaf<'a>]) -> Cond {
        let Some(first) = leaves.first().map(|leaf| leaf.cond.clone()) else { return cond };
        let shared = leaves.iter().all(|leaf| leaf.cond == first);
        if !shared || !(first.draws().is_empty() || rolls == (1, 1)) {
            return cond;
        }
        for leaf in leaves {
            leaf.cond = Cond::Always;
        }
        Cond::all([cond, first])
    }

    /// Omits entries with a level-dependent chance, which a weight cannot express.
    fn omit_level_entries(&mut self, leaves: &mut Vec<Leaf<'a>>) {
        let by_level: Vec<usize> = self
            .draws
            .iter()
            .enumerate()
            .filter(|(_, chance)| matches!(chance, Chance::ByLevel { .. }))
            .map(|(index, _)| index)
            .collect();
        let mut lost = Vec::new();
        leaves.retain(|leaf| {
            let kept = leaf.cond.draws().iter().all(|draw| !by_level.contains(draw));
            if !kept {
                lost.push(leaf.node);
            }
            kept
        });
        for node in lost {
            self.marks().omitted(
                node,
                Effect::Odds,
                "its chance depends on an enchantment level, which table entries do not support",
                "give it a rule of its own, where `chance(...)` may use the trigger's field",
            );
        }
    }
}
