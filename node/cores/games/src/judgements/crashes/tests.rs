use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use cairn_gossip::{BundleRef, NodeId, Time};
use cairn_merkle::Digest;
use cairn_types::liveness::{Server, ServerState};

use crate::facts::runs::*;
use crate::timing::SILENCE_TIMEOUT;
use crate::{Counter, Membership, Snapshot, Subject, Verdict, Watch};

const OLD: Digest = Digest([1; 32]);
const NEW: Digest = Digest([2; 32]);
const BAKE: Duration = Duration::from_secs(60);

/// A canary and a host on the baseline.
#[derive(Default)]
struct Fleet {
    counters: [Counter; 2],
    program: &'static str,
    running: Vec<Server>,
    watch: Watch,
    verdict: Verdict,
    step: Option<(u8, Duration)>,
    seconds: u64,
}

/// `.` closes, `0` exits with 0, `e` does so early, `1` exits with 1, and `x` is killed. After a hang, `h` closes
/// and `k` is killed.
fn ended(id: u64, symbol: char) -> Server {
    Server {
        id,
        name: "game".to_owned(),
        state: if "1xk".contains(symbol) { ServerState::Ended } else { ServerState::Closed },
        has_exit_status: "0e1".contains(symbol),
        age: Duration::from_secs(if symbol == 'e' { 3 } else { 20 }),
        quiet_for: if "hk".contains(symbol) { SILENCE_TIMEOUT } else { Duration::ZERO },
        ..Server::default()
    }
}

impl Fleet {
    fn new(baseline: &str, servers: u64) -> Fleet {
        Fleet::of_program("game", baseline, servers)
    }

    fn of_program(program: &'static str, baseline: &str, servers: u64) -> Fleet {
        let idle = |id| Server { id, name: "game".to_owned(), ..Server::default() };
        let running = (0..servers).map(idle).collect();
        let mut fleet = Fleet { program, running, step: Some((0, BAKE)), ..Fleet::default() };
        fleet.report("", baseline);
        fleet.seconds += 30;
        fleet
    }

    fn with_matches(servers: u64) -> Fleet {
        Fleet::new(&".".repeat(40), servers)
    }

    /// Lets three seconds pass, in which these runs end on each host.
    fn report(&mut self, canary: &str, baseline: &str) {
        self.seconds += 3;
        let now = Time::from_millis(self.seconds * 1_000);
        for (index, version, endings) in [(0, NEW, canary), (1, OLD, baseline)] {
            let servers =
                (self.seconds << 16..).zip(endings.chars()).map(|(id, symbol)| ended(id, symbol));
            let mut servers = Vec::from_iter(servers.chain(self.running.clone()));
            servers.iter_mut().for_each(|server| server.name = self.program.to_owned());
            let vacated = &servers.iter().map(|server| server.id).collect();
            let bake = (version == NEW).then_some(BAKE);
            let snapshot =
                Snapshot { servers: &servers, vacated, version, bake, is_quarantined: &|_| false };
            self.counters[index].observe(&snapshot, now);
            #[cfg(debug_assertions)]
            self.counters[index].check_invariants();
            let runs = self.counters[index].runs().clone();
            self.watch.record(NodeId([index as u8; 16]), "host".to_owned(), runs, false);
        }
        self.watch.ledger.update_members(|_| Membership::Live);
        let subject = Subject {
            version: NEW,
            baseline: Some(OLD),
            step: self.step,
            failed: &BTreeSet::new(),
        };
        self.verdict = self.watch.observe(&subject, now);
    }

    /// Ends one of the canary's runs at a time, or for `_` lets a bake time pass. Returns the state of the step.
    fn play(&mut self, endings: &str) -> &'static str {
        for symbol in endings.chars() {
            self.seconds += if symbol == '_' { BAKE.as_secs() } else { 0 };
            self.report(symbol.to_string().trim_matches('_'), "");
            if !self.verdict.failures.is_empty() {
                return "fails";
            }
        }
        match self.verdict.wait {
            None => "passes",
            Some(_) if self.verdict.passes_at_deadline => "passes at the deadline",
            Some(_) => "waits",
        }
    }

    fn evaluate(&mut self) {
        self.running.iter_mut().for_each(|server| server.evaluated_for = BAKE);
    }
}

