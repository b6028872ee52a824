//! Tests of the bridge's decisions over sequences of real directives.

use std::time::Duration;

use cairn_gossip::rollout::RolloutAction;
use cairn_merkle::Digest;
use cairn_types::channels::Step;

use super::tests::{request, site, status};
use super::*;
use cairn_control::command::{self, Author, ROLLOUT, fixture, plan};

fn version(major: u8) -> BundleRef {
    BundleRef { digest: Digest([major; 32]), version: format!("{major}.0.0"), envelope_bytes: 1 }
}

fn strategy() -> RolloutStrategy {
    plan::strategy(Vec::new(), Duration::ZERO).unwrap()
}

fn staged(major: u8) -> Request {
    Request { strategy: Some(Ok(strategy())), ..request(&version(major).version, major.into()) }
}

#[derive(Default)]
struct Incident {
    channel: fixture::History,
    history: Vec<Step>,
}

impl Incident {
    fn after(releases: impl IntoIterator<Item = u8>) -> Incident {
        let mut incident = Incident::default();
        for major in releases {
            incident.apply(&request(&version(major).version, major.into()), major);
        }
        incident
    }

    fn current(&self) -> Channel {
        Channel { channel: "h/p".to_owned(), ..self.channel.current() }
    }

    fn write(&mut self, change: &Change, author: &Author) {
        self.channel.push(&change.directive(&self.current(), author, None).unwrap());
        self.history.insert(0, self.current().chain.remove(0));
    }

    fn apply(&mut self, request: &Request, major: u8) {
        let change = request.change(&self.current(), &status(""), version(major), None, 0);
        let change = change.unwrap().unwrap();
        self.write(&change, &site().author(&change, "helm", request, 0));
    }

    fn run_command(&mut self, command: impl Fn(&Channel) -> Result<Change, Failure>) {
        // An operator may quote the reason of an object.
        let author = Author { actor: "ana".to_owned(), reason: staged(2).reason, time_ms: 0 };
        self.write(&command(&self.current()).unwrap(), &author);
    }

    fn leader_step(&mut self, action: RolloutAction) {
        self.channel.leader_step(action);
        self.history.insert(0, self.current().chain.remove(0));
    }

    fn withdrawal(&self, site: &Site, requested: Option<(&str, &str)>) -> Option<(Change, Author)> {
        site.withdrawal(
            &self.current(),
            &site.initiator(&self.current(), &self.history)?,
            requested,
            0,
        )
    }
}

#[test]
fn unrequested_rollout_is_withdrawn_at_any_step() {
    let mut incident = Incident::after([1]);
    incident.apply(&staged(2), 2);
    let restarted = Site::new("east", "games");
    let moves: [fn(&mut Incident); 6] = [
        |_| (),
        |incident| incident.leader_step(RolloutAction::Advance),
        |incident| incident.run_command(|current| command::promote(current, false)),
        |incident| incident.leader_step(RolloutAction::Advance),
        |incident| incident.run_command(|current| command::pause(current, true)),
        |incident| incident.run_command(|current| command::freeze(current, true)),
    ];
    for next in moves {
        next(&mut incident);
        assert!(incident.withdrawal(&restarted, Some(("h/p", "2.0.0"))).is_none());
        for requested in [None, Some(("h/p", "9.0.0")), Some(("h/staging", "2.0.0"))] {
            assert_eq!(incident.withdrawal(&restarted, requested).unwrap().0.target, version(1));
        }
    }
    let (change, author) = incident.withdrawal(&restarted, None).unwrap();
    assert_eq!(author.reason, "2.0.0 is no longer requested [games/rules 2 of 01234567]");
    incident.write(&change, &author);
    let current = incident.current();
    assert!(
        current.frozen && current.rollout.is_none() && current.quarantined.is_empty(),
        "{current:?}"
    );
    assert!(incident.withdrawal(&restarted, None).is_none());
    assert!(
        !request("2.0.0", 4).is_recorded(&restarted, &current, true, None),
        "requested again meanwhile"
    );
}

