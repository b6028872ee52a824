//! Notifiers on virtual time, joined by last-writer-wins registers as in gossip.

use std::collections::BTreeSet;
use std::time::Duration;

use cairn_gossip::notice::NOTICE_BYTES_MAX;
use cairn_gossip::{NodeId, Peer, Time};

use super::*;

const TICK_MS: u64 = 250;
const HISTORY: u8 = 0;

fn message(number: u8, time_ms: u64) -> Message {
    Message {
        id: Id { time_ms, hash: [number; 8] },
        event: Event::Kill,
        channel: "a/b".into(),
        generation: Some(2),
        version: Some("2".into()),
        previous_version: Some("1".into()),
        rule: Some("r".into()),
        actor: "me".into(),
        key: [7; 32],
        reason: "why".into(),
        is_automatic: true,
    }
}

fn status(code: u16) -> Response {
    Response::Status { code, retry_after: Duration::ZERO }
}

#[derive(Default)]
struct Node {
    process: Option<(Peer, Notifier)>,
    disk: Option<Outbox>,
    /// A crash loses the unfinished write and the unread response.
    write: Option<Outbox>,
    response: Option<Response>,
    is_cut_off: bool,
}

struct World {
    nodes: Vec<Node>,
    /// The copy in etcd and on the agents.
    shared: Option<Outbox>,
    /// The messages that still follow from the records.
    records: Vec<Message>,
    receiver: fn(u8) -> Response,
    attempts_ms: Vec<u64>,
    accepted: Vec<u8>,
    time_ms: u64,
}

fn offer(register: &mut Option<Outbox>, offered: Option<&Outbox>) -> bool {
    let rank = |outbox: &Outbox| (outbox.order, outbox.encode());
    let wins = offered != register.as_ref() && offered.map(rank) > register.as_ref().map(rank);
    if wins {
        *register = offered.cloned();
    }
    wins
}

impl World {
    fn new(count: usize) -> World {
        let mut world = World {
            nodes: (0..count).map(|_| Node::default()).collect(),
            shared: None,
            records: vec![message(HISTORY, 1)],
            receiver: |_| status(200),
            attempts_ms: Vec::new(),
            accepted: Vec::new(),
            time_ms: 1_000,
        };
        (0..count).for_each(|index| world.start(index));
        world.run(2);
        world
    }

    fn now(&self) -> Time {
        Time(self.time_ms * 1_000_000)
    }

    fn start(&mut self, index: usize) {
        self.crash(index);
        self.time_ms += 1;
        let peer = Peer { node: NodeId::of_key(&[index as u8; 32]), boot: self.time_ms };
        let mut notifier = Notifier::new("ops".into(), peer, self.time_ms, self.now());
        if let Some(outbox) = self.nodes[index].disk.clone() {
            notifier.on_stored(outbox, self.time_ms);
        }
        self.nodes[index].process = Some((peer, notifier));
    }

    fn crash(&mut self, index: usize) {
        self.nodes[index] = Node { disk: self.nodes[index].disk.take(), ..Node::default() };
    }

    fn decide(&mut self, number: u8) {
        self.records.push(message(number, self.time_ms));
    }

    fn run(&mut self, seconds: u64) {
        (0..seconds * 1_000 / TICK_MS).for_each(|_| self.tick());
    }

    fn tick(&mut self) {
        self.time_ms += TICK_MS;
        let (now, time_ms) = (self.now(), self.time_ms);
        let connected = self.nodes.iter().filter(|node| !node.is_cut_off);
        let alive: Vec<_> = connected.filter_map(|node| Some(node.process.as_ref()?.0)).collect();
        for node in &mut self.nodes {
            let Some((_, notifier)) = &mut node.process else { continue };
            let mut is_stored = offer(&mut node.disk, node.write.take().as_ref());
            if !node.is_cut_off {
                offer(&mut self.shared, node.disk.as_ref());
                is_stored |= offer(&mut node.disk, self.shared.as_ref());
            }
            if is_stored {
                notifier.on_stored(node.disk.clone().unwrap(), time_ms);
            }
            if let Some(response) = node.response.take() {
                notifier.on_response(&response, now, time_ms);
            }
            notifier.observe(&self.records, time_ms);
            let is_alive = notifier.outbox().sender.is_some_and(|peer| alive.contains(&peer));
            let view = View {
                is_synchronized: !node.is_cut_off,
                is_sender_alive: is_alive && !node.is_cut_off,
                has_outbox: node.disk.is_some(),
            };
            let Actions { write, post } = notifier.poll(view, now);
            node.write = write;
            if let Some(number) = post.map(|message| message.id.hash[0]) {
                node.response = Some((self.receiver)(number));
                self.attempts_ms.push(time_ms);
                self.accepted.extend((node.response == Some(status(200))).then_some(number));
            }
        }
    }

    fn warnings(&self) -> String {
        self.shared
            .as_ref()
            .unwrap()
            .findings(self.time_ms)
            .into_iter()
            .map(|one| one.message)
            .collect()
    }
}

