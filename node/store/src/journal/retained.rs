//! The state that outlives events evicted from the log (each stream incarnation's position, and event
//! keys), and dead-lettered events.

use std::collections::BTreeMap;

use cairn_gossip::{BatchHeader, Displaced, Dropped, DroppedKeys, NodeId, SignedBatch};
use redb::{ReadableDatabase, ReadableTable, TableDefinition, WriteTransaction};

use crate::error::StoreError;
use crate::journal::{Journal, LOG, Writing, batch, decoded, encoded, header, meta, sound};

/// By the text of the stream.
const DROPPED: TableDefinition<'_, &str, &[u8]> = TableDefinition::new("dropped");
/// By the place that the batch had in the log.
const DROPPED_KEYS: TableDefinition<'_, u64, &[u8]> = TableDefinition::new("dropped_keys");
/// As the batch stood in the log. Not by its place there: a log that is cut gives places again.
const ASIDE: TableDefinition<'_, AsideKey, &[u8]> = TableDefinition::new("set_aside");

/// Where a batch stands among this node's own: epoch and boot of its life, and its first sequence number.
pub type AsideKey = (u32, u64, u64);

/// What is left of a batch, with its place in the log.
type KeysAt = (u64, DroppedKeys);

/// So that readers find every table.
pub(crate) fn begin(tx: &WriteTransaction) -> Result<(), StoreError> {
    tx.open_table(DROPPED).map_err(StoreError::database("open dropped"))?;
    tx.open_table(DROPPED_KEYS).map_err(StoreError::database("open dropped_keys"))?;
    tx.open_table(ASIDE).map_err(StoreError::database("open aside"))?;
    Ok(())
}

impl Journal {
    /// How far lives are known whose first events are not in the log, and the keys of those events in
    /// its order.
    pub(crate) fn dropped(&self) -> Result<(Vec<Dropped>, Vec<KeysAt>), StoreError> {
        let tx = self.db.begin_read().map_err(StoreError::database("begin a read"))?;
        let (lives, mut keys) = (self.values("dropped", DROPPED)?, Vec::new());
        let table = tx.open_table(DROPPED_KEYS).map_err(StoreError::database("open keys"))?;
        for row in table.iter().map_err(StoreError::database("read dropped_keys"))? {
            let (place, value) = row.map_err(StoreError::database("read dropped_keys"))?;
            let kept = decoded::<DroppedKeys>("dropped_keys", "", value.value());
            keys.extend(sound(kept)?.map(|kept| (place.value(), kept)));
        }
        Ok((lives, keys))
    }

    /// Batches of the log by their places; those that are not there are left out.
    pub(crate) fn batches(&self, places: &[u64]) -> Result<Vec<SignedBatch>, StoreError> {
        let tx = self.db.begin_read().map_err(StoreError::database("begin a read"))?;
        let log = tx.open_table(LOG).map_err(StoreError::database("open log"))?;
        let mut found = Vec::with_capacity(places.len());
        for place in places {
            let row = log.get(*place).map_err(StoreError::database("read log"))?;
            found.extend(row.map(|row| batch(*place, row.value())).transpose()?);
        }
        Ok(found)
    }

    /// The batches that were put aside, the oldest first.
    pub(crate) fn aside(&self) -> Result<Vec<(AsideKey, SignedBatch)>, StoreError> {
        let tx = self.db.begin_read().map_err(StoreError::database("begin a read"))?;
        let table = tx.open_table(ASIDE).map_err(StoreError::database("open aside"))?;
        let mut found = Vec::new();
        for row in table.iter().map_err(StoreError::database("read aside"))? {
            let (key, value) = row.map_err(StoreError::database("read aside"))?;
            let key = key.value();
            found.extend(sound(batch(key.2, value.value()))?.map(|batch| (key, batch)));
        }
        Ok(found)
    }

    /// Forgets a batch that was put aside.
    pub(crate) fn remove_aside(&self, key: AsideKey) -> Result<(), StoreError> {
        self.commit(|tx| {
            let mut table = tx.tx.open_table(ASIDE).map_err(StoreError::database("open aside"))?;
            table.remove(key).map_err(StoreError::database("write aside"))?;
            Ok(())
        })
    }
}