#[test]
fn bridge_does_not_retry_a_rollback_without_quarantine() {
    let mut incident = Incident::after([1]);
    incident.apply(&staged(2), 2);
    incident.leader_step(RolloutAction::Withdraw);
    let current = incident.current();
    assert_eq!((current.version.as_deref(), &current.quarantined[..]), (Some("1.0.0"), &[][..]));
    assert!(staged(2).is_recorded(&site(), &current, true, None));
}

#[test]
fn bridge_withdraws_only_running_rollouts_of_its_site() {
    let mut incident = Incident::after([1]);
    incident.apply(&staged(2), 2);
    assert_eq!(incident.history[0].actor, "helm (cluster east)");
    for other in [Site::new("west", "games"), Site::new("east", "tests")] {
        assert!(incident.withdrawal(&other, None).is_none());
        assert!(request("1.0.0", 1).is_recorded(&other, &incident.current(), true, None));
    }
    incident.history[0].actor = "helm".to_owned();
    let (change, author) = incident.withdrawal(&site(), None).expect("matched by uid");
    incident.write(&change, &author);

    incident.run_command(|current| {
        let rollout = plan::rollout(current, &status(""), &version(2), strategy(), 0)?;
        Ok(Change { rollout: Some(rollout), ..Change::to(version(2), ROLLOUT) })
    });
    incident.leader_step(RolloutAction::Advance);
    assert!(incident.withdrawal(&site(), None).is_none(), "started by an operator");
    incident.history.drain(1..3);
    assert!(incident.withdrawal(&site(), None).is_none(), "a gap in the history");

    incident.apply(&staged(3), 3);
    incident.run_command(|current| command::promote(current, true));
    assert!(incident.withdrawal(&site(), None).is_none(), "finished");
}

#[test]
fn an_abandoned_version_is_a_release_and_does_not_pass_a_freeze() {
    let mut incident = Incident::after([1, 2, 3, 2]);
    let again = staged(3).change(&incident.current(), &status(""), version(3), None, 0);
    assert!(again.unwrap().unwrap().rollout.is_some());
    incident.run_command(|current| command::freeze(current, true));
    for (major, is_override) in [(3, false), (3, true), (4, true)] {
        let request = Request { is_override, ..staged(major) };
        let refused = request.change(&incident.current(), &status(""), version(major), None, 0);
        assert_eq!(refused.unwrap_err().reason, "Frozen");
    }
    incident.apply(&staged(1), 1);
    assert!(incident.current().frozen && incident.current().rollout.is_none());
}

#[test]
fn a_distant_rollback_is_immediate_despite_a_policy() {
    let current = Incident::after(1..=12).current();
    let change = staged(1).change(&current, &status(""), version(1), Some(strategy()), 0);
    assert_eq!(change.unwrap().unwrap().rollout, None);
}

#[test]
fn status_names_live_version_rollback_command_and_override() {
    let mut incident = Incident::after([1]);
    incident.apply(&staged(2), 2);
    incident.leader_step(RolloutAction::RollBack);
    incident.apply(&request("3.0.0", 3), 3);
    let current = incident.current();
    let explained = |one: Request| {
        one.explain(report((&current, &[]), &status(""), &one.version), &current, &status(""))
    };
    let message = explained(staged(2)).message;
    for part in [
        "3.0.0 is live",
        "`helm upgrade rules CHART --version 3.0.0 --namespace games --reset-values --set channel=h/p`",
        "`cairn rollback --from 3.0.0 --channel h/p --reason TEXT` returns to 1.0.0",
    ] {
        assert!(message.contains(part), "{message}");
    }
    for (chart, is_held) in [("4.0.0", true), ("3.0.0", false)] {
        let report = explained(Request::new(staged(4).origin, chart, Some(("3.0.0", "incident"))));
        assert_eq!(report.message.contains("spec.override holds back"), is_held, "{report:?}");
    }
}

