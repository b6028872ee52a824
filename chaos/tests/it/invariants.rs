//! Each invariant on constructed histories: it rejects the faulty one and accepts the correct one.

use cairn_chaos::history::{CursorMode, History, Observation, Quantity};
use cairn_chaos::invariant::{self, i17_merkle_diff, i18_same_trace};
use cairn_gossip::{ChannelNames, Dot, EventKey, Incarnation, NodeId, Stream, Time, VersionVector};
use cairn_merkle::{Digest, Trie};

fn dot(origin: u8, seq: u64) -> Dot {
    let origin = NodeId([origin; 16]);
    let stream = Stream { origin, incarnation: Incarnation { epoch: 0, boot: 1 } };
    Dot { stream, seq }
}

fn upto(dots: &[Dot]) -> VersionVector {
    dots.iter().map(|dot| (dot.stream, dot.seq)).collect()
}

fn published(attempt: u128, dot: Dot, context: &[Dot]) -> Observation {
    Observation::Published {
        node: 0,
        attempt,
        dot,
        id: dot,
        payload: dot.seq,
        topic: "t".to_owned(),
        key: None,
        context: upto(context),
    }
}

fn opened(session: u64, cursor_mode: CursorMode, from: &[Dot]) -> Observation {
    Observation::SessionOpened {
        consumer: 0,
        session,
        node: 0,
        keeping: cursor_mode,
        from: Some(upto(from)),
        topics: Vec::new(),
    }
}

fn delivered(session: u64, dot: Dot) -> Observation {
    keyed(session, dot, None)
}

fn keyed(session: u64, dot: Dot, n: Option<u64>) -> Observation {
    Observation::Delivered {
        consumer: 0,
        session,
        dot,
        payload: dot.seq,
        topic: "t".to_owned(),
        key: n.map(|n| EventKey { scope: "s".to_owned(), n }),
    }
}

fn acked(dots: &[Dot]) -> Observation {
    Observation::Acked { consumer: 0, node: 0, cursor: upto(dots) }
}

fn activated(generation: u64, intact: bool) -> Observation {
    Observation::Activated {
        node: 0,
        channel: "c".to_owned(),
        generation,
        target: Digest::of(b"bundle"),
        intact,
    }
}

fn read(parts: &[&[u8]], off: &[&str]) -> Observation {
    Observation::Read {
        node: 0,
        channel: "c".to_owned(),
        parts: parts.iter().map(|part| Digest::of(part)).collect(),
        off: off.iter().map(|rule| (*rule).to_owned()).collect(),
    }
}

fn kill_applied(node: u32, order: u64, off: bool) -> Observation {
    Observation::KillApplied { node, rule: "r".to_owned(), order, off }
}

fn rejected(is_valid: bool) -> Observation {
    let (channel, target) = ("c".to_owned(), Digest::of(b"bundle"));
    Observation::Rejected { node: 0, channel, generation: 1, target, is_valid }
}

fn settled(node: u32, root: &[u8]) -> Observation {
    Observation::Settled {
        node,
        root: Digest::of(root),
        vector: VersionVector::new(),
        live: Default::default(),
    }
}

/// Returns the invariants that a history violates, in order and deduplicated.
fn violations(observation: Vec<Observation>) -> Vec<&'static str> {
    let mut history = History::new();
    for (second, observation) in (0..).zip(observation) {
        history.record(Time::from_millis(second * 1_000), observation);
    }
    let mut names: Vec<_> =
        invariant::check(&history).into_iter().map(|violation| violation.invariant).collect();
    names.dedup();
    names
}

use CursorMode::{ByNode, WithEffect};

