//! Measures propagation latency and per-node cost in a large fleet across three regions. It uses the
//! production configuration, with no faults until a fifth of the fleet fails at once.

use std::collections::BTreeMap;
use std::fmt;
use std::time::Duration;

use cairn_gossip::frame::KIND_NAMES;
use cairn_gossip::{Cursor, Event, Input, Level, Publish};

use super::config::{Faults, SimConfig};
use super::coordinator::CHANNEL;
use super::network::Traffic;
use super::publisher::Publisher;
use super::rng::Rng;
use super::world::{SimEvent, World};
use crate::history::Observation;

/// Period over which the nodes start, and the timeout for full membership.
const START_PERIOD: Duration = Duration::from_secs(10);
const JOIN_TIMEOUT: Duration = Duration::from_secs(120);
/// Time allowed for all traffic caused by one update.
const WAVE_DURATION: Duration = Duration::from_secs(3);
const IDLE_FOR: Duration = Duration::from_secs(20);
const CONVERGE_TIMEOUT: Duration = Duration::from_secs(120);
const LOST_ONE_IN: usize = 5;
/// Number of fragments in the released version.
const FRAGMENTS: usize = 6;

/// The results of a propagation benchmark.
#[derive(Clone, Debug)]
pub struct Spread {
    pub seed: u64,
    pub nodes: usize,
    /// Time from the last start until every node had the full membership; `None` on timeout.
    pub join_time: Option<Duration>,
    /// Cost of one idle second.
    pub idle: Cost,
    /// Results for each kind of update.
    pub waves: Vec<Wave>,
    /// Time for the survivors to converge on an event and a release after a fifth of the nodes failed at
    /// once; `None` on timeout.
    pub recovery_time: Option<Duration>,
}

/// Mean traffic per node.
#[derive(Clone, Debug, Default)]
pub struct Cost {
    /// Frames and bytes sent, by kind, in descending order of bytes.
    pub kinds: Vec<(&'static str, f64, f64)>,
    /// Frames sent that carried events, by push or by repair.
    pub payloads: f64,
}

/// Propagation results for one kind of update.
#[derive(Clone, Debug)]
pub struct Wave {
    pub name: &'static str,
    /// Number of nodes that never received an update.
    pub missed: usize,
    /// Latency until the update was durable at a node: p50, p99 and maximum.
    pub latencies: [Duration; 3],
    /// Cost of one update.
    pub cost: Cost,
}

/// Runs the propagation benchmark on a fleet of `nodes`.
#[must_use]
pub fn spread(seed: u64, nodes: u32) -> Spread {
    let config = SimConfig { nodes, ..SimConfig::default() };
    let mut world = World::with_stopped_nodes(seed, &config, Faults::regions(), Rng::new(seed, 1));
    // Disable background publishing.
    world.faults_ended = true;
    world.publishers.resize_with(world.nodes.len(), Publisher::default);
    for node in 0..world.nodes.len() {
        let delay = world.rng.duration((Duration::ZERO, START_PERIOD));
        world.after(delay, SimEvent::Restart { node });
    }
    world.advance(START_PERIOD);
    let join_time = world.advance_until(JOIN_TIMEOUT, Duration::from_secs(2), |world| {
        world.nodes.iter().all(|node| {
            let members = node.agent.as_ref().map(|agent| agent.replica().members().len());
            members == Some(world.nodes.len())
        })
    });
    world.advance(IDLE_FOR);
    world.reset_traffic();
    world.advance(IDLE_FOR);
    let idle = world.cost(IDLE_FOR.as_secs_f64());
    // Each node's first broadcast builds its tree.
    let origins: Vec<usize> = (0..5).map(|_| world.rng.below(world.nodes.len())).collect();
    let mut waves = Vec::new();
    for (name, bytes) in [
        ("first event of a node, 500 B", 500),
        ("next event, 500 B", 500),
        ("event of 16 KB", 16_000),
    ] {
        waves.push(world.wave(name, &idle, &origins, |world, node| world.time_event(node, bytes)));
    }
    // Warm up: the first version has no base for a delta.
    let operator = [origins[0]; 3];
    for _ in 0..2 {
        world.release_hotfix(operator[0], FRAGMENTS);
        world.advance(WAVE_DURATION);
    }
    waves.push(world.wave("changed weight", &idle, &operator, |world, node| {
        world.time_release(|world| world.release_hotfix(node, FRAGMENTS))
    }));
    waves.push(world.wave("rollback", &idle, &operator, |world, node| {
        world.time_release(|world| world.roll_back(node))
    }));
    let recovery_time = world.time_recovery();
    Spread { seed, nodes: world.nodes.len(), join_time, idle, waves, recovery_time }
}

impl World {
    fn advance(&mut self, duration: Duration) {
        let end = self.now.plus(duration);
        while self.queue.next_at().is_some_and(|at| at <= end) {
            self.step();
        }
        self.now = end;
    }

