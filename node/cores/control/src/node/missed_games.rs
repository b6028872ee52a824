//! Finds the games that do not follow their channel, and the silent members, for the commands that wait for them.

use std::collections::BTreeSet;

use cairn_gossip::{NodeId, Replica, Time};
use cairn_types::status::{MissCause, MissedGames, Status};

use super::{Control, NodeRole};
use crate::fleet::{AbsentAgent, AbsentPorts, LiveNodes, Member, PortCheck};
use crate::host::channel::version_name;
use crate::report::Report;
use crate::timing::COMMAND_WATCH;

/// Returns the channels on which an agent that did not stop gracefully last reported games with an SDK.
fn crashed_channels(member: &Member) -> impl Iterator<Item = (&Report, &String)> {
    let report = member.report.as_deref().filter(|report| !report.is_leaving);
    report.into_iter().flat_map(|report| {
        let used = report.usage.iter().filter(|usage| !usage.games.is_empty());
        used.map(move |usage| (report, &usage.channel))
    })
}

/// Returns the games that lack the version of their running agent. `active` names that version on a channel.
fn of_report(
    node: NodeId,
    report: &Report,
    active: impl Fn(&str) -> Option<String>,
) -> Vec<MissedGames> {
    let mut all = Vec::new();
    let mut add = |channel: &str, cause, detail, lacks_kills| {
        let (node, name, channel) = (node.to_string(), report.name.clone(), channel.to_owned());
        all.push(MissedGames { node, name, channel, cause, detail, digest: None, lacks_kills });
    };
    for (channel, loading) in &report.loading {
        if let Some(games) = loading.fault.as_ref().filter(|_| !loading.has_version) {
            add(channel, MissCause::CannotLoad, format!("a game cannot load it: {games}"), false);
        }
        if let Some(games) = &loading.stuck {
            add(channel, MissCause::Stuck, games.clone(), false);
        }
    }
    for usage in &report.usage {
        // The list of games is rate-limited, so it may predate a rollback to the very version that they hold.
        let stuck = usage.games.iter().find_map(|games| {
            let version = games.stuck_on.as_ref();
            let version = version.filter(|held| Some(*held) != active(&usage.channel).as_ref())?;
            Some(format!("{}: stuck on {version}", games.program))
        });
        if let Some(detail) = stuck {
            // A game that is stuck because it cannot load the version still takes kill switches.
            let has_fault =
                report.loading.get(&usage.channel).is_some_and(|one| one.fault.is_some());
            add(&usage.channel, MissCause::Stuck, detail, !has_fault);
        }
    }
    all
}

impl Control {
    /// Notes that a command waits for a change here. Unlike a controller, an agent checks ports only then.
    pub fn expect_command(&mut self, now: Time) {
        if !self.checks_ports(now) {
            self.absent_ports = AbsentPorts::default();
        }
        self.command_until = now.plus(COMMAND_WATCH);
        if self.absent_agents().iter().any(|agent| self.absent_ports.is_due(&agent.node, now)) {
            self.next_poll = self.next_poll.min(now);
        }
    }

    fn checks_ports(&self, now: Time) -> bool {
        self.profile.role != NodeRole::Agent || now < self.command_until
    }

    /// Returns the agents that have stopped or crashed beside running games.
    fn absent_agents(&self) -> Vec<AbsentAgent> {
        let listed = self.fleet.missed();
        let listed =
            listed.filter(|one| one.is_leaving() || crashed_channels(one).next().is_some());
        let listed = listed
            .filter_map(|one| Some((one.node, &one.report.as_ref()?.addr, one.live.is_some())));
        let remembered = self.stopped.remembered.iter().map(|one| (one.node, &one.addr, false));
        let agent = |(node, addr, is_stopping): (NodeId, &String, bool)| {
            Some(AbsentAgent { node, addr: addr.parse().ok()?, is_stopping })
        };
        let all = listed.chain(remembered).filter_map(agent);
        all.filter(|agent| !self.ports.is_undialable(&agent.node)).collect()
    }

    pub(super) fn check_absent_ports(&mut self, now: Time) -> Vec<PortCheck> {
        let agents = if self.checks_ports(now) { self.absent_agents() } else { Vec::new() };
        self.absent_ports.poll(&agents, now)
    }

