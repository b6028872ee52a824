//! One channel's games on this node, across versions: their connections, used triggers, totals and sampled
//! inputs. Games are not trusted, so everything here is bounded.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use cairn_merkle::Digest;
use cairn_sdk::report::{Activity, Loaded};
use cairn_types::release::Release;
use cairn_types::text::sanitize;
use cairn_types::traffic::{ANY_TRIGGER, Counts, Games, NAMES_MAX, OTHER, Usage};

use super::connections::Requests;
use super::liveness::LivenessTracker;
use super::sample::Sample;
use super::uses::Uses;
use super::zones::Zones;

/// Time for which a trigger counts as used after its last successful evaluation.
const TRIGGER_TTL: Duration = Duration::from_secs(3_600);
/// Maximum total size of the trigger names gossiped for one channel. Beyond it, a wildcard is sent instead.
const TRIGGERS_BYTES_MAX: usize = 2 << 10;
/// A game that has not followed the live version for this long is stuck.
const STUCK_AFTER: Duration = Duration::from_secs(10);
/// Maximum number of listed game groups. The rest are merged into one entry.
const GROUPS_MAX: usize = 8;
/// Maximum length of a program, SDK or version name.
pub(super) const NAME_CHARS_MAX: usize = 64;
/// Maximum length of the reason why a game cannot load something.
const FAULT_CHARS_MAX: usize = 512;

pub struct ChannelUsage {
    pub(super) is_sampling: bool,
    pub(super) zones: Zones,
    pub(super) requests: Requests,
    state: Mutex<State>,
}

#[derive(Default)]
pub(super) struct State {
    /// Games by connection, each with the time since which it has lagged behind the live version.
    pub(super) games: BTreeMap<u64, (Game, Option<Instant>)>,
    /// By connection, for the games that report it.
    pub(super) loaded: BTreeMap<u64, Loaded>,
    /// The connections whose last report was [stalled](cairn_sdk::report::Report::is_stalled).
    pub(super) stalled: BTreeSet<u64>,
    /// For each connection of an in-process game: whether it came through the `--games` directory.
    pub(super) in_shared: BTreeMap<u64, bool>,
    /// The last attempt to write the version or the kill switches for games.
    pub(super) changed_at: Option<Instant>,
    last_connection_id: u64,
    pub(super) used_triggers: BTreeMap<String, Instant>,
    pub(super) uses: Uses,
    /// The connections that have reported an activity, which `CAIRN_REPORT=off` never does.
    counting: BTreeSet<u64>,
    /// Totals since the agent started.
    pub(super) totals: Counts,
    pub(super) scoped: cairn_types::requests::RequestLog,
    pub(super) sample: Sample,
    pub(super) liveness: LivenessTracker,
}

/// A game's self-reported description.
#[derive(Clone, Debug, Default)]
pub struct Game {
    /// Equal for the connections of one process; `None` if each connection is a game.
    pub process: Option<u64>,
    /// The name of the executable.
    pub program: String,
    pub sdk: String,
    /// The version that the game runs; `None` if the agent evaluates for it.
    pub version: Option<(Digest, String)>,
}

/// A guard that lists a game as connected until it is dropped.
pub struct Presence {
    pub(super) usage: Arc<ChannelUsage>,
    pub(super) connection: u64,
    /// Whether the game has evaluated rules since its last report.
    has_evaluated: AtomicBool,
}

/// Truncates untrusted text and escapes its control characters.
pub(super) fn sanitize_prefix(text: &str, chars_max: usize) -> String {
    let truncated: String = text.chars().take(chars_max).collect();
    sanitize(&truncated).chars().take(chars_max).collect()
}

impl Presence {
    /// Replaces the game's description.
    pub fn describe(&self, game: Game) {
        let name = |text: &str| sanitize_prefix(text, NAME_CHARS_MAX);
        let version = game.version.map(|(digest, version)| (digest, name(&version)));
        let game = Game { program: name(&game.program), sdk: name(&game.sdk), version, ..game };
        self.usage.state().games.entry(self.connection).or_default().0 = game;
    }

    /// Returns the name of the game's program.
    pub fn program(&self) -> String {
        let state = self.usage.state();
        state.games.get(&self.connection).map(|game| game.0.program.clone()).unwrap_or_default()
    }

    /// Records that the game evaluates in process, and whether it follows the `--games` directory.
    pub fn set_directory(&self, is_shared: bool) {
        self.usage.state().in_shared.insert(self.connection, is_shared);
    }

    /// Replaces what the game has loaded, unless its zone or shard is invalid.
    pub fn set_loaded(&self, loaded: Loaded) {
        let (zone, shard) = loaded.scope.names();
        if cairn_sdk::Scope::new(zone, shard).is_ok() {
            zone.into_iter().for_each(|zone| self.usage.zones.note(zone));
            let fault = loaded.fault.map(|text| sanitize_prefix(&text, FAULT_CHARS_MAX));
            self.usage.state().loaded.insert(self.connection, Loaded { fault, ..loaded });
        }
    }

