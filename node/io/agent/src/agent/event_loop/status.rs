//! Status, readiness and metrics.

use cairn_control::Host as _;
use cairn_control::health::changes;
use cairn_control::health::incidents::{Cause, Change};
use cairn_core::{Agent, ConsumerError};
use cairn_gossip::Directive;
use cairn_types::clock::wall_ms;
use cairn_types::health::Finding;
use cairn_types::kills::KillStatus;
use cairn_types::status::{ChannelStatus, Check, DISK_CODE, Readiness, Status};
use cairn_types::text::sanitize;

use super::EventLoop;
use crate::telemetry::NodeState;

/// Maximum number of long polls that wait for an activation. Further ones end at once.
const ACTIVATION_WAITS_MAX: usize = 16;

impl EventLoop {
    pub(super) fn end_activation_waits(&mut self) {
        let ended = self.activation_waits.extract_if(.., |(channel, generation, reply)| {
            reply.is_closed() || self.control.has_activated(&self.core, channel, *generation)
        });
        ended.for_each(|(.., reply)| _ = reply.send(()));
        self.activation_waits.truncate(ACTIVATION_WAITS_MAX);
    }

    pub(super) fn status(&mut self) -> Status {
        let (replica, now) = (self.core.replica(), self.fx.now());
        let (stats, log) = (replica.stats(), self.io.retention.status(&self.core, now));
        let events = crate::agent::events::retention::findings(&self.core, &log, now).into_iter();
        let webhooks = self.io.webhooks.findings(replica, self.io.keys.controller().is_some());
        let base = Status {
            findings: events
                .map(|one| one.on_node(&self.shared.name))
                .chain(webhooks)
                .chain(self.io.peers.links().findings())
                .collect(),
            gossip: self.shared.gossip.to_string(),
            origin: self.shared.node.to_string(),
            incarnation: cairn_gossip::id::starts(replica.own().boot),
            root: replica.root(),
            vector: replica
                .vector()
                .iter()
                .map(|(stream, seq)| (stream.to_string(), *seq))
                .collect(),
            seeds: self.io.peers.unreached_seeds(replica),
            keys: self.io.keys.status(),
            fleet: self.io.peers.fleet().map(|fleet| fleet.to_string()),
            foreign_peer: self.io.peers.links().foreign_peer(),
            delivered_count: self.io.retention.delivered_count(),
            duplicates_count: stats.duplicates + stats.suppressed,
            log_bytes: log.bytes,
            log_bytes_max: log.bytes_max,
            log,
            ephemeral: replica.config().is_ephemeral,
            storing_records: self.io.coordination.is_ahead_of(replica),
            uptime_ms: now.as_millis(),
            ..Status::default()
        };
        let mut status = self.control.status(&self.core, &self.io, base, now);
        for channel in &mut status.channels {
            channel.staleness_ms = self.io.live.contact().staleness_ms();
        }
        for member in status.members.iter_mut().filter(|member| member.down_ms.is_none()) {
            let node = member.node.parse().ok();
            member.clock_ahead_ms =
                node.and_then(|node| self.io.peers.clocks().ahead_ms(&node, now));
        }
        let fleet_ms = self.io.peers.clocks().fleet_ms();
        if let Some(findings) = self.control.findings(now).filter(|_| status.controller) {
            self.incidents.observe(findings, &status.members, fleet_ms).iter().for_each(log_change);
        }
        status
    }

    pub(super) fn readiness(&self) -> Readiness {
        let mut checks = Vec::new();
        for channel in &self.shared.channels {
            let live = self.io.live.load(channel);
            checks.push(Check {
                name: format!("channel {channel}"),
                ok: live.is_some(),
                required: true,
                detail: match &live {
                    Some(live) => {
                        format!("serving {} (generation {})", live.version(), live.generation())
                    }
                    None => "no version has been activated on this node".to_owned(),
                },
            });
            let fault = live.and_then(|live| self.io.fault(channel, live.generation()));
            checks.extend(fault.filter(|fault| fault.code == DISK_CODE).map(|fault| Check {
                name: format!("games {channel}"),
                ok: false,
                required: self.shared.games.is_unavailable(channel),
                detail: fault.detail,
            }));
            // Readiness does not wait for the reload: the server may start only once this node is ready.
            checks.extend(self.io.activator.files.reloaders(channel).map(|files| Check {
                name: format!("files {channel}"),
                ok: files.has_swapped(),
                required: true,
                detail: if files.has_swapped() { "written" } else { "not written yet" }.to_owned(),
            }));
        }
        let coordinator = self.control.election().status();
        checks.push(Check {
            name: "coordinator".to_owned(),
            ok: coordinator.is_usable(),
            required: false,
            detail: match coordinator.detail {
                None => "reachable".to_owned(),
                Some(reason) if coordinator.reachable => format!("not used: {reason}"),
                Some(reason) => format!("unreachable: {reason}; live versions keep serving"),
            },
        });
        let peers = self.core.replica().others_count();
        let unreached = self
            .io
            .peers
            .unreached_seeds(self.core.replica())
            .into_iter()
            .next()
            .filter(|_| peers == 0);
        checks.push(Check {
            name: "peers".to_owned(),
            ok: unreached.is_none(),
            required: false,
            detail: match unreached {
                Some(seed) => format!("none; {}: {}", seed.addr, seed.reason),
                None => format!("{peers} alive"),
            },
        });
        checks.push(self.io.disk.readiness());
        checks.push(events_check(&self.core));
        // Worst first.
        checks.sort_by_key(|check| (check.ok, !check.required));
        Readiness { ready: checks.iter().all(|check| check.ok || !check.required), checks }
    }

