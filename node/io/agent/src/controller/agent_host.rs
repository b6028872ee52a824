//! The [`Host`] implementation for a running agent.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Mutex, PoisonError};
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use bytes::Bytes;
use cairn_bundle::ir::Audience;
use cairn_coordinator::Leadership;
use cairn_gossip::{BundleRef, Directive, Dot, EventKey, Level, Replication};
use cairn_merkle::Digest;
use cairn_runtime::live::{EvalRequest, Live, Location};
use cairn_timers::events::{key, seed};
use cairn_timers::ledger::Progress;
use cairn_timers::{Instant, LiveVersion, Skipped, View};
use cairn_types::value::JsonValue;
use futures::future::BoxFuture;
use futures::stream::{self, BoxStream};
use futures::{FutureExt, StreamExt};
use serde::Serialize;

use super::host::{Broadcast, FireError, Host, KnownKeys, Snapshot};
use super::versions::{Version, Versions};
use crate::agent::{
    AgentHandle, PublishError, PublishEvent, TimerChannel, TimerChannels, TimerKills,
};

/// Timeout for an event to become durable locally.
const PUBLISH_TIMEOUT: Duration = Duration::from_secs(3);
/// Timeout for claiming an instant in etcd, which bounds the delay before it fires.
const ETCD_TIMEOUT: Duration = Duration::from_secs(1);

const _: () = {
    // A slow publish does not count as time without a leader.
    let blocked_ms = PUBLISH_TIMEOUT.as_millis() + ETCD_TIMEOUT.as_millis();
    assert!(blocked_ms < cairn_timers::PAUSE_MS_MAX as u128);
    // The keys of an instant outlast the time in which it may fire late.
    let retention_ms = cairn_control::EPOCH_LENGTH.as_millis() * cairn_control::EPOCHS_KEPT as u128;
    assert!(retention_ms > cairn_timers::LATE_MS_MAX as u128);
};

pub(super) struct AgentHost {
    agent: AgentHandle,
    versions: Versions,
    /// The kill switches, by channel. They also apply to late instants and older versions.
    kills: Mutex<BTreeMap<String, TimerKills>>,
}

impl AgentHost {
    pub(super) fn new(agent: AgentHandle) -> AgentHost {
        let versions = Versions::new(agent.clone());
        AgentHost { agent, versions, kills: Mutex::default() }
    }

    /// Builds the timers' view of a channel, and records the digests that it used. Returns `None` while none
    /// of the channel's versions is stored locally.
    async fn view(&self, state: TimerChannel, used: &mut BTreeSet<Digest>) -> Option<View> {
        let TimerChannel { channel, record, handled_ms, .. } = state;
        let (mut versions, mut held_from_ms) = (Vec::new(), None);
        for directive in record.chain.iter().filter_map(|one| Directive::decode(&one.body).ok()) {
            let since_ms = i64::try_from(directive.time_ms).unwrap_or(i64::MAX);
            let digest = majority_version(&directive).digest;
            used.insert(digest);
            match self.versions.get(&channel, &digest).await {
                Version::Ready { timers, .. } => {
                    let generation = directive.generation;
                    versions.push(LiveVersion { generation, digest, since_ms, timers });
                }
                Version::Pending if versions.is_empty() => held_from_ms = Some(since_ms),
                // Either no node ever served this version, or its unfired instants no longer matter.
                Version::Pending | Version::Rejected => {}
            }
            // Older versions matter only while they may have unhandled instants.
            if !versions.is_empty() && handled_ms.is_none_or(|handled_ms| since_ms <= handled_ms) {
                break;
            }
        }
        (!versions.is_empty()).then_some(View { channel, versions, held_from_ms, handled_ms })
    }

    fn kills(&self) -> std::sync::MutexGuard<'_, BTreeMap<String, TimerKills>> {
        self.kills.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// During a staged rollout, most nodes serve the baseline.
fn majority_version(directive: &Directive) -> &BundleRef {
    directive.rollout.as_ref().map_or(&directive.target, |rollout| &rollout.baseline)
}

/// The payload of an event that a timer caused. Field order is part of the format.
#[derive(Serialize)]
struct Payload<'a> {
    rule: &'a str,
    name: &'a str,
    timer: &'a str,
    instant_ms: i64,
    version: &'a str,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    loot: Vec<LootDrop<'a>>,
    payload: BTreeMap<&'a str, JsonValue>,
}

#[derive(Serialize)]
struct LootDrop<'a> {
    item: &'a str,
    count: u32,
}

