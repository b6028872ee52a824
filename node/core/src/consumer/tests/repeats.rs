//! Cursors that cover lost events, and the gaps that are reported in place of possible repeats.

use cairn_gossip::evicted::Label;
use cairn_gossip::tombstone;

use super::*;
use crate::owner::Instance;

fn node() -> Bench {
    Bench::new(&[("a", Cursor::new())])
}

/// An event of the first publisher after so many starts, each with two events.
fn after_starts(boot: u64, seq: u64) -> BatchHeader {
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

impl Bench {
    /// One poll of a game that stores its own cursor.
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
                *stored = postcard::from_bytes(&postcard::to_stdvec(cursor).unwrap()).unwrap();
            }
        }
        self.told().join("; ").replace("7 gets ", "")
    }

    /// Polls before and after the wait for lost events.
    fn poll_patiently(&mut self, cursor: &mut Cursor) -> String {
        assert_eq!(self.poll(cursor), "opened 7");
        self.now = self.now.plus(Duration::from_secs(150));
        self.poll(cursor)
    }
}

/// The cursor of a game that received these events in a zone which is lost now.
fn stranded(events: impl IntoIterator<Item = BatchHeader>) -> Cursor {
    let (mut zone, mut cursor) = (node(), Cursor::new());
    for event in events {
        zone.append(&event, false);
        zone.poll(&mut cursor);
    }
    cursor
}

fn history(starts: u64) -> impl Iterator<Item = BatchHeader> {
    (1..=starts).flat_map(|boot| [after_starts(boot, 1), after_starts(boot, 2)])
}

#[test]
fn a_lost_restart_causes_no_repeat_wait_or_gap() {
    let (mut bench, mut cursor) = (node(), stranded(history(2)));
    bench.append(&after_starts(1, 1), false);
    bench.events(2, 1..=1);
    assert_eq!(bench.poll(&mut cursor), "opened 7; 2/1");
    history(2).skip(1).chain([after_starts(2, 3)]).for_each(|event| bench.append(&event, false));
    assert_eq!(bench.poll(&mut cursor), "opened 7; 1/3");
}

#[test]
fn many_lost_restarts_skip_that_publisher_only_even_when_the_zone_returns() {
    let (mut bench, mut cursor) = (node(), stranded(history(7)));
    bench.append(&after_starts(1, 1), false);
    bench.events(2, 1..=1);
    assert_eq!(bench.poll_patiently(&mut cursor), "opened 7, missed None; 2/1");
    assert_eq!(bench.poll(&mut cursor), "opened 7");
    for event in history(7).skip(1) {
        bench.append(&event, false);
        assert!(!bench.poll(&mut cursor).contains('/'), "{event:?}");
    }
    bench.append(&after_starts(7, 3), false);
    assert_eq!(bench.poll(&mut cursor), "opened 7; 1/3");
}

#[test]
fn an_acknowledgement_keeps_the_doubt_about_a_stream() {
    let (mut bench, mut moved) = (Bench::new(&[("a", cursor(&[(1, 1)]))]), stranded(history(7)));
    bench.append(&after_starts(1, 1), false);
    bench.poll_patiently(&mut moved);
    bench.ack(50, "a", moved);
    bench.append(&after_starts(1, 2), false);
    bench.open(7, "a", None);
    assert_eq!(bench.told(), ["write 1 at 1", "opened 7, missed None"]);
}

#[test]
fn an_unresolvable_cursor_of_release_0_5_skips_what_it_may_have_seen() {
    let short = VersionVector::from_iter([(after_starts(2, 1).stream, 1), (stream(2), 1)]);
    let (mut bench, mut cursor) = (node(), Cursor::from(&short));
    (1..=2).for_each(|origin| bench.events(origin, 1..=2));
    bench.events(3, 1..=1);
    bench.log.running.insert(stream(3));
    assert_eq!(bench.poll_patiently(&mut cursor), "opened 7, missed None; 2/2; 3/1");
}

#[test]
fn a_lost_instant_is_awaited_once_and_not_repeated() {
    let (mut bench, mut cursor) = (node(), stranded([timer(dot(1, 1), 10, false)]));
    let refired = [timer(dot(2, 1), 10, false), timer(dot(2, 2), 20, false)];
    refired.iter().for_each(|event| bench.append(event, false));
    assert_eq!(bench.poll(&mut Cursor::new()), "opened 7; 2/1; 2/2");
    assert_eq!(bench.poll_patiently(&mut cursor), "opened 7, missed None; 2/2");

    let mut other = node();
    refired.iter().for_each(|event| other.append(event, false));
    other.append(&timer(dot(2, 3), 20, false), false);
    assert_eq!(other.poll(&mut cursor), "opened 7; 2/3", "a second broadcast of that instant");
}