#[test]
fn a_request_for_the_live_version_is_recorded_only_after_a_restore() {
    for restored in [false, true] {
        let current = Channel { restored, frozen: true, ..Incident::after([1, 2]).current() };
        let change =
            staged(2).change(&current, &status(""), version(2), Some(strategy()), 0).unwrap();
        assert_eq!(change.map(|change| change.rollout), restored.then_some(None));
    }
}

/// Runs a script, and returns the live version's major number. A digit is a spec that names that version, and
/// `o` makes the next one an override. `r` makes it `cairn rollout` instead, and `q` is `cairn rollback`.
/// After `s`, the bridge writes only the spec's status, and after `w` only its directive.
fn live_after(script: &str) -> u8 {
    let (mut incident, mut ledger, mut prefix) = (Incident::default(), Ledger::default(), ' ');
    let mut generation = 0;
    for step in script.chars() {
        let (current, major) = (incident.current(), step.to_digit(10).unwrap_or(0) as u8);
        match (std::mem::replace(&mut prefix, step), step) {
            (_, 'o' | 'r' | 's' | 'w') => {}
            (_, 'q') => incident
                .run_command(|one| Ok(Change::to(command::previous(one)?, command::ROLLBACK))),
            ('r', _) => incident.run_command(|_| Ok(Change::to(version(major), ROLLOUT))),
            (prefix, _) => {
                generation += 1;
                let request = Request {
                    is_override: prefix == 'o',
                    ..request(&version(major).version, generation)
                };
                let mut site = site();
                site.observe(&request.origin);
                let mut next = ledger.clone();
                next.record(&request, "h/p", None, None);
                next.learn(&request.origin, &current, &incident.history);
                let change = match next.action(&current, &incident.history).unwrap() {
                    Action::Apply => request
                        .change(&current, &status(""), version(major), None, 0)
                        .ok()
                        .flatten(),
                    Action::Undo { change, .. } => Some(*change),
                    Action::Stay => None,
                };
                if prefix != 'w' {
                    ledger = next;
                }
                if let Some(change) = change.filter(|_| prefix != 's') {
                    incident.write(&change, &site.author(&change, "helm", &request, 0));
                }
            }
        }
    }
    incident.current().digest.unwrap().0[0]
}

#[test]
fn a_return_to_a_quarantined_version_undoes_only_the_objects_latest_release() {
    let cases = [
        ("12q32", 1),
        ("12q332", 1),
        ("123q43", 2),
        ("12q3q242", 1),
        // An old pipeline, and self-heal after a hotfix.
        ("12q342", 4),
        ("12qr32", 3),
        ("12qo32", 3),
        // A second rollback, and a return from a version that an operator has chosen since.
        ("12q322", 1),
        ("12q32r32", 3),
        ("12q3r4q2", 3),
        ("123q23", 2),
    ];
    for (script, expected) in cases {
        assert_eq!(live_after(script), expected, "{script}");
    }
}

#[test]
fn a_return_survives_lost_writes() {
    let cases = [
        // The status is lost, or an outdated CRD stores none.
        ("1r2w31", 2),
        ("12w31", 1),
        ("w1w2qw3w2", 1),
        ("w1r2w3qw1", 2),
        // A rollback was never written, and the object returns to it.
        ("12s1s31", 1),
        ("12s131", 1),
        ("1r2s3s1s41", 2),
    ];
    for (script, expected) in cases {
        assert_eq!(live_after(script), expected, "{script}");
    }
}

#[test]
fn a_return_rolls_back_a_version_that_the_object_had_adopted() {
    assert_eq!(live_after("1r221"), 1);
}

#[test]
fn a_return_from_another_channel_keeps_a_hotfix() {
    let mut incident = Incident::after([1]);
    incident.run_command(|_| Ok(Change::to(version(2), ROLLOUT)));
    let mut ledger = Ledger::default();
    for (generation, channel) in [(1, "h/p"), (2, "h/typo"), (3, "h/p")] {
        ledger.record(&request("1.0.0", generation), channel, None, None);
    }
    assert_eq!(ledger.action(&incident.current(), &incident.history), Ok(Action::Stay));
}

