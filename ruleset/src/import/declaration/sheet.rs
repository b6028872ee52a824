//! Finds a sheet's headings, its first data row and its disabled rows.

use std::collections::BTreeSet;

use crate::data::grid::{HEADING_ROWS_MAX, quoted};
use crate::data::shape::{Comparison, is_row_of_types, is_type, is_value};
use crate::data::{Grid, GridCell, GridRow, Problem, TableSpec};

/// Starts the rows of headings, types and comments in Luban's sheets.
const MARKER: &str = "##";
/// Maximum number of unmarked rows between the headings and the data.
const ANNOTATION_ROWS_MAX: usize = 4;
/// Maximum length of a heading above text. A longer cell suggests a row of data.
const HEADING_CHARS_MAX: usize = 100;

/// Sets `heading_row`, `first_row` and `comments`. All files must agree on the row numbers.
pub(super) fn describe(
    spec: &mut TableSpec,
    grids: &[&Grid],
    notes: &mut Vec<String>,
) -> Result<(), Problem> {
    let (mut comments, mut agreed) = (BTreeSet::<&str>::new(), None);
    for grid in grids {
        let is_marked = grid.rows().next().is_some_and(|row| {
            let label = label(&row);
            label.starts_with(MARKER) && !label.starts_with("###") && !label.contains(' ')
        });
        let prefixes = if is_marked { vec![MARKER] } else { comment_prefixes(grid) };
        let marked = if is_marked { marked_rows(grid)? } else { None };
        let own = marked.unwrap_or_else(|| unmarked_rows(grid, &prefixes));
        if *agreed.get_or_insert(own) != own {
            return Err(grid
                .error(format!(
                    "the headings or the data start in another row than in {}",
                    spec.from
                ))
                .help("declare a table for each file"));
        }
        let rows = grid.rows().filter(|row| Some(row.number) != own.0);
        for prefix in prefixes {
            if is_marked || rows.clone().any(|row| label(&row).starts_with(prefix)) {
                comments.insert(prefix);
            }
        }
    }
    let (heading_row, first_row) = agreed.unwrap_or((None, 1));
    match heading_row {
        None => {
            notes.push("No row looks like headings, so all are data. Rename the columns.".into())
        }
        Some(top) => {
            let above = grids[0].rows().take_while(|row| row.number < first_row);
            let is_enabled =
                |row: &GridRow<'_>| !comments.iter().any(|one| label(row).starts_with(*one));
            for row in above.filter(|row| row.number != top).filter(is_enabled) {
                let cells: Vec<_> = row.cells().map(|cell| cell.text).collect();
                let (number, text) = (row.number, quoted(&cells.join(", ")));
                notes.push(format!("Row {number} is not taken for data, and is skipped: {text}."));
            }
        }
    }
    for prefix in comments {
        notes.push(format!("Rows that start with {} are taken for disabled.", quoted(prefix)));
        spec.comments.push(prefix.to_owned());
    }
    (spec.heading_row, spec.first_row) = (heading_row, Some(first_row));
    Ok(())
}

/// Names a row of headings that looks like the rows below it.
pub(super) fn headings_note(spec: &TableSpec, grid: &Grid) -> Option<String> {
    let row = grid.rows().find(|row| Some(row.number) == spec.heading_row)?;
    let below: Vec<_> = data_rows(spec, grid).take(HEADING_ROWS_MAX).collect();
    let is_clear =
        has_id(&row) || label(&row).starts_with(MARKER) || !captions(&row, &below).is_empty();
    let number = row.number;
    (!is_clear).then(|| format!(
        "Row {number} is taken for the headings. If it is data, declare `first_row = {number}` without \
         `heading_row`, and give each column a `position` instead of a `heading`."
    ))
}

/// The rows that `spec` does not skip.
pub(super) fn data_rows<'a>(spec: &TableSpec, grid: &'a Grid) -> impl Iterator<Item = GridRow<'a>> {
    grid.rows().filter(|row| {
        row.number >= spec.first_row.unwrap_or(0)
            && !spec.comments.iter().any(|prefix| label(row).starts_with(prefix))
    })
}

