//! A `cairn agent` process with an embedded coordinator: release, SIGKILL and recovery.

use std::path::Path;

use cairn_harness::signal::Signal;
use cairn_harness::slot;
use serde_json::Value;

use super::launch::{Server, solo};
use crate::{HUNT, cairn};

fn start(home: &Path) -> Server {
    let agent = Server::agent(home, &solo(home, "hunt/prod"));
    let (stdout, ready) = (agent.process.stdout(), agent.process.ready_file());
    assert!(agent.api.starts_with("http://127.0.0.1:"), "{ready}");
    assert!(stdout.starts_with(&format!("ready solo api={} ", agent.api)), "{stdout}");
    assert_eq!((ready["id"].as_str().map(str::len), &ready["socket"]), (Some(32), &Value::Null));
    agent
}

#[test]
fn a_release_survives_kill_9_and_only_listed_keys_may_sign() {
    let _slot = slot::take();
    let home = tempfile::tempdir().unwrap();
    let home = home.path();
    let mut agent = start(home);

    // Commands report that no version is live yet.
    let context = r#"{"level":50,"zone":"crypt","party":1}"#;
    let eval = ["eval", "crypt_drop", "--context", context, "--seed", "3", "-o", "json"];
    agent.cli.run(&eval).exits(6).prints(&["no version is live yet"]);
    agent.cli.run("rollback --reason r").exits(2).prints(&["no version"]);

    agent.cli.ok(&["publish", HUNT, "--version", "1.0.0"]);
    agent.cli.ok("rollout 1.0.0 --reason first");
    let line = agent.process.next_line();
    assert!(line.starts_with("activated hunt/prod generation=1 version=1.0.0"), "{line}");
    let live = agent.cli.run(&eval).json();
    let local = cairn().args(&eval).run(&["--rules", HUNT]).json();
    assert_eq!(live["results"], local["results"], "live and local results must match");
    let none = agent.cli.run("rollback --reason r").exits(2).text();
    assert!(none.contains("no version before it"), "{none}");

    // Signatures by another cluster's keys are rejected.
    let other = home.join("other").display().to_string();
    cairn().ok(&["keys", "new", &other]);
    let foreign = agent.cli.run(&["publish", HUNT, "--version", "1.0.1", "--keys", &other]);
    foreign.exits(3).prints(&["key"]);
    agent.cli.ok(&["publish", HUNT, "--version", "1.0.1"]);
    let foreign = agent.cli.run(&["rollout", "1.0.1", "--reason", "r", "--keys", &other]);
    foreign.exits(2).prints(&["key"]);

    // After SIGKILL and a restart, the same digest is live before the first request.
    agent.process.stop(Signal::KILL);
    let mut agent = start(home);
    let line = agent.process.next_line();
    assert!(line.starts_with("activated hunt/prod generation=1 version=1.0.0"), "{line}");
    let again = agent.cli.run(&eval).json();
    assert_eq!((&again["results"], &again["digest"]), (&live["results"], &live["digest"]));

    agent.process.stop(Signal::TERM).ok();
}
