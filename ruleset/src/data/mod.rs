//! The compiler's inputs besides rule sources: plain files and data tables.
//!
//! A table source becomes a [`Grid`] of untyped cells, and [`read_tables`] gives them their declared types.
//! No value is rounded, and a cell with two possible meanings is an error.
//!
//! # Rows and headings
//!
//! A sheet (CSV, TSV, XLSX, ODS) has its headings in one of its first 100 rows. Titles above them and empty
//! rows are skipped. A heading matches a column's name or `heading` exactly, or else without regard to case,
//! spaces and punctuation: `Max HP` is `max_hp`. Other columns are left out with a warning. Number formats
//! are ignored, hidden rows are read, and a merged cell's value belongs to its first cell only.
//!
//! A JSON or YAML source is a list of records, or a map from key to record. A nested field has a heading such
//! as `stats.damage`, which matches the column `stats_damage`.
//!
//! # Cells
//!
//! | type | spellings |
//! |---|---|
//! | `bool` | `true`, `false`, `yes`, `no`, `1`, `0`, in any case |
//! | `int` | `1500`, `-7`, `12.0`, `1 500`, `1,500,000`, `1e3` |
//! | `decimal` | the same, and `1.25`, `1,25`, `1,234.5`, `1.234,5`, `62.5%` (0.625); at most six decimals |
//! | `duration` | `90s`, `1h30m`, `250ms` |
//! | `instant` | RFC 3339 with an offset: `2026-12-24T18:00:00Z`, `2026-12-24 19:00:00+01:00` |
//! | an enum | a value's name; `Very Rare` is `very_rare` |
//! | `symbol` | 1 to 128 bytes of visible text |
//! | `text` | any text. A sheet's cells lose the spaces at their ends; JSON and YAML strings keep them |
//! | `list(…)` | in a sheet `a, b`, `a; b`, `a\|b`, one item per line, or `["a, b", "c"]`; else a list |
//!
//! An empty cell, `""`, `null` and an absent field all mean no value. That is an error unless the column is
//! optional or a list, where it is the empty list.
//!
//! These cells are errors because they are ambiguous or have lost information:
//!
//! - `1,500` and `1.500`, unless the column is a `decimal` and its other cells show that the mark is the
//!   decimal mark. In comma-separated files, JSON and YAML, a point is the decimal mark by default.
//! - `1,500` as a list of numbers; write `1, 500`.
//! - `1.23457E+11`, which is how spreadsheets export a long number, and a workbook's number with more than 15
//!   digits.
//! - A spreadsheet's date or time in any column, an error such as `#N/A`, or a formula without a saved result.
//! - In a text column, a workbook's fraction or boolean, and any unquoted number or boolean of JSON and YAML.
//! - A key or a symbol with an invisible character, a no-break space or a decomposed accent. Other text keeps them.
//! - `010` in YAML, which is octal in YAML 1.1.
//! - Text outside ASCII in a file that is neither UTF-8 nor UTF-16.

pub(crate) mod amount;
pub(crate) mod cell;
pub(crate) mod grid;
mod headings;
mod inputs;
mod list;
pub(crate) mod number;
mod report;
mod rows;
mod spec;
mod suggestion;
mod table;
#[cfg(test)]
mod tests;

pub use cairn_bundle::problem::Problem;
pub use grid::{CELLS_MAX, CellKind, Grid, GridCell, GridRow, Layout, SOURCE_BYTES_MAX};
pub(crate) use headings::is_total;
pub use inputs::{FileSet, Files, Inputs};
pub use spec::{ColumnOptions, Rounding, TableSpec, TextFormat};
pub use table::{TableRows, read_tables};
