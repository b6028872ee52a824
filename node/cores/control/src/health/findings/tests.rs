use cairn_games::{GameHealth, Trouble, TroubleCodes};
use cairn_gossip::rollout::RolloutAction;
use cairn_types::health::Severity;
use cairn_types::schedule::Item;
use cairn_types::status::{MemberState, MemberStatus, RELOAD_PENDING_CODE, Rejection, StoppedHost};

use super::*;
use crate::command::{ROLLOUT, fixture::History};
use crate::report::{ChannelReport, Divergence, LEVEL, PodLoop, Reachability};

/// A healthy fleet of a controller, `n0`, and three agents.
struct Fleet {
    status: Status,
    reports: Vec<Report>,
    records: BTreeMap<&'static str, Vec<Directive>>,
    leaders: Option<Vec<String>>,
    onsets: Onsets,
    schedule: Schedule,
    time_ms: u64,
}

impl Fleet {
    fn new() -> Fleet {
        let report = |index| Report {
            name: format!("n{index}"),
            level: LEVEL,
            reachability: (index == 0).then(Reachability::default),
            channels: vec![ChannelReport::idle("h/p")],
            ..Report::default()
        };
        let reports = (0..4).map(report).collect();
        Fleet {
            status: Status::default(),
            reports,
            records: BTreeMap::new(),
            leaders: None,
            onsets: Onsets::default(),
            schedule: Schedule::default(),
            time_ms: 9_000,
        }
    }

    fn findings(&self) -> Vec<Finding> {
        compute(&Inputs {
            status: &self.status,
            reports: (0..).map(id).zip(&self.reports).collect(),
            leaders: self.leaders.as_deref(),
            records: self.records.clone(),
            due: BTreeMap::new(),
            awaits_hosts: false,
            killed_names: 0,
            onsets: &self.onsets,
            schedule: &|_| Some(Arc::new(self.schedule.clone())),
            time_ms: self.time_ms,
        })
    }

    /// Returns each finding as `code: message`.
    fn lines(&self) -> Vec<String> {
        self.findings().iter().map(|one| format!("{}: {}", one.code, one.message)).collect()
    }
}

fn id(index: u8) -> NodeId {
    NodeId([index; 16])
}

fn stopped_host(name: &str, channel: &str) -> StoppedHost {
    let (node, name, channel) = (name.into(), name.into(), channel.into());
    StoppedHost {
        node,
        name,
        channel,
        behind: true,
        overdue: false,
        returned: false,
        host_up: false,
    }
}

#[test]
fn a_stopped_agent_is_a_finding_once_it_is_behind_or_overdue() {
    for (behind, overdue, returned, expected) in [
        (false, false, false, None),
        (false, false, true, None),
        (true, true, false, Some("without the last change of h/p: the agent is STOPPED on n9")),
        (false, true, false, Some("STOPPED for five minutes or more on n9")),
        (true, false, true, Some("or without their channel, on n9")),
    ] {
        let mut fleet = Fleet::new();
        fleet.status.stopped =
            vec![StoppedHost { behind, overdue, returned, ..stopped_host("n9", "h/p") }];
        match (&fleet.lines()[..], expected) {
            ([], None) => {}
            ([line], Some(end)) => {
                assert!(line.starts_with("agent_stopped") && line.ends_with(end), "{line}")
            }
            (lines, _) => panic!("{lines:?} instead of {expected:?}"),
        }
    }
}

#[test]
fn a_stopped_agent_is_a_problem_of_its_channel_only_while_its_host_is_up() {
    let mut fleet = Fleet::new();
    fleet.status.stopped = vec![
        stopped_host("retired-1", "h/p"),
        stopped_host("retired-2", "h/p"),
        StoppedHost { host_up: true, ..stopped_host("up", "h/p") },
        StoppedHost { host_up: true, behind: false, ..stopped_host("restarting", "h/p") },
        StoppedHost { returned: true, ..stopped_host("moved", "h/s") },
    ];
    let all = fleet.findings();
    let found = all.iter().map(|one| {
        (one.severity, one.channel.as_deref().unwrap(), one.message.rsplit_once(" on ").unwrap().1)
    });
    assert_eq!(
        Vec::from_iter(found),
        [
            (Severity::Problem, "h/p", "up"),
            (Severity::Problem, "h/s", "moved"),
            (Severity::GameWarning, "h/p", "retired-1, retired-2"),
        ]
    );
}

