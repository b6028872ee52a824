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
    };
    let mut rollouts: Vec<_> = names.clone().map(rollout).collect();
    rollouts[channels_count - 1].failed =
        Some(Rejection { code: "gate.slow".to_owned(), reason: "slow".to_owned() });
    Report {
        fingerprints: None,
        disagreements: Default::default(),
        runs: Default::default(),
        verdicts: Default::default(),
        freezes_count: 0,
        downloads: Vec::new(),
        game_zones: Vec::new(),
        loading: Default::default(),
        name: "game-1".to_owned(),
        api: None,
        stored: None,
        games: Vec::new(),
        challenges: Vec::new(),
        gate_holds: Vec::new(),
        floor: Floor::Unknown,
        knows_members: true,
        misses_members: true,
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
        diverged: Vec::new(),
        refusals: Vec::new(),
        reinstated_keys: Vec::new(),
        overrides: Vec::new(),
        traffic: Vec::new(),
        needs_whole_reports: false,
        is_embedded: false,
        last_runs: Vec::new(),
        pod_loops: Vec::new(),
        zone: "eu-west".to_owned(),
        level: LEVEL,
        truncated: false,
        no_games: true,
        labels: Some(vec!["canary".to_owned()]),
        read_only: Some("no space".to_owned()),
        relayed: vec![RelayedFailure {
            channel: "h/p".to_owned(),
            generation: 7,
            salt: 3,
            node: NodeId([1; 16]),
            name: "game-2".to_owned(),
            reason: "slow".to_owned(),
        }],
    }
}

#[test]
fn reports_of_earlier_and_later_releases_decode() {
    let report = report(2, 8);
    let bytes = report.clone().encode(true);
    assert_eq!(Report::decode(&bytes).as_ref(), Some(&report));
    assert_eq!(Report::decode(&[&bytes[..], b"later"].concat()).as_ref(), Some(&report));
    let Report { name, channels, .. } = report;
    let first = postcard::to_extend(&(&name, &channels), vec![FORMAT]).unwrap();
    assert_eq!(Report::decode(&first), Some(Report { name, channels, ..Report::default() }));
    assert_eq!(Report::decode(&[FORMAT + 1]), None);
}

#[test]
fn only_older_agents_see_a_placeholder_for_no_channels() {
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
fn legacy_report_keeps_failures_and_is_marked_truncated() {
    let bytes = report(64, 8).encode(true);
    assert!(bytes.len() <= LEGACY_STATUS_BYTES_MAX);
    let decoded = Report::decode(&bytes).unwrap();
    assert!(decoded.truncated && decoded.may_serve("h/00000040"));
    assert!(decoded.rollout("h/00000063").unwrap().failed.is_some());
    assert!(decoded.deviations[0].is_pinned_canary);
}

#[test]
fn a_nearly_full_report_of_an_older_agent_may_be_truncated() {
    let older = |count| {
        let Report { name, channels, .. } = report(count, 8);
        Report::decode(&postcard::to_extend(&(name, channels), vec![FORMAT]).unwrap()).unwrap()
    };
    assert!(!older(10).truncated && older(21).truncated);
}
