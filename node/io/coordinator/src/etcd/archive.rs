//! Plain keys and values under `<prefix>/v2/`. `cairn_control::archive` defines their layout.
//!
//! Agents before 0.3 watch `<prefix>/v1/` and report every key there that they do not know.

use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::Bytes;
use etcd_client::{Compare, CompareOp, GetOptions, GetResponse, KeyValue, Txn, TxnOp};
use futures::{StreamExt as _, TryStreamExt as _};

use super::link::Link;
use super::watch::{MESSAGE_BYTES_MAX, range_end};
use crate::CoordinatorError;

const READ: &str = "read the archive";
const WRITE: &str = "write to the archive";

/// The key that every fenced transaction compares and rewrites.
const FENCE: &str = "fence";

/// Entries per range request, with and without their values.
const PAGE_VALUES: i64 = 8;
const PAGE_KEYS: i64 = 4_096;

/// Maximum number of concurrent reads for a [`Mirror`].
const READS_MAX: usize = 8;

/// The limits of one transaction, below etcd's defaults of 128 operations and 1.5 MiB.
const TXN_WRITES_MAX: usize = 100;
const TXN_BYTES_MAX: usize = 1 << 20;

/// The keys and values under `<prefix>/v2/`. Keys are relative to that prefix.
#[derive(Clone)]
pub struct Archive {
    link: Arc<Link>,
    root: String,
}

/// A token for optimistic concurrency control. Any other fenced write invalidates it.
#[derive(Debug)]
pub struct Fence(i64);

/// A cache of entries and their revisions. Safe only for content-addressed keys, because a restored etcd
/// reuses revisions.
#[derive(Debug, Default)]
pub struct Mirror(BTreeMap<String, (i64, Bytes)>);

impl Archive {
    pub(super) fn new(link: Arc<Link>) -> Archive {
        Archive { root: format!("{}/v2/", link.config.prefix), link }
    }

    fn key(&self, key: &str) -> String {
        format!("{}{key}", self.root)
    }

    async fn read(
        &self,
        key: &[u8],
        options: &GetOptions,
    ) -> Result<GetResponse, CoordinatorError> {
        let response = self.link.request(READ, |client| async move {
            let mut kv = client.kv_client().max_decoding_message_size(MESSAGE_BYTES_MAX);
            kv.get(key, Some(options.clone())).await
        });
        response.await
    }

    async fn find(&self, key: &str) -> Result<Option<KeyValue>, CoordinatorError> {
        Ok(self.read(self.key(key).as_bytes(), &GetOptions::new()).await?.take_kvs().pop())
    }

    pub async fn get(&self, key: &str) -> Result<Option<Bytes>, CoordinatorError> {
        Ok(self.find(key).await?.map(|kv| kv.into_key_value().1.into()))
    }

    /// Returns the entries that exist for two adjacent keys, in one request unless other keys lie between.
    pub async fn get_pair(
        &self,
        keys @ [first, last]: [&str; 2],
    ) -> Result<Vec<(String, Bytes)>, CoordinatorError> {
        // Not a transaction: etcd refuses even a read-only one while it is out of space.
        let options = GetOptions::new().with_range(self.key(last) + "\0").with_limit(2);
        let mut page = self.read(self.key(first).as_bytes(), &options).await?;
        let mut found = page.take_kvs();
        if page.more() {
            found.extend(self.find(last).await?);
        }
        let entry = |key: &str| {
            let kv = found.iter().find(|kv| kv.key() == self.key(key).as_bytes())?;
            Some((key.to_owned(), Bytes::copy_from_slice(kv.value())))
        };
        Ok(keys.into_iter().filter_map(entry).collect())
    }

    /// Returns the entries under a prefix that ends in `/`, all at one revision.
    pub async fn list(&self, prefix: &str) -> Result<Vec<(String, Bytes)>, CoordinatorError> {
        let entries = self.range(prefix, prefix, GetOptions::new().with_limit(PAGE_VALUES)).await?;
        Ok(entries.into_iter().map(|(key, kv)| (key, kv.into_key_value().1.into())).collect())
    }

    /// Returns the entries under a prefix, reading only the values that have changed since `mirror` was last
    /// used. Values are truncated to `bytes_max + 1` bytes.
    pub async fn list_changed(
        &self,
        prefix: &str,
        bytes_max: usize,
        mirror: &mut Mirror,
    ) -> Result<Vec<(String, Bytes)>, CoordinatorError> {
        let keys = self
            .range(prefix, prefix, GetOptions::new().with_limit(PAGE_KEYS).with_keys_only())
            .await?;
        let revisions: BTreeMap<String, i64> =
            keys.into_iter().map(|(key, kv)| (key, kv.mod_revision())).collect();
        mirror.0.retain(|key, (revision, _)| {
            !key.starts_with(prefix) || revisions.get(key) == Some(revision)
        });
        let changed: Vec<String> =
            revisions.keys().filter(|key| !mirror.0.contains_key(*key)).cloned().collect();
        let read = |key: String| async move { self.find(&key).await.map(|kv| (key, kv)) };
        let mut values = futures::stream::iter(changed).map(read).buffer_unordered(READS_MAX);
        while let Some((key, kv)) = values.try_next().await? {
            // The entry was superseded concurrently. Start over, so that the result includes its successor.
            let Some(kv) = kv else {
                drop(values);
                return Box::pin(self.list_changed(prefix, bytes_max, mirror)).await;
            };
            let value = Bytes::copy_from_slice(kv.value().get(..=bytes_max).unwrap_or(kv.value()));
            mirror.0.insert(key, (kv.mod_revision(), value));
        }
        Ok(revisions
            .into_keys()
            .filter_map(|key| mirror.0.get(&key).map(|(_, value)| (key, value.clone())))
            .collect())
    }

