use bytes::Bytes;

use super::*;
use crate::types::signature::Signature;

fn version(n: u8) -> BundleRef {
    BundleRef { digest: Digest([n; 32]), version: format!("{n}.0.0"), envelope_bytes: 1 }
}

fn plan() -> Directive {
    Directive {
        format: DIRECTIVE_FORMAT,
        channel: "hunt/prod".to_owned(),
        generation: 7,
        target: version(3),
        rollout: Some(Rollout {
            baseline: version(2),
            steps: vec![
                Step::Zone("test".to_owned()),
                Step::BasisPoints(1_000),
                Step::BasisPoints(FULL_SHARE),
            ],
            step: 0,
            salt: 5,
            bake_ms: 1,
            gates: Gates { failing_max: 0, error_rate_max: 100, p99_us_max: None },
            paused: false,
            limits: Default::default(),
            widened: 0,
        }),
        freeze: false,
        previous: None,
        break_glass: false,
        actor: "ops".to_owned(),
        writer: "cli rollout".to_owned(),
        reason: "autumn".to_owned(),
        time_ms: 1,
        prior: vec![version(2), version(1)],
        quarantined: Vec::new(),
        plan: None,
        delegation: None,
        deleted: false,
        lineage: Default::default(),
        is_on_stall_optional: false,
    }
}

fn signed(directive: &Directive) -> SignedDirective {
    let body: Bytes = directive.encode().unwrap();
    SignedDirective { body, key: [0; 32], signature: Signature::default() }
}

fn successor(directive: &Directive, action: RolloutAction) -> Directive {
    let next = directive.successor(&signed(directive), action, "because".to_owned(), 2).unwrap();
    assert_eq!(Directive::decode(&next.encode().unwrap()), Ok(next.clone()));
    next
}

#[test]
fn widening_reserves_generations_to_complete_or_roll_back() {
    let plan = plan();
    let (mut current, mut widened) = (plan.clone(), 1);
    while let Some(next) =
        current.successor(&signed(&current), RolloutAction::Widen(widened), String::new(), 2)
    {
        assert_eq!((next.format, next.check_plan(&plan)), (EXTENDED_FORMAT, Ok(())));
        (current, widened) = (next, widened + 1);
    }
    assert_eq!(current.rollout.as_ref().unwrap().widened, 13);
    let rollback = successor(&current, RolloutAction::RollBack);
    assert_eq!(
        (rollback.generation, rollback.check_plan(&plan)),
        (plan.generation + PLAN_SPAN, Ok(()))
    );
    while current.rollout.is_some() {
        current = successor(&current, RolloutAction::Advance);
        assert_eq!(current.check_plan(&plan), Ok(()));
    }
    assert!(current.generation < rollback.generation);
    assert!(Directive { generation: rollback.generation, ..current }.check_plan(&plan).is_err());
}

#[test]
fn a_node_without_games_is_in_no_step() {
    let last = Rollout { step: 2, widened: FULL_SHARE, ..plan().rollout.unwrap() };
    let selector =
        Selector { node: &NodeId([1; 16]), zone: Some("test"), labels: &[], has_games: true };
    assert!(last.includes(&selector) && !last.includes(&Selector { has_games: false, ..selector }));
}

#[test]
fn leader_can_advance_or_roll_back_from_every_step() {
    let plan = plan();
    let mut current = plan.clone();
    for step in 0..3 {
        let rollback = successor(&current, RolloutAction::RollBack);
        assert_eq!(rollback.check_plan(&plan), Ok(()), "rollback from step {step}");
        assert_eq!((&rollback.target, rollback.rollout.is_none()), (&version(2), true));
        assert_eq!(rollback.prior, [version(1)]);
        assert_eq!(rollback.quarantined[0].version, version(3));
        assert_eq!(
            rollback.successor(&signed(&rollback), RolloutAction::Advance, String::new(), 3),
            None
        );
        current = successor(&current, RolloutAction::Advance);
        assert_eq!(current.check_plan(&plan), Ok(()), "after step {step}");
    }
    assert_eq!((&current.target, &current.rollout, current.generation), (&version(3), &None, 10));
    assert_eq!(current.prior, plan.prior);
}

