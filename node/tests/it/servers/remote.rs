//! Tests of remote API access: TLS, bearer tokens and role-based authorization.
#![allow(clippy::disallowed_methods, reason = "shell code runs on the real clock")]

use std::fs;
use std::io::Write as _;
use std::os::unix::fs::PermissionsExt as _;
use std::path::Path;
use std::time::{Duration, SystemTime};

use cairn::serving::node::Node;
use cairn_agent::agent::AgentConfig;
use cairn_api::ApiConfig;
use cairn_coordinator::embedded::Embedded;
use cairn_harness::http::Request;
use cairn_harness::slot;
use cairn_ruleset::trust::Role;
use cairn_runtime::stage::Compile;
use cairn_trust::directory;
use cairn_trust::tls::{CredentialFiles, Credentials, HttpsClient, HttpsServer};
use cairn_trust::token::{self, TokenRole};
use tokio::net::TcpStream;

use super::host::{command, with_few_descriptors};
use super::launch::{Server, solo};
use crate::{HUNT, cairn};

const HOUR: Duration = Duration::from_secs(3600);

fn write(path: &Path, text: &str) {
    fs::write(path, text).unwrap();
    fs::set_permissions(path, fs::Permissions::from_mode(0o600)).unwrap();
}

/// Creates the keys of a new cluster with the given secret.
fn keys(dir: &Path, secret: &str) {
    directory::create(dir).unwrap();
    let text = format!("cairn cluster secret v1\n{}\n", secret.repeat(32));
    write(&dir.join("cluster.key"), &text);
}

fn token(dir: &Path, role: TokenRole, issued: SystemTime) -> String {
    let cluster = directory::open_with(dir, None).unwrap().cluster();
    token::issue(&directory::secret(dir, Role::Operator).unwrap(), &cluster, role, HOUR, issued)
}