#[test]
fn a_suspicion_is_confirmed_or_ended_by_later_runs() {
    for (servers, endings, expected) in [
        (1, "......", "passes"),
        (1, "..00..", "waits"),
        (1, "..x", "waits"),
        (1, "..x...........", "passes"),
        (1, "x.x.x.x.x.x", "fails"),
        (4, "1111111111", "fails"),
        (4, "xxxx_", "waits"),
        (4, "xxxx..._", "passes at the deadline"),
        (4, "x.x..._", "waits"),
        (8, "xxxxxxxx...........", "passes"),
        // A deploy follows a chance crash, or rolls over the servers.
        (8, "x..xxxxxxxx.................", "passes"),
        (8, "xx.xx..xx.xx.......................", "passes"),
        (8, "1_11_11_11_11.......................", "passes"),
        // The first of many new runs to end are those that crash.
        (500, "x_1111111111", "waits"),
    ] {
        assert_eq!(Fleet::with_matches(servers).play(endings), expected, "{servers} {endings}");
    }
}

#[test]
fn replacements_count_at_the_deadline_only_if_they_evaluate_rules() {
    let mut fleet = Fleet::with_matches(4);
    assert_eq!(fleet.play("xxxx__"), "waits");
    assert_eq!(
        fleet.verdict.summary.as_deref(),
        Some("game: canaries 4 of 4 crashed, baseline 0 of 40")
    );
    fleet.evaluate();
    assert_eq!(fleet.play("_"), "passes at the deadline");
}

#[test]
fn an_outage_that_hits_the_baseline_too_fails_nothing() {
    let mut fleet = Fleet::new(&".".repeat(5_000), 4);
    for _ in 0..30 {
        fleet.report("1111", "1");
        assert_eq!((&fleet.verdict.failures, &fleet.verdict.alarm), (&BTreeMap::new(), &None));
    }
    assert_eq!(fleet.play(&".".repeat(60)), "passes");
}

#[test]
fn without_a_baseline_idle_servers_cancel_no_crash() {
    for (baseline, endings, expected, has_alarm) in [
        ("", "x", "waits", false),
        ("", "xxxx_", "passes", false),
        ("", "11_", "waits", false),
        ("", "xxxxx", "waits", true),
        ("", "xxxxx.", "passes", true),
        ("", "xxxxx._", "passes", false),
        (".....", "x_", "waits", false),
        ("", "xxxxxx_", "passes", false),
        ("xxxxx", "xxxxx", "passes", false),
        ("xxxxx", "11111", "waits", true),
        ("x", "xxxxx", "waits", true),
        ("1.1..", "11111", "waits", false),
    ] {
        let mut fleet = Fleet::new(baseline, 6);
        assert_eq!(fleet.play(endings), expected, "{baseline} {endings}");
        assert_eq!(fleet.verdict.alarm.is_some(), has_alarm, "{baseline} {endings}");
    }
}

#[test]
fn a_declared_match_needs_proof_after_any_crash() {
    for (baseline, endings, expected) in [
        ("", "__", "passes"),
        ("", "x__", "waits"),
        ("", "xxxxxx__", "waits"),
        ("xxx", "xxxxxx__", "waits"),
        ("", "xxxxxx_.", "passes"),
        ("", "x.x__", "waits"),
    ] {
        let mut fleet = Fleet::of_program("match:arena", baseline, 6);
        assert_eq!(fleet.play(endings), expected, "{baseline} {endings}");
    }
    let mut fleet = Fleet::of_program("match:arena", "", 6);
    fleet.report("xxxxx.", "");
    assert_eq!(fleet.play("__"), "waits");
    fleet.watch = Watch::default();
    assert_eq!(fleet.play("___"), "waits");
    fleet.evaluate();
    assert_eq!(fleet.play("_"), "passes");
}

#[test]
fn a_second_attempt_at_a_version_needs_proof_too() {
    let mut fleet = Fleet::of_program("match:arena", "", 2);
    fleet.play("xx_");
    let rolled_back =
        Subject { version: OLD, baseline: None, step: None, failed: &BTreeSet::new() };
    fleet.watch.observe(&rolled_back, Time::from_millis(fleet.seconds * 1_000));
    assert_eq!(["__", "."].map(|endings| fleet.play(endings)), ["waits", "passes"]);
}

