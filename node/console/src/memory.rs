//! State derived from successive polls: a generation's propagation time, when each problem was first seen,
//! and the activity feed. No I/O.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use cairn_ruleset::value::instant_text;
use cairn_types::text::plural;

use crate::answers::Answers;
use crate::fleet::Placed;
use crate::problems::troubles;
use crate::view::{Events, News, SPANS_MS, Spread, Stage, Trouble, When};

/// What happened that is remembered; the oldest goes first.
const NEWS_MAX: usize = 40;
/// How long events are counted for their rate.
const EVENTS_PERIOD_MS: u64 = 2_000;
/// Nodes that one piece of news names.
const NAMED_MAX: usize = 5;

/// What was seen of one channel.
#[derive(Clone, Debug, Default)]
pub struct Memory {
    /// When it was last looked at.
    looked_ms: Option<u64>,
    generation: u64,
    /// When the newest generation was not there yet; none when nobody looked then.
    began_ms: Option<u64>,
    spread: Spread,
    reached: BTreeMap<String, u64>,
    /// Nodes that the newest generation was for when it came, and that were not seen to have it yet.
    awaited: BTreeSet<String>,
    /// Since when the step in force holds.
    holds_since: Option<u64>,
    first_seen: BTreeMap<String, u64>,
    stages: BTreeMap<String, Stage>,
    news: VecDeque<News>,
    /// When events were counted last, and what that came to.
    counted_ms: u64,
    events: Events,
}

impl Memory {
    /// Somebody looked, at `now_ms`, and saw these nodes at this generation; `what` tells how it came.
    pub fn look(&mut self, generation: u64, nodes: &[Placed], now_ms: u64, what: Option<String>) {
        let is_first = self.looked_ms.is_none();
        if generation != self.generation {
            self.began_ms = self.looked_ms;
            self.generation = generation;
            (self.spread, self.reached) = (Spread::default(), BTreeMap::new());
            self.awaited = nodes.iter().map(|node| node.id.clone()).collect();
            self.holds_since = None;
            if let Some(what) = what.filter(|_| !is_first) {
                self.tell(what, now_ms);
            }
        }
        self.time(nodes, now_ms);
        if !is_first {
            self.compare(nodes, now_ms);
        }
        self.stages = nodes.iter().map(|node| (node.id.clone(), node.stage)).collect();
        self.looked_ms = Some(now_ms);
    }

    /// Notes who has the newest generation by now.
    fn time(&mut self, nodes: &[Placed], now_ms: u64) {
        let counts = |node: &&Placed| matches!(node.stage, Stage::Serves | Stage::Coming);
        let (mut reached, mut all) = (0, 0);
        let mut zones: BTreeMap<&str, bool> = BTreeMap::new();
        for node in nodes.iter().filter(counts) {
            let has = node.stage == Stage::Serves;
            all += 1;
            reached += usize::from(has);
            *zones.entry(&node.zone).or_insert(true) &= has;
        }
        let generation = self.generation;
        self.spread = Spread { generation, reached, nodes: all, ..self.spread.clone() };
        let Some(began) = self.began_ms else { return };
        let took = now_ms.saturating_sub(began);
        let share = |part: usize| (reached > 0 && reached * 100 >= all * part).then_some(took);
        let spread = &mut self.spread;
        spread.half_ms = spread.half_ms.or(share(50));
        spread.most_ms = spread.most_ms.or(share(99));
        spread.all_ms = spread.all_ms.or(share(100));
        let span = SPANS_MS.partition_point(|end| *end < took);
        for node in nodes.iter().filter(|node| node.stage == Stage::Serves) {
            if self.awaited.remove(&node.id) {
                spread.arrivals.entry(node.zone.clone()).or_default()[span] += 1;
            }
        }
        for (zone, _) in zones.into_iter().filter(|(_, has)| *has) {
            self.reached.entry(zone.to_owned()).or_insert(took);
        }
    }

    /// Tells what became of nodes since the last look.
    fn compare(&mut self, nodes: &[Placed], now_ms: u64) {
        let mut told: BTreeMap<&str, Vec<&str>> = BTreeMap::new();
        for node in nodes {
            let is_bad = |stage: Stage| stage >= Stage::Unwell;
            let what = match (self.stages.get(&node.id), node.stage) {
                (None, _) => "joined",
                (Some(before), now) if *before == now => continue,
                (_, Stage::Down) => "went DOWN",
                (_, Stage::Fails) => "failed the rollout",
                (_, Stage::Unwell) => "became unhealthy",
                (Some(Stage::Down), _) => "came back up",
                (Some(before), _) if is_bad(*before) => "recovered",
                _ => continue,
            };
            told.entry(what).or_default().push(&node.name);
        }
        let told: Vec<String> = told
            .into_iter()
            .map(|(what, names)| match names.len() {
                0..=NAMED_MAX => format!("{} {what}", names.join(", ")),
                count => format!("{} {what}", plural(count, "node")),
            })
            .collect();
        told.into_iter().for_each(|text| self.tell(text, now_ms));
    }

    /// Remembers something that happened.
    pub fn tell(&mut self, text: String, now_ms: u64) {
        self.news.push_front(News { at: when(now_ms), text });
        self.news.truncate(NEWS_MAX);
    }

    /// For how long the step in force was seen to hold, when it does.
    pub fn held(&mut self, holds: bool, now_ms: u64) -> Option<u64> {
        self.holds_since = holds.then(|| self.holds_since.unwrap_or(now_ms));
        self.holds_since.map(|since| now_ms.saturating_sub(since))
    }

    /// What is wrong now, and since when that is seen; what is over is forgotten.
    pub fn troubles(&mut self, answers: &Answers, nodes: &[Placed], now_ms: u64) -> Vec<Trouble> {
        let mut seen = BTreeMap::new();
        let troubles = troubles(answers, nodes, |what| {
            let since = self.first_seen.get(what).copied().unwrap_or(now_ms);
            *seen.entry(what.to_owned()).or_insert(since)
        });
        self.first_seen = seen;
        troubles
    }

    /// How many events there were, and how many there are.
    pub fn events(&mut self, count: u64, now_ms: u64) -> Events {
        let passed_ms = now_ms.saturating_sub(self.counted_ms);
        if passed_ms >= EVENTS_PERIOD_MS {
            // An agent that started anew counts from nothing.
            let new = count.saturating_sub(self.events.count);
            let rate = if self.counted_ms > 0 { new * 1_000 / passed_ms } else { 0 };
            (self.events, self.counted_ms) = (Events { count, rate }, now_ms);
        }
        self.events.clone()
    }

    /// How fast the newest generation got round, once anybody has looked.
    #[must_use]
    pub fn spread(&self) -> Option<Spread> {
        (self.spread.nodes > 0 && self.began_ms.is_some()).then(|| self.spread.clone())
    }

    /// Within what time whole zones had it.
    #[must_use]
    pub fn reached(&self) -> &BTreeMap<String, u64> {
        &self.reached
    }

    /// What happened, newest first.
    #[must_use]
    pub fn news(&self) -> Vec<News> {
        self.news.iter().cloned().collect()
    }
}

/// A moment for people.
#[must_use]
pub fn when(ms: u64) -> When {
    When { ms, utc: instant_text(i64::try_from(ms).unwrap_or(i64::MAX)) }
}
