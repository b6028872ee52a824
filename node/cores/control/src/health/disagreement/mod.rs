//! Settings on which hosts must agree, and do not.
//!
//! Controllers compare them periodically, and report the differences that last, so every node shows them without
//! any work per member. What a member does not report is unknown, and differs from nothing.

#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, BTreeSet};

use cairn_gossip::{NodeId, Time};
use cairn_types::health::{Code, Finding};
use cairn_types::text::name_list;

use super::notify::Outbox;
use crate::report::Report;
use crate::report::settings::{Disagreements, Subject};
pub use crate::report::settings::{Fingerprints, Setting};
use crate::timing::{DISAGREEMENT_GRACE, MISSING_WARNING_MS};

/// Maximum number of reported disagreements. Later subjects appear when earlier ones are resolved.
const REPORTED_MAX: usize = 16;
/// Maximum length of a cause. A longer one is cut.
const CAUSE_CHARS_MAX: usize = 600;

/// A controller's current knowledge of its fleet.
pub(crate) struct View<'a> {
    /// The reports of the live nodes, this node's first.
    pub(crate) reports: Vec<&'a Report>,
    /// The names of the controllers that are registered in etcd, and are not live members.
    pub(crate) absent: Vec<&'a String>,
    /// The outboxes whose sender is not a live member.
    pub(crate) orphans: &'a [Outbox],
    pub(crate) time_ms: u64,
}

#[derive(Debug, Default)]
pub(crate) struct Tracker {
    since: BTreeMap<Subject, Time>,
    pub(crate) lasting: Disagreements,
    /// The controllers whose lockout has lasted.
    pub(crate) locked_out: BTreeSet<NodeId>,
}

impl Tracker {
    pub(crate) fn is_locked_out(&self, name: &str) -> bool {
        self.lasting.contains_key(&Subject::LockedOut(name.to_owned()))
    }

    /// Compares the settings. Returns the outboxes in which to record that their webhook is missing, so that no
    /// restart prolongs the warning.
    pub(crate) fn observe(&mut self, view: &View<'_>, now: Time) -> Vec<Outbox> {
        let mut all = settings(&view.reports);
        all.extend(secrets(&view.reports).map(|cause| (Subject::Secrets, cause)));
        all.extend(locked_out(view));
        all.extend(missing_webhooks(view));
        self.since.retain(|subject, _| all.contains_key(subject));
        all.retain(|one, _| {
            now.since(*self.since.entry(one.clone()).or_insert(now)) >= DISAGREEMENT_GRACE
        });
        let missing = (view.orphans.iter())
            .filter(|one| all.contains_key(&Subject::MissingWebhook(one.webhook.clone())));
        let writes = missing.filter_map(|one| one.marked_missing(view.time_ms)).collect();
        self.lasting = (all.into_iter().take(REPORTED_MAX))
            .map(|(subject, cause)| (subject, cause.chars().take(CAUSE_CHARS_MAX).collect()))
            .collect();
        writes
    }
}

fn secrets(reports: &[&Report]) -> Option<String> {
    let mut groups = BTreeMap::<BTreeSet<&str>, Vec<&Report>>::new();
    for report in reports.iter().filter(|one| !one.secrets.is_empty()) {
        groups.entry(report.secrets.iter().map(String::as_str).collect()).or_default().push(report);
    }
    (groups.len() > 1).then(|| {
        let groups = groups.into_iter().map(|(secrets, hosts)| {
            format!("{} on {}", Vec::from_iter(secrets).join(" and "), names(&hosts))
        });
        format!("members accept different cluster secrets: {}", Vec::from_iter(groups).join("; "))
    })
}

