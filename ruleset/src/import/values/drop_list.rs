//! Converts the lists that a `drops` line of the mapping matches.

use std::collections::BTreeMap;

use super::fields::{self, field};
use super::mapping::{Draw, DropFields};
use super::{Converter, TABLE};
use crate::import::DocumentError;
use crate::import::document::{Node, Value};
use crate::import::drops::{self, Candidate, Count, Drops};
use crate::import::naming::id_error;
use crate::import::ratio::{Ratio, split_range};
use crate::import::source::Table;
use crate::lang::limits::{
    ENTRY_COUNT_MAX, ITEM_COUNT_MAX, TABLE_COUNT_MAX, TABLE_DEPTH_MAX, TABLE_ROLLS_MAX,
};

const HINT: &str = "correct the value or its line in the mapping";

/// A converted drop list whose table has no name yet.
pub(super) struct DropList<'a> {
    pub(super) id: String,
    drops: Result<Drops, String>,
    records: Vec<&'a Node>,
    /// The source nodes that the conversion read.
    used: Vec<&'a Node>,
}

/// The records of one table, while they are read.
#[derive(Default)]
struct Group<'a> {
    candidates: Vec<Candidate<'a>>,
    records: Vec<&'a Node>,
    used: Vec<&'a Node>,
    has_omissions: bool,
}

impl<'a> Converter<'a> {
    /// Reads a list of records, a map from item to record, or a single record.
    pub(super) fn drop_list(&mut self, list: &'a Node, spec: &DropFields, captures: &[String]) {
        self.marks.defines_loot(list);
        let beside = self.parents.last().map_or(&[][..], |parent| parent.entries());
        for (_, node) in beside.iter().filter(|(key, _)| fields::modifies_list(key)) {
            self.marks.defines_loot(node);
        }
        let is_single = spec.item.as_ref().is_some_and(|item| field(list, item).is_some());
        let records = if is_single { vec![(String::new(), list)] } else { list.children() };
        let mut groups: BTreeMap<String, Group<'a>> = BTreeMap::new();
        if list.is_empty() {
            let mut used = vec![list];
            match self.table_id(&spec.name, captures, list, &mut used) {
                Ok(id) => groups.entry(id).or_default().used = used,
                Err(reason) => self.omit(list, reason, HINT),
            }
        } else if records.is_empty() || (list.is_list() && spec.item.is_none()) {
            return self.omit(list, "`drops` needs a map, or a list and the field `item`", HINT);
        }
        for (key, record) in records {
            let mut used = Vec::new();
            let read = self.table_id(&spec.name, captures, record, &mut used).and_then(|id| {
                let group = groups.entry(id).or_default();
                group.used.append(&mut used);
                group.add(&key, record, spec).inspect_err(|_| group.has_omissions = true)
            });
            if let Err(reason) = read {
                self.omit(record, reason, HINT);
            }
        }
        for (id, mut group) in groups {
            let drops = self.combine(&mut group, spec);
            let records = if group.records.is_empty() { vec![list] } else { group.records };
            self.lists.push(DropList { id, drops, records, used: group.used });
        }
    }

    /// Expands `{1}` (a wildcard), `{key}` (a field of an enclosing map) and `{.key}` (a field of the
    /// record).
    fn table_id(
        &self,
        template: &str,
        captures: &[String],
        record: &'a Node,
        used: &mut Vec<&'a Node>,
    ) -> Result<String, String> {
        let mut parts = template.split('{');
        let mut id = parts.next().unwrap_or("").to_owned();
        for part in parts {
            let (key, rest) = part.split_once('}').unwrap_or((part, ""));
            let wildcard = key.parse::<usize>().ok().and_then(|n| captures.get(n.checked_sub(1)?));
            let value = wildcard.map(String::as_str).or_else(|| {
                let node = match key.strip_prefix('.') {
                    Some(key) => field(record, key)?,
                    None => self.parents.iter().rev().find_map(|parent| parent.get(key))?,
                };
                used.push(node);
                node.scalar()
            });
            id += value.ok_or_else(|| format!("no field `{key}` names its table"))?;
            id += rest;
        }
        id_error(&id)
            .map_or(Ok(id), |reason| Err(format!("its table has an invalid name: {reason}")))
    }

