//! The `RulesetRelease` object as the API server stores it; `helm/cairn/crds` defines it.

use std::collections::BTreeMap;

use cairn_bridge::{Ledger, Origin, Request};
use cairn_gossip::RolloutStrategy;
use serde::{Deserialize, Deserializer, Serialize};
use serde_json::Value;

use super::strategy::RolloutSpec;

/// The field manager of the bridge's status updates.
pub(super) const MANAGER: &str = "cairn-bridge";
/// The annotation in which a rule set's chart lists the gates that it has rendered.
const GATES: &str = "cairn.rules/gates";
/// Condition type of an unhandled request. A new bridge reads the enqueue time from its transition time.
pub(super) const QUEUED: &str = "Queued";

/// The desired version of a channel.
#[derive(Clone, Debug, Deserialize)]
pub(super) struct RulesetRelease {
    pub(super) metadata: Metadata,
    /// The spec, or its parse error. An invalid object must not block the other objects.
    #[serde(default = "missing_spec", deserialize_with = "spec")]
    pub(super) spec: Result<Spec, InvalidSpec>,
    #[serde(default, deserialize_with = "status")]
    pub(super) status: Status,
}

/// A spec that this release cannot parse.
#[derive(Clone, Debug)]
pub(super) struct InvalidSpec {
    pub(super) error: String,
    spec: Value,
}

fn missing_spec() -> Result<Spec, InvalidSpec> {
    Err(InvalidSpec { error: "it has no spec".to_owned(), spec: Value::Null })
}

fn spec<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Result<Spec, InvalidSpec>, D::Error> {
    let spec = Value::deserialize(deserializer)?;
    Ok(Spec::deserialize(&spec).map_err(|error| InvalidSpec { error: error.to_string(), spec }))
}

/// The bridge owns the status, so it replaces one that does not parse.
fn status<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Status, D::Error> {
    Ok(serde_json::from_value(Value::deserialize(deserializer)?).unwrap_or_default())
}

#[derive(Clone, Debug, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(super) struct Metadata {
    pub(super) name: String,
    namespace: String,
    pub(super) uid: String,
    pub(super) generation: i64,
    pub(super) resource_version: String,
    deletion_timestamp: Option<String>,
    #[serde(default)]
    annotations: BTreeMap<String, String>,
    #[serde(default)]
    managed_fields: Vec<ManagedField>,
}

#[derive(Clone, Debug, Default, Deserialize)]
#[serde(default)]
struct ManagedField {
    /// A program, such as `helm` or `kubectl-patch`.
    manager: String,
    /// In RFC 3339, to the second.
    time: String,
}

#[derive(Clone, Debug, Deserialize)]
pub(super) struct Spec {
    /// `<ruleset>/<name>`.
    pub(super) channel: String,
    version: String,
    rollout: Option<RolloutSpec>,
    /// Whether the version may break triggers that running games use.
    #[serde(default, rename = "allowBreaking")]
    pub(super) allow_breaking: bool,
    #[serde(rename = "override")]
    overriding: Option<Override>,
}

/// A version that takes precedence over `spec.version`.
#[derive(Clone, Debug, Deserialize)]
struct Override {
    version: String,
    reason: String,
}

/// The status. It is sent as a merge patch, in which `None` removes a field.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub(super) struct Status {
    /// The generation that this status describes.
    pub(super) observed_generation: Option<i64>,
    /// The object's uid once that generation is handled.
    pub(super) observed_uid: Option<String>,
    pub(super) desired: Option<String>,
    /// An outdated CRD prunes it.
    #[serde(flatten)]
    pub(super) ledger: Ledger,
    pub(super) active: Option<usize>,
    pub(super) rejected: Option<usize>,
    pub(super) nodes: Option<usize>,
    pub(super) conditions: Vec<Condition>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(super) struct Condition {
    #[serde(rename = "type")]
    pub(super) kind: String,
    /// `True`, `False` or `Unknown`.
    pub(super) status: String,
    pub(super) observed_generation: Option<i64>,
    pub(super) reason: String,
    pub(super) message: String,
    /// In RFC 3339.
    pub(super) last_transition_time: String,
}

impl Spec {
    /// Returns the override's version if there is one, otherwise `spec.version`.
    pub(super) fn desired_version(&self) -> &str {
        self.overriding.as_ref().map_or(&self.version, |instead| &instead.version)
    }
}

impl RulesetRelease {
    pub(super) fn change_id(&self) -> (&str, i64) {
        (&self.metadata.uid, self.metadata.generation)
    }

