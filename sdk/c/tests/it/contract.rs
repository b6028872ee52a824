//! The contract of docs/games-reference.md in C. Each promise runs in its own process.

use std::process::Command;

use cairn_sdk::Kills;

use crate::calls::live_state_dir;
use crate::cases::image;

/// Runs a part of `contract.c`, and returns its standard error.
fn run(part: &str) -> String {
    let state = live_state_dir(image());
    let kills = cairn_sdk::kills::encode("cases/dev", &Kills::new(["greeting".to_owned()]));
    std::fs::write(state.path().join("kills"), kills).unwrap();
    let library = cairn_harness::artifacts::c_library("so").unwrap();
    // The library's soname.
    std::os::unix::fs::symlink(library, state.path().join("libcairn.so")).unwrap();
    let game = state.path().join("game");
    let mut compile = Command::new(std::env::var("CC").unwrap_or_else(|_| "cc".into()));
    compile.current_dir(env!("CARGO_MANIFEST_DIR"));
    compile.args([
        "-Wall",
        "-Wextra",
        "-Werror",
        "-pthread",
        "-Iinclude",
        "tests/it/contract.c",
        "-o",
    ]);
    assert!(
        compile.arg(&game).arg("-L").arg(state.path()).arg("-lcairn").status().unwrap().success()
    );
    let mut game = Command::new(game);
    let output =
        game.arg(part).current_dir(&state).env("LD_LIBRARY_PATH", state.path()).output().unwrap();
    assert!(output.status.success() && output.stdout == b"done\n", "{output:?}");
    String::from_utf8(output.stderr).unwrap()
}

#[test]
fn threads_get_their_own_answer_or_an_error() {
    assert_eq!(run("threads"), "");
}

#[test]
fn signals_stay_the_games() {
    assert_eq!(run("signals"), "");
}

#[test]
fn calls_work_and_fail_in_exit_handlers() {
    assert_eq!(run("exit"), "");
}

#[test]
fn shortage_of_descriptors_is_logged_and_retried() {
    assert!(run("descriptors").contains("Too many open files"));
}

#[test]
fn lasting_fault_fails_tick_but_not_update() {
    assert!(run("mode").contains("others may write to it"));
}

#[test]
fn game_without_descriptors_reaches_a_restarted_agent() {
    assert_eq!(run("restart"), "");
}
