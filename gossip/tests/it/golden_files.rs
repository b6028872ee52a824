//! Golden files, written once by the release that introduced a format. Every later release must read
//! them, and must produce the same bytes for the formats it still writes.

use std::fmt::Debug;

use bytes::Bytes;
use cairn_gossip::changes::{Change, Details, StatusUpdates};
use cairn_gossip::directive::Quarantined;
use cairn_gossip::earlier_formats::SignedBatchV1;
use cairn_gossip::evicted::{Evicted, EvictedPage, Label, PageNames};
use cairn_gossip::frame::{Attachment, Forward, KINDS, Outcome, Record, VectorPage};
use cairn_gossip::notice::Signed;
use cairn_gossip::part::Part;
use cairn_gossip::rollout::{FULL_SHARE, Gates, Step};
use cairn_gossip::status::Missing;
use cairn_gossip::tree::Kind;
use cairn_gossip::{
    Batch, Body, BundleHead, BundleRef, ChannelRecord, Cursor, DelegationProof, Directive, Dot,
    Dropped, DroppedKeys, Epoch, Event, EventKey, Frame, Hello, Incarnation, Limits, NodeId,
    NodeStatus, Notice, Peer, Policy, Rollout, RolloutStrategy, Signature, SignedBatch,
    SignedDirective, Stream, VersionVector, id,
};
use cairn_gossip::{ChannelNames, JoinState, KeyKind, KeyNames, Routing};
use cairn_merkle::{Digest, Prefix};
use serde::Serialize;
use serde::de::DeserializeOwned;

fn from_hex(hex: &str) -> Vec<u8> {
    let digits: Vec<u32> = hex.chars().filter_map(|c| c.to_digit(16)).collect();
    digits.chunks(2).map(|pair| u8::try_from(pair[0] * 16 + pair[1]).unwrap()).collect()
}

fn hex(bytes: &[u8]) -> String {
    bytes.iter().map(|byte| format!("{byte:02x}")).collect()
}

/// Asserts that `value` encodes to the hex `sample` and decodes from it.
fn assert_golden<T>(sample: &str, value: &T)
where
    T: Serialize + DeserializeOwned + PartialEq + Debug,
{
    let encoded = postcard::to_vec(value).unwrap();
    assert_eq!(hex(&encoded), hex(&from_hex(sample)), "encoding of {value:?} changed");
    assert_eq!(&postcard::from_bytes::<T>(&from_hex(sample)).unwrap(), value);
}

fn stream(origin: u8, epoch: u32, boot: u64) -> Stream {
    Stream { origin: NodeId([origin; 16]), incarnation: Incarnation { epoch, boot } }
}

fn events() -> Vec<Event> {
    let spawn = Event {
        topic: "spawn".into(),
        payload: Bytes::from_static(&[1, 2, 255]),
        key: None,
        idempotency: Some([7; 16]),
        time_ms: 1_790_000_000_000,
        routing: Default::default(),
    };
    let timer = Event {
        topic: "timer".into(),
        payload: Bytes::new(),
        key: Some(EventKey { scope: "night_hunt".into(), n: 1_790_000_060_000 }),
        idempotency: None,
        time_ms: 0,
        routing: Default::default(),
    };
    vec![spawn, timer]
}

fn batch() -> Batch {
    let mut deps: VersionVector = [(stream(0xbb, 4, id::boot(2, 5)), 300)].into_iter().collect();
    deps.raise_horizon(3);
    Batch {
        stream: stream(0xaa, 5, id::boot(3, 9)),
        first_seq: 1,
        continues: Some((Incarnation { epoch: 4, boot: id::boot(3, 9) }, 17)),
        lamport: 70_000,
        deps,
        events: events(),
    }
}

