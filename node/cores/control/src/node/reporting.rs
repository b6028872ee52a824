//! Builds the report that a node gossips about itself.

use std::collections::BTreeMap;

use bytes::Bytes;
use cairn_core::Agent;
use cairn_games::Loading;
use cairn_gossip::{Input, NodeId, Replica, Time};
use cairn_types::status::{ChannelStatus, Download};
use cairn_types::traffic::Usage;

use super::{CONFIRMING_PERIOD, Control, Effect, JOINING_PERIOD, NodeRole, findings};
use crate::host::Host;
use crate::host::channel;
use crate::host::deviation::Deviation;
use crate::report::{
    Challenge, ChannelReport, ControllerReport, LEVEL, LeaderReport, Report, SidecarReport,
    report_interval,
};
use crate::timing::{DETECTION_TIME, DOWNLOAD_INTERVAL, DOWNLOAD_STALL};

/// The largest fleet whose statuses a controller aggregates. In a larger one, batching delays the confirmations by
/// more than a detour does, and the work would compete with the controller's commands.
const AGGREGATED_MEMBERS_MAX: usize = 250;

/// Maximum length of a node's name in its report.
const NAME_CHARS_MAX: usize = 64;

/// The encodings of this node's report.
#[derive(Debug)]
pub(super) struct Encoded {
    /// Whether they have the size limit of a joining node.
    is_joining: bool,
    record: Bytes,
    details: Bytes,
}

