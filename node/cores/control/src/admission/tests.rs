use cairn_gossip::{BundleRef, Gates, Limits, Rollout, Signature};

use super::*;
use crate::command::{Author, Change, ROLLOUT};

/// Returns the directive that makes a version live after `record`, and the record that results.
fn change(
    record: Option<&ChannelRecord>,
    version: u8,
    writer: &'static str,
) -> (Directive, ChannelRecord) {
    let digest = Digest([version; 32]);
    let target = BundleRef { digest, version: format!("{version}.0.0"), envelope_bytes: 1 };
    let author = Author { actor: "test".to_owned(), reason: "test".to_owned(), time_ms: 1 };
    let state = Channel::of("hunt/prod", record).unwrap();
    let directive = Change::to(target, writer).directive(&state, &author, None).unwrap();
    let body = directive.encode().unwrap();
    let signed = SignedDirective { body, key: [0; 32], signature: Signature::default() };
    (directive, ChannelRecord::following(record, signed))
}

pub(crate) fn staged(limits: Limits) -> Directive {
    let (first, record) = change(None, 1, ROLLOUT);
    Directive {
        format: EXTENDED_FORMAT,
        rollout: Some(Rollout {
            baseline: first.target.clone(),
            steps: vec!["100%".parse().unwrap()],
            step: 0,
            salt: 0,
            bake_ms: 1,
            gates: Gates { failing_max: 0, error_rate_max: 0, p99_us_max: None },
            paused: false,
            limits,
            widened: 0,
        }),
        ..change(Some(&record), 2, ROLLOUT).0
    }
}

/// Returns a node just below a level, and one that has it.
fn below(level: u8) -> Vec<OlderNode> {
    let node = |name: &str, level| OlderNode { name: name.into(), level, may_serve: true };
    vec![node("old-1", level - 1), node("new-1", level)]
}

#[test]
fn an_older_node_on_other_channels_blocks_templates_but_not_content() {
    let (directive, _) = change(None, 1, ROLLOUT);
    let mut view = ChannelView { older_nodes: below(LEVEL_CONTENT), ..ChannelView::default() };
    view.older_nodes.iter_mut().for_each(|node| node.may_serve = false);
    assert_eq!(view.check_readers(&directive, None, Needs::Content("files")), Ok(()));
    assert!(view.check_readers(&directive, None, Needs::Templates).is_err());
}

#[test]
fn metric_gates_are_checked_at_the_start_and_cannot_be_dropped() {
    let gated =
        |name: &str| staged(Limits { metric_gates: [name.into()].into(), ..Limits::default() });
    let view = ChannelView { metric_gates: vec!["crashes".into()], ..ChannelView::default() };
    let mixed = ChannelView { older_nodes: below(LEVEL_GAMES), ..view.clone() };
    let refusal = |view: &ChannelView, name| {
        view.check_metric_gates(&gated(name), None).unwrap_err().to_string()
    };
    assert_eq!(view.check_metric_gates(&gated("crashes"), None), Ok(()));
    assert!(refusal(&view, "crashs").ends_with("did you mean `crashes`?"));
    assert!(refusal(&mixed, "crashes").ends_with("not upgraded yet: old-1"));

    let body = gated("removed").encode().unwrap();
    let signed = SignedDirective { body, key: [0; 32], signature: Signature::default() };
    let running = ChannelRecord::following(None, signed);
    assert_eq!(mixed.check_metric_gates(&gated("removed"), Some(&running)), Ok(()));
    assert!(view.check_metric_gates(&staged(Limits::default()), Some(&running)).is_err());
}

#[test]
fn older_nodes_block_start_of_rollout_without_game_gates() {
    let (_, record) = change(None, 1, ROLLOUT);
    let staged = |ignores_games| staged(Limits { ignores_games, ..Limits::default() });
    let known = ChannelView { older_nodes: below(LEVEL_GAMES), ..ChannelView::default() };
    let refusal = known.check_fleet(&staged(true), false).unwrap_err().to_string();
    assert!(refusal.ends_with("0.6 on every agent; not upgraded yet: old-1"), "{refusal}");
    assert_eq!(known.check_fleet(&staged(false), false), Ok(()));
    assert_eq!(ChannelView::default().check_fleet(&staged(true), false), Ok(()));
    let step = Directive { plan: record.newest().cloned().map(Box::new), ..staged(true) };
    assert_eq!(known.check_fleet(&step, false), Ok(()));
}

#[test]
fn an_older_client_cannot_move_a_frozen_channel_to_an_abandoned_version() {
    let mut history = crate::command::fixture::History::released(3);
    history.set(2, BRIDGE);
    let [back, forward] = [1, 3].map(|to| change(history.record.as_ref(), to, BRIDGE).0);
    history.apply(&crate::command::freeze(&history.current(), true).unwrap()).unwrap();
    let check =
        |directive| ChannelView::default().check_direction(directive, history.record.as_ref());
    assert_eq!(check(&back), Ok(()));
    assert!(check(&forward).unwrap_err().to_string().contains("frozen"));
}

#[test]
fn older_nodes_block_content_release_but_not_rollback() {
    let (_, first) = change(None, 1, ROLLOUT);
    let (_, record) = change(Some(&first), 2, ROLLOUT);
    let known = ChannelView { older_nodes: below(LEVEL_CONTENT), ..ChannelView::default() };
    let check = |known: &ChannelView, version, writer| {
        known.check_readers(
            &change(Some(&record), version, writer).0,
            Some(&record),
            Needs::Content("content"),
        )
    };
    for (version, writer) in [(3, ROLLOUT), (3, BRIDGE), (1, ROLLOUT)] {
        let refusal = check(&known, version, writer).unwrap_err().to_string();
        assert!(refusal.ends_with("0.5 on every agent; not upgraded yet: old-1"), "{refusal}");
        assert_eq!(check(&ChannelView::default(), version, writer), Ok(()));
    }
    for (version, writer) in [(1, ROLLBACK), (3, ROLLBACK), (1, BRIDGE), (2, "cli freeze")] {
        assert_eq!(check(&known, version, writer), Ok(()), "{version} by {writer}");
    }
}

