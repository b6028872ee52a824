//! End-to-end tests of parameter overrides by zone and shard: the agent's default scope, per-request scopes,
//! ETags, parameter-only edits, restarts and the CLI.

use std::collections::BTreeMap;

use cairn_harness::http::{HttpResponse, Request};
use cairn_harness::signal::Signal;
use cairn_harness::slot;
use serde_json::{Value, json};

use super::launch::{Server, apis, solo};
use crate::cairn;

pub(super) const RULES: &str = r#"ruleset "places" {
  dialect = 1
  context = "hunt@1"
}

trigger "kill" {
  fields = { level = int(1, 100) }
}

param "drop_bonus" {
  type    = decimal
  default = 1.25
  range   = [0.0, 5.0]
  unit    = "times"
  override {
    zone  = "eu-west"
    value = 1.5
  }
  override {
    shard = "newcomers"
    value = 3.0
  }
  override {
    zone  = "eu-west"
    shard = "newcomers"
    value = 4.0
  }
}

param "crowns" {
  type    = bool
  default = false
  override {
    zone  = "eu-west"
    value = true
  }
}

timer "hourly" { every = "1h" }

loot_table "chest" {
  entry "coin" { weight = 1 }
  entry "crown" {
    weight = 1000000
    when   = param.crowns
  }
}

rule "drop" {
  on   = kill
  when = trigger.level >= 10 && param.drop_bonus > 1.3
  emit "drop" {
    bonus = param.drop_bonus
    table = chest
  }
}

rule "bell" {
  on = timer.hourly
  broadcast "bell" { bonus = param.drop_bonus }
}
"#;

const TESTS: &str = r#"test "the bonus follows the place" {
  on      = kill
  trigger = { level = 50 }
  zone    = "eu-west"
  cases = [
    { payload = { bonus = 1.5 }, eligible = [coin, crown] },
    { shard = "newcomers", payload = { bonus = 4.0 } },
    { zone = "us-east", shard = "newcomers", payload = { bonus = 3.0 }, not_eligible = [crown] },
    { params = { drop_bonus = 2.0 }, payload = { bonus = 2.0 } },
  ]
  expect "drop" {}
}

test "elsewhere the default is too little" {
  on            = kill
  trigger       = { level = 50 }
  fired_exactly = []
}
"#;

/// Returns the value and origin of `drop_bonus` for a query.
fn bonus(api: &str, query: &str) -> (f64, String) {
    let body = Request::new(api, &format!("GET /v1/params/drop_bonus{query}")).json();
    (body["value"].as_f64().unwrap(), body["origin"].as_str().unwrap().to_owned())
}

