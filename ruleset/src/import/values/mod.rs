//! Parameters, loot tables, data tables and conditions of a document, by a mapping.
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

use super::beside::{Beside, HEAD};
use super::declaration::string;
use super::document::{Document, Node, Value};
use super::generated::{self, ATTEMPT_COUNT_MAX, CONDITION, DATA, Declared, PARAM, TABLE};
use super::naming::{Naming, is_placeholder, no_id, word};
use super::report::{Effect, Fate, Item, Marks, Report, items};
use super::source::{Entry, Gives, Table, quoted};
use super::table_names::TableNames;
use super::{DocumentError, ImportError, Imported, Input, Target, admit, source};
use crate::data::number::{Exact, decimal};
use crate::lang::limits::{CONDITION_COUNT_MAX, PARAM_COUNT_MAX, STRING_BYTES_MAX, WEIGHT_SUM_MAX};
use crate::lang::{self, Source};
use crate::value::parse_duration;
use drop_list::DropList;
use mapping::{Line, Mapping, Ty, What};

/// Carries the values of a document over, as a mapping says, into a rule set of which `found` is there already.
/// Linear in the document times the lines of the mapping.
///
/// # Errors
/// [`ImportError`]; a value that cannot be carried over is no error, it is in the report.
pub fn values(
    input: &Input,
    mapping: &Input,
    target: &Target,
    found: &[Source],
) -> Result<Imported, ImportError> {
    admit(std::slice::from_ref(input), target)?;
    let mapping = mapping::read(&mapping.path, &mapping.text).map_err(ImportError::Unreadable)?;
    let document = Document::detect(&input.path, &input.text)
        .map_err(|error| ImportError::Unreadable(vec![error]))?;
    let beside = Beside::new(found, &[&input.path], target)?;
    let mut refused: BTreeMap<Declared, String> = BTreeMap::new();
    for _ in 0..ATTEMPT_COUNT_MAX {
        let known = refused.clone();
        let mut carry = Carry::new(&document, &mapping, &beside, &known);
        carry.node(&document.root, &mut Vec::new());
        carry.check_ids().map_err(|error| ImportError::Unreadable(vec![error]))?;
        let ids = carry.tables.keys().chain(carry.lists.iter().map(|list| &list.id));
        ids.for_each(|id| carry.table_names.reserve(id));
        carry.tables();
        carry.drop_tables();
        let mut file_names = beside.file_names();
        let head_name =
            if beside.has_head() { file_names.fresh("schema") } else { HEAD.to_owned() };
        let head_name = format!("{head_name}{}", lang::SUFFIX);
        let mut files = Vec::new();
        if let Some(text) = carry.head(target) {
            files.push(Source { name: head_name.clone(), text });
        }
        for (kind, stem) in
            [(PARAM, "params"), (CONDITION, "conditions"), (TABLE, "loot"), (DATA, "data")]
        {
            let texts = carry.made.iter().filter(|(of, _)| *of == kind).map(|(_, text)| text);
            files.extend(generated::files(texts, &document.path, stem, &mut file_names));
        }
        let Some(mut rejection) = generated::format_and_check(&mut files, &beside) else {
            return Ok(carry.finish(files));
        };
        refused.append(&mut rejection.declarations);
        if refused.len() == known.len() {
            return Err(match &rejection.first {
                // The head comes from the mapping as it is written.
                Some((file, first)) if *file == head_name && rejection.existing.is_none() => {
                    ImportError::Unreadable(vec![DocumentError {
                        path: mapping.path.clone(),
                        line: 1,
                        column: 1,
                        reason: format!("its trigger or enums do not hold: {first}"),
                    }])
                }
                _ => rejection.into_error(),
            });
        }
    }
    let first = refused.into_values().next().unwrap_or_default();
    Err(ImportError::Unsound { first })
}

