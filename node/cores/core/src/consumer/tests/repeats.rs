//! Cursors that cover lost events, and the gaps that are reported instead of possible duplicates.

use cairn_gossip::evicted::Label;
use cairn_gossip::tombstone;

use super::*;
use crate::owner::Instance;

fn node() -> Harness {
    Harness::new(&[("a", Cursor::new())])
}

/// Returns an event of publisher 1, which writes two events per boot.
fn boot_event(boot: u64, seq: u64) -> BatchHeader {
    let at = |boot, seq| Dot {
        stream: Stream { incarnation: Incarnation { epoch: 0, boot }, ..stream(1) },
        seq,
    };
    let parent = (boot > 1 && seq == 1).then(|| at(boot - 1, 2));
    BatchHeader { parent, ..header(at(boot, seq), "spawn", None) }
}

fn timer(dot: Dot, instant_ms: u64, may_repeat: bool) -> BatchHeader {
    let key = EventKey { scope: "timer/hunt/prod/daily".to_owned(), n: instant_ms };
    let mut header = header(dot, "reward", Some(key));
    (header.events[0].channel, header.events[0].may_repeat) =
        (Some("hunt/prod".into()), may_repeat);
    header
}

impl Harness {
    /// Polls once, as a game that stores its own cursor.
    fn poll(&mut self, cursor: &mut Cursor) -> String {
        self.open(7, "a", Some(cursor.clone()));
        self.close(7);
        self.page(cursor)
    }

    fn page(&mut self, stored: &mut Cursor) -> String {
        for output in &self.out {
            if let Output::Opened { cursor, .. }
            | Output::Deliver { delivery: crate::Delivery { cursor, .. }, .. } = output
            {
                *stored = postcard::from_bytes(&postcard::to_vec(cursor).unwrap()).unwrap();
            }
        }
        self.outputs().join("; ").replace("7 gets ", "")
    }

    /// Polls before and after the wait for lost events.
    fn poll_past_timeout(&mut self, cursor: &mut Cursor) -> String {
        assert_eq!(self.poll(cursor), "opened 7");
        self.now = self.now.plus(Duration::from_secs(150));
        self.poll(cursor)
    }
}

/// Returns the cursor of a game that received `events` in a zone that has since been lost.
fn cursor_from_lost_zone(events: impl IntoIterator<Item = BatchHeader>) -> Cursor {
    let (mut zone, mut cursor) = (node(), Cursor::new());
    for event in events {
        zone.append(&event, false);
        zone.poll(&mut cursor);
    }
    cursor
}

fn history(boots: u64) -> impl Iterator<Item = BatchHeader> {
    (1..=boots).flat_map(|boot| [boot_event(boot, 1), boot_event(boot, 2)])
}

#[test]
fn lost_incarnation_causes_no_duplicate_wait_or_gap() {
    let (mut harness, mut cursor) = (node(), cursor_from_lost_zone(history(2)));
    harness.append(&boot_event(1, 1), false);
    harness.events(2, 1..=1);
    assert_eq!(harness.poll(&mut cursor), "opened 7; 2/1");
    history(2).skip(1).chain([boot_event(2, 3)]).for_each(|event| harness.append(&event, false));
    assert_eq!(harness.poll(&mut cursor), "opened 7; 1/3");
}

#[test]
fn many_lost_incarnations_skip_only_their_publisher() {
    let (mut harness, mut cursor) = (node(), cursor_from_lost_zone(history(7)));
    harness.append(&boot_event(1, 1), false);
    harness.events(2, 1..=1);
    assert_eq!(harness.poll_past_timeout(&mut cursor), "opened 7, missed None; 2/1");
    assert_eq!(harness.poll(&mut cursor), "opened 7");
    for event in history(7).skip(1) {
        harness.append(&event, false);
        assert!(!harness.poll(&mut cursor).contains('/'), "{event:?}");
    }
    harness.append(&boot_event(7, 3), false);
    assert_eq!(harness.poll(&mut cursor), "opened 7; 1/3");
}

