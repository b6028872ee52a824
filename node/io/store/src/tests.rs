//! Recovery from crashes, torn writes and flipped bits.

mod channel_names;
mod golden;
#[cfg(target_os = "linux")]
mod small_volume;
mod wal;

use std::fs;
use std::path::Path;
use std::sync::mpsc;

use bytes::Bytes;
use cairn_core::ActivationRecord;
use cairn_gossip::event::BATCH_FORMAT;
use cairn_gossip::{
    Batch, BlobRef, BundleHead, BundleRef, ChannelRecord, Cursor, Directive, Dropped, Event,
    EventKey, Incarnation, NodeId, Notice, Sign, Signature, SignedBatch, SignedDirective, Stream,
    VersionVector, Write,
};
use cairn_merkle::Digest;
use cairn_trust::identity::Identity;

use crate::{node_key, *};

/// Decodes a test envelope, which is just a list of fragment digests and lengths.
fn decode_envelope(_: &Digest, envelope: &[u8]) -> Result<Vec<BlobRef>, String> {
    postcard::from_bytes::<Vec<BlobRef>>(envelope).map_err(|error| error.to_string())
}

struct Fixture {
    store: Store,
    writer: Writer,
    done: mpsc::Receiver<CommitResult>,
    recovered: Recovered,
    identity: Identity,
}

fn open(state: &Path) -> Result<Fixture, StoreError> {
    let dir = Arc::new(StateDir::open(state)?);
    let identity = node_key::load_or_create(&dir).unwrap();
    let (store, mut recovered) = Store::open(dir, identity.node(), &decode_envelope)?;
    store.read_events(&mut recovered)?;
    let (tx, done) = mpsc::channel();
    // A slow machine must not deactivate the write-ahead log.
    let idle_after = std::time::Duration::from_secs(3_600);
    let writer = Writer::start(store.inner.clone(), idle_after, move |group| drop(tx.send(group)))?;
    Ok(Fixture { store, writer, done, recovered, identity })
}

impl Fixture {
    /// Submits the writes and waits until they are durable.
    fn write(&self, replica: Vec<Write>, core: Vec<cairn_core::Write>) {
        self.writer.persist(vec![Persist::new(TicketId::Shell(1), replica, core)]).unwrap();
        match self.done.recv().unwrap() {
            CommitResult::Durable(tickets) => assert_eq!(tickets, [TicketId::Shell(1)]),
            CommitResult::Full(error) | CommitResult::Failed(error) => panic!("{error}"),
        }
    }

    fn batch(&self, first_seq: u64) -> SignedBatch {
        let stream = Stream { origin: self.identity.node(), incarnation: Incarnation::default() };
        let event = Event {
            topic: "t".to_owned(),
            payload: Bytes::from(vec![first_seq as u8; 10]),
            key: None,
            idempotency: None,
            time_ms: 0,
            routing: Default::default(),
        };
        let deps = VersionVector::new();
        let (continues, events) = (None, vec![event; 2]);
        let batch = Batch { stream, first_seq, continues, lamport: first_seq, deps, events };
        let body = batch.encode().unwrap();
        let signature = self.identity.batch(&body);
        SignedBatch { format: BATCH_FORMAT, body, key: self.identity.key(), signature }
    }
}

fn record(generation: u8) -> ChannelRecord {
    let body = Bytes::from(vec![generation; 8]);
    ChannelRecord {
        chain: vec![SignedDirective { body, key: [0; 32], signature: Signature::default() }],
    }
}

fn bundle(content: &[u8]) -> (BundleHead, Bytes, BlobRef) {
    let length_bytes = content.len() as u32;
    let blob = BlobRef { digest: Digest::of(content), length_bytes };
    let envelope = Bytes::from(postcard::to_vec(&vec![blob]).unwrap());
    let head = BundleHead {
        bundle: BundleRef {
            digest: Digest::of(&envelope),
            version: "1.0.0".to_owned(),
            envelope_bytes: envelope.len() as u32,
        },
        ruleset: "hunt".to_owned(),
        published_ms: 0,
        key: [0; 32],
        signature: Signature::default(),
    };
    (head, envelope, blob)
}

