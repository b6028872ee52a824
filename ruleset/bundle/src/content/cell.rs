//! Values that are read in place: cells, lists and keys.

use std::fmt;

use super::catalog::{CellType, Kind};
use crate::value::Value;

/// Size of the length prefix of each string in a list.
pub(super) const LENGTH_BYTES: usize = 4;

/// The value of a table cell or of a parameter. It borrows from the image, and reading it allocates nothing.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Cell<'a> {
    /// An optional cell without a value.
    Empty,
    /// `true` or `false`.
    Bool(bool),
    /// An integer.
    Int(i64),
    /// A decimal, in millionths.
    Decimal(i64),
    /// Milliseconds.
    Duration(i64),
    /// Milliseconds since the Unix epoch.
    Instant(i64),
    /// An enum's value: its index and its name.
    Enum(u32, &'a str),
    /// Text or a symbol.
    Text(&'a str),
    /// A list.
    List(List<'a>),
}

impl<'a> Cell<'a> {
    #[inline]
    pub(super) fn of_raw(kind: &'a Kind, raw: i64) -> Cell<'a> {
        match kind {
            Kind::Bool => Cell::Bool(raw != 0),
            Kind::Decimal => Cell::Decimal(raw),
            Kind::Duration => Cell::Duration(raw),
            Kind::Instant => Cell::Instant(raw),
            Kind::Enum(of) => {
                Cell::Enum(raw as u32, of.values.get(raw as usize).map_or("", String::as_str))
            }
            Kind::Int | Kind::Symbol | Kind::Text => Cell::Int(raw),
        }
    }

    /// The raw value, as in [`crate::ir`]; `None` for text, a list or an empty cell.
    #[must_use]
    #[inline]
    pub fn raw(self) -> Option<i64> {
        match self {
            Cell::Bool(value) => Some(value.into()),
            Cell::Int(raw) | Cell::Decimal(raw) | Cell::Duration(raw) | Cell::Instant(raw) => {
                Some(raw)
            }
            Cell::Enum(index, _) => Some(index.into()),
            Cell::Empty | Cell::Text(_) | Cell::List(_) => None,
        }
    }

    /// The text, the symbol, or the name of the enum's value.
    #[must_use]
    #[inline]
    pub fn text(self) -> Option<&'a str> {
        match self {
            Cell::Enum(_, text) | Cell::Text(text) => Some(text),
            _ => None,
        }
    }

    /// Returns the list, or `None` for any other cell.
    #[must_use]
    pub fn list(self) -> Option<List<'a>> {
        match self {
            Cell::List(list) => Some(list),
            _ => None,
        }
    }

    /// An owned copy of a single value, with text as [`Value::Symbol`]; `None` for a list or an empty cell.
    #[must_use]
    pub fn to_value(self) -> Option<Value> {
        Some(match self {
            Cell::Bool(value) => Value::Bool(value),
            Cell::Int(raw) => Value::Int(raw),
            Cell::Decimal(raw) => Value::Decimal(raw),
            Cell::Duration(raw) => Value::Duration(raw),
            Cell::Instant(raw) => Value::Instant(raw),
            Cell::Enum(_, name) => Value::Enum(name.to_owned()),
            Cell::Text(text) => Value::Symbol(text.to_owned()),
            Cell::Empty | Cell::List(_) => return None,
        })
    }
}

/// Human-readable form: text is quoted and escaped, a list is in brackets, and an empty cell is `(empty)`.
impl fmt::Display for Cell<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match (self, self.to_value()) {
            (Cell::Text(text), _) => f.write_str(&crate::scope::quote(text)),
            (_, Some(value)) => value.fmt(f),
            (Cell::List(list), _) => {
                let items: Vec<String> = list.map(|item| item.to_string()).collect();
                write!(f, "[{}]", items.join(", "))
            }
            _ => f.write_str("(empty)"),
        }
    }
}

/// An iterator over a list's items. Two lists are equal if their items are.
#[derive(Clone, Copy)]
pub struct List<'a> {
    pub(super) ty: &'a CellType,
    pub(super) bytes: &'a [u8],
}

