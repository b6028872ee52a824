//! The inputs that a version's rules and loot tables need.

use std::collections::{BTreeMap, BTreeSet};

use super::{Input, InputSet, scan};
use crate::image::Image;
use crate::ir::On;
use crate::loot::Gives;
use crate::meta::FragmentMeta;

/// The inputs that each rule, trigger and direct roll of one version reads.
#[derive(Debug)]
pub struct Needs {
    /// By fragment and rule, with the tables that the rule rolls.
    rules: Vec<Vec<InputSet>>,
    triggers: BTreeMap<On, InputSet>,
    /// The conditions of each table, for each trigger that decides them.
    conditions: BTreeMap<(u16, On), InputSet>,
    tables: Vec<Table>,
}

#[derive(Clone, Copy, Debug, Default)]
struct Table {
    has_own_conditions: bool,
    /// These two include the nested tables.
    has_conditions: bool,
    has_pity: bool,
}

impl Needs {
    /// Analyzes a version, in time linear in its code. `fragments` are the descriptions of the image's fragments.
    #[must_use]
    pub fn of<B: AsRef<[u8]>>(image: &Image<B>, fragments: &[FragmentMeta]) -> Needs {
        let (triggers, conditions) = (BTreeMap::new(), BTreeMap::new());
        let mut needs = Needs { rules: Vec::new(), triggers, conditions, tables: tables(image) };
        for (fragment, meta) in image.fragments().zip(fragments) {
            let scan::Reads { mut rules, masks } = scan::reads(fragment.wasm, meta);
            let masks: BTreeMap<u16, InputSet> = meta.masks.iter().copied().zip(masks).collect();
            let mut rolls = BTreeMap::new();
            let mut of_roll = |table: u16| {
                let own = needs.of_table(table);
                if !own.contains(Input::Context) {
                    return own;
                }
                *rolls.entry(table).or_insert_with(|| {
                    let read = reachable(image, table).filter_map(|one| masks.get(&one));
                    read.fold(own.without(Input::Context), |all, one| all | *one)
                })
            };
            let mut all = InputSet::NONE;
            for (inputs, rule) in rules.iter_mut().zip(&meta.rules) {
                let loot = rule.outcomes.iter().filter_map(|outcome| outcome.loot);
                loot.for_each(|loot| *inputs |= of_roll(loot.table));
                all |= *inputs;
            }
            *needs.triggers.entry(meta.on).or_default() |= all;
            needs.conditions.extend(masks.iter().map(|(table, read)| ((*table, meta.on), *read)));
            needs.rules.push(rules);
        }
        needs
    }

    /// Returns the inputs of all rules on a trigger or timer.
    #[must_use]
    pub fn of_trigger(&self, on: On) -> InputSet {
        self.triggers.get(&on).copied().unwrap_or_default()
    }

    /// Returns the inputs of one rule, by fragment and index.
    #[must_use]
    pub fn of_rule(&self, (fragment, rule): (u16, u16)) -> InputSet {
        let rules = self.rules.get(usize::from(fragment));
        rules.and_then(|rules| rules.get(usize::from(rule))).copied().unwrap_or_default()
    }

    /// Returns the inputs of a direct roll without a context: [`Input::Pity`], [`Input::Context`], both or neither.
    #[must_use]
    #[inline]
    pub fn of_table(&self, table: u16) -> InputSet {
        let table = self.tables.get(usize::from(table)).copied().unwrap_or_default();
        let mut inputs = InputSet::NONE;
        inputs.set(Input::Pity, table.has_pity);
        inputs.set(Input::Context, table.has_conditions);
        inputs
    }

    /// Returns the inputs of a direct roll with a context of `on`, given the [`reachable`] tables. They include
    /// [`Input::Context`] if that context cannot decide every condition.
    #[must_use]
    pub fn of_roll(&self, tables: impl Iterator<Item = u16>, on: On) -> InputSet {
        tables.fold(InputSet::NONE, |all, table| {
            let all = all | self.of_table(table).without(Input::Context);
            if !self.tables.get(usize::from(table)).is_some_and(|one| one.has_own_conditions) {
                return all;
            }
            self.conditions.get(&(table, on)).map_or(all.with(Input::Context), |read| all | *read)
        })
    }

    /// Returns the first trigger or timer that decides every condition of a table and of those nested in it.
    #[must_use]
    pub fn decider<B: AsRef<[u8]>>(&self, image: &Image<B>, table: u16) -> Option<On> {
        let tables = Vec::from_iter(reachable(image, table));
        let decides = |on: &On| !self.of_roll(tables.iter().copied(), *on).contains(Input::Context);
        self.triggers.keys().copied().find(decides)
    }
}

/// Returns a table and all that are nested in it.
pub fn reachable<B: AsRef<[u8]>>(image: &Image<B>, table: u16) -> impl Iterator<Item = u16> {
    let (mut found, mut open) = (BTreeSet::from([table]), vec![table]);
    while let Some(table) = open.pop() {
        open.extend(nested(image, table).filter(|inner| found.insert(*inner)));
    }
    found.into_iter()
}

fn nested<B: AsRef<[u8]>>(image: &Image<B>, table: u16) -> impl Iterator<Item = u16> {
    image.entries(table).filter_map(|entry| match entry.entry.gives {
        Gives::Table(inner) => Some(inner),
        _ => None,
    })
}

fn tables<B: AsRef<[u8]>>(image: &Image<B>) -> Vec<Table> {
    let indices = (0..=u16::MAX).take(image.table_count());
    let mut tables = Vec::from_iter(indices.clone().map(|table| {
        let has_conditions = image.entries(table).any(|entry| entry.conditional);
        let has_pity = image.pities(table).next().is_some();
        Table { has_own_conditions: has_conditions, has_conditions, has_pity }
    }));
    let edges = indices.flat_map(|table| nested(image, table).map(move |inner| (table, inner)));
    let edges = Vec::from_iter(edges);
    // Each pass covers at least one level of nesting.
    let mut has_changed = true;
    while std::mem::take(&mut has_changed) {
        for &(outer, inner) in &edges {
            let inner = tables.get(usize::from(inner)).copied().unwrap_or_default();
            let outer = &mut tables[usize::from(outer)];
            has_changed |= inner.has_conditions && !outer.has_conditions;
            has_changed |= inner.has_pity && !outer.has_pity;
            outer.has_conditions |= inner.has_conditions;
            outer.has_pity |= inner.has_pity;
        }
    }
    tables
}
