//! Imports a document's values as parameters, loot tables, data tables and conditions, according to a
//! mapping.
//!
//! The first mapping line whose path matches a value determines what it becomes. Unmatched values
//! are omitted and listed. Numbers are converted as text.

mod condition;
mod data;
mod drop_list;
mod fields;
mod mapping;
mod path;
mod suggest;

use std::collections::{BTreeMap, BTreeSet};

pub use mapping::LINE_COUNT_MAX;
pub use suggest::suggest;

use super::declaration::string;
use super::document::{Document, Node, Value};
use super::existing::{Existing, RULESET_STEM};
use super::generated::{self, ATTEMPT_COUNT_MAX, CONDITION, DATA, DeclarationId, PARAM, TABLE};
use super::naming::{NameAllocator, id_error, is_placeholder, word};
use super::report::{Effect, Fate, Item, Marks, Report, items};
use super::source::{Entry, Payout, Table, quoted};
use super::table_names::TableNames;
use super::{DocumentError, ImportError, Imported, Input, Target, source, validate};
use crate::data::number::{Exact, decimal};
use crate::lang::limits::{CONDITION_COUNT_MAX, PARAM_COUNT_MAX, STRING_BYTES_MAX, WEIGHT_SUM_MAX};
use crate::lang::{self, Source};
use crate::value::parse_duration;
use drop_list::DropList;
use mapping::{Action, Line, Mapping, Ty};

/// Imports a document according to `mapping`, into a rule set with the existing files `found`. The cost is
/// proportional to the document's size times the number of mapping lines.
///
/// # Errors
/// [`ImportError`]. A value that cannot be converted is listed in the report instead.
pub fn values(
    input: &Input,
    mapping: &Input,
    target: &Target,
    found: &[Source],
) -> Result<Imported, ImportError> {
    validate(std::slice::from_ref(input), target)?;
    let mapping = mapping::read(&mapping.path, &mapping.text).map_err(ImportError::Unreadable)?;
    let document = Document::detect(&input.path, &input.text)
        .map_err(|error| ImportError::Unreadable(vec![error]))?;
    let existing = Existing::new(found, &[&input.path], target)?;
    let mut rejected: BTreeMap<DeclarationId, String> = BTreeMap::new();
    for _ in 0..ATTEMPT_COUNT_MAX {
        let known = rejected.clone();
        let mut converter = Converter::new(&document, &mapping, &existing, &known);
        converter.node(&document.root, &mut Vec::new());
        converter.check_ids().map_err(|error| ImportError::Unreadable(vec![error]))?;
        let ids = converter.tables.keys().chain(converter.lists.iter().map(|list| &list.id));
        ids.for_each(|id| converter.table_names.reserve(id));
        converter.emit_weight_tables();
        converter.emit_drop_tables();
        let mut file_names = existing.file_names();
        let head_name = if existing.has_ruleset_block() {
            file_names.fresh("schema")
        } else {
            RULESET_STEM.to_owned()
        };
        let head_name = format!("{head_name}{}", lang::SUFFIX);
        let mut files = Vec::new();
        if let Some(text) = converter.header_file(target) {
            files.push(Source { name: head_name.clone(), text });
        }
        for (kind, stem) in
            [(PARAM, "params"), (CONDITION, "conditions"), (TABLE, "loot"), (DATA, "data")]
        {
            let texts =
                converter.declarations.iter().filter(|(of, _)| *of == kind).map(|(_, text)| text);
            files.extend(generated::files(texts, &document.path, stem, &mut file_names));
        }
        let Some(mut rejection) = generated::format_and_check(&mut files, &existing) else {
            return Ok(converter.finish(files));
        };
        rejected.append(&mut rejection.declarations);
        if rejected.len() == known.len() {
            return Err(match &rejection.first_error {
                // This file's trigger and enums are copied from the mapping, so the error is there.
                Some((file, first)) if *file == head_name && rejection.existing_error.is_none() => {
                    ImportError::Unreadable(vec![DocumentError {
                        path: mapping.path.clone(),
                        line: 1,
                        column: 1,
                        reason: format!("its trigger or enums are invalid: {first}"),
                    }])
                }
                _ => rejection.into_error(),
            });
        }
    }
    let first = rejected.into_values().next().unwrap_or_default();
    Err(ImportError::Unsound { first })
}

