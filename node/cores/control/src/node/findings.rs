//! Gathers the inputs of the fleet's findings, and this node's part in them.

use std::collections::{BTreeMap, BTreeSet};

use cairn_gossip::{Directive, NodeId, Replica, Time};
use cairn_types::health::{Finding, Refusal};
use cairn_types::status::Status;

use super::{Control, NodeRole};
use crate::fleet::Member;
use crate::health::disagreement::{Fingerprints, View};
use crate::health::findings::{self, Inputs};
use crate::health::notify::Outbox;
use crate::host::Host;
use crate::host::deviation::Deviation;
use crate::report::{ChannelReport, Divergence, PodLoop, Report};
use crate::timing::{FINDINGS_PERIOD, OVERLOAD_GRACE, REFUSAL_TTL};

/// The overload score at which an overload begins, and that below which it ends.
const OVERLOAD_SCORES: (u32, u32) = (4, 2);
/// Maximum number of peers, and of records for each, in a report of divergence.
const DIVERGED_MAX: usize = 4;
/// Maximum number of refusals, and of characters in each of their texts.
const REFUSALS_MAX: (usize, usize) = (16, 400);

impl Control {
    /// Records or ends a bridge's refusal of an object.
    pub fn record_refusal(&mut self, refusal: &Refusal, now: Time) {
        let (count_max, chars_max) = REFUSALS_MAX;
        let cut = |text: &String| text.chars().take(chars_max).collect::<String>();
        let (channel, object) = (cut(&refusal.channel), cut(&refusal.object));
        // The sender may be authorized for this channel only.
        let is_other = |known: &Refusal| known.channel != channel || known.object != object;
        self.refusals.retain(|(known, until)| is_other(known) && now < *until);
        if refusal.reason.is_some() {
            let refusal = Refusal { channel, object, reason: refusal.reason.as_ref().map(cut) };
            self.refusals.push((refusal, now.plus(REFUSAL_TTL)));
            // Refused objects must not crowd out a broken bridge, here or in a full report.
            self.refusals
                .sort_by_key(|(one, _)| (one.bridge_namespace().is_none(), one.object.clone()));
            self.refusals.truncate(count_max);
        }
    }

    pub(super) fn refusals(&self, now: Time) -> Vec<Refusal> {
        self.refusals.iter().filter(|(_, until)| now < *until).map(|(one, _)| one.clone()).collect()
    }

    /// Returns the findings of the last [`Control::status`], unless this node is still learning of its fleet.
    /// They call this node by its name.
    pub fn findings(&self, now: Time) -> Option<&[Finding]> {
        (!self.is_discovering(now)).then_some(&self.findings)
    }

    /// Returns whether the shell should call [`Control::status`], although nobody has asked for it. An agent
    /// does so only while its own games are in trouble, to know when that began.
    pub fn are_findings_due(&self, now: Time) -> bool {
        let is_watching = self.profile.role != NodeRole::Agent
            || self.has_game_trouble()
            || self.had_game_trouble;
        is_watching && now.since(self.findings_at) >= FINDINGS_PERIOD
    }

    fn has_game_trouble(&self) -> bool {
        let mut games = self.own.usage.iter().flat_map(|usage| &usage.games);
        games.any(|one| one.stuck_on.is_some())
            || self.own.games.iter().any(|one| one.troubles().next().is_some())
    }

    pub fn set_fingerprints(&mut self, fingerprints: Fingerprints) {
        self.fingerprints = Some(fingerprints);
    }

    /// Compares the members' settings; a controller calls it every few seconds. `registered` has the other nodes
    /// in the coordinator's registry, and `orphans` the outboxes without a live sender. Returns outboxes to write.
    pub fn compare_settings(
        &mut self,
        replica: &Replica,
        registered: &BTreeMap<NodeId, String>,
        orphans: &[Outbox],
        time_ms: u64,
        now: Time,
    ) -> Vec<Outbox> {
        self.fleet.refresh(replica);
        let others = self.fleet.active().filter_map(|one| one.report.as_deref());
        let absent = registered
            .iter()
            .filter(|(node, _)| self.election.is_synced() && replica.member(node).is_none());
        let view = View {
            reports: [&self.own].into_iter().chain(others).collect(),
            absent: absent.clone().map(|(_, name)| name).collect(),
            orphans,
            time_ms,
        };
        let writes = self.disagreements.observe(&view, now);
        let locked_out = absent.filter(|(_, name)| self.disagreements.is_locked_out(name));
        self.disagreements.locked_out = locked_out.map(|(node, _)| *node).collect();
        if self.election.is_leader() { writes } else { Vec::new() }
    }

    /// Returns whether to leave an outbox to its sender, although that is no live member. Controllers without
    /// gossip still share the outbox through etcd, and would take it from each other forever, so only the leader does.
    pub fn defers_to_sender(&self, outbox: &Outbox) -> bool {
        !self.election.is_leader()
            && outbox.sender.is_some_and(|one| self.disagreements.locked_out.contains(&one.node))
    }

    /// Returns a member's name, or a prefix of its id.
    pub fn name_of(&mut self, replica: &Replica, node: NodeId) -> String {
        self.fleet.apply_changes(replica);
        let member = self.fleet.all().find(|member| member.node == node);
        member.map_or_else(|| node.to_string().chars().take(8).collect(), Member::name)
    }

