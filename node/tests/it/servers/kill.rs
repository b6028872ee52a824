//! Every interface reports a disabled rule, across new versions and agent restarts, until an `unkill` or
//! the kill switch's expiry.

use std::os::unix::net::UnixStream;
use std::path::{Path, PathBuf};

use cairn_agent::agent::{self, AgentConfig, AgentHandle};
use cairn_api::server::Listeners;
use cairn_api::{ApiConfig, ApiServer};
use cairn_coordinator::embedded::Embedded;
use cairn_gossip::Gates;
use cairn_harness::blocking::until;
use cairn_harness::http::Request;
use cairn_harness::signal::Signal;
use cairn_harness::{Args, slot};
use cairn_sdk::live::{GENERATION_BITS, generation_path, record_path};
use cairn_sdk::{Code, Context, Engine, Evaluator, Pity, Reader};
use serde_json::{Value, json};

use super::launch::{Server, solo};
use super::socket::Frames;
use crate::cairn;

const CHANNEL: &str = "hunt/prod";
/// One file, one trigger: the fragment `hunt/boss_kill`.
const RULES: &str = r#"
ruleset "hunt" {
  dialect = 1
  context = "hunt@1"
}
trigger "boss_kill" { fields = { level = int(1, 100) } }
loot_table "chest" {
  entry "gold" { weight = 1 }
  entry "crown" {
    weight = 9
    when   = trigger.level >= 3
  }
}
rule "drop" {
  on = boss_kill
  emit "loot" {
    table = chest
    count = 1
  }
}
rule "cheer" {
  on = boss_kill
  emit "shout" {}
}
"#;

/// An agent with an embedded coordinator, which makes it the leader.
struct Agent {
    server: Server,
    home: PathBuf,
}

impl Agent {
    fn start(home: &Path) -> Agent {
        let command = solo(home, CHANNEL).arg("--socket").arg(home.join("api.sock"));
        Agent { server: Server::agent(home, &command), home: home.to_owned() }
    }

    #[track_caller]
    fn exec(&self, arguments: &(impl Args + ?Sized), exit: i32, parts: &[&str]) -> String {
        self.server.cli.env("CAIRN_ACTOR", "alice").run(arguments).exits(exit).prints(parts).text()
    }

    /// Kills the agent with SIGKILL and restarts it on the same directory.
    fn restart(mut self) -> Agent {
        self.server.process.stop(Signal::KILL);
        Agent::start(&self.home)
    }

    fn state(&self) -> PathBuf {
        self.home.join("state")
    }

