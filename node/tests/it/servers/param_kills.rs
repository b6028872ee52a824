//! Running overrides are named, and `cairn kill --param` disables them on every read path.

use std::net::TcpStream;
use std::path::Path;

use cairn_harness::blocking::{Cli, until};
use cairn_harness::files::folder;
use cairn_harness::slot;
use cairn_sdk::{Context, Evaluator, Outcome, Reader};
use serde_json::{Value, json};

use super::launch::{Server, agent, solo};
use super::socket::Frames;
use crate::cairn;

const CHANNEL: &str = "hunt/prod";
const RULES: &str = r#"ruleset "hunt" {
  dialect = 1
  context = "hunt@1"
}
trigger "wave" { fields = {} }
audience "testers" { players = [7] }
param "herd" {
  type    = int(1, 1000)
  default = 5
  override {
    from    = "2020-01-01T00:00:00Z"
    until   = "2998-01-01T00:00:00Z"
    variant = "stampede"
    value   = 900
  }
  override {
    from  = "2999-01-01T00:00:00Z"
    value = 901
  }
}
param "motd" {
  type    = text
  default = "Hello"
  override {
    audience = testers
    until    = "2999-01-01T00:00:00Z"
    value    = "Run"
  }
}
rule "stampede" {
  on   = wave
  when = param.herd > 100
  emit "spawn" {}
}
"#;

fn release(home: &Path, server: &Server, version: &str) -> String {
    server.cli.dir(home).ok(&format!("publish rules --version {version}"));
    server.cli.run(&format!("rollout {version} --reason test")).exits(0).text()
}

/// Returns what the agent serves for player 7, after checking that its interfaces agree.
fn served(server: &Server) -> (i64, String) {
    let read =
        |name| server.request(&format!("GET /v1/params/{name}?player=7")).json()["value"].take();
    let (herd, motd) = (read("herd"), read("motd"));
    for (name, value) in [("herd", &herd), ("motd", &motd)] {
        let flag = server.request(&format!("POST /ofrep/v1/evaluate/flags/{name}"));
        assert_eq!(flag.body(r#"{"context":{"targetingKey":"7"}}"#).json()["value"], *value);
    }
    let mut results =
        server.request("POST /v1/evaluate").body(r#"{"requests":[{"trigger":"wave"}]}"#).json();
    assert_eq!(results["results"][0]["fired"].take() == json!(["stampede"]), herd == 900);
    let stream = TcpStream::connect(server.api.trim_start_matches("http://")).unwrap();
    let (_, version) = Frames::open(stream, "");
    assert_eq!(version["params"][0]["raw"], herd.to_string());
    (herd.as_i64().unwrap(), motd.as_str().unwrap().to_owned())
}

/// Waits until a running game has these values.
fn await_in_game(game: &mut Reader, herd: i64, motd: &str) {
    until(|| {
        game.tick().unwrap();
        let version = game.pin();
        let text = version.param_cell_for("motd", 7, 0).unwrap().value.text();
        version.param_raw(0) == Some(herd) && text == Some(motd)
    });
    let (version, mut outcome) = (&game.pin(), Outcome::new());
    let context = Context::new(version, version.trigger("wave").unwrap()).unwrap();
    Evaluator::interpreted(version).unwrap().eval(&context, &mut outcome).unwrap();
    assert_eq!(outcome.fired(version).count(), usize::from(herd == 900));
    game.idle();
}

fn running(cli: &Cli) -> Vec<Value> {
    let status = cli.json("status");
    status["overrides"].as_array().into_iter().flatten().map(|one| one["value"].clone()).collect()
}

#[test]
fn controller_that_serves_no_channel_names_and_kills_a_running_override() {
    let _slot = slot::take();
    let home = folder(&[("rules/a.rules.hcl", RULES)]);
    let home = home.path();
    let flags = "--embedded --gossip 127.0.0.1:0 --name control --state control";
    let controller = Server::agent(home, &agent(home, &cairn().dir(home)).args(flags));
    let seed = controller.process.ready_file()["gossip"].as_str().unwrap().to_owned();
    let host = cairn().dir(home).args("agent --api 127.0.0.1:0 --gossip 127.0.0.1:0 --trust keys");
    let host = host.args(&format!("--channel {CHANNEL} --seed {seed} --state host --ready-file"));
    let host = Server::agent(home, &host.arg(home.join("host.json")));
    let cli = &controller.cli;
    until(|| cli.json("status")["members"][0]["channels"][0].is_object());
    for version in ["1.0.0", "1.0.1"] {
        release(home, &controller, version);
    }
    let mut game = Reader::open(&home.join("host"), CHANNEL).unwrap();
    await_in_game(&mut game, 900, "Run");
    assert_eq!(served(&host), (900, "Run".to_owned()));
    assert_eq!(running(cli), ["900", "\"Run\""]);
    cli.run("status")
        .exits(0)
        .prints(&["running override in 1.0.1 on hunt/prod: herd = 900 (variant stampede)"]);
    cli.run("rollback --plan --reason crashes").prints(&["1.0.0 has the same running override"]);
    cli.run("rollback --reason crashes")
        .exits(0)
        .prints(&["1.0.0 has the same running override, herd = 900"]);

    cli.fails(2, "kill herd --reason crashes", &["`cairn kill --param herd`"]);
    cli.fails(2, "kill --param hred --reason crashes", &["did you mean `herd`"]);
    cli.run("kill herd --unchecked --reason crashes").exits(0).prints(&["this changes no value"]);
    assert_eq!(served(&host).0, 900);
    cli.ok("kill --param herd --reason crashes");
    assert_eq!(served(&host), (5, "Run".to_owned()));
    await_in_game(&mut game, 5, "Run");
    assert_eq!(running(cli), ["\"Run\""]);

    cli.ok("kill --param motd --reason typo");
    assert!(release(home, &controller, "1.0.2").contains("the overrides of `herd` stay disabled"));
    assert_eq!(served(&host), (5, "Hello".to_owned()));
    await_in_game(&mut game, 5, "Hello");
    cli.fails(2, "unkill motd --reason fixed", &["`cairn unkill --param motd`"]);
    cli.ok("unkill --param herd --reason fixed");
    assert_eq!(served(&host), (900, "Hello".to_owned()));
    await_in_game(&mut game, 900, "Hello");
}

#[test]
fn a_player_gets_the_end_of_an_event_with_its_value() {
    let _slot = slot::take();
    let home = folder(&[("rules/a.rules.hcl", RULES)]);
    let server = Server::agent(home.path(), &solo(home.path(), CHANNEL));
    release(home.path(), &server, "1.0.0");
    let stream = TcpStream::connect(server.api.trim_start_matches("http://")).unwrap();
    let (mut frames, _) = Frames::open_with(stream, "", "cairn-schedules: 1\r\n");
    let mut ends = |now_ms: i64, player: &str| -> Vec<bool> {
        frames.send(5, &[&now_ms.to_le_bytes(), player.as_bytes()].concat());
        let (_, body) =
            std::iter::repeat_with(|| frames.next()).find(|(kind, _)| *kind == 21).unwrap();
        let values: Value = serde_json::from_slice(&body).unwrap();
        let choices = values["params"]["motd"]["choices"].as_array().unwrap();
        choices.iter().map(|choice| choice["until_ms"].is_i64()).collect()
    };
    assert_eq!(
        [ends(0, "7"), ends(0, "8"), ends(1, "7")],
        [&[true, false][..], &[false], &[false]]
    );
}
