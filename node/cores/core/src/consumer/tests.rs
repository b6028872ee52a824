//! Tests of the delivery guarantees, on a synthetic local order.

mod channel_names;
mod privileges;
mod repeats;
mod restore;

use cairn_gossip::{
    BatchHeader, ChannelNames, Dot, Dropped, EventHeader, EventKey, Incarnation, Incarnations,
    NodeId, Repeat, Stream,
};

use super::session::SCAN_MAX;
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
    let (topic, names) = (topic.to_owned(), ChannelNames::ALL);
    BatchHeader {
        stream: dot.stream,
        first_seq: dot.seq,
        count: 1,
        parent: None,
        lamport: 1,
        deps: VersionVector::new(),
        digest: Default::default(),
        bytes: 1,
        events: vec![EventHeader {
            topic,
            channel: None,
            names,
            time_ms: START_MS,
            may_repeat: false,
        }],
        keys: key.into_iter().map(|key| (0, key)).collect(),
        idempotency: Vec::new(),
    }
}

/// A node with consumers over a log that the test fills.
struct Harness {
    log: Log,
    next_position: u64,
    /// For each key, the events that were not suppressed.
    first_copies: BTreeMap<u64, Vec<Repeat>>,
    consumers: Consumers,
    out: Vec<Output>,
    now: Time,
    is_synchronized: bool,
}

impl Harness {
    fn new(stored: &[(&str, Cursor)]) -> Harness {
        Harness::with_reset(stored, &[])
    }

    fn with_reset(stored: &[(&str, Cursor)], reset: &[&str]) -> Harness {
        let idle = reset.iter().map(|name| ((*name).to_owned(), crate::RESET_IDLE)).collect();
        let mut config = Config::new(cairn_gossip::Config::new("127.0.0.1:1".parse().unwrap()));
        config.unacked_max = 3;
        config.sessions_max = 2;
        config.consumers_max = 3;
        let stored = stored.iter().map(|(name, cursor)| ((*name).to_owned(), cursor.clone()));
        Harness {
            log: Log::new(&cairn_gossip::Paging::default()),
            next_position: 0,
            first_copies: BTreeMap::new(),
            consumers: Consumers::new(
                &config,
                Cursors::new(&config, stored.collect(), &idle, &[].into(), &[].into()),
            ),
            out: Vec::new(),
            now: Time::ZERO,
            is_synchronized: true,
        }
    }

    /// Appends one event. `suppressed` marks it as a duplicate of its key.
    fn event(&mut self, dot: Dot, topic: &str, key: Option<u64>, suppressed: bool) {
        let key = key.map(|n| EventKey { scope: "timer".to_owned(), n });
        self.append(&header(dot, topic, key), suppressed);
    }

    fn append(&mut self, header: &BatchHeader, suppressed: bool) {
        let dot = Dot { stream: header.stream, seq: header.first_seq };
        let mut unkeyed = Vec::new();
        let earlier = match header.keys.first() {
            Some((_, key)) => self.first_copies.entry(key.n).or_default(),
            None => &mut unkeyed,
        };
        let names = header.events[0].names.clone();
        // An event that has the same names and is not suppressed stands for another key.
        earlier.retain(|first| suppressed || first.names != names);
        self.log.push(self.next_position, header, &[suppressed], earlier);
        if !suppressed {
            earlier.push(Repeat { index: 0, first: Some(dot), names });
        }
        self.next_position += 1;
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
        let open = Open { session, subscription, wall_ms, subscribed_ms: wall_ms };
        let newest = || (log.incarnations.cursor(log.delivered()), false);
        self.consumers.open(open, newest, log, &mut self.out);
    }

    fn observe(&mut self) {
        let node = &mut self.consumers.node;
        (node.now, node.is_synchronized) = (self.now, self.is_synchronized);
        node.epoch = node.epoch.max(self.log.delivered().horizon());
    }

    fn ack(&mut self, request: u64, name: &str, cursor: Cursor) {
        self.consumers.ack(
            request,
            (name, None),
            cursor,
            &Privilege::default(),
            &self.log,
            &mut self.out,
        );
    }

