//! Inputs that a client of the HTTP API or of OFREP leaves out.

use std::collections::BTreeSet;
use std::path::Path;

use cairn_harness::files::folder;
use cairn_harness::slot;
use cairn_ruleset::ir::{On, Program};
use serde_json::{Value, json};

use super::evaluate::json_value;
use super::launch::{Server, solo};

const CASES: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../sdk/cases");

fn post(node: &Server, path: &str, body: &Value) -> Value {
    node.request(&format!("POST {path}")).body(body.to_string()).call().json().unwrap()
}

/// Returns the result of one evaluation or roll, or its problem.
fn over_http(node: &Server, request: &Value) -> Value {
    if request.get("table").is_some() {
        return post(node, "/v1/roll", request);
    }
    let mut response = post(node, "/v1/evaluate", &json!({"requests": [request]}));
    response.pointer_mut("/results/0").map(Value::take).unwrap_or(response)
}

fn flag(node: &Server, key: &str, context: &Value) -> Value {
    post(node, &format!("/ofrep/v1/evaluate/flags{key}"), &json!({"context": context}))
}

/// Asks for each of `rules`. Returns the merged outcomes, or the first failure.
fn over_ofrep(node: &Server, rules: &[&str], request: &Value) -> Value {
    let mut context = request["context"].clone();
    for name in ["seed", "now_ms", "counters", "pity"] {
        request.get(name).inspect(|value| context[format!("cairn.{name}")] = (*value).clone());
    }
    request.get("player").inspect(|player| context["targetingKey"] = (*player).clone());
    let mut merged = json!({"fired": [], "off": [], "outcomes": []});
    for rule in rules {
        let found = flag(node, &format!("/{rule}.outcomes"), &context);
        let Some(value) = found.get("value") else { return found };
        for list in ["fired", "off", "outcomes"] {
            let items = value[list].as_array().into_iter().flatten().cloned();
            merged[list].as_array_mut().unwrap().extend(items);
        }
        merged["seed"] = value["seed"].clone();
    }
    merged
}

/// Converts an ask of the shared cases. Also returns the rules of its trigger.
fn parse<'a>(program: &'a Program, ask: &str) -> (Value, Vec<&'a str>) {
    let mut words = ask.split(' ');
    let key = if words.next() == Some("roll") { "table" } else { "trigger" };
    let mut request = json!({key: words.next(), "context": {}, "pity": {}});
    let trigger_of =
        |request: &Value| program.triggers.iter().position(|one| request["trigger"] == one.name);
    for (name, value) in words.map(|word| word.split_once('=').unwrap()) {
        match Vec::from_iter(name.split('.'))[..] {
            ["on"] => request["trigger"] = value.into(),
            ["now"] => request["now_ms"] = value.into(),
            ["seed" | "player" | "count"] => request[name] = value.into(),
            ["pity"] => drop(request.as_object_mut().unwrap().remove("pity")),
            ["pity", table, entry] => request["pity"][table][entry] = value.into(),
            ["rate", counter] => request["counters"][counter] = value.into(),
            ["active", timer] => request["active"][timer] = (value == "1").into(),
            _ => {
                let fields = &program.triggers[trigger_of(&request).unwrap()].fields;
                let slot = &fields.iter().find(|field| field.name == name).unwrap().slot;
                let text = json_value(program, slot, value.parse().unwrap());
                request["context"][name] = serde_json::from_str(&text).unwrap();
            }
        }
    }
    let on = trigger_of(&request).map(|index| On::Trigger(index as u16));
    let fragments = program.fragments.iter().filter(|fragment| Some(fragment.on) == on);
    (
        request,
        fragments.flat_map(|fragment| &fragment.rules).map(|rule| rule.name.as_str()).collect(),
    )
}

