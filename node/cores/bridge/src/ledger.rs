//! The record, in an object's status, of its recent specs.
//!
//! The channel's history names only the specs that have caused a directive. The ledger adds the others, such as one
//! that was refused, or one whose version a person has released.

use cairn_gossip::directive::{Cause, Reason};
use cairn_merkle::Digest;
use cairn_types::channels::Channel;
use serde::{Deserialize, Serialize};

use super::Request;

/// The number of specs that are kept, which is Helm's default for revisions.
const SPECS_MAX: usize = 10;
/// The length of [`Pin::id`].
const ID_CHARS: usize = 12;

/// A part of the status. It ignores the further fields that earlier releases wrote.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Ledger {
    /// Latest first. A generation that no bridge saw is missing.
    pub(super) specs: Vec<Entry>,
}

/// One generation of the object.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub(super) struct Entry {
    pub(super) generation: i64,
    pub(super) channel: String,
    /// `None` for a spec with an override.
    #[serde(skip_serializing_if = "Option::is_none")]
    version: Option<String>,
    /// Absent if a bridge or a CRD before 0.9 has recorded the override.
    #[serde(rename = "override", skip_serializing_if = "Option::is_none")]
    pin: Option<Pin>,
    /// The channel's generation when a bridge first compared it with this spec or a later one.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) seen_at: Option<u64>,
}

/// A spec's override.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
struct Pin {
    version: String,
    /// See [`override_id`].
    id: String,
    /// `spec.version`.
    held_back: String,
    /// Whether `spec.version` has changed since this override was set.
    outdated: bool,
}

impl Entry {
    /// Returns `spec.version`.
    pub(super) fn chart_version(&self) -> Option<&str> {
        self.version.as_deref().or(self.pin.as_ref().map(|pin| pin.held_back.as_str()))
    }

    /// Returns the override's version if there is one, and otherwise `spec.version`.
    pub(super) fn requested(&self) -> Option<&str> {
        self.version.as_deref().or(self.pin.as_ref().map(|pin| pin.version.as_str()))
    }

    pub(super) fn override_id(&self) -> Option<&str> {
        self.pin.as_ref().map(|pin| pin.id.as_str())
    }
}

impl Ledger {
    /// Records the object's current spec.
    pub fn record(&mut self, request: &Request, channel: &str) {
        let generation = request.origin.generation;
        // A status from a backup describes another object.
        if self.specs.first().is_some_and(|one| one.generation > generation) {
            self.specs.clear();
        }
        if self.specs.first().is_none_or(|one| one.generation < generation) {
            let version = (!request.is_override).then(|| request.version.clone());
            let channel = channel.to_owned();
            self.specs.insert(0, Entry { generation, channel, version, ..Entry::default() });
        }
        if request.is_override && self.specs[0].pin.is_none() {
            self.specs[0].pin = Some(self.pin(request));
        }
        if self.specs.len() > SPECS_MAX {
            self.specs.remove(self.oldest_edit().unwrap_or(SPECS_MAX));
        }
    }

    /// Returns the index of the oldest spec that only repeats its predecessor, other than the current one.
    fn oldest_edit(&self) -> Option<usize> {
        let key = |index: usize| {
            let one = &self.specs[index];
            (&one.channel, one.chart_version(), one.override_id())
        };
        (1..SPECS_MAX).rfind(|index| key(*index) == key(index + 1))
    }

    fn pin(&self, request: &Request) -> Pin {
        let version = request.version.clone();
        let text = match Reason::decode(&request.reason) {
            Some(Reason { cause: Cause::Text(text), .. }) => text,
            _ => "",
        };
        let held_back = request.held_back.clone().unwrap_or_else(|| version.clone());
        let last = self.specs.iter().skip(1).find(|one| one.chart_version().is_some());
        let outdated = last.is_some_and(|last| {
            last.chart_version() != Some(&held_back)
                || last.pin.as_ref().is_some_and(|pin| pin.version == version && pin.outdated)
        });
        Pin { id: override_id(&version, text), version, held_back, outdated }
    }

    /// Records that a bridge compares the current spec with the channel.
    pub fn mark_seen(&mut self, current: &Channel) {
        for entry in self.specs.iter_mut().filter(|one| one.channel == current.channel) {
            entry.seen_at.get_or_insert(current.generation);
        }
    }

    /// Returns the channel's generation when a bridge first compared it with the current spec.
    pub(super) fn seen_at(&self) -> Option<u64> {
        self.specs.first()?.seen_at
    }

    /// Returns a sentence if the override hides a version that was named after it was set.
    pub fn hidden_version(&self) -> Option<String> {
        let pin = self.specs.first()?.pin.as_ref()?;
        (pin.outdated && pin.held_back != pin.version)
            .then(|| format!("it names {}, but spec.override pins {}", pin.held_back, pin.version))
    }
}

/// Returns a digest of an override's version and reason.
pub(super) fn override_id(version: &str, reason: &str) -> String {
    let mut id = Digest::of(format!("{version} {reason}").as_bytes()).to_string();
    id.truncate(ID_CHARS);
    id
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::super::tests::request;
    use super::*;

    fn opened(golden: &str) -> Value {
        serde_json::to_value(serde_json::from_str::<Ledger>(golden).unwrap()).unwrap()
    }

    #[test]
    fn the_specs_of_earlier_releases_open() {
        let pin = json!({"version": "1.0.0", "id": "8e94eb5c60b9", "heldBack": "3.0.0", "outdated": true});
        let specs = json!([
            {"generation": 4, "channel": "h/p", "seenAt": 3, "override": pin},
            {"generation": 3, "channel": "h/p"},
            {"generation": 2, "channel": "h/p", "version": "2.0.0", "seenAt": 1},
        ]);
        assert_eq!(opened(include_str!("golden/ledger.json")), json!({"specs": specs}));
        assert_eq!(override_id("1.0.0", "drops twice"), pin["id"]);
        let later = opened(include_str!("golden/ledger-0.10.json"));
        let versions = later["specs"].as_array().unwrap().iter().map(|one| &one["version"]);
        assert!(versions.eq(["3.0.0", "2.0.0", "3.0.0", "2.0.0", "1.0.0"]), "{later}");
    }

    #[test]
    fn edits_are_dropped_before_versions() {
        let generations = |majors: &[u32]| {
            let mut ledger = Ledger::default();
            for (generation, major) in (1..).zip(majors) {
                ledger.record(&request(&format!("{major}.0.0"), generation), "h/p");
            }
            Vec::from_iter(ledger.specs.iter().map(|one| one.generation))
        };
        let edited = [1, 2, 2, 2, 2, 2, 2, 2, 2, 2, 2, 2];
        assert_eq!(generations(&edited), [12, 11, 10, 9, 8, 7, 6, 5, 2, 1]);
        assert_eq!(generations(&Vec::from_iter(1..=11)), Vec::from_iter((2..=11).rev()));
    }
}
