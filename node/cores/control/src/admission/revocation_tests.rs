//! The records that a revocation keeps or ends, from the views of a channel and of kill switches.

use cairn_gossip::notice::Signed;
use cairn_gossip::rollout::RolloutAction;
use cairn_gossip::{Signature, Time};

use super::*;
use crate::command::ROLLOUT;
use crate::command::fixture::{CALLER, History, version};
use crate::records::key_list::Grants;
use crate::records::kill::{Kill, Kills, Record, Register};
use crate::records::revocation::InUse;

const ALICE: [u8; 32] = CALLER.key;
const BOB: [u8; 32] = [2; 32];
const CONTROLLER: [u8; 32] = [3; 32];
const PUBLISHER: [u8; 32] = [4; 32];

fn id(key: &[u8; 32]) -> String {
    key[0].to_string()
}

/// Describes what lapses if `key` is revoked, and only `kept` stays valid.
fn lapses(in_use: &InUse, key: [u8; 32], kept: BTreeSet<Digest>) -> Vec<String> {
    let listed = [ALICE, BOB, CONTROLLER, PUBLISHER].map(|key| (id(&key), id(&key)));
    let current = Grants { listed: listed.into(), ..Grants::default() };
    let mut next = current.clone();
    next.discard(&id(&key));
    let discarded = next.clone();
    next.revoked.insert(id(&key), (id(&key), kept));
    assert_eq!(in_use.lapses(&discarded, &next, |key| Some(id(key))), []);
    in_use.lapses(&current, &next, |key| Some(id(key))).iter().map(ToString::to_string).collect()
}

fn sign(kill: &Kill, key: [u8; 32]) -> Record {
    let body = kill.encode().unwrap();
    Record::new(Signed { body, key, signature: Signature::default() }).unwrap()
}

#[test]
fn a_rollout_depends_on_its_operator_but_not_on_its_controller_or_publisher() {
    let mut history = History::released(1);
    history.stage(2, ROLLOUT);
    history.leader_step(RolloutAction::Advance);
    // Only the leader's step is left, which embeds Alice's plan.
    let chain = &mut history.record.as_mut().unwrap().chain;
    chain.truncate(1);
    chain[0].key = CONTROLLER;
    let publishers = [("1".to_owned(), PUBLISHER), ("2".to_owned(), BOB)].into();
    let channel = "hunt/prod".to_owned();
    let view = ChannelView { channel, record: history.record, publishers, ..Default::default() };
    let mut in_use = InUse { channels: vec![view.view().unwrap()], kills: Vec::new() };

    let plan = in_use.channels[0].chain[0].plan.unwrap();
    assert_eq!(in_use.signed_by(ALICE), [plan].into());
    assert_eq!(in_use.signed_by(PUBLISHER), [version(1).digest].into());
    assert_eq!(lapses(&in_use, ALICE, BTreeSet::new()), ["the release on hunt/prod"]);
    assert!(lapses(&in_use, ALICE, in_use.signed_by(ALICE)).is_empty());
    for key in [CONTROLLER, PUBLISHER] {
        assert!(lapses(&in_use, key, BTreeSet::new()).is_empty());
    }

    in_use.channels[0].signed_by.clear();
    assert_eq!(in_use.signed_by(ALICE), in_use.digests(), "any key may be an unknown signer");
}

#[test]
fn timed_and_concurrent_kills_lapse_but_ended_ones_do_not() {
    let kill = |rule: &str, reason: &str| Kill {
        channel: "hunt/prod".to_owned(),
        rule: rule.to_owned(),
        reason: reason.to_owned(),
        counter: 1,
        off: true,
        duration_ms: Some(5),
        seen: Some(Default::default()),
        ..Kill::default()
    };
    let [first, second] =
        [("first", ALICE), ("second", BOB)].map(|(why, key)| sign(&kill("merged", why), key));
    let mut kills = Kills::default();
    for register in [
        Register::from(first).merge(&second.into()),
        sign(&kill("timed", ""), ALICE).into(),
        sign(&sign(&kill("expired", ""), ALICE).expiry("leader", 0), CONTROLLER).into(),
        sign(&Kill { off: false, ..kill("enabled", "") }, ALICE).into(),
    ] {
        kills.insert(register, Time::ZERO);
    }
    let in_use = InUse { channels: Vec::new(), kills: kills.statuses(Time::ZERO).collect() };
    let lapse = |rule| format!("the kill switch of `{rule}` on hunt/prod");
    for (key, count, rules) in
        [(ALICE, 4, &["merged", "timed"][..]), (BOB, 1, &["merged"]), (CONTROLLER, 1, &[])]
    {
        assert_eq!(lapses(&in_use, key, BTreeSet::new()), Vec::from_iter(rules.iter().map(lapse)));
        assert_eq!(in_use.signed_by(key).len(), count);
        assert!(lapses(&in_use, key, in_use.signed_by(key)).is_empty());
    }
}
