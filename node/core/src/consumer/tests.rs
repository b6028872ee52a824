//! Tests of the delivery guarantees, on a synthetic local order.

mod repeats;

use cairn_gossip::{
    BatchHeader, Dot, Dropped, EventHeader, EventKey, Incarnation, Incarnations, NodeId, Stream,
};

use super::session::WALK_MAX;
use super::*;
use crate::output::{Gap, Write};

const START_MS: u64 = 1_800_000_000_000;

fn stream(origin: u8) -> Stream {
    Stream { origin: NodeId([origin; 16]), incarnation: Incarnation { epoch: 0, boot: 1 } }
}

fn dot(origin: u8, seq: u64) -> Dot {
    Dot { stream: stream(origin), seq }
}

fn cursor(entries: &[(u8, u64)]) -> Cursor {
    let vector: VersionVector =
        entries.iter().map(|(origin, seq)| (stream(*origin), *seq)).collect();
    Cursor::from(&vector)
}

fn header(dot: Dot, topic: &str, key: Option<EventKey>) -> BatchHeader {
    let topic = topic.to_owned();
    BatchHeader {
        stream: dot.stream,
        first_seq: dot.seq,
        count: 1,
        parent: None,
        lamport: 1,
        deps: VersionVector::new(),
        digest: Default::default(),
        bytes: 1,
        events: vec![EventHeader { topic, channel: None, time_ms: START_MS, may_repeat: false }],
        keys: key.into_iter().map(|key| (0, key)).collect(),
        idempotency: Vec::new(),
    }
}

/// A node with consumers over a log that the test fills.
struct Bench {
    log: Log,
    next_local: u64,
    first_copies: BTreeMap<u64, Dot>,
    consumers: Consumers,
    out: Vec<Output>,
    now: Time,
    is_synchronized: bool,
}

impl Bench {
    fn new(stored: &[(&str, Cursor)]) -> Bench {
        let mut config = Config::new(cairn_gossip::Config::new("127.0.0.1:1".parse().unwrap()));
        config.unacked_max = 3;
        config.sessions_max = 2;
        config.consumers_max = 3;
        let stored = stored.iter().map(|(name, cursor)| ((*name).to_owned(), cursor.clone()));
        Bench {
            log: Log::new(&cairn_gossip::Paging::default()),
            next_local: 0,
            first_copies: BTreeMap::new(),
            consumers: Consumers::new(
                &config,
                Cursors::new(&config, stored.collect(), &[].into(), &[].into()),
            ),
            out: Vec::new(),
            now: Time::ZERO,
            is_synchronized: true,
        }
    }

    /// One event arrives; a suppressed one is another copy of its key.
    fn event(&mut self, dot: Dot, topic: &str, key: Option<u64>, suppressed: bool) {
        let key = key.map(|n| EventKey { scope: "timer".to_owned(), n });
        self.append(&header(dot, topic, key), suppressed);
    }

    fn append(&mut self, header: &BatchHeader, suppressed: bool) {
        let dot = Dot { stream: header.stream, seq: header.first_seq };
        header.keys.iter().for_each(|(_, key)| _ = self.first_copies.entry(key.n).or_insert(dot));
        let first_copy = |key: &EventKey| self.first_copies.get(&key.n).copied();
        self.log.push(self.next_local, header, &[suppressed], first_copy);
        self.next_local += 1;
        self.consumers.pump(&self.log, &mut self.out);
    }

    fn events(&mut self, origin: u8, seqs: std::ops::RangeInclusive<u64>) {
        for seq in seqs {
            self.event(dot(origin, seq), "spawn", None, false);
        }
    }

    fn open(&mut self, session: SessionId, name: &str, cursor: Option<Cursor>) {
        self.open_topics(session, name, cursor, &[]);
    }

    fn open_topics(
        &mut self,
        session: SessionId,
        name: &str,
        cursor: Option<Cursor>,
        topics: &[&str],
    ) {
        let topics = topics.iter().map(|topic| (*topic).to_owned()).collect();
        let name = name.to_owned();
        self.subscribe(session, Subscription { name, cursor, topics, ..Default::default() });
    }

