//! Metadata of the state directory: its format, its owning node and its start count.

use std::path::Path;
use std::time::Duration;

use cairn_gossip::{NodeId, VersionVector};
use redb::{ReadableTable, Table, TableDefinition, WriteTransaction};
use serde::de::DeserializeOwned;

use crate::error::StoreError;
use crate::journal::wal::Salt;
use crate::journal::{damaged, decode_row, earlier_formats, encode_row};

/// Format version of the directory and its tables.
///
/// | format | characteristics |
/// |---|---|
/// | 1 | a `streams` table; a random node id beside the origin; the start count is named `incarnation` |
/// | 2 | the node id derives from its key; notices; former ids; the log may start above offset 0 |
/// | 3 | unexpired events were evicted from the log; tables record each stream's position |
/// | 4 | the write-ahead log is active; the row `wal` holds its salt, and the format to restore afterwards |
///
/// Format 1 is migrated at startup. Format 2 becomes 3 at the first eviction. Newer formats are rejected.
pub(crate) const FORMAT: u16 = 2;
const FORMAT_EVICTED: u16 = 3;
const FORMAT_WAL: u16 = 4;

pub(crate) const META: TableDefinition<'_, &str, &[u8]> = TableDefinition::new("meta");

pub(super) type Rows<'tx> = Table<'tx, &'static str, &'static [u8]>;

pub(crate) struct Meta {
    pub(crate) starts: u32,
    /// The node's ids under its earlier keys.
    pub(crate) former_ids: Vec<NodeId>,
    pub(crate) epoch_age: Duration,
    /// Offset of the first batch in the log.
    pub(crate) log_first: u64,
    /// The highest Lamport time among evicted batches.
    pub(crate) lamport: u64,
    /// Last recorded ages of log entries, by offset.
    pub(crate) log_ages: Vec<(u64, Duration)>,
    /// The offset below which all of this node's own events are replicated to peers.
    pub(crate) replicated_before: Option<u64>,
    /// See [`cairn_gossip::Write::Forwarded`].
    pub(crate) forwarded: VersionVector,
}

/// Checks the format and the owning node, and increments the start count within `tx`.
pub(crate) fn init(tx: &WriteTransaction, dir: &Path, node: NodeId) -> Result<Meta, StoreError> {
    let mut rows = tx.open_table(META).map_err(StoreError::database("open meta"))?;
    // Check the format before reading anything else. A new directory has none.
    let format = row(&rows, "format")?;
    match format {
        None | Some(FORMAT | FORMAT_EVICTED) => {}
        Some(1) => earlier_formats::migrate(tx, &mut rows)?,
        Some(actual) => {
            let (dir, expected) = (dir.to_owned(), FORMAT_WAL);
            return Err(StoreError::Format { dir, actual, expected });
        }
    }
    let stored: Option<NodeId> = row(&rows, "node")?;
    if let Some(stored) = stored.filter(|&stored| stored != node) {
        let (stored, key) = (stored.to_string(), node.to_string());
        return Err(StoreError::OtherKey { dir: dir.to_owned(), stored, key });
    }
    let former_ids: Vec<NodeId> = row(&rows, "former")?.unwrap_or_default();
    if stored.is_none() && former_ids.contains(&node) {
        return Err(StoreError::Retired { dir: dir.to_owned(), key: node.to_string() });
    }
    let starts: u32 = row(&rows, "starts")?.unwrap_or(0);
    let starts =
        starts.checked_add(1).ok_or_else(|| StoreError::Starts { dir: dir.to_owned(), starts })?;
    put(&mut rows, "format", &format.unwrap_or(FORMAT).max(FORMAT))?;
    put(&mut rows, "node", &node)?;
    put(&mut rows, "starts", &starts)?;
    Ok(Meta {
        starts,
        former_ids,
        epoch_age: Duration::from_secs(row(&rows, "epoch_age_s")?.unwrap_or(0)),
        log_first: row(&rows, "log_first")?.unwrap_or(0),
        lamport: row(&rows, "lamport")?.unwrap_or(0),
        log_ages: row::<Vec<(u64, u64)>>(&rows, "log_ages_s")?
            .unwrap_or_default()
            .into_iter()
            .map(|(offset, seconds)| (offset, Duration::from_secs(seconds)))
            .collect(),
        replicated_before: row(&rows, "held")?,
        forwarded: row(&rows, "forwarded")?.unwrap_or_default(),
    })
}

