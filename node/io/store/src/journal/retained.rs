//! Dead-lettered events, and the state that prevents redelivery of events evicted from the log.
//!
//! That state is each stream's evicted prefix ([`Dropped`]), and the idempotency and deduplication keys of
//! each evicted batch ([`DroppedKeys`]).

use std::collections::BTreeMap;

use cairn_gossip::{
    BatchHeader, Displaced, Dropped, DroppedKeys, KeyKind, NodeId, Paged, Paging, SignedBatch,
};
use redb::{ReadableDatabase, ReadableTable, TableDefinition, WriteTransaction};

use crate::error::StoreError;
use crate::journal::evicted::read_row;
use crate::journal::{
    Journal, LOG, WriteTx, decode_batch, decode_header, decode_row, encode_row, meta, skip_corrupt,
};

/// Keyed by the stream's display form.
const EVICTED_PREFIXES: TableDefinition<'_, &str, &[u8]> = TableDefinition::new("dropped");
/// Keyed by the batch's former log offset.
const EVICTED_KEYS: TableDefinition<'_, u64, &[u8]> = TableDefinition::new("dropped_keys");
/// The [`DroppedKeys::names`] of the rows of [`EVICTED_KEYS`] that have any, under the same offset.
const EVICTED_NAMES: TableDefinition<'_, u64, &[u8]> = TableDefinition::new("dropped_key_names");
/// Dead-lettered batches, encoded as in the log. Not keyed by offset, since a truncated log reuses offsets.
const DEAD_LETTERS: TableDefinition<'_, DeadLetterKey, &[u8]> = TableDefinition::new("set_aside");

/// Key of a dead-lettered batch: its stream's epoch, its publisher's boot number, and its first sequence number.
pub type DeadLetterKey = (u32, u64, u64);

/// The log offset, and the idempotency and deduplication keys, of an evicted batch.
type KeysAt = (u64, DroppedKeys);

/// Creates the tables, so that readers find them.
pub(crate) fn init(tx: &WriteTransaction) -> Result<(), StoreError> {
    tx.open_table(EVICTED_PREFIXES).map_err(StoreError::database("open dropped"))?;
    tx.open_table(EVICTED_KEYS).map_err(StoreError::database("open dropped_keys"))?;
    tx.open_table(EVICTED_NAMES).map_err(StoreError::database("open dropped_key_names"))?;
    tx.open_table(DEAD_LETTERS).map_err(StoreError::database("open dead letters"))?;
    Ok(())
}

impl Journal {
    /// Returns the evicted prefix of each stream, and the evicted batches' keys in log order.
    pub(crate) fn prefixes_and_keys(
        &self,
        paging: Paging,
    ) -> Result<(Vec<Dropped>, Paged<KeysAt>), StoreError> {
        let tx = self.db.begin_read().map_err(StoreError::database("begin a read"))?;
        let (prefixes, mut keys) = (self.values("dropped", EVICTED_PREFIXES)?, Paged::new(paging));
        let table =
            tx.open_table(EVICTED_KEYS).map_err(StoreError::database("open dropped_keys"))?;
        let names =
            tx.open_table(EVICTED_NAMES).map_err(StoreError::database("open dropped_key_names"))?;
        for row in table.iter().map_err(StoreError::database("read dropped_keys"))? {
            let (offset, value) = row.map_err(StoreError::database("read dropped_keys"))?;
            let entry = decode_row::<DroppedKeys>("dropped_keys", "", value.value());
            let Some(entry) = skip_corrupt(entry)? else { continue };
            let names = read_row("dropped_key_names", &names, offset.value())?.unwrap_or_default();
            keys.extend([(offset.value(), DroppedKeys { names, ..entry })]);
        }
        Ok((prefixes, keys))
    }

