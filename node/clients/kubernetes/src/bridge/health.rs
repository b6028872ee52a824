//! Decides from the outcomes of the bridge's requests whether it is broken. It has no I/O and reads no clock.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use serde_json::Value;

/// Requests must fail for this long. It covers a restart of the API server and the backoff after it.
const GRACE: Duration = Duration::from_secs(30);
/// A status write that is not repeated within this time is no longer needed: another bridge has made it, or the
/// object is gone.
const WRITE_TTL: Duration = Duration::from_secs(40);
/// Leaves room for the fix in the text that an agent keeps.
const ERROR_CHARS_MAX: usize = 260;

/// The reason why a request failed, and its fix.
#[derive(Clone, Debug)]
pub(super) struct Fault {
    pub(super) error: String,
    pub(super) fix: &'static str,
}

impl Fault {
    pub(super) fn no_response() -> Fault {
        Fault {
            error: "the API server does not respond".to_owned(),
            fix: "check the API server and its etcd; `cairn rollback` works without Kubernetes",
        }
    }

    fn describe(&self, effect: &str) -> String {
        let error: String = self.error.chars().take(ERROR_CHARS_MAX).collect();
        format!("{effect}: {}; {}", error.replace(';', ","), self.fix)
    }
}

/// The outcome of a status write.
#[derive(Debug)]
pub(super) enum Write {
    Stored,
    /// It was stored without this field.
    Pruned(String),
    /// The object had changed. That proves the permission, but says nothing about the CRD.
    Overtaken,
    Failed(Fault),
}

#[derive(Debug)]
struct FailingWrite {
    first: Instant,
    last: Instant,
    fault: Fault,
}

/// The recent outcomes. Writes are keyed by object name, so that one object's success hides no other's failure.
#[derive(Debug)]
pub(super) struct Health {
    /// The time at which the last watch failed, or is due to end.
    watched_until: Instant,
    watch_fault: Fault,
    failing: BTreeMap<String, FailingWrite>,
    pruned: BTreeMap<String, (String, Instant)>,
}

impl Health {
    pub(super) fn new(now: Instant) -> Health {
        Health {
            watched_until: now,
            watch_fault: Fault::no_response(),
            failing: BTreeMap::new(),
            pruned: BTreeMap::new(),
        }
    }

    /// Records that the API server has accepted a watch, which it will end at `until`.
    pub(super) fn on_watch_opened(&mut self, until: Instant) {
        (self.watched_until, self.watch_fault) = (until, Fault::no_response());
    }

    pub(super) fn on_watch_failed(&mut self, fault: Fault, now: Instant) {
        (self.watched_until, self.watch_fault) = (self.watched_until.min(now), fault);
    }

    pub(super) fn on_write(&mut self, object: &str, write: Write, now: Instant) {
        self.expire(now);
        let first = self.failing.remove(object).map_or(now, |known| known.first);
        match write {
            Write::Stored => _ = self.pruned.remove(object),
            Write::Pruned(field) => _ = self.pruned.insert(object.to_owned(), (field, now)),
            Write::Overtaken => {}
            Write::Failed(fault) => {
                self.failing.insert(object.to_owned(), FailingWrite { first, last: now, fault });
            }
        }
    }

    /// Returns the most serious fault, as `cause; fix`.
    pub(super) fn fault(&mut self, now: Instant) -> Option<String> {
        self.expire(now);
        if now >= self.watched_until + GRACE {
            return Some(self.watch_fault.describe("it cannot watch its objects"));
        }
        if let Some(write) = self.failing.values().find(|one| one.last >= one.first + GRACE) {
            return Some(write.fault.describe("it cannot write an object's status"));
        }
        self.pruning(self.pruned.keys().next()?)
    }

    /// Describes the field that the last write of an object's status has lost, as `cause; fix`.
    pub(super) fn pruning(&self, object: &str) -> Option<String> {
        let (field, _) = self.pruned.get(object)?;
        let fault = Fault {
            error: format!("it lacks status.{field}"),
            fix: "apply the CRD of the cairn chart, which `helm show crds` prints",
        };
        Some(fault.describe("the CRD is outdated"))
    }

    fn expire(&mut self, now: Instant) {
        self.failing.retain(|_, write| now < write.last + WRITE_TTL);
        self.pruned.retain(|_, (_, at)| now < *at + WRITE_TTL);
    }
}

