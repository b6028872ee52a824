//! Reads validated content in place. No method allocates, and only [`Param::at`] may read the clock.

use super::catalog::{Column, ParamDef, TableDef};
use super::cell::{Cell, Key, KeyPart};
use super::index::{Index, Rows, Slots, hash, hash_parts};
use super::targeting::{Override, Query, Resolved, Targeting};
use crate::scope::{Origin, Scope};

/// The files, data tables, and text and list parameters of one version.
#[derive(Clone, Copy)]
pub struct Content<'a> {
    index: &'a Index,
    stream: &'a [u8],
}

impl<'a> Content<'a> {
    /// `index` must have been built from `stream`.
    #[inline]
    pub(crate) fn new(index: &'a Index, stream: &'a [u8]) -> Content<'a> {
        Content { index, stream }
    }

    /// Whether the version has no content at all.
    #[must_use]
    pub fn is_empty(self) -> bool {
        self.stream.is_empty()
    }

    /// The audiences, experiments and targeted overrides.
    #[must_use]
    pub fn targeting(self) -> &'a Targeting {
        &self.index.targeting
    }

    /// The encoded stream.
    #[must_use]
    pub fn bytes(self) -> &'a [u8] {
        self.stream
    }

    /// The files, in ascending order of their paths.
    pub fn files(self) -> impl ExactSizeIterator<Item = File<'a>> + Clone {
        (0..self.index.files.len()).map(move |at| self.file_view(at))
    }

    /// The file at this path, such as `config/server.yaml`. O(log files).
    #[must_use]
    pub fn file(self, path: &str) -> Option<File<'a>> {
        self.index.catalog.file(path).map(|at| self.file_view(at))
    }

    /// The file at this position of [`Content::files`]. O(1).
    #[must_use]
    pub fn file_at(self, position: usize) -> Option<File<'a>> {
        (position < self.index.files.len()).then(|| self.file_view(position))
    }

    fn file_view(self, at: usize) -> File<'a> {
        let bytes = &self.stream[self.index.files[at].clone()];
        let entry = &self.index.catalog.files[at];
        File { path: &entry.path, bytes, is_template: entry.is_template }
    }

    /// The data tables, in ascending order of their names.
    pub fn tables(self) -> impl ExactSizeIterator<Item = Table<'a>> + Clone {
        (0..self.index.tables.len()).map(move |at| self.table_view(at))
    }

    /// The data table with this name. O(log tables).
    #[must_use]
    #[inline]
    pub fn table(self, name: &str) -> Option<Table<'a>> {
        let tables = &self.index.catalog.tables;
        let at = tables.binary_search_by(|table| table.def.name.as_str().cmp(name)).ok()?;
        Some(self.table_view(at))
    }

    /// The data table with this [`Table::index`].
    #[must_use]
    #[inline]
    pub fn table_at(self, index: usize) -> Option<Table<'a>> {
        (index < self.index.tables.len()).then(|| self.table_view(index))
    }

    #[inline]
    fn table_view(self, index: usize) -> Table<'a> {
        let (def, (rows, slots)) =
            (&self.index.catalog.tables[index].def, &self.index.tables[index]);
        Table { index, def, rows, slots, stream: self.stream }
    }

    /// The text and list parameters, in ascending order of their names.
    pub fn params(self) -> impl ExactSizeIterator<Item = Param<'a>> + Clone {
        (0..self.index.params.len()).map(move |at| self.param_at(at))
    }

    /// The text or list parameter with this name. O(log parameters).
    #[must_use]
    pub fn param(self, name: &str) -> Option<Param<'a>> {
        let params = &self.index.catalog.params;
        let at = params.binary_search_by(|param| param.def.name.as_str().cmp(name)).ok()?;
        Some(self.param_at(at))
    }

    fn param_at(self, at: usize) -> Param<'a> {
        let (entry, rows) = (&self.index.catalog.params[at], &self.index.params[at]);
        Param {
            def: &entry.def,
            scopes: &entry.scopes,
            rows,
            stream: self.stream,
            index: self.index,
            position: at,
        }
    }
}

/// A plain file.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct File<'a> {
    /// The name of the `files` block, `/`, and the path within that directory. See [`super::check_path`].
    pub path: &'a str,
    /// The file's unmodified content.
    pub bytes: &'a [u8],
    /// Whether agents substitute its `${…}` placeholders when they write it to disk.
    pub is_template: bool,
}