    /// Returns the games that do not follow their channel. `reports` are those of the live nodes.
    pub(super) fn missed_games(
        &self,
        reports: &[(NodeId, &Report)],
        replica: &Replica,
        now: Time,
    ) -> Vec<MissedGames> {
        let live = reports.iter().flat_map(|(node, report)| {
            of_report(*node, report, |channel| {
                version_name(replica, channel, &report.channel(channel)?.active_digest?)
            })
        });
        live.chain(self.games_without_agent(now)).collect()
    }

    /// Returns the games of absent agents, unless their hosts are silent or replaced.
    fn games_without_agent(&self, now: Time) -> Vec<MissedGames> {
        let nodes = self.absent_agents().into_iter().map(|agent| agent.node);
        let nodes = BTreeSet::from_iter(
            nodes.filter(|node| self.absent_ports.is_host_up(node, now) != Some(false)),
        );
        if nodes.is_empty() || !self.checks_ports(now) {
            return Vec::new();
        }
        let stopped = self.stopped.all(&self.fleet, &self.own).into_iter();
        let stopped = stopped.map(|one| (one.node, one.name, one.channel, one.version, one.kills));
        let live_nodes = LiveNodes::of(&self.fleet, &self.own);
        let lost = self.fleet.missed().filter(|member| !live_nodes.replaces(member));
        let crashed = lost.flat_map(|member| {
            crashed_channels(member).map(move |(report, channel)| {
                let digest = member.active_digest(channel);
                (member.node, report.name.clone(), channel.clone(), digest, report.kills)
            })
        });
        let all = stopped.chain(crashed).filter(|(node, ..)| nodes.contains(node));
        all.map(|(node, name, channel, digest, kills)| MissedGames {
            node: node.to_string(),
            name,
            lacks_kills: !self.kill_digests(&channel).contains(&kills),
            channel,
            cause: MissCause::AgentStopped,
            detail: "its agent has stopped beside running games; start it".to_owned(),
            digest,
        })
        .collect()
    }

    /// Marks the members that have not answered a direct request for the generation that a command waits for.
    pub(super) fn mark_silent(&self, status: &mut Status, now: Time) {
        let silent = self.queries.iter().flat_map(|(channel, (queries, _))| {
            queries.unanswered(now).filter(move |(node, generation)| {
                let report = self.fleet.get(node).and_then(|member| member.report.as_deref());
                let served = report.and_then(|report| report.channel(channel));
                served.is_some_and(|served| served.generation < *generation)
            })
        });
        let silent = BTreeSet::from_iter(silent.map(|(node, _)| node.to_string()));
        for member in &mut status.members {
            member.silent = member.alive && silent.contains(&member.node);
        }
    }
}

#[cfg(test)]
mod tests {
    use cairn_games::Loading;
    use cairn_types::traffic::{Games, Usage};

    use super::MissCause::{CannotLoad, Stuck};
    use super::*;

    #[test]
    fn a_game_is_missed_only_if_it_lacks_the_version_of_its_node() {
        let fault = |has_version| Loading {
            fault: Some("world: denied".to_owned()),
            has_version,
            ..Loading::default()
        };
        let hung = Loading { stuck: Some("world: hung on 2.0.0".to_owned()), ..Loading::default() };
        for (loading, stuck_on, expected) in [
            (Loading::default(), None, &[][..]),
            (fault(true), None, &[]),
            (fault(false), None, &[(CannotLoad, false)]),
            (hung, None, &[(Stuck, false)]),
            (Loading::default(), Some("2.0.0"), &[(Stuck, true)]),
            (Loading::default(), Some("1.0.0"), &[]),
            (fault(false), Some("2.0.0"), &[(CannotLoad, false), (Stuck, false)]),
        ] {
            let stuck_on = stuck_on.map(str::to_owned);
            let games =
                vec![Games { program: "world".into(), sdk: "go".into(), stuck_on, count: 1 }];
            let report = Report {
                loading: [("h/p".to_owned(), loading)].into(),
                usage: vec![Usage { channel: "h/p".to_owned(), games, triggers: Vec::new() }],
                ..Report::default()
            };
            let missed = of_report(NodeId([1; 16]), &report, |_| Some("1.0.0".to_owned()));
            let causes = Vec::from_iter(missed.iter().map(|one| (one.cause, one.lacks_kills)));
            assert_eq!(causes, expected, "{missed:?}");
        }
    }
}
