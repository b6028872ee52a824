//! Proposes the `data_table` block for a table source.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

use super::naming::{NameAllocator, word};
use crate::content::{COLUMNS_MAX, CellType, Datum, Kind};
use crate::data::cell::{CellParser, Mismatch, check_identifier};
use crate::data::grid::{HEADING_ROWS_MAX, MAP_KEY, quoted};
use crate::data::{CellKind, Grid, GridCell, Layout, Problem};
use crate::scope::is_hidden;

/// A proposed declaration.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Declaration {
    /// The `data_table` block, formatted.
    pub text: String,
    /// The decisions that the author should review. The block has them as comments.
    pub notes: Vec<String>,
}

struct Column<'a> {
    /// `None` for the keys of a map.
    heading: Option<&'a str>,
    ty: CellType,
    is_optional: bool,
    is_unique: bool,
}

/// Proposes a table `name` that reads `grid` from the file `from`. Each column gets the narrowest type that
/// all its cells have. The key is a column called `id` or `key`, or else the first with unique values.
///
/// # Errors
/// If the source has no rows, or no column can be the key.
pub fn declaration(name: &str, from: &str, grid: &Grid) -> Result<Declaration, Problem> {
    let (first_row, headings) = headings(grid);
    let row_count = grid.row_count().saturating_sub(first_row);
    if row_count == 0 {
        return Err(grid
            .error("the table has no rows")
            .help("add a row, from which the types follow"));
    }
    let mut cells: BTreeMap<usize, Vec<GridCell<'_>>> = BTreeMap::new();
    for cell in grid.rows_from(first_row).flat_map(|row| row.cells()) {
        cells.entry(cell.column).or_default().push(cell);
    }
    let is_map = !grid.is_sheet() && cells.contains_key(&MAP_KEY);
    let map_key = is_map.then_some((MAP_KEY, None));
    let (mut columns, mut notes) = (Vec::new(), Vec::new());
    for (at, heading) in
        map_key.into_iter().chain(headings.iter().map(|(at, text)| (*at, Some(*text))))
    {
        let cells = cells.remove(&at).unwrap_or_default();
        let label = heading.map_or_else(|| "the key".to_owned(), quoted);
        if cells.iter().any(|cell| cell.kind == CellKind::Map) {
            continue;
        }
        if columns.len() == COLUMNS_MAX {
            notes.push(format!(
                "The columns from {label} on are left out: the limit is {COLUMNS_MAX}."
            ));
            break;
        }
        if headings.iter().filter(|(_, other)| Some(*other) == heading).count() > 1 {
            notes.push(format!("The column {label} is left out: its heading is repeated."));
            continue;
        }
        match infer(grid, &cells) {
            Ok((ty, is_unique, outlier)) => {
                notes.extend(
                    outlier.map(|reason| format!("The column {label} is text because {reason}.")),
                );
                columns.push(Column {
                    heading,
                    ty,
                    is_optional: cells.len() < row_count,
                    is_unique,
                });
            }
            Err(reason) => notes.push(format!("The column {label} is left out because {reason}.")),
        }
    }
    notes.dedup();
    let can_be_key = |at: &usize| columns[*at].is_unique && !columns[*at].is_optional;
    let is_id = |heading: &str| ["id", "key"].contains(&word(heading).as_str());
    let key = (0..columns.len())
        .filter(can_be_key)
        .min_by_key(|at| !columns[*at].heading.is_none_or(is_id));
    let Some(key) = key else {
        return Err(grid.error("no column can be the key").help(
            notes.iter().map(|note| format!("{note} ")).collect::<String>()
                + "A key column has a different whole number or text in every row.",
        ));
    };
    for other in columns.iter().filter(|column| !column.is_unique || column.is_optional) {
        if let Some(heading) = other.heading.filter(|heading| is_id(heading)) {
            notes.push(format!(
                "The column {} is not the key: a value is missing or repeated.",
                quoted(heading)
            ));
        }
    }
    let text = render(name, from, grid, &columns, key, &notes);
    Ok(Declaration { text, notes })
}

/// Returns the index of the first data row, and the headings by column. A sheet's heading row is the first
/// row with the most text cells.
fn headings(grid: &Grid) -> (usize, Vec<(usize, &str)>) {
    if !grid.is_sheet() {
        return (0, grid.fields.iter().map(String::as_str).enumerate().skip(MAP_KEY + 1).collect());
    }
    let is_word =
        |cell: GridCell<'_>| cell.kind == CellKind::Text && cell.text.contains(char::is_alphabetic);
    let rows = grid.rows().take(HEADING_ROWS_MAX).enumerate();
    let best = rows.max_by_key(|(index, row)| {
        let words = row.cells().filter(|cell| is_word(*cell)).count();
        (words, Reverse(*index))
    });
    best.map_or((0, Vec::new()), |(index, row)| {
        (index + 1, row.cells().map(|cell| (cell.column, cell.text)).collect())
    })
}

