//! A channel's timeline: what has happened in the last day, and what is scheduled for the next.

use serde::{Deserialize, Serialize};

/// How far a timeline reaches into the past, and into the future.
pub const REACH_MS: u64 = 86_400_000;

/// The response of `GET /v1/channels/…/timeline`. Times are in milliseconds since the Unix epoch.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Timeline {
    pub channel: String,
    pub now_ms: u64,
    /// The time since which findings and lost hosts are known; `None` at an agent that is no controller.
    pub findings_since_ms: Option<u64>,
    /// The versions that were live and that this agent does not store, so that their schedules are missing.
    pub unknown_versions: Vec<String>,
    /// The number of entries that exceed the limit. They are the furthest from `now_ms`.
    pub omitted: usize,
    /// Oldest first. An entry that began before the last day is included if it lasted into it.
    pub entries: Vec<Entry>,
}

/// Something that happens, begins or ends.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Entry {
    pub time_ms: u64,
    pub kind: Kind,
    /// The version, rule, timer, value or finding's code. It is the same in the entry for its end.
    pub subject: String,
    pub text: String,
    /// The end of what begins here: `now_ms` for an open finding, and at most a day later for a schedule.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub until_ms: Option<u64>,
    /// Whether it ends what an earlier entry began.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub ends: bool,
}

/// Entries of the same time are in this order, causes before effects.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Kind {
    Release,
    /// A step of a rollout, or another change that keeps the version.
    Step,
    Rollback,
    Kill,
    Timer,
    Value,
    Host,
    /// Also stands for a value from a newer agent.
    #[serde(other)]
    Finding,
}

impl Kind {
    pub fn name(self) -> &'static str {
        match self {
            Kind::Release => "release",
            Kind::Step => "step",
            Kind::Rollback => "rollback",
            Kind::Kill => "kill",
            Kind::Timer => "timer",
            Kind::Value => "value",
            Kind::Host => "host",
            Kind::Finding => "finding",
        }
    }
}

impl Timeline {
    /// Returns sentences on what the timeline cannot show.
    pub fn gaps(&self) -> Vec<String> {
        let findings = match self.findings_since_ms {
            Some(ms) if ms <= self.now_ms.saturating_sub(REACH_MS) => None,
            Some(ms) => Some(format!("findings and hosts are known since {}", time_text(ms))),
            None => Some("only controllers record kills, findings and hosts".to_owned()),
        };
        let versions = (!self.unknown_versions.is_empty()).then(|| {
            let names = crate::text::name_list(&self.unknown_versions);
            format!("the timers and scheduled values of {names} are missing: this agent does not store them")
        });
        let omitted =
            (self.omitted > 0).then(|| format!("{} distant entries are omitted", self.omitted));
        [findings, versions, omitted].into_iter().flatten().collect()
    }
}

/// Formats a time in UTC, to the second.
pub fn time_text(ms: u64) -> String {
    cairn_bundle::value::instant_text((ms - ms % 1_000).cast_signed()).replace(".000Z", "Z")
}
