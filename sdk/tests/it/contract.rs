//! The contract of docs/games-reference.md in Rust. Signals, exit handlers and descriptors need a process of their
//! own, and are tested through the C library.

use std::os::unix::net::UnixListener;

use cairn_sdk::agent::{Beat, beat_path};
use cairn_sdk::host::{encode, scope_path};
use cairn_sdk::live::image_path;
use cairn_sdk::report::socket_path;
use cairn_sdk::{Error, HOST, Reader, Scope, Version, host_scope};

use crate::reader::{
    CHANNEL, activate, await_change, program, publish, set_kills, stage, tick_until,
};
use crate::reports::accept;
use crate::support::{build, image_of, private_dir, write_private};

#[test]
fn version_that_does_not_load_is_reported_and_blocks_no_kill_switch() {
    let folder = private_dir();
    let state = folder.path();
    let first = activate(state, 1, &program(1));
    let listener = UnixListener::bind(socket_path(state)).unwrap();
    let mut reader = Reader::open(state, CHANNEL).unwrap();
    let mut reports = accept(&listener).filter_map(|report| report.loaded());
    assert_eq!(reports.next().unwrap().fault, None);

    let second = stage(state, 2, &program(2));
    write_private(&image_path(state, &second.image), b"damaged");
    publish(state, &second);
    assert!(reports.find_map(|loaded| loaded.fault).unwrap().contains("the image is not usable"));
    assert!(!reader.update());
    tick_until(&mut reader, |result| matches!(result, Err(Error::Image { .. })));

    let kills = set_kills(state, &["gift"], 2, 1);
    assert!(reports.any(|loaded| loaded.kills == kills.digest() && loaded.fault.is_some()));
    assert!(reader.update());
    assert_eq!((reader.pin().digest, reader.pin().kills()), (first.digest, &kills));

    let third = activate(state, 3, &program(3));
    assert!(reports.any(|loaded| loaded.fault.is_none()));
    assert!(reader.update());
    assert_eq!((reader.pin().digest, reader.pin().kills()), (third.digest, &kills));
}

#[test]
fn missing_file_is_an_error_only_without_an_agent_to_restore_it() {
    for has_agent in [true, false] {
        let folder = private_dir();
        let state = folder.path();
        activate(state, 1, &program(1));
        let second = stage(state, 2, &program(2));
        std::fs::remove_file(image_path(state, &second.image)).unwrap();
        if has_agent {
            write_private(&beat_path(state), &Beat { run: 1, count: 1, stale_ms: 0 }.encode());
        }
        let listener = UnixListener::bind(socket_path(state)).unwrap();
        let mut reader = Reader::open(state, CHANNEL).unwrap();
        publish(state, &second);
        assert!(
            accept(&listener)
                .filter_map(|report| report.loaded())
                .any(|loaded| loaded.fault.is_some())
        );
        assert_eq!(reader.tick().is_ok(), has_agent);
    }
}

#[test]
fn reader_takes_the_zone_and_the_shard_that_it_omits_from_its_host() {
    let folder = private_dir();
    let state = folder.path();
    let scope = |zone, shard| Scope::new(Some(zone), Some(shard)).unwrap();
    let move_host = |scope: &Scope| {
        write_private(&state.join("new"), encode(scope).as_bytes());
        std::fs::rename(state.join("new"), scope_path(state)).unwrap();
    };
    // The agent starts after this game.
    let fallback = Version::open_at(0, image_of(&build(&program(2))), Scope::default()).unwrap();
    let mut early = Reader::starting_with(fallback, state, CHANNEL).unwrap();
    let record = stage(state, 1, &program(1));
    move_host(&scope("eu", "7"));
    publish(state, &record);
    await_change(&mut early);
    assert_eq!(early.scope(), &scope("eu", "7"));
    assert_eq!(early.pin().page(), &program(1).page(&scope("eu", "7")));

    let opened = |scope| Reader::open_at(state, CHANNEL, scope).unwrap().scope().clone();
    assert_eq!(opened(scope(HOST, "9")), scope("eu", "9"));
    assert_eq!(opened(Scope::new(None, Some("9")).unwrap()), scope("eu", "9"));
    assert_eq!(opened(Scope::new(Some("us"), None).unwrap()), scope("us", "7"));
    assert_eq!([Scope::default(), host_scope()].map(opened), [(); 2].map(|()| scope("eu", "7")));

    move_host(&scope("us", "7"));
    await_change(&mut early);
    assert_eq!(early.scope(), &scope("us", "7"));

    std::fs::remove_file(scope_path(state)).unwrap();
    assert_eq!(opened(host_scope()), Scope::default());
    activate(state, 2, &program(2));
    await_change(&mut early);
    assert_eq!(early.scope(), &scope("us", "7"));
}

#[test]
fn deleted_files_lift_no_kill_switch_and_are_reported() {
    let folder = private_dir();
    let state = folder.path();
    activate(state, 1, &program(1));
    let kills = set_kills(state, &["gift"], 1, 1);
    let listener = UnixListener::bind(socket_path(state)).unwrap();
    let mut reader = Reader::open(state, CHANNEL).unwrap();
    std::fs::remove_file(cairn_sdk::kills::kills_path(state, CHANNEL)).unwrap();
    assert_eq!(reader.pinned().unwrap().pin().kills(), &kills);

    std::fs::remove_dir_all(state.join("live")).unwrap();
    let fault = accept(&listener).find_map(|report| report.loaded()?.fault);
    assert!(fault.unwrap().contains("has no live version"));
    assert!(!reader.tick().unwrap());
    assert_eq!(reader.pin().kills(), &kills);
}