#[test]
fn i1_detects_duplicates_within_and_across_sessions_and_below_acks() {
    let (a, b) = (dot(1, 1), dot(1, 2));
    let once = vec![opened(1, ByNode, &[]), delivered(1, a), delivered(1, b)];
    assert_eq!(violations(once), [""; 0]);
    let twice = vec![opened(1, ByNode, &[]), delivered(1, a), delivered(1, a)];
    assert_eq!(violations(twice), ["I1", "I3"]);
    let again = |cursor_mode| {
        vec![
            opened(1, cursor_mode, &[]),
            delivered(1, a),
            opened(2, cursor_mode, &[]),
            delivered(2, a),
        ]
    };
    assert_eq!(violations(again(ByNode)), [""; 0], "it was not acked");
    assert_eq!(violations(again(WithEffect)), ["I1"]);
    let mut below = again(ByNode);
    below.insert(2, acked(&[a]));
    assert_eq!(violations(below), ["I1"]);
    let copies =
        vec![opened(1, ByNode, &[]), keyed(1, dot(1, 1), Some(9)), keyed(1, dot(2, 1), Some(9))];
    assert_eq!(violations(copies.clone()), ["I1"]);
    let host = Observation::Replaced { host: NodeId([1; 16]) };
    let lost = [copies.clone(), vec![host.clone(), settled(0, b"x")]].concat();
    assert_eq!(violations(lost), [""; 0], "the first copy was lost");
    let settled_with = |vector| Observation::Settled {
        node: 0,
        root: Digest::of(b"x"),
        vector,
        live: Default::default(),
    };
    assert_eq!(violations([copies, vec![host, settled_with(upto(&[dot(1, 1)]))]].concat()), ["I1"]);
}

#[test]
fn i2_detects_undelivered_events() {
    let (a, b) = (dot(1, 1), dot(2, 1));
    let lost =
        vec![opened(1, ByNode, &[]), published(1, a, &[]), published(2, b, &[]), delivered(1, a)];
    assert_eq!(violations(lost), ["I2"]);
    let behind = vec![opened(1, ByNode, &[a]), published(1, a, &[])];
    assert_eq!(violations(behind), [""; 0], "the event predates the first session");
    let mut other = opened(2, ByNode, &[]);
    if let Observation::SessionOpened { consumer, .. } = &mut other {
        *consumer = 1;
    }
    let mut history = vec![opened(1, ByNode, &[]), other, delivered(1, a)];
    assert_eq!(violations(history.clone()), ["I2"]);
    history.push(Observation::Replaced { host: a.stream.origin });
    assert_eq!(violations(history.clone()), [""; 0], "the publish was never acknowledged");
    history.push(published(1, a, &[]));
    assert_eq!(violations(history), ["I2"]);
}

#[test]
fn i2_detects_events_and_keys_that_cross_channel_names() {
    let (staging, prod) = (dot(1, 1), dot(2, 1));
    let accepted = |dot: Dot, channel: &str| {
        let (key, names) =
            (Some(EventKey { scope: "s".to_owned(), n: 9 }), ChannelNames::of(&[channel]));
        let mut published = published(dot.stream.origin.0[0].into(), dot, &[]);
        if let Observation::Published { key: own, .. } = &mut published {
            own.clone_from(&key);
        }
        vec![Observation::Written { dot, topic: "t".to_owned(), key, names }, published]
    };
    let run = |deliveries: &[Dot]| {
        let selected = Observation::NamesSelected { consumer: 0, names: vec!["prod".to_owned()] };
        let mut history = vec![selected];
        history.extend(accepted(staging, "hunt/staging"));
        history.push(opened(1, ByNode, &[staging]));
        history.extend(accepted(prod, "lobby/prod"));
        history.extend(deliveries.iter().map(|dot| keyed(1, *dot, Some(9))));
        violations(history)
    };
    assert_eq!(run(&[prod]), [""; 0]);
    assert_eq!(run(&[]), ["I2"], "staging's key has suppressed production's event");
    assert_eq!(run(&[staging]), ["I2"]);
}

