//! A rule set's content: loads its data tables and plain files through [`Inputs`], and encodes them with
//! its targeting and its text and list parameters.

use std::collections::BTreeSet;

use super::content_params::ContentParam;
use super::data_tables::{self, DataTable, Target};
use super::scope::Scope;
use super::{constant, file_sets};
use crate::content::{ContentError, Datum, Draft, FILES_MAX};
use crate::data::{FileSet, Inputs, Problem, TableSpec, read_tables};
use crate::lang::diagnostics::names::{Names, similar};
use crate::lang::session::{At, Session};
use crate::lang::{Code, Diagnostic, Severity};
use crate::limits::BUNDLE_BYTES_MAX;

/// Policy for the files that `data_table` and `files` blocks name.
#[derive(Clone, Copy)]
pub(crate) enum Access<'a> {
    /// Reads the files.
    Read(&'a dyn Inputs),
    /// Reports each block as an error, and also targeting, which the caller would lose.
    Refuse,
    /// Checks only the blocks.
    Skip,
}

#[derive(Default)]
pub(crate) struct Content {
    /// Text and list parameters. Their indices in `Scope::param_names` follow those of `Scope::params`.
    pub(crate) params: Vec<ContentParam>,
    pub(crate) tables: Vec<DataTable>,
    pub(crate) table_names: Names,
    /// Names and ids of the loot tables that cells reference.
    pub(crate) referenced_loot: BTreeSet<String>,
    /// Total number of enum values copied into column and list types.
    pub(crate) enum_copies: usize,
    /// The first block that declares content. Errors about the content as a whole point here.
    pub(crate) first_block: Option<At>,
    /// The files that were loaded.
    draft: Draft,
}

/// Reads the `data_table` and `files` blocks, and loads their sources. Loot tables must have been read.
pub(crate) fn declare(
    session: &mut Session<'_>,
    scope: &mut Scope,
    (tables, files): (&[At], &[At]),
    access: Access<'_>,
) {
    data_tables::declare(session, tables, scope);
    let sets = file_sets::declare(session, files, scope);
    scope.content.first_block = scope.content.first_block.or(scope.targeting.first_block);
    scope.content.draft.set_targeting(scope.targeting.data.clone());
    match access {
        Access::Read(inputs) => {
            load_tables(session, scope, inputs);
            load_files(session, scope, &sets, inputs);
        }
        Access::Refuse => {
            if let Some(at) = scope.targeting.first_block {
                session.error(
                    Code::ImportMissing,
                    at,
                    "values by player or time are content, which this function does not return",
                    "`lang::check` and its variants return only the program",
                    "compile with `lang::compile`, and attach its content to the bundle",
                );
            }
            for &at in tables.iter().chain(files) {
                session.error(
                    Code::ImportMissing,
                    at,
                    "this block needs files that were not given to the compiler",
                    "`lang::check` and its variants see only the rule sources",
                    "compile with `lang::compile` and an `Inputs`, such as `cairn_sources::Folder`",
                );
            }
        }
        Access::Skip => {}
    }
}

/// A string that names a file, a folder or a glob. [`Inputs`] decides whether it may be read.
pub(crate) fn path(session: &mut Session<'_>, at: At, subject: &str) -> Option<String> {
    let path = constant::text(session, at, subject)?;
    if path.is_empty() {
        let (cause, help) = ("it must name files", "write a relative path with `/` separators");
        session.error(Code::WrongShape, at, format!("{subject} is empty"), cause, help);
        return None;
    }
    Some(path)
}

fn load_tables(session: &mut Session<'_>, scope: &mut Scope, inputs: &dyn Inputs) {
    let Content { tables, referenced_loot, .. } = &mut scope.content;
    // References need their targets, so no source is read until all declarations are valid.
    let specs: Option<Vec<TableSpec>> = tables.iter().map(|table| table.spec.clone()).collect();
    let Some(mut specs) = specs.filter(|specs| !specs.is_empty()) else { return };
    specs.iter_mut().for_each(|spec| spec.is_earlier = session.is_earlier);
    let loot = scope.tables.iter().flat_map(|table| table.id.iter().chain([&table.name]));
    let read = read_tables(&specs, inputs, &loot.cloned().collect());
    for ((table, spec), mut read) in tables.iter_mut().zip(&specs).zip(read) {
        let has_errors = read.has_errors();
        if let Some(from) = table.block.value("from") {
            read.problems.into_iter().for_each(|problem| report(session, from, problem));
        }
        if has_errors {
            continue;
        }
        let keys = [spec.def.key_columns(), vec![spec.def.key]].concat();
        read.rows.sort_unstable_by(|a, b| {
            keys.iter().map(|key| a.get(*key)).cmp(keys.iter().map(|key| b.get(*key)))
        });
        for (index, column) in table.columns.iter().enumerate() {
            if column.target == Some(Target::Loot) {
                let cells = read.rows.iter().filter_map(|row| row.get(index));
                cells.for_each(|cell| collect_texts(cell, referenced_loot));
            }
        }
        table.rows = Some(read.rows);
    }
}

