//! Loot tables in Minecraft's JSON.
//!
//! A pool becomes a loot table: `rolls` are the table's, entries keep their weights. One table gives all pools of
//! a document and has its id, by which games roll it. Up to [`TRIGGERED_COUNT_MAX`] documents also have a file
//! each, with a trigger that the game may fire instead and rules that give the loot: there pools with conditions
//! have rules of their own, because a condition may draw in them.
//!
//! Odds are kept exactly, without luck; [`super::Report`] lists the differences.

mod build;
mod cond;
mod condition;
mod entry;
mod function;
mod layout;
mod pool;
mod provider;

use std::collections::{BTreeMap, BTreeSet};

use super::beside::{Beside, HEAD};
use super::document::{Document, Node};
use super::naming::{Naming, bare, no_id, part};
use super::report::{Effect, Marks, Report, items};
use super::source::{self, Entry, Gives, Rule, Table};
use super::{ImportError, Imported, Input, Target, admit};
use crate::lang::limits::OUTCOME_COUNT_MAX;
use crate::lang::{self, Source};
use cond::{Cond, LEVEL_MAX};
use entry::NOTHING;
use function::Act;
use layout::File;
use pool::Pool;
use provider::{Odds, Share};

/// Chances that the entries of one pool may draw for each roll; each doubles its tables.
pub const ATOM_COUNT_MAX: usize = 4;
/// Different conditions of a pool none of whose entries is without one.
pub const CASE_COUNT_MAX: usize = 8;
/// Documents up to which each has a trigger and rules beside its id. A rule set has not many more triggers.
pub const TRIGGERED_COUNT_MAX: usize = 1_000;
/// Pools of one table that are carried over.
pub(super) const POOL_COUNT_MAX: usize = 60;
/// Parts of all conditions of one pool; `alternatives` repeat those of the entries before.
pub(super) const CONDITION_PARTS_MAX: usize = 20_000;
/// How often tables that the compiler refuses are taken out and the rest is tried again.
const ATTEMPT_COUNT_MAX: usize = 16;
/// The reason for what nobody looked at.
const UNKNOWN: &str = "the importer does not know what this is for";
/// Values of all documents that are carried over again because functions stand around them.
const COUNTED_NODES_MAX: usize = 1_000_000;

/// The odds of a draw.
#[derive(Clone, Debug, PartialEq, Eq)]
enum Chance {
    Share(Share),
    /// It follows a level that is a field of the trigger.
    Levelled {
        text: String,
        field: String,
        /// From level 0 to [`LEVEL_MAX`].
        levels: Vec<Odds>,
    },
}

/// What one attempt made.
#[derive(Default)]
struct Files {
    files: Vec<File>,
    rule_count: usize,
    /// Documents whose file has no layout, with the reason.
    refused: Vec<(usize, String)>,
}

/// One attempt: everything that is known while documents are carried over.
struct Carry<'a> {
    documents: &'a [Document],
    beside: &'a Beside<'a>,
    ids: &'a Ids<'a>,
    /// By document: its table's name.
    names: Vec<String>,
    /// References (from, to) that would close a circle.
    apart: &'a BTreeSet<(usize, usize)>,
    /// Documents that the compiler refused, with its words.
    excluded: &'a BTreeMap<usize, String>,
    /// The document at hand.
    at: usize,
    marks: Vec<Marks>,
    tables: Naming,
    fields: Naming,
    /// Type of each field of triggers, with a remark.
    types: BTreeMap<String, (String, Option<String>)>,
    /// What the game answers: question to field.
    worlds: BTreeMap<String, String>,
    draws: Vec<Chance>,
    /// Tables that give something while a condition holds.
    gates: BTreeMap<(Cond, Gives), String>,
    /// Tables with the document that they belong to.
    made: Vec<(usize, Table)>,
    /// Tables of documents with functions around them.
    counted: BTreeMap<(usize, Vec<(Act, Cond)>), Gives>,
    /// How many of them are open.
    depth: u32,
    spare_nodes: usize,
    /// Whether counts may depend on conditions.
    splits: bool,
}