/// The cells of the heading row, without a marker.
pub(super) fn headings<'a>(spec: &TableSpec, grid: &'a Grid) -> Vec<(usize, &'a str)> {
    let row = grid.rows().find(|row| Some(row.number) == spec.heading_row);
    let cells = row.iter().flat_map(GridRow::cells).map(|cell| (cell.column, cell.text));
    cells.filter(|(at, text)| *at > 0 || !text.starts_with(MARKER)).collect()
}

/// Names a row that may separate sections. It stays data, since it may also be an unfinished record.
pub(super) fn separator_note(spec: &TableSpec, grid: &Grid) -> Option<String> {
    let is_lone = |row: &GridRow<'_>| {
        row.width > 3 && row.cells().all(|cell| cell.column == 0 && !is_value(cell))
    };
    let row = data_rows(spec, grid).find(is_lone)?;
    let (number, label) = (row.number, quoted(label(&row)));
    Some(format!("Row {number} has only {label}. If it is a separator, add that to `comments`."))
}

/// The text in the first column.
pub(super) fn label<'a>(row: &GridRow<'a>) -> &'a str {
    row.cells().next().filter(|cell| cell.column == 0).map_or("", |cell| cell.text)
}

fn comment_prefixes(grid: &Grid) -> Vec<&'static str> {
    let is_colour = |text: &str| {
        matches!(text.len(), 3 | 6 | 8)
            && text.bytes().all(|byte| byte.is_ascii_hexdigit())
            && text.parse::<u32>().is_err()
    };
    let is_error = |text: &str| {
        text == "N/A" || (text.ends_with(['!', '?']) && !text.contains(char::is_lowercase))
    };
    let is_comment = |prefix: &&str| {
        let rests = grid.rows().skip(1).map(|row| label(&row).strip_prefix(*prefix));
        let is_sentence = |row: GridRow<'_>| {
            row.width > 1 && row.cells().count() == 1 && label(&row).contains(' ')
        };
        // A prefix of all rows, as in `#general`, belongs to the values.
        (rests.clone().any(|rest| rest.is_none_or(|rest| rest.is_empty() || rest.starts_with(' ')))
            || grid.rows().skip(1).any(is_sentence))
            && !(*prefix == "#" && rests.flatten().any(|rest| is_colour(rest) || is_error(rest)))
    };
    ["#", "//"].into_iter().filter(is_comment).collect()
}

/// The heading row and the first data row, if the headings are marked.
fn marked_rows(grid: &Grid) -> Result<Option<(Option<u32>, u32)>, Problem> {
    let first = grid.row(0);
    let is_transposed = |cell: &GridCell<'_>| {
        (cell.column == 0 && cell.text.contains("#column"))
            || cell.text.starts_with("orientation=c")
    };
    if let Some(mark) = first.cells().find(is_transposed) {
        return Err(grid
            .error(format!("{} marks a sheet whose records are columns", quoted(mark.text)))
            .help("a table has one record per row; transpose the sheet"));
    }
    let is_headings = |row: &GridRow<'_>| {
        !["##comment", "##type", "##group"].contains(&label(row))
            && row.cells().skip(1).any(|cell| !cell.text.contains('='))
    };
    let mut marked = grid.rows().take_while(|row| label(row).starts_with(MARKER));
    Ok(marked.find(is_headings).map(|row| (Some(row.number), row.number + 1)))
}

