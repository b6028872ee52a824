//! Properties for all inputs: codecs round-trip, merges obey the semilattice laws, and no input
//! panics.

use crate::net::{Net, addr, bundle, directive, event, fake_peer, sign};
use bytes::Bytes;
use cairn_gossip::JoinState;
use cairn_gossip::frame::{FRAME_BYTES_MAX, KINDS, Record, VectorPage, body_length, pack_events};
use cairn_gossip::part::Part;
use cairn_gossip::{
    Body, ChannelRecord, Frame, FrameError, Hello, Incarnation, Input, NodeId, Notice, STREAMS_MAX,
    SignedBatch, SignedDirective, Stream, VersionVector,
};
use cairn_merkle::{Digest, Prefix, Trie};
use proptest::prelude::*;

fn stream() -> impl Strategy<Value = Stream> {
    (0..6_u8, 0..3_u32, 0..3_u64).prop_map(|(n, epoch, boot)| Stream {
        origin: NodeId([n; 16]),
        incarnation: Incarnation { epoch, boot },
    })
}

fn vector() -> impl Strategy<Value = VersionVector> {
    let entries = proptest::collection::vec((stream(), 1..9_u64), 0..12);
    (entries, 0..3_u32).prop_map(|(entries, horizon)| {
        let mut vector: VersionVector = entries.into_iter().collect();
        vector.raise_horizon(horizon);
        vector
    })
}

fn digest() -> impl Strategy<Value = Digest> {
    any::<u64>().prop_map(|n| Digest::of(&n.to_le_bytes()))
}

fn content(max: usize) -> impl Strategy<Value = Bytes> {
    proptest::collection::vec(any::<u8>(), 0..max).prop_map(Bytes::from)
}

fn signed_batch() -> impl Strategy<Value = SignedBatch> {
    (content(300), any::<[u8; 32]>(), 1..4_u8).prop_map(|(body, key, format)| SignedBatch {
        format,
        signature: sign(&key, &body),
        body,
        key,
    })
}

fn record() -> impl Strategy<Value = ChannelRecord> {
    let signed = (content(200), any::<[u8; 32]>()).prop_map(|(body, key)| SignedDirective {
        signature: sign(&key, &body),
        body,
        key,
    });
    proptest::collection::vec(signed, 0..4).prop_map(|chain| ChannelRecord { chain })
}

fn summaries() -> impl Strategy<Value = Vec<cairn_merkle::Summary>> {
    proptest::collection::vec(digest(), 0..80).prop_map(|keys| {
        let trie: Trie = keys.into_iter().map(|key| (key, Digest::of(&key.0))).collect();
        vec![trie.summary(&Prefix::ROOT)]
    })
}

