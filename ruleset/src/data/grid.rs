//! The untyped cells of a table source. Empty cells take no memory.

use std::ops::Range;

use super::Problem;
use crate::content::ROWS_MAX;

/// Maximum size of a table source, and of the total text in its cells.
pub const SOURCE_BYTES_MAX: usize = 64 << 20;
/// Maximum number of cells in a table, including list items: 32 columns at the row limit.
pub const CELLS_MAX: usize = 32 * ROWS_MAX;
/// Maximum number of columns in a source, as in spreadsheet applications.
const WIDTH_MAX: usize = 16_384;
/// Number of leading rows that are searched for headings.
pub(crate) const HEADING_ROWS_MAX: usize = 100;
/// The column that holds the map keys when the source is a map of records.
pub(crate) const MAP_KEY: usize = 0;
/// The column that holds the values of a flat map or list, if they are requested.
pub(crate) const FLAT_VALUE: usize = 1;
/// Maximum number of warnings from parsing a source. Further ones are dropped.
pub(crate) const WARNINGS_MAX: usize = 20;

/// The kind of file that a [`Grid`] came from.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Layout {
    /// CSV or TSV with this separator.
    Delimited(char),
    /// The sheet of a workbook with this title.
    Workbook(String),
    /// JSON or YAML.
    Records,
}

/// The type that a source gives a cell.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum CellKind {
    /// Text, which includes every cell of CSV and TSV.
    Text,
    /// A number, written with a decimal point.
    Number,
    /// `true` or `false`.
    Bool,
    /// A spreadsheet's date or time.
    Date,
    /// A spreadsheet's error, such as `#N/A`.
    Error,
    /// A formula without a saved result.
    Formula,
    /// A list of JSON or YAML. Like a map, it has text only if a column reads it as JSON.
    List,
    /// A map of JSON or YAML. Its fields are columns of their own.
    Map,
    /// A null, a list or a map inside a list.
    Nested,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Entry {
    /// End offset in `Grid::text`. The entry starts where the previous one ends.
    end: u32,
    line: u32,
    column: u16,
    kind: CellKind,
    /// Whether the entry is an item of the preceding list.
    is_item: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct RowEntry {
    number: u32,
    line: u32,
    /// Index of the row's first entry.
    first: u32,
    width: u32,
}

/// The cells of a table source, before they have types.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Grid {
    file: String,
    layout: Layout,
    guessed_encoding: Option<&'static str>,
    /// The columns and names of the fields of records, in order.
    pub(crate) fields: Vec<(usize, String)>,
    pub(super) warnings: Vec<Problem>,
    /// The values that lost a part of their text to the source's syntax.
    pub(crate) misreads: Vec<Problem>,
    text: String,
    /// The row numbers and columns of cells with thousands separators, in order.
    pub(super) grouped: Vec<(u32, u32)>,
    entries: Vec<Entry>,
    rows: Vec<RowEntry>,
}

/// A row or a record of a [`Grid`].
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct GridRow<'a> {
    /// The one-based row number, counting empty rows as a spreadsheet does.
    pub number: u32,
    /// The line on which the row starts, or the row number in a workbook.
    pub line: u32,
    /// The number of fields, including empty ones.
    pub width: usize,
    grid: &'a Grid,
    entries: Range<usize>,
}

/// A cell that has a value.
#[derive(Clone, Copy, Debug)]
#[non_exhaustive]
pub struct GridCell<'a> {
    /// The zero-based column.
    pub column: usize,
    /// The source line.
    pub line: u32,
    /// The cell's type in the source.
    pub kind: CellKind,
    /// The cell's value.
    pub text: &'a str,
    index: usize,
}

impl<'a> GridRow<'a> {
    /// The cells that have a value.
    pub fn cells(&self) -> impl Iterator<Item = GridCell<'a>> + use<'a> {
        let grid = self.grid;
        self.entries.clone().filter(|at| !grid.entries[*at].is_item).map(|at| grid.cell(at))
    }

