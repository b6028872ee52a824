//! Tests of the tally of nodes.

use super::*;

const NEW: Digest = Digest([7; 32]);

fn goal(is_staged: bool) -> Goal {
    Goal {
        channel: "h/p".to_owned(),
        generation: 3,
        digest: NEW,
        version: "2.0.0".to_owned(),
        is_staged,
    }
}

fn served(generation: u64, active_generation: u64, digest: Digest) -> MemberChannel {
    MemberChannel {
        channel: "h/p".to_owned(),
        generation,
        active_generation,
        active: None,
        active_digest: Some(digest),
        rejected: None,
    }
}

/// Returns the tally of a fleet with one member.
fn tally(is_staged: bool, member: MemberStatus) -> Tally {
    goal(is_staged).tally(&Status {
        members: vec![MemberStatus { alive: true, ..member }],
        ..Status::default()
    })
}

fn member(served: MemberChannel) -> MemberStatus {
    MemberStatus { channels: vec![served], ..MemberStatus::default() }
}

#[test]
fn a_node_counts_as_active_only_with_the_digest() {
    let is_done = |served| tally(false, member(served)).pending().is_empty();
    assert!(is_done(served(3, 3, NEW)) && is_done(served(9, 9, NEW)));
    assert!(!is_done(served(3, 2, NEW)), "the generation is not active yet");
    assert!(!is_done(served(9, 9, Digest([1; 32]))), "the digest must match");
}

#[test]
fn a_version_whose_files_for_games_are_unwritten_is_not_active() {
    let rejected = Some(Rejection {
        code: cairn_types::status::DISK_CODE.to_owned(),
        reason: "hung".to_owned(),
    });
    let state = goal(false).state(&MemberChannel { rejected, ..served(3, 3, NEW) }, false);
    assert!(matches!(state, State::Unwritable(_)), "{state:?}");
}

#[test]
fn full_disks_are_excused_only_within_the_limit_and_beside_an_active_node() {
    let node = |state, served| MemberStatus { alive: true, state, ..member(served) };
    let full = || node(MemberState::DiskFull, served(3, 2, Digest([1; 32])));
    let active = |state| node(state, served(3, 3, NEW));
    let rejected = Some(Rejection { code: "stage.compile".to_owned(), reason: "r".to_owned() });
    let rejecting = node(MemberState::Rejecting, MemberChannel { rejected, ..served(3, 2, NEW) });
    for (members, allowed, excused_count, pending_count) in [
        (vec![active(MemberState::Up), full()], 1, 1, 0),
        (vec![active(MemberState::Up), full()], 0, 0, 1),
        (vec![active(MemberState::DiskFull)], 1, 0, 0),
        (vec![full()], 1, 0, 1),
        (vec![active(MemberState::Up), full(), rejecting], 1, 0, 2),
        (vec![active(MemberState::Up), node(MemberState::Lagging, served(3, 2, NEW))], 1, 0, 1),
    ] {
        let mut tally = goal(false).tally(&Status { members, ..Status::default() });
        let excused = tally.excuse_unwritable(allowed);
        assert_eq!((excused.len(), tally.pending().len()), (excused_count, pending_count));
    }
}

#[test]
fn a_change_that_reaches_no_game_host_is_pending_unless_none_is_expected() {
    let host = |state: MemberState, has_games, ephemeral| MemberStatus {
        alive: state == MemberState::Up,
        state,
        has_games,
        ephemeral: Some(ephemeral),
        ..member(served(3, 3, NEW))
    };
    let down = || host(MemberState::Down, true, false);
    for (members, is_done, down_count) in [
        (vec![down()], false, 1),
        (vec![down(), host(MemberState::Up, false, false)], false, 1),
        (vec![down(), host(MemberState::Up, true, false)], true, 1),
        (vec![host(MemberState::Down, false, false)], true, 1),
        (vec![host(MemberState::Down, true, true)], true, 1),
        (vec![host(MemberState::Stopped, true, false)], true, 0),
    ] {
        let status = Status { controller: true, members, ..Status::default() };
        let tally = goal(false).tally(&status);
        assert_eq!((tally.pending().is_empty(), tally.down.len()), (is_done, down_count));
    }
}

#[test]
fn silent_nodes_are_named_once_all_others_have_the_version() {
    let host = |node: &str, generation, silent| MemberStatus {
        node: node.to_owned(),
        alive: true,
        silent,
        ..member(served(generation, generation, NEW))
    };
    for (members, expected) in [
        (vec![host("a", 3, false), host("b", 2, true)], Some(vec!["b".to_owned()])),
        (vec![host("a", 3, false), host("b", 2, true), host("c", 2, false)], None),
        (vec![host("a", 3, false), host("b", 3, true)], None),
        (vec![host("b", 2, true)], None),
    ] {
        let status = Status { members, ..Status::default() };
        assert_eq!(goal(false).tally(&status).only_silent(&status), expected);
    }
}

