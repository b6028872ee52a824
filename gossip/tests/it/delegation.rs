//! The permissions of a bridge's key on a channel, however its records arrive.

use cairn_gossip::directive::{DELEGATED_FORMAT, DIRECTIVE_FORMAT};
use cairn_gossip::notice::Signed;
use cairn_gossip::rollout::PLAN_SPAN;
use cairn_gossip::{
    Body, BundleHead, BundleRef, ChannelRecord, DelegationProof, Directive, Frame, Input, Policy,
    Quarantined, Signature, SignedDirective,
};
use cairn_merkle::Digest;

use crate::net::{Keys, Net, sign};

const CHANNEL: &str = "hunt/prod";

fn version(n: u8) -> BundleRef {
    BundleRef { digest: Digest([n; 32]), version: format!("{n}.0.0"), envelope_bytes: 1 }
}

fn signed(directive: &Directive) -> SignedDirective {
    let (body, key) = (directive.encode().unwrap(), [8; 32]);
    SignedDirective { signature: sign(&key, &body), body, key }
}

/// Builds an operator's directive, `increment` generations above `base`.
fn operator_directive(base: Option<&ChannelRecord>, increment: u64, target: u8) -> Directive {
    let newest = base.and_then(ChannelRecord::newest);
    let generation = newest.map_or(0, |one| Directive::decode(&one.body).unwrap().generation);
    let target = version(target);
    Directive {
        format: DIRECTIVE_FORMAT,
        channel: CHANNEL.to_owned(),
        generation: generation + increment,
        rollout: None,
        freeze: false,
        previous: newest.map(SignedDirective::digest),
        break_glass: false,
        actor: "ops".to_owned(),
        writer: "test".to_owned(),
        reason: "test".to_owned(),
        time_ms: 0,
        prior: base.map_or(Vec::new(), |record| record.prior_versions(&target.digest)),
        quarantined: base.map_or(Vec::new(), ChannelRecord::quarantined),
        plan: None,
        delegation: None,
        deleted: false,
        lineage: Default::default(),
        is_on_stall_optional: false,
        target,
    }
}

/// Builds the next directive from a bridge whose policy allows any version without a staged rollout.
fn bridge_directive(base: Option<&ChannelRecord>, target: u8) -> Directive {
    let policy = Policy {
        format: cairn_gossip::policy::POLICY_FORMAT,
        key: [8; 32],
        channels: vec![CHANNEL.to_owned()],
        publishers: Vec::new(),
        strategy: None,
    };
    let (body, key, signature) = (policy.encode().unwrap(), [7; 32], Signature::default());
    let head = BundleHead {
        bundle: version(target),
        ruleset: "hunt".to_owned(),
        published_ms: 1,
        key: [9; 32],
        signature: Signature::default(),
    };
    let delegation =
        Some(Box::new(DelegationProof { policy: Signed { body, key, signature }, head }));
    Directive { format: DELEGATED_FORMAT, delegation, ..operator_directive(base, 1, target) }
}

fn append(base: Option<&ChannelRecord>, next: &Directive) -> ChannelRecord {
    ChannelRecord::following(base, signed(next))
}

fn append_delegated(base: Option<&ChannelRecord>, target: u8) -> ChannelRecord {
    append(base, &bridge_directive(base, target))
}

fn rejection(record: &ChannelRecord) -> String {
    record.check(&Keys([0; 32])).unwrap_err().to_string()
}

#[test]
fn stolen_key_cannot_forge_history() {
    let first = append(None, &operator_directive(None, 1, 1));
    let check = |record: &ChannelRecord| record.check(&Keys([0; 32])).map(|_| ());
    assert_eq!(check(&append_delegated(Some(&first), 2)), Ok(()));
    assert_eq!(check(&append_delegated(None, 2)), Ok(()), "the first version of a channel");

    let first_error = |change: &dyn Fn(&mut Directive)| {
        let mut directive = bridge_directive(None, 2);
        change(&mut directive);
        rejection(&append(None, &directive))
    };
    for error in [
        first_error(&|one| one.generation = 2),
        first_error(&|one| one.generation = u64::MAX),
        first_error(&|one| one.prior = vec![version(3)]),
        first_error(&|one| one.freeze = true),
    ] {
        assert!(error.contains("not a valid first directive"), "{error}");
    }
    let high = Directive { generation: u64::MAX, ..bridge_directive(Some(&first), 2) };
    let error = rejection(&append(Some(&first), &high));
    assert!(error.contains("does not directly follow 1"), "{error}");

    // A chain of only delegated directives, which hides its origin.
    let mut forged = append_delegated(None, 2);
    for target in 3..6 {
        forged = append_delegated(Some(&forged), target);
    }
    assert!(rejection(&forged).contains("3 consecutive generations"), "{}", rejection(&forged));
}

