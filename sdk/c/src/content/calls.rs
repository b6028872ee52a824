//! The functions of the library that read content.

use std::ffi::c_char;
use std::ptr::null;
use std::sync::Arc;

use cairn_sdk::Version;
use cairn_sdk::content::{Key, Kind, Param, Table};
use cairn_sdk::meter::Item;
use cairn_sdk::report::Read;

use super::abi::{cairn_cell, cairn_column, cairn_content, cairn_file, cairn_row, cairn_table};
use crate::abi::cairn_status;
use crate::calls::{handle, write_out};
use crate::failure::{Failure, Result, call};
use crate::{args, cairn_rules};

/// # Safety
/// `content` is null, or comes from `cairn_pin` and stays pinned for `'a`.
unsafe fn version<'a>(content: *const cairn_content) -> Result<&'a Version> {
    // SAFETY: `cairn_pin` created the pointer from an `Arc<Version>`.
    let version = unsafe { content.cast::<Version>().as_ref() };
    version.ok_or_else(|| Failure::refused("the content is null: call cairn_pin"))
}

/// # Safety
/// `table` is null, zeroed, or comes from `cairn_content_table` on content that stays pinned for `'a`.
unsafe fn view<'a>(table: *const cairn_table) -> Result<Table<'a>> {
    let invalid = || Failure::refused("the table is not a result of cairn_content_table");
    // SAFETY: As above.
    let table = unsafe { table.as_ref() }.filter(|table| !table.content.is_null());
    let table = table.ok_or_else(invalid)?;
    // SAFETY: As above.
    unsafe { version(table.content) }?.content().table_at(table.index).ok_or_else(invalid)
}

/// Pins the handle's version, to read its data tables, files, and text and list parameters. The
/// content, and every table, row, cell, text and file read from it, stays valid and unchanged until
/// `cairn_unpin`, also after `cairn_tick` and `cairn_close`. Pin again after a tick that reports a
/// change. No call on content allocates unless it fails. On failure, `content` is set to null.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn cairn_pin(
    rules: *mut cairn_rules,
    content: *mut *const cairn_content,
) -> cairn_status {
    call(|| {
        if content.is_null() {
            return Err(Failure::refused("the output pointer for the content is null"));
        }
        // SAFETY: The output pointer is writable.
        unsafe { content.write(null()) };
        // SAFETY: The handle is open or null.
        let version = unsafe { handle(rules) }?.pin();
        // SAFETY: The output pointer is writable.
        unsafe { content.write(Arc::into_raw(version).cast()) };
        Ok(())
    })
}

/// Releases the result of one `cairn_pin`. Releasing an old version's last pin unmaps it. Accepts null.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn cairn_unpin(content: *const cairn_content) {
    call(|| {
        if !content.is_null() {
            // SAFETY: The pointer comes from `Arc::into_raw` in `cairn_pin`, and is released only once.
            drop(unsafe { Arc::from_raw(content.cast::<Version>()) });
        }
        Ok(())
    });
}

/// Reads a text or list parameter's current value in the handle's zone and shard, without a player.
/// Unless `expected_type` is null, the parameter must have that type, such as `text` or `list(int)`.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn cairn_content_param(
    content: *const cairn_content,
    name: *const c_char,
    expected_type: *const c_char,
    cell: *mut cairn_cell,
) -> cairn_status {
    call(|| {
        // SAFETY: The game passes pinned content, and NUL-terminated strings or null.
        let (param, version) = unsafe { find_param(content, name, expected_type) }?;
        // SAFETY: The output pointer is writable or null.
        unsafe { write_out(cell, cairn_cell::of(param.at(version.scope()).0)) };
        Ok(())
    })
}

/// Finds a text or list parameter, and its version.
///
/// # Safety
/// `content` is as [`version`] requires. The strings are NUL-terminated or null.
pub(crate) unsafe fn find_param<'a>(
    content: *const cairn_content,
    name: *const c_char,
    expected_type: *const c_char,
) -> Result<(Param<'a>, &'a Version)> {
    // SAFETY: As above.
    let (version, name, ty) = unsafe {
        let name = args::text(name, "the parameter's name")?;
        (version(content)?, name, args::optional(expected_type, "the type")?)
    };
    let param = match version.content().param(name) {
        Some(param) if ty.is_empty() => Ok(param),
        _ => version.content().expect_param(name, ty),
    };
    Ok((version.looked_up(Read::Param, param, Item::Cell)?, version))
}