#[test]
fn a_game_in_trouble_is_a_problem_unless_a_scale_in_explains_it() {
    for (trouble, has_lost_program, expected) in [
        (Trouble::Hung, false, Severity::Problem),
        (Trouble::Signal, false, Severity::Problem),
        (Trouble::Gone, true, Severity::Problem),
        (Trouble::Gone, false, Severity::GameWarning),
    ] {
        let mut fleet = Fleet::new();
        fleet.reports[1].games = vec![GameHealth {
            channel: "h/p".into(),
            warning: Some(trouble.text().into()),
            codes: TroubleCodes { problem: None, warning: Some(trouble) },
            has_lost_program,
            ..GameHealth::default()
        }];
        let severities = Vec::from_iter(fleet.findings().iter().map(|one| one.severity));
        assert_eq!(severities, [expected], "{trouble:?} {has_lost_program}");
    }
}

#[test]
fn the_most_severe_finding_is_first() {
    let mut fleet = Fleet::new();
    assert_eq!(fleet.findings(), []);
    let busy = Rejection { code: RELOAD_PENDING_CODE.into(), reason: "busy".into() };
    fleet.reports[1].channels[0].rejected = Some(busy);
    fleet.reports[1].games = vec![GameHealth {
        channel: "h/p".into(),
        problem: Some("the health probe fails: refused".into()),
        warning: Some("a game has ended and is not back: lobby".into()),
        codes: TroubleCodes { problem: Some(Trouble::ProbeFailing), warning: Some(Trouble::Gone) },
        ..GameHealth::default()
    }];
    fleet.reports[2].deviations = vec![crate::host::deviation::tests::deviation("h/p")];
    fleet.reports[3].is_overloaded = true;
    assert_eq!(
        fleet.lines(),
        [
            "probe_failing: n1 on h/p: the health probe fails: refused",
            "drift: n2 has DRIFT on h/p: server.cfg is modified",
            "game_gone: n1 on h/p: a game has ended and is not back: lobby",
            "reload_pending: n1 is pending on h/p: busy",
            "overloaded: n3 is overloaded",
            "games_pinned: n2 on h/p: games are pinned to 1.0.0",
        ]
    );
}

#[test]
fn a_partly_unreadable_report_is_a_finding() {
    let mut fleet = Fleet::new();
    fleet.reports[1].unreadable = vec!["entry 2".into()];
    let expected = "report_unreadable: n1 sends a status report with unreadable parts: entry 2";
    assert_eq!(fleet.lines(), [expected]);
}

#[test]
fn a_loop_of_pods_is_one_finding_however_many_controllers_report_it() {
    let mut fleet = Fleet::new();
    for report in &mut fleet.reports[..2] {
        report.controller.pod_loops =
            vec![PodLoop { channel: "h/p".into(), server: "world of n7".into() }];
    }
    let expected =
        "crash_loop: pods on h/p are in a crash loop; the last to end early was world of n7";
    assert_eq!(fleet.lines(), [expected]);
}

#[test]
fn members_with_one_name_differ_by_address_and_are_down_since_they_went_down() {
    let mut fleet = Fleet::new();
    let member = |addr: &str, state| MemberStatus {
        name: Some("vm".into()),
        addr: addr.into(),
        state,
        detail: Some("for 5 s".into()),
        down_ms: Some(5_000),
        ..MemberStatus::default()
    };
    fleet.status.members =
        vec![member("vm:1", MemberState::Stopped), member("vm:2", MemberState::Down)];
    assert_eq!(fleet.lines(), ["member_down: vm (vm:2) DOWN for 5 s"]);
    assert_eq!(fleet.findings()[0].since_ms, 4_000);
}