/// Returns the words of the shared cases' answer for a response.
fn words(response: &Value) -> Vec<String> {
    if let Some(message) = response["detail"].as_str().or(response["errorDetails"].as_str()) {
        let name = message.split_once("needs").and_then(|(_, rest)| rest.split('`').nth(1));
        return vec!["omitted".to_owned(), name.unwrap_or(message).to_owned()];
    }
    let text = |value: &Value| value.as_str().map_or_else(|| value.to_string(), str::to_owned);
    let list = |of: &Value, name: &str| {
        let drop = |one: &Value| Some(format!("{}*{}", one["item"].as_str()?, one["count"]));
        let items = of[name].as_array()?.iter().map(|one| drop(one).unwrap_or_else(|| text(one)));
        Some(format!("{name}={}", Vec::from_iter(items).join(",")))
    };
    let lists = ["fired", "off", "loot"].into_iter().filter_map(|name| list(response, name));
    let mut words = Vec::from_iter(lists.filter(|word| word != "off="));
    for outcome in response["outcomes"].as_array().into_iter().flatten() {
        words.extend(["rule", "name", "audience"].map(|key| text(&outcome[key])));
        words.extend(list(outcome, "loot"));
        let payload = outcome["payload"].as_object().unwrap();
        words.extend(payload.iter().map(|(name, value)| format!("{name}={}", text(value))));
    }
    for (table, entries) in response["pity"].as_object().into_iter().flatten() {
        for (entry, misses) in entries.as_object().unwrap().iter().filter(|(_, n)| **n != 0) {
            words.extend(["pity".to_owned(), format!("{table}.{entry}={misses}")]);
        }
    }
    words
}

#[track_caller]
fn check(ask: &str, answer: &str, request: &Value, send: impl Fn(&Value) -> Value) {
    let response = send(request);
    if answer == "fresh" {
        assert_ne!(response["seed"], send(request)["seed"], "{ask}: {response}");
        let mut again = request.clone();
        again["seed"] = response["seed"].clone();
        return assert_eq!(words(&send(&again)), words(&response), "{ask}");
    }
    // JSON has the values of a payload in another order.
    let (mut actual, mut expected) =
        (words(&response), Vec::from_iter(answer.split(' ').filter(|word| *word != ";")));
    actual.sort();
    expected.sort_unstable();
    assert_eq!(actual, expected, "{ask}: {response}");
}

#[test]
fn http_and_ofrep_answer_the_shared_cases() {
    let _slot = slot::take();
    let (home, rules) = (tempfile::tempdir().unwrap(), Path::new(CASES).join("rules"));
    let program = cairn_authoring::compile::check(&rules).unwrap().program.unwrap();
    let node = Server::dev(home.path(), &rules, "--nodes 1");
    let cases: Value =
        serde_json::from_slice(&std::fs::read(format!("{CASES}/cases.json")).unwrap()).unwrap();
    let mut counts = [0; 2];
    for group in
        cases["groups"].as_array().unwrap().iter().filter(|one| one["subject"] == "omitted inputs")
    {
        for rule in group["off"].as_array().unwrap() {
            node.cli.ok(&["kill", rule.as_str().unwrap(), "--reason", "test"]);
        }
        for case in group["cases"].as_array().unwrap() {
            let [ask, answer] = ["ask", "answer"].map(|key| case[key].as_str().unwrap());
            let (request, mut rules) = parse(&program, ask);
            check(ask, answer, &request, |request| over_http(&node, request));
            counts[0] += 1;
            // OFREP has neither rolls nor timers' states, and there the player is the seed of a rule's own draws.
            let is_stable = answer == "fresh" && ask.contains("player=");
            if ask.starts_with("eval ") && !ask.contains("active.") && !is_stable {
                // Each flag has its own seed.
                rules.truncate(if answer == "fresh" { 1 } else { usize::MAX });
                check(ask, answer, &request, |request| over_ofrep(&node, &rules, request));
                counts[1] += 1;
            }
        }
    }
    assert!(counts[0] > 30 && counts[1] > 10, "{counts:?}");
}

const RULES: &str = r#"ruleset "shop" {
  dialect = 1
  context = "shop@1"
}
trigger "visit" { fields = {} }
counter "gifts" {
  on     = visit
  per    = player
  window = "1h"
}
loot_table "chest" {
  entry "coin" { weight = 1 }
  entry "crown" {
    weight = 1
    when   = since("2020-01-01T00:00:00Z") >= "0s"
  }
  pity "coin" { after = 1000 }
}
rule "chest" {
  on   = visit
  when = chance(0.5)
  emit "drop" { table = chest }
}
rule "gift" {
  on   = visit
  when = rate(gifts) < 2
  emit "gift" {}
}
rule "new_shop" {
  on   = visit
  when = bucket(100) < 50
  emit "shop" {}
}
"#;

