use std::collections::BTreeSet;

use cairn_types::requests::{BUCKETS, Durations};

use super::*;

const LIMITS: RequestLimits =
    RequestLimits { allowed: 0.01, bake: Duration::from_secs(8), slowdown: None };

/// Returns one second of a program, in which it gets 20 requests of 20 ms: `.` none fails, `3` a third, `X` all, `a`
/// their clients leave, `s` they take a second, `S` 20 s, `o` an older SDK counts them, and a space is no traffic.
fn second(symbol: char) -> RequestRecord {
    let failed = match symbol {
        ' ' => return RequestRecord::default(),
        '3' => 7,
        'X' => 20,
        _ => 0,
    };
    let counts = Requests { begun: 20, finished: 20 - failed, failed };
    let ms = match symbol {
        'o' => return RequestRecord::of_counts(counts),
        's' => 1_000.0,
        'S' => 20_000.0,
        _ => 20.0,
    };
    let mut buckets = [0; BUCKETS];
    buckets[Durations::bucket_of(ms)] = 20;
    let abandoned = if symbol == 'a' { 20 } else { 0 };
    RequestRecord {
        counts,
        watched: 20,
        abandoned,
        untimed: 0,
        durations: Durations::of_buckets(buckets),
    }
}

/// Plays hosts of the form `NAME:PROGRAM:PAST:SECONDS`. A name that begins with `c` is a canary's, and an empty
/// program stands for an older agent. Each symbol of the past lasts 10 s. Returns `h` for each held second and `F` if
/// a canary fails, and the gate.
fn play_with(limits: RequestLimits, hosts: &[&str]) -> (String, BTreeSet<u8>, RequestGate) {
    let hosts = Vec::from_iter(hosts.iter().map(|host| Vec::from_iter(host.split(':'))));
    let mut counts = Vec::from_iter(hosts.iter().map(|host| {
        let periods = host[2].chars().rev().map(|symbol| vec![second(symbol); 10].iter().sum());
        let periods: Vec<RequestRecord> = periods.collect();
        let recent = crate::recent_requests(&periods);
        ServiceCounts { baseline: periods.iter().sum(), recent, ..ServiceCounts::default() }
    }));
    let (mut gate, mut states, mut failed) =
        (RequestGate::default(), String::new(), BTreeSet::new());
    for index in 0..hosts[0][3].len() {
        let mut programs = Vec::new();
        for (host, counts) in hosts.iter().zip(&mut counts) {
            let side =
                if host[0].starts_with('c') { &mut counts.canary } else { &mut counts.baseline };
            *side += &second(host[3].chars().nth(index).unwrap_or(' '));
            programs.push(BTreeMap::from_iter(
                (!host[1].is_empty()).then(|| (host[1].to_owned(), counts.clone())),
            ));
        }
        let reports = (0..hosts.len()).map(|node| RequestReport {
            boot: (NodeId([node as u8; 16]), 1),
            name: hosts[node][0],
            is_live: true,
            is_canary: hosts[node][0].starts_with('c'),
            is_new: true,
            sum: RequestCounts {
                canary: counts[node].canary.counts,
                baseline: counts[node].baseline.counts,
            },
            programs: &programs[node],
        });
        let now = Time::from_millis(index as u64 * 1_000);
        gate.observe(reports, |node| failed.contains(&node.0[0]), limits, now);
        let new = Vec::from_iter(gate.failures(now).map(|(node, _)| node.0[0]));
        states.push(if new.is_empty() { gate.hold().map_or('.', |_| 'h') } else { 'F' });
        failed.extend(new);
    }
    (states, failed, gate)
}

fn check(limits: RequestLimits, rows: &[(&[&str], &str)]) {
    for (hosts, expected) in rows {
        assert_eq!(play_with(limits, hosts).0, *expected, "{hosts:?}");
    }
}

const HEALTHY: &str = "b:api:......:..............................";

