//! Values by player and time, over HTTP, OFREP, the socket and the command line.

use std::io::{Read as _, Write as _};
use std::net::TcpStream;

use cairn_ruleset::targeting::now_ms;
use serde_json::{Value, json};

use super::launch::Server;
use super::socket::Frames;

const CASES: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../sdk/cases");
const UUID: &str = "9f1c2d3e-0a1b-4c2d-8000-00805f9b34fb";
/// When the testers' `spawns` change in the shared cases.
const FRIDAY_MS: i64 = 1_799_427_600_000;

/// `is_even` follows the seconds of the clock.
const TICKING: &str = r#"
ruleset "clock" {
  dialect = 1
  context = "clock@1"
}
timer "even" {
  every    = "2s"
  duration = "1s"
}
param "is_even" {
  type    = bool
  default = false
  override {
    during = even
    value  = true
  }
}
param "settled" {
  type    = int
  default = 1
  range   = [0, 9]
  override {
    from  = "2020-01-01T00:00:00Z"
    value = 2
  }
}
"#;

fn connect(dev: &Server) -> TcpStream {
    let stream = TcpStream::connect(dev.api.trim_start_matches("http://")).unwrap();
    stream.set_read_timeout(Some(std::time::Duration::from_secs(60))).unwrap();
    stream
}

fn flags(dev: &Server, path: &str, context: &Value) -> Value {
    let body = json!({"context": context}).to_string();
    dev.request(&format!("POST /ofrep/v1/evaluate/flags{path}")).body(body).json()
}

/// Returns the OFREP reason.
fn check_case(dev: &Server, words: &str, answer: &str) -> Value {
    let word = |name: &str| words.split(' ').find_map(|word| word.strip_prefix(name));
    let (player, now) = (word("player=").unwrap(), word("now=").unwrap());
    let (zone, shard) = word("at=").unwrap_or("/").split_once('/').unwrap();
    let query = format!("player={player}&now_ms={now}&zone={zone}&shard={shard}");
    let key = player.replace("%2D", "-").replace("%C3%AB", "ë");
    let context =
        json!({"targetingKey": key, "cairn.now_ms": now, "cairn.zone": zone, "cairn.shard": shard});
    let (flag, bulk) = (flags(dev, "/spawns", &context), flags(dev, "", &context));
    assert!(bulk["flags"].as_array().unwrap().contains(&flag), "{words}");
    let all = dev.request(&format!("GET /v1/params?{query}")).json();
    let one = dev.request(&format!("GET /v1/params/spawns?{query}")).json();
    for got in [&flag, &one, &all["params"]["spawns"]] {
        let variant = got["variant"].as_str().unwrap();
        assert_eq!(format!("{} variant={variant}", got["value"]), answer, "{words}");
    }
    let visit =
        json!({"trigger": "visit", "player": key, "now_ms": now, "zone": zone, "shard": shard});
    let results =
        dev.request("POST /v1/evaluate").body(json!({"requests": [visit]}).to_string()).json();
    let payload = &results["results"][0]["outcomes"][0]["payload"];
    assert_eq!(payload["spawns"], one["value"], "{words}");
    assert_eq!(payload["generous"], one["arms"]["gift"] == "generous", "{words}");
    flag["reason"].clone()
}

#[test]
fn a_targeting_key_is_the_same_player_as_in_the_sdks() {
    let (home, rules) = (tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap());
    let source = format!(
        r#"{TICKING}
audience "testers" {{ players = ["{UUID}"] }}
trigger "login" {{ fields = {{}} }}
rule "split" {{
  on = login
  emit "split" {{
    part   = bucket(10000)
    listed = audience.testers
  }}
}}
"#
    );
    std::fs::write(rules.path().join("all.rules.hcl"), source).unwrap();
    let dev = Server::dev(home.path(), rules.path().to_str().unwrap(), "--nodes 1");
    let [key, hashed, folded] = [
        json!({"targetingKey": UUID}),
        json!({"cairn.player": cairn_ruleset::rng::name_hash(UUID).to_string()}),
        json!({"cairn.player": UUID}),
    ]
    .map(|context| {
        flags(&dev, "/split.outcomes", &context)["value"]["outcomes"][0]["payload"].take()
    });
    assert_eq!(key, json!({"part": folded["part"], "listed": true}));
    assert_ne!(key["part"], hashed["part"]);
}

