//! The channel names of evicted events, which are stored beside the rows that release 0.11 reads.

use cairn_gossip::evicted::Label;
use cairn_gossip::{ChannelNames, Evicted, FetchedKeys, KeyKind, KeyNames};
use redb::ReadableDatabase as _;

use super::golden::rows;
use super::*;

type FetchedRow = (u8, u64, u32, u64, u64);

fn stream() -> Stream {
    Stream { origin: NodeId([1; 16]), incarnation: Incarnation::default() }
}

/// Stores an evicted batch with a key, its summary, and a fetched key.
fn write_evicted(state: &Path, names: &ChannelNames) -> Evicted {
    let fixture = open(state).unwrap();
    let signed = fixture.batch(1);
    let mut batch = Batch { stream: stream(), ..signed.batch().unwrap() };
    batch.events[1].key = Some(EventKey { scope: "grant".to_owned(), n: 7 });
    batch.events[1].routing.names = names.clone();
    let batch = SignedBatch { body: batch.encode().unwrap(), ..signed };
    fixture.write(vec![Write::Batch { position: 0, batch }], vec![]);

    let (mut summary, mut key_names) = (Evicted::default(), KeyNames::default());
    summary.record(Label::new("t", None), names, 1, 2);
    key_names.push(4, names);
    let (kind, keys) = (KeyKind::Event, vec![(4, [7; 16])]);
    let fetched = FetchedKeys { kind, position: 1, stream: stream(), keys, names: key_names };
    let (streams, own, displaced) = Default::default();
    let writes = vec![
        Write::Drop { first: 1, streams, lamport: 1, own, displaced },
        Write::Evicted(stream(), summary.clone()),
        Write::FetchedKeys(Paging::default().store(&fetched)),
    ];
    fixture.write(writes, vec![]);
    summary
}

/// Returns the rows of a table for evicted batches, one for summaries and one for fetched keys.
fn dump(state: &Path, [dropped, evicted, fetched]: [&str; 3]) -> Vec<String> {
    let database = redb::Database::open(state.join("cairn.redb")).unwrap();
    let tx = database.begin_read().unwrap();
    [rows::<u64>(&tx, dropped), rows::<(u32, u64)>(&tx, evicted), rows::<FetchedRow>(&tx, fetched)]
        .concat()
}

#[test]
fn names_are_recovered_and_expired_and_change_no_earlier_row() {
    const NAMES: [&str; 3] = ["dropped_key_names", "evicted_names", "fetched_key_names"];
    let dir = tempfile::tempdir().unwrap();
    let (state, plain) = (dir.path().join("state"), dir.path().join("plain"));
    let staging = ChannelNames::of(&["hunt/staging"]);
    let mut summary = write_evicted(&state, &staging);
    write_evicted(&plain, &ChannelNames::ALL);
    let earlier = ["dropped_keys", "evicted", "fetched_keys"];
    assert_eq!(dump(&state, earlier), dump(&plain, earlier));
    let golden = concat!(env!("CARGO_MANIFEST_DIR"), "/src/tests/rows-0.12-channel-names.txt");
    assert_eq!(dump(&state, NAMES).join("\n") + "\n", fs::read_to_string(golden).unwrap());

    let found = open(&state).unwrap().recovered.replica;
    assert_eq!(*found.dropped_keys.get(0).unwrap().1.names.get(2), staging);
    assert_eq!(*found.fetched_keys[0].read().unwrap().names.get(4), staging);
    assert_eq!(found.evicted[&stream()], summary);
    drop(found);

    // After a downgrade, the summary advances without its names.
    summary.by_name = None;
    summary.record(Label::new("t", None), &ChannelNames::ALL, 3, 3);
    open(&state).unwrap().write(vec![Write::Evicted(stream(), summary.clone())], vec![]);
    assert_eq!(open(&state).unwrap().recovered.replica.evicted[&stream()], summary);

    open(&state).unwrap().write(vec![Write::Expire { first: 1, horizon: 1 }], vec![]);
    assert_eq!(dump(&state, NAMES), [""; 0]);
}
