//! Golden files for status reports and kill notices.

use cairn_games::{
    Adoption, Counts, GameHealth, GameState, History, Hold, LastRun, Lengths, Measurements, Runs,
    Servers, Tally, Trouble, TroubleCodes, Verdict,
};
use cairn_gossip::notice::Signed;
use cairn_gossip::{NodeId, Notice, Signature};
use cairn_merkle::Digest;
use cairn_types::durability::{ContentUsage, SkippedRecord};
use cairn_types::error_rate::ErrorSample;
use cairn_types::health::Refusal;
use cairn_types::kills::Seen;
use cairn_types::status::Rejection;
use cairn_types::traffic::{Games, Usage};

use crate::archive::digests::{StateDigests, combine};
use crate::records::kill::{Kill, Record, Register};
use crate::report::{
    Challenge, ChannelReport, ControllerReport, Divergence, Floor, GateHold, Participation,
    PodLoop, Reachability, RelayedFailure, Report, StepTraffic, StorageReport,
};

fn stored(name: &str) -> Vec<u8> {
    std::fs::read(format!("{}/src/golden/{name}", env!("CARGO_MANIFEST_DIR"))).unwrap()
}

/// Reads a golden file, which must equal `encoded`.
#[track_caller]
pub(crate) fn golden(name: &str, encoded: &[u8]) -> Vec<u8> {
    let bytes = stored(name);
    assert_eq!(encoded, bytes, "{name}");
    bytes
}

pub(crate) fn runs() -> Runs {
    let record = cairn_games::Record {
        counts: Counts {
            clean: 501,
            crashed: 502,
            failed: 503,
            lost: 504,
            played: 505,
            played_ms: 506,
            exits: Default::default(),
            hangs: Default::default(),
        },
        servers: 507,
        proven: 508,
        unclosed_ms: Some((509, 510)),
        early_exits: 512,
        longest_ms: 511,
        has_baked: true,
    };
    Runs(vec![(Digest([5; 32]), [("match".into(), record)].into())])
}

/// Returns a report of release 0.5.1 with every field set. Its booleans are the bits of `flags`.
fn report(flags: u16) -> Report {
    let flag = |bit: u8| flags & (1 << bit) != 0;
    let rejection = |code: &str| Some(Rejection { code: code.into(), reason: "too slow".into() });
    Report {
        name: "game-1".into(),
        channels: vec![ChannelReport {
            channel: "hunt/prod".into(),
            generation: 301,
            active_generation: 300,
            active_digest: Some(Digest([1; 32])),
            rejected: rejection("stage"),
        }],
        reachability: Some(Reachability {
            reaches: flag(0),
            is_leader: flag(1),
            failures: 302,
            keyless: false,
        }),
        rollouts: vec![Participation {
            channel: "hunt/beta".into(),
            generation: 303,
            included: flag(2),
            failed: rejection("gate.slow"),
            added_by: Some(1),
            step: Some(2),
            evaluations: 304,
            measured: Measurements::default(),
            servers: Servers::default(),
            lengths: Lengths::default(),
            integrity: Default::default(),
            requests: Default::default(),
            uptimes: Default::default(),
            services: Default::default(),
        }],
        kills: 305,
        addr: "game-1:7601".into(),
        root: "root-id".into(),
        keyless: flag(3),
        is_leaving: flag(4),
        follows_crash: flag(5),
        disk_full: flag(6),
        zone: "eu-west".into(),
        level: 3,
        truncated: flag(7),
        no_games: flag(8),
        labels: Some(vec!["canary".into()]),
        relayed: vec![RelayedFailure {
            channel: "hunt/beta".into(),
            generation: 306,
            salt: 307,
            node: NodeId([2; 16]),
            name: "game-2".into(),
            reason: "crashed".into(),
        }],
        usage: vec![Usage {
            channel: "hunt/prod".into(),
            games: vec![Games {
                program: "server".into(),
                sdk: "0.5.1".into(),
                stuck_on: Some("1.0.0".into()),
                count: 315,
            }],
            triggers: vec!["boss_kill".into()],
        }],
        controller: ControllerReport {
            api: Some("https://game-1:7600".into()),
            read_only: Some("no space".into()),
            stored: Some(StorageReport {
                digests: StateDigests {
                    channels: combine([Digest([3; 32])].into_iter()),
                    kills: 308,
                    keys: 309,
                },
                content: Some(ContentUsage {
                    bytes: 310,
                    budget_bytes: 311,
                    versions: 312,
                    over_budget: 313,
                    desired_unstored: 314,
                }),
                skipped: vec![SkippedRecord {
                    key: "v2/other".into(),
                    reason: "empty value".into(),
                }],
                error: Some("timeout".into()),
            }),
            ..ControllerReport::default()
        },
        ..Report::default()
    }
}

