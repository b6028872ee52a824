//! Exceeds each limit: the error must report the value and the limit, and nothing else may break.

use crate::net::{Net, directive, event, fake_peer, sign};
use bytes::Bytes;
use cairn_gossip::{
    Alarm, Batch, Body, Event, Frame, Incarnation, Input, Level, NodeId, PublishError, STREAMS_MAX,
    SignedBatch, Stream, VersionVector, event::BATCH_FORMAT,
};

fn publish_error(net: &Net, request: u64) -> PublishError {
    net.nodes[&1].published[&request].clone().unwrap_err()
}

#[test]
fn publish_rejects_invalid_events_and_full_log() {
    let mut net = Net::new(1, |config| config.retention.log_events_max = 2);
    let long = "x".repeat(129);
    let payload = |bytes: usize| Event { payload: Bytes::from(vec![0; bytes]), ..event("t") };
    let invalid = [
        (payload(16 * 1024 + 1), "event payload is 16385 bytes, limit 16384"),
        (event(&long), "event topic is 129 bytes, limit 128"),
        (event(""), "event has an empty topic"),
    ];
    for (request, (event, expected)) in (10..).zip(invalid) {
        net.publish(1, request, event, Level::Local);
        let error = publish_error(&net, request);
        assert_eq!(error.to_string(), expected);
        assert!(!error.hint().is_empty());
    }
    for request in 0..3 {
        net.publish(1, request, payload(16 * 1024), Level::Local);
        net.run(20);
    }
    assert_eq!(net.nodes[&1].disk.log.len(), 2);
    assert!(matches!(
        publish_error(&net, 2),
        PublishError::LogFull { events: 2, events_max: 2, .. }
    ));
}

#[test]
fn publish_queue_is_bounded() {
    let mut net = Net::new(1, |config| config.publish.publish_waiting_max = 3);
    (0..4).for_each(|request| net.publish(1, request, event("t"), Level::Local));
    assert!(matches!(
        publish_error(&net, 3),
        PublishError::QueueFull { waiting: 3, waiting_max: 3 }
    ));
    net.run(50);
    assert_eq!(net.nodes[&1].delivered.len(), 3);
}

#[test]
fn repair_restores_order_without_reorder_buffer() {
    let mut net = Net::new(3, |config| config.buffers.window_batches_max = 0);
    net.until(10_000, "all join", Net::joined);
    net.lose_one_in = 4;
    for request in 0..200 {
        net.publish(1, request, event("t"), Level::Local);
        net.run(2);
    }
    net.lose_one_in = 0;
    net.until(10_000, "agree", |net| net.nodes.values().all(|node| node.delivered.len() == 200));
    net.check_deliveries(200);
    assert!(net.nodes.values().any(|node| node.replica.stats().window_dropped > 0));
}

fn signed(key: [u8; 32], batch: &Batch) -> SignedBatch {
    let body = batch.encode().unwrap();
    SignedBatch { format: BATCH_FORMAT, signature: sign(&key, &body), body, key }
}

/// Builds a single-event batch whose origin is derived from `seed`.
fn remote_batch(seed: u32, first_seq: u64, deps: VersionVector) -> SignedBatch {
    let mut key = [0; 32];
    key[..4].copy_from_slice(&seed.to_le_bytes());
    let stream =
        Stream { origin: NodeId::of_key(&key), incarnation: Incarnation { epoch: 0, boot: 1 } };
    let (continues, events) = (None, vec![event("t")]);
    signed(key, &Batch { stream, first_seq, continues, lamport: 1, deps, events })
}

fn receive(net: &mut Net, batches: Vec<SignedBatch>) {
    let frame = Frame::new(Body::Events { batches, repair: false, ack: false });
    net.input(1, Input::Received { from: fake_peer(99), frame });
}

