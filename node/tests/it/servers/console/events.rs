//! A designer's day on the example, with staging, production and a canary.

use cairn_harness::files::copy;
use cairn_harness::{TIMEOUT, slot};
use serde_json::json;

use super::{chromium, node, scripts};
use crate::EXAMPLE;
use crate::servers::launch::{Server, solo};

#[test]
#[ignore = "long: needs chromium and node; repeats flows of other tests on two channels"]
fn events_tables_a_release_and_a_kill_stay_on_staging() {
    let _slot = slot::take();
    let home = tempfile::tempdir().unwrap();
    let home = home.path();
    copy(EXAMPLE, home.join("rules"));
    let agent = solo(home, "treasure_hunt/prod").args("--channel treasure_hunt/staging");
    let server = Server::agent(home, &agent);
    let cli = server.cli.dir(home);
    cli.ok("publish rules --version 1.0.0");
    for channel in ["prod", "staging"] {
        cli.ok(&format!("rollout 1.0.0 --channel treasure_hunt/{channel} --reason launch"));
    }
    let mut console = cli.spawn("console --port 0 --rules rules");
    let url = console.line(|line| line.starts_with("http://"));
    let shots = std::env::var("CAIRN_SHOTS").ok();
    let config = json!({"browser": chromium(), "url": url, "agents": [], "shots": shots});
    let [.., script] = scripts(home);
    let drive = cli.program(node()).env("HOME", home).timeout(10 * TIMEOUT).arg(script);
    drive.ok(&[config.to_string()]);
    cli.ok("plan rules --channel treasure_hunt/staging");
    let behind = cli.exits(3, "plan rules --channel treasure_hunt/prod");
    assert!(behind.contains("0 10 * * SUN#1") && !behind.contains("fragment"), "{behind}");
}