#[test]
fn status_reports() {
    // Any two booleans differ in one of the reports, so swapped fields are detected.
    let reports = [0b1_0101_0101, 0b0_0110_0110, 0b0_0111_1000, 0b1_1000_0000].map(report);
    for (index, report) in reports.into_iter().enumerate() {
        // These files end with the base fields.
        let bytes = stored(&format!("report-{index}.bin"));
        assert!(report.clone().encode(false).starts_with(&bytes), "{index}");
        assert_eq!(Report::decode(&bytes), Some(report));
    }
}

pub(crate) fn error_sample() -> ErrorSample {
    ErrorSample { overall: (401, 42), triggers: vec![("boss_kill".into(), (43, 4))] }
}

#[test]
fn status_report_with_game_health() {
    use GameState::{Absent, Missing, Running, Silent, Starting};

    let tally = |game_ms| Tally { game_ms, silent_ms: 402, exits: 403, stalls: 404 };
    let mut report = Report { level: 4, ..report(0) };
    report.leader.challenges = vec![Challenge { channel: "hunt/beta".into(), nonce: 405 }];
    report.floor = Floor::Settled(300);
    report.knows_members = true;
    report.games = vec![GameHealth {
        channel: "hunt/prod".into(),
        history: History(vec![(Digest([4; 32]), tally(406))]),
        problem: Some("crash loop".into()),
        warning: Some("hung".into()),
        codes: TroubleCodes::default(),
        has_lost_program: false,
    }];
    let part = |state| Participation {
        measured: Measurements {
            canary: tally(407),
            baseline: tally(408),
            state,
            adoption: Adoption::Pending,
            probe_error: Some("refused".into()),
            baseline_errors: error_sample(),
            errors: Some((error_sample(), "out of range".into())),
            confirmed: vec![409],
        },
        ..report.rollouts[0].clone()
    };
    report.rollouts = [Absent, Starting, Running, Silent, Missing].map(part).into();
    let bytes = golden("report-0.6.bin", &report.clone().encode(false));
    assert_eq!(Report::decode(&bytes).as_ref(), Some(&report));
    let mut held = report.clone();
    held.leader.gate_holds =
        vec![GateHold { channel: "hunt/beta".into(), generation: 7, reason: "no data".into() }];
    let bytes = golden("report-gate-holds.bin", &held.clone().encode(false));
    assert_eq!(Report::decode(&bytes), Some(held));
    report.deviations = vec![crate::host::deviation::tests::deviation("hunt/prod")];
    let bytes = golden("report-deviations.bin", &report.clone().encode(false));
    assert_eq!(Report::decode(&bytes).as_ref(), Some(&report));
    (report.deviations, report.secrets) = (Vec::new(), vec!["7c1e09b2f4a8".into()]);
    let bytes = golden("report-secrets.bin", &report.clone().encode(false));
    assert_eq!(Report::decode(&bytes).as_ref(), Some(&report));
    report.controller.misses_members = true;
    let bytes = golden("report-misses-members.bin", &report.clone().encode(false));
    assert_eq!(Report::decode(&bytes).as_ref(), Some(&report));
    (report.controller.misses_members, report.disk_hung) = (false, true);
    let bytes = golden("report-disk-hung.bin", &report.clone().encode(false));
    assert_eq!(Report::decode(&bytes).as_ref(), Some(&report));
    let holds =
        [Hold::Dead, Hold::Hung, Hold::Ended, Hold::Baking].into_iter().zip(["a", "b", "c", "d"]);
    report.rollouts[1].servers = Servers {
        programs: Default::default(),
        count: 410,
        hung_count: 411,
        is_up: true,
        is_partly_reloaded: false,
        holds: holds.map(|(hold, name)| (hold, name.into())).collect(),
        streak: Some(("world".into(), tally(412))),
    };
    let bytes = golden("report-servers.bin", &report.clone().encode(false));
    assert_eq!(Report::decode(&bytes).as_ref(), Some(&report));
    report.is_overloaded = true;
    report.diverged =
        vec![Divergence { peer: NodeId([7; 16]), records: vec!["channel hunt/prod".into()] }];
    let bytes = golden("report-findings.bin", &report.clone().encode(false));
    assert_eq!(Report::decode(&bytes).as_ref(), Some(&report));
    let (channel, object) = ("hunt/prod".into(), "cairn/rules".into());
    report.refusals = vec![Refusal { channel, object, reason: Some("Frozen".into()) }];
    let bytes = golden("report-refusals.bin", &report.clone().encode(false));
    assert_eq!(Report::decode(&bytes).as_ref(), Some(&report));
    report.reinstated_keys = vec!["alice".into()];
    let bytes = golden("report-reinstated-keys.bin", &report.clone().encode(false));
    assert_eq!(Report::decode(&bytes).as_ref(), Some(&report));
    report.overrides = vec![cairn_types::overrides::RunningOverride {
        channel: "hunt/prod".into(),
        version: "1.4.2".into(),
        param: "herd".into(),
        value: "900".into(),
        variant: "stampede".into(),
        from_ms: Some(413),
        until_ms: None,
        during: Some("night".into()),
    }];
    let bytes = golden("report-overrides.bin", &report.clone().encode(false));
    assert_eq!(Report::decode(&bytes).as_ref(), Some(&report));
    report.leader.traffic =
        vec![StepTraffic { channel: "hunt/prod".into(), generation: 7, evaluations: 414 }];
    report.controller.needs_whole_reports = true;
    let bytes = golden("report-traffic.bin", &report.clone().encode(false));
    assert_eq!(Report::decode(&bytes).as_ref(), Some(&report));
    report.controller.is_embedded = true;
    report.sidecar.last_runs =
        vec![LastRun { channel: "hunt/prod".into(), run_ms: 415, ended: Some("world".into()) }];
    report.controller.pod_loops =
        vec![PodLoop { channel: "hunt/beta".into(), server: "lobby".into() }];
    let bytes = golden("report-pods.bin", &report.clone().encode(false));
    assert_eq!(Report::decode(&bytes).as_ref(), Some(&report));
    report.rollouts[1].lengths = Lengths { usual_ms: 416, usual_count: 9, longest_ms: 417 };
    let bytes = golden("report-lengths.bin", &report.clone().encode(false));
    assert_eq!(Report::decode(&bytes).as_ref(), Some(&report));
    let verdict = Verdict {
        excess: None,
        summary: Some("counts".into()),
        wait: Some("waiting".into()),
        passes_at_deadline: true,
        alarm: Some("crashes".into()),
        compared: ["a".into()].into(),
        normal: ["b".into()].into(),
        finishing: ["c".into()].into(),
        outages: ["d".into()].into(),
        short_lived: Default::default(),
        failures: Default::default(),
    };
    report.runs = [("hunt/prod".into(), runs())].into();
    report.controller.verdicts = [("hunt/beta".into(), verdict)].into();
    let bytes = golden("report-runs.bin", &report.clone().encode(false));
    assert_eq!(Report::decode(&bytes), Some(report));
}

