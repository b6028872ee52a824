//! The assignment of declarations to files, and the fields of triggers.

use std::collections::{BTreeMap, BTreeSet};

use super::{Carry, Files};
use crate::import::Input;
use crate::import::document::Node;
use crate::import::naming::{Naming, bare, part};
use crate::import::source::{self, Gives, Rule, Table};
use crate::lang::limits::{FIELD_COUNT_MAX, TRIGGER_COUNT_MAX};
use crate::lang::{self, FormatError, Source};

/// Bytes of a file that holds several documents; its syntax tree has room for more than that.
const FILE_TEXT_BYTES_MAX: usize = 16 << 10;

/// A file that was made.
pub(super) struct File {
    pub(super) source: Source,
    /// Where each document begins in it.
    pub(super) parts: Vec<(usize, usize)>,
}

impl File {
    /// The document that a place belongs to.
    pub(super) fn owner(&self, at: usize) -> Option<usize> {
        self.parts.iter().rev().find(|(start, _)| *start <= at).map(|(_, document)| *document)
    }
}

impl Carry<'_> {
    /// By table: the fields that its entries and those of all tables below it ask.
    fn needed(&self) -> BTreeMap<&str, BTreeSet<&str>> {
        let by_name: BTreeMap<&str, &Table> =
            self.made.iter().map(|(_, table)| (table.name.as_str(), table)).collect();
        let mut needed: BTreeMap<&str, BTreeSet<&str>> = BTreeMap::new();
        for start in by_name.keys() {
            let (mut seen, mut open) = (BTreeSet::from([*start]), vec![*start]);
            let mut fields = BTreeSet::new();
            while let Some(table) = open.pop() {
                for entry in by_name.get(table).map_or(&[][..], |table| &table.entries) {
                    fields.extend(entry.fields.iter().map(String::as_str));
                    if let Gives::Table(inner) = &entry.gives
                        && seen.insert(inner)
                    {
                        open.push(inner);
                    }
                }
            }
            needed.insert(start, fields);
        }
        needed
    }

    /// Everything that was made, but for the `ruleset` block.
    pub(super) fn files(
        &self,
        inputs: &[&Input],
        ruled: &[Vec<(Rule, BTreeSet<String>)>],
        is_triggered: bool,
    ) -> Files {
        let needed = self.needed();
        let mut shelf = Shelf { names: self.beside.file_names(), files: Vec::new(), group: None };
        let mut triggers = BTreeMap::new();
        if !is_triggered {
            for (name, fields, tables) in self.shared(&needed) {
                let text = self.trigger(&name, &fields);
                shelf.add("triggers", None, &lang::format(&text).unwrap_or(text));
                triggers.extend(tables.into_iter().map(|table| (table, name.clone())));
            }
        }
        let mut tables: Vec<Vec<&Table>> = vec![Vec::new(); self.documents.len()];
        for (of, table) in &self.made {
            tables[*of].push(table);
            if is_triggered && table.id.is_some() && !needed[table.name.as_str()].is_empty() {
                triggers.insert(table.name.as_str(), self.names[*of].clone());
            }
        }
        let mut refused = Vec::new();
        for (index, tables) in tables.iter_mut().enumerate() {
            // The whole comes before its parts.
            tables.sort_by(|a, b| a.name.cmp(&b.name));
            let rules = &ruled[index];
            if tables.is_empty() && rules.is_empty() {
                continue;
            }
            let text = self.section(index, tables, rules, &needed, &triggers, is_triggered);
            let group = match is_triggered {
                true => self.names[index].clone(),
                // Those of one folder stand together.
                false => part(bare(&inputs[index].id).split('/').next().unwrap_or("")),
            };
            match lang::format(&text) {
                Ok(text) => shelf.add(&group, Some(index), &text),
                Err(error) => refused.push((index, refusal(&error))),
            }
        }
        Files { files: shelf.files, rule_count: 0, refused }
    }

    /// What one document became.
    fn section(
        &self,
        index: usize,
        tables: &[&Table],
        rules: &[(Rule, BTreeSet<String>)],
        needed: &BTreeMap<&str, BTreeSet<&str>>,
        triggers: &BTreeMap<&str, String>,
        is_triggered: bool,
    ) -> String {
        let (name, document) = (&self.names[index], &self.documents[index]);
        let kind = document.root.get("type").and_then(Node::text).unwrap_or("loot table");
        let from = source::remark(&format!("{} ({kind})", document.path));
        let mut out = format!("# From {from}.\n\n");
        let asks = tables.iter().filter(|table| triggers.contains_key(table.name.as_str()));
        let mut rolled: Vec<&str> = asks.map(|table| table.name.as_str()).collect();
        if is_triggered && !(rules.is_empty() && rolled.is_empty()) {
            let mut fields: BTreeSet<&str> = BTreeSet::new();
            for (rule, own) in rules {
                fields.extend(own.iter().map(String::as_str));
                rolled.extend(rule.tables.iter().filter_map(|gives| match gives {
                    Gives::Table(table) => Some(table.as_str()),
                    _ => None,
                }));
            }
            fields.extend(rolled.iter().filter_map(|table| needed.get(table)).flatten());
            out.push_str(&self.trigger(name, &fields));
        }
        for table in tables {
            let mut labels = Naming::default();
            let on = triggers.get(table.name.as_str()).cloned();
            let table = Table { on, ..(*table).clone() };
            source::table(&mut out, &table, |wanted| labels.fresh(wanted));
        }
        for (rule, _) in rules {
            source::rule(&mut out, rule, name);
        }
        out
    }

    fn trigger(&self, name: &str, fields: &BTreeSet<&str>) -> String {
        let typed = |field: &&str| {
            let (ty, remark) = self.types.get(*field).cloned().unwrap_or_default();
            ((*field).to_owned(), ty, remark)
        };
        let fields: Vec<_> = fields.iter().map(typed).collect();
        let mut out = String::new();
        source::trigger(&mut out, name, &fields);
        out
    }

    /// Triggers for tables that games roll by their ids: name, fields, and whose they are. Tables that ask the same
    /// share one, called after what it asks; where that would be too many, others share one, too.
    fn shared<'n>(
        &self,
        needed: &BTreeMap<&'n str, BTreeSet<&'n str>>,
    ) -> Vec<(String, BTreeSet<&'n str>, Vec<&'n str>)> {
        let rolled: BTreeSet<&str> = (self.made.iter())
            .filter(|(_, table)| table.id.is_some())
            .map(|(_, table)| table.name.as_str())
            .collect();
        let mut sets: BTreeMap<&BTreeSet<&str>, Vec<&str>> = BTreeMap::new();
        for (table, fields) in needed.iter().filter(|(table, _)| rolled.contains(**table)) {
            // With more than a trigger may have, the table does not compile, and is listed with that.
            if (1..=FIELD_COUNT_MAX).contains(&fields.len()) {
                sets.entry(fields).or_default().push(*table);
            }
        }
        let is_crowded = sets.len() > TRIGGER_COUNT_MAX / 2;
        let mut groups: Vec<(BTreeSet<&str>, Vec<&str>)> = Vec::new();
        for (fields, tables) in sets {
            let last = groups
                .last_mut()
                .filter(|(held, _)| is_crowded && held.union(fields).count() <= FIELD_COUNT_MAX);
            match last {
                Some((held, of)) => {
                    held.extend(fields);
                    of.extend(tables);
                }
                None => groups.push((fields.clone(), tables)),
            }
        }
        let mut names = self.beside.naming(&["trigger"]);
        let named = groups.into_iter().map(|(fields, tables)| {
            let words: Vec<&str> = fields.iter().copied().collect();
            (names.fresh(&part(&words.join("_"))), fields, tables)
        });
        named.collect()
    }
}