/// Carries loot tables in Minecraft's JSON over, into a rule set of which `found` is there already. Linear in the documents, but for what conditions
/// multiply, which [`ATOM_COUNT_MAX`] and its kin bound.
///
/// # Errors
/// [`ImportError`]; a table that cannot be carried over is no error, it is in the report.
pub fn loot_tables(
    inputs: &[Input],
    target: &Target,
    found: &[Source],
) -> Result<Imported, ImportError> {
    admit(inputs, target)?;
    let mut sorted: Vec<&Input> = inputs.iter().collect();
    sorted.sort_by(|a, b| (&a.id, &a.path).cmp(&(&b.id, &b.path)));
    let mut documents = Vec::new();
    let mut unreadable = Vec::new();
    for input in &sorted {
        match Document::json(&input.path, &input.text) {
            Ok(document) => documents.push(document),
            Err(error) => unreadable.push(error),
        }
    }
    if !unreadable.is_empty() {
        return Err(ImportError::Unreadable(unreadable));
    }
    let mut ids = Ids::default();
    for (index, input) in sorted.iter().enumerate() {
        if let Some(first) = ids.add(&input.id, index) {
            let first = sorted.get(first).map_or(String::new(), |input| input.path.clone());
            let (id, second) = (input.id.clone(), input.path.clone());
            return Err(ImportError::Twice { id, first, second });
        }
    }
    let paths: Vec<&str> = sorted.iter().map(|input| input.path.as_str()).collect();
    let beside = Beside::new(found, &paths, target)?;
    let apart = circles(&documents, &ids);
    let mut excluded: BTreeMap<usize, String> = BTreeMap::new();
    for _ in 0..ATTEMPT_COUNT_MAX {
        let mut carry = Carry::new(&sorted, &documents, &beside, &ids, &apart, &excluded);
        let Files { files, rule_count, refused } = carry.all(&sorted, target);
        if !refused.is_empty() {
            excluded.extend(refused);
            continue;
        }
        let mut sources: Vec<Source> = files.iter().map(|file| file.source.clone()).collect();
        let checked = beside.check(&sources);
        if checked.program.is_some() {
            sources.sort();
            return Ok(Imported { files: sources, report: carry.report(rule_count) });
        }
        let before = excluded.len();
        let mut first = None;
        for error in checked.errors() {
            let name = checked.files.get(error.span.file as usize);
            let file = files.iter().find(|file| Some(&file.source.name) == name);
            if let Some(index) = file.and_then(|file| file.owner(error.span.start as usize)) {
                excluded.entry(index).or_insert_with(|| error.message.clone());
            }
            first = first.or(Some(error.message.clone()));
        }
        if excluded.len() == before {
            let unsound = ImportError::Unsound { first: first.unwrap_or_default() };
            return Err(beside.fault(&checked).unwrap_or(unsound));
        }
    }
    let first = excluded.into_values().next().unwrap_or_default();
    Err(ImportError::Unsound { first })
}

/// Documents by what others call them.
#[derive(Default)]
struct Ids<'i> {
    exact: BTreeMap<&'i str, usize>,
    /// By the last part of the path: those that an id which nobody has may mean.
    last: BTreeMap<&'i str, Vec<(&'i str, usize)>>,
}

/// The path of an id, without its namespace.
fn path_of(id: &str) -> &str {
    id.split_once(':').map_or(id, |(_, path)| path)
}

fn last_of(id: &str) -> &str {
    path_of(id).rsplit('/').next().unwrap_or("")
}

impl<'i> Ids<'i> {
    /// The document that had the id before, if any.
    fn add(&mut self, id: &'i str, index: usize) -> Option<usize> {
        self.last.entry(last_of(id)).or_default().push((path_of(id), index));
        self.exact.insert(id, index)
    }

    /// The document that an id names, and whether it is exactly that. Without one, the only
    /// document whose id ends in the same path is taken.
    fn resolve(&self, id: &str) -> Option<(usize, bool)> {
        let whole = if id.contains(':') { id.to_owned() } else { format!("minecraft:{id}") };
        if let Some(index) = self.exact.get(whole.as_str()) {
            return Some((*index, true));
        }
        let wanted = path_of(&whole);
        let ends = |text: &str, end: &str| {
            text.strip_suffix(end).is_some_and(|before| before.is_empty() || before.ends_with('/'))
        };
        let known = self.last.get(last_of(&whole)).map_or(&[][..], Vec::as_slice);
        let mut alike = known.iter().filter(|(path, _)| ends(wanted, path) || ends(path, wanted));
        let (_, index) = alike.next()?;
        alike.next().is_none().then_some((*index, false))
    }
}