#[test]
fn report_with_freezes_and_downloads() {
    let download = cairn_types::status::Download {
        channel: "hunt/prod".into(),
        version: "2.0.0".into(),
        received_bytes: 601,
        total_bytes: 602,
    };
    let report =
        Report { level: 7, freezes_count: 603, downloads: vec![download], ..Report::default() };
    let bytes = golden("report-downloads.bin", &report.clone().encode(false));
    assert_eq!(Report::decode(&bytes), Some(report));
}

#[test]
fn report_with_games_that_lack_something() {
    let [without_kills, fault, missed_override] = ["a", "b", "c"].map(|text| Some(text.into()));
    let one = cairn_games::Loading {
        is_awaited: true,
        without_kills,
        fault,
        missed_override,
        ..Default::default()
    };
    let stuck = cairn_games::Loading { has_version: true, stuck: Some("d".into()), ..one.clone() };
    for (name, one) in [("report-loading.bin", one), ("report-stuck.bin", stuck)] {
        let report =
            Report { level: 7, loading: [("hunt/prod".into(), one)].into(), ..Report::default() };
        let bytes = golden(name, &report.clone().encode(false));
        assert_eq!(Report::decode(&bytes), Some(report));
    }
}

#[test]
fn report_with_zones_of_games() {
    let report = Report { level: 7, game_zones: vec!["eu".into()], ..Report::default() };
    let bytes = golden("report-zones.bin", &report.clone().encode(false));
    assert_eq!(Report::decode(&bytes), Some(report));
}