#[test]
fn an_early_exit_with_0_waits_for_a_full_run_and_never_fails() {
    for (baseline, endings, expected) in [
        ("000", "eeeeeeeeeeeeeeeeeeee_", "waits"),
        ("000", "eee0", "passes"),
        ("", "0000_", "waits"),
        ("", "....", "passes"),
    ] {
        assert_eq!(Fleet::new(baseline, 1).play(endings), expected, "{baseline} {endings}");
    }
}

#[test]
fn a_canary_whose_runs_were_as_short_on_the_baseline_waits_for_no_longer_one() {
    for (own_ms, expected) in [(3_000, "passes"), (20_000, "waits")] {
        let mut runs = Runs::default();
        let exits = CleanExits { unclosed: 3, ..CleanExits::default() };
        runs.entry(OLD, "game").counts =
            Counts { clean: 3, played: 3, played_ms: 3 * own_ms, exits, ..Counts::default() };
        let mut fleet = Fleet::new(&"0".repeat(40), 1);
        fleet.counters[0] = Counter::resume(runs);
        assert_eq!(fleet.play("eeee"), expected, "{own_ms}");
    }
}

#[test]
fn the_hangs_of_a_host_that_hung_on_the_baseline_too_are_not_the_versions() {
    let runs = |version, hung, steady| {
        let counts =
            Counts { clean: hung + steady, hangs: Hangs { hung, steady }, ..Counts::default() };
        (version, BTreeMap::from([("game".to_owned(), Record { counts, ..Record::default() })]))
    };
    for (hung_before, fails) in [(0, true), (2, false)] {
        let (mut watch, mut has_failed) = (Watch::default(), false);
        watch.record(NodeId([1; 16]), "other".into(), Runs(vec![runs(OLD, 0, 80)]), false);
        for hung in 0..12 {
            let own = Runs(vec![runs(NEW, hung, 0), runs(OLD, hung_before, 2)]);
            watch.record(NodeId([0; 16]), "canary".into(), own, false);
            let subject = Subject {
                version: NEW,
                baseline: Some(OLD),
                step: Some((0, BAKE)),
                failed: &BTreeSet::new(),
            };
            has_failed |=
                !watch.observe(&subject, Time::from_millis(hung * 3_000)).failures.is_empty();
        }
        assert_eq!(has_failed, fails, "{hung_before}");
    }
}

#[test]
fn without_a_rollout_harm_is_a_finding_until_it_ends() {
    let mut fleet = Fleet { step: None, ..Fleet::with_matches(4) };
    for (endings, count, expected) in [
        (".", 1_000, false),
        ("x", 4, false),
        (".", 30, false),
        ("x..", 30, true),
        (".", 35, false),
    ] {
        assert_eq!(fleet.play(&endings.repeat(count)), "passes");
        assert_eq!(fleet.verdict.alarm.is_some(), expected, "{endings} {count}");
    }
}

/// Makes each version live in turn, for so many runs of which a percentage crashes. Returns the version against which
/// the last one raises the finding.
fn alarm_after(releases: &[(u8, u64, u64)]) -> Option<u8> {
    let (mut watch, mut runs, mut now) = (Watch::default(), Runs::default(), Time::ZERO);
    let (mut prior, mut alarm) = (Vec::<BundleRef>::new(), None);
    for &(number, count, percent) in releases {
        let digest = Digest([number; 32]);
        prior.retain(|version| version.digest != digest);
        for run in 1..=count {
            let crashed = u64::from(run * percent % 100 < percent);
            let counts = &mut runs.entry(digest, "game").counts;
            *counts = *counts + Counts { clean: 1 - crashed, crashed, ..Counts::default() };
            watch.record(NodeId([0; 16]), "host".to_owned(), runs.clone(), false);
            let baseline = watch.ledger.last_good(&prior).map(|version| version.digest);
            let subject =
                Subject { version: digest, baseline, step: None, failed: &BTreeSet::new() };
            now = now.plus(Duration::from_secs(3));
            alarm = watch.observe(&subject, now).alarm.and(baseline);
        }
        prior.insert(0, BundleRef { version: number.to_string(), digest, envelope_bytes: 1 });
    }
    alarm.map(|digest| digest.0[0])
}

