//! However a test ends, it leaves no process behind.
#![cfg(target_os = "linux")]

use std::fs;

use cairn_harness::blocking::{Cli, until};
use cairn_harness::signal::Signal;
use serde_json::Value;

/// Prints the id of an orphan that has none of the test's variables or streams.
const DAEMON: &str = "(env -i sleep 600 >/dev/null 2>&1 & echo $!)";

fn is_running(id: &str) -> bool {
    let id: u32 = id.trim().parse().unwrap();
    fs::read_to_string(format!("/proc/{id}/stat")).is_ok_and(|stat| !stat.contains(") Z "))
}

#[track_caller]
fn check(script: &str, signal: Option<Signal>, code: i32) {
    let directory = tempfile::tempdir().unwrap();
    let supervise = Cli::new(env!("CARGO_BIN_EXE_supervise")).dir(&directory);
    let mut test = supervise.spawn(&["records", "sh", "-c", script, "--exact", "a::b"]);
    let daemon = test.next_line();
    if let Some(signal) = signal {
        assert!(is_running(&daemon));
        test.signal(signal);
    }
    test.wait().exits(code);
    assert!(!is_running(&daemon));
    let record = fs::read(directory.path().join("records")).unwrap();
    let record: Value = serde_json::from_slice(&record).unwrap();
    assert_eq!(record["name"], "a::b");
    assert_eq!(record["passed"], code == 0);
}

#[test]
fn daemon_is_stopped_and_the_result_is_kept() {
    check(DAEMON, None, 0);
    check(&format!("{DAEMON}; exit 101"), None, 101);
    check(&format!("{DAEMON}; kill -KILL $$"), None, 1);
}

#[test]
fn daemon_is_stopped_after_a_timeout_or_ctrl_c() {
    for signal in [Signal::TERM, Signal::INT] {
        check(&format!("{DAEMON}; sleep 600"), Some(signal), 1);
    }
}

#[test]
#[ignore = "slow: waits for the grace period"]
fn daemon_that_ignores_sigterm_is_killed() {
    check(&format!("trap '' TERM; {DAEMON}; exit 101"), None, 101);
}

#[test]
fn dropping_a_shell_kills_its_grandchildren() {
    let mut shell = Cli::new("sh").spawn(&["-c", "(sleep 600 & echo $!; wait) & wait"]);
    let grandchild = shell.next_line();
    assert!(is_running(&grandchild));
    drop(shell);
    until(|| !is_running(&grandchild));
}