/// Reads a plain file, by a path such as `config/server.yaml`.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn cairn_content_file(
    content: *const cairn_content,
    path: *const c_char,
    file: *mut cairn_file,
) -> cairn_status {
    call(|| {
        // SAFETY: The game passes pinned content and a NUL-terminated string.
        let (version, path) = unsafe { (version(content)?, args::text(path, "the path")?) };
        let unknown = || format!("this version has no file `{path}`");
        let found = version.content().file(path).ok_or_else(unknown);
        let found = version.counted(Read::File, found).map_err(Failure::refused)?;
        // SAFETY: The output pointer is writable or null.
        unsafe { write_out(file, cairn_file::of(found)) };
        Ok(())
    })
}

/// Lists the files, in ascending order of their paths. Returns false after the last position.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn cairn_content_file_at(
    content: *const cairn_content,
    position: usize,
    file: *mut cairn_file,
) -> bool {
    // SAFETY: The game passes pinned content, or null, which has no files.
    let version = unsafe { content.cast::<Version>().as_ref() };
    let Some(found) = version.and_then(|version| version.content().file_at(position)) else {
        return false;
    };
    // SAFETY: The output pointer is writable or null.
    unsafe { write_out(file, cairn_file::of(found)) };
    true
}

/// Finds a data table. Unless `expected_key` is null, the key column must have that name.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn cairn_content_table(
    content: *const cairn_content,
    name: *const c_char,
    expected_key: *const c_char,
    table: *mut cairn_table,
) -> cairn_status {
    call(|| {
        // SAFETY: The game passes pinned content, and NUL-terminated strings or null.
        let (version, name, key) = unsafe {
            let name = args::text(name, "the table's name")?;
            (version(content)?, name, args::optional(expected_key, "the key column's name")?)
        };
        let found = match version.content().table(name) {
            Some(found) if key.is_empty() => Ok(found),
            _ => version.content().expect_table(name, key),
        };
        let found = version.looked_up(Read::Table, found, Item::Table)?;
        let found = cairn_table {
            content,
            index: found.index(),
            row_count: found.rows().len(),
            column_count: found.def().columns.len(),
            key_column: found.def().key,
        };
        // SAFETY: The output pointer is writable or null.
        unsafe { write_out(table, found) };
        Ok(())
    })
}

/// Finds a column's index, which is valid for this content only. Unless `expected_type` is null, the
/// column must have that type, such as `int`, `list(text)` or an enum's name, and may be optional only
/// if `allow_empty` is set.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn cairn_table_column(
    table: *const cairn_table,
    name: *const c_char,
    expected_type: *const c_char,
    allow_empty: bool,
    index: *mut usize,
) -> cairn_status {
    call(|| {
        // SAFETY: The game passes a table of pinned content, and NUL-terminated strings or null. `view`
        // rejects a null table before it is dereferenced.
        let (table, version, name, ty) = unsafe {
            let name = args::text(name, "the column's name")?;
            (
                view(table)?,
                version((*table).content)?,
                name,
                args::optional(expected_type, "the type")?,
            )
        };
        let found = match table.column(name) {
            Some(found) if ty.is_empty() => Ok(found),
            _ => table.expect_column(name, ty, allow_empty),
        };
        let found = version.looked_up(Read::Table, found, |at| Item::Column(table, at))?;
        // SAFETY: The output pointer is writable or null.
        unsafe { write_out(index, found) };
        Ok(())
    })
}

/// Describes the column with this index.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn cairn_table_column_at(
    table: *const cairn_table,
    index: usize,
    column: *mut cairn_column,
) -> cairn_status {
    call(|| {
        // SAFETY: The game passes a table of pinned content.
        let columns = &unsafe { view(table) }?.def().columns;
        let found = columns.get(index).ok_or_else(|| no_column(index, columns.len()))?;
        // SAFETY: The output pointer is writable or null.
        unsafe { write_out(column, cairn_column::of(found)) };
        Ok(())
    })
}

