//! Content as C and Rust read it: misuse gets a message, a pin outlives its handle, and reads do not allocate.

use std::ffi::CStr;
use std::mem::zeroed;
use std::ptr::{null, null_mut};
use std::sync::Arc;

use cairn_c::abi::cairn_status::{self, CAIRN_OK, CAIRN_REFUSED};
use cairn_c::cairn_cell_type::{CAIRN_CELL_EMPTY, CAIRN_CELL_ENUM, CAIRN_CELL_LIST};
use cairn_c::{
    cairn_cell, cairn_column, cairn_content, cairn_content_file, cairn_content_param,
    cairn_content_table, cairn_file, cairn_list_next, cairn_param, cairn_pin, cairn_row,
    cairn_row_cell, cairn_table, cairn_table_column, cairn_table_column_at, cairn_table_row,
    cairn_table_row_int, cairn_unpin,
};
use cairn_sdk::{Cell, Version};

use crate::calls::{ALLOCATIONS, Rules, last_error, text};
use crate::cases::image;
use crate::content_cases::data;

/// The table `weapons` of a pinned version.
struct Weapons(cairn_table);

impl Weapons {
    fn pin(rules: &Rules) -> Weapons {
        // SAFETY: An open handle, a NUL-terminated string, and output pointers.
        unsafe {
            let (mut content, mut table) = (null(), zeroed());
            assert_eq!(cairn_pin(rules.0, &raw mut content), CAIRN_OK);
            let status = cairn_content_table(content, c"weapons".as_ptr(), null(), &raw mut table);
            assert_eq!(status, CAIRN_OK);
            Weapons(table)
        }
    }

    fn content(&self) -> *const cairn_content {
        self.0.content
    }

    fn row(&self, key: &str) -> cairn_row {
        // SAFETY: A table of pinned content, a key of that length, and an output pointer.
        unsafe {
            let (mut row, data) = (zeroed(), key.as_ptr().cast());
            assert_eq!(cairn_table_row(&self.0, data, key.len(), &raw mut row), CAIRN_OK);
            row
        }
    }

    fn cell(&self, key: &str, column: &CStr, ty: &CStr) -> cairn_cell {
        // SAFETY: A table and a row of pinned content, NUL-terminated strings, and output pointers.
        unsafe {
            let (mut index, mut cell, name) = (0, zeroed(), column.as_ptr());
            let status = cairn_table_column(&self.0, name, ty.as_ptr(), true, &raw mut index);
            assert_eq!(status, CAIRN_OK);
            assert_eq!(cairn_row_cell(&self.row(key), index, &raw mut cell), CAIRN_OK);
            cell
        }
    }
}

impl Drop for Weapons {
    fn drop(&mut self) {
        // SAFETY: The content is pinned, and is not used again.
        unsafe { cairn_unpin(self.content()) };
    }
}

#[track_caller]
pub(crate) fn assert_refused(status: cairn_status, message: &str) {
    assert_eq!(status, CAIRN_REFUSED);
    assert!(last_error().contains(message), "{:?} has no {message:?}", last_error());
}

#[test]
fn unknown_names_and_wrong_types_get_a_message() {
    let rules = Rules::open();
    let weapons = Weapons::pin(&rules);
    let (content, table) = (weapons.content(), &weapons.0);
    // SAFETY: Pinned content or null, NUL-terminated strings, zeroed views, and output pointers or null.
    unsafe {
        let column = |name: &CStr, ty: &CStr| {
            cairn_table_column(table, name.as_ptr(), ty.as_ptr(), false, null_mut())
        };
        assert_refused(column(c"cost", c""), "data table `weapons` has no column `cost`");
        assert_refused(column(c"tags", c"text"), "has the type list(text), expected text");
        assert_refused(column(c"crit", c"int"), "is optional, expected a required column");
        assert_eq!(column(c"crit", c""), CAIRN_OK);

        let motd = c"motd".as_ptr();
        assert_refused(
            cairn_param(rules.0, motd, null_mut()),
            "has the type text: pin the version",
        );
        assert_refused(cairn_content_param(null(), motd, null(), null_mut()), "call cairn_pin");
        let status = cairn_content_param(content, motd, c"list(text)".as_ptr(), null_mut());
        assert_refused(status, "has the type text, expected list(text)");
        assert_refused(cairn_content_file(content, motd, null_mut()), "no file `motd`");
        assert_refused(
            cairn_content_table(content, motd, null(), null_mut()),
            "no data table `motd`",
        );

        let mut row = weapons.row("sword");
        assert_refused(
            cairn_row_cell(&row, 16, null_mut()),
            "no column 16: the table has 16 columns",
        );
        assert_refused(
            cairn_table_row_int(table, 1, &raw mut row),
            "has the type text, got a number",
        );
        assert_refused(cairn_row_cell(&row, 0, null_mut()), "the row was not found");
        assert_refused(cairn_table_row(table, c"\xff".as_ptr(), 1, null_mut()), "not UTF-8");
        assert_refused(cairn_table_row_int(&zeroed(), 1, null_mut()), "not a result of");
        assert!(!cairn_list_next(&mut weapons.cell("bow", c"damage", c"int"), null_mut()));

        let mut pinned = content;
        assert_refused(cairn_pin(null_mut(), &raw mut pinned), "the handle is null");
        assert!(pinned.is_null());
        cairn_unpin(pinned);
    }
}