/// The records of evicted events in state directories of format 3.
#[test]
fn dropped_events() {
    let current = stream(0xaa, 5, id::boot(3, 9));
    let parent = Some(Dot { stream: stream(0xaa, 4, id::boot(3, 9)), seq: 17 });
    let dropped = Dropped { stream: current, seq: 900, parent };
    assert_golden(include_str!("golden/dropped.hex"), &dropped);
    let key = EventKey { scope: "night_hunt".into(), n: 1_790_000_060_000 };
    let (keys, idempotency) = (vec![(1_u32, key)], vec![(0_u32, [7_u8; 16])]);
    let sample = include_str!("golden/dropped-keys.hex");
    assert_golden(sample, &(current, 21_u64, keys.clone(), idempotency.clone()));
    let names = KeyNames::default();
    let dropped = DroppedKeys { stream: current, first_seq: 21, keys, idempotency, names };
    assert_eq!(postcard::from_bytes::<DroppedKeys>(&from_hex(sample)).unwrap(), dropped);
}

#[test]
fn signed_batch_with_channel_names() {
    let mut batch = batch();
    batch.events[0].routing.names = ChannelNames::of(&["hunt/prod", "lobby/eu"]);
    let body = batch.encode().unwrap();
    let signed = SignedBatch { format: 2, body, key: [0x11; 32], signature: Signature([0x22; 64]) };
    assert_golden(include_str!("golden/signed-batch-2-channel-names.hex"), &signed);
    assert_eq!(signed.batch(), Ok(batch));
}

#[test]
fn evicted_page_with_channel_names() {
    let (staging, mut summary) = (ChannelNames::of(&["hunt/staging"]), Evicted::default());
    summary.record(Label::new("boss", None), &staging, 1, 900);
    let mut names = PageNames { keys: KeyNames::default(), summary: summary.by_name.take() };
    names.keys.push(18, &staging);
    let after = Dot { stream: stream(0xaa, 5, 3), seq: 17 };
    let keys = vec![(18, KeyKind::Event, [1; 16])];
    let page = EvictedPage { after, through: 900, keys, summary, names };
    assert_golden(include_str!("golden/evicted-page-channel-names.hex"), &page);
}

#[test]
fn signed_batch_v2() {
    let body = batch().encode().unwrap();
    let signed = SignedBatch { format: 2, body, key: [0x11; 32], signature: Signature([0x22; 64]) };
    assert_golden(include_str!("golden/signed-batch-2.hex"), &signed);
    assert_eq!(signed.batch(), Ok(batch()));
}

/// The initial build of 0.1.0 numbered incarnations from 1 and encoded the full causal context.
#[test]
fn signed_batch_v1() {
    let sample = from_hex(include_str!("golden/signed-batch-1.hex"));
    let signed = SignedBatch::from(postcard::from_bytes::<SignedBatchV1>(&sample).unwrap());
    let seen = [(stream(0xaa, 0, 1), 17), (stream(0xbb, 0, 4), 300)];
    let expected = Batch {
        stream: stream(0xaa, 0, 3),
        continues: Some((Incarnation { epoch: 0, boot: 1 }, 17)),
        deps: seen.into_iter().collect(),
        ..batch()
    };
    assert_eq!(signed.batch(), Ok(expected));
    assert_eq!((signed.key, signed.signature), ([0x11; 32], Signature([0x22; 64])));
}

