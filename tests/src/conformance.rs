//! The conformance suite that every [`Coordinator`] must pass.
//!
//! A failure panics with the expected result, like a test. Every wait has a timeout, so a backend that
//! loses an event fails instead of hanging.

use std::collections::BTreeMap;
use std::future::Future;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use cairn_coordinator::{
    Coordinator, CoordinatorError, Leadership, NodeRecord, RECORD_BYTES_MAX, Registered, Revision,
    VersionRecord, WatchEvent,
};
use cairn_gossip::{ChannelRecord, NodeId, Signature, SignedDirective};
use cairn_merkle::Digest;
use futures::StreamExt;
use futures::future::join_all;
use futures::stream::BoxStream;
use tokio::time::timeout;

/// Opens a handle on the named namespace. Handles with the same name share a store; others are isolated.
pub type Open<'a> = &'a (dyn Fn(&str) -> Arc<dyn Coordinator> + Sync);

/// Timeout for an expected event.
const TIMEOUT: Duration = Duration::from_secs(30);

/// Runs every case in sequence.
pub async fn suite(open: Open<'_>) {
    versions_are_create_only(open).await;
    channels_change_by_compare_and_swap(open).await;
    invalid_names_and_oversized_records_are_rejected(open).await;
    watch_starts_with_a_snapshot(open).await;
    all_watchers_reach_the_latest_state(open).await;
    one_proposer_wins_each_generation(open).await;
    leadership_fails_over_on_resignation(open).await;
    each_term_has_one_leader(open).await;
    registrations_end_with_their_handles(open).await;
}

/// Builds a fake record, which coordinators treat as opaque. `tag` distinguishes proposers.
#[must_use]
pub fn record(generation: u64, tag: &str) -> ChannelRecord {
    let body = Bytes::from(format!("{generation}:{tag}"));
    let signed = SignedDirective { body, key: [0; 32], signature: Signature::default() };
    ChannelRecord { chain: vec![signed] }
}

/// Returns the generation of a [`record`]. Panics on any other record.
#[must_use]
pub fn generation_of(record: &ChannelRecord) -> u64 {
    let body = String::from_utf8_lossy(&record.chain[0].body).into_owned();
    let (generation, _) = body.split_once(':').expect("a record of this suite");
    generation.parse().expect("a record of this suite")
}

/// Builds a version record whose digest depends on `content`.
#[must_use]
pub fn version(ruleset: &str, version: &str, content: &[u8]) -> VersionRecord {
    VersionRecord {
        ruleset: ruleset.to_owned(),
        version: version.to_owned(),
        digest: Digest::of(content),
        envelope_bytes: 1_000,
        published_ms: 1_700_000_000_000,
        head: content.to_vec(),
    }
}

/// Awaits `future`. Panics with `label` after 30 s.
pub async fn with_timeout<T>(label: &str, future: impl Future<Output = T>) -> T {
    match timeout(TIMEOUT, future).await {
        Ok(value) => value,
        Err(_) => panic!("{label}: nothing within {TIMEOUT:?}"),
    }
}

/// Returns the first item that `select` accepts. Panics with `label` if the stream ends, or after 30 s.
pub async fn until<I, T>(
    stream: &mut BoxStream<'static, I>,
    label: &str,
    mut select: impl FnMut(I) -> Option<T>,
) -> T {
    with_timeout(label, async {
        loop {
            match stream.next().await.map(&mut select) {
                Some(Some(found)) => return found,
                Some(None) => {}
                None => panic!("{label}: the stream ended"),
            }
        }
    })
    .await
}