impl<'a> Iterator for List<'a> {
    type Item = Cell<'a>;

    fn next(&mut self) -> Option<Cell<'a>> {
        let (item, rest) = if self.ty.kind.is_text() {
            let (length, rest) = self.bytes.split_first_chunk::<LENGTH_BYTES>()?;
            let (text, rest) = rest.split_at_checked(u32::from_le_bytes(*length) as usize)?;
            (Cell::Text(std::str::from_utf8(text).ok()?), rest)
        } else {
            let (number, rest) = self.bytes.split_at_checked(width(self.ty))?;
            (Cell::of_raw(&self.ty.kind, read_raw(self.ty, number)), rest)
        };
        self.bytes = rest;
        Some(item)
    }
}

impl PartialEq for List<'_> {
    fn eq(&self, other: &Self) -> bool {
        Iterator::eq(*self, *other)
    }
}

impl Eq for List<'_> {}

impl fmt::Debug for List<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_list().entries(*self).finish()
    }
}

/// Returns the size of a raw value: 1, 2, 4 or 8 bytes. Values are stored as offsets from `min`.
#[inline]
pub(super) fn width(ty: &CellType) -> usize {
    match ty.max.abs_diff(ty.min) {
        0..=0xff => 1,
        0x100..=0xffff => 2,
        0x1_0000..=0xffff_ffff => 4,
        _ => 8,
    }
}

/// Decodes [`width`] bytes.
#[inline]
pub(super) fn read_raw(ty: &CellType, bytes: &[u8]) -> i64 {
    let distance = match *bytes {
        [a] => a.into(),
        [a, b] => u16::from_le_bytes([a, b]).into(),
        [a, b, c, d] => u32::from_le_bytes([a, b, c, d]).into(),
        _ => bytes.try_into().map_or(0, u64::from_le_bytes),
    };
    ty.min.wrapping_add_unsigned(distance)
}

/// The key of a row. A table whose key is an enum takes the value's name.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Key<'a> {
    /// The key of a table whose key column is an int.
    Int(i64),
    /// The key of any other table.
    Text(&'a str),
}

impl From<i64> for Key<'_> {
    fn from(key: i64) -> Self {
        Key::Int(key)
    }
}

impl<'a> From<&'a str> for Key<'a> {
    fn from(key: &'a str) -> Self {
        Key::Text(key)
    }
}

impl fmt::Display for Key<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Key::Int(key) => key.fmt(f),
            Key::Text(key) => key.fmt(f),
        }
    }
}

/// A part of a composite key. Converts from `i64`, `bool` and `&str`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum KeyPart<'a> {
    /// An int.
    Int(i64),
    /// Text, a symbol, the name of an enum's value, `true` or `false`.
    Text(&'a str),
}

impl KeyPart<'_> {
    /// Passes each byte of the joined key to `write`.
    pub(super) fn join(parts: &[KeyPart<'_>], mut write: impl FnMut(u8)) {
        for (index, part) in parts.iter().enumerate() {
            if index > 0 {
                write(b',');
            }
            match *part {
                KeyPart::Int(value) => {
                    if value < 0 {
                        write(b'-');
                    }
                    let magnitude = value.unsigned_abs();
                    for place in (0..=magnitude.max(1).ilog10()).rev() {
                        write(b'0' + (magnitude / 10_u64.pow(place) % 10) as u8);
                    }
                }
                KeyPart::Text(text) => {
                    for byte in text.bytes() {
                        if matches!(byte, b',' | b'\\') {
                            write(b'\\');
                        }
                        write(byte);
                    }
                }
            }
        }
    }
}

impl From<i64> for KeyPart<'_> {
    fn from(part: i64) -> Self {
        KeyPart::Int(part)
    }
}

impl From<bool> for KeyPart<'_> {
    fn from(part: bool) -> Self {
        KeyPart::Text(if part { "true" } else { "false" })
    }
}

impl<'a> From<&'a str> for KeyPart<'a> {
    fn from(part: &'a str) -> Self {
        KeyPart::Text(part)
    }
}