    fn close(&mut self, session: SessionId) {
        self.consumers.close(session, &mut self.out);
    }

    /// Advances time to the next deadline and handles it.
    fn expire(&mut self) {
        self.now = self.consumers.next_deadline().unwrap();
        self.observe();
        self.consumers.expire(&self.log, &mut self.out);
    }

    fn persisted(&mut self, ticket: u64) {
        let out = &mut self.out;
        assert!(self.consumers.on_persisted(Ticket(ticket), &self.log, out));
    }

    /// Drains the outputs as short strings.
    fn outputs(&mut self) -> Vec<String> {
        let log = &self.log;
        #[cfg(debug_assertions)]
        self.consumers.check_invariants(log);
        let seen = |cursor: &Cursor| log.seen(cursor);
        let describe = |output: Output| match output {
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
            Output::Withheld { session, topic, names } => {
                format!("{session} withholds {topic} for {names}")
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
                [Write::Cursor { cursor, .. }]
                | [Write::Cursor { cursor, .. }, Write::Privilege { .. }] => {
                    let sum: u64 = seen(cursor).iter().map(|(_, seq)| seq).sum();
                    format!("write {} at {sum}", ticket.0)
                }
                other => format!("{other:?}"),
            },
            other => format!("{other:?}"),
        };
        self.out.drain(..).map(describe).collect()
    }
}

#[test]
fn reset_consumer_resumes_at_the_present_with_a_gap_until_it_acknowledges() {
    let mut harness = Harness::with_reset(&[], &["a"]);
    harness.events(1, 1..=2);
    harness.open(7, "a", None);
    harness.persisted(1);
    assert_eq!(harness.outputs(), ["write 1 at 2", "opened 7, missed None"]);

    let mut harness = Harness::with_reset(&[("a", cursor(&[(1, 2)]))], &["a"]);
    harness.events(1, 1..=3);
    harness.open(8, "a", None);
    assert_eq!(harness.outputs(), ["opened 8, missed None", "8 gets 1/3"]);
    harness.close(8);
    harness.open(9, "a", Some(cursor(&[(1, 3)])));
    assert_eq!(harness.outputs(), ["opened 9"], "only an acknowledgement moves the cursor");
    harness.ack(1, "a", cursor(&[(1, 3)]));
    assert_eq!(harness.outputs()[0], "write 1 at 3");
    harness.close(9);
    harness.open(10, "a", None);
    assert_eq!(harness.outputs(), ["opened 10"]);
}

#[test]
fn reset_consumer_that_presents_or_acknowledges_a_cursor_resumes_there() {
    let mut harness = Harness::with_reset(&[], &["a", "b"]);
    harness.events(1, 1..=2);
    harness.open(7, "a", Some(cursor(&[(1, 1)])));
    harness.ack(1, "b", cursor(&[(1, 1)]));
    harness.outputs();
    harness.persisted(1);
    harness.open(8, "b", None);
    assert_eq!(harness.outputs(), ["opened 7", "7 gets 1/2", "opened 8", "8 gets 1/2"]);
}

#[test]
fn new_consumer_starts_at_log_end_once_cursor_is_durable() {
    let mut harness = Harness::new(&[]);
    harness.events(1, 1..=2);
    harness.open(7, "a", None);
    assert_eq!(harness.outputs(), ["write 1 at 2"]);
    harness.events(1, 3..=3);
    assert_eq!(harness.outputs(), [""; 0]);
    harness.persisted(1);
    assert_eq!(harness.outputs(), ["opened 7", "7 gets 1/3"]);
}

#[test]
fn empty_cursor_replays_all_events() {
    let mut harness = Harness::new(&[]);
    harness.events(1, 1..=2);
    harness.open(7, "a", Some(Cursor::new()));
    harness.persisted(1);
    assert_eq!(harness.outputs(), ["write 1 at 0", "opened 7", "7 gets 1/1", "7 gets 1/2"]);
}

#[test]
fn known_consumer_resumes_from_last_ack() {
    let mut harness = Harness::new(&[("a", cursor(&[(1, 1)]))]);
    harness.events(1, 1..=2);
    harness.open(7, "a", None);
    assert_eq!(harness.outputs(), ["opened 7", "7 gets 1/2"]);
}

