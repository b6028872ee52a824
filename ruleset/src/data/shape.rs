//! Compares a row with the rows below it, to tell headings and types from data without knowing their words.

use std::collections::BTreeMap;

use super::grid::{CellKind, GridCell, GridRow};

const TYPES: &str = "int uint integer long short byte float double decimal number bool boolean \
                     str string text list array map enum datetime";
const PLACEHOLDERS: [&str; 6] = ["none", "null", "n/a", "-", "default", "any"];

/// The shape of a cell, unless it is arbitrary text.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Shape {
    Number,
    Bool,
    FileName,
}

impl Shape {
    fn of(cell: GridCell<'_>) -> Option<Shape> {
        let is_bool = ["true", "false"].iter().any(|word| cell.text.eq_ignore_ascii_case(word));
        match cell {
            _ if is_bool => Some(Shape::Bool),
            _ if is_value(cell) => Some(Shape::Number),
            _ => extension(cell).map(|_| Shape::FileName),
        }
    }
}

fn extension(cell: GridCell<'_>) -> Option<&str> {
    let (stem, extension) = cell.text.rsplit_once('.')?;
    let is_extension = (2..=6).contains(&extension.len())
        && extension.bytes().all(|byte| byte.is_ascii_alphanumeric());
    (is_extension && !stem.is_empty()).then_some(extension)
}

/// The cells of a row in the columns whose other cells all have one shape.
#[derive(Default)]
pub(crate) struct Comparison<'a> {
    /// The cells that have that shape.
    pub(crate) like: Vec<GridCell<'a>>,
    /// The cells that are text instead.
    pub(crate) unlike: Vec<GridCell<'a>>,
}

impl<'a> Comparison<'a> {
    pub(crate) fn of(row: &GridRow<'a>, below: &[GridRow<'_>]) -> Comparison<'a> {
        let mut columns = BTreeMap::<usize, Vec<GridCell<'_>>>::new();
        for cell in below.iter().flat_map(GridRow::cells) {
            columns.entry(cell.column).or_default().push(cell);
        }
        let mut comparison = Comparison::default();
        for cell in row.cells() {
            let Some(column) = columns.get(&cell.column) else { continue };
            let shape = Shape::of(column[0]);
            if shape.is_none() || column.iter().any(|other| Shape::of(*other) != shape) {
                continue;
            }
            // A heading such as `icon.path` only resembles a file name.
            let is_like = Shape::of(cell) == shape
                && (shape != Some(Shape::FileName)
                    || column.iter().any(|other| extension(*other) == extension(cell)));
            match Shape::of(cell) {
                _ if is_like => comparison.like.push(cell),
                None => comparison.unlike.push(cell),
                Some(_) => {}
            }
        }
        comparison
    }
}

/// Whether a cell is a number or has a type, unlike most headings.
pub(crate) fn is_value(cell: GridCell<'_>) -> bool {
    cell.kind != CellKind::Text
        || (cell.text.contains(|c: char| c.is_ascii_digit())
            && !cell.text.contains(char::is_alphabetic))
}

/// Whether the text names a type in lower case, such as `int32`, `string?` or `list<int>`.
pub(crate) fn is_type(text: &str) -> bool {
    let mut words = text.split(|c: char| !c.is_alphabetic() && !" _".contains(c));
    words.next().is_some_and(|word| TYPES.split(' ').any(|ty| ty == word))
}

/// Whether a row holds types in any spelling. `Text` and `List` are also ordinary words, so one of them must be
/// above a column of another shape.
pub(crate) fn is_row_of_types(row: &GridRow<'_>, below: &[GridRow<'_>]) -> bool {
    let Comparison { like, unlike } = Comparison::of(row, below);
    let names_type = |cell: &GridCell<'_>| is_type(&cell.text.to_lowercase());
    let is_odd = |cell: &GridCell<'_>| {
        names_type(cell) || unlike.iter().any(|one| one.column == cell.column)
    };
    like.is_empty()
        && (unlike.iter().any(names_type)
            || (unlike.len() > 1 && row.cells().any(|cell| names_type(&cell))))
        && 2 * row.cells().filter(is_odd).count() > row.cells().count()
}

/// Whether a row whose `unlike` cells differ from their columns is a second heading, such as a translated one,
/// and not a record with a placeholder or a setting that is text. `is_mixed` tells the columns of settings.
pub(crate) fn is_heading(
    row: &GridRow<'_>,
    below: &[GridRow<'_>],
    unlike: &[GridCell<'_>],
    is_mixed: impl Fn(usize) -> bool,
) -> bool {
    let is_label = |cell: GridCell<'_>| {
        !cell.text.is_ascii()
            || (cell.text.starts_with(char::is_uppercase) && cell.text.contains(char::is_lowercase))
    };
    let stands_out = |cell: GridCell<'_>| {
        let mut column = below.iter().filter_map(|other| other.cell(cell.column));
        unlike.iter().any(|one| one.column == cell.column)
            || (is_label(cell) && !column.any(is_label))
    };
    let is_evidence = |cell: &&GridCell<'_>| {
        !is_mixed(cell.column) && !PLACEHOLDERS.contains(&cell.text.to_lowercase().as_str())
    };
    let count = unlike.iter().filter(is_evidence).count();
    count > 1 || (count == 1 && row.cells().all(is_label)) || row.cells().all(stands_out)
}
