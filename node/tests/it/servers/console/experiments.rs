//! A designer runs an A/B test, cancels an event and discards a draft, without a text editor.

use cairn_harness::{TIMEOUT, slot};
use serde_json::json;

use super::{chromium, node, scripts};
use crate::cairn;
use crate::servers::launch::{Server, solo};

#[test]
#[ignore = "needs chromium and node"]
fn an_experiment_a_cancelled_event_and_a_discarded_draft_leave_only_the_winning_value() {
    let _slot = slot::take();
    let home = tempfile::tempdir().unwrap();
    let home = home.path();
    cairn().dir(home).ok("init hunt");
    let read = || std::fs::read_to_string(home.join("hunt/spawns.rules.hcl")).unwrap();
    let before = read();
    let server = Server::agent(home, &solo(home, "hunt/prod"));
    let cli = server.cli.dir(home);
    cli.ok("publish hunt --version 1.0.0");
    cli.ok("rollout 1.0.0 --reason launch");
    let mut console = cli.spawn("console --port 0 --rules hunt");
    let url = console.line(|line| line.starts_with("http://"));
    let shots = std::env::var("CAIRN_SHOTS").ok();
    let config = json!({"browser": chromium(), "url": url, "agents": [server.api], "shots": shots});
    scripts(home);
    let drive = cli.program(node()).env("HOME", home).timeout(10 * TIMEOUT);
    drive.arg(home.join("experiments.mjs")).ok(&[config.to_string()]);

    assert_eq!(read(), before.replace("default = 3", "default = 5"));
    let param = server.request("GET /v1/params/monsters_per_player?player=7").json();
    assert_eq!(json!([param["value"], param["variant"]]), json!([5, "default"]));
    cli.ok("plan hunt");
}