#[test]
fn leader_confirms_delegated_directives_before_chain_limit() {
    let first = append_delegated(None, 1);
    let mut record = first.clone();
    for target in 2..12 {
        if let Some(newest) = record.unconfirmed().cloned() {
            let delegated = Directive::decode(&newest.body).unwrap();
            let confirmed = delegated.confirmation(&newest, 5).unwrap();
            assert_eq!(confirmed.check_plan(&delegated), Ok(()));
            let other = Directive { target: version(99), ..confirmed.clone() };
            assert!(other.check_plan(&delegated).is_err());
            let higher = Directive { generation: confirmed.generation + 1, ..confirmed.clone() };
            assert!(higher.check_plan(&delegated).is_err());
            record = append(Some(&record), &confirmed);
            assert_eq!(record.unconfirmed(), None);
        }
        record = append_delegated(Some(&record), target);
        assert_eq!(record.check(&Keys([0; 32])).map(|_| ()), Ok(()), "{target}");
    }
    assert!(first.unconfirmed().is_some(), "only the bridge has signed so far");
}

#[test]
fn bridge_cannot_deploy_quarantined_version() {
    let first = append(None, &operator_directive(None, 1, 1));
    let second = append(Some(&first), &operator_directive(Some(&first), 1, 2));
    let rollback = operator_directive(Some(&second), 1, 1);
    let quarantined = vec![Quarantined::new(&version(2), "drops twice")];
    let rollback = append(Some(&second), &Directive { quarantined, ..rollback });
    assert!(rejection(&append_delegated(Some(&rollback), 2)).contains("2.0.0 was rolled back"));
    // The bridge cannot clear the quarantine first, either.
    let cleared = Directive { quarantined: Vec::new(), ..bridge_directive(Some(&rollback), 3) };
    assert!(rejection(&append(Some(&rollback), &cleared)).contains("list of quarantined versions"));
    let third = append_delegated(Some(&rollback), 3);
    assert!(third.check(&Keys([0; 32])).is_ok());
    // The bridge may roll back, which quarantines the replaced version as usual.
    let reverted = bridge_directive(Some(&third), 1);
    let entry = Quarantined::new(&version(3), "slow");
    let quarantined = entry.prepend_to(reverted.quarantined.clone(), &version(1).digest);
    let reverted = append(Some(&third), &Directive { quarantined, ..reverted });
    assert!(reverted.check(&Keys([0; 32])).is_ok());
}

#[test]
fn operator_directive_wins_in_any_arrival_order() {
    let first = append(None, &operator_directive(None, 1, 1));
    // The CLI skips these generations on a channel that is delegated to a bridge.
    let frozen = Directive { freeze: true, ..operator_directive(Some(&first), PLAN_SPAN + 1, 1) };
    let frozen = append(Some(&first), &frozen);
    // The longest fork that a stolen key can build on the earlier record.
    let mut forked = first.clone();
    for target in 2..5 {
        forked = append_delegated(Some(&forked), target);
    }
    let mut high = bridge_directive(Some(&first), 2);
    high.generation = u64::MAX;
    let high = append(Some(&first), &high);

    let mut net = Net::new(2, |_| {});
    net.until(10_000, "all join", Net::joined);
    net.partition(&[1], &[2]);
    let deliver = |net: &mut Net, n: u8, record: &ChannelRecord| {
        let from = net.peer(3 - n);
        let frame = Frame::new(Body::Channel(record.clone()));
        net.input(n, Input::Received { from, frame });
        net.run(50);
        net.input(n, Input::Propose { record: record.clone(), trace: None });
        net.run(50);
    };
    for record in [&first, &forked, &high, &frozen] {
        deliver(&mut net, 1, record);
    }
    for record in [&frozen, &high, &forked, &first] {
        deliver(&mut net, 2, record);
    }
    for n in [1, 2] {
        assert_eq!(net.nodes[&n].replica.channel(CHANNEL), Some(&frozen), "node {n}");
    }
}