/// Returns the path of a field that was sent in a merge patch, but not stored.
pub(super) fn pruned_field(sent: &Value, stored: &Value) -> Option<String> {
    match sent {
        Value::Object(fields) => fields.iter().find_map(|(name, value)| match stored.get(name) {
            Some(stored) => Some(format!("{name}.{}", pruned_field(value, stored)?)),
            None => (!value.is_null()).then(|| name.clone()),
        }),
        Value::Array(items) => {
            items.iter().zip(stored.as_array()?).find_map(|(sent, kept)| pruned_field(sent, kept))
        }
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    const WATCH: Duration = Duration::from_secs(15);

    fn denied() -> Fault {
        Fault { error: "403".to_owned(), fix: "grant it" }
    }

    /// Calls `step` every five seconds. Returns the seconds at which a fault begins or ends.
    fn changes(step: impl Fn(&mut Health, u64, Instant)) -> Vec<u64> {
        let start = Instant::now();
        let (mut health, mut was_broken) = (Health::new(start), false);
        let has_changed = |second: &u64| {
            let now = start + Duration::from_secs(*second);
            step(&mut health, *second, now);
            let is_broken = health.fault(now).is_some();
            std::mem::replace(&mut was_broken, is_broken) != is_broken
        };
        (0..200).step_by(5).filter(has_changed).collect()
    }

    /// Like [`changes`], for the writes of one object while the watch and another object's writes succeed.
    fn write_changes(outcome: impl Fn(u64) -> Option<Write>) -> Vec<u64> {
        changes(|health, second, now| {
            health.on_watch_opened(now + WATCH);
            if let Some(write) = outcome(second) {
                health.on_write("a", write, now);
            }
            health.on_write("b", Write::Stored, now);
        })
    }

    #[test]
    fn lasting_watch_failure_is_a_fault_but_restarts_are_not() {
        let found = changes(|health, second, now| match second {
            10..40 | 45..75 | 100..150 => health.on_watch_failed(denied(), now),
            _ => health.on_watch_opened(now + WATCH),
        });
        assert_eq!(found, [130, 150]);
    }

    #[test]
    fn hung_server_is_a_fault_before_any_request_times_out() {
        let found = changes(|health, second, now| {
            if !(5..100).contains(&second) {
                health.on_watch_opened(now + WATCH);
            }
        });
        assert_eq!(found, [45, 100]);
        assert_eq!(changes(|_, _, _| {}), [30]);
    }

    #[test]
    fn failing_write_is_a_fault_until_it_succeeds_or_is_abandoned() {
        let fails = |second| (second <= 50).then(|| Write::Failed(denied()));
        assert_eq!(write_changes(|second| fails(second).or(Some(Write::Stored))), [30, 55]);
        assert_eq!(write_changes(|second| fails(second).or(Some(Write::Overtaken))), [30, 55]);
        assert_eq!(write_changes(fails), [30, 90]);
        let rarely = |second| (second % 60 < 10).then(|| Write::Failed(denied()));
        assert!(write_changes(rarely).is_empty());
    }

    #[test]
    fn outdated_crd_is_a_fault_until_a_write_is_complete_or_none_is_needed() {
        let prunes = |second| match second {
            10 | 35 | 60 => Some(Write::Pruned("specs".to_owned())),
            30 => Some(Write::Overtaken),
            _ => None,
        };
        assert_eq!(write_changes(prunes), [10, 100]);
        let repaired = |second| prunes(second).or((second == 80).then_some(Write::Stored));
        assert_eq!(write_changes(repaired), [10, 80]);
    }

    #[test]
    fn only_a_missing_value_counts_as_pruned() {
        let sent = json!({"nodes": null, "specs": [{"before": null, "live": false}]});
        let pruned = |stored| pruned_field(&sent, &stored);
        assert_eq!(pruned(json!({"specs": [{"live": false}], "newer": 1})), None);
        assert_eq!(pruned(json!({})).as_deref(), Some("specs"));
        assert_eq!(pruned(json!({"specs": [{}]})).as_deref(), Some("specs.live"));
    }

    #[test]
    fn long_error_keeps_its_fix() {
        let text = Fault { error: "é; ".repeat(500), ..denied() }.describe("it fails");
        assert_eq!(text.split_once("; ").unwrap().1, "grant it");
        assert!(text.chars().count() < 300);
    }
}
