//! The inputs that an analysis has read, kept so that a rename can be checked against them.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::sync::Arc;

use crate::data::{FileSet, Files, Grid, Inputs, Problem, TableSource};

/// The inputs that can contain names. It supplies no plain files.
#[derive(Default)]
pub(super) struct Recorded {
    tables: BTreeMap<TableSource, Result<Arc<Grid>, Problem>>,
    /// [`Files::params`] by block.
    params: BTreeMap<String, BTreeMap<String, Problem>>,
}

impl Inputs for Recorded {
    fn table(&self, from: &str, sheet: Option<&str>) -> Result<Arc<Grid>, Problem> {
        self.table_source(&TableSource::new(from, sheet))
    }

    fn table_source(&self, source: &TableSource) -> Result<Arc<Grid>, Problem> {
        let known = self.tables.get(source).cloned();
        known.unwrap_or_else(|| Err(Problem::error(&source.from, "the file has not been read")))
    }

    fn files(&self, set: &FileSet) -> Files {
        Files {
            params: self.params.get(&set.name).cloned().unwrap_or_default(),
            ..Files::default()
        }
    }
}

/// Forwards to other inputs, and records them.
pub(super) struct Recorder<'a> {
    pub(super) inputs: &'a dyn Inputs,
    pub(super) recorded: RefCell<Recorded>,
}

impl Inputs for Recorder<'_> {
    fn table(&self, from: &str, sheet: Option<&str>) -> Result<Arc<Grid>, Problem> {
        self.table_source(&TableSource::new(from, sheet))
    }

    fn table_source(&self, source: &TableSource) -> Result<Arc<Grid>, Problem> {
        let grid = self.inputs.table_source(source);
        self.recorded.borrow_mut().tables.insert(source.clone(), grid.clone());
        grid
    }

    fn files(&self, set: &FileSet) -> Files {
        let files = self.inputs.files(set);
        self.recorded.borrow_mut().params.insert(set.name.clone(), files.params.clone());
        files
    }
}
