//! The comparison of one data table: rows are matched by key, and columns by name. Rows without a key are
//! matched by a diff.

use std::cmp::Ordering;
use std::collections::BTreeSet;
use std::iter::repeat_n;

use super::content::Totals;
use super::lookups::Lookups;
use super::params::{cell_type, same_value};
use super::review::Line;
use super::review::rank::share;
use super::{Detail, join_by_name, line_diff, numbers};
use crate::content::{Cell, Column, Key, Reference, Row, Table};
use crate::rng::name_hash;

/// Maximum number of changed keys per table that are passed to the witness search.
const KEYS_MAX: usize = 8;

/// The two versions of a table; at most one is missing.
#[derive(Clone, Copy, Default)]
pub(super) struct Tables<'a> {
    pub(super) old: Option<Table<'a>>,
    pub(super) new: Option<Table<'a>>,
}

impl<'a> Tables<'a> {
    /// The totals and the number of [`Tables::details`]; `None` if nothing differs. Adds the changed
    /// columns and keys to `lookups`. Linear in the cells.
    pub(super) fn compare(self, lookups: &mut Lookups) -> Option<(Totals, usize)> {
        if let (Some(old), Some(new)) = (self.old, self.new)
            && (old.def(), old.bytes()) == (new.def(), new.bytes())
        {
            return None;
        }
        let (shared, added) = self.columns();
        let (mut rows_added, mut rows_removed, mut rows_changed) = (0, 0, 0);
        let (mut cells_changed, mut cells_added) = (0, 0);
        let (mut changed_columns, mut keys) = (BTreeSet::new(), Vec::new());
        let [old_parts, new_parts] = [self.old, self.new].map(|table| {
            table.map(|table| table.def().key_columns()).filter(|parts| parts.len() > 1)
        });
        for (prev, curr) in self.rows() {
            match (prev, curr) {
                (Some(prev), Some(curr)) => {
                    let before = (cells_changed, cells_added);
                    for (column, ..) in changed_cells(&shared, prev, curr) {
                        cells_changed += 1;
                        changed_columns.insert(column);
                    }
                    cells_added += filled_cells(&added, curr).count();
                    rows_changed += usize::from(before != (cells_changed, cells_added));
                    if before.0 == cells_changed {
                        continue;
                    }
                }
                (Some(_), None) => rows_removed += 1,
                _ => rows_added += 1,
            }
            if keys.len() < KEYS_MAX
                && let Some(row) = curr.or(prev)
            {
                if let Key::Int(key) = row.key() {
                    keys.push(key);
                }
                let parts = if curr.is_some() { &new_parts } else { &old_parts };
                keys.extend(parts.iter().flatten().filter_map(|part| row.cell(*part)?.raw()));
            }
        }
        if rows_added + rows_removed > 0 {
            changed_columns.extend(shared.iter().map(|(column, ..)| *column));
        }
        if !changed_columns.is_empty() {
            lookups.add(self.name(), changed_columns, keys);
        }
        let count =
            self.schema_changes().len() + rows_added + rows_removed + cells_changed + cells_added;
        let totals =
            Totals::Table { rows_added, rows_removed, rows_changed, cells_changed, cells_added };
        (count > 0).then_some((totals, count))
    }

    /// Every difference, produced on demand. The cells of new columns come last, so that they do not hide
    /// the edits.
    pub(super) fn details(self) -> impl Iterator<Item = Detail> {
        let (name, (shared, added)) = (self.name(), self.columns());
        let row_name = move |row: Row<'_>| format!("{name}[{}]", row.key());
        let edits = self.rows().flat_map(move |pair| match pair {
            (Some(prev), Some(curr)) => changed_cells(&shared, prev, curr)
                .map(|(column, a, b)| Detail::changed(format!("{}.{column}", row_name(curr)), a, b))
                .collect(),
            (Some(prev), None) => vec![Detail::removed(row_name(prev), row_text(self.old, prev))],
            (None, Some(curr)) => vec![Detail::added(row_name(curr), row_text(self.new, curr))],
            (None, None) => Vec::new(),
        });
        let kept = self.rows().filter_map(|(prev, curr)| prev.and(curr));
        let filled = kept.flat_map(move |row| {
            filled_cells(&added, row)
                .map(|(column, cell)| Detail::added(format!("{}.{column}", row_name(row)), cell))
                .collect::<Vec<_>>()
        });
        self.schema_changes().into_iter().chain(edits).chain(filled)
    }

