//! Golden files of released database rows, which a downgraded agent must still be able to read.

use std::time::Duration;

use redb::{Key, ReadTransaction, ReadableDatabase as _, ReadableTable as _, TableDefinition};

use super::*;

/// Returns one line per row: the table, the key, and the value in hexadecimal.
pub(super) fn rows<K: Key + 'static>(tx: &ReadTransaction, name: &str) -> Vec<String> {
    let table = tx.open_table(TableDefinition::<K, &[u8]>::new(name)).unwrap();
    let mut lines = Vec::new();
    for row in table.iter().unwrap() {
        let (key, value) = row.unwrap();
        let hex: String = value.value().iter().map(|byte| format!("{byte:02x}")).collect();
        lines.push(format!("{name} {:?} {hex}", key.value()));
    }
    lines
}

#[test]
fn rows_match_golden_file_and_are_recovered() {
    let dir = tempfile::tempdir().unwrap();
    let state = dir.path().join("state");
    let open_as = |seed: &str| {
        let key = format!("cairn secret key v1\n{}\n", seed.repeat(32));
        StateDir::open(&state)
            .unwrap()
            .write_atomic(&state.join("origin.key"), key.as_bytes())
            .unwrap();
        open(&state).unwrap()
    };
    open_as("01").store.retire_key().unwrap();
    let fixture = open_as("02");
    let stream = Stream { origin: fixture.identity.node(), incarnation: Incarnation::default() };
    let (age, dropped) = (Duration::from_secs(300), Dropped { stream, seq: 4, parent: None });
    let (head, ..) = bundle(b"fragment");
    let live =
        ActivationRecord { generation: 3, digest: head.bundle.digest, version: "1.0.0".into() };
    let cursor = Cursor::from(&VersionVector::from_iter([(stream, 5)]));
    let notice = Notice { kind: Notice::KILL, body: "notice".into() };
    let batches =
        [0, 1, 2].map(|position| Write::Batch { position, batch: fixture.batch(position * 2 + 1) });
    fixture.write(batches.into(), vec![]);
    fixture.write(
        vec![
            Write::DeadLetter { positions: vec![1] },
            Write::Drop {
                first: 2,
                streams: vec![dropped],
                lamport: 9,
                own: vec![],
                displaced: Default::default(),
            },
            Write::LogAges(vec![(2, age * 2)]),
            Write::Replicated { before: 1 },
            Write::EpochAge(age),
            Write::Head(head),
            Write::Channel { name: "hunt/prod".into(), record: record(1) },
            Write::Notice { kind: notice.kind, name: "hunt/prod drop".into(), notice },
        ],
        vec![
            cairn_core::Write::Cursor { name: "game".into(), cursor },
            cairn_core::Write::Idle { name: "game".into(), idle: age * 3 },
            cairn_core::Write::Activations { channel: "hunt/prod".into(), records: vec![live] },
        ],
    );
    drop(fixture);

    let actual = {
        let database = redb::Database::open(state.join("cairn.redb")).unwrap();
        let tx = database.begin_read().unwrap();
        let tables = ["meta", "channels", "cursors", "consumers_idle_s", "activations", "dropped"];
        [
            tables.map(|name| rows::<&str>(&tx, name)).concat(),
            rows::<u64>(&tx, "log"),
            rows::<(u8, &str)>(&tx, "notices"),
            rows::<&[u8; 32]>(&tx, "heads"),
            rows::<(&str, &str)>(&tx, "versions"),
            rows::<(u32, u64, u64)>(&tx, "set_aside"),
        ]
        .concat()
    };
    let golden = fs::read_to_string(concat!(env!("CARGO_MANIFEST_DIR"), "/src/tests/rows.txt"));
    assert_eq!(actual, golden.unwrap().lines().collect::<Vec<_>>());

    let reopened = open(&state).unwrap();
    let found = &reopened.recovered.replica;
    assert_eq!(found.former_ids, [Identity::from_seed([1; 32]).node()]);
    assert_eq!(
        (found.log_first, found.lamport, found.replicated_before, found.epoch_age),
        (2, 9, Some(1), age)
    );
    assert_eq!((&found.log_ages, &found.dropped), (&vec![(2, age * 2)], &vec![dropped]));
    assert_eq!(reopened.store.dead_letters().unwrap(), [((0, 0, 3), reopened.batch(3))]);
}

