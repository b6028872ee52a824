//! Lets one list of fields both write and read a report, so that the two cannot disagree.

use serde::Serialize;
use serde::de::DeserializeOwned;

/// A field's type. The default stands for a field that the sender has omitted.
pub(super) trait Field: Default + PartialEq + Serialize + DeserializeOwned {}

impl<T: Default + PartialEq + Serialize + DeserializeOwned> Field for T {}

/// Writes or reads each field that it is given. `Key` is a field's name or tag.
pub(super) trait Visitor<Key> {
    fn field<T: Field>(&mut self, key: Key, value: &mut T);

    /// Visits one field of all `rows` as a list. This extends a type whose own encoding is released.
    fn column<Row, T: Field>(&mut self, key: Key, rows: &mut [Row], cell: fn(&mut Row) -> &mut T) {
        self.column_prefix(key, rows, cell, rows.len());
    }

    /// Like [`Self::column`], but does not write the defaults at the list's end.
    fn sparse_column<Row, T: Field>(
        &mut self,
        key: Key,
        rows: &mut [Row],
        cell: fn(&mut Row) -> &mut T,
    ) {
        let last = rows.iter_mut().rposition(|row| *cell(row) != T::default());
        self.column_prefix(key, rows, cell, last.map_or(0, |index| index + 1));
    }

    /// Writes the cells of the first `count` rows, or reads as many as the sender wrote.
    fn column_prefix<Row, T: Field>(
        &mut self,
        key: Key,
        rows: &mut [Row],
        cell: fn(&mut Row) -> &mut T,
        count: usize,
    ) {
        let mut values: Vec<T> =
            rows.iter_mut().take(count).map(cell).map(std::mem::take).collect();
        self.field(key, &mut values);
        for (row, value) in rows.iter_mut().zip(values) {
            *cell(row) = value;
        }
    }
}

pub(super) fn append(bytes: &mut Vec<u8>, value: &impl Serialize) {
    // Serialising a report's types into memory cannot fail.
    *bytes = postcard::serialize_with_flavor(value, std::mem::take(bytes)).unwrap_or_default();
}