/// Returns the ledger after specs with these versions and Helm revisions.
fn ledger_of(specs: [(u8, Option<u32>); 3]) -> Ledger {
    let mut ledger = Ledger::default();
    for (generation, (major, revision)) in (2..).zip(specs) {
        ledger.record(&request(&version(major).version, generation), "h/p", revision, None);
    }
    ledger
}

#[test]
fn only_a_change_to_an_earlier_revision_proves_a_helm_rollback() {
    let current = Incident::after([1]).current();
    for (revisions, expected) in [
        ([Some(2), Some(3), Some(2)], Action::Stay),
        ([Some(2), None, Some(2)], Action::Stay),
        ([Some(2), Some(3), Some(4)], Action::Apply),
        ([Some(1), Some(1), Some(1)], Action::Apply),
        ([None, Some(3), None], Action::Apply),
    ] {
        let ledger = ledger_of([(2, revisions[0]), (3, revisions[1]), (2, revisions[2])]);
        assert_eq!(ledger.action(&current, &[]), Ok(expected), "{revisions:?}");
    }
}

#[test]
fn an_approval_is_the_release_of_the_spec_that_waited_for_it() {
    for (needs_approval, has_waited) in [(false, true), (true, false), (true, true)] {
        let (mut incident, mut ledger) = (Incident::after([1]), Ledger::default());
        let before = incident.current();
        incident.run_command(|_| Ok(Change::to(version(3), ROLLOUT)));
        let current = Channel { needs_approval, ..incident.current() };
        ledger.import(3, "h/p", &["3.0.0".to_owned(), "2.0.0".to_owned()]);
        ledger.learn(&staged(3).origin, if has_waited { &before } else { &current }, &[]);
        ledger.record(&request("2.0.0", 4), "h/p", None, None);
        assert!(ledger.action(&current, &[]).unwrap_err().is_tentative);
        ledger.learn(&staged(4).origin, &current, &incident.history);
        let action = ledger.action(&current, &incident.history).unwrap();
        assert_eq!(matches!(action, Action::Undo { .. }), needs_approval && has_waited);
    }
}

#[test]
fn a_helm_rollback_of_values_keeps_a_hotfix() {
    let mut incident = Incident::after([1]);
    incident.run_command(|_| Ok(Change::to(version(2), ROLLOUT)));
    let ledger = ledger_of([(1, Some(2)), (1, Some(3)), (1, Some(2))]);
    assert_eq!(ledger.action(&incident.current(), &incident.history), Ok(Action::Stay));
}

#[test]
fn the_status_says_that_the_hosts_are_back_only_when_they_are() {
    let mut incident = Incident::default();
    incident.apply(&request("2.0.0", 1), 2);
    incident.apply(&request("3.0.0", 3), 3);
    let (back, undo) = (request("9.0.0", 5), Change::to(version(2), WRITER));
    incident.write(&undo, &site().author(&undo, "helm", &back, 0));
    let (current, mut ledger) = (incident.current(), ledger_of([(9, None), (3, None), (3, None)]));
    ledger.record(&back, "h/p", None, None);
    ledger.learn(&back.origin, &current, &incident.history);
    let mut fleet = Status { members: Vec::new(), ..status("") };
    for (serves, reason) in [(3, "Converging"), (2, "Superseded")] {
        let node = &mut fleet.channels[0];
        (node.generation, node.active_generation) = (3, 3);
        node.active_digest = Some(version(serves).digest);
        let report = ledger.explain(
            report((&current, &[]), &fleet, "9.0.0"),
            &back,
            (&current, &incident.history),
            &fleet,
        );
        assert_eq!((report.reason, report.message.contains("are back")), (reason, serves == 2));
    }
}

