//! Converts the rows of one source to typed values.

use super::TableSpec;
use super::cell::{CellParser, Mismatch, check_identifier};
use super::grid::{CELLS_MAX, Grid, GridCell, GridRow, Layout, MAP_KEY, quoted};
use super::headings::{Headings, is_total};
use super::report::Report;
use crate::content::{Column, Datum, ROWS_MAX};

/// The values of the rows below the headings. A cell with an error becomes [`Datum::Empty`]. The result is
/// incomplete if the report is full, and `None` if the table is over a limit.
pub(super) fn read(
    spec: &TableSpec,
    grid: &Grid,
    headings: &Headings,
    report: &mut Report,
) -> Option<Vec<Vec<Datum>>> {
    let count = grid.row_count() - headings.first_row;
    if count > ROWS_MAX {
        report.error(grid.over_limit(&format!("{ROWS_MAX} rows")));
        return None;
    }
    let mut reader = RowReader::new(spec, grid, headings);
    let (mut rows, mut cells) = (Vec::with_capacity(count), count * spec.def.columns.len());
    for row in grid.rows_from(headings.first_row) {
        if cells > CELLS_MAX {
            report.error(grid.over_limit(&format!("{CELLS_MAX} cells")));
            return None;
        }
        if report.is_full() {
            break;
        }
        let values = reader.read(&row, report);
        for value in &values {
            if let Datum::List(items) = value {
                cells += items.len();
            }
        }
        rows.push(values);
    }
    reader.warn_of_odd_rows(report);
    Some(rows)
}

struct RowReader<'a> {
    spec: &'a TableSpec,
    grid: &'a Grid,
    headings: &'a Headings,
    parsers: Vec<CellParser<'a>>,
    /// The declared columns that read each column of the source.
    readers: Vec<Vec<usize>>,
    /// The current row's cell for each declared column.
    cells: Vec<Option<GridCell<'a>>>,
}

impl<'a> RowReader<'a> {
    fn new(spec: &'a TableSpec, grid: &'a Grid, headings: &'a Headings) -> RowReader<'a> {
        let (mut parsers, mut readers) = (Vec::new(), Vec::<Vec<usize>>::new());
        for (index, (column, source)) in spec.def.columns.iter().zip(&headings.sources).enumerate()
        {
            let cells =
                grid.rows_from(headings.first_row).filter_map(|row| row.cell(source.column?));
            parsers.push(CellParser::new(grid, &column.ty, cells));
            if let Some(at) = source.column {
                readers.resize(readers.len().max(at + 1), Vec::new());
                readers[at].push(index);
            }
        }
        RowReader { spec, grid, headings, cells: vec![None; parsers.len()], parsers, readers }
    }

    fn read(&mut self, row: &GridRow<'a>, report: &mut Report) -> Vec<Datum> {
        self.cells.fill(None);
        for cell in row.cells() {
            for index in self.readers.get(cell.column).into_iter().flatten() {
                self.cells[*index] = Some(cell);
            }
        }
        if let Some(mismatch) = self.shape_error(row) {
            report.row_error(self.grid, row, None, || mismatch);
            return vec![Datum::Empty; self.cells.len()];
        }
        let value = |(index, column): (usize, &Column)| {
            let value = match index == self.spec.def.key {
                true => self.key(row, column),
                false => self.value(index, self.cells[index], column),
            };
            value.unwrap_or_else(|mismatch| {
                report.row_error(self.grid, row, self.headings.sources.get(index), || mismatch);
                Datum::Empty
            })
        };
        self.spec.def.columns.iter().enumerate().map(value).collect()
    }

    /// Rejects a row whose cells have shifted, and a second row of headings.
    fn shape_error(&self, row: &GridRow<'_>) -> Option<Mismatch> {
        let width = self.grid.row(self.headings.first_row.checked_sub(1)?).width;
        let mut pairs = self.cells.iter().zip(&self.headings.sources);
        let (message, help) = match self.grid.layout() {
            Layout::Delimited(separator) if row.width > width => (
                format!("it has {} fields, but the row of headings has {width}", row.width),
                format!("put a value that contains {separator:?} in double quotes"),
            ),
            _ if self.cells.len() > 1
                && pairs
                    .all(|(cell, source)| cell.is_some_and(|cell| cell.text == source.heading)) =>
            {
                ("it repeats the headings".to_owned(), "remove the row".to_owned())
            }
            _ => return None,
        };
        Some(Mismatch { message, help: Some(help) })
    }

    fn value(
        &self,
        index: usize,
        cell: Option<GridCell<'_>>,
        column: &Column,
    ) -> Result<Datum, Mismatch> {
        match cell {
            Some(cell) => self.parsers[index].parse(cell),
            None if column.is_optional => Ok(Datum::Empty),
            None if column.ty.is_list => Ok(Datum::List(Vec::new())),
            None => Err(Mismatch {
                message: "the value is missing".to_owned(),
                help: Some(match index == self.spec.def.key {
                    true => "every row needs a key; remove the row if it is not data".to_owned(),
                    false => "fill it in, or declare the column with `optional = true`".to_owned(),
                }),
            }),
        }
    }

    /// The key from its column or from the record's map. If there are both, they must agree.
    fn key(&self, row: &GridRow<'a>, column: &Column) -> Result<Datum, Mismatch> {
        let index = self.spec.def.key;
        let (own, outer) =
            (self.cells[index], self.headings.is_map.then(|| row.cell(MAP_KEY)).flatten());
        let key = self.value(index, own.or(outer), column)?;
        if let Some((own, outer)) = own.zip(outer)
            && self.parsers[index].parse(outer).ok().as_ref() != Some(&key)
        {
            let predicate = format!("differs from the record's key {}", quoted(outer.text));
            return Err(Mismatch::new(own.text, predicate)
                .help("remove the field, or give the key column a name that no field has"));
        }
        if let Datum::Text(text) = &key {
            check_identifier(text)?;
        }
        Ok(key)
    }

    /// Warns of data above the headings, of a row of totals, and of a table without rows.
    fn warn_of_odd_rows(&mut self, report: &mut Report) {
        let (grid, first_row) = (self.grid, self.headings.first_row);
        let mut warn = |row: &GridRow<'_>, message: &str, help: &str| {
            let problem = grid.error(format!("{}: {message}", grid.row_name(row)));
            report.warning(problem.at(row.line, 0).help(help));
        };
        let is_data = |row: &GridRow<'a>| {
            let mut own = Report::default();
            self.read(row, &mut own);
            row.cells().count() > 1 && !own.has_errors()
        };
        if let Some(row) = grid.rows().take(first_row.saturating_sub(1)).find(is_data) {
            let message = "it looks like data, but is above the headings and is left out";
            warn(&row, message, "move the headings to the top, or remove the row");
        }
        let key = self.headings.sources.get(self.spec.def.key).and_then(|source| source.column);
        let last = grid.rows_from(first_row.max(grid.row_count().saturating_sub(1))).next();
        let is_totals = |row: &GridRow<'_>| {
            let labels = [row.cells().next(), key.and_then(|key| row.cell(key))];
            grid.is_sheet() && labels.iter().flatten().any(|cell| is_total(cell.text))
        };
        match last {
            Some(row) if is_totals(&row) => warn(
                &row,
                "it looks like a row of totals, but is read as data",
                "remove the row, or move it up if it is data",
            ),
            Some(_) => {}
            None => report.warning(grid.error("the table has no rows")),
        }
    }
}
