//! Converts conditional entries to loot tables with the same odds.
//!
//! Entry conditions in the rule language cannot be random, so each random condition becomes a table that
//! chooses between two subtables. If every entry is conditional, a table of guaranteed entries selects the
//! first matching case. An entry whose count may be zero shares its weight with `nothing`. All weights are
//! exact integers.

use std::collections::{BTreeMap, BTreeSet};

use super::cond::Cond;
use super::entry::{Leaf, NOTHING};
use super::provider::{Dist, Share, gcd};
use super::{ATOM_COUNT_MAX, CASE_COUNT_MAX, Chance, Converter};
use crate::import::document::Node;
use crate::import::source::{Entry, Payout, Table, split};
use crate::lang::limits::{
    ENTRY_COUNT_MAX, ENTRY_ITEMS_MAX, ITEM_COUNT_MAX, TABLE_COUNT_MAX, TABLE_ROLLS_MAX,
    WEIGHT_SUM_MAX,
};

/// Maximum factor by which weights are scaled to represent counts of zero. A pool that needs more is omitted.
const SPAN_MAX: u64 = 1_000_000;

/// A payout and its count range.
type Stack = (Payout, (u32, u32));

fn nothing() -> Payout {
    Payout::Item(NOTHING.to_owned())
}

impl<'a> Converter<'a> {
    /// Generates the table `name`, which draws `rolls` times from `leaves`, and its subtables.
    pub(super) fn build(
        &mut self,
        name: String,
        rolls: (u32, u32),
        leaves: Vec<Leaf<'a>>,
    ) -> Result<(), String> {
        let draws: BTreeSet<usize> = leaves.iter().flat_map(|leaf| leaf.cond.draws()).collect();
        if draws.len() > ATOM_COUNT_MAX {
            let count = draws.len();
            return Err(format!(
                "its entries have {count} random conditions per roll, limit {ATOM_COUNT_MAX}"
            ));
        }
        let Some(first) = draws.first().copied() else {
            return self.weighted(name, rolls, leaves);
        };
        let Some(Chance::Share(share)) = self.draws.get(first).cloned() else {
            return Err("a level-dependent chance cannot be used inside a table".to_owned());
        };
        let (yes, no) = (assuming(&leaves, first, true), assuming(&leaves, first, false));
        let yes = self.branch(&format!("{name}_if"), yes)?;
        let no = self.branch(&format!("{name}_else"), no)?;
        let Share { part, whole } = share;
        self.binary_choice(name, rolls, (yes, part), (no, whole - part))
    }

    fn binary_choice(
        &mut self,
        name: String,
        rolls: (u32, u32),
        yes: (Stack, u64),
        no: (Stack, u64),
    ) -> Result<(), String> {
        let entry = |((payout, count), weight): (Stack, u64)| Entry {
            payout,
            weight: Some(weight),
            chance: None,
            count,
            when: None,
            fields: Vec::new(),
        };
        let entries = match yes.0 == no.0 {
            true => vec![entry((yes.0, 1))],
            false => vec![entry(yes), entry(no)],
        };
        self.add_table(Table { name, rolls, entries, ..Table::default() })
    }

    /// Returns the result of one draw from `leaves`: the only entry if it is simple, or else a new table.
    fn branch(&mut self, base: &str, leaves: Vec<Leaf<'a>>) -> Result<Stack, String> {
        match &leaves[..] {
            [] => return Ok((nothing(), (1, 1))),
            [Leaf { payout, count, cond: Cond::Always, .. }] => {
                if let Some(count) = positive_count(payout, *count) {
                    return Ok((payout.clone(), count));
                }
            }
            _ => {}
        }
        let name = self.tables.fresh(base);
        self.build(name.clone(), (1, 1), leaves)?;
        Ok((Payout::Table(name), (1, 1)))
    }

