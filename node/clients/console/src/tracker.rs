//! State derived from successive polls: propagation times and activity. No I/O.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use cairn_ruleset::value::instant_text;
use cairn_types::text::plural;

use crate::fleet::NodeInfo;
use crate::view::{Activity, BUCKETS_MS, Events, NodeState, Propagation, Timestamp};

/// Maximum length of the activity feed. The oldest entry is evicted first.
pub(crate) const ACTIVITY_MAX: usize = 40;
/// After a longer gap between polls, the propagation of a new generation was not observed.
const POLL_GAP_MAX_MS: u64 = 10_000;
/// Sampling window for the event rate.
const EVENTS_PERIOD_MS: u64 = 2_000;
/// Maximum number of nodes named in one activity entry.
const NAMED_MAX: usize = 5;

/// State accumulated across polls of one channel.
#[derive(Clone, Debug, Default)]
pub struct Tracker {
    polled_ms: Option<u64>,
    generation: u64,
    /// Time of the last poll before the newest generation appeared; `None` if there was no such poll.
    began_ms: Option<u64>,
    propagation: Propagation,
    zone_times_ms: BTreeMap<String, u64>,
    /// Nodes that were present when the newest generation appeared and have not activated it yet.
    pending: BTreeSet<String>,
    /// Time at which the current step became healthy.
    healthy_since: Option<u64>,
    states: BTreeMap<String, NodeState>,
    activity: VecDeque<Activity>,
    /// Time at which `events` was last sampled.
    sampled_ms: u64,
    events: Events,
}

impl Tracker {
    /// Records a poll.
    pub fn observe(&mut self, generation: u64, nodes: &[NodeInfo], now_ms: u64) {
        let is_first = self.polled_ms.is_none();
        if generation != self.generation {
            self.began_ms =
                self.polled_ms.filter(|at| now_ms.saturating_sub(*at) <= POLL_GAP_MAX_MS);
            self.generation = generation;
            (self.propagation, self.zone_times_ms) = (Propagation::default(), BTreeMap::new());
            self.pending = nodes.iter().map(|node| node.id.clone()).collect();
            self.healthy_since = None;
        }
        self.record_arrivals(nodes, now_ms);
        if !is_first {
            self.record_transitions(nodes, now_ms);
        }
        self.states = nodes.iter().map(|node| (node.id.clone(), node.state)).collect();
        self.polled_ms = Some(now_ms);
    }

    /// Updates the propagation times of the newest generation.
    fn record_arrivals(&mut self, nodes: &[NodeInfo], now_ms: u64) {
        let counts = |node: &&NodeInfo| {
            matches!(node.state, NodeState::UpToDate | NodeState::Updating | NodeState::Pending)
        };
        let (mut reached, mut all) = (0, 0);
        let mut zones: BTreeMap<&str, bool> = BTreeMap::new();
        for node in nodes.iter().filter(counts) {
            let is_current = node.state == NodeState::UpToDate;
            all += 1;
            reached += usize::from(is_current);
            *zones.entry(&node.zone).or_insert(true) &= is_current;
        }
        let generation = self.generation;
        self.propagation =
            Propagation { generation, reached, nodes: all, ..self.propagation.clone() };
        let Some(began) = self.began_ms else { return };
        let took = now_ms.saturating_sub(began);
        let share = |part: usize| (reached > 0 && reached * 100 >= all * part).then_some(took);
        let propagation = &mut self.propagation;
        propagation.half_ms = propagation.half_ms.or(share(50));
        propagation.most_ms = propagation.most_ms.or(share(99));
        propagation.all_ms = propagation.all_ms.or(share(100));
        let bucket = BUCKETS_MS.partition_point(|end| *end < took);
        for node in nodes.iter().filter(|node| node.state == NodeState::UpToDate) {
            if self.pending.remove(&node.id) {
                propagation.arrivals.entry(node.zone.clone()).or_default()[bucket] += 1;
            }
        }
        for (zone, _) in zones.into_iter().filter(|(_, is_current)| *is_current) {
            self.zone_times_ms.entry(zone.to_owned()).or_insert(took);
        }
    }

    /// Adds node state changes since the last poll to the activity feed.
    fn record_transitions(&mut self, nodes: &[NodeInfo], now_ms: u64) {
        let mut transitions: BTreeMap<&str, Vec<&str>> = BTreeMap::new();
        for node in nodes {
            let is_bad = |state: NodeState| state >= NodeState::Unhealthy;
            let description = match (self.states.get(&node.id), node.state) {
                (None, _) => "joined",
                (Some(before), now) if *before == now => continue,
                (_, NodeState::Down) => "went DOWN",
                (_, NodeState::Failing) => "failed the rollout",
                (_, NodeState::Unhealthy) => "became unhealthy",
                (Some(NodeState::Down), _) => "came back up",
                (Some(before), _) if is_bad(*before) => "recovered",
                _ => continue,
            };
            transitions.entry(description).or_default().push(&node.name);
        }
        let transitions: Vec<String> = transitions
            .into_iter()
            .map(|(description, names)| match names.len() {
                0..=NAMED_MAX => format!("{} {description}", names.join(", ")),
                count => format!("{} {description}", plural(count, "node")),
            })
            .collect();
        transitions.into_iter().for_each(|text| self.push_activity(text, now_ms));
    }

    pub fn push_activity(&mut self, text: String, now_ms: u64) {
        self.activity.push_front(Activity { at: timestamp(now_ms), text });
        self.activity.truncate(ACTIVITY_MAX);
    }

    /// Returns the time for which the current step has been healthy, or `None` if it is not healthy.
    pub fn healthy_for(&mut self, is_healthy: bool, now_ms: u64) -> Option<u64> {
        self.healthy_since = is_healthy.then(|| self.healthy_since.unwrap_or(now_ms));
        self.healthy_since.map(|since| now_ms.saturating_sub(since))
    }

    /// Samples the event counter and returns the total and the rate.
    pub fn events(&mut self, count: u64, now_ms: u64) -> Events {
        let passed_ms = now_ms.saturating_sub(self.sampled_ms);
        if passed_ms >= EVENTS_PERIOD_MS {
            // The counter resets when the agent restarts.
            let new = count.saturating_sub(self.events.count);
            let rate = if self.sampled_ms > 0 { new * 1_000 / passed_ms } else { 0 };
            (self.events, self.sampled_ms) = (Events { count, rate }, now_ms);
        }
        self.events.clone()
    }

    /// Returns the newest generation's propagation times, if polling began before that generation.
    #[must_use]
    pub fn propagation(&self) -> Option<Propagation> {
        (self.propagation.nodes > 0 && self.began_ms.is_some()).then(|| self.propagation.clone())
    }

    /// Returns each zone's propagation time in milliseconds.
    #[must_use]
    pub fn zone_times_ms(&self) -> &BTreeMap<String, u64> {
        &self.zone_times_ms
    }

    /// Returns the nodes' changes of state, newest first.
    #[must_use]
    pub fn activity(&self) -> Vec<Activity> {
        self.activity.iter().cloned().collect()
    }
}

#[must_use]
pub fn timestamp(ms: u64) -> Timestamp {
    Timestamp { ms, utc: instant_text(i64::try_from(ms).unwrap_or(i64::MAX)) }
}