#[test]
fn a_return_reports_a_withdrawal_that_has_overtaken_it() {
    let (mut incident, mut ledger) = (Incident::after([1]), Ledger::default());
    ledger.record(&request("9.0.0", 2), "h/p", Some(2), None);
    ledger.record(&staged(3), "h/p", Some(3), None);
    incident.apply(&staged(3), 3);
    let (change, author) = incident.withdrawal(&site(), Some(("h/p", "9.0.0"))).unwrap();
    incident.write(&change, &author);
    let (current, history) = (incident.current(), &incident.history[..]);
    let mut fleet = Status { members: Vec::new(), ..status("") };
    let node = &mut fleet.channels[0];
    (node.generation, node.active_generation) = (current.generation, current.generation);
    node.active_digest = Some(version(1).digest);
    // The second rollback returns to the withdrawn version.
    for (generation, major, revision, text) in
        [(4, 9, 2, "have left 3.0.0 and are back on 1.0.0"), (5, 3, 3, "moved nothing")]
    {
        let back = request(&version(major).version, generation);
        ledger.record(&back, "h/p", Some(revision), None);
        ledger.learn(&back.origin, &current, history);
        let plain = report((&current, &[]), &fleet, &back.version);
        let message = ledger.explain(plain, &back, (&current, history), &fleet).message;
        assert!(message.contains(text), "{message}");
        assert_eq!(ledger.warning(&current, history, 0).is_some(), text == "moved nothing");
    }
}

#[test]
fn each_change_has_one_kind() {
    use cairn_gossip::directive::Kind::{AutomaticRollback, Continuation, Release, Rollback};
    let mut incident = Incident::after([1, 2, 3, 2]);
    incident.run_command(|_| Ok(Change::to(version(1), ROLLOUT)));
    incident.run_command(|_| Ok(Change::to(version(2), command::ROLLBACK)));
    incident.run_command(|_| Ok(Change::to(version(9), command::ROLLBACK)));
    incident.apply(&staged(4), 4);
    incident.leader_step(RolloutAction::Advance);
    incident.leader_step(RolloutAction::RollBack);
    incident.apply(&staged(5), 5);
    let (change, author) = incident.withdrawal(&site(), None).unwrap();
    incident.write(&change, &author);
    let kinds: Vec<_> = incident.history.iter().rev().filter_map(|step| step.kind).collect();
    let immediate = [Release, Release, Release, Rollback, Release, Rollback, Release];
    let staged = [Release, Continuation, AutomaticRollback, Release, AutomaticRollback];
    assert_eq!(kinds, [&immediate[..], &staged].concat());
}

#[test]
fn the_command_that_approves_a_release_has_its_steps_and_gates() {
    let current = Channel { needs_approval: true, ..Incident::after([1]).current() };
    let mut change = staged(2).change(&current, &status(""), version(2), None, 0).unwrap().unwrap();
    let rollout = change.rollout.as_mut().unwrap();
    rollout.steps[0] = "label=a;b".parse().unwrap();
    (rollout.paused, rollout.limits.failing_share) = (true, Some(550));
    let failure = Failure { needs_approval: true, ..Failure::usage("refused") };
    let report = refusal(failure, &current, &change, false);
    let command = "`cairn rollout 2.0.0 --channel=h/p --steps='label=a;b,";
    assert!(report.is_stalled && report.message.contains(command), "{report:?}");
    assert!(
        report.message.ends_with("--max-failing='5.5%' --max-refused='1%' --manual --reason TEXT`")
    );
    assert!(!refusal(Failure::usage("unknown key"), &current, &change, false).is_stalled);
}

#[test]
fn the_ledger_keeps_its_stored_form_and_continues_that_of_0_8() {
    let mut stored: serde_json::Value =
        serde_json::from_str(include_str!("golden/ledger.json")).unwrap();
    let ledger: Ledger = serde_json::from_value(stored.clone()).unwrap();
    // A merge patch with this value stores nothing.
    stored["helmRevisionOne"] = serde_json::Value::Null;
    assert_eq!(serde_json::to_value(&ledger).unwrap(), stored);

    // An override already hides a version when the bridge is upgraded.
    stored["specs"][0]["override"].take();
    let mut older: Ledger = serde_json::from_value(stored).unwrap();
    assert_eq!(older.hidden_version(), None);
    let origin = request("3.0.0", 4).origin;
    older.record(
        &Request::new(origin, "3.0.0", Some(("1.0.0", "drops twice"))),
        "h/p",
        Some(3),
        None,
    );
    assert!(older.hidden_version().is_some());
    assert_eq!(older.specs[0].after_failure.take(), Some(false));
    assert_eq!(older, ledger);
}

