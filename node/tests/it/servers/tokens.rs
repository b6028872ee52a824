//! Tests of a token's scope on every route, and of the consumers that a token may use.

use std::collections::BTreeMap;
use std::path::Path;

use cairn_api::routes::ROUTES;
use cairn_harness::blocking::{Cli, Process};
use cairn_harness::http::{HttpResponse, Request};
use cairn_harness::signal::Signal;
use cairn_harness::{files, slot};
use cairn_trust::tls::HttpsClient;
use serde_json::{Value, json};
use tempfile::TempDir;
use tokio::net::TcpStream;
use tokio::runtime::Runtime;

use super::overrides::RULES;
use super::remote::write_self_signed_cert;
use crate::cairn;

/// The routes that any scope may call: overviews that a limited key reads too, and bodies that another key signs.
const UNSCOPED: &[&str] = &[
    "GET /v1/channels",
    "GET /v1/heads/{digest}",
    "GET /v1/keys",
    "GET /v1/status",
    "GET /openapi.json",
    "GET /livez",
    "GET /readyz",
    "GET /metrics",
    "PUT /v1/bundles",
    "POST /v1/kills",
    "POST /v1/receipts",
    "POST /v1/keys",
    // The handler filters the list.
    "GET /v1/consumers",
];

/// A game host with `places/prod` and `places/staging`, whose controller is down.
struct Host {
    process: Process,
    command: Cli,
    home: TempDir,
    tokens: BTreeMap<&'static str, String>,
    runtime: Runtime,
}

impl Host {
    fn start() -> Host {
        let home = files::folder(&[("rules/places.rules.hcl", RULES)]);
        let cli = cairn().dir(home.path());
        cli.ok("keys new keys");
        for (name, flags) in [
            ("staging", "--channel places/staging"),
            ("race", "--channel race/*"),
            ("ci", "--role publisher --ruleset race"),
        ] {
            cli.ok(&format!(
                "keys add keys {name} --role operator --out {name}/operator.key {flags}"
            ));
        }
        for name in ["staging", "race", "ci"] {
            for file in ["root.pub", "keys.list"] {
                let [from, to] = ["keys", name].map(|dir| home.path().join(dir).join(file));
                std::fs::copy(from, to).unwrap();
            }
        }
        let token =
            |(name, flags)| (name, cli.ok(&format!("token --keys {flags}")).trim().to_owned());
        let tokens = [
            ("reader", "keys"),
            ("publisher", "keys --role publisher"),
            ("staging", "staging --role publisher"),
            ("race", "race --role publisher"),
            ("ci", "ci --role publisher"),
        ];
        let tokens = tokens.map(token).into();

        write_self_signed_cert(home.path());
        let agent = |name: &str| {
            let flags = format!("--trust keys --name {name} --state {name}-state --ready-file");
            let agent = cli.args("agent --api 127.0.0.1:0 --gossip 127.0.0.1:0").args(&flags);
            agent.arg(home.path().join(format!("{name}.json")))
        };
        let controller = agent("controller").serve("--embedded");
        let address = |name: &str| controller.ready_file()[name].as_str().unwrap().to_owned();
        let command = agent("host")
            .args("--channel places/prod,places/staging --api-cert api.crt --api-key api.key")
            .args(&format!("--seed {} --socket", address("gossip")))
            .arg(home.path().join("api.sock"));
        let process = command.serve("");
        let host = Host { process, command, home, tokens, runtime: Runtime::new().unwrap() };
        // The host answers once it has joined.
        let cursor = host.consume("local", "game", "")["cursor"].clone();
        host.expect("local", &ack("game", &cursor), 200);
        let admin = cli.agent(address("api")).keys("keys");
        admin.ok("publish rules --version 1.0.0");
        admin.ok("rollout 1.0.0 --channel places/prod --reason first");
        admin.ok("rollout 1.0.0 --channel places/staging --reason first");
        host
    }

    fn api(&self) -> String {
        self.process.ready_file()["api"].as_str().unwrap().to_owned()
    }

    fn path(&self) -> &Path {
        self.home.path()
    }

    /// Sends `METHOD PATH [BODY]` with a client's token, or on the Unix socket for the client `local`.
    fn send(&self, client: &str, request: &str) -> HttpResponse {
        let (line, body) = request.find(" {").map_or((request, ""), |at| request.split_at(at));
        if client == "local" {
            let socket = format!("unix:{}", self.path().join("api.sock").display());
            return Request::new(&socket, line).body(body).call();
        }
        let (api, bearer) = (self.api(), format!("Bearer {}", self.tokens[client]));
        let request = Request::new(&api, line).header("authorization", &bearer).body(body);
        let tls = HttpsClient::of_authority(&self.path().join("api.crt")).unwrap();
        self.runtime.block_on(async {
            let stream = TcpStream::connect(api.trim_start_matches("https://")).await.unwrap();
            stream.set_nodelay(true).unwrap();
            request.send_over(tls.connect("127.0.0.1", stream).await.unwrap()).await.unwrap()
        })
    }

    #[track_caller]
    fn expect(&self, client: &str, request: &str, status: u16) -> HttpResponse {
        let response = self.send(client, request);
        assert_eq!(response.status, status, "{request} as {client}: {}", response.text());
        response
    }

    #[track_caller]
    fn consume(&self, client: &str, name: &str, query: &str) -> Value {
        self.expect(client, &format!("GET /v1/events?consumer={name}{query}"), 200).json().unwrap()
    }
}

fn ack(name: &str, cursor: &Value) -> String {
    format!("POST /v1/consumers/{name}/ack {}", json!({"cursor": cursor}))
}

