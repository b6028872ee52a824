//! Reads declared tables, and checks their keys and references.

use std::collections::BTreeSet;
use std::sync::Arc;

use super::cell::{Mismatch, format_raw};
use super::grid::quoted;
use super::headings::{self, Headings};
use super::report::Report;
use super::rows::Rows;
use super::suggestion::did_you_mean;
use super::{Grid, GridRow, Inputs, Problem, TableSpec, omitted};
use crate::content::{Datum, Kind, Reference, TableDef};

/// The outcome of reading one table.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct TableRows {
    /// The rows in the source's order, with one value per column. Empty if the table has errors.
    pub rows: Vec<Vec<Datum>>,
    /// Errors and warnings.
    pub problems: Vec<Problem>,
}

impl TableRows {
    /// Whether any problem is an error.
    #[must_use]
    pub fn has_errors(&self) -> bool {
        self.problems.iter().any(|problem| !problem.is_warning)
    }
}

/// Reads every table, and checks types, ranges, keys and references. The result has one entry per spec, in
/// the same order. `loot` has the names and ids of the loot tables.
#[must_use]
pub fn read_tables(
    specs: &[TableSpec],
    inputs: &dyn Inputs,
    loot: &BTreeSet<String>,
) -> Vec<TableRows> {
    let mut reports: Vec<Report> = specs.iter().map(Report::of).collect();
    let tables: Vec<Option<Table<'_>>> = specs
        .iter()
        .zip(&mut reports)
        .map(|(spec, report)| Table::read(spec, inputs, report))
        .collect();
    for (table, report) in tables.iter().zip(&mut reports) {
        if let Some(table) = table {
            table.check_references(&tables, loot, report);
        }
    }
    let outcome = |(table, report): (Option<Table<'_>>, Report)| TableRows {
        rows: table.filter(|_| !report.has_errors()).map(|table| table.rows).unwrap_or_default(),
        problems: report.finish(),
    };
    tables.into_iter().zip(reports).map(outcome).collect()
}

/// A table whose cells have been read, possibly with errors.
struct Table<'a> {
    def: &'a TableDef,
    parts: Vec<Part<'a>>,
    /// The number of data rows in the sources.
    row_count: usize,
    rows: Vec<Vec<Datum>>,
    /// Indices of the rows that have a valid key, in ascending order of their keys.
    by_key: Vec<usize>,
}

/// One of a table's source files.
struct Part<'a> {
    from: &'a str,
    grid: Arc<Grid>,
    headings: Headings,
    /// Index of its first row in the table.
    start: usize,
}

