//! Proposes the `data_table` block for a table source. Every guess is stated in a note.

mod column;
mod key;
mod sheet;
mod source;
#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, BTreeSet};

use column::Column;
pub use source::records_path;

use super::naming::{NameAllocator, distinct_word, word};
use crate::content::{COLUMNS_MAX, Kind, TableDef};
use crate::data::grid::{MAP_KEY, column_letters, quoted};
use crate::data::{CellKind, Grid, GridCell, Inputs, Layout, Problem, TableSpec, TextFormat};
use crate::scope::is_hidden;

/// Maximum number of columns that a nested map becomes. More names suggest that they are data.
const NESTED_FIELDS_MAX: usize = 24;

/// A proposed declaration.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Declaration {
    /// The `data_table` block, formatted.
    pub text: String,
    /// The decisions that the author should review. The block has them as comments.
    pub notes: Vec<String>,
    /// The name of each column, and its value in the source's first data row.
    pub first_row: Vec<(String, String)>,
}

/// Proposes a table with the name, files, sheet, encoding and records of `spec`. A column gets the narrowest
/// type that keeps all its values, and text in case of doubt. The key is an identifier, the leading columns,
/// or the row number.
///
/// # Errors
/// If a source is unreadable or has no rows, or if the files have different layouts.
pub fn propose(mut spec: TableSpec, inputs: &dyn Inputs) -> Result<Declaration, Problem> {
    let mut notes = Vec::new();
    let grids = source::read(&mut spec, inputs, &mut notes)?;
    let grids: Vec<&Grid> = grids.iter().map(|grid| &**grid).collect();
    let mut columns = columns(&mut spec, &grids, true, &mut notes)?;
    let key = key::choose(&columns, &mut notes);
    // Any other key takes a column of its own.
    if key.len() != 1 && columns.len() == COLUMNS_MAX {
        notes.extend(columns.pop().map(|last| limit_note(&quoted(&last.name))));
    }
    if notes.iter().any(|note| note.contains("decimals, limit")) {
        notes.push("With `round = \"nearest\"`, a decimal column accepts more decimals.".into());
    }
    if columns.iter().any(|one| one.is_optional && one.ty.kind != Kind::Text) {
        notes.push("If empty cells stand for a value, replace `optional` with `default`.".into());
    }
    Ok(render(&spec, grids[0], &columns, &key, notes))
}

/// Declares a table `name` that reads `grid` from the file `from`, as importers do for the files that they
/// write. Each column gets the narrowest type that all its cells have. The key is a column called `id` or
/// `key`, or else the first with unique values. For an author's own files, use [`propose`].
///
/// # Errors
/// If the source has no rows, or no column can be the key.
pub fn declaration(name: &str, from: &str, grid: &Grid) -> Result<Declaration, Problem> {
    let (mut spec, mut notes) =
        (TableSpec::new(TableDef::new(name, Vec::new(), 0), from), Vec::new());
    let columns = columns(&mut spec, &[grid], false, &mut notes)?;
    let Some(key) = key::any_unique(&columns, &mut notes) else {
        notes.push("A key column has a different whole number or text in every row.".into());
        return Err(grid.error("no column can be the key").help(notes.join(" ")));
    };
    Ok(render(&spec, grid, &columns, &[key], notes))
}