/// References that lead back to where they come from, found depth first in order of documents.
fn circles(documents: &[Document], ids: &Ids<'_>) -> BTreeSet<(usize, usize)> {
    let references = |document: &Document| {
        let mut found: Vec<usize> = Vec::new();
        document.root.walk(&mut |node: &Node| {
            if node.get("type").and_then(Node::text).map(bare) == Some("loot_table") {
                let name = node.get("value").or_else(|| node.get("name")).and_then(Node::text);
                found.extend(name.and_then(|name| ids.resolve(name)).map(|(index, _)| index));
            }
        });
        found.sort_unstable();
        found.dedup();
        found
    };
    let edges: Vec<Vec<usize>> = documents.iter().map(references).collect();
    let mut apart = BTreeSet::new();
    let (mut open, mut done) = (vec![false; edges.len()], vec![false; edges.len()]);
    for start in 0..edges.len() {
        let mut stack = vec![(start, 0)];
        while let Some((at, edge)) = stack.pop() {
            if edge == 0 && (done[at] || std::mem::replace(&mut open[at], true)) {
                continue;
            }
            let Some(&next) = edges[at].get(edge) else {
                (open[at], done[at]) = (false, true);
                continue;
            };
            stack.push((at, edge + 1));
            if open[next] {
                apart.insert((at, next));
            } else if !done[next] {
                stack.push((next, 0));
            }
        }
    }
    apart
}

