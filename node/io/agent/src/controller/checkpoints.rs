//! Reads and writes the leader's timer checkpoints, in etcd and by gossip. The logic is in [`Ledger`].

use std::collections::BTreeMap;
use std::time::Duration;

use bytes::Bytes;
use cairn_gossip::{Dot, Replication, tombstone};
use cairn_timers::ledger::{FiredEvent, Ledger, Progress};
use cairn_timers::{Instant, Timers, View};
use tokio::time::Instant as Monotonic;

use super::host::{Broadcast, Host};

/// Interval between gossiped checkpoints, which all nodes persist. Event keys deduplicate in between.
const GOSSIP_PERIOD: Duration = Duration::from_secs(600);
/// Backoff after a failed request, so that a slow etcd delays few instants.
const BACKOFF: Duration = Duration::from_secs(3);
/// Number of failed requests after which a channel without a checkpoint fires anyway.
const FAILURES_MAX: u32 = 3;

/// The state of one term of leadership.
#[derive(Default)]
pub(super) struct Checkpoints {
    ledgers: BTreeMap<String, Ledger>,
    gossiped_at: BTreeMap<String, Monotonic>,
    /// Time of the last failed request, and the number of consecutive failures.
    last_failure: Option<(Monotonic, u32)>,
    /// False for a fallback leader, which does not write to etcd because etcd is unavailable.
    pub(super) is_elected: bool,
}

impl Checkpoints {
    async fn request<T>(&mut self, request: impl Future<Output = Result<T, String>>) -> Option<T> {
        if self.last_failure.is_some_and(|(at, _)| at.elapsed() < BACKOFF) {
            return None;
        }
        let (result, failures) =
            (request.await, self.last_failure.take().map_or(0, |(_, count)| count));
        if let Err(error) = &result {
            if failures == 0 {
                tracing::warn!(error, "cannot access the timer checkpoints in etcd; retrying");
            }
            self.last_failure = Some((Monotonic::now(), failures.saturating_add(1)));
        }
        result.ok()
    }

    async fn store(&mut self, host: &impl Host, channel: &str, record: Progress) -> bool {
        self.is_elected && self.request(host.store_progress(channel, record)).await.is_some()
    }

    /// Adds etcd's checkpoint to the first view of a channel. Returns false if the channel has to wait.
    pub(super) async fn restore(&mut self, host: &impl Host, view: &mut View, now_ms: i64) -> bool {
        let has_timers = view.versions.iter().any(|version| !version.timers.is_empty());
        if !has_timers || self.ledgers.contains_key(&view.channel) {
            return true;
        }
        let read = match self.is_elected || view.handled_ms.is_none() {
            true => self.request(host.load_progress(&view.channel)).await,
            false => None,
        };
        if view.handled_ms.is_none()
            && self.last_failure.is_some_and(|(_, count)| count < FAILURES_MAX)
        {
            return false;
        }
        let ledger = Ledger::new(read.flatten(), now_ms);
        view.add_checkpoint(ledger.completed_ms(), now_ms);
        self.ledgers.insert(view.channel.clone(), ledger);
        true
    }

    /// Claims an instant. Returns whether an earlier leader may have fired it.
    pub(super) async fn claim(&mut self, host: &impl Host, instant: &Instant) -> bool {
        let Some(ledger) = self.ledgers.get_mut(&instant.channel) else { return false };
        let may_repeat = ledger.may_repeat(instant.at_ms);
        if let Some(record) = ledger.claim(instant.at_ms) {
            self.store(host, &instant.channel, record).await;
        }
        may_repeat
    }

    /// Records that an event of this instant is in the log.
    pub(super) fn record_fired(&mut self, instant: &Instant, dot: Dot) {
        if let Some(ledger) = self.ledgers.get_mut(&instant.channel) {
            ledger.record_fired(FiredEvent { instant_ms: instant.at_ms, dot });
        }
    }

    /// Publishes the tombstones and writes the checkpoints that are due.
    pub(super) async fn advance(&mut self, host: &impl Host, timers: &Timers, now_ms: i64) {
        let known =
            host.replication(self.ledgers.values().flat_map(Ledger::events).collect()).await;
        let replication = |dot: &Dot| known.get(dot).copied().unwrap_or(Replication::Local);
        for (channel, ledger) in &mut self.ledgers {
            let Some(FiredEvent { instant_ms, dot }) = ledger.lost_event(replication) else {
                continue;
            };
            let (address, key) = tombstone::address(channel, dot, instant_ms.cast_unsigned());
            let (topic, payload) = (tombstone::TOPIC.to_owned(), Bytes::new());
            if let Ok(published) =
                host.publish(Broadcast { topic, channel: address, payload, key }, false).await
            {
                tracing::warn!(
                    channel,
                    instant_ms,
                    "no reachable agent has the last timer event; consumers that missed it get a gap"
                );
                ledger.record_tombstone(published);
            }
        }
        for (channel, until_ms) in timers.checkpoints() {
            let Some(ledger) = self.ledgers.get_mut(channel) else { continue };
            ledger.mark_handled(until_ms, replication);
            if let Some(completed_ms) = ledger.completed_ms()
                && self.gossiped_at.get(channel).is_none_or(|at| at.elapsed() >= GOSSIP_PERIOD)
            {
                host.gossip_checkpoint(channel.to_owned(), completed_ms).await;
                self.gossiped_at.insert(channel.to_owned(), Monotonic::now());
            }
            if let Some(record) = ledger.record_to_write(now_ms)
                && self.store(host, channel, record).await
                && let Some(ledger) = self.ledgers.get_mut(channel)
            {
                ledger.mark_stored(record, now_ms);
            }
        }
    }
}