#[test]
fn agent_resolves_overrides_for_its_own_and_requested_scopes() {
    let _slot = slot::take();
    let home = tempfile::tempdir().unwrap();
    let home = home.path();
    let rules = home.join("rules");
    std::fs::create_dir(&rules).unwrap();
    let file = rules.join("places.rules.hcl");
    std::fs::write(&file, RULES).unwrap();
    let folder = rules.display().to_string();
    let command = solo(home, "places/prod");
    command.fails(2, &["--zone", "eu\u{7}"], &["printable"]);

    let mut agent = Server::agent(home, &command.args("--zone eu-west"));
    let addr = agent.api.clone();
    agent.cli.ok(&["publish", &folder, "--version", "1.0.0"]);
    agent.cli.ok("rollout 1.0.0 --reason first");
    agent.process.until(&["activated places/prod", "version=1.0.0"]);

    // The agent's zone applies unless the request specifies one. An empty value means no zone.
    for (query, value, origin) in [
        ("", 1.5, "zone"),
        ("?zone=eu-west", 1.5, "zone"),
        ("?zone=", 1.25, "default"),
        ("?zone=us-east", 1.25, "default"),
        ("?shard=newcomers", 4.0, "zone and shard"),
        ("?zone=us-east&shard=newcomers", 3.0, "shard"),
        ("?zone=&shard=newcomers", 3.0, "shard"),
        ("?shard=veterans", 1.5, "zone"),
    ] {
        assert_eq!(bonus(&addr, query), (value, origin.to_owned()), "{query}");
    }
    let param = agent.request("GET /v1/params/drop_bonus?shard=newcomers").json();
    assert_eq!((&param["zone"], &param["shard"]), (&json!("eu-west"), &json!("newcomers")));
    assert_eq!(param["default"].as_f64(), Some(1.25));
    let overrides = param["overrides"].as_array().unwrap();
    assert_eq!(overrides.len(), 3, "{param}");
    assert_eq!(
        (&overrides[0]["shard"], &overrides[0]["zone"]),
        (&json!("newcomers"), &Value::Null)
    );
    let all = agent.request("GET /v1/params?zone=us-east").json();
    assert_eq!((&all["zone"], &all["shard"]), (&json!("us-east"), &Value::Null));
    assert_eq!(all["params"]["crowns"]["value"], false);
    assert_eq!(all["params"]["crowns"]["origin"], "default");

    // Each scope has its own ETag. Naming the agent's zone explicitly gives the same scope.
    let params = |query: &str| Request::new(&addr, &format!("GET /v1/params{query}"));
    let etag = |response: HttpResponse| response.header("etag").unwrap().to_owned();
    let tag = |query: &str| etag(params(query).call());
    let own = tag("");
    assert_eq!(tag("?zone=eu-west"), own);
    let mut tags: Vec<String> =
        ["", "?zone=us-east", "?shard=newcomers", "?zone=", "?shard=eu-west"]
            .iter()
            .map(|query| tag(query))
            .collect();
    tags.sort();
    tags.dedup();
    assert_eq!(tags.len(), 5, "{tags:?}");
    params("").header("origin", "null").returns(403);
    let conditional = |query: &str| params(query).header("if-none-match", &own);
    assert_eq!(etag(conditional("").returns(304)), own);
    assert_eq!(etag(conditional("?zone=eu-west").returns(304)), own);
    assert_ne!(etag(conditional("?zone=us-east").returns(200)), own);

    // A batch with mixed scopes returns results in order.
    let scopes = [
        (json!({"zone": "eu-west"}), Some(1.5)),
        (json!({"zone": "us-east"}), None),
        (json!({"shard": "newcomers"}), Some(4.0)),
        (json!({}), Some(1.5)),
        (json!({"zone": ""}), None),
        (json!({"zone": "us-east", "shard": "newcomers"}), Some(3.0)),
        (json!({"zone": "eu-west"}), Some(1.5)),
    ];
    let requests: Vec<Value> = (scopes.iter())
        .map(|(scope, _)| {
            let mut request = json!({"rule": "drop", "context": {"level": 50}, "seed": 7});
            request.as_object_mut().unwrap().extend(scope.as_object().unwrap().clone());
            request
        })
        .collect();
    let body = json!({"requests": requests}).to_string();
    let response = agent.request("POST /v1/evaluate").body(&body).json();
    for ((scope, expected), result) in scopes.iter().zip(response["results"].as_array().unwrap()) {
        assert_eq!(result["outcomes"][0]["payload"]["bonus"].as_f64(), *expected, "{scope}");
    }
    let in_eu = &response["results"][0]["outcomes"][0]["loot"][0]["item"];
    assert_eq!(in_eu, "crown", "a condition of the table reads the same parameters");
    let roll = |scope: &str| {
        let body =
            format!(r#"{{"table":"chest","trigger":"kill","context":{{"level":50}}{scope}}}"#);
        agent.request("POST /v1/roll").body(&body).json()["loot"][0]["item"].clone()
    };
    assert_eq!((roll(""), roll(r#","zone":"us-east""#)), (json!("crown"), json!("coin")));

    // Invalid zone and shard names.
    let problem = params("?zone=%07").returns(400).json().unwrap();
    assert_eq!([&problem["code"], &problem["field"]], ["bad-scope", "zone"]);
    let bad = r#"{"requests":[{"rule":"drop","context":{"level":50},"shard":" x"}]}"#;
    let problem = agent.request("POST /v1/evaluate").body(bad).returns(400).json().unwrap();
    assert_eq!(problem["code"], "bad-scope", "{problem}");
    assert_eq!(problem["field"], "requests[0].shard");
    for (length, expected) in [(128, 200), (129, 400)] {
        params(&format!("?zone={}", "z".repeat(length))).returns(expected);
    }

    // The CLI resolves the same values.
    let eval = ["eval", "drop", "--context", r#"{"level":50}"#, "-o", "json"];
    let cli_bonus = |extra: &[&str]| {
        let response = agent.cli.run(&[&eval[..], extra].concat()).ok().json();
        response["results"][0]["outcomes"][0]["payload"]["bonus"].as_f64()
    };
    assert_eq!(cli_bonus(&[]), Some(1.5));
    assert_eq!(cli_bonus(&["--zone", "us-east"]), None);
    assert_eq!(cli_bonus(&["--zone", "us-east", "--shard", "newcomers"]), Some(3.0));
    assert_eq!(cli_bonus(&["--rules", &folder]), None, "local rules have no default zone");
    assert_eq!(cli_bonus(&["--rules", &folder, "--zone", "eu-west"]), Some(1.5));

    // Editing an override changes only the parameters fragment, and goes live immediately.
    let digests = |folder: &str| {
        let report = cairn().json(&["build", folder, "--version", "9.9.9"]);
        let fragments = report["fragments"].as_array().unwrap().clone();
        let key = |f: &Value| (f["kind"].to_string(), f["name"].to_string());
        fragments.iter().map(|f| (key(f), f["digest"].to_string())).collect::<BTreeMap<_, _>>()
    };
    let before = digests(&folder);
    std::fs::write(&file, RULES.replace("value = 1.5", "value = 2.0")).unwrap();
    let after = digests(&folder);
    let changed: Vec<_> = before.iter().filter(|(name, digest)| after[*name] != **digest).collect();
    assert_eq!(changed.len(), 1, "{changed:?}");
    assert_eq!(changed[0].0.0, "\"params\"");
    let plan = agent.cli.run(&["plan", &folder]).exits(3).text();
    assert!(plan.contains("in zone eu-west 1.5 → 2 times"), "{plan}");
    assert!(plan.contains("1 changed, 0 added, 0 removed"), "{plan}");
    let poll = conditional("/drop_bonus?wait=30s&zone=eu-west");
    let waiting = std::thread::spawn(|| poll.json());
    agent.cli.ok(&["publish", &folder, "--version", "1.0.1"]);
    agent.cli.ok(&["rollout", "1.0.1", "--reason", "more in the west"]);
    agent.process.until(&["activated places/prod", "version=1.0.1"]);
    let woken = waiting.join().unwrap();
    assert_eq!(woken["value"].as_f64(), Some(2.0), "{woken}");
    assert_eq!(bonus(&addr, ""), (2.0, "zone".to_owned()));
    assert_eq!(bonus(&addr, "?zone=us-east"), (1.25, "default".to_owned()));
    assert_ne!(tag(""), own);

    // Restart after SIGKILL on the same state, now with the scope from the environment.
    agent.process.stop(Signal::KILL);
    let command = command.env("CAIRN_ZONE", "eu-west").env("CAIRN_SHARD", "newcomers");
    let mut agent = Server::agent(home, &command);
    agent.process.until(&["activated places/prod", "version=1.0.1"]);
    let addr = agent.api;
    assert_eq!(bonus(&addr, "?shard="), (2.0, "zone".to_owned()));
    assert_eq!(bonus(&addr, ""), (4.0, "zone and shard".to_owned()));
    assert_eq!(bonus(&addr, "?zone=us-east"), (3.0, "shard".to_owned()));
}

#[test]
fn every_subcommand_supports_overrides() {
    let home = tempfile::tempdir().unwrap();
    let (old, new) = (home.path().join("old"), home.path().join("new"));
    for folder in [&old, &new] {
        std::fs::create_dir(folder).unwrap();
        std::fs::write(folder.join("places.rules.hcl"), RULES).unwrap();
        std::fs::write(folder.join("places.test.hcl"), TESTS).unwrap();
    }
    let changed = RULES.replace("value = 1.5", "value = 2.0").replace(
        "  override {\n    shard = \"newcomers\"\n    value = 3.0\n  }\n",
        "  override {\n    zone  = \"moon\"\n    value = 0.5\n  }\n",
    );
    std::fs::write(new.join("places.rules.hcl"), &changed).unwrap();
    let (old, new) = (old.display().to_string(), new.display().to_string());

    cairn().ok(&["check", &old, "--deny-warnings"]);
    cairn().ok(&["fmt", "--check", &old]);
    let tested = cairn().run(&["test", &old]).ok().text();
    assert!(tested.contains('5'), "four rows and a test: {tested}");
    let failed = cairn().run(&["test", &new]).exits(3).text();
    assert!(failed.contains("1.5") && failed.contains('2'), "{failed}");

    let plan = cairn().run(&["plan", &old, &new]).exits(3).text();
    for line in [
        "in zone eu-west 1.5 → 2 times",
        "in shard newcomers removed: 3 times",
        "in zone moon added: 0.5 times",
    ] {
        assert!(plan.contains(line), "no {line:?} in\n{plan}");
    }
    cairn().ok(&["breaking", &old, &new]);

    let explain = ["eval", "drop", "--explain", "--rules", &old, "--context", r#"{"level":50}"#];
    let unscoped = cairn().run(&explain).ok().text();
    let in_zone = cairn().run(&[&explain[..], &["--zone", "eu-west"]].concat()).ok().text();
    assert!(unscoped.contains("1.25") && !in_zone.contains("1.25"), "{unscoped}\n{in_zone}");

    let sim =
        ["sim", "chest", "--rules", &old, "--runs", "1000", "--trigger", "kill", "-o", "json"];
    let observed = |extra: &[&str]| {
        let context = ["--context", r#"{"level":50}"#];
        let response = cairn().run(&[&sim[..], &context[..], extra].concat()).ok().json();
        let entries = response["entries"].as_array().unwrap().clone();
        entries.iter().any(|entry| entry["entry"] == "crown" && entry["observed"] != 0.0)
    };
    assert!(observed(&["--zone", "eu-west"]) && !observed(&["--zone", "us-east"]));

    let name = "z".repeat(129);
    let long = cairn().run(&["eval", "drop", "--rules", &old, "--zone", &name]);
    long.exits(2).prints(&["129 bytes, limit 128"]);
}

/// Each agent serves its own zone's value. Timer broadcasts are fleet-wide, so they use the default
/// regardless of the leader's zone.
#[test]
fn edit_reaches_agents_in_two_zones() {
    let _slot = slot::take();
    let home = tempfile::tempdir().unwrap();
    let rules = home.path().join("rules");
    std::fs::create_dir(&rules).unwrap();
    let file = rules.join("places.rules.hcl");
    let often = RULES.replace("every = \"1h\"", "every = \"1s\"");
    std::fs::write(&file, &often).unwrap();
    let mut dev = Server::dev(home.path(), &rules, "--nodes 2 --zone eu-west,us-east").process;
    let apis = apis(&dev.ready_file());
    let values = || [bonus(&apis[0], ""), bonus(&apis[1], "")];
    assert_eq!(values(), [(1.5, "zone".to_owned()), (1.25, "default".to_owned())]);
    // A new consumer starts from now, so every event that it sees was fired after this.
    let poll = "GET /v1/events?consumer=bells&topics=bell&wait=30s";
    let page = Request::new(&apis[1], poll).json();
    let bells = page["events"].as_array().unwrap();
    assert!(!bells.is_empty(), "{page}");
    for bell in bells {
        let payload = bell["payload"].to_string();
        assert!(payload.contains("1.25") && !payload.contains("1.5"), "{bell}");
    }

    std::fs::write(&file, often.replace("value = 1.5", "value = 2.5")).unwrap();
    dev.until(&["activated", "0.0.2", "2/2"]);
    assert_eq!(values(), [(2.5, "zone".to_owned()), (1.25, "default".to_owned())]);
    dev.stop(Signal::INT).ok();
}