fn body() -> impl Strategy<Value = Body> {
    let hello = (digest(), any::<u16>(), any::<[u8; 32]>(), any::<u64>(), ".{0,20}").prop_map(
        |(cluster, protocol_max, key, boot, name)| {
            let proof = sign(&key, b"");
            let (protocol_min, addr) = (1, addr(3));
            Body::Hello(Hello {
                cluster,
                protocol_min,
                protocol_max,
                key,
                proof,
                boot,
                addr,
                name,
                fleet: (boot % 2 == 0).then_some(cairn_gossip::FleetId([7; 16])),
                game_channels: (boot % 4 == 0).then(|| vec!["hunt/prod".to_owned()]),
            })
        },
    );
    let page = (proptest::option::of(any::<u8>().prop_map(|n| NodeId([n; 16]))), vector())
        .prop_map(|(after, entries)| VectorPage { after, through: None, entries });
    let batches = proptest::collection::vec(signed_batch(), 0..5);
    prop_oneof![
        hello,
        content(100).prop_map(Body::Swim),
        // Trailing bytes are those of a later release, which sends every field of this one.
        (digest(), digest()).prop_map(|(root, vector)| Body::Heartbeat {
            root,
            vector,
            state: cairn_gossip::LogState { join: JoinState::CatchingUp, unchanged_ms: Some(0) }
        }),
        (digest(), page, any::<bool>()).prop_map(|(root, page, reply)| Body::Summary {
            state: cairn_gossip::LogState { join: JoinState::Current, unchanged_ms: Some(300) },
            part: Part { index: 1, count: 3 },
            root,
            page,
            reply
        }),
        (batches, any::<bool>(), any::<bool>()).prop_map(|(batches, repair, ack)| Body::Events {
            batches,
            repair,
            ack
        }),
        record().prop_map(Body::Channel),
        (digest(), proptest::collection::vec((digest(), 0..9_usize), 0..20)).prop_map(
            |(root, keys)| Body::TrieRequest {
                root,
                prefixes: keys.iter().map(|(key, depth)| Prefix::of(key, *depth)).collect(),
            }
        ),
        (digest(), summaries())
            .prop_map(|(root, summaries)| Body::TrieResponse { root, summaries }),
        proptest::collection::vec(digest(), 0..70).prop_map(|keys| Body::RecordRequest { keys }),
        record().prop_map(|record| Body::RecordResponse { records: vec![Record::Channel(record)] }),
        (digest(), any::<u32>(), any::<u32>())
            .prop_map(|(digest, offset, length)| Body::BlobRequest { digest, offset, length }),
        (digest(), any::<u32>(), any::<u32>(), content(100)).prop_map(
            |(digest, total, offset, bytes)| Body::BlobChunk { digest, total, offset, bytes }
        ),
        digest().prop_map(|digest| Body::BlobNotFound { digest }),
        vector().prop_map(Body::Durable),
        (0..8_u8, content(200)).prop_map(|(kind, body)| Body::Notice(Notice { kind, body })),
        broadcast_body(),
    ]
}

/// Generates broadcast, patch and status messages.
fn broadcast_body() -> impl Strategy<Value = Body> {
    let versions = proptest::collection::vec((any::<u32>(), any::<u64>()), 0..50);
    prop_oneof![
        any::<u8>().prop_map(|n| Body::Broadcast {
            origin: NodeId([n; 16]),
            records: vec![Record::Head(bundle(n, &[1, 2]).0)],
        }),
        (any::<u8>(), record()).prop_map(|(n, record)| Body::Broadcast {
            origin: NodeId([n; 16]),
            records: vec![cairn_gossip::frame::Record::Channel(record)],
        }),
        (any::<[u8; 8]>(), content(100)).prop_map(|(base_prefix, patch)| Body::DirectiveDelta {
            origin: NodeId([1; 16]),
            channel: "hunt/prod".into(),
            base: base_prefix,
            patch,
        }),
        (digest(), digest()).prop_map(|(digest, base)| Body::PatchRequest { digest, base }),
        (digest(), content(100)).prop_map(|(digest, patch)| Body::Patch { digest, patch }),
        any::<u64>()
            .prop_map(|sum| Body::StatusChecksum { sum, ranges: Bytes::from_static(&[1; 4]) }),
        versions.prop_map(Body::StatusVersions),
        proptest::collection::vec(any::<u32>(), 0..50).prop_map(Body::StatusRequest),
    ]
}

fn frame() -> impl Strategy<Value = Frame> {
    (proptest::option::of("[0-9a-f-]{0,55}"), body())
        .prop_map(|(trace, body)| Frame { trace, body })
}

