//! The long-lived agents that have stopped while their games ran. Those games keep their version and kill switches.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use cairn_gossip::status::DOWN_RETENTION;
use cairn_gossip::{NodeId, Replica, Time};
use cairn_types::status::StoppedHost;

use super::Control;
use crate::archive::census::{Census, StoppedAgent};
use crate::fleet::{Fleet, LiveNodes, Member};
use crate::host::channel::directive;
use crate::report::Report;
use crate::timing::{STOPPED_GRACE, STOPPED_OVERDUE};

const MINUTE_MS: u64 = 60_000;

#[derive(Debug, Default)]
pub(super) struct StoppedAgents {
    /// Those of a controller's census that no peer has listed since its start.
    pub(super) remembered: Vec<StoppedAgent>,
    /// The addresses of that census's running hosts, which replace none of them.
    other_addrs: BTreeSet<String>,
    /// The listed ones that a live node has replaced. They stay replaced when that node stops too.
    replaced: BTreeSet<NodeId>,
    /// The monotonic and the wall clock at the last poll.
    now: Time,
    time_ms: u64,
    /// The time since which each has lacked a change of a channel.
    behind_since: BTreeMap<(NodeId, String), Time>,
}

impl StoppedAgents {
    /// Adds those of a census. The archive's may be older than the one on disk.
    pub(super) fn load(&mut self, mut census: Census) {
        self.other_addrs.extend(census.named.into_iter().map(|entry| entry.addr));
        census.stopped.retain(|agent| self.remembered.iter().all(|known| known.node != agent.node));
        self.remembered.extend(census.stopped);
    }

    fn listed<'a>(&self, fleet: &'a Fleet) -> impl Iterator<Item = &'a Member> {
        fleet.missed().filter(|member| member.is_leaving() && !self.replaced.contains(&member.node))
    }

    pub(super) fn note_replaced(&mut self, fleet: &Fleet, own: &Report) {
        let stopped = Vec::from_iter(fleet.missed().filter(|member| member.is_leaving()));
        let live_nodes = (!stopped.is_empty()).then(|| LiveNodes::of(fleet, own));
        let replaced = stopped.into_iter().filter(|member| {
            self.replaced.contains(&member.node)
                || live_nodes.as_ref().is_some_and(|nodes| nodes.replaces(member))
        });
        self.replaced = replaced.map(|member| member.node).collect();
    }

    /// Returns those that no live node has replaced.
    pub(super) fn all(&self, fleet: &Fleet, own: &Report) -> Vec<StoppedAgent> {
        let mut listed = self.listed(fleet).peekable();
        let mut all = self.remembered.clone();
        all.retain(|agent| !fleet.contains(&agent.node));
        if listed.peek().is_some() {
            let live_nodes = LiveNodes::of(fleet, own);
            all.extend(
                listed
                    .filter(|member| !live_nodes.replaces(member))
                    .flat_map(|member| self.entries(member)),
            );
        }
        all
    }

    /// Returns an entry for each channel whose games a member has left running.
    fn entries(&self, member: &Member) -> impl Iterator<Item = StoppedAgent> {
        let down_ms = member.down.map_or(0, |down| down.downtime(self.now).as_millis() as u64);
        let minute = self.time_ms.saturating_sub(down_ms).div_ceil(MINUTE_MS);
        member.report.iter().flat_map(move |report| {
            let running = report.games_left_running();
            let running = running.filter(|(name, _)| !report.stranded_games.contains_key(*name));
            let running = running.map(move |(channel, kills)| StoppedAgent {
                node: member.node,
                name: report.name.clone(),
                addr: report.addr.clone(),
                channel: channel.clone(),
                version: member.active_digest(channel),
                kills,
                minute,
                is_observed: report.has_observed_games(channel),
            });
            running.chain(stranded(member.node, report))
        })
    }

    /// See [`StoppedHost::overdue`]. The time is exact while a peer lists the agent.
    fn is_overdue(&self, agent: &StoppedAgent, fleet: &Fleet) -> bool {
        let down = fleet.get(&agent.node).and_then(|member| member.down);
        let recorded_ms = self.time_ms.saturating_sub(agent.minute.saturating_mul(MINUTE_MS));
        let downtime = down.map_or(Duration::ZERO, |down| down.downtime(self.now));
        agent.is_observed && Duration::from_millis(recorded_ms).max(downtime) >= STOPPED_OVERDUE
    }
}