impl Writing<'_> {
    /// Drops the log before place `first` and keeps its keys, except displaced ones.
    pub(crate) fn drop_events(
        &mut self,
        first: u64,
        own: &[NodeId],
        displaced: &Displaced,
    ) -> Result<(), StoreError> {
        let mut log = self.tx.open_table(LOG).map_err(StoreError::database("open log"))?;
        let mut keys =
            self.tx.open_table(DROPPED_KEYS).map_err(StoreError::database("open dropped_keys"))?;
        let mut kept = BTreeMap::new();
        for positions in displaced.0.iter().filter(|range| !range.is_empty()) {
            let rows = keys.extract_from_if(positions.clone(), |_, _| true);
            for row in rows.map_err(StoreError::database("write dropped_keys"))? {
                let (place, value) = row.map_err(StoreError::database("write dropped_keys"))?;
                let row = sound(decoded::<DroppedKeys>("dropped_keys", "", value.value()))?;
                kept.extend(row.and_then(|row| row.without(place.value(), displaced)));
            }
        }
        for row in log.range(..first).map_err(StoreError::database("read log"))? {
            let (place, value) = row.map_err(StoreError::database("read log"))?;
            let header = sound(header(place.value(), value.value()))?;
            let row = header.and_then(|header| DroppedKeys::of(&header, own));
            kept.extend(row.and_then(|row| row.without(place.value(), displaced)));
        }
        for (place, row) in kept {
            let value = encoded("dropped_keys", &place.to_string(), &row)?;
            keys.insert(place, value.as_slice())
                .map_err(StoreError::database("write dropped_keys"))?;
        }
        log.retain_in(..first, |_, _| false).map_err(StoreError::database("write log"))?;
        Ok(())
    }

    /// The log begins at place `first`: remembers how far lives are known of which it lacks the
    /// beginning.
    pub(crate) fn skip(
        &mut self,
        first: u64,
        lives: &[Dropped],
        lamport: u64,
    ) -> Result<(), StoreError> {
        let mut table =
            self.tx.open_table(DROPPED).map_err(StoreError::database("open dropped"))?;
        for life in lives {
            let name = life.stream.to_string();
            let value = encoded("dropped", &name, life)?;
            let written = table.insert(name.as_str(), value.as_slice());
            written.map_err(StoreError::database("write dropped"))?;
        }
        meta::set_dropped(self.tx, first, lamport)
    }

    /// Forgets what stayed known of lives in epochs below `floor`.
    pub(crate) fn forget_dropped(&mut self, floor: u32) -> Result<(), StoreError> {
        let mut lives =
            self.tx.open_table(DROPPED).map_err(StoreError::database("open dropped"))?;
        let stays = |key: &str, value: &[u8]| {
            decoded::<Dropped>("dropped", key, value)
                .is_ok_and(|life| life.stream.incarnation.epoch >= floor)
        };
        lives.retain(stays).map_err(StoreError::database("write dropped"))?;
        let mut keys =
            self.tx.open_table(DROPPED_KEYS).map_err(StoreError::database("open dropped_keys"))?;
        // From the beginning, as the log: what stands behind a newer one goes with the next epoch.
        let mut first = None;
        for row in keys.iter().map_err(StoreError::database("read dropped_keys"))? {
            let (place, value) = row.map_err(StoreError::database("read dropped_keys"))?;
            let kept = decoded::<DroppedKeys>("dropped_keys", "", value.value());
            if kept.is_ok_and(|kept| kept.stream.incarnation.epoch >= floor) {
                break;
            }
            first = Some(place.value());
        }
        if let Some(last) = first {
            let dropped = keys.retain_in(..=last, |_, _| false);
            dropped.map_err(StoreError::database("write dropped_keys"))?;
        }
        Ok(())
    }

    /// Puts batches of the log aside.
    pub(crate) fn set_aside(&mut self, places: &[u64]) -> Result<(), StoreError> {
        let log = self.tx.open_table(LOG).map_err(StoreError::database("open log"))?;
        let mut aside = self.tx.open_table(ASIDE).map_err(StoreError::database("open aside"))?;
        for place in places {
            let row = log.get(*place).map_err(StoreError::database("read log"))?;
            let Some(row) = row else { continue };
            let Some(BatchHeader { stream, first_seq, .. }) = sound(header(*place, row.value()))?
            else {
                continue;
            };
            let key = (stream.incarnation.epoch, stream.incarnation.boot, first_seq);
            aside.insert(key, row.value()).map_err(StoreError::database("write aside"))?;
        }
        Ok(())
    }
}
