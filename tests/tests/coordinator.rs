//! Conformance and durability tests of the embedded coordinator.
//!
//! This is a test binary of its own because it releases a file lock and takes it again. A process
//! that another test is spawning holds a copy of every descriptor, and so the lock, until it execs.
#![allow(clippy::disallowed_types, reason = "shell code runs on the real clock")]

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};

use cairn_coordinator::embedded::Embedded;
use cairn_coordinator::{Coordinator, CoordinatorError, Leadership, Registered};
use cairn_tests::conformance::{record, suite, until, version};

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn in_memory_passes_the_suite() {
    let spaces: Mutex<BTreeMap<String, Arc<Embedded>>> = Mutex::default();
    suite(&|space| {
        let mut spaces = spaces.lock().unwrap();
        spaces.entry(space.to_owned()).or_insert_with(Embedded::in_memory).clone()
    })
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn on_disk_passes_the_suite() {
    let directory = tempfile::tempdir().unwrap();
    let spaces: Mutex<BTreeMap<String, Arc<Embedded>>> = Mutex::default();
    suite(&|space| {
        let mut spaces = spaces.lock().unwrap();
        let open = || Embedded::open(&directory.path().join(space)).unwrap();
        spaces.entry(space.to_owned()).or_insert_with(open).clone()
    })
    .await;
}

#[tokio::test]
async fn a_restart_keeps_versions_channels_and_terms() {
    let directory = tempfile::tempdir().unwrap();
    let leader_term = |event| match event {
        Leadership::Leader { term } => Some(term),
        _ => None,
    };
    let (revision, term) = {
        let store = Embedded::open(directory.path()).unwrap();
        store.register_version(version("hunt", "1.0.0", b"a")).await.unwrap();
        let revision = store.propose("hunt/prod", None, record(1, "x")).await.unwrap();
        let term = until(&mut store.campaign("one".to_owned()), "leads", leader_term).await;
        (revision, term)
    };
    let store = Embedded::open(directory.path()).unwrap();
    let found = store.channel("hunt/prod").await;
    assert_eq!(found, Ok(Some((record(1, "x"), revision))));
    let again = store.register_version(version("hunt", "1.0.0", b"b")).await;
    assert!(matches!(again, Ok(Registered::Conflict { .. })), "{again:?}");
    let next = until(&mut store.campaign("one".to_owned()), "leads again", leader_term).await;
    assert!(next > term, "term {next} after {term}");
}

#[tokio::test]
async fn failed_write_returns_an_error_and_makes_the_store_read_only() {
    let directory = tempfile::tempdir().unwrap();
    let path = directory.path().join("store");
    let store = Embedded::open(&path).unwrap();
    let first = store.propose("hunt/prod", None, record(1, "x")).await.unwrap();
    // A directory at the temporary file's path makes the write fail.
    std::fs::create_dir(path.join("coordinator.state.new")).unwrap();
    let failed = store.propose("hunt/prod", Some(first), record(2, "x")).await;
    assert!(matches!(failed, Err(CoordinatorError::Storage { .. })), "{failed:?}");
    // Reads return the last durable state; writes fail until a restart.
    assert_eq!(store.channel("hunt/prod").await, Ok(Some((record(1, "x"), first))));
    std::fs::remove_dir(path.join("coordinator.state.new")).unwrap();
    let retried = store.propose("hunt/prod", Some(first), record(2, "x")).await;
    assert!(matches!(retried, Err(CoordinatorError::Storage { .. })), "{retried:?}");
    drop(store);
    let store = Embedded::open(&path).unwrap();
    assert_eq!(store.channel("hunt/prod").await, Ok(Some((record(1, "x"), first))));
}
