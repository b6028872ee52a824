use cairn_gossip::status::LEGACY_STATUS_BYTES_MAX;
use cairn_types::status::{CHECK_CODE, NO_CHANNEL};

use super::codec::FORMAT;
use super::*;

/// Builds a report in which every channel is in a rollout, and the last one fails.
fn report(channels_count: usize, name_bytes: usize) -> Report {
    let names = (0..channels_count).map(|index| format!("h/{index:0>name_bytes$}"));
    let served = |channel| ChannelReport {
        channel,
        generation: 7,
        active_generation: 7,
        active_digest: Some(Digest::of(b"live")),
        rejected: None,
    };
    let rollout = |channel| Participation {
        requests: Default::default(),
        uptimes: Default::default(),
        services: Default::default(),
        channel,
        generation: 7,
        included: true,
        failed: None,
        added_by: Some(1),
        step: Some(2),
        evaluations: 300,
        measured: Measurements::default(),
        servers: Servers::default(),
        lengths: Lengths::default(),
        integrity: Default::default(),
    };
    let mut rollouts: Vec<_> = names.clone().map(rollout).collect();
    rollouts[channels_count - 1].failed =
        Some(Rejection { code: "gate.slow".to_owned(), reason: "slow".to_owned() });
    Report {
        name: "game-1".to_owned(),
        knows_members: true,
        secrets: vec!["7c1e09b2f4a8".to_owned()],
        deviations: vec![crate::host::deviation::tests::deviation(
            &rollouts[channels_count - 1].channel,
        )],
        usage: vec![Usage {
            channel: "h/p".to_owned(),
            games: Vec::new(),
            triggers: vec!["kill".to_owned()],
        }],
        channels: names.map(served).collect(),
        reachability: Some(Reachability {
            reaches: true,
            is_leader: true,
            failures: 3,
            keyless: false,
        }),
        rollouts,
        kills: 7,
        addr: "game-1:7601".to_owned(),
        root: "r".repeat(32),
        keyless: true,
        is_leaving: true,
        follows_crash: true,
        disk_full: true,
        disk_hung: true,
        is_overloaded: true,
        zone: "eu-west".to_owned(),
        level: LEVEL,
        no_games: true,
        labels: Some(vec!["canary".to_owned()]),
        relayed: vec![RelayedFailure {
            channel: "h/p".to_owned(),
            generation: 7,
            salt: 3,
            node: NodeId([1; 16]),
            name: "game-2".to_owned(),
            reason: "slow".to_owned(),
        }],
        controller: ControllerReport {
            read_only: Some("no space".to_owned()),
            misses_members: true,
            ..ControllerReport::default()
        },
        ..Report::default()
    }
}

/// Decodes the positional fields of `report`, followed by `entries`.
fn with_entries(report: &Report, entries: &[u8]) -> Report {
    let fields = positional::write(&mut report.clone(), true);
    Report::decode(&[&[FORMAT], &fields[..], entries].concat()).unwrap()
}

#[test]
fn unknown_and_malformed_entries_affect_no_other_field() {
    let mut expected = Report { game_zones: vec!["eu".into()], ..report(2, 8) };
    let zones = &b"\x03\x04\x01\x02eu"[..];
    for (entries, unreadable) in [
        ([b"\x7f\x01\xff", zones], None),
        ([b"\x01\x01\xff", zones], Some("entry 1")),
        ([zones, b"\x7f\x09cut"], Some("the last entry")),
    ] {
        expected.unreadable = unreadable.into_iter().map(String::from).collect();
        assert_eq!(with_entries(&expected, &entries.concat()), expected);
    }
}

#[test]
fn a_malformed_positional_field_is_named_and_earlier_failures_are_kept() {
    let mut bytes = report(2, 8).encode(false);
    let secret = bytes.windows(4).position(|window| window == b"7c1e").unwrap();
    bytes[secret] = 0xff;
    let decoded = Report::decode(&bytes).unwrap();
    assert_eq!(decoded.unreadable, ["`secrets` and all later fields"]);
    assert_eq!(decoded.rollouts, report(2, 8).rollouts);
}

#[test]
fn older_readers_find_empty_fields_in_front_of_the_entries() {
    let plain = Report { level: LEVEL, ..Report::default() };
    let zoned = Report { game_zones: vec!["eu".into()], ..plain.clone() };
    let optional_fields = [0; 22];
    let expected = [&plain.encode(false)[..], &optional_fields, b"\x03\x04\x01\x02eu"].concat();
    assert_eq!(zoned.encode(false), expected);
}

#[test]
fn reports_of_earlier_and_later_releases_decode() {
    let report = report(2, 8);
    let bytes = report.clone().encode(true);
    assert_eq!(Report::decode(&bytes).as_ref(), Some(&report));
    assert_eq!(with_entries(&report, b"\x7f\x05later"), report);
    let Report { name, channels, .. } = report;
    let first = postcard::serialize_with_flavor(&(&name, &channels), vec![FORMAT]).unwrap();
    assert_eq!(Report::decode(&first), Some(Report { name, channels, ..Report::default() }));
    assert_eq!(Report::decode(&[FORMAT + 1]), None);
}

#[test]
fn the_placeholder_for_no_channels_is_sent_and_never_shown() {
    let report = Report { level: LEVEL, ..Report::default() };
    let bytes = report.clone().encode(false);
    let (_, older): (String, Vec<ChannelReport>) = postcard::from_bytes(&bytes[1..]).unwrap();
    assert_eq!(
        (older, Report::decode(&bytes)),
        (vec![ChannelReport::idle(NO_CHANNEL)], Some(report))
    );
}

#[test]
fn all_channels_fit_even_with_the_longest_names_and_reasons() {
    let mut report = report(64, 254);
    let long = Rejection { code: CHECK_CODE.to_owned(), reason: "界".repeat(500) };
    report.channels.iter_mut().for_each(|served| served.rejected = Some(long.clone()));
    report.rollouts.iter_mut().for_each(|rollout| rollout.failed = Some(long.clone()));
    let decoded = Report::decode(&report.encode(false)).unwrap();
    assert_eq!(
        (decoded.channels.len(), decoded.rollouts.len(), decoded.truncated),
        (64, 64, false)
    );
}

#[test]
fn a_joining_nodes_report_keeps_failures_and_is_marked_truncated() {
    let bytes = report(64, 8).encode(true);
    assert!(bytes.len() <= LEGACY_STATUS_BYTES_MAX);
    let decoded = Report::decode(&bytes).unwrap();
    assert!(decoded.truncated && decoded.may_serve("h/00000040"));
    assert!(decoded.rollout("h/00000063").unwrap().failed.is_some());
    assert!(decoded.deviations[0].is_pinned_canary);
}