    fn subscribe(&mut self, session: SessionId, subscription: Subscription) {
        self.observe();
        let (log, wall_ms) = (&self.log, START_MS + self.now.as_millis());
        let open = Open { session, subscription, wall_ms };
        self.consumers.open(open, || log.lives.cursor(log.delivered()), log, &mut self.out);
    }

    fn observe(&mut self) {
        let node = &mut self.consumers.node;
        (node.now, node.is_synchronized) = (self.now, self.is_synchronized);
        node.epoch = node.epoch.max(self.log.delivered().horizon());
    }

    fn ack(&mut self, request: u64, name: &str, cursor: Cursor) {
        self.consumers.ack(request, (name, None), cursor, &self.log, &mut self.out);
    }

    fn close(&mut self, session: SessionId) {
        self.consumers.close(session, &mut self.out);
    }

    /// Time goes on until somebody has waited long enough.
    fn expire(&mut self) {
        self.now = self.consumers.wakes_at().unwrap();
        self.observe();
        self.consumers.expire(&self.log, &mut self.out);
    }

    fn persisted(&mut self, ticket: u64) {
        let out = &mut self.out;
        assert!(self.consumers.persisted(Ticket(ticket), &self.log, out));
    }

    /// What came out since the last look, a word or two each.
    fn told(&mut self) -> Vec<String> {
        let log = &self.log;
        let seen = |cursor: &Cursor| log.seen(cursor);
        let tell = |output: Output| match output {
            Output::Opened { session, gap: None, .. } => format!("opened {session}"),
            Output::Opened { session, gap: Some(Gap { events }), .. } => {
                format!("opened {session}, missed {events:?}")
            }
            Output::Closed { session, reason } => format!("closed {session}: {reason:?}")
                .split([' ', '{'])
                .take(3)
                .collect::<Vec<_>>()
                .join(" "),
            Output::Deliver { session, delivery } => {
                assert!(seen(&delivery.cursor).contains(&delivery.dot));
                let dot = delivery.dot;
                format!("{session} gets {}/{}", dot.stream.origin.0[0], dot.seq)
            }
            Output::Acked { request, result } => match result {
                Ok(()) => format!("acked {request}"),
                Err(error) => format!("refused {request}: {error:?}")
                    .split([' ', '{'])
                    .take(3)
                    .collect::<Vec<_>>()
                    .join(" "),
            },
            Output::Persist { ticket, writes } => match writes.as_slice() {
                [Write::Cursor { cursor, .. }] => {
                    let sum: u64 = seen(cursor).iter().map(|(_, seq)| seq).sum();
                    format!("write {} at {sum}", ticket.0)
                }
                other => format!("{other:?}"),
            },
            other => format!("{other:?}"),
        };
        self.out.drain(..).map(tell).collect()
    }
}

#[test]
fn a_new_consumer_starts_now_once_that_is_durable() {
    let mut bench = Bench::new(&[]);
    bench.events(1, 1..=2);
    bench.open(7, "a", None);
    assert_eq!(bench.told(), ["write 1 at 2"]);
    bench.events(1, 3..=3);
    assert_eq!(bench.told(), [""; 0]);
    bench.persisted(1);
    assert_eq!(bench.told(), ["opened 7", "7 gets 1/3"]);
}

#[test]
fn an_empty_cursor_asks_for_everything() {
    let mut bench = Bench::new(&[]);
    bench.events(1, 1..=2);
    bench.open(7, "a", Some(Cursor::new()));
    bench.persisted(1);
    assert_eq!(bench.told(), ["write 1 at 0", "opened 7", "7 gets 1/1", "7 gets 1/2"]);
}