/// Starts an agent on which version 1.0.0 of [`RULES`] is live, and 0.9.0 is published.
fn shop(home: &Path) -> Server {
    let rules = folder(&[("shop.rules.hcl", RULES)]);
    let node = Server::agent(home, &solo(home, "shop/prod"));
    for version in ["0.9.0", "1.0.0"] {
        node.cli.args(&["publish", "--version", version]).ok(&[rules.path()]);
    }
    node.cli.ok("rollout 1.0.0 --reason test");
    node
}

#[test]
fn a_flag_is_stable_for_a_player_and_needs_only_its_own_inputs() {
    let _slot = slot::take();
    let home = tempfile::tempdir().unwrap();
    let node = shop(home.path());
    let fires =
        |key: &String| flag(&node, "/chest", &json!({"targetingKey": key}))["value"] == true;
    let lucky = (1..64).map(|player| player.to_string()).find(fires).unwrap();
    let open = |context: &Value| flag(&node, "/chest.outcomes", context)["value"].take();
    let context = json!({"targetingKey": lucky, "cairn.pity": {}});
    let item = |value: Value| value["outcomes"][0]["loot"][0]["item"].as_str().unwrap().to_owned();
    assert_eq!(BTreeSet::from_iter((0..40).map(|_| item(open(&context)))).len(), 2);
    let seeded = json!({"targetingKey": lucky, "cairn.pity": {}, "cairn.seed": lucky});
    assert_eq!(BTreeSet::from_iter((0..20).map(|_| item(open(&seeded)))).len(), 1);
    let anonymous = (0..40).map(|_| flag(&node, "/chest", &json!({}))["value"].as_bool().unwrap());
    assert_eq!(BTreeSet::from_iter(anonymous).len(), 2);

    for context in [json!({}), json!({"targetingKey": ""})] {
        assert_eq!(flag(&node, "/new_shop", &context)["errorCode"], "TARGETING_KEY_MISSING");
    }
    let codes = |context: Value| {
        let all = flag(&node, "", &context)["flags"].take();
        Vec::from_iter(
            all.as_array()
                .unwrap()
                .iter()
                .map(|one| one["errorCode"].as_str().unwrap_or("-").to_owned()),
        )
    };
    assert_eq!(codes(json!({})), ["-", "INVALID_CONTEXT", "TARGETING_KEY_MISSING"]);
    assert_eq!(codes(json!({"targetingKey": "7", "cairn.counters": {"gifts": 0}})), ["-"; 3]);
}

#[test]
fn only_strict_versions_refuse_and_commands_supply_the_state() {
    let _slot = slot::take();
    let home = tempfile::tempdir().unwrap();
    let node = shop(home.path());
    let requests = [
        (json!({"rule": "chest"}), "requests[0].pity"),
        (json!({"rule": "gift"}), "requests[0].counters.gifts"),
        (json!({"rule": "new_shop"}), "requests[0].player"),
        (json!({"table": "chest", "pity": {}}), "trigger"),
    ];
    let refuses = |node: &Server| {
        for (request, field) in &requests {
            let problem = over_http(node, request);
            assert_eq!(problem["code"], "missing-input", "{problem}");
            assert_eq!(problem["field"].as_str().unwrap().trim_start_matches('.'), *field);
        }
    };
    refuses(&node);
    // A request inherits nothing from the one before it.
    let batch = json!({"requests": [{"rule": "new_shop", "player": 7}, {"rule": "new_shop"}]});
    let results = post(&node, "/v1/evaluate", &batch)["results"].take();
    assert!(
        results[0]["seed"].is_u64() && results[1]["error"]["code"] == "missing-input",
        "{results}"
    );
    node.cli.ok("eval --trigger visit --player 7");
    node.cli.ok("roll chest --trigger visit");
    node.cli.fails(2, "eval new_shop", &["needs `player`"]);

    // Like a version that release 0.11 made live, this one is not listed as strict.
    node.cli.ok("rollback --to 0.9.0 --reason test");
    for (request, _) in &requests {
        let [first, second] = [(); 2].map(|()| over_http(&node, request)["seed"].as_u64().unwrap());
        assert_ne!(first, second);
    }
    assert!(flag(&node, "/new_shop", &json!({}))["value"].is_boolean());

    node.cli.ok("rollout 1.0.0 --reason test --override --allow-breaking");
    refuses(&node);
    drop(node);
    refuses(&Server::agent(home.path(), &solo(home.path(), "shop/prod")));
}