impl<'a> Carry<'a> {
    fn new(
        inputs: &[&Input],
        documents: &'a [Document],
        beside: &'a Beside<'a>,
        ids: &'a Ids<'a>,
        apart: &'a BTreeSet<(usize, usize)>,
        excluded: &'a BTreeMap<usize, String>,
    ) -> Carry<'a> {
        let mut tables = beside.naming(&["trigger", "loot_table", "rule"]);
        // The file with the `ruleset` block has this name.
        tables.take(HEAD);
        let names = inputs.iter().map(|input| tables.fresh(&part(bare(&input.id)))).collect();
        Carry {
            documents,
            beside,
            ids,
            names,
            apart,
            excluded,
            at: 0,
            marks: documents.iter().map(Marks::of).collect(),
            tables,
            fields: Naming::default(),
            types: BTreeMap::new(),
            worlds: BTreeMap::new(),
            draws: Vec::new(),
            gates: BTreeMap::new(),
            made: Vec::new(),
            counted: BTreeMap::new(),
            depth: 0,
            spare_nodes: COUNTED_NODES_MAX,
            splits: true,
        }
    }

    /// The marks of the document at hand.
    fn marks(&mut self) -> &mut Marks {
        &mut self.marks[self.at]
    }

    /// All documents.
    fn all(&mut self, inputs: &[&Input], target: &Target) -> Files {
        let mut plans = Vec::new();
        let documents = self.documents;
        for (index, document) in documents.iter().enumerate() {
            self.at = index;
            plans.push(self.document(index, document));
        }
        let wanted: BTreeSet<usize> = (self.made.iter())
            .flat_map(|(_, table)| &table.entries)
            .filter_map(|entry| match entry.gives {
                Gives::Document(index) => Some(index),
                _ => None,
            })
            .collect();
        let is_triggered = self.documents.len() <= TRIGGERED_COUNT_MAX;
        let mut wholes: Vec<Gives> = Vec::new();
        for (index, plan) in plans.iter().enumerate() {
            self.at = index;
            let name = self.names[index].clone();
            // Where rules have what a table cannot say, it does without its id.
            let needed = !is_triggered || wanted.contains(&index) || self.can_be_whole(plan);
            let gives = match needed {
                true => self.whole_table(plan, &name),
                false => Gives::Item(NOTHING.to_owned()),
            };
            wholes.push(gives);
        }
        for (_, table) in &mut self.made {
            for entry in &mut table.entries {
                if let Gives::Document(index) = entry.gives {
                    let nothing = || Gives::Item(NOTHING.to_owned());
                    entry.gives = wholes.get(index).cloned().unwrap_or_else(nothing);
                }
            }
        }
        self.give_ids(inputs, &wholes);
        let mut rules = self.beside.naming(&["rule"]);
        let mut ruled = Vec::new();
        for (index, plan) in plans.iter().enumerate() {
            self.at = index;
            ruled.push(if is_triggered { self.rules(plan, &mut rules) } else { Vec::new() });
        }
        let mut files = self.files(inputs, &ruled, is_triggered);
        files.rule_count = ruled.iter().map(Vec::len).sum();
        if !self.beside.has_head() {
            let mut head = String::new();
            source::ruleset(&mut head, &target.ruleset, &target.context);
            // Names were admitted, so it cannot be refused.
            let text = lang::format(&head).unwrap_or(head);
            let source = Source { name: format!("{HEAD}{}", lang::SUFFIX), text };
            files.files.push(File { source, parts: Vec::new() });
        }
        files
    }

    /// Gives the whole table of each document its id. One that has no pools gives nothing, and can be asked.
    fn give_ids(&mut self, inputs: &[&Input], wholes: &[Gives]) {
        let mut ids: BTreeMap<&str, &str> = BTreeMap::new();
        for (index, (input, gives)) in inputs.iter().zip(wholes).enumerate() {
            let root = &self.documents[index].root;
            let is_empty =
                root.get("pools").is_none_or(|pools| pools.is_list() && pools.list().is_empty());
            match gives {
                _ if no_id(&input.id).is_some() => {}
                Gives::Table(name) => {
                    ids.insert(name, &input.id);
                }
                _ if is_empty
                    && root.get("type").is_some()
                    && !self.excluded.contains_key(&index) =>
                {
                    let entry = Entry {
                        gives: Gives::Item(NOTHING.to_owned()),
                        weight: Some(1),
                        chance: None,
                        count: (1, 1),
                        when: None,
                        fields: Vec::new(),
                    };
                    let (name, id) = (self.names[index].clone(), Some(input.id.clone()));
                    let table =
                        Table { name, id, rolls: (1, 1), entries: vec![entry], ..Table::default() };
                    self.made.push((index, table));
                }
                _ => {}
            }
        }
        for (_, table) in &mut self.made {
            if let Some(id) = ids.get(table.name.as_str()) {
                table.id = Some((*id).to_owned());
            }
        }
    }

    fn document(&mut self, index: usize, document: &'a Document) -> Vec<Pool<'a>> {
        let root = &document.root;
        if let Some(why) = self.excluded.get(&index) {
            let reason = format!("the compiler refuses what it becomes: {why}");
            let hint = "write this table by hand, or in two parts";
            self.marks().left_out(root, Effect::Odds, reason, hint);
            return Vec::new();
        }
        let kind = root.get("type").and_then(Node::text);
        if !root.get("pools").is_some_and(Node::is_list) && kind.is_none() {
            let reason = "it is no loot table: there is no list `pools`";
            let (effect, hint) = match root.get("Container") {
                Some(_) => (Effect::Odds, "it is a Hytale drop list; use `cairn import hytale`"),
                None => (Effect::Nothing, "nothing"),
            };
            self.marks().left_out(root, effect, reason, hint);
            return Vec::new();
        }
        let name = self.names[index].clone();
        self.table(root, &name, &[])
    }

    /// Draws whose chance follows a level.
    fn level_draws(&self, cond: &Cond) -> Vec<usize> {
        let follows = |draw: &usize| matches!(self.draws.get(*draw), Some(Chance::Levelled { .. }));
        cond.draws().into_iter().filter(follows).collect()
    }

    /// Whether one table says all that the rules of a document say.
    fn can_be_whole(&self, plan: &[Pool<'a>]) -> bool {
        plan.iter().all(|pool| {
            self.level_draws(&pool.cond).len() <= 1 && pool.cond.draws().len() <= ATOM_COUNT_MAX
        })
    }

    /// A condition without chances that follow a level: one for each level when one does, `None` when several do.
    fn by_level(&mut self, cond: &Cond) -> Option<Vec<Cond>> {
        let draw = match self.level_draws(cond)[..] {
            [] => return Some(vec![cond.clone()]),
            [draw] => draw,
            _ => return None,
        };
        let Some(Chance::Levelled { field, levels, .. }) = self.draws.get(draw).cloned() else {
            return None;
        };
        let ways = (0..=LEVEL_MAX).zip(levels).map(|(level, odds)| {
            let chance = self.draw_of(odds);
            Cond::all([Cond::Level(field.clone(), level), cond.with(draw, &chance)])
        });
        Some(ways.filter(|way| *way != Cond::Never).collect())
    }

    /// One table that gives all pools, for games and entries that roll on a whole table.
    fn whole_table(&mut self, plan: &[Pool<'a>], name: &str) -> Gives {
        match plan {
            [] => return Gives::Item(NOTHING.to_owned()),
            [Pool { cond: Cond::Always, gives, .. }] => return gives.clone(),
            _ => {}
        }
        let mut parts: Vec<(Cond, Gives, &'a Node)> = Vec::new();
        for pool in plan {
            match self.by_level(&pool.cond) {
                Some(ways) => {
                    parts.extend(ways.into_iter().map(|cond| (cond, pool.gives.clone(), pool.node)));
                }
                None => self.marks().left_out(
                    pool.node,
                    Effect::Odds,
                    "as a part of its table it cannot have several chances that follow an enchantment's level",
                    "write a loot table for this pool by hand",
                ),
            }
        }
        // A document's own name is free when it has several pools, which are numbered.
        let taken = plan.iter().any(|pool| pool.gives == Gives::Table(name.to_owned()));
        let name = if taken { self.tables.fresh(&format!("{name}_all")) } else { name.to_owned() };
        let before = self.made.len();
        match self.together(name.clone(), &parts) {
            Ok(()) => Gives::Table(name),
            Err(reason) => {
                self.made.truncate(before);
                for (_, _, node) in parts {
                    let hint = "write what rolls on it by hand";
                    self.marks().left_out(node, Effect::Odds, reason.clone(), hint);
                }
                Gives::Item(NOTHING.to_owned())
            }
        }
    }

    /// The rules of one document: pools without a condition together, each other one for itself.
    fn rules(&mut self, plan: &[Pool<'a>], naming: &mut Naming) -> Vec<(Rule, BTreeSet<String>)> {
        let base = self.names[self.at].clone();
        let free: Vec<Gives> = (plan.iter())
            .filter(|pool| pool.cond == Cond::Always)
            .map(|pool| pool.gives.clone())
            .collect();
        let mut rules = Vec::new();
        for tables in free.chunks(OUTCOME_COUNT_MAX) {
            let name = naming.fresh(&base);
            rules.push((Rule { name, when: None, tables: tables.to_vec() }, BTreeSet::new()));
        }
        for pool in plan.iter().filter(|pool| pool.cond != Cond::Always) {
            let (mut cond, mut gives) = (pool.cond.clone(), pool.gives.clone());
            if !self.sayable(&cond) {
                // As a weight, a chance of more than six decimals is exact.
                let before = self.made.len();
                match self.gate(&format!("{base}_chance"), &cond, &gives, pool.node) {
                    Ok(inner) => (cond, gives) = (Cond::Always, inner),
                    Err(reason) => {
                        self.made.truncate(before);
                        let hint = "write this chance with at most six decimals";
                        self.marks().left_out(pool.node, Effect::Odds, reason, hint);
                        continue;
                    }
                }
            }
            let mut fields = cond.fields();
            for draw in cond.draws() {
                if let Some(Chance::Levelled { field, .. }) = self.draws.get(draw) {
                    fields.insert(field.clone());
                }
            }
            let when = (cond != Cond::Always).then(|| cond.text(&|draw| self.chance_text(draw)));
            rules.push((Rule { name: naming.fresh(&base), when, tables: vec![gives] }, fields));
        }
        rules
    }

    /// Whether all chances of a condition have at most six decimals.
    fn sayable(&self, cond: &Cond) -> bool {
        let mut draws = cond.draws().into_iter();
        draws.all(|draw| match self.draws.get(draw) {
            Some(Chance::Share(share)) => 1_000_000 % share.whole == 0,
            _ => true,
        })
    }

    fn chance_text(&self, draw: usize) -> String {
        match self.draws.get(draw) {
            Some(Chance::Share(Share { part, whole })) => {
                let millionths = u128::from(*part) * 1_000_000 / u128::from(*whole);
                format!("chance({})", crate::data::number::decimal(millionths as i128))
            }
            Some(Chance::Levelled { text, .. }) => text.clone(),
            None => "false".to_owned(),
        }
    }

    fn report(&self, rule_count: usize) -> Report {
        let mut report = Report { table_count: self.made.len(), rule_count, ..Report::default() };
        let made: BTreeSet<usize> = self.made.iter().map(|(of, _)| *of).collect();
        for (index, (document, marks)) in self.documents.iter().zip(&self.marks).enumerate() {
            let before = report.items.len();
            items(document, marks, UNKNOWN, &mut report.items);
            let is_lost = report.items[before..].iter().any(|i| i.effect == Some(Effect::Odds));
            if is_lost && !made.contains(&index) {
                report.missing.push(document.path.clone());
            }
        }
        report.arrange();
        report
    }
}
