//! The plain data types of the C ABI for content.

use std::ffi::c_void;
use std::ptr::null;

use cairn_sdk::content::{Cell, Column, File, Kind, List, Row};

use crate::abi::cairn_text;

/// The data tables, plain files, and text and list parameters of one version. Obtained from
/// `cairn_pin`, released by `cairn_unpin`. It is immutable, so any number of threads may read it.
// A pointer to this is a pointer into an `Arc<Version>`.
pub struct cairn_content(());

/// The type of a cell.
#[repr(C)]
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum cairn_cell_type {
    /// An optional cell without a value.
    CAIRN_CELL_EMPTY = 0,
    /// `raw` is 0 or 1.
    CAIRN_CELL_BOOL = 1,
    /// `raw` is an integer.
    CAIRN_CELL_INT = 2,
    /// `raw` is a decimal, times 1,000,000.
    CAIRN_CELL_DECIMAL = 3,
    /// `raw` is milliseconds.
    CAIRN_CELL_DURATION = 4,
    /// `raw` is milliseconds since 1970.
    CAIRN_CELL_INSTANT = 5,
    /// `raw` is the index of an enum value in this version, and `text` is its name.
    CAIRN_CELL_ENUM = 6,
    /// `text` is the text or the symbol.
    CAIRN_CELL_TEXT = 7,
    /// `raw` is the number of items that `cairn_list_next` has yet to return.
    CAIRN_CELL_LIST = 8,
}

/// The value of a table cell, of a text or list parameter, or of a list's item.
#[repr(C)]
#[derive(Clone, Copy, Debug)]
pub struct cairn_cell {
    /// Determines which of `raw` and `text` hold the value.
    pub r#type: cairn_cell_type,
    /// The raw value; otherwise 0.
    pub raw: i64,
    /// The text, which may contain NUL; otherwise empty.
    pub text: cairn_text,
    /// Private to the library.
    pub opaque: [*const c_void; 4],
}