#[test]
fn directives() {
    let version = |n: u8, version: &str, envelope_bytes| BundleRef {
        digest: Digest([n; 32]),
        version: version.into(),
        envelope_bytes,
    };
    let directive = Directive {
        format: 2,
        channel: "treasure_hunt/prod".into(),
        generation: 12,
        target: version(1, "1.4.0", 5_000),
        rollout: Some(Rollout {
            baseline: version(2, "1.3.9", 6_000),
            steps: vec![
                Step::Label("canary".into()),
                Step::Zone("eu".into()),
                Step::BasisPoints(FULL_SHARE),
            ],
            step: 1,
            salt: 1 << 40,
            bake_ms: 300_000,
            gates: Gates { failing_max: 1, error_rate_max: 50, p99_us_max: Some(4_000) },
            paused: true,
            limits: Default::default(),
            widened: 0,
        }),
        freeze: true,
        previous: Some(Digest([3; 32])),
        break_glass: false,
        actor: "ada".into(),
        writer: "cairn 1.2.0".into(),
        reason: "less gold".into(),
        time_ms: 1_790_000_000_000,
        prior: vec![version(4, "1.3.0", 4_000), version(5, "1.2.0", 300)],
        quarantined: vec![Quarantined::new(&version(6, "1.3.5", 10), "too rich")],
        plan: Some(Box::new(SignedDirective {
            body: Bytes::from_static(b"plan"),
            key: [0x11; 32],
            signature: Signature([0x22; 64]),
        })),
        delegation: None,
        deleted: false,
        lineage: Default::default(),
        is_on_stall_optional: false,
    };
    assert_golden(include_str!("golden/directive-2.hex"), &directive);
    let first = Directive {
        format: 1,
        rollout: None,
        prior: Vec::new(),
        quarantined: Vec::new(),
        plan: None,
        delegation: None,
        ..directive
    };
    assert_eq!(Directive::decode(&from_hex(include_str!("golden/directive-1.hex"))), Ok(first));
}

/// A directive signed by a bridge, and the policy that authorizes it.
#[test]
fn delegated_directive() {
    let policy = Policy {
        format: 1,
        key: [0x11; 32],
        channels: vec!["treasure_hunt/*".into()],
        publishers: vec![[0x33; 32]],
        strategy: Some(RolloutStrategy {
            steps: vec![Step::BasisPoints(100), Step::BasisPoints(FULL_SHARE)],
            bake_ms: 300_000,
            gates: Gates { failing_max: 0, error_rate_max: 100, p99_us_max: None },
            paused: false,
            limits: Default::default(),
        }),
    };
    assert_golden(include_str!("golden/policy-1.hex"), &policy);
    let digest = Digest([1; 32]);
    let target = BundleRef { digest, version: "1.4.0".into(), envelope_bytes: 5_000 };
    let body = policy.encode().unwrap();
    let directive = Directive {
        format: 3,
        channel: "treasure_hunt/prod".into(),
        generation: 12,
        target: target.clone(),
        rollout: None,
        freeze: false,
        previous: Some(Digest([3; 32])),
        break_glass: false,
        actor: "helm".into(),
        writer: "kubernetes".into(),
        reason: "1.4.0 is asked for".into(),
        time_ms: 1_790_000_000_000,
        prior: Vec::new(),
        quarantined: Vec::new(),
        plan: None,
        deleted: false,
        lineage: Default::default(),
        is_on_stall_optional: false,
        delegation: Some(Box::new(DelegationProof {
            policy: Signed { body, key: [0x44; 32], signature: Signature([0x55; 64]) },
            head: BundleHead {
                bundle: target,
                ruleset: "treasure_hunt".into(),
                published_ms: 1_780_000_000_000,
                key: [0x33; 32],
                signature: Signature([0x66; 64]),
            },
        })),
    };
    let sample = from_hex(include_str!("golden/directive-3.hex"));
    assert_eq!(hex(&directive.encode().unwrap()), hex(&sample));
    assert_eq!(Directive::decode(&sample).as_ref(), Ok(&directive));
    extension_fields(policy, directive);
}