async fn versions_are_create_only(open: Open<'_>) {
    let (one, two) = (open("versions"), open("versions"));
    let first = version("hunt", "1.0.0", b"a");
    assert_eq!(one.register_version(first.clone()).await, Ok(Registered::Created));
    assert_eq!(two.register_version(first.clone()).await, Ok(Registered::AlreadySame));
    let other = version("hunt", "1.0.0", b"b");
    let conflict = Registered::Conflict { existing: first.digest };
    assert_eq!(two.register_version(other).await, Ok(conflict));
    // The same bundle published later is the same version; the first record stays.
    let later = VersionRecord { published_ms: 1, ..first.clone() };
    assert_eq!(one.register_version(later).await, Ok(Registered::AlreadySame));
    let second = version("hunt", "1.1.0", b"c");
    assert_eq!(two.register_version(second.clone()).await, Ok(Registered::Created));
    let other_ruleset = version("hunt2", "1.0.0", b"d");
    assert_eq!(two.register_version(other_ruleset).await, Ok(Registered::Created));
    assert_eq!(one.versions("hunt").await, Ok(vec![first, second]));
    assert_eq!(one.versions("nothing").await, Ok(vec![]));
    assert_eq!(one.has_version("hunt", "1.1.0").await, Ok(true));
    assert_eq!(one.has_version("hunt", "1.1").await, Ok(false));

    // When publishers race with different content, exactly one creates the version.
    let handles: Vec<_> = (0..8u8).map(|i| (i, open("versions"))).collect();
    let outcomes = join_all(handles.iter().map(|(i, handle)| async move {
        handle.register_version(version("race", "1.0.0", &[*i])).await.expect("reachable")
    }))
    .await;
    let created = outcomes.iter().filter(|outcome| **outcome == Registered::Created).count();
    assert_eq!(created, 1, "{outcomes:?}");
}

async fn channels_change_by_compare_and_swap(open: Open<'_>) {
    let (one, two) = (open("channels"), open("channels"));
    let channel = "hunt/prod";
    assert_eq!(one.channel(channel).await, Ok(None));
    let first = one.propose(channel, None, record(1, "one")).await.expect("created");
    assert_eq!(two.channel(channel).await, Ok(Some((record(1, "one"), first))));

    // Only one create succeeds, but repeating the same proposal counts as a retry.
    let conflict = two.propose(channel, None, record(1, "two")).await;
    assert_conflict(conflict, None, Some(first));
    assert_eq!(one.propose(channel, None, record(1, "one")).await, Ok(first));

    let second = two.propose(channel, Some(first), record(2, "two")).await.expect("swapped");
    assert_ne!(first, second);
    let conflict = one.propose(channel, Some(first), record(2, "one")).await;
    assert_conflict(conflict, Some(first), Some(second));
    assert_eq!(two.propose(channel, Some(first), record(2, "two")).await, Ok(second), "a retry");
    assert_eq!(one.channel(channel).await, Ok(Some((record(2, "two"), second))));

    // Both number and content are compared, because a restored store may reuse numbers.
    let forged = Revision { content: Digest::of(b"other"), ..second };
    let conflict = one.propose(channel, Some(forged), record(3, "one")).await;
    assert_conflict(conflict, Some(forged), Some(second));

    // Expecting a revision of a missing record also conflicts.
    let conflict = one.propose("hunt/staging", Some(second), record(1, "one")).await;
    assert_conflict(conflict, Some(second), None);
}

fn assert_conflict(
    result: Result<Revision, CoordinatorError>,
    want_expected: Option<Revision>,
    want_actual: Option<Revision>,
) {
    match result {
        Err(CoordinatorError::Conflict { expected, actual, .. }) => {
            assert_eq!((expected, actual), (want_expected, want_actual));
        }
        other => panic!("a conflict was expected: {other:?}"),
    }
}

async fn invalid_names_and_oversized_records_are_rejected(open: Open<'_>) {
    let one = open("refused");
    for channel in ["", "prod", "a/b/c", "a/ b", "../x/y", "hunt/\0"] {
        let result = one.propose(channel, None, record(1, "x")).await;
        assert!(matches!(result, Err(CoordinatorError::Name { .. })), "{channel:?}: {result:?}");
    }
    let result = one.register_version(version("a/b", "1.0.0", b"a")).await;
    assert!(matches!(result, Err(CoordinatorError::Name { .. })), "{result:?}");
    let mut large = record(1, "x");
    large.chain[0].body = Bytes::from(vec![0; RECORD_BYTES_MAX]);
    let result = one.propose("hunt/prod", None, large).await;
    match result {
        Err(CoordinatorError::TooLarge { actual_bytes, limit_bytes, .. }) => {
            assert!(actual_bytes > limit_bytes && limit_bytes == RECORD_BYTES_MAX);
        }
        other => panic!("expected TooLarge: {other:?}"),
    }
    assert_eq!(one.channel("hunt/prod").await, Ok(None));
}

