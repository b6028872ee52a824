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

/// Returns the ledger after specs with these versions, from generation 1 on, and the last one's request.
fn ledger_of(majors: &[u8], seen: &Channel) -> (Ledger, Request) {
    let requests = Vec::from_iter(
        majors.iter().zip(1..).map(|(major, at)| request(&version(*major).version, at)),
    );
    let mut ledger = Ledger::default();
    requests.iter().for_each(|one| ledger.record(one, "h/p"));
    ledger.mark_seen(seen);
    (ledger, requests.last().unwrap().clone())
}

impl Incident {
    /// Returns the major number of the version that the next directive would name.
    fn target(&self, (ledger, request): &(Ledger, Request)) -> Option<u8> {
        match ledger.action(request, (&self.current(), &self.history), &status("")).unwrap() {
            Action::Apply => request.version.split('.').next()?.parse().ok(),
            Action::Undo(change) => Some(change.target.digest.0[0]),
            Action::Stay => None,
        }
    }

    /// Returns the condition while the only node serves this version.
    fn condition(&self, (ledger, request): &(Ledger, Request), serves: u8) -> Report {
        let (current, mut fleet) = (self.current(), Status { members: Vec::new(), ..status("") });
        let node = &mut fleet.channels[0];
        (node.generation, node.active_generation) = (current.generation, current.generation);
        node.active_digest = Some(version(serves).digest);
        let channel = (&current, &self.history[..]);
        ledger.explain(report(channel, &fleet, &request.version), request, channel, &fleet)
    }
}

#[test]
fn without_the_history_only_a_rollback_along_the_line_proceeds() {
    let incident = Incident::after(1..=6);
    let (current, young) = (incident.current(), status(""));
    let running = Status { uptime_ms: 60_000, ..status("") };
    let mut partial = incident.history[..4].to_vec();
    partial[3].kind = None;
    for (history, status, waits) in [
        (&[][..], &running, true),
        (&partial, &young, true),
        (&partial, &running, false),
        (&incident.history, &young, false),
    ] {
        let action = |major| {
            let (ledger, request) = ledger_of(&[1, 2, 3, 4, 5, 6, major], &current);
            ledger.action(&request, (&current, history), status)
        };
        assert_eq!(action(7).is_err_and(|report| report.is_tentative), waits);
        assert_eq!(action(1), Ok(Action::Apply));
    }
}

#[test]
fn the_history_replaces_a_lost_ledger() {
    // The canary of 2.0.0 is replaced, and leaves the channel's record.
    let mut incident = Incident::after([1]);
    incident.apply(&staged(2), 2);
    (3..=7)
        .for_each(|major| incident.apply(&request(&version(major).version, major.into()), major));
    assert!(!incident.current().remembers("2.0.0"));
    let fresh = |origin| {
        let (request, mut ledger) = (Request::new(origin, "2.0.0", None), Ledger::default());
        ledger.record(&request, "h/p");
        (ledger, request)
    };
    let own = fresh(staged(8).origin);
    assert_eq!(incident.target(&own), Some(6));
    assert_eq!(incident.target(&fresh(Origin::new("games", "other", 1, "89"))), None);

    // The bridge stops before it stores the status.
    let undo = Change::to(version(6), WRITER);
    incident.write(&undo, &site().author(&undo, "helm", &own.1, 0));
    incident.run_command(|_| Ok(Change::to(version(5), command::ROLLBACK)));
    assert_eq!(incident.target(&own), None);
}

#[test]
fn only_the_latest_inconclusive_rollout_is_retried_and_only_by_another_spec() {
    let mut incident = Incident::after([1]);
    let seen = incident.current();
    incident.apply(&staged(2), 2);
    incident.leader_step(RolloutAction::Withdraw);
    let [own, edit, again] =
        [&[1, 2][..], &[1, 2, 2], &[1, 2, 1, 2]].map(|all| ledger_of(all, &seen));
    assert_eq!([&own, &edit, &again].map(|one| incident.target(one)), [None, Some(2), Some(2)]);
    let message = incident.condition(&own, 1).message;
    assert!(message.contains("to release 2.0.0, change a value of the chart"), "{message}");

    incident.run_command(|_| Ok(Change::to(version(9), ROLLOUT)));
    assert_eq!([&edit, &again].map(|one| incident.target(one)), [None, None]);
}

#[test]
fn a_queued_release_does_not_turn_into_a_rollback() {
    let mut incident = Incident::after([1]);
    let seen = incident.current();
    incident.apply(&staged(3), 3);
    let (ledger, request) = ledger_of(&[1, 2, 3, 2], &seen);
    for (was_refused, target) in [(false, Some(1)), (true, None)] {
        let spec = (ledger.clone(), Request { was_refused, ..request.clone() });
        assert_eq!(incident.target(&spec), target);
    }
}

#[test]
fn a_return_from_another_channel_keeps_a_hotfix() {
    let mut incident = Incident::after([1]);
    incident.run_command(|_| Ok(Change::to(version(2), ROLLOUT)));
    let mut ledger = Ledger::default();
    for (generation, channel) in [(1, "h/p"), (2, "h/typo"), (3, "h/p")] {
        ledger.record(&request("1.0.0", generation), channel);
    }
    assert_eq!(incident.target(&(ledger, request("1.0.0", 3))), None);
}

#[test]
fn a_withdrawal_that_overtakes_a_rollback_counts_as_that() {
    let mut incident = Incident::after([1]);
    let spec = ledger_of(&[1, 9, 3, 4, 9], &incident.current());
    incident.apply(&request("3.0.0", 3), 3);
    incident.apply(&staged(4), 4);
    assert_eq!(incident.target(&spec), Some(3));
    let (change, author) = incident.withdrawal(&site(), Some(("h/p", "9.0.0"))).unwrap();
    incident.write(&change, &author);
    assert_eq!(incident.target(&spec), None);

    // The status says that the hosts are back only when they are.
    for (serves, reason) in [(4, "Converging"), (3, "Superseded")] {
        let report = incident.condition(&spec, serves);
        let is_back = report.message.contains("have left 4.0.0 and are back on 3.0.0");
        assert_eq!((report.reason, is_back), (reason, serves == 3));
    }
}

#[test]
fn a_version_that_the_hosts_have_left_has_both_ways_forward() {
    let mut incident = Incident::after([1, 2]);
    incident.apply(&request("1.0.0", 3), 1);
    let spec = ledger_of(&[1, 2, 1, 2], &incident.current());
    let report = incident.condition(&spec, 1);
    let remedy = "to release 2.0.0, publish it with a new version number, or run \
                  `cairn rollout 2.0.0 --channel=h/p --from=1.0.0 --reason TEXT`";
    assert!(report.is_stalled && report.reason == "WentBack", "{report:?}");
    assert!(report.message.starts_with("the hosts have left 2.0.0; "), "{report:?}");
    assert!(report.message.ends_with(remedy), "{report:?}");
}

#[test]
fn an_override_is_ready_unless_it_hides_another_version() {
    let incident = Incident::after([1, 2, 1]);
    let (mut ledger, _) = ledger_of(&[1, 2], &incident.current());
    for (generation, chart, reason) in
        [(3, "2.0.0", "Live"), (4, "3.0.0", "VersionHidden"), (5, "1.0.0", "Live")]
    {
        let request = Request::new(staged(generation).origin, chart, Some(("1.0.0", "incident")));
        ledger.record(&request, "h/p");
        let report = incident.condition(&(ledger.clone(), request), 1);
        assert_eq!((report.reason, report.is_stalled), (reason, reason != "Live"));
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