#[test]
fn a_rise_holds_and_is_harmful_only_if_it_lasts_without_the_baseline() {
    check(
        LIMITS,
        &[
            (&["c:api:......:..........", HEALTHY], ".........."),
            (&["c:api:......:..XXXXXXXX", HEALTHY], "..hhhhF..."),
            (&["c:api::3333333333", HEALTHY], "hhhhF....."),
            (&["c:api:......:..XXX.....", HEALTHY], "..hhh....."),
            // An outage, from which the canary recovers last.
            (&["c:api:......:.XXXXXXXX.", "b:api:......:.XXXXXX..."], ".hhhhhhhh."),
            // The last step.
            (&["c:api:......:..XXXXXXX.", "b:api:......:....."], "..hhhhhhh."),
            // Silence shows nothing.
            (&["c:api:......:X          .", HEALTHY], "hhhhhhhhhhh."),
            // Agents that report only the sum, on either side.
            (&["c::......:..XXXXXXXX", HEALTHY], "..hhhhF..."),
            (&["c:api::..XXXXXXXX", "b::......:.........."], "..hhhhF..."),
        ],
    );
}

#[test]
fn only_the_canaries_that_have_become_worse_fail() {
    let hosts = ["c0:api:......:XXXXXX", "c1:api:......:......", "c2:api:XXXXXX:XXXXXX", HEALTHY];
    assert_eq!(play_with(LIMITS, &hosts).1, [0].into());
}

#[test]
fn each_program_and_host_is_compared_with_itself() {
    let lobby = "b:lobby:......:..............";
    check(
        LIMITS,
        &[
            (&["c:shop::33333333", "b:shop:3333:33333333", lobby], "........"),
            (&["c:shop:33:33333333", lobby], "........"),
            // The host has been failing since before the rollout.
            (&["c:api:.....3:33333333", HEALTHY], "........"),
            (&["c:api:.....3:XXXXXXXX", HEALTHY], "hhhhF..."),
            (&["c:api:......:33333333", HEALTHY, "b:shop:XXXXXX:XXXXXXXX"], "hhhhF..."),
            // Another program is no baseline.
            (&["c:shop:......:XXXXXXXX", lobby], "hhhhhhhh"),
            // An idle program's hold ends, unless the sum has a rise too.
            (
                &[
                    "c:shop:......:3           ",
                    "c:lobby:333333:333333333333",
                    "b:lobby:333333:333333333333",
                ],
                "hhhhhhhh....",
            ),
        ],
    );
}

#[test]
fn an_earlier_outage_is_not_normal() {
    check(
        LIMITS,
        &[
            (&["c:api:..XXX.:33333333", "b:api:..XXX.:........"], "hhhhF..."),
            (&["c:api:..XXX.:33333333", HEALTHY], "hhhhF..."),
            // It ends as the rollout begins, or goes on.
            (&["c:api:.....X:XXXXXXXX", "b:api:.....X:........"], "hhhhF..."),
            (&["c:api:.....X:XXXXXXXX", "b:api:.....X:XXXXXXXX"], "hhhhhhhh"),
        ],
    );
}

#[test]
fn a_third_rise_counts_as_lasting_unless_the_baseline_has_the_waves_too() {
    let waves = "c:api:......:.X..X..X........";
    check(
        LIMITS,
        &[
            (&["c:api:......:.X..X...........", HEALTHY], ".h..h..........."),
            (&[waves, HEALTHY], ".h..h..hhhhhF..."),
            (&[waves], ".h..h..hhhhhhhhh"),
            (&[waves, "b:api:......:.X..X..X........"], ".h..h..h........"),
            (&[waves, "b:api:......:..X..X..X......."], ".h..h..h........"),
            (&[waves, "b:api:......:X..X..X..X......"], ".h..h..h........"),
            // A rolling restart gives each canary one.
            (
                &[
                    "c0:api:......:.X..............",
                    "c1:api:......:....X...........",
                    "c2:api:......:.......X........",
                    HEALTHY,
                ],
                ".h..h..h........",
            ),
            // The third is an outage, which the baseline reports later.
            (
                &["c:api:......:.X..X..XXXXXXX..", "b:api:......:.........XXXXX.."],
                ".h..h..hhhhhhh..",
            ),
        ],
    );
}

#[test]
fn reports_that_take_turns_do_not_split_a_rise() {
    let well = "c1:api:......: . . . . . . . . . .";
    let bake = Duration::from_secs(20);
    check(
        RequestLimits { bake, ..LIMITS },
        &[
            (&["c0:api:......:X X X X . . ", well, HEALTHY], "hhhhhhhh...."),
            (&["c0:api:......:X X X X X X ", well, HEALTHY], "hhhhhhhhhhF."),
            // The load balancer has dropped the canary.
            (&["c0:api:......:X           ", well, HEALTHY], "hhhhhhhhhh.."),
        ],
    );
}

