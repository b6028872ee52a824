//! Converts the rows of one source to typed values.

use super::amount::{MarkHint, detect_mark};
use super::cell::{CellParser, Mismatch, Suspicion, check_identifier};
use super::grid::{
    CELLS_MAX, CellKind, Grid, GridCell, GridRow, HEADING_ROWS_MAX, Layout, MAP_KEY,
    SOURCE_BYTES_MAX, quoted,
};
use super::headings::{Headings, is_total};
use super::report::Report;
use super::shape::{self, Comparison};
use super::{TableSpec, outliers};
use crate::content::{Column, Datum, Kind, ROWS_MAX};

/// The values of a table's data rows. A cell with an error is [`Datum::Empty`].
#[derive(Default)]
pub(super) struct Rows {
    pub(super) values: Vec<Vec<Datum>>,
    /// The number of data rows in the sources. `values` has fewer if the report is full.
    pub(super) count: usize,
    cell_count: usize,
}

impl Rows {
    /// Appends the rows of a source. Returns `None` after reporting that the table is over a limit.
    pub(super) fn read(
        &mut self,
        spec: &TableSpec,
        grid: &Grid,
        headings: &Headings,
        report: &mut Report,
    ) -> Option<()> {
        self.count += headings.row_count;
        if self.count > ROWS_MAX {
            report.error(grid.over_limit(&format!("{ROWS_MAX} rows")));
            return None;
        }
        self.cell_count += headings.row_count * spec.def.columns.len();
        self.values.reserve(headings.row_count);
        let mut reader = RowReader::new(spec, grid, headings);
        let start = self.values.len();
        for row in headings.rows(grid) {
            if self.cell_count > CELLS_MAX {
                report.error(grid.over_limit(&format!("{CELLS_MAX} cells")));
                return None;
            }
            if reader.default_bytes > SOURCE_BYTES_MAX {
                report.error(
                    grid.over_limit(&format!("{SOURCE_BYTES_MAX} bytes (64 MiB) of defaults")),
                );
                return None;
            }
            if report.is_full() {
                break;
            }
            let mut values = reader.read(&row, report);
            values.extend(spec.def.synthetic_key(&values, self.values.len() + 1));
            for value in &values {
                if let Datum::List(items) = value {
                    self.cell_count += items.len();
                }
            }
            self.values.push(values);
        }
        reader.warn_of_odd_rows(report);
        if grid.is_sheet() && !report.has_errors() {
            reader.warn_of_first_row(report);
        }
        reader.check_outliers(&self.values[start..], report);
        Some(())
    }
}

fn text_bytes(value: &Datum) -> usize {
    match value {
        Datum::Text(text) => text.len(),
        Datum::List(items) => items.iter().map(text_bytes).sum(),
        _ => 0,
    }
}

struct RowReader<'a> {
    spec: &'a TableSpec,
    grid: &'a Grid,
    headings: &'a Headings,
    parsers: Vec<CellParser<'a>>,
    defaults: Vec<Option<&'a Datum>>,
    /// The total size of the text that was copied from `defaults`.
    default_bytes: usize,
    keys: Vec<usize>,
    /// The declared columns that read each column of the source.
    readers: Vec<Vec<usize>>,
    /// The current row's cell for each declared column.
    cells: Vec<Option<GridCell<'a>>>,
}

