//! Summaries of evicted events, and deduplication keys fetched from peers.

use std::collections::BTreeMap;

use cairn_gossip::{Displaced, Evicted, FetchedKeys, Paging, Stream, Swapped};
use redb::{Key, ReadableDatabase, ReadableTable, TableDefinition, WriteTransaction};
use serde::de::DeserializeOwned;

use crate::error::StoreError;
use crate::journal::{Journal, WriteTx, decode_row, encode_row, skip_corrupt};

/// Keyed by the stream's epoch and tag (its 64-bit short id).
const SUMMARIES: TableDefinition<'_, (u32, u64), &[u8]> = TableDefinition::new("evicted");
const FETCHED: TableDefinition<'_, FetchedRow, &[u8]> = TableDefinition::new("fetched_keys");

/// The kind and position of the keys, the stream's epoch and tag, and the first sequence number.
type FetchedRow = (u8, u64, u32, u64, u64);

/// Creates the tables, so that readers find them.
pub(crate) fn init(tx: &WriteTransaction) -> Result<(), StoreError> {
    tx.open_table(SUMMARIES).map_err(StoreError::database("open evicted"))?;
    tx.open_table(FETCHED).map_err(StoreError::database("open fetched_keys"))?;
    Ok(())
}

impl Journal {
    pub(crate) fn evicted(&self) -> Result<BTreeMap<Stream, Evicted>, StoreError> {
        Ok(self.values("evicted", SUMMARIES)?.into_iter().collect())
    }

    pub(crate) fn fetched_keys(
        &self,
        paging: &Paging,
    ) -> Result<Vec<Swapped<FetchedKeys>>, StoreError> {
        self.map_values("fetched_keys", FETCHED, |row| paging.store(&row))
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
        let mut table =
            self.tx.open_table(SUMMARIES).map_err(StoreError::database("open evicted"))?;
        table
            .insert(stream.slot(), value.as_slice())
            .map_err(StoreError::database("write evicted"))?;
        Ok(())
    }

    pub(crate) fn put_fetched_keys(
        &mut self,
        row: &Swapped<FetchedKeys>,
    ) -> Result<(), StoreError> {
        let row = &row.read().ok_or(StoreError::Unswapped)?;
        let value = encode_row("fetched_keys", &row.stream.to_string(), row)?;
        let ((epoch, tag), first) =
            (row.stream.slot(), row.keys.first().map_or(0, |(seq, _)| *seq));
        let mut table =
            self.tx.open_table(FETCHED).map_err(StoreError::database("open fetched_keys"))?;
        let result =
            table.insert((row.kind as u8, row.position, epoch, tag, first), value.as_slice());
        result.map(drop).map_err(StoreError::database("write fetched_keys"))
    }

    /// Deletes the fetched keys that the size-limited key index has evicted.
    pub(crate) fn remove_fetched_keys(&mut self, over_limit: &Displaced) -> Result<(), StoreError> {
        let mut table =
            self.tx.open_table(FETCHED).map_err(StoreError::database("open fetched_keys"))?;
        for (kind, offsets) in (0_u8..).zip(&over_limit.0).filter(|(_, range)| !range.is_empty()) {
            let rows = (kind, 0, 0, 0, 0)..(kind, offsets.end, 0, 0, 0);
            table
                .retain_in(rows, |_, _| false)
                .map_err(StoreError::database("write fetched_keys"))?;
        }
        Ok(())
    }

    /// Expires the epochs below the GC horizon.
    pub(crate) fn expire_evicted(&mut self, horizon: u32) -> Result<(), StoreError> {
        let mut table =
            self.tx.open_table(SUMMARIES).map_err(StoreError::database("open evicted"))?;
        table
            .retain_in(..(horizon, 0), |_, _| false)
            .map_err(StoreError::database("write evicted"))?;
        let mut table =
            self.tx.open_table(FETCHED).map_err(StoreError::database("open fetched_keys"))?;
        table
            .retain(|(_, _, epoch, ..), _| epoch >= horizon)
            .map_err(StoreError::database("write fetched_keys"))
    }
}