#[test]
fn every_prefix_of_durable_writes_is_recovered() {
    const STEPS: usize = 6;
    for steps in 0..=STEPS {
        let dir = tempfile::tempdir().unwrap();
        let state = dir.path().join("state");
        let fixture = open(&state).unwrap();
        let (head, envelope, blob) = bundle(b"fragment");
        let digest = head.bundle.digest;
        let stream = Stream { origin: NodeId([7; 16]), incarnation: Incarnation::default() };
        let cursor = Cursor::from(&VersionVector::from_iter([(stream, 5)]));
        let live = ActivationRecord { generation: 3, digest, version: "1.0.0".to_owned() };
        for step in 0..steps {
            match step {
                0 => fixture
                    .write(vec![Write::Batch { position: 0, batch: fixture.batch(1) }], vec![]),
                1 => {
                    let name = "hunt/prod".to_owned();
                    fixture.write(vec![Write::Channel { name, record: record(1) }], vec![]);
                }
                2 => fixture.write(
                    vec![
                        Write::Envelope { digest, bytes: envelope.clone() },
                        Write::Blob { digest: blob.digest, bytes: Bytes::from_static(b"fragment") },
                        Write::Head(head.clone()),
                    ],
                    vec![],
                ),
                3 => fixture.write(
                    vec![Write::Batch { position: 1, batch: fixture.batch(3) }],
                    vec![cairn_core::Write::Cursor {
                        name: "game".to_owned(),
                        cursor: cursor.clone(),
                    }],
                ),
                4 => {
                    let (channel, records) = ("hunt/prod".to_owned(), vec![live.clone()]);
                    fixture
                        .write(vec![], vec![cairn_core::Write::Activations { channel, records }]);
                }
                _ => fixture
                    .write(vec![Write::RemoveBundle { digest, blobs: vec![blob.digest] }], vec![]),
            }
        }
        let (node, boot) = (fixture.identity.node(), fixture.recovered.replica.boot);
        drop(fixture);

        let reopened = open(&state).unwrap();
        let found = &reopened.recovered;
        assert_eq!(found.replica.node, node);
        assert!(found.replica.boot > boot, "the boot number increases");
        let log: Vec<_> = found.replica.log.iter().map(|header| header.first_seq).collect();
        assert_eq!(log, [1, 3][..usize::from(steps > 0) + usize::from(steps > 3)]);
        assert_eq!(
            found.replica.channels.get("hunt/prod"),
            (steps > 1).then(|| record(1)).as_ref()
        );
        let has_bundle = (3..STEPS).contains(&steps);
        assert_eq!(found.replica.heads, if has_bundle { vec![head] } else { vec![] });
        assert_eq!(found.replica.bundles.len(), usize::from(has_bundle));
        assert_eq!(found.replica.blobs.contains_key(&blob.digest), has_bundle);
        assert_eq!(found.cursors.get("game"), (steps > 3).then_some(&cursor));
        assert_eq!(found.activations.get("hunt/prod"), (steps > 4).then(|| vec![live]).as_ref());
        if steps > 3 {
            assert_eq!(reopened.store.batch(1).unwrap(), Some(reopened.batch(3)));
            assert_eq!(reopened.store.batch(0).unwrap(), Some(reopened.batch(1)));
            assert_eq!(reopened.store.batch(2).unwrap(), None);
        }
    }
}

#[test]
fn corrupt_fragment_is_detected_and_removed() {
    let dir = tempfile::tempdir().unwrap();
    let state = dir.path().join("state");
    let (head, envelope, blob) = bundle(b"fragment");
    let fixture = open(&state).unwrap();
    let digest = head.bundle.digest;
    fixture.write(
        vec![
            Write::Envelope { digest, bytes: envelope },
            Write::Blob { digest: blob.digest, bytes: Bytes::from_static(b"fragment") },
            Write::Head(head),
        ],
        vec![],
    );
    let path = state.join("fragments").join(blob.digest.to_string());
    fs::write(&path, b"fragmenu").unwrap();
    // At run time, a full read fails and removes the file.
    let error = fixture.store.fragment(&blob.digest).unwrap_err();
    assert!(matches!(error, StoreError::BlobDamaged { .. }), "{error}");
    assert_eq!(fixture.store.fragment(&blob.digest).unwrap(), None);
    // At startup, the fragment is reported as missing, so the replica fetches it.
    fs::write(&path, b"fragmenu").unwrap();
    drop(fixture);
    let reopened = open(&state).unwrap();
    assert!(reopened.recovered.replica.blobs.is_empty());
    assert_eq!(reopened.recovered.replica.bundles.len(), 1);
    assert!(!path.exists());
}

