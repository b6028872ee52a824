//! The write-ahead log. A copy of an open state directory stands for a crash.

use redb::{ReadableDatabase as _, ReadableTable as _};
use tempfile::TempDir;

use super::*;
use crate::journal::meta::{self, META};
use crate::journal::wal::{ACTIVE_AFTER, BLOCK_BYTES, FILE, FILE_BYTES};

fn cursor(seq: u64) -> Cursor {
    let stream = Stream { origin: NodeId([7; 16]), incarnation: Incarnation::default() };
    Cursor::from(&VersionVector::from_iter([(stream, seq)]))
}

impl Fixture {
    /// Commits one row of each kind.
    fn append(&self, position: u64) {
        let batch = Write::Batch { position, batch: self.batch(position * 2 + 1) };
        self.write(
            vec![batch, Write::Replicated { before: position }],
            vec![cairn_core::Write::Cursor { name: "game".into(), cursor: cursor(position + 1) }],
        );
    }

    fn crash(&self) -> TempDir {
        let copy = private_dir();
        for name in ["origin.key", "cairn.redb", FILE] {
            fs::copy(self.store.dir().path(name), copy.path().join(name)).unwrap();
        }
        copy
    }
}

fn private_dir() -> TempDir {
    let mode = std::os::unix::fs::PermissionsExt::from_mode(0o700);
    tempfile::Builder::new().permissions(mode).tempdir().unwrap()
}

/// Opens a store with a fixed key, whose WAL is active and holds `records`.
fn active(records: u64) -> (TempDir, Fixture) {
    let dir = private_dir();
    let key = format!("cairn secret key v1\n{}\n", "01".repeat(32));
    write_file(&dir.path().join("origin.key"), key.as_bytes()).unwrap();
    let fixture = open(dir.path()).unwrap();
    (0..ACTIVE_AFTER + records).for_each(|position| fixture.append(position));
    (dir, fixture)
}

fn meta_row<T: serde::de::DeserializeOwned>(journal: &Journal, key: &str) -> T {
    let table = journal.db.begin_read().unwrap().open_table(META).unwrap();
    crate::record::decode(table.get(key).unwrap().unwrap().value()).unwrap()
}

fn format(state: &TempDir) -> u16 {
    meta_row(&Journal::open_unchecked(state.path()).unwrap(), "format")
}

/// Checks that a start recovers exactly the first `count` commits.
fn check(state: &TempDir, count: u64) {
    let fixture = open(state.path()).unwrap();
    let found = &fixture.recovered.replica;
    assert_eq!(found.log_first + found.log.len() as u64, count);
    assert_eq!(found.replicated_before, Some(count - 1));
    assert_eq!(fixture.recovered.cursors["game"], cursor(count));
    assert_eq!(fixture.store.batch(count - 1).unwrap(), Some(fixture.batch(count * 2 - 1)));
}

#[test]
fn acknowledged_rows_are_readable_and_survive_a_crash_around_a_wrap() {
    let (_dir, fixture) = active(0);
    let full = ACTIVE_AFTER + (FILE_BYTES / BLOCK_BYTES) as u64;
    let mut expected: Vec<_> = (0..ACTIVE_AFTER).map(|at| fixture.batch(at * 2 + 1)).collect();
    for position in ACTIVE_AFTER..full + 3 {
        fixture.append(position);
        expected.push(fixture.batch(position * 2 + 1));
        assert_eq!(fixture.store.batches(&Vec::from_iter(0..position + 2)).unwrap(), expected);
        if position == ACTIVE_AFTER || position + 1 >= full {
            check(&fixture.crash(), position + 1);
        }
    }
}

#[test]
fn other_writes_apply_after_the_rows_in_the_wal() {
    let (dir, fixture) = active(3);
    let first = ACTIVE_AFTER + 2;
    let displaced = Default::default();
    fixture.write(
        vec![
            Write::DeadLetter { positions: vec![first - 1] },
            Write::Drop { first, streams: vec![], lamport: 9, own: vec![], displaced },
        ],
        vec![cairn_core::Write::RemoveConsumer { name: "game".into() }],
    );
    assert_eq!(fixture.store.batch(first - 1).unwrap(), None);
    assert_eq!(fixture.store.dead_letters().unwrap().len(), 1);
    assert!(open(fixture.crash().path()).unwrap().recovered.cursors.is_empty());
    fixture.append(first + 1);
    check(&fixture.crash(), first + 2);
    drop(fixture);
    assert_eq!(format(&dir), 3);
}

#[test]
fn a_stop_or_a_start_restores_the_format_of_older_releases() {
    let (stopped, fixture) = active(3);
    let crashed = fixture.crash();
    drop(fixture);
    dry_run(crashed.path()).unwrap();
    assert_eq!(format(&crashed), 4);
    check(&crashed, ACTIVE_AFTER + 3);
    for state in [stopped, crashed] {
        assert_eq!(format(&state), 2);
        fs::remove_file(state.path().join(FILE)).unwrap();
        check(&state, ACTIVE_AFTER + 3);
    }
}