#[test]
fn presented_cursor_overrides_stored_cursor() {
    for presented in [1, 3] {
        let mut harness = Harness::new(&[("a", cursor(&[(1, 2)]))]);
        harness.events(1, 1..=4);
        harness.open(7, "a", Some(cursor(&[(1, presented)])));
        let actual = harness.outputs();
        assert_eq!(actual[..2], ["opened 7".to_owned(), format!("7 gets 1/{}", presented + 1)]);
    }
}

#[test]
fn full_window_pauses_until_ack() {
    let mut harness = Harness::new(&[("a", Cursor::new())]);
    harness.open(7, "a", None);
    harness.events(1, 1..=5);
    assert_eq!(harness.outputs(), ["opened 7", "7 gets 1/1", "7 gets 1/2", "7 gets 1/3"]);
    harness.ack(50, "a", cursor(&[(1, 2)]));
    assert_eq!(harness.outputs(), ["write 1 at 2", "7 gets 1/4", "7 gets 1/5"]);
}

#[test]
fn acks_are_confirmed_after_fsync_and_coalesced() {
    let mut harness = Harness::new(&[("a", Cursor::new())]);
    harness.events(1, 1..=3);
    harness.open(7, "a", None);
    harness.outputs();
    harness.ack(50, "a", cursor(&[(1, 1)]));
    harness.ack(51, "a", cursor(&[(1, 3)]));
    harness.ack(52, "a", cursor(&[(1, 2)]));
    assert_eq!(harness.outputs(), ["write 1 at 1"]);
    harness.persisted(1);
    // The third ack is out of order and does not rewind the cursor.
    assert_eq!(harness.outputs(), ["write 2 at 3", "acked 50"]);
    harness.persisted(2);
    assert_eq!(harness.outputs(), ["acked 51", "acked 52"]);
}

#[test]
fn delivery_without_ack_keeps_stored_cursor() {
    let mut harness = Harness::new(&[("a", Cursor::new())]);
    harness.events(1, 1..=2);
    harness.open(7, "a", None);
    harness.close(7);
    harness.outputs();
    harness.open(8, "a", None);
    assert_eq!(harness.outputs(), ["opened 8", "8 gets 1/1", "8 gets 1/2"]);
}

#[test]
fn other_topics_count_as_delivered() {
    let mut harness = Harness::new(&[("a", Cursor::new())]);
    harness.event(dot(1, 1), "noise", None, false);
    harness.event(dot(1, 2), "spawn", None, false);
    harness.open_topics(7, "a", None, &["spawn"]);
    let delivered = harness.out.iter().find_map(|output| match output {
        Output::Deliver { delivery, .. } => Some(harness.log.seen(&delivery.cursor)),
        _ => None,
    });
    assert_eq!(delivered.as_ref(), Some(harness.log.delivered()));
    assert_eq!(harness.outputs(), ["opened 7", "7 gets 1/2"]);
}

/// Two consumers filter a long log whose only matching event is the last.
#[test]
fn long_scan_starts_at_cursor_and_yields() {
    let noise = SCAN_MAX as u64 + 1;
    let mut harness = Harness::new(&[("a", Cursor::new()), ("b", cursor(&[(1, noise)]))]);
    for seq in 1..=noise {
        harness.event(dot(1, seq), "noise", None, false);
    }
    harness.event(dot(2, 1), "spawn", None, false);
    harness.open_topics(7, "b", None, &["spawn"]);
    assert_eq!(harness.outputs(), ["opened 7", "7 gets 2/1"]);
    assert_ne!(harness.consumers.next_deadline(), Some(harness.now));
    harness.open_topics(8, "a", None, &["spawn"]);
    assert_eq!(harness.outputs(), [""; 0], "a poll would end on an empty page");
    assert_eq!(harness.consumers.next_deadline(), Some(harness.now));
    harness.consumers.resume_scans(&harness.log, &mut harness.out);
    assert_eq!(harness.outputs(), ["opened 8", "8 gets 2/1"]);
    assert_ne!(harness.consumers.next_deadline(), Some(harness.now));
}

