//! Suggests a draft mapping for a document. Its types and ranges are guesses that need review.

mod conditions;
mod loot;

use std::collections::{BTreeMap, BTreeSet};

use super::fields::{self, Role, compact, contains_odds, role};
use super::{LINE_COUNT_MAX, number_of};
use crate::data::number::{Exact, decimal};
use crate::import::document::{Document, Node, Value, quoted};
use crate::import::naming::{distinct_word, id_error, word};
use crate::import::source::comment_text;
use crate::import::{DocumentError, Input};
use crate::value::parse_duration;
use conditions::{Field, is_condition};
use loot::{Lists, Proposal};

/// A map with more records than this is proposed as a data table instead of parameters.
const PARAM_RECORDS_MAX: usize = 32;
/// Maximum length of a mapped path, which leaves space for the names derived from it.
const PATH_BYTES_MAX: usize = 160;
/// Fields that name a record, best first.
const NAME_FIELDS: [&str; 5] = ["aegisname", "id", "key", "name", "table"];
const PLAIN_FILE_HINT: &str = "`cairn init --files` distributes the file unchanged";

/// Proposes a mapping for a document: drop lists and weights become loot tables, other records data tables, and
/// single values parameters. A comment names what fits none of these.
///
/// # Errors
/// [`DocumentError`] if the document cannot be read, has nothing to import, or has its own importer.
pub fn suggest(input: &Input) -> Result<String, DocumentError> {
    let document = Document::detect(&input.path, &input.text)?;
    let root = &document.root;
    let error = |reason| DocumentError { path: input.path.clone(), line: 1, column: 1, reason };
    if let Some(importer) = dedicated_importer(root) {
        return Err(error(format!("this format has its own importer: `cairn import {importer}`")));
    }
    let file = input.path.rsplit(['/', '\\']).next().unwrap_or("");
    let mut draft = Draft {
        stem: file.split('.').next().unwrap_or(""),
        is_rathena: fields::field(root, "Header.Type").and_then(Node::text) == Some("MOB_DB"),
        ..Draft::default()
    };
    draft.visit(&[root], &[], &Scope::default());
    if !draft.imports_something {
        return Err(error(format!("the document has no value to import; {PLAIN_FILE_HINT}")));
    }
    let mut out = format!(
        "# A first mapping for {}: review names, types and ranges.\n",
        comment_text(&input.path)
    );
    conditions::trigger(&mut out, &draft.fields);
    out.push_str("map:\n");
    out.extend(draft.lines.iter().take(LINE_COUNT_MAX).map(String::as_str));
    if draft.lines.len() > LINE_COUNT_MAX {
        out += &format!(
            "  # The other paths exceed the limit of {LINE_COUNT_MAX} lines; {PLAIN_FILE_HINT}.\n"
        );
    }
    Ok(out)
}

fn dedicated_importer(root: &Node) -> Option<&'static str> {
    let kind = fields::field(root, "Container.Type").and_then(Node::text);
    if matches!(kind, Some("Multiple" | "Choice" | "Single" | "Droplist")) {
        return Some("hytale");
    }
    let entry = root.get("pools")?.list().first()?.get("entries")?.list().first()?;
    entry.get("type")?.text()?.starts_with("minecraft:").then_some("minecraft")
}

/// A path pattern and the context inherited from its ancestors.
#[derive(Clone, Default)]
struct Scope {
    path: Vec<String>,
    /// The first concrete path that matches.
    example: Vec<String>,
    /// The parts of the id of a loot table at this path.
    id: Vec<String>,
    within: Within,
}

#[derive(Clone, Copy, Default, PartialEq, Eq)]
enum Within {
    #[default]
    Settings,
    /// A row of a data table, whose cells need no lines.
    Row,
    /// A list inside a row, which no cell can hold.
    NestedList,
}

impl Scope {
    fn child(&self, key: &str, example: &str) -> Scope {
        let mut scope = self.clone();
        scope.path.push(key.to_owned());
        scope.example.push(example.to_owned());
        if key != "*" && loot::is_generic(key) {
            return scope;
        }
        // Of the fixed keys, only the last one is part of an id.
        scope.id.pop_if(|last| !last.starts_with('{'));
        let wildcard = format!("{{{}}}", scope.wildcard_count());
        scope.id.push(if key == "*" { wildcard } else { table_id(key) });
        scope
    }

    fn wildcard_count(&self) -> usize {
        self.path.iter().filter(|key| *key == "*").count()
    }