/// A data table.
#[derive(Clone, Copy)]
pub struct Table<'a> {
    index: usize,
    def: &'a TableDef,
    rows: &'a Rows,
    slots: &'a Slots,
    stream: &'a [u8],
}

impl<'a> Table<'a> {
    /// Returns the table's position among the version's data tables.
    #[must_use]
    pub fn index(self) -> usize {
        self.index
    }

    /// Returns the table's definition: name, columns and key.
    #[must_use]
    pub fn def(self) -> &'a TableDef {
        self.def
    }

    /// The key column.
    #[must_use]
    pub fn key_column(self) -> &'a Column {
        &self.def.columns[self.def.key]
    }

    /// The encoded rows, as they are in the stream.
    #[must_use]
    pub fn bytes(self) -> &'a [u8] {
        let starts = &self.rows.starts;
        let (Some(first), Some(last)) = (starts.first(), starts.last()) else { return &[] };
        let length = self.rows.layout.check(self.row_from(*last as usize).bytes).unwrap_or(0);
        self.stream.get(*first as usize..*last as usize + length).unwrap_or_default()
    }

    /// The index of a column, to be looked up once per version.
    #[must_use]
    pub fn column(self, name: &str) -> Option<usize> {
        self.def.columns.iter().position(|column| column.name == name)
    }

    /// The row with this key. O(1).
    #[must_use]
    #[inline]
    pub fn row<'k>(self, key: impl Into<Key<'k>>) -> Option<Row<'a>> {
        let key = key.into();
        self.slots.find(hash(key), |start| {
            let row = self.row_from(start);
            self.rows.layout.has_key(row.bytes, self.def.key, key).then_some(row)
        })
    }

    /// The row with this composite key, such as `&["mage".into(), 2.into()]`. A single part is the whole key. O(1).
    #[must_use]
    pub fn row_by_parts(self, parts: &[KeyPart<'_>]) -> Option<Row<'a>> {
        match *parts {
            [KeyPart::Int(key)] => self.row(key),
            [KeyPart::Text(key)] => self.row(key),
            _ => self.slots.find(hash_parts(parts), |start| {
                let row = self.row_from(start);
                let (mut stored, mut is_equal) = (row.cell(self.def.key)?.text()?.bytes(), true);
                KeyPart::join(parts, |byte| is_equal &= stored.next() == Some(byte));
                (is_equal && stored.next().is_none()).then_some(row)
            }),
        }
    }

    /// Looks up a row by the text form of its key, as used in a URL or on a command line.
    #[must_use]
    pub fn row_named(self, key: &str) -> Option<Row<'a>> {
        match self.key_column().ty.kind {
            super::Kind::Int => self.row(key.parse::<i64>().ok()?),
            _ => self.row(key),
        }
    }

    /// The rows, in ascending order of their [`Key`]s.
    pub fn rows(self) -> impl ExactSizeIterator<Item = Row<'a>> + Clone {
        self.rows.starts.iter().map(move |start| self.row_from(*start as usize))
    }

    /// The row at this position of [`Table::rows`]. O(1).
    #[must_use]
    pub fn row_at(self, position: usize) -> Option<Row<'a>> {
        self.rows.starts.get(position).map(|start| self.row_from(*start as usize))
    }

    /// The position in [`Table::rows`] of the row with this key. O(log rows).
    #[must_use]
    pub fn position<'k>(self, key: impl Into<Key<'k>>) -> Option<usize> {
        let start = self.stream.len() - self.row(key)?.bytes.len();
        self.rows.starts.binary_search(&u32::try_from(start).ok()?).ok()
    }

    #[inline]
    fn row_from(self, start: usize) -> Row<'a> {
        Row { def: self.def, rows: self.rows, bytes: self.stream.get(start..).unwrap_or_default() }
    }
}

/// A row of a data table.
#[derive(Clone, Copy)]
pub struct Row<'a> {
    def: &'a TableDef,
    rows: &'a Rows,
    /// The stream from this row on.
    bytes: &'a [u8],
}

