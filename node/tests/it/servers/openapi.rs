//! Checks `/openapi.json` against the API: it lists every route, and responses have only documented fields.

use cairn_api::{openapi, routes};
use cairn_harness::slot;
use serde_json::{Map, Value, json};

use super::launch::Server;
use crate::EXAMPLE;

/// Sets `additionalProperties: false` recursively, so that an undocumented field fails validation.
fn deny_unknown_fields(schema: &mut Value) {
    match schema {
        Value::Object(map) => {
            map.values_mut().for_each(deny_unknown_fields);
            if map.get("type") == Some(&json!("object")) && map.contains_key("properties") {
                map.entry("additionalProperties").or_insert(json!(false));
            }
        }
        Value::Array(list) => list.iter_mut().for_each(deny_unknown_fields),
        _ => {}
    }
}

#[test]
fn every_route_and_response_is_documented() {
    let _slot = slot::take();
    let document: Value = serde_json::from_str(openapi::DOCUMENT).unwrap();
    let operations = document["paths"].as_object().unwrap().iter().flat_map(|(path, item)| {
        let verbs = item.as_object().unwrap().keys();
        verbs.map(move |verb| (verb.to_uppercase(), path.clone()))
    });
    let mut operations: Vec<(String, String)> = operations.collect();
    operations.sort();
    let routes = routes::ROUTES.iter();
    let mut routes: Vec<(String, String)> = routes
        .map(|route| (route.method.as_str().to_owned(), route.path.replace("{*", "{")))
        .collect();
    routes.sort();
    assert_eq!(operations, routes);

    let home = tempfile::tempdir().unwrap();
    let dev = Server::dev(home.path(), EXAMPLE, "--nodes 2");
    let read = |path: &str| dev.request(&format!("GET {path}")).json();
    let digest = read("/v1/ruleset")["digest"].as_str().unwrap().to_owned();
    let tables = read("/v1/tables");
    let (name, declared) = tables["tables"].as_object().unwrap().iter().next().unwrap();
    let table = format!("/v1/tables/{name}");
    let key = read(&table)["rows"][0][declared["key"].as_str().unwrap()].to_string();
    let row = format!("{table}/{}", key.trim_matches('"'));
    let file = format!("/v1/files/{}", read("/v1/files")["files"][0]["path"].as_str().unwrap());
    let counters = json!({"claims": 0, "claims_hourly": 0, "boss_runs": 0});
    let kill = json!({"trigger": "boss_kill", "player": "1", "counters": counters, "pity": {}, "context": {
        "level": 50, "zone": "crypt", "boss": "lich", "role": "mage", "party": 2, "took": "90s",
        "deaths": 0, "first": true, "weather": "clear"
    }});
    let batch = json!({"requests": [&kill, {"trigger": "boss_kill"}]}).to_string();
    let event = json!({"topic": "raid", "payload": {"up": true}, "key": {"scope": "raid", "n": 1}});
    let mut roll = kill.clone();
    (roll["table"], roll["count"]) = ("crypt_rare".into(), 9.into());
    let roll = roll.to_string();
    let hunt = "/v1/channels/treasure_hunt/dev";
    let flags = json!({"context": kill["context"]}).to_string();
    let preview = json!({"digest": digest, "timeout_ms": 10_000, "amounts": true}).to_string();
    let mut covered = Vec::new();
    for (method, route, path, body, status) in [
        ("GET", "/v1/ruleset", "/v1/ruleset", "", 200),
        ("GET", "/v1/ruleset", "/v1/ruleset?channel=no", "", 404),
        ("GET", "/v1/params", "/v1/params?zone=sa-east", "", 200),
        ("GET", "/v1/params/{name}", "/v1/params/welcome_coins", "", 200),
        ("GET", "/v1/tables", "/v1/tables", "", 200),
        ("GET", "/v1/tables/{name}", &format!("{table}?limit=1"), "", 200),
        ("GET", "/v1/tables/{name}/{key}", &row, "", 200),
        ("GET", "/v1/files", "/v1/files", "", 200),
        ("GET", "/v1/files/{path}", &file, "", 200),
        ("POST", "/v1/evaluate", "/v1/evaluate", &batch, 200),
        ("POST", "/v1/evaluate", "/v1/evaluate", "{", 400),
        ("POST", "/v1/roll", "/v1/roll", &roll, 200),
        ("POST", "/v1/events", "/v1/events", &event.to_string(), 201),
        ("GET", "/v1/events", "/v1/events?consumer=game", "", 200),
        ("POST", "/v1/events/batch", "/v1/events/batch", r#"{"events":[{"topic":"t"}]}"#, 201),
        ("GET", "/v1/consumers", "/v1/consumers", "", 200),
        ("DELETE", "/v1/consumers/{name}", "/v1/consumers/game", "", 200),
        ("GET", "/v1/events/aside", "/v1/events/aside", "", 200),
        ("POST", "/v1/events/aside", "/v1/events/aside", r#"{"action":"drop"}"#, 200),
        ("GET", "/v1/bundle", "/v1/bundle", "", 200),
        ("GET", "/v1/channels", "/v1/channels", "", 200),
        ("GET", "/v1/channels/{ruleset}/{name}", hunt, "", 200),
        ("POST", "/v1/channels/{ruleset}/{name}", hunt, "", 428),
        ("GET", "/v1/channels/{ruleset}/{name}/history", &format!("{hunt}/history"), "", 200),
        ("GET", "/v1/channels/{ruleset}/{name}/timeline", &format!("{hunt}/timeline"), "", 200),
        ("GET", "/v1/channels/{ruleset}/{name}/rollout", &format!("{hunt}/rollout"), "", 200),
        ("GET", "/v1/channels/{ruleset}/{name}/traffic", &format!("{hunt}/traffic"), "", 200),
        (
            "POST",
            "/v1/channels/{ruleset}/{name}/uses",
            &format!("{hunt}/uses"),
            r#"{"subjects":["trigger.boss_kill"]}"#,
            200,
        ),
        (
            "POST",
            "/v1/channels/{ruleset}/{name}/preview",
            &format!("{hunt}/preview"),
            &preview,
            200,
        ),
        ("GET", "/v1/bundle", "/v1/bundle?rules_only=true", "", 200),
        ("POST", "/v1/signals", "/v1/signals", r#"{"ok":true}"#, 200),
        ("GET", "/v1/versions", "/v1/versions", "", 200),
        ("GET", "/v1/versions", "/v1/versions?content=true", "", 200),
        ("GET", "/v1/heads/{digest}", &format!("/v1/heads/{digest}"), "", 200),
        ("GET", "/v1/keys", "/v1/keys", "", 200),
        ("GET", "/v1/kills", "/v1/kills?channel=treasure_hunt/dev", "", 200),
        ("POST", "/v1/kills", "/v1/kills", "", 400),
        ("POST", "/v1/receipts", "/v1/receipts", "", 400),
        ("POST", "/v1/refusals", "/v1/refusals", "", 400),
        ("POST", "/v1/repair", "/v1/repair", "", 200),
        ("GET", "/v1/status", "/v1/status", "", 200),
        ("POST", "/ofrep/v1/evaluate/flags", "/ofrep/v1/evaluate/flags", &flags, 200),
        (
            "POST",
            "/ofrep/v1/evaluate/flags/{key}",
            "/ofrep/v1/evaluate/flags/welcome_coins",
            "",
            200,
        ),
        ("POST", "/ofrep/v1/evaluate/flags/{key}", "/ofrep/v1/evaluate/flags/no/such", "", 404),
        ("GET", "/openapi.json", "/openapi.json", "", 200),
        ("GET", "/livez", "/livez", "", 200),
        ("GET", "/readyz", "/readyz?verbose", "", 200),
        ("GET", "/metrics", "/metrics", "", 200),
    ] {
        let actual = dev.request(&format!("{method} {path}")).body(body).returns(status);
        let media = actual.header("content-type").unwrap_or_default().split(';').next().unwrap();
        let mut response = &document["paths"][route][method.to_lowercase()]["responses"];
        response = response.get(status.to_string()).unwrap_or(&response["default"]);
        if let Some(shared) = response["$ref"].as_str() {
            response = document.pointer(shared.trim_start_matches('#')).unwrap();
        }
        let content =
            response["content"].as_object().map_or(&Map::new(), |content| content).clone();
        let described = content.get(media);
        let described = described.unwrap_or_else(|| panic!("{method} {path} returns {media}"));
        covered.push((method, route));
        let Some(schema) = described.get("schema") else { continue };
        let mut components = document["components"].clone();
        // A problem's fields are split across two schemas, so neither can reject unknown fields.
        if media != "application/problem+json" {
            deny_unknown_fields(&mut components["schemas"]);
        }
        let schema = json!({"allOf": [schema], "components": components});
        let actual = actual.json().unwrap();
        let validator = jsonschema::validator_for(&schema).unwrap();
        let errors: Vec<String> = validator
            .iter_errors(&actual)
            .map(|error| format!("{}: {error:.300}", error.instance_path()))
            .collect();
        assert!(errors.is_empty(), "{method} {path}: {errors:#?}");
    }
    // These routes need special input, such as a signed body, and are covered by other tests.
    let uncovered = routes.iter().filter(|(verb, path)| {
        !covered.iter().any(|(method, route)| verb == method && path == route)
    });
    let uncovered: Vec<&str> = uncovered.map(|(_, path)| path.as_str()).collect();
    assert_eq!(uncovered, ["/v1/socket", "/v1/consumers/{name}/ack", "/v1/keys", "/v1/bundles"]);
}
