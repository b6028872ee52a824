//! A version's content: plain files, data tables, and parameters of type text or list.
//!
//! Content is one byte stream. A bundle carries it as [chunks](chunk), and an image has it after its
//! last section, where readers use it in place.
//!
//! | bytes | content |
//! |---|---|
//! | 1 | [`FORMAT`] |
//! | 4 | length of the catalog, little-endian |
//! | that many | the catalog, in postcard: paths and lengths of the files, and all declarations |
//! | then | for each parameter, a one-cell row for its default and for each override |
//! | then | for each table, its rows in ascending order of their keys |
//! | the rest | the files, in ascending order of their paths |
//!
//! No part holds another part's offset, so an edit changes only nearby bytes and at most one length in the
//! catalog. [`Draft`] writes the stream; [`Content`] reads it.
//!
//! A version with templates has one more file, `.cairn-templates`, with their paths, one per line.
//! [`Content`] does not list it. [`targeting`] is
//! stored likewise, in `.cairn-targeting`.

mod catalog;
mod cell;
pub mod chunk;
mod draft;
mod expect;
mod index;
mod row;
mod synthetic_key;
pub mod targeting;
mod view;

pub use catalog::{CellType, Column, Kind, ParamDef, Reference, TableDef, check_path};
pub use cell::{Cell, Key, KeyPart, List};
pub use draft::{Datum, Draft};
pub(crate) use index::Index;
pub use view::{Content, File, Param, Row, Table};

/// Version of the stream.
pub const FORMAT: u8 = 1;

/// The path of the list of templates. No `files` block can produce it.
const TEMPLATE_LIST: &str = ".cairn-templates";
/// The path of the encoded [`targeting::Targeting`].
const TARGETING_FILE: &str = ".cairn-targeting";

/// Maximum number of files in a version.
pub const FILES_MAX: usize = 5_000;
/// Maximum length of a file's path, including the name of its `files` block.
pub const PATH_BYTES_MAX: usize = 1_024;
/// Maximum number of data tables in a version.
pub const TABLES_MAX: usize = 1_024;
/// Maximum number of rows in a data table.
pub const ROWS_MAX: usize = 500_000;
/// Maximum number of columns in a data table.
pub const COLUMNS_MAX: usize = 256;
/// Maximum number of columns in a composite key.
pub const KEY_COLUMNS_MAX: usize = 8;

/// Content that is invalid or over a limit.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{0}")]
pub struct ContentError(String);

fn invalid<T>(reason: impl Into<String>) -> Result<T, ContentError> {
    Err(ContentError(reason.into()))
}

#[cfg(test)]
mod tests;
