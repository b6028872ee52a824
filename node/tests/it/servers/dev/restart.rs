//! `cairn dev --api ADDR --state DIR` over restarts and crashes.
#![allow(clippy::disallowed_methods, reason = "real processes run on the real clock")]

use std::fs;
use std::net::TcpListener;
use std::path::Path;
use std::process::Command;
use std::time::{Duration, Instant};

use cairn_harness::deadline;
use cairn_harness::signal::{self, Signal};
use cairn_sdk::{Engine, Reader};

use super::{Dev, apis, get, http, run};

/// Relative, and with a space that the `export` line must quote.
const STATE: &str = "dev state";

impl Dev {
    fn end(&mut self, signal: Signal) {
        signal::send(self.child.id(), signal).unwrap();
        assert_eq!(self.child.wait().unwrap().success(), signal != Signal::KILL);
    }

    fn restart(&mut self, more: &[&str]) {
        (self.child, self.lines) =
            Dev::spawn(self.home.path(), &[&["--state", STATE], more].concat());
    }
}

#[test]
fn a_running_game_follows_dev_over_a_restart_and_a_crash() {
    let _serial = deadline::lock();
    let mut dev = Dev::start(&["--nodes", "2", "--state", STATE]);
    let exports = dev.until(&["ready", "CAIRN_GAMES='/"]);
    let ready = dev.ready();
    let (api, keys) = (&apis(&ready)[0], ready["keys"].as_str().unwrap());
    let games = Path::new(ready["nodes"][0]["state"].as_str().unwrap());
    let mut game = Reader::open(games, "hunt/dev").unwrap();
    assert_ne!(fs::read_dir(games.join("code").join(Engine::key())).unwrap().count(), 0);
    get(api, "/v1/events?consumer=game");
    assert_eq!(http(api, "POST /v1/events", r#"{"topic":"kept"}"#).0, 201);

    // Unchanged sources keep their version, which a new node fetches.
    dev.end(Signal::INT);
    dev.restart(&["--nodes", "3"]);
    let line = dev.until(&["activated"]);
    assert!(line.contains("0.0.1 on 3/3") && line.contains("generation 1, restart"), "{line}");
    assert_eq!(dev.until(&["ready"]), exports);

    dev.end(Signal::KILL);
    let crypt = dev.rules("crypt.rules.hcl");
    fs::write(&crypt, fs::read_to_string(&crypt).unwrap().replace("900", "800")).unwrap();
    dev.restart(&["--nodes", "1", "--api", api.strip_prefix("http://").unwrap()]);
    assert!(dev.until(&["activated"]).contains("0.0.2 on 1/1"));
    assert_eq!(dev.until(&["ready"]), exports);
    let started = Instant::now();
    while game.pin().generation != 2 {
        assert!(started.elapsed() < Duration::from_secs(60), "the game did not get the edit");
        game.tick().unwrap();
        std::thread::yield_now();
    }
    assert_eq!(get(api, "/v1/events?consumer=game&wait=30s")["events"][0]["topic"], "kept");

    // The first run's keys and version still work. At the next start the sources win over the rollback.
    let rollback = run(api, keys, &["rollback", "--reason", "test"]);
    assert!(rollback.status.success(), "{rollback:?}");
    assert_eq!(get(api, "/v1/ruleset")["version"], "0.0.1");
    dev.end(Signal::TERM);
    dev.restart(&["--nodes", "2"]);
    assert!(dev.until(&["activated"]).contains("0.0.3 on 2/2"));
    dev.stop(Signal::INT);
}

#[test]
#[ignore = "needs tar"]
fn a_directory_of_release_0_5_opens_whole() {
    let _serial = deadline::lock();
    let home = tempfile::tempdir().unwrap();
    let sample = concat!(env!("CARGO_MANIFEST_DIR"), "/../tests/samples/0.5.0/data.tar.gz");
    let unpacked = Command::new("tar").args(["-xzf", sample, "-C"]).arg(home.path()).status();
    assert!(unpacked.unwrap().success());
    fs::create_dir(home.path().join("tmp")).unwrap();
    let arguments = ["--nodes", "1", "--state", "state", "--api", "127.0.0.1:0"];
    let (child, lines) = Dev::spawn(home.path(), &arguments);
    let mut dev = Dev { child, lines, home, said: Vec::new() };
    let line = dev.until(&["activated"]);
    assert!(line.contains("0.0.1 on 1/1") && line.contains("generation 1, restart"), "{line}");
    dev.until(&["watching"]);

    let api = &apis(&dev.ready())[0];
    let consumer = &get(api, "/v1/consumers")["consumers"][0];
    assert!(consumer["idle_ms"].as_u64().unwrap() >= 60_000, "{consumer}");
    assert_eq!(get(api, "/v1/events?consumer=away&wait=30s")["events"][0]["topic"], "kept");
    dev.stop(Signal::INT);
}

#[test]
fn unusable_directories_and_addresses_are_refused() {
    let _serial = deadline::lock();
    let mut dev = Dev::start(&["--nodes", "1", "--state", STATE]);
    dev.until(&["watching"]);
    let (home, ready) = (dev.home.path().to_owned(), dev.ready());
    let check = |more: &[&str], exit: i32, message: &str| {
        let output = Dev::command(&home, more)
            .args(["--nodes", "1", "--exit-after-ready"])
            .output()
            .unwrap();
        assert_eq!(output.status.code(), Some(exit), "{output:?}");
        assert!(String::from_utf8_lossy(&output.stderr).contains(message), "{output:?}");
    };
    check(&["--state", STATE], 7, "another `cairn dev` is using");
    assert_eq!(dev.ready(), ready);
    assert_eq!(get(&apis(&ready)[0], "/v1/ruleset")["version"], "0.0.1");
    dev.end(Signal::INT);

    check(&["--state", "."], 2, "is not empty");
    check(&["--state", "rules/.state"], 2, "is inside the rule directory");
    assert!(!home.join("dev.lock").exists() && !home.join("rules/.state").exists());
    check(&["--state", "log"], 2, "cannot use log");
    check(&["--api", "0.0.0.0:0"], 2, "not a loopback address");
    let taken = TcpListener::bind("127.0.0.1:0").unwrap();
    check(
        &["--state", STATE, "--api", &taken.local_addr().unwrap().to_string()],
        2,
        "cannot listen",
    );

    let state = home.join(STATE);
    fs::rename(state.join("keys"), state.join("keys.draft")).unwrap();
    check(&["--state", STATE], 2, "keys is missing");
    // This leaves what a crash during the first start would.
    for dir in ["node-1", "coordinator"] {
        fs::remove_dir_all(state.join(dir)).unwrap();
    }
    check(&["--state", STATE, "--api", "127.0.0.1:0"], 0, "");
}