    pub fn set_stalled(&self, is_stalled: bool) {
        let stalled = &mut self.usage.state().stalled;
        _ = if is_stalled {
            stalled.insert(self.connection)
        } else {
            stalled.remove(&self.connection)
        };
    }

    /// Replaces the versions that the game has pinned.
    pub fn set_pins<'a>(&self, pins: impl Iterator<Item = (Digest, &'a str)>) {
        let pins = pins.map(|(digest, name)| (digest, sanitize_prefix(name, NAME_CHARS_MAX)));
        self.usage.state().liveness.pins.insert(self.connection, pins.collect());
    }

    pub fn note_evaluation(&self) {
        self.has_evaluated.store(true, Ordering::Relaxed);
    }

    /// Records the game's activity. Unless the last one is an ending, dropping the guard counts as a crash.
    pub fn report(&self, activity: Activity) {
        let state = &mut *self.usage.state();
        state.counting.insert(self.connection);
        let game = state.games.get(&self.connection).map(|(game, _)| game);
        let process = game.map_or((None, ""), |game| (game.process, game.program.as_str()));
        let loaded = game.and_then(|game| Some(game.version.as_ref()?.0));
        let now = Instant::now();
        state.liveness.report(self.connection, process, activity, now);
        let has_evaluated = self.has_evaluated.swap(false, Ordering::Relaxed);
        state.liveness.note_use(self.connection, loaded, has_evaluated, now);
    }

    /// Records that the agent is closing the connection, so that the run counts neither as clean nor as crashed.
    pub fn close(&self) {
        self.report(Activity::Released);
    }
}

impl Drop for Presence {
    fn drop(&mut self) {
        let mut state = self.usage.state();
        state.games.remove(&self.connection);
        state.loaded.remove(&self.connection);
        state.stalled.remove(&self.connection);
        state.counting.remove(&self.connection);
        state.in_shared.remove(&self.connection);
        state.liveness.disconnect(self.connection, Instant::now());
    }
}

impl ChannelUsage {
    pub(super) fn new(is_sampling: bool) -> ChannelUsage {
        let requests = Requests::new(Instant::now());
        ChannelUsage { is_sampling, zones: Zones::default(), requests, state: Mutex::default() }
    }

    pub(super) fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Registers a connection. The listeners limit their number.
    pub fn connect(self: &Arc<ChannelUsage>) -> Presence {
        let mut state = self.state();
        state.last_connection_id += 1;
        Presence {
            usage: self.clone(),
            connection: state.last_connection_id,
            has_evaluated: AtomicBool::new(false),
        }
    }

    /// Returns the games' totals since the agent started.
    pub fn totals(&self) -> Counts {
        self.state().totals.clone()
    }
}

impl State {
    /// Whether a connection's game runs the `live` version.
    pub(super) fn is_current(&self, connection: u64, live: Digest) -> bool {
        let version = self.games.get(&connection).and_then(|(game, _)| game.version.as_ref());
        version.is_none_or(|(digest, _)| *digest == live)
    }

    /// Whether a connected game does not report its uses.
    pub(super) fn has_unreported_game(&self) -> bool {
        self.games.iter().any(|(connection, (game, _))| {
            let (program, sdk) = (String::new(), game.sdk.clone());
            let release = Games { program, sdk, stuck_on: None, count: 1 }.release();
            release.is_some_and(|release| release < Release::CURRENT)
                || (self.in_shared.contains_key(connection) && !self.counting.contains(connection))
        })
    }

    pub(super) fn mark_used(&mut self, trigger: &str, now: Instant) {
        let has_capacity =
            self.used_triggers.len() < NAMES_MAX || self.used_triggers.contains_key(trigger);
        self.used_triggers.insert(if has_capacity { trigger } else { ANY_TRIGGER }.to_owned(), now);
    }

    /// The encoded inputs, newest first and alternating between the triggers.
    pub(super) fn sample(&self) -> Vec<Arc<[u8]>> {
        self.sample.inputs()
    }

    pub(super) fn has_sample(&self) -> bool {
        !self.sample.is_empty()
    }

    /// Removes expired entries and summarizes the rest. Returns `None` if there are no games.
    pub(super) fn usage(&mut self, channel: &str, live: Digest, now: Instant) -> Option<Usage> {
        self.sample.trim(now);
        self.used_triggers.retain(|_, at| now.duration_since(*at) < TRIGGER_TTL);
        let mut triggers: Vec<String> = self.used_triggers.keys().cloned().collect();
        if triggers.iter().map(String::len).sum::<usize>() > TRIGGERS_BYTES_MAX {
            triggers = vec![ANY_TRIGGER.to_owned()];
        }
        let games = self.games(live, now);
        let is_idle = !self.uses.trim(now) && games.is_empty() && triggers.is_empty();
        (!is_idle).then(|| Usage { channel: channel.to_owned(), games, triggers })
    }

