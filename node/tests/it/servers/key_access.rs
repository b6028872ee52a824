//! Tests of remote access with one signing key and the cluster's fingerprint.

use std::fs;

use cairn_api::routes::ROUTES;
use cairn_harness::blocking::{Cli, Process};
use cairn_harness::http::Request;
use cairn_harness::{files, slot};
use cairn_merkle::Digest;
use cairn_trust::directory;
use cairn_trust::key_auth::KeyClient;
use tempfile::TempDir;
use tokio::net::TcpStream;
use tokio::runtime::Runtime;
use tokio_rustls::client::TlsStream;

use crate::{HUNT, cairn};

/// The letter in the permission table, name, role and scope of each key.
/// Upper case marks the keys for another rule set.
const KEYS: [(char, &str, &str, &str); 7] = [
    ('p', "ci", "publisher", "--ruleset hunt"),
    ('o', "alice", "operator", "--channel hunt/prod"),
    ('b', "deploy", "bridge", ""),
    ('c', "controller-2", "controller", ""),
    ('P', "race-ci", "publisher", "--ruleset race"),
    ('O', "bob", "operator", "--channel race/*"),
    ('B', "race-deploy", "bridge", "--channel race/prod"),
];

/// Requests, some with a body, and the keys that may send them. A key may relay a body that another has signed.
const PERMISSIONS: &[(&str, &str)] = &[
    ("GET /v1/ruleset", "pob"),
    ("GET /v1/params", "pob"),
    ("GET /v1/params?channel=race%2Fprod", "bPOB"),
    ("GET /v1/params?ruleset=race", "pob"),
    ("GET /v1/params/{name}", "pob"),
    ("GET /v1/tables", "pob"),
    ("GET /v1/tables/{name}", "pob"),
    ("GET /v1/tables/{name}/{*key}", "pob"),
    ("GET /v1/files", "pob"),
    ("GET /v1/files/{*path}", "pob"),
    ("POST /v1/evaluate", "o"),
    ("POST /v1/evaluate?channel=hunt/staging", ""),
    ("POST /v1/roll", "pob"),
    ("GET /v1/bundle", "pob"),
    ("GET /v1/bundle?digest={digest}&channel=race/prod", "pob"),
    ("PUT /v1/bundles", "pP"),
    ("GET /v1/channels", "pobPOB"),
    ("GET /v1/channels/{ruleset}/{name}", "pob"),
    ("GET /v1/channels/hunt/staging?channel=race/prod", "pob"),
    ("POST /v1/channels/{ruleset}/{name}", "ob"),
    ("GET /v1/channels/{ruleset}/{name}/history", "pob"),
    ("GET /v1/channels/{ruleset}/{name}/timeline", "pob"),
    ("GET /v1/channels/{ruleset}/{name}/rollout", "pob"),
    ("GET /v1/channels/{ruleset}/{name}/traffic", "pob"),
    ("POST /v1/channels/{ruleset}/{name}/preview", "pob"),
    ("POST /v1/channels/{ruleset}/{name}/uses", "pob"),
    ("GET /v1/versions", "pob"),
    ("GET /v1/versions?ruleset=hunt&channel=race/prod", "pob"),
    ("GET /v1/heads/{digest}", "pobPOB"),
    ("GET /v1/kills", "pobPOB"),
    ("GET /v1/kills?channel=hunt/prod", "pob"),
    ("POST /v1/kills", "oO"),
    ("POST /v1/receipts", "obOB"),
    (r#"POST /v1/refusals {"channel":"hunt/prod","object":"games/a"}"#, "ob"),
    (r#"POST /v1/refusals {"channel":"hunt/staging","object":"games/a"}"#, "b"),
    (r#"POST /v1/refusals {"channel":"hunt/prod","object":"games/*"}"#, "ob"),
    (r#"POST /v1/refusals {"channel":"*","object":"games/a"}"#, "b"),
    (r#"POST /v1/refusals {"channel":"*","object":"games/*"}"#, "obOB"),
    ("POST /v1/repair", "o"),
    ("POST /v1/repair?channel=race/prod", "o"),
    ("GET /v1/keys", "pobPOB"),
    ("POST /v1/keys", "pobPOB"),
    ("GET /v1/status", "pobPOB"),
    ("GET /livez", "pobPOB"),
    ("GET /readyz", "pobPOB"),
    ("DELETE /v1/params", ""),
    ("HEAD /v1/events", ""),
    ("GET /v1/socket", ""),
    ("GET /v1/events", ""),
    ("POST /v1/events", ""),
    ("POST /v1/events/batch", ""),
    ("GET /v1/events/aside", ""),
    ("POST /v1/events/aside", ""),
    ("GET /v1/consumers", ""),
    ("DELETE /v1/consumers/{name}", ""),
    ("POST /v1/consumers/{name}/ack", ""),
    ("POST /v1/signals", ""),
    ("POST /ofrep/v1/evaluate/flags", ""),
    ("POST /ofrep/v1/evaluate/flags/{*key}", ""),
    ("GET /openapi.json", ""),
    ("GET /metrics", ""),
];

/// A controller on which version 1.0.0 of `hunt/prod` is live.
struct Fleet {
    _controller: Process,
    home: TempDir,
    host: String,
    cluster: Digest,
    cli: Cli,
    runtime: Runtime,
}

impl Fleet {
    fn start(flags: &str) -> Fleet {
        let home = tempfile::tempdir().unwrap();
        let cli = cairn().dir(home.path()).env("CAIRN_CONTEXTS", home.path().join("contexts.toml"));
        cli.ok("keys new keys");
        for (_, name, role, scope) in KEYS {
            cli.ok(format!("keys add keys {name} --role {role} --out {name}/{role}.key {scope}")
                .trim());
        }
        files::copy(home.path().join("keys"), home.path().join("trust"));
        let cluster = directory::open_with(&home.path().join("keys"), None).unwrap().cluster();
        let (_controller, host) = agent(&cli, "controller", flags);
        let fleet =
            Fleet { _controller, home, host, cluster, cli, runtime: Runtime::new().unwrap() };
        fleet.user("ci").ok(&["publish", HUNT, "--version", "1.0.0"]);
        fleet.user("alice").ok("rollout 1.0.0 --channel hunt/prod --reason first");
        fleet
    }

    fn user(&self, name: &str) -> Cli {
        self.cli.agent(format!("https://{}#{}", self.host, self.cluster)).keys(name)
    }

    fn connect(&self, name: &str, role: &str) -> TlsStream<TcpStream> {
        let key = directory::read_key(&self.home.path().join(format!("{name}/{role}.key")));
        let client = KeyClient::new(vec![key.unwrap()], None);
        self.runtime.block_on(async {
            let stream = TcpStream::connect(&self.host).await.unwrap();
            stream.set_nodelay(true).unwrap();
            client.connect("127.0.0.1", stream, &self.cluster).await.unwrap()
        })
    }

    fn status_of(&self, line: &str, body: &str, connection: TlsStream<TcpStream>) -> u16 {
        let request = Request::new("https://controller.example", line).body(body);
        self.runtime.block_on(request.send_over(connection)).unwrap().status
    }
}

/// Starts an agent, and returns its API's host and port. It treats the IPv4-mapped loopback address like a
/// wildcard address, but no other machine can reach it.
fn agent(cli: &Cli, name: &str, flags: &str) -> (Process, String) {
    let ready = tempfile::tempdir().unwrap();
    let command = cli.args(&format!(
        "agent --api [::ffff:127.0.0.1]:0 --gossip 127.0.0.1:0 --trust trust --channel hunt/prod \
         --name {name} --state {name} --ready-file"
    ));
    let process = command.arg(ready.path().join("ready.json")).serve(flags);
    let api = process.ready_file()["api"].as_str().unwrap().to_owned();
    (process, format!("127.0.0.1:{}", api.rsplit(':').next().unwrap()))
}

#[test]
fn each_key_is_authorized_only_for_its_role_and_scope() {
    let _slot = slot::take();
    let fleet = Fleet::start("--embedded");
    // Local clients still use plain HTTP on the same port.
    let live = Request::new(&format!("http://{}", fleet.host), "GET /v1/ruleset").json();
    let table = PERMISSIONS.iter().map(|(request, allowed)| {
        let (line, body) = request.split_at(request.find(" {").unwrap_or(request.len()));
        (line, body, *allowed)
    });
    for route in ROUTES {
        let line = format!("{} {}", route.method.as_str(), route.path);
        assert!(table.clone().any(|(known, ..)| known == line), "add {line} to PERMISSIONS");
    }
    for (line, body, expected) in table {
        let line = line.replace("{ruleset}/{name}", "hunt/prod");
        let line =
            line.replace("{digest}", live["digest"].as_str().unwrap()).replace(['{', '*', '}'], "");
        let allowed = KEYS.iter().filter(|(_, name, role, _)| {
            !matches!(fleet.status_of(&line, body, fleet.connect(name, role)), 401 | 403)
        });
        assert_eq!(allowed.map(|key| key.0).collect::<String>(), expected, "{line}{body}");
    }
    // A key cannot end another channel's refusal by naming its own channel.
    let report = |name, body| {
        assert_eq!(
            fleet.status_of("POST /v1/refusals", body, fleet.connect(name, "operator")),
            204
        );
        let status = Request::new(&format!("http://{}", fleet.host), "GET /v1/status").json();
        status["findings"].to_string().contains("object_refused")
    };
    assert!(report("alice", r#"{"channel":"hunt/prod","object":"games/a","reason":"Frozen"}"#));
    assert!(report("bob", r#"{"channel":"race/prod","object":"games/a"}"#));
    assert!(!report("alice", r#"{"channel":"hunt/prod","object":"games/a"}"#));
}

#[test]
fn repair_leaves_servers_outside_the_scope_alone() {
    let _slot = slot::take();
    let servers = tempfile::tempdir().unwrap();
    let instances = servers.path().join("instances.toml");
    let instance =
        |name| format!("[instance.{name}]\nchannel = 'hunt/{name}'\ndirectory = '{name}'\n");
    files::write(&instances, instance("prod") + &instance("staging"));
    let fleet = Fleet::start(&format!("--embedded --instances {}", instances.display()));
    let (rules, admin) = (fleet.home.path().join("rules"), fleet.user("keys"));
    files::copy(HUNT, &rules);
    files::write(rules.join("files.rules.hcl"), r#"files "config" { from = "config" }"#);
    files::write(rules.join("config/server.cfg"), "released");
    admin.ok("publish rules --version 1.1.0");
    let configs = ["prod", "staging"].map(|name| {
        admin.ok(&format!("rollout 1.1.0 --channel hunt/{name} --reason files"));
        servers.path().join(name).join("config/server.cfg")
    });
    for config in &configs {
        files::write(config, "edited");
    }
    let contents = || configs.each_ref().map(|config| fs::read_to_string(config).unwrap());

    fleet.user("bob").fails(2, "repair", &["limited to race/*", "hunt/prod"]);
    assert_eq!(contents(), ["edited", "edited"]);
    fleet.user("alice").ok("repair");
    assert_eq!(contents(), ["released", "edited"]);

    // A token has the scope of its signer.
    files::write(&configs[0], "edited");
    let home = fleet.home.path();
    files::copy(home.join("keys"), home.join("signer"));
    fs::copy(home.join("alice/operator.key"), home.join("signer/operator.key")).unwrap();
    let token = fleet.cli.ok("token --keys signer --role publisher");
    let remote = fleet.cli.agent(format!("https://{}", fleet.host)).env("CAIRN_TRUST", "trust");
    remote.env("CAIRN_TOKEN", token.trim()).ok("repair");
    assert_eq!(contents(), ["released", "edited"]);
    admin.ok("repair");
    assert_eq!(contents(), ["released", "released"]);
}

#[test]
fn one_key_operates_the_fleet_through_rotations_until_it_is_revoked() {
    let _slot = slot::take();
    let fleet = Fleet::start("--embedded");
    let [ci, alice, deploy, admin] = ["ci", "alice", "deploy", "keys"].map(|name| fleet.user(name));
    ci.ok(&["plan", HUNT]);
    ci.ok(&["publish", HUNT, "--version", "1.1.0"]);
    // No game has supplied inputs.
    ci.exits(3, "preview 1.1.0");
    admin.ok("keys allow keys deploy --channel hunt/prod --out deploy/bridge.policy");
    deploy.ok("rollout 1.1.0 --reason second");
    alice.ok("rollback --reason broken");
    alice.ok("kill crypt_drop --reason broken");
    ci.ok("history");
    // A preview does not reveal another rule set's version.
    let rules = fleet.home.path().join("race/base.rules.hcl");
    files::copy(HUNT, fleet.home.path().join("race"));
    files::write(&rules, fs::read_to_string(&rules).unwrap().replace("\"hunt\"", "\"race\""));
    fleet.user("race-ci").ok("publish race --version 1.0.0");
    let local = |line: &str| Request::new(&format!("http://{}", fleet.host), line);
    let versions = local("GET /v1/versions?ruleset=race").json();
    let body = format!(r#"{{"digest":{},"timeout_ms":1}}"#, versions["versions"][0]["digest"]);
    let refused = local("POST /v1/channels/hunt/prod/preview").body(body).returns(400).text();
    assert!(refused.contains("is not a version of hunt"), "{refused}");
    fleet.user("bob").fails(2, "history", &["limited to race/*"]);

    let other = format!("https://{}#{}", fleet.host, Digest([1; 32]));
    alice.agent(other).fails(2, "status", &["it belongs to cluster", &fleet.cluster.short()]);
    fleet.cli.ok("keys make stranger/operator.key");
    fleet.user("stranger").fails(2, "status", &["is not in key list", "cairn keys add"]);
    // Another agent is refused although its trust directory has every key.
    let (_game, host) = agent(&fleet.cli, "game", &format!("--seed {}", fleet.host));
    alice.agent(format!("https://{host}#{}", fleet.cluster)).fails(
        6,
        "status",
        &["not a controller"],
    );

    fleet.cli.ok("keys new other");
    let home = fleet.home.path();
    fs::rename(home.join("other/cluster.key"), home.join("trust/cluster.key")).unwrap();
    fs::rename(home.join("controller-2/controller.key"), home.join("trust/controller.key"))
        .unwrap();
    admin.ok("keys revoke keys controller");
    admin.ok("keys root keys --replace --root keys/root-2.key");
    admin.ok("keys send keys");
    alice.ok("unkill crypt_drop --reason fixed");

    let open = fleet.connect("alice", "operator");
    admin.ok("keys revoke keys alice --keep-live");
    admin.ok("keys send keys");
    assert_eq!(fleet.status_of("GET /v1/status", "", open), 401);
    alice.fails(2, "status", &["`alice`", "was revoked"]);
    ci.ok("status");
}