impl<'a> Table<'a> {
    fn read(spec: &'a TableSpec, inputs: &dyn Inputs, report: &mut Report) -> Option<Table<'a>> {
        let (mut parts, mut rows) = (Vec::new(), Rows::default());
        for from in std::iter::once(&spec.from).chain(&spec.more_files) {
            let grid = inputs.table_source(&spec.source(from));
            let Ok(grid) = grid.map_err(|problem| report.error(problem)) else { continue };
            grid.warnings.iter().for_each(|problem| report.warning(problem.clone()));
            grid.misreads.iter().for_each(|problem| report.misread(problem.clone()));
            let Some(headings) = headings::find(spec, &grid, report) else { continue };
            if let Some(problem) = omitted::warning(spec, &grid, &headings) {
                report.warning(problem);
            }
            let start = rows.count;
            rows.read(spec, &grid, &headings, report)?;
            parts.push(Part { from, grid, headings, start });
        }
        if parts.len() <= spec.more_files.len() {
            return None;
        }
        for (index, problem) in &parts[0].headings.absent {
            if parts.iter().all(|part| part.headings.sources[*index].column.is_none()) {
                report.error(problem.clone());
            }
        }
        let (row_count, rows) = (rows.count, rows.values);
        if row_count == 0 {
            report.warning(parts[0].grid.error("the table has no rows"));
        }
        let key = |row: usize| rows[row].get(spec.def.key).filter(|key| **key != Datum::Empty);
        let mut by_key: Vec<usize> = (0..rows.len()).filter(|row| key(*row).is_some()).collect();
        by_key.sort_by_key(|row| key(*row));
        let table = Table { def: &spec.def, parts, row_count, rows, by_key };
        table.check_keys(report);
        Some(table)
    }

    fn key(&self, row: usize) -> &Datum {
        &self.rows[row][self.def.key]
    }

    /// Whether every row's key is known, so that a value which is not among them is a dangling reference.
    fn has_all_keys(&self) -> bool {
        self.by_key.len() == self.row_count
    }

    fn locate(&self, row: usize) -> (&Part<'a>, GridRow<'_>) {
        let part = &self.parts[self.parts.partition_point(|part| part.start <= row) - 1];
        (part, part.headings.row(&part.grid, row - part.start))
    }

    fn cell_error(
        &self,
        (row, column): (usize, usize),
        report: &mut Report,
        describe: impl FnOnce() -> Mismatch,
    ) {
        let (part, row) = self.locate(row);
        report.row_error(&part.grid, &row, part.headings.sources.get(column), describe);
    }

    fn check_keys(&self, report: &mut Report) {
        for same in self.by_key.chunk_by(|a, b| self.key(*a) == self.key(*b)) {
            for row in &same[1..] {
                self.cell_error((*row, self.def.key), report, || {
                    self.duplicate_error(same[0], *row)
                });
            }
        }
    }

    fn duplicate_error(&self, first: usize, row: usize) -> Mismatch {
        let describe = |index: usize| {
            let column = &self.def.columns[index];
            let value = quoted(&text_of(&column.ty.kind, &self.rows[row][index]));
            if index == self.def.key { value } else { format!("{} {value}", column.name) }
        };
        let key: Vec<String> = self.def.key_columns().into_iter().map(describe).collect();
        let (part, first) = self.locate(first);
        let mut message =
            format!("{} is already the key of {}", key.join(", "), part.grid.row_name(&first));
        if part.start != self.locate(row).0.start {
            message += &format!(" of {}", part.from);
        }
        Mismatch { message, help: Some("give each row its own key".to_owned()) }
    }

    fn check_references(
        &self,
        tables: &[Option<Table<'_>>],
        loot: &BTreeSet<String>,
        report: &mut Report,
    ) {
        for (index, column) in self.def.columns.iter().enumerate() {
            // `None` means that the column references loot tables.
            let target = match &column.references {
                Some(Reference::Loot) => None,
                Some(Reference::Table(name)) => {
                    match tables.iter().flatten().find(|table| table.def.name == *name) {
                        Some(table) if table.has_all_keys() => Some(table),
                        // The target has reported its own errors.
                        _ => continue,
                    }
                }
                _ => continue,
            };
            let exists = |value: &Datum| match (target, value) {
                (Some(table), _) => {
                    table.by_key.binary_search_by(|row| table.key(*row).cmp(value)).is_ok()
                }
                (None, Datum::Text(name)) => loot.contains(name),
                (None, _) => false,
            };
            for (row, values) in self.rows.iter().enumerate() {
                let values = match &values[index] {
                    Datum::Empty => &[],
                    Datum::List(items) => &items[..],
                    value => std::slice::from_ref(value),
                };
                for value in values.iter().filter(|value| !exists(value)) {
                    self.cell_error((row, index), report, || {
                        dangling_error(&text_of(&column.ty.kind, value), target, loot)
                    });
                }
            }
        }
    }
}

fn dangling_error(value: &str, target: Option<&Table<'_>>, loot: &BTreeSet<String>) -> Mismatch {
    let Some(table) = target else {
        let help = did_you_mean(value, loot.iter().map(String::as_str));
        return Mismatch { help, ..Mismatch::new(value, "is not a loot table") };
    };
    let keys = table.by_key.iter().filter_map(|row| match table.key(*row) {
        Datum::Text(key) => Some(key.as_str()),
        _ => None,
    });
    let predicate = format!("is not a key of the table `{}`", table.def.name);
    Mismatch { help: did_you_mean(value, keys), ..Mismatch::new(value, predicate) }
}

fn text_of(kind: &Kind, value: &Datum) -> String {
    match value {
        Datum::Raw(raw) if *kind == Kind::Bool => (*raw != 0).to_string(),
        Datum::Raw(raw) => format_raw(kind, *raw),
        Datum::Text(text) => text.clone(),
        _ => String::new(),
    }
}
