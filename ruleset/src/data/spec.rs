//! The declaration of a data table and of its source.

use std::collections::BTreeMap;

use crate::content::{Datum, TableDef};

/// A `data_table` block.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct TableSpec {
    /// The columns and key. A column that references a table has the kind of that table's key, and one that
    /// references loot tables is a symbol or text.
    pub def: TableDef,
    /// The source file, relative to the rule set's folder.
    pub from: String,
    /// The sheet of a workbook.
    pub sheet: Option<String>,
    /// The heading in the source by column name, for columns that declare one.
    pub headings: BTreeMap<String, String>,
    /// Further source files, whose rows follow those of `from`.
    pub more_files: Vec<String>,
    /// The 1-based row number of a sheet's headings. By default they are searched for.
    pub heading_row: Option<u32>,
    /// The 1-based row number at which a sheet's data starts. By default it follows the headings.
    pub first_row: Option<u32>,
    /// The prefixes that disable a sheet's row, in its first column.
    pub comments: Vec<String>,
    /// The label of the encoding of text that is not Unicode, such as `windows-1252`.
    pub encoding: Option<String>,
    /// The path of keys to the records of a JSON or YAML source.
    pub records: Vec<String>,
    /// Reading options by column name. A column without an entry has the defaults.
    pub columns: BTreeMap<String, ColumnOptions>,
    /// Whether the table belongs to an [earlier version](crate::lang::Options::earlier), whose misread cells are
    /// only warnings.
    pub(crate) is_earlier: bool,
}

impl TableSpec {
    /// A table whose headings are its columns' names.
    #[must_use]
    pub fn new(def: TableDef, from: impl Into<String>) -> TableSpec {
        TableSpec {
            def,
            from: from.into(),
            sheet: None,
            headings: BTreeMap::new(),
            more_files: Vec::new(),
            heading_row: None,
            first_row: None,
            comments: Vec::new(),
            encoding: None,
            records: Vec::new(),
            columns: BTreeMap::new(),
            is_earlier: false,
        }
    }
}

/// Options for reading a column's cells.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct ColumnOptions {
    /// The 1-based source column, instead of a heading. In JSON and YAML, 1 is a map's key and 2 its value.
    pub position: Option<usize>,
    /// The value of empty cells, of the column's type.
    pub default: Option<Datum>,
    /// Rounds numbers with too many decimals, which are otherwise errors.
    pub round: Option<Rounding>,
    /// The IANA time zone of dates without an offset.
    pub time_zone: Option<String>,
    /// Accepts values other than strings in a text column.
    pub format: Option<TextFormat>,
}

/// A rounding mode.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Rounding {
    /// To the nearest value; ties go away from zero, as in a spreadsheet's `ROUND`.
    Nearest,
    /// Towards zero, as in `ROUNDDOWN`.
    Down,
    /// Away from zero, as in `ROUNDUP`.
    Up,
}

/// A conversion of source values to text.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum TextFormat {
    /// Any value, including lists and maps, as compact JSON.
    Json,
    /// Any scalar, as it is written.
    Raw,
}
