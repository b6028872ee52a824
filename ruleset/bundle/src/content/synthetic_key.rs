//! The key of a table that has several key columns, or none.
//!
//! Such a table stores its key in an extra, last column, so that it is read like any other table. The
//! column's name is in parentheses, which no declared name can have.
//!
//! | declared key | name | `doc` | cells |
//! |---|---|---|---|
//! | `["class", "level"]` | `(class,level)` | `class, level` | text: `mage,2` |
//! | `[]` | `(row)` | empty | int: the row's number, from 1 |
//!
//! A backslash precedes each comma and backslash within a part. A name that would be too long is replaced by
//! its hash, so the key columns are read from `doc`.

use super::catalog::{CellType, Column, Kind, TableDef};
use super::cell::KeyPart;
use super::draft::Datum;
use crate::limits::NAME_BYTES_MAX;
use crate::rng::name_hash;

impl TableDef {
    /// A table whose key is the columns with these indices. Unless there is exactly one, this appends a
    /// column for the [synthetic key](TableDef::synthetic_key).
    ///
    /// # Panics
    /// If an index of a composite key is out of bounds.
    #[must_use]
    pub fn with_key_columns(
        name: impl Into<String>,
        mut columns: Vec<Column>,
        keys: &[usize],
    ) -> TableDef {
        let synthetic = match keys {
            [key] => return TableDef::new(name, columns, *key),
            [] => Column::new("(row)", CellType::new(Kind::Int).within(1, i32::MAX.into())),
            _ => {
                let parts: Vec<&str> = keys.iter().map(|key| columns[*key].name.as_str()).collect();
                let mut name = format!("({})", parts.join(","));
                if name.len() > NAME_BYTES_MAX {
                    name = format!("({:016x})", name_hash(&name));
                }
                Column { doc: parts.join(", "), ..Column::new(name, CellType::new(Kind::Text)) }
            }
        };
        let key = columns.len();
        columns.push(synthetic);
        TableDef::new(name, columns, key)
    }

    /// Returns the indices of the declared key columns, in the key's order; none if rows are numbered.
    #[must_use]
    pub fn key_columns(&self) -> Vec<usize> {
        let Some(synthetic) = self.synthetic_column() else { return vec![self.key] };
        let index = |name| self.declared_columns().iter().position(|column| column.name == name);
        synthetic.doc.split(", ").take(super::KEY_COLUMNS_MAX).filter_map(index).collect()
    }

    /// Returns the columns without that of the synthetic key.
    #[must_use]
    pub fn declared_columns(&self) -> &[Column] {
        &self.columns[..self.columns.len() - usize::from(self.synthetic_column().is_some())]
    }

    /// Returns the cell to append to a row's declared cells: its joined key, or its 1-based `number`.
    /// It is empty if a part is, and `None` if the table has a single key column.
    #[must_use]
    pub fn synthetic_key(&self, row: &[Datum], number: usize) -> Option<Datum> {
        if self.synthetic_column()?.ty.kind == Kind::Int {
            return Some(Datum::Raw(number as i64));
        }
        let part = |key: usize| match (row.get(key)?, &self.columns[key].ty.kind) {
            (Datum::Raw(raw), Kind::Enum(of)) => Some(KeyPart::Text(of.values.get(*raw as usize)?)),
            (Datum::Raw(raw), Kind::Bool) => Some(KeyPart::from(*raw != 0)),
            (Datum::Raw(raw), _) => Some(KeyPart::Int(*raw)),
            (Datum::Text(text), _) => Some(KeyPart::Text(text)),
            _ => None,
        };
        let parts: Option<Vec<_>> = self.key_columns().into_iter().map(part).collect();
        let Some(parts) = parts else { return Some(Datum::Empty) };
        let mut joined = Vec::new();
        KeyPart::join(&parts, |byte| joined.push(byte));
        Some(String::from_utf8(joined).map_or(Datum::Empty, Datum::Text))
    }

    fn synthetic_column(&self) -> Option<&Column> {
        let last = self.columns.last()?;
        (self.key == self.columns.len() - 1 && last.name.starts_with('(')).then_some(last)
    }
}
