//! The digest of each version number. These records outlive their bundles, so that a version number is
//! never reused for other content, even after the coordinator loses its data.

use cairn_gossip::BundleHead;
use redb::{
    ReadableDatabase, ReadableTable, ReadableTableMetadata, TableDefinition, WriteTransaction,
};

use crate::error::StoreError;
use crate::journal::{HEADS, Journal, decoded, encoded};

/// Rule set and version.
const VERSIONS: TableDefinition<'_, (&str, &str), &[u8]> = TableDefinition::new("versions");

/// Most versions that are kept, about 16 MB; later ones are left to the coordinator.
const VERSIONS_MAX: u64 = 65_536;

/// Makes the table, and fills it with the versions whose bundles are here.
pub(crate) fn begin(tx: &WriteTransaction) -> Result<(), StoreError> {
    tx.open_table(VERSIONS).map_err(StoreError::database("open versions"))?;
    let heads = tx.open_table(HEADS).map_err(StoreError::database("open heads"))?;
    for row in heads.iter().map_err(StoreError::database("read heads"))? {
        let (_, value) = row.map_err(StoreError::database("read heads"))?;
        // One that the disk changed is told of by whoever needs it.
        if let Ok(head) = decoded("heads", "", value.value()) {
            keep(tx, &head)?;
        }
    }
    Ok(())
}

/// Keeps what a version stands for. The first content stays.
pub(crate) fn keep(tx: &WriteTransaction, head: &BundleHead) -> Result<(), StoreError> {
    let key = (head.ruleset.as_str(), head.bundle.version.as_str());
    let mut table = tx.open_table(VERSIONS).map_err(StoreError::database("open versions"))?;
    let known = table.get(key).map_err(StoreError::database("read versions"))?.is_some();
    let count = table.len().map_err(StoreError::database("read versions"))?;
    if known || count >= VERSIONS_MAX {
        return Ok(());
    }
    let value = encoded("versions", &format!("{} {}", key.0, key.1), head)?;
    table.insert(key, value.as_slice()).map_err(StoreError::database("write versions"))?;
    Ok(())
}

impl Journal {
    /// What a version stands for.
    pub(crate) fn version(
        &self,
        ruleset: &str,
        version: &str,
    ) -> Result<Option<BundleHead>, StoreError> {
        let tx = self.db.begin_read().map_err(StoreError::database("begin a read"))?;
        let table = tx.open_table(VERSIONS).map_err(StoreError::database("open versions"))?;
        let found = table.get((ruleset, version));
        let found = found.map_err(StoreError::database("read versions"))?;
        found.map(|value| decoded("versions", version, value.value())).transpose()
    }

    /// All versions that are known here. What the disk changed is left out.
    pub(crate) fn versions(&self) -> Result<Vec<BundleHead>, StoreError> {
        let tx = self.db.begin_read().map_err(StoreError::database("begin a read"))?;
        let table = tx.open_table(VERSIONS).map_err(StoreError::database("open versions"))?;
        let mut found = Vec::new();
        for row in table.iter().map_err(StoreError::database("read versions"))? {
            let (_, value) = row.map_err(StoreError::database("read versions"))?;
            found.extend(decoded("versions", "", value.value()).ok());
        }
        Ok(found)
    }

    /// Keeps versions that somebody else told.
    pub(crate) fn keep_versions(&self, heads: &[BundleHead]) -> Result<(), StoreError> {
        let tx = self.db.begin_write().map_err(StoreError::database("begin a transaction"))?;
        heads.iter().try_for_each(|head| keep(&tx, head))?;
        tx.commit().map_err(StoreError::database("commit versions"))
    }
}

#[cfg(test)]
mod tests {
    use cairn_gossip::{BundleRef, NodeId, Paging, Signature};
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
    fn a_version_is_known_longer_than_its_bundle_and_keeps_its_first_content() {
        let dir = tempfile::tempdir().unwrap();
        let node = NodeId([1; 16]);
        let (journal, _) = Journal::open(dir.path(), node, Paging::default()).unwrap();
        let (first, told) = (head("1.0.0", b"first"), head("0.9.0", b"told"));
        journal.commit(|tx| tx.head(&first)).unwrap();
        journal.commit(|tx| tx.remove_head(&first.bundle.digest)).unwrap();
        journal.keep_versions(&[head("1.0.0", b"second"), told.clone()]).unwrap();
        drop(journal);
        let (journal, _) = Journal::open(dir.path(), node, Paging::default()).unwrap();
        assert_eq!(journal.version("hunt", "1.0.0").unwrap(), Some(first.clone()));
        assert_eq!(journal.versions().unwrap(), [told, first]);
        assert_eq!(journal.version("hunt", "1.1.0").unwrap(), None);
    }
}