#[test]
fn a_known_consumer_resumes_where_it_acked() {
    let mut bench = Bench::new(&[("a", cursor(&[(1, 1)]))]);
    bench.events(1, 1..=2);
    bench.open(7, "a", None);
    assert_eq!(bench.told(), ["opened 7", "7 gets 1/2"]);
}

#[test]
fn a_presented_cursor_wins_over_the_stored_one() {
    for presented in [1, 3] {
        let mut bench = Bench::new(&[("a", cursor(&[(1, 2)]))]);
        bench.events(1, 1..=4);
        bench.open(7, "a", Some(cursor(&[(1, presented)])));
        let told = bench.told();
        assert_eq!(told[..2], ["opened 7".to_owned(), format!("7 gets 1/{}", presented + 1)]);
    }
}

#[test]
fn the_window_stops_at_its_limit_and_an_ack_moves_it() {
    let mut bench = Bench::new(&[("a", Cursor::new())]);
    bench.open(7, "a", None);
    bench.events(1, 1..=5);
    assert_eq!(bench.told(), ["opened 7", "7 gets 1/1", "7 gets 1/2", "7 gets 1/3"]);
    bench.ack(50, "a", cursor(&[(1, 2)]));
    assert_eq!(bench.told(), ["write 1 at 2", "7 gets 1/4", "7 gets 1/5"]);
}

#[test]
fn an_ack_is_answered_after_the_fsync_and_later_ones_share_the_next_write() {
    let mut bench = Bench::new(&[("a", Cursor::new())]);
    bench.events(1, 1..=3);
    bench.open(7, "a", None);
    bench.told();
    bench.ack(50, "a", cursor(&[(1, 1)]));
    bench.ack(51, "a", cursor(&[(1, 3)]));
    bench.ack(52, "a", cursor(&[(1, 2)]));
    assert_eq!(bench.told(), ["write 1 at 1"]);
    bench.persisted(1);
    // The third ack came out of order and moves nothing back.
    assert_eq!(bench.told(), ["write 2 at 3", "acked 50"]);
    bench.persisted(2);
    assert_eq!(bench.told(), ["acked 51", "acked 52"]);
}

#[test]
fn deliveries_alone_move_no_stored_cursor() {
    let mut bench = Bench::new(&[("a", Cursor::new())]);
    bench.events(1, 1..=2);
    bench.open(7, "a", None);
    bench.close(7);
    bench.told();
    bench.open(8, "a", None);
    assert_eq!(bench.told(), ["opened 8", "8 gets 1/1", "8 gets 1/2"]);
}

#[test]
fn other_topics_count_as_delivered() {
    let mut bench = Bench::new(&[("a", Cursor::new())]);
    bench.event(dot(1, 1), "noise", None, false);
    bench.event(dot(1, 2), "spawn", None, false);
    bench.open_topics(7, "a", None, &["spawn"]);
    let given = bench.out.iter().find_map(|output| match output {
        Output::Deliver { delivery, .. } => Some(bench.log.seen(&delivery.cursor)),
        _ => None,
    });
    assert_eq!(given.as_ref(), Some(bench.log.delivered()));
    assert_eq!(bench.told(), ["opened 7", "7 gets 1/2"]);
}

/// One log of noise with a spawn at its end, for two who want spawns alone.
#[test]
fn a_long_log_is_looked_at_in_parts_and_only_where_it_is_new() {
    let noise = WALK_MAX as u64 + 1;
    let mut bench = Bench::new(&[("a", Cursor::new()), ("b", cursor(&[(1, noise)]))]);
    for seq in 1..=noise {
        bench.event(dot(1, seq), "noise", None, false);
    }
    bench.event(dot(2, 1), "spawn", None, false);
    bench.open_topics(7, "b", None, &["spawn"]);
    assert_eq!(bench.told(), ["opened 7", "7 gets 2/1"]);
    assert_ne!(bench.consumers.wakes_at(), Some(bench.now));
    bench.open_topics(8, "a", None, &["spawn"]);
    assert_eq!(bench.told(), [""; 0], "a poll would end on an empty page");
    assert_eq!(bench.consumers.wakes_at(), Some(bench.now));
    bench.consumers.walk(&bench.log, &mut bench.out);
    assert_eq!(bench.told(), ["opened 8", "8 gets 2/1"]);
    assert_ne!(bench.consumers.wakes_at(), Some(bench.now));
}