#[test]
fn stream_limit_rejects_only_new_streams() {
    let mut net = Net::new(1, |_| {});
    for seed in 0..=u32::try_from(STREAMS_MAX).unwrap() {
        receive(&mut net, vec![remote_batch(seed, 1, VersionVector::new())]);
        if seed % 512 == 0 {
            net.run(20);
        }
    }
    net.run(100);
    let node = &net.nodes[&1];
    assert_eq!(node.replica.vector().len(), STREAMS_MAX);
    assert!(matches!(node.alarms[..], [Alarm::StreamLimit { .. }]));
    net.publish(1, 1, event("t"), Level::Local);
    assert!(matches!(publish_error(&net, 1), PublishError::StreamLimit { .. }));
    receive(&mut net, vec![remote_batch(7, 2, VersionVector::new())]);
    net.run(50);
    assert_eq!(net.nodes[&1].delivered.len(), STREAMS_MAX + 1, "known streams continue");
}

#[test]
fn buffered_batches_respect_stream_limit() {
    let mut net = Net::new(1, |_| {});
    for seed in 0..u32::try_from(STREAMS_MAX - 2).unwrap() {
        receive(&mut net, vec![remote_batch(seed, 1, VersionVector::new())]);
        if seed % 512 == 0 {
            net.run(20);
        }
    }
    let late = remote_batch(90_000, 1, VersionVector::new());
    let on_late = [(late.batch().unwrap().stream, 1)];
    let waiting =
        [90_001, 90_002, 90_003].map(|seed| remote_batch(seed, 1, on_late.into_iter().collect()));
    receive(&mut net, waiting.to_vec());
    net.publish(1, 1, event("t"), Level::Local);
    receive(&mut net, vec![late]);
    net.run(100);
    let node = &net.nodes[&1];
    assert_eq!(node.replica.vector().len(), STREAMS_MAX);
    assert_eq!(node.replica.stats().window_bytes, 0);
}

#[test]
fn saturated_lamport_clock_does_not_block_publishing() {
    let mut net = Net::new(1, |_| {});
    let mut batch = remote_batch(5, 1, VersionVector::new()).batch().unwrap();
    batch.lamport = u64::MAX;
    let mut key = [0; 32];
    key[0] = 5;
    receive(&mut net, vec![signed(key, &batch)]);
    net.run(20);
    for request in 0..2 {
        net.publish(1, request, event("t"), Level::Local);
        net.run(20);
        assert!(net.nodes[&1].published[&request].is_ok());
    }
}

#[test]
fn reorder_buffer_stays_bounded_under_flood() {
    let mut net = Net::new(1, |config| config.buffers.window_bytes_max = 10_000);
    let unsatisfiable: VersionVector =
        [(Stream { origin: NodeId([7; 16]), incarnation: Incarnation::default() }, 9)]
            .into_iter()
            .collect();
    for seed in 0..1_000 {
        receive(&mut net, vec![remote_batch(seed, 1, unsatisfiable.clone())]);
    }
    let stats = net.nodes[&1].replica.stats();
    assert!(stats.window_bytes <= 10_000, "{}", stats.window_bytes);
    assert!(stats.window_dropped > 500);
    assert_eq!(stats.relayed + stats.window_dropped, 1_000, "dropped batches are not relayed");
    receive(&mut net, vec![remote_batch(5_000, 1, VersionVector::new())]);
    net.run(50);
    assert_eq!(net.nodes[&1].delivered.len(), 1, "ready batches bypass the buffer");
}

#[test]
fn self_dependent_batch_is_peer_fault() {
    let mut net = Net::new(1, |_| {});
    let own = remote_batch(1, 1, VersionVector::new()).batch().unwrap().stream;
    receive(&mut net, vec![remote_batch(1, 1, [(own, 1)].into_iter().collect())]);
    assert!(matches!(net.nodes[&1].alarms[..], [Alarm::PeerFault { .. }]));
}

#[test]
fn channel_limit_is_enforced() {
    let mut net = Net::new(1, |config| config.content.channels_max = 0);
    let head = net.add_bundle(1, 1, &[1]);
    let record = directive(None, 1, &head.bundle);
    net.input(1, Input::Propose { record: record.clone(), trace: None });
    assert_eq!(net.nodes[&1].refused, ["channel `hunt/prod` would be one more than the limit 0"]);
    let frame = Frame::new(Body::Channel(record));
    net.input(1, Input::Received { from: fake_peer(99), frame });
    assert!(matches!(net.nodes[&1].alarms[..], [Alarm::ChannelLimit { channels_max: 0, .. }]));
}