    pub async fn keys(&self, prefix: &str) -> Result<Vec<String>, CoordinatorError> {
        self.keys_from(prefix, prefix).await
    }

    /// Like [`Archive::keys`], without the keys before `first`.
    pub async fn keys_from(
        &self,
        prefix: &str,
        first: &str,
    ) -> Result<Vec<String>, CoordinatorError> {
        let options = GetOptions::new().with_limit(PAGE_KEYS).with_keys_only();
        let entries = self.range(prefix, first, options).await?;
        Ok(entries.into_iter().map(|(key, _)| key).collect())
    }

    async fn range(
        &self,
        prefix: &str,
        first: &str,
        options: GetOptions,
    ) -> Result<Vec<(String, KeyValue)>, CoordinatorError> {
        let prefix = self.key(prefix);
        let mut options = options.with_range(range_end(&prefix));
        let (mut start, mut found) = (self.key(first).into_bytes(), Vec::new());
        loop {
            let mut page = self.read(&start, &options).await?;
            if found.is_empty() {
                options =
                    options.with_revision(page.header().map_or(0, |header| header.revision()));
            }
            for kv in page.take_kvs() {
                start = [kv.key(), &[0]].concat();
                // Cairn writes only UTF-8 keys.
                let relative = kv.key_str().ok().and_then(|key| key.strip_prefix(&self.root));
                found.extend(relative.map(str::to_owned).map(|key| (key, kv)));
            }
            if !page.more() {
                return Ok(found);
            }
        }
    }

    /// Stores an entry unless its key exists.
    pub async fn create(&self, key: &str, value: &[u8]) -> Result<(), CoordinatorError> {
        let key = self.key(key);
        let absent = Compare::version(key.as_str(), CompareOp::Equal, 0);
        self.commit(Txn::new().when([absent]).and_then([TxnOp::put(key, value, None)]))
            .await
            .map(drop)
    }

    /// Puts or deletes entries, in order. After an error the first few may have been applied.
    pub async fn write(&self, writes: &[(String, Option<Bytes>)]) -> Result<(), CoordinatorError> {
        for operations in self.transactions(writes) {
            self.commit(Txn::new().and_then(operations)).await?;
        }
        Ok(())
    }

    /// Takes a fence. Call this before reading the data that the writes depend on.
    pub async fn fence(&self) -> Result<Fence, CoordinatorError> {
        Ok(Fence(self.find(FENCE).await?.map_or(0, |kv| kv.mod_revision())))
    }

    /// Like [`Archive::write`], but stops and returns false if another fenced write has invalidated `fence`.
    pub async fn write_fenced(
        &self,
        fence: &mut Fence,
        writes: &[(String, Option<Bytes>)],
    ) -> Result<bool, CoordinatorError> {
        for mut operations in self.transactions(writes) {
            let unchanged = Compare::mod_revision(self.key(FENCE), CompareOp::Equal, fence.0);
            operations.push(TxnOp::put(self.key(FENCE), [], None));
            match self.commit(Txn::new().when([unchanged]).and_then(operations)).await? {
                Some(revision) => *fence = Fence(revision),
                None => return Ok(false),
            }
        }
        Ok(true)
    }

    fn transactions(&self, writes: &[(String, Option<Bytes>)]) -> Vec<Vec<TxnOp>> {
        let (mut all, mut bytes) = (Vec::<Vec<TxnOp>>::new(), 0);
        for (key, value) in writes {
            let (key, length) = (self.key(key), value.as_ref().map_or(0, Bytes::len));
            let operation = match value {
                Some(value) => TxnOp::put(key, value.to_vec(), None),
                None => TxnOp::delete(key, None),
            };
            bytes += length;
            match all
                .last_mut()
                .filter(|last| last.len() < TXN_WRITES_MAX && bytes <= TXN_BYTES_MAX)
            {
                Some(last) => last.push(operation),
                None => {
                    all.push(vec![operation]);
                    bytes = length;
                }
            }
        }
        all
    }

    /// Runs a transaction, and returns the new revision if its condition held.
    async fn commit(&self, transaction: Txn) -> Result<Option<i64>, CoordinatorError> {
        let response = self.link.request(WRITE, |mut client| {
            let transaction = transaction.clone();
            async move { client.txn(transaction).await }
        });
        let response = response.await?;
        Ok(response.succeeded().then(|| response.header().map_or(0, |header| header.revision())))
    }
}
