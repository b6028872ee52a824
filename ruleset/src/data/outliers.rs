//! Finds the numbers in a column that are valid, but not meant as they are read.

use super::cell::Mismatch;
use super::grid::{Grid, GridCell, quoted};
use crate::content::Kind;

/// Whether a cell is spelled as an outlier is. A column without such a cell needs no search.
pub(super) fn is_candidate(grid: &Grid, cell: GridCell<'_>) -> bool {
    cell.text.contains(['%', ',', ' ']) || grid.is_grouped(cell)
}

/// Describes the outliers among a column's `numbers`. Each number has an index, its cell and its raw value.
pub(crate) fn find<'a>(
    grid: &Grid,
    kind: &Kind,
    numbers: impl Iterator<Item = (usize, GridCell<'a>, i64)>,
) -> impl Iterator<Item = (usize, Mismatch)> {
    let unit = match kind {
        Kind::Int => Some(1.0),
        Kind::Decimal => Some(1e6),
        _ => None,
    };
    let (mut plain, mut percentages, mut lists) = (Vec::new(), Vec::new(), Vec::new());
    let mut has_thousands = false;
    for ((index, cell, raw), unit) in numbers.map_while(|number| Some((number, unit?))) {
        let digits: String = cell.text.chars().filter(char::is_ascii_digit).collect();
        let value = raw as f64 / unit;
        let is_whole = digits.parse() == Ok(value.abs());
        if cell.text.ends_with('%') {
            percentages.push((index, cell.text, value));
        } else if is_whole && is_candidate(grid, cell) {
            // An id has no leading zero, and `1,500` is more often an amount.
            let mut groups = digits.as_bytes().rchunks(3);
            match digits.len() >= 6 && groups.all(|group| group[0] != b'0') {
                true => lists.push((index, cell.text, value)),
                false => has_thousands = true,
            }
        } else if raw != 0 {
            plain.push(value.abs());
        }
    }
    plain.sort_by(f64::total_cmp);
    let [min, median, max] = [0, plain.len() / 2, plain.len().saturating_sub(1)]
        .map(|at| plain.get(at).copied().unwrap_or(0.0));
    // Where amounts have separators, only those below 1,000 are plain.
    lists.retain(|(.., value)| !has_thousands && max > 0.0 && value.abs() >= 100.0 * max);
    let is_other_scale = |size: f64| size > 0.0 && (size < min || median > 10.0 * size);
    percentages.retain(|(.., value)| median > 1.0 && is_other_scale(value.abs()));
    let lists = lists.into_iter().map(move |(index, text, value)| {
        let predicate =
            format!("is read as {value}, but the column's plain numbers are at most {max}");
        let help = format!("declare the column as a list, or write `{value}` without separators");
        (index, Mismatch::new(text, predicate).help(help))
    });
    lists.chain(percentages.into_iter().map(move |(index, text, value)| {
        let predicate =
            format!("is read as {value}, but the column also has {}", quoted(&median.to_string()));
        let help = format!(
            "write all cells of the column with `%`, or none; write `{value}` if that is the number"
        );
        (index, Mismatch::new(text, predicate).help(help))
    }))
}
