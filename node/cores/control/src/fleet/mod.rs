//! The other nodes and their decoded reports.

mod absent_ports;
pub mod election;
#[cfg(debug_assertions)]
mod invariants;
mod lag;
pub(crate) mod members;
mod ports;
mod queries;
mod successors;
pub(crate) mod supply;
pub mod survey;
mod vanished;

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use cairn_games::{History, LastRun, Membership, Runs, Tally};
use cairn_gossip::status::Down;
use cairn_gossip::{Address, Input, NodeId, Peer, Replica, Time};
use cairn_merkle::Digest;

pub(crate) use self::absent_ports::{AbsentAgent, AbsentPorts};
pub(crate) use self::lag::Lag;
pub(crate) use self::ports::Ports;
pub use self::ports::{PortCheck, PortState};
pub(crate) use self::queries::Queries;
pub(crate) use self::successors::{Dialable, LiveNodes};
use self::vanished::Vanished;
use crate::report::Report;

/// Maximum lead over a valid record at which a member's generation still raises the generation floor. Reports
/// are not signed, so one member must not be able to use up a channel's generations.
const FLOOR_LEAD_MAX: u64 = 1 << 16;

/// Another node: live, or down within the last hour.
#[derive(Debug)]
pub(crate) struct Member {
    pub(crate) node: NodeId,
    /// The member's current boot and address, while it is live.
    pub(crate) live: Option<(Peer, Address)>,
    pub(crate) down: Option<Down>,
    /// `None` until the current boot has reported.
    pub(crate) report: Option<Box<Report>>,
    /// Whether the member never returns once it is down.
    pub(crate) is_ephemeral: bool,
    /// The time at which this node first knew the member.
    pub(crate) known_since: Time,
    /// The boot and sequence number of `report`.
    version: Option<(u64, u64)>,
    /// The number of the details that `report` includes, or 0.
    details: u64,
}

impl Member {
    /// Returns the member's name, or a prefix of its id.
    pub(crate) fn name(&self) -> String {
        let short_id = || self.node.to_string().chars().take(8).collect();
        self.report.as_ref().map_or_else(short_id, |report| report.name.clone())
    }

    /// Returns whether the member is configured with a coordinator.
    pub(crate) fn is_controller(&self) -> bool {
        self.report.as_ref().is_some_and(|report| report.reachability.is_some())
    }

    pub(crate) fn boot(&self) -> Option<u64> {
        self.version.map(|(boot, _)| boot)
    }

    /// Returns the boot number of the member's report, if that boot follows a crash.
    pub(crate) fn boot_after_crash(&self) -> Option<u64> {
        let (boot, _) = self.version?;
        self.report.as_ref()?.follows_crash.then_some(boot)
    }

    /// Returns the version that the member serves on a channel.
    pub(crate) fn active_digest(&self, channel: &str) -> Option<Digest> {
        self.report.as_ref()?.channel(channel)?.active_digest
    }

    /// Returns the longest time for which the member reports that its servers were up on one version.
    pub(crate) fn game_time(&self, channel: &str) -> Duration {
        let games = self.report.iter().flat_map(|report| &report.games);
        let tallies = games.filter(|one| one.channel == channel).flat_map(|one| &one.history.0);
        let longest = tallies.map(|(_, one)| one.game_ms.saturating_sub(one.silent_ms)).max();
        Duration::from_millis(longest.unwrap_or(0))
    }

    /// Returns the input that queries the member for a version, if the member is live.
    pub(crate) fn locate(&self, digest: Digest) -> Option<Input> {
        let (peer, addr) = self.live.clone()?;
        Some(Input::Locate { digest, peer, addr })
    }

    /// Returns whether steady-state decisions depend on the member: see [`Fleet::priority_members`].
    fn is_priority(&self) -> bool {
        self.live.is_some()
            && self
                .report
                .as_ref()
                .is_none_or(|report| report.reachability.is_some() || !report.keyless)
    }

    /// Returns the highest generation that the member has used on each of its channels.
    fn used_generations(&self) -> impl Iterator<Item = (&str, u64)> {
        let channels = self.report.iter().flat_map(|report| &report.channels);
        channels.map(|served| {
            (served.channel.as_str(), served.generation.max(served.active_generation))
        })
    }

    /// Returns whether the member reports that it knows the fleet's membership.
    pub(crate) fn knows_members(&self) -> bool {
        self.report.as_ref().is_some_and(|report| report.knows_members)
    }

    fn has_failure(&self) -> bool {
        self.report.as_deref().is_some_and(Report::has_failure)
    }

    /// Returns whether the member has announced its shutdown.
    pub(crate) fn is_leaving(&self) -> bool {
        self.report.as_ref().is_some_and(|report| report.is_leaving)
    }