    pub(super) fn add_findings(
        &mut self,
        status: &mut Status,
        replica: &Replica,
        host: &dyn Host,
        now: Time,
    ) {
        let facts = host.facts();
        let served = self.profile.channels.iter();
        // The last report may be older than the status.
        let own = Report {
            name: status.name.clone(),
            level: crate::report::LEVEL,
            channels: status.channels.iter().cloned().map(ChannelReport::from).collect(),
            deviations: served.filter_map(|name| Deviation::of(host, name, false)).collect(),
            loading: self.loading(host),
            unserved_channels: host.unserved_channels(),
            disk_full: facts.cannot_store(),
            disk_hung: facts.disk_hung,
            refusals: self.refusals(now),
            reinstated_keys: facts.reinstated_keys.clone(),
            overrides: self.profile.channels.iter().flat_map(|name| host.overrides(name)).collect(),
            ..self.own.clone()
        };
        let others = self.fleet.active().filter_map(|one| Some((one.node, one.report.as_deref()?)));
        let reports: Vec<_> = [(self.profile.node, &own)].into_iter().chain(others).collect();
        for (_, report) in &reports {
            status.pins.extend(report.deviations.iter().filter_map(|one| one.pins(&report.name)));
        }
        let awaited = reports.iter().flat_map(|(_, one)| one.awaited_channels());
        status.awaits_games = BTreeSet::from_iter(awaited).into_iter().cloned().collect();
        status.missed_games = self.missed_games(&reports, replica, now);
        self.mark_silent(status, now);
        let overrides: BTreeSet<_> = reports.iter().flat_map(|(_, one)| &one.overrides).collect();
        status.overrides = overrides.into_iter().cloned().collect();
        let chain = |name| {
            let chain = replica.channel(name).into_iter().flat_map(|record| &record.chain);
            (name, chain.filter_map(|signed| Directive::decode(&signed.body).ok()).collect())
        };
        let due = |name| (name, self.lag.expected_generation(name, now));
        let mut all = findings::compute(&Inputs {
            status,
            leaders: self.leaders.settled(now),
            reports,
            records: replica.channels().map(chain).collect(),
            due: replica.channels().map(due).collect(),
            awaits_hosts: self.startup.discovery.awaits_any_host(),
            killed_names: self.kills.registers().count(),
            onsets: &self.onsets,
            schedule: &|version| host.schedule(version),
            time_ms: facts.time_ms,
        });
        let is_complete = !self.is_discovering(now);
        self.onsets.apply(&mut all, is_complete, facts.time_ms);
        self.findings_at = now;
        self.had_game_trouble = self.has_game_trouble();
        if self.profile.role != NodeRole::Agent {
            self.findings = all.iter().map(|one| with_own_name(one, &status.name)).collect();
        }
        status.set_findings(all);
    }

    /// Records the sidecars that have stopped. Only controllers keep that, and report the loops to all.
    pub(super) fn observe_pods(&mut self, replica: &Replica, now: Time) {
        for (pod, last) in self.fleet.take_last_runs() {
            if self.profile.role != NodeRole::Agent && replica.channel(&last.channel).is_some() {
                self.pods.entry(last.channel.clone()).or_default().record(&pod, &last, now);
            }
        }
        for (channel, pods) in &mut self.pods {
            let sidecars = self.fleet.serving(channel).filter(|member| member.is_ephemeral);
            pods.observe(sidecars.map(|member| (member.node, member.game_time(channel))), now);
        }
    }

    pub(super) fn pod_loops(&self, now: Time) -> Vec<PodLoop> {
        let all = self.pods.iter();
        all.filter_map(|(name, pods)| {
            Some(PodLoop { channel: name.clone(), server: pods.crash_loop(now)?.to_owned() })
        })
        .collect()
    }

    /// Counts the leaders. Every node does, because a second one is a finding only once it has lasted.
    pub(super) fn observe_leaders(&mut self, replica: &Replica, now: Time) {
        let others = self.fleet.priority_reports().filter(|(member, _)| {
            member.live.as_ref().is_some_and(|(peer, _)| !replica.is_unresponsive(peer))
        });
        let all = others.map(|(_, report)| report).chain([&self.own]);
        let leads = |one: &&Report| one.reachability.is_some_and(|it| it.is_leader && it.reaches);
        let names = all.filter(leads).map(|report| report.name.clone()).collect();
        self.leaders.observe(self.election.status().is_usable().then_some(names), now);
    }

    /// Returns whether this node has been overloaded for longer than one pause explains.
    pub(super) fn is_overloaded(&mut self, replica: &Replica, now: Time) -> bool {
        let (begin, end) = OVERLOAD_SCORES;
        self.overloaded_since = match replica.overload(now) {
            score if score < end => None,
            score => self.overloaded_since.or((score >= begin).then_some(now)),
        };
        self.overloaded_since.is_some_and(|since| now.since(since) >= OVERLOAD_GRACE)
    }
}

/// Returns a finding for readers who do not know which agent has reported it.
fn with_own_name(finding: &Finding, name: &str) -> Finding {
    let named = |text: &str| {
        let replace =
            |text: String, noun| text.replace(&format!("this {noun}"), &format!("{noun} {name}"));
        ["agent", "node", "controller"].into_iter().fold(text.to_owned(), replace)
    };
    Finding {
        message: named(&finding.message),
        next_step: named(&finding.next_step),
        ..finding.clone()
    }
}

/// Returns the peers from which this node has diverged, with the differing records that it has.
pub(super) fn diverged(replica: &Replica) -> Vec<Divergence> {
    let all = replica.diverged().take(DIVERGED_MAX).map(|(peer, keys)| {
        let names = keys.iter().filter_map(|key| replica.record_name(key));
        Divergence { peer: peer.node, records: names.take(DIVERGED_MAX).collect() }
    });
    all.collect()
}
