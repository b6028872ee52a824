//! Imports Minecraft's JSON loot tables.
//!
//! Each pool becomes a loot table with the same `rolls` and weights. A root table combines a document's pools
//! and carries its id, which games use to roll it. In imports of up to [`TRIGGERED_COUNT_MAX`] documents,
//! each document also gets its own file, with a trigger and rules that emit the same loot. Conditional pools
//! get separate rules there, because rule conditions may use random draws.
//!
//! Odds are preserved exactly for a player with zero luck. [`super::Report`] lists the differences.

mod build;
mod cond;
mod condition;
mod entry;
mod function;
mod layout;
mod pool;
mod provider;

use std::collections::{BTreeMap, BTreeSet};

use super::document::{Document, Node};
use super::existing::{Existing, RULESET_STEM};
use super::naming::{NameAllocator, bare, id_error, short_name};
use super::report::{Effect, Marks, Report, items};
use super::source::{self, Entry, Payout, Rule, Table};
use super::{ImportError, Imported, Input, Target, validate};
use crate::lang::limits::OUTCOME_COUNT_MAX;
use crate::lang::{self, Source};
use cond::{Cond, LEVEL_MAX};
use entry::NOTHING;
use function::Action;
use layout::File;
use pool::Pool;
use provider::{Odds, Share};

/// Maximum number of random conditions among a pool's entries. Each doubles the number of generated tables.
pub const ATOM_COUNT_MAX: usize = 4;
/// Maximum number of distinct conditions in a pool whose entries are all conditional.
pub const CASE_COUNT_MAX: usize = 8;
/// Maximum number of documents for which triggers and rules are generated. This is just below a rule set's
/// trigger limit.
pub const TRIGGERED_COUNT_MAX: usize = 1_000;
/// Maximum number of pools imported per table.
pub(super) const POOL_COUNT_MAX: usize = 60;
/// Maximum number of condition nodes per pool. Each child of `alternatives` repeats the earlier conditions.
pub(super) const CONDITION_PARTS_MAX: usize = 20_000;
/// Maximum number of attempts to compile after removing rejected tables.
const ATTEMPT_COUNT_MAX: usize = 16;
/// The reported reason for values that the importer never visited.
const UNKNOWN_FIELD: &str = "the importer does not recognize this field";
/// Maximum total number of nodes converted again to specialize referenced tables for outer count functions.
const SPECIALIZED_NODES_MAX: usize = 1_000_000;

#[derive(Clone, Debug, PartialEq, Eq)]
enum Chance {
    Share(Share),
    /// A chance that depends on an enchantment level, which is a trigger field.
    ByLevel {
        text: String,
        field: String,
        /// From level 0 to [`LEVEL_MAX`].
        levels: Vec<Odds>,
    },
}

/// The output of one attempt.
#[derive(Default)]
struct Files {
    files: Vec<File>,
    rule_count: usize,
    /// Documents whose generated source failed to format, with the error.
    rejected: Vec<(usize, String)>,
}

/// The state of one conversion attempt.
struct Converter<'a> {
    documents: &'a [Document],
    existing: &'a Existing<'a>,
    ids: &'a Ids<'a>,
    /// The root table name of each document.
    names: Vec<String>,
    /// References (from, to) that would create a cycle.
    back_edges: &'a BTreeSet<(usize, usize)>,
    /// Documents that the compiler rejected, with the error.
    excluded: &'a BTreeMap<usize, String>,
    /// The index of the document being converted.
    current: usize,
    marks: Vec<Marks>,
    tables: NameAllocator,
    fields: NameAllocator,
    /// The type and optional comment of each trigger field.
    types: BTreeMap<String, (String, Option<String>)>,
    /// The trigger field for each predicate that the game evaluates.
    predicates: BTreeMap<String, String>,
    draws: Vec<Chance>,
    /// Cache of tables that wrap a payout in a condition.
    gates: BTreeMap<(Cond, Payout), String>,
    /// The generated tables, with the index of their source document.
    generated: Vec<(usize, Table)>,
    /// Cache of root tables specialized for outer count functions.
    specialized: BTreeMap<(usize, Vec<(Action, Cond)>), Payout>,
    /// The nesting depth of specializations in progress.
    depth: u32,
    node_budget: usize,
    /// Whether counts may depend on conditions.
    conditional_counts: bool,
}