#[test]
fn keys_are_deduplicated_across_nodes() {
    let mut harness = Harness::new(&[("a", Cursor::new())]);
    harness.event(dot(1, 1), "timer", Some(9), false);
    harness.event(dot(2, 1), "timer", Some(9), true);
    harness.open(7, "a", None);
    assert_eq!(harness.outputs(), ["opened 7", "7 gets 1/1"]);
    // Consumer `b` received the other copy on a node where that copy arrived first.
    harness.open(8, "b", Some(cursor(&[(2, 1)])));
    harness.persisted(1);
    assert_eq!(harness.outputs(), ["write 1 at 1", "opened 8"]);
    harness.event(dot(1, 2), "timer", Some(10), false);
    assert_eq!(harness.outputs(), ["7 gets 1/2", "8 gets 1/2"]);
}

#[test]
fn events_seen_elsewhere_are_skipped_on_arrival() {
    let mut harness = Harness::new(&[("a", Cursor::new())]);
    harness.events(1, 1..=1);
    harness.events(2, 1..=1);
    harness.open(7, "a", Some(cursor(&[(1, 3), (2, 1)])));
    assert_eq!(harness.outputs(), ["opened 7"]);
    harness.events(2, 2..=2);
    assert_eq!(harness.outputs(), ["7 gets 2/2"], "this node lags only on stream 1");
    harness.events(1, 2..=4);
    assert_eq!(harness.outputs(), ["7 gets 1/4"]);
    // Acked at another node meanwhile.
    harness.ack(50, "a", cursor(&[(1, 6), (2, 2)]));
    harness.events(1, 5..=7);
    assert_eq!(harness.outputs(), ["write 1 at 8", "7 gets 1/7"]);
}

#[test]
fn lost_stream_does_not_block_session() {
    // The consumer's previous node had a stream that was never replicated.
    let mut remote = Incarnations::default();
    remote.insert(stream(1), None);
    remote.insert(stream(2), None);
    let seen: VersionVector = [(stream(1), 1), (stream(2), 1)].into_iter().collect();
    let mut harness = Harness::new(&[("a", Cursor::new())]);
    harness.events(1, 1..=2);
    harness.open(7, "a", Some(remote.cursor(&seen)));
    assert_eq!(harness.outputs(), ["opened 7", "7 gets 1/2"]);
    // The stream arrives after all, and the cursor still covers its first event.
    harness.events(2, 1..=2);
    assert_eq!(harness.outputs(), ["7 gets 2/2"]);
}

#[test]
fn keyed_event_waits_for_possible_duplicates() {
    let mut harness = Harness::new(&[("a", Cursor::new())]);
    harness.events(1, 1..=1);
    harness.open(7, "a", Some(cursor(&[(1, 2)])));
    harness.event(dot(2, 1), "spawn", None, false);
    harness.event(dot(3, 1), "timer", Some(9), false);
    assert_eq!(harness.outputs(), ["opened 7", "7 gets 2/1"]);
    // The event that the consumer received elsewhere has the same key.
    harness.event(dot(1, 2), "timer", Some(9), true);
    harness.event(dot(2, 2), "spawn", None, false);
    assert_eq!(harness.outputs(), ["7 gets 2/2"]);
    assert_eq!(harness.consumers.next_deadline(), harness.consumers.cursors.next_sweep());
    // A permanently lost event blocks only until the timeout.
    harness.ack(50, "a", cursor(&[(1, 3), (2, 2)]));
    harness.event(dot(3, 2), "timer", Some(10), false);
    assert_eq!(harness.outputs(), ["write 1 at 5"]);
    harness.expire();
    assert_eq!(harness.outputs(), ["closed 7: CursorAhead"], "another node may have it");
    harness.open(8, "a", None);
    assert_eq!(harness.outputs(), ["opened 8"]);
    harness.now = harness.now.plus(std::time::Duration::from_secs(120));
    harness.open(9, "a", None);
    assert_eq!(harness.outputs(), ["closed 8: Superseded", "opened 9", "9 gets 3/2"]);
}