/// Policy format 2 and directive format 4, with every extension field.
fn extension_fields(mut policy: Policy, delegated: Directive) {
    let limits = Limits {
        failing_share: Some(500),
        progress_deadline_ms: Some(90_000),
        ..Limits::default()
    };
    let RolloutStrategy { steps, bake_ms, gates, paused, .. } = policy.strategy.take().unwrap();
    (policy.format, policy.strategy) = (
        2,
        Some(RolloutStrategy {
            steps: steps.clone(),
            bake_ms,
            gates,
            paused,
            limits: limits.clone(),
        }),
    );
    let sample = from_hex(include_str!("golden/policy-2.hex"));
    assert_eq!(hex(&policy.encode().unwrap()), hex(&sample));
    assert_eq!(Policy::decode(&sample), Ok(policy));

    let baseline =
        BundleRef { digest: Digest([2; 32]), version: "1.3.9".into(), envelope_bytes: 6_000 };
    let rollout =
        Rollout { baseline, steps, step: 0, salt: 7, bake_ms, gates, paused, limits, widened: 250 };
    let staged = Directive { format: 4, rollout: Some(rollout), ..delegated.clone() };
    // Release 0.5 appends field 9 to the same bytes.
    let mut gated = staged.clone();
    gated.rollout.as_mut().unwrap().limits.evaluations_min = Some(300);
    let encoded = gated.encode().unwrap();
    assert!(hex(&encoded).ends_with("0502fa010902ac02"), "{}", hex(&encoded));
    assert_eq!(Directive::decode(&encoded), Ok(gated));
    // Release 0.6 appends field 11.
    let mut ungated = staged.clone();
    ungated.rollout.as_mut().unwrap().limits.ignores_games = true;
    let sample = from_hex(include_str!("golden/directive-4-no-game-gates.hex"));
    assert_eq!(hex(&ungated.encode().unwrap()), hex(&sample));
    assert_eq!(Directive::decode(&sample), Ok(ungated));
    let mut unattended = staged.clone();
    unattended.rollout.as_mut().unwrap().limits.rolls_back_on_stall = true;
    let sample = from_hex(include_str!("golden/directive-4-on-stall.hex"));
    assert_eq!(hex(&unattended.encode().unwrap()), hex(&sample));
    assert_eq!(Directive::decode(&sample), Ok(unattended.clone()));
    unattended.is_on_stall_optional = true;
    let sample = from_hex(include_str!("golden/directive-4-optional-on-stall.hex"));
    assert_eq!(hex(&unattended.encode().unwrap()), hex(&sample));
    assert_eq!(Directive::decode(&sample), Ok(unattended));
    let mut traced = staged.clone();
    traced.lineage.revision = Some("9f2c".to_owned());
    let sample = from_hex(include_str!("golden/directive-4-revision.hex"));
    assert_eq!(hex(&traced.encode().unwrap()), hex(&sample));
    assert_eq!(Directive::decode(&sample), Ok(traced));
    let mut strict = staged.clone();
    strict.lineage.strict = vec!["1.4.0".to_owned()];
    let sample = from_hex(include_str!("golden/directive-4-strict.hex"));
    assert_eq!(hex(&strict.encode().unwrap()), hex(&sample));
    assert_eq!(Directive::decode(&sample), Ok(strict));
    let mut measured = staged.clone();
    measured.rollout.as_mut().unwrap().limits.metric_gates =
        ["gold".into(), "crashes".into()].into();
    let sample = from_hex(include_str!("golden/directive-4-metric-gates.hex"));
    assert_eq!(hex(&measured.encode().unwrap()), hex(&sample));
    assert_eq!(Directive::decode(&sample), Ok(measured));
    let mut rollback = staged.clone();
    rollback.lineage.line = Some(vec![staged.rollout.clone().unwrap().baseline]);
    rollback.lineage.is_operator_rollback = true;
    let sample = from_hex(include_str!("golden/directive-4-lineage.hex"));
    assert_eq!(hex(&rollback.encode().unwrap()), hex(&sample));
    assert_eq!(Directive::decode(&sample), Ok(rollback));
    let mut carrying = staged.clone();
    carrying.lineage.rollbacks.push(cairn_gossip::directive::RollbackNote {
        directive: Digest([1; 32]),
        key: Digest([2; 32]),
        actor: "ci".into(),
        reason: "job 7".into(),
    });
    let sample = from_hex(include_str!("golden/directive-4-unreported.hex"));
    assert_eq!(hex(&carrying.encode().unwrap()), hex(&sample));
    assert_eq!(Directive::decode(&sample), Ok(carrying));
    let mut withdrawal = staged.clone();
    let spared = cairn_gossip::directive::Quarantined::new(&staged.target, "silent");
    withdrawal.lineage.spared = Some(Box::new(spared));
    let sample = from_hex(include_str!("golden/directive-4-spared.hex"));
    assert_eq!(hex(&withdrawal.encode().unwrap()), hex(&sample));
    assert_eq!(Directive::decode(&sample), Ok(withdrawal));
    let tombstone = Directive { format: 4, delegation: None, deleted: true, ..delegated };
    let actual = [&staged, &tombstone].map(|directive| hex(&directive.encode().unwrap()));
    let samples: Vec<&str> = include_str!("golden/directive-4.hex").lines().collect();
    assert_eq!(actual[..], samples, "\n{}", actual.join("\n"));
    for (sample, directive) in samples.into_iter().zip([staged, tombstone]) {
        assert_eq!(Directive::decode(&from_hex(sample)), Ok(directive));
    }
}

