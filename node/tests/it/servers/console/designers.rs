//! Two designers edit their own checkouts in a browser, by keyboard.

use cairn_harness::files::copy;
use cairn_harness::{TIMEOUT, slot};
use serde_json::json;

use super::{chromium, node, scripts};
use crate::cairn;
use crate::servers::launch::{Server, solo};

#[test]
#[ignore = "long: needs chromium and node; CI merges two designers' work in `sharing`"]
fn neither_of_two_designers_loses_the_work_of_the_other() {
    let _slot = slot::take();
    let home = tempfile::tempdir().unwrap();
    let home = home.path();
    cairn().dir(home).ok("init hunt");
    let server = Server::agent(home, &solo(home, "hunt/prod"));
    let cli = server.cli.dir(home);
    cli.ok("publish hunt --version 1.0.0");
    cli.ok("rollout 1.0.0 --reason launch");
    let mut consoles = ["alice", "bob"].map(|name| {
        copy(home.join("hunt"), home.join(name));
        cli.env("CAIRN_ACTOR", name).spawn(&format!("console --port 0 --rules {name}"))
    });
    let urls = consoles.each_mut().map(|console| console.line(|line| line.starts_with("http://")));
    let shots = std::env::var("CAIRN_SHOTS").ok();
    let config = json!({"browser": chromium(), "url": urls[0], "bob": urls[1], "agents": [], "shots": shots});
    let [.., script, _] = scripts(home);
    cli.program(node())
        .env("HOME", home)
        .timeout(10 * TIMEOUT)
        .arg(script)
        .ok(&[config.to_string()]);

    assert_eq!(server.request("GET /v1/params/monsters_per_player").json()["value"], 4);
    assert!(cli.ok("export odds").contains(",ring,"));
    assert!(cli.exits(3, "plan alice").contains("30 21 * * * Europe/Paris"));
    cli.ok("plan bob");
}