#[test]
fn the_ledger_stores_a_failure_and_restarted_revisions() {
    let mut ledger = Ledger::default();
    for (generation, (major, revision)) in (1..).zip([(1, 1), (2, 2), (3, 1), (2, 2), (3, 1)]) {
        ledger.record(&request(&version(major).version, generation), "h/p", Some(revision), None);
    }
    let stored: serde_json::Value =
        serde_json::from_str(include_str!("golden/ledger-0.10.json")).unwrap();
    // Release 0.10 omits a false value.
    ledger.specs.iter_mut().for_each(|one| _ = one.after_failure.take_if(|is_set| !*is_set));
    assert_eq!(serde_json::to_value(&ledger).unwrap(), stored);
    assert_eq!(serde_json::from_value::<Ledger>(stored).unwrap(), ledger);
}

#[test]
fn a_rollback_that_an_earlier_bridge_has_recorded_releases_its_version_again() {
    let mut incident = Incident::after([1, 2]);
    incident.apply(&request("1.0.0", 3), 1);
    let (current, mut ledger) = (incident.current(), Ledger::default());
    for (generation, (major, revision)) in (1..).zip([(1, 1), (2, 2), (1, 3), (2, 2)]) {
        ledger.record(&request(&version(major).version, generation), "h/p", Some(revision), None);
    }
    ledger.learn(&request("2.0.0", 4).origin, &current, &incident.history);
    assert_eq!(ledger.action(&current, &incident.history), Ok(Action::Stay));
    ledger.specs[0].after_failure = Some(false);
    assert_eq!(ledger.action(&current, &incident.history), Ok(Action::Apply));
}

#[test]
fn a_full_disk_within_max_failing_is_named_and_does_not_delay_ready() {
    let mut incident = Incident::after([1]);
    let reason = |incident: &Incident, full_count: usize| {
        let (current, mut fleet) = (incident.current(), status(""));
        fleet.members[0].channels = vec![(&fleet.channels[0]).into()];
        fleet.members[0].channels[0].active_generation = 0;
        fleet.members[0].state = cairn_types::status::MemberState::DiskFull;
        fleet.members = vec![fleet.members[0].clone(); full_count];
        let own = &mut fleet.channels[0];
        (own.generation, own.active_generation) = (current.generation, current.generation);
        own.active_digest = current.digest;
        let version = current.version.clone().unwrap();
        let report = report((&current, &incident.history), &fleet, &version);
        assert!(report.message.contains("two") && report.message.contains("disk"), "{report:?}");
        report.reason
    };
    let mut tolerant = strategy();
    tolerant.gates.failing_max = 1;
    incident.apply(&Request { strategy: Some(Ok(tolerant)), ..staged(2) }, 2);
    assert_eq!([1, 2].map(|count| reason(&incident, count)), ["InSteps", "Converging"]);
    while incident.current().rollout.is_some() {
        incident.leader_step(RolloutAction::Advance);
    }
    assert_eq!([1, 2].map(|count| reason(&incident, count)), ["Live", "Converging"]);
    incident.apply(&request("3.0.0", 3), 3);
    assert_eq!(reason(&incident, 1), "Converging", "an immediate release");
}

