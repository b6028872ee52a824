//! `cairn dev --api ADDR --state DIR` over restarts and crashes.

use std::fs;
use std::net::TcpListener;
use std::path::Path;

use cairn_harness::blocking::{Cli, until};
use cairn_harness::http::Request;
use cairn_harness::signal::Signal;
use cairn_harness::slot;
use cairn_sdk::{Engine, Reader};

use super::{Dev, get};
use crate::cairn;
use crate::servers::launch::{self, apis};

/// Relative, and with a space that the `export` line must quote.
const STATE: &str = "dev state";

impl Dev {
    fn end(&mut self, signal: Signal) {
        assert_eq!(self.process.stop(signal).status.success(), signal != Signal::KILL);
    }

    fn restart(&mut self, more: &[&str]) {
        self.process = Dev::spawn(self.home.path(), &[&["--state", STATE], more].concat());
    }
}

#[test]
fn running_game_survives_a_dev_restart_and_crash() {
    let _slot = slot::take();
    let mut dev = Dev::start(&["--nodes", "2", "--state", STATE]);
    let exports = dev.process.until(&["ready", "CAIRN_GAMES='/"]);
    let ready = dev.process.ready_file();
    let (api, keys) = (&apis(&ready)[0], ready["keys"].as_str().unwrap());
    let games = Path::new(ready["nodes"][0]["state"].as_str().unwrap());
    let mut game = Reader::open(games, "hunt/dev").unwrap();
    assert_ne!(fs::read_dir(games.join("code").join(Engine::key())).unwrap().count(), 0);
    get(api, "/v1/events?consumer=game");
    Request::new(api, "POST /v1/events").body(r#"{"topic":"kept"}"#).returns(201);

    // Unchanged sources keep their version, which a new node fetches.
    dev.end(Signal::INT);
    dev.restart(&["--nodes", "3"]);
    let line = dev.process.until(&["activated"]);
    assert!(line.contains("0.0.1 on 3/3") && line.contains("generation 1, restart"), "{line}");
    assert_eq!(dev.process.until(&["ready"]), exports);
    // A wait for former peers would outlast this request.
    get(api, "/v1/events?consumer=new");

    dev.end(Signal::KILL);
    let crypt = dev.rules("crypt.rules.hcl");
    fs::write(&crypt, fs::read_to_string(&crypt).unwrap().replace("900", "800")).unwrap();
    dev.restart(&["--nodes", "1", "--api", api.strip_prefix("http://").unwrap()]);
    assert!(dev.process.until(&["activated"]).contains("0.0.2 on 1/1"));
    assert_eq!(dev.process.until(&["ready"]), exports);
    until(|| {
        game.tick().unwrap();
        game.pin().generation == 2
    });
    assert_eq!(get(api, "/v1/events?consumer=game&wait=30s")["events"][0]["topic"], "kept");

    // The first run's keys and version still work. At the next start the sources win over the rollback.
    cairn().agent(api).keys(keys).ok("rollback --reason test");
    assert_eq!(get(api, "/v1/ruleset")["version"], "0.0.1");
    dev.end(Signal::TERM);
    dev.restart(&["--nodes", "2"]);
    assert!(dev.process.until(&["activated"]).contains("0.0.3 on 2/2"));
    dev.stop(Signal::INT);
}

#[test]
#[ignore = "needs tar"]
fn state_directory_from_0_5_opens_intact() {
    let _slot = slot::take();
    let home = tempfile::tempdir().unwrap();
    let sample = concat!(env!("CARGO_MANIFEST_DIR"), "/../tests/samples/0.5.0/data.tar.gz");
    Cli::new("tar").dir(&home).ok(&["-xzf", sample]);
    let arguments = ["--nodes", "1", "--state", "state", "--api", "127.0.0.1:0"];
    let mut dev = Dev { process: Dev::spawn(home.path(), &arguments), home };
    let line = dev.process.until(&["activated"]);
    assert!(line.contains("0.0.1 on 1/1") && line.contains("generation 1, restart"), "{line}");
    dev.process.until(&["watching"]);

    let api = &apis(&dev.process.ready_file())[0];
    let consumer = &get(api, "/v1/consumers")["consumers"][0];
    assert!(consumer["idle_ms"].as_u64().unwrap() >= 60_000, "{consumer}");
    assert_eq!(get(api, "/v1/events?consumer=away&wait=30s")["events"][0]["topic"], "kept");
    dev.stop(Signal::INT);
}

#[test]
fn unusable_directories_and_addresses_are_refused() {
    let _slot = slot::take();
    let mut dev = Dev::start(&["--nodes", "1", "--state", STATE]);
    dev.process.until(&["watching"]);
    let (home, ready) = (dev.home.path().to_owned(), dev.process.ready_file());
    let second = launch::dev(&home, home.join("rules")).args("--nodes 1 --exit-after-ready");
    second.fails(7, &["--state", STATE], &["another `cairn dev` is using"]);
    assert_eq!(dev.process.ready_file(), ready);
    assert_eq!(get(&apis(&ready)[0], "/v1/ruleset")["version"], "0.0.1");
    dev.end(Signal::INT);

    second.fails(2, "--state .", &["is not empty"]);
    second.fails(2, "--state rules/.state", &["is inside the rule directory"]);
    assert!(!home.join("dev.lock").exists() && !home.join("rules/.state").exists());
    second.fails(2, "--state log", &["cannot use log"]);
    second.fails(2, "--api 0.0.0.0:0", &["not a loopback address"]);
    let taken = TcpListener::bind("127.0.0.1:0").unwrap();
    second.fails(
        2,
        &["--state", STATE, "--api", &taken.local_addr().unwrap().to_string()],
        &["cannot listen"],
    );

    let state = home.join(STATE);
    fs::rename(state.join("keys"), state.join("keys.draft")).unwrap();
    second.fails(2, &["--state", STATE], &["keys is missing"]);
    // Simulate a crash during the first start.
    for dir in ["node-1", "coordinator"] {
        fs::remove_dir_all(state.join(dir)).unwrap();
    }
    second.ok(&["--state", STATE, "--api", "127.0.0.1:0"]);
}