#[test]
fn corrupt_envelope_and_orphaned_fragments_are_removed() {
    let dir = tempfile::tempdir().unwrap();
    let state = dir.path().join("state");
    let (head, envelope, blob) = bundle(b"fragment");
    let fixture = open(&state).unwrap();
    let digest = head.bundle.digest;
    fixture.write(
        vec![
            Write::Envelope { digest, bytes: envelope },
            Write::Blob { digest: blob.digest, bytes: Bytes::from_static(b"fragment") },
        ],
        vec![],
    );
    drop(fixture);
    fs::write(state.join("bundles").join(digest.to_string()), b"\xff\xff\xff").unwrap();
    let reopened = open(&state).unwrap();
    assert!(reopened.recovered.replica.bundles.is_empty());
    assert!(reopened.recovered.replica.blobs.is_empty());
    assert_eq!(fs::read_dir(state.join("fragments")).unwrap().count(), 0);
}

#[test]
fn corrupt_log_is_truncated_and_own_events_are_dead_lettered() {
    let dir = tempfile::tempdir().unwrap();
    let state = dir.path().join("state");
    let fixture = open(&state).unwrap();
    // The batch at offset 1 is lost.
    let batches =
        [0, 2, 3].map(|position| Write::Batch { position, batch: fixture.batch(position * 2 + 1) });
    fixture.write(batches.into(), vec![]);
    drop(fixture);
    let fixture = open(&state).unwrap();
    assert_eq!(fixture.recovered.replica.log.len(), 1);
    fixture.write(vec![Write::Batch { position: 1, batch: fixture.batch(3) }], vec![]);
    let dead_letters = fixture.store.inner.journal.dead_letters().unwrap();
    assert_eq!(dead_letters, [((0, 0, 5), fixture.batch(5)), ((0, 0, 7), fixture.batch(7))]);
    // New batches reuse the offsets. Dead-lettering them must not overwrite the earlier entries.
    let batches =
        [2, 3].map(|position| Write::Batch { position, batch: fixture.batch(position * 2 + 5) });
    fixture.write(batches.into(), vec![]);
    fixture.write(vec![Write::DeadLetter { positions: vec![2, 3] }], vec![]);
    let dead_letters = fixture.store.inner.journal.dead_letters().unwrap();
    assert_eq!(dead_letters.iter().map(|(key, _)| key.2).collect::<Vec<_>>(), [5, 7, 9, 11]);
    drop(fixture);
    assert_eq!(open(&state).unwrap().recovered.replica.log.len(), 4);
}

/// Corrupts each page in turn. The store either opens, or discards the database and starts empty.
#[test]
fn store_opens_after_corruption_of_any_page() {
    const PAGE_BYTES: usize = 4_096;
    let dir = tempfile::tempdir().unwrap();
    let state = dir.path().join("state");
    let store = open(&state).unwrap();
    let batches =
        (0..40).map(|position| Write::Batch { position, batch: store.batch(position * 2 + 1) });
    store.write(batches.collect(), vec![]);
    store.write(vec![Write::Channel { name: "hunt/prod".to_owned(), record: record(1) }], vec![]);
    drop(store);
    let (database, key) = (state.join("cairn.redb"), state.join("origin.key"));
    let intact = [&database, &key].map(|path| fs::read(path).unwrap());
    let used = |page: &&[u8]| page.iter().any(|byte| *byte != 0);
    let used: Vec<usize> = (0..)
        .zip(intact[0].chunks(PAGE_BYTES))
        .filter(|(_, page)| used(page))
        .map(|(at, _)| at)
        .collect();
    assert!(used.len() > 5);
    for page in used {
        for (from, length) in [(0, PAGE_BYTES), (64, 8)] {
            let mut bytes = intact[0].clone();
            let start = page * PAGE_BYTES + from;
            bytes[start..start + length].iter_mut().for_each(|byte| *byte ^= 0x55);
            fs::write(&database, &bytes).unwrap();
            fs::write(&key, &intact[1]).unwrap();
            let state_dir = Arc::new(StateDir::open(&state).unwrap());
            let node = node_key::load_or_create(&state_dir).unwrap().node();
            let store = Store::open(state_dir.clone(), node, &decode_envelope)
                .and_then(|(store, mut recovered)| store.read_events(&mut recovered));
            if let Err(error) = store {
                let reset = Store::reinitialize(error, &state_dir, node);
                reset.unwrap_or_else(|error| panic!("page {page} from {from}: {error:?}"));
                let node = node_key::load_or_create(&state_dir).unwrap().node();
                Store::open(state_dir, node, &decode_envelope).unwrap();
            }
        }
    }
}

