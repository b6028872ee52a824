//! The metrics of one agent.

use std::fmt;
use std::sync::Arc;
use std::sync::atomic::AtomicU64;
use std::time::Duration;

use cairn_gossip::frame::KIND_NAMES;
use cairn_merkle::Digest;
use cairn_runtime::live::LiveTable;
use cairn_types::blocker::{Blocker, BlockerKind};
use cairn_types::durability::Durability;
use prometheus_client::encoding::{EncodeLabelSet, prometheus_text, text};
use prometheus_client::metrics::counter::Counter;
use prometheus_client::metrics::family::Family;
use prometheus_client::metrics::gauge::Gauge;
use prometheus_client::metrics::histogram::{Histogram, exponential_buckets};
use prometheus_client::registry::Registry;

use super::games::GameMetrics;
use super::process::Process;
use super::state::{NodeState, State};

/// The metrics of one agent. Recording takes a few atomic operations, or a short lock for histograms.
pub struct Metrics {
    registry: Registry,
    state: State,
    games: GameMetrics,
    propagation: Histogram,
    staging: Histogram,
    activation: Histogram,
    evaluation: Histogram,
    delivered: Counter,
    duplicates: Counter,
    alarms: Counter,
    frames_refused: Counter,
    links_dropped: Counter,
    /// Indexed by frame kind.
    gossip_sent: Vec<Counter>,
    api_refused: Family<ReasonLabel, Counter>,
    timers_fired: Counter,
    timers_skipped: Counter,
    consumer_gaps: Counter,
    automatic_rollbacks: Counter,
    queue_bytes: Gauge,
    log_bytes: Gauge,
    log_bytes_max: Gauge,
    log_age_seconds: Gauge,
    event_streams: Gauge,
    consumers: Gauge,
    dead_letters: Gauge,
    members: Gauge,
    overload: Gauge,
    divergence_seconds: Gauge<f64, AtomicU64>,
    coordinator_reachable: Gauge,
    disabled_rules: Gauge,
    disk_full: Gauge,
    blocked: Family<KindLabel, Gauge>,
    certificate_expiry: Gauge,
    not_durable: Gauge,
    etcd_content: Gauge,
    etcd_budget: Gauge,
    generation: Family<ChannelLabel, Gauge>,
    root: Family<RootLabel, Gauge>,
}

#[derive(Debug, Clone, PartialEq, Eq, Hash, EncodeLabelSet)]
struct ChannelLabel {
    channel: String,
}

#[derive(Debug, Clone, PartialEq, Eq, Hash, EncodeLabelSet)]
struct KindLabel {
    kind: &'static str,
}

#[derive(Debug, Clone, PartialEq, Eq, Hash, EncodeLabelSet)]
struct ReasonLabel {
    reason: String,
}

#[derive(Debug, Clone, PartialEq, Eq, Hash, EncodeLabelSet)]
struct RootLabel {
    root: String,
}

impl Default for Metrics {
    fn default() -> Metrics {
        Metrics::new()
    }
}