    /// Generates a table from entries without random conditions.
    fn weighted(
        &mut self,
        name: String,
        rolls: (u32, u32),
        leaves: Vec<Leaf<'a>>,
    ) -> Result<(), String> {
        if !leaves.is_empty() && leaves.iter().all(|leaf| leaf.cond != Cond::Always) {
            return self.cases(name, rolls, leaves);
        }
        // Scale all weights so that every value of a count range that includes zero gets an integer weight.
        let mut factor = 1_u64;
        for leaf in &leaves {
            let span = span(leaf.count);
            factor = factor / gcd(factor, span) * span;
            if factor > SPAN_MAX {
                return Err(
                    "too many count ranges include zero to convert them to weights".to_owned()
                );
            }
        }
        let mut merged: BTreeMap<(Stack, Cond), u64> = BTreeMap::new();
        let mut order = Vec::new();
        let mut add = |stack: Stack, cond: Cond, weight: u64| {
            if weight > 0 {
                let key = (stack, cond);
                if !merged.contains_key(&key) {
                    order.push(key.clone());
                }
                *merged.entry(key).or_default() += weight;
            }
        };
        for leaf in leaves {
            let weight = leaf.weight.saturating_mul(factor);
            match leaf.count {
                Dist::Range(low, high) => {
                    let span = span(leaf.count);
                    let nonzero = u64::try_from((high - low.max(1) + 1).max(0)).unwrap_or(0);
                    let zero = if low < 1 { span - nonzero.min(span) } else { 0 };
                    add((nothing(), (1, 1)), leaf.cond.clone(), weight / span * zero);
                    let count = (low.max(1), high);
                    let nonzero = if low < 1 { weight / span * nonzero } else { weight };
                    if nonzero > 0 {
                        let count = checked_count(&leaf.payout, count).ok_or_else(|| {
                            format!("a count of up to {high}, limit {}", count_limit(&leaf.payout))
                        })?;
                        add((leaf.payout, count), leaf.cond, nonzero);
                    }
                }
                Dist::Binomial { offset, trials, share } => {
                    let payout = self.binomial(&name, leaf.payout, offset, trials, share)?;
                    add((payout, (1, 1)), leaf.cond, weight);
                }
            }
        }
        let mut entries: Vec<(Stack, Cond, u64)> = order
            .into_iter()
            .filter_map(|key| {
                let weight = merged.get(&key).copied()?;
                let (stack, cond) = key;
                Some((stack, cond, weight))
            })
            .collect();
        if entries.is_empty() {
            entries.push(((nothing(), (1, 1)), Cond::Always, 1));
        }
        let sum = entries.iter().fold(0_u64, |sum, (_, _, weight)| sum.saturating_add(*weight));
        if sum > WEIGHT_SUM_MAX {
            return Err(format!("its weights add up to {sum}, limit {WEIGHT_SUM_MAX}"));
        }
        let entries = entries.into_iter().map(|((payout, count), cond, weight)| Entry {
            payout,
            weight: Some(weight),
            chance: None,
            count,
            when: when(&cond),
            fields: cond.fields().into_iter().collect(),
        });
        let table = Table { name, rolls, entries: entries.collect(), ..Table::default() };
        for table in split(table, &mut |base| self.tables.fresh(base))? {
            self.add_table(table)?;
        }
        Ok(())
    }

    /// Generates a table that drops one per successful trial, plus the guaranteed count.
    fn binomial(
        &mut self,
        base: &str,
        payout: Payout,
        offset: (i64, i64),
        trials: u32,
        share: Share,
    ) -> Result<Payout, String> {
        if trials > TABLE_ROLLS_MAX {
            return Err(format!("a count of {trials} trials, limit {TABLE_ROLLS_MAX}"));
        }
        let limit = count_limit(&payout);
        let count = match offset {
            (0, 0) => None,
            (_, high) => Some(
                checked_count(&payout, offset)
                    .ok_or(format!("a count of up to {high}, limit {limit}"))?,
            ),
        };
        let name = self.tables.fresh(&format!("{base}_tries"));
        let Share { part, whole } = share;
        let (yes, no) = ((payout.clone(), (1, 1)), (nothing(), (1, 1)));
        self.binary_choice(name.clone(), (trials, trials), (yes, part), (no, whole - part))?;
        if let (Some(count), Some((_, table))) = (count, self.generated.last_mut()) {
            table.entries.insert(0, Entry { count, ..guaranteed(payout, &Cond::Always) });
        }
        Ok(Payout::Table(name))
    }

    /// Generates a table for entries that are all conditional. The first true condition selects a subtable,
    /// in which its entries are unconditional.
    fn cases(
        &mut self,
        name: String,
        rolls: (u32, u32),
        leaves: Vec<Leaf<'a>>,
    ) -> Result<(), String> {
        let mut distinct: Vec<Cond> = Vec::new();
        for leaf in &leaves {
            if !distinct.contains(&leaf.cond) {
                distinct.push(leaf.cond.clone());
            }
        }
        if distinct.len() > CASE_COUNT_MAX {
            let count = distinct.len();
            return Err(format!(
                "all entries are conditional, with {count} distinct conditions, limit {CASE_COUNT_MAX}"
            ));
        }
        let mut entries = Vec::new();
        for (index, cond) in distinct.iter().enumerate() {
            let (before, after) = distinct.split_at(index);
            let guard = Cond::all(
                before.iter().cloned().map(Cond::negate).chain(std::iter::once(cond.clone())),
            );
            let guard = guard.folded();
            if guard == Cond::Never {
                continue;
            }
            let inner: Vec<Leaf<'a>> = leaves
                .iter()
                .filter(|leaf| after.contains(&leaf.cond))
                .filter(|leaf| {
                    Cond::all([guard.clone(), leaf.cond.clone()]).folded() != Cond::Never
                })
                .cloned()
                .map(|mut leaf| {
                    if leaf.cond == *cond {
                        leaf.cond = Cond::Always;
                    }
                    leaf
                })
                .collect();
            let table = self.tables.fresh(&format!("{name}_case"));
            self.weighted(table.clone(), rolls, inner)?;
            entries.push(guaranteed(Payout::Table(table), &guard));
        }
        entries.push(guaranteed(nothing(), &Cond::Always));
        self.add_table(Table { name, rolls: (1, 1), entries, ..Table::default() })
    }

