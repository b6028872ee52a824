//! Finds the declared columns and the data rows in a source.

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

/// The positions of the declared columns and of the data rows in a source.
#[derive(Default)]
pub(super) struct Headings {
    /// One per declared column.
    pub(super) sources: Vec<Source>,
    /// The declared columns that this sheet lacks, each with the error for when all files do.
    pub(super) absent: Vec<(usize, Problem)>,
    /// Index of the row of headings, if there is one.
    pub(super) top: Option<usize>,
    /// Indices of the rows above the headings that the declaration does not skip.
    pub(super) titles: Vec<usize>,
    /// Indices of the rows below the headings that only `first_row` skips.
    pub(super) annotations: Vec<usize>,
    /// Maximum number of fields in a row of delimited text with headings.
    pub(super) width: Option<usize>,
    /// Whether the source is a map whose keys are the table's keys.
    pub(super) is_map: bool,
    /// The number of data rows.
    pub(super) row_count: usize,
    /// For each row that is not data, the number of data rows before it.
    skipped: Vec<usize>,
}

impl Headings {
    /// Classifies the rows of a sheet.
    fn of_sheet(spec: &TableSpec, grid: &Grid, expected: &[&str]) -> Result<Headings, Problem> {
        let source = spec.source(&spec.from);
        let is_enabled = |row: &GridRow<'_>| {
            let label =
                row.cells().next().filter(|cell| cell.column == 0 && cell.kind != CellKind::Error);
            !label.is_some_and(|cell| source.is_comment(row.number, cell.text))
        };
        let enabled = grid.rows().enumerate().filter(|(_, row)| is_enabled(row));
        let top = match (spec.heading_row, spec.first_row) {
            (Some(number), _) => {
                Some(grid.rows().position(|row| row.number == number).ok_or_else(|| {
                    grid.error(format!("row {number} is empty, so it has no headings"))
                        .help("correct `heading_row`; rows count from 1, including empty ones")
                })?)
            }
            (None, Some(_)) if expected.is_empty() => None,
            (None, Some(first)) => {
                let above = enabled.take_while(|(_, row)| row.number < first);
                Some(heading_row(above, expected).ok_or_else(|| {
                    grid.error(format!("there are no headings above row {first}"))
                        .help("correct `first_row`, or give every column a `position`")
                })?)
            }
            (None, None) => Some(
                heading_row(enabled, expected)
                    .ok_or_else(|| grid.error("there are no rows, not even headings"))?,
            ),
        };
        let mut found = Headings { top, ..Headings::default() };
        for (index, row) in grid.rows().enumerate() {
            if Some(index) > top && Some(row.number) >= spec.first_row && is_enabled(&row) {
                found.row_count += 1;
                continue;
            }
            found.skipped.push(found.row_count);
            if Some(index) < top
                && spec.heading_row.or(spec.first_row).is_none()
                && is_enabled(&row)
            {
                found.titles.push(index);
            } else if Some(index) > top && is_enabled(&row) {
                found.annotations.push(index);
            }
        }
        let positions = spec.columns.values().filter_map(|options| options.position);
        let top = top.filter(|_| matches!(grid.layout(), Layout::Delimited(_)));
        found.width = top.map(|top| positions.fold(grid.row(top).width, usize::max));
        Ok(found)
    }

    /// A data row, by its index among the data rows.
    pub(super) fn row<'a>(&self, grid: &'a Grid, index: usize) -> GridRow<'a> {
        grid.row(index + self.skipped.partition_point(|before| *before <= index))
    }

    pub(super) fn rows<'a>(&self, grid: &'a Grid) -> impl DoubleEndedIterator<Item = GridRow<'a>> {
        (0..self.row_count).map(move |index| self.row(grid, index))
    }

    /// The line of the source's headings, and their text by column.
    pub(super) fn present<'a>(&self, grid: &'a Grid) -> (u32, Vec<(usize, &'a str)>) {
        match self.top.map(|top| grid.row(top)) {
            Some(row) => (row.line, row.cells().map(|cell| (cell.column, cell.text)).collect()),
            None => (0, grid.fields.iter().map(|(at, name)| (*at, name.as_str())).collect()),
        }
    }
}

