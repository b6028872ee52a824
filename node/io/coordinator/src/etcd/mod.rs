//! The etcd coordinator, for a fleet.
//!
//! etcd provides ordering and durability, through create and compare-and-swap transactions, watches and
//! leases. Cairn uses no etcd locks and stores no secrets there. An etcd outage does not interrupt serving:
//! agents keep their current state. If etcd loses its *data*, the fleet writes its signed records back (see
//! `agent::coordination` and `agent::archive` in `cairn-agent`).

mod archive;
mod backoff;
mod cause;
mod config;
mod election;
mod keys;
mod lease;
mod link;
mod registry;
mod watch;

use std::sync::Arc;

use cairn_gossip::{ChannelRecord, FleetId};
use etcd_client::{Compare, CompareOp, GetOptions, KeyValue, Txn, TxnOp};
use futures::future::BoxFuture;
use futures::stream::{self, BoxStream};
use futures::{FutureExt, StreamExt};
use serde::de::DeserializeOwned;
use tokio::sync::mpsc;

use self::keys::display_key;
use self::link::Link;
use self::watch::{MESSAGE_BYTES_MAX, range_end, revision_of};
use crate::codec::{check_channel, check_name, decode, encode};
use crate::{
    Coordinator, CoordinatorError, Leadership, NodeRecord, Registered, Registration, Revision,
    VersionRecord, WatchEvent,
};

pub use self::archive::{Archive, Fence, Mirror};
pub use self::config::EtcdConfig;

/// Capacity of a watch's event queue. The watch stops reading from etcd while the queue is full.
const WATCH_QUEUE_MAX: usize = 256;

/// Maximum attempts to create a key that is being created and deleted concurrently.
const CREATE_ATTEMPTS_MAX: usize = 8;

pub struct Etcd {
    link: Arc<Link>,
}

impl Etcd {
    /// Validates the settings and reads the credential files. Connects lazily, since etcd may be unavailable.
    ///
    /// # Errors
    /// [`CoordinatorError::Setting`] or [`CoordinatorError::Name`]; no socket was opened.
    pub fn new(config: EtcdConfig) -> Result<Arc<Etcd>, CoordinatorError> {
        Ok(Arc::new(Etcd { link: Arc::new(Link::new(config)?) }))
    }

    async fn get(&self, action: &str, key: &str) -> Result<Option<KeyValue>, CoordinatorError> {
        let response = self
            .link
            .request(action, |client| async move {
                let mut kv = client.kv_client().max_decoding_message_size(MESSAGE_BYTES_MAX);
                kv.get(key, None).await
            })
            .await;
        Ok(response?.take_kvs().pop())
    }

    /// Puts `value` if `condition` holds, and returns the revision of the write.
    async fn put_if(
        &self,
        action: &str,
        condition: &Compare,
        key: &str,
        value: &[u8],
    ) -> Result<Option<u64>, CoordinatorError> {
        let response = self
            .link
            .request(action, |mut client| {
                let put = TxnOp::put(key, value, None);
                let transaction = Txn::new().when([condition.clone()]).and_then([put]);
                async move { client.txn(transaction).await }
            })
            .await?;
        let revision = response.header().map_or(0, |header| header.revision());
        Ok(response.succeeded().then(|| u64::try_from(revision).unwrap_or(0)))
    }

    /// Returns all values under `prefix`, skipping any that do not decode.
    async fn list<T: DeserializeOwned>(
        &self,
        action: &str,
        prefix: &str,
    ) -> Result<Vec<T>, CoordinatorError> {
        let mut found = Vec::new();
        let mut start = prefix.as_bytes().to_vec();
        loop {
            let from = &start;
            let response = self.link.request(action, |client| async move {
                let options = GetOptions::new().with_range(range_end(prefix)).with_limit(32);
                let mut kv = client.kv_client().max_decoding_message_size(MESSAGE_BYTES_MAX);
                kv.get(from.clone(), Some(options)).await
            });
            let mut page = response.await?;
            let more = page.more();
            for kv in page.take_kvs() {
                start = [kv.key(), &[0]].concat();
                match decode(kv.value()) {
                    Ok(record) => found.push(record),
                    Err(reason) => {
                        let key = display_key(kv.key());
                        tracing::warn!(key, reason, "invalid value in etcd skipped");
                    }
                }
            }
            if !more {
                return Ok(found);
            }
        }
    }
}

fn read<T: DeserializeOwned>(kv: &KeyValue) -> Result<T, CoordinatorError> {
    decode(kv.value()).map_err(|reason| CoordinatorError::Corrupt {
        key: display_key(kv.key()),
        revision: revision_of(kv),
        reason,
    })
}