    fn combine(&mut self, group: &mut Group<'a>, spec: &DropFields) -> Result<Drops, String> {
        let mut candidates = std::mem::take(&mut group.candidates);
        let drops = match spec.draw {
            Draw::Weighted => Drops::weighted(candidates, &mut self.marks),
            Draw::Each => Drops::independent(candidates, &mut self.marks),
            Draw::First if candidates.len() > TABLE_DEPTH_MAX as usize => {
                let count = candidates.len();
                return Err(format!("{count} entries with `draw: first`, limit {TABLE_DEPTH_MAX}"));
            }
            Draw::First => Drops::first_success(candidates, &mut self.marks),
            Draw::One => {
                let all: Vec<Ratio> = candidates.iter().map(|one| one.odds).collect();
                let sum =
                    Ratio::sum(&all).ok_or("the chances have too many different denominators")?;
                let odds =
                    sum.complement().ok_or("with `draw: one`, the list's chances exceed 100%")?;
                let last = candidates.last().map(|last| last.node);
                candidates.extend(last.map(|node| Candidate { odds, drops: Drops::Nothing, node }));
                Drops::weighted(candidates, &mut self.marks)
            }
        };
        if drops == Drops::Nothing && group.has_omissions {
            return Err("no entry of the list can drop".to_owned());
        }
        let Some(&parent) = self.parents.last() else { return Ok(drops) };
        let rolls = group.range(parent, &spec.rolls, TABLE_ROLLS_MAX)?;
        let is_unique = match group.take(parent, spec.unique.as_deref()).map(|node| &node.value) {
            None => false,
            Some(Value::Bool(is_unique)) => *is_unique && rolls.1 > 1,
            Some(_) => return Err("the field for `unique` is neither true nor false".to_owned()),
        };
        match drops.repeated(rolls) {
            drops if !is_unique || drops == Drops::Nothing => Ok(drops),
            Drops::Weighted { rolls, entries, .. }
                if spec.draw == Draw::Weighted && entries.len() <= ENTRY_COUNT_MAX =>
            {
                Ok(Drops::Weighted { rolls, is_unique, entries })
            }
            _ => Err(format!("`unique` needs weights and at most {ENTRY_COUNT_MAX} entries")),
        }
    }

    /// Rejects an id that the existing rules have: the game would keep rolling the old table.
    pub(super) fn check_ids(&self) -> Result<(), DocumentError> {
        let taken = self.lists.iter().find(|list| self.table_names.find(&list.id).is_some());
        let Some(list) = taken else { return Ok(()) };
        let position =
            list.records.first().map_or(self.document.root.position, |record| record.position);
        let reason = format!(
            "the rule set already has a loot table `{}`; to replace it, pass the path in the first \
             line of its file, or remove it",
            list.id
        );
        Err(DocumentError {
            path: self.document.path.clone(),
            line: position.line,
            column: position.column,
            reason,
        })
    }

    /// Writes the tables, once all ids are known.
    pub(super) fn emit_drop_tables(&mut self) {
        for DropList { id, drops, records, used } in std::mem::take(&mut self.lists) {
            let is_taken = self.table_names.find(&id).is_some();
            let (name, own_id) = self.table_names.claim(&id);
            let tables = drops.map(|drops| drops.into_tables(&name, own_id, &mut self.table_names));
            if let Err(reason) = tables.and_then(|tables| self.add_tables(&tables)) {
                records.iter().chain(&used).for_each(|node| self.omit(node, &reason, HINT));
                continue;
            }
            let to = format!("loot_table {name}");
            used.iter().for_each(|node| self.marks.imported_leaves(node, &to));
            if let Some(first) = used.first().filter(|_| is_taken) {
                let reason =
                    format!("another loot table is called `{id}`, so this one is `{name}`");
                self.omit(first, reason, "give each list its own name in the mapping");
            }
        }
    }

    /// Adds all of the tables or none.
    pub(super) fn add_tables(&mut self, tables: &[Table]) -> Result<(), String> {
        let error = |table: &Table| self.rejected.get(&(TABLE, table.name.clone()));
        if let Some(error) = tables.iter().find_map(error) {
            return Err(format!("its loot table does not compile: {error}"));
        }
        if self.counts.get(TABLE).unwrap_or(&0) + tables.len() > TABLE_COUNT_MAX {
            return Err(format!("a rule set has at most {TABLE_COUNT_MAX} loot tables"));
        }
        tables.iter().for_each(|table| self.emit(TABLE, table.text()));
        Ok(())
    }
}