/// Returns an entry for each channel on which a node reports stranded games.
fn stranded(node: NodeId, report: &Report) -> impl Iterator<Item = StoppedAgent> {
    report.stranded_games.iter().map(move |(channel, games)| StoppedAgent {
        node,
        name: report.name.clone(),
        addr: report.addr.clone(),
        channel: channel.clone(),
        version: games.version,
        kills: games.kills,
        minute: games.stopped_ms.div_ceil(MINUTE_MS),
        is_observed: true,
    })
}

impl Control {
    /// Returns the entries of the agents that run again, but do not reach their games.
    fn returned(&self) -> impl Iterator<Item = StoppedAgent> {
        let reports = self.fleet.stranding().chain([(self.profile.node, &self.own)]);
        reports.flat_map(|(node, report)| stranded(node, report))
    }

    /// Returns the digests by which a report can state a channel's current kill switches.
    pub(super) fn kill_digests(&self, channel: &str) -> [u64; 2] {
        [self.kills.channel_digest(channel), self.kills.digest()]
    }

    pub(super) fn observe_stopped(&mut self, replica: &Replica, time_ms: u64, now: Time) {
        self.stopped.now = now;
        self.stopped.time_ms = time_ms;
        self.stopped.note_replaced(&self.fleet, &self.own);
        if !self.stopped.remembered.is_empty() {
            let live_nodes = LiveNodes::of(&self.fleet, &self.own);
            self.stopped.remembered.retain(|agent| {
                let age = Duration::from_millis(
                    time_ms.saturating_sub(agent.minute.saturating_mul(MINUTE_MS)),
                );
                let is_replaced = !self.stopped.other_addrs.contains(&agent.addr)
                    && live_nodes.has_taken_over(&agent.name, &agent.addr, Time::ZERO);
                age.max(self.startup.waited(now)) < DOWN_RETENTION
                    && agent.node != self.profile.node
                    && !self.fleet.contains(&agent.node)
                    && !is_replaced
            });
        }
        let all = self
            .fleet
            .missed()
            .flat_map(|member| self.stopped.entries(member))
            .chain(self.stopped.remembered.clone())
            .chain(self.returned());
        let all = Vec::from_iter(all);
        let mut behind_since = BTreeMap::new();
        for channel in BTreeSet::from_iter(all.iter().map(|agent| &agent.channel)) {
            let Some(current) = directive(replica, channel) else { continue };
            // During a staged rollout, both versions are in use.
            let baseline =
                current.rollout.as_ref().map_or(&current.target, |rollout| &rollout.baseline);
            let versions = [Some(current.target.digest), Some(baseline.digest)];
            let kills = self.kill_digests(channel);
            for agent in all.iter().filter(|agent| agent.channel == *channel) {
                if !versions.contains(&agent.version) || !kills.contains(&agent.kills) {
                    let key = (agent.node, channel.clone());
                    let since = self.stopped.behind_since.get(&key).copied().unwrap_or(now);
                    behind_since.insert(key, since);
                }
            }
        }
        self.stopped.behind_since = behind_since;
    }

    pub(super) fn stopped_hosts(&self, now: Time) -> Vec<StoppedHost> {
        let host = |agent: StoppedAgent, returned: bool| {
            let overdue = self.stopped.is_overdue(&agent, &self.fleet);
            let StoppedAgent { node, name, channel, is_observed, .. } = agent;
            let host_up = is_observed && self.absent_ports.is_host_up(&node, now) == Some(true);
            let since = self.stopped.behind_since.get(&(node, channel.clone()));
            let behind = since.is_some_and(|since| now.since(*since) >= STOPPED_GRACE);
            StoppedHost {
                node: node.to_string(),
                name,
                channel,
                behind,
                overdue,
                returned,
                host_up,
            }
        };
        let stopped = self.stopped.all(&self.fleet, &self.own).into_iter();
        let stopped = stopped.map(|agent| host(agent, false));
        stopped.chain(self.returned().map(|agent| host(agent, true))).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_an_observed_game_makes_its_agent_overdue_after_five_minutes() {
        for (is_observed, minutes, expected) in
            [(true, 4, false), (true, 5, true), (false, 59, false)]
        {
            let agent = StoppedAgent {
                node: NodeId([1; 16]),
                name: "game-1".into(),
                addr: "game-1:7601".into(),
                channel: "hunt/prod".into(),
                version: None,
                kills: 0,
                minute: 100,
                is_observed,
            };
            let all =
                StoppedAgents { time_ms: (100 + minutes) * MINUTE_MS, ..StoppedAgents::default() };
            assert_eq!(all.is_overdue(&agent, &Fleet::default()), expected, "{minutes}");
        }
    }
}