/// The narrowest type of the cells, whether they can be keys, and the cell that made a mostly numeric column
/// text. The error describes a cell that fits no type.
fn infer(grid: &Grid, cells: &[GridCell<'_>]) -> Result<(CellType, bool, Option<String>), String> {
    let is_list = cells.iter().any(|cell| cell.kind == CellKind::List);
    let values = || cells.iter().flat_map(|cell| std::iter::once(*cell).chain(grid.items(*cell)));
    let has_values = values().any(|cell| cell.kind != CellKind::List);
    // `007` is a code, and a column of 0 and 1 is more often a count than a flag.
    let is_code = |cell: GridCell<'_>| {
        cell.kind == CellKind::Text && matches!(cell.text.as_bytes(), [b'0', b'0'..=b'9', ..])
    };
    let is_digit = |cell: GridCell<'_>| matches!(cell.text, "0" | "1");
    let describe = |(line, mismatch): (u32, Mismatch)| {
        let unit = if matches!(grid.layout(), Layout::Workbook(_)) { "row" } else { "line" };
        format!("in {unit} {line}, {}", mismatch.message)
    };
    let (mut outlier, mut last_error) = (None, String::new());
    for kind in [Kind::Bool, Kind::Int, Kind::Decimal, Kind::Duration, Kind::Instant, Kind::Text] {
        let is_numeric = matches!(kind, Kind::Int | Kind::Decimal);
        let is_unlikely = (kind != Kind::Text && !has_values)
            || (kind == Kind::Bool && values().any(is_digit))
            || (is_numeric && values().any(is_code));
        if is_unlikely {
            continue;
        }
        let ty = if is_list { CellType::new(kind).list() } else { CellType::new(kind) };
        let parser = CellParser::new(grid, &ty, cells.iter().copied());
        let parse = |cell: &GridCell<'_>| parser.parse(*cell).map_err(|reason| (cell.line, reason));
        match cells.iter().map(parse).collect::<Result<BTreeSet<Datum>, _>>() {
            Ok(distinct) => {
                let is_key = |value: &Datum| match value {
                    Datum::Text(text) => check_identifier(text).is_ok(),
                    Datum::Raw(_) => ty.kind == Kind::Int,
                    _ => false,
                };
                let is_unique = distinct.len() == cells.len() && distinct.iter().all(is_key);
                let outlier = outlier.filter(|_| ty.kind == Kind::Text);
                return Ok((ty, is_unique, outlier));
            }
            Err(reason) => {
                last_error = describe(reason);
                let sample = &cells[..cells.len().min(100)];
                if is_numeric
                    && 2 * sample.iter().filter(|cell| parse(cell).is_ok()).count() >= sample.len()
                {
                    outlier = Some(last_error.clone());
                }
            }
        }
    }
    Err(outlier.unwrap_or(last_error))
}

fn render(
    name: &str,
    from: &str,
    grid: &Grid,
    columns: &[Column<'_>],
    key: usize,
    notes: &[String],
) -> String {
    // The keys of a map are named last, so that they take no field's name.
    let mut naming = NameAllocator::default();
    let fields: Vec<Option<String>> = columns
        .iter()
        .map(|column| column.heading.map(|text| naming.fresh(&snake_case(text))))
        .collect();
    grid.fields.iter().for_each(|field| naming.reserve(&word(field)));
    let names: Vec<String> =
        fields.into_iter().map(|name| name.unwrap_or_else(|| naming.fresh("key"))).collect();

    let mut text: String = notes.iter().map(|note| format!("# {note}\n")).collect();
    text += &format!("data_table \"{name}\" {{\n  from = {}\n", string(from));
    if let Layout::Workbook(title) = grid.layout() {
        text += &format!("  sheet = {}\n", string(title));
    }
    text += &format!("  key = \"{}\"\n\n", names[key]);
    for (column, name) in columns.iter().zip(&names) {
        let mut attributes = vec![format!("type = {}", column.ty)];
        if column.is_optional {
            attributes.push("optional = true".to_owned());
        }
        if let Some(heading) = column.heading.filter(|heading| heading != name) {
            attributes.push(format!("heading = {}", string(heading)));
        }
        text += &match &attributes[..] {
            [only] => format!("  column \"{name}\" {{ {only} }}\n"),
            all => format!("  column \"{name}\" {{\n    {}\n  }}\n", all.join("\n    ")),
        };
    }
    text += "}\n";
    crate::lang::format(&text).unwrap_or(text)
}

/// Separates the words of `maxHp`.
pub(super) fn snake_case(heading: &str) -> String {
    let mut text = String::new();
    for c in heading.chars() {
        if c.is_ascii_uppercase() && text.ends_with(|last: char| last.is_ascii_lowercase()) {
            text.push('_');
        }
        text.push(c);
    }
    text
}

/// Quotes `text` as a rule language string literal.
pub(super) fn string(text: &str) -> String {
    let mut literal = String::from('"');
    for c in text.replace("${", "$${").replace("%{", "%%{").chars() {
        match c {
            '"' | '\\' => literal.extend(['\\', c]),
            '\n' => literal += "\\n",
            '\u{10000}'.. if is_hidden(c) => literal += &format!("\\U{:08x}", u32::from(c)),
            _ if is_hidden(c) || c == '\t' => literal += &format!("\\u{:04x}", u32::from(c)),
            _ => literal.push(c),
        }
    }
    literal + "\""
}