    fn has_stranded_games(&self) -> bool {
        self.report.as_ref().is_some_and(|report| !report.stranded_games.is_empty())
    }

    /// Returns whether the member is long-lived, and is lost or has stopped while its games ran.
    pub(crate) fn is_missed(&self) -> bool {
        let is_missed = |report: &Report| match report.is_leaving {
            true => report.games_left_running().next().is_some() || self.has_stranded_games(),
            false => self.live.is_none(),
        };
        !self.is_ephemeral && self.report.as_deref().is_some_and(is_missed)
    }
}

/// A node's counts of runs, by channel.
#[derive(Debug)]
pub(crate) struct ReportedRuns {
    pub(crate) name: String,
    pub(crate) is_ephemeral: bool,
    pub(crate) runs: BTreeMap<String, Runs>,
}

impl ReportedRuns {
    pub(crate) fn of(report: &Report, is_ephemeral: bool) -> ReportedRuns {
        ReportedRuns { name: report.name.clone(), is_ephemeral, runs: report.runs.clone() }
    }
}

/// The replica's membership, updated incrementally and indexed so that an idle node does no work per member.
#[derive(Debug, Default)]
pub(crate) struct Fleet {
    members: BTreeMap<NodeId, Member>,
    priority: BTreeSet<NodeId>,
    /// See [`Member::is_missed`].
    missed: BTreeSet<NodeId>,
    /// The members that report stranded games.
    stranding: BTreeSet<NodeId>,
    /// For each channel, the number of members at each generation.
    generation_counts: BTreeMap<String, BTreeMap<u64, usize>>,
    /// For each channel, the game statistics of earlier boots and departed members. If each match has its own
    /// agent, only these show how matches end.
    departed: BTreeMap<String, History>,
    /// The names and runs of the sidecars that have stopped since [`Fleet::take_last_runs`].
    last_runs: Vec<(String, LastRun)>,
    /// On a controller: the counts that were reported since [`Fleet::take_runs`]. A pod may be gone by then.
    runs: Option<BTreeMap<NodeId, ReportedRuns>>,
    vanished: Vanished,
    /// Number of the replica's changes that have been applied.
    changes_count: u64,
    failure_changes: u64,
    /// Whether ephemeral members are omitted: see [`Fleet::lazy`].
    is_partial: bool,
    /// The times of the first and the latest [`Fleet::advance`].
    clock: Option<(Time, Time)>,
}

impl Fleet {
    /// Builds a fleet from each live member's id, report, and whether it is ephemeral.
    #[cfg(test)]
    pub(crate) fn of_live(members: impl Iterator<Item = (NodeId, Report, bool)>) -> Fleet {
        let members = members.map(|(node, report, is_ephemeral)| {
            let live = Some((Peer { node, boot: 1 }, report.addr.parse().unwrap()));
            let report = Some(Box::new(report));
            (
                node,
                Member {
                    node,
                    live,
                    down: None,
                    report,
                    is_ephemeral,
                    known_since: Time::ZERO,
                    version: Some((1, 0)),
                    details: 0,
                },
            )
        });
        Fleet { members: members.collect(), changes_count: 1, ..Fleet::default() }
    }

    #[cfg(test)]
    pub(crate) fn known_since(mut self, time: Time) -> Fleet {
        self.members.values_mut().for_each(|member| member.known_since = time);
        self
    }

    #[cfg(test)]
    pub(crate) fn with_down(mut self, node: NodeId) -> Fleet {
        let member = self.members.get_mut(&node).unwrap();
        (member.live, member.down) = (None, Some(Down::default()));
        self
    }

    /// Returns a fleet that omits the ephemeral members until the first [`Fleet::refresh`]. Steady-state
    /// decisions never depend on them, and most sidecars are never asked about their thousands of siblings.
    pub(crate) fn lazy(is_controller: bool) -> Fleet {
        Fleet { is_partial: true, runs: is_controller.then(BTreeMap::new), ..Fleet::default() }
    }

    /// Sets the time at which new members count as first known.
    pub(crate) fn advance(&mut self, now: Time) {
        self.clock.get_or_insert((now, now)).1 = now;
    }

    pub(crate) fn changes_count(&self) -> u64 {
        self.changes_count
    }

    /// Returns a count that grows with each change to a member that has a failure before or after it.
    pub(crate) fn failure_changes(&self) -> u64 {
        self.failure_changes
    }

    pub(crate) fn is_partial(&self) -> bool {
        self.is_partial
    }

    /// Brings all members up to date.
    pub(crate) fn refresh(&mut self, replica: &Replica) {
        if std::mem::take(&mut self.is_partial) {
            self.update_all(replica);
        }
        self.apply_changes(replica);
    }

