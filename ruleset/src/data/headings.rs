//! Finds the declared columns in a source.

use std::collections::{BTreeMap, BTreeSet};

use super::grid::{
    CellKind, Grid, GridRow, HEADING_ROWS_MAX, Layout, MAP_KEY, column_letters, quoted,
};
use super::report::{Report, Source};
use super::suggestion::{did_you_mean, normalize, short_list};
use super::{Problem, TableSpec};

const TOTALS: [&str; 11] = [
    "total",
    "totals",
    "sum",
    "summe",
    "gesamt",
    "somme",
    "suma",
    "totale",
    "合計",
    "合计",
    "итого",
];

/// Whether a cell labels a row of totals.
pub(crate) fn is_total(text: &str) -> bool {
    TOTALS.contains(&text.trim().trim_end_matches(':').to_lowercase().as_str())
}

/// The positions of the declared columns in a source.
pub(super) struct Headings {
    /// One per declared column.
    pub(super) sources: Vec<Source>,
    /// Index of the first row below the headings.
    pub(super) first_row: usize,
    /// Whether the source is a map from key to record.
    pub(super) is_map: bool,
}

/// Matches the declared columns. Returns `None` after reporting a missing or repeated heading.
pub(super) fn find(spec: &TableSpec, grid: &Grid, report: &mut Report) -> Option<Headings> {
    let columns = &spec.def.columns;
    let expected: Vec<&str> = columns
        .iter()
        .map(|column| spec.headings.get(&column.name).unwrap_or(&column.name).trim())
        .collect();
    let (first_row, line, present): (usize, u32, Vec<(usize, &str)>) = if grid.is_sheet() {
        let Some((index, row)) = heading_row(grid, &expected) else {
            report.error(grid.error("there are no rows, not even headings"));
            return None;
        };
        (index + 1, row.line, row.cells().map(|cell| (cell.column, cell.text)).collect())
    } else {
        (0, 0, grid.fields.iter().map(String::as_str).enumerate().skip(MAP_KEY + 1).collect())
    };
    let is_map = !grid.is_sheet() && grid.rows().any(|row| row.cell(MAP_KEY).is_some());
    let mut by_folded: BTreeMap<String, Vec<(usize, &str)>> = BTreeMap::new();
    for entry in &present {
        by_folded.entry(normalize(entry.1)).or_default().push(*entry);
    }

    let mut sources = Vec::new();
    for (index, (column, heading)) in columns.iter().zip(&expected).enumerate() {
        let key = normalize(heading);
        let mut matches = by_folded.get(&key).cloned().unwrap_or_default();
        let is_exact = key.is_empty() || matches.iter().any(|(_, text)| text == heading);
        matches
            .retain(|(_, text)| if is_exact { text == heading } else { !expected.contains(text) });
        let may_be_absent = column.is_optional
            || column.ty.is_list
            || grid.row_count() == 0
            || (is_map && index == spec.def.key);
        match matches[..] {
            [(at, text)] => sources.push(Source { heading: text.to_owned(), column: Some(at) }),
            [] if !grid.is_sheet() && may_be_absent => {
                sources.push(Source { heading: (*heading).to_owned(), column: None });
            }
            [] => report.error(missing_error(grid, heading, &present).at(line, 0)),
            [first, second, ..] => {
                report.error(duplicate_error(grid, heading, first, second).at(line, 0))
            }
        }
    }
    if report.has_errors() {
        return None;
    }
    let headings = Headings { sources, first_row, is_map };
    if let Some(problem) = undeclared_warning(grid, &headings, &present) {
        report.warning(problem.at(line, 0));
    }
    Some(headings)
}

/// Returns the first row with the most expected headings, or the widest row if none has any.
fn heading_row<'a>(grid: &'a Grid, expected: &[&str]) -> Option<(usize, GridRow<'a>)> {
    let expected: BTreeSet<String> = expected.iter().map(|heading| normalize(heading)).collect();
    grid.rows().take(HEADING_ROWS_MAX).enumerate().max_by_key(|(index, row)| {
        let own: BTreeSet<String> = row.cells().map(|cell| normalize(cell.text)).collect();
        let matches = own.intersection(&expected).count();
        (matches, if matches == 0 { row.width } else { 0 }, std::cmp::Reverse(*index))
    })
}

fn missing_error(grid: &Grid, heading: &str, present: &[(usize, &str)]) -> Problem {
    let names = || present.iter().map(|(_, text)| *text);
    let help = match grid.guessed_encoding() {
        Some(_) if !heading.is_ascii() => "save the file as UTF-8".to_owned(),
        _ => {
            did_you_mean(heading, names())
                .unwrap_or_else(|| format!("found {};", short_list(names().map(quoted))))
                + " `heading = \"…\"` gives a column another heading"
        }
    };
    let subject =
        if grid.is_sheet() { "no column has the heading" } else { "no record has the field" };
    grid.error(format!("{subject} {}", quoted(heading))).help(help)
}

fn duplicate_error(
    grid: &Grid,
    heading: &str,
    first: (usize, &str),
    second: (usize, &str),
) -> Problem {
    let describe = |(at, text): (usize, &str)| match grid.is_sheet() {
        true => format!("{} in column {}", quoted(text), column_letters(at)),
        false => quoted(text),
    };
    let (first, second) = (describe(first), describe(second));
    grid.error(format!("the heading {} is repeated: {first} and {second}", quoted(heading)))
        .help("rename one of them")
}

/// Lists the columns that have a heading or a value, but no declaration.
fn undeclared_warning(
    grid: &Grid,
    headings: &Headings,
    present: &[(usize, &str)],
) -> Option<Problem> {
    let mut others: BTreeMap<usize, Option<&str>> =
        present.iter().map(|(at, text)| (*at, Some(*text))).collect();
    if grid.is_sheet() {
        // Fields beyond the headings of a text file are errors.
        let width = match grid.layout() {
            Layout::Delimited(_) => grid.row(headings.first_row - 1).width,
            _ => usize::MAX,
        };
        let cells = grid.rows_from(headings.first_row).flat_map(|row| row.cells());
        for cell in cells.filter(|cell| cell.column < width) {
            others.entry(cell.column).or_default();
        }
    }
    // A map's fields are listed instead of the map.
    for cell in grid.rows().flat_map(|row| row.cells()).filter(|cell| cell.kind == CellKind::Map) {
        others.remove(&cell.column);
    }
    for column in headings.sources.iter().filter_map(|source| source.column) {
        others.remove(&column);
    }
    let names = others.iter().map(|(at, text)| {
        text.map_or_else(|| format!("{} (no heading)", column_letters(*at)), quoted)
    });
    let subject = match others.len() {
        0 => return None,
        1 => "a column is not declared and is left out",
        _ => "columns are not declared and are left out",
    };
    let problem = grid.error(format!("{subject}: {}", short_list(names)));
    Some(problem.help("add a `column` block for each column that games need"))
}