struct Converter<'a> {
    document: &'a Document,
    mapping: &'a Mapping,
    existing: &'a Existing<'a>,
    rejected: &'a BTreeMap<DeclarationId, String>,
    marks: Marks,
    names: BTreeMap<&'static str, NameAllocator>,
    /// The kind and text of each generated declaration, in document order.
    declarations: Vec<(&'static str, String)>,
    /// Weights by table, in document order.
    weights: Vec<(String, Vec<Weight<'a>>)>,
    /// The index of each table in `weights`.
    tables: BTreeMap<String, usize>,
    lists: Vec<DropList<'a>>,
    table_names: TableNames,
    data_sources: Vec<Source>,
    /// The lists and maps around the current value, outermost first.
    parents: Vec<&'a Node>,
    matched_lines: BTreeSet<usize>,
    counts: BTreeMap<&'static str, usize>,
}

struct Weight<'a> {
    /// The game's item id.
    item: String,
    exact: Exact,
    node: &'a Node,
}

impl<'a> Converter<'a> {
    fn new(
        document: &'a Document,
        mapping: &'a Mapping,
        existing: &'a Existing<'a>,
        rejected: &'a BTreeMap<DeclarationId, String>,
    ) -> Converter<'a> {
        let names = [PARAM, DATA, CONDITION].map(|kind| (kind, existing.naming(&[kind])));
        Converter {
            document,
            mapping,
            existing,
            rejected,
            marks: Marks::of_mixed(document),
            names: BTreeMap::from(names),
            declarations: Vec::new(),
            weights: Vec::new(),
            tables: BTreeMap::new(),
            lists: Vec::new(),
            table_names: existing.table_names(),
            data_sources: Vec::new(),
            parents: Vec::new(),
            matched_lines: BTreeSet::new(),
            counts: BTreeMap::new(),
        }
    }

    fn omit(&mut self, node: &Node, reason: impl Into<String>, hint: &str) {
        self.marks.omitted(node, Effect::Odds, reason, hint);
    }

    /// The first line that matches the path and can convert this kind of value.
    fn matching_line(&self, node: &Node, keys: &[String]) -> Option<(&'a Line, Vec<String>)> {
        self.mapping.lines.iter().find_map(|line| match line.action {
            Action::Param { is_list: true, .. } if !node.is_list() => None,
            Action::Param { is_list: false, .. } | Action::Weight { .. } if node.is_container() => {
                None
            }
            _ => Some((line, line.path.captures(keys)?)),
        })
    }

    /// Calls `visit` with the key, the value and the path of each child.
    fn each_child(
        &mut self,
        node: &'a Node,
        keys: &mut Vec<String>,
        mut visit: impl FnMut(&mut Self, &str, &'a Node, &mut Vec<String>),
    ) {
        self.parents.push(node);
        for (key, child) in node.children() {
            keys.push(key.clone());
            visit(self, &key, child, keys);
            keys.pop();
        }
        self.parents.pop();
    }

    fn children(&mut self, node: &'a Node, keys: &mut Vec<String>) {
        self.each_child(node, keys, |converter, _, child, keys| converter.node(child, keys));
    }

    /// Whether a `weight` line has this path, even if it does not apply.
    fn is_weight_path(&self, keys: &[String]) -> bool {
        let mut lines = self.mapping.lines.iter();
        lines.any(|line| {
            matches!(line.action, Action::Weight { .. }) && line.path.captures(keys).is_some()
        })
    }

    /// Returns `Effect::Odds` if the ignored value is a weight, a drop, or a drop's item, odds or count.
    fn effect_of_ignoring(&self, node: &Node, keys: &[String]) -> Effect {
        let is_part = keys.last().is_some_and(|key| fields::role(key).is_some())
            && self.parents.iter().rev().take(2).any(|parent| fields::is_drop(parent));
        let is_weight = number_of(node).is_some() && self.is_weight_path(keys);
        match is_part || is_weight || fields::contains_drop(node) {
            true => Effect::Odds,
            false => Effect::Nothing,
        }
    }

    fn node(&mut self, node: &'a Node, keys: &mut Vec<String>) {
        let Some((line, captures)) = self.matching_line(node, keys) else {
            if node.is_container() && (fields::is_drop(node) || self.is_weight_path(keys)) {
                self.marks.defines_loot(node);
            }
            return self.children(node, keys);
        };
        let key = keys.last().map_or("", String::as_str);
        self.matched_lines.insert(line.index);
        match &line.action {
            Action::Ignore { note, effect } => {
                let reason = format!("the mapping ignores it: {note}");
                let effect = effect.unwrap_or_else(|| self.effect_of_ignoring(node, keys));
                self.marks.omitted(node, effect, reason, "nothing");
            }
            Action::Drops(spec) => {
                self.drop_list(node, spec, &captures);
                // Other lines may match the records' remaining fields.
                self.children(node, keys);
            }
            Action::Data { name } => self.data(node, &expand(name, &captures, None), keys),
            Action::Param { .. } => {
                self.param(node, &line.action, &captures, effect_of_losing(key))
            }
            Action::Condition { name } => self.condition(node, name, &captures),
            Action::Weight { table, entry } => {
                // The table is around the weight, or around the record that has it as a field.
                let depth = if fields::names_odds(key) { 2 } else { 1 };
                let around = self.parents.iter().rev().take(depth);
                around.for_each(|parent| self.marks.defines_loot(parent));
                self.weight(node, expand(table, &captures, None), expand(entry, &captures, None));
            }
        }
    }

    /// Allocates a unique name based on `preferred`, or reports `node` as omitted with `effect`. Names are stable
    /// across attempts.
    fn allocate_name(
        &mut self,
        kind: &'static str,
        preferred: &str,
        node: &'a Node,
        effect: Effect,
    ) -> Option<String> {
        if is_placeholder(preferred) || (kind == CONDITION && preferred.contains('{')) {
            let reason = "the name contains an unexpanded placeholder";
            self.marks.omitted(node, effect, reason, "run your template tool before importing");
            return None;
        }
        let name = self.names.entry(kind).or_default().fresh(preferred);
        if let Some(error) = self.rejected.get(&(kind, name.clone())) {
            let reason = format!("{kind} {name} does not compile: {error}");
            self.marks.omitted(
                node,
                effect,
                reason,
                "change the value, or its line in the mapping",
            );
            return None;
        }
        let limit = match kind {
            PARAM => PARAM_COUNT_MAX,
            _ => CONDITION_COUNT_MAX,
        };
        if self.counts.get(kind).is_some_and(|count| *count >= limit) {
            let reason = format!("a rule set has at most {limit} `{kind}` blocks");
            self.marks.omitted(node, effect, reason, "split the document across several rule sets");
            return None;
        }
        Some(name)
    }

    /// Marks a value as imported, or as adapted if it had to be renamed.
    fn mark_imported(&mut self, node: &'a Node, name: &str, preferred: &str, to: String) {
        if name == word(preferred) && preferred.is_ascii() {
            return self.marks.imported_leaves(node, &to);
        }
        let reason = format!(
            "{:?} is taken, or is not a valid name",
            preferred.chars().take(60).collect::<String>()
        );
        let hint = format!("use `{name}` in the game, or give it another name in the mapping");
        self.marks.adapted(node, to, reason, hint);
    }

    fn emit(&mut self, kind: &'static str, text: String) {
        self.declarations.push((kind, text));
        *self.counts.entry(kind).or_default() += 1;
    }

    fn param(&mut self, node: &'a Node, action: &Action, captures: &[String], effect: Effect) {
        let Action::Param { name, ty, is_list, range, duration_range, unit, doc } = action else {
            return;
        };
        let one = |node| literal(node, *ty, range.as_ref());
        let (type_name, literal) = if *is_list {
            let items: Result<Vec<_>, _> = node.list().iter().map(one).collect();
            (
                format!("list({})", type_keyword(*ty)),
                items.map(|items| format!("[{}]", items.join(", "))),
            )
        } else {
            (type_keyword(*ty).to_owned(), one(node))
        };
        let literal = match literal {
            Ok(literal) => literal,
            Err(reason) => {
                return self.marks.omitted(
                    node,
                    effect,
                    reason,
                    "fix the value, or its line in the mapping",
                );
            }
        };
        let preferred = expand(name, captures, None);
        let Some(name) = self.allocate_name(PARAM, &preferred, node, effect) else { return };
        let mut text =
            format!("param \"{name}\" {{\n  type = {type_name}\n  default = {literal}\n");
        if let Some((low, high)) = range {
            let end = |exact: &Exact| number(*exact, *ty).unwrap_or_default();
            text.push_str(&format!("  range = [{}, {}]\n", end(low), end(high)));
        }
        if let Some((low, high)) = duration_range {
            text.push_str(&format!("  range = [{}, {}]\n", quoted(low), quoted(high)));
        }
        for (key, value) in [("unit", unit), ("doc", doc)] {
            if let Some(value) = value {
                text.push_str(&format!("  {key} = {}\n", quoted(&expand(value, captures, None))));
            }
        }
        text.push_str("  external = true\n}\n\n");
        self.emit(PARAM, text);
        self.mark_imported(node, &name, &preferred, format!("param {name} = {literal:.200}"));
    }

    fn weight(&mut self, node: &'a Node, table: String, item: String) {
        let exact = number_of(node).and_then(|text| Exact::parse(text).ok());
        if exact == Some(Exact::of(0, 0)) {
            let reason = "an entry of weight 0 never drops";
            return self.marks.omitted(node, Effect::Nothing, reason, "nothing");
        }
        let Some(exact) = exact.filter(|exact| exact.units(exact.scale()).is_some_and(|n| n > 0))
        else {
            let excerpt: String = node.canonical().chars().take(40).collect();
            let reason =
                format!("{excerpt} is not a weight (a positive number of up to 30 digits)");
            return self.omit(node, reason, "fix the weight; until then the entry never drops");
        };
        if let Some(reason) = id_error(&item).or_else(|| id_error(&table)) {
            return self.omit(node, reason, "fix the key, or name the item in the mapping");
        }
        let weight = Weight { item, exact, node };
        match self.tables.get(&table).and_then(|at| self.weights.get_mut(*at)) {
            Some((_, weights)) => weights.push(weight),
            None => {
                self.tables.insert(table.clone(), self.weights.len());
                self.weights.push((table, vec![weight]));
            }
        }
    }

    /// Generates loot tables from the collected weights, scaling each table by a power of ten to get
    /// integers.
    fn emit_weight_tables(&mut self) {
        for (raw_name, weights) in std::mem::take(&mut self.weights) {
            let scale = weights.iter().map(|weight| weight.exact.scale()).max().unwrap_or(0);
            let units: Vec<Option<u64>> = weights
                .iter()
                .map(|weight| weight.exact.units(scale).and_then(|n| u64::try_from(n).ok()))
                .collect();
            let sum = units.iter().try_fold(0_u64, |sum, units| sum.checked_add((*units)?));
            if sum.is_none_or(|sum| sum > WEIGHT_SUM_MAX) {
                for weight in weights {
                    let reason = format!(
                        "with all their decimals the weights of {raw_name} exceed {WEIGHT_SUM_MAX}"
                    );
                    self.omit(weight.node, reason, "divide them, or write fewer decimals");
                }
                continue;
            }
            let is_taken = self.table_names.find(&raw_name).is_some();
            let (name, id) = self.table_names.claim(&raw_name);
            let entry = |(weight, units): (&Weight<'_>, &Option<u64>)| Entry {
                payout: Payout::Item(weight.item.clone()),
                weight: *units,
                chance: None,
                count: (1, 1),
                when: None,
                fields: Vec::new(),
            };
            let entries = weights.iter().zip(&units).map(entry).collect();
            let table =
                Table { name: name.clone(), id, rolls: (1, 1), entries, ..Table::default() };
            let divided = source::split(table, &mut |preferred| self.table_names.fresh(preferred));
            if let Err(reason) = divided.and_then(|tables| self.add_tables(&tables)) {
                let hint = "change the value, or its line in the mapping";
                weights.iter().for_each(|weight| self.omit(weight.node, &reason, hint));
                continue;
            }
            for (weight, units) in weights.iter().zip(units) {
                let units = units.unwrap_or(1);
                let to = format!("loot_table {name}: item {}, weight = {units}", weight.item);
                match scale {
                    0 if !is_taken => self.marks.imported(weight.node, to),
                    _ if is_taken => {
                        let reason = format!("a loot_table named {raw_name} already exists");
                        self.marks.adapted(weight.node, to, reason, "use the new name in the game");
                    }
                    scale => {
                        let reason = format!(
                            "weights must be whole numbers, so this table is scaled by 10^{scale}"
                        );
                        self.marks.adapted(weight.node, to, reason, "nothing");
                    }
                }
            }
        }
    }

    /// Renders the `ruleset` block and the mapping's enums and trigger. Returns `None` if all already exist.
    fn header_file(&self, target: &Target) -> Option<String> {
        let mut text = String::new();
        for (name, values) in &self.mapping.enums {
            if !self.existing.has("enum", name) {
                let values: Vec<String> =
                    values.iter().map(|value| format!("\"{value}\"")).collect();
                let values = values.join(", ");
                text.push_str(&format!("enum \"{name}\" {{ values = [{values}] }}\n\n"));
            }
        }
        if let Some((name, fields)) = &self.mapping.trigger
            && !self.existing.has("trigger", name)
        {
            let fields: Vec<_> =
                fields.iter().map(|(name, ty)| (name.clone(), ty.clone(), None)).collect();
            source::trigger(&mut text, name, &fields);
        }
        // Record the origin, so that the next import of the same document replaces this file.
        let origin = match text.is_empty() {
            true => String::new(),
            false => format!("# From {}.\n\n", source::comment_text(&self.document.path)),
        };
        let mut head = String::new();
        if !self.existing.has_ruleset_block() {
            source::ruleset(&mut head, &target.ruleset, &target.context);
        }
        let file = format!("{origin}{head}{text}");
        (!file.is_empty()).then_some(file)
    }

    fn finish(self, mut files: Vec<Source>) -> Imported {
        files.extend(self.data_sources);
        files.sort();
        let mut report = Report {
            table_count: self.counts.get(TABLE).copied().unwrap_or(0),
            param_count: self.counts.get(PARAM).copied().unwrap_or(0),
            condition_count: self.counts.get(CONDITION).copied().unwrap_or(0),
            ..Report::default()
        };
        items(self.document, &self.marks, "no line of the mapping matches it", &mut report.items);
        // A line that matches nothing probably has a wrong path.
        for line in
            self.mapping.lines.iter().filter(|line| !self.matched_lines.contains(&line.index))
        {
            report.items.push(Item {
                path: self.mapping.path.clone(),
                line: line.node.position.line,
                column: line.node.position.column,
                pointer: format!("/map/{}", line.index),
                value: line.node.canonical().chars().take(200).collect(),
                fate: Fate::LeftOut,
                to: None,
                reason: Some("this line of the mapping matches no value".to_owned()),
                hint: Some("check its path, and the lines before it".to_owned()),
                effect: Some(Effect::Nothing),
            });
        }
        report.sort();
        Imported { files, report }
    }
}

