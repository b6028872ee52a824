//! Measures propagation latency and per-node cost in a large fleet across three regions. It uses the
//! production configuration, with no faults until a fifth of the fleet fails at once.

use std::collections::BTreeMap;
use std::fmt;
use std::time::Duration;

use cairn_gossip::frame::KIND_NAMES;
use cairn_gossip::{Cursor, Event, Input, Level, Publish};

use super::chance::Chance;
use super::config::{Faults, SimConfig};
use super::coordinator::CHANNEL;
use super::network::Traffic;
use super::publisher::Publisher;
use super::world::{Happening, World};
use crate::history::Happened;

/// Everybody starts within so long, and has as long again to be a member.
const STARTS_WITHIN: Duration = Duration::from_secs(10);
const JOINS_WITHIN: Duration = Duration::from_secs(120);
/// What follows a piece of news is over by then.
const WAVE_LASTS: Duration = Duration::from_secs(3);
const IDLE_FOR: Duration = Duration::from_secs(20);
const AGREES_WITHIN: Duration = Duration::from_secs(120);
/// One node in so many is lost.
const LOST_ONE_IN: usize = 5;
/// Fragments of the version that is changed.
const PARTS: usize = 6;
/// Of a version only differences travel: no frame carries all of it.
const NOT_SENT: usize = usize::MAX;

/// A fleet that was measured.
#[derive(Clone, Debug)]
pub struct Spread {
    /// Which run.
    pub seed: u64,
    /// How many nodes.
    pub nodes: usize,
    /// From the last start until every node knew every other one; none when that took too long.
    pub joined: Option<Duration>,
    /// A second without news.
    pub idle: Cost,
    /// News of each kind, as it went.
    pub waves: Vec<Wave>,
    /// After a fifth of the nodes was lost at once, with an event and a release on their way: until the
    /// others had all of it and were equal. None when that took too long.
    pub agreed: Option<Duration>,
}

/// What something cost one node, on average.
#[derive(Clone, Debug, Default)]
pub struct Cost {
    /// Frames and bytes that it sent, by kind: the most bytes first.
    pub kinds: Vec<(&'static str, f64, f64)>,
    /// Frames that it sent with the payload.
    pub payloads: f64,
}

/// One kind of news.
#[derive(Clone, Debug)]
pub struct Wave {
    /// What.
    pub name: &'static str,
    /// How many nodes never had it.
    pub missed: usize,
    /// From where it began until it was durable at half of the nodes, at 99 % and at the last one.
    pub times: [Duration; 3],
    /// What one piece cost each node.
    pub cost: Cost,
}

/// Measures a fleet.
#[must_use]
pub fn spread(seed: u64, nodes: u32) -> Spread {
    let config = SimConfig { nodes, ..SimConfig::default() };
    let mut world = World::of(seed, &config, Faults::regions(), Chance::new(seed, 1));
    // Nobody publishes by himself.
    world.calm = true;
    world.publishers.resize_with(world.nodes.len(), Publisher::default);
    for node in 0..world.nodes.len() {
        let within = world.chance.duration((Duration::ZERO, STARTS_WITHIN));
        world.after(within, Happening::Restart { node });
    }
    world.pass(STARTS_WITHIN);
    let joined = world.until(JOINS_WITHIN, Duration::from_secs(2), |world| {
        world.nodes.iter().all(|node| {
            let members = node.agent.as_ref().map(|agent| agent.replica().members().len());
            members == Some(world.nodes.len())
        })
    });
    world.pass(IDLE_FOR);
    world.count_from(0);
    world.pass(IDLE_FOR);
    let idle = world.cost(IDLE_FOR.as_secs_f64());
    // Trees grow with the first news of each node.
    let origins: Vec<usize> = (0..5).map(|_| world.chance.below(world.nodes.len())).collect();
    let mut waves = Vec::new();
    for (name, bytes) in [
        ("first event of a node, 500 B", 500),
        ("next event, 500 B", 500),
        ("event of 16 KB", 16_000),
    ] {
        waves.push(
            world.wave(name, bytes, &idle, &origins, |world, node| world.tell_all(node, bytes)),
        );
    }
    // The first version has nothing in common with another one.
    let operator = [origins[0]; 3];
    for _ in 0..2 {
        world.hot_fix(operator[0], PARTS);
        world.pass(WAVE_LASTS);
    }
    waves.push(world.wave("changed weight", NOT_SENT, &idle, &operator, |world, node| {
        world.make_live_at_all(|world| world.hot_fix(node, PARTS))
    }));
    waves.push(world.wave("rollback", NOT_SENT, &idle, &operator, |world, node| {
        world.make_live_at_all(|world| world.go_back(node))
    }));
    let agreed = world.lose_some();
    Spread { seed, nodes: world.nodes.len(), joined, idle, waves, agreed }
}

impl World {
    /// Virtual time passes.
    fn pass(&mut self, by: Duration) {
        let end = self.now.plus(by);
        while self.queue.next_at().is_some_and(|at| at <= end) {
            self.step();
        }
        self.now = end;
    }

    /// Time passes until something holds, which is looked at every `step`. Returns how much.
    fn until(
        &mut self,
        within: Duration,
        step: Duration,
        holds: impl Fn(&World) -> bool,
    ) -> Option<Duration> {
        let began = self.now;
        while self.now.since(began) < within {
            self.pass(step);
            if holds(self) {
                return Some(self.now.since(began));
            }
        }
        None
    }