#[test]
fn clients_that_leave_are_compared_only_with_records_that_count_them() {
    check(
        LIMITS,
        &[
            (&["c:api::aaaaaaaa", HEALTHY], "hhhhF..."),
            (&["c:api::aaaaaaaa", "b:api:aaaa:aaaaaaaa"], "........"),
            (&["c:api::aaaaaaaa", "b:api:oooo:oooooooo"], "........"),
        ],
    );
}

#[test]
fn slow_requests_count_only_with_a_limit_and_against_the_hosts_own_durations() {
    check(LIMITS, &[(&["c:api:......:ssssssss", HEALTHY], "........")]);
    check(
        RequestLimits { slowdown: Some(3.0), ..LIMITS },
        &[
            (&["c:api:......:........", HEALTHY], "........"),
            (&["c:api::ssssssss", HEALTHY], "hhhhF..."),
            (&["c:api:......:sss.....", HEALTHY], "hhh....."),
            (&["c:api:......:.sssssss", "b:api:......:.sssssss"], ".hhhhhhh"),
            // A slow region.
            (&["c:api:ssssss:ssssssss", HEALTHY], "........"),
            (&["c:api:ssssss:SSSSSSSS", HEALTHY], "hhhhF..."),
        ],
    );
}

#[test]
fn missing_durations_hold_the_step_and_are_named() {
    for (hosts, expected) in [
        (&["c7:api:oo:oo", HEALTHY][..], Some("on c7 to 0.11")),
        (&["c7::..:..", HEALTHY], Some("on c7 to 0.11")),
        (&["c:api::..", "b:api:oo:oo"], Some("of api on the baseline")),
        (&["c:api::  "], Some("no service has reported")),
        (&["c:api:oo:o.", HEALTHY], None),
        (&["c:api:..:  ", HEALTHY], None),
    ] {
        let hold = play_with(RequestLimits { slowdown: Some(3.0), ..LIMITS }, hosts).2.hold();
        assert_eq!(hold.is_some(), expected.is_some(), "{hosts:?} {hold:?}");
        assert!(hold.as_ref().is_none_or(|hold| hold.contains(expected.unwrap())), "{hold:?}");
    }
}

#[test]
fn only_successful_responses_of_the_step_count_as_answered() {
    let (.., mut gate) = play_with(LIMITS, &["c:api:..:.3a", "c::..:o", HEALTHY]);
    assert_eq!(gate.answered(), 20 + 13 + 20);
    gate.begin_step();
    assert_eq!(gate.answered(), 0);
}

#[test]
fn a_report_that_was_missing_or_outdated_is_not_counted_again() {
    let (mut gate, programs) = (RequestGate::default(), BTreeMap::new());
    for begun in [Some(10), None, Some(10), Some(20), Some(10), Some(20)] {
        let report = begun.map(|begun| RequestReport {
            boot: (NodeId([0; 16]), 1),
            name: "c",
            is_live: true,
            is_canary: true,
            is_new: true,
            sum: RequestCounts {
                canary: Requests { begun, finished: begun, failed: 0 },
                baseline: Requests::default(),
            },
            programs: &programs,
        });
        gate.observe(report.into_iter(), |_| false, LIMITS, Time::ZERO);
    }
    assert_eq!(gate.answered(), 20);
}

#[test]
fn a_share_that_turns_out_to_be_the_baselines_ends_the_hold() {
    check(LIMITS, &[(&["c:api::3333", "b:api:: 333"], "h...")]);
}

#[test]
fn a_canary_is_compared_with_itself_after_its_agent_has_restarted() {
    let (.., mut gate) = play_with(LIMITS, &["c:api:333333:33", HEALTHY]);
    let canary: RequestRecord = vec![second('3'); 10].iter().sum();
    let sum = RequestCounts { canary: canary.counts, baseline: Requests::default() };
    let programs = [("api".to_owned(), ServiceCounts { canary, ..Default::default() })].into();
    let (boot, programs) = ((NodeId([0; 16]), 2), &programs);
    let report = RequestReport {
        boot,
        name: "c",
        is_live: true,
        is_canary: true,
        is_new: true,
        sum,
        programs,
    };
    gate.observe([report].into_iter(), |_| false, LIMITS, Time::from_millis(3_000));
    assert_eq!(gate.hold(), None);
}
