//! The `RulesetRelease` object as the API server stores it; `helm/cairn/crds` defines it.

use serde::{Deserialize, Deserializer, Serialize};
use serde_json::Value;

/// Who writes our statuses, for the API server's own record of writers.
pub(super) const MANAGER: &str = "cairn-bridge";

/// Which version a channel is to serve.
#[derive(Clone, Debug, PartialEq, Eq, Deserialize)]
pub struct RulesetRelease {
    /// Name and history.
    pub metadata: Metadata,
    /// What is asked for.
    pub spec: Spec,
    /// How far that is, as a bridge said last.
    #[serde(default, deserialize_with = "said")]
    pub status: Status,
}

/// An object that this release cannot read. It stands still, and the others go on.
#[derive(Debug)]
pub(super) struct Unreadable {
    pub(super) metadata: Metadata,
    pub(super) status: Status,
    pub(super) reason: String,
}

/// A status is ours to write: one that does not read says nothing.
fn said<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Status, D::Error> {
    Ok(serde_json::from_value(Value::deserialize(deserializer)?).unwrap_or_default())
}

/// The parts of an object's metadata that matter here.
#[derive(Clone, Debug, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Metadata {
    /// Its name.
    pub name: String,
    /// Where it is.
    pub namespace: String,
    /// Another one for another object of the same name.
    pub uid: String,
    /// Grows with each change of [`Spec`].
    pub generation: i64,
    /// Changes with each change.
    pub resource_version: String,
    /// Who wrote what.
    #[serde(default)]
    pub managed_fields: Vec<Managed>,
}

/// Who wrote some fields last.
#[derive(Clone, Debug, PartialEq, Eq, Deserialize)]
pub struct Managed {
    /// A program, such as `helm` or `kubectl-patch`.
    #[serde(default)]
    pub manager: String,
    /// In RFC 3339, to the second.
    #[serde(default)]
    pub time: String,
}

/// What is asked for.
#[derive(Clone, Debug, PartialEq, Eq, Deserialize)]
pub struct Spec {
    /// `<ruleset>/<name>`.
    pub channel: String,
    /// A published version.
    pub version: String,
    /// How a version that was not live before goes through the channel; without it, at once.
    pub rollout: Option<Steps>,
    /// What counts in place of the version while it is there.
    #[serde(rename = "override")]
    pub overriding: Option<Override>,
}

/// A release in steps.
#[derive(Clone, Debug, PartialEq, Eq, Deserialize)]
pub struct Steps {
    /// As `cairn rollout --steps` takes them.
    pub steps: Vec<String>,
    /// How long each must hold, as `5m`.
    pub bake: String,
}

/// An emergency.
#[derive(Clone, Debug, PartialEq, Eq, Deserialize)]
pub struct Override {
    /// The version to serve.
    pub version: String,
    /// Why.
    pub reason: String,
}

/// How far it is. What is absent is left as it was.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct Status {
    /// The generation that was acted on last.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub observed_generation: Option<i64>,
    /// Of which object.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub observed_uid: Option<String>,
    /// The version that is asked for.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub desired: Option<String>,
    /// Nodes that serve it.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub active: Option<usize>,
    /// Nodes that refused it.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub rejected: Option<usize>,
    /// Nodes that are to serve it now.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub nodes: Option<usize>,
    /// `Ready`, and `Stalled` when only a person can help.
    pub conditions: Vec<Condition>,
}

/// One thing that can be waited for.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Condition {
    /// Which.
    #[serde(rename = "type")]
    pub kind: String,
    /// `True`, `False` or `Unknown`.
    pub status: String,
    /// The generation that it is about.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub observed_generation: Option<i64>,
    /// For programs.
    pub reason: String,
    /// For people.
    pub message: String,
    /// When the status became what it is, in RFC 3339.
    pub last_transition_time: String,
}

impl Unreadable {
    /// What can be said of an object that does not read, and why it does not.
    ///
    /// # Errors
    /// When not even its name reads.
    pub(super) fn of(object: &Value, reason: String) -> Result<Unreadable, serde_json::Error> {
        let status = serde_json::from_value(object["status"].clone()).unwrap_or_default();
        Ok(Unreadable { metadata: Metadata::deserialize(&object["metadata"])?, status, reason })
    }
}

impl RulesetRelease {
    /// What makes it another wish than before.
    pub fn change(&self) -> (&str, i64) {
        (&self.metadata.uid, self.metadata.generation)
    }

    /// Whether a bridge acted on this very wish.
    pub fn is_observed(&self) -> bool {
        let (uid, generation) = self.change();
        self.status.observed_uid.as_deref() == Some(uid)
            && self.status.observed_generation == Some(generation)
    }

    /// The version that it asks for now.
    pub fn wanted(&self) -> &str {
        self.spec.overriding.as_ref().map_or(&self.spec.version, |instead| &instead.version)
    }

    /// Why, for the record. It names the change, so that one change is never two releases.
    pub fn reason(&self) -> String {
        let Metadata { name, namespace, uid, generation, .. } = &self.metadata;
        let uid: String = uid.chars().take(8).collect();
        let why = match &self.spec.overriding {
            Some(instead) => instead.reason.clone(),
            None => format!("{} is asked for", self.spec.version),
        };
        format!("{why} [{namespace}/{name} {generation} of {uid}]")
    }

    /// The program that changed it last.
    pub fn actor(&self) -> &str {
        let others = self.metadata.managed_fields.iter().filter(|by| by.manager != MANAGER);
        others.max_by_key(|by| &by.time).map_or("kubernetes", |by| &by.manager)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn object(overriding: &str) -> RulesetRelease {
        let text = format!(
            r#"{{"metadata":{{"name":"rules","namespace":"games","uid":"0123456789","generation":7,
            "resourceVersion":"12","managedFields":[{{"manager":"kubectl-patch","time":"2026-01-02T00:00:00Z"}},
            {{"manager":"helm","time":"2026-01-01T00:00:00Z"}},
            {{"manager":"cairn-bridge","time":"2026-01-03T00:00:00Z"}}]}},
            "spec":{{"channel":"h/p","version":"1.4.2","override":{overriding}}},
            "status":{{"observedGeneration":7,"observedUid":"0123456789","later":true}}}}"#
        );
        serde_json::from_str(&text).unwrap()
    }

    #[test]
    fn an_override_counts_and_gives_its_reason() {
        let plain = object("null");
        assert_eq!((plain.wanted(), plain.actor()), ("1.4.2", "kubectl-patch"));
        assert_eq!(plain.reason(), "1.4.2 is asked for [games/rules 7 of 01234567]");
        let patched = object(r#"{"version":"1.4.1","reason":"drops twice"}"#);
        assert_eq!(patched.wanted(), "1.4.1");
        assert_eq!(patched.reason(), "drops twice [games/rules 7 of 01234567]");
    }

    #[test]
    fn a_wish_is_observed_until_the_object_or_its_generation_is_another() {
        let mut known = object("null");
        assert!(known.is_observed());
        known.metadata.generation = 8;
        assert!(!known.is_observed());
        known.metadata.generation = 7;
        known.metadata.uid = "other".to_owned();
        assert!(!known.is_observed());
    }
}
