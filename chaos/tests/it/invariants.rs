//! Each invariant on constructed histories: it rejects the faulty one and accepts the correct one.

use cairn_chaos::history::{Happened, History, Keeping, Quantity};
use cairn_chaos::invariant::{self, i17_merkle_diff, i18_same_trace};
use cairn_gossip::{Dot, EventKey, Incarnation, NodeId, Stream, Time, VersionVector};
use cairn_merkle::{Digest, Trie};

fn dot(origin: u8, seq: u64) -> Dot {
    let origin = NodeId([origin; 16]);
    let stream = Stream { origin, incarnation: Incarnation { epoch: 0, boot: 1 } };
    Dot { stream, seq }
}

fn upto(dots: &[Dot]) -> VersionVector {
    dots.iter().map(|dot| (dot.stream, dot.seq)).collect()
}

fn published(attempt: u128, dot: Dot, context: &[Dot]) -> Happened {
    Happened::Published {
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

fn opened(session: u64, keeping: Keeping, from: &[Dot]) -> Happened {
    Happened::SessionOpened {
        consumer: 0,
        session,
        node: 0,
        keeping,
        from: Some(upto(from)),
        topics: Vec::new(),
    }
}

fn delivered(session: u64, dot: Dot) -> Happened {
    keyed(session, dot, None)
}

fn keyed(session: u64, dot: Dot, n: Option<u64>) -> Happened {
    Happened::Delivered {
        consumer: 0,
        session,
        dot,
        payload: dot.seq,
        topic: "t".to_owned(),
        key: n.map(|n| EventKey { scope: "s".to_owned(), n }),
    }
}

fn acked(dots: &[Dot]) -> Happened {
    Happened::Acked { consumer: 0, node: 0, cursor: upto(dots) }
}

fn activated(generation: u64, intact: bool) -> Happened {
    Happened::Activated {
        node: 0,
        channel: "c".to_owned(),
        generation,
        target: Digest::of(b"bundle"),
        intact,
    }
}

fn read(parts: &[&[u8]], off: &[&str]) -> Happened {
    Happened::Read {
        node: 0,
        channel: "c".to_owned(),
        parts: parts.iter().map(|part| Digest::of(part)).collect(),
        off: off.iter().map(|rule| (*rule).to_owned()).collect(),
    }
}

fn switched(node: u32, order: u64, off: bool) -> Happened {
    Happened::Switched { node, rule: "r".to_owned(), order, off }
}

fn rejected(sound: bool) -> Happened {
    let (channel, target) = ("c".to_owned(), Digest::of(b"bundle"));
    Happened::Rejected { node: 0, channel, generation: 1, target, sound }
}

fn settled(node: u32, root: &[u8]) -> Happened {
    Happened::Settled {
        node,
        root: Digest::of(root),
        vector: VersionVector::new(),
        live: Default::default(),
    }
}

/// Which invariants a history breaks, in order and each once.
fn broken(happened: Vec<Happened>) -> Vec<&'static str> {
    let mut history = History::new();
    for (second, happened) in (0..).zip(happened) {
        history.record(Time::from_millis(second * 1_000), happened);
    }
    let mut names: Vec<_> =
        invariant::check(&history).into_iter().map(|violation| violation.invariant).collect();
    names.dedup();
    names
}

use Keeping::{ByNode, WithEffect};

#[test]
fn i1_sees_duplicates_in_a_session_over_sessions_and_below_acks() {
    let (a, b) = (dot(1, 1), dot(1, 2));
    let once = vec![opened(1, ByNode, &[]), delivered(1, a), delivered(1, b)];
    assert_eq!(broken(once), [""; 0]);
    let twice = vec![opened(1, ByNode, &[]), delivered(1, a), delivered(1, a)];
    assert_eq!(broken(twice), ["I1", "I3"]);
    let again = |keeping| {
        vec![opened(1, keeping, &[]), delivered(1, a), opened(2, keeping, &[]), delivered(2, a)]
    };
    assert_eq!(broken(again(ByNode)), [""; 0], "it was not acked");
    assert_eq!(broken(again(WithEffect)), ["I1"]);
    let mut below = again(ByNode);
    below.insert(2, acked(&[a]));
    assert_eq!(broken(below), ["I1"]);
    let copies =
        vec![opened(1, ByNode, &[]), keyed(1, dot(1, 1), Some(9)), keyed(1, dot(2, 1), Some(9))];
    assert_eq!(broken(copies.clone()), ["I1"]);
    let host = Happened::Replaced { host: NodeId([1; 16]) };
    let lost = [copies.clone(), vec![host.clone(), settled(0, b"x")]].concat();
    assert_eq!(broken(lost), [""; 0], "nobody has the first copy any more");
    let left = |vector| Happened::Settled {
        node: 0,
        root: Digest::of(b"x"),
        vector,
        live: Default::default(),
    };
    assert_eq!(broken([copies, vec![host, left(upto(&[dot(1, 1)]))]].concat()), ["I1"]);
}

#[test]
fn i2_sees_what_never_came() {
    let (a, b) = (dot(1, 1), dot(2, 1));
    let lost =
        vec![opened(1, ByNode, &[]), published(1, a, &[]), published(2, b, &[]), delivered(1, a)];
    assert_eq!(broken(lost), ["I2"]);
    let behind = vec![opened(1, ByNode, &[a]), published(1, a, &[])];
    assert_eq!(broken(behind), [""; 0], "it was before its first session");
    let mut other = opened(2, ByNode, &[]);
    if let Happened::SessionOpened { consumer, .. } = &mut other {
        *consumer = 1;
    }
    let mut given = vec![opened(1, ByNode, &[]), other, delivered(1, a)];
    assert_eq!(broken(given.clone()), ["I2"]);
    given.push(Happened::Replaced { host: a.stream.origin });
    assert_eq!(broken(given.clone()), [""; 0], "nobody was told that it is accepted");
    given.push(published(1, a, &[]));
    assert_eq!(broken(given), ["I2"]);
}

#[test]
fn i2_sees_a_timer_that_nobody_told_of() {
    let due = |n| {
        let key = EventKey { scope: "s".to_owned(), n };
        Happened::Due { key, topic: "t".to_owned() }
    };
    let told = vec![due(1), opened(1, ByNode, &[]), due(2), keyed(1, dot(1, 1), Some(2))];
    assert_eq!(broken(told), [""; 0], "the first was before its time");
    assert_eq!(broken(vec![opened(1, ByNode, &[]), due(2)]), ["I2"]);
    let skipped = Happened::Skipped { key: EventKey { scope: "s".to_owned(), n: 2 } };
    assert_eq!(broken(vec![opened(1, ByNode, &[]), due(2), skipped]), [""; 0]);
}

#[test]
fn i3_sees_disorder() {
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
    assert_eq!(broken(order(a, b)), [""; 0]);
    assert_eq!(broken(order(b, a)), ["I3"]);
    let back = vec![opened(1, ByNode, &[]), delivered(1, dot(1, 2)), delivered(1, dot(1, 1))];
    assert_eq!(broken(back), ["I3"]);
}

#[test]
fn i4_and_i5_see_a_dot_and_a_retry_that_changed() {
    let a = dot(1, 1);
    let mut other = delivered(1, a);
    if let Happened::Delivered { payload, .. } = &mut other {
        *payload = 99;
    }
    let changed = vec![published(1, a, &[]), opened(1, ByNode, &[]), other];
    assert_eq!(broken(changed), ["I4"]);
    let retry = vec![published(1, a, &[]), published(1, dot(1, 2), &[])];
    assert_eq!(broken(retry), ["I5"]);
}

#[test]
fn i7_and_i9_see_what_must_not_go_live() {
    assert_eq!(broken(vec![activated(1, true), activated(2, true)]), [""; 0]);
    assert_eq!(broken(vec![activated(1, false)]), ["I7"]);
    assert_eq!(broken(vec![activated(2, true), activated(1, true)]), ["I9"]);
}

#[test]
fn i6_sees_a_mixture_and_what_never_was_live() {
    let one = || read(&[b"bundle", b"bundle"], &[]);
    assert_eq!(broken(vec![activated(1, true), one()]), [""; 0]);
    assert_eq!(broken(vec![one()]), ["I6"]);
    assert_eq!(broken(vec![activated(1, true), read(&[b"bundle", b"torn"], &[])]), ["I6"]);
}

#[test]
fn i8_sees_games_without_a_version() {
    let none = || read(&[], &[]);
    // A line a second.
    let without = |seconds: usize| (0..seconds).map(|_| none());
    assert_eq!(broken(without(20).collect()), [""; 0], "none was ever live");
    let lost = || std::iter::once(activated(1, true)).chain(without(8));
    assert_eq!(broken(lost().collect()), [""; 0]);
    assert_eq!(broken(lost().chain(without(8)).collect()), ["I8"]);
    let crash = std::iter::once(Happened::Crashed { node: 0 });
    assert_eq!(broken(lost().chain(crash).chain(without(8)).collect()), [""; 0]);
}

#[test]
fn i11_sees_what_is_on_again_and_who_never_heard() {
    let off = || switched(0, 1, true);
    assert_eq!(broken(vec![off(), read(&[], &["r"])]), [""; 0]);
    assert_eq!(broken(vec![off(), read(&[], &[])]), ["I11"]);
    assert_eq!(broken(vec![off(), switched(0, 2, false), read(&[], &["r"])]), ["I11"]);
    assert_eq!(broken(vec![off(), settled(0, b"x"), settled(1, b"x")]), ["I11"]);
    assert_eq!(broken(vec![off(), switched(1, 1, true), settled(0, b"x")]), [""; 0]);
}

#[test]
fn i12_i13_i15_and_i16_see_too_much() {
    let kept = |what, amount| Happened::Kept { node: 0, what, amount, limit: 5 };
    assert_eq!(broken(vec![kept(Quantity::Names("lives"), 5)]), [""; 0]);
    assert_eq!(broken(vec![kept(Quantity::Names("lives"), 6)]), ["I12"]);
    assert_eq!(broken(vec![kept(Quantity::Bytes("frames"), 6)]), ["I13"]);
    let retried = |writes| Happened::Retried { node: 0, what: "a publish".to_owned(), writes };
    assert_eq!(broken(vec![retried(0)]), [""; 0]);
    assert_eq!(broken(vec![retried(1)]), ["I15"]);
    assert_eq!(broken(vec![rejected(false)]), [""; 0]);
    assert_eq!(broken(vec![rejected(true)]), ["I16"]);
    assert_eq!(broken(vec![rejected(false), rejected(false)]), ["I16"]);
    let crashed = Happened::Crashed { node: 0 };
    assert_eq!(broken(vec![rejected(false), crashed, rejected(false)]), [""; 0]);
    assert_eq!(broken(vec![Happened::Broke { node: 0, how: "a panic".to_owned() }]), ["I16"]);
}

#[test]
fn i10_sees_nodes_that_differ() {
    assert_eq!(broken(vec![settled(0, b"x"), settled(1, b"x")]), [""; 0]);
    assert_eq!(broken(vec![settled(0, b"x"), settled(1, b"y")]), ["I10"]);
}

#[test]
fn i17_and_i18_look_at_structures() {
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
fn i19_only_empty_pages_for_five_minutes_despite_a_backlog() {
    let pages = |count, has_backlog| vec![Happened::EmptyPage { consumer: 0, has_backlog }; count];
    assert_eq!(broken(pages(302, true)), ["I19"]);
    for sign_of_life in [vec![Happened::SessionFailed { consumer: 0 }], pages(1, false)] {
        assert_eq!(broken([pages(290, true), sign_of_life, pages(290, true)].concat()), [""; 0]);
    }
}