#[test]
fn unknown_incarnation_blocks_until_it_arrives() {
    let mut harness = Harness::new(&[("a", Cursor::new())]);
    harness.events(1, 1..=1);
    harness.open(7, "a", Some(cursor(&[(2, 1)])));
    assert_eq!(harness.outputs(), ["opened 7"]);
    harness.events(2, 1..=2);
    assert_eq!(harness.outputs(), ["7 gets 1/1", "7 gets 2/2"]);
}

#[test]
fn consumer_resumes_after_unknown_incarnation_times_out() {
    // The first cursor references a stream that was lost with its node, and the second a future epoch.
    let later = Stream { incarnation: Incarnation { epoch: 9, boot: 1 }, ..stream(3) };
    let bogus: VersionVector = [(later, 1)].into_iter().collect();
    let mut harness = Harness::new(&[("a", cursor(&[(2, 1)])), ("b", Cursor::from(&bogus))]);
    harness.log.running.insert(stream(1));
    harness.events(1, 1..=1);
    harness.open(7, "a", None);
    harness.open(8, "b", None);
    assert_eq!(harness.outputs(), ["opened 7", "opened 8"]);
    harness.expire();
    assert_eq!(harness.outputs(), ["closed 7: CursorAhead", "closed 8: CursorAhead"]);
    harness.now = harness.now.plus(Duration::from_secs(120));
    // While the node catches up, both cursors may still prove valid.
    harness.is_synchronized = false;
    harness.open(9, "a", None);
    harness.open(10, "b", None);
    assert_eq!(harness.outputs(), ["closed 9: NotSynchronized", "closed 10: NotSynchronized"]);
    harness.is_synchronized = true;
    harness.open(9, "a", None);
    harness.open(10, "b", None);
    assert_eq!(harness.outputs(), ["opened 9", "9 gets 1/1", "closed 10: CursorFromLaterEpoch"]);
    harness.close(9);
    harness.ack(50, "a", cursor(&[(1, 1)]));
    assert_eq!(harness.outputs(), ["write 1 at 1"], "also without a session");
}

#[test]
fn consumer_behind_retention_receives_gap() {
    let mut harness = Harness::new(&[("a", cursor(&[(1, 2)])), ("b", cursor(&[(1, 1)]))]);
    harness.events(1, 1..=5);
    harness.open(7, "b", None);
    assert_eq!(harness.outputs(), ["opened 7", "7 gets 1/2", "7 gets 1/3", "7 gets 1/4"]);
    // Evict the first four batches, which the open session has already received.
    harness.log.truncate_before(4);
    harness.open(8, "a", None);
    assert_eq!(harness.outputs(), ["opened 8, missed Some(2)", "8 gets 1/5"]);
    harness.ack(50, "b", cursor(&[(1, 4)]));
    assert_eq!(harness.outputs(), ["write 1 at 4", "7 gets 1/5"]);
    // The gap is reported once, because the acked cursor is past it.
    harness.ack(51, "a", cursor(&[(1, 5)]));
    harness.open(9, "a", None);
    assert_eq!(harness.outputs(), ["write 2 at 5", "closed 8: Superseded", "opened 9"]);
}

#[test]
fn eviction_closes_lagging_session_and_reports_gap_on_reopen() {
    let mut harness = Harness::new(&[("a", Cursor::new())]);
    harness.events(1, 1..=6);
    harness.open(7, "a", None);
    harness.outputs();
    harness.log.truncate_before(5);
    harness.consumers.pump(&harness.log, &mut harness.out);
    assert_eq!(harness.outputs(), ["closed 7: Overtaken"]);
    harness.open(8, "a", None);
    assert_eq!(harness.outputs(), ["opened 8, missed Some(5)", "8 gets 1/6"]);
    // Events that no node retains are also a gap.
    let gap = Dropped { stream: stream(2), seq: 9, parent: None };
    harness.log.skip(&gap);
    harness.consumers.pump(&harness.log, &mut harness.out);
    assert_eq!(harness.outputs(), ["closed 8: Overtaken"]);
}