    /// The keys as parts of a name, with placeholders for wildcards.
    fn words(&self) -> Vec<String> {
        let mut numbers = 1..;
        let part = |key: &String| match key.as_str() {
            "*" => format!("{{{}}}", numbers.next().unwrap_or(0)),
            key => word(key),
        };
        self.path.iter().map(part).collect()
    }

    /// Formats the path in mapping syntax.
    fn text(&self) -> String {
        match self.path.is_empty() || self.path.iter().any(|key| key.contains('.')) {
            true => format!("/{}", self.path.join("/")),
            false => self.path.join("."),
        }
    }
}

#[derive(Default)]
struct Draft<'a> {
    stem: &'a str,
    is_rathena: bool,
    lines: Vec<String>,
    imports_something: bool,
    fields: BTreeMap<String, Field>,
    /// The tables that `weight` lines name.
    weight_tables: BTreeSet<String>,
    /// Number of `drops` lines so far.
    drops_count: usize,
    /// Number of paths assigned to data tables so far.
    column_count: usize,
}

impl Draft<'_> {
    fn line(&mut self, scope: &Scope, note: &str, keys: &str) {
        let mut text = String::new();
        if scope.wildcard_count() > 0 {
            text += &format!("  # such as {}\n", comment_text(&scope.example.join(".")));
        }
        if !note.is_empty() {
            text += &format!("  # {note}\n");
        }
        self.lines.push(format!("{text}  - {{ path: {}, {keys} }}\n", quoted(&scope.text())));
        self.imports_something |= !keys.starts_with("ignore");
    }

    fn ignore(&mut self, scope: &Scope, reason: &str, effect: &str) {
        self.line(scope, "", &format!("ignore: {}, effect: {effect}", quoted(reason)));
    }

    /// Leaves a path without a line, so that the import reports its values.
    fn unmapped(&mut self, scope: &Scope) {
        let path = comment_text(&scope.text());
        self.lines.push(format!("  # {path} fits no parameter or table; {PLAIN_FILE_HINT}\n"));
    }

    /// Proposes lines for all values that one path matches.
    fn visit(&mut self, nodes: &[&Node], parents: &[&Node], scope: &Scope) {
        let nodes: Vec<&Node> = nodes.iter().copied().filter(|node| !node.is_empty()).collect();
        if self.lines.len() > LINE_COUNT_MAX {
            return;
        }
        if scope.text().len() > PATH_BYTES_MAX || scope.path.iter().any(String::is_empty) {
            return self.unmapped(scope);
        }
        if nodes.is_empty() {
            return self.ignore(scope, "it is empty", "nothing");
        }
        if self.is_rathena && scope.path == ["Header"] {
            return self.ignore(scope, "the version of the file format", "nothing");
        }
        if self.is_rathena && scope.path == ["Footer"] {
            return self.ignore(scope, "the linked files are not read; import each one", "odds");
        }
        if nodes.iter().any(|node| is_condition(node)) {
            nodes.iter().for_each(|node| conditions::collect_fields(node, &mut self.fields));
            return self.line(scope, "", "condition: \"{name}\"");
        }
        let Draft { stem, is_rathena, .. } = *self;
        let lists = Lists { nodes: &nodes, parents, path: &scope.path, stem, is_rathena };
        if let Some(proposal) = lists.propose() {
            return self.drops(&nodes, scope, proposal);
        }
        if lists.are_weights() {
            return self.weights(nodes[0], scope);
        }
        let is_nested = |node: &&Node| node.is_map() || node.list().iter().any(Node::is_container);
        let (nested, flat): (Vec<&Node>, Vec<&Node>) = nodes.into_iter().partition(is_nested);
        match scope.within {
            _ if flat.is_empty() => {}
            Within::Settings => self.param(&flat, scope),
            Within::Row => self.column_count += 1,
            Within::NestedList => self.unmapped(scope),
        }
        if are_collections(&nested, scope) {
            self.collections(&nested, scope);
        } else {
            self.records(&nested, scope);
        }
    }

    /// Lists, and maps whose values share a wildcard.
    fn collections(&mut self, nodes: &[&Node], scope: &Scope) {
        let (keys, items): (Vec<String>, Vec<&Node>) =
            nodes.iter().flat_map(|node| node.children()).unzip();
        let mut inner = scope.child("*", keys.first().map_or("", String::as_str));
        let is_list = nodes.iter().any(|node| node.is_list());
        if let Some(name) = name_field(&items).filter(|_| is_list) {
            inner.id.pop();
            inner.id.retain(|part| *part != name);
            inner.id.push(name);
        }
        let is_table = scope.within == Within::Settings
            && (is_list || items.len() > PARAM_RECORDS_MAX)
            && items.iter().all(|item| item.is_map());
        if is_table {
            inner.within = Within::Row;
        } else if is_list && scope.within == Within::Row {
            inner.within = Within::NestedList;
        }
        let before = self.column_count;
        self.visit(&items, &[], &inner);
        if is_table && self.column_count > before {
            let is_root = scope.path.is_empty() || self.is_rathena;
            let name = if is_root { distinct_word(self.stem) } else { scope.words().join("_") };
            self.line(scope, "", &format!("data: \"{name}\""));
        }
    }

    /// Maps whose keys each get their own lines.
    fn records(&mut self, nodes: &[&Node], scope: &Scope) {
        let mut by_key: BTreeMap<String, Vec<&Node>> = BTreeMap::new();
        for (key, value) in nodes.iter().flat_map(|node| node.children()) {
            by_key.entry(key).or_default().push(value);
        }
        let mut scope = scope.clone();
        if let Some(name) = name_field(nodes).filter(|_| scope.wildcard_count() == 0) {
            scope.id = vec![name];
        }
        // These are settings, unless a drop list turns up next to them.
        let (deferred, others): (Vec<_>, Vec<_>) = by_key.iter().partition(|(key, values)| {
            (fields::modifies_list(key) || scope.id.contains(&format!("{{{key}}}")))
                && !values.iter().any(|value| contains_odds(value))
        });
        let (drops_before, first_line) = (self.drops_count, self.lines.len());
        for (key, values) in others {
            self.visit(values, nodes, &scope.child(key, key));
        }
        let has_drops = self.drops_count > drops_before;
        for (key, values) in deferred {
            let mentions = [format!(": \"{key}\""), format!(": \"{key}.")];
            let is_read = matches!(
                role(key),
                Some(Role::Rolls | Role::MinRolls | Role::MaxRolls | Role::Unique)
            ) && self.lines[first_line..]
                .iter()
                .any(|line| mentions.iter().any(|one| line.contains(one)));
            if !has_drops {
                self.visit(values, nodes, &scope.child(key, key));
            } else if fields::modifies_list(key) && !is_read {
                let reason = "it may change how the drop lists next to it are rolled";
                self.ignore(&scope.child(key, key), reason, "odds");
            }
        }
    }

    fn drops(&mut self, lists: &[&Node], scope: &Scope, proposal: Proposal) {
        let mut id = scope.id.clone();
        id.extend(proposal.owner.map(|owner| format!("{{.{owner}}}")));
        let id = if id.is_empty() { table_id(self.stem) } else { id.join(":") };
        self.line(scope, proposal.note, &format!("drops: {}{}", quoted(&id), proposal.fields));
        self.drops_count += 1;
        for (key, reason, effect) in [
            ("StealProtected", "it applies to stealing, not to drops", "nothing"),
            ("RandomOptionGroup", "the game adds the random options", "item"),
        ] {
            let mut records = lists.iter().flat_map(|list| list.list());
            if self.is_rathena && records.any(|record| record.get(key).is_some()) {
                self.ignore(&scope.child("*", "0").child(key, key), reason, effect);
            }
        }
    }

    fn weights(&mut self, first: &Node, scope: &Scope) {
        let note = "relative weights: each roll gives exactly one of these";
        let name = match scope.wildcard_count() {
            0 => scope
                .id
                .last()
                .cloned()
                .filter(|id| !id.starts_with('{'))
                .or_else(|| scope.path.last().map(|key| table_id(key))),
            1 => (scope.id == ["{1}"]).then(|| "{1}".to_owned()),
            _ => None,
        };
        // A `weight` line merges the maps that get the same name.
        let Some(name) = name.filter(|name| self.weight_tables.insert(name.clone())) else {
            let fields = ", weight: \".\"".to_owned();
            return self.drops(&[], scope, Proposal { fields, owner: None, note });
        };
        let inner = scope.child("*", first.entries().first().map_or("", |(key, _)| key));
        self.line(&inner, note, &format!("weight: \"{name}.{{{}}}\"", inner.wildcard_count()));
    }

    fn param(&mut self, nodes: &[&Node], scope: &Scope) {
        let is_list = nodes.iter().all(|node| node.is_list());
        let items: Vec<&Node> = nodes.iter().flat_map(|node| node.list()).collect();
        let (ty, range) = infer(if is_list { &items } else { nodes });
        let mut words = scope.words();
        // The wildcards and the keys after them suffice to distinguish numeric parameters.
        if let Some(at) =
            words.iter().position(|word| word.starts_with('{')).filter(|_| range.is_some())
        {
            words.drain(..at);
        }
        let name = if words.is_empty() { distinct_word(self.stem) } else { words.join("_") };
        let ty = if is_list { format!("list({ty})") } else { ty.to_owned() };
        let range = range.map_or(String::new(), |(low, high)| format!(", range: [{low}, {high}]"));
        self.line(scope, "", &format!("param: \"{name}\", type: {ty}{range}"));
    }
}