impl<'a> Group<'a> {
    fn add(&mut self, key: &str, record: &'a Node, spec: &DropFields) -> Result<(), String> {
        self.records.push(record);
        let node = self.take(record, Some(&spec.odds));
        let text = node.map_or(spec.default.as_deref(), Node::scalar);
        let text =
            text.ok_or_else(|| format!("`{}` has no number, and no `default` applies", spec.odds))?;
        let odds = odds(text, spec)?;
        // An unreadable entry keeps its share, so that the odds of the others stay the same.
        let item = self.item(key, record, spec);
        let drops = item.clone().unwrap_or(Drops::Nothing);
        self.candidates.push(Candidate { odds, drops, node: node.unwrap_or(record) });
        item.map(drop)
    }

    fn item(&mut self, key: &str, record: &'a Node, spec: &DropFields) -> Result<Drops, String> {
        let count = self.range(record, &spec.count, ITEM_COUNT_MAX)?;
        let item = match spec.item.as_deref() {
            None => key,
            Some(name) => match self.take(record, Some(name)) {
                None if field(record, name).is_some() => return Ok(Drops::Nothing),
                node => node
                    .and_then(Node::scalar)
                    .ok_or_else(|| format!("no `{name}` names an item"))?,
            },
        };
        id_error(item).map_or(Ok(()), Err)?;
        Ok(Drops::Item(item.to_owned(), count))
    }

    /// Records a field as used, and returns it unless it is null.
    fn take(&mut self, record: &'a Node, name: Option<&str>) -> Option<&'a Node> {
        let node = field(record, name?)?;
        self.used.push(node);
        (node.value != Value::Null).then_some(node)
    }

    /// A range from one field (`3`, `1-3`, `[1, 3]`), or from fields for its minimum and maximum.
    fn range(
        &mut self,
        record: &'a Node,
        names: &[Option<String>; 3],
        limit: u32,
    ) -> Result<Count, String> {
        let [both, min, max] = names.each_ref().map(|name| {
            let name = name.as_deref()?;
            // A map holds the fields of the minimum and the maximum.
            field(record, name).filter(|node| !node.is_map())?;
            Some((name, self.take(record, Some(name))?))
        });
        let text = |node: &'a Node| node.scalar().unwrap_or("");
        let end = |(name, node): (&str, &'a Node)| drops::count(text(node), name, limit);
        let (min, max) = match (both, min.or(max)) {
            (Some((one, _)), Some((other, _))) => {
                return Err(format!("it has both `{one}` and `{other}`"));
            }
            (Some((name, node)), None) => {
                let (min, max) = match node.list() {
                    [min, max] => (text(min), text(max)),
                    _ => split_range(text(node)),
                };
                (drops::count(min, name, limit)?, drops::count(max, name, limit)?)
            }
            (None, _) => {
                let min = min.map_or(Ok(1), end)?;
                (min, max.map_or(Ok(min.max(1)), end)?)
            }
        };
        if min <= max {
            Ok((min, max))
        } else {
            Err(format!("the minimum {min} exceeds the maximum {max}"))
        }
    }
}

/// A weight, or a chance as a fraction of 1.
fn odds(text: &str, spec: &DropFields) -> Result<Ratio, String> {
    let name = &spec.odds;
    let chance = match (Ratio::parse(text), spec.per) {
        (weight, _) if spec.draw == Draw::Weighted => {
            return weight.ok_or_else(|| format!("`{name}` is not a number of 0 or more"));
        }
        (Some(Ratio::ZERO), _) => Some(Ratio::ZERO),
        (Some(number), Some(per)) => number.divided_by(per),
        (Some(_), None) => {
            return Err(format!("`{name}` has no unit, and the mapping has no `per`"));
        }
        (None, _) => fields::parse_with_unit(text),
    };
    match chance {
        Some(chance) if chance.exceeds_one() => Err(format!("`{name}` exceeds 100%; check `per`")),
        chance => {
            chance.ok_or_else(|| format!("`{name}` is not a chance such as 0.5, 12.5% or 1/128"))
        }
    }
}