    fn count_from(&mut self, payload_bytes: usize) {
        self.network.traffic = Traffic::from(payload_bytes);
    }

    /// What was counted, for one node and one of so many pieces.
    fn cost(&self, pieces: f64) -> Cost {
        let shares = pieces * self.nodes.len() as f64;
        let Traffic { kinds, payloads, .. } = &self.network.traffic;
        let sent = KIND_NAMES.into_iter().zip(kinds).filter(|(_, (frames, _))| *frames > 0);
        let share = |(name, (frames, bytes)): (&'static str, &(u64, u64))| {
            (name, *frames as f64 / shares, *bytes as f64 / shares)
        };
        let mut kinds: Vec<_> = sent.map(share).collect();
        kinds.sort_by(|one, other| other.2.total_cmp(&one.2));
        Cost { kinds, payloads: *payloads as f64 / shares }
    }

    /// Lets a piece of news go out from each of some nodes, one after another.
    fn wave(
        &mut self,
        name: &'static str,
        payload_bytes: usize,
        idle: &Cost,
        from: &[usize],
        news: impl Fn(&mut World, usize) -> Vec<Duration>,
    ) -> Wave {
        self.count_from(payload_bytes);
        let (mut all, mut missed) = (Vec::new(), 0);
        for node in from {
            let reached = news(self, *node);
            missed += self.nodes.len().saturating_sub(reached.len());
            all.extend(reached);
        }
        all.sort_unstable();
        let at = |percent: usize| all.get((all.len() * percent / 100).min(all.len().max(1) - 1));
        let times = [50, 99, 100].map(|percent| at(percent).copied().unwrap_or_default());
        let mut cost = self.cost(from.len() as f64);
        for (name, frames, bytes) in &mut cost.kinds {
            if let Some((_, idle_frames, idle_bytes)) = idle.kinds.iter().find(|one| one.0 == *name)
            {
                *frames -= idle_frames * WAVE_LASTS.as_secs_f64();
                *bytes -= idle_bytes * WAVE_LASTS.as_secs_f64();
            }
        }
        Wave { name, missed, times, cost }
    }

    fn publish_one(&mut self, node: usize, payload_bytes: usize) {
        let payload = self.chance.bytes(payload_bytes).into();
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
            timeout: WAVE_LASTS,
            trace: None,
        };
        self.sightings = Some(BTreeMap::new());
        self.tell(node, Input::Publish(publish));
    }

    /// Publishes an event and returns when it was delivered, node by node.
    fn tell_all(&mut self, node: usize, payload_bytes: usize) -> Vec<Duration> {
        let began = self.now;
        self.publish_one(node, payload_bytes);
        self.pass(WAVE_LASTS);
        let seen = self.sightings.take().into_iter().flatten();
        seen.flat_map(|(_, times)| times).map(|at| at.since(began)).collect()
    }

    /// Makes a version live and returns when it was, node by node.
    fn make_live_at_all(&mut self, release: impl Fn(&mut World) -> u64) -> Vec<Duration> {
        let (began, before) = (self.now, self.history.entries().len());
        let expected = release(self);
        self.pass(WAVE_LASTS);
        let since = self.history.entries()[before..].iter();
        let active = since.filter(|entry| match &entry.happened {
            Happened::Activated { generation, .. } => *generation == expected,
            _ => false,
        });
        active.map(|entry| entry.at.since(began)).collect()
    }

    /// A fifth of the nodes is gone at once, and news begins at another one.
    fn lose_some(&mut self) -> Option<Duration> {
        let mut left: Vec<usize> = (0..self.nodes.len()).collect();
        for _ in 0..self.nodes.len() / LOST_ONE_IN {
            let lost = left.swap_remove(self.chance.below(left.len()));
            self.fail(lost);
        }
        let first = left.first().copied()?;
        self.publish_one(first, 500);
        let generation = self.hot_fix(first, PARTS);
        self.until(AGREES_WITHIN, Duration::from_millis(250), |world| {
            let states = left.iter().filter_map(|node| {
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
    /// All frames and bytes.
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
        let within = |time: Option<Duration>| match time {
            Some(time) => format!("{:.1} s", time.as_secs_f64()),
            None => "never".to_owned(),
        };
        writeln!(f, "{} nodes in three regions, seed {}", self.nodes, self.seed)?;
        writeln!(f, "all know each other after {}", within(self.joined))?;
        let (frames, bytes) = self.idle.total();
        writeln!(f, "idle: {frames:.1} frames and {bytes:.0} B a second and node")?;
        write!(f, "{}", self.idle)?;
        for Wave { name, missed, times: [half, most, last], cost } in &self.waves {
            let (frames, bytes) = cost.total();
            let [half, most, last] = [half, most, last].map(|time| time.as_millis());
            write!(f, "{name}: p50 {half} ms, p99 {most} ms, last {last} ms, {missed} missed; ")?;
            writeln!(
                f,
                "a node sent {frames:.1} frames, {bytes:.0} B, the payload {:.2} times",
                cost.payloads
            )?;
            write!(f, "{cost}")?;
        }
        write!(f, "a fifth lost at once: the others agree after {}", within(self.agreed))
    }
}
