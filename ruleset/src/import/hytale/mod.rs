//! Hytale's drop lists (`Server/Drops/**/*.json`). Each becomes a loot table with the list's id.

mod container;

use std::collections::BTreeMap;

use super::document::{Document, Node};
use super::drops::Drops;
use super::existing::{Existing, RULESET_STEM};
use super::generated::{self, ATTEMPT_COUNT_MAX};
use super::naming::{id_error, short_name};
use super::report::{Effect, Marks, Report, items};
use super::source::{self, Table};
use super::table_names::TableNames;
use super::{ImportError, Imported, Input, Target, validate};
use crate::lang::limits::TABLE_DEPTH_MAX;
use crate::lang::{SUFFIX, Source};
use container::{Reader, Visits};

/// Maximum number of lists that each get their own file. Beyond it, lists share files, because a rule set has
/// at most 1,024 files.
const SEPARATE_COUNT_MAX: usize = 900;

/// Imports Hytale drop lists into a rule set that already has the files `found`. An input's id is its file name
/// without the extension.
///
/// # Errors
/// [`ImportError`]. A list that cannot be converted is not an error; it is in the report.
pub fn hytale(
    inputs: &[Input],
    target: &Target,
    found: &[Source],
) -> Result<Imported, ImportError> {
    validate(inputs, target)?;
    let documents = parse(inputs)?;
    let shared_origin = (inputs.len() > SEPARATE_COUNT_MAX).then(|| common_pattern(inputs));
    let paths = inputs.iter().map(|input| input.path.as_str());
    let origins: Vec<&str> = paths.chain(shared_origin.as_deref()).collect();
    let existing = Existing::new(found, &origins, target)?;
    let mut rejected = BTreeMap::new();
    for _ in 0..ATTEMPT_COUNT_MAX {
        let mut converter = Converter {
            documents: &documents,
            rejected: rejected.clone(),
            names: existing.table_names(),
            in_progress: Vec::new(),
            lists: BTreeMap::new(),
        };
        documents.keys().for_each(|id| converter.names.reserve(id));
        documents.iter().for_each(|(id, document)| converter.convert(id, document));
        let mut files = converter.files(&existing, target, shared_origin.as_deref());
        let Some(rejection) = generated::format_and_check(&mut files, &existing) else {
            files.sort();
            return Ok(Imported { files, report: converter.report() });
        };
        let before = rejected.len();
        for (id, list) in &converter.lists {
            let error =
                |table: &Table| rejection.declarations.get(&(generated::TABLE, table.name.clone()));
            rejected.extend(list.tables.iter().find_map(error).map(|error| (*id, error.clone())));
        }
        if rejected.len() == before {
            return Err(rejection.into_error());
        }
    }
    Err(ImportError::Unsound { first: rejected.into_values().next().unwrap_or_default() })
}

fn parse(inputs: &[Input]) -> Result<BTreeMap<&str, Document>, ImportError> {
    let (mut documents, mut errors) = (BTreeMap::new(), Vec::new());
    for Input { path, id, text } in inputs {
        match Document::json(path, text).map(|document| documents.insert(id.as_str(), document)) {
            Ok(None) => {}
            Ok(Some(Document { path: first, .. })) => {
                return Err(ImportError::Twice { id: id.clone(), first, second: path.clone() });
            }
            Err(error) => errors.push(error),
        }
    }
    if errors.is_empty() { Ok(documents) } else { Err(ImportError::Unreadable(errors)) }
}

/// Returns a glob for the folder that holds all inputs, such as `Server/Drops/*`.
fn common_pattern(inputs: &[Input]) -> String {
    let first = inputs.first().map_or("", |input| &input.path);
    let mut folders = first.rmatch_indices(['/', '\\']).map(|(at, _)| &first[..=at]);
    let folder = folders.find(|folder| inputs.iter().all(|input| input.path.starts_with(folder)));
    format!("{}*", folder.unwrap_or(""))
}

/// A converted drop list.
struct List<'a> {
    document: &'a Document,
    marks: Marks,
    /// The list's root table comes first. Empty if the list is omitted.
    tables: Vec<Table>,
    visits: Visits<'a>,
}

struct Converter<'a> {
    documents: &'a BTreeMap<&'a str, Document>,
    /// The compiler's error for each list that it rejected in an earlier attempt.
    rejected: BTreeMap<&'a str, String>,
    names: TableNames,
    /// The chain of references that is being converted.
    in_progress: Vec<&'a str>,
    lists: BTreeMap<&'a str, List<'a>>,
}