#[test]
fn epoch_expiry_causes_no_gap_for_caught_up_consumer() {
    let mut harness = Harness::new(&[("a", cursor(&[(1, 2)])), ("b", cursor(&[(1, 1)]))]);
    harness.events(1, 1..=2);
    harness.consumers.raise_horizon(1, Some(&harness.log), &mut harness.out);
    harness.log.raise_horizon(1);
    assert_eq!(harness.outputs(), ["write 1 at 0"]);
    harness.open(7, "a", None);
    harness.open(8, "b", None);
    assert_eq!(harness.outputs(), ["opened 7", "opened 8, missed None"]);
}

#[test]
fn a_gap_that_reaches_into_an_expired_epoch_has_no_count() {
    let mut harness = Harness::new(&[("a", cursor(&[(1, 1)]))]);
    harness.events(1, 1..=5);
    let mut later = stream(2);
    later.incarnation.epoch = 1;
    harness.event(Dot { stream: later, seq: 1 }, "spawn", None, false);
    harness.log.truncate_before(6);
    harness.consumers.raise_horizon(1, Some(&harness.log), &mut harness.out);
    harness.log.raise_horizon(1);
    harness.open(7, "a", None);
    assert_eq!(harness.outputs(), ["opened 7, missed None"]);
}

#[test]
fn wait_for_unknown_cursor_times_out() {
    let mut harness = Harness::new(&[("a", Cursor::new())]);
    harness.open(7, "a", Some(cursor(&[(9, 1)])));
    harness.outputs();
    harness.consumers.expire(&harness.log, &mut harness.out);
    assert_eq!(harness.outputs(), [""; 0]);
    assert!(harness.consumers.waiting().eq(["a"]));
    harness.expire();
    assert_eq!(harness.outputs(), ["closed 7: CursorAhead"]);
    assert_eq!(harness.consumers.next_deadline(), harness.consumers.cursors.next_sweep());
}

#[test]
fn invalid_acks_are_rejected() {
    let mut harness = Harness::new(&[("a", Cursor::new())]);
    harness.events(1, 1..=1);
    harness.ack(50, "a", cursor(&[(2, 1)]));
    harness.ack(51, "nobody", cursor(&[(1, 1)]));
    assert_eq!(harness.outputs(), ["refused 50: CursorAhead", "refused 51: UnknownConsumer"]);
}

#[test]
fn second_session_supersedes_first() {
    let mut harness = Harness::new(&[("a", Cursor::new())]);
    harness.open(7, "a", None);
    harness.open(8, "a", None);
    assert_eq!(harness.outputs(), ["opened 7", "closed 7: Superseded", "opened 8"]);
    // A late close of the first session must not end the second.
    harness.close(7);
    harness.events(1, 1..=1);
    assert_eq!(harness.outputs(), ["8 gets 1/1"]);
}

#[test]
fn limits_are_enforced() {
    let mut harness = Harness::new(&[("a", Cursor::new()), ("b", Cursor::new())]);
    harness.open(1, "", None);
    harness.open(2, &"x".repeat(NAME_BYTES_MAX + 1), None);
    harness.open_topics(3, "a", None, &["t"; TOPICS_MAX + 1]);
    assert_eq!(
        harness.outputs(),
        ["closed 1: NameLength", "closed 2: NameLength", "closed 3: TooManyTopics"]
    );
    harness.open(4, "a", None);
    harness.open(4, "b", None);
    harness.open(5, "b", None);
    harness.open(6, "c", None);
    assert_eq!(
        harness.outputs(),
        ["opened 4", "closed 4: SessionInUse", "opened 5", "closed 6: TooManySessions"]
    );
    harness.close(5);
    harness.open(7, "c", None);
    harness.close(7);
    harness.outputs();
    harness.open(8, "d", None);
    assert_eq!(harness.outputs(), ["closed 8: TooManyConsumers"]);
}