/// Retires the node's key, so that later starts reject it. `fallback` is used if no node id is stored.
pub(crate) fn retire_node(
    tx: &WriteTransaction,
    fallback: Option<NodeId>,
) -> Result<(), StoreError> {
    let mut rows = tx.open_table(META).map_err(StoreError::database("open meta"))?;
    let Some(node) = row::<NodeId>(&rows, "node")?.or(fallback) else { return Ok(()) };
    let mut former: Vec<NodeId> = row(&rows, "former")?.unwrap_or_default();
    if !former.contains(&node) {
        former.push(node);
    }
    put(&mut rows, "former", &former)?;
    rows.remove("node").map_err(StoreError::database("write meta"))?;
    Ok(())
}

/// Records that the write-ahead log's records with `salt` are part of the state.
pub(crate) fn activate_wal(tx: &WriteTransaction, salt: Salt) -> Result<(), StoreError> {
    let mut rows = tx.open_table(META).map_err(StoreError::database("open meta"))?;
    let format = row(&rows, "format")?.unwrap_or(FORMAT);
    put(&mut rows, "wal", &(salt, format))?;
    put(&mut rows, "format", &FORMAT_WAL)
}

/// Undoes [`activate_wal`], and returns the salt if the write-ahead log was active.
pub(crate) fn deactivate_wal(tx: &WriteTransaction) -> Result<Option<Salt>, StoreError> {
    let mut rows = tx.open_table(META).map_err(StoreError::database("open meta"))?;
    if row::<u16>(&rows, "format")? != Some(FORMAT_WAL) {
        return Ok(None);
    }
    let (salt, format): (Salt, u16) =
        row(&rows, "wal")?.ok_or_else(|| damaged("meta", "wal", "the record is missing"))?;
    rows.remove("wal").map_err(StoreError::database("write meta"))?;
    put(&mut rows, "format", &format)?;
    Ok(Some(salt))
}

pub(crate) fn set_epoch_age(tx: &WriteTransaction, age: Duration) -> Result<(), StoreError> {
    set(tx, "epoch_age_s", &age.as_secs())
}

pub(crate) fn set_log_ages(
    tx: &WriteTransaction,
    ages: &[(u64, Duration)],
) -> Result<(), StoreError> {
    let ages: Vec<_> = ages.iter().map(|(offset, age)| (offset, age.as_secs())).collect();
    set(tx, "log_ages_s", &ages)
}

pub(crate) fn set_replicated(tx: &WriteTransaction, before: u64) -> Result<(), StoreError> {
    set(tx, "held", &before)
}

/// Records that the log starts at `first`, and that earlier events were evicted but have not expired.
pub(crate) fn record_eviction(
    tx: &WriteTransaction,
    first: u64,
    lamport: u64,
) -> Result<(), StoreError> {
    set(tx, "format", &FORMAT_EVICTED)?;
    set(tx, "lamport", &lamport)?;
    set_log_first(tx, first)
}

pub(crate) fn set_log_first(tx: &WriteTransaction, first: u64) -> Result<(), StoreError> {
    set(tx, "log_first", &first)
}

fn set<T: serde::Serialize>(tx: &WriteTransaction, key: &str, value: &T) -> Result<(), StoreError> {
    let mut rows = tx.open_table(META).map_err(StoreError::database("open meta"))?;
    put(&mut rows, key, value)
}

pub(super) fn put<T: serde::Serialize>(
    rows: &mut Rows<'_>,
    key: &str,
    value: &T,
) -> Result<(), StoreError> {
    let value = encode_row("meta", key, value)?;
    rows.insert(key, value.as_slice()).map_err(StoreError::database("write meta"))?;
    Ok(())
}

pub(super) fn row<T: DeserializeOwned>(
    rows: &Rows<'_>,
    key: &str,
) -> Result<Option<T>, StoreError> {
    let value = rows.get(key).map_err(StoreError::database("read meta"))?;
    value.map(|value| decode_row("meta", key, value.value())).transpose()
}