    /// Advances by `step` until `condition` is true. Returns the elapsed time, or `None` on timeout.
    fn advance_until(
        &mut self,
        timeout: Duration,
        step: Duration,
        condition: impl Fn(&World) -> bool,
    ) -> Option<Duration> {
        let started = self.now;
        while self.now.since(started) < timeout {
            self.advance(step);
            if condition(self) {
                return Some(self.now.since(started));
            }
        }
        None
    }

    fn reset_traffic(&mut self) {
        self.network.traffic = Traffic::default();
    }

    /// Returns the traffic per node, divided by `units` (updates or seconds).
    fn cost(&self, units: f64) -> Cost {
        let divisor = units * self.nodes.len() as f64;
        let Traffic { kinds } = &self.network.traffic;
        let sent = KIND_NAMES.into_iter().zip(kinds).filter(|(_, (frames, _))| *frames > 0);
        let share = |(name, (frames, bytes)): (&'static str, &(u64, u64))| {
            (name, *frames as f64 / divisor, *bytes as f64 / divisor)
        };
        let mut kinds: Vec<_> = sent.map(share).collect();
        kinds.sort_by(|one, other| other.2.total_cmp(&one.2));
        let payloads = kinds.iter().find(|kind| kind.0 == "events").map_or(0.0, |kind| kind.1);
        Cost { kinds, payloads }
    }

    /// Broadcasts one update from each node of `from` in turn, and measures the propagation.
    fn wave(
        &mut self,
        name: &'static str,
        idle: &Cost,
        from: &[usize],
        broadcast: impl Fn(&mut World, usize) -> Vec<Duration>,
    ) -> Wave {
        self.reset_traffic();
        let (mut all, mut missed) = (Vec::new(), 0);
        for node in from {
            let reached = broadcast(self, *node);
            missed += self.nodes.len().saturating_sub(reached.len());
            all.extend(reached);
        }
        all.sort_unstable();
        let at = |percent: usize| all.get((all.len() * percent / 100).min(all.len().max(1) - 1));
        let latencies = [50, 99, 100].map(|percent| at(percent).copied().unwrap_or_default());
        let mut cost = self.cost(from.len() as f64);
        for (name, frames, bytes) in &mut cost.kinds {
            if let Some((_, idle_frames, idle_bytes)) = idle.kinds.iter().find(|one| one.0 == *name)
            {
                *frames -= idle_frames * WAVE_DURATION.as_secs_f64();
                *bytes -= idle_bytes * WAVE_DURATION.as_secs_f64();
            }
        }
        Wave { name, missed, latencies, cost }
    }

    fn publish_one(&mut self, node: usize, payload_bytes: usize) {
        let payload = self.rng.bytes(payload_bytes).into();
        let (topic, time_ms) = ("spawn".to_owned(), self.wall_ms(node));
        let event = Event {
            topic,
            payload,
            key: None,
            idempotency: None,
            time_ms,
            routing: Default::default(),
        };
        let publish = Publish {
            request: 0,
            has_fleet_key: false,
            event,
            context: Some(Cursor::default()),
            level: Level::Local,
            timeout: WAVE_DURATION,
            trace: None,
        };
        self.delivery_times = Some(BTreeMap::new());
        self.handle_gossip(node, Input::Publish(publish));
    }