#[test]
fn a_tombstone_is_a_gap_only_without_the_lost_event() {
    let (channel, key) = tombstone::address("hunt/prod", dot(1, 2), 20);
    let (mut bench, mut event) = (node(), header(dot(2, 1), tombstone::TOPIC, Some(key)));
    event.events[0].channel = Some(channel);
    bench.append(&event, false);
    let upto = |last| stranded((1..=last).map(|seq| timer(dot(1, seq), seq * 10, false)));
    assert_eq!(bench.poll(&mut upto(1)), "opened 7, missed None");
    assert_eq!(bench.poll(&mut upto(2)), "opened 7");
}

#[test]
fn a_new_consumer_gets_nothing_from_before_its_subscription() {
    let (mut bench, mut cursor) = (Bench::new(&[]), Cursor::new());
    bench.consumers.node.era = START_MS / 1_000;
    bench.open(7, "a", None);
    bench.persisted(1);
    bench.close(7);
    bench.page(&mut cursor);
    // History, an event of the older fleet since, and one of a node in contact whose clock is behind.
    for (seq, time_ms, lamport) in [(1, START_MS - 1, 1), (2, START_MS, 2), (3, 0, u64::MAX)] {
        let mut event = BatchHeader { lamport, ..header(dot(1, seq), "spawn", None) };
        event.events[0].time_ms = time_ms;
        bench.append(&event, false);
    }
    assert_eq!(bench.poll(&mut cursor), "opened 7; 1/2; 1/3");
    // Of two late instants, an earlier leader had claimed the first.
    bench.append(&timer(dot(2, 1), START_MS - 2, true), false);
    bench.append(&timer(dot(2, 2), START_MS - 1, false), false);
    assert_eq!(bench.poll(&mut cursor), "opened 7, missed None; 2/2");
}

#[test]
fn events_beyond_the_maximum_age_are_counted_and_skipped() {
    let (mut bench, mut cursor) = (node(), Cursor::new());
    let young = |cursor: &Cursor| Subscription {
        name: "a".to_owned(),
        cursor: Some(cursor.clone()),
        age_max: Some(Duration::from_secs(60)),
        ..Default::default()
    };
    bench.events(1, 1..=5);
    bench.append(&timer(dot(2, 1), START_MS + 1, false), false);
    bench.now = Time::from_millis(60_001);
    bench.subscribe(7, young(&cursor));
    bench.events(1, 6..=6);
    assert_eq!(bench.page(&mut cursor), "opened 7, missed Some(5); 2/1; closed 7: Overtaken");
    bench.subscribe(7, young(&cursor));
    assert_eq!(bench.page(&mut cursor), "opened 7, missed Some(1)");
}

#[test]
fn a_quiet_topic_has_no_gap_after_eviction_or_expiry() {
    let mut bench = node();
    bench.events(1, 1..=4);
    bench.log.evicted.entry(stream(1)).or_default().record(Label::new("spawn", None), 1, 3);
    bench.log.forget(3);
    bench.open_topics(7, "a", None, &["spawn"]);
    bench.close(7);
    bench.open_topics(8, "a", None, &["quiet"]);
    assert_eq!(bench.told(), ["opened 7, missed Some(3)", "7 gets 1/4", "opened 8"]);

    bench.consumers.node.epoch = 2;
    bench.consumers.pump(&bench.log, &mut bench.out);
    bench.open_topics(9, "a", None, &["quiet"]);
    bench.close(9);
    assert_eq!(bench.told(), ["closed 8: Idle", "opened 9", "write 1 at 4"]);
    bench.log.raise(2);
    bench.open_topics(10, "a", None, &["quiet"]);
    assert_eq!(bench.told(), ["opened 10"]);
}

#[test]
fn a_fenced_instance_disturbs_neither_session_nor_cursor() {
    let mut bench = node();
    for (session, number, resumes) in [(7, 1, false), (8, 2, false), (9, 1, true)] {
        bench.told();
        let instance = Some(Instance { number, resumes });
        bench.subscribe(session, Subscription { name: "a".into(), instance, ..Default::default() });
    }
    bench.events(1, 1..=1);
    bench.consumers.ack(50, ("a", Some(1)), cursor(&[(1, 1)]), &bench.log, &mut bench.out);
    assert_eq!(bench.told(), ["closed 9: Fenced", "8 gets 1/1", "refused 50: Fenced"]);
}