#[test]
fn only_the_rollout_that_set_the_version_tolerates_failed_hosts() {
    let mut incident = Incident::after([1]);
    let reason = |incident: &Incident, failed_count: usize| {
        let (current, mut fleet) = (incident.current(), status(""));
        let own = &mut fleet.channels[0];
        (own.generation, own.active_generation) = (current.generation, current.generation);
        own.active_digest = current.digest;
        let fault = r#"{"code":"reload.failed","reason":"it is down"}"#;
        fleet.members[0].channels = vec![(&*own).into()];
        fleet.members[0].channels[0].rejected = serde_json::from_str(fault).unwrap();
        fleet.members = vec![fleet.members[0].clone(); failed_count];
        let version = current.version.clone().unwrap();
        let report = report((&current, &incident.history), &fleet, &version);
        assert!(report.reason == "InSteps" || report.message.contains("two"), "{report:?}");
        report.reason
    };
    let mut tolerant = strategy();
    tolerant.gates.failing_max = 1;
    incident.apply(&Request { strategy: Some(Ok(tolerant)), ..staged(2) }, 2);
    assert_eq!([1, 2].map(|count| reason(&incident, count)), ["InSteps", "Rejected"]);
    while incident.current().rollout.is_some() {
        incident.leader_step(RolloutAction::Advance);
    }
    for turn in 0..20 {
        assert_eq!([1, 2].map(|count| reason(&incident, count)), ["Live", "Rejected"]);
        incident.run_command(|current| command::freeze(current, turn % 2 == 0));
    }
    incident.apply(&request("3.0.0", 3), 3);
    assert_eq!(reason(&incident, 1), "Rejected", "an immediate release");
    incident.apply(&Request { reason: "back".to_owned(), ..staged(2) }, 2);
    assert_eq!(reason(&incident, 1), "Rejected", "a rollback");
}

#[test]
fn a_move_to_argo_cd_is_no_idle_helm_rollback() {
    let incident = Incident::after([1, 2]);
    let mut ledger = Ledger::default();
    for (major, revision) in [(1, 1), (2, 2), (2, 1)] {
        ledger.record(&request(&version(major).version, major.into()), "h/p", Some(revision), None);
    }
    assert_eq!(ledger.warning(&incident.current(), &incident.history, 0), None);
}

#[test]
fn a_spec_that_would_remove_a_hotfix_gives_the_command_and_warns_if_it_is_a_helm_rollback() {
    let mut incident = Incident::after([1]);
    let before = incident.current();
    incident.run_command(|_| Ok(Change::to(version(9), ROLLOUT)));
    let (current, history) = (incident.current(), &incident.history[..]);
    for (specs, warns) in [(&[(1, 2)][..], false), (&[(2, 2), (3, 3), (1, 1)], true)] {
        let (mut ledger, mut last) = (Ledger::default(), request("1.0.0", 1));
        ledger.record(&last, "h/p", Some(1), None);
        ledger.learn(&last.origin, &before, history);
        for (generation, (major, revision)) in (2..).zip(specs) {
            last = request(&version(*major).version, generation);
            ledger.record(&last, "h/p", Some(*revision), None);
            ledger.learn(&last.origin, &current, history);
        }
        let plain = report((&current, &[]), &status(""), "1.0.0");
        let message = ledger.explain(plain, &last, (&current, history), &status("")).message;
        assert!(
            message.ends_with("`cairn rollout 1.0.0 --channel=h/p --from=9.0.0 --reason TEXT`"),
            "{message}"
        );
        assert_eq!(ledger.warning(&current, history, 0).is_some(), warns);
    }
}

#[test]
fn the_status_does_not_call_a_version_live_that_the_hosts_reject() {
    let (current, mut fleet) = (Incident::after([1, 2]).current(), status(""));
    fleet.members[0].channels = vec![(&fleet.channels[0]).into()];
    let explained = |fleet: &Status| {
        staged(3).explain(report((&current, &[]), fleet, "3.0.0"), &current, fleet).message
    };
    assert!(explained(&fleet).contains("2.0.0 is live"));
    let fault = r#"{"code":"reload.failed","reason":"it is down"}"#;
    fleet.members[0].channels[0].rejected = serde_json::from_str(fault).unwrap();
    let message = explained(&fleet);
    let rejection = "2.0.0 fails on 1 of 2 nodes, and two rejected 2.0.0: it is down";
    assert!(message.contains(rejection) && !message.contains("is live"), "{message}");
}