    /// Publishes an event and returns its delivery latency at each node.
    fn time_event(&mut self, node: usize, payload_bytes: usize) -> Vec<Duration> {
        let started = self.now;
        self.publish_one(node, payload_bytes);
        self.advance(WAVE_DURATION);
        let seen = self.delivery_times.take().into_iter().flatten();
        seen.flat_map(|(_, times)| times).map(|at| at.since(started)).collect()
    }

    /// Releases a version and returns its activation latency at each node.
    fn time_release(&mut self, release: impl Fn(&mut World) -> u64) -> Vec<Duration> {
        let (started, before) = (self.now, self.history.entries().len());
        let expected = release(self);
        self.advance(WAVE_DURATION);
        let since = self.history.entries()[before..].iter();
        let active = since.filter(|entry| match &entry.observation {
            Observation::Activated { generation, .. } => *generation == expected,
            _ => false,
        });
        active.map(|entry| entry.at.since(started)).collect()
    }

    /// Crashes a fifth of the nodes, then times the convergence on a new event and release.
    fn time_recovery(&mut self) -> Option<Duration> {
        let mut survivors: Vec<usize> = (0..self.nodes.len()).collect();
        for _ in 0..self.nodes.len() / LOST_ONE_IN {
            let lost = survivors.swap_remove(self.rng.below(survivors.len()));
            self.fail(lost);
        }
        let first = survivors.first().copied()?;
        self.publish_one(first, 500);
        let generation = self.release_hotfix(first, FRAGMENTS);
        self.advance_until(CONVERGE_TIMEOUT, Duration::from_millis(250), |world| {
            let states = survivors.iter().filter_map(|node| {
                let node = &world.nodes[*node];
                let agent = node.agent.as_ref()?;
                let live = node.live.get(CHANNEL).map(|(generation, _)| *generation);
                Some((live, agent.replica().root(), agent.delivered()))
            });
            let mut states: Vec<_> = states.collect();
            states.dedup();
            states.len() == 1 && states[0].0 == Some(generation)
        })
    }
}

impl Cost {
    /// Returns the total frames and bytes.
    #[must_use]
    pub fn total(&self) -> (f64, f64) {
        let sum = |all: (f64, f64), kind: &(&str, f64, f64)| (all.0 + kind.1, all.1 + kind.2);
        self.kinds.iter().fold((0.0, 0.0), sum)
    }
}

impl fmt::Display for Cost {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let kinds = self.kinds.iter().filter(|(_, _, bytes)| *bytes >= 1.0);
        for (name, frames, bytes) in kinds {
            writeln!(f, "    {name:<12} {frames:>8.2} frames {bytes:>10.0} B")?;
        }
        Ok(())
    }
}

impl fmt::Display for Spread {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let seconds = |time: Option<Duration>| match time {
            Some(time) => format!("{:.1} s", time.as_secs_f64()),
            None => "never".to_owned(),
        };
        writeln!(f, "{} nodes in three regions, seed {}", self.nodes, self.seed)?;
        writeln!(f, "membership complete after {}", seconds(self.join_time))?;
        let (frames, bytes) = self.idle.total();
        writeln!(f, "idle: {frames:.1} frames and {bytes:.0} B per second per node")?;
        write!(f, "{}", self.idle)?;
        for Wave { name, missed, latencies: [p50, p99, last], cost } in &self.waves {
            let (frames, bytes) = cost.total();
            let [p50, p99, last] = [p50, p99, last].map(|time| time.as_millis());
            write!(f, "{name}: p50 {p50} ms, p99 {p99} ms, last {last} ms, {missed} missed; ")?;
            writeln!(
                f,
                "a node sent {frames:.1} frames, {bytes:.0} B, the payload {:.2} times",
                cost.payloads
            )?;
            write!(f, "{cost}")?;
        }
        write!(f, "20 % of nodes failed: converged after {}", seconds(self.recovery_time))
    }
}