#[test]
fn i2_detects_an_event_that_a_waiting_consumer_skips_without_a_gap() {
    let (a, subscribed) = (dot(1, 1), Observation::Subscribed { consumer: 0 });
    let written = Observation::Written {
        dot: a,
        topic: "t".to_owned(),
        key: None,
        names: Default::default(),
    };
    let gap = Observation::Gap { consumer: 0, skipped: Vec::new(), count: None };
    let skips = |before: &[&Observation]| {
        violations(before.iter().copied().cloned().chain([opened(1, ByNode, &[a])]).collect())
    };
    assert_eq!(skips(&[&subscribed, &written]), ["I2"]);
    assert_eq!(skips(&[&written, &subscribed]), [""; 0]);
    assert_eq!(skips(&[&subscribed, &written, &gap]), [""; 0]);
}

#[test]
fn i2_detects_undelivered_timer_firings() {
    let due = |n| {
        let key = EventKey { scope: "s".to_owned(), n };
        Observation::Due { key, topic: "t".to_owned() }
    };
    let fired = vec![due(1), opened(1, ByNode, &[]), due(2), keyed(1, dot(1, 1), Some(2))];
    assert_eq!(violations(fired), [""; 0], "the first firing predates the session");
    assert_eq!(violations(vec![opened(1, ByNode, &[]), due(2)]), ["I2"]);
    let skipped = Observation::Skipped { key: EventKey { scope: "s".to_owned(), n: 2 } };
    assert_eq!(violations(vec![opened(1, ByNode, &[]), due(2), skipped]), [""; 0]);
}

#[test]
fn i3_detects_out_of_order_delivery() {
    let (a, b) = (dot(1, 1), dot(2, 1));
    let order = |first, second| {
        vec![
            published(1, a, &[]),
            published(2, b, &[a]),
            opened(1, ByNode, &[]),
            delivered(1, first),
            delivered(1, second),
        ]
    };
    assert_eq!(violations(order(a, b)), [""; 0]);
    assert_eq!(violations(order(b, a)), ["I3"]);
    let reordered = vec![opened(1, ByNode, &[]), delivered(1, dot(1, 2)), delivered(1, dot(1, 1))];
    assert_eq!(violations(reordered), ["I3"]);
}

#[test]
fn i4_and_i5_detect_changed_payloads_and_retry_ids() {
    let a = dot(1, 1);
    let mut other = delivered(1, a);
    if let Observation::Delivered { payload, .. } = &mut other {
        *payload = 99;
    }
    let changed = vec![published(1, a, &[]), opened(1, ByNode, &[]), other];
    assert_eq!(violations(changed), ["I4"]);
    let retry = vec![published(1, a, &[]), published(1, dot(1, 2), &[])];
    assert_eq!(violations(retry), ["I5"]);
}

#[test]
fn i7_and_i9_detect_corrupt_and_older_activations() {
    assert_eq!(violations(vec![activated(1, true), activated(2, true)]), [""; 0]);
    assert_eq!(violations(vec![activated(1, false)]), ["I7"]);
    assert_eq!(violations(vec![activated(2, true), activated(1, true)]), ["I9"]);
}

#[test]
fn i6_detects_mixed_and_never_activated_versions() {
    let one = || read(&[b"bundle", b"bundle"], &[]);
    assert_eq!(violations(vec![activated(1, true), one()]), [""; 0]);
    assert_eq!(violations(vec![one()]), ["I6"]);
    assert_eq!(violations(vec![activated(1, true), read(&[b"bundle", b"torn"], &[])]), ["I6"]);
}

#[test]
fn i8_detects_games_without_a_version() {
    let none = || read(&[], &[]);
    // History entries are one second apart.
    let without = |seconds: usize| (0..seconds).map(|_| none());
    assert_eq!(violations(without(20).collect()), [""; 0], "none was ever live");
    let lost = || std::iter::once(activated(1, true)).chain(without(8));
    assert_eq!(violations(lost().collect()), [""; 0]);
    assert_eq!(violations(lost().chain(without(8)).collect()), ["I8"]);
    let crash = std::iter::once(Observation::Crashed { node: 0 });
    assert_eq!(violations(lost().chain(crash).chain(without(8)).collect()), [""; 0]);
}