    /// Generates a table that drops every part whose condition is true.
    pub(super) fn all_of(
        &mut self,
        name: String,
        parts: &[(Cond, Payout, &'a Node)],
    ) -> Result<(), String> {
        let mut entries = Vec::new();
        for (cond, payout, node) in parts {
            let terms =
                if let Cond::All(terms) = cond { terms.clone() } else { vec![cond.clone()] };
            let (fixed, random): (Vec<Cond>, Vec<Cond>) =
                terms.into_iter().partition(|term| term.draws().is_empty());
            let inner = match random.is_empty() {
                true => payout.clone(),
                false => self.gate(&format!("{name}_chance"), &Cond::all(random), payout, node)?,
            };
            entries.push(guaranteed(inner, &Cond::all(fixed)));
        }
        if entries.iter().all(|entry| entry.when.is_some()) {
            entries.push(guaranteed(nothing(), &Cond::Always));
        }
        if entries.len() > ENTRY_COUNT_MAX {
            let count = entries.len();
            return Err(format!("{count} parts that drop together, limit {ENTRY_COUNT_MAX}"));
        }
        self.add_table(Table { name, rolls: (1, 1), entries, ..Table::default() })
    }

    /// Returns a table that drops `payout` if `cond`, which may be random, is true. Reuses an equivalent
    /// table, or else names the new table after `base`.
    pub(super) fn gate(
        &mut self,
        base: &str,
        cond: &Cond,
        payout: &Payout,
        node: &'a Node,
    ) -> Result<Payout, String> {
        let key = (cond.clone(), payout.clone());
        if let Some(known) = self.gates.get(&key)
            && self.generated.iter().any(|(_, table)| table.name == *known)
        {
            return Ok(Payout::Table(known.clone()));
        }
        let name = self.tables.fresh(base);
        let (cond, payout) = key.clone();
        let leaf = Leaf { payout, weight: 1, count: Dist::Range(1, 1), cond, node };
        self.build(name.clone(), (1, 1), vec![leaf])?;
        self.gates.insert(key, name.clone());
        Ok(Payout::Table(name))
    }

    pub(super) fn add_table(&mut self, table: Table) -> Result<(), String> {
        if self.generated.len() >= TABLE_COUNT_MAX {
            return Err(format!(
                "the rule set has reached its limit of {TABLE_COUNT_MAX} loot tables"
            ));
        }
        self.generated.push((self.current, table));
        Ok(())
    }
}

fn assuming<'a>(leaves: &[Leaf<'a>], draw: usize, yes: bool) -> Vec<Leaf<'a>> {
    let known = leaves.iter().cloned().map(|mut leaf| {
        leaf.cond = leaf.cond.assuming(draw, yes).folded();
        leaf
    });
    known.filter(|leaf| leaf.cond != Cond::Never).collect()
}

/// Returns the count range if it is uniform, positive and within the limit.
fn positive_count(payout: &Payout, count: Dist) -> Option<(u32, u32)> {
    match count {
        Dist::Range(low, high) if low >= 1 => checked_count(payout, (low, high)),
        _ => None,
    }
}

fn count_limit(payout: &Payout) -> u32 {
    if let Payout::Item(_) = payout { ITEM_COUNT_MAX } else { ENTRY_ITEMS_MAX }
}

fn checked_count(payout: &Payout, (low, high): (i64, i64)) -> Option<(u32, u32)> {
    let fit = |n: i64| u32::try_from(n).ok().filter(|n| (1..=count_limit(payout)).contains(n));
    Some((fit(low)?, fit(high)?))
}

/// Returns the number of values in a count range that spans 0 and 1, and otherwise 1.
fn span(count: Dist) -> u64 {
    match count {
        Dist::Range(low, high) if low < 1 && high >= 1 => {
            u64::try_from(high - low + 1).unwrap_or(1)
        }
        _ => 1,
    }
}

fn when(cond: &Cond) -> Option<String> {
    (*cond != Cond::Always).then(|| cond.text(&|_| "false".to_owned()))
}

fn guaranteed(payout: Payout, cond: &Cond) -> Entry {
    Entry {
        payout,
        weight: None,
        chance: None,
        count: (1, 1),
        when: when(cond),
        fields: cond.fields().into_iter().collect(),
    }
}