#[test]
fn one_copy_of_a_key_is_enough_here_and_elsewhere() {
    let mut bench = Bench::new(&[("a", Cursor::new())]);
    bench.event(dot(1, 1), "timer", Some(9), false);
    bench.event(dot(2, 1), "timer", Some(9), true);
    bench.open(7, "a", None);
    assert_eq!(bench.told(), ["opened 7", "7 gets 1/1"]);
    // This one saw the other copy at another node, where that one came first.
    bench.open(8, "b", Some(cursor(&[(2, 1)])));
    bench.persisted(1);
    assert_eq!(bench.told(), ["write 1 at 1", "opened 8"]);
    bench.event(dot(1, 2), "timer", Some(10), false);
    assert_eq!(bench.told(), ["7 gets 1/2", "8 gets 1/2"]);
}

#[test]
fn what_a_cursor_has_seen_elsewhere_is_skipped_when_it_comes() {
    let mut bench = Bench::new(&[("a", Cursor::new())]);
    bench.events(1, 1..=1);
    bench.events(2, 1..=1);
    bench.open(7, "a", Some(cursor(&[(1, 3), (2, 1)])));
    assert_eq!(bench.told(), ["opened 7"]);
    bench.events(2, 2..=2);
    assert_eq!(bench.told(), ["7 gets 2/2"], "this node is behind on the first stream alone");
    bench.events(1, 2..=4);
    assert_eq!(bench.told(), ["7 gets 1/4"]);
    // Acked at another node meanwhile.
    bench.ack(50, "a", cursor(&[(1, 6), (2, 2)]));
    bench.events(1, 5..=7);
    assert_eq!(bench.told(), ["write 1 at 8", "7 gets 1/7"]);
}

#[test]
fn nobody_waits_for_what_was_lost_with_its_node() {
    // Where the consumer was, a life had begun that no other node ever heard of.
    let mut there = Incarnations::default();
    there.insert(stream(1), None);
    there.insert(stream(2), None);
    let seen: VersionVector = [(stream(1), 1), (stream(2), 1)].into_iter().collect();
    let mut bench = Bench::new(&[("a", Cursor::new())]);
    bench.events(1, 1..=2);
    bench.open(7, "a", Some(there.cursor(&seen)));
    assert_eq!(bench.told(), ["opened 7", "7 gets 1/2"]);
    // It comes after all: the cursor of the next event still has it.
    bench.events(2, 1..=2);
    assert_eq!(bench.told(), ["7 gets 2/2"]);
}

#[test]
fn a_key_waits_until_its_copies_are_known() {
    let mut bench = Bench::new(&[("a", Cursor::new())]);
    bench.events(1, 1..=1);
    bench.open(7, "a", Some(cursor(&[(1, 2)])));
    bench.event(dot(2, 1), "spawn", None, false);
    bench.event(dot(3, 1), "timer", Some(9), false);
    assert_eq!(bench.told(), ["opened 7", "7 gets 2/1"]);
    // What the consumer saw elsewhere was a copy of it.
    bench.event(dot(1, 2), "timer", Some(9), true);
    bench.event(dot(2, 2), "spawn", None, false);
    assert_eq!(bench.told(), ["7 gets 2/2"]);
    assert_eq!(bench.consumers.wakes_at(), bench.consumers.cursors.next_sweep());
    // An event that is lost for good holds nobody up for ever.
    bench.ack(50, "a", cursor(&[(1, 3), (2, 2)]));
    bench.event(dot(3, 2), "timer", Some(10), false);
    assert_eq!(bench.told(), ["write 1 at 5"]);
    bench.expire();
    assert_eq!(bench.told(), ["closed 7: CursorAhead"], "another node may have it");
    bench.open(8, "a", None);
    assert_eq!(bench.told(), ["opened 8"]);
    bench.now = bench.now.plus(std::time::Duration::from_secs(120));
    bench.open(9, "a", None);
    assert_eq!(bench.told(), ["closed 8: Superseded", "opened 9", "9 gets 3/2"]);
}