/// Returns the effect of omitting a parameter or a cell, which no generated loot table reads.
fn effect_of_losing(key: &str) -> Effect {
    if fields::names_odds(key) { Effect::Odds } else { Effect::Nothing }
}

/// Expands a template: `{1}`, `{2}` … are wildcard captures, and `{key}` is a string field of `record`.
fn expand(template: &str, captures: &[String], record: Option<&Node>) -> String {
    let mut text = template.to_owned();
    for (index, value) in captures.iter().enumerate() {
        text = text.replace(&format!("{{{}}}", index + 1), value);
    }
    for (key, value) in record.map_or(&[][..], Node::entries) {
        if let Some(value) = value.text() {
            text = text.replace(&format!("{{{key}}}"), value);
        }
    }
    text
}

fn type_keyword(ty: Ty) -> &'static str {
    match ty {
        Ty::Bool => "bool",
        Ty::Int => "int",
        Ty::Decimal => "decimal",
        Ty::Duration => "duration",
        Ty::Text => "text",
    }
}

/// Returns a number's text, even if it is quoted, because many tools quote all values.
fn number_of(node: &Node) -> Option<&str> {
    node.number().or_else(|| node.text().filter(|text| Exact::parse(text).is_ok()))
}

/// Formats a number as a literal of type `ty`.
fn number(exact: Exact, ty: Ty) -> Result<String, String> {
    match ty {
        Ty::Int => exact.to_i64().map(|n| n.to_string()).ok_or_else(|| {
            let reason = "is not a valid int (a 64-bit whole number)";
            reason.to_owned()
        }),
        _ if exact.scale() > 6 => Err(format!("has {} decimals, limit 6", exact.scale())),
        _ => match exact.units(6).filter(|units| i64::try_from(*units).is_ok()) {
            Some(units) => Ok(decimal(units)),
            None => Err("is too large for a decimal".to_owned()),
        },
    }
}

