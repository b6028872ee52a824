//! Watching etcd across restarts, compactions and restored backups.
//!
//! An etcd watch never resumes by itself. It also stops delivering events after a compaction, or when it
//! starts at a revision that a restored server has not reached yet. After every interruption the watcher
//! therefore rereads the whole state at one revision, compares it with what it has reported, and reports
//! only the differences, with no special cases. This is cheap: the state is small (one record per channel,
//! version and node), and interruptions are rare.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use cairn_gossip::NodeId;
use cairn_merkle::Digest;
use etcd_client::{
    EventType, GetOptions, KeyValue, ResponseHeader, WatchOptions, WatchResponse, WatchStream,
};
use tokio::sync::mpsc;
use tokio::time::{Instant, sleep};

use super::backoff::Backoff;
use super::cause::Cause;
use super::keys::{KeyKind, display_key};
use super::link::{Connection, Link};
use crate::Outage;
use crate::codec::decode;
use crate::{Revision, WatchEvent};

/// Keys per range request. Even at etcd's 1.5 MB value limit, a page fits [`MESSAGE_BYTES_MAX`].
const PAGE_KEYS: i64 = 32;

/// Largest message accepted from etcd.
pub(super) const MESSAGE_BYTES_MAX: usize = 64 << 20;

/// Backoff between reconnection attempts.
const BACKOFF: Backoff = Backoff::between(Duration::from_millis(100), Duration::from_secs(2));

/// If a watch breaks after lasting this long, another member is tried before an outage is reported.
const STABLE_AFTER: Duration = Duration::from_secs(2);

/// A position in etcd's history, from a response header.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
struct History {
    cluster: u64,
    raft_term: u64,
    revision: i64,
}

impl History {
    fn of(header: Option<&ResponseHeader>) -> History {
        header.map_or(History { cluster: 0, raft_term: 0, revision: 0 }, |header| History {
            cluster: header.cluster_id(),
            raft_term: header.raft_term(),
            revision: header.revision(),
        })
    }

    /// Returns whether `self` cannot follow `before`: the cluster was replaced, or restored from a backup,
    /// which rewinds the revision and resets the Raft term.
    fn regressed(&self, before: &History) -> bool {
        self.cluster != before.cluster
            || self.revision < before.revision
            || self.raft_term < before.raft_term
    }
}

/// The last reported state of a key.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
struct Reported {
    revision: i64,
    content: Digest,
}

/// A watch task, which ends when its receiver is dropped.
pub(super) struct Watch {
    link: Arc<Link>,
    tx: mpsc::Sender<WatchEvent>,
    reported: BTreeMap<Vec<u8>, Reported>,
    /// The keys whose values were reported as corrupt.
    corrupt: BTreeSet<Vec<u8>>,
    history: Option<History>,
    outage: Outage,
}

/// The receiver was dropped.
struct Closed;

impl From<mpsc::error::SendError<WatchEvent>> for Closed {
    fn from(_: mpsc::error::SendError<WatchEvent>) -> Closed {
        Closed
    }
}

impl Watch {
    pub(super) fn new(link: Arc<Link>, tx: mpsc::Sender<WatchEvent>) -> Watch {
        Watch {
            link,
            tx,
            reported: BTreeMap::new(),
            corrupt: BTreeSet::new(),
            history: None,
            outage: Outage::default(),
        }
    }

    pub(super) async fn run(mut self) {
        let subscriber = self.tx.clone();
        tokio::select! {
            _ = self.serve() => {}
            () = subscriber.closed() => {}
        }
    }

    async fn serve(&mut self) -> Result<(), Closed> {
        let mut backoff = BACKOFF;
        loop {
            let began = Instant::now();
            let reason = match self.list_and_watch().await? {
                EndReason::Compacted => continue,
                EndReason::Broken(_) if began.elapsed() >= STABLE_AFTER => {
                    backoff.reset();
                    continue;
                }
                EndReason::Broken(reason) | EndReason::Unavailable(reason) => reason,
            };
            if self.outage.observe(&reason, Instant::now()) {
                self.tx.send(WatchEvent::Unreachable { reason }).await?;
            }
            sleep(backoff.next_delay()).await;
        }
    }

