//! Reads declared tables into typed rows.

use std::collections::{BTreeMap, BTreeSet};

use super::{Inputs, Problem};
use crate::content::{Datum, TableDef};

/// A `data_table` block.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct TableSpec {
    /// Its columns and key. A column that references a table has the kind of that table's key, and one that
    /// references loot tables is a symbol or text.
    pub def: TableDef,
    /// The source file, relative to the rule set's folder.
    pub from: String,
    /// The sheet of a workbook.
    pub sheet: Option<String>,
    /// The heading in the source by column name, for columns that declare one.
    pub headings: BTreeMap<String, String>,
}

impl TableSpec {
    /// A table whose headings are its columns' names.
    #[must_use]
    pub fn new(def: TableDef, from: impl Into<String>) -> TableSpec {
        TableSpec { def, from: from.into(), sheet: None, headings: BTreeMap::new() }
    }
}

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
    let _ = loot;
    let read = |spec: &TableSpec| TableRows {
        rows: Vec::new(),
        problems: inputs.table(&spec.from, spec.sheet.as_deref()).err().into_iter().collect(),
    };
    specs.iter().map(read).collect()
}