#[test]
fn report_of_a_sidecar_that_was_cut_off() {
    let mut report = Report { level: 7, ..Report::default() };
    report.sidecar.was_cut_off = true;
    let bytes = golden("report-cut-off.bin", &report.clone().encode(false));
    assert_eq!(Report::decode(&bytes), Some(report));
}

#[test]
fn report_with_edited_files() {
    use cairn_core::files::Integrity::{Edited, Intact, Repaired};
    let part = report(0).rollouts.remove(0);
    let rollouts =
        [Edited, Intact, Repaired].map(|integrity| Participation { integrity, ..part.clone() });
    let report = Report { level: 7, rollouts: rollouts.into(), ..Report::default() };
    let bytes = golden("report-edits.bin", &report.clone().encode(false));
    assert_eq!(Report::decode(&bytes), Some(report));
}

#[test]
fn report_with_codes_of_troubles() {
    use Trouble::{CrashLoop, Gone, Hung, ProbeFailing, Signal};
    let kinds = [[ProbeFailing, Signal], [CrashLoop, Hung], [ProbeFailing, Gone]];
    let games = kinds.map(|[problem, warning]| GameHealth {
        problem: Some("a".into()),
        warning: Some("b".into()),
        codes: TroubleCodes { problem: Some(problem), warning: Some(warning) },
        ..GameHealth::default()
    });
    let report = Report { level: 7, games: games.into(), ..Report::default() };
    let decoded =
        Report::decode(&golden("report-troubles.bin", &report.clone().encode(false))).unwrap();
    let troubles = decoded.games.iter().flat_map(GameHealth::troubles);
    assert_eq!(Vec::from_iter(troubles.map(|(kind, _)| kind)), kinds.concat());
    assert_eq!(decoded, report);

    let mut report = report;
    report.games[2].has_lost_program = true;
    let bytes = golden("report-lost-program.bin", &report.clone().encode(false));
    assert_eq!(Report::decode(&bytes), Some(report));
}

#[test]
fn report_with_disagreements() {
    use crate::report::settings::{Fingerprints, Setting, Subject};
    let (webhook, gate) = (Setting::Webhook("ops".into()), Setting::Gate("errors".into()));
    let subjects = [
        Subject::Secrets,
        Subject::LockedOut("c2".into()),
        Subject::MissingWebhook("chat".into()),
        Subject::Setting(gate.clone()),
    ];
    let report = Report {
        level: 7,
        controller: ControllerReport {
            fingerprints: Some(Fingerprints::new(
                Some(b"key"),
                [(webhook, "a".into()), (gate, "b".into())],
            )),
            disagreements: subjects.map(|one| (one, "cause".into())).into(),
            ..Default::default()
        },
        ..Report::default()
    };
    let bytes = golden("report-disagreements.bin", &report.clone().encode(false));
    assert_eq!(Report::decode(&bytes), Some(report));
}

