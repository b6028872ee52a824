//! The assignment of declarations to files, and the fields of triggers.

use std::collections::{BTreeMap, BTreeSet};

use super::{Converter, Files};
use crate::import::Input;
use crate::import::document::Node;
use crate::import::naming::{NameAllocator, bare, short_name};
use crate::import::source::{self, Payout, Rule, Table};
use crate::lang::limits::{FIELD_COUNT_MAX, TRIGGER_COUNT_MAX};
use crate::lang::{self, FormatError, Source};

/// Maximum size of a file shared by several documents, which keeps its syntax tree within the limit.
const FILE_TEXT_BYTES_MAX: usize = 16 << 10;

pub(super) struct File {
    pub(super) source: Source,
    /// The start offset and index of each document in the file.
    pub(super) parts: Vec<(usize, usize)>,
}

impl File {
    /// Returns the document that produced the byte offset `at`.
    pub(super) fn owner(&self, at: usize) -> Option<usize> {
        self.parts.iter().rev().find(|(start, _)| *start <= at).map(|(_, document)| *document)
    }
}

impl Converter<'_> {
    /// Returns the trigger fields that each table reads, directly or through nested tables.
    fn needed_fields(&self) -> BTreeMap<&str, BTreeSet<&str>> {
        let by_name: BTreeMap<&str, &Table> =
            self.generated.iter().map(|(_, table)| (table.name.as_str(), table)).collect();
        let mut needed: BTreeMap<&str, BTreeSet<&str>> = BTreeMap::new();
        for start in by_name.keys() {
            let (mut seen, mut open) = (BTreeSet::from([*start]), vec![*start]);
            let mut fields = BTreeSet::new();
            while let Some(table) = open.pop() {
                for entry in by_name.get(table).map_or(&[][..], |table| &table.entries) {
                    fields.extend(entry.fields.iter().map(String::as_str));
                    if let Payout::Table(inner) = &entry.payout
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

    /// Renders all generated declarations except the `ruleset` block.
    pub(super) fn files(
        &self,
        inputs: &[&Input],
        by_document: &[Vec<(Rule, BTreeSet<String>)>],
        is_triggered: bool,
    ) -> Files {
        let needed = self.needed_fields();
        let mut packer =
            Packer { names: self.existing.file_names(), files: Vec::new(), group: None };
        let mut triggers = BTreeMap::new();
        if !is_triggered {
            for (name, fields, tables) in self.shared_triggers(&needed) {
                let text = self.trigger(&name, &fields);
                packer.add("triggers", None, &lang::format(&text).unwrap_or(text));
                triggers.extend(tables.into_iter().map(|table| (table, name.clone())));
            }
        }
        let mut tables: Vec<Vec<&Table>> = vec![Vec::new(); self.documents.len()];
        for (document, table) in &self.generated {
            tables[*document].push(table);
            if is_triggered && table.id.is_some() && !needed[table.name.as_str()].is_empty() {
                triggers.insert(table.name.as_str(), self.names[*document].clone());
            }
        }
        let mut rejected = Vec::new();
        for (index, tables) in tables.iter_mut().enumerate() {
            // Sorting puts the root table before its subtables.
            tables.sort_by(|a, b| a.name.cmp(&b.name));
            let rules = &by_document[index];
            if tables.is_empty() && rules.is_empty() {
                continue;
            }
            let text = self.section(index, tables, rules, &needed, &triggers, is_triggered);
            let group = match is_triggered {
                true => self.names[index].clone(),
                // Group documents by their top-level folder.
                false => short_name(bare(&inputs[index].id).split('/').next().unwrap_or("")),
            };
            match lang::format(&text) {
                Ok(text) => packer.add(&group, Some(index), &text),
                Err(error) => rejected.push((index, error_message(&error))),
            }
        }
        Files { files: packer.files, rule_count: 0, rejected }
    }

    /// Renders the declarations of one document.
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
        let from = source::comment_text(&format!("{} ({kind})", document.path));
        let mut out = format!("# From {from}.\n\n");
        let conditional = tables.iter().filter(|table| triggers.contains_key(table.name.as_str()));
        let mut rolled: Vec<&str> = conditional.map(|table| table.name.as_str()).collect();
        if is_triggered && !(rules.is_empty() && rolled.is_empty()) {
            let mut fields: BTreeSet<&str> = BTreeSet::new();
            for (rule, own) in rules {
                fields.extend(own.iter().map(String::as_str));
                rolled.extend(rule.tables.iter().filter_map(|payout| match payout {
                    Payout::Table(table) => Some(table.as_str()),
                    _ => None,
                }));
            }
            fields.extend(rolled.iter().filter_map(|table| needed.get(table)).flatten());
            out.push_str(&self.trigger(name, &fields));
        }
        for table in tables {
            let mut labels = NameAllocator::default();
            let on = triggers.get(table.name.as_str()).cloned();
            let table = Table { on, ..(*table).clone() };
            source::table(&mut out, &table, |base| labels.fresh(base));
        }
        for (rule, _) in rules {
            source::rule(&mut out, rule, name);
        }
        out
    }

    fn trigger(&self, name: &str, fields: &BTreeSet<&str>) -> String {
        let typed = |field: &&str| {
            let (ty, comment) = self.types.get(*field).cloned().unwrap_or_default();
            ((*field).to_owned(), ty, comment)
        };
        let fields: Vec<_> = fields.iter().map(typed).collect();
        let mut out = String::new();
        source::trigger(&mut out, name, &fields);
        out
    }

    /// Returns the name, fields and tables of each trigger for tables that games roll by id. Tables that read
    /// the same fields share a trigger named after those fields. If there are too many groups, they are
    /// merged.
    fn shared_triggers<'n>(
        &self,
        needed: &BTreeMap<&'n str, BTreeSet<&'n str>>,
    ) -> Vec<(String, BTreeSet<&'n str>, Vec<&'n str>)> {
        let rolled: BTreeSet<&str> = (self.generated.iter())
            .filter(|(_, table)| table.id.is_some())
            .map(|(_, table)| table.name.as_str())
            .collect();
        let mut sets: BTreeMap<&BTreeSet<&str>, Vec<&str>> = BTreeMap::new();
        for (table, fields) in needed.iter().filter(|(table, _)| rolled.contains(**table)) {
            // A table that exceeds the field limit fails to compile and is reported then.
            if (1..=FIELD_COUNT_MAX).contains(&fields.len()) {
                sets.entry(fields).or_default().push(*table);
            }
        }
        let must_merge = sets.len() > TRIGGER_COUNT_MAX / 2;
        let mut groups: Vec<(BTreeSet<&str>, Vec<&str>)> = Vec::new();
        for (fields, tables) in sets {
            let last = groups.last_mut().filter(|(merged, _)| {
                must_merge && merged.union(fields).count() <= FIELD_COUNT_MAX
            });
            match last {
                Some((merged, members)) => {
                    merged.extend(fields);
                    members.extend(tables);
                }
                None => groups.push((fields.clone(), tables)),
            }
        }
        let mut names = self.existing.naming(&["trigger"]);
        let named = groups.into_iter().map(|(fields, tables)| {
            let words: Vec<&str> = fields.iter().copied().collect();
            (names.fresh(&short_name(&words.join("_"))), fields, tables)
        });
        named.collect()
    }
}

/// Packs sections into files.
struct Packer {
    names: NameAllocator,
    files: Vec<File>,
    /// The group of the last file.
    group: Option<String>,
}

impl Packer {
    /// Appends formatted text to the last file if it has the same group and enough space, or else starts a
    /// file.
    fn add(&mut self, group: &str, document: Option<usize>, text: &str) {
        let same_group = self.group.as_deref() == Some(group);
        let last = self.files.last_mut();
        let last = last.filter(|file| {
            same_group && file.source.text.len() + text.len() <= FILE_TEXT_BYTES_MAX
        });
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

/// Returns the message for generated text that fails to parse because it exceeds a language limit.
fn error_message(error: &FormatError) -> String {
    match error {
        FormatError::Syntax(found) => {
            found.first().map_or_else(|| error.to_string(), |found| found.message.clone())
        }
        _ => error.to_string(),
    }
}