impl<'a> Row<'a> {
    /// Returns the value of the key column.
    #[must_use]
    pub fn key(self) -> Key<'a> {
        self.rows.layout.key(self.bytes, self.def.key).unwrap_or(Key::Int(0))
    }

    /// The cell of the column with this [index](Table::column); `None` if there is no such column.
    #[must_use]
    #[inline]
    pub fn cell(self, column: usize) -> Option<Cell<'a>> {
        self.rows.layout.cell(self.bytes, column)
    }

    /// The cell of the column with this name; `None` if there is no such column. O(columns).
    #[must_use]
    pub fn get(self, column: &str) -> Option<Cell<'a>> {
        self.cell(self.def.columns.iter().position(|one| one.name == column)?)
    }

    /// Every column with its cell.
    pub fn cells(self) -> impl ExactSizeIterator<Item = (&'a Column, Cell<'a>)> + Clone {
        let columns = self.def.columns.iter().enumerate();
        columns.map(move |(at, column)| (column, self.cell(at).unwrap_or(Cell::Empty)))
    }
}

impl std::fmt::Debug for Row<'_> {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_map().entries(self.cells().map(|(column, cell)| (&column.name, cell))).finish()
    }
}

/// A parameter of type text or list.
#[derive(Clone, Copy)]
pub struct Param<'a> {
    def: &'a ParamDef,
    scopes: &'a [Scope],
    index: &'a Index,
    position: usize,
    rows: &'a Rows,
    stream: &'a [u8],
}

impl<'a> Param<'a> {
    /// Returns the parameter's position among the version's text and list parameters.
    #[must_use]
    pub fn index(self) -> usize {
        self.position
    }

    /// Returns the parameter's name and type.
    #[must_use]
    pub fn def(self) -> &'a ParamDef {
        self.def
    }

    /// Returns the value that is used when no override applies.
    #[must_use]
    pub fn default(self) -> Cell<'a> {
        self.value(0)
    }

    /// Returns the plain overrides, sorted by scope.
    pub fn overrides(self) -> impl ExactSizeIterator<Item = (&'a Scope, Cell<'a>)> + Clone {
        self.scopes.iter().enumerate().map(move |(at, scope)| (scope, self.value(1 + at)))
    }

    /// Returns the targeted overrides with their values, in order of precedence.
    pub fn targeted(self) -> impl Iterator<Item = (&'a Override, Cell<'a>)> + Clone {
        let overrides = self.index.targeting.of_cell(&self.def.name).iter().enumerate();
        overrides.map(move |(at, one)| (one, self.targeted_value(at)))
    }

    fn targeted_value(self, at: usize) -> Cell<'a> {
        let row = self.index.targeted_rows.get(&self.position).and_then(|rows| rows.get(at));
        row.and_then(|row| self.rows.layout.cell(row, 0)).unwrap_or(Cell::Empty)
    }

    /// Returns the value for a player and a time.
    #[must_use]
    pub fn resolve(self, query: Query<'_>) -> Resolved<'a, Cell<'a>> {
        let targeting = &self.index.targeting;
        let overrides = targeting.of_cell(&self.def.name);
        let active = |timer| self.index.timer_active(timer, query.now_ms);
        match overrides.iter().position(|one| targeting.matches(&one.when, query, active)) {
            Some(at) => Resolved::matched((&overrides[at], self.targeted_value(at))),
            None => Resolved::plain(self.plain(query.scope)),
        }
    }

    /// Returns the value in `scope` and its origin, without a player and at the system time.
    #[must_use]
    pub fn at(self, scope: &Scope) -> (Cell<'a>, Origin) {
        let overrides = self.index.targeting.of_cell(&self.def.name);
        let found = self.resolve(Query { scope, player: 0, now_ms: 0 }.or_now(overrides));
        (found.value, found.origin)
    }

    /// Returns the value without targeted overrides. The most specific scope wins, as in [`crate::page`].
    #[must_use]
    pub fn plain(self, scope: &Scope) -> (Cell<'a>, Origin) {
        let matching = self.scopes.iter().zip(1..).filter(|(own, _)| own.covers(scope));
        let best = matching.map(|(own, row)| (own.origin(), row)).max();
        let (origin, row) = best.unwrap_or((Origin::Default, 0));
        (self.value(row), origin)
    }

    fn value(self, row: usize) -> Cell<'a> {
        let bytes = self.rows.starts.get(row).and_then(|start| self.stream.get(*start as usize..));
        bytes.and_then(|bytes| self.rows.layout.cell(bytes, 0)).unwrap_or(Cell::Empty)
    }
}