    /// Applies the replica's membership changes. Only changed reports are decoded.
    pub(crate) fn apply_changes(&mut self, replica: &Replica) {
        let (count, changed) = replica.changes(self.changes_count);
        self.changes_count = count;
        match changed {
            Some(changed) => changed.for_each(|node| self.update(replica, *node)),
            None => self.update_all(replica),
        }
    }

    fn update_all(&mut self, replica: &Replica) {
        let down = replica.down().into_iter().map(|(status, _)| status.node);
        let nodes: Vec<NodeId> =
            self.members.keys().copied().chain(down).chain(replica.others()).collect();
        nodes.into_iter().for_each(|node| self.update(replica, node));
    }

    fn update(&mut self, replica: &Replica, node: NodeId) {
        let known = self.remove(&node);
        if self.is_partial && replica.status(&node).is_some_and(|status| status.is_ephemeral) {
            return;
        }
        let live = replica.member(&node).map(|member| (member.peer, member.addr.clone()));
        let down = replica.down_since(&node);
        if live.is_none() && down.is_none() {
            return self.retire(replica, known.as_ref());
        }
        let status = replica
            .status(&node)
            .filter(|status| live.as_ref().is_none_or(|(peer, _)| status.boot >= peer.boot));
        let version = status.map(|status| (status.boot, status.seq));
        let boot = status.map(|status| status.boot);
        self.retire(replica, known.as_ref().filter(|known| known.boot() != boot));
        let known_since =
            known.as_ref().map_or(self.clock.unwrap_or_default().1, |known| known.known_since);
        let was_leaving = known.as_ref().is_some_and(Member::is_leaving);
        let was_active = known.as_ref().is_some_and(|known| known.live.is_some()) && !was_leaving;
        let decode = |bytes: &[u8]| Report::decode(bytes).map(Box::new);
        let known = known.filter(|known| known.version == version);
        let newer = status.and_then(|_| replica.status_details(&node));
        let newer = newer.filter(|new| known.as_ref().is_none_or(|known| known.details < new.0));
        let (details, report) = match (newer, known) {
            (Some((number, bytes)), _) => (number, decode(&bytes)),
            (None, Some(known)) => (known.details, known.report),
            (None, None) => (0, status.and_then(|status| decode(&status.bytes))),
        };
        if let Some(Report { name, sidecar, .. }) = report.as_deref().filter(|_| !was_leaving) {
            self.last_runs.extend(sidecar.last_runs.iter().map(|run| (name.clone(), run.clone())));
        }
        let is_ephemeral = status.is_some_and(|status| status.is_ephemeral);
        if let (Some(runs), Some(report)) = (&mut self.runs, &report)
            && !report.runs.is_empty()
        {
            runs.insert(node, ReportedRuns::of(report, is_ephemeral));
        }
        let member =
            Member { node, live, down, report, is_ephemeral, known_since, version, details };
        let down_at = down.map(|down| down.since());
        self.vanished.update(&member, was_active, down_at, |name| replica.channel(name).is_some());
        self.failure_changes += u64::from(member.has_failure());
        self.priority.extend(member.is_priority().then_some(node));
        self.missed.extend(member.is_missed().then_some(node));
        self.stranding.extend(member.has_stranded_games().then_some(node));
        for (channel, generation) in member.used_generations() {
            *self
                .generation_counts
                .entry(channel.to_owned())
                .or_default()
                .entry(generation)
                .or_default() += 1;
        }
        self.members.insert(node, member);
    }

    fn retire(&mut self, replica: &Replica, member: Option<&Member>) {
        let games = member.into_iter().flat_map(|one| &one.report).flat_map(|one| &one.games);
        for health in games.filter(|health| replica.channel(&health.channel).is_some()) {
            let departed = self.departed.entry(health.channel.clone()).or_default();
            health
                .history
                .0
                .iter()
                .rev()
                .for_each(|(version, one)| departed.add(*version, *one, Tally::default()));
        }
    }

    /// Returns the game statistics of earlier boots and departed members on a version.
    pub(crate) fn departed(&self, channel: &str, version: Digest) -> Tally {
        self.departed.get(channel).map(|history| history.of(version)).unwrap_or_default()
    }

    pub(crate) fn take_runs(&mut self) -> BTreeMap<NodeId, ReportedRuns> {
        self.runs.as_mut().map(std::mem::take).unwrap_or_default()
    }

    pub(crate) fn membership(&self, node: &NodeId) -> Membership {
        match self.members.get(node) {
            Some(member) if member.live.is_some() && !member.is_leaving() => Membership::Live,
            Some(_) => Membership::Listed,
            None => Membership::Former,
        }
    }

    pub(crate) fn take_last_runs(&mut self) -> Vec<(String, LastRun)> {
        std::mem::take(&mut self.last_runs)
    }