/// Evaluates the events of an instant. The result is identical on every node.
fn broadcasts(live: &Live, instant: &Instant) -> Result<Vec<Broadcast>, String> {
    let request = EvalRequest {
        trigger: Some(format!("timer.{}", instant.timer)),
        seed: seed(&instant.digest, &instant.timer, instant.at_ms),
        // Unscoped, so that the broadcast does not depend on the leader's location.
        location: Location::unscoped(),
        now_ms: Some(instant.at_ms),
        ..EvalRequest::default()
    };
    let Some(evaluated) = live.fire(request) else {
        return Err("the evaluation returned no result".to_owned());
    };
    let evaluated = evaluated.map_err(|error| error.to_string())?;
    let mut seen: BTreeMap<(&str, &str), usize> = BTreeMap::new();
    let mut broadcasts = Vec::new();
    for outcome in &evaluated.outcomes {
        if outcome.audience != Audience::Cluster {
            continue;
        }
        let index = seen.entry((outcome.rule, outcome.name)).or_default();
        let key = key(instant, outcome.rule, outcome.name, *index);
        *index += 1;
        let payload = Payload {
            rule: outcome.rule,
            name: outcome.name,
            timer: &instant.timer,
            instant_ms: instant.at_ms,
            version: live.version(),
            loot: outcome
                .loot
                .iter()
                .map(|drop| LootDrop { item: &drop.item, count: drop.count })
                .collect(),
            payload: outcome
                .payload
                .iter()
                .map(|(name, value)| (*name, JsonValue(value.clone())))
                .collect(),
        };
        let payload = serde_json::to_vec(&payload).map_err(|error| error.to_string())?;
        let (topic, payload) = (outcome.name.to_owned(), Bytes::from(payload));
        broadcasts.push(Broadcast { topic, channel: instant.channel.clone(), payload, key });
    }
    Ok(broadcasts)
}

fn classify(error: &PublishError) -> FireError {
    match error {
        PublishError::Stopped(_) => FireError::Stopped,
        PublishError::Limit { .. } => FireError::Permanent(error.to_string()),
        // Transient errors: a full queue, log or disk, or an unknown outcome.
        _ => FireError::Transient(error.to_string()),
    }
}

pub(super) async fn with_timeout<T, E: ToString>(
    limit: Duration,
    request: impl Future<Output = Result<T, E>>,
) -> Result<T, String> {
    let result = tokio::time::timeout(limit, request).await;
    result.map_err(|_| format!("no response within {limit:?}"))?.map_err(|error| error.to_string())
}