    fn games(&mut self, live: Digest, now: Instant) -> Vec<Games> {
        let mut groups: BTreeMap<_, BTreeSet<_>> = BTreeMap::new();
        for (connection, (game, behind_since)) in &mut self.games {
            let other = self.liveness.held_version(*connection, game, live);
            *behind_since = other.map(|_| behind_since.unwrap_or(now));
            let is_stuck =
                behind_since.is_some_and(|since| now.duration_since(since) >= STUCK_AFTER);
            let stuck_on = other.filter(|_| is_stuck);
            let group = groups.entry((!is_stuck, &game.program, &game.sdk, stuck_on)).or_default();
            group.insert(game.process.ok_or(*connection));
        }
        let groups = groups.into_iter().map(|((_, program, sdk, stuck_on), processes)| Games {
            program: program.clone(),
            sdk: sdk.clone(),
            stuck_on: stuck_on.cloned(),
            count: processes.len() as u32,
        });
        let mut games: Vec<Games> = groups.collect();
        if games.len() > GROUPS_MAX {
            // The findings name the games that are stuck or have an earlier SDK.
            games.sort_by_key(|group| {
                (group.stuck_on.is_none(), group.release().is_none(), group.release())
            });
            let count = games.drain(GROUPS_MAX..).map(|group| group.count).sum();
            games.push(Games {
                program: OTHER.to_owned(),
                sdk: String::new(),
                stuck_on: None,
                count,
            });
        }
        games
    }
}

#[cfg(test)]
mod tests {
    use cairn_sdk::report::INPUT_BYTES_MAX;

    use super::*;
    use crate::live::sample::{SAMPLE_AGE_MAX, SAMPLE_BYTES_MAX, SAMPLE_COUNT_MAX};

    const LIVE: Digest = Digest([1; 32]);

    fn game(process: u64, digest: Digest) -> Game {
        let (program, version) = ("hunt\x1b".to_owned(), Some((digest, "0.9.0".to_owned())));
        Game { process: Some(process), program, sdk: "rust".to_owned(), version }
    }

    #[test]
    fn processes_are_counted_once_and_stuck_after_grace_period() {
        let (usage, start) = (Arc::new(ChannelUsage::new(true)), Instant::now());
        let connections = [(1, LIVE), (1, LIVE), (2, Digest([2; 32]))].map(|(process, digest)| {
            let presence = usage.connect();
            presence.describe(game(process, digest));
            presence
        });
        let games = |now| -> Vec<_> {
            let games = usage.state().usage("a/b", LIVE, now).unwrap().games;
            assert!(!games[0].program.contains('\x1b'));
            games.into_iter().map(|group| (group.stuck_on, group.count)).collect()
        };
        assert_eq!(games(start), [(None, 2)]);
        assert_eq!(games(start + STUCK_AFTER), [(Some("0.9.0".to_owned()), 1), (None, 1)]);
        connections[2].report(Activity::Idle);
        assert_eq!(games(start + STUCK_AFTER), [(None, 2)]);
        connections[2].report(Activity::Active);
        assert_eq!(games(start), [(None, 2)]);
        connections[2].set_pins([(Digest([2; 32]), "0.9.0")].into_iter());
        assert_eq!(games(start + STUCK_AFTER), [(None, 2)]);
        connections[2].set_pins(std::iter::empty());
        assert_eq!(games(start), [(None, 2)]);
        connections[2].describe(game(2, LIVE));
        assert_eq!(games(start + STUCK_AFTER), [(None, 2)]);
        drop(connections);
        assert_eq!(usage.state().usage("a/b", LIVE, start), None);
    }

    #[test]
    fn triggers_and_inputs_are_bounded_and_expire() {
        let (mut state, start) = (State::default(), Instant::now());
        for index in 0..5_000 {
            state.mark_used(&format!("trigger_{index}"), start);
            state.sample.add(vec![vec![0; 10]], start);
        }
        assert_eq!(
            (state.used_triggers.len(), state.sample().len()),
            (NAMES_MAX + 1, SAMPLE_COUNT_MAX)
        );
        (0..100).for_each(|_| state.sample.add(vec![vec![0; INPUT_BYTES_MAX]], start));
        assert_eq!(state.sample().len(), SAMPLE_BYTES_MAX / INPUT_BYTES_MAX);
        let later = start + SAMPLE_AGE_MAX + Duration::from_secs(1);
        assert_eq!(state.usage("a/b", LIVE, later).unwrap().triggers, [ANY_TRIGGER]);
        assert!(!state.has_sample() && state.usage("a/b", LIVE, start + TRIGGER_TTL).is_none());
    }
}
