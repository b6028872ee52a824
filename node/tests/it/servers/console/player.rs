//! A designer finds out in a browser why a player of the example got no drop.

use cairn_harness::files::copy;
use cairn_harness::{TIMEOUT, slot};
use serde_json::json;

use super::{chromium, node, scripts};
use crate::EXAMPLE;
use crate::servers::launch::{Server, solo};

#[test]
#[ignore = "needs chromium and node"]
fn a_designer_finds_why_a_player_got_no_drop() {
    let _slot = slot::take();
    let home = tempfile::tempdir().unwrap();
    let home = home.path();
    copy(EXAMPLE, home.join("rules"));
    let server = Server::agent(home, &solo(home, "treasure_hunt/prod"));
    let cli = server.cli.dir(home);
    cli.ok("publish rules --version 1.0.0");
    cli.ok("rollout 1.0.0 --reason launch");
    let mut console = cli.spawn("console --port 0 --rules rules");
    let url = console.line(|line| line.starts_with("http://"));
    let shots = std::env::var("CAIRN_SHOTS").ok();
    let config = json!({"browser": chromium(), "url": url, "agents": [], "shots": shots});
    let script = scripts(home)[0].with_file_name("player.mjs");
    std::fs::write(&script, include_str!("player.mjs")).unwrap();
    let drive = cli.program(node()).env("HOME", home).timeout(10 * TIMEOUT).arg(script);
    drive.ok(&[config.to_string()]);
}
