//! The metrics of a node's role and channels.
//!
//! They are encoded from one snapshot, so that a series disappears when its label becomes obsolete, and a
//! scrape never sees half of an update.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::sync::{Arc, Mutex, PoisonError};

use cairn_types::health::{Code, Finding};
use cairn_types::status::{ChannelStatus, Progress, Rejection, is_reload_fault};
use cairn_types::timeline::Kind;
use cairn_types::traffic::ProgramRuns;
use prometheus_client::collector::Collector;
use prometheus_client::encoding::{DescriptorEncoder, EncodeMetric};
use prometheus_client::metrics::MetricType;
use prometheus_client::metrics::counter::ConstCounter;
use prometheus_client::metrics::gauge::ConstGauge;

use super::metrics::gauge;

/// Maximum number of hosts that have a series for one code of findings.
const HOSTS_MAX: usize = 5;

/// A snapshot of a node's control plane.
#[derive(Debug, Default)]
pub(crate) struct NodeState {
    pub(crate) name: String,
    /// Absent until the fleet's first release, or until this node has joined.
    pub(crate) fleet: Option<String>,
    pub(crate) is_controller: bool,
    pub(crate) is_leader: bool,
    pub(crate) has_leader: bool,
    /// The channels that this node serves.
    pub(crate) served: Vec<ChannelStatus>,
    /// The latest generation of each served channel; on a controller, of every channel of the fleet.
    /// The flag is set during a staged rollout.
    pub(crate) desired: Vec<(String, u64, bool)>,
    /// On a controller, the times of each channel's latest changes.
    pub(crate) changes: BTreeMap<String, BTreeMap<(Kind, String), u64>>,
    pub(crate) clock_offset_ms: i64,
    /// Each webhook, with its numbers of queued and of dropped messages.
    pub(crate) webhooks: Vec<(String, usize, u64)>,
    pub(crate) findings: Vec<Finding>,
    /// The fleet's, on a controller. A sidecar is gone before its only run could be scraped.
    pub(crate) runs: Vec<ProgramRuns>,
}

/// Collects the latest [`NodeState`]. Exports nothing until the first snapshot is set.
#[derive(Debug, Clone, Default)]
pub(super) struct State(Arc<Mutex<Option<Arc<NodeState>>>>);

impl State {
    pub(super) fn set(&self, state: NodeState) {
        *self.0.lock().unwrap_or_else(PoisonError::into_inner) = Some(Arc::new(state));
    }
}

impl Collector for State {
    fn encode(&self, mut encoder: DescriptorEncoder) -> fmt::Result {
        let state = self.0.lock().unwrap_or_else(PoisonError::into_inner).clone();
        let Some(state) = state else { return Ok(()) };
        let is_ready = state.served.iter().all(|channel| channel.active.is_some());
        for (name, help, value) in [
            ("ready", "1 while every channel has a version that serves reads.", is_ready),
            ("has_leader", "1 while this node knows of an elected leader.", state.has_leader),
            ("is_leader", "1 while this node is the elected leader.", state.is_leader),
        ] {
            let metric = encoder.encode_descriptor(name, help, None, MetricType::Gauge)?;
            ConstGauge::new(i64::from(value)).encode(metric)?;
        }
        let help =
            "How far this host's clock is ahead of its peers'; 0 unless that exceeds a minute.";
        let metric =
            encoder.encode_descriptor("clock_offset_seconds", help, None, MetricType::Gauge)?;
        ConstGauge::new(state.clock_offset_ms / 1_000).encode(metric)?;
        encode_webhooks(&mut encoder, &state.webhooks)?;
        encode_finding_hosts(&mut encoder, &state.findings)?;
        encode_gauges(
            &mut encoder,
            ("rollout_running", "1 during a staged rollout of the channel."),
            state
                .desired
                .iter()
                .map(|(name, _, runs)| ([("channel", name.as_str())], u64::from(*runs))),
        )?;
        let changes = state.changes.iter().flat_map(|(channel, all)| {
            all.iter().map(move |((kind, name), ms)| {
                ([("channel", channel.as_str()), ("kind", kind.name()), ("name", name)], ms / 1_000)
            })
        });
        encode_gauges(
            &mut encoder,
            (
                "change_timestamp_seconds",
                "Time of a release, rollback, kill, or start of a timer or value, in the last day.",
            ),
            changes,
        )?;
        encode_gauges(
            &mut encoder,
            ("findings", "Findings about the fleet that this node lists."),
            Code::ALL.iter().flat_map(|code| {
                let findings = &state.findings;
                code.severities().map(move |severity| {
                    let alike = findings.iter().filter(|one| one.code == code.name());
                    let count = alike.filter(|one| one.severity == severity).count();
                    ([("code", code.name()), ("severity", severity.name())], count as u64)
                })
            }),
        )?;
        encode_gauges(
            &mut encoder,
            ("game_runs", "Runs of games that have ended in the fleet, on recent versions."),
            state.runs.iter().flat_map(
                |ProgramRuns { channel, version, program, clean, crashed, .. }| {
                    [("clean", *clean), ("crashed", *crashed)].map(|(result, count)| {
                        (
                            [
                                ("channel", &**channel),
                                ("version", version),
                                ("program", program),
                                ("result", result),
                            ],
                            count,
                        )
                    })
                },
            ),
        )?;
        let role = if state.is_controller { "controller" } else { "agent" };
        let fleet = state.fleet.as_deref().unwrap_or_default();
        encode_gauges(
            &mut encoder,
            ("node_info", "Always 1, with this node's name, role and fleet id as labels."),
            [([("name", state.name.as_str()), ("role", role), ("fleet", fleet)], 1)],
        )?;
        encode_gauges(
            &mut encoder,
            ("desired_generation", "Latest generation of the channel that this node knows."),
            state.desired.iter().map(|(name, latest, _)| ([("channel", name.as_str())], *latest)),
        )?;
        encode_gauges(
            &mut encoder,
            ("active_version_info", "Always 1, with the version that serves reads as a label."),
            state.served.iter().filter_map(|one| {
                Some(([("channel", one.channel.as_str()), ("version", one.active.as_deref()?)], 1))
            }),
        )?;
        encode_gauges(
            &mut encoder,
            ("reload_pending", "1 while a busy server postpones its reload."),
            state.served.iter().map(|one| {
                let is_pending = one.rejected.as_ref().is_some_and(Rejection::is_pending);
                ([("channel", one.channel.as_str())], is_pending.into())
            }),
        )?;
        encode_gauges(
            &mut encoder,
            ("files_drifted", "1 while a managed file differs from what this node installed."),
            state
                .served
                .iter()
                .map(|one| ([("channel", one.channel.as_str())], one.drift.is_some().into())),
        )?;
        encode_gauges(
            &mut encoder,
            (
                "version_rejected",
                "1 while this node rejects the channel's desired version, or failed to reload it.",
            ),
            state.served.iter().map(|one| {
                let has_failed = one.progress == Progress::Rejected
                    || one.rejected.as_ref().is_some_and(|fault| is_reload_fault(&fault.code));
                ([("channel", one.channel.as_str())], has_failed.into())
            }),
        )
    }
}