#[test]
fn ack_preserves_inexact_cursor_entry() {
    let (mut harness, mut moved) =
        (Harness::new(&[("a", cursor(&[(1, 1)]))]), cursor_from_lost_zone(history(7)));
    harness.append(&boot_event(1, 1), false);
    harness.poll_past_timeout(&mut moved);
    harness.ack(50, "a", moved);
    harness.append(&boot_event(1, 2), false);
    harness.open(7, "a", None);
    assert_eq!(harness.outputs(), ["write 1 at 1", "opened 7, missed None"]);
}

#[test]
fn unresolvable_0_5_cursor_skips_possible_duplicates() {
    let compact = VersionVector::from_iter([(boot_event(2, 1).stream, 1), (stream(2), 1)]);
    let (mut harness, mut cursor) = (node(), Cursor::from(&compact));
    (1..=2).for_each(|origin| harness.events(origin, 1..=2));
    harness.events(3, 1..=1);
    harness.log.running.insert(stream(3));
    assert_eq!(harness.poll_past_timeout(&mut cursor), "opened 7, missed None; 2/2; 3/1");
}

#[test]
fn lost_timer_event_is_awaited_once_and_not_repeated() {
    let (mut harness, mut cursor) = (node(), cursor_from_lost_zone([timer(dot(1, 1), 10, false)]));
    let refired = [timer(dot(2, 1), 10, false), timer(dot(2, 2), 20, false)];
    refired.iter().for_each(|event| harness.append(event, false));
    assert_eq!(harness.poll(&mut Cursor::new()), "opened 7; 2/1; 2/2");
    assert_eq!(harness.poll_past_timeout(&mut cursor), "opened 7, missed None; 2/2");

    let mut other = node();
    refired.iter().for_each(|event| other.append(event, false));
    other.append(&timer(dot(2, 3), 20, false), false);
    assert_eq!(other.poll(&mut cursor), "opened 7; 2/3", "a second broadcast of that instant");
}

#[test]
fn tombstone_is_gap_only_if_event_was_missed() {
    let (channel, key) = tombstone::address("hunt/prod", dot(1, 2), 20);
    let (mut harness, mut event) = (node(), header(dot(2, 1), tombstone::TOPIC, Some(key)));
    event.events[0].channel = Some(channel);
    harness.append(&event, false);
    let upto =
        |last| cursor_from_lost_zone((1..=last).map(|seq| timer(dot(1, seq), seq * 10, false)));
    assert_eq!(harness.poll(&mut upto(1)), "opened 7, missed None");
    assert_eq!(harness.poll(&mut upto(2)), "opened 7");
}

#[test]
fn new_consumer_skips_events_before_subscription() {
    let (mut harness, mut cursor) = (Harness::new(&[]), Cursor::new());
    harness.consumers.node.era = START_MS / 1_000;
    harness.open(7, "a", None);
    harness.persisted(1);
    harness.close(7);
    harness.page(&mut cursor);
    // Three events: old era before subscribing, old era after subscribing, and current era with a slow clock.
    for (seq, time_ms, lamport) in [(1, START_MS - 1, 1), (2, START_MS, 2), (3, 0, u64::MAX)] {
        let mut event = BatchHeader { lamport, ..header(dot(1, seq), "spawn", None) };
        event.events[0].time_ms = time_ms;
        harness.append(&event, false);
    }
    assert_eq!(harness.poll(&mut cursor), "opened 7; 1/2; 1/3");
    // Two timer events fire late. An earlier leader had already claimed the first.
    harness.append(&timer(dot(2, 1), START_MS - 2, true), false);
    harness.append(&timer(dot(2, 2), START_MS - 1, false), false);
    assert_eq!(harness.poll(&mut cursor), "opened 7, missed None; 2/2");
}