#[test]
fn what_a_life_continues_is_not_known_before_it_begins() {
    let mut bench = Bench::new(&[("a", Cursor::new())]);
    bench.events(1, 1..=1);
    bench.open(7, "a", Some(cursor(&[(2, 1)])));
    assert_eq!(bench.told(), ["opened 7"]);
    bench.events(2, 1..=2);
    assert_eq!(bench.told(), ["7 gets 1/1", "7 gets 2/2"]);
}

#[test]
fn a_life_that_was_lost_before_it_began_here_ends_no_consumer() {
    // Told by a peer that was lost with it. The second one names what cannot be.
    let later = Stream { incarnation: Incarnation { epoch: 9, boot: 1 }, ..stream(3) };
    let invented: VersionVector = [(later, 1)].into_iter().collect();
    let mut bench = Bench::new(&[("a", cursor(&[(2, 1)])), ("b", Cursor::from(&invented))]);
    bench.log.running.insert(stream(1));
    bench.events(1, 1..=1);
    bench.open(7, "a", None);
    bench.open(8, "b", None);
    assert_eq!(bench.told(), ["opened 7", "opened 8"]);
    bench.expire();
    assert_eq!(bench.told(), ["closed 7: CursorAhead", "closed 8: CursorAhead"]);
    bench.now = bench.now.plus(Duration::from_secs(120));
    // While the node catches up, both may yet turn out to be right.
    bench.is_synchronized = false;
    bench.open(9, "a", None);
    bench.open(10, "b", None);
    assert_eq!(bench.told(), ["closed 9: NotSynchronized", "closed 10: NotSynchronized"]);
    bench.is_synchronized = true;
    bench.open(9, "a", None);
    bench.open(10, "b", None);
    assert_eq!(bench.told(), ["opened 9", "9 gets 1/1", "closed 10: CursorFromLaterEpoch"]);
    bench.close(9);
    bench.ack(50, "a", cursor(&[(1, 1)]));
    assert_eq!(bench.told(), ["write 1 at 1"], "also without a session");
}

#[test]
fn who_was_away_for_too_long_hears_what_it_missed() {
    let mut bench = Bench::new(&[("a", cursor(&[(1, 2)])), ("b", cursor(&[(1, 1)]))]);
    bench.events(1, 1..=5);
    bench.open(7, "b", None);
    assert_eq!(bench.told(), ["opened 7", "7 gets 1/2", "7 gets 1/3", "7 gets 1/4"]);
    // The first four batches go. The session was given all of them.
    bench.log.forget(4);
    bench.open(8, "a", None);
    assert_eq!(bench.told(), ["opened 8, missed Some(2)", "8 gets 1/5"]);
    bench.ack(50, "b", cursor(&[(1, 4)]));
    assert_eq!(bench.told(), ["write 1 at 4", "7 gets 1/5"]);
    // It said so once: what is acked is past the gap.
    bench.ack(51, "a", cursor(&[(1, 5)]));
    bench.open(9, "a", None);
    assert_eq!(bench.told(), ["write 2 at 5", "closed 8: Superseded", "opened 9"]);
}

#[test]
fn a_session_that_is_overtaken_ends_and_is_told_when_it_comes_back() {
    let mut bench = Bench::new(&[("a", Cursor::new())]);
    bench.events(1, 1..=6);
    bench.open(7, "a", None);
    bench.told();
    bench.log.forget(5);
    bench.consumers.pump(&bench.log, &mut bench.out);
    assert_eq!(bench.told(), ["closed 7: Overtaken"]);
    bench.open(8, "a", None);
    assert_eq!(bench.told(), ["opened 8, missed Some(5)", "8 gets 1/6"]);
    // Events that nobody has any more are a gap, too.
    let life = Dropped { stream: stream(2), seq: 9, parent: None };
    bench.log.skip(&life);
    bench.consumers.pump(&bench.log, &mut bench.out);
    assert_eq!(bench.told(), ["closed 8: Overtaken"]);
}