    pub(crate) fn cell(&self, column: usize) -> Option<GridCell<'a>> {
        self.cells().find(|cell| cell.column == column)
    }
}

impl Grid {
    /// Creates an empty grid. `file` is the name used in diagnostics.
    #[must_use]
    pub fn new(file: &str, layout: Layout) -> Grid {
        Grid {
            file: file.to_owned(),
            layout,
            guessed_encoding: None,
            fields: Vec::new(),
            warnings: Vec::new(),
            misreads: Vec::new(),
            text: String::new(),
            grouped: Vec::new(),
            entries: Vec::new(),
            rows: Vec::new(),
        }
    }

    /// A sheet of text cells, as in a CSV file. The first row has the headings.
    ///
    /// # Panics
    /// If the rows exceed a limit. [`Grid::push`] returns an error instead.
    #[must_use]
    pub fn from_rows<R: IntoIterator<Item: AsRef<str>>>(
        file: &str,
        rows: impl IntoIterator<Item = R>,
    ) -> Grid {
        let mut grid = Grid::new(file, Layout::Delimited(','));
        for (number, row) in (1..).zip(rows) {
            grid.start_row(number, number);
            for (column, text) in row.into_iter().enumerate() {
                let pushed = grid.push(column, CellKind::Text, text.as_ref());
                assert_eq!(pushed, Ok(()));
            }
        }
        grid
    }

    /// Returns the kind of the source file.
    #[must_use]
    pub fn layout(&self) -> &Layout {
        &self.layout
    }