/// Starts an agent with TLS, a Unix socket and a metrics address, and with its keys in `home/keys`.
async fn start(home: &Path, channel: &str) -> (Node, HttpsClient) {
    let dir = home.join("keys");
    keys(&dir, "1f");
    let trusted = directory::open_with(&dir, None).unwrap();
    let secret = dir.join("cluster.key");
    let files = CredentialFiles { secret, pki: None, cluster: trusted.cluster() };
    let credentials = Credentials::open(files).unwrap();
    let client = HttpsClient::of_cluster(&credentials).unwrap();
    let mut config = AgentConfig::new(
        home.join("state"),
        "solo".to_owned(),
        trusted,
        Embedded::in_memory(),
        vec![channel.to_owned()],
    );
    config.compile = Compile::InProcess;
    let https = Some(HttpsServer::Cluster(credentials));
    let (listen, socket) = ("127.0.0.1:0".parse().unwrap(), Some(home.join("api.sock")));
    let api = ApiConfig { listen, https, socket, metrics: Some(listen) };
    (Node::start(config, api).await.unwrap(), client)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn cached_reads_are_current_counted_and_local() {
    const READ: &str = "GET /v1/params/drop_bonus";
    let _slot = slot::take();
    let home = tempfile::tempdir().unwrap();
    let (node, client) = start(home.path(), "places/prod").await;
    let (info, rules) = (node.info(), home.path().join("rules"));
    let local = format!("unix:{}", info.socket.unwrap());
    let cli = cairn().dir(home.path()).agent(&local).keys("keys");
    fs::create_dir(&rules).unwrap();
    write(&rules.join("places.rules.hcl"), super::overrides::RULES);
    cli.ok("publish rules --version 1.0.0");

    let mut tags = Vec::new();
    for change in ["rollout 1.0.0 --reason r", "kill drop --reason r"] {
        cli.ok(change);
        let [rendered, cached] = [(); 2].map(|()| {
            let mut response = Request::new(&local, READ).header("x-game", "a").returns(200);
            response.headers.remove("date");
            (response.headers, response.body)
        });
        assert_eq!(rendered, cached);
        tags.push(cached.0["etag"].clone());
    }
    assert_ne!(tags[0], tags[1]);

    // Six errors after four reads are 60%.
    for _ in 0..6 {
        Request::new(&local, "GET /v1/params/missing").returns(404);
    }
    let live = node.agent().live("places/prod").unwrap();
    for (error_rate_max, fails) in [(5_900, true), (6_100, false)] {
        let gates = cairn_gossip::Gates { failing_max: 0, error_rate_max, p99_us_max: None };
        assert_eq!(live.gate_metrics().check(&gates, live.digest()).is_some(), fails);
    }

    Request::new(info.metrics.unwrap().trim_end_matches("/metrics"), READ).returns(404);
    let stream = TcpStream::connect(info.api.trim_start_matches("https://")).await.unwrap();
    let stream = client.connect("127.0.0.1", stream).await.unwrap();
    assert_eq!(Request::new(&info.api, READ).send_over(stream).await.unwrap().status, 401);
    node.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn each_role_is_authorized_only_for_its_routes() {
    let _slot = slot::take();
    let home = tempfile::tempdir().unwrap();
    let dir = home.path().join("keys");
    let (node, client) = start(home.path(), "hunt/prod").await;
    let api = node.info().api;
    let host = api.strip_prefix("https://").unwrap();

    let send = async |method: &str, path: &str, token: Option<&String>| {
        let stream = TcpStream::connect(host).await.unwrap();
        let stream = client.connect("127.0.0.1", stream).await.unwrap();
        let mut request = Request::new("https://game.example", &format!("{method} {path}"));
        if let Some(token) = token {
            request = request.header("authorization", &format!("Bearer {token}"));
        }
        request.send_over(stream).await.unwrap()
    };
    let now = SystemTime::now();
    let [reader, publisher] =
        [TokenRole::Reader, TokenRole::Publisher].map(|role| token(&dir, role, now));
    for (method, path, min_role) in [
        ("GET", "/livez", "anybody"),
        ("HEAD", "/livez", "anybody"),
        ("GET", "/readyz", "anybody"),
        ("GET", "/readyz?verbose", "reader"),
        ("GET", "/metrics", "reader"),
        ("GET", "/v1/ruleset", "reader"),
        ("GET", "/v1/params", "reader"),
        ("GET", "/v1/params/coins", "reader"),
        ("GET", "/v1/tables", "reader"),
        ("GET", "/v1/tables/weapons", "reader"),
        ("GET", "/v1/tables/weapons/axe", "reader"),
        ("GET", "/v1/files", "reader"),
        ("GET", "/v1/files/config/server.yaml", "reader"),
        ("POST", "/v1/evaluate", "reader"),
        ("POST", "/v1/roll", "reader"),
        ("GET", "/v1/socket", "reader"),
        ("POST", "/ofrep/v1/evaluate/flags", "reader"),
        ("POST", "/ofrep/v1/evaluate/flags/coins", "reader"),
        ("GET", "/openapi.json", "reader"),
        ("GET", "/v1/events", "reader"),
        ("POST", "/v1/events", "publisher"),
        ("POST", "/v1/events/batch", "publisher"),
        ("GET", "/v1/consumers", "reader"),
        ("DELETE", "/v1/consumers/game", "reader"),
        ("POST", "/v1/consumers/game/ack", "reader"),
        ("GET", "/v1/bundle", "reader"),
        ("PUT", "/v1/bundles", "publisher"),
        ("GET", "/v1/channels/hunt/prod", "reader"),
        ("POST", "/v1/channels/hunt/prod", "reader"),
        ("GET", "/v1/channels/hunt/prod/history", "reader"),
        ("GET", "/v1/channels/hunt/prod/rollout", "reader"),
        ("GET", "/v1/channels/hunt/prod/traffic", "reader"),
        ("POST", "/v1/channels/hunt/prod/preview", "reader"),
        ("POST", "/v1/channels/hunt/prod/uses", "reader"),
        ("POST", "/v1/signals", "publisher"),
        ("GET", "/v1/kills", "reader"),
        ("POST", "/v1/kills", "reader"),
        ("POST", "/v1/receipts", "reader"),
        ("POST", "/v1/keys", "reader"),
        ("GET", "/v1/versions", "reader"),
        ("GET", "/v1/status", "reader"),
        ("GET", "/v1/nothing", "reader"),
        ("DELETE", "/v1/params", "nobody"),
    ] {
        let ranks = ["anybody", "reader", "publisher", "nobody"];
        let min_role = ranks.iter().position(|rank| *rank == min_role).unwrap();
        for (rank, token) in [None, Some(&reader), Some(&publisher)].into_iter().enumerate() {
            let response = send(method, path, token).await;
            let refused = response.status == if rank == 0 { 401 } else { 403 };
            assert_eq!(
                refused,
                rank < min_role,
                "{method} {path} as {}: {response:?}",
                ranks[rank]
            );
        }
    }
    let metrics = send("GET", "/metrics", Some(&reader)).await.text();
    assert!(metrics.contains("cairn_api_refused_total{reason=\"token-missing\"} 40"), "{metrics}");

    // The command line needs the cluster's secret and a token, and nothing else.
    let [dir, other] = [dir, home.path().join("other")];
    keys(&other, "a0");
    let status = |dir: &Path| {
        let dir = dir.display().to_string();
        cairn().run(&["status", "--addr", &api, "--trust", &dir, "--token", &reader])
    };
    status(&dir).ok();
    status(&other).exits(6).prints(&["it belongs to cluster"]);
    fs::remove_file(other.join("cluster.key")).unwrap();
    status(&other).exits(2).prints(&["no cluster.key"]);
    node.stop().await;
}

pub(super) fn write_self_signed_cert(dir: &Path) {
    let pair = rcgen::generate_simple_self_signed(["127.0.0.1".to_owned()]).unwrap();
    write(&dir.join("api.crt"), &pair.cert.pem());
    write(&dir.join("api.key"), &pair.signing_key.serialize_pem());
}

#[test]
fn probe_evicts_stalled_tls_handshakes() {
    let _slot = slot::take();
    let home = tempfile::tempdir().unwrap();
    let home = home.path();
    write_self_signed_cert(home);
    let limited = command(home, &home.join("state"), &with_few_descriptors()).dir(home);
    let flags = "--embedded --gossip 127.0.0.1:0 --api-cert api.crt --api-key api.key";
    let agent = Server::agent(home, &limited.args(flags));
    let host = agent.api.strip_prefix("https://").unwrap();
    let stalled = Vec::from_iter((0..40).map(|_| std::net::TcpStream::connect(host).unwrap()));
    stalled.iter().step_by(2).for_each(|mut stream| stream.write_all(&[22]).unwrap());

    let client = HttpsClient::of_authority(&home.join("api.crt")).unwrap();
    let send = async |request: Request| {
        let stream = TcpStream::connect(host).await.unwrap();
        request.send_over(client.connect("127.0.0.1", stream).await.unwrap()).await.unwrap()
    };
    let runtime = tokio::runtime::Runtime::new().unwrap();
    assert_eq!(runtime.block_on(send(agent.request("GET /livez"))).status, 200);
    let reader = token(&home.join("keys"), TokenRole::Reader, SystemTime::now());
    let scrape = agent.request("GET /metrics").header("authorization", &format!("Bearer {reader}"));
    let metrics = runtime.block_on(send(scrape)).text();
    assert!(metrics.contains("connections-too-many"), "the probe waited for a timeout");
}

#[test]
fn release_over_https_with_a_custom_certificate() {
    let _slot = slot::take();
    let home = tempfile::tempdir().unwrap();
    let home = home.path();
    let path = |name: &str| home.join(name).display().to_string();
    let [own, other] = [path("keys"), path("other")];
    keys(Path::new(&own), "1f");
    keys(Path::new(&other), "a0");
    write_self_signed_cert(home);
    let certificate = ["--api-cert", &path("api.crt"), "--api-key", &path("api.key")];
    let agent = Server::agent(home, &solo(home, "hunt/prod").args(&certificate));
    let api = agent.api.as_str();
    assert!(api.starts_with("https://") && agent.process.stdout().contains(api), "{api}");

    cairn().fails(2, &["token", "--keys", &own, "--ttl", "25h"], &["24h"]);
    let reader = cairn().run(&["token", "--keys", &own]).ok().text();
    let reader = reader.trim();
    let expired = token(Path::new(&own), TokenRole::Reader, SystemTime::now() - 2 * HOUR);
    let foreign = token(Path::new(&other), TokenRole::Reader, SystemTime::now());

    fs::copy(path("api.crt"), path("ca.crt")).unwrap();
    let ca = path("ca.crt");
    let run = |command: &[&str], token: &str| {
        let node = ["--addr", api, "--ca", &ca, "--token", token];
        cairn().run(&[command, &node].concat())
    };
    let refused = |command: &[&str], token: &str, reason: &str| {
        run(command, token).exits(2).prints(&[reason, "cairn token"]);
    };
    refused(&["status"], "nonsense", "not a token created by `cairn token`");
    refused(&["status"], &expired, "it expired");
    refused(&["status"], &foreign, "it is for cluster");
    cairn()
        .run(&["status", "--addr", api, "--ca", &ca])
        .exits(2)
        .prints(&["authentication required"]);
    cairn().run(&["status", "--addr", api, "--token", reader]).exits(2).prints(&["--ca"]);
    cairn()
        .run(&["status", "--addr", &api.replace("https", "http")])
        .exits(6)
        .prints(&["requires HTTPS"]);

    let publish = ["publish", HUNT, "--version", "1.0.0", "--keys", &own];
    refused(&publish, reader, "requires the publisher role, but the token has the reader role");
    let publisher = token(Path::new(&own), TokenRole::Publisher, SystemTime::now());
    run(&publish, &publisher).ok();
    // A rollout is authorized by the operator's signature, regardless of the token's role.
    let rollout = ["rollout", "1.0.0", "--reason", "first", "--keys"];
    let output = run(&[&rollout[..], &[&other]].concat(), &publisher);
    assert!(output.code().unwrap() != 0 && output.text().contains("key"), "{output}");
    run(&[&rollout[..], &[&own]].concat(), reader).ok();

    // A renewed certificate is served immediately.
    write_self_signed_cert(home);
    run(&["status"], reader).exits(6).prints(&["TLS handshake with"]);
    fs::copy(path("api.crt"), &ca).unwrap();
    run(&["status"], reader).ok();
}