impl cairn_cell {
    pub(crate) fn of(cell: Cell<'_>) -> cairn_cell {
        let (r#type, raw, opaque) = match cell {
            Cell::List(list) => (cairn_cell_type::CAIRN_CELL_LIST, list.count() as i64, pack(list)),
            _ => (scalar_type(cell), cell.raw().unwrap_or(0), [null(); 4]),
        };
        cairn_cell { r#type, raw, text: cairn_text::of(cell.text().unwrap_or_default()), opaque }
    }

    /// Removes the first item of a list.
    ///
    /// # Safety
    /// The cell is zeroed, or comes from [`cairn_cell::of`] on content that is still pinned.
    pub(crate) unsafe fn pop(&mut self) -> Option<cairn_cell> {
        if self.r#type != cairn_cell_type::CAIRN_CELL_LIST {
            return None;
        }
        // SAFETY: `of` packed a list there, and the caller guarantees its lifetime.
        let item = unsafe { &mut *self.opaque.as_mut_ptr().cast::<List<'_>>() }.next()?;
        self.raw -= 1;
        Some(cairn_cell::of(item))
    }
}

fn scalar_type(cell: Cell<'_>) -> cairn_cell_type {
    match cell {
        Cell::Bool(_) => cairn_cell_type::CAIRN_CELL_BOOL,
        Cell::Int(_) => cairn_cell_type::CAIRN_CELL_INT,
        Cell::Decimal(_) => cairn_cell_type::CAIRN_CELL_DECIMAL,
        Cell::Duration(_) => cairn_cell_type::CAIRN_CELL_DURATION,
        Cell::Instant(_) => cairn_cell_type::CAIRN_CELL_INSTANT,
        Cell::Enum(..) => cairn_cell_type::CAIRN_CELL_ENUM,
        Cell::Text(_) => cairn_cell_type::CAIRN_CELL_TEXT,
        _ => cairn_cell_type::CAIRN_CELL_EMPTY,
    }
}

/// A data table. It is a view of its content, and may be copied but not modified.
#[repr(C)]
#[derive(Clone, Copy, Debug)]
pub struct cairn_table {
    /// The content that owns the table.
    pub content: *const cairn_content,
    /// The table's position in the content.
    pub index: usize,
    /// The number of rows.
    pub row_count: usize,
    /// The number of columns.
    pub column_count: usize,
    /// The index of the key column.
    pub key_column: usize,
}

/// The declaration of a column.
#[repr(C)]
#[derive(Clone, Copy, Debug)]
pub struct cairn_column {
    /// The column name.
    pub name: cairn_text,
    /// The cell type, or the item type if `list` is set.
    pub r#type: cairn_cell_type,
    /// Whether a cell is a list.
    pub list: bool,
    /// Whether a cell may be empty.
    pub optional: bool,
}

impl cairn_column {
    pub(crate) fn of(column: &Column) -> cairn_column {
        let r#type = match column.ty.kind {
            Kind::Bool => cairn_cell_type::CAIRN_CELL_BOOL,
            Kind::Int => cairn_cell_type::CAIRN_CELL_INT,
            Kind::Decimal => cairn_cell_type::CAIRN_CELL_DECIMAL,
            Kind::Duration => cairn_cell_type::CAIRN_CELL_DURATION,
            Kind::Instant => cairn_cell_type::CAIRN_CELL_INSTANT,
            Kind::Enum(_) => cairn_cell_type::CAIRN_CELL_ENUM,
            _ => cairn_cell_type::CAIRN_CELL_TEXT,
        };
        let (list, optional) = (column.ty.is_list, column.is_optional);
        cairn_column { name: cairn_text::of(&column.name), r#type, list, optional }
    }
}

/// The result of a row lookup. It is a view of its content, and may be copied but not modified.
#[repr(C)]
#[derive(Clone, Copy, Debug)]
pub struct cairn_row {
    /// Whether the table has the row.
    pub found: bool,
    /// Private to the library.
    pub opaque: [*const c_void; 6],
}

impl cairn_row {
    pub(crate) fn of(row: Option<Row<'_>>) -> cairn_row {
        cairn_row { found: row.is_some(), opaque: row.map_or([null(); 6], pack) }
    }

    /// The row, if it was found.
    ///
    /// # Safety
    /// The row is zeroed, or comes from [`cairn_row::of`] on content that stays pinned for `'a`.
    pub(crate) unsafe fn get<'a>(&self) -> Option<Row<'a>> {
        // SAFETY: `of` packed a row there, and the caller guarantees its lifetime.
        self.found.then(|| unsafe { self.opaque.as_ptr().cast::<Row<'a>>().read() })
    }
}

/// A plain file.
#[repr(C)]
#[derive(Clone, Copy, Debug)]
pub struct cairn_file {
    /// The name of the file's `files` block, `/`, and its path in that directory.
    pub path: cairn_text,
    /// The file's bytes, which are read-only and not NUL-terminated.
    pub data: *const u8,
    /// Length of `data`.
    pub length: usize,
}

impl cairn_file {
    pub(crate) fn of(file: File<'_>) -> cairn_file {
        let (data, length) = (file.bytes.as_ptr(), file.bytes.len());
        cairn_file { path: cairn_text::of(file.path), data, length }
    }
}

/// Stores a view, which consists of references only, in words that the game holds. This avoids an allocation.
fn pack<T: Copy, const WORDS: usize>(view: T) -> [*const c_void; WORDS] {
    const {
        assert!(size_of::<T>() <= size_of::<[*const c_void; WORDS]>());
        assert!(align_of::<T>() <= align_of::<*const c_void>());
    }
    let mut words = [null::<c_void>(); WORDS];
    // SAFETY: The words are large enough and aligned, as asserted above.
    unsafe { words.as_mut_ptr().cast::<T>().write(view) };
    words
}