/// One frame of each kind. All later releases must interoperate with these encodings.
#[test]
fn frames_of_protocols_2_to_5() {
    let (origin, digest) = (NodeId([0xaa; 16]), Digest([3; 32]));
    let (root, bytes_sent) = (Digest([5; 32]), Bytes::from_static(&[1, 9, 0, 40]));
    let peer = Peer { node: origin, boot: id::boot(3, 9) };
    let status = |seq, bytes: &'static str| NodeStatus {
        node: origin,
        boot: peer.boot,
        seq,
        bytes: bytes.into(),
        is_ephemeral: false,
    };
    let change = Change {
        boot_id: 7,
        seq: 12,
        seq_delta: 2,
        checksum: [1, 2, 3, 4],
        patch: Bytes::from_static(&[0, 0, 5]),
    };
    let details = Details { change: change.clone(), number: 9, hops: 3 };
    let updates = StatusUpdates { full: vec![status(1, "one")], changes: vec![change] };
    let (key, signature) = ([0x11; 32], Signature([0x22; 64]));
    let body = Bytes::from_static(b"directive");
    let chain = vec![SignedDirective { body, key, signature }];
    let channel = ChannelRecord { chain };
    let batch = SignedBatch { format: 2, body: batch().encode().unwrap(), key, signature };
    let entries: VersionVector = [(stream(0xaa, 5, peer.boot), 17)].into_iter().collect();
    let hello = Hello {
        cluster: digest,
        fleet: None,
        game_channels: None,
        protocol_min: 2,
        protocol_max: 2,
        key,
        proof: signature,
        boot: peer.boot,
        addr: "game-1.example:7601".parse().unwrap(),
        name: "game-1".into(),
    };
    let page = VectorPage { after: Some(NodeId([1; 16])), through: None, entries: entries.clone() };
    let summary =
        cairn_merkle::Summary::Leaves { prefix: Prefix::ROOT, entries: vec![(root, digest)] };
    let dropped = Dropped { stream: stream(0xaa, 5, peer.boot), seq: 900, parent: None };
    let routing =
        Routing { channel: Some("hunt/prod".into()), is_forwarded: true, ..Routing::default() };
    let forward = Forward {
        requests: vec![300],
        events: vec![Event { routing, ..events().remove(0) }],
        context: Some(Cursor::from(&entries)),
        replicas: 1,
        timeout_ms: 9_500,
        is_first: false,
    };
    let mut first = Forward { is_first: true, ..forward.clone() };
    first.events[0].routing.may_repeat = true;
    let after = Dot { stream: dropped.stream, seq: 17 };
    let keys = vec![(18, KeyKind::Event, [1; 16]), (19, KeyKind::Forwarded, [2; 16])];
    let (summary_of_stream, names) = Default::default();
    let mut evicted = EvictedPage { after, through: 900, keys, summary: summary_of_stream, names };
    evicted.summary.record(Label::new("boss", Some("hunt/prod")), &ChannelNames::ALL, 2, 900);
    let stored = Outcome::Stored { dot: Dot { stream: dropped.stream, seq: 17 }, retry: true };
    let prober = |boot| cairn_gossip::Peer { node: origin, boot };
    let unchanged = cairn_gossip::LogState { join: JoinState::Current, unchanged_ms: Some(70_000) };
    let frames = [
        Body::Hello(hello),
        Body::Swim(bytes_sent.clone()),
        Body::Heartbeat { root, vector: digest, state: JoinState::Current.into() },
        Body::Summary {
            part: Part { index: 1, count: 3 },
            root,
            page: page.clone(),
            reply: true,
            state: JoinState::Current.into(),
        },
        Body::Events { batches: vec![batch], repair: true, ack: false },
        Body::Channel(channel.clone()),
        Body::TrieRequest { root, prefixes: vec![Prefix::ROOT] },
        Body::TrieResponse { root, summaries: vec![summary] },
        Body::RecordRequest { keys: vec![digest] },
        Body::RecordResponse { records: vec![Record::Channel(channel.clone())] },
        Body::BlobRequest { digest, offset: 32_768, length: 10 },
        Body::BlobChunk { digest, total: 4, offset: 0, bytes: bytes_sent.clone() },
        Body::BlobNotFound { digest },
        Body::Durable(entries),
        Body::Notice(Notice { kind: Notice::KILL, body: bytes_sent.clone() }),
        Body::Clock { time_ms: 1_790_000_000_000 },
        Body::Missing(vec![Missing { down_ms: 3_000, status: status(2, "two") }]),
        Body::Gaps { lamport: 70_000, incarnations: vec![dropped], has_keys: false },
        Body::GraftOrPrune { kind: Kind::Statuses, eager: true, origins: vec![origin] },
        Body::RemovedFromView,
        Body::Broadcast { origin, records: vec![Record::Channel(channel)] },
        Body::DirectiveDelta {
            origin,
            channel: "hunt/prod".into(),
            base: [5; 8],
            patch: bytes_sent.clone(),
        },
        Body::ChannelRequest { channel: "hunt/prod".into() },
        Body::PatchRequest { digest, base: Digest([4; 32]) },
        Body::Patch { digest, patch: bytes_sent },
        Body::StatusUpdates(updates.clone()),
        Body::StatusChecksum { sum: 1 << 60, ranges: Bytes::new() },
        Body::StatusVersions(vec![(7, 12), (8, 300)]),
        Body::StatusRequest(vec![7, 8]),
        Body::Status(vec![status(2, "two")]),
        Body::StatusBatch { aggregator: peer, number: 300, updates: updates.clone() },
        Body::Echo { is_reply: true },
        Body::PackedStatusBatch { aggregator: peer, number: 300, packed: (&updates).into() },
        Body::ReferableRequest { digest, offset: 32_768, length: 10 },
        Body::Referral { digest, peer },
        Body::Query { id: 300, body: "ask".into() },
        Body::Reply { id: 300, body: "say".into() },
        Body::Forward(forward),
        Body::Forwarded(vec![
            (300, stored),
            (301, Outcome::Refused("full".into())),
            (302, Outcome::Unconfirmed("late".into())),
        ]),
        Body::MembersRequest,
        Body::Members { after: Some(origin), through: None, list: "list".into() },
        Body::Delta { bundle: digest, parts: vec![(digest, root, "patch".into())] },
        // Fields that release 0.5 appends to earlier kinds.
        Body::Heartbeat { root, vector: digest, state: JoinState::CatchingUp.into() },
        Body::Summary {
            part: Part::ALL,
            root,
            page: page.clone(),
            reply: true,
            state: JoinState::CatchingUp.into(),
        },
        Body::StatusChecksum { sum: 1 << 60, ranges: "sums".into() },
        Body::Status(vec![NodeStatus { is_ephemeral: true, ..status(2, "two") }]),
        // Release 0.5.1.
        Body::StatusBackup(status(2, "two")),
        // Release 0.6.
        Body::Gaps { lamport: 70_000, incarnations: vec![dropped], has_keys: true },
        Body::Forward(first),
        Body::EvictedRequest(vec![after]),
        Body::Evicted(vec![evicted]),
        Body::Lamport(1 << 54),
        // Release 0.7.
        Body::Leave,
        Body::StatusDetails { all: vec![details], is_final: true },
        // Release 0.8.
        Body::Attach(Some(Attachment { distance: 2, is_relay: true })),
        Body::RoutedProbe {
            target: prober(300),
            path: vec![prober(301), prober(302)],
            is_ack: true,
        },
        Body::Upstream { bundle: digest, rank: 70_000 },
        Body::SmallLog { limits: cairn_gossip::LogLimits::DEFAULT, is_skipping: true },
        Body::SkipOffer { lamport: 70_000, incarnations: vec![dropped] },
        // Release 0.9.
        Body::AwaitsMembers,
        Body::ClockCheck { asked_ms: 300, time_ms: Some(70_000) },
        // Release 0.11.
        Body::Heartbeat { root, vector: digest, state: unchanged },
        Body::Summary { part: Part::ALL, root, page, reply: true, state: unchanged },
    ];
    let encoded = frames.iter().map(|body| hex(&Frame::new(body.clone()).encode().unwrap()));
    let encoded: Vec<String> = encoded.collect();
    let samples = [
        include_str!("golden/protocol-2.hex"),
        include_str!("golden/protocol-3.hex"),
        include_str!("golden/protocol-4.hex"),
        include_str!("golden/protocol-5.hex"),
        include_str!("golden/protocol-5-release-0.9.hex"),
        include_str!("golden/protocol-5-release-0.11.hex"),
    ];
    let samples: Vec<&str> = samples.into_iter().flat_map(str::lines).collect();
    assert_eq!(encoded, samples, "\n{}", encoded.join("\n"));
    assert_eq!(frames.len(), usize::from(KINDS) + 8, "one of each, and the appended fields");
    for (sample, body) in samples.iter().zip(frames) {
        let decoded = Frame::decode(&mut from_hex(sample)[4..]).unwrap();
        assert_eq!(decoded, Some(Frame::new(body)));
    }
}