async fn watch_starts_with_a_snapshot(open: Open<'_>) {
    let (writer, reader) = (open("snapshot"), open("snapshot"));
    let mut empty = reader.watch();
    let first = with_timeout("first event of an empty store", empty.next()).await;
    assert_eq!(first, Some(WatchEvent::Synced { restored: false }));

    let published = version("hunt", "1.0.0", b"a");
    writer.register_version(published.clone()).await.expect("reachable");
    let revision = writer.propose("hunt/prod", None, record(1, "x")).await.expect("created");
    let mut watch = reader.watch();
    let mut seen = Vec::new();
    until(&mut watch, "the snapshot", |event| {
        let synced = event == WatchEvent::Synced { restored: false };
        seen.push(event);
        synced.then_some(())
    })
    .await;
    let channel =
        WatchEvent::Channel { channel: "hunt/prod".to_owned(), record: record(1, "x"), revision };
    let synced = WatchEvent::Synced { restored: false };
    assert_eq!(seen, [WatchEvent::Version(published.clone()), channel.clone(), synced]);

    // The earlier watch receives the same records as changes.
    let next = with_timeout("a version", empty.next()).await;
    assert_eq!(next, Some(WatchEvent::Version(published)));
    assert_eq!(with_timeout("a channel", empty.next()).await, Some(channel));

    // A revision from a watch is valid for compare-and-swap.
    let swapped = reader.propose("hunt/prod", Some(revision), record(2, "x")).await;
    assert!(swapped.is_ok(), "{swapped:?}");
}

async fn all_watchers_reach_the_latest_state(open: Open<'_>) {
    const LAST: u64 = 20;
    let writer = open("watchers");
    let mut watches = [open("watchers").watch(), open("watchers").watch()];
    let mut revision = None;
    for generation in 1..=LAST {
        let proposed = writer.propose("hunt/prod", revision, record(generation, "x")).await;
        revision = Some(proposed.expect("no concurrent proposer"));
    }
    for watch in &mut watches {
        let mut last = 0;
        until(watch, "the last generation", |event| {
            let WatchEvent::Channel { record, .. } = event else { return None };
            let generation = generation_of(&record);
            assert!(generation > last, "{generation} after {last}");
            last = generation;
            (generation == LAST).then_some(())
        })
        .await;
    }
}

async fn one_proposer_wins_each_generation(open: Open<'_>) {
    const LAST: u64 = 10;
    let proposers = ["a", "b", "c", "d", "e"].map(|name| (name, open("race")));
    let wins = join_all(proposers.iter().map(|(name, handle)| async move {
        let mut won = Vec::new();
        loop {
            let current = handle.channel("hunt/prod").await.expect("reachable");
            let (generation, revision) = current
                .map_or((0, None), |(record, revision)| (generation_of(&record), Some(revision)));
            if generation == LAST {
                return won;
            }
            match handle.propose("hunt/prod", revision, record(generation + 1, name)).await {
                Ok(_) => won.push(generation + 1),
                Err(CoordinatorError::Conflict { .. }) => {}
                Err(error) => panic!("{error}"),
            }
        }
    }));
    let wins = with_timeout("the race", wins).await;
    let mut winners: BTreeMap<u64, usize> = BTreeMap::new();
    for generation in wins.into_iter().flatten() {
        *winners.entry(generation).or_default() += 1;
    }
    let expected: BTreeMap<u64, usize> = (1..=LAST).map(|generation| (generation, 1)).collect();
    assert_eq!(winners, expected);
}