#[test]
fn outbox_of_a_missing_webhook() {
    use crate::health::notify::Outbox;
    let outbox = Outbox::default().marked_missing(604).unwrap();
    let bytes = golden("outbox-1-missing.bin", &outbox.encode());
    assert_eq!(Outbox::decode(&bytes).unwrap(), outbox);
}

#[test]
fn expiry_merged_with_a_concurrent_kill() {
    let sign = |kill: Kill| {
        let body = kill.encode().unwrap();
        Record::new(Signed { body, key: [1; 32], signature: Signature([2; 64]) }).unwrap()
    };
    let [expired, concurrent] = [Some(60_000), None].map(|duration_ms| {
        let (channel, rule, seen) = ("hunt/prod".into(), "drop".into(), Some(Seen::default()));
        sign(Kill { channel, rule, counter: 1, off: true, duration_ms, seen, ..Kill::default() })
    });
    let expiry = sign(expired.expiry("leader", 300));
    let merged = Register::merge_notices(&expiry.notice(), &concurrent.notice()).unwrap();

    let body = golden("merged-kill.bin", &merged.body).into();
    let register = Register::decode(&Notice { kind: 3, body }).unwrap();
    assert_eq!(register.records().collect::<Vec<_>>(), [&expiry, &concurrent]);
    assert_eq!(register.latest().expired_kill(), Ok(Some(expired)));
    assert_eq!(register.effective(), &concurrent.kill);

    let (name, value) = crate::records::kill::history::entry(&concurrent);
    let stored = golden("kill-history.bin", &value);
    assert_eq!(crate::records::kill::history::decode(&name, &stored), Some(concurrent));
    assert_eq!(crate::records::kill::history::decode("another", &stored), None);
    assert_eq!(crate::records::kill::history::decode(&name, &stored[..stored.len() - 1]), None);
}

#[test]
fn report_with_lost_servers_and_clean_exits() {
    let mut part = report(0).rollouts.remove(0);
    let presence = |bit: u32| cairn_games::Presence {
        is_up: bit == 0,
        has_failed: bit == 1,
        is_missed: bit == 2,
        lost_earlier: 701,
        may_be_match: bit == 3,
        lost_on_baseline: 702,
        has_new_baseline_loss: bit == 4,
    };
    part.servers.programs = (0..5).map(|bit| (bit.to_string(), presence(bit))).collect();
    let mut counted = runs();
    counted.counts_mut().next().unwrap().exits =
        cairn_games::CleanExits { orderly: 203, unclosed: 204 };
    let runs = [("hunt/beta".into(), runs()), ("hunt/prod".into(), counted)].into();
    let report = Report { level: 8, rollouts: vec![part], runs, ..Report::default() };
    let bytes = golden("report-losses.bin", &report.clone().encode(false));
    assert_eq!(Report::decode(&bytes), Some(report));
}

#[test]
fn report_with_hangs() {
    let runs = [("hunt/beta".into(), runs()), ("hunt/prod".into(), runs())].into();
    let mut report = Report { level: 8, runs, ..Report::default() };
    let released = report.clone().encode(false);
    let counts = report.runs.values_mut().flat_map(Runs::counts_mut).last().unwrap();
    counts.hangs = cairn_games::Hangs { hung: 205, steady: 206 };
    let bytes = golden("report-hangs.bin", &report.clone().encode(false));
    assert!(bytes.starts_with(&released));
    assert_eq!(Report::decode(&bytes), Some(report));
}

