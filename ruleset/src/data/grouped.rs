//! The numbers that a workbook shows with thousands separators. Typing the list `101,102,103` creates one.

use super::grid::{CELLS_MAX, CellKind, Grid, GridCell};

impl Grid {
    /// Records that a workbook's cell has a format with thousands separators. Call it in the order of the cells.
    pub fn mark_grouped(&mut self, row_number: u32, column: u32) {
        if self.grouped.len() < CELLS_MAX && self.grouped.last() < Some(&(row_number, column)) {
            self.grouped.push((row_number, column));
        }
    }

    pub(super) fn is_grouped(&self, cell: GridCell<'_>) -> bool {
        cell.kind == CellKind::Number
            && cell.text.trim_start_matches('-').bytes().take_while(u8::is_ascii_digit).count() > 3
            && self.grouped.binary_search(&(cell.line, cell.column as u32)).is_ok()
    }
}