#[test]
fn a_truncated_database_is_set_aside() {
    let dir = tempfile::tempdir().unwrap();
    let state = dir.path().join("state");
    let first = open(&state).unwrap().identity.node();
    let head = fs::read(state.join("cairn.redb")).unwrap()[..100].to_vec();
    fs::write(state.join("cairn.redb"), &head).unwrap();
    let error = open(&state).err().unwrap();
    Store::reinitialize(error, &StateDir::open(&state).unwrap(), first).unwrap();
    assert_eq!(fs::read(state.join("cairn.redb.damaged")).unwrap(), head);
    assert_ne!(open(&state).unwrap().identity.node(), first);
}

#[test]
fn node_starts_after_crash_during_key_retirement() {
    let dir = tempfile::tempdir().unwrap();
    let state = dir.path().join("state");
    let fixture = open(&state).unwrap();
    let first = fixture.identity.node();
    // The key is corrupt, and the database is temporarily unwritable.
    let key = fs::read(state.join("origin.key")).unwrap();
    fs::write(state.join("origin.key"), "?").unwrap();
    Store::discard_key(fixture.store.dir()).unwrap_err();
    drop(fixture);
    assert_eq!(fs::read(state.join("origin.key")).unwrap(), b"?", "the next start tries again");

    // The database is corrupt, and the agent exits before it renames the retired key.
    fs::write(state.join("origin.key"), &key).unwrap();
    fs::write(state.join("cairn.redb"), "?").unwrap();
    let state_dir = StateDir::open(&state).unwrap();
    let obstacle = state.join("origin.key.retired");
    fs::create_dir_all(obstacle.join("x")).unwrap();
    let damaged =
        || StoreError::Damaged { table: "log", key: String::new(), reason: String::new() };
    Store::reinitialize(damaged(), &state_dir, first).unwrap_err();
    drop(state_dir);
    assert_eq!(fs::read(state.join("cairn.redb.damaged")).unwrap(), b"?");
    fs::remove_dir_all(&obstacle).unwrap();
    let retired = open(&state).err().unwrap();
    assert!(matches!(retired, StoreError::Retired { .. }), "{retired}");
    Store::reinitialize(retired, &StateDir::open(&state).unwrap(), first).unwrap();
    let reopened = open(&state).unwrap();
    assert_ne!(reopened.identity.node(), first);
    assert_eq!(reopened.recovered.replica.former_ids, [first]);
}

#[test]
fn foreign_key_is_rejected_and_retired_key_is_replaced() {
    let dir = tempfile::tempdir().unwrap();
    let state = dir.path().join("state");
    let fixture = open(&state).unwrap();
    let (first, boot) = (fixture.identity.node(), fixture.recovered.replica.boot);
    drop(fixture);
    fs::rename(state.join("origin.key"), dir.path().join("kept")).unwrap();
    let error = open(&state).err().unwrap();
    assert!(matches!(error, StoreError::OtherKey { .. }), "{error}");

    fs::rename(dir.path().join("kept"), state.join("origin.key")).unwrap();
    let fixture = open(&state).unwrap();
    fixture.store.retire_key().unwrap();
    drop(fixture);
    let reopened = open(&state).unwrap();
    assert_ne!(reopened.identity.node(), first);
    assert_eq!(reopened.recovered.replica.former_ids, [first]);
    assert!(reopened.recovered.replica.boot > boot, "the boot number increases");
}

