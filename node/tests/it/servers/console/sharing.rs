//! Two designers share a repository, and approve each other's versions, without a terminal.

use cairn_harness::{TIMEOUT, slot};
use serde_json::json;

use super::{chromium, node, scripts};
use crate::servers::sharing::Studio;

#[test]
#[ignore = "needs chromium and node"]
fn two_designers_merge_and_approve_through_the_console() {
    let _slot = slot::take();
    let studio = Studio::new();
    let mut consoles = ["alice", "bob"].map(|name| studio.console(name));
    let urls = consoles.each_mut().map(|console| console.line(|line| line.starts_with("http://")));
    let config = json!({
        "browser": chromium(),
        "url": urls[0],
        "bob": urls[1],
        "agents": [],
        "origin": studio.path("origin.git"),
        "shots": std::env::var("CAIRN_SHOTS").ok(),
    });
    let home = studio.path(".");
    let script = scripts(&home)[0].with_file_name("sharing.mjs");
    let drive = studio.server.cli.program(node()).env("HOME", &home).timeout(10 * TIMEOUT);
    drive.arg(script).ok(&[config.to_string()]);

    assert_eq!(studio.rules("alice"), studio.rules("bob"));
    for (name, value) in [("spawns", 9), ("elites", 2)] {
        assert_eq!(studio.server.request(&format!("GET /v1/params/{name}")).json()["value"], value);
    }
    for name in ["alice", "bob"] {
        studio.assert_clean(name);
        studio.cli(name).ok("plan rules");
    }
}
