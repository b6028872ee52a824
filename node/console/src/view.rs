//! The view model: a snapshot of one channel of a fleet.
//!
//! It is plain data, and the only source of fleet state for the page and the terminal view.

use std::collections::BTreeMap;

use cairn_types::traffic::Traffic;
use serde::Serialize;

/// Everything that is shown of a channel.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize)]
pub struct View {
    /// The agent that told it.
    pub agent: String,
    /// `<ruleset>/<name>`.
    pub channel: String,
    /// All channels of that agent.
    pub channels: Vec<String>,
    /// When it was so, in milliseconds since the Unix epoch.
    pub now_ms: u64,
    /// The first sentence.
    pub verdict: Verdict,
    /// What should be live.
    pub version: Option<String>,
    /// The newest generation, 0 before the first.
    pub generation: u64,
    /// Whether no new version is taken.
    pub frozen: bool,
    /// Whether the coordinator answers, who decides what is live.
    pub decides: bool,
    /// What `cairn rollback` would go back to.
    pub before: Option<String>,
    /// The release in steps that is under way.
    pub release: Option<Release>,
    /// Who serves what.
    pub fleet: Fleet,
    /// How fast the newest generation got round.
    pub spread: Option<Spread>,
    /// What somebody should look at, the worst first.
    pub troubles: Vec<Trouble>,
    /// Rules that are switched off.
    pub off: Vec<Off>,
    /// What can be switched off.
    pub rules: Vec<String>,
    /// What was live, newest first.
    pub history: Vec<Change>,
    /// What happened while somebody looked, newest first.
    pub news: Vec<News>,
    /// The games' own events.
    pub events: Events,
    /// What games have evaluated, fired and dropped in this generation.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub traffic: Option<Traffic>,
}

/// Cluster events, as the agent delivers them.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize)]
pub struct Events {
    /// Since it started.
    pub count: u64,
    /// In a second, lately.
    pub rate: u64,
}

/// How things are, and what to do.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize)]
pub struct Verdict {
    /// How bad it is.
    pub mood: Mood,
    /// One true sentence.
    pub sentence: String,
    /// What to do about it, or that nothing is to be done.
    pub todo: String,
    /// What one should know beside it.
    pub also: Vec<String>,
}

/// How bad things are, the worst last.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize)]
#[serde(rename_all = "lowercase")]
pub enum Mood {
    /// Nobody is needed.
    #[default]
    Well,
    /// Something is under way and ends by itself.
    Moving,
    /// Somebody should look.
    Look,
    /// Somebody should act.
    Act,
}

/// A version on its way through the fleet.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize)]
pub struct Release {
    /// What it brings.
    pub version: String,
    /// What the other nodes stay on.
    pub from: String,
    /// Whom each step adds.
    pub steps: Vec<String>,
    /// The step in force, from 1.
    pub step: usize,
    /// Nodes that the version is tried on.
    pub tried: usize,
    /// How long a step must hold.
    pub bake_ms: u64,
    /// For how long this one was seen to hold.
    pub held_ms: Option<u64>,
    /// Whether no further step is taken.
    pub paused: bool,
    /// Whether more nodes fail than may.
    pub fails: bool,
    /// What it waits for, or why it fails.
    pub detail: String,
    /// What must hold on each node.
    pub gates: Vec<String>,
    /// Whether an agent takes the next step and goes back by itself.
    pub moves_itself: bool,
}

/// The nodes of a channel.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize)]
pub struct Fleet {
    /// All of them, but for those that were stopped on purpose.
    pub nodes: usize,
    /// Those that serve what they should.
    pub settled: usize,
    /// Those that are about to.
    pub coming: usize,
    /// The versions that they serve: what should be live first, then the most frequent.
    pub versions: Vec<String>,
    /// By zone, in order of names.
    pub zones: Vec<Zone>,
}

/// Nodes that serve games of one place.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize)]
pub struct Zone {
    /// Empty for nodes without one.
    pub name: String,
    /// How many nodes.
    pub nodes: usize,
    /// How many serve each of the fleet's versions.
    pub serving: Vec<usize>,
    /// How many serve nothing, or are down.
    pub silent: usize,
    /// How many somebody should look at.
    pub unwell: usize,
    /// Within what time all of them had the newest generation.
    pub reached_ms: Option<u64>,
    /// Each of them, where there are few enough to be read.
    pub named: Vec<Node>,
}

/// One node.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct Node {
    /// For people.
    pub name: String,
    /// How it does.
    pub stage: Stage,
    /// The version that it serves.
    pub version: Option<String>,
}

/// How a node does, the best first.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize)]
#[serde(rename_all = "lowercase")]
pub enum Stage {
    /// It serves what it should.
    Serves,
    /// Its step of a release has not come.
    Outside,
    /// It is about to serve the newest generation.
    Coming,
    /// Something is wrong with it.
    Unwell,
    /// It does not pass the gates of a release.
    Fails,
    /// It is gone.
    Down,
}