#[test]
fn failed_reload_fails_goal_but_later_rejection_does_not() {
    let state = |code: &str| {
        let rejected = Some(Rejection { code: code.to_owned(), reason: "r".to_owned() });
        goal(false).state(&MemberChannel { rejected, ..served(4, 3, NEW) }, false)
    };
    assert!(matches!(state("reload.timeout"), State::Rejected(_)));
    assert_eq!(state("stage.check"), State::Active);
}

#[test]
fn a_node_that_may_serve_the_channel_is_waited_for() {
    let elsewhere = member(MemberChannel { channel: "h/q".to_owned(), ..served(9, 9, NEW) });
    assert_eq!(tally(false, elsewhere.clone()).nodes.len(), 0);
    for unknown in [MemberStatus::default(), MemberStatus { channels_truncated: true, ..elsewhere }]
    {
        assert!(matches!(
            &tally(false, unknown).nodes[..],
            [NodeProgress { state: State::Waiting(_), .. }]
        ));
    }
}

#[test]
fn a_controller_without_a_channel_is_not_waited_for() {
    let members =
        vec![MemberStatus { name: Some("c".into()), alive: true, ..MemberStatus::default() }];
    let status = Status { controller: true, members, ..Status::default() };
    assert!(goal(false).tally(&status).pending().is_empty());
    assert!(!goal(true).tally(&status).pending().is_empty(), "a step needs a canary");
    assert!(!goal(false).tally(&Status { joining: true, ..status }).pending().is_empty());
}

#[test]
fn a_timeout_during_the_wait_for_members_succeeds_only_with_a_live_game_host() {
    let channel = goal(false).channel;
    let host = |alive| MemberStatus {
        alive,
        has_games: true,
        channels: vec![MemberChannel::idle(&channel)],
        ..MemberStatus::default()
    };
    let absent = Some([(channel.clone(), vec!["lost".to_owned()])].into());
    for (members, absent, expected) in [
        (vec![host(true)], absent.clone(), Some(vec!["lost".to_owned()])),
        (vec![host(false)], absent.clone(), None),
        (vec![MemberStatus { has_games: false, ..host(true) }], absent.clone(), None),
        (vec![], absent, None),
        // The agent is still joining.
        (vec![host(true)], None, None),
    ] {
        let status = Status { members, absent, ..Status::default() };
        assert_eq!(absent_at_timeout(&status, &channel), expected);
    }
}

#[test]
fn excluded_nodes_are_ignored_and_empty_step_is_pending() {
    let rollouts = vec![NodeRollout {
        channel: "h/p".to_owned(),
        generation: 3,
        included: false,
        failed: None,
    }];
    let outside = MemberStatus { trials: rollouts, ..member(served(3, 3, Digest([1; 32]))) };
    let staged = tally(true, outside.clone());
    assert!(staged.is_partial && staged.nodes.is_empty() && !staged.pending().is_empty());
    assert_eq!(tally(false, outside).nodes.len(), 1);
}

#[test]
fn only_a_permanent_fault_of_this_generation_is_a_rejection() {
    for (generation, code, is_rejected) in [
        (2, "stage.compile", false),
        (3, "fetch", false),
        (3, "host.disk", false),
        (3, "stage.compile", true),
    ] {
        let rejected = Some(Rejection { code: code.to_owned(), reason: "r".to_owned() });
        let tally = tally(false, member(MemberChannel { rejected, ..served(generation, 2, NEW) }));
        assert_eq!(tally.first_rejection().is_some(), is_rejected, "{code} at {generation}");
    }
}

#[test]
fn pending_nodes_are_waited_for_and_pinned_games_are_only_named() {
    let named = |name: &str, served| MemberStatus {
        name: Some(name.to_owned()),
        alive: true,
        ..member(served)
    };
    let code = cairn_types::status::RELOAD_PENDING_CODE.to_owned();
    let rejected = Some(Rejection { code, reason: "busy".to_owned() });
    let busy = named("a", MemberChannel { rejected, ..served(3, 3, NEW) });
    let members = vec![busy, named("b", served(3, 3, NEW))];
    let pins = ["h/p", "h/q"].map(|channel| Pins {
        name: "b".to_owned(),
        channel: channel.to_owned(),
        versions: vec!["3.0.0".to_owned()],
    });
    let tally = goal(false).tally(&Status { members, pins: pins.into(), ..Status::default() });
    assert_eq!(tally.pending(), ["a (pending: busy)"]);
    assert_eq!((tally.active_count(), tally.first_rejection()), (1, None));
    let expected = ["a is pending: busy", "b has games pinned to 3.0.0"];
    assert_eq!(Vec::from_iter(tally.deferrals()), expected);
}