#[test]
fn a_version_that_crashed_is_no_baseline_for_the_finding() {
    let (good, bad) = (|number| (number, 24, 0), |number| (number, 32, 40));
    for (case, releases, expected) in [
        ("new fault", vec![good(0), bad(1)], Some(0)),
        ("inherited", vec![good(0), good(1), bad(2), bad(3)], Some(1)),
        ("rollback to the fault", vec![good(0), bad(1), bad(2), (1, 1, 0)], Some(0)),
        ("brief release", vec![good(0), bad(1), (2, 2, 0), bad(3)], Some(0)),
        ("brief good release", vec![good(0), (1, 2, 0), bad(2), bad(3)], Some(0)),
        ("second fault", vec![good(0), bad(1), good(2), bad(3)], Some(2)),
        ("fixed", vec![good(0), bad(1), good(2)], None),
        ("rollback past the fault", vec![good(0), good(1), bad(2), good(1)], None),
        ("always a few", vec![good(0), (1, 500, 5), (2, 500, 5)], None),
        ("always many", vec![bad(0), bad(1), bad(2)], None),
        ("worse for good", vec![good(0), bad(1), bad(2), bad(3), bad(4)], None),
    ] {
        assert_eq!(alarm_after(&releases), expected, "{case}");
    }
}

#[test]
fn a_new_controller_suspects_past_crashes_but_does_not_fail_on_them() {
    let mut fleet = Fleet::with_matches(4);
    fleet.play(&("xxxx".to_owned() + &".".repeat(11)).repeat(5));
    fleet.watch = Watch::default();
    assert_eq!(fleet.play("__"), "waits");
}

#[test]
fn a_run_counts_once_and_only_for_the_version_that_it_ran() {
    let servers = &[
        ended(1, 'x'),
        Server { pinned: vec![OLD], ..ended(2, 'x') },
        Server { loaded: Some(OLD), ..ended(3, 'x') },
        Server { is_probed: true, ..ended(4, 'x') },
        Server { state: ServerState::Released, ..ended(5, '.') },
    ];
    let mut counter = Counter::default();
    let snapshot = Snapshot {
        servers,
        vacated: &BTreeSet::new(),
        version: NEW,
        bake: None,
        is_quarantined: &|digest| digest == OLD,
    };
    (0..2).for_each(|_| counter.observe(&snapshot, Time::ZERO));
    let hangs = Hangs { hung: 0, steady: 1 };
    assert_eq!(
        counter.runs().0[0].1["game"].counts,
        Counts { crashed: 1, hangs, ..Counts::default() }
    );
}

#[test]
fn departed_pods_stay_in_the_baseline_and_a_broken_host_does_not() {
    let mut ledger = crate::Ledger::default();
    for number in 0..=1_000_u128 {
        let mut runs = Runs::default();
        let counts = &mut runs.entry(OLD, "game").counts;
        (counts.clean, counts.crashed) = if number < 1_000 { (1, 0) } else { (0, 900) };
        ledger.record(NodeId(number.to_le_bytes()), String::new(), runs);
        ledger.update_members(|_| Membership::Former);
    }
    assert_eq!(
        ledger.without_live_nodes().baseline(OLD, "game"),
        Counts { clean: 1_000, ..Counts::default() }
    );
}

#[test]
fn a_new_controller_keeps_waiting_after_crashes_beside_idle_servers() {
    let mut fleet = Fleet::new("", 50);
    assert_eq!(fleet.play("xxxxx__"), "waits");
    fleet.watch = Watch::default();
    assert_eq!(fleet.play("___"), "waits");
    fleet.evaluate();
    assert_eq!(fleet.play("_"), "passes");
}

#[test]
fn a_server_that_stays_up_does_not_excuse_others_that_keep_exiting() {
    let mut fleet = Fleet::new("", 1);
    fleet.running[0].age = BAKE;
    assert_eq!(["_e", "ee", "_"].map(|endings| fleet.play(endings)), ["passes", "waits", "passes"]);
}

#[test]
fn the_servers_of_programs_beyond_the_limit_add_up() {
    let server =
        |id: u64| Server { id, name: id.to_string(), evaluated_for: BAKE, ..Server::default() };
    let snapshot = Snapshot {
        servers: &Vec::from_iter((0..PROGRAMS_MAX as u64 + 3).map(server)),
        vacated: &BTreeSet::new(),
        version: NEW,
        bake: Some(BAKE),
        is_quarantined: &|_| false,
    };
    let mut counter = Counter::default();
    for _ in 0..2 {
        counter.observe(&snapshot, Time::ZERO);
        #[cfg(debug_assertions)]
        counter.check_invariants();
        for (program, record) in counter.runs().on(NEW) {
            assert_eq!(record.servers, if program == OTHER_PROGRAMS { 3 } else { 1 });
        }
    }
}