#[test]
fn pinned_content_outlives_its_handle_and_its_file() {
    let rules = Rules::open();
    let weapons = Weapons::pin(&rules);
    let name = weapons.cell("sword", c"name", c"text");
    drop(rules);
    assert_eq!(text(name.text), "Short sword");
    assert_eq!(weapons.cell("bow", c"damage", c"int").raw, -5);
    // SAFETY: A table of pinned content, and an output pointer.
    let column = unsafe {
        let mut column: cairn_column = zeroed();
        assert_eq!(cairn_table_column_at(&weapons.0, 11, &raw mut column), CAIRN_OK);
        column
    };
    assert_eq!((text(column.name).as_str(), column.r#type), ("tiers", CAIRN_CELL_ENUM));
    assert!(column.list && !column.optional);
}

#[test]
fn reading_content_in_c_allocates_nothing() {
    let rules = Rules::open();
    let before = ALLOCATIONS.get();
    let weapons = Weapons::pin(&rules);
    assert!(!weapons.row("axe").found);
    assert_eq!(weapons.cell("sword", c"damage", c"int").raw, 12);
    assert_eq!(weapons.cell("sword", c"name", c"text").text.length, 11);
    assert_eq!(weapons.cell("bow", c"crit", c"int").r#type, CAIRN_CELL_EMPTY);
    // SAFETY: Pinned content, NUL-terminated strings, and output pointers.
    unsafe {
        let (mut list, mut item, mut file): (cairn_cell, cairn_cell, cairn_file) = zeroed();
        let (content, name) = (weapons.content(), c"rewards".as_ptr());
        assert_eq!(cairn_content_param(content, name, null(), &raw mut list), CAIRN_OK);
        assert_eq!((list.r#type, list.raw), (CAIRN_CELL_LIST, 3));
        let mut sum = 0;
        while cairn_list_next(&raw mut list, &raw mut item) {
            sum += item.raw;
        }
        assert_eq!((sum, list.raw), (990, 0));
        let path = c"config/items/icon.bin".as_ptr();
        assert_eq!(cairn_content_file(content, path, &raw mut file), CAIRN_OK);
        assert_eq!(std::slice::from_raw_parts(file.data, file.length), b"\0\xff\xfe\r\n\x80\0");
    }
    assert_eq!(ALLOCATIONS.get() - before, 0);
}

#[test]
fn reading_content_in_rust_allocates_nothing() {
    let version = Arc::new(Version::open(1, image()).unwrap());
    let before = ALLOCATIONS.get();
    let levels = version.data_table("levels").unwrap();
    assert_eq!(levels.row(2).unwrap().get("coins"), Some(Cell::Int(250)));
    assert!(levels.row(3).is_none());
    assert_eq!(version.param_cell("motd"), Some(Cell::Text("Welcome,\n\"traveller\"")));
    assert_eq!(version.file("config/empty.txt").unwrap(), b"");

    let weapons = data::WeaponsTable::new(&version).unwrap();
    let sword = weapons.row("sword").unwrap();
    assert_eq!((sword.name(), sword.rarity()), ("Short sword", Some(data::Rarity::Common)));
    assert_eq!(sword.steps().sum::<i64>(), 6);
    assert_eq!(weapons.row(sword.upgrade().unwrap()).unwrap().damage(), Some(500));
    assert_eq!(weapons.rows().count(), 3);
    assert_eq!(ALLOCATIONS.get() - before, 0);
}