impl<'a> RowReader<'a> {
    fn new(spec: &'a TableSpec, grid: &'a Grid, headings: &'a Headings) -> RowReader<'a> {
        let (columns, mut readers) = (spec.def.declared_columns(), Vec::<Vec<usize>>::new());
        for (index, source) in headings.sources.iter().enumerate() {
            if let Some(at) = source.column {
                readers.resize(readers.len().max(at + 1), Vec::new());
                readers[at].push(index);
            }
        }
        // One pass finds an example of each decimal mark for all columns.
        let mut marked = vec![[None; 2]; columns.len()];
        let is_decimal = |index: &usize| {
            let Column { name, ty, .. } = &columns[*index];
            ty.kind == Kind::Decimal
                || spec.columns.get(name).is_some_and(|one| one.round.is_some())
        };
        if readers.iter().flatten().any(is_decimal) {
            let cells = headings.rows(grid).flat_map(|row| row.cells());
            for cell in cells.filter(|cell| cell.kind == CellKind::Text) {
                for index in readers.get(cell.column).into_iter().flatten() {
                    if is_decimal(index)
                        && let MarkHint::Mark(mark) = detect_mark(cell.text)
                    {
                        marked[*index][mark as usize] = Some(cell);
                    }
                }
            }
        }
        let (mut parsers, mut defaults) = (Vec::new(), Vec::new());
        for (column, cells) in columns.iter().zip(marked) {
            let options = spec.columns.get(&column.name);
            let parser = CellParser::new(grid, &column.ty, cells.into_iter().flatten());
            parsers.push(options.into_iter().fold(parser, CellParser::with_options));
            defaults.push(options.and_then(|options| options.default.as_ref()));
        }
        let (keys, cells) = (spec.def.key_columns(), vec![None; columns.len()]);
        RowReader {
            spec,
            grid,
            headings,
            parsers,
            defaults,
            default_bytes: 0,
            keys,
            readers,
            cells,
        }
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
        let mut values = Vec::with_capacity(self.spec.def.columns.len());
        for (index, column) in self.spec.def.declared_columns().iter().enumerate() {
            let (cell, source) = (self.cells[index], self.headings.sources.get(index));
            let value = match self.keys.contains(&index) {
                true => self.key(index, row, column),
                false => self.value(index, cell, column),
            };
            let parsed = cell.filter(|_| value.is_ok());
            match parsed.and_then(|cell| self.parsers[index].suspicion(cell)) {
                Some(Suspicion::Misread(one)) => report.misread_cell(self.grid, row, source, one),
                Some(Suspicion::Unusual(one)) => report.cell_warning(self.grid, row, source, one),
                None => {}
            }
            if cell.is_none() {
                self.default_bytes += self.defaults[index].map_or(0, text_bytes);
            }
            values.push(value.unwrap_or_else(|mismatch| {
                report.row_error(self.grid, row, source, || mismatch);
                Datum::Empty
            }));
        }
        values
    }

    /// Rejects a row whose cells have shifted, and a second row of headings.
    fn shape_error(&self, row: &GridRow<'_>) -> Option<Mismatch> {
        let width = self.grid.row(self.headings.top?).width;
        let mut pairs = self.cells.iter().zip(&self.headings.sources);
        let (message, help) = match self.grid.layout() {
            Layout::Delimited(separator)
                if self.headings.width.is_some_and(|max| row.width > max) =>
            {
                (
                    format!("it has {} fields, but the row of headings has {width}", row.width),
                    format!("put a value that contains {separator:?} in double quotes"),
                )
            }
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
        if let (None, Some(default)) = (cell, self.defaults[index]) {
            return Ok(default.clone());
        }
        match cell {
            Some(cell) => self.parsers[index].parse(cell),
            None if column.is_optional => Ok(Datum::Empty),
            None if column.ty.is_list => Ok(Datum::List(Vec::new())),
            None => Err(Mismatch {
                message: "the value is missing".to_owned(),
                help: Some(match self.keys.contains(&index) {
                    true => "every row needs a key; remove the row if it is not data".to_owned(),
                    false => "fill it in, or declare the column with `optional = true`".to_owned(),
                }),
            }),
        }
    }

    /// The key from its column or from the record's map. If there are both, they must agree.
    fn key(&self, index: usize, row: &GridRow<'a>, column: &Column) -> Result<Datum, Mismatch> {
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

    /// Warns of a first row that holds types or descriptions. `first_row` declares that it is data.
    fn warn_of_first_row(&self, report: &mut Report) {
        let rows: Vec<_> = self.headings.rows(self.grid).take(HEADING_ROWS_MAX).collect();
        let [first, below @ ..] = &rows[..] else { return };
        let is_read =
            |cell: &GridCell<'_>| self.readers.get(cell.column).is_some_and(|all| !all.is_empty());
        let Comparison { like, mut unlike } = Comparison::of(first, below);
        unlike.retain(is_read);
        let has_only_types =
            |row: &GridRow<'_>| row.cells().all(|cell| shape::is_type(&cell.text.to_lowercase()));
        let is_unlike = unlike.len() > like.len() && unlike.len() * below.len() > 1;
        let is_types = (!unlike.is_empty() && shape::is_row_of_types(first, below))
            || (has_only_types(first)
                && first.cells().count() > 1
                && !below.iter().any(has_only_types));
        if (is_unlike || is_types) && self.spec.first_row.is_none() {
            let cells = Vec::from_iter(first.cells().map(|cell| cell.text)).join(", ");
            let (name, number) = (self.grid.row_name(first), first.number);
            let message = format!(
                "{name}: {} is unlike the rows below it, but is read as data",
                quoted(&cells)
            );
            let help = format!(
                "declare `first_row = {}` to skip it, or `first_row = {number}` if it is data",
                number + 1
            );
            let mut problem = self.grid.error(message).at(first.line, 0).help(help);
            let columns = self.spec.def.declared_columns();
            let is_mixed = |column: usize| {
                self.readers[column]
                    .iter()
                    .any(|at| ["value", "default"].contains(&&*columns[*at].name))
            };
            problem.is_remark = !is_types && !shape::is_heading(first, below, &unlike, is_mixed);
            report.warning(problem);
        }
    }

    /// Rejects the numbers that are spelled unlike the rest of their column. `values` are those of the data rows.
    fn check_outliers(&self, values: &[Vec<Datum>], report: &mut Report) {
        let (grid, columns) = (self.grid, self.spec.def.declared_columns());
        let mut has_candidate = vec![false; self.readers.len()];
        for cell in self.headings.rows(grid).flat_map(|row| row.cells()) {
            if let Some(found) = has_candidate.get_mut(cell.column) {
                *found = *found || outliers::is_candidate(grid, cell);
            }
        }
        for (index, (column, source)) in columns.iter().zip(&self.headings.sources).enumerate() {
            let is_numeric = matches!(column.ty.kind, Kind::Int | Kind::Decimal);
            let Some(at) = source.column.filter(|at| is_numeric && has_candidate[*at]) else {
                continue;
            };
            let rows = self.headings.rows(grid).zip(values).enumerate();
            let numbers = rows.filter_map(|(position, (row, values))| match values[index] {
                Datum::Raw(raw) => Some((position, row.cell(at)?, raw)),
                _ => None,
            });
            for (position, mismatch) in outliers::find(grid, &column.ty.kind, numbers) {
                report.misread_cell(
                    grid,
                    &self.headings.row(grid, position),
                    Some(source),
                    mismatch,
                );
            }
        }
    }

    /// Warns of skipped rows, of short rows, and of a row of totals.
    fn warn_of_odd_rows(&mut self, report: &mut Report) {
        let (grid, headings) = (self.grid, self.headings);
        let describe = |row: &GridRow<'_>, message: &str, help: &str| {
            grid.error(format!("{}: {message}", grid.row_name(row))).at(row.line, 0).help(help)
        };
        let mut as_data = |row: &GridRow<'a>| {
            let mut own = Report::tolerant();
            let values = self.read(row, &mut own);
            (row.cells().count() > 1 && !own.has_errors()).then_some(values)
        };
        // Any row fits text columns.
        let is_typed = |values: Vec<Datum>| values.iter().any(|one| matches!(one, Datum::Raw(_)));
        let mut annotations = headings.annotations.iter().map(|index| grid.row(*index));
        if let Some(row) = annotations.find(|row| as_data(row).is_some_and(is_typed)) {
            let message = "it looks like data, but is above `first_row` and is left out";
            report.warning(describe(
                &row,
                message,
                "correct `first_row`, or disable the row with `comments`",
            ));
        }
        let titles = || headings.titles.iter().map(|index| grid.row(*index));
        let top = headings.top.map(|top| grid.row(top));
        if let Some(row) = titles().find(|row| as_data(row).is_some()) {
            let message = "it looks like data, but is above the headings and is left out";
            report.warning(describe(
                &row,
                message,
                "move the headings to the top, or remove the row",
            ));
        } else if let Some((row, top)) = titles().next().zip(top.as_ref()) {
            let help = format!("declare `heading_row = {}` to skip it", top.number);
            let mut remark = describe(&row, "the text above the headings is left out", &help);
            remark.is_remark = true;
            report.warning(remark);
        }
        // Separators after the last heading do not count.
        let last = top.and_then(|top| top.cells().last()).map_or(0, |cell| cell.column + 1);
        let is_text = matches!(grid.layout(), Layout::Delimited(_));
        let width = if is_text { last.max(self.readers.len()) } else { 0 };
        let mut short = headings.rows(grid).filter(|row| row.width < width);
        if let Some(row) = short.next() {
            let mut message = format!("it has only {} of {width} fields", row.width);
            if let more @ 1.. = short.count() {
                message += &format!(" ({} rows are short)", more + 1);
            }
            let help = "the last cells are read as empty; add the missing separators";
            report.warning(describe(&row, &message, help));
        }
        let key = self.headings.sources.get(self.spec.def.key).and_then(|source| source.column);
        let is_totals = |row: &GridRow<'_>| {
            let labels = [row.cells().next(), key.and_then(|key| row.cell(key))];
            grid.is_sheet() && labels.iter().flatten().any(|cell| is_total(cell.text))
        };
        if let Some(row) = headings.rows(grid).next_back().filter(is_totals) {
            let message = "it looks like a row of totals, but is read as data";
            report.warning(describe(&row, message, "remove the row, or move it up if it is data"));
        }
    }
}