impl Control {
    /// Updates the report that this node gossips about itself. The core ignores an unchanged one.
    pub fn report(&mut self, core: &Agent, host: &dyn Host, now: Time) -> Vec<Effect> {
        let (replica, facts, selector) = (core.replica(), host.facts(), core.selector());
        if let Some(rest) = self.rest.take() {
            self.next_poll = self.next_poll.min(rest.skipped);
        }
        for name in replica.channels() {
            self.lag.record(name, channel::directive(replica, name).map(|one| one.generation), now);
        }
        self.observe_durability(replica, host, now);
        self.startup.recovery.read_clock(facts.time_ms);
        self.observe_recovery(replica, now);
        let channels = channel::statuses(core, host, &self.profile.channels);
        // An agent's neighbours may not hold its new version, and then the search must begin at once.
        let is_new = |one: &ChannelStatus| {
            self.own.channel(&one.channel).is_some_and(|known| known.generation < one.generation)
        };
        if self.profile.role == NodeRole::Agent && channels.iter().any(is_new) {
            self.next_poll = self.next_poll.min(now.plus(JOINING_PERIOD));
        }
        let rollouts = self.participate(core, host, facts.leaving, now);
        // A fast timer must not set the rate of reports, so overrides are limited like the list of games.
        let kills = if facts.kills_unwritten { 0 } else { self.kills.digest() };
        let was_activated = channels.iter().any(|one| {
            self.own.channel(&one.channel).map(|known| known.active_generation)
                != Some(one.active_generation)
        });
        let overrides = match now >= self.games_due || was_activated || kills != self.own.kills {
            true => self.profile.channels.iter().flat_map(|name| host.overrides(name)).collect(),
            false => self.own.overrides.clone(),
        };
        let traffic = match now >= self.games_due {
            true => self.rollouts.traffic(),
            false => self.own.leader.traffic.clone(),
        };
        let verdicts = if now >= self.games_due || was_activated {
            self.reported_verdicts()
        } else {
            self.own.controller.verdicts.clone()
        };
        let runs = self.reported_runs(&rollouts, was_activated || facts.leaving, replica, now);
        let downloads = self.downloads(replica, &channels, now);
        let usage = self.usage(core, host, now);
        let is_overloaded = self.is_overloaded(replica, now);
        let own_games = self.report_games(replica, host, &facts, now);
        let former_members = self.update_former_members(now);
        let census = self.save_census(replica, facts.leaving, now);
        let deviations = self.profile.channels.iter().filter_map(|name| {
            let is_canary = rollouts.iter().any(|part| part.included && part.channel == *name);
            Deviation::of(host, name, is_canary)
        });
        let stopped =
            self.monitors.iter().filter(|_| facts.leaving && replica.config().is_ephemeral);
        let is_cut_off = replica.config().is_ephemeral
            && replica.others_count() == 0
            && self.startup.waited(now) >= DETECTION_TIME;
        let report = Report {
            deviations: deviations.collect(),
            secrets: host.secrets(),
            name: self.profile.name.chars().take(NAME_CHARS_MAX).collect(),
            channels: channels.into_iter().map(ChannelReport::from).collect(),
            reachability: self.election.reachability(),
            usage,
            games: self.monitors.iter().filter_map(|(name, one)| one.report(name)).collect(),
            // Only gates read it. Otherwise a pause of the whole fleet would change every report.
            freezes_count: if rollouts.iter().any(|part| part.included) {
                replica.freezes_count()
            } else {
                0
            },
            rollouts,
            kills,
            overrides,
            runs,
            downloads,
            loading: self.loading(host),
            game_zones: host.game_zones(),
            running_games: own_games.running,
            observed_games: own_games.observed,
            stranded_games: own_games.stranded,
            omissions: (self.profile.channels.iter())
                .filter_map(|name| Some((name.clone(), host.tolerated_omission(name)?)))
                .collect(),
            unserved_channels: host.unserved_channels(),
            holds_cursors: core.holds_cursors(),
            addr: replica.config().addr.to_string(),
            root: facts.root.clone(),
            keyless: !facts.has_controller_key,
            is_leaving: facts.leaving,
            follows_crash: self.profile.follows_crash,
            disk_full: facts.cannot_store(),
            disk_hung: facts.disk_hung,
            is_overloaded,
            clock_offset_ms: facts.clock_offset_ms,
            expiring_certificates: (host.certificates().into_iter())
                .filter(|(_, certificate)| certificate.is_expiring(facts.time_ms))
                .map(|(setting, certificate)| (setting, certificate.not_after))
                .collect(),
            diverged: findings::diverged(replica),
            refusals: self.refusals(now),
            reinstated_keys: facts.reinstated_keys.clone(),
            zone: selector.zone.unwrap_or_default().to_owned(),
            level: LEVEL,
            knows_members: self.supplies_members(now),
            floor: self.startup.recovery.report(),
            truncated: false,
            no_games: !selector.has_games,
            labels: Some(selector.labels.to_vec()),
            relayed: match self.profile.defects.forget_failures.is_on() {
                false => self.rollouts.failures_to_relay(self.election.watches()),
                true => Vec::new(),
            },
            controller: ControllerReport {
                api: self.profile.api.clone().filter(|_| self.profile.role != NodeRole::Agent),
                read_only: self.election.own_read_only().cloned(),
                stored: self.durability.report(),
                is_embedded: self.profile.role == NodeRole::Embedded,
                misses_members: self.startup.discovery.misses_members(self.startup.waited(now)),
                needs_whole_reports: self.needs_whole_reports(),
                pod_loops: self.pod_loops(now),
                verdicts,
                fingerprints: self.fingerprints.clone(),
                disagreements: self.disagreements.lasting.clone(),
                may_aggregate: self.profile.role != NodeRole::Agent
                    && !facts.cannot_store()
                    && replica.others_count() < AGGREGATED_MEMBERS_MAX,
                dialable: self.dialable.report(),
            },
            leader: LeaderReport {
                challenges: self
                    .rollouts
                    .challenges()
                    .map(|(channel, nonce)| Challenge { channel: channel.clone(), nonce })
                    .collect(),
                gate_holds: self.rollouts.gate_holds(),
                traffic,
            },
            sidecar: SidecarReport {
                last_runs: stopped.filter_map(|(name, one)| one.last_run(name)).collect(),
                was_cut_off: self.own.sidecar.was_cut_off || is_cut_off,
            },
            unreadable: Vec::new(),
        };
        let becomes_canary = report.rollouts.iter().filter(|part| part.included).any(|part| {
            let known = self.own.rollout(&part.channel).map(|known| known.generation);
            let active = self.own.channel(&part.channel).and_then(|served| served.active_digest);
            let target = replica.directive(&part.channel).map(|one| one.target.digest);
            known != Some(part.generation) && active != target
        });
        let pace = self.pace(replica, now);
        if !report.rollouts.is_empty() {
            let is_canary = report.rollouts.iter().any(|part| part.included);
            self.next_poll = self.next_poll.min(now.plus(pace.in_rollout(is_canary)));
        }
        if report.awaited_channels().next().is_some() {
            self.next_poll = self.next_poll.min(now.plus(pace.stretch(CONFIRMING_PERIOD)));
        }
        let is_awaited = !self.startup.is_joining() && confirms_change(&self.own, &report);
        let mut effects = self.set_report(report, replica, now);
        effects.extend(is_awaited.then_some(Effect::Gossip(Input::ExpediteStatus)));
        effects.extend(former_members);
        effects.extend(census);
        effects.extend(self.save_runs(replica, host, &facts, now));
        // Sent before the activation: if the version crashes this node, others must know that it was a canary.
        effects.extend(becomes_canary.then_some(Effect::Gossip(Input::FlushStatuses)));
        effects
    }

    pub(super) fn loading(&self, host: &dyn Host) -> BTreeMap<String, Loading> {
        let of = |name: &String| Loading::of(&host.readers(name)).map(|one| (name.clone(), one));
        self.profile.channels.iter().filter_map(of).collect()
    }