#[test]
fn expiry_leaves_no_gap_in_the_log() {
    let dir = tempfile::tempdir().unwrap();
    let state = dir.path().join("state");
    let fixture = open(&state).unwrap();
    let batches =
        [0, 1, 2].map(|position| Write::Batch { position, batch: fixture.batch(position * 2 + 1) });
    fixture.write(batches.into(), vec![]);
    let notice = Notice { kind: Notice::EPOCH, body: Bytes::from_static(b"7") };
    let age = std::time::Duration::from_secs(5);
    for first in [2, 3] {
        let name = String::new();
        let write = Write::Notice { kind: notice.kind, name, notice: notice.clone() };
        fixture
            .write(vec![write, Write::Expire { first, horizon: 0 }, Write::EpochAge(age)], vec![]);
    }
    drop(fixture);
    let reopened = open(&state).unwrap();
    let found = &reopened.recovered.replica;
    assert_eq!((found.log_first, found.log.len(), found.epoch_age), (3, 0, age));
    assert_eq!(found.notices, [notice]);
}

#[test]
fn eviction_records_persist_until_their_epoch_expires() {
    let dir = tempfile::tempdir().unwrap();
    let state = dir.path().join("state");
    let fixture = open(&state).unwrap();
    let batch = |first_seq| {
        let signed = fixture.batch(first_seq);
        let mut batch = signed.batch().unwrap();
        batch.events[0].key = Some(EventKey { scope: "night".to_owned(), n: first_seq });
        batch.events[0].idempotency = Some([first_seq as u8; 16]);
        SignedBatch { body: batch.encode().unwrap(), ..signed }
    };
    let batches =
        [0, 1, 2].map(|index| Write::Batch { position: index, batch: batch(index * 2 + 1) });
    fixture.write(batches.into(), vec![]);
    let node = fixture.identity.node();
    let stream = Stream { origin: node, incarnation: Incarnation::default() };
    let position = Dropped { stream, seq: 4, parent: None };
    let ages = vec![(2, std::time::Duration::from_secs(60))];
    let (incarnations, own) = (vec![position], vec![node]);
    let dropped = Write::Drop {
        first: 2,
        streams: incarnations,
        lamport: 9,
        own: own.clone(),
        displaced: Default::default(),
    };
    let dead_letters = Write::DeadLetter { positions: vec![0] };
    fixture.write(vec![dead_letters, dropped, Write::LogAges(ages.clone())], vec![]);
    fixture.write(vec![Write::Replicated { before: 1 }], vec![]);
    drop(fixture);

    let reopened = open(&state).unwrap();
    let found = &reopened.recovered.replica;
    assert_eq!((found.log_first, found.log.len(), found.lamport), (2, 1, 9));
    assert_eq!(
        (&found.dropped, &found.log_ages, found.replicated_before),
        (&vec![position], &ages, Some(1))
    );
    let numbers = found.dropped_keys.iter().map(|(offset, batch)| (offset, batch.keys[0].1.n));
    assert_eq!(numbers.collect::<Vec<_>>(), [(0, 1), (1, 3)]);
    assert_eq!(found.dropped_keys.get(0).unwrap().1.idempotency, [(0, [1; 16])]);
    let dead_letters = reopened.store.dead_letters().unwrap();
    assert_eq!(
        (dead_letters.len(), dead_letters[0].0, dead_letters[0].1.batch().unwrap().first_seq),
        (1, (0, 0, 1), 1)
    );
    reopened.store.remove_dead_letter((0, 0, 1)).unwrap();
    assert!(reopened.store.dead_letters().unwrap().is_empty());

    // The number of keys is bounded even if the epoch never advances.
    let dropped = Write::Drop {
        first: 2,
        streams: vec![],
        lamport: 9,
        own,
        displaced: cairn_gossip::Displaced([0..1, 0..0, 0..1]),
    };
    reopened.write(vec![dropped], vec![]);
    drop(reopened);
    let reopened = open(&state).unwrap();
    let offsets = reopened.recovered.replica.dropped_keys.iter().map(|(offset, _)| offset);
    assert_eq!(offsets.collect::<Vec<_>>(), [1]);

    reopened.write(vec![Write::Expire { first: 3, horizon: 1 }], vec![]);
    drop(reopened);
    let found = open(&state).unwrap().recovered.replica;
    assert!(found.dropped.is_empty() && found.dropped_keys.is_empty() && found.log.is_empty());
}