/// How fast a generation got round, as far as somebody looked: each time is an upper bound.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize)]
pub struct Spread {
    /// The generation.
    pub generation: u64,
    /// Nodes that have it.
    pub reached: usize,
    /// Nodes that it is for.
    pub nodes: usize,
    /// Within what time half of them had it.
    pub half_ms: Option<u64>,
    /// 99 of 100.
    pub most_ms: Option<u64>,
    /// All.
    pub all_ms: Option<u64>,
    /// By zone: how many nodes were first seen to have it within each of [`SPANS_MS`], and how many later.
    pub arrivals: BTreeMap<String, Arrivals>,
}

/// The ends of the spans of time in which arrivals are counted.
pub const SPANS_MS: [u64; 5] = [500, 1_500, 3_000, 10_000, 30_000];

/// Nodes by the time that they took.
pub type Arrivals = [usize; SPANS_MS.len() + 1];

/// Something that somebody should look at.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize)]
pub struct Trouble {
    /// What is wrong.
    pub what: String,
    /// The nodes that it is about, as many as fit.
    pub who: Vec<Who>,
    /// How many there are; 0 when it is about none.
    pub count: usize,
    /// Since when it is so, as far as anybody looked.
    pub since_ms: u64,
    /// What to do about it.
    pub todo: String,
}

/// A node with what is wrong there.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize)]
pub struct Who {
    /// For people.
    pub name: String,
    /// With values.
    pub detail: String,
}

/// A rule or a fragment that is switched off.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize)]
pub struct Off {
    /// Its name.
    pub rule: String,
    /// Who did it.
    pub actor: String,
    /// Why.
    pub reason: String,
    /// When.
    pub at: When,
    /// When it is switched on again by itself.
    pub until: Option<When>,
    /// Nodes that obey.
    pub confirmed: usize,
    /// All nodes.
    pub nodes: usize,
    /// Some of those that do not yet.
    pub behind: Vec<String>,
}

/// One generation.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize)]
pub struct Change {
    /// Its number.
    pub generation: u64,
    /// What it made live.
    pub version: String,
    /// What was live before, when that was another version.
    pub before: Option<String>,
    /// In a release in steps: which one.
    pub step: Option<String>,
    /// Who asked for it.
    pub actor: String,
    /// Which program wrote it.
    pub writer: String,
    /// Why.
    pub reason: String,
    /// When.
    pub at: When,
    /// Past a coordinator that was down.
    pub break_glass: bool,
    /// Whether the channel was frozen by it, or still was.
    pub frozen: bool,
}

/// Something that was seen to happen.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize)]
pub struct News {
    /// When it was seen.
    pub at: When,
    /// What it was.
    pub text: String,
}

/// A moment.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize)]
pub struct When {
    /// In milliseconds since the Unix epoch.
    pub ms: u64,
    /// The same in UTC.
    pub utc: String,
}

impl Mood {
    /// What it is called.
    #[must_use]
    pub fn word(self) -> &'static str {
        match self {
            Mood::Well => "well",
            Mood::Moving => "under way",
            Mood::Look => "look",
            Mood::Act => "act",
        }
    }

    /// A sign that needs no colour.
    #[must_use]
    pub fn sign(self) -> &'static str {
        match self {
            Mood::Well => "✓",
            Mood::Moving => "↻",
            Mood::Look => "!",
            Mood::Act => "✗",
        }
    }
}

impl Stage {
    /// What a node in it does.
    #[must_use]
    pub fn word(self) -> &'static str {
        match self {
            Stage::Serves => "is up to date",
            Stage::Outside => "is waiting for its step",
            Stage::Coming => "is updating",
            Stage::Unwell => "is unhealthy",
            Stage::Fails => "is failing",
            Stage::Down => "is down",
        }
    }

    /// A sign that needs no colour.
    #[must_use]
    pub fn sign(self) -> &'static str {
        match self {
            Stage::Serves => "✓",
            Stage::Outside => "·",
            Stage::Coming => "↻",
            Stage::Unwell => "!",
            Stage::Fails => "✗",
            Stage::Down => "▾",
        }
    }
}

/// How long ago or how long something was, for people: the largest unit that says something.
#[must_use]
pub fn lasting(ms: u64) -> String {
    match ms {
        0..1_000 => format!("{ms} ms"),
        1_000..10_000 => format!("{:.1} s", ms as f64 / 1_000.0),
        10_000..120_000 => format!("{} s", ms / 1_000),
        120_000..7_200_000 => format!("{} min", ms / 60_000),
        7_200_000..172_800_000 => format!("{} h", ms / 3_600_000),
        _ => format!("{} days", ms / 86_400_000),
    }
}

/// How long ago, in steps that are coarse enough for a text that stands still.
#[must_use]
pub fn ago(ms: u64) -> String {
    match ms {
        0..60_000 => "just now".to_owned(),
        60_000..7_200_000 => format!("{} min ago", ms / 60_000),
        _ => format!("{} ago", lasting(ms)),
    }
}

/// A number as people read it.
#[must_use]
pub fn grouped(number: impl std::fmt::Display) -> String {
    let digits = number.to_string();
    let mut shown = String::new();
    for (index, digit) in digits.chars().enumerate() {
        if index > 0 && (digits.len() - index).is_multiple_of(3) {
            shown.push(',');
        }
        shown.push(digit);
    }
    shown
}