    /// Returns the batches at `offsets`, skipping any that are missing.
    pub(crate) fn batches(&self, offsets: &[u64]) -> Result<Vec<SignedBatch>, StoreError> {
        let recent = self.wal_batches();
        let tx = self.db.begin_read().map_err(StoreError::database("begin a read"))?;
        let log = tx.open_table(LOG).map_err(StoreError::database("open log"))?;
        let mut found = Vec::with_capacity(offsets.len());
        for offset in offsets {
            let row = log.get(*offset).map_err(StoreError::database("read log"))?;
            let stored = row.as_ref().map(|row| row.value());
            let value = recent.get(offset).map(|value| &value[..]).or(stored);
            found.extend(value.map(|value| decode_batch(*offset, value)).transpose()?);
        }
        Ok(found)
    }

    /// Returns the dead-lettered batches, oldest first.
    pub(crate) fn dead_letters(&self) -> Result<Vec<(DeadLetterKey, SignedBatch)>, StoreError> {
        let tx = self.db.begin_read().map_err(StoreError::database("begin a read"))?;
        let table =
            tx.open_table(DEAD_LETTERS).map_err(StoreError::database("open dead letters"))?;
        let mut found = Vec::new();
        for row in table.iter().map_err(StoreError::database("read dead letters"))? {
            let (key, value) = row.map_err(StoreError::database("read dead letters"))?;
            let key = key.value();
            found.extend(
                skip_corrupt(decode_batch(key.2, value.value()))?.map(|batch| (key, batch)),
            );
        }
        Ok(found)
    }

    pub(crate) fn remove_dead_letter(&self, key: DeadLetterKey) -> Result<(), StoreError> {
        self.commit(|tx| {
            let mut table = tx
                .tx
                .open_table(DEAD_LETTERS)
                .map_err(StoreError::database("open dead letters"))?;
            table.remove(key).map_err(StoreError::database("write dead letters"))?;
            Ok(())
        })
    }
}