#[test]
fn who_had_everything_of_a_forgotten_epoch_missed_nothing() {
    let mut bench = Bench::new(&[("a", cursor(&[(1, 2)])), ("b", cursor(&[(1, 1)]))]);
    bench.events(1, 1..=2);
    bench.consumers.raise(1, Some(&bench.log), &mut bench.out);
    bench.log.raise(1);
    assert_eq!(bench.told(), ["write 1 at 0"]);
    bench.open(7, "a", None);
    bench.open(8, "b", None);
    assert_eq!(bench.told(), ["opened 7", "opened 8, missed None"]);
}

#[test]
fn waiting_for_an_unknown_cursor_ends() {
    let mut bench = Bench::new(&[("a", Cursor::new())]);
    bench.open(7, "a", Some(cursor(&[(9, 1)])));
    bench.told();
    bench.consumers.expire(&bench.log, &mut bench.out);
    assert_eq!(bench.told(), [""; 0]);
    assert!(bench.consumers.waiting().eq(["a"]));
    bench.expire();
    assert_eq!(bench.told(), ["closed 7: CursorAhead"]);
    assert_eq!(bench.consumers.wakes_at(), bench.consumers.cursors.next_sweep());
}

#[test]
fn acks_that_cannot_be_are_refused() {
    let mut bench = Bench::new(&[("a", Cursor::new())]);
    bench.events(1, 1..=1);
    bench.ack(50, "a", cursor(&[(2, 1)]));
    bench.ack(51, "nobody", cursor(&[(1, 1)]));
    assert_eq!(bench.told(), ["refused 50: CursorAhead", "refused 51: UnknownConsumer"]);
}

#[test]
fn a_second_session_takes_the_place_of_the_first() {
    let mut bench = Bench::new(&[("a", Cursor::new())]);
    bench.open(7, "a", None);
    bench.open(8, "a", None);
    assert_eq!(bench.told(), ["opened 7", "closed 7: Superseded", "opened 8"]);
    // The late news that the first connection broke must not end the second.
    bench.close(7);
    bench.events(1, 1..=1);
    assert_eq!(bench.told(), ["8 gets 1/1"]);
}

#[test]
fn limits_hold() {
    let mut bench = Bench::new(&[("a", Cursor::new()), ("b", Cursor::new())]);
    bench.open(1, "", None);
    bench.open(2, &"x".repeat(NAME_BYTES_MAX + 1), None);
    bench.open_topics(3, "a", None, &["t"; TOPICS_MAX + 1]);
    assert_eq!(
        bench.told(),
        ["closed 1: NameLength", "closed 2: NameLength", "closed 3: TooManyTopics"]
    );
    bench.open(4, "a", None);
    bench.open(4, "b", None);
    bench.open(5, "b", None);
    bench.open(6, "c", None);
    assert_eq!(
        bench.told(),
        ["opened 4", "closed 4: SessionInUse", "opened 5", "closed 6: TooManySessions"]
    );
    bench.close(5);
    bench.open(7, "c", None);
    bench.close(7);
    bench.told();
    bench.open(8, "d", None);
    assert_eq!(bench.told(), ["closed 8: TooManyConsumers"]);
}