impl Metrics {
    /// Creates the metrics in a new registry, so that agents in one process stay separate.
    pub fn new() -> Metrics {
        let mut all = Registry::default();
        all.register_collector(Box::new(Process::new()));
        let registry = all.sub_registry_with_prefix("cairn");
        let sent: Family<KindLabel, Counter> = Family::default();
        let of_kind = |kind: &&'static str| sent.get_or_create(&KindLabel { kind }).clone();
        let metrics = Metrics {
            // 100 µs to 26 s: a hop on loopback to a repair after a partition.
            propagation: Histogram::new(exponential_buckets(0.000_1, 2.0, 18)),
            // 1 ms to 33 s: an image from the cache to a cold compilation of a large rule set.
            staging: Histogram::new(exponential_buckets(0.001, 2.0, 16)),
            // 10 µs to 2.6 s: the swap itself plus the files for readers.
            activation: Histogram::new(exponential_buckets(0.000_01, 2.0, 18)),
            // 250 ns to 8 ms for one batch.
            evaluation: Histogram::new(exponential_buckets(0.000_000_25, 2.0, 15)),
            delivered: Counter::default(),
            duplicates: Counter::default(),
            alarms: Counter::default(),
            frames_refused: Counter::default(),
            links_dropped: Counter::default(),
            gossip_sent: KIND_NAMES.iter().map(of_kind).collect(),
            api_refused: Family::default(),
            timers_fired: Counter::default(),
            timers_skipped: Counter::default(),
            consumer_gaps: Counter::default(),
            automatic_rollbacks: Counter::default(),
            queue_bytes: Gauge::default(),
            log_bytes: Gauge::default(),
            log_bytes_max: Gauge::default(),
            log_age_seconds: Gauge::default(),
            event_streams: Gauge::default(),
            consumers: Gauge::default(),
            dead_letters: Gauge::default(),
            members: Gauge::default(),
            overload: Gauge::default(),
            divergence_seconds: Gauge::default(),
            coordinator_reachable: Gauge::default(),
            disabled_rules: Gauge::default(),
            disk_full: Gauge::default(),
            blocked: Family::default(),
            certificate_expiry: Gauge::default(),
            not_durable: Gauge::default(),
            etcd_content: Gauge::default(),
            etcd_budget: Gauge::default(),
            generation: Family::default(),
            root: Family::default(),
            state: State::default(),
            games: GameMetrics::default(),
            registry: Registry::default(),
        };
        let m = &metrics;
        let build: Family<[(&str, &str); 1], Gauge> = Family::default();
        build.get_or_create(&[("version", env!("CARGO_PKG_VERSION"))]).set(1);
        registry.register("build_info", "Always 1, with Cairn's version as a label", build);
        registry.register_collector(Box::new(m.state.clone()));
        registry.register_collector(Box::new(m.games.clone()));
        registry.register(
            "propagation_seconds",
            "Latency from the creation of a directive or event to its acceptance on this node; \
             includes the clock skew between the two hosts",
            m.propagation.clone(),
        );
        registry.register(
            "staging_seconds",
            "Time from storing a version to having it staged",
            m.staging.clone(),
        );
        registry.register(
            "activation_seconds",
            "Time from staging a version to having it active",
            m.activation.clone(),
        );
        registry.register("evaluation_seconds", "Time to evaluate one batch", m.evaluation.clone());
        registry.register("events_delivered", "Events delivered on this node", m.delivered.clone());
        registry.register("duplicates_rejected", "Duplicate events rejected", m.duplicates.clone());
        registry.register("alarms", "Alarms raised by the agent", m.alarms.clone());
        registry.register(
            "frames_refused",
            "Gossip frames and handshakes refused",
            m.frames_refused.clone(),
        );
        registry.register(
            "links_dropped",
            "Peer links dropped because the peer read too slowly",
            m.links_dropped.clone(),
        );
        registry.register(
            "gossip_sent_bytes",
            "Bytes of gossip frames sent, by kind, excluding TLS and TCP overhead",
            sent,
        );
        registry.register(
            "api_refused",
            "Remote API connections and requests refused",
            m.api_refused.clone(),
        );
        registry.register(
            "timers_fired",
            "Timer instants fired by this node",
            m.timers_fired.clone(),
        );
        registry.register(
            "timers_skipped",
            "Timer instants skipped by this node",
            m.timers_skipped.clone(),
        );
        registry.register(
            "consumer_gaps",
            "Times that a consumer resumed after events that it had not read expired",
            m.consumer_gaps.clone(),
        );
        registry.register(
            "automatic_rollbacks",
            "Staged rollouts that this node rolled back as the leader",
            m.automatic_rollbacks.clone(),
        );
        registry.register("queue_bytes", "Bytes queued for peers", m.queue_bytes.clone());
        registry.register("log_bytes", "Size of the event log", m.log_bytes.clone());
        registry.register(
            "log_bytes_max",
            "Size limit of the event log, above which the oldest events are evicted",
            m.log_bytes_max.clone(),
        );
        registry.register(
            "log_age_seconds",
            "Age of the oldest retained event",
            m.log_age_seconds.clone(),
        );
        registry.register(
            "event_streams",
            "Known event streams, one per start of each publisher; at most 16,384",
            m.event_streams.clone(),
        );
        registry.register(
            "consumers",
            "Consumer names with a stored cursor; at most 4,096",
            m.consumers.clone(),
        );
        registry.register(
            "events_set_aside",
            "Dead-lettered events that await an operator's decision",
            m.dead_letters.clone(),
        );
        registry.register(
            "overload_score",
            "0 while timers fire on time, up to 7",
            m.overload.clone(),
        );
        registry.register("members", "Live peers", m.members.clone());
        registry.register(
            "divergence_age_seconds",
            "Age of the oldest unresolved divergence from a peer; 0 if there is none",
            m.divergence_seconds.clone(),
        );
        registry.register(
            "coordinator_reachable",
            "1 while the coordinator is reachable",
            m.coordinator_reachable.clone(),
        );
        registry.register(
            "switched_off",
            "Rules and fragments disabled by a kill switch, on all channels",
            m.disabled_rules.clone(),
        );
        registry.register(
            "disk_full",
            "1 while disk space is too low to accept events and versions",
            m.disk_full.clone(),
        );
        registry.register(
            "blocked",
            "1 while a condition of this kind blocks rollouts or rollbacks",
            m.blocked.clone(),
        );
        registry.register(
            "certificate_expiry_timestamp_seconds",
            "Expiry time of this node's TLS certificate; 0 if it does not expire",
            m.certificate_expiry.clone(),
        );
        registry.register(
            "not_durable",
            "1 while a change that is in effect on this node is not yet stored in the coordinator",
            m.not_durable.clone(),
        );
        registry.register(
            "etcd_content_bytes",
            "Size of the versions stored in etcd",
            m.etcd_content.clone(),
        );
        registry.register(
            "etcd_budget_bytes",
            "The limit of cairn_etcd_content_bytes; 0 without etcd",
            m.etcd_budget.clone(),
        );
        registry.register(
            "spans_lost",
            "Spans that this process could not export",
            super::export::lost_spans(),
        );
        registry.register(
            "generation",
            "Active generation, which serves reads",
            m.generation.clone(),
        );
        registry.register(
            "content_root",
            "Always 1, with the content root as a label; nodes with equal labels hold equal \
             content",
            m.root.clone(),
        );
        Metrics { registry: all, ..metrics }
    }