#[test]
fn exits_with_0_are_compared_with_orderly_exits() {
    for (baseline, endings, expected) in [
        (".", "0".repeat(12), "fails"),
        (".", "0.".repeat(14), "fails"),
        (".", "0000_".to_owned(), "passes at the deadline"),
        (".", format!("0000{}", ".".repeat(12)), "passes"),
        ("0", "0".repeat(40), "passes"),
        ("0.", "0.".repeat(40), "passes"),
    ] {
        assert_eq!(
            Fleet::new(&baseline.repeat(40), 4).play(&endings),
            expected,
            "{baseline} {endings}"
        );
    }
}

#[test]
fn clean_runs_that_an_older_agent_counted_are_not_orderly() {
    let mut runs = Runs::default();
    runs.entry(OLD, "game").counts.clean = 40;
    let mut fleet = Fleet::new("", 4);
    fleet.counters[1] = Counter::resume(runs);
    assert_ne!(fleet.play(&"0".repeat(40)), "fails");
    assert_eq!(fleet.verdict.alarm.or(fleet.verdict.excess), None);
}

#[test]
fn an_earlier_deploy_excuses_no_crashes() {
    let deployed = || Fleet::new(&"x.....".repeat(25), 4);
    assert_eq!(deployed().play(&"1...".repeat(30)), "fails");
    assert_eq!(deployed().play(&"x...".repeat(30)), "passes");
    assert_eq!(Fleet::new(&"x".repeat(40), 4).play(&"1xx".repeat(30)), "fails");
    assert_eq!(Fleet::new(&"x".repeat(40), 4).play("1_"), "passes");
    let mut fleet = deployed();
    fleet.report("", &".".repeat(40));
    assert_eq!(fleet.play(&"x...".repeat(30)), "fails");
}

#[test]
fn an_excess_needs_more_than_a_deploy_chance_or_an_outage() {
    for (canary, baseline, expected) in [
        ("xxxx", "", false),
        ("xxxxx", "", false),
        ("x.x.x.x.x.x.x.x.", "", true),
        ("x.x.x.x.x.x.x.x.", "x.x.", false),
        ("00000000", "", true),
    ] {
        let mut fleet = Fleet::with_matches(4);
        fleet.report(canary, baseline);
        assert_eq!(fleet.verdict.excess.is_some(), expected, "{canary} {baseline}");
        let rolled_back =
            Subject { version: OLD, baseline: None, step: None, failed: &BTreeSet::new() };
        fleet.watch.observe(&rolled_back, Time::from_millis(fleet.seconds * 1_000));
        fleet.report("", "");
        assert_eq!(fleet.verdict.excess, None, "the next attempt inherits {canary}");
    }
}

#[test]
fn a_few_orderly_runs_are_a_baseline_for_the_finding_but_not_for_the_gate() {
    for (baseline, endings, expected) in
        [("........", "x.", true), (".......0", "x.", false), ("........", "x.........", false)]
    {
        let mut fleet = Fleet::new(baseline, 4);
        assert_eq!(fleet.play(&endings.repeat(30)), "passes");
        assert_eq!(fleet.verdict.alarm.is_some(), expected, "{baseline} {endings}");
    }
}

#[test]
fn the_finding_outlasts_clean_runs_and_a_restart_while_others_crash() {
    let mut fleet = Fleet { step: None, ..Fleet::new("", 1) };
    fleet.play("11111");
    for round in 0..40 {
        if round == 20 {
            let alarm = fleet.watch.alarm.take();
            fleet.watch = Watch::default();
            fleet.watch.alarm = alarm;
        }
        for ending in [".1", "1", "..1", "1", ".........1"][round % 5].chars() {
            fleet.seconds += 10;
            fleet.play(&ending.to_string());
            assert!(fleet.verdict.alarm.is_some(), "{round}");
        }
    }
    fleet.play(&".".repeat(200));
    assert_eq!(fleet.verdict.alarm, None);
    assert_eq!(alarm_after(&[(0, 24, 0), (1, 32, 40), (2, 5, 40)]), Some(0), "a later version");
}