#[test]
fn agents_that_skip_on_stall_agree_with_those_that_read_it() {
    let mut plan = Directive { format: EXTENDED_FORMAT, is_on_stall_optional: true, ..plan() };
    plan.rollout.as_mut().unwrap().limits.rolls_back_on_stall = true;
    let skip =
        |one: &Directive| postcard::take_from_bytes::<Directive>(&one.encode().unwrap()).unwrap().0;
    for action in [RolloutAction::Advance, RolloutAction::Withdraw] {
        let next = successor(&plan, action);
        assert_eq!(Directive::decode(&next.encode().unwrap()).as_ref(), Ok(&next));
        assert!(next.quarantined.is_empty() && !next.requires_on_stall());
        for (next, plan) in [(&next, &plan), (&skip(&next), &skip(&plan)), (&skip(&next), &plan)] {
            assert_eq!(next.check_plan(plan), Ok(()), "{action:?}");
        }
    }
}

#[test]
fn agents_that_skip_the_limits_on_requests_agree_with_those_that_read_them() {
    let mut plan = Directive { format: EXTENDED_FORMAT, ..plan() };
    let limits = &mut plan.rollout.as_mut().unwrap().limits;
    (limits.requests_min, limits.slowdown_max) = (Some(500), Some(Slowdown(300)));
    let skip =
        |one: &Directive| postcard::take_from_bytes::<Directive>(&one.encode().unwrap()).unwrap().0;
    let mut next = successor(&plan, RolloutAction::Advance);
    for (next, plan) in [(&next, &plan), (&skip(&next), &skip(&plan)), (&skip(&next), &plan)] {
        assert_eq!(next.check_plan(plan), Ok(()));
    }
    next.rollout.as_mut().unwrap().limits.requests_min = Some(1);
    assert!(next.check_plan(&plan).is_err());
}

#[test]
fn a_slowdown_is_a_factor_from_1_to_100() {
    for text in ["1x", "2.5x", "100x"] {
        assert_eq!(text.parse::<Slowdown>().unwrap().to_string(), text);
    }
    assert_eq!("3".parse(), Ok(Slowdown(300)));
    for text in ["", "x", "0.5x", "101x", "-3x", "3%", "NaN", "1.234x"] {
        assert!(text.parse::<Slowdown>().is_err(), "{text}");
    }
}

#[test]
fn leader_can_roll_back_without_quarantine() {
    let plan = plan();
    let withdrawal = successor(&plan, RolloutAction::Withdraw);
    let encoded = withdrawal.encode().unwrap();
    assert_eq!(Directive::decode(&encoded).unwrap(), withdrawal);
    assert_eq!((withdrawal.check_plan(&plan), withdrawal.target), (Ok(()), version(2)));
    assert_eq!(withdrawal.quarantined, []);

    // An agent of 0.7 skips the field, and accepts only the list of an ordinary rollback.
    let (skipped, _) = postcard::take_from_bytes::<Directive>(&encoded).unwrap();
    let rollback = successor(&plan, RolloutAction::RollBack);
    assert_eq!(skipped.quarantined, rollback.quarantined);
    assert_eq!((skipped.check_plan(&plan), rollback.check_plan(&plan)), (Ok(()), Ok(())));
}