/// Formats a value as a parameter literal, checking its type and range.
fn literal(node: &Node, ty: Ty, range: Option<&(Exact, Exact)>) -> Result<String, String> {
    let excerpt: String = node.canonical().chars().take(60).collect();
    match (ty, &node.value) {
        (Ty::Bool, Value::Bool(yes)) => Ok(yes.to_string()),
        (Ty::Bool, Value::Text(text))
            if ["yes", "no", "on", "off"].contains(&text.to_lowercase().as_str()) =>
        {
            Err(format!("{excerpt} is text in YAML 1.2; write true or false"))
        }
        (Ty::Duration, Value::Text(text)) => {
            parse_duration(text).map(|_| quoted(text)).map_err(|error| error.to_string())
        }
        (Ty::Text, Value::Bool(_)) => Ok(string(&excerpt)),
        (Ty::Text, Value::Text(text) | Value::Number(text)) => match string(text) {
            literal if literal.len() <= STRING_BYTES_MAX => Ok(literal),
            _ => Err(format!("the text exceeds {STRING_BYTES_MAX} bytes; put it in a plain file")),
        },
        (Ty::Int | Ty::Decimal, _) if number_of(node).is_some() => {
            let text = number_of(node).unwrap_or("");
            let exact = Exact::parse(text).map_err(|error| format!("{excerpt} is {error}"))?;
            let literal = number(exact, ty).map_err(|reason| format!("{excerpt} {reason}"))?;
            let millionths = |exact: &Exact| exact.units(6);
            if let Some((low, high)) = range
                && !(millionths(low) <= millionths(&exact)
                    && millionths(&exact) <= millionths(high))
            {
                let end = |exact: &Exact| number(*exact, ty).unwrap_or_default();
                return Err(format!("{excerpt} is outside {} to {}", end(low), end(high)));
            }
            Ok(literal)
        }
        _ => Err(format!("{excerpt} is not a valid {}", type_keyword(ty))),
    }
}