/// Imports Minecraft JSON loot tables into a rule set with the existing files `found`. Takes linear time,
/// apart from the expansion of conditions, which [`ATOM_COUNT_MAX`] and related limits bound.
///
/// # Errors
/// [`ImportError`]. A table that cannot be converted is listed in the report instead.
pub fn loot_tables(
    inputs: &[Input],
    target: &Target,
    found: &[Source],
) -> Result<Imported, ImportError> {
    validate(inputs, target)?;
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
    let existing = Existing::new(found, &paths, target)?;
    let back_edges = find_back_edges(&documents, &ids);
    let mut excluded: BTreeMap<usize, String> = BTreeMap::new();
    for _ in 0..ATTEMPT_COUNT_MAX {
        let mut converter =
            Converter::new(&sorted, &documents, &existing, &ids, &back_edges, &excluded);
        let Files { files, rule_count, rejected } = converter.convert_all(&sorted, target);
        if !rejected.is_empty() {
            excluded.extend(rejected);
            continue;
        }
        let mut sources: Vec<Source> = files.iter().map(|file| file.source.clone()).collect();
        let checked = existing.check(&sources);
        if checked.program.is_some() {
            sources.sort();
            return Ok(Imported { files: sources, report: converter.report(rule_count) });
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
            return Err(existing.first_error(&checked).unwrap_or(unsound));
        }
    }
    let first = excluded.into_values().next().unwrap_or_default();
    Err(ImportError::Unsound { first })
}

/// An index of documents by id.
#[derive(Default)]
struct Ids<'i> {
    exact: BTreeMap<&'i str, usize>,
    /// Documents by last path segment, the candidates for an id with no exact match.
    by_last_segment: BTreeMap<&'i str, Vec<(&'i str, usize)>>,
}

/// The path of an id, without its namespace.
fn path_of(id: &str) -> &str {
    id.split_once(':').map_or(id, |(_, path)| path)
}

fn last_segment(id: &str) -> &str {
    path_of(id).rsplit('/').next().unwrap_or("")
}

impl<'i> Ids<'i> {
    /// Registers an id, and returns the document that already had it, if any.
    fn add(&mut self, id: &'i str, index: usize) -> Option<usize> {
        self.by_last_segment.entry(last_segment(id)).or_default().push((path_of(id), index));
        self.exact.insert(id, index)
    }

    /// Returns the document for `id` and whether the match is exact. Falls back to a unique match by path
    /// suffix.
    fn resolve(&self, id: &str) -> Option<(usize, bool)> {
        let full_id = if id.contains(':') { id.to_owned() } else { format!("minecraft:{id}") };
        if let Some(index) = self.exact.get(full_id.as_str()) {
            return Some((*index, true));
        }
        let target = path_of(&full_id);
        let ends = |text: &str, end: &str| {
            text.strip_suffix(end).is_some_and(|before| before.is_empty() || before.ends_with('/'))
        };
        let known = self.by_last_segment.get(last_segment(&full_id)).map_or(&[][..], Vec::as_slice);
        let mut similar = known.iter().filter(|(path, _)| ends(target, path) || ends(path, target));
        let (_, index) = similar.next()?;
        similar.next().is_none().then_some((*index, false))
    }
}

/// Finds the references that close a cycle, by depth-first search in document order.
fn find_back_edges(documents: &[Document], ids: &Ids<'_>) -> BTreeSet<(usize, usize)> {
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
    let mut back_edges = BTreeSet::new();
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
                back_edges.insert((at, next));
            } else if !done[next] {
                stack.push((next, 0));
            }
        }
    }
    back_edges
}