#[test]
fn every_interface_resolves_players_as_the_sdks_do() {
    let (home, rules) = (tempfile::tempdir().unwrap(), format!("{CASES}/rules"));
    let dev = Server::dev(home.path(), &rules, "--nodes 1");
    let cases = std::fs::read(format!("{CASES}/cases.json")).unwrap();
    let cases: Value = serde_json::from_slice(&cases).unwrap();
    let mut reasons = Vec::new();
    for case in cases["groups"][0]["cases"].as_array().unwrap() {
        let [ask, answer] = ["ask", "answer"].map(|key| case[key].as_str().unwrap());
        if let Some(words) = ask.strip_prefix("param_for spawns ") {
            reasons.push(check_case(&dev, words, answer));
        }
    }
    assert!(reasons.contains(&json!("SPLIT")) && reasons.contains(&json!("TARGETING_MATCH")));
    assert_eq!(flags(&dev, "/banner", &json!({"targetingKey": UUID}))["value"], "Hello, tester");

    let read = |query: &str| dev.request(&format!("GET /v1/params/spawns?{query}")).call();
    let tag = |player: u64, now: i64| {
        read(&format!("player={player}&now_ms={now}")).header("etag").unwrap().to_owned()
    };
    assert_eq!(tag(17, FRIDAY_MS), tag(17, FRIDAY_MS + 1));
    assert_ne!(tag(17, FRIDAY_MS), tag(17, FRIDAY_MS - 1));
    assert_ne!(tag(17, FRIDAY_MS), tag(18, FRIDAY_MS));
    assert_eq!(read("now_ms=-1").status, 400);
    assert_eq!(read(&format!("player={}", &UUID[1..])).status, 400);
    assert_eq!(dev.request("GET /v1/params/audience.testers").call().status, 404);

    let at = FRIDAY_MS.to_string();
    let eval = dev.cli.args(&["eval", "param.spawns", "--player", "zoë", "--at", &at]);
    assert!(eval.ok("-o table").starts_with("3 (double, "));
    assert!(eval.ok(&["-o", "table", "--rules", &rules]).starts_with("3 (double, "));
    assert!(dev.cli.ok("export params -o table").contains("spawns,int,,,,6,arm gift.generous"));
}

#[test]
fn reads_watches_and_sockets_follow_the_clock() {
    let (home, rules) = (tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap());
    std::fs::write(rules.path().join("clock.rules.hcl"), TICKING).unwrap();
    let dev = Server::dev(home.path(), rules.path(), "--nodes 1");
    let next_change = |body: &Value| body["next_change_ms"].as_i64().unwrap();
    let (mut frames, first) = Frames::open(connect(&dev), "");

    for path in ["/v1/params/is_even", "/v1/ruleset", "/v1/params"] {
        // The first of these reads fills the response cache.
        let before = now_ms();
        let param = dev.request("GET /v1/params/is_even").json();
        assert!(next_change(&param) > before, "{param}");
        assert_eq!(param["value"], next_change(&param) % 2_000 == 1_000);

        let old = dev.request(&format!("GET {path}")).call();
        let watch = dev.request(&format!("GET {path}?wait=20s"));
        let new = watch.header("if-none-match", old.header("etag").unwrap()).json();
        assert!(next_change(&new) > next_change(&old.json().unwrap()));
    }

    let second: Value = serde_json::from_slice(&frames.next().1).unwrap();
    assert!(next_change(&second["values"]) > next_change(&first["values"]));
    // A client that follows no schedules reads only `params`, and notifies its game if `off` differs.
    assert_ne!(first["off"], second["off"]);
    for version in [first, second] {
        let raw = (next_change(&version["values"]) % 2_000 / 1_000).to_string();
        assert_eq!(version["params"][0], json!({"name": "is_even", "type": "bool", "raw": raw}));
    }
    let (_, version) = Frames::open_with(connect(&dev), "", "cairn-schedules: 1\r\n");
    assert_eq!(version["params"], json!([{"name": "settled", "type": "int", "raw": "2"}]));
    assert_eq!(version["off"], json!([]));
}

#[test]
fn socket_values_match_the_golden_files() {
    let folder = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/golden/socket");
    let golden = |name: &str| std::fs::read(format!("{folder}/{name}")).unwrap();
    let home = tempfile::tempdir().unwrap();
    let dev = Server::dev(home.path(), folder, "--nodes 1");
    let mut stream = connect(&dev);
    let (_, mut version) = Frames::open(&mut stream, "");
    let values: Value = serde_json::from_slice(&golden("values.json")).unwrap();
    assert!(version["values"]["now_ms"].is_i64());
    version["values"]["now_ms"] = values["now_ms"].clone();
    assert_eq!(version["values"], values);

    for (request, response) in [("frame-5.bin", "frame-21.bin"), ("frame-8.bin", "frame-22.bin")] {
        stream.write_all(&golden(request)).unwrap();
        let expected = golden(response);
        let mut actual = vec![0; expected.len()];
        stream.read_exact(&mut actual).unwrap();
        assert_eq!(actual.escape_ascii().to_string(), expected.escape_ascii().to_string());
    }
}