fn settings(reports: &[&Report]) -> Disagreements {
    let known: Vec<_> = reports
        .iter()
        .filter_map(|one| Some((*one, one.controller.fingerprints.as_ref()?)))
        .collect();
    let all: BTreeSet<_> = known.iter().flat_map(|(_, one)| one.settings.keys()).collect();
    let compare = |setting: &Setting| {
        let (mut with, mut without) = (Vec::new(), Vec::new());
        let mut by_key = BTreeMap::<_, BTreeMap<_, Vec<_>>>::new();
        for &(report, Fingerprints { key, settings }) in &known {
            if let Some(value) = settings.get(setting) {
                with.push(report);
                by_key.entry(key).or_default().entry(value).or_default().push(report);
            } else {
                without.push(report);
            }
        }
        let difference = if without.is_empty() {
            let groups = by_key.values().find(|groups| groups.len() > 1)?;
            let hosts = BTreeSet::from_iter(groups.values().map(|hosts| names(hosts)));
            format!("has one definition on {}", Vec::from_iter(hosts).join(", and another on "))
        } else {
            format!("is defined on {}, but not on {}", names(&with), names(&without))
        };
        let cause = match setting {
            Setting::Webhook(name) => format!("webhook {name} {difference}"),
            Setting::Gate(name) => format!("gate {name} {difference}"),
        };
        Some((Subject::Setting(setting.clone()), cause))
    };
    all.into_iter().filter_map(compare).collect()
}

fn locked_out(View { reports, absent, .. }: &View<'_>) -> Disagreements {
    let one = |name: &&String| {
        let own = &reports.first()?.name;
        let cause =
            format!("controller {name} is registered in etcd, but has no gossip with {own}");
        Some((Subject::LockedOut((*name).clone()), cause))
    };
    absent.iter().filter_map(one).collect()
}

fn missing_webhooks(view: &View<'_>) -> Disagreements {
    let controllers: Vec<_> =
        view.reports.iter().copied().filter(|one| one.reachability.is_some()).collect();
    let is_missing = |outbox: &&Outbox| {
        let setting = Setting::Webhook(outbox.webhook.clone());
        let lacks = |one: &Fingerprints| !one.settings.contains_key(&setting);
        view.absent.is_empty()
            && controllers.iter().all(|one| one.controller.fingerprints.as_ref().is_some_and(lacks))
            && outbox.missing_ms.is_none_or(|at| at.abs_diff(view.time_ms) < MISSING_WARNING_MS)
    };
    let all = view.orphans.iter().filter(is_missing).map(|Outbox { webhook, .. }| {
        let hosts = names(&controllers);
        let cause = format!(
            "no live controller ({hosts}) has webhook {webhook} any more, so nothing is posted to it"
        );
        (Subject::MissingWebhook(webhook.clone()), cause)
    });
    all.collect()
}

fn names(reports: &[&Report]) -> String {
    let mut all: Vec<String> = reports.iter().map(|one| one.name.clone()).collect();
    all.sort();
    name_list(&all)
}

/// Returns one finding for each subject that some controller reports.
pub(crate) fn findings(reports: &[(NodeId, &Report)]) -> Vec<Finding> {
    let all: BTreeMap<_, _> =
        reports.iter().rev().flat_map(|(_, one)| &one.controller.disagreements).collect();
    let finding = |(subject, cause): (&Subject, &String)| match subject {
        Subject::Secrets => {
            Finding::new(Code::SecretsDiffer, cause, "copy the current cluster.key to every host")
        }
        Subject::LockedOut(name) => {
            let fix =
                "give both the same cluster.key, and check their gossip addresses and the firewall";
            Finding::new(Code::ControllerLockedOut, cause, fix).on_node(name)
        }
        Subject::MissingWebhook(name) => {
            let fix = format!(
                "add [webhooks.{name}] to every controller; if it was removed on purpose, this ends after a day"
            );
            Finding::new(Code::WebhookMissing, cause, fix)
        }
        Subject::Setting(_) => {
            let fix = "give every controller the same definition, and restart those that change";
            Finding::new(Code::SettingsDiffer, cause, fix)
        }
    };
    all.into_iter().map(finding).collect()
}
