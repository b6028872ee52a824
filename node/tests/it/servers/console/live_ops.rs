//! A scheduled change for some players, from the editor through approval to three agent processes.
//!
//! With `CAIRN_LIVE_OPS_SCREENSHOT` set to the absolute path of `docs/images/editor.png`, the test also writes
//! the README's screenshot.

use cairn_harness::files::folder;
use cairn_harness::{TIMEOUT, slot};
use cairn_sdk::targeting::Audience;
use serde_json::json;

use super::{chromium, node, scripts};
use crate::cairn;
use crate::servers::launch::{Server, solo};

const RULES: &str = r#"ruleset "hunt" {
  dialect = 1
  context = "hunt@1"
}

# Agreed with the level designers.
param "spawn_rate" {
  type     = decimal
  default  = 1.0
  range    = [0.5, 4.0]
  doc      = "Multiplies the number of monsters in every wave."
  external = true
}

loot_table "chest" {
  id = "chests/gold"
  entry "coin"  { weight = 994 }
  entry "crown" { weight = 6 }
  pity "crown" { after = 89 }
}
"#;
const PLAYERS: u64 = 400;

#[test]
#[ignore = "needs chromium and node"]
fn one_person_schedules_a_change_and_only_another_can_release_it() {
    let _slot = slot::take();
    let home = folder(&[("rules/hunt.rules.hcl", RULES)]);
    let home = home.path();
    let cli = cairn().dir(home);
    cli.ok("keys new keys");
    for name in ["alice", "bob"] {
        // Separate keys for each role, so that only the holder connects them.
        for role in ["publisher", "operator"] {
            cli.ok(&format!(
                "keys add keys {name}-{role} --role {role} --holder {name} --out {name}/{role}.key"
            ));
        }
    }
    cli.ok("keys approval keys --channel hunt/prod");
    let controller = Server::agent(home, &solo(home, "hunt/prod"));
    let seed = controller.process.ready_file()["gossip"].as_str().unwrap().to_owned();
    let peers = ["game-1", "game-2"].map(|name| {
        let agent = cli
            .args("agent --api 127.0.0.1:0 --gossip 127.0.0.1:0 --trust keys --channel hunt/prod");
        let agent = agent.args(&format!("--seed {seed} --name {name} --state {name} --ready-file"));
        Server::agent(home, &agent.arg(home.join(format!("{name}.json"))))
    });
    let [alice, bob] =
        ["alice", "bob"].map(|name| cli.agent(&controller.api).keys(name).env("CAIRN_ACTOR", name));
    bob.ok("publish rules --version 1.0.0");
    alice.ok("rollout 1.0.0 --reason launch");
    alice.ok("export odds --page odds.html");

    let mut consoles =
        [alice.spawn("console --port 0 --rules rules"), bob.spawn("console --port 0")];
    let urls = consoles.each_mut().map(|console| console.line(|line| line.starts_with("http://")));
    let config = json!({
        "browser": chromium(),
        "url": urls[0],
        "bob": urls[1],
        "agents": [],
        "odds": home.join("odds.html"),
        "shots": std::env::var("CAIRN_SHOTS").ok(),
        "screenshot": std::env::var("CAIRN_LIVE_OPS_SCREENSHOT").ok(),
    });
    let [_, script, ..] = scripts(home);
    let drive = cli.program(node()).env("HOME", home).timeout(10 * TIMEOUT).arg(script);
    let instant: i64 = drive.ok(&[config.to_string()]).trim().parse().unwrap();

    let audience = Audience::share("early", "early", 50_000);
    let early: Vec<u64> = (1..=PLAYERS).filter(|player| audience.contains(*player)).collect();
    assert!((10..=30).contains(&early.len()), "{early:?}");
    for agent in peers.iter().chain([&controller]) {
        let read = |query: String| {
            let param = agent.request(&format!("GET /v1/params/spawn_rate?{query}")).json();
            json!([param["value"].as_f64(), param["variant"]])
        };
        let (usual, doubled) = (json!([1.0, "default"]), json!([2.0, "early"]));
        for player in 1..=PLAYERS {
            let expected = if early.contains(&player) { &doubled } else { &usual };
            assert_eq!(&read(format!("player={player}&now_ms={instant}")), expected, "{player}");
            assert_eq!(read(format!("player={player}&now_ms={}", instant - 1)), usual, "{player}");
        }
        assert_eq!(read(format!("player={}", early[0])), usual, "by the agent's clock");
        assert_eq!(read(format!("now_ms={instant}")), usual, "without a player");
    }
    let saved = std::fs::read_to_string(home.join("rules/hunt.rules.hcl")).unwrap();
    let mut lines = saved.lines();
    assert!(RULES.lines().all(|old| lines.any(|new| new == old)), "a line has changed: {saved}");
    for (flags, version) in [("", "1.0.1"), ("--version 1.0.0", "1.0.0")] {
        let sheet = bob.ok(&format!("export odds {flags}"));
        assert!(
            sheet.contains(&format!("hunt,{version},chest,crown,0.006,0.014347242687,")),
            "{sheet}"
        );
    }
}