impl WriteTx<'_> {
    /// Evicts the log before offset `first`. Idempotency and deduplication keys are retained, except at the
    /// offsets in `over_limit`: the size-limited key index has evicted ("displaced") those keys.
    pub(crate) fn evict_events(
        &mut self,
        first: u64,
        own_ids: &[NodeId],
        over_limit: &Displaced,
    ) -> Result<(), StoreError> {
        let mut log = self.tx.open_table(LOG).map_err(StoreError::database("open log"))?;
        let mut keys =
            self.tx.open_table(EVICTED_KEYS).map_err(StoreError::database("open dropped_keys"))?;
        let mut kept = BTreeMap::new();
        for positions in over_limit.0.iter().filter(|range| !range.is_empty()) {
            let rows = keys.extract_if(positions.clone(), |_, _| true);
            for row in rows.map_err(StoreError::database("write dropped_keys"))? {
                let (offset, value) = row.map_err(StoreError::database("write dropped_keys"))?;
                let row =
                    skip_corrupt(decode_row::<DroppedKeys>("dropped_keys", "", value.value()))?;
                kept.extend(row.and_then(|row| row.without_displaced(offset.value(), over_limit)));
            }
        }
        for row in log.range(..first).map_err(StoreError::database("read log"))? {
            let (offset, value) = row.map_err(StoreError::database("read log"))?;
            let header = skip_corrupt(decode_header(offset.value(), value.value()))?;
            let row = header.and_then(|header| DroppedKeys::of(&header, own_ids));
            kept.extend(row.and_then(|row| row.without_displaced(offset.value(), over_limit)));
        }
        let mut all_names = self
            .tx
            .open_table(EVICTED_NAMES)
            .map_err(StoreError::database("open dropped_key_names"))?;
        for (offset, DroppedKeys { stream, first_seq, keys: event_keys, idempotency, names }) in
            kept
        {
            let row = (stream, first_seq, event_keys, idempotency);
            let value = encode_row("dropped_keys", &offset.to_string(), &row)?;
            keys.insert(offset, value.as_slice())
                .map_err(StoreError::database("write dropped_keys"))?;
            if !names.is_empty() {
                let value = encode_row("dropped_key_names", &offset.to_string(), &names)?;
                all_names
                    .insert(offset, value.as_slice())
                    .map_err(StoreError::database("write dropped_key_names"))?;
            }
        }
        let displaced = ..over_limit.0[KeyKind::Event as usize].end;
        all_names
            .retain_in(displaced, |_, _| false)
            .map_err(StoreError::database("write dropped_key_names"))?;
        log.retain_in(..first, |_, _| false).map_err(StoreError::database("write log"))?;
        Ok(())
    }

    /// Sets the log's start to `first`, and stores the stream prefixes that are not in the log.
    pub(crate) fn skip_to(
        &mut self,
        first: u64,
        prefixes: &[Dropped],
        lamport: u64,
    ) -> Result<(), StoreError> {
        let mut table =
            self.tx.open_table(EVICTED_PREFIXES).map_err(StoreError::database("open dropped"))?;
        for prefix in prefixes {
            let name = prefix.stream.to_string();
            let value = encode_row("dropped", &name, prefix)?;
            let result = table.insert(name.as_str(), value.as_slice());
            result.map_err(StoreError::database("write dropped"))?;
        }
        meta::record_eviction(self.tx, first, lamport)
    }

    /// Deletes the evicted prefixes and keys of streams in epochs below the GC horizon.
    pub(crate) fn expire_prefixes_and_keys(&mut self, horizon: u32) -> Result<(), StoreError> {
        let mut prefixes =
            self.tx.open_table(EVICTED_PREFIXES).map_err(StoreError::database("open dropped"))?;
        let is_retained = |key: &str, value: &[u8]| {
            decode_row::<Dropped>("dropped", key, value)
                .is_ok_and(|prefix| prefix.stream.incarnation.epoch >= horizon)
        };
        prefixes.retain(is_retained).map_err(StoreError::database("write dropped"))?;
        let mut keys =
            self.tx.open_table(EVICTED_KEYS).map_err(StoreError::database("open dropped_keys"))?;
        // Delete only a prefix, as in the log. Expired rows that follow a newer row go with the next epoch.
        let mut last_expired = None;
        for row in keys.iter().map_err(StoreError::database("read dropped_keys"))? {
            let (offset, value) = row.map_err(StoreError::database("read dropped_keys"))?;
            let entry = decode_row::<DroppedKeys>("dropped_keys", "", value.value());
            if entry.is_ok_and(|entry| entry.stream.incarnation.epoch >= horizon) {
                break;
            }
            last_expired = Some(offset.value());
        }
        if let Some(last) = last_expired {
            let dropped = keys.retain_in(..=last, |_, _| false);
            dropped.map_err(StoreError::database("write dropped_keys"))?;
            let mut names = self
                .tx
                .open_table(EVICTED_NAMES)
                .map_err(StoreError::database("open dropped_key_names"))?;
            names
                .retain_in(..=last, |_, _| false)
                .map_err(StoreError::database("write dropped_key_names"))?;
        }
        Ok(())
    }

    /// Copies the batches at `offsets` from the log to the dead-letter table.
    pub(crate) fn dead_letter(&mut self, offsets: &[u64]) -> Result<(), StoreError> {
        let log = self.tx.open_table(LOG).map_err(StoreError::database("open log"))?;
        let mut dead_letters =
            self.tx.open_table(DEAD_LETTERS).map_err(StoreError::database("open dead letters"))?;
        for offset in offsets {
            let row = log.get(*offset).map_err(StoreError::database("read log"))?;
            let Some(row) = row else { continue };
            let Some(BatchHeader { stream, first_seq, .. }) =
                skip_corrupt(decode_header(*offset, row.value()))?
            else {
                continue;
            };
            let key = (stream.incarnation.epoch, stream.incarnation.boot, first_seq);
            dead_letters
                .insert(key, row.value())
                .map_err(StoreError::database("write dead letters"))?;
        }
        Ok(())
    }
}