    /// Lists all keys and reports the differences, then streams changes until the watch breaks.
    async fn list_and_watch(&mut self) -> Result<EndReason, Closed> {
        let (snapshot, history) = match self.list().await {
            Ok(listed) => listed,
            Err(reason) => return Ok(EndReason::Unavailable(reason)),
        };
        if self.outage.end() {
            self.tx.send(WatchEvent::Reachable).await?;
        }
        let restored = self.history.is_some_and(|before| history.regressed(&before));
        if restored {
            tracing::warn!(
                ?history,
                before = ?self.history,
                "etcd revision went backwards: etcd was restored or replaced"
            );
        }
        self.report_differences(snapshot).await?;
        self.history = Some(history);
        self.tx.send(WatchEvent::Synced { restored }).await?;
        let link = self.link.clone();
        let options = WatchOptions::new().with_prefix();
        match MemberWatch::open(&link, link.keys.root(), options, history.revision + 1).await {
            Ok(watch) => self.follow(watch).await,
            Err(reason) => Ok(EndReason::Unavailable(reason)),
        }
    }

    /// Returns all keys under the prefix, at one revision.
    async fn list(&self) -> Result<(BTreeMap<Vec<u8>, KeyValue>, History), String> {
        let root = self.link.keys.root();
        let end = range_end(root);
        let mut found = BTreeMap::new();
        let mut start = root.as_bytes().to_vec();
        let mut pinned: Option<History> = None;
        loop {
            let revision = pinned.map_or(0, |history| history.revision);
            let options = GetOptions::new()
                .with_range(end.clone())
                .with_limit(PAGE_KEYS)
                .with_revision(revision);
            let from = start.clone();
            let page = self.link.attempt(|client| async move {
                let mut kv = client.kv_client().max_decoding_message_size(MESSAGE_BYTES_MAX);
                kv.get(from, Some(options)).await
            });
            let mut page = page.await.map_err(|failure| failure.to_string())?;
            let history = *pinned.get_or_insert_with(|| History::of(page.header()));
            let more = page.more();
            for kv in page.take_kvs() {
                start = [kv.key(), &[0]].concat();
                found.insert(kv.key().to_vec(), kv);
            }
            if !more {
                return Ok((found, history));
            }
        }
    }

    /// Reports the differences between `snapshot` and the last reported state.
    async fn report_differences(
        &mut self,
        snapshot: BTreeMap<Vec<u8>, KeyValue>,
    ) -> Result<(), Closed> {
        let gone: Vec<_> =
            self.reported.keys().filter(|key| !snapshot.contains_key(*key)).cloned().collect();
        for key in gone {
            self.on_delete(&key).await?;
        }
        let mut present: Vec<_> = snapshot.into_values().collect();
        present.sort_by_key(KeyValue::mod_revision);
        for kv in present {
            self.on_put(&kv).await?;
        }
        Ok(())
    }

    async fn follow(&mut self, mut watch: MemberWatch<'_>) -> Result<EndReason, Closed> {
        loop {
            let response = match watch.next().await {
                Ok(response) => response,
                Err(ended) => return Ok(ended),
            };
            for event in response.events() {
                let Some(kv) = event.kv() else { continue };
                match event.event_type() {
                    EventType::Put => self.on_put(kv).await?,
                    EventType::Delete => self.on_delete(kv.key()).await?,
                }
            }
            if let Some(header) = response.header() {
                self.history = Some(History::of(Some(header)));
            }
        }
    }

    async fn on_put(&mut self, kv: &KeyValue) -> Result<(), Closed> {
        let state = Reported { revision: kv.mod_revision(), content: Digest::of(kv.value()) };
        if self.reported.insert(kv.key().to_vec(), state) == Some(state) {
            return Ok(());
        }
        let value = kv.value();
        let event = match self.link.keys.kind(kv.key()) {
            KeyKind::Leader => return Ok(()),
            KeyKind::Unknown => Err("not a Cairn key".to_owned()),
            KeyKind::Version => decode(value).map(WatchEvent::Version),
            KeyKind::Channel(channel) => decode(value).map(|record| WatchEvent::Channel {
                channel,
                record,
                revision: revision_of(kv),
            }),
            KeyKind::Node(_) => decode(value).map(WatchEvent::Node),
        };
        match event {
            Ok(_) => self.report_repaired(kv.key()).await?,
            Err(_) => drop(self.corrupt.insert(kv.key().to_vec())),
        }
        let event = event.unwrap_or_else(|reason| {
            let key = display_key(kv.key());
            tracing::warn!(key, reason, "invalid value in etcd skipped");
            WatchEvent::Corrupt { key, reason }
        });
        Ok(self.tx.send(event).await?)
    }