#[test]
fn golden_hello_with_a_fleet_id() {
    let sample = from_hex(include_str!("golden/hello-fleet.hex"));
    let frame = Frame::decode(&mut sample.clone()[4..]).unwrap().unwrap();
    let Body::Hello(hello) = &frame.body else { panic!("{frame:?}") };
    assert_eq!(hello.fleet, Some("33".repeat(16).parse().unwrap()));
    assert_eq!(hex(&frame.encode().unwrap()), hex(&sample));
}

#[test]
fn epoch_notice() {
    let epoch = Epoch { number: 12, horizon: 8 };
    let body = Bytes::from(postcard::to_vec(&epoch).unwrap());
    let signed = Signed { body, key: [0x11; 32], signature: Signature([0x22; 64]) };
    let body = Bytes::from(postcard::to_vec(&signed).unwrap());
    assert_golden(include_str!("golden/epoch.hex"), &Notice { kind: Notice::EPOCH, body });
    assert_eq!(postcard::from_bytes(&signed.body), Ok(epoch));
}

/// Also pins the encoding of stream ids, because consumers may store a cursor indefinitely.
#[test]
fn cursor_encoding() {
    let mut seen: VersionVector =
        [(stream(0xaa, 5, id::boot(3, 9)), 2), (stream(0xbb, 4, id::boot(2, 5)), 300)]
            .into_iter()
            .collect();
    seen.raise_horizon(3);
    assert_golden(include_str!("golden/cursor.hex"), &Cursor::from(&seen));
}