impl Host for AgentHost {
    fn campaign(&self) -> BoxStream<'static, Leadership> {
        self.agent.campaign()
    }

    fn report_leadership(&self, leadership: &Leadership) {
        self.agent.report_leadership(leadership);
    }

    fn changes(&self) -> BoxStream<'static, ()> {
        let changes = self.agent.live_changes();
        stream::unfold(changes, |mut changes| async move {
            changes.changed().await.ok()?;
            changes.mark_unchanged();
            Some(((), changes))
        })
        .boxed()
    }

    fn snapshot(&self) -> BoxFuture<'_, Option<Snapshot>> {
        async move {
            let TimerChannels { now_ms, channels } = self.agent.timer_channels().await.ok()?;
            let kills = channels.iter().map(|one| (one.channel.clone(), one.kills.clone()));
            *self.kills() = kills.collect();
            let mut views = Vec::with_capacity(channels.len());
            let mut used = BTreeSet::new();
            for channel in channels {
                views.extend(self.view(channel, &mut used).await);
            }
            self.versions.retain(|digest| used.contains(digest));
            Some(Snapshot { now_ms, views, restored_ms: self.agent.shared.restored_ms })
        }
        .boxed()
    }

    fn clear_cache(&self) {
        self.versions.retain(|_| false);
    }

    fn gossip_checkpoint(&self, channel: String, until_ms: i64) -> BoxFuture<'_, ()> {
        // If this fails, the next leader falls back on the event keys.
        async move { self.agent.checkpoint_timers(channel, until_ms).await.unwrap_or_default() }
            .boxed()
    }

    fn is_fallback_leader(&self) -> BoxFuture<'_, bool> {
        async move { self.agent.is_timer_fallback().await.unwrap_or_default() }.boxed()
    }

    fn broadcasts<'a>(
        &'a self,
        instant: &'a Instant,
    ) -> BoxFuture<'a, Result<Vec<Broadcast>, String>> {
        async move {
            let version = self.versions.get(&instant.channel, &instant.digest).await;
            let Version::Ready { live, .. } = version else {
                return Err(format!(
                    "version {} is no longer stored on this node",
                    instant.digest.short()
                ));
            };
            let kills = self.kills().get(&instant.channel).map(|kills| kills.since(instant.at_ms));
            broadcasts(&live.with_kills(&kills.unwrap_or_default()), instant)
        }
        .boxed()
    }

    fn known_keys<'a>(&'a self, keys: &'a [EventKey]) -> BoxFuture<'a, KnownKeys> {
        async move { self.agent.known_keys(keys.to_vec()).await.unwrap_or_default() }.boxed()
    }

    fn replication(&self, events: Vec<Dot>) -> BoxFuture<'_, BTreeMap<Dot, Replication>> {
        async move { self.agent.replication(events).await.unwrap_or_default() }.boxed()
    }

    fn load_progress<'a>(
        &'a self,
        channel: &'a str,
    ) -> BoxFuture<'a, Result<Option<Progress>, String>> {
        match &self.agent.shared.archiver {
            Some(archiver) => {
                with_timeout(2 * ETCD_TIMEOUT, archiver.timer_progress(channel)).boxed()
            }
            None => async { Ok(Some(Progress::default())) }.boxed(),
        }
    }

    fn store_progress<'a>(
        &'a self,
        channel: &'a str,
        progress: Progress,
    ) -> BoxFuture<'a, Result<(), String>> {
        match &self.agent.shared.archiver {
            Some(archiver) => {
                with_timeout(ETCD_TIMEOUT, archiver.store_timer_progress(channel, progress)).boxed()
            }
            None => async { Ok(()) }.boxed(),
        }
    }

    fn publish(
        &self,
        broadcast: Broadcast,
        may_repeat: bool,
    ) -> BoxFuture<'_, Result<Dot, FireError>> {
        async move {
            let key = broadcast.key;
            let event = PublishEvent {
                topic: broadcast.topic,
                channel: Some(broadcast.channel),
                names: None,
                payload: broadcast.payload,
                // A retry returns the id of the first attempt, if that succeeded.
                idempotency: Some(format!("{}@{}", key.scope, key.n)),
                key: Some(key),
                has_fleet_key: false,
                may_repeat,
                context: None,
                level: Level::Local,
                timeout: PUBLISH_TIMEOUT,
            };
            self.agent
                .publish_event(event)
                .await
                .map(|done| done.dot)
                .map_err(|error| classify(&error))
        }
        .boxed()
    }

    fn record_fired(&self, instant: &Instant, count: usize) {
        let Instant { channel, timer, at_ms, .. } = instant;
        let late_ms = now_ms().saturating_sub(*at_ms);
        tracing::info!(channel, timer, at_ms, late_ms, count, "timer fired");
        self.agent.metrics().timers_fired(1);
    }

    fn record_skipped(&self, skipped: &Skipped) {
        let Skipped { channel, timer, first_ms, last_ms, count, has_more, reason } = skipped;
        tracing::warn!(
            channel,
            timer,
            first_ms,
            last_ms,
            count,
            more = has_more,
            why = ?reason,
            "missed timer instants skipped"
        );
        self.agent.metrics().timers_skipped(u64::try_from(*count).unwrap_or(u64::MAX));
    }

    fn record_failed(&self, instant: &Instant, reason: &str) {
        let Instant { channel, timer, at_ms, .. } = instant;
        tracing::error!(channel, timer, at_ms, reason, "cannot fire timer instant; skipped");
        self.agent.metrics().timers_skipped(1);
    }
}

fn now_ms() -> i64 {
    let since = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
    i64::try_from(since.as_millis()).unwrap_or(i64::MAX)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_limit_errors_are_permanent() {
        let full = PublishError::Refused { reason: "1024 publishes wait".to_owned(), hint: "" };
        let log = PublishError::LogFull { actual_bytes: 2, limit_bytes: 1 };
        let late = PublishError::Timeout { timeout: PUBLISH_TIMEOUT };
        let unknown = PublishError::Unconfirmed { reason: String::new() };
        for error in [full, log, late, unknown] {
            assert!(matches!(classify(&error), FireError::Transient(_)), "{error}");
        }
        let large = PublishError::Limit { subject: "payload bytes", actual: 2, limit: 1 };
        assert!(matches!(classify(&large), FireError::Permanent(_)));
    }
}
