//! The permissions of a bridge's key on a channel, however its records arrive.

use cairn_gossip::directive::{DIRECTIVE_FORMAT, MANDATED_FORMAT};
use cairn_gossip::notice::Signed;
use cairn_gossip::rollout::PLAN_REACH;
use cairn_gossip::{
    Body, BundleHead, BundleRef, ChannelRecord, Directive, Frame, Input, Mandate, Policy,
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

/// What an operator puts on `before`, `above` generations higher.
fn operators(before: Option<&ChannelRecord>, above: u64, target: u8) -> Directive {
    let newest = before.and_then(ChannelRecord::newest);
    let generation = newest.map_or(0, |one| Directive::decode(&one.body).unwrap().generation);
    let target = version(target);
    Directive {
        format: DIRECTIVE_FORMAT,
        channel: CHANNEL.to_owned(),
        generation: generation + above,
        rollout: None,
        freeze: false,
        previous: newest.map(SignedDirective::digest),
        break_glass: false,
        actor: "ops".to_owned(),
        writer: "test".to_owned(),
        reason: "test".to_owned(),
        time_ms: 0,
        before: before.map_or(Vec::new(), |record| record.before(&target.digest)),
        quarantined: before.map_or(Vec::new(), ChannelRecord::quarantined),
        plan: None,
        mandate: None,
        deleted: false,
        lineage: Default::default(),
        target,
    }
}

/// The same by a bridge that may release every version at once.
fn bridges(before: Option<&ChannelRecord>, target: u8) -> Directive {
    let policy = Policy {
        format: cairn_gossip::policy::POLICY_FORMAT,
        key: [8; 32],
        channels: vec![CHANNEL.to_owned()],
        publishers: Vec::new(),
        pace: None,
    };
    let (body, key, signature) = (policy.encode().unwrap(), [7; 32], Signature::default());
    let head = BundleHead {
        bundle: version(target),
        ruleset: "hunt".to_owned(),
        published_ms: 1,
        key: [9; 32],
        signature: Signature::default(),
    };
    let mandate = Some(Box::new(Mandate { policy: Signed { body, key, signature }, head }));
    Directive { format: MANDATED_FORMAT, mandate, ..operators(before, 1, target) }
}

fn on(before: Option<&ChannelRecord>, next: &Directive) -> ChannelRecord {
    ChannelRecord::following(before, signed(next))
}

fn bridged(before: Option<&ChannelRecord>, target: u8) -> ChannelRecord {
    on(before, &bridges(before, target))
}

/// Why nodes refuse a record.
fn refused(record: &ChannelRecord) -> String {
    record.check(&Keys([0; 32])).unwrap_err().to_string()
}

#[test]
fn a_stolen_key_cannot_make_up_what_stood_before() {
    let first = on(None, &operators(None, 1, 1));
    let check = |record: &ChannelRecord| record.check(&Keys([0; 32])).map(|_| ());
    assert_eq!(check(&bridged(Some(&first), 2)), Ok(()));
    assert_eq!(check(&bridged(None, 2)), Ok(()), "the first version of a channel");

    let alone = |change: &dyn Fn(&mut Directive)| {
        let mut directive = bridges(None, 2);
        change(&mut directive);
        refused(&on(None, &directive))
    };
    for said in [
        alone(&|one| one.generation = 2),
        alone(&|one| one.generation = u64::MAX),
        alone(&|one| one.before = vec![version(3)]),
        alone(&|one| one.freeze = true),
    ] {
        assert!(said.contains("not a valid first directive"), "{said}");
    }
    let high = Directive { generation: u64::MAX, ..bridges(Some(&first), 2) };
    let said = refused(&on(Some(&first), &high));
    assert!(said.contains("does not directly follow 1"), "{said}");

    // A chain of its own making, which hides where it comes from.
    let mut own = bridged(None, 2);
    for target in 3..6 {
        own = bridged(Some(&own), target);
    }
    assert!(refused(&own).contains("3 consecutive generations"), "{}", refused(&own));
}

#[test]
fn whoever_leads_confirms_bridges_before_their_row_ends() {
    let first = bridged(None, 1);
    let mut record = first.clone();
    for target in 2..12 {
        if let Some(newest) = record.unconfirmed().cloned() {
            let bridges = Directive::decode(&newest.body).unwrap();
            let confirmed = bridges.confirmed(&newest, 5).unwrap();
            assert_eq!(confirmed.carries_on(&bridges), Ok(()));
            let other = Directive { target: version(99), ..confirmed.clone() };
            assert!(other.carries_on(&bridges).is_err());
            let higher = Directive { generation: confirmed.generation + 1, ..confirmed.clone() };
            assert!(higher.carries_on(&bridges).is_err());
            record = on(Some(&record), &confirmed);
            assert_eq!(record.unconfirmed(), None);
        }
        record = bridged(Some(&record), target);
        assert_eq!(record.check(&Keys([0; 32])).map(|_| ()), Ok(()), "{target}");
    }
    assert!(first.unconfirmed().is_some(), "nobody else signed anything there yet");
}

#[test]
fn what_people_went_back_from_stays_away_from_bridges() {
    let first = on(None, &operators(None, 1, 1));
    let second = on(Some(&first), &operators(Some(&first), 1, 2));
    let back = operators(Some(&second), 1, 1);
    let quarantined = vec![Quarantined::new(&version(2), "drops twice")];
    let back = on(Some(&second), &Directive { quarantined, ..back });
    assert!(refused(&bridged(Some(&back), 2)).contains("2.0.0 was rolled back"));
    // Nor does it get there in two moves.
    let forgets = Directive { quarantined: Vec::new(), ..bridges(Some(&back), 3) };
    assert!(refused(&on(Some(&back), &forgets)).contains("list of quarantined versions"));
    let third = bridged(Some(&back), 3);
    assert!(third.check(&Keys([0; 32])).is_ok());
    // It may go back itself, and then leaves a version as anybody does.
    let again = bridges(Some(&third), 1);
    let left = Quarantined::new(&version(3), "slow");
    let quarantined = left.onto(again.quarantined.clone(), &version(1).digest);
    let again = on(Some(&third), &Directive { quarantined, ..again });
    assert!(again.check(&Keys([0; 32])).is_ok());
}

#[test]
fn an_operators_word_stands_in_whatever_order_records_come() {
    let first = on(None, &operators(None, 1, 1));
    // As the command line writes it where a bridge has a key.
    let frozen = Directive { freeze: true, ..operators(Some(&first), PLAN_REACH + 1, 1) };
    let frozen = on(Some(&first), &frozen);
    // All that a stolen key can put on what stood before.
    let mut forked = first.clone();
    for target in 2..5 {
        forked = bridged(Some(&forked), target);
    }
    let mut high = bridges(Some(&first), 2);
    high.generation = u64::MAX;
    let high = on(Some(&first), &high);

    let mut net = Net::new(2, |_| {});
    net.until(10_000, "all join", Net::joined);
    net.partition(&[1], &[2]);
    let tell = |net: &mut Net, n: u8, record: &ChannelRecord| {
        let from = net.peer(3 - n);
        let frame = Frame::new(Body::Channel(record.clone()));
        net.input(n, Input::Received { from, frame });
        net.run(50);
        net.input(n, Input::Propose { record: record.clone(), trace: None });
        net.run(50);
    };
    for record in [&first, &forked, &high, &frozen] {
        tell(&mut net, 1, record);
    }
    for record in [&frozen, &high, &forked, &first] {
        tell(&mut net, 2, record);
    }
    for n in [1, 2] {
        assert_eq!(net.nodes[&n].replica.channel(CHANNEL), Some(&frozen), "node {n}");
    }
}