/// Returns the named and typed columns, at least one. See [`Column::infer`] for `is_cautious`.
fn columns<'a>(
    spec: &mut TableSpec,
    grids: &[&'a Grid],
    is_cautious: bool,
    notes: &mut Vec<String>,
) -> Result<Vec<Column<'a>>, Problem> {
    let grid = grids[0];
    if grid.is_sheet() {
        sheet::describe(spec, grids, notes)?;
        notes.extend(sheet::headings_note(spec, grid).filter(|_| is_cautious));
        notes.extend(sheet::separator_note(spec, grid));
    }
    let row_count: usize = grids.iter().map(|grid| sheet::data_rows(spec, grid).count()).sum();
    if row_count == 0 {
        return Err(grid
            .error("the table has no rows")
            .help("add a row, from which the types follow"));
    }
    let mut found = gather(spec, grids);
    for grid in grids {
        let own: BTreeMap<_, _> = sheet::headings(spec, grid).into_iter().collect();
        let mut placed =
            found.iter().filter_map(|one| Some((one.options.position? - 1, one.heading)));
        if let Some((at, _)) = placed.find(|(at, heading)| own.get(at).copied() != *heading) {
            let message =
                format!("the heading of column {} differs between the files", column_letters(at));
            return Err(grid
                .error(message)
                .help("empty and repeated headings need the same position in all files"));
        }
    }
    match is_cautious {
        true => resolve_maps(&mut found),
        false => found.retain(|one| one.cells().all(|cell| cell.kind != CellKind::Map)),
    }
    let to_name = if is_cautious { distinct_word } else { word };
    let mut columns = Vec::new();
    for mut column in found {
        column.name = match (column.heading, column.options.position) {
            (Some(heading), _) => to_name(&snake_case(heading)),
            (_, Some(at)) if grid.is_sheet() => word(&format!("column {}", column_letters(at - 1))),
            _ => String::from(if column.is_map_key { "key" } else { "value" }),
        };
        let label = quoted(column.heading.unwrap_or(&column.name));
        if columns.len() == COLUMNS_MAX {
            notes.push(limit_note(&label));
            break;
        }
        column.is_optional = column.cells().count() < row_count;
        if column.is_map_key && !is_cautious {
            column.options.position = None;
        }
        match column.infer(is_cautious) {
            Ok(remark) => {
                notes.extend(remark.map(|remark| format!("The column {label} {remark}.")));
                columns.push(column);
            }
            Err(reason) => notes.push(format!("The column {label} is left out because {reason}.")),
        }
    }
    if columns.is_empty() {
        notes.push("A table needs a column with valid values.".into());
        return Err(grid.error("no column can be read").help(notes.join(" ")));
    }
    // Columns without a heading are named last, so that they take no field's name.
    let mut naming = NameAllocator::default();
    for has_heading in [true, false] {
        for column in columns.iter_mut().filter(|one| one.heading.is_some() == has_heading) {
            column.name = naming.fresh(&column.name);
        }
        grid.fields.iter().for_each(|(_, field)| naming.reserve(&word(field)));
    }
    Ok(columns)
}

fn limit_note(label: &str) -> String {
    format!("The columns from {label} on are left out: the limit is {COLUMNS_MAX}.")
}

/// Groups the cells of all files by heading, or by position where a heading is empty or repeated.
fn gather<'a>(spec: &TableSpec, grids: &[&'a Grid]) -> Vec<Column<'a>> {
    let (mut columns, mut indices) = (Vec::new(), BTreeMap::new());
    for &grid in grids {
        let headings: Vec<(usize, &str)> = match grid.is_sheet() {
            true => sheet::headings(spec, grid),
            false => grid.fields.iter().map(|(at, name)| (*at, name.as_str())).collect(),
        };
        let mut own: BTreeMap<usize, (Option<&str>, Vec<GridCell<'a>>)> = BTreeMap::new();
        let mut counts: BTreeMap<&str, usize> = BTreeMap::new();
        for (at, heading) in headings {
            own.entry(at).or_default().0 = Some(heading);
            *counts.entry(heading).or_default() += 1;
        }
        // In a text file, fields beyond the headings are shifted cells, which the compiler reports.
        let is_text = matches!(grid.layout(), Layout::Delimited(_));
        let top = grid.rows().find(|row| is_text && Some(row.number) == spec.heading_row);
        let width = top.map_or(usize::MAX, |row| row.width);
        for cell in sheet::data_rows(spec, grid).flat_map(|row| row.cells()) {
            if cell.column < width {
                own.entry(cell.column).or_default().1.push(cell);
            }
        }
        for (at, (heading, cells)) in own {
            let position = heading.is_none_or(|text| counts[text] > 1).then_some(at + 1);
            let index = *indices.entry((heading, position)).or_insert(columns.len());
            if index == columns.len() {
                columns.push(Column::new(heading, position));
            }
            columns[index].is_map_key = !grid.is_sheet() && at == MAP_KEY;
            columns[index].files.push((grid, cells));
        }
    }
    columns
}