/// Matches the declared columns. Returns `None` after reporting a missing or repeated heading.
pub(super) fn find(spec: &TableSpec, grid: &Grid, report: &mut Report) -> Option<Headings> {
    let columns = spec.def.declared_columns();
    let named = columns.iter().filter(|column| spec.source_column(column).is_none());
    let expected: Vec<&str> = named.map(|column| spec.heading(column)).collect();
    let is_map = !grid.is_sheet() && grid.rows().take(1).any(|row| row.cell(MAP_KEY).is_some());
    let found = check_options(spec, grid, is_map).and_then(|()| match grid.is_sheet() {
        true => Headings::of_sheet(spec, grid, &expected),
        false => Ok(Headings { row_count: grid.row_count(), ..Headings::default() }),
    });
    let mut found = found.map_err(|problem| report.error(problem)).ok()?;
    found.is_map = is_map
        && columns.get(spec.def.key).is_some_and(|key| spec.source_column(key).is_none())
        && columns.iter().all(|column| spec.source_column(column) != Some(MAP_KEY));
    let (line, present) = found.present(grid);
    let mut by_folded: BTreeMap<String, Vec<(usize, &str)>> = BTreeMap::new();
    for entry in &present {
        by_folded.entry(normalize(entry.1)).or_default().push(*entry);
    }

    for (index, column) in columns.iter().enumerate() {
        let heading = spec.heading(column);
        if let Some(at) = spec.source_column(column) {
            let own = present.binary_search_by_key(&at, |entry| entry.0);
            let own = own.ok().map(|own| present[own].1);
            if spec.headings.contains_key(&column.name)
                && normalize(own.unwrap_or("")) != normalize(heading)
            {
                let own = own.map_or_else(|| "missing".to_owned(), quoted);
                let message =
                    format!("the heading at position {} is {own}, not {}", at + 1, quoted(heading));
                report
                    .error(grid.error(message).at(line, 0).help("correct `position` or `heading`"));
                continue;
            }
            let heading = own.unwrap_or(heading).to_owned();
            found.sources.push(Source { heading, column: Some(at) });
            continue;
        }
        let key = normalize(heading);
        let mut matches = by_folded.get(&key).cloned().unwrap_or_default();
        let is_exact = key.is_empty() || matches.iter().any(|(_, text)| *text == heading);
        matches
            .retain(|(_, text)| if is_exact { *text == heading } else { !expected.contains(text) });
        let may_be_absent = column.is_optional
            || column.ty.is_list
            || spec.columns.get(&column.name).is_some_and(|options| options.default.is_some())
            || grid.row_count() == 0
            || (found.is_map && index == spec.def.key);
        let missing = || missing_error(spec, grid, heading, &present).at(line, 0);
        match matches[..] {
            [(at, text)] => {
                found.sources.push(Source { heading: text.to_owned(), column: Some(at) })
            }
            [] if may_be_absent && !(grid.is_sheet() && spec.more_files.is_empty()) => {
                found.absent.extend(grid.is_sheet().then(|| (index, missing())));
                found.sources.push(Source { heading: heading.to_owned(), column: None });
            }
            [] => report.error(missing()),
            [first, second, ..] => {
                report.error(duplicate_error(grid, heading, first, second).at(line, 0))
            }
        }
    }
    (found.sources.len() == columns.len()).then_some(found)
}

/// Rejects an option that does not fit the kind of source.
fn check_options(spec: &TableSpec, grid: &Grid, is_map: bool) -> Result<(), Problem> {
    let (is_sheet, sheets) = (grid.is_sheet(), "CSV, TSV and workbooks");
    let is_text = matches!(grid.layout(), Layout::Delimited(_));
    for (name, is_misplaced, kinds) in [
        ("heading_row", spec.heading_row.is_some() && !is_sheet, sheets),
        ("first_row", spec.first_row.is_some() && !is_sheet, sheets),
        ("comments", !spec.comments.is_empty() && !is_sheet, sheets),
        ("encoding", spec.encoding.is_some() && !is_text, "CSV and TSV"),
        ("records", !spec.records.is_empty() && is_sheet, "JSON and YAML"),
    ] {
        if is_misplaced {
            return Err(grid
                .error(format!("`{name}` applies only to {kinds}"))
                .help(format!("remove `{name}`")));
        }
    }
    for (name, options) in spec.columns.iter().filter(|_| !is_sheet) {
        let (at, reason) = match options.position {
            Some(1) if !is_map && grid.row_count() > 0 => (1, "a list has no keys"),
            Some(at @ 3..) => (at, "fields have no positions"),
            _ => continue,
        };
        return Err(grid
            .error(format!("the column `{name}` has `position = {at}`, but {reason}"))
            .help(
                "in JSON and YAML, 1 is a map's key and 2 is the value; `heading` selects a field",
            ));
    }
    Ok(())
}

/// Returns the index of the first row with the most expected headings, or of the widest row if none has any.
/// If no heading is expected, it is the first row.
fn heading_row<'a>(
    rows: impl Iterator<Item = (usize, GridRow<'a>)>,
    expected: &[&str],
) -> Option<usize> {
    let expected: BTreeSet<String> = expected.iter().map(|heading| normalize(heading)).collect();
    let count = if expected.is_empty() { 1 } else { HEADING_ROWS_MAX };
    let best = rows.take(count).max_by_key(|(index, row)| {
        let own: BTreeSet<String> = row.cells().map(|cell| normalize(cell.text)).collect();
        let matches = own.intersection(&expected).count();
        (matches, if matches == 0 { row.width } else { 0 }, std::cmp::Reverse(*index))
    });
    best.map(|(index, _)| index)
}

fn missing_error(
    spec: &TableSpec,
    grid: &Grid,
    heading: &str,
    present: &[(usize, &str)],
) -> Problem {
    let names = || present.iter().map(|(_, text)| *text);
    let has_it = |row: &GridRow<'_>| {
        grid.is_sheet() && row.cells().any(|cell| normalize(cell.text) == normalize(heading))
    };
    let is_placed = spec.heading_row.is_some() || !spec.comments.is_empty();
    let other = grid.rows().take(if is_placed { HEADING_ROWS_MAX } else { 0 }).find(has_it);
    let help = match (other, grid.guessed_encoding()) {
        (Some(GridRow { number, .. }), _) => {
            format!("if row {number} has the headings, declare `heading_row = {number}`")
        }
        (_, Some(_)) if !heading.is_ascii() => {
            "save the file as UTF-8, or declare its `encoding`".to_owned()
        }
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
    grid.error(format!("the heading {} is repeated: {first} and {second}", quoted(heading))).help(
        if grid.is_sheet() {
            "rename one of them, or select one with `position`"
        } else {
            "rename one of them"
        },
    )
}
