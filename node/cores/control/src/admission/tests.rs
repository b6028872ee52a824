use cairn_gossip::directive::EXTENDED_FORMAT;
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

#[test]
fn metric_gates_are_checked_only_at_the_start() {
    let gated =
        |name: &str| staged(Limits { metric_gates: [name.into()].into(), ..Limits::default() });
    let view = ChannelView { metric_gates: vec!["crashes".into()], ..ChannelView::default() };
    let refusal = |view: &ChannelView, name| {
        view.check_metric_gates(&gated(name), None).unwrap_err().to_string()
    };
    assert_eq!(view.check_metric_gates(&gated("crashes"), None), Ok(()));
    assert!(refusal(&view, "crashs").ends_with("did you mean `crashes`?"));

    let body = gated("removed").encode().unwrap();
    let signed = SignedDirective { body, key: [0; 32], signature: Signature::default() };
    let running = ChannelRecord::following(None, signed);
    assert_eq!(view.check_metric_gates(&gated("removed"), Some(&running)), Ok(()));
}

#[test]
fn a_bridge_cannot_move_a_frozen_channel_to_an_abandoned_version() {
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
    assert!(crate::command::Release::new(first.target).change(&state).unwrap().is_some());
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