#[test]
fn i11_detects_ignored_and_missed_kill_records() {
    let off = || kill_applied(0, 1, true);
    assert_eq!(violations(vec![off(), read(&[], &["r"])]), [""; 0]);
    assert_eq!(violations(vec![off(), read(&[], &[])]), ["I11"]);
    assert_eq!(violations(vec![off(), kill_applied(0, 2, false), read(&[], &["r"])]), ["I11"]);
    assert_eq!(violations(vec![off(), settled(0, b"x"), settled(1, b"x")]), ["I11"]);
    assert_eq!(violations(vec![off(), kill_applied(1, 1, true), settled(0, b"x")]), [""; 0]);
}

#[test]
fn i12_i13_i15_and_i16_detect_exceeded_limits_and_failures() {
    let usage = |resource, amount| Observation::Usage { node: 0, resource, amount, limit: 5 };
    assert_eq!(violations(vec![usage(Quantity::Entries("streams"), 5)]), [""; 0]);
    assert_eq!(violations(vec![usage(Quantity::Entries("streams"), 6)]), ["I12"]);
    assert_eq!(violations(vec![usage(Quantity::Bytes("frames"), 6)]), ["I13"]);
    let retried =
        |writes| Observation::Retried { node: 0, operation: "a publish".to_owned(), writes };
    assert_eq!(violations(vec![retried(0)]), [""; 0]);
    assert_eq!(violations(vec![retried(1)]), ["I15"]);
    assert_eq!(violations(vec![rejected(false)]), [""; 0]);
    assert_eq!(violations(vec![rejected(true)]), ["I16"]);
    assert_eq!(violations(vec![rejected(false), rejected(false)]), ["I16"]);
    let crashed = Observation::Crashed { node: 0 };
    assert_eq!(violations(vec![rejected(false), crashed, rejected(false)]), [""; 0]);
    assert_eq!(
        violations(vec![Observation::Failed { node: 0, symptom: "a panic".to_owned() }]),
        ["I16"]
    );
}

#[test]
fn i10_detects_divergent_nodes() {
    assert_eq!(violations(vec![settled(0, b"x"), settled(1, b"x")]), [""; 0]);
    assert_eq!(violations(vec![settled(0, b"x"), settled(1, b"y")]), ["I10"]);
}

#[test]
fn i17_and_i18_compare_tries_and_traces() {
    let (mut one, mut other) = (Trie::default(), Trie::default());
    for n in 0_u32..300 {
        let key = Digest::of(&n.to_le_bytes());
        one.insert(key, Digest::of(b"same"));
        other.insert(key, Digest::of(if n % 50 == 0 { b"else" } else { b"same" }));
    }
    let mut found = Vec::new();
    i17_merkle_diff::check(&one, &other, Time::ZERO, &mut found);
    i17_merkle_diff::check(&one, &Trie::default(), Time::ZERO, &mut found);
    i17_merkle_diff::check(&Trie::default(), &one, Time::ZERO, &mut found);
    i18_same_trace::check(1, 7, 7, Time::ZERO, &mut found);
    assert_eq!(found, []);
    i18_same_trace::check(1, 7, 8, Time::ZERO, &mut found);
    assert_eq!(found.len(), 1);
}

#[test]
fn i19_detects_five_minutes_of_empty_pages_despite_a_backlog() {
    let pages =
        |count, has_backlog| vec![Observation::EmptyPage { consumer: 0, has_backlog }; count];
    assert_eq!(violations(pages(302, true)), ["I19"]);
    for progress in [vec![Observation::SessionFailed { consumer: 0 }], pages(1, false)] {
        assert_eq!(violations([pages(290, true), progress, pages(290, true)].concat()), [""; 0]);
    }
}