fn collect_texts(cell: &Datum, texts: &mut BTreeSet<String>) {
    match cell {
        Datum::Text(text) => texts.extend([text.clone()]),
        Datum::List(items) => items.iter().for_each(|item| collect_texts(item, texts)),
        _ => {}
    }
}

fn load_files(
    session: &mut Session<'_>,
    scope: &mut Scope,
    sets: &[(FileSet, At)],
    inputs: &dyn Inputs,
) {
    let (mut count, mut total_bytes) = (0, 0);
    for (set, from) in sets {
        let loaded = inputs.files(set);
        loaded.problems.into_iter().for_each(|problem| report(session, *from, problem));
        for (name, problem) in loaded.params {
            if let Some(problem) = check_template_param(scope, &name, problem) {
                report(session, *from, problem);
            }
            scope.external.insert(name);
        }
        count += loaded.files.len();
        total_bytes += loaded.files.iter().map(|(_, bytes)| bytes.len()).sum::<usize>();
        if count > FILES_MAX || total_bytes > BUNDLE_BYTES_MAX {
            session.error(
                Code::TooMany,
                *from,
                format!(
                    "with this block there are {count} files of {total_bytes} bytes, limit \
                     {FILES_MAX} files and {BUNDLE_BYTES_MAX} bytes"
                ),
                "every node stores the whole version",
                "leave files out with `exclude`, or split the rule set",
            );
            return;
        }
        let draft = &mut scope.content.draft;
        for path in loaded.templates {
            draft.mark_template(format!("{}/{path}", set.name));
        }
        for (path, bytes) in loaded.files {
            draft.add_file(format!("{}/{path}", set.name), bytes);
        }
    }
}

/// Completes `problem` if templates cannot use the parameter `name`.
fn check_template_param(scope: &Scope, name: &str, mut problem: Problem) -> Option<Problem> {
    let Some(index) = scope.param_names.find(name) else {
        problem.message.push_str(": there is no such parameter");
        return Some(problem.help(match similar(name, scope.param_names.iter()) {
            Some(other) => format!("did you mean `{other}`?"),
            None => format!("declare it in a `param \"{name}\"` block"),
        }));
    };
    if scope.targeted(index).iter().any(|known| !known.when.has_player()) {
        problem.message.push_str(": templates cannot use a parameter that changes with time");
        return Some(problem.help(
            "files are rendered when a version is activated: remove `from`, `until` and `during`, \
             and roll the new value out at that time",
        ));
    }
    let param = scope.content.params.get(index.checked_sub(scope.params.len())?)?;
    problem.message.push_str(": templates cannot use a list");
    param.ty?.is_list.then(|| problem.help("use a parameter of type `text`"))
}

/// Reports a problem in a table source or a plain file at its block's `from`.
fn report(session: &mut Session<'_>, from: At, problem: Problem) {
    let mut diagnostic =
        Diagnostic::error(Code::WrongShape, session.span(from), problem.to_string())
            .cause(
                "the files that this block names are checked before they become part of a version",
            )
            .help(problem.help.as_deref().unwrap_or("correct the file, or this declaration"));
    if problem.is_warning {
        diagnostic.severity = Severity::Warning;
    }
    session.report_problem(diagnostic, problem);
}

impl Content {
    /// Frees the rows and files, which editors do not need.
    pub(crate) fn drop_data(&mut self) {
        self.draft = Draft::default();
        self.tables.iter_mut().for_each(|table| table.rows = None);
    }

    /// Consumes the rows and files, and returns the content stream. It is empty if there is any error.
    pub(crate) fn encode(&mut self, session: &mut Session<'_>) -> Vec<u8> {
        let Some(first) = self.first_block.filter(|_| session.error_count() == 0) else {
            return Vec::new();
        };
        self.stream().unwrap_or_else(|error| {
            session.error(
                Code::TooMany,
                first,
                error.to_string(),
                "the files, tables and parameters of a version are stored together",
                "remove or correct that content, or split the rule set",
            );
            Vec::new()
        })
    }

    fn stream(&mut self) -> Result<Vec<u8>, ContentError> {
        let mut draft = std::mem::take(&mut self.draft);
        // There are no errors, so these fields are `None` only for a skipped table.
        for param in &self.params {
            if let (Some(def), Some(default)) = (&param.def, &param.default) {
                draft.add_param(def.clone(), default, &param.overrides)?;
            }
        }
        for table in &mut self.tables {
            if let (Some(spec), Some(rows)) = (&table.spec, table.rows.take()) {
                draft.add_table(spec.def.clone(), &rows)?;
            }
        }
        draft.encode()
    }
}