impl<'a> Converter<'a> {
    fn new(
        inputs: &[&Input],
        documents: &'a [Document],
        existing: &'a Existing<'a>,
        ids: &'a Ids<'a>,
        back_edges: &'a BTreeSet<(usize, usize)>,
        excluded: &'a BTreeMap<usize, String>,
    ) -> Converter<'a> {
        let mut tables = existing.naming(&["trigger", "loot_table", "rule"]);
        // The file with the `ruleset` block has this name.
        tables.reserve(RULESET_STEM);
        let names = inputs.iter().map(|input| tables.fresh(&short_name(bare(&input.id)))).collect();
        Converter {
            documents,
            existing,
            ids,
            names,
            back_edges,
            excluded,
            current: 0,
            marks: documents.iter().map(Marks::of).collect(),
            tables,
            fields: NameAllocator::default(),
            types: BTreeMap::new(),
            predicates: BTreeMap::new(),
            draws: Vec::new(),
            gates: BTreeMap::new(),
            generated: Vec::new(),
            specialized: BTreeMap::new(),
            depth: 0,
            node_budget: SPECIALIZED_NODES_MAX,
            conditional_counts: true,
        }
    }

    /// Returns the marks of the current document.
    fn marks(&mut self) -> &mut Marks {
        &mut self.marks[self.current]
    }

    fn convert_all(&mut self, inputs: &[&Input], target: &Target) -> Files {
        let mut plans = Vec::new();
        let documents = self.documents;
        for (index, document) in documents.iter().enumerate() {
            self.current = index;
            plans.push(self.document(index, document));
        }
        let referenced: BTreeSet<usize> = (self.generated.iter())
            .flat_map(|(_, table)| &table.entries)
            .filter_map(|entry| match entry.payout {
                Payout::Document(index) => Some(index),
                _ => None,
            })
            .collect();
        let is_triggered = self.documents.len() <= TRIGGERED_COUNT_MAX;
        let mut roots: Vec<Payout> = Vec::new();
        for (index, pools) in plans.iter().enumerate() {
            self.current = index;
            let name = self.names[index].clone();
            // Skip the root table and its id if only rules can express the document.
            let needed = !is_triggered || referenced.contains(&index) || self.fits_one_table(pools);
            let payout = match needed {
                true => self.root_table(pools, &name),
                false => Payout::Item(NOTHING.to_owned()),
            };
            roots.push(payout);
        }
        for (_, table) in &mut self.generated {
            for entry in &mut table.entries {
                if let Payout::Document(index) = entry.payout {
                    let nothing = || Payout::Item(NOTHING.to_owned());
                    entry.payout = roots.get(index).cloned().unwrap_or_else(nothing);
                }
            }
        }
        self.assign_ids(inputs, &roots);
        let mut rules = self.existing.naming(&["rule"]);
        let mut by_document = Vec::new();
        for (index, pools) in plans.iter().enumerate() {
            self.current = index;
            by_document.push(if is_triggered { self.rules(pools, &mut rules) } else { Vec::new() });
        }
        let mut files = self.files(inputs, &by_document, is_triggered);
        files.rule_count = by_document.iter().map(Vec::len).sum();
        if !self.existing.has_ruleset_block() {
            let mut head = String::new();
            source::ruleset(&mut head, &target.ruleset, &target.context);
            // The names were validated, so formatting cannot fail.
            let text = lang::format(&head).unwrap_or(head);
            let source = Source { name: format!("{RULESET_STEM}{}", lang::SUFFIX), text };
            files.files.push(File { source, parts: Vec::new() });
        }
        files
    }

    /// Assigns each document's id to its root table. A document without pools gets a table that drops
    /// nothing, so that games can still roll it.
    fn assign_ids(&mut self, inputs: &[&Input], roots: &[Payout]) {
        let mut ids: BTreeMap<&str, &str> = BTreeMap::new();
        for (index, (input, payout)) in inputs.iter().zip(roots).enumerate() {
            let root = &self.documents[index].root;
            let is_empty =
                root.get("pools").is_none_or(|pools| pools.is_list() && pools.list().is_empty());
            match payout {
                _ if id_error(&input.id).is_some() => {}
                Payout::Table(name) => {
                    ids.insert(name, &input.id);
                }
                _ if is_empty
                    && root.get("type").is_some()
                    && !self.excluded.contains_key(&index) =>
                {
                    let entry = Entry {
                        payout: Payout::Item(NOTHING.to_owned()),
                        weight: Some(1),
                        chance: None,
                        count: (1, 1),
                        when: None,
                        fields: Vec::new(),
                    };
                    let (name, id) = (self.names[index].clone(), Some(input.id.clone()));
                    let table =
                        Table { name, id, rolls: (1, 1), entries: vec![entry], ..Table::default() };
                    self.generated.push((index, table));
                }
                _ => {}
            }
        }
        for (_, table) in &mut self.generated {
            if let Some(id) = ids.get(table.name.as_str()) {
                table.id = Some((*id).to_owned());
            }
        }
    }

    fn document(&mut self, index: usize, document: &'a Document) -> Vec<Pool<'a>> {
        let root = &document.root;
        if let Some(error) = self.excluded.get(&index) {
            let reason = format!("the generated table does not compile: {error}");
            let hint = "write this table by hand, or in two parts";
            self.marks().omitted(root, Effect::Odds, reason, hint);
            return Vec::new();
        }
        let kind = root.get("type").and_then(Node::text);
        if !root.get("pools").is_some_and(Node::is_list) && kind.is_none() {
            let reason = "it is not a loot table: it has no `pools` list";
            let (effect, hint) = match root.get("Container") {
                Some(_) => (Effect::Odds, "it is a Hytale drop list; use `cairn import hytale`"),
                None => (Effect::Nothing, "nothing"),
            };
            self.marks().omitted(root, effect, reason, hint);
            return Vec::new();
        }
        let name = self.names[index].clone();
        self.table(root, &name, &[])
    }

    /// Returns the draws whose chance depends on a level.
    fn level_draws(&self, cond: &Cond) -> Vec<usize> {
        let is_by_level =
            |draw: &usize| matches!(self.draws.get(*draw), Some(Chance::ByLevel { .. }));
        cond.draws().into_iter().filter(is_by_level).collect()
    }

    /// Returns whether a single table can express all of a document's pools.
    fn fits_one_table(&self, pools: &[Pool<'a>]) -> bool {
        pools.iter().all(|pool| {
            self.level_draws(&pool.cond).len() <= 1 && pool.cond.draws().len() <= ATOM_COUNT_MAX
        })
    }

    /// Expands a level-dependent chance into one condition per level. Returns `None` if there are several
    /// such chances.
    fn by_level(&mut self, cond: &Cond) -> Option<Vec<Cond>> {
        let draw = match self.level_draws(cond)[..] {
            [] => return Some(vec![cond.clone()]),
            [draw] => draw,
            _ => return None,
        };
        let Some(Chance::ByLevel { field, levels, .. }) = self.draws.get(draw).cloned() else {
            return None;
        };
        let cases = (0..=LEVEL_MAX).zip(levels).map(|(level, odds)| {
            let chance = self.draw_of(odds);
            Cond::all([Cond::Level(field.clone(), level), cond.substitute(draw, &chance)])
        });
        Some(cases.filter(|case| *case != Cond::Never).collect())
    }

    /// Builds the table that combines all pools, for games and entries that roll the whole document.
    fn root_table(&mut self, pools: &[Pool<'a>], name: &str) -> Payout {
        match pools {
            [] => return Payout::Item(NOTHING.to_owned()),
            [Pool { cond: Cond::Always, payout, .. }] => return payout.clone(),
            _ => {}
        }
        let mut parts: Vec<(Cond, Payout, &'a Node)> = Vec::new();
        for pool in pools {
            match self.by_level(&pool.cond) {
                Some(cases) => {
                    parts.extend(cases.into_iter().map(|cond| (cond, pool.payout.clone(), pool.node)));
                }
                None => self.marks().omitted(
                    pool.node,
                    Effect::Odds,
                    "a pool inside a table can have only one chance that depends on an enchantment level",
                    "write a loot table for this pool by hand",
                ),
            }
        }
        // With several pools, their tables are numbered, which leaves the document's name free.
        let taken = pools.iter().any(|pool| pool.payout == Payout::Table(name.to_owned()));
        let name = if taken { self.tables.fresh(&format!("{name}_all")) } else { name.to_owned() };
        let before = self.generated.len();
        match self.all_of(name.clone(), &parts) {
            Ok(()) => Payout::Table(name),
            Err(reason) => {
                self.generated.truncate(before);
                for (_, _, node) in parts {
                    let hint = "write the table that combines these pools by hand";
                    self.marks().omitted(node, Effect::Odds, reason.clone(), hint);
                }
                Payout::Item(NOTHING.to_owned())
            }
        }
    }

    /// Builds a document's rules. Unconditional pools share rules, and each conditional pool gets its own.
    fn rules(
        &mut self,
        pools: &[Pool<'a>],
        naming: &mut NameAllocator,
    ) -> Vec<(Rule, BTreeSet<String>)> {
        let base = self.names[self.current].clone();
        let unconditional: Vec<Payout> = (pools.iter())
            .filter(|pool| pool.cond == Cond::Always)
            .map(|pool| pool.payout.clone())
            .collect();
        let mut rules = Vec::new();
        for tables in unconditional.chunks(OUTCOME_COUNT_MAX) {
            let name = naming.fresh(&base);
            rules.push((Rule { name, when: None, tables: tables.to_vec() }, BTreeSet::new()));
        }
        for pool in pools.iter().filter(|pool| pool.cond != Cond::Always) {
            let (mut cond, mut payout) = (pool.cond.clone(), pool.payout.clone());
            if !self.fits_decimals(&cond) {
                // Weights can express a chance with more than six decimals exactly.
                let before = self.generated.len();
                match self.gate(&format!("{base}_chance"), &cond, &payout, pool.node) {
                    Ok(inner) => (cond, payout) = (Cond::Always, inner),
                    Err(reason) => {
                        self.generated.truncate(before);
                        let hint = "write this chance with at most six decimals";
                        self.marks().omitted(pool.node, Effect::Odds, reason, hint);
                        continue;
                    }
                }
            }
            let mut fields = cond.fields();
            for draw in cond.draws() {
                if let Some(Chance::ByLevel { field, .. }) = self.draws.get(draw) {
                    fields.insert(field.clone());
                }
            }
            let when = (cond != Cond::Always).then(|| cond.text(&|draw| self.chance_text(draw)));
            rules.push((Rule { name: naming.fresh(&base), when, tables: vec![payout] }, fields));
        }
        rules
    }

    /// Whether all chances of a condition have at most six decimals.
    fn fits_decimals(&self, cond: &Cond) -> bool {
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
            Some(Chance::ByLevel { text, .. }) => text.clone(),
            None => "false".to_owned(),
        }
    }

    fn report(&self, rule_count: usize) -> Report {
        let mut report =
            Report { table_count: self.generated.len(), rule_count, ..Report::default() };
        let converted: BTreeSet<usize> = self.generated.iter().map(|(source, _)| *source).collect();
        for (index, (document, marks)) in self.documents.iter().zip(&self.marks).enumerate() {
            let before = report.items.len();
            items(document, marks, UNKNOWN_FIELD, &mut report.items);
            let is_lost = report.items[before..].iter().any(|i| i.effect == Some(Effect::Odds));
            if is_lost && !converted.contains(&index) {
                report.missing.push(document.path.clone());
            }
        }
        report.sort();
        report
    }
}
