//! Lookups whose results count toward a rollout's error rate gate.

use std::fmt::Display;

use cairn_bundle::content::{ContentError, Param, Table};

use crate::Version;
use crate::meter::Item;
use crate::report::Read;

impl Version {
    /// A data table whose key column must be `key`.
    ///
    /// # Errors
    /// If the table is missing or has another key. Health gates count the error.
    pub fn expect_table(&self, name: &str, key: &str) -> Result<Table<'_>, ContentError> {
        self.looked_up(Read::Table, self.content().expect_table(name, key), Item::Table)
    }

    /// The index of a column of one of this version's tables. It must have the type `ty`, and may be optional
    /// only if `allows_empty`.
    ///
    /// # Errors
    /// If the column is missing or differs. Health gates count the error.
    pub fn expect_column(
        &self,
        table: Table<'_>,
        name: &str,
        ty: &str,
        allows_empty: bool,
    ) -> Result<usize, ContentError> {
        let found = table.expect_column(name, ty, allows_empty);
        self.looked_up(Read::Table, found, |at| Item::Column(table, at))
    }

    /// A text or list parameter that must have the type `ty`.
    ///
    /// # Errors
    /// If the parameter is missing or has another type. Health gates count the error.
    pub fn expect_param(&self, name: &str, ty: &str) -> Result<Param<'_>, ContentError> {
        self.looked_up(Read::Param, self.content().expect_param(name, ty), Item::Cell)
    }

    /// Counts the result of a lookup by name, reports the `item` that it has found, and returns it.
    #[doc(hidden)]
    #[inline]
    pub fn looked_up<'a, T: Copy, E: Display>(
        &self,
        kind: Read,
        result: Result<T, E>,
        item: impl FnOnce(T) -> Item<'a>,
    ) -> Result<T, E> {
        if let (Some(meter), Ok(found)) = (&self.meter, &result) {
            meter.mark(item(*found));
        }
        self.counted(kind, result)
    }

    /// Counts the result of a lookup, and returns it.
    #[doc(hidden)]
    #[inline]
    pub fn counted<T, E: Display>(&self, kind: Read, result: Result<T, E>) -> Result<T, E> {
        match (&self.meter, &result) {
            (Some(meter), Ok(_)) => meter.read(kind),
            (Some(meter), Err(error)) => meter.read_failed(kind, error),
            (None, _) => {}
        }
        result
    }

    /// Counts a failed read by index. Counting the successful ones would cost more than the read itself.
    #[cold]
    pub(crate) fn missing_param<T>(&self, index: u16) -> Option<T> {
        self.counted(Read::Param, Err(format_args!("no parameter at index {index}"))).ok()
    }

    pub(crate) fn counted_param<'a, T: Copy>(
        &self,
        name: &str,
        found: Option<T>,
        item: impl FnOnce(T) -> Item<'a>,
    ) -> Option<T> {
        self.looked_up(Read::Param, found.ok_or(format_args!("no parameter `{name}`")), item).ok()
    }
}