    /// Returns the downloads to report. Their progress is rate-limited, and their end is not.
    fn downloads(
        &mut self,
        replica: &Replica,
        channels: &[ChannelStatus],
        now: Time,
    ) -> Vec<Download> {
        let is_due = now >= self.downloads_due;
        let download = |status: &ChannelStatus| {
            let progress = replica.download(&status.desired_digest?).filter(|progress| {
                now.since(progress.first_chunk_at) >= DOWNLOAD_INTERVAL
                    && now.since(progress.last_chunk_at) < DOWNLOAD_STALL
            })?;
            let (channel, version) = (status.channel.clone(), status.desired.clone()?);
            let reported = self
                .own
                .downloads
                .iter()
                .find(|one| (&one.channel, &one.version) == (&channel, &version));
            let (received_bytes, total_bytes) = (progress.received_bytes, progress.total_bytes);
            let current = Download { channel, version, received_bytes, total_bytes };
            Some(reported.filter(|_| !is_due).cloned().unwrap_or(current))
        };
        let downloads = channels.iter().filter_map(download).collect();
        if is_due {
            self.downloads_due = now.plus(report_interval(replica).max(DOWNLOAD_INTERVAL));
        }
        downloads
    }

    /// Returns the usage to report. A newly used trigger is reported immediately, because releases are
    /// checked against it. The list of games changes too often, and is rate-limited.
    fn usage(&mut self, core: &Agent, host: &dyn Host, now: Time) -> Vec<Usage> {
        let is_due = now >= self.games_due;
        if is_due {
            self.games_due = now.plus(report_interval(core.replica()));
        }
        let all = self.profile.channels.iter().filter_map(|name| {
            let usage = host.usage(name);
            // Clients that only read or roll appear in neither list.
            let is_used = usage.as_ref().is_some_and(|usage| usage.games.is_empty());
            let Usage { mut games, triggers, .. } = usage.unwrap_or_default();
            if !is_due {
                let reported = self.own.usage.iter().find(|usage| usage.channel == *name);
                games = reported.map(|usage| usage.games.clone()).unwrap_or_default();
            }
            (is_used || !games.is_empty() || !triggers.is_empty()).then(|| Usage {
                channel: name.clone(),
                games,
                triggers,
            })
        });
        all.collect()
    }

    /// Returns whether this controller asks all nodes to gossip their details. After a canary's incident,
    /// every node needs the counters to reach the leader's verdict.
    fn needs_whole_reports(&self) -> bool {
        self.profile.role != NodeRole::Agent
            && !self.rollouts.is_empty()
            && self.rollouts.has_incident()
    }

    /// Returns the controllers that get the details of reports. Outside rollouts counters change rarely, so there
    /// are then none.
    fn details_recipients(&self, replica: &Replica) -> Vec<NodeId> {
        let mut directives = replica.channels().filter_map(|name| replica.directive(name));
        if directives.all(|one| one.rollout.is_none()) {
            return Vec::new();
        }
        let others = self.fleet.priority_reports().filter(|(member, _)| member.is_controller());
        let own = (self.profile.role != NodeRole::Agent).then_some(self.profile.node);
        others.map(|(member, _)| member.node).chain(own).collect()
    }

    /// Replaces this node's report, and returns the inputs that publish it.
    fn set_report(&mut self, report: Report, replica: &Replica, now: Time) -> Vec<Effect> {
        let is_joining = self.startup.is_joining();
        let is_new = std::mem::replace(&mut self.own, report) != self.own;
        let recipients = self.details_recipients(replica);
        let is_whole = recipients.is_empty()
            || is_joining
            || self.own.controller.needs_whole_reports
            || self
                .fleet
                .priority_reports()
                .any(|(_, report)| report.controller.needs_whole_reports);
        let interval = (!is_whole).then(|| report_interval(replica));
        let is_record_new = self.record.update(&self.own, interval, now);
        let encode = |report: &Report| {
            let mut report = report.clone();
            if self.profile.defects.truncate_reports.is_on() {
                report.channels.truncate(1);
            }
            Bytes::from(report.encode(is_joining))
        };
        let known = self.encoded.take().filter(|known| known.is_joining == is_joining);
        let (record, details) = known.map(|known| (known.record, known.details)).unzip();
        let record =
            record.filter(|_| !is_record_new).unwrap_or_else(|| encode(self.record.report()));
        let details = details.filter(|_| !is_new).unwrap_or_else(|| match interval {
            Some(_) => encode(&self.own),
            None => record.clone(),
        });
        let inputs = [
            Input::SetStatus(record.clone()),
            Input::SetStatusDetails { bytes: details.clone(), recipients },
        ];
        self.encoded = Some(Encoded { is_joining, record, details });
        inputs.map(Effect::Gossip).into()
    }
}

/// Returns whether `new` reports an activation, the answer of its games, or that a kill switch is in effect or
/// durable.
fn confirms_change(old: &Report, new: &Report) -> bool {
    let kills = |one: &Report| {
        (one.kills, one.controller.stored.as_ref().map(|stored| stored.digests.kills))
    };
    let mut channels = old.channels.iter().zip(&new.channels);
    kills(old) != kills(new)
        || old.awaited_channels().count() > new.awaited_channels().count()
        || channels.any(|(old, new)| old.active_generation < new.active_generation)
}