#[test]
fn consumer_privileges_match_golden_file_and_outlast_a_reset() {
    let dir = tempfile::tempdir().unwrap();
    let state = dir.path().join("state");
    let staging =
        cairn_core::Privilege { is_reader: true, scope: Some(vec!["hunt/staging".into()]) };
    let all = [("game".to_owned(), Default::default()), ("tool".to_owned(), staging)];
    let writes =
        all.clone().map(|(name, privilege)| cairn_core::Write::Privilege { name, privilege });
    open(&state).unwrap().write(vec![], writes.into());
    let actual = {
        let database = redb::Database::open(state.join("cairn.redb")).unwrap();
        rows::<&str>(&database.begin_read().unwrap(), "consumer_privileges")
    };
    assert_eq!(actual.join("\n") + "\n", include_str!("rows-0.12.txt"));

    let mut fixture = open(&state).unwrap();
    fixture.store.reset_cursors(&mut fixture.recovered).unwrap();
    fixture.write(vec![], vec![cairn_core::Write::RemoveConsumer { name: "game".into() }]);
    drop(fixture);
    assert_eq!(Vec::from_iter(open(&state).unwrap().recovered.privileges), all[1..]);
}

#[test]
fn rows_added_in_0_6_are_written_recovered_and_expired() {
    use cairn_gossip::evicted::Label;
    use cairn_gossip::{Displaced, Evicted, FetchedKeys, KeyKind, NodeId};

    let dir = tempfile::tempdir().unwrap();
    let state = dir.path().join("state");
    let stream = Stream { origin: NodeId([1; 16]), incarnation: Incarnation { epoch: 2, boot: 3 } };
    let mut summary = Evicted::default();
    summary.record(Label::new("boss", Some("hunt/prod")), &Default::default(), 2, 4);
    let keys = [KeyKind::Event, KeyKind::Forwarded].map(|kind| FetchedKeys {
        kind,
        position: 5,
        stream,
        keys: vec![(4, [7; 16])],
        names: Default::default(),
    });
    let keys = keys.map(|row| cairn_gossip::Paging::default().store(&row));
    let forwarded = VersionVector::from_iter([(stream, 9)]);
    let owner = cairn_core::Owner { current: Some(300), highest: Some(301) };
    let mut writes =
        vec![Write::Evicted(stream, summary.clone()), Write::Forwarded(forwarded.clone())];
    writes.extend(keys.clone().map(Write::FetchedKeys));
    open(&state)
        .unwrap()
        .write(writes, vec![cairn_core::Write::Owner { name: "game".into(), owner }]);
    let actual = {
        let database = redb::Database::open(state.join("cairn.redb")).unwrap();
        let tx = database.begin_read().unwrap();
        [
            rows::<&str>(&tx, "meta").into_iter().filter(|row| row.contains("forwarded")).collect(),
            rows::<&str>(&tx, "consumer_owners"),
            rows::<(u32, u64)>(&tx, "evicted"),
            rows::<(u8, u64, u32, u64, u64)>(&tx, "fetched_keys"),
        ]
        .concat()
    };
    let golden = fs::read_to_string(concat!(env!("CARGO_MANIFEST_DIR"), "/src/tests/rows-0.6.txt"));
    assert_eq!(actual.join("\n") + "\n", golden.unwrap());

    let recover_after = |write, core| {
        open(&state).unwrap().write(vec![write], core);
        open(&state).unwrap().recovered
    };
    let displaced = Displaced([0..5, 0..6, 0..0]);
    let found = recover_after(
        Write::Drop { first: 0, streams: vec![], lamport: 0, own: vec![], displaced },
        vec![],
    );
    assert_eq!((found.owners["game"], &found.replica.forwarded), (owner, &forwarded));
    assert_eq!(
        (&found.replica.evicted[&stream], &found.replica.fetched_keys[..]),
        (&summary, &keys[..1])
    );
    drop(found);
    let remove = cairn_core::Write::RemoveConsumer { name: "game".into() };
    let found = recover_after(Write::Expire { first: 0, horizon: 3 }, vec![remove]);
    assert_eq!(
        (found.owners.len(), found.replica.evicted.len(), found.replica.fetched_keys.len()),
        (0, 0, 0)
    );
}