#[test]
fn the_summary_says_if_no_match_was_played() {
    for (program, baseline, endings, expected) in [
        ("game", "..........", "_", true),
        ("game", "..........", ".", false),
        ("game", "....", "_", false),
        ("match:arena", "", "_", true),
    ] {
        let mut fleet = Fleet::of_program(program, baseline, 4);
        assert_eq!(fleet.play(endings), "passes");
        let has_remark = fleet.verdict.summary.as_deref() == Some("no match was played");
        assert_eq!(has_remark, expected, "{program} {baseline} {endings}");
    }
}

impl Fleet {
    /// Returns a fleet whose agents have watched without a gap, and so count hangs.
    fn counting_hangs(baseline: &str) -> Fleet {
        let mut fleet = Fleet::new("", 4);
        (0..5).for_each(|_| fleet.report("", ""));
        fleet.report("", baseline);
        fleet.watch = Watch::default();
        fleet.report("", "");
        fleet
    }

    /// Adds clean runs on the baseline, as an agent before 0.11 reports them: `clean` is its total so far.
    fn report_older_agent(&mut self, clean: u64) {
        let mut runs = Runs::default();
        runs.entry(OLD, "game").counts.clean = clean;
        self.watch.record(NodeId([9; 16]), "older".to_owned(), runs, false);
    }
}

#[test]
fn hangs_are_compared_with_those_of_the_baseline() {
    for (case, baseline, endings, expected) in [
        ("every match freezes", ".", "h".repeat(12), "fails"),
        ("half of them", ".", "h.".repeat(14), "fails"),
        ("matches that end by a signal", "x", "k".repeat(12), "fails"),
        ("one freeze", ".", "..h".to_owned(), "waits"),
        ("one freeze of the host", ".", format!("hhhh{}", ".".repeat(12)), "passes"),
        ("every match loads a map", "h", "h".repeat(40), "passes"),
        ("as many pauses", "h....", "h....".repeat(20), "passes"),
        ("a server that only deploys end", "x", "k".to_owned(), "passes"),
    ] {
        let mut fleet = Fleet::counting_hangs(&baseline.repeat(40));
        assert_eq!(fleet.play(&endings), expected, "{case}");
        assert_eq!(fleet.verdict.alarm.is_some(), expected == "fails", "{case}");
    }
}

#[test]
fn hangs_are_named_and_shown_among_the_runs_that_were_examined() {
    let mut fleet = Fleet::counting_hangs(&".".repeat(40));
    fleet.watch = Watch::default();
    fleet.report_older_agent(500);
    fleet.play("hh");
    let wait = "waiting for more runs of game, which has hung more than usual";
    assert_eq!(fleet.verdict.wait.as_deref(), Some(wait));
    assert_eq!(fleet.play(&"h".repeat(12)), "fails");
    let Verdict { summary, alarm, .. } = fleet.verdict;
    let counts =
        "game: canaries 0 of 9 crashed, baseline 0 of 540, and 9 of 9 hung, baseline 0 of 40";
    assert_eq!(summary.as_deref(), Some(counts));
    assert_eq!(alarm.as_deref(), Some("9 of 9 runs of game have hung, against 0 of 40 on version"));
}

#[test]
fn pauses_are_not_new_because_the_baseline_did_not_count_them() {
    // The older agent's runs end before the rollout, or during it.
    for (case, counted, before, each_round) in [
        ("only older agents", String::new(), 500, 0),
        ("a few counted runs", "...".to_owned(), 500, 0),
        ("the counted runs pause too", "h".repeat(12), 500, 0),
        ("an outage that older agents cannot report", ".".repeat(40), 0, 1),
    ] {
        let mut fleet = Fleet::counting_hangs(&counted);
        fleet.watch = Watch::default();
        for round in 0..40 {
            fleet.report_older_agent(before + round * each_round);
            assert_ne!(fleet.play("h"), "fails", "{case}");
        }
        let Verdict { wait, alarm, excess, .. } = fleet.verdict;
        assert_eq!([wait, alarm, excess], [None, None, None], "{case}");
    }
}

#[test]
fn an_outage_that_hangs_both_versions_fails_nothing() {
    let mut fleet = Fleet::counting_hangs(&".".repeat(5_000));
    for _ in 0..30 {
        fleet.report("hhhh", "h");
        let Verdict { failures, alarm, excess, .. } = &fleet.verdict;
        assert_eq!((failures, alarm, excess), (&BTreeMap::new(), &None, &None));
    }
    assert_eq!(fleet.play(&".".repeat(60)), "passes");
}