    /// Sets the gauges. They are computed for each scrape, so they cost nothing in between.
    pub(super) fn update_metrics(&mut self) {
        let Status { findings, blockers, log, channels, kills, .. } = self.status();
        let (replica, metrics) = (self.core.replica(), &self.shared.metrics);
        let stats = replica.stats();
        metrics.duplicates_total(stats.duplicates + stats.suppressed);
        metrics.set_queue_bytes(self.io.peers.links().queued_bytes());
        metrics.set_overload(replica.overload(self.fx.now()));
        metrics.set_live_peers(replica.others_count());
        metrics.set_divergence_age(replica.divergence_age(self.fx.now()));
        metrics.set_content_root(&replica.root());
        metrics.set_event_log((log.bytes, log.bytes_max), log.age_ms);
        metrics.set_event_counts(log.streams, log.consumers, log.set_aside);
        metrics.set_coordinator_reachable(self.control.election().status().is_usable());
        metrics.set_durability(&self.control.durability());
        metrics.set_disabled_rules(self.control.kills().disabled_count());
        metrics.set_blockers(&blockers);
        metrics.set_certificate_expiry(self.io.peers.certificate().map(|own| own.not_after));
        metrics.set_state(self.node_state(channels, findings, &kills));
    }

    fn node_state(
        &self,
        served: Vec<ChannelStatus>,
        findings: Vec<Finding>,
        kills: &[KillStatus],
    ) -> NodeState {
        let (replica, election) = (self.core.replica(), self.control.election());
        let is_controller = self.shared.coordinator.is_some();
        let is_served = |name: &String| self.shared.channels.contains(name);
        let directives = replica.channels().filter_map(|name| replica.directive(name));
        let desired = directives
            .filter(|directive| {
                !directive.deleted && (is_controller || is_served(&directive.channel))
            })
            .map(|one| (one.channel.clone(), one.generation, one.rollout.is_some()));
        let changes = replica.channels().filter(|_| is_controller).filter_map(|name| {
            let chain = replica.channel(name)?.chain.iter();
            let chain = Vec::from_iter(chain.filter_map(|one| Directive::decode(&one.body).ok()));
            let schedule =
                self.io.schedule(chain.first().filter(|one| !one.deleted)?.target.digest);
            Some((name.to_owned(), changes::latest(&chain, schedule.as_deref(), kills, wall_ms())))
        });
        let outboxes = self.io.webhooks.outboxes();
        let webhooks =
            outboxes.map(|one| (one.webhook.clone(), one.queue.len(), one.dropped_count));
        NodeState {
            name: self.shared.name.clone(),
            fleet: self.io.peers.fleet().map(|fleet| fleet.to_string()),
            is_controller,
            is_leader: election.is_leader(),
            has_leader: election.status().leader.is_some(),
            served,
            findings,
            clock_offset_ms: self.io.peers.clocks().offset_ms(),
            changes: changes.collect(),
            desired: desired.collect(),
            webhooks: webhooks.collect(),
            runs: if is_controller { self.control.program_runs(replica) } else { Vec::new() },
        }
    }
}

fn log_change(Change { cause, node, text }: &Change) {
    let host = node.as_deref();
    match (cause, text) {
        (Cause::Finding { code, channel }, Some(text)) => {
            tracing::warn!(code, host, channel = channel.as_deref(), "finding: {}", sanitize(text));
        }
        (Cause::Finding { code, channel }, None) => {
            tracing::info!(code, host, channel = channel.as_deref(), "finding cleared");
        }
        (Cause::HostDown, Some(_)) => tracing::warn!(host, "host down"),
        (Cause::AgentStopped, Some(_)) => tracing::info!(host, "agent stopped"),
        (_, None) => tracing::info!(host, "host back, or no longer awaited"),
    }
}

/// Checks whether this node has caught up with its peers' events. New consumers wait for the first
/// synchronization, and then start at the fleet's latest events even while this node catches up.
fn events_check(core: &Agent) -> Check {
    let (replica, held) = (core.replica(), ConsumerError::CursorHeld);
    let missing = replica.ahead().missing_from(replica.vector());
    let behind = missing.iter().map(|range| range.last - range.first + 1);
    let behind = behind.fold(0, u64::saturating_add);
    Check {
        name: "events".to_owned(),
        ok: replica.has_join_point() && behind == 0 && !core.holds_cursors(),
        required: false,
        detail: match (replica.has_join_point(), behind) {
            _ if core.holds_cursors() => format!("{held}; {}", held.hint()),
            (false, _) => "not yet synchronized with any peer".to_owned(),
            (true, 0) => "up to date".to_owned(),
            (true, behind) => format!("catching up: {behind} events behind"),
        },
    }
}