/// Encodes a few hosts for each code, which the descriptions of alerts name.
fn encode_finding_hosts(encoder: &mut DescriptorEncoder, findings: &[Finding]) -> fmt::Result {
    let mut hosts = BTreeMap::<&str, BTreeSet<&str>>::new();
    for (code, host) in findings.iter().filter_map(|one| Some((&one.code, one.node.as_ref()?))) {
        let known = hosts.entry(code).or_default();
        known.extend((known.len() < HOSTS_MAX).then_some(host.as_str()));
    }
    encode_gauges(
        encoder,
        ("finding_host_info", "Always 1, for up to five hosts that have a finding of each code."),
        hosts
            .iter()
            .flat_map(|(code, all)| all.iter().map(|host| ([("code", *code), ("host", *host)], 1))),
    )
}

fn encode_webhooks(encoder: &mut DescriptorEncoder, all: &[(String, usize, u64)]) -> fmt::Result {
    encode_gauges(
        encoder,
        ("webhook_queued", "Notifications that wait for delivery."),
        all.iter().map(|(name, queued, _)| ([("webhook", name.as_str())], *queued as u64)),
    )?;
    let help = "Notifications that the receiver rejected or that overflowed the queue.";
    let mut metric =
        encoder.encode_descriptor("webhook_dropped", help, None, MetricType::Counter)?;
    for (name, _, dropped) in all {
        ConstCounter::new(*dropped).encode(metric.encode_family(&[("webhook", name.as_str())])?)?;
    }
    Ok(())
}

pub(super) fn encode_gauges<'a, const N: usize>(
    encoder: &mut DescriptorEncoder,
    (name, help): (&str, &str),
    samples: impl IntoIterator<Item = ([(&'a str, &'a str); N], u64)>,
) -> fmt::Result {
    let mut metric = encoder.encode_descriptor(name, help, None, MetricType::Gauge)?;
    for (labels, value) in samples {
        ConstGauge::new(gauge(value)).encode(metric.encode_family(&labels)?)?;
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn labels_are_escaped_once() {
        let name = r#"EU\shop "blue""#;
        let finding = Finding::new(Code::MemberDown, "down", "start it").on_node(name);
        let change = BTreeMap::from([((Kind::Release, name.to_owned()), 1_000)]);
        let metrics = super::super::Metrics::new();
        metrics.set_state(NodeState {
            name: name.to_owned(),
            findings: vec![finding],
            changes: BTreeMap::from([("hunt/prod".to_owned(), change)]),
            ..NodeState::default()
        });
        for text in [metrics.encode(), metrics.encode_prometheus()] {
            assert_eq!(text.matches(r#"="EU\\shop \"blue\"""#).count(), 3, "{text}");
        }
    }

    #[test]
    fn every_code_is_exported() {
        let (state, mut registry) =
            (State::default(), prometheus_client::registry::Registry::default());
        let mut findings = cairn_types::health::examples();
        findings.push(Finding::new(Code::GameGone, "gone", "start it").confirmed_if(true));
        state.set(NodeState { findings, ..NodeState::default() });
        registry.register_collector(Box::new(state));
        let mut text = String::new();
        prometheus_client::encoding::text::encode(&mut text, &registry).unwrap();
        assert!(text.contains(r#"findings{code="game_gone",severity="problem"} 1"#));
        assert!(text.contains(r#"findings{code="agent_stopped",severity="problem"} 0"#));
        for code in Code::ALL {
            let (name, severity) = (code.name(), code.severity().name());
            assert!(
                text.contains(&format!("findings{{code=\"{name}\",severity=\"{severity}\"}} 1"))
            );
        }
    }
}