#[test]
fn short_polls_add_up_to_the_wait_for_lost_events() {
    // The lost event is in a known stream, or in an unknown stream.
    for lost in [cursor(&[(1, 2)]), cursor(&[(1, 1), (3, 1)])] {
        let mut harness = Harness::new(&[("a", Cursor::new())]);
        harness.log.running.insert(stream(2));
        harness.events(1, 1..=1);
        harness.event(dot(2, 1), "timer", Some(9), false);
        let mut poll = |seconds: u64| {
            harness.now = Time::from_millis(seconds * 1_000);
            harness.open(7, "a", Some(lost.clone()));
            harness.close(7);
            harness.out.drain(..).any(|output| matches!(output, Output::Deliver { .. }))
        };
        assert_eq!([1, 60, 150, 151].map(&mut poll), [false, false, false, true]);
    }
}

#[test]
fn cursor_of_earlier_fleet_is_rejected() {
    let later = Stream { incarnation: Incarnation { epoch: 3, boot: 1 }, ..stream(4) };
    let mut old = Cursor::from(&[(later, 5)].into_iter().collect::<VersionVector>());
    let mut harness = Harness::new(&[("a", Cursor::new())]);
    harness.events(1, 1..=1);
    harness.open(7, "a", Some(old.clone()));
    harness.close(7);
    assert_eq!(harness.outputs(), ["opened 7"], "this node may soon learn the epoch");
    harness.now = Time::from_millis(150_000);
    harness.open(8, "a", Some(old.clone()));
    assert_eq!(harness.outputs(), ["closed 8: CursorFromLaterEpoch"]);

    // The cursor's GC horizon would hide every event, so it is rejected immediately.
    old.raise_horizon(4);
    harness.open(9, "a", Some(old.clone()));
    harness.ack(50, "a", old);
    assert_eq!(
        harness.outputs(),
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
    let mut harness = Harness {
        consumers: Consumers::new(
            &config,
            Cursors::new(&config, stored.into(), &idle.into(), &[].into(), &[].into()),
        ),
        ..Harness::new(&[])
    };
    let idle = |name: &str, idle| Write::Idle { name: name.to_owned(), idle };
    let drain_writes = |harness: &mut Harness| -> Vec<Write> {
        let writes =
            |output| if let Output::Persist { writes, .. } = output { writes } else { Vec::new() };
        harness.out.drain(..).flat_map(writes).collect()
    };
    harness.open(7, "open", None);
    assert_eq!(drain_writes(&mut harness), [idle("open", Duration::ZERO)]);
    harness.expire();
    assert_eq!(drain_writes(&mut harness), [idle("back", hours(167)), idle("gone", hours(167))]);
    harness.ack(50, "back", Cursor::new());
    assert_eq!(drain_writes(&mut harness).last(), Some(&idle("back", Duration::ZERO)));
    harness.expire();
    assert_eq!(
        drain_writes(&mut harness),
        [idle("back", hours(1)), Write::RemoveConsumer { name: "gone".to_owned() }]
    );
    assert_eq!(
        ["back", "gone", "open"].map(|name| harness.consumers.contains(name)),
        [true, false, true]
    );
}

#[test]
fn deletion_closes_session_and_follows_pending_write() {
    let mut harness = Harness::new(&[("a", Cursor::new())]);
    harness.open(7, "a", None);
    harness.ack(50, "a", Cursor::new());
    harness.consumers.delete(51, "a".to_owned(), &Privilege::default(), &mut harness.out);
    assert_eq!(harness.outputs(), ["opened 7", "write 1 at 0", "closed 7: Deleted"]);
    harness.persisted(1);
    assert_eq!(harness.outputs(), [r#"[RemoveConsumer { name: "a" }]"#, "acked 50"]);
    harness.persisted(2);
    assert_eq!((harness.outputs(), harness.consumers.count().0), (vec!["acked 51".to_owned()], 0));
}

#[test]
#[cfg(debug_assertions)]
#[should_panic(expected = "which it has acknowledged")]
fn the_self_check_catches_a_repeated_delivery() {
    let mut harness = Harness::new(&[("a", cursor(&[(1, 2)]))]);
    harness.consumers.defects.deliver_again = cairn_gossip::Defect::new(true);
    harness.events(1, 1..=1);
    harness.open(7, "a", None);
    harness.events(1, 2..=2);
    harness.consumers.check_invariants(&harness.log);
}