#[test]
fn failed_write_stops_the_writer_permanently() {
    let dir = tempfile::tempdir().unwrap();
    let state = dir.path().join("state");
    let fixture = open(&state).unwrap();
    fs::remove_dir_all(state.join("fragments")).unwrap();
    let blob = Write::Blob { digest: Digest::of(b"x"), bytes: Bytes::from_static(b"x") };
    let persist = |write| vec![Persist::new(TicketId::Shell(1), vec![write], vec![])];
    fixture.writer.persist(persist(blob)).unwrap();
    assert!(matches!(fixture.done.recv().unwrap(), CommitResult::Failed(_)));
    // No further write is acknowledged.
    let _ = fixture
        .writer
        .persist(persist(Write::Channel { name: "a/b".to_owned(), record: record(1) }));
    assert!(fixture.done.recv().is_err());
    drop(fixture);
    fs::create_dir(state.join("fragments")).unwrap();
    fs::set_permissions(
        state.join("fragments"),
        std::os::unix::fs::PermissionsExt::from_mode(0o700),
    )
    .unwrap();
    assert!(open(&state).unwrap().recovered.replica.channels.is_empty());
}

#[test]
fn range_reads_are_clamped_to_the_blob_length() {
    let dir = tempfile::tempdir().unwrap();
    let fixture = open(&dir.path().join("state")).unwrap();
    let digest = Digest::of(b"fragment");
    fixture.write(vec![Write::Blob { digest, bytes: Bytes::from_static(b"fragment") }], vec![]);
    let piece =
        |offset, length| fixture.store.read_range(&digest, offset, length).unwrap().unwrap();
    assert_eq!(piece(0, 4), (8, Bytes::from_static(b"frag")));
    assert_eq!(piece(4, 100), (8, Bytes::from_static(b"ment")));
    assert_eq!(piece(9, 100), (8, Bytes::new()));
    assert_eq!(fixture.store.read_range(&Digest::of(b"?"), 0, 1).unwrap(), None);
}

#[test]
fn content_rewritten_right_after_removal_is_kept() {
    let dir = tempfile::tempdir().unwrap();
    let fixture = open(&dir.path().join("state")).unwrap();
    let bytes = Bytes::from_static(b"shared by two bundles");
    let (digest, old) = (Digest::of(&bytes), Digest([7; 32]));
    // Submit without waiting, so that the writer could batch all three.
    for round in 0..50 {
        let put = Write::Blob { digest, bytes: bytes.clone() };
        let remove = Write::RemoveBundle { digest: old, blobs: vec![digest] };
        for (ticket, write) in [(1, put.clone()), (2, remove), (3, put)] {
            let ticket = TicketId::Shell(ticket);
            let (replica, core) = (vec![write], Vec::new());
            fixture.writer.persist(vec![Persist::new(ticket, replica, core)]).unwrap();
        }
        let mut durable = 0;
        while durable < 3 {
            match fixture.done.recv().unwrap() {
                CommitResult::Durable(tickets) => durable += tickets.len(),
                CommitResult::Full(error) | CommitResult::Failed(error) => panic!("{error}"),
            }
        }
        let stored = fixture.store.fragment(&digest).unwrap();
        assert_eq!(stored.as_ref(), Some(&bytes), "round {round}");
    }
}

#[test]
fn writes_submitted_together_share_a_transaction() {
    let dir = tempfile::tempdir().unwrap();
    let fixture = open(&dir.path().join("state")).unwrap();
    for _ in 0..50 {
        let persists = [1, 2, 3].map(|ticket| {
            let write = Write::Channel { name: "a/b".to_owned(), record: record(ticket as u8) };
            Persist::new(TicketId::Shell(ticket), vec![write], vec![])
        });
        let tickets = persists.each_ref().map(|persist| persist.ticket);
        fixture.writer.persist(persists.into()).unwrap();
        assert!(
            matches!(fixture.done.recv().unwrap(), CommitResult::Durable(done) if done == tickets)
        );
    }
}