/// Returns a request to `route` that is about `channel`, or about the local consumer `game`.
fn request_about(route: &str, channel: &str, cursor: &Value) -> String {
    let event = json!({"topic": "grant", "channel": channel});
    let body = match route {
        "GET /v1/events" => return format!("{route}?consumer=probe&channel={channel}"),
        "POST /v1/consumers/{name}/ack" => return ack("game", cursor),
        "POST /v1/events" => event,
        "POST /v1/events/batch" => json!({"events": [event]}),
        "POST /v1/refusals" => json!({"channel": channel, "object": "games/a"}),
        _ if route.contains("/ofrep/") => json!({"context": {"cairn.channel": channel}}),
        _ => json!({}),
    };
    let line = route.replace("{ruleset}/{name}", channel).replace("{name}", "game");
    let line = line.replace(['{', '*', '}'], "");
    match route.starts_with("POST") {
        true => format!("{line}?channel={channel} {body}"),
        false => format!("{line}?channel={channel}"),
    }
}

#[test]
fn token_has_its_signers_scope_on_every_route() {
    let _slot = slot::take();
    let host = Host::start();
    let cursor = &host.consume("local", "game", "")["cursor"];
    let routes =
        Vec::from_iter(ROUTES.iter().map(|one| format!("{} {}", one.method.as_str(), one.path)));
    assert!(UNSCOPED.iter().all(|route| routes.iter().any(|one| one == route)));
    for client in ["race", "ci", "publisher"] {
        for route in &routes {
            let response = host.send(client, &request_about(route, "places/prod", cursor));
            let is_refused = client != "publisher" && !UNSCOPED.contains(&route.as_str());
            assert_eq!(
                response.status == 403,
                is_refused,
                "{route} as {client}: {}",
                response.text()
            );
        }
    }

    // Like its key, a token reads its whole rule set, but acts on only its channel.
    host.expect("staging", "GET /v1/params?channel=places/prod", 200);
    for (route, status) in [
        ("POST /v1/evaluate", 400),
        ("GET /v1/socket", 426),
        ("POST /v1/signals", 400),
        ("POST /ofrep/v1/evaluate/flags", 200),
        ("POST /ofrep/v1/evaluate/flags/{*key}", 404),
        ("POST /v1/events", 201),
        ("POST /v1/events/batch", 201),
        ("POST /v1/refusals", 204),
    ] {
        host.expect("staging", &request_about(route, "places/prod", cursor), 403);
        host.expect("staging", &request_about(route, "places/staging", cursor), status);
    }

    // A request without a channel gets no more than the scope.
    host.consume("staging", "tester", "");
    host.expect("race", "GET /v1/events?consumer=other", 403);
    for channels in ["*", "places/prod", "places/staging,places/prod"] {
        host.expect("staging", &format!("GET /v1/events?consumer=tester&channel={channels}"), 403);
    }
    let own = json!({"topic": "own", "channel": "places/staging"});
    for event in [json!({"topic": "all"}), json!({"topic": "all", "channel": "*"})] {
        host.expect("staging", &format!("POST /v1/events {event}"), 403);
        host.expect(
            "staging",
            &format!("POST /v1/events/batch {}", json!({"events": [own, event]})),
            403,
        );
    }
    host.expect("publisher", &request_about("POST /v1/events", "places/prod", cursor), 201);
    host.expect("staging", &format!("POST /v1/events {own}"), 201);
    let events = &host.consume("staging", "tester", "&wait=10s")["events"];
    assert_eq!(Vec::from_iter(events.as_array().unwrap().iter().map(|one| &one["topic"])), ["own"]);

    // On call needs no controller.
    for (name, channel) in [("staging", "places/staging"), ("keys", "places/prod")] {
        let token = &host.tokens[if name == "keys" { "reader" } else { name }];
        let remote =
            cairn().dir(host.path()).agent(host.api()).keys(name).env("CAIRN_TOKEN", token);
        remote.ok(&format!("kill drop --channel {channel} --reason incident --ca api.crt"));
    }
}

#[test]
fn token_cannot_use_a_more_privileged_clients_consumer_even_after_a_restart() {
    let _slot = slot::take();
    let mut host = Host::start();
    host.consume("reader", "dashboard", "");
    host.consume("staging", "tester", "");
    host.expect("local", r#"POST /v1/events {"topic":"grant"}"#, 201);
    let past_grant = host.consume("reader", "dashboard", "&wait=10s")["cursor"].clone();
    host.process.stop(Signal::KILL);
    host.process = host.command.serve("");

    for client in ["reader", "staging"] {
        let open = format!("GET /v1/events?consumer=game&cursor={}", past_grant.as_str().unwrap());
        for request in [&open, &ack("game", &past_grant), "DELETE /v1/consumers/game"] {
            let problem = host.expect(client, request, 403).json().unwrap();
            assert_eq!(problem["code"], "consumer-forbidden");
        }
    }
    assert_eq!(host.consume("local", "game", "&wait=10s")["events"][0]["topic"], "grant");

    let names = |client| {
        let list = host.expect(client, "GET /v1/consumers", 200).json().unwrap();
        Vec::from_iter(list["consumers"].as_array().unwrap().iter().map(|one| one["name"].clone()))
    };
    assert_eq!(names("reader"), ["dashboard", "game", "tester"]);
    assert_eq!(names("staging"), ["tester"]);
    for (client, name) in [("reader", "dashboard"), ("staging", "tester"), ("publisher", "game")] {
        host.expect(client, &ack(name, &past_grant), 200);
        host.expect(client, &format!("DELETE /v1/consumers/{name}"), 200);
    }
}