    /// Evaluates `boss_kill` through every interface. Returns its name, fired rules and disabled rules.
    fn evaluate_all(&self) -> Vec<(&'static str, Vec<String>, Vec<String>)> {
        let texts = |value: &Value| -> Vec<String> {
            let all = value.as_array().map_or(&[][..], Vec::as_slice);
            all.iter().map(|name| name.as_str().unwrap().to_owned()).collect()
        };
        let body = r#"{"requests":[{"trigger":"boss_kill","context":{"level":5}}]}"#;
        let evaluate = |api: &str| Request::new(api, "POST /v1/evaluate").body(body).json();
        let mut results = Vec::new();
        for (interface, response) in [
            ("http", evaluate(&self.server.api)),
            ("socket", evaluate(&format!("unix:{}", self.home.join("api.sock").display()))),
            ("eval", self.server.cli.json(r#"eval --trigger boss_kill --context {"level":5}"#)),
        ] {
            let result = &response["results"][0];
            results.push((interface, texts(&result["fired"]), texts(&result["off"])));
        }
        let reader = Reader::open(&self.state(), CHANNEL).unwrap();
        let (fired, off) = sdk_eval(&self.state(), &reader);
        results.push(("sdk", fired, off));
        let stream = UnixStream::connect(self.home.join("api.sock")).unwrap();
        let (mut frames, version) = Frames::open(stream, "");
        let mut context = Vec::new();
        cairn_ruleset::context::write(&mut context, 0, 0, 0, 0, &[5]);
        let [fired, off] = frames.evaluate(&context).map(|rules| {
            let name = |(fragment, rule): (u16, u16)| {
                let rule = &version["fragments"][usize::from(fragment)]["rules"][usize::from(rule)];
                rule["name"].as_str().unwrap().to_owned()
            };
            rules.into_iter().map(name).collect()
        });
        results.push(("frames", fired, off));
        let context = r#"{"context":{"level":5,"rank":{"of":"somebody else"}}}"#;
        let flags = self.server.request("POST /ofrep/v1/evaluate/flags").body(context).json();
        let keys_with = |field: &str, value: Value| -> Vec<String> {
            let flags = flags["flags"].as_array().unwrap().iter();
            let keys = flags.filter(|flag| flag[field] == value).map(|flag| &flag["key"]);
            keys.map(|key| key.as_str().unwrap().to_owned()).collect()
        };
        // Some stock providers would replace the value with the caller's default.
        assert_eq!(keys_with("reason", "DISABLED".into()), [""; 0]);
        let off = keys_with("variant", "off".into());
        for rule in &off {
            let request = self.server.request(&format!("POST /ofrep/v1/evaluate/flags/{rule}"));
            let flag = request.body(context).returns(200).text();
            assert!(flag.contains(r#""value":false,"reason":"STATIC","variant":"off""#), "{flag}");
        }
        results.push(("flags", keys_with("value", true.into()), off));
        results
    }

    #[track_caller]
    fn expect(&self, fired: &[&str], off: &[&str]) {
        for (interface, actually_fired, actually_off) in self.evaluate_all() {
            assert_eq!(
                (&actually_fired[..], &actually_off[..]),
                (
                    &fired.iter().map(|name| (*name).to_owned()).collect::<Vec<_>>()[..],
                    &off.iter().map(|name| (*name).to_owned()).collect::<Vec<_>>()[..],
                ),
                "{interface}"
            );
        }
    }
}

/// Evaluates `boss_kill` with the SDK on the reader's version. Returns the fired and the disabled rules.
fn sdk_eval(state: &Path, reader: &Reader) -> (Vec<String>, Vec<String>) {
    let (engine, version) = (Engine::new().unwrap(), reader.pin());
    let code = Code::open(&engine, state, &version).unwrap();
    let mut evaluator = Evaluator::new(&engine, &version, &code).unwrap();
    let mut context = Context::for_trigger(&version, "boss_kill").unwrap();
    context.set_named("level", 5).unwrap();
    let mut outcome = cairn_sdk::Outcome::new();
    evaluator.eval(&context, &mut outcome).unwrap();
    let fired = outcome.fired(&version).map(str::to_owned).collect();
    (fired, outcome.off(&version).map(str::to_owned).collect())
}

/// Rolls the chest table directly, over HTTP and with the SDK, and returns both sets of drops.
fn roll_chest(agent: &Agent) -> [Vec<String>; 2] {
    let body =
        r#"{"table":"chest","seed":7,"count":9,"trigger":"boss_kill","context":{"level":5}}"#;
    let response = agent.server.request("POST /v1/roll").body(body).json();
    let loot = response["loot"].as_array().unwrap().iter();
    let over_http = loot.map(|drop| drop["item"].as_str().unwrap().to_owned()).collect();

    let version = Reader::open(&agent.state(), CHANNEL).unwrap().pin();
    let mut evaluator = Evaluator::interpreted(&version).unwrap();
    let mut context = Context::for_trigger(&version, "boss_kill").unwrap();
    context.set_named("level", 5).unwrap().seed(7);
    let request = evaluator.request(&context, "chest", 9).unwrap();
    let mut drops = Vec::new();
    version.roll_request(&request, &mut Pity::new(&version), &mut drops).unwrap();
    [over_http, drops.iter().map(|drop| drop.item.to_owned()).collect()]
}

/// Starts an agent and deploys 1.0.0.
fn start_and_deploy(home: &Path) -> Agent {
    let agent = Agent::start(home);
    release(&agent, "1.0.0", "");
    agent
}

fn release(agent: &Agent, version: &str, more: &str) {
    let rules = agent.home.join("rules");
    std::fs::create_dir_all(&rules).unwrap();
    std::fs::write(rules.join("hunt.rules.hcl"), format!("{RULES}{more}")).unwrap();
    let rules = rules.display().to_string();
    agent.exec(&["publish", &rules, "--version", version], 0, &[]);
    agent.exec(&["rollout", version, "--reason", "test"], 0, &[]);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_agent_serves_games_with_its_kills_before_it_reads_its_event_log() {
    let _slot = slot::take();
    let home = tempfile::tempdir().unwrap();
    let mut stored = start_and_deploy(home.path());
    stored.exec("kill cheer --reason test", 0, &[]);
    stored.server.process.stop(Signal::KILL);

    let trust = cairn_trust::directory::open_with(&home.path().join("keys"), None).unwrap();
    let (name, channels) = ("solo".to_owned(), vec![CHANNEL.to_owned()]);
    let config = AgentConfig::new(stored.state(), name, trust, Embedded::in_memory(), channels);
    let starting = agent::open(AgentConfig { coordinator: None, ..config }).await.unwrap();
    let listen = "127.0.0.1:0".parse().unwrap();
    let bound = Listeners::bind(ApiConfig { listen, https: None, socket: None, metrics: None });
    let api =
        ApiServer::start(starting.handle().clone(), bound.await.unwrap(), |_| Default::default());
    let request = |line: &str| Request::new(api.url(), line);
    let held = ["GET /livez", "GET /readyz", "GET /v1/status", "GET /v1/events/aside"];
    let held = held.map(|line| tokio::spawn(request(line).send()));

    let body = r#"{"requests":[{"trigger":"boss_kill","context":{"level":5}}]}"#;
    let result = &request("POST /v1/evaluate").body(body).json()["results"][0];
    assert_eq!((&result["fired"], &result["off"]), (&json!(["drop"]), &json!(["cheer"])));
    let mut game = Reader::open(&stored.state(), CHANNEL).unwrap();
    game.signal(false, "players leave");
    let gates = Gates { failing_max: 0, error_rate_max: 0, p99_us_max: None };
    let failure = |agent: &AgentHandle| {
        let live = agent.live(CHANNEL).unwrap();
        live.gate_metrics().check(&gates, live.digest())
    };
    until(|| failure(starting.handle()).is_some());
    game.close();
    assert!(held.iter().all(|response| !response.is_finished()));

    let agent = starting.finish().await.unwrap().unwrap();
    for response in held {
        assert_eq!(response.await.unwrap().unwrap().status, 200);
    }
    assert!(failure(&agent).is_some());
    api.stop().await;
    agent.shutdown().await;
}

#[test]
fn disabled_rule_is_reported_by_every_interface_until_unkill() {
    let _slot = slot::take();
    let home = tempfile::tempdir().unwrap();
    let agent = start_and_deploy(home.path());
    agent.expect(&["drop", "cheer"], &[]);
    agent.exec("kill", 0, &["no rules are disabled"]);
    let state = agent.state();
    let mut reader = Reader::open(&state, CHANNEL).unwrap();
    let record = std::fs::read(record_path(&state, CHANNEL)).unwrap();
    let counter = || {
        let bytes = std::fs::read(generation_path(&state, CHANNEL)).unwrap();
        u64::from_le_bytes(bytes.try_into().unwrap())
    };
    assert_eq!(counter(), 1);

    let expected = ["hunt/prod: drop is disabled on 1/1 nodes in "];
    agent.exec(&["kill", "drop", "--reason", "drops twice"], 0, &expected);
    agent.expect(&["cheer"], &["drop"]);
    let context = "{\"level\":5}";
    let args = ["eval", "drop", "--context", context];
    agent.exec(
        &args,
        0,
        &["no rule fired (version 1.0.0)", "disabled by a kill switch: drop", "cairn kill"],
    );
    agent.exec(
        r#"roll chest --trigger boss_kill --context {"level":1}"#,
        0,
        &["gold", "disabled by a kill switch: drop"],
    );
    agent.exec("kill", 0, &["hunt/prod  drop", "1/1", "alice", "drops twice"]);
    agent.exec("status", 0, &["! drop is disabled on hunt/prod, on 1/1 nodes, by alice"]);
    // A running game picks up the kill switch within a few ticks.
    until(|| reader.tick().unwrap());
    assert_eq!(sdk_eval(&state, &reader), (vec!["cheer".to_owned()], vec!["drop".to_owned()]));
    reader.idle();
    // An SDK that predates kill switches sees the counter change and rereads an unchanged record.
    assert_eq!(std::fs::read(record_path(&state, CHANNEL)).unwrap(), record);
    assert!(counter() > 1 && counter() & ((1 << GENERATION_BITS) - 1) == 1, "{:x}", counter());

    // The kill switch survives a new version, a rollback and a crash.
    release(&agent, "1.0.1", "rule \"more\" {\n  on = boss_kill\n  emit \"more\" {}\n}\n");
    agent.expect(&["cheer", "more"], &["drop"]);
    agent.exec("rollback --reason test", 0, &[]);
    agent.expect(&["cheer"], &["drop"]);
    let agent = agent.restart();
    agent.expect(&["cheer"], &["drop"]);

    // Killing a fragment disables all its rules. Direct rolls are unaffected.
    let loot = roll_chest(&agent);
    assert!(loot[0].iter().any(|item| item == "crown") && loot[0] == loot[1], "{loot:?}");
    agent.exec(&["kill", "hunt/boss_kill", "--reason", "crashes raids"], 0, &["1/1"]);
    agent.expect(&[], &["drop", "cheer"]);
    assert_eq!(roll_chest(&agent), loot);
    agent.exec("unkill hunt/boss_kill --reason fixed", 0, &["is enabled on 1/1"]);
    agent.expect(&["cheer"], &["drop"]);
    agent.exec("unkill drop --reason fixed", 0, &[]);
    agent.expect(&["drop", "cheer"], &[]);
    // The reader may see these changes separately or coalesced.
    until(|| reader.tick().unwrap() && reader.pin().kills().is_empty());

    // A kill switch survives the revocation of its signer's key.
    agent.exec("kill drop --reason again", 0, &[]);
    let keys = agent.home.join("keys").display().to_string();
    agent.exec(&["keys", "revoke", &keys, "operator"], 0, &["is revoked"]);
    agent.exec(&["keys", "send", &keys], 0, &["is in effect"]);
    agent.restart().expect(&["cheer"], &["drop"]);
}

#[test]
fn leader_expires_a_temporary_kill_switch() {
    let _slot = slot::take();
    let home = tempfile::tempdir().unwrap();
    let agent = start_and_deploy(home.path());
    let kill = ["kill", "drop", "--reason", "peak hour", "--for", "2s"];
    agent.exec(&kill, 0, &["is disabled on 1/1 nodes in ", ", for 2s"]);
    let response = agent.server.request("GET /v1/ruleset").returns(200);
    let (tag, ruleset) = (response.header("etag").unwrap(), response.text());
    assert!(ruleset.contains(r#""off":["drop"]"#), "{ruleset}");
    // The long poll returns on expiry, although the version is unchanged.
    let poll = agent.server.request("GET /v1/ruleset?wait=30s").header("if-none-match", tag);
    let ruleset = poll.returns(200).text();
    assert!(!ruleset.contains("off") && ruleset.contains(r#""generation":1"#), "{ruleset}");
    agent.expect(&["drop", "cheer"], &[]);
    let ended = agent.exec("kill -o json", 0, &["its duration expired", "solo"]);
    let ended: Value = serde_json::from_str(&ended).unwrap();
    assert_eq!(ended["kills"][0]["off"], false);
}

#[test]
fn invalid_kill_commands_change_nothing_and_give_a_hint() {
    let _slot = slot::take();
    let home = tempfile::tempdir().unwrap();
    let agent = start_and_deploy(home.path());
    let kill = |arguments: &[&str], parts: &[&str]| {
        agent.exec(&[&["kill"], arguments].concat(), 2, parts);
    };
    kill(&["dorp", "--reason", "r"], &["no rule `dorp`", "did you mean `drop`?", "--unchecked"]);
    kill(&["drop"], &["--reason"]);
    kill(&["drop", "--reason", " "], &["must not be empty"]);
    kill(&["--reason", "r"], &["<RULE|--param"]);
    kill(&["drop", "--reason", "r", "--for", "0s"], &["must not be zero"]);
    kill(&["drop", "--reason", "r", "--for", "soon"], &["is not a duration"]);
    kill(&["drop", "--reason", "r", "--channel", "hunt/prd"], &["did you mean `hunt/prod`?"]);
    kill(&["drop", "--reason", &"r".repeat(5_000)], &["shorten --reason"]);
    let other = home.path().join("other").display().to_string();
    cairn().ok(&["keys", "new", &other]);
    kill(
        &["drop", "--reason", "r", "--keys", &other],
        &["the kill switch was not changed", "operator key"],
    );
    agent.exec(
        "unkill drop --reason r",
        2,
        &["not disabled", "no rules are disabled on this channel"],
    );
    agent.expect(&["drop", "cheer"], &[]);

    // A rule can be disabled before it is deployed.
    agent.exec("kill more --reason r --unchecked", 0, &["more is disabled"]);
    agent.exec("unkill mroe --reason r", 2, &["did you mean `more`?"]);
    release(&agent, "1.0.1", "rule \"more\" {\n  on = boss_kill\n  emit \"more\" {}\n}\n");
    agent.expect(&["drop", "cheer"], &["more"]);
}

#[test]
fn disabled_timer_rule_does_not_broadcast() {
    let _slot = slot::take();
    let home = tempfile::tempdir().unwrap();
    let agent = start_and_deploy(home.path());
    let beat = "timer \"beat\" { every = \"1s\" }\n\
        rule \"tick\" {\n  on = timer.beat\n  broadcast \"tick\" {}\n}\n\
        rule \"tock\" {\n  on = timer.beat\n  broadcast \"tock\" {}\n}\n";
    release(&agent, "1.0.1", beat);
    // Polls until a `tock` arrives and returns the topics of that firing. A `tick` precedes its `tock`.
    let next_firing = |cursor: &mut String| {
        let mut topics: Vec<(i64, String)> = Vec::new();
        loop {
            let path = format!("/v1/events?consumer=game&wait=30s&cursor={cursor}");
            let response = agent.server.request(&format!("GET {path}")).json();
            response["cursor"].as_str().unwrap().clone_into(cursor);
            for event in response["events"].as_array().unwrap() {
                let at = event["payload"]["instant_ms"].as_i64().unwrap();
                topics.push((at, event["topic"].as_str().unwrap().to_owned()));
            }
            if let Some((at, _)) = topics.iter().rev().find(|(_, topic)| topic == "tock") {
                return topics.iter().filter(|(of, _)| of == at).map(|(_, t)| t.clone()).collect();
            }
        }
    };
    let mut cursor = String::new();
    // The consumer may have started between the two events of the first firing.
    next_firing(&mut cursor);
    let both: Vec<String> = next_firing(&mut cursor);
    assert_eq!(both, ["tick", "tock"]);
    agent.exec(&["kill", "tick", "--reason", "too loud"], 0, &[]);
    // Skip a firing that may predate the kill switch.
    next_firing(&mut cursor);
    assert_eq!(next_firing(&mut cursor), ["tock"]);
}