/// Whether the values inside these lists or maps are alike, so that one wildcard can match them.
fn are_collections(nodes: &[&Node], scope: &Scope) -> bool {
    let entries = || nodes.iter().flat_map(|node| node.entries());
    let count = entries().count();
    if nodes.iter().any(|node| node.is_list()) {
        return true;
    }
    if nodes.iter().all(|node| node.entries().len() < 2) {
        return false;
    }
    let is_drop_list = |value: &Node| value.is_empty() || value.list().iter().any(fields::is_drop);
    if !entries().all(|(_, value)| value.is_map()) {
        return entries().all(|(_, value)| is_drop_list(value));
    }
    // A wildcard would hide the keys that distinguish loot from settings.
    let has_loot_key = entries().any(|(key, _)| loot::is_loot(key) && loot::is_generic(key));
    let has_settings = scope.path.iter().any(|key| loot::is_loot(key))
        && entries()
            .any(|(key, value)| loot::holds_settings(key, value) && !fields::contains_drop(value));
    let are_alike = !scope.path.is_empty()
        || count > PARAM_RECORDS_MAX
        || entries().all(|(_, value)| fields::contains_drop(value));
    are_alike && !has_loot_key && !has_settings
}

/// A placeholder for the field that names each record with loot, preferably a unique one.
fn name_field(records: &[&Node]) -> Option<String> {
    let has_loot = |record: &&Node| {
        contains_odds(record) || record.entries().iter().any(|(key, _)| loot::is_loot(key))
    };
    let holders: Vec<&Node> = records.iter().copied().filter(has_loot).collect();
    let ranked = holders.first()?.entries().iter().filter_map(|(key, _)| {
        let rank = NAME_FIELDS.iter().position(|name| *name == compact(key));
        let rank = rank.or((role(key) == Some(Role::Owner)).then_some(0))?;
        let names: BTreeSet<&str> =
            holders.iter().map(|record| record.get(key)?.scalar()).collect::<Option<_>>()?;
        Some((names.len() < holders.len(), rank, key))
    });
    ranked.min().map(|(.., key)| format!("{{{key}}}"))
}

