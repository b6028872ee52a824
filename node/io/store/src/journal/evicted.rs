//! Summaries of evicted events, and deduplication keys fetched from peers.
//!
//! Their channel names have tables of their own, because release 0.11 takes a longer row for a corrupt one.

use std::collections::BTreeMap;

use cairn_gossip::{Displaced, Evicted, FetchedKeys, Paging, Stream, Swapped};
use redb::{Key, ReadableDatabase, ReadableTable, TableDefinition, WriteTransaction};
use serde::de::DeserializeOwned;

use crate::error::StoreError;
use crate::journal::{Journal, WriteTx, decode_row, encode_row, skip_corrupt};

/// Keyed by the stream's epoch and tag (its 64-bit short id).
const SUMMARIES: TableDefinition<'_, (u32, u64), &[u8]> = TableDefinition::new("evicted");
const FETCHED: TableDefinition<'_, FetchedRow, &[u8]> = TableDefinition::new("fetched_keys");
/// [`Evicted::by_name`], after the summary that it belongs to. Release 0.11 may since have replaced that summary.
const SUMMARY_NAMES: TableDefinition<'_, (u32, u64), &[u8]> = TableDefinition::new("evicted_names");
const FETCHED_NAMES: TableDefinition<'_, FetchedRow, &[u8]> =
    TableDefinition::new("fetched_key_names");

/// The kind and position of the keys, the stream's epoch and tag, and the first sequence number.
type FetchedRow = (u8, u64, u32, u64, u64);

fn row_key(row: &FetchedKeys) -> FetchedRow {
    let ((epoch, tag), first) = (row.stream.slot(), row.keys.first().map_or(0, |(seq, _)| *seq));
    (row.kind as u8, row.position, epoch, tag, first)
}

/// Returns the value of a row, unless it is missing or corrupt.
pub(super) fn read_row<K: Key + 'static, T: DeserializeOwned>(
    name: &'static str,
    table: &impl ReadableTable<K, &'static [u8]>,
    key: K::SelfType<'_>,
) -> Result<Option<T>, StoreError> {
    let row = table.get(key).map_err(StoreError::database("read a table"))?;
    row.map_or(Ok(None), |row| skip_corrupt(decode_row(name, "", row.value())))
}

/// Creates the tables, so that readers find them.
pub(crate) fn init(tx: &WriteTransaction) -> Result<(), StoreError> {
    tx.open_table(SUMMARIES).map_err(StoreError::database("open evicted"))?;
    tx.open_table(FETCHED).map_err(StoreError::database("open fetched_keys"))?;
    tx.open_table(SUMMARY_NAMES).map_err(StoreError::database("open evicted_names"))?;
    tx.open_table(FETCHED_NAMES).map_err(StoreError::database("open fetched_key_names"))?;
    Ok(())
}

impl Journal {
    pub(crate) fn evicted(&self) -> Result<BTreeMap<Stream, Evicted>, StoreError> {
        let mut all: BTreeMap<Stream, Evicted> =
            self.values("evicted", SUMMARIES)?.into_iter().collect();
        let by_name: Vec<(Stream, Evicted, Evicted)> =
            self.values("evicted_names", SUMMARY_NAMES)?;
        for (stream, base, by_name) in by_name {
            if let Some(summary) = all.get_mut(&stream).filter(|summary| **summary == base) {
                summary.by_name = Some(Box::new(by_name));
            }
        }
        Ok(all)
    }

    pub(crate) fn fetched_keys(
        &self,
        paging: &Paging,
    ) -> Result<Vec<Swapped<FetchedKeys>>, StoreError> {
        let tx = self.db.begin_read().map_err(StoreError::database("begin a read"))?;
        let names = tx.open_table(FETCHED_NAMES).map_err(StoreError::database("open a table"))?;
        let rows = self.map_values("fetched_keys", FETCHED, |row: FetchedKeys| {
            let names = read_row("fetched_key_names", &names, row_key(&row))?.unwrap_or_default();
            Ok(paging.store(&FetchedKeys { names, ..row }))
        });
        rows?.into_iter().collect()
    }