proptest! {
    #[test]
    fn frames_round_trip(frame in frame(), trailing in content(10)) {
        let mut bytes = frame.encode().unwrap().to_vec();
        prop_assert_eq!(body_length(bytes[..4].try_into().unwrap()).unwrap(), bytes.len() - 4);
        bytes.extend_from_slice(&trailing);
        prop_assert_eq!(Frame::decode(&mut bytes[4..]).unwrap(), Some(frame));
    }

    #[test]
    fn decoding_random_bytes_never_panics(bytes in proptest::collection::vec(any::<u8>(), 0..400)) {
        let _ = Frame::decode(&mut bytes.clone());
        // Again as a frame of a known kind without flags.
        let mut known = bytes;
        known.extend([0, 0]);
        known[0] %= KINDS;
        known[1] = 0;
        let _ = Frame::decode(&mut known);
    }

    #[test]
    fn join_obeys_semilattice_laws(a in vector(), b in vector(), c in vector()) {
        let join = |a: &VersionVector, b: &VersionVector| {
            let mut joined = a.clone();
            joined.join(b);
            joined
        };
        prop_assert_eq!(join(&a, &b), join(&b, &a));
        prop_assert_eq!(join(&join(&a, &b), &c), join(&a, &join(&b, &c)));
        prop_assert_eq!(join(&a, &a), a.clone());
        let both = join(&a, &b);
        prop_assert!(both.dominates(&a) && both.dominates(&b));
        prop_assert_eq!(join(&b, &a.delta_from(&b)), both.clone());
        // Applying the missing ranges yields the join.
        let mut applied = b.clone();
        applied.raise_horizon(a.horizon());
        a.missing_from(&b).iter().for_each(|range| applied.advance(range.stream, range.last));
        prop_assert_eq!(applied.digest(), both.digest());
        prop_assert_eq!(a == b, a.digest() == b.digest());
        let bytes = postcard::to_vec(&a).unwrap();
        prop_assert_eq!(postcard::from_bytes::<VersionVector>(&bytes).unwrap(), a);
    }

    #[test]
    fn packed_events_keep_their_order_and_fit(sizes in proptest::collection::vec(0..49_000_usize, 0..12)) {
        let batch = |size| SignedBatch {
            format: 2,
            body: Bytes::from(vec![1; size]),
            key: [0; 32],
            signature: cairn_gossip::Signature::default(),
        };
        let batches: Vec<_> = sizes.into_iter().map(batch).collect();
        let mut unpacked = Vec::new();
        for frame in pack_events(batches.clone(), true, true, Some(&"t".repeat(55))) {
            prop_assert!(frame.encode().is_ok());
            let Body::Events { batches, .. } = frame.body else { panic!("not events") };
            unpacked.extend(batches);
        }
        prop_assert_eq!(unpacked, batches);
    }
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(64))]

    /// Arbitrary frames cause neither a panic nor an unverified state change.
    #[test]
    fn arbitrary_frames_do_not_corrupt_replica(frames in proptest::collection::vec((frame(), any::<u16>(), any::<u8>()), 1..40)) {
        let mut net = Net::new(1, |_| {});
        let head = net.add_bundle(1, 1, &[100]);
        let record = directive(None, 1, &head.bundle);
        net.input(1, Input::Propose { record, trace: None });
        net.publish(1, 1, event("t"), cairn_gossip::Level::Local);
        net.run(20);
        // Validly signed heads may be accepted, so they are excluded from the compared state.
        let state = |net: &Net| {
            let replica = &net.nodes[&1].replica;
            let channel = replica.channel("hunt/prod").cloned();
            (channel, replica.bundle(&head.bundle.digest), replica.vector().clone())
        };
        let initial = state(&net);
        for (frame, at, bit) in frames {
            let received = |frame| Input::Received { from: fake_peer(2), frame };
            let mut bytes = frame.encode().unwrap().to_vec();
            net.input(1, received(frame));
            let at = usize::from(at) % bytes.len();
            bytes[at] ^= 1 << (bit % 8);
            if let Ok(Some(frame)) = Frame::decode(&mut bytes[4..]) {
                net.input(1, received(frame));
            }
        }
        net.run(5_000);
        prop_assert_eq!(state(&net), initial);
    }

    /// Channel registers converge regardless of the order and duplication of directives.
    #[test]
    fn registers_merge_in_any_order(order in proptest::collection::vec(0..6_usize, 6..18)) {
        let (a, b) = (bundle(1, &[]).0.bundle, bundle(2, &[]).0.bundle);
        let first = directive(None, 1, &a);
        let second = directive(Some(&first), 2, &b);
        let fork = directive(Some(&first), 2, &a);
        let third = directive(Some(&second), 3, &a);
        let late = directive(Some(&fork), 3, &b);
        let jump = directive(Some(&first), 2, &b);
        let records = [first, second, fork, third, late, jump];
        let merged = |order: &[usize]| {
            let mut net = Net::new(1, |_| {});
            for (step, index) in order.iter().enumerate() {
                let frame = Frame::new(Body::Channel(records[*index].clone()));
                net.input(1, Input::Received { from: fake_peer(2), frame });
                net.run(u64::try_from(step % 3).unwrap());
            }
            net.run(100);
            (net.nodes[&1].replica.root(), net.nodes[&1].disk.channels.clone())
        };
        let mut sorted = order.clone();
        sorted.sort_unstable();
        sorted.dedup();
        let reversed: Vec<_> = sorted.iter().rev().copied().collect();
        let expected = merged(&order);
        prop_assert_eq!(&merged(&sorted), &expected);
        prop_assert_eq!(&merged(&reversed), &expected);
        prop_assert_eq!(expected.1.len(), 1);
    }
}

