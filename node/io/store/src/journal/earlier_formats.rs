//! The migration of state directories of format 1. [`cairn_gossip::earlier_formats`] decodes their batches and
//! cursors.

use cairn_gossip::NodeId;
use redb::{TableHandle as _, WriteTransaction};

use crate::error::StoreError;
use crate::journal::meta::{FORMAT, Rows, put, row};

/// Migrates from format 1, atomically with the start count. Batches and cursors are not rewritten, because
/// each record carries its own format.
pub(super) fn migrate(tx: &WriteTransaction, rows: &mut Rows<'_>) -> Result<(), StoreError> {
    // Format 1 had two ids. Keep the key-derived origin, by which peers identify this node's events.
    let origin: Option<NodeId> = row(rows, "origin")?;
    let starts: u32 = row(rows, "incarnation")?.unwrap_or(0);
    for key in ["node", "origin", "incarnation"] {
        rows.remove(key).map_err(StoreError::database("write meta"))?;
    }
    if let Some(origin) = origin {
        put(rows, "node", &origin)?;
    }
    put(rows, "starts", &starts)?;
    let tables = tx.list_tables().map_err(StoreError::database("list tables"))?;
    for table in tables.filter(|table| table.name() == "streams") {
        tx.delete_table(table).map_err(StoreError::database("drop streams"))?;
    }
    tracing::info!("state directory migrated to format {FORMAT}");
    Ok(())
}