#[test]
fn every_message_arrives_despite_crashes_partitions_and_lost_disks() {
    for seed in 0..40_u64 {
        let mut state = seed;
        let mut random = |bound: usize| {
            state = state.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1);
            (state >> 33) as usize % bound
        };
        let count = 1 + random(3);
        let (mut world, mut decided) = (World::new(count), BTreeSet::new());
        for number in 1..=60 {
            let index = random(count);
            match random(9) {
                0 => world.crash(index),
                1 => world.nodes[index] = Node::default(),
                2 | 3 => world.start(index),
                4 => world.nodes[index].is_cut_off = world.nodes[index].disk.is_some(),
                5 => world.receiver = |_| status(200),
                6 => world.receiver = |_| status(503),
                _ => {
                    world.decide(number);
                    decided.insert(number);
                }
            }
            (0..random(12)).for_each(|_| world.tick());
            // Once the outbox has spread, it alone must carry the messages.
            if number % 20 == 0 {
                (0..count).for_each(|index| world.start(index));
                world.run(10);
                world.records.truncate(1);
            }
        }
        world.receiver = |_| status(200);
        world.run(30);
        assert_eq!(BTreeSet::from_iter(world.accepted.clone()), decided, "seed {seed}");
        let settled = world.shared.clone();
        world.run(10);
        assert_eq!(world.shared, settled, "seed {seed}: writes must end");
    }
}

#[test]
fn three_controllers_post_once_and_in_order_while_each_is_replaced() {
    let mut world = World::new(3);
    for number in 1..=9 {
        let index = usize::from(number % 3);
        world.nodes[index] = Node::default();
        world.decide(number);
        world.start(index);
        world.run(5);
    }
    assert_eq!(world.accepted, Vec::from_iter(1..=9));
}

#[test]
fn backoff_doubles_and_a_broken_receiver_loses_nothing() {
    let mut world = World::new(1);
    world.receiver = |_| status(404);
    world.decide(1);
    world.run(200);
    let pauses = world.attempts_ms.windows(2).map(|pair| (pair[1] - pair[0]) / 1_000);
    assert_eq!(Vec::from_iter(pauses), [1, 2, 4, 8, 16, 32, 60, 60]);
    assert!(world.warnings().contains("1 message waiting: the receiver answered with status 404"));
    world.decide(2);
    world.run(1_000);
    world.receiver = |_| status(200);
    world.run(70);
    assert_eq!((world.warnings(), world.accepted), (String::new(), vec![1, 2]));
}

#[test]
fn retry_after_also_binds_the_next_sender() {
    let mut world = World::new(1);
    world.receiver = |_| Response::Status { code: 429, retry_after: Duration::from_secs(100) };
    world.decide(1);
    world.run(50);
    world.start(0);
    world.run(49);
    assert_eq!(world.attempts_ms.len(), 1);
    world.run(60);
    assert_eq!(world.attempts_ms.len(), 2);
}

#[test]
fn rejected_messages_do_not_block_the_rest() {
    let mut world = World::new(3);
    world.receiver = |number| status([0, 400, 403, 500, 200][usize::from(number)]);
    (1..=4).for_each(|number| world.decide(number));
    world.run(25);
    assert_eq!(world.accepted, [4]);
    world.run(400);
    assert!(world.warnings().starts_with("webhook ops dropped a message (3 in total)"));
}

#[test]
fn sender_without_progress_is_replaced() {
    let mut world = World::new(2);
    let first = world.shared.as_ref().unwrap().sender;
    world.receiver = |_| Response::Error("no route".into());
    world.decide(1);
    world.run(310);
    assert_ne!(world.shared.unwrap().sender, first);
}

#[test]
fn outbox_of_a_revoked_key_is_written_again() {
    let mut world = World::new(1);
    (world.shared, world.nodes[0].disk) = (None, None);
    world.run(5);
    assert!(world.shared.is_some());
}

#[test]
fn full_outbox_fits_a_notice_and_repeats_nothing() {
    let mut outbox = Outbox::default();
    let large =
        |index: u64| Message { reason: "x".repeat(1_000), ..message(1, u64::MAX - 600 + index) };
    (0..600).chain(0..600).for_each(|index| outbox.push(&large(index), 0));
    assert_eq!(outbox.dropped_count + outbox.queue.len() as u64, 600);
    assert_eq!(outbox.queue.last(), Some(&large(599)));
    assert!(outbox.encode().len() + 1_024 < NOTICE_BYTES_MAX);
    assert!(outbox.findings(0)[0].message.ends_with("its queue is full"));
}

#[test]
fn outbox_matches_its_golden_file() {
    let mut outbox = Outbox {
        webhook: "ops".into(),
        order: 3,
        created_ms: 4,
        sender: Some(Peer { node: NodeId([5; 16]), boot: 6 }),
        failure: Some("down".into()),
        retry_after_s: 8,
        ..Outbox::default()
    };
    outbox.push(&message(1, 9), 0);
    outbox.record_drop("full".into(), 10);
    let bytes = crate::golden::golden("outbox-1.bin", &outbox.encode());
    assert_eq!(Outbox::decode(&[&bytes[..], b"later"].concat()).unwrap(), outbox);

    let cause = ("crash_loop".to_owned(), "hunt/prod".to_owned());
    let severity = cairn_types::health::Severity::Problem;
    let mut outbox = Outbox::decode(&bytes).unwrap();
    outbox.queue.insert(0, Message::of_finding(Event::Finding(severity), &cause, "text", 9));
    outbox.announced.insert(cause, severity);
    let longer = crate::golden::golden("outbox-1-findings.bin", &outbox.encode());
    assert!(longer.starts_with(&bytes), "release 0.6 reads the part that it knows");
    assert_eq!(Outbox::decode(&longer), Ok(outbox));
}