async fn leadership_fails_over_on_resignation(open: Open<'_>) {
    let (one, two) = (open("election"), open("election"));
    let mut first = one.campaign("one".to_owned());
    let leader_term = |event| match event {
        Leadership::Leader { term } => Some(term),
        _ => None,
    };
    let term = until(&mut first, "one leads", leader_term).await;
    let mut second = two.campaign("two".to_owned());
    let leader = until(&mut second, "two follows", |event| match event {
        Leadership::Follower { leader } => Some(leader),
        Leadership::Leader { .. } => panic!("`two` was elected while `one` was the leader"),
        Leadership::Lost { .. } => None,
    })
    .await;
    assert_eq!(leader, "one");
    drop(first);
    let next = until(&mut second, "two leads", leader_term).await;
    assert!(next > term, "term {next} after {term}");
    // A node that resigned can campaign again.
    let mut again = one.campaign("one".to_owned());
    let leader = until(&mut again, "one follows", |event| match event {
        Leadership::Follower { leader } => Some(leader),
        _ => None,
    })
    .await;
    assert_eq!(leader, "two");
}

async fn each_term_has_one_leader(open: Open<'_>) {
    let candidates = ["a", "b", "c", "d"];
    let terms = join_all(candidates.map(|name| {
        let handle = open("terms");
        async move {
            let mut stream = handle.campaign(name.to_owned());
            until(&mut stream, "each leads once", |event| match event {
                // Dropping the stream with this return resigns.
                Leadership::Leader { term } => Some(term),
                _ => None,
            })
            .await
        }
    }))
    .await;
    let mut distinct = terms.clone();
    distinct.sort_unstable();
    distinct.dedup();
    assert_eq!(distinct.len(), candidates.len(), "{terms:?}");
}

async fn registrations_end_with_their_handles(open: Open<'_>) {
    let (one, two) = (open("registry"), open("registry"));
    let mut watch = two.watch();
    let node = |id: u8, addr: &str| NodeRecord {
        id: NodeId([id; 16]),
        name: format!("node-{id}"),
        addr: addr.to_owned(),
    };
    let first = one.register_node(node(1, "127.0.0.1:1")).await.expect("registered");
    let second = two.register_node(node(2, "127.0.0.1:2")).await.expect("registered");
    let both = vec![node(1, "127.0.0.1:1"), node(2, "127.0.0.1:2")];
    assert_eq!(one.nodes().await, Ok(both));
    for id in [1, 2] {
        until(&mut watch, "a node registers", |event| match event {
            WatchEvent::Node(node) => {
                assert_eq!(node.id, NodeId([id; 16]));
                Some(())
            }
            _ => None,
        })
        .await;
    }
    drop(first);
    until(&mut watch, "the first leaves", |event| match event {
        WatchEvent::NodeGone { id } => {
            assert_eq!(id, NodeId([1; 16]));
            Some(())
        }
        _ => None,
    })
    .await;
    assert_eq!(two.nodes().await, Ok(vec![node(2, "127.0.0.1:2")]));
    // A node that changed its address registers again. Dropping the old registration must keep the new one.
    let moved = one.register_node(node(2, "127.0.0.1:22")).await.expect("registered");
    until(&mut watch, "the second moves", |event| match event {
        WatchEvent::Node(node) => {
            assert_eq!(node.addr, "127.0.0.1:22");
            Some(())
        }
        _ => None,
    })
    .await;
    drop(second);
    // A third node serves as a barrier: events are ordered, so a removal of node 2 would arrive first.
    let third = one.register_node(node(3, "127.0.0.1:3")).await.expect("registered");
    until(&mut watch, "the third registers", |event| match event {
        WatchEvent::Node(node) => {
            assert_eq!(node.id, NodeId([3; 16]));
            Some(())
        }
        WatchEvent::NodeGone { id } => panic!("{id} left"),
        _ => None,
    })
    .await;
    drop((moved, third));
}