#[test]
fn events_beyond_the_maximum_age_are_counted_and_skipped() {
    let (mut harness, mut cursor) = (node(), Cursor::new());
    let with_max_age = |cursor: &Cursor| Subscription {
        name: "a".to_owned(),
        cursor: Some(cursor.clone()),
        age_max: Some(Duration::from_secs(60)),
        ..Default::default()
    };
    harness.events(1, 1..=5);
    harness.append(&timer(dot(2, 1), START_MS + 1, false), false);
    harness.now = Time::from_millis(60_001);
    harness.subscribe(7, with_max_age(&cursor));
    harness.events(1, 6..=6);
    assert_eq!(harness.page(&mut cursor), "opened 7, missed Some(5); 2/1; closed 7: Overtaken");
    harness.subscribe(7, with_max_age(&cursor));
    assert_eq!(harness.page(&mut cursor), "opened 7, missed Some(1)");
}

#[test]
fn idle_topic_has_no_gap_after_eviction_or_expiry() {
    let mut harness = node();
    harness.events(1, 1..=4);
    let evicted = harness.log.evicted.entry(stream(1)).or_default();
    evicted.record(Label::new("spawn", None), &ChannelNames::ALL, 1, 3);
    harness.log.truncate_before(3);
    harness.open_topics(7, "a", None, &["spawn"]);
    harness.close(7);
    harness.open_topics(8, "a", None, &["quiet"]);
    assert_eq!(harness.outputs(), ["opened 7, missed Some(3)", "7 gets 1/4", "opened 8"]);

    harness.consumers.node.epoch = 2;
    harness.consumers.pump(&harness.log, &mut harness.out);
    harness.open_topics(9, "a", None, &["quiet"]);
    harness.close(9);
    assert_eq!(harness.outputs(), ["closed 8: Idle", "opened 9", "write 1 at 4"]);
    harness.log.raise_horizon(2);
    harness.open_topics(10, "a", None, &["quiet"]);
    assert_eq!(harness.outputs(), ["opened 10"]);
}

#[test]
fn fenced_instance_affects_neither_session_nor_cursor() {
    let mut harness = node();
    for (session, number, resumes) in [(7, 1, false), (8, 2, false), (9, 1, true)] {
        harness.outputs();
        let instance = Some(Instance { number, resumes });
        harness
            .subscribe(session, Subscription { name: "a".into(), instance, ..Default::default() });
    }
    harness.events(1, 1..=1);
    harness.consumers.ack(
        50,
        ("a", Some(1)),
        cursor(&[(1, 1)]),
        &Privilege::default(),
        &harness.log,
        &mut harness.out,
    );
    assert_eq!(harness.outputs(), ["closed 9: Fenced", "8 gets 1/1", "refused 50: Fenced"]);
}

/// Polls a new node every 10 s for a minute. Returns the seconds until it delivers its keyed event.
fn poll_new_node(position: &mut Cursor) -> Option<u64> {
    let mut node = Harness::new(&[("game", Cursor::new())]);
    node.events(1, 1..=1);
    node.event(dot(2, 1), "reward", Some(7), false);
    (0..=60).step_by(10).find(|seconds| {
        node.now = Time::from_millis(seconds * 1_000);
        node.open(*seconds, "game", Some(position.clone()));
        node.out.drain(..).any(|output| match output {
            Output::Opened { cursor, .. } => {
                *position = cursor;
                false
            }
            other => matches!(other, Output::Deliver { .. }),
        })
    })
}

#[test]
fn wait_for_lost_events_outlasts_short_lived_nodes() {
    let mut position = cursor(&[(1, 5)]);
    assert_eq!([(); 3].map(|()| poll_new_node(&mut position)), [None, None, Some(30)]);
}

#[test]
fn long_wait_elsewhere_leaves_a_node_time_to_catch_up() {
    let mut position = cursor(&[(1, 5)]);
    position.set_waits(|_, _| 1_000);
    assert_eq!(poll_new_node(&mut position), Some(30));
}