struct Carry<'a> {
    document: &'a Document,
    mapping: &'a Mapping,
    beside: &'a Beside<'a>,
    refused: &'a BTreeMap<Declared, String>,
    marks: Marks,
    names: BTreeMap<&'static str, Naming>,
    /// In order of the document.
    made: Vec<(&'static str, String)>,
    /// Weights by table, in order of the document.
    weights: Vec<(String, Vec<Weight<'a>>)>,
    /// Where each table stands among them.
    tables: BTreeMap<String, usize>,
    lists: Vec<DropList<'a>>,
    table_names: TableNames,
    data_sources: Vec<Source>,
    /// The lists and maps around the current value, outermost first.
    parents: Vec<&'a Node>,
    used: BTreeSet<usize>,
    counts: BTreeMap<&'static str, usize>,
}

struct Weight<'a> {
    /// The game's own id.
    item: String,
    exact: Exact,
    node: &'a Node,
}

impl<'a> Carry<'a> {
    fn new(
        document: &'a Document,
        mapping: &'a Mapping,
        beside: &'a Beside<'a>,
        refused: &'a BTreeMap<Declared, String>,
    ) -> Carry<'a> {
        let names = [PARAM, DATA, CONDITION].map(|kind| (kind, beside.naming(&[kind])));
        Carry {
            document,
            mapping,
            beside,
            refused,
            marks: Marks::of(document),
            names: BTreeMap::from(names),
            made: Vec::new(),
            weights: Vec::new(),
            tables: BTreeMap::new(),
            lists: Vec::new(),
            table_names: beside.table_names(),
            data_sources: Vec::new(),
            parents: Vec::new(),
            used: BTreeSet::new(),
            counts: BTreeMap::new(),
        }
    }

    fn left(&mut self, node: &Node, reason: impl Into<String>, hint: &str) {
        self.marks.left_out(node, Effect::Odds, reason, hint);
    }

    /// The first line that matches the path and can convert this kind of value.
    fn line(&self, node: &Node, keys: &[String]) -> Option<(&'a Line, Vec<String>)> {
        self.mapping.lines.iter().find_map(|line| match line.what {
            What::Param { is_list: true, .. } if !node.is_list() => None,
            What::Param { is_list: false, .. } | What::Weight { .. } if node.is_container() => None,
            _ => Some((line, line.path.fits(keys)?)),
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
        self.each_child(node, keys, |carry, _, child, keys| carry.node(child, keys));
    }

    /// Ignoring a drop, or its item, odds or count, changes what drops.
    fn effect_of_ignoring(&self, node: &Node, keys: &[String]) -> Effect {
        let is_part = keys.last().is_some_and(|key| fields::role(key).is_some())
            && self.parents.iter().rev().take(2).any(|parent| fields::is_drop(parent));
        if is_part || fields::contains_drop(node) { Effect::Odds } else { Effect::Nothing }
    }

    fn node(&mut self, node: &'a Node, keys: &mut Vec<String>) {
        let Some((line, held)) = self.line(node, keys) else { return self.children(node, keys) };
        self.used.insert(line.index);
        match &line.what {
            What::Ignore { why, effect } => {
                let reason = format!("the mapping leaves it out: {why}");
                let effect = effect.unwrap_or_else(|| self.effect_of_ignoring(node, keys));
                self.marks.left_out(node, effect, reason, "nothing");
            }
            What::Drops(spec) => {
                self.drop_list(node, spec, &held);
                // Other lines may match the records' remaining fields.
                self.children(node, keys);
            }
            What::Data { name } => self.data(node, &filled(name, &held, None), keys),
            What::Param { .. } => self.param(node, &line.what, &held),
            What::Condition { name } => self.condition(node, name, &held),
            What::Weight { table, entry } => {
                self.weight(node, filled(table, &held, None), filled(entry, &held, None));
            }
        }
    }

    /// A name like the one that is wanted, which nothing else has or looks like; says so in the report where
    /// there is none. Equal in every attempt.
    fn name(&mut self, kind: &'static str, wanted: &str, node: &'a Node) -> Option<String> {
        if is_placeholder(wanted) || (kind == CONDITION && wanted.contains('{')) {
            let reason = "a placeholder stands in its name that nobody filled in";
            self.left(node, reason, "let the tool that should have filled it in run first");
            return None;
        }
        let name = self.names.entry(kind).or_default().fresh(wanted);
        if let Some(why) = self.refused.get(&(kind, name.clone())) {
            let reason = format!("the compiler refuses {kind} {name}: {why}");
            self.left(node, reason, "change the value, or its line in the mapping");
            return None;
        }
        let limit = match kind {
            PARAM => PARAM_COUNT_MAX,
            _ => CONDITION_COUNT_MAX,
        };
        if self.counts.get(kind).is_some_and(|count| *count >= limit) {
            let reason = format!("a rule set has at most {limit} of {kind}");
            self.left(node, reason, "divide the document, each part for a rule set of its own");
            return None;
        }
        Some(name)
    }

    /// Says that a value is in the rules; under another name than its own where that cannot be one.
    fn carried(&mut self, node: &'a Node, name: &str, wanted: &str, to: String) {
        if name == word(wanted) && wanted.is_ascii() {
            return self.marks.carried_leaves(node, &to);
        }
        let reason = format!(
            "{:?} is taken, or cannot be a name as it stands",
            wanted.chars().take(60).collect::<String>()
        );
        let hint = format!("let the game ask for `{name}`, or give it another name in the mapping");
        self.marks.adapted(node, to, reason, hint);
    }

    fn make(&mut self, kind: &'static str, text: String) {
        self.made.push((kind, text));
        *self.counts.entry(kind).or_default() += 1;
    }

    fn param(&mut self, node: &'a Node, what: &What, held: &[String]) {
        let What::Param { name, ty, is_list, range, ends, unit, doc } = what else { return };
        let one = |node| literal(node, *ty, range.as_ref());
        let (type_name, literal) = if *is_list {
            let items: Result<Vec<_>, _> = node.list().iter().map(one).collect();
            (
                format!("list({})", word_of(*ty)),
                items.map(|items| format!("[{}]", items.join(", "))),
            )
        } else {
            (word_of(*ty).to_owned(), one(node))
        };
        let literal = match literal {
            Ok(literal) => literal,
            Err(reason) => {
                return self.left(node, reason, "mend the value, or its line in the mapping");
            }
        };
        let wanted = filled(name, held, None);
        let Some(name) = self.name(PARAM, &wanted, node) else { return };
        let mut text =
            format!("param \"{name}\" {{\n  type = {type_name}\n  default = {literal}\n");
        if let Some((low, high)) = range {
            let end = |exact: &Exact| number(*exact, *ty).unwrap_or_default();
            text.push_str(&format!("  range = [{}, {}]\n", end(low), end(high)));
        }
        if let Some((low, high)) = ends {
            text.push_str(&format!("  range = [{}, {}]\n", quoted(low), quoted(high)));
        }
        for (key, value) in [("unit", unit), ("doc", doc)] {
            if let Some(value) = value {
                text.push_str(&format!("  {key} = {}\n", quoted(&filled(value, held, None))));
            }
        }
        text.push_str("  external = true\n}\n\n");
        self.make(PARAM, text);
        self.carried(node, &name, &wanted, format!("param {name} = {literal:.200}"));
    }

    fn weight(&mut self, node: &'a Node, table: String, item: String) {
        let exact = number_of(node).and_then(|text| Exact::parse(text).ok());
        let Some(exact) = exact.filter(|exact| exact.units(exact.scale()).is_some_and(|n| n > 0))
        else {
            let shown: String = node.canonical().chars().take(40).collect();
            let reason = format!("{shown} is no weight: a number above 0 with at most 30 digits");
            return self.left(node, reason, "mend it; an entry without weight never falls");
        };
        if let Some(reason) = no_id(&item).or_else(|| no_id(&table)) {
            return self.left(node, reason, "mend the key, or name the item in the mapping");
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

    /// Loot tables of the weights. Weights with decimals grow by one power of ten for the table.
    fn tables(&mut self) {
        for (called, weights) in std::mem::take(&mut self.weights) {
            let scale = weights.iter().map(|weight| weight.exact.scale()).max().unwrap_or(0);
            let units: Vec<Option<u64>> = weights
                .iter()
                .map(|weight| weight.exact.units(scale).and_then(|n| u64::try_from(n).ok()))
                .collect();
            let sum = units.iter().try_fold(0_u64, |sum, units| sum.checked_add((*units)?));
            if sum.is_none_or(|sum| sum > WEIGHT_SUM_MAX) {
                for weight in weights {
                    let reason = format!(
                        "with all their decimals the weights of {called} exceed {WEIGHT_SUM_MAX}"
                    );
                    self.left(weight.node, reason, "divide them, or write fewer decimals");
                }
                continue;
            }
            let is_taken = self.table_names.find(&called).is_some();
            let (name, id) = self.table_names.claim(&called);
            let entry = |(weight, units): (&Weight<'_>, &Option<u64>)| Entry {
                gives: Gives::Item(weight.item.clone()),
                weight: *units,
                chance: None,
                count: (1, 1),
                when: None,
                fields: Vec::new(),
            };
            let entries = weights.iter().zip(&units).map(entry).collect();
            let table =
                Table { name: name.clone(), id, rolls: (1, 1), entries, ..Table::default() };
            let divided = source::divided(table, &mut |wanted| self.table_names.fresh(wanted));
            if let Err(reason) = divided.and_then(|tables| self.add_tables(&tables)) {
                let hint = "change the value, or its line in the mapping";
                weights.iter().for_each(|weight| self.left(weight.node, &reason, hint));
                continue;
            }
            for (weight, units) in weights.iter().zip(units) {
                let units = units.unwrap_or(1);
                let to = format!("loot_table {name}: item {}, weight = {units}", weight.item);
                match scale {
                    0 if !is_taken => self.marks.carried(weight.node, to),
                    _ if is_taken => {
                        let reason = format!("a loot_table is called {called} already");
                        self.marks.adapted(
                            weight.node,
                            to,
                            reason,
                            "let the game ask for the new name",
                        );
                    }
                    scale => {
                        let reason = format!(
                            "weights are whole: all of this table are multiplied by 10^{scale}"
                        );
                        self.marks.adapted(weight.node, to, reason, "nothing");
                    }
                }
            }
        }
    }

    /// The `ruleset` block, and what conditions ask about; nothing where all of it is there.
    fn head(&self, target: &Target) -> Option<String> {
        let mut text = String::new();
        for (name, values) in &self.mapping.enums {
            if !self.beside.has("enum", name) {
                let values: Vec<String> =
                    values.iter().map(|value| format!("\"{value}\"")).collect();
                let values = values.join(", ");
                text.push_str(&format!("enum \"{name}\" {{ values = [{values}] }}\n\n"));
            }
        }
        if let Some((name, fields)) = &self.mapping.trigger
            && !self.beside.has("trigger", name)
        {
            let fields: Vec<_> =
                fields.iter().map(|(name, ty)| (name.clone(), ty.clone(), None)).collect();
            source::trigger(&mut text, name, &fields);
        }
        // With its origin, so that the next import of the same document replaces it.
        let origin = match text.is_empty() {
            true => String::new(),
            false => format!("# From {}.\n\n", source::remark(&self.document.path)),
        };
        let mut head = String::new();
        if !self.beside.has_head() {
            source::ruleset(&mut head, &target.ruleset, &target.context);
        }
        let whole = format!("{origin}{head}{text}");
        (!whole.is_empty()).then_some(whole)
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
        items(self.document, &self.marks, "no line of the mapping fits it", &mut report.items);
        // A line that fits nothing is most likely a mistake in its path.
        for line in self.mapping.lines.iter().filter(|line| !self.used.contains(&line.index)) {
            report.items.push(Item {
                path: self.mapping.path.clone(),
                line: line.node.place.line,
                column: line.node.place.column,
                pointer: format!("/map/{}", line.index),
                value: line.node.canonical().chars().take(200).collect(),
                fate: Fate::LeftOut,
                to: None,
                reason: Some("this line of the mapping decides about no value".to_owned()),
                hint: Some("check its path, and the lines before it".to_owned()),
                effect: Some(Effect::Nothing),
            });
        }
        report.arrange();
        Imported { files, report }
    }
}

/// A template with `{1}`, `{2}` … for what wildcards stand for, and `{key}` for a value beside.
fn filled(template: &str, held: &[String], of: Option<&Node>) -> String {
    let mut text = template.to_owned();
    for (index, value) in held.iter().enumerate() {
        text = text.replace(&format!("{{{}}}", index + 1), value);
    }
    for (key, value) in of.map_or(&[][..], Node::entries) {
        if let Some(value) = value.text() {
            text = text.replace(&format!("{{{key}}}"), value);
        }
    }
    text
}

fn word_of(ty: Ty) -> &'static str {
    match ty {
        Ty::Bool => "bool",
        Ty::Int => "int",
        Ty::Decimal => "decimal",
        Ty::Duration => "duration",
        Ty::Text => "text",
    }
}

/// A number, in quotes or without: many tools write all values in quotes.
fn number_of(node: &Node) -> Option<&str> {
    node.number().or_else(|| node.text().filter(|text| Exact::parse(text).is_ok()))
}

/// A number as a literal of a type.
fn number(exact: Exact, ty: Ty) -> Result<String, String> {
    match ty {
        Ty::Int => exact.whole().map(|n| n.to_string()).ok_or_else(|| {
            let reason = "is no int: whole numbers of 64 bits";
            reason.to_owned()
        }),
        _ if exact.scale() > 6 => Err(format!("has {} decimals, limit 6", exact.scale())),
        _ => match exact.units(6).filter(|units| i64::try_from(*units).is_ok()) {
            Some(units) => Ok(decimal(units)),
            None => Err("is too large for a decimal".to_owned()),
        },
    }
}

/// A value as a literal of a parameter, within its range.
fn literal(node: &Node, ty: Ty, range: Option<&(Exact, Exact)>) -> Result<String, String> {
    let shown: String = node.canonical().chars().take(60).collect();
    match (ty, &node.value) {
        (Ty::Bool, Value::Bool(yes)) => Ok(yes.to_string()),
        (Ty::Bool, Value::Text(text))
            if ["yes", "no", "on", "off"].contains(&text.to_lowercase().as_str()) =>
        {
            Err(format!("{shown} is a text in YAML 1.2; write true or false"))
        }
        (Ty::Duration, Value::Text(text)) => {
            parse_duration(text).map(|_| quoted(text)).map_err(|error| error.to_string())
        }
        (Ty::Text, Value::Bool(_)) => Ok(string(&shown)),
        (Ty::Text, Value::Text(text) | Value::Number(text)) => match string(text) {
            literal if literal.len() <= STRING_BYTES_MAX => Ok(literal),
            _ => Err(format!("the text exceeds {STRING_BYTES_MAX} bytes; put it in a plain file")),
        },
        (Ty::Int | Ty::Decimal, _) if number_of(node).is_some() => {
            let text = number_of(node).unwrap_or("");
            let exact = Exact::parse(text).map_err(|error| format!("{shown} is {error}"))?;
            let literal = number(exact, ty).map_err(|reason| format!("{shown} {reason}"))?;
            let six = |exact: &Exact| exact.units(6);
            if let Some((low, high)) = range
                && !(six(low) <= six(&exact) && six(&exact) <= six(high))
            {
                let end = |exact: &Exact| number(*exact, ty).unwrap_or_default();
                return Err(format!("{shown} is outside {} to {}", end(low), end(high)));
            }
            Ok(literal)
        }
        _ => Err(format!("{shown} is no {}", word_of(ty))),
    }
}
