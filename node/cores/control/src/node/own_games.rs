//! This node's games as it stops, and those that it no longer reaches after a restart with other settings.
//!
//! The state directory remembers the latter. They are forgotten if it is lost, or if 0.9 runs on it in between.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use cairn_gossip::status::DOWN_RETENTION;
use cairn_gossip::{Replica, Time};
use cairn_merkle::Digest;
use cairn_types::liveness::Server;
use cairn_types::reader::Connections;
use serde::{Deserialize, Serialize};

use super::Control;
use crate::host::{Facts, Host};
use crate::report::StrandedGames;

/// The evidence that games of a channel run.
#[derive(Clone, Copy, Debug)]
struct Running {
    /// An SDK or a probe shows them.
    is_observed: bool,
    connections: Connections,
}

impl Running {
    /// A server that nothing observes counts as running, unless its files may be those of a game with an SDK.
    fn of(host: &dyn Host, channel: &str) -> Option<Running> {
        let (servers, connections) = (host.liveness(channel).servers, host.connections(channel));
        let is_observed = servers.iter().any(Server::is_running)
            || host.usage(channel).is_some_and(|usage| !usage.games.is_empty());
        let is_presumed = connections.has_requests
            || host.has_unobserved_server(channel) && servers.iter().all(|server| server.is_probed);
        (is_observed || is_presumed).then_some(Running { is_observed, connections })
    }
}

/// A channel's in-process games, as `STATE/runs` keeps them for the next start.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Followers {
    /// The `--games` directory, if one of them follows that.
    pub(super) directory: Option<String>,
    pub(super) version: Option<Digest>,
    pub(super) kills: u64,
    /// Absent while the agent runs. After a crash, the next start takes its own time.
    pub(super) stopped_ms: Option<u64>,
}

impl Followers {
    /// Returns whether an agent with these settings and connections reaches the games, or has their successors.
    fn are_reached(&self, is_served: bool, directory: Option<&str>, now: Connections) -> bool {
        let has_moved = self.directory.as_deref().is_some_and(|former| Some(former) != directory);
        let have_followed = if directory.is_some() { now.in_shared } else { now.in_state };
        is_served && (!has_moved || have_followed)
    }
}

/// Each map is by channel.
#[derive(Debug, Default)]
pub(super) struct OwnGames {
    /// The games that ran when this node began to stop.
    at_stop: Option<BTreeMap<String, Running>>,
    /// The games of earlier runs that this one does not reach.
    pub(super) stranded: BTreeMap<String, Followers>,
}

/// The fields of a report that this module fills in.
#[derive(Default)]
pub(super) struct GamesReport {
    pub(super) running: BTreeMap<String, u64>,
    pub(super) observed: BTreeSet<String>,
    pub(super) stranded: BTreeMap<String, StrandedGames>,
}

impl Control {
    /// Notes which games run. The shell calls it before it closes their connections for a graceful stop.
    pub fn prepare_stop(&mut self, host: &dyn Host) {
        let running = |name: &String| Some((name.clone(), Running::of(host, name)?));
        let running = self.profile.channels.iter().filter_map(running);
        self.own_games.at_stop.get_or_insert_with(|| running.collect());
    }

    /// Updates the stranded games. A sidecar reports nothing, because its games end with it.
    pub(super) fn report_games(
        &mut self,
        replica: &Replica,
        host: &dyn Host,
        facts: &Facts,
        now: Time,
    ) -> GamesReport {
        let mut report = GamesReport::default();
        if replica.config().is_ephemeral {
            return report;
        }
        self.own_games.stranded.retain(|channel, games| {
            let Followers { version, kills, .. } = *games;
            let stopped_ms = *games.stopped_ms.get_or_insert(facts.time_ms);
            let age = Duration::from_millis(facts.time_ms.saturating_sub(stopped_ms));
            let is_served = self.profile.channels.contains(channel);
            let is_stranded = age.max(self.startup.waited(now)) < DOWN_RETENTION
                && !games.are_reached(is_served, host.games_directory(), host.connections(channel));
            if is_stranded {
                report
                    .stranded
                    .insert(channel.clone(), StrandedGames { version, kills, stopped_ms });
            }
            is_stranded
        });
        if facts.leaving {
            self.prepare_stop(host);
            for (name, running) in self.own_games.at_stop.iter().flatten() {
                report.running.insert(name.clone(), self.kills.channel_digest(name));
                report.observed.extend(running.is_observed.then(|| name.clone()));
            }
        }
        report
    }

    /// Returns the in-process games that the next start must account for.
    pub(super) fn followers(
        &self,
        replica: &Replica,
        host: &dyn Host,
        facts: &Facts,
    ) -> BTreeMap<String, Followers> {
        let at_stop = self.own_games.at_stop.as_ref();
        let of = |name: &String| {
            let Connections { in_state, in_shared, .. } = match at_stop {
                Some(running) => running.get(name)?.connections,
                None => host.connections(name),
            };
            (in_state || in_shared).then(|| {
                let games = Followers {
                    directory: host.games_directory().filter(|_| in_shared).map(str::to_owned),
                    version: host.serving(name).map(|record| record.digest),
                    kills: self.kills.channel_digest(name),
                    stopped_ms: facts.leaving.then(|| facts.time_ms - facts.time_ms % 1_000),
                };
                (name.clone(), games)
            })
        };
        let channels = self.profile.channels.iter().filter(|_| !replica.config().is_ephemeral);
        channels.filter_map(of).chain(self.own_games.stranded.clone()).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn games_are_stranded_by_another_directory_or_the_loss_of_their_channel() {
        let none = Connections::default();
        let state = Connections { in_state: true, ..none };
        let shared = Connections { in_shared: true, ..none };
        for (former, is_served, directory, now, are_reached) in [
            (None, true, None, none, true),
            (None, true, Some("/new"), none, true),
            (None, false, None, none, false),
            (Some("/old"), true, Some("/old"), none, true),
            (Some("/old"), false, Some("/old"), none, false),
            (Some("/old"), true, Some("/new"), none, false),
            (Some("/old"), true, Some("/new"), state, false),
            (Some("/old"), true, Some("/new"), shared, true),
            (Some("/old"), true, None, none, false),
            (Some("/old"), true, None, state, true),
        ] {
            let directory_then = former.map(str::to_owned);
            let games =
                Followers { directory: directory_then, version: None, kills: 0, stopped_ms: None };
            let case = (former, is_served, directory, now);
            assert_eq!(games.are_reached(is_served, directory, now), are_reached, "{case:?}");
        }
    }
}