    /// Up to `limit` of the [`Tables::details`], with the largest relative changes first. Every kind of
    /// difference has a share of the first `visible` ones.
    pub(super) fn ranked(self, visible: usize, limit: usize) -> Vec<Line> {
        let (name, (shared, added)) = (self.name(), self.columns());
        let row_name = |row: Row<'_>| format!("{name}[{}]", row.key());
        let cell_name = |row, column: &str| format!("{}.{column}", row_name(row));
        let cell_line = |row, column, a, b| {
            Line::of_values(Detail::changed(cell_name(row, column), a, b), a, b)
        };
        let largest = |all: &mut Vec<(f64, _)>| {
            all.sort_by(|a, b| b.0.total_cmp(&a.0));
            all.truncate(limit);
        };
        let (mut sized, mut lists) = (Vec::new(), <[Vec<Line>; 4]>::default());
        let mut add = |at: usize, detail: &dyn Fn() -> Line| {
            lists[at].extend((lists[at].len() < limit).then(detail));
        };
        for pair in self.rows() {
            match pair {
                (Some(prev), Some(curr)) => {
                    for (column, a, b) in changed_cells(&shared, prev, curr) {
                        let factor = numbers::largest(&numbers::steps(a, b));
                        match factor.filter(|_| !self.is_reference(column)) {
                            Some(factor) => sized.push((factor, (curr, column, a, b))),
                            None => {
                                add(0, &|| Line { factor: None, ..cell_line(curr, column, a, b) })
                            }
                        }
                    }
                    for (column, cell) in filled_cells(&added, curr) {
                        add(3, &|| Line::of(Detail::added(cell_name(curr, column), cell)));
                    }
                    if sized.len() > 2 * limit {
                        largest(&mut sized);
                    }
                }
                (Some(row), None) => {
                    add(1, &|| Line::of(Detail::removed(row_name(row), row_text(self.old, row))))
                }
                (None, Some(row)) => {
                    add(2, &|| Line::of(Detail::added(row_name(row), row_text(self.new, row))))
                }
                (None, None) => {}
            }
        }
        largest(&mut sized);
        let sized = sized.into_iter().map(|(_, (row, column, a, b))| cell_line(row, column, a, b));
        let schema = self.schema_changes().into_iter().map(Line::of);
        let lists = [schema.collect(), sized.collect()].into_iter().chain(lists);
        let mut all = share(lists.collect(), visible);
        all.truncate(limit);
        all
    }

    /// The changed cells of the rows that both versions have, except in columns that refer to other rows.
    pub(super) fn changed_values(
        self,
    ) -> impl Iterator<Item = (Row<'a>, &'a str, Cell<'a>, Cell<'a>)> {
        let (mut shared, _) = self.columns();
        shared.retain(|(column, ..)| !self.is_reference(column));
        self.rows().filter_map(|(prev, curr)| prev.zip(curr)).flat_map(move |(prev, curr)| {
            Vec::from_iter(
                changed_cells(&shared, prev, curr).map(|(column, a, b)| (curr, column, a, b)),
            )
        })
    }

    fn is_reference(self, name: &str) -> bool {
        columns(self.new).iter().any(|column| column.name == name && column.references.is_some())
    }

