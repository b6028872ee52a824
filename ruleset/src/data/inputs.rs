//! The interface through which the compiler gets files, since it does no I/O itself.

use std::collections::BTreeMap;
use std::sync::Arc;

use super::{Grid, Problem, TableSource};

/// Supplies the files that `data_table` and `files` blocks name. Paths are relative to the rule set's folder.
pub trait Inputs {
    /// The cells of a table source. `sheet` selects a sheet of a workbook.
    ///
    /// # Errors
    /// If the file is missing, malformed or over a limit.
    fn table(&self, from: &str, sheet: Option<&str>) -> Result<Arc<Grid>, Problem>;

    /// The cells of a table source, parsed with its options. The compiler calls this method, so a wrapper must
    /// forward it. The default calls [`Inputs::table`].
    ///
    /// # Errors
    /// As [`Inputs::table`]. The default also fails if the source needs an option to be parsed correctly.
    fn table_source(&self, source: &TableSource) -> Result<Arc<Grid>, Problem> {
        let grid = self.table(&source.from, source.sheet.as_deref())?;
        let option = match grid.is_sheet() {
            true if source.encoding.is_some() && grid.guessed_encoding().is_some() => "encoding",
            false if !source.records.is_empty() => "records",
            false if source.has_json_values || !source.fields.is_empty() => "format",
            false if source.has_values => "position",
            _ => return Ok(grid),
        };
        Err(grid
            .error(format!("this program cannot read a source with `{option}`"))
            .help("implement `Inputs::table_source`, or build with `cairn`"))
    }

    /// The files that a `files` block selects.
    fn files(&self, set: &FileSet) -> Files;
}

/// A `files` block.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
#[non_exhaustive]
pub struct FileSet {
    /// The block's name, which is the first component of its files' paths in the version.
    pub name: String,
    /// The folder.
    pub from: String,
    /// Globs relative to `from`. Without any, every file is included.
    pub include: Vec<String>,
    /// Globs of the files to leave out.
    pub exclude: Vec<String>,
    /// Globs of the files to carry without any check.
    pub unchecked: Vec<String>,
    /// Pairs of a glob relative to `from` and the path of a JSON Schema.
    pub schemas: Vec<(String, String)>,
    /// Globs of the JSON files that may have comments and trailing commas.
    pub json_comments: Vec<String>,
    /// Globs of the files that agents render as templates.
    pub templates: Vec<String>,
}

impl FileSet {
    /// All files of a folder.
    #[must_use]
    pub fn new(name: impl Into<String>, from: impl Into<String>) -> FileSet {
        FileSet { name: name.into(), from: from.into(), ..FileSet::default() }
    }
}

/// The files of a [`FileSet`].
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Files {
    /// Each file's path, relative to `from` and separated by `/`, and its bytes.
    pub files: Vec<(String, Vec<u8>)>,
    /// Errors and warnings.
    pub problems: Vec<Problem>,
    /// The paths of the files that are templates.
    pub templates: Vec<String>,
    /// The parameters that templates use, each with the error to report if it is unavailable.
    pub params: BTreeMap<String, Problem>,
}
