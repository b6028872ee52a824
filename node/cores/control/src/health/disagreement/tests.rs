use cairn_gossip::Peer;

use super::*;
use crate::health::notify::{self, Notifier};
use crate::report::{ControllerReport, Reachability};

const NONE: [&str; 0] = [];

/// The controllers `n0` and `n1`, and an agent.
#[derive(Default)]
struct Fleet {
    reports: Vec<Report>,
    absent: Vec<String>,
    orphans: Vec<Outbox>,
    tracker: Tracker,
    time_ms: u64,
}

impl Fleet {
    fn new() -> Fleet {
        let report = |index| Report {
            name: format!("n{index}"),
            reachability: (index < 2).then(Reachability::default),
            controller: ControllerReport {
                fingerprints: (index < 2).then(Fingerprints::default),
                ..Default::default()
            },
            ..Report::default()
        };
        Fleet { reports: (0..3).map(report).collect(), ..Fleet::default() }
    }

    /// Returns the findings after this time, if two controllers report the same.
    fn after(&mut self, seconds: u64) -> Vec<String> {
        for _ in 0..seconds {
            self.time_ms += 1_000;
            let view = View {
                reports: self.reports.iter().collect(),
                absent: self.absent.iter().collect(),
                orphans: &self.orphans,
                time_ms: self.time_ms,
            };
            for written in self.tracker.observe(&view, Time(self.time_ms * 1_000_000)) {
                self.orphans = vec![Outbox::decode(&written.encode()).unwrap()];
            }
        }
        let report = Report {
            controller: ControllerReport {
                disagreements: self.tracker.lasting.clone(),
                ..Default::default()
            },
            ..Report::default()
        };
        let all = findings(&[0, 1].map(|id| (NodeId([id; 16]), &report)));
        all.iter().map(|one| format!("{}: {}", one.code, one.message)).collect()
    }
}

fn webhook(secret: Option<&str>, url: &str) -> Fingerprints {
    Fingerprints::new(secret.map(str::as_bytes), [(Setting::Webhook("ops".into()), url.into())])
}

fn notifier() -> Notifier {
    Notifier::new("ops".into(), Peer { node: NodeId([1; 16]), boot: 1 }, 0, Time::ZERO)
}

#[test]
fn the_accepted_secrets_are_compared_in_any_order() {
    let mut fleet = Fleet::new();
    fleet.reports[0].secrets = vec!["a".into(), "b".into()];
    fleet.reports[1].secrets = vec!["b".into(), "a".into()];
    assert_eq!(fleet.after(60), NONE);
    fleet.reports[0].secrets.pop();
    assert_eq!(
        fleet.after(40),
        ["secrets_differ: members accept different cluster secrets: a on n0; a and b on n1"]
    );
}

#[test]
fn controllers_differ_only_in_what_is_comparable() {
    let check = |other| {
        let mut fleet = Fleet::new();
        fleet.reports[0].controller.fingerprints = Some(webhook(Some("key"), "a"));
        fleet.reports[1].controller.fingerprints = other;
        fleet.after(40)
    };
    assert_eq!(check(None), NONE);
    for secret in [Some("key"), Some("new key"), None] {
        assert_eq!(check(Some(webhook(secret, "a"))), NONE);
    }
    assert_eq!(
        check(Some(webhook(Some("key"), "b"))),
        ["settings_differ: webhook ops has one definition on n0, and another on n1"]
    );
    assert_eq!(
        check(Some(Fingerprints::new(None, [(Setting::Gate("ops".into()), "a".into())]))),
        [
            "settings_differ: webhook ops is defined on n0, but not on n1",
            "settings_differ: gate ops is defined on n1, but not on n0"
        ]
    );
}

#[test]
fn a_guess_cannot_be_tested_without_the_secret() {
    assert_ne!(webhook(Some("key"), "a").settings, webhook(Some("other"), "a").settings);
    assert_eq!(webhook(None, "a"), webhook(None, "b"));
}

#[test]
fn a_controller_is_locked_out_once_no_restart_explains_it() {
    let mut fleet = Fleet::new();
    let line =
        "controller_locked_out: controller n3 is registered in etcd, but has no gossip with n0";
    for (seconds, expected) in [(25, &[][..]), (25, &[]), (40, &[line])] {
        fleet.absent.push("n3".into());
        assert_eq!(fleet.after(seconds), expected);
        fleet.absent.clear();
        assert_eq!(fleet.after(1), NONE);
    }
}

#[test]
fn a_webhook_is_not_missing_while_a_controller_may_have_it() {
    let changes: [fn(&mut Fleet); 3] = [
        |fleet| fleet.reports[1].controller.fingerprints = None,
        |fleet| fleet.reports[1].controller.fingerprints = Some(webhook(None, "a")),
        |fleet| fleet.absent.push("n3".into()),
    ];
    for change in changes {
        let mut fleet = Fleet { orphans: vec![notifier().outbox().clone()], ..Fleet::new() };
        change(&mut fleet);
        assert!(!fleet.after(60).concat().contains("webhook_missing"));
    }
}

#[test]
fn a_webhook_is_missing_for_a_day_after_each_removal() {
    let mut fleet = Fleet { orphans: vec![notifier().outbox().clone()], ..Fleet::new() };
    assert_eq!(fleet.after(25), NONE);
    for (hours, is_missing) in [(0, true), (23, true), (1, false)] {
        (fleet.tracker, fleet.time_ms) = (Tracker::default(), fleet.time_ms + hours * 3_600_000);
        assert_eq!(fleet.after(40).concat().starts_with("webhook_missing"), is_missing);
    }
    let mut restored = notifier();
    restored.on_stored(fleet.orphans.remove(0), fleet.time_ms);
    let view = notify::View { is_synchronized: true, is_sender_alive: false, has_outbox: true };
    fleet.orphans.extend(restored.poll(view, Time::ZERO).write);
    assert!(fleet.after(40).concat().starts_with("webhook_missing"));
}
