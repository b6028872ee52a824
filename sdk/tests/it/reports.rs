//! A reader reports its progress, its reads and the way it ends.

use std::io::Read as _;
use std::os::unix::net::UnixListener;

use cairn_sdk::Reader;
use cairn_sdk::report::{Activity, Count, Read, Report, socket_path};

use crate::reader::{CHANNEL, activate, program};
use crate::support::private_dir;

/// Returns a reader, and an iterator over its reports that ends with the connection.
fn open() -> (Reader, impl Iterator<Item = Report>) {
    let state = private_dir();
    activate(state.path(), 1, &program(1));
    let listener = UnixListener::bind(socket_path(state.path())).expect("a socket");
    let reader = Reader::open(state.path(), CHANNEL).expect("a live version");
    (reader, accept(&listener).inspect(move |_| assert!(state.path().exists())))
}

/// The reports of the next connection.
pub(crate) fn accept(listener: &UnixListener) -> impl Iterator<Item = Report> + use<> {
    let (mut stream, _) = listener.accept().expect("a connection");
    let reports = std::iter::from_fn(move || {
        let mut length = [0; 4];
        stream.read_exact(&mut length).ok()?;
        let mut body = vec![0; u32::from_le_bytes(length) as usize];
        stream.read_exact(&mut body).expect("a whole frame");
        Report::decode(&body).expect("a report")
    });
    reports.take(100)
}

#[test]
fn a_tick_is_reported_once_and_idleness_until_the_next_tick() {
    let (mut reader, reports) = open();
    let mut activities = reports.filter_map(|report| report.activity());
    reader.idle();
    assert!(activities.any(|activity| activity == Activity::Idle));
    assert_eq!(activities.next(), Some(Activity::Idle));
    reader.tick().unwrap();
    assert!(activities.any(|activity| activity == Activity::Active));
    assert_eq!(activities.next(), Some(Activity::Quiet));
}

#[test]
fn close_and_drop_are_orderly_but_abort_and_panic_are_not() {
    let is_orderly = |end: fn(Reader)| {
        let (reader, mut reports) = open();
        let _ = std::thread::spawn(move || end(reader)).join();
        reports.any(|report| report.activity() == Some(Activity::Closed))
    };
    assert!(is_orderly(Reader::close));
    assert!(is_orderly(drop));
    assert!(!is_orderly(Reader::abort));
    assert!(!is_orderly(|_reader| panic!("the game fails")));
}

#[test]
fn reads_are_counted_apart_from_evaluations() {
    let (reader, reports) = open();
    let version = reader.pin();
    assert!(version.param(version.image().params().next().unwrap().name).is_some());
    assert!(version.param("gone").is_none() && version.param_cell("gone").is_none());
    assert!(version.data_table("gone").is_err() && version.expect_table("gone", "id").is_err());
    assert!(version.param_raw(0).is_some() && version.param_raw(u16::MAX).is_none());
    assert!(version.file("gone").is_err());
    reader.close();
    let counts: Vec<Count> = reports.flat_map(|report| report.batch.counts).collect();
    let sums = |kind: u8| {
        Read::ALL.map(|read| {
            let own = counts.iter().filter(|one| one.kind == kind && one.name == read.name());
            own.map(|one| one.count).sum::<u32>()
        })
    };
    assert_eq!((sums(Count::READS), sums(Count::READ_ERRORS)), ([1, 0, 0], [3, 2, 1]));
    assert!(counts.iter().all(|one| one.kind != Count::EVALUATIONS));
}

#[test]
fn a_name_that_was_read_is_reported_again_to_a_restarted_agent() {
    let state = private_dir();
    activate(state.path(), 1, &program(1));
    let listener = UnixListener::bind(socket_path(state.path())).expect("a socket");
    let reader = Reader::open(state.path(), CHANNEL).expect("a live version");
    let version = reader.pin();
    let name = version.image().params().next().unwrap().name;
    assert!(version.param_index("gone").is_none() && version.param_index(name).is_some());
    for _ in 0..2 {
        let mut counts = accept(&listener).flat_map(|report| report.batch.counts);
        assert_eq!(counts.find(|one| one.kind == 12).unwrap().name, format!("param.{name}"));
    }
}

#[test]
fn pins_report_through_their_parent_and_keep_each_others_alarms() {
    let (mut reader, mut reports) = open();
    let mut pins = [reader.pinned().unwrap(), reader.pinned().unwrap()];
    assert!(reports.any(|report| report.pins().eq([(reader.pin().digest, "1.0.0")])));
    pins[0].tick().unwrap();
    assert!(reports.any(|report| report.activity() == Some(Activity::Active)));
    pins.iter_mut().for_each(|pin| pin.signal(false, "players leave"));
    pins[1].signal(true, "");
    pins.into_iter().for_each(Reader::close);
    let last = reports.find(|one| one.activity().is_some() && one.pins().count() == 0).unwrap();
    assert!(last.activity() == Some(Activity::Quiet) && last.alarm.is_some());
}