    /// The encoding that was assumed for a file that is not Unicode.
    #[must_use]
    pub fn guessed_encoding(&self) -> Option<&'static str> {
        self.guessed_encoding
    }

    /// Records that the text was decoded with an assumed encoding.
    pub fn set_guessed_encoding(&mut self, encoding: &'static str) {
        self.guessed_encoding = Some(encoding);
    }

    /// Adds a warning for the tables that read this source. Only the first 20 are kept.
    pub fn warn(&mut self, problem: Problem) {
        if self.warnings.len() < WARNINGS_MAX {
            self.warnings.push(problem);
        }
    }

    /// Returns the memory used by the cells.
    #[must_use]
    pub fn size_bytes(&self) -> usize {
        self.text.len() + size_of_val(&self.entries[..]) + size_of_val(&self.rows[..])
    }

    /// Starts a row. A sheet's row is dropped if it stays empty.
    pub fn start_row(&mut self, number: u32, line: u32) {
        self.rows.truncate(self.row_count());
        self.rows.push(RowEntry { number, line, first: self.entries.len() as u32, width: 0 });
    }

    /// Trims a sheet's cell and adds it to the current row.
    ///
    /// # Errors
    /// If the grid exceeds a limit.
    pub fn push(&mut self, column: usize, kind: CellKind, text: &str) -> Result<(), Problem> {
        let Some(row) = self.rows.last_mut() else {
            return Err(self.error("a cell is outside every row"));
        };
        row.width = u32::try_from(column.saturating_add(1)).unwrap_or(u32::MAX);
        let (line, text) = (row.line, text.trim());
        match text {
            "" => Ok(()),
            _ if text.contains('\r') => {
                let text = text.replace("\r\n", "\n").replace('\r', "\n");
                self.push_exact(column, line, kind, &text, false)
            }
            _ => self.push_exact(column, line, kind, text, false),
        }
    }

    /// Adds a cell, or an item of the list that was added last.
    pub(crate) fn push_exact(
        &mut self,
        column: usize,
        line: u32,
        kind: CellKind,
        text: &str,
        is_item: bool,
    ) -> Result<(), Problem> {
        self.check_limits(column, text.len())?;
        self.text.push_str(text);
        let (end, column) = (self.text.len() as u32, column as u16);
        self.entries.push(Entry { end, line, column, kind, is_item });
        Ok(())
    }

    /// Checks that a cell of this length fits into the current row.
    pub(crate) fn check_limits(&self, column: usize, bytes: usize) -> Result<(), Problem> {
        let limit = if self.rows.len() > ROWS_MAX + HEADING_ROWS_MAX {
            format!("{ROWS_MAX} rows")
        } else if column >= WIDTH_MAX {
            format!("{WIDTH_MAX} columns")
        } else if self.entries.len() >= CELLS_MAX {
            format!("{CELLS_MAX} cells")
        } else if self.text.len() + bytes > SOURCE_BYTES_MAX {
            format!("{SOURCE_BYTES_MAX} bytes (64 MiB) of text")
        } else {
            return Ok(());
        };
        Err(self.over_limit(&limit))
    }

    pub(super) fn over_limit(&self, limit: &str) -> Problem {
        self.error(format!("the table exceeds the limit of {limit}"))
            .help("split it into several tables, or remove the columns that games do not need")
    }

    /// The number of rows, not counting a sheet's empty ones.
    #[must_use]
    pub fn row_count(&self) -> usize {
        let is_empty = |row: &RowEntry| row.first as usize == self.entries.len();
        self.rows.len() - usize::from(self.is_sheet() && self.rows.last().is_some_and(is_empty))
    }

    /// The rows, without a sheet's empty ones.
    pub fn rows(&self) -> impl Iterator<Item = GridRow<'_>> + Clone {
        (0..self.row_count()).map(|index| self.row(index))
    }

    pub(crate) fn row(&self, index: usize) -> GridRow<'_> {
        let RowEntry { number, line, first, width } = self.rows[index];
        let end = self.rows.get(index + 1).map_or(self.entries.len(), |next| next.first as usize);
        GridRow { number, line, width: width as usize, grid: self, entries: first as usize..end }
    }

    /// The number of cells and list items.
    pub(crate) fn cell_count(&self) -> usize {
        self.entries.len()
    }

    pub(crate) fn cell(&self, index: usize) -> GridCell<'_> {
        let Entry { end, line, column, kind, .. } = self.entries[index];
        let start = index.checked_sub(1).map_or(0, |before| self.entries[before].end);
        let text = &self.text[start as usize..end as usize];
        GridCell { column: column.into(), line, kind, text, index }
    }

    /// The items of a [`CellKind::List`].
    pub(crate) fn items(&self, list: GridCell<'_>) -> impl Iterator<Item = GridCell<'_>> {
        let rest = list.index + 1..self.entries.len();
        rest.take_while(|at| self.entries[*at].is_item).map(|at| self.cell(at))
    }

    pub(crate) fn is_sheet(&self) -> bool {
        self.layout != Layout::Records
    }

    /// An error about this source, which names a workbook's sheet.
    pub(crate) fn error(&self, message: impl std::fmt::Display) -> Problem {
        match &self.layout {
            Layout::Workbook(title) => {
                Problem::error(&self.file, format!("sheet {}: {message}", quoted(title)))
            }
            _ => Problem::error(&self.file, message.to_string()),
        }
    }

    /// A row as messages name it: `row 5` in a sheet, `record 5` in JSON and YAML.
    pub(crate) fn row_name(&self, row: &GridRow<'_>) -> String {
        format!("{} {}", if self.is_sheet() { "row" } else { "record" }, row.number)
    }
}

/// A column's letters in a spreadsheet: 0 is `A`, and 26 is `AA`.
pub(crate) fn column_letters(column: usize) -> String {
    let (mut letters, mut left) = (Vec::new(), column + 1);
    while left > 0 {
        left -= 1;
        letters.push(char::from(b'A' + (left % 26) as u8));
        left /= 26;
    }
    letters.into_iter().rev().collect()
}

/// A value for a message: in backticks, shortened, and with invisible characters escaped.
pub(crate) fn quoted(text: &str) -> String {
    let (mut out, mut rest) = (String::from("`"), text.chars());
    for c in rest.by_ref().take(60) {
        match crate::scope::is_hidden(c) || (c.is_whitespace() && c != ' ') {
            true => out.extend(c.escape_default()),
            false => out.push(c),
        }
    }
    out + if rest.next().is_some() { "…`" } else { "`" }
}