    /// Returns the values of a table, skipping corrupt rows.
    pub(super) fn values<K: Key + 'static, T: DeserializeOwned>(
        &self,
        name: &'static str,
        table: TableDefinition<'_, K, &'static [u8]>,
    ) -> Result<Vec<T>, StoreError> {
        self.map_values(name, table, |value| value)
    }

    fn map_values<K: Key + 'static, T: DeserializeOwned, U>(
        &self,
        name: &'static str,
        table: TableDefinition<'_, K, &'static [u8]>,
        map: impl Fn(T) -> U,
    ) -> Result<Vec<U>, StoreError> {
        let tx = self.db.begin_read().map_err(StoreError::database("begin a read"))?;
        let table = tx.open_table(table).map_err(StoreError::database("open a table"))?;
        let mut values = Vec::new();
        for row in table.iter().map_err(StoreError::database("read a table"))? {
            let (key, value) = row.map_err(StoreError::database("read a table"))?;
            values.extend(
                skip_corrupt(decode_row::<T>(name, &format!("{:?}", key.value()), value.value()))?
                    .map(&map),
            );
        }
        Ok(values)
    }
}

impl WriteTx<'_> {
    pub(crate) fn put_evicted(
        &mut self,
        stream: &Stream,
        summary: &Evicted,
    ) -> Result<(), StoreError> {
        let value = encode_row("evicted", &stream.to_string(), &(stream, summary))?;
        self.insert_row(SUMMARIES, stream.slot(), &value)?;
        let Some(by_name) = &summary.by_name else { return Ok(()) };
        let value = encode_row("evicted_names", &stream.to_string(), &(stream, summary, by_name))?;
        self.insert_row(SUMMARY_NAMES, stream.slot(), &value)
    }

    pub(crate) fn put_fetched_keys(
        &mut self,
        row: &Swapped<FetchedKeys>,
    ) -> Result<(), StoreError> {
        let mut row = row.read().ok_or(StoreError::Unswapped)?;
        let (names, stream) = (std::mem::take(&mut row.names), row.stream.to_string());
        self.insert_row(FETCHED, row_key(&row), &encode_row("fetched_keys", &stream, &row)?)?;
        if names.is_empty() {
            return Ok(());
        }
        let value = encode_row("fetched_key_names", &stream, &names)?;
        self.insert_row(FETCHED_NAMES, row_key(&row), &value)
    }

    fn insert_row<K: Key + 'static>(
        &mut self,
        table: TableDefinition<'_, K, &'static [u8]>,
        key: K::SelfType<'_>,
        value: &[u8],
    ) -> Result<(), StoreError> {
        let mut table = self.tx.open_table(table).map_err(StoreError::database("open a table"))?;
        table.insert(key, value).map(drop).map_err(StoreError::database("write evicted events"))
    }

    /// Deletes the fetched keys that the size-limited key index has evicted.
    pub(crate) fn remove_fetched_keys(&mut self, over_limit: &Displaced) -> Result<(), StoreError> {
        for table in [FETCHED, FETCHED_NAMES] {
            let mut table =
                self.tx.open_table(table).map_err(StoreError::database("open fetched_keys"))?;
            let kinds = (0_u8..).zip(&over_limit.0);
            for (kind, offsets) in kinds.filter(|(_, range)| !range.is_empty()) {
                let rows = (kind, 0, 0, 0, 0)..(kind, offsets.end, 0, 0, 0);
                table
                    .retain_in(rows, |_, _| false)
                    .map_err(StoreError::database("write fetched_keys"))?;
            }
        }
        Ok(())
    }

    /// Expires the epochs below the GC horizon.
    pub(crate) fn expire_evicted(&mut self, horizon: u32) -> Result<(), StoreError> {
        for table in [SUMMARIES, SUMMARY_NAMES] {
            let mut table =
                self.tx.open_table(table).map_err(StoreError::database("open evicted"))?;
            table
                .retain_in(..(horizon, 0), |_, _| false)
                .map_err(StoreError::database("write evicted"))?;
        }
        for table in [FETCHED, FETCHED_NAMES] {
            let mut table =
                self.tx.open_table(table).map_err(StoreError::database("open fetched_keys"))?;
            table
                .retain(|(_, _, epoch, ..), _| epoch >= horizon)
                .map_err(StoreError::database("write fetched_keys"))?;
        }
        Ok(())
    }
}