#[test]
fn an_older_member_is_a_problem_and_its_games_are_still_judged() {
    let mut fleet = Fleet::new();
    let limits = cairn_gossip::Limits { rolls_back_on_stall: true, ..Default::default() };
    let directive = crate::admission::tests::staged(limits);
    fleet.records.insert("h/p", vec![directive.clone()]);
    assert_eq!(fleet.findings(), []);
    fleet.reports[1].level = 8;
    assert_eq!(fleet.findings()[0].code, "member_too_old");

    let problem = Some("a game is in a crash loop".into());
    let codes = TroubleCodes { problem: Some(Trouble::CrashLoop), warning: None };
    fleet.reports[2].games =
        vec![GameHealth { channel: "h/p".into(), problem, codes, ..Default::default() }];
    let release = format!("after the release of {}", directive.target.version);
    assert!(fleet.findings()[0].next_step.contains(&release));
}

#[test]
fn the_node_that_stands_out_has_diverged() {
    let mut fleet = Fleet::new();
    let kill = || vec!["kill switch a".to_owned()];
    fleet.reports[0].diverged = vec![
        Divergence { peer: id(2), records: Vec::new() },
        Divergence { peer: id(9), records: Vec::new() },
    ];
    fleet.reports[2].diverged = vec![Divergence { peer: id(0), records: kill() }];
    assert_eq!(fleet.lines(), ["diverged: n0 has DIVERGED from n2 in kill switch a"]);
    fleet.reports[3].diverged =
        vec![Divergence { peer: id(2), records: vec!["channel h/p".into()] }];
    assert_eq!(
        fleet.lines(),
        ["diverged: n2 has DIVERGED from n0, n3 in channel h/p, kill switch a"]
    );
}

#[test]
fn none_or_two_leaders_must_outlast_a_failover() {
    let (mut fleet, mut leaders, mut onsets) =
        (Fleet::new(), Leaders::default(), Onsets::default());
    let mut starts = |count: usize, ms| {
        let now = Time::from_millis(ms);
        leaders.observe(Some(vec!["n0".to_owned(); count]), now);
        fleet.leaders = leaders.settled(now).map(<[String]>::to_vec);
        let mut all = fleet.findings();
        onsets.apply(&mut all, true, ms);
        all.iter().map(|one| format!("{} {}", one.code, one.since_ms)).collect::<String>()
    };
    for (count, ms) in [(2, 1_000), (2, 25_000), (1, 26_000), (1, 60_000), (0, 61_000), (2, 62_000)]
    {
        assert_eq!(starts(count, ms), "");
    }
    assert_eq!([starts(2, 87_000), starts(3, 99_000)], ["two_coordinators 87000"; 2]);
    assert_eq!([starts(0, 100_000), starts(0, 125_000)], ["", "no_leader 125000"]);
}

#[test]
fn bridges_report_warnings_about_themselves_and_their_objects() {
    use cairn_types::health::{Refusal, Severity};

    let object = |name: &str, reason: &str| Refusal {
        channel: "h/p".into(),
        object: format!("games/{name}"),
        reason: Some(reason.into()),
    };
    let mut fleet = Fleet::new();
    fleet.reports[0].refusals =
        vec![object("a", "Frozen: x"), object("b", "NothingToUndo: y"), object("c", "Restored: z")];
    fleet.reports[1].refusals =
        vec![Refusal::of_bridge("games", Some("403; grant it".into())), object("a", "Frozen: x")];
    assert_eq!(
        fleet.lines(),
        [
            "bridge_broken: the bridge of namespace games on n1 is broken: 403; grant it",
            "object_refused: the RulesetRelease games/a is refused: Frozen: x",
            "helm_rollback: a Helm rollback of the RulesetRelease games/b moved nothing: y",
            "helm_rollback: a Helm rollback of the RulesetRelease games/c undoes an earlier rollback: z",
        ]
    );
    let all = fleet.findings();
    assert!(all.iter().all(|one| one.severity == Severity::Warning));
    assert_eq!((&all[0].channel, &*all[0].next_step), (&None, "grant it"));
}

#[test]
fn the_limit_of_killed_names_is_a_plain_warning_from_three_quarters_on() {
    assert_eq!(kill_limit(767), None);
    let warning = kill_limit(768).unwrap();
    assert_eq!(warning.severity, cairn_types::health::Severity::Warning);
    assert!(warning.message.starts_with("768 of at most 1024 names"), "{}", warning.message);
}