impl<'a> Converter<'a> {
    fn convert(&mut self, id: &'a str, document: &'a Document) {
        if self.lists.contains_key(id) {
            return;
        }
        let marks = Marks::of(document);
        let mut list = List { document, marks, tables: Vec::new(), visits: Visits::default() };
        if let Some((reason, hint)) = self.skip_reason(id, &document.root) {
            list.marks.omitted(&document.root, Effect::Odds, reason, hint);
        } else {
            let (name, own_id) = self.names.claim(id);
            self.in_progress.push(id);
            let (drops, visits) = Reader {
                marks: &mut list.marks,
                destination: format!("loot_table {name}"),
                resolve: &mut |other| self.resolve(other),
            }
            .list(&document.root);
            self.in_progress.pop();
            // An empty table would hide that the list's content was lost.
            if drops != Drops::Nothing || !list.marks.has_lost_odds() {
                (list.tables, list.visits) =
                    (drops.into_tables(&name, own_id, &mut self.names), visits);
            }
        }
        self.lists.insert(id, list);
    }

    /// Returns the reason and hint if the whole list must be omitted.
    fn skip_reason(&self, id: &str, root: &Node) -> Option<(String, &'static str)> {
        let is_empty = root.is_map() && root.entries().iter().all(|(key, _)| key.starts_with('$'));
        if !is_empty && root.get("Container").or(root.get("Parent")).is_none() {
            let hint = "for other formats, use `cairn import minecraft` or `cairn import values`";
            Some(("it is not a Hytale drop list: it has no `Container`".to_owned(), hint))
        } else if let Some(error) = self.rejected.get(id) {
            Some((format!("its loot table does not compile: {error}"), "simplify the list"))
        } else if self.names.find(id).is_some() {
            let hint = "remove that table, or pass the same path as in the import that wrote it";
            Some((format!("the rule set already has a loot table `{id}`"), hint))
        } else {
            id_error(id).map(|reason| (reason.to_owned(), "rename the file"))
        }
    }

    /// The table of a referenced list, and the lists that it refers to in turn.
    fn resolve(&mut self, id: &'a str) -> Result<(String, Visits<'a>), String> {
        let Some(document) = self.documents.get(id) else {
            let name =
                self.names.find(id).ok_or("the list is neither imported nor in the rule set")?;
            return Ok((name.to_owned(), Visits::default()));
        };
        if self.in_progress.contains(&id) {
            return Err("the lists refer to each other in a cycle".to_owned());
        }
        if self.in_progress.len() >= TABLE_DEPTH_MAX as usize {
            return Err(format!("references are nested deeper than {TABLE_DEPTH_MAX}"));
        }
        self.convert(id, document);
        let list = &self.lists[id];
        let table = list.tables.first().ok_or("the referenced list is left out")?;
        Ok((table.name.clone(), list.visits.clone()))
    }

    fn files(
        &self,
        existing: &Existing<'_>,
        target: &Target,
        shared_origin: Option<&str>,
    ) -> Vec<Source> {
        let (mut files, mut names) = (Vec::new(), existing.file_names());
        if let Some(origin) = shared_origin {
            let texts = self.lists.values().flat_map(|list| &list.tables).map(Table::text);
            files = generated::files(texts, origin, "drops", &mut names);
        } else {
            for List { document, tables, .. } in self.lists.values() {
                let Some(own) = tables.first() else { continue };
                let texts = tables.iter().map(Table::text);
                files.extend(generated::files(
                    texts,
                    &document.path,
                    &short_name(&own.name),
                    &mut names,
                ));
            }
        }
        if !existing.has_ruleset_block() {
            let mut text = String::new();
            source::ruleset(&mut text, &target.ruleset, &target.context);
            files.push(Source { name: format!("{RULESET_STEM}{SUFFIX}"), text });
        }
        files
    }

    fn report(&self) -> Report {
        let mut report = Report::default();
        for List { document, marks, tables, .. } in self.lists.values() {
            items(document, marks, "the importer does not recognize this field", &mut report.items);
            report.table_count += tables.len();
            if tables.is_empty() {
                report.missing.push(document.path.clone());
            }
        }
        report.sort();
        report
    }
}