/// Files as they fill up.
struct Shelf {
    names: Naming,
    files: Vec<File>,
    /// What the last file holds.
    group: Option<String>,
}

impl Shelf {
    /// Adds a formatted text to the last file, when it holds the same group and has room, else to a new one.
    fn add(&mut self, group: &str, document: Option<usize>, text: &str) {
        let goes_on = self.group.as_deref() == Some(group);
        let last = self.files.last_mut();
        let last = last
            .filter(|file| goes_on && file.source.text.len() + text.len() <= FILE_TEXT_BYTES_MAX);
        let file = match last {
            Some(file) => {
                file.source.text.push('\n');
                file
            }
            None => {
                let name = format!("{}{}", self.names.fresh(group), lang::SUFFIX);
                let source = Source { name, text: String::new() };
                self.files.push(File { source, parts: Vec::new() });
                self.group = Some(group.to_owned());
                let Some(file) = self.files.last_mut() else { return };
                file
            }
        };
        file.parts.extend(document.map(|document| (file.source.text.len(), document)));
        file.source.text.push_str(text);
    }
}

/// The words for a text that does not parse: it is over a limit of the language.
fn refusal(error: &FormatError) -> String {
    match error {
        FormatError::Syntax(found) => {
            found.first().map_or_else(|| error.to_string(), |found| found.message.clone())
        }
        _ => error.to_string(),
    }
}