/// The narrowest type of all values, and its range if it has one.
fn infer(values: &[&Node]) -> (&'static str, Option<(String, String)>) {
    let numbers = values.iter().map(|value| Exact::parse(number_of(value)?).ok());
    if let Some(numbers) = numbers.collect::<Option<Vec<Exact>>>() {
        let fraction = numbers.iter().any(|number| number.scale() > 0);
        return (if fraction { "decimal" } else { "int" }, Some(range(&numbers, fraction)));
    }
    let mut durations =
        values.iter().map(|value| parse_duration(value.text()?).ok().filter(|ms| *ms >= 0));
    if let Some(longest_ms) = durations.try_fold(0, |longest, ms| Some(ms?.max(longest))) {
        let high = format!("{}s", (longest_ms.saturating_mul(10) / 1_000).max(1));
        return ("duration", Some(("0s".to_owned(), high)));
    }
    let is_bool = values.iter().all(|value| matches!(value.value, Value::Bool(_)));
    (if is_bool { "bool" } else { "text" }, None)
}

/// Returns a range with headroom, typically from 0 to ten times the largest number.
fn range(numbers: &[Exact], fraction: bool) -> (String, String) {
    let units = |exact: &Exact| exact.rounded(6).unwrap_or(0);
    let low = numbers.iter().map(units).min().unwrap_or(0);
    let high = numbers.iter().map(units).max().unwrap_or(0);
    let one = 1_000_000;
    let bound =
        |units: i128| (units.abs().saturating_mul(10)).clamp(one, i128::from(i64::MAX) / one * one);
    let low = if low < 0 { -bound(low) } else { 0 };
    let high = match fraction && low == 0 && high <= one {
        true => one,
        false => bound(high),
    };
    match fraction {
        true => (decimal(low), decimal(high)),
        false => ((low / one).to_string(), (high / one).to_string()),
    }
}

/// Returns `key` as a table id if a mapping can express it, and otherwise a normalized name.
fn table_id(key: &str) -> String {
    let is_plain = id_error(key).is_none() && !key.contains(['.', '{', '}', '"', '\\']);
    if is_plain { key.to_owned() } else { word(key) }
}
