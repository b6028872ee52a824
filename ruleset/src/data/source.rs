//! One source file of a table, with the options that affect how it is parsed.

use std::collections::BTreeMap;

use super::cell::{SPREADSHEET_ERRORS, is_other_error};
use super::grid::FLAT_VALUE;
use super::suggestion::normalize;
use super::{TableSpec, TextFormat};
use crate::content::Column;

/// A request for the cells of a file. Equal requests yield equal grids, so it can be a cache key.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
#[non_exhaustive]
pub struct TableSource {
    /// The file, relative to the rule set's folder.
    pub from: String,
    /// The sheet of a workbook.
    pub sheet: Option<String>,
    /// See [`TableSpec::encoding`].
    pub encoding: Option<String>,
    /// See [`TableSpec::records`].
    pub records: Vec<String>,
    pub(crate) comments: Vec<String>,
    heading_row: Option<u32>,
    /// Whether the list or map may have values other than records.
    pub(crate) has_values: bool,
    /// Whether those values are read as JSON text.
    pub(crate) has_json_values: bool,
    /// Whether each declared field is read as JSON text, by normalized heading. Empty if no column is.
    pub(crate) fields: BTreeMap<String, bool>,
}

impl TableSource {
    /// A source without further options.
    #[must_use]
    pub fn new(from: &str, sheet: Option<&str>) -> TableSource {
        TableSource {
            from: from.to_owned(),
            sheet: sheet.map(str::to_owned),
            ..TableSource::default()
        }
    }

    /// Whether the text in its first column disables a sheet's row. An error such as `#N/A` does not.
    #[must_use]
    pub fn is_comment(&self, row_number: u32, text: &str) -> bool {
        self.comments.iter().any(|prefix| text.starts_with(prefix))
            && self.heading_row != Some(row_number)
            && !SPREADSHEET_ERRORS.contains(&text)
            && !is_other_error(text)
    }

    /// Whether a field is read as JSON text, or `None` if it is not among `fields`.
    pub(crate) fn is_json(&self, field: &str) -> Option<bool> {
        if self.fields.is_empty() { None } else { self.fields.get(&normalize(field)).copied() }
    }
}

impl TableSpec {
    /// The request for one of the table's files.
    #[must_use]
    pub fn source(&self, from: &str) -> TableSource {
        let mut source = TableSource {
            encoding: self.encoding.clone(),
            records: self.records.clone(),
            comments: self.comments.clone(),
            heading_row: self.heading_row,
            ..TableSource::new(from, self.sheet.as_deref())
        };
        for column in self.def.declared_columns() {
            let format = self.columns.get(&column.name).and_then(|options| options.format);
            let is_json = format == Some(TextFormat::Json);
            match self.source_column(column) {
                None => {
                    *source.fields.entry(normalize(self.heading(column))).or_default() |= is_json
                }
                Some(FLAT_VALUE) => {
                    source.has_values = true;
                    source.has_json_values |= is_json;
                }
                Some(_) => {}
            }
        }
        if !source.has_json_values && !source.fields.values().any(|is_json| *is_json) {
            source.fields.clear();
        }
        source
    }

    pub(super) fn heading<'a>(&'a self, column: &'a Column) -> &'a str {
        self.headings.get(&column.name).unwrap_or(&column.name).trim()
    }

    /// The zero-based form of a column's `position`.
    pub(super) fn source_column(&self, column: &Column) -> Option<usize> {
        self.columns.get(&column.name)?.position?.checked_sub(1)
    }
}
