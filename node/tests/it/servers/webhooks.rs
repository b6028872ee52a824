//! An embedded controller posts to the webhooks of its configuration file.

use std::net::TcpListener;

use cairn_harness::blocking::until;
use cairn_harness::receiver::{Receiver, SECRET};
use cairn_harness::signal::Signal;
use cairn_harness::slot;

use super::launch::{Server, solo};
use crate::{HUNT, cairn};

#[test]
fn new_webhook_gets_no_history_and_its_queue_survives_a_crash() {
    let _slot = slot::take();
    let home = tempfile::tempdir().unwrap();
    let home = home.path();
    let mut agent = Server::agent(home, &solo(home, "hunt/prod"));
    for version in ["1.0.0", "1.0.1"] {
        agent.cli.ok(&["publish", HUNT, "--version", version]);
    }
    agent.cli.ok("rollout 1.0.0 --reason history");
    agent.process.stop(Signal::TERM);

    let (receiver, hung) = (Receiver::start().unwrap(), TcpListener::bind("127.0.0.1:0").unwrap());
    let (file, hung_url) = (home.join("cairn.toml"), home.join("hung.url"));
    std::fs::write(&hung_url, format!("http://{}/{SECRET}", hung.local_addr().unwrap())).unwrap();
    let settings = format!(
        "[webhooks.hung]\nurl_file = {hung_url:?}\n[webhooks.ops]\nurl_file = {:?}\n",
        receiver.url_file()
    );
    std::fs::write(&file, settings).unwrap();
    let config = cairn().env("CAIRN_CONFIG", &file).run("config").text();
    assert!(config.contains("hung,ops") && !config.contains(SECRET), "{config}");
    let command = solo(home, "hunt/prod").env("CAIRN_CONFIG", &file);
    receiver.respond(503);
    let mut agent = Server::agent(home, &command);
    agent.cli.ok("kill crypt_drop --reason @everyone");
    agent.cli.ok("unkill crypt_drop --reason fixed");
    agent
        .cli
        .ok("rollout 1.0.1 --steps 100% --bake 1s --min-evaluations 1 --progress-deadline 1s --reason r");
    let status = || agent.cli.run("status").text();
    until(|| status().contains("webhook ops is failing, with 4 messages waiting"));
    assert!(!status().contains(SECRET));
    let log = agent.process.stop(Signal::KILL).text();
    assert!(log.contains("notification failed") && !log.contains(SECRET), "{log}");

    let agent = Server::agent(home, &command);
    receiver.respond(200);
    agent.cli.env("CAIRN_ACTOR", "ann").ok("rollout abort --reason stuck");
    until(|| receiver.accepted().len() >= 5);
    let messages = receiver.accepted();
    let events: Vec<_> = messages.iter().map(|one| one["event"].as_str().unwrap()).collect();
    assert_eq!(events, ["kill", "unkill", "rollout", "stall", "rollback"]);
    assert_eq!(messages[0], receiver.requests()[0].body);
    let fields = ["channel", "previous_version", "version", "actor", "reason"];
    let values = fields.map(|field| messages[4][field].as_str().unwrap());
    assert_eq!(values, ["hunt/prod", "1.0.1", "1.0.0", "ann", "stuck"]);
}