    /// Whether a bridge has applied or dropped the current change.
    pub(super) fn is_handled(&self) -> bool {
        let (uid, generation) = self.change_id();
        self.status.observed_uid.as_deref() == Some(uid)
            && self.status.observed_generation == Some(generation)
    }

    /// Builds the request for `spec`. Unset gates default to the bridge's `policy`.
    pub(super) fn request(&self, spec: &Spec, policy: Option<&RolloutStrategy>) -> Request {
        let overriding = spec.overriding.as_ref().map(|one| (&*one.version, &*one.reason));
        let rendered = self.metadata.annotations.get(GATES).map_or("", String::as_str);
        let is_stalled = self.true_condition("Stalled").is_some();
        Request {
            was_refused: self
                .true_condition(QUEUED)
                .is_some_and(|queued| is_stalled || queued.reason == "NotPublished"),
            strategy: spec.rollout.as_ref().map(|strategy| strategy.resolve(policy, rendered)),
            ..Request::new(self.origin(), &spec.version, overriding)
        }
    }

    /// Returns the condition of type `kind` if it is true for the current generation.
    pub(super) fn true_condition(&self, kind: &str) -> Option<&Condition> {
        let generation = Some(self.metadata.generation);
        self.status.conditions.iter().find(|one| {
            one.kind == kind && one.status == "True" && one.observed_generation == generation
        })
    }

    /// Returns the stored ledger, with the current spec added.
    pub(super) fn ledger(&self) -> Ledger {
        let mut ledger = self.status.ledger.clone();
        if let Ok(spec) = &self.spec {
            ledger.record(&self.request(spec, None), &spec.channel);
        }
        ledger
    }

    pub(super) fn origin(&self) -> Origin {
        let Metadata { name, namespace, uid, generation, .. } = &self.metadata;
        Origin::new(namespace, name, *generation, uid)
    }

    /// Returns the requested channel and version, even if only a newer bridge can parse the rest of the spec.
    /// Returns `None` for a terminating object.
    pub(super) fn requested(&self) -> Option<(&str, &str)> {
        match &self.spec {
            _ if self.is_deleted() => None,
            Ok(spec) => Some((spec.channel.as_str(), spec.desired_version())),
            Err(InvalidSpec { spec, .. }) => {
                let version = spec["override"]["version"].as_str().or(spec["version"].as_str());
                spec["channel"].as_str().zip(version)
            }
        }
    }

    /// Returns whether the object is terminating: deleted, but held by a finalizer.
    pub(super) fn is_deleted(&self) -> bool {
        self.metadata.deletion_timestamp.is_some()
    }

    /// Returns the field manager that last changed the object, other than the bridge.
    pub(super) fn actor(&self) -> &str {
        let others = self.metadata.managed_fields.iter().filter(|by| by.manager != MANAGER);
        others.max_by_key(|by| &by.time).map_or("kubernetes", |by| &by.manager)
    }
}

#[cfg(test)]
pub(super) mod tests {
    use super::*;

    /// An object whose generation 7 is handled.
    pub(in super::super) fn object(overriding: &str) -> RulesetRelease {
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
    fn override_sets_version_and_reason() {
        for (overriding, version, reason) in [
            ("null", "1.4.2", "1.4.2 is asked for [games/rules 7 of 01234567]"),
            (
                r#"{"version":"1.4.1","reason":"drops twice"}"#,
                "1.4.1",
                "drops twice [games/rules 7 of 01234567]",
            ),
        ] {
            let object = object(overriding);
            let request = object.request(object.spec.as_ref().unwrap(), None);
            assert_eq!((&*request.version, &*request.reason), (version, reason));
            assert_eq!(
                (object.requested(), object.actor()),
                (Some(("h/p", version)), "kubectl-patch")
            );
        }
    }

    #[test]
    fn new_generation_or_uid_is_unhandled() {
        let mut known = object("null");
        assert!(known.is_handled());
        known.metadata.generation = 8;
        assert!(!known.is_handled());
        known.metadata.generation = 7;
        known.metadata.uid = "other".to_owned();
        assert!(!known.is_handled());
    }

    #[test]
    fn object_with_invalid_spec_still_parses() {
        assert!(object("7").spec.is_err());
        assert_eq!(object("7").requested(), Some(("h/p", "1.4.2")));
        assert_eq!(object(r#"{"version":"1.4.1"}"#).requested(), Some(("h/p", "1.4.1")));
    }
}