/// Keeps either a nested map, which becomes JSON text, or its fields.
fn resolve_maps(columns: &mut Vec<Column<'_>>) {
    fn parents(heading: Option<&str>) -> impl Iterator<Item = &str> {
        let heading = heading.unwrap_or("");
        heading.match_indices('.').map(move |(at, _)| &heading[..at])
    }
    let mut counts: BTreeMap<&str, usize> = BTreeMap::new();
    for parent in columns.iter().flat_map(|column| parents(column.heading)) {
        *counts.entry(parent).or_default() += 1;
    }
    let fields_max = if columns.len() < COLUMNS_MAX { NESTED_FIELDS_MAX } else { 0 };
    let is_map = |cell: GridCell<'_>| cell.kind == CellKind::Map;
    let mut whole = BTreeSet::new();
    columns.retain(|column| {
        let Some(heading) = column.heading.filter(|_| column.cells().any(is_map)) else {
            return true;
        };
        let has_few = counts.get(heading).is_some_and(|count| *count <= fields_max);
        !(has_few && column.cells().all(is_map)) && whole.insert(heading)
    });
    columns.retain(|column| !parents(column.heading).any(|parent| whole.contains(parent)));
}

fn render(
    spec: &TableSpec,
    grid: &Grid,
    columns: &[Column<'_>],
    key: &[usize],
    notes: Vec<String>,
) -> Declaration {
    let list = |texts: &[String]| match texts {
        [only] => string(only),
        _ => format!("[{}]", texts.iter().map(|text| string(text)).collect::<Vec<_>>().join(", ")),
    };
    let files = [std::slice::from_ref(&spec.from), &spec.more_files[..]].concat();
    let key: Vec<String> = key.iter().map(|at| columns[*at].name.clone()).collect();
    let title = match grid.layout() {
        Layout::Workbook(title) if spec.more_files.is_empty() => Some(title),
        _ => spec.sheet.as_ref(),
    };
    let is_plain = spec.first_row == Some(2)
        && spec.comments.is_empty()
        && columns.iter().all(|column| column.options.position.is_none());
    let first_row = spec.first_row.filter(|row| spec.heading_row != Some(row - 1));
    let mut text: String = notes.iter().map(|note| format!("# {note}\n")).collect();
    text += &format!("data_table \"{}\" {{\n", spec.def.name);
    text += &assignments([
        ("from", Some(list(&files))),
        ("sheet", title.map(|title| string(title))),
        ("encoding", spec.encoding.as_deref().map(string)),
        ("records", (!spec.records.is_empty()).then(|| list(&spec.records))),
        ("heading_row", spec.heading_row.filter(|_| !is_plain).map(|row| row.to_string())),
        ("first_row", first_row.map(|row| row.to_string())),
        ("comments", (!spec.comments.is_empty()).then(|| list(&spec.comments))),
        ("key", Some(list(&key))),
    ]);
    text += "\n\n";
    for Column { name, heading, ty, options, is_optional, .. } in columns {
        let format = options.format.map(|one| if one == TextFormat::Json { "json" } else { "raw" });
        let body = assignments([
            ("type", Some(ty.to_string())),
            ("optional", is_optional.then(|| "true".to_owned())),
            (
                "heading",
                heading
                    .filter(|text| *text != name.as_str() || options.position.is_some())
                    .map(string),
            ),
            ("position", options.position.map(|at| at.to_string())),
            ("format", format.map(string)),
        ]);
        let space = if body.contains('\n') { '\n' } else { ' ' };
        text += &format!("column \"{name}\" {{{space}{body}{space}}}\n");
    }
    text += "}\n";
    let row = sheet::data_rows(spec, grid).next();
    let value =
        |column: &Column<'_>| Some((column.name.clone(), column.first_value(grid, row.as_ref()?)));
    let first_row = columns.iter().filter_map(value).collect();
    Declaration { text: crate::lang::format(&text).unwrap_or(text), notes, first_row }
}

/// One line for each attribute that has a value.
fn assignments<const N: usize>(attributes: [(&str, Option<String>); N]) -> String {
    let lines =
        attributes.into_iter().filter_map(|(name, value)| Some(format!("{name} = {}", value?)));
    lines.collect::<Vec<_>>().join("\n")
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