#[test]
fn a_wrong_clock_is_a_problem_and_a_certificate_a_warning_that_name_their_host() {
    let mut fleet = Fleet::new();
    assert_eq!(fleet.lines(), [""; 0]);
    fleet.reports[1].clock_offset_ms = 7_199_600;
    fleet.reports[2].expiring_certificates = [("etcd_cert_file".to_owned(), 5)].into();
    assert_eq!(
        fleet.lines(),
        [
            "clock_offset: the clock of n1 is 2h ahead of its peers', so timers and scheduled values begin early there",
            "certificate_renewal: a certificate for etcd_cert_file on n2 expired at 1970-01-01T00:00:05.000Z",
        ]
    );
    let severities = Vec::from_iter(fleet.findings().iter().map(|one| one.severity));
    assert_eq!(severities, [Severity::Problem, Severity::Warning]);
}

/// Returns the next step for a crash loop on `n1` that begins at `minute`. `n1` serves `version`.
fn after_crashes(
    history: &History,
    version: u8,
    items: &[Item],
    minute: u64,
    is_watched: bool,
) -> String {
    let mut fleet = Fleet::new();
    let chain = history.record.iter().flat_map(|record| &record.chain);
    fleet
        .records
        .insert("hunt/prod", chain.map(|one| Directive::decode(&one.body).unwrap()).collect());
    fleet.reports[1].channels = vec![ChannelReport {
        active_digest: Some(Digest([version; 32])),
        ..ChannelReport::idle("hunt/prod")
    }];
    fleet.reports[1].games = vec![GameHealth {
        channel: "hunt/prod".into(),
        problem: Some("it crashes".into()),
        codes: TroubleCodes { problem: Some(Trouble::CrashLoop), warning: None },
        ..GameHealth::default()
    }];
    (fleet.schedule.items, fleet.time_ms) = (items.to_vec(), minute * 60_000);
    fleet.onsets.apply(&mut [], is_watched, fleet.time_ms - 5_000);
    let mut first = fleet.findings();
    fleet.onsets.apply(&mut first, true, fleet.time_ms);
    fleet.time_ms += 5 * 3_600_000;
    let later = fleet.findings().remove(0).next_step;
    assert_eq!(later, first[0].next_step, "the text does not follow the clock");
    later
}

#[test]
fn a_crash_names_a_timer_only_if_that_began_shortly_before() {
    let timer = Item::every("night", 3_600_000, 1_800_000);
    let items = [timer.clone(), Item::value("spawns", (i64::MIN, i64::MAX), Some(&timer))];
    let step =
        |minute, is_watched| after_crashes(&History::released(2), 2, &items, minute, is_watched);
    assert_eq!(
        step(62, true),
        "read the game's log; this came 2m after the start of timer night, spawns = 2 at 1970-01-01T01:00:00Z \
         (to stop it: `cairn kill --param spawns --channel hunt/prod --reason TEXT`); and after the release of 2 at \
         1970-01-01T00:00:00Z by ci (to undo it: `cairn rollback --channel hunt/prod --from 2 --reason TEXT`)"
    );
    for (minute, is_watched) in [(85, true), (119, true), (62, false)] {
        assert!(!step(minute, is_watched).contains("night"), "{minute} {is_watched}");
    }
}

#[test]
fn a_crash_names_the_release_of_its_own_hosts_version() {
    let mut history = History::released(2);
    history.stage(3, ROLLOUT);
    let behind = after_crashes(&history, 2, &[], 9, true);
    assert!(
        behind.ends_with(
            "release of 2 at 1970-01-01T00:00:00Z by ci, which this host serves instead of 3"
        ),
        "{behind}"
    );
    history.leader_step(RolloutAction::RollBack);
    let restored = after_crashes(&history, 2, &[], 9, true);
    assert!(
        restored.contains("release of 2 at 1970-01-01T00:00:00Z by ci (to undo it"),
        "{restored}"
    );
    assert!(!after_crashes(&History::released(1), 1, &[], 9, true).contains("rollback"));
}
