//! Finds the number in a sheet's column that is valid, but probably not meant as it is read.

use super::cell::Mismatch;
use super::grid::{GridCell, quoted};

/// The spellings of one column's numbers. Each cell has its index among the data rows.
#[derive(Default)]
pub(super) struct Numbers<'a> {
    /// The magnitudes of the numbers that have neither thousands separators nor `%`.
    plain: Vec<f64>,
    percentages: Vec<(usize, GridCell<'a>, f64)>,
    /// The numbers whose separators could also be those of a list.
    grouped: Vec<(usize, GridCell<'a>, f64)>,
}

impl<'a> Numbers<'a> {
    /// `is_formatted` says that a workbook shows the cell with thousands separators.
    pub(super) fn add(&mut self, row: usize, cell: GridCell<'a>, value: f64, is_formatted: bool) {
        let digits: String = cell.text.chars().filter(char::is_ascii_digit).collect();
        let value = value.abs();
        let is_whole = digits.parse() == Ok(value);
        if cell.text.ends_with('%') {
            self.percentages.push((row, cell, value));
        } else if is_whole && (is_formatted || cell.text.contains([',', ' '])) {
            // An id has no leading zero, and `1,500` is more often an amount.
            let mut groups = digits.as_bytes().rchunks(3);
            if digits.len() >= 6 && groups.all(|group| group[0] != b'0') {
                self.grouped.push((row, cell, value));
            }
        } else if value > 0.0 {
            self.plain.push(value);
        }
    }

    /// Returns the first such cell's row, and a description.
    pub(super) fn outlier(mut self) -> Option<(usize, Mismatch)> {
        self.plain.sort_by(f64::total_cmp);
        let (min, max) = (*self.plain.first()?, *self.plain.last()?);
        let median = self.plain[self.plain.len() / 2];
        if let Some((row, cell, value)) = self.grouped.iter().find(|one| one.2 >= 100.0 * max) {
            let predicate =
                format!("is read as {value}, but the column's plain numbers are at most {max}");
            let help = "declare the column as a list, or write the number without separators";
            return Some((*row, Mismatch::new(cell.text, predicate).help(help)));
        }
        let is_other_scale = |value: f64| median > 1.0 && (value < min || median > 10.0 * value);
        let (row, cell, value) =
            self.percentages.iter().find(|one| one.2 > 0.0 && is_other_scale(one.2))?;
        let predicate =
            format!("is read as {value}, but the column also has {}", quoted(&median.to_string()));
        let help = "write all cells of the column with `%`, or none";
        Some((*row, Mismatch::new(cell.text, predicate).help(help)))
    }
}