fn no_column(index: usize, count: usize) -> Failure {
    Failure::refused(format!("there is no column {index}: the table has {count} columns"))
}

/// Looks up a row, in constant time, in a table whose key is text, a symbol or an enum value's name.
/// A composite key is its parts joined by commas, such as `mage,2`, with a backslash before each comma
/// or backslash within a part.
/// `key` need not be NUL-terminated. A missing key is not a failure: `row->found` is false.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn cairn_table_row(
    table: *const cairn_table,
    key: *const c_char,
    key_length: usize,
    row: *mut cairn_row,
) -> cairn_status {
    // SAFETY: The game passes `key_length` bytes, a table of pinned content, and an output pointer or null.
    unsafe {
        let key = str::from_utf8(args::list(key.cast(), key_length));
        look_up(table, row, |table| {
            by_key(table, Key::Text(key.map_err(|_| Failure::refused("the key is not UTF-8"))?))
        })
    }
}

/// Looks up a row, in constant time, in a table whose key is an int. A missing key is not a failure:
/// `row->found` is false.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn cairn_table_row_int(
    table: *const cairn_table,
    key: i64,
    row: *mut cairn_row,
) -> cairn_status {
    // SAFETY: The game passes a table of pinned content, and an output pointer or null.
    unsafe { look_up(table, row, |table| by_key(table, Key::Int(key))) }
}

/// Lists the rows, in ascending order of their keys. From `row_count` on, `row->found` is false.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn cairn_table_row_at(
    table: *const cairn_table,
    position: usize,
    row: *mut cairn_row,
) -> cairn_status {
    // SAFETY: The game passes a table of pinned content, and an output pointer or null.
    unsafe { look_up(table, row, |table| Ok(cairn_row::of(table.row_at(position)))) }
}

/// Runs a lookup. On failure, `row->found` is false, for games that ignore the status.
///
/// # Safety
/// `table` is as [`view`] requires, and `row` is null or writable.
unsafe fn look_up(
    table: *const cairn_table,
    row: *mut cairn_row,
    find: impl FnOnce(Table<'_>) -> Result<cairn_row>,
) -> cairn_status {
    call(|| {
        // SAFETY: As above.
        unsafe {
            write_out(row, cairn_row::of(None));
            write_out(row, find(view(table)?)?);
        }
        Ok(())
    })
}

fn by_key(table: Table<'_>, key: Key<'_>) -> Result<cairn_row> {
    let ty = &table.key_column().ty;
    let actual = match (key, ty.kind == Kind::Int) {
        (Key::Int(_), false) => "a number",
        (Key::Text(_), true) => "a string",
        _ => return Ok(cairn_row::of(table.row(key))),
    };
    let name = &table.def().name;
    Err(Failure::refused(format!("the key of data table `{name}` has the type {ty}, got {actual}")))
}

/// Reads a row's cell, by the index of its column.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn cairn_row_cell(
    row: *const cairn_row,
    column: usize,
    cell: *mut cairn_cell,
) -> cairn_status {
    call(|| {
        // SAFETY: The game passes a row of pinned content, or null.
        let row = unsafe { row.as_ref().and_then(|row| row.get()) };
        let row =
            row.ok_or_else(|| Failure::refused("the row was not found, so it has no cells"))?;
        let found = row.cell(column).ok_or_else(|| no_column(column, row.cells().len()))?;
        // SAFETY: The output pointer is writable or null.
        unsafe { write_out(cell, cairn_cell::of(found)) };
        Ok(())
    })
}

/// Moves the first item of `list` into `item`. Returns false if no item is left, or if `list` is not a
/// list. To read a list twice, copy its cell first.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn cairn_list_next(list: *mut cairn_cell, item: *mut cairn_cell) -> bool {
    // SAFETY: The game passes a cell of pinned content, or null.
    let Some(first) = (unsafe { list.as_mut().and_then(|list| list.pop()) }) else { return false };
    // SAFETY: The output pointer is writable or null.
    unsafe { write_out(item, first) };
    true
}