#[test]
fn report_with_services() {
    let record = |first: u32| {
        cairn_types::requests::RequestRecord::of_counters(&std::array::from_fn(|at| match at {
            ..6 => (first + 6 - at as u32) * 100,
            14..17 => first + at as u32,
            _ => 0,
        }))
    };
    let counts =
        cairn_games::ServiceCounts { canary: record(10), baseline: record(20), recent: record(30) };
    let mut report =
        Report { level: 9, rollouts: vec![report(0).rollouts.remove(0)], ..Report::default() };
    let released = report.clone().encode(false);
    report.rollouts[0].services = [("api".into(), counts)].into();
    let bytes = golden("report-services.bin", &report.clone().encode(false));
    assert!(bytes.starts_with(&released));
    assert_eq!(Report::decode(&bytes), Some(report));
}

#[test]
fn report_with_a_wrong_clock_and_an_expiring_certificate() {
    let report = Report {
        level: 9,
        channels: report(0).channels,
        clock_offset_ms: -7_200_000,
        expiring_certificates: [("etcd_cert_file".into(), 1_800_000_000)].into(),
        ..Report::default()
    };
    let bytes = golden("report-host.bin", &report.clone().encode(false));
    assert_eq!(Report::decode(&bytes), Some(report));
}

#[test]
fn report_with_uptimes() {
    let part = report(0).rollouts.remove(0);
    let servers = [("world", 9), ("world", 3), ("", 1)];
    let servers =
        servers.map(|(name, seconds)| (name.into(), std::time::Duration::from_secs(seconds)));
    let uptimes = cairn_games::Uptimes::of(&servers, std::time::Duration::from_secs(5));
    let report =
        Report { level: 8, rollouts: vec![Participation { uptimes, ..part }], ..Report::default() };
    let bytes = golden("report-uptimes.bin", &report.clone().encode(false));
    assert_eq!(Report::decode(&bytes), Some(report));
}

#[test]
fn report_with_requests() {
    let part = report(0).rollouts.remove(0);
    let canary = cairn_types::requests::Requests { begun: 951, finished: 952, failed: 953 };
    let requests = cairn_games::RequestCounts { canary, baseline: canary + canary };
    let report = Report {
        level: 8,
        rollouts: vec![Participation { requests, ..part }],
        ..Report::default()
    };
    let bytes = golden("report-requests.bin", &report.clone().encode(false));
    assert_eq!(Report::decode(&bytes), Some(report));
}

#[test]
fn report_with_games_that_the_agent_does_not_reach() {
    let stranded = crate::report::StrandedGames {
        version: Some(cairn_merkle::Digest([9; 32])),
        kills: 901,
        stopped_ms: 902,
    };
    let report = Report {
        level: 8,
        observed_games: ["hunt/prod".into()].into(),
        stranded_games: [("hunt/beta".into(), stranded)].into(),
        unserved_channels: vec!["hunt/dev".into()],
        ..Report::default()
    };
    let bytes = golden("report-stranded.bin", &report.clone().encode(false));
    assert_eq!(Report::decode(&bytes), Some(report));
}

#[test]
fn report_with_running_games_and_dialable_addresses() {
    let running_games = [("hunt/prod".into(), 801)].into();
    let mut report = Report { level: 8, running_games, ..Report::default() };
    report.controller.may_aggregate = true;
    report.controller.dialable = vec!["10.0.0.5:7601".into()];
    let bytes = golden("report-hosts.bin", &report.clone().encode(false));
    assert_eq!(Report::decode(&bytes), Some(report));
}

#[test]
fn report_with_held_cursors() {
    let report = Report { level: 12, holds_cursors: true, ..Report::default() };
    let bytes = golden("report-held-cursors.bin", &report.clone().encode(false));
    assert_eq!(Report::decode(&bytes), Some(report));
}

#[test]
fn report_with_a_tolerated_omission() {
    let omissions = [("h/p".to_owned(), "why".to_owned())].into();
    let report = Report { level: 12, omissions, ..Report::default() };
    let bytes = golden("report-omissions.bin", &report.clone().encode(false));
    assert_eq!(Report::decode(&bytes), Some(report));
}