#[test]
fn only_a_change_to_another_version_without_a_rollback_is_a_release() {
    let (_, first) = change(None, 1, ROLLOUT);
    let (_, record) = change(Some(&first), 2, ROLLOUT);
    let releases =
        |(version, writer)| is_release(&change(Some(&record), version, writer).0, Some(&record));
    assert_eq!([(3, ROLLOUT), (3, BRIDGE), (3, ROLLBACK), (1, ROLLOUT)].map(releases), [true; 4]);
    assert_eq!(
        [(1, ROLLBACK), (1, BRIDGE), (2, ROLLOUT), (2, "cli freeze")].map(releases),
        [false; 4]
    );
}

#[test]
fn nodes_before_0_6_block_template_release_but_not_rollback() {
    let (_, record) = change(None, 1, ROLLOUT);
    let known = ChannelView { older_nodes: below(LEVEL_GAMES), ..ChannelView::default() };
    let check = |writer, needs| {
        known.check_readers(&change(Some(&record), 2, writer).0, Some(&record), needs)
    };
    let refusal = check(ROLLOUT, Needs::Templates).unwrap_err().to_string();
    assert!(refusal.ends_with("0.6 on every agent; not upgraded yet: old-1"), "{refusal}");
    assert_eq!(check(ROLLBACK, Needs::Templates), Ok(()));
    let refusal = known.admit_scoped_publisher().unwrap_err();
    assert_eq!(check(ROLLOUT, Needs::ScopedPublisher), Err(refusal));
    assert_eq!(check(ROLLBACK, Needs::ScopedPublisher), Ok(()));
    assert_eq!(check(ROLLOUT, Needs::Content("content")), Ok(()));
}

#[test]
fn older_agents_block_a_targeted_release_but_not_a_rollback() {
    let (_, record) = change(None, 1, ROLLOUT);
    let check = |view: &ChannelView, writer, needs| {
        view.check_readers(&change(Some(&record), 2, writer).0, Some(&record), needs)
    };
    let view = ChannelView { older_nodes: below(LEVEL_TARGETING), ..ChannelView::default() };
    let refusal = check(&view, BRIDGE, Needs::Targeting).unwrap_err();
    assert!(refusal.to_string().ends_with("yet: old-1"));
    assert_eq!(check(&view, ROLLBACK, Needs::Targeting), Ok(()));
    assert_eq!(check(&view, ROLLOUT, Needs::Templates), Ok(()));
    assert_eq!(check(&ChannelView::default(), ROLLOUT, Needs::Targeting), Ok(()));
}

#[test]
fn generation_above_recovery_floor_is_admitted_even_after_withdrawal() {
    let (first, record) = change(None, 1, ROLLOUT);
    let withdrawn = ChannelView {
        record: Some(record),
        floor: 1,
        presumed_floor: 900,
        ..ChannelView::default()
    };
    let restored = ChannelView { floor: 900, restored: true, ..withdrawn.clone() };
    let admitted = |known: &ChannelView| {
        [2, 500, 901, 950].map(|generation| {
            known.check_generation(&Directive { generation, ..first.clone() }, 1, 1).is_ok()
        })
    };
    assert_eq!(admitted(&restored), [false, false, true, false]);
    assert_eq!(admitted(&withdrawn), [true, false, true, false]);

    // A bridge leaves a restored record alone, but an operator can confirm it.
    let state = restored.view().unwrap();
    assert!(!state.needs_signing());
    assert!(crate::command::release(&state, first.target, None, false).unwrap().is_some());
}

#[test]
fn only_a_change_that_names_a_version_may_replace_a_record_that_the_node_lacks() {
    let (_, record) = change(None, 1, ROLLOUT);
    let admitted = |floor, restored, stored| {
        let view = ChannelView { floor, restored, ..ChannelView::default() };
        ["cli freeze", ROLLOUT, ROLLBACK].map(|writer| {
            view.check_current(&change(Some(&record), 1, writer).0, 1, stored).is_ok()
        })
    };
    assert_eq!(admitted(1, false, 1), [true; 3]);
    assert_eq!(admitted(900, true, 1), [true; 3]);
    assert_eq!(admitted(2, false, 1), [false, true, true]);
    assert_eq!(admitted(1, false, 2), [false, true, true]);
}

#[test]
fn older_members_decide_how_a_rollback_without_quarantine_is_recorded() {
    use crate::command::{Author, Change, ROLLOUT, fixture};

    for has_node_before_0_8 in [false, true] {
        let view = |history: &fixture::History| {
            let record = history.record.clone();
            ChannelView { record, has_node_before_0_8, ..ChannelView::default() }.view().unwrap()
        };
        let mut history = fixture::History::released(1);
        let mut rollout = history.steps();
        rollout.limits.rolls_back_on_stall = true;
        let change = Change { rollout: Some(rollout), ..Change::to(fixture::version(2), ROLLOUT) };
        let author = Author { actor: String::new(), reason: String::new(), time_ms: 0 };
        let plan = change.directive(&view(&history), &author, None).unwrap();
        assert_eq!(plan.requires_on_stall(), has_node_before_0_8);

        history.stage(2, ROLLOUT);
        history.leader_step(cairn_gossip::rollout::RolloutAction::Withdraw);
        assert_eq!(view(&history).quarantined.len(), usize::from(has_node_before_0_8));
    }
}