#[test]
fn short_polls_add_up_to_the_wait_for_lost_events() {
    // Of a stream that has begun here, and of one that never has.
    for lost in [cursor(&[(1, 2)]), cursor(&[(1, 1), (3, 1)])] {
        let mut bench = Bench::new(&[("a", Cursor::new())]);
        bench.log.running.insert(stream(2));
        bench.events(1, 1..=1);
        bench.event(dot(2, 1), "timer", Some(9), false);
        let mut poll = |seconds: u64| {
            bench.now = Time::from_millis(seconds * 1_000);
            bench.open(7, "a", Some(lost.clone()));
            bench.close(7);
            bench.out.drain(..).any(|output| matches!(output, Output::Deliver { .. }))
        };
        assert_eq!([1, 60, 150, 151].map(&mut poll), [false, false, false, true]);
    }
}

#[test]
fn a_cursor_of_an_earlier_fleet_is_refused() {
    let later = Stream { incarnation: Incarnation { epoch: 3, boot: 1 }, ..stream(4) };
    let mut old = Cursor::from(&[(later, 5)].into_iter().collect::<VersionVector>());
    let mut bench = Bench::new(&[("a", Cursor::new())]);
    bench.events(1, 1..=1);
    bench.open(7, "a", Some(old.clone()));
    bench.close(7);
    assert_eq!(bench.told(), ["opened 7"], "this node may be about to hear of the epoch");
    bench.now = Time::from_millis(150_000);
    bench.open(8, "a", Some(old.clone()));
    assert_eq!(bench.told(), ["closed 8: CursorFromLaterEpoch"]);

    // A floor would hide every event, so there is nothing to wait for.
    old.raise_horizon(4);
    bench.open(9, "a", Some(old.clone()));
    bench.ack(50, "a", old);
    assert_eq!(
        bench.told(),
        ["closed 9: CursorFromLaterEpoch", "refused 50: CursorFromLaterEpoch"]
    );
}

#[test]
fn unused_names_expire_and_their_idle_time_outlives_a_restart() {
    let hours = |hours: u64| Duration::from_secs(hours * 3_600);
    let config = Config::new(cairn_gossip::Config::new("127.0.0.1:1".parse().unwrap()));
    let names = ["back", "gone", "open"].map(str::to_owned);
    let (stored, idle) =
        (names.clone().map(|name| (name, Cursor::new())), names.map(|name| (name, hours(166))));
    let mut bench = Bench {
        consumers: Consumers::new(
            &config,
            Cursors::new(&config, stored.into(), &idle.into(), &[].into()),
        ),
        ..Bench::new(&[])
    };
    let idle = |name: &str, idle| Write::Idle { name: name.to_owned(), idle };
    let written = |bench: &mut Bench| -> Vec<Write> {
        let writes =
            |output| if let Output::Persist { writes, .. } = output { writes } else { Vec::new() };
        bench.out.drain(..).flat_map(writes).collect()
    };
    bench.open(7, "open", None);
    assert_eq!(written(&mut bench), [idle("open", Duration::ZERO)]);
    bench.expire();
    assert_eq!(written(&mut bench), [idle("back", hours(167)), idle("gone", hours(167))]);
    bench.ack(50, "back", Cursor::new());
    assert_eq!(written(&mut bench).last(), Some(&idle("back", Duration::ZERO)));
    bench.expire();
    assert_eq!(
        written(&mut bench),
        [idle("back", hours(1)), Write::RemoveConsumer { name: "gone".to_owned() }]
    );
    assert_eq!(
        ["back", "gone", "open"].map(|name| bench.consumers.knows(name)),
        [true, false, true]
    );
}

#[test]
fn a_deletion_ends_the_session_and_follows_the_write_in_flight() {
    let mut bench = Bench::new(&[("a", Cursor::new())]);
    bench.open(7, "a", None);
    bench.ack(50, "a", Cursor::new());
    bench.consumers.delete(51, "a".to_owned(), &mut bench.out);
    assert_eq!(bench.told(), ["opened 7", "write 1 at 0", "closed 7: Deleted"]);
    bench.persisted(1);
    assert_eq!(bench.told(), [r#"[RemoveConsumer { name: "a" }]"#, "acked 50"]);
    bench.persisted(2);
    assert_eq!((bench.told(), bench.consumers.count().0), (vec!["acked 51".to_owned()], 0));
}