impl Coordinator for Etcd {
    fn register_version(
        &self,
        record: VersionRecord,
    ) -> BoxFuture<'_, Result<Registered, CoordinatorError>> {
        async move {
            const ACTION: &str = "register a version";
            check_name("rule set", &record.ruleset)?;
            check_name("version", &record.version)?;
            let value = encode("version record", &record)?;
            let key = self.link.keys.version(&record.ruleset, &record.version);
            let absent = Compare::version(key.as_str(), CompareOp::Equal, 0);
            for _ in 0..CREATE_ATTEMPTS_MAX {
                if self.put_if(ACTION, &absent, &key, &value).await?.is_some() {
                    return Ok(Registered::Created);
                }
                // The key was deleted manually between the two requests: retry.
                let Some(kv) = self.get(ACTION, &key).await? else { continue };
                let existing: VersionRecord = read(&kv)?;
                // After a lost response, this finds our own first attempt.
                return Ok(if existing.digest == record.digest {
                    Registered::AlreadySame
                } else {
                    Registered::Conflict { existing: existing.digest }
                });
            }
            Err(CoordinatorError::Refused {
                endpoint: self.link.endpoint(),
                operation: ACTION.to_owned(),
                reason: format!("{key} is being created and deleted concurrently"),
            })
        }
        .boxed()
    }

    fn has_version<'a>(
        &'a self,
        ruleset: &'a str,
        version: &'a str,
    ) -> BoxFuture<'a, Result<bool, CoordinatorError>> {
        async move {
            let key = self.link.keys.version(ruleset, version);
            Ok(self.get("look up a version", &key).await?.is_some())
        }
        .boxed()
    }

    fn versions<'a>(
        &'a self,
        ruleset: &'a str,
    ) -> BoxFuture<'a, Result<Vec<VersionRecord>, CoordinatorError>> {
        async move {
            check_name("rule set", ruleset)?;
            self.list("list versions", &self.link.keys.versions(ruleset)).await
        }
        .boxed()
    }

    fn channel<'a>(
        &'a self,
        channel: &'a str,
    ) -> BoxFuture<'a, Result<Option<(ChannelRecord, Revision)>, CoordinatorError>> {
        async move {
            check_channel(channel)?;
            match self.get("read a channel", &self.link.keys.channel(channel)).await? {
                Some(kv) => Ok(Some((read(&kv)?, revision_of(&kv)))),
                None => Ok(None),
            }
        }
        .boxed()
    }

    fn propose<'a>(
        &'a self,
        channel: &'a str,
        expected: Option<Revision>,
        record: ChannelRecord,
    ) -> BoxFuture<'a, Result<Revision, CoordinatorError>> {
        async move {
            const ACTION: &str = "change a channel";
            check_channel(channel)?;
            let value = encode("channel record", &record)?;
            let key = self.link.keys.channel(channel);
            let conflict = |actual| CoordinatorError::Conflict {
                channel: channel.to_owned(),
                expected,
                actual,
            };
            let condition = match expected {
                None => Compare::version(key.as_str(), CompareOp::Equal, 0),
                Some(expected) => {
                    // A restored etcd may reuse the revision number for another value, so compare the content
                    // too. The transaction's revision check catches any later change.
                    let found = self.get(ACTION, &key).await?;
                    let actual = found.as_ref().map(revision_of);
                    match found {
                        // A retry of a proposal whose response was lost.
                        Some(kv) if kv.value() == value => return Ok(revision_of(&kv)),
                        _ if actual != Some(expected) => return Err(conflict(actual)),
                        _ => {}
                    }
                    let number = i64::try_from(expected.number).unwrap_or(i64::MAX);
                    Compare::mod_revision(key.as_str(), CompareOp::Equal, number)
                }
            };
            if let Some(number) = self.put_if(ACTION, &condition, &key, &value).await? {
                return Ok(Revision::new(number, &value));
            }
            match self.get(ACTION, &key).await? {
                // Our own write, whose response was lost.
                Some(kv) if kv.value() == value => Ok(revision_of(&kv)),
                found => Err(conflict(found.map(|kv| revision_of(&kv)))),
            }
        }
        .boxed()
    }

    fn archive(&self) -> Option<Archive> {
        Some(Archive::new(self.link.clone()))
    }

    fn new_fleet_id(&self) -> FleetId {
        FleetId(rand::random())
    }

    fn probe_write(&self) -> BoxFuture<'_, Result<(), CoordinatorError>> {
        async move {
            // etcd checks quota and permissions for both branches of a transaction, before its condition.
            let key = format!("{}probe", self.link.keys.root());
            let never = Compare::version(key.as_str(), CompareOp::Less, 0);
            self.put_if("write", &never, &key, &[]).await.map(drop)
        }
        .boxed()
    }

    fn watch(&self) -> BoxStream<'static, WatchEvent> {
        let (tx, rx) = mpsc::channel(WATCH_QUEUE_MAX);
        tokio::spawn(watch::Watch::new(self.link.clone(), tx).run());
        stream::unfold(rx, |mut rx| async move { Some((rx.recv().await?, rx)) }).boxed()
    }

    fn campaign(&self, node: String) -> BoxStream<'static, Leadership> {
        let (tx, rx) = mpsc::channel(8);
        tokio::spawn(election::run(self.link.clone(), node, tx));
        stream::unfold(rx, |mut rx| async move { Some((rx.recv().await?, rx)) }).boxed()
    }

    fn register_node(
        &self,
        node: NodeRecord,
    ) -> BoxFuture<'_, Result<Registration, CoordinatorError>> {
        async move {
            let value = encode("node record", &node)?;
            let key = self.link.keys.node(node.id);
            Ok(registry::register(self.link.clone(), key, value).await)
        }
        .boxed()
    }

    fn nodes(&self) -> BoxFuture<'_, Result<Vec<NodeRecord>, CoordinatorError>> {
        async move { self.list("list nodes", &self.link.keys.nodes()).await }.boxed()
    }
}