    /// Encodes all metrics as OpenMetrics text (`application/openmetrics-text; version=1.0.0`).
    pub fn encode(&self) -> String {
        self.encode_with(text::encode)
    }

    /// Encodes all metrics in the Prometheus text format (`text/plain; version=0.0.4`).
    pub fn encode_prometheus(&self) -> String {
        self.encode_with(prometheus_text::encode)
    }

    fn encode_with(&self, encode: fn(&mut String, &Registry) -> fmt::Result) -> String {
        let mut text = String::new();
        // Writing to a string fails only if a metric's encoder fails, and none of these does.
        if encode(&mut text, &self.registry).is_err() {
            text.clear();
            text.push_str("# EOF\n");
        }
        text
    }

    /// The histogram of evaluation latency, for the live table to record into.
    pub fn evaluation(&self) -> Histogram {
        self.evaluation.clone()
    }

    /// Exports the traffic of this table's channels.
    pub(crate) fn watch_games(&self, table: &Arc<LiveTable>) {
        self.games.watch(table);
    }

    /// Records the latency from publication on another node to acceptance on this node.
    pub fn record_propagation(&self, elapsed: Duration) {
        self.propagation.observe(elapsed.as_secs_f64());
    }

    pub fn record_staging(&self, elapsed: Duration) {
        self.staging.observe(elapsed.as_secs_f64());
    }

    pub fn record_activation(&self, channel: &str, generation: u64, elapsed: Duration) {
        self.activation.observe(elapsed.as_secs_f64());
        self.set_generation(channel, generation);
    }

    pub fn set_generation(&self, channel: &str, generation: u64) {
        let label = ChannelLabel { channel: channel.to_owned() };
        self.generation.get_or_create(&label).set(gauge(generation));
    }

    pub fn add_delivered(&self, count: u64) {
        self.delivered.inc_by(count);
    }

    /// Advances the duplicate event counter to the core's running total.
    pub fn duplicates_total(&self, total: u64) {
        self.duplicates.inc_by(total.saturating_sub(self.duplicates.get()));
    }

    pub fn alarm(&self) {
        self.alarms.inc();
    }

    /// Counts a link that was closed for a protocol violation.
    pub fn frame_refused(&self) {
        self.frames_refused.inc();
    }

    /// Counts a link that was dropped because the peer read too slowly.
    pub fn link_dropped(&self) {
        self.links_dropped.inc();
    }

