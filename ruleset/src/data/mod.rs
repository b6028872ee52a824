//! The compiler's inputs besides rule sources: plain files and data tables.

mod grid;
mod inputs;
mod problem;
mod table;

pub use grid::Grid;
pub use inputs::{FileSet, Files, Inputs};
pub use problem::Problem;
pub use table::{TableRows, TableSpec, read_tables};
