//! The long-lived agents that have stopped while their games ran. Those games keep their version and kill switches.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use cairn_gossip::status::DOWN_RETENTION;
use cairn_gossip::{NodeId, Replica, Time};
use cairn_types::liveness::Server;
use cairn_types::status::StoppedHost;

use super::Control;
use crate::archive::census::{Census, StoppedAgent};
use crate::fleet::{Fleet, LiveNodes, Member};
use crate::host::Host;
use crate::host::channel::directive;
use crate::report::Report;
use crate::timing::STOPPED_GRACE;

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
            report.games_left_running().map(move |(channel, kills)| StoppedAgent {
                node: member.node,
                name: report.name.clone(),
                addr: report.addr.clone(),
                channel: channel.clone(),
                version: member.active_digest(channel),
                kills,
                minute,
            })
        })
    }
}

/// A server that nothing observes counts as running, unless its files may be those of a game with an SDK.
fn has_running_games(host: &dyn Host, channel: &str) -> bool {
    let servers = host.liveness(channel).servers;
    servers.iter().any(Server::is_running)
        || host.usage(channel).is_some_and(|usage| !usage.games.is_empty())
        || host.has_unobserved_server(channel) && servers.iter().all(|server| server.is_probed)
}

impl Control {
    /// Notes which games run. The shell calls it before it closes their connections for a graceful stop.
    pub fn prepare_stop(&mut self, host: &dyn Host) {
        let running = self.profile.channels.iter().filter(|name| has_running_games(host, name));
        self.running_games.get_or_insert_with(|| running.cloned().collect());
    }

    /// Returns [`Report::running_games`]. A sidecar's games end with it.
    pub(super) fn games_left_running(
        &mut self,
        replica: &Replica,
        host: &dyn Host,
    ) -> BTreeMap<String, u64> {
        self.prepare_stop(host);
        let running =
            self.running_games.iter().flatten().filter(|_| !replica.config().is_ephemeral);
        running.map(|name| (name.clone(), self.kills.channel_digest(name))).collect()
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
            .chain(self.stopped.remembered.clone());
        let all = Vec::from_iter(all);
        let mut behind_since = BTreeMap::new();
        for channel in BTreeSet::from_iter(all.iter().map(|agent| &agent.channel)) {
            let Some(current) = directive(replica, channel) else { continue };
            // During a staged rollout, both versions are in use.
            let baseline =
                current.rollout.as_ref().map_or(&current.target, |rollout| &rollout.baseline);
            let versions = [Some(current.target.digest), Some(baseline.digest)];
            let kills = [self.kills.channel_digest(channel), self.kills.digest()];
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
        let host = |StoppedAgent { node, name, channel, .. }| {
            let since = self.stopped.behind_since.get(&(node, channel.clone()));
            let behind = since.is_some_and(|since| now.since(*since) >= STOPPED_GRACE);
            StoppedHost { node: node.to_string(), name, channel, behind }
        };
        self.stopped.all(&self.fleet, &self.own).into_iter().map(host).collect()
    }
}