    /// Returns the leader's challenge to the canaries of a channel. During a failover there may be several.
    pub(crate) fn challenges(&self, channel: &str) -> impl Iterator<Item = u64> {
        let all = self.priority_reports().flat_map(|(_, report)| &report.leader.challenges);
        all.filter(move |challenge| challenge.channel == channel).map(|challenge| challenge.nonce)
    }

    fn remove(&mut self, node: &NodeId) -> Option<Member> {
        let member = self.members.remove(node)?;
        self.failure_changes += u64::from(member.has_failure());
        self.priority.remove(node);
        self.missed.remove(node);
        self.stranding.remove(node);
        for (channel, generation) in member.used_generations() {
            let Some(counts) = self.generation_counts.get_mut(channel) else { continue };
            counts.entry(generation).and_modify(|count| *count -= 1);
            counts.retain(|_, count| *count > 0);
            if counts.is_empty() {
                self.generation_counts.remove(channel);
            }
        }
        Some(member)
    }

    pub(crate) fn get(&self, node: &NodeId) -> Option<&Member> {
        self.members.get(node)
    }

    pub(crate) fn contains(&self, node: &NodeId) -> bool {
        self.members.contains_key(node)
    }

    pub(crate) fn is_down(&self, node: &NodeId) -> bool {
        self.members.get(node).is_some_and(|member| member.live.is_none())
    }

    /// Returns the live members, then those that are down; each group in order of ids.
    pub(crate) fn all(&self) -> impl Iterator<Item = &Member> {
        self.live().chain(self.members.values().filter(|member| member.live.is_none()))
    }

    pub(crate) fn live(&self) -> impl Iterator<Item = &Member> {
        self.members.values().filter(|member| member.live.is_some())
    }

    pub(crate) fn missed(&self) -> impl Iterator<Item = &Member> {
        self.missed.iter().filter_map(|node| self.members.get(node))
    }

    /// Returns the running members that report stranded games, with their reports.
    pub(crate) fn stranding(&self) -> impl Iterator<Item = (NodeId, &Report)> {
        let members = self.stranding.iter().filter_map(|node| self.members.get(node));
        let running = members.filter(|member| member.live.is_some() && !member.is_leaving());
        running.filter_map(|member| Some((member.node, member.report.as_deref()?)))
    }

    /// Returns the few live members that are controllers, hold `controller.key`, or have not reported.
    pub(crate) fn priority_members(&self) -> impl Iterator<Item = &Member> {
        self.priority.iter().filter_map(|node| self.members.get(node))
    }

    /// Returns the reports of the [`Fleet::priority_members`] members that are not shutting down.
    pub(crate) fn priority_reports(&self) -> impl Iterator<Item = (&Member, &Report)> {
        self.priority_members()
            .filter(|member| !member.is_leaving())
            .filter_map(|member| Some((member, member.report.as_deref()?)))
    }

    /// Returns the controllers that accept the events of ephemeral nodes, and attachments; see [`Input::Hosts`].
    pub(crate) fn event_hosts(&self) -> Vec<cairn_gossip::Member> {
        self.priority_reports()
            .filter(|(member, report)| member.is_controller() && !report.disk_full)
            .filter_map(|(member, _)| member.live.clone())
            .map(|(peer, addr)| cairn_gossip::Member { peer, addr })
            .collect()
    }

    pub(crate) fn has_generation_above(&self, channel: &str, generation: u64) -> bool {
        self.generation_counts
            .get(channel)
            .and_then(BTreeMap::last_key_value)
            .is_some_and(|(highest, _)| *highest > generation)
    }

    /// Returns the live members that are not shutting down.
    pub(crate) fn active(&self) -> impl Iterator<Item = &Member> {
        self.live().filter(|member| !member.is_leaving())
    }

    /// Returns the active members that serve a channel or have not reported otherwise.
    pub(crate) fn serving(&self, channel: &str) -> impl Iterator<Item = &Member> {
        self.active().filter(move |member| {
            member.report.as_ref().is_none_or(|report| report.may_serve(channel))
        })
    }

    /// Returns each member with the highest generation of a channel that it has used. `valid` is the
    /// generation of this node's record, if that is valid.
    pub(crate) fn generations(
        &self,
        channel: &str,
        valid: Option<u64>,
    ) -> impl Iterator<Item = (&Member, u64)> {
        let generation_max = valid.map_or(u64::MAX, |valid| valid.saturating_add(FLOOR_LEAD_MAX));
        self.all().filter_map(move |member| {
            let served = member.report.as_ref()?.channel(channel)?;
            let generation = served.generation.max(served.active_generation);
            (generation <= generation_max).then_some((member, generation))
        })
    }
}