    fn name(self) -> &'a str {
        self.new.or(self.old).map_or("", |table| &table.def().name)
    }

    /// The columns that both versions have, and those that only the new version has.
    fn columns(self) -> (Vec<SharedColumn<'a>>, Vec<(&'a str, usize)>) {
        let (mut shared, mut added) = (Vec::new(), Vec::new());
        for (at, column) in columns(self.new).iter().enumerate() {
            match self.old.and_then(|old| old.column(&column.name)) {
                Some(before) => shared.push((column.name.as_str(), before, at)),
                None => added.push((column.name.as_str(), at)),
            }
        }
        (shared, added)
    }

    /// The rows of both versions, paired in ascending order of their keys.
    fn rows(self) -> impl Iterator<Item = (Option<Row<'a>>, Option<Row<'a>>)> {
        let mut old = self.old.into_iter().flat_map(Table::rows).peekable();
        let mut new = self.new.into_iter().flat_map(Table::rows).peekable();
        let mut steps = self.align_keyless().map(Vec::into_iter);
        std::iter::from_fn(move || {
            let order = match (old.peek(), new.peek()) {
                (Some(prev), Some(curr)) => match &mut steps {
                    Some(steps) => steps.next().unwrap_or(Ordering::Equal),
                    None => prev.key().cmp(&curr.key()),
                },
                (Some(_), None) => Ordering::Less,
                (None, Some(_)) => Ordering::Greater,
                (None, None) => return None,
            };
            Some((old.next_if(|_| order.is_le()), new.next_if(|_| order.is_ge())))
        })
    }

    /// Aligns the rows up to the last difference, if neither version has a key. `Less` is a removed row,
    /// `Greater` an added one, and `Equal` a pair.
    fn align_keyless(self) -> Option<Vec<Ordering>> {
        // Each row is a line with its hash. A collision hides nothing, since pairs are compared by cell.
        const LINE_BYTES: usize = 17;
        let [old, new] = [self.old, self.new]
            .map(|table| table.filter(|table| table.def().key_columns().is_empty()));
        let (tables, (shared, _)) = ([old?, new?], self.columns());
        let [old, new] = [0_usize, 1].map(|side| {
            let line = |row: Row<'_>| {
                let cells = shared.iter().filter_map(|&(_, old, new)| row.cell([old, new][side]));
                let text: String = cells.map(|cell| cell.to_string() + ",").collect();
                format!("{:016x}\n", name_hash(&text))
            };
            tables[side].rows().map(line).collect::<String>()
        });
        let (mut steps, mut end) = (Vec::new(), 0);
        for edit in line_diff::edits(&old, &new) {
            let (removed, added) = (edit.old.len(), edit.new.len());
            let paired = edit.old.start - end + removed.min(added);
            steps.extend(repeat_n(Ordering::Equal, paired / LINE_BYTES));
            steps.extend(repeat_n(added.cmp(&removed), added.abs_diff(removed) / LINE_BYTES));
            end = edit.old.end;
        }
        Some(steps)
    }

    /// The changes to the key, the columns, the descriptions and the row numbers.
    fn schema_changes(self) -> Vec<Detail> {
        let mut details = Vec::new();
        let mut compare = |what: String, old: Option<String>, new: Option<String>| {
            if old != new {
                details.push(Detail { what, old, new });
            }
        };
        let key = |table: Table<'_>| table.key_column().name.clone();
        compare("key".to_owned(), self.old.map(key), self.new.map(key));
        let (before, after) = (columns(self.old), columns(self.new));
        let doc = |doc: &str| Some(crate::scope::quote(doc));
        for (name, prev, curr) in join_by_name(before, after, |column| &column.name) {
            compare(format!("column {name}"), prev.map(column_text), curr.map(column_text));
            if let (Some(prev), Some(curr)) = (prev, curr) {
                compare(format!("doc of column {name}"), doc(&prev.doc), doc(&curr.doc));
            }
        }
        if let (Some(old), Some(new)) = (self.old, self.new) {
            let order = |own: &[Column], other: Table<'_>| {
                let names = own.iter().map(|column| column.name.as_str());
                Some(
                    names
                        .filter(|name| other.column(name).is_some())
                        .collect::<Vec<_>>()
                        .join(", "),
                )
            };
            compare("order of columns".to_owned(), order(before, new), order(after, old));
            compare("doc".to_owned(), doc(&old.def().doc), doc(&new.def().doc));
            if new.def().key_columns().is_empty() {
                let pairs = self.rows().filter_map(|(prev, curr)| Some((prev?.key(), curr?.key())));
                let mut moved = pairs.filter(|(prev, curr)| prev != curr);
                if let Some((prev, curr)) = moved.next() {
                    let what = format!("renumbered rows ({}), the first", moved.count() + 1);
                    compare(what, Some(prev.to_string()), Some(curr.to_string()));
                }
            }
        }
        details
    }
}

/// A column's name, and its index in the old and in the new table.
type SharedColumn<'a> = (&'a str, usize, usize);

fn columns(table: Option<Table<'_>>) -> &[Column] {
    table.map_or(&[], |table| table.def().declared_columns())
}

fn changed_cells<'a>(
    shared: &[SharedColumn<'a>],
    prev: Row<'a>,
    curr: Row<'a>,
) -> impl Iterator<Item = (&'a str, Cell<'a>, Cell<'a>)> {
    shared.iter().filter_map(move |(column, before, after)| {
        let (a, b) = (prev.cell(*before)?, curr.cell(*after)?);
        (!same_value(a, b)).then_some((*column, a, b))
    })
}

fn filled_cells<'a>(
    columns: &[(&'a str, usize)],
    row: Row<'a>,
) -> impl Iterator<Item = (&'a str, Cell<'a>)> {
    let cells = columns.iter().filter_map(move |(column, at)| Some((*column, row.cell(*at)?)));
    cells.filter(|(_, cell)| *cell != Cell::Empty)
}

fn row_text(table: Option<Table<'_>>, row: Row<'_>) -> String {
    let filled = row.cells().take(columns(table).len()).filter(|(_, cell)| *cell != Cell::Empty);
    filled.map(|(column, cell)| format!("{} = {cell}", column.name)).collect::<Vec<_>>().join(", ")
}

fn column_text(column: &Column) -> String {
    let optional = if column.is_optional { ", optional" } else { "" };
    let references = match &column.references {
        Some(Reference::Table(table)) => format!(", references data.{table}"),
        Some(_) => ", references loot".to_owned(),
        None => String::new(),
    };
    format!("{}{optional}{references}", cell_type(&column.ty))
}
