//! Finds the columns of a source that a table does not serve.

use std::collections::BTreeMap;

use super::grid::{CellKind, Grid, MAP_KEY, column_letters, quoted};
use super::headings::Headings;
use super::{Problem, TableSpec};

/// Lists the columns that have a heading or a value, but no declaration.
pub(super) fn warning(spec: &TableSpec, grid: &Grid, headings: &Headings) -> Option<Problem> {
    // By column: `None` without cells, and `false` with only maps, whose fields are listed instead.
    let mut has_values: Vec<Option<bool>> = Vec::new();
    for cell in headings.rows(grid).flat_map(|row| row.cells()) {
        has_values.resize(has_values.len().max(cell.column + 1), None);
        let is_value = cell.kind != CellKind::Map || !cell.text.is_empty();
        *has_values[cell.column].get_or_insert(false) |= is_value;
    }
    // Fields beyond the headings of a text file are errors.
    has_values.truncate(headings.width.unwrap_or(usize::MAX));
    let valued = (0..has_values.len()).filter(|at| has_values[*at] == Some(true));
    let mut others: BTreeMap<usize, Option<&str>> = valued.map(|at| (at, None)).collect();
    let (line, present) = headings.present(grid);
    for (at, text) in present {
        let is_marker = at == 0 && spec.comments.iter().any(|prefix| text.starts_with(prefix));
        if has_values.get(at).copied().flatten().unwrap_or(!is_marker) {
            others.insert(at, Some(text));
        }
    }
    let declared = headings.sources.iter().filter_map(|source| source.column);
    for column in declared.chain(headings.is_map.then_some(MAP_KEY)) {
        others.remove(&column);
    }
    let names = others.iter().map(|(at, text)| match text {
        Some(text) => quoted(text),
        None if grid.is_sheet() => format!("{} (no heading)", column_letters(*at)),
        None => "the map's keys (position 1)".to_owned(),
    });
    let subject = match others.len() {
        0 => return None,
        1 => "a column is not declared and is left out",
        _ => "columns are not declared and are left out",
    };
    let problem =
        grid.error(format!("{subject}: {}", names.collect::<Vec<_>>().join(", "))).at(line, 0);
    Some(problem.help("add a `column` block for each column that games need"))
}