#[test]
fn a_pause_restores_the_format_of_older_releases() {
    let dir = private_dir();
    let mut fixture = open(dir.path()).unwrap();
    let (tx, done) = mpsc::channel();
    fixture.writer = fixture.store.writer(move |result| drop(tx.send(result))).unwrap();
    fixture.done = done;
    let is_active = || meta_row::<u16>(&fixture.store.inner.journal, "format") == 4;
    let last = (0..1_000).inspect(|at| fixture.append(*at)).find(|_| is_active()).unwrap();
    fixture.append(last + 1);
    let mut polls = (0..1_200).map(|_| std::thread::sleep(std::time::Duration::from_millis(50)));
    assert!(polls.any(|()| !is_active()));
    check(&fixture.crash(), last + 2);
}

#[test]
fn a_torn_last_record_is_dropped_and_other_damage_truncates_the_log() {
    let (_dir, fixture) = active(3);
    let damage = |change: &dyn Fn(&mut Vec<u8>)| {
        let state = fixture.crash();
        let mut bytes = fs::read(state.path().join(FILE)).unwrap();
        change(&mut bytes);
        fs::write(state.path().join(FILE), bytes).unwrap();
        state
    };
    // The salt, the length and the rows.
    for at in [0, 19, 100] {
        check(&damage(&|bytes| bytes[2 * BLOCK_BYTES + at] ^= 1), ACTIVE_AFTER + 2);
        let state = damage(&|bytes| bytes[BLOCK_BYTES + at] ^= 1);
        let reopened = open(state.path()).unwrap();
        assert_eq!(reopened.recovered.replica.log.len() as u64, ACTIVE_AFTER + 1);
        assert_eq!(reopened.recovered.cursors["game"], cursor(ACTIVE_AFTER + 3));
        assert_eq!(reopened.store.dead_letters().unwrap().len(), 1);
    }
    check_reset(&damage(&|bytes| bytes.truncate(BLOCK_BYTES)), ACTIVE_AFTER + 1);
}

/// Checks that the log has `count` batches, and that the consumer has lost its cursor for good.
fn check_reset(state: &TempDir, count: u64) {
    for _ in 0..2 {
        let recovered = open(state.path()).unwrap().recovered;
        assert_eq!(recovered.replica.log.len() as u64, count);
        assert!(!recovered.cursors.contains_key("game") && recovered.idle.contains_key("game"));
    }
}

#[test]
fn a_cursor_that_a_damaged_record_may_have_advanced_is_discarded() {
    let (_dir, fixture) = active(2);
    let other = cairn_core::Write::Cursor { name: "other".into(), cursor: cursor(1) };
    fixture.write(vec![], vec![other]);
    let state = fixture.crash();
    let mut bytes = fs::read(state.path().join(FILE)).unwrap();
    bytes[BLOCK_BYTES + 100] ^= 1;
    fs::write(state.path().join(FILE), bytes).unwrap();
    check_reset(&state, ACTIVE_AFTER + 1);
    assert_eq!(open(state.path()).unwrap().recovered.cursors["other"], cursor(1));
}

#[test]
fn a_missing_file_is_refused_until_it_is_replaced() {
    let (_dir, fixture) = active(3);
    let state = fixture.crash();
    fs::remove_file(state.path().join(FILE)).unwrap();
    let error = open(state.path()).err().unwrap();
    assert!(!error.is_corruption() && error.hint().unwrap().contains("empty file"));
    write_file(&state.path().join(FILE), b"").unwrap();
    check_reset(&state, ACTIVE_AFTER);
}

#[test]
fn records_may_span_blocks_and_groups_may_exceed_the_file() {
    let (_dir, fixture) = active(0);
    let (mut next, batch) = (ACTIVE_AFTER, fixture.batch(1));
    for count in [100, 2_000] {
        let write = |position| Write::Batch { position, batch: batch.clone() };
        fixture.write((next..next + count).map(write).collect(), vec![]);
        fixture.append(next + count);
        next += count + 1;
        check(&fixture.crash(), next);
    }
}

#[test]
fn events_are_stored_if_the_file_cannot_be_created() {
    let dir = private_dir();
    create_dir(&dir.path().join(FILE)).unwrap();
    let fixture = open(dir.path()).unwrap();
    (0..2 * ACTIVE_AFTER).for_each(|position| fixture.append(position));
    assert_eq!(meta_row::<u16>(&fixture.store.inner.journal, "format"), 2);
    drop(fixture);
    check(&dir, 2 * ACTIVE_AFTER);
}

#[test]
fn record_matches_golden_file() {
    let (_dir, fixture) = active(1);
    let (salt, format): ([u8; 16], u16) = meta_row(&fixture.store.inner.journal, "wal");
    assert_eq!(format, meta::FORMAT);
    let file = fs::read(fixture.store.dir().path(FILE)).unwrap();
    assert_eq!(file.len(), 256 << 10);
    let record = file[..4_096].strip_prefix(&salt).unwrap();
    let hex: String = record.iter().map(|byte| format!("{byte:02x}")).collect();
    let golden = fs::read_to_string(concat!(env!("CARGO_MANIFEST_DIR"), "/src/tests/wal-0.6.txt"));
    assert_eq!(hex.trim_end_matches("00"), golden.unwrap().trim_end());
}