    /// Counts the bytes of an encoded frame that was queued for a peer.
    pub fn frame_sent(&self, frame: &[u8]) {
        let kind = frame.get(4).map(|kind| usize::from(*kind));
        if let Some(sent) = kind.and_then(|kind| self.gossip_sent.get(kind)) {
            sent.inc_by(frame.len() as u64);
        }
    }

    /// Counts a rejected remote API connection or request.
    pub fn api_refused(&self, reason: &str) {
        self.api_refused.get_or_create(&ReasonLabel { reason: reason.to_owned() }).inc();
    }

    pub fn timers_fired(&self, count: u64) {
        self.timers_fired.inc_by(count);
    }

    pub fn timers_skipped(&self, count: u64) {
        self.timers_skipped.inc_by(count);
    }

    /// Counts a consumer that was notified of a gap in its events.
    pub fn consumer_gap(&self) {
        self.consumer_gaps.inc();
    }

    pub fn automatic_rollback(&self) {
        self.automatic_rollbacks.inc();
    }

    pub(crate) fn set_state(&self, state: NodeState) {
        self.state.set(state);
    }

    pub fn set_queue_bytes(&self, bytes: usize) {
        self.queue_bytes.set(gauge(bytes as u64));
    }

    pub fn set_event_log(&self, (bytes, bytes_max): (u64, u64), age_ms: u64) {
        self.log_bytes.set(gauge(bytes));
        self.log_bytes_max.set(gauge(bytes_max));
        self.log_age_seconds.set(gauge(age_ms / 1_000));
    }

    pub fn set_event_counts(&self, streams: usize, consumers: usize, dead_letters: u64) {
        self.consumers.set(gauge(consumers as u64));
        self.event_streams.set(gauge(streams as u64));
        self.dead_letters.set(gauge(dead_letters));
    }

    pub fn set_overload(&self, score: u32) {
        self.overload.set(score.into());
    }

    pub fn set_live_peers(&self, count: usize) {
        self.members.set(gauge(count as u64));
    }

    pub fn set_divergence_age(&self, age: Duration) {
        self.divergence_seconds.set(age.as_secs_f64());
    }

    pub fn set_coordinator_reachable(&self, reachable: bool) {
        self.coordinator_reachable.set(i64::from(reachable));
    }

    pub fn set_disabled_rules(&self, count: usize) {
        self.disabled_rules.set(gauge(count as u64));
    }

    pub fn set_disk_full(&self, full: bool) {
        self.disk_full.set(i64::from(full));
    }

    pub fn set_blockers(&self, blockers: &[Blocker]) {
        for (kind, name) in BlockerKind::ALL {
            let is_blocked = blockers.iter().any(|blocker| blocker.kind == kind);
            self.blocked.get_or_create(&KindLabel { kind: name }).set(is_blocked.into());
        }
    }

    /// Sets the gauges for pending coordinator writes and etcd usage.
    pub fn set_durability(&self, status: &Durability) {
        let content = status.content.unwrap_or_default();
        self.not_durable.set((!status.pending.is_empty()).into());
        self.etcd_content.set(gauge(content.bytes));
        self.etcd_budget.set(gauge(content.budget_bytes));
    }

    /// Sets the expiry of this node's certificate, in seconds since the Unix epoch.
    pub fn set_certificate_expiry(&self, not_after: Option<u64>) {
        self.certificate_expiry.set(gauge(not_after.unwrap_or(0)));
    }

    pub fn set_content_root(&self, root: &Digest) {
        let label = RootLabel { root: root.to_string() };
        if self.root.get(&label).is_none() {
            self.root.clear();
            self.root.get_or_create(&label).set(1);
        }
    }
}

pub(super) fn gauge(value: u64) -> i64 {
    i64::try_from(value).unwrap_or(i64::MAX)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn encodes_openmetrics_text() {
        let metrics = Metrics::new();
        metrics.record_activation("treasure_hunt/prod", 3, Duration::from_millis(2));
        metrics.duplicates_total(5);
        metrics.duplicates_total(5);
        metrics.set_content_root(&Digest([1; 32]));
        metrics.set_content_root(&Digest([2; 32]));
        let text = metrics.encode();
        assert!(text.contains("cairn_generation{channel=\"treasure_hunt/prod\"} 3"), "{text}");
        assert!(text.contains("cairn_duplicates_rejected_total 5"), "{text}");
        assert_eq!(text.matches("cairn_content_root{").count(), 1, "{text}");
        assert!(text.ends_with("# EOF\n"));
    }
}