    async fn report_repaired(&mut self, key: &[u8]) -> Result<(), Closed> {
        if self.corrupt.remove(key) {
            self.tx.send(WatchEvent::Repaired { key: display_key(key) }).await?;
        }
        Ok(())
    }

    async fn on_delete(&mut self, key: &[u8]) -> Result<(), Closed> {
        self.report_repaired(key).await?;
        if self.reported.remove(key).is_none() {
            return Ok(());
        }
        let event = match self.link.keys.kind(key) {
            KeyKind::Channel(channel) => WatchEvent::ChannelGone { channel },
            KeyKind::Node(id) => node_gone(id),
            KeyKind::Version | KeyKind::Leader | KeyKind::Unknown => return Ok(()),
        };
        Ok(self.tx.send(event).await?)
    }
}

fn node_gone(id: NodeId) -> WatchEvent {
    WatchEvent::NodeGone { id }
}

enum EndReason {
    /// The next revision was compacted, so a full list is needed.
    Compacted,
    /// An established watch failed.
    Broken(String),
    /// The watch could not be opened.
    Unavailable(String),
}

/// A watch on one etcd member. It fails instead of stalling if the member has no leader.
struct MemberWatch<'a> {
    link: &'a Link,
    connection: Arc<Connection>,
    stream: WatchStream,
}

impl MemberWatch<'_> {
    async fn open<'a>(
        link: &'a Link,
        key: &str,
        options: WatchOptions,
        revision: i64,
    ) -> Result<MemberWatch<'a>, String> {
        let options = options.with_start_revision(revision);
        let opened = link.open(link.config.attempt_timeout, |client| async move {
            let mut watch = client.watch_client().max_decoding_message_size(MESSAGE_BYTES_MAX);
            watch.watch(key, Some(options)).await
        });
        let (stream, connection) = opened.await.map_err(|failure| failure.to_string())?;
        Ok(MemberWatch { link, connection, stream })
    }

    async fn next(&mut self) -> Result<WatchResponse, EndReason> {
        let cause = match self.stream.message().await {
            Ok(Some(response)) if response.compact_revision() > 0 => {
                return Err(EndReason::Compacted);
            }
            Ok(Some(response)) if response.canceled() => {
                Cause::of_cancelled_watch(response.cancel_reason())
            }
            Ok(Some(response)) => return Ok(response),
            Ok(None) => Cause::transient("etcd closed the watch"),
            Err(error) => Cause::of(&error, true),
        };
        Err(EndReason::Broken(self.link.record_failure(&self.connection, cause).to_string()))
    }
}

pub(super) fn revision_of(kv: &KeyValue) -> Revision {
    Revision::new(u64::try_from(kv.mod_revision()).unwrap_or(0), kv.value())
}

/// Resolves when `key` changes at or after `revision`. Fails if the watch breaks.
pub(super) async fn wait_for_change(link: &Link, key: &str, revision: i64) -> Result<(), String> {
    let mut watch = MemberWatch::open(link, key, WatchOptions::new(), revision).await?;
    loop {
        match watch.next().await {
            Ok(response) if response.events().is_empty() => {}
            // After a compaction, assume that the key changed.
            Ok(_) | Err(EndReason::Compacted) => return Ok(()),
            Err(EndReason::Broken(reason) | EndReason::Unavailable(reason)) => return Err(reason),
        }
    }
}

/// Returns the exclusive end of the range of keys that start with `prefix`.
pub(super) fn range_end(prefix: &str) -> Vec<u8> {
    let mut end = prefix.as_bytes().to_vec();
    // Our prefixes end in '/', so the last byte always has a successor.
    if let Some(last) = end.last_mut() {
        *last = last.saturating_add(1);
    }
    end
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn history_regresses_on_new_cluster_or_lower_counter() {
        let before = History { cluster: 1, raft_term: 5, revision: 100 };
        let check = |cluster, raft_term, revision, expect| {
            let now = History { cluster, raft_term, revision };
            assert_eq!(now.regressed(&before), expect, "{now:?}");
        };
        check(1, 5, 100, false);
        check(1, 6, 101, false);
        check(2, 6, 101, true);
        check(1, 5, 99, true);
        check(1, 2, 200, true);
    }
}
