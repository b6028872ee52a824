//! The digest of each version number. These records outlive their bundles, so that a version number is
//! never reused for other content, even after the coordinator loses its data.

use cairn_gossip::BundleHead;
use redb::{
    ReadableDatabase, ReadableTable, ReadableTableMetadata, TableDefinition, WriteTransaction,
};

use crate::error::StoreError;
use crate::journal::{HEADS, Journal, decode_row, encode_row};

/// Keyed by rule set and version.
const VERSIONS: TableDefinition<'_, (&str, &str), &[u8]> = TableDefinition::new("versions");

/// Maximum number of stored versions (about 16 MB). Further versions are recorded only by the coordinator.
const VERSIONS_MAX: u64 = 65_536;

/// Creates the table and backfills it from the stored bundle heads.
pub(crate) fn init(tx: &WriteTransaction) -> Result<(), StoreError> {
    tx.open_table(VERSIONS).map_err(StoreError::database("open versions"))?;
    let heads = tx.open_table(HEADS).map_err(StoreError::database("open heads"))?;
    for row in heads.iter().map_err(StoreError::database("read heads"))? {
        let (_, value) = row.map_err(StoreError::database("read heads"))?;
        // A corrupt head is reported when it is loaded for use.
        if let Ok(head) = decode_row("heads", "", value.value()) {
            insert(tx, &head)?;
        }
    }
    Ok(())
}

/// Binds a version number to its content. The first write wins.
pub(crate) fn insert(tx: &WriteTransaction, head: &BundleHead) -> Result<(), StoreError> {
    let key = (head.ruleset.as_str(), head.bundle.version.as_str());
    let mut table = tx.open_table(VERSIONS).map_err(StoreError::database("open versions"))?;
    let known = table.get(key).map_err(StoreError::database("read versions"))?.is_some();
    let count = table.len().map_err(StoreError::database("read versions"))?;
    if known || count >= VERSIONS_MAX {
        return Ok(());
    }
    let value = encode_row("versions", &format!("{} {}", key.0, key.1), head)?;
    table.insert(key, value.as_slice()).map_err(StoreError::database("write versions"))?;
    Ok(())
}

impl Journal {
    /// Returns the bundle head that a version number is bound to.
    pub(crate) fn version(
        &self,
        ruleset: &str,
        version: &str,
    ) -> Result<Option<BundleHead>, StoreError> {
        let tx = self.db.begin_read().map_err(StoreError::database("begin a read"))?;
        let table = tx.open_table(VERSIONS).map_err(StoreError::database("open versions"))?;
        let found = table.get((ruleset, version));
        let found = found.map_err(StoreError::database("read versions"))?;
        found.map(|value| decode_row("versions", version, value.value())).transpose()
    }

    /// Returns all recorded versions, skipping corrupt rows.
    pub(crate) fn versions(&self) -> Result<Vec<BundleHead>, StoreError> {
        let tx = self.db.begin_read().map_err(StoreError::database("begin a read"))?;
        let table = tx.open_table(VERSIONS).map_err(StoreError::database("open versions"))?;
        let mut found = Vec::new();
        for row in table.iter().map_err(StoreError::database("read versions"))? {
            let (_, value) = row.map_err(StoreError::database("read versions"))?;
            found.extend(decode_row("versions", "", value.value()).ok());
        }
        Ok(found)
    }

    /// Records versions learned from elsewhere in the fleet.
    pub(crate) fn insert_versions(&self, heads: &[BundleHead]) -> Result<(), StoreError> {
        let tx = self.db.begin_write().map_err(StoreError::database("begin a transaction"))?;
        heads.iter().try_for_each(|head| insert(&tx, head))?;
        tx.commit().map_err(StoreError::database("commit versions"))
    }
}

#[cfg(test)]
mod tests {
    use cairn_gossip::{BundleRef, NodeId, Signature};
    use cairn_merkle::Digest;

    use super::*;

    fn head(version: &str, content: &[u8]) -> BundleHead {
        let (digest, version) = (Digest::of(content), version.to_owned());
        BundleHead {
            bundle: BundleRef { digest, version, envelope_bytes: 1 },
            ruleset: "hunt".to_owned(),
            published_ms: 0,
            key: [0; 32],
            signature: Signature::default(),
        }
    }

    #[test]
    fn version_outlives_its_bundle_and_first_write_wins() {
        let dir = tempfile::tempdir().unwrap();
        let node = NodeId([1; 16]);
        let (journal, _) = Journal::open(dir.path(), node).unwrap();
        let (first, remote) = (head("1.0.0", b"first"), head("0.9.0", b"remote"));
        journal.commit(|tx| tx.put_head(&first)).unwrap();
        journal.commit(|tx| tx.remove_head(&first.bundle.digest)).unwrap();
        journal.insert_versions(&[head("1.0.0", b"second"), remote.clone()]).unwrap();
        drop(journal);
        let (journal, _) = Journal::open(dir.path(), node).unwrap();
        assert_eq!(journal.version("hunt", "1.0.0").unwrap(), Some(first.clone()));
        assert_eq!(journal.versions().unwrap(), [remote, first]);
        assert_eq!(journal.version("hunt", "1.1.0").unwrap(), None);
    }
}
