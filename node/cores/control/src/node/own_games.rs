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
use crate::timing::RECONNECT_GRACE;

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
        is_served && (!self.has_moved(directory) || uses_directory(directory, now))
    }

    /// Returns whether a game of another channel may have replaced them. In a former directory, they cannot show that
    /// they still run, so it must then be of a channel that had no games.
    fn may_be_replaced(&self, directory: Option<&str>, other: Connections, is_new: bool) -> bool {
        if self.has_moved(directory) {
            is_new && uses_directory(directory, other)
        } else {
            other.in_state || other.in_shared
        }
    }

    fn has_moved(&self, directory: Option<&str>) -> bool {
        self.directory.as_deref().is_some_and(|former| Some(former) != directory)
    }
}

/// Returns whether a game is connected through `--games` or, without that, through the state directory.
fn uses_directory(directory: Option<&str>, connections: Connections) -> bool {
    if directory.is_some() { connections.in_shared } else { connections.in_state }
}

/// Tracks whether the games of a channel that is no longer served have moved to another.
///
/// Silence alone does not show that, because a suspended game cannot connect. It also takes a successor.
#[derive(Clone, Copy, Debug, Default)]
struct Migration {
    /// The first time that a successor was connected, since a game last asked for the former channel.
    since: Option<Time>,
    is_complete: bool,
}

impl Migration {
    fn observe(&mut self, is_requested: bool, has_successor: bool, now: Time) {
        self.since = self.since.or(has_successor.then_some(now)).filter(|_| !is_requested);
        self.is_complete = self.since.is_some_and(|since| now.since(since) >= RECONNECT_GRACE);
    }
}

/// Each map is by channel.
#[derive(Debug, Default)]
pub(super) struct OwnGames {
    /// The games that ran when this node began to stop.
    at_stop: Option<BTreeMap<String, Running>>,
    /// The games of earlier runs that this one does not reach.
    unreached: BTreeMap<String, (Followers, Migration)>,
    /// The channels that had games in earlier runs.
    former_channels: BTreeSet<String>,
}

impl OwnGames {
    pub(super) fn load(&mut self, followers: BTreeMap<String, Followers>) {
        self.former_channels = followers.keys().cloned().collect();
        let entry = |(channel, games)| (channel, (games, Migration::default()));
        self.unreached = followers.into_iter().map(entry).collect();
    }

    /// Returns the unreached games that have not moved to another channel.
    fn stranded(&self) -> impl Iterator<Item = (String, Followers)> {
        let stranded = self.unreached.iter().filter(|(_, (_, migration))| !migration.is_complete);
        stranded.map(|(channel, (games, _))| (channel.clone(), games.clone()))
    }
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
        let OwnGames { unreached, former_channels, .. } = &mut self.own_games;
        unreached.retain(|channel, (games, migration)| {
            let Followers { version, kills, .. } = *games;
            let stopped_ms = *games.stopped_ms.get_or_insert(facts.time_ms);
            let age = Duration::from_millis(facts.time_ms.saturating_sub(stopped_ms));
            let is_served = self.profile.channels.contains(channel);
            let directory = host.games_directory();
            if !is_served {
                let has_successor = self.profile.channels.iter().any(|other| {
                    let is_new = !former_channels.contains(other);
                    games.may_be_replaced(directory, host.connections(other), is_new)
                });
                migration.observe(host.unserved_channels().contains(channel), has_successor, now);
            }
            let is_unreached = age.max(self.startup.waited(now)) < DOWN_RETENTION
                && !games.are_reached(is_served, directory, host.connections(channel));
            if is_unreached && !migration.is_complete {
                report
                    .stranded
                    .insert(channel.clone(), StrandedGames { version, kills, stopped_ms });
            }
            is_unreached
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
        channels.filter_map(of).chain(self.own_games.stranded()).collect()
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

    #[test]
    fn after_a_change_of_directory_only_a_game_of_a_new_channel_is_a_successor() {
        let none = Connections::default();
        let state = Connections { in_state: true, ..none };
        let shared = Connections { in_shared: true, ..none };
        for (former, directory, other, is_new, expected) in [
            (None, None, none, true, false),
            (None, None, Connections { has_requests: true, ..none }, true, false),
            (None, None, state, false, true),
            (Some("/old"), Some("/old"), shared, false, true),
            (Some("/old"), Some("/new"), shared, false, false),
            (Some("/old"), Some("/new"), state, true, false),
            (Some("/old"), Some("/new"), shared, true, true),
        ] {
            let directory_then = former.map(str::to_owned);
            let games =
                Followers { directory: directory_then, version: None, kills: 0, stopped_ms: None };
            let case = (former, directory, other, is_new);
            assert_eq!(games.may_be_replaced(directory, other, is_new), expected, "{case:?}");
        }
    }

    #[test]
    fn a_migration_needs_a_successor_and_five_seconds_without_a_game_of_the_former_channel() {
        let mut migration = Migration::default();
        for (seconds, is_requested, has_successor, is_complete) in [
            (0, false, false, false),
            (60, false, false, false),
            // The successor connects before a game that has stayed.
            (61, false, true, false),
            (62, true, true, false),
            (70, true, true, false),
            (71, false, true, false),
            (75, false, true, false),
            // The successor's match has ended.
            (76, false, false, true),
            (90, true, true, false),
        ] {
            let now = Time::ZERO.plus(Duration::from_secs(seconds));
            migration.observe(is_requested, has_successor, now);
            assert_eq!(migration.is_complete, is_complete, "at {seconds} s");
        }
    }
}