/// One flipped bit turns a channel record with one directive into an epoch notice without a signature.
#[test]
fn record_corrupted_into_a_notice_expires_no_events() {
    let mut net = Net::new(1, |_| {});
    net.publish(1, 1, event("t"), cairn_gossip::Level::Local);
    net.run(20);
    let before = net.nodes[&1].replica.vector().clone();
    let body = Bytes::from_static(&[0, 1]);
    let directive = SignedDirective { signature: sign(&[1; 32], &body), body, key: [1; 32] };
    let records = vec![Record::Channel(ChannelRecord { chain: vec![directive] })];
    let bytes = Frame::new(Body::RecordResponse { records }).encode().unwrap();
    let mut notice_count = 0;
    for bit in 32..bytes.len() * 8 {
        let mut bytes = bytes.to_vec();
        bytes[bit / 8] ^= 1 << (bit % 8);
        let Ok(Some(frame)) = Frame::decode(&mut bytes[4..]) else { continue };
        if let Body::RecordResponse { records } = &frame.body {
            notice_count += records.iter().filter(|one| matches!(one, Record::Notice(_))).count();
        }
        net.input(1, Input::Received { from: fake_peer(2), frame });
    }
    net.run(5_000);
    assert!(notice_count > 0);
    assert_eq!(*net.nodes[&1].replica.vector(), before);
}

#[test]
fn oversized_frames_and_traces_report_limits() {
    let error = body_length(u32::MAX.to_le_bytes()).unwrap_err();
    assert_eq!(error.to_string(), "a frame of 4294967295 bytes, limit 65536");
    assert!(!error.hint().is_empty());
    assert_eq!(body_length([0; 4]), Err(FrameError::TooShort { actual_bytes: 0 }));
    assert_eq!(body_length(65_536_u32.to_le_bytes()), Ok(FRAME_BYTES_MAX));
    assert!(body_length(65_537_u32.to_le_bytes()).is_err());
    assert!(Frame::decode(&mut vec![1; FRAME_BYTES_MAX + 1]).is_err());
    let long =
        Frame { trace: Some("x".repeat(65)), body: Body::BlobNotFound { digest: Digest::of(b"") } };
    let error = Frame::decode(&mut long.encode().unwrap()[4..].to_vec()).unwrap_err().to_string();
    assert!(error.contains("trace context of 65 bytes, limit 64"), "{error}");
}

#[test]
fn oversized_or_noncanonical_vector_is_rejected() {
    let entry = |boot: usize| {
        let incarnation = Incarnation { epoch: 1, boot: boot as u64 };
        (Stream { origin: NodeId([0; 16]), incarnation }, 1_u64)
    };
    let decode = |horizon: u32, entries: Vec<(Stream, u64)>| {
        let bytes = postcard::to_vec(&(horizon, entries)).unwrap();
        postcard::from_bytes::<VersionVector>(&bytes)
    };
    assert!(decode(1, (0..STREAMS_MAX).map(entry).collect()).is_ok());
    assert!(decode(1, (0..=STREAMS_MAX).map(entry).collect()).is_err());
    assert!(decode(0, vec![entry(1), entry(1)]).is_err());
    assert!(decode(0, vec![(entry(1).0, 0)]).is_err());
    assert!(decode(2, vec![entry(1)]).is_err(), "below the GC horizon");
}
