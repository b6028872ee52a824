//! The layout of a row, which follows from the columns' types alone.
//!
//! A row starts with one presence bit per optional column. Then each column has a field of fixed size: a raw
//! value, or for text and lists the `u32` offset, from the row's start, at which their bytes end. Those bytes
//! follow in column order. All numbers are little-endian.

use std::ops::Range;

use super::catalog::{CellType, Column, Kind};
use super::cell::{Cell, Key, List, read_raw, width};

/// Size of a text or list field, which holds an end offset.
const END_BYTES: usize = 4;

#[derive(Clone, Debug)]
pub(super) struct Field {
    pub(super) ty: CellType,
    /// The field's bytes in the row.
    pub(super) at: Range<usize>,
    /// Index of the presence bit, if the column is optional.
    pub(super) bit: Option<usize>,
    /// Whether the field holds an end offset instead of a value.
    pub(super) is_variable: bool,
    /// Position of the previous end offset.
    previous_end: Option<usize>,
}

#[derive(Clone, Debug)]
pub(super) struct Layout {
    pub(super) fields: Vec<Field>,
    /// Length of the presence bits and the fields.
    pub(super) fixed_bytes: usize,
    /// Position of the last end offset.
    last_end: Option<usize>,
}

impl Layout {
    pub(super) fn of(columns: &[Column]) -> Layout {
        let optional = columns.iter().filter(|column| column.is_optional).count();
        let mut layout =
            Layout { fields: Vec::new(), fixed_bytes: optional.div_ceil(8), last_end: None };
        let mut bits = 0..;
        for Column { ty, is_optional, .. } in columns {
            let is_variable = ty.is_list || ty.kind.is_text();
            let start = layout.fixed_bytes;
            layout.fixed_bytes += if is_variable { END_BYTES } else { width(ty) };
            let bit = if *is_optional { bits.next() } else { None };
            let (ty, at, previous_end) = (ty.clone(), start..layout.fixed_bytes, layout.last_end);
            layout.fields.push(Field { ty, at, bit, is_variable, previous_end });
            layout.last_end = is_variable.then_some(start).or(previous_end);
        }
        layout
    }

    pub(super) fn for_param(ty: &CellType) -> Layout {
        Layout::of(&[Column::new("", ty.clone())])
    }

    /// Returns the end offset stored at `position`, or the end of the fixed fields for `None`.
    #[inline]
    fn end(&self, row: &[u8], position: Option<usize>) -> Option<usize> {
        let Some(position) = position else { return Some(self.fixed_bytes) };
        Some(u32::from_le_bytes(*row.get(position..)?.first_chunk()?) as usize)
    }

    #[inline]
    fn variable_bytes<'a>(&self, row: &'a [u8], field: &Field) -> Option<&'a [u8]> {
        row.get(self.end(row, field.previous_end)?..self.end(row, Some(field.at.start))?)
    }

    /// A cell of the row at the start of `row`; `None` if the column or the bytes are invalid.
    #[inline]
    pub(super) fn cell<'a>(&'a self, row: &'a [u8], column: usize) -> Option<Cell<'a>> {
        let field = self.fields.get(column)?;
        if let Some(bit) = field.bit
            && row.get(bit / 8)? >> (bit % 8) & 1 == 0
        {
            return Some(Cell::Empty);
        }
        let ty = &field.ty;
        if !field.is_variable {
            return Some(Cell::of_raw(&ty.kind, read_raw(ty, row.get(field.at.clone())?)));
        }
        let bytes = self.variable_bytes(row, field)?;
        match ty.is_list {
            true => Some(Cell::List(List { ty, bytes })),
            false => std::str::from_utf8(bytes).ok().map(Cell::Text),
        }
    }

    #[inline]
    pub(super) fn key<'a>(&'a self, row: &'a [u8], column: usize) -> Option<Key<'a>> {
        let cell = self.cell(row, column)?;
        cell.text().map(Key::Text).or_else(|| cell.raw().map(Key::Int))
    }

    /// Whether the row has this key. Compares text without validating it again.
    #[inline]
    pub(super) fn has_key(&self, row: &[u8], column: usize, key: Key<'_>) -> bool {
        match (self.fields.get(column), key) {
            (Some(field), Key::Text(text)) if !matches!(field.ty.kind, Kind::Enum(_)) => {
                field.is_variable && self.variable_bytes(row, field) == Some(text.as_bytes())
            }
            (Some(field), Key::Int(key)) => {
                let is_key = |bytes| read_raw(&field.ty, bytes) == key;
                matches!(field.ty.kind, Kind::Int) && row.get(field.at.clone()).is_some_and(is_key)
            }
            _ => self.key(row, column) == Some(key),
        }
    }

    /// Validates the row at the start of `bytes`, and returns its length.
    pub(super) fn check(&self, bytes: &[u8]) -> Option<usize> {
        let row = bytes
            .get(..self.end(bytes, self.last_end)?)
            .filter(|row| row.len() >= self.fixed_bytes)?;
        for (column, field) in self.fields.iter().enumerate() {
            let range = field.ty.min..=field.ty.max;
            if field.is_variable {
                self.variable_bytes(row, field)?;
            } else if !range.contains(&read_raw(&field.ty, row.get(field.at.clone())?)) {
                return None;
            }
            if let Cell::List(mut list) = self.cell(row, column)? {
                let is_in_range =
                    list.all(|item| item.raw().is_none_or(|raw| range.contains(&raw)));
                if !is_in_range || !list.bytes.is_empty() {
                    return None;
                }
            }
        }
        Some(row.len())
    }
}
