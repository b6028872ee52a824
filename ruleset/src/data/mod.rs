//! The compiler's inputs besides rule sources: plain files and data tables.
//!
//! A table source becomes a [`Grid`] of untyped cells, and [`read_tables`] gives them their declared types.
//! A cell that is ambiguous or misread is an error, and a cell that is not served is a warning.
//! `docs/reference.md` lists the accepted shapes and spellings.

pub(crate) mod amount;
pub(crate) mod cell;
#[cfg(test)]
mod cell_tests;
pub(crate) mod grid;
mod grouped;
mod headings;
mod inputs;
pub(crate) mod instant;
pub(crate) mod json;
mod list;
pub(crate) mod number;
mod omitted;
pub(crate) mod outliers;
mod report;
mod rows;
pub(crate) mod shape;
mod source;
mod spec;
mod suggestion;
mod table;
#[cfg(test)]
mod tests;

pub use cairn_bundle::problem::Problem;
pub use grid::{CELLS_MAX, CellKind, Grid, GridCell, GridRow, Layout, SOURCE_BYTES_MAX};
pub(crate) use headings::is_total;
pub use inputs::{FileSet, Files, Inputs};
pub use source::TableSource;
pub use spec::{ColumnOptions, Rounding, TableSpec, TextFormat};
pub use table::{TableRows, read_tables};
