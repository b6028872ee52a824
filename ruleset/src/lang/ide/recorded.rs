//! The table sources that an analysis has read, kept so that a rename can be checked against them.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::sync::Arc;

use crate::data::{FileSet, Files, Grid, Inputs, Problem};

/// Table sources by path and sheet. It supplies no plain files, because no rename affects them.
#[derive(Default)]
pub(super) struct RecordedTables(BTreeMap<(String, Option<String>), Result<Arc<Grid>, Problem>>);

impl Inputs for RecordedTables {
    fn table(&self, from: &str, sheet: Option<&str>) -> Result<Arc<Grid>, Problem> {
        let known = self.0.get(&(from.to_owned(), sheet.map(str::to_owned)));
        known.cloned().unwrap_or_else(|| Err(Problem::error(from, "the file has not been read")))
    }

    fn files(&self, _: &FileSet) -> Files {
        Files::default()
    }
}

/// Forwards to other inputs, and records the table sources.
pub(super) struct Recorder<'a> {
    pub(super) inputs: &'a dyn Inputs,
    pub(super) recorded: RefCell<RecordedTables>,
}

impl Inputs for Recorder<'_> {
    fn table(&self, from: &str, sheet: Option<&str>) -> Result<Arc<Grid>, Problem> {
        let grid = self.inputs.table(from, sheet);
        let key = (from.to_owned(), sheet.map(str::to_owned));
        self.recorded.borrow_mut().0.insert(key, grid.clone());
        grid
    }

    fn files(&self, set: &FileSet) -> Files {
        self.inputs.files(set)
    }
}
