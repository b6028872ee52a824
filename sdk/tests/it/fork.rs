//! Handles in the child of a fork follow or fail, and leave the parent's sessions alone.

use std::collections::BTreeSet;
use std::io::{ErrorKind, Read as _, Write as _};
use std::os::unix::net::UnixListener;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use cairn_sdk::events::{Consumer, Event, Publisher, Subscription};
use cairn_sdk::report::{Activity, Count, Report, socket_path};
use cairn_sdk::{Reader, fresh_seed};

use crate::reader::{CHANNEL, activate, await_change, program, set_kills};
use crate::reports::accept;
use crate::support::private_dir;

unsafe extern "C" {
    fn fork() -> i32;
    safe fn alarm(seconds: u32) -> u32;
    safe fn _exit(code: i32) -> !;
    safe fn waitpid(child: i32, status: &mut i32, options: i32) -> i32;
}

/// Runs a test in a process of its own, where no other test can hold a lock.
fn isolated(test: impl FnOnce()) {
    if std::env::var_os("FORK_TEST").is_some() {
        alarm(120);
        return test();
    }
    let mut command = std::process::Command::new(std::env::current_exe().unwrap());
    command.args([std::thread::current().name().unwrap(), "--exact", "--nocapture"]);
    let output = command.env("FORK_TEST", "1").output().unwrap();
    assert!(String::from_utf8_lossy(&output.stdout).contains(" 1 passed"), "{output:?}");
}

/// Passes a copy of `handles` to a child, waits for its success, and returns the originals.
fn in_child<T>(handles: T, run: impl FnOnce(T)) -> T {
    // SAFETY: The process is isolated, and its other threads use only the SDK.
    let (child, mut status) = (unsafe { fork() }, 0);
    if child == 0 {
        alarm(60);
        _exit(catch_unwind(AssertUnwindSafe(|| run(handles))).is_err().into());
    }
    assert_eq!((waitpid(child, &mut status, 0), status), (child, 0));
    handles
}

#[test]
fn child_follows_and_reports_as_a_game_of_its_own() {
    isolated(|| {
        let state = private_dir();
        activate(state.path(), 1, &program(1));
        let listener = UnixListener::bind(socket_path(state.path())).unwrap();
        let mut reader = in_child(Reader::open(state.path(), CHANNEL).unwrap(), Reader::close);
        let pin = reader.pinned().unwrap();
        reader.pin().param("param_0").unwrap();
        let (reader, _pin) = in_child((reader, pin), |(mut reader, mut pin)| {
            let off = set_kills(state.path(), &["pay"], 1, 1);
            assert!(reader.tick().unwrap() && pin.tick().unwrap());
            assert_eq!([reader.pin().kills(), pin.pin().kills()], [&off; 2]);
            activate(state.path(), 2, &program(2));
            await_change(&mut reader);
            reader.close();
        });
        reader.abort();
        let [parent, child] = [(); 2].map(|()| accept(&listener).collect::<Vec<_>>());
        assert_ne!(parent[0].game.process, child[0].game.process);
        let is_closed = |one: &Report| one.activity() == Some(Activity::Closed);
        let has_read = |one: &Report| one.batch.counts.iter().any(|one| one.kind == Count::READS);
        assert!(child.iter().any(is_closed) && !parent.iter().any(is_closed));
        assert!(parent.iter().any(has_read) && !child.iter().any(has_read));
    });
}

#[test]
fn workers_and_threads_draw_different_seeds() {
    isolated(|| {
        let (mut seeds, pipe) = std::io::pipe().unwrap();
        let draw = || (0..10).for_each(|_| (&pipe).write_all(&fresh_seed().to_le_bytes()).unwrap());
        // The parent has not drawn before the first round.
        for _ in 0..2 {
            in_child((), |()| draw());
            in_child((), |()| draw());
            std::thread::scope(|threads| drop(threads.spawn(draw)));
            draw();
        }
        let mut all = [[0; 8]; 80];
        seeds.read_exact(all.as_flattened_mut()).unwrap();
        let distinct = BTreeSet::from(all.map(u64::from_le_bytes));
        assert!(distinct.len() == all.len() && distinct.last() < Some(&(1 << 53)), "{distinct:?}");
    });
}

#[test]
fn child_inherits_no_lock_from_a_busy_thread() {
    static IS_DONE: AtomicBool = AtomicBool::new(false);
    isolated(|| {
        let state = private_dir();
        activate(state.path(), 1, &program(1));
        let mut reader = Reader::open(state.path(), CHANNEL).unwrap();
        let (mut pin, (started, start)) = (reader.pinned().unwrap(), std::sync::mpsc::channel());
        let busy = std::thread::spawn(move || {
            started.send(()).unwrap();
            while !IS_DONE.load(Ordering::Relaxed) {
                pin.pinned().unwrap().evaluator().unwrap();
            }
        });
        start.recv().unwrap();
        for _ in 0..20 {
            reader = in_child(reader, |mut reader| {
                reader.evaluator().unwrap();
                Reader::open(state.path(), CHANNEL).unwrap().evaluator().unwrap();
            });
        }
        IS_DONE.store(true, Ordering::Relaxed);
        busy.join().unwrap();
    });
}

#[test]
fn inherited_event_handles_fail_and_leave_the_connections_open() {
    isolated(|| {
        let dir = private_dir();
        let listener = UnixListener::bind(dir.path().join("api")).unwrap();
        let (agent, event) =
            (format!("unix:{}/api", dir.path().display()), || Event::new("boss", "{}"));
        let open = || {
            let publisher = Publisher::open(&agent).unwrap();
            publisher.publish(event()).unwrap();
            let consumer = Consumer::open(&agent, Subscription::new("game")).unwrap();
            ((publisher, consumer), [(); 2].map(|()| listener.accept().unwrap().0))
        };
        let (handles, streams) = open();
        let (publisher, _consumer) = in_child(handles, |(publisher, consumer)| {
            assert!(publisher.publish(event()).is_err() && publisher.wait(Duration::MAX).is_none());
            assert!(consumer.wait(Duration::MAX).is_err() && consumer.ack(0).is_err());
            for health in [publisher.health(), consumer.health()] {
                assert_eq!(health.problem.unwrap().code, "forked");
            }
            assert!(
                publisher.close(Duration::MAX).is_err() && consumer.close(Duration::MAX).is_err()
            );
            std::mem::forget(open());
        });
        for mut stream in streams {
            stream.set_nonblocking(true).unwrap();
            assert_eq!(
                stream.read_to_end(&mut Vec::new()).unwrap_err().kind(),
                ErrorKind::WouldBlock
            );
        }
        assert!(publisher.close(Duration::ZERO).is_err());
    });
}