/// The heading row, if there is one, and the first data row.
fn unmarked_rows(grid: &Grid, prefixes: &[&str]) -> (Option<u32>, u32) {
    let is_enabled = |row: &GridRow<'_>| !prefixes.iter().any(|one| label(row).starts_with(one));
    let mut rows: Vec<_> = grid.rows().filter(is_enabled).take(HEADING_ROWS_MAX).collect();
    let mut counts: Vec<usize> = rows.iter().map(|row| row.cells().count()).collect();
    counts.sort_unstable();
    let Some(&usual) = counts.get(counts.len() / 2) else { return (None, 1) };
    // Headings may look disabled: `#,name` or `#id,name`.
    let top = grid.row(0);
    if !is_enabled(&top)
        && !label(&top).starts_with(MARKER)
        && top.cells().count() >= usual.max(2)
        && (!label(&top).contains(' ') || rows[0].cells().any(is_value))
    {
        rows.insert(0, top.clone());
    }
    let is_title = |pair: &[GridRow<'_>]| {
        let count = pair[0].cells().count();
        let is_short = 2 * count <= usual && (usual > 2 || !label(&pair[0]).is_empty());
        // Merged cells make a row of headings short.
        let is_short = is_short && !pair[0].cells().any(|cell| cell.text == "id");
        (is_short && !pair[1].cells().any(is_value)) || (is_types(&pair[0]) && has_id(&pair[1]))
    };
    let start = rows.windows(2).take_while(|pair| is_title(pair)).count();
    let (headings, below) = (&rows[start], &rows[start + 1..]);
    let follows_comments = headings.number > top.number && label(&top).starts_with("//");
    let has_prose = headings.cells().any(|cell| cell.text.chars().count() > HEADING_CHARS_MAX);
    // Headings may be numbers, but are neither booleans nor file names.
    let Comparison { like, unlike } = Comparison::of(headings, below);
    let is_record = like.len() > unlike.len() && like.iter().any(|cell| !is_value(*cell));
    let is_headings = match headings.cells().position(is_value) {
        _ if is_record => false,
        Some(0) if !label(headings).is_empty() => false,
        _ if has_id(headings) || label(headings).is_empty() => true,
        Some(_) => !follows_comments && !captions(headings, below).is_empty(),
        None => !(follows_comments || has_prose) || !captions(headings, below).is_empty(),
    };
    if !is_headings {
        return (None, 1);
    }
    let last = below[..annotation_count(below)].last().unwrap_or(headings);
    (Some(headings.number), last.number + 1)
}

/// The number of leading rows that hold types or descriptions.
fn annotation_count(rows: &[GridRow<'_>]) -> usize {
    let leading = rows.iter().take(ANNOTATION_ROWS_MAX);
    let (wordy, data) = rows.split_at(leading.take_while(|row| !row.cells().any(is_value)).count());
    let types = wordy.iter().position(is_types).filter(|_| !rows.last().is_some_and(is_types));
    let types = types.or((0..wordy.len()).find(|at| is_row_of_types(&rows[*at], &rows[at + 1..])));
    // Without a row of types, one word above numbers may be a value such as `none`.
    let (start, captions_min) = types.map_or((0, 2), |at| (at + 1, 1));
    // Without records, only the types tell which columns hold numbers.
    let is_integer = |cell: &GridCell<'_>| {
        let declared = types.filter(|_| data.is_empty()).and_then(|at| wordy[at].cell(cell.column));
        declared.is_some_and(|ty| ty.text.starts_with("int"))
    };
    let words = wordy[start..].iter().map(|row| {
        let mut words = captions(row, data);
        words.extend(row.cells().filter(is_integer).map(|cell| cell.text));
        words
    });
    start + words.take_while(|words| words.len() >= captions_min || words.contains("id")).count()
}

/// The distinct words of `row` that are above nothing but numbers.
fn captions<'a>(row: &GridRow<'a>, below: &[GridRow<'_>]) -> BTreeSet<&'a str> {
    let columns: BTreeSet<(usize, bool)> =
        below.iter().flat_map(GridRow::cells).map(|cell| (cell.column, is_value(cell))).collect();
    let is_numeric = |at| columns.contains(&(at, true)) && !columns.contains(&(at, false));
    row.cells()
        .filter(|cell| !is_value(*cell) && is_numeric(cell.column))
        .map(|cell| cell.text)
        .collect()
}

fn has_id(row: &GridRow<'_>) -> bool {
    row.cells().any(|cell| ["id", "key", "name", "level"].contains(&&*cell.text.to_lowercase()))
}

/// Whether most cells name a type in lower case.
fn is_types(row: &GridRow<'_>) -> bool {
    2 * row.cells().filter(|cell| is_type(cell.text)).count() > row.cells().count()
}