#[test]
fn pinned_fragment_survives_bundle_removal() {
    let dir = tempfile::tempdir().unwrap();
    let fixture = open(&dir.path().join("state")).unwrap();
    let contents = [b"live".as_slice(), b"old"].map(Bytes::from_static);
    let [live, old] = contents.each_ref().map(|bytes| Digest::of(bytes));
    for (digest, bytes) in [(live, &contents[0]), (old, &contents[1])] {
        fixture.write(vec![Write::Blob { digest, bytes: bytes.clone() }], Vec::new());
    }
    fixture.store.pin(std::collections::BTreeSet::from([live]));
    let bundle = Digest([7; 32]);
    let remove = Write::RemoveBundle { digest: bundle, blobs: vec![live, old] };
    fixture.write(vec![remove], Vec::new());
    assert!(fixture.store.fragment(&live).unwrap().is_some());
    assert!(fixture.store.fragment(&old).unwrap().is_none());
}

#[test]
fn channel_history_outlives_the_record_and_is_bounded() {
    let dir = tempfile::tempdir().unwrap();
    let fixture = open(&dir.path().join("state")).unwrap();
    let version = BundleRef { digest: Digest([1; 32]), version: "1".to_owned(), envelope_bytes: 1 };
    let last = cairn_gossip::directive::HISTORY_MAX + 10;
    let mut record: Option<ChannelRecord> = None;
    let mut writes = Vec::new();
    // The last generation follows a restore.
    for generation in (1..last).chain([1 << 30]) {
        let directive = Directive {
            format: cairn_gossip::directive::DIRECTIVE_FORMAT,
            channel: "hunt/prod".to_owned(),
            generation,
            target: version.clone(),
            rollout: None,
            freeze: false,
            previous: record.as_ref().and_then(|before| Some(before.newest()?.digest())),
            break_glass: false,
            actor: String::new(),
            writer: String::new(),
            reason: String::new(),
            time_ms: 0,
            prior: Vec::new(),
            quarantined: Vec::new(),
            plan: None,
            delegation: None,
            deleted: false,
            lineage: Default::default(),
            is_on_stall_optional: false,
        };
        let body = directive.encode().unwrap();
        let signed = SignedDirective { body, key: [0; 32], signature: Signature::default() };
        let next = ChannelRecord::following(record.as_ref(), signed);
        writes.push(Write::Channel { name: "hunt/prod".to_owned(), record: next.clone() });
        record = Some(next);
    }
    fixture.write(writes, vec![]);
    let history = fixture.store.history("hunt/prod").unwrap();
    assert_eq!(history.len() as u64, cairn_gossip::directive::HISTORY_MAX);
    assert_eq!(history.first(), record.unwrap().newest());
    let oldest = Directive::decode(&history.last().unwrap().body).unwrap();
    assert_eq!(oldest.generation, 11);
    assert!(fixture.store.history("hunt/pro").unwrap().is_empty());
}

#[test]
fn idle_times_are_stored_until_their_consumer_is_used_or_removed() {
    use cairn_core::Write::{Cursor as Stored, Idle, RemoveConsumer};
    let dir = tempfile::tempdir().unwrap();
    let (state, day) = (dir.path().join("state"), std::time::Duration::from_secs(86_400));
    let fixture = open(&state).unwrap();
    for name in ["idle", "removed", "used"].map(str::to_owned) {
        fixture.write(
            vec![],
            vec![Stored { name: name.clone(), cursor: Cursor::new() }, Idle { name, idle: day }],
        );
    }
    fixture.write(
        vec![],
        vec![
            RemoveConsumer { name: "removed".into() },
            Idle { name: "used".into(), idle: Default::default() },
        ],
    );
    drop(fixture);
    let found = open(&state).unwrap().recovered;
    assert_eq!(found.cursors.keys().collect::<Vec<_>>(), ["idle", "used"]);
    assert_eq!(found.idle, [("idle".to_owned(), day)].into());
}