#[test]
fn leader_cannot_deviate_from_the_plan() {
    let plan = plan();
    let next = successor(&plan, RolloutAction::Advance);
    let assert_rejected = |change: &dyn Fn(&mut Directive)| {
        let mut changed = next.clone();
        change(&mut changed);
        assert!(changed.check_plan(&plan).is_err(), "{changed:?}");
    };
    assert_rejected(&|next| next.target = version(9));
    assert_rejected(&|next| next.generation += 1);
    assert_rejected(&|next| next.generation = plan.generation);
    assert_rejected(&|next| next.rollout = None);
    assert_rejected(&|next| next.freeze = true);
    assert_rejected(&|next| next.break_glass = true);
    assert_rejected(&|next| next.channel.push('2'));
    assert_rejected(&|next| next.prior.clear());
    assert_rejected(&|next| next.quarantined = vec![Quarantined::new(&version(1), "")]);
    assert_rejected(&|next| next.rollout.as_mut().unwrap().step = 2);
    assert_rejected(&|next| next.rollout.as_mut().unwrap().bake_ms = 0);
    assert_rejected(&|next| next.rollout.as_mut().unwrap().salt = 1);
    // A superseded plan cannot outrank the directive that superseded it.
    let mut late = successor(&plan, RolloutAction::RollBack);
    late.generation += 3;
    assert!(late.check_plan(&plan).is_err());

    let mut paused = plan.clone();
    paused.rollout.as_mut().unwrap().paused = true;
    assert!(successor(&paused, RolloutAction::Advance).check_plan(&paused).is_err());
    assert_eq!(successor(&paused, RolloutAction::RollBack).check_plan(&paused), Ok(()));
    assert!(next.check_plan(&next).is_err(), "a leader's directive is not a plan");
}

#[test]
fn leader_can_only_roll_back_a_frozen_channel_and_keeps_the_freeze() {
    use RolloutAction::{Advance, RollBack, Widen, Withdraw};
    for step in 0..3 {
        let mut frozen = Directive { freeze: true, ..plan() };
        frozen.rollout.as_mut().unwrap().step = step;
        for (action, is_valid) in
            [(Advance, false), (Widen(1), false), (RollBack, true), (Withdraw, true)]
        {
            let next = successor(&frozen, action);
            let checked = next.check_plan(&frozen).and(next.check_follows(&frozen));
            assert_eq!((next.freeze, checked.is_ok()), (true, is_valid), "{step} {action:?}");
            assert!(Directive { freeze: false, ..next }.check_plan(&frozen).is_err());
        }
    }
    let freezing = Directive { freeze: true, ..successor(&plan(), RollBack) };
    assert!(freezing.check_plan(&plan()).is_err());
}

#[test]
fn steps_round_trip_through_text() {
    for text in ["1%", "0.5%", "0.05%", "12.34%", "100%", "zone=eu west", "label=early"] {
        assert_eq!(text.parse::<Step>().unwrap().to_string(), text);
    }
    assert_eq!("10".parse(), Ok(Step::BasisPoints(1_000)));
    for text in
        ["", "%", "0%", "101%", "100.01%", "-1%", "1.234%", ".5%", "zone=", "shard=1", "+5%"]
    {
        assert!(text.parse::<Step>().is_err(), "{text}");
    }
}

#[test]
fn steps_are_cumulative_and_match_their_share() {
    let mut rollout = plan().rollout.unwrap();
    let nodes: Vec<NodeId> = (0..10_000_u32)
        .map(|n| {
            let mut id = [0; 16];
            id[..4].copy_from_slice(&n.to_le_bytes());
            NodeId(id)
        })
        .collect();
    let included = |rollout: &Rollout, zone| {
        let selector = |node| Selector { has_games: true, node, zone, labels: &[] };
        nodes.iter().filter(|node| rollout.includes(&selector(node))).count()
    };
    assert_eq!(included(&rollout, None), 0);
    assert_eq!(included(&rollout, Some("test")), nodes.len());
    rollout.step = 1;
    assert!((900..1_100).contains(&included(&rollout, None)));
    rollout.step = 2;
    assert_eq!(included(&rollout, None), nodes.len());
    rollout.steps = vec![Step::Label("early".to_owned()), Step::BasisPoints(FULL_SHARE)];
    rollout.step = 0;
    let early = [String::from("big"), String::from("early")];
    let selector = |labels| Selector { has_games: true, node: &nodes[0], zone: None, labels };
    assert!(rollout.includes(&selector(&early)) && !rollout.includes(&selector(&early[..1])));
}
