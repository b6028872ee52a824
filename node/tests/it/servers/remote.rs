//! The API as other machines use it: over TLS, with a token, each role as far as it goes.
#![allow(clippy::disallowed_methods, reason = "shell code runs on the real clock")]

use std::fs;
use std::io::{BufRead as _, BufReader};
use std::os::unix::fs::PermissionsExt as _;
use std::path::Path;
use std::process::{Child, Command, Stdio};
use std::time::{Duration, SystemTime};

use cairn::agent::{AgentConfig, Compile};
use cairn::api::ApiConfig;
use cairn::coordinator::embedded::Embedded;
use cairn::node::Node;
use cairn::secure::{CredentialFiles, Credentials, HttpsClient, HttpsServer};
use cairn::token::{self, TokenRole};
use cairn::trust;
use cairn_harness::deadline;
use cairn_ruleset::trust::Role;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::TcpStream;

const HOUR: Duration = Duration::from_secs(3600);

fn write(path: &Path, text: &str) {
    fs::write(path, text).unwrap();
    fs::set_permissions(path, fs::Permissions::from_mode(0o600)).unwrap();
}

/// Keys of a new cluster with this secret.
fn keys(dir: &Path, secret: &str) {
    trust::create(dir).unwrap();
    let text = format!("cairn cluster secret v1\n{}\n", secret.repeat(32));
    write(&dir.join("cluster.key"), &text);
}

fn token(dir: &Path, role: TokenRole, made: SystemTime) -> String {
    let cluster = trust::open_with(dir, None).unwrap().cluster();
    token::issue(&trust::secret(dir, Role::Operator).unwrap(), &cluster, role, HOUR, made)
}

/// Runs the command line: its exit code and all that it said.
fn cairn(arguments: &[&str]) -> (i32, String) {
    let output = command().args(arguments).output().unwrap();
    let said = [output.stdout, output.stderr].concat();
    (output.status.code().unwrap(), String::from_utf8(said).unwrap())
}

fn command() -> Command {
    let mut command = Command::new(env!("CARGO_BIN_EXE_cairn"));
    for (name, _) in std::env::vars_os() {
        if name.to_string_lossy().starts_with("CAIRN_") {
            command.env_remove(name);
        }
    }
    command
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn each_role_reaches_its_routes_and_no_other() {
    let _serial = deadline::lock();
    let home = tempfile::tempdir().unwrap();
    let dir = home.path().join("keys");
    keys(&dir, "1f");
    let trusted = trust::open_with(&dir, None).unwrap();
    let secret = dir.join("cluster.key");
    let files = CredentialFiles { secret, pki: None, cluster: trusted.cluster() };
    let credentials = Credentials::open(files).unwrap();
    let client = HttpsClient::of_cluster(&credentials).unwrap();
    let mut config = AgentConfig::new(
        home.path().join("state"),
        "solo".to_owned(),
        trusted,
        Embedded::in_memory(),
        vec!["hunt/prod".to_owned()],
    );
    config.compile = Compile::InProcess;
    let https = Some(HttpsServer::Cluster(credentials));
    let api =
        ApiConfig { listen: "127.0.0.1:0".parse().unwrap(), https, socket: None, metrics: None };
    let node = Node::start(config, api).await.unwrap();
    let api = node.place().api;
    let host = api.strip_prefix("https://").unwrap();

    let ask = async |method: &str, path: &str, token: Option<&String>| {
        let stream = TcpStream::connect(host).await.unwrap();
        let mut stream = client.connect("127.0.0.1", stream).await.unwrap();
        let token = token.map_or_else(String::new, |t| format!("authorization: Bearer {t}\r\n"));
        let head = format!(
            "{method} {path} HTTP/1.1\r\nhost: game.example\r\nconnection: close\r\n\
             content-length: 0\r\n{token}\r\n"
        );
        stream.write_all(head.as_bytes()).await.unwrap();
        let mut answer = String::new();
        stream.read_to_string(&mut answer).await.unwrap();
        answer
    };
    let now = SystemTime::now();
    let [reader, publisher] =
        [TokenRole::Reader, TokenRole::Publisher].map(|role| token(&dir, role, now));
    for (method, path, least) in [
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
        ("POST", "/v1/signals", "publisher"),
        ("GET", "/v1/kills", "reader"),
        ("POST", "/v1/kills", "reader"),
        ("POST", "/v1/keys", "reader"),
        ("GET", "/v1/versions", "reader"),
        ("GET", "/v1/status", "reader"),
        ("GET", "/v1/nothing", "reader"),
        ("DELETE", "/v1/params", "nobody"),
    ] {
        let ranks = ["anybody", "reader", "publisher", "nobody"];
        let least = ranks.iter().position(|rank| *rank == least).unwrap();
        for (rank, token) in [None, Some(&reader), Some(&publisher)].into_iter().enumerate() {
            let answer = ask(method, path, token).await;
            let status = if rank == 0 { "HTTP/1.1 401" } else { "HTTP/1.1 403" };
            let refused = answer.starts_with(status);
            assert_eq!(refused, rank < least, "{method} {path} as {}: {answer}", ranks[rank]);
        }
    }
    let figures = ask("GET", "/metrics", Some(&reader)).await;
    assert!(figures.contains("cairn_api_refused_total{reason=\"token-missing\"} 38"), "{figures}");

    // The command line needs the cluster's secret and a token, and nothing else.
    let [dir, other] = [dir, home.path().join("other")];
    keys(&other, "a0");
    let status = |dir: &Path| {
        let dir = dir.display().to_string();
        cairn(&["status", "--addr", &api, "--trust", &dir, "--token", &reader])
    };
    let (exit, said) = status(&dir);
    assert_eq!(exit, 0, "{said}");
    let (exit, said) = status(&other);
    assert!(exit == 6 && said.contains("it belongs to cluster"), "{said}");
    fs::remove_file(other.join("cluster.key")).unwrap();
    let (exit, said) = status(&other);
    assert!(exit == 2 && said.contains("no cluster.key"), "{said}");
    node.stop().await;
}

struct Agent(Child);

impl Drop for Agent {
    fn drop(&mut self) {
        // Gone already when it failed to start.
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
}

/// Writes a certificate that signed itself.
fn certify(dir: &Path) {
    let made = rcgen::generate_simple_self_signed(["127.0.0.1".to_owned()]).unwrap();
    write(&dir.join("api.crt"), &made.cert.pem());
    write(&dir.join("api.key"), &made.signing_key.serialize_pem());
}

#[test]
fn a_release_over_https_with_a_certificate_of_its_own() {
    let _serial = deadline::lock();
    let home = tempfile::tempdir().unwrap();
    let home = home.path();
    let path = |name: &str| home.join(name).display().to_string();
    let [own, other] = [path("keys"), path("other")];
    keys(Path::new(&own), "1f");
    keys(Path::new(&other), "a0");
    certify(home);
    let mut child = command()
        .args(["agent", "--embedded", "--api", "127.0.0.1:0", "--gossip", "127.0.0.1:0"])
        .args(["--channel", "hunt/prod", "--state", &path("state"), "--trust", &own])
        .args(["--api-cert", &path("api.crt"), "--api-key", &path("api.key")])
        .stdin(Stdio::null())
        .stdout(Stdio::piped())
        .spawn()
        .unwrap();
    let output = child.stdout.take().unwrap();
    let _agent = Agent(child);
    let mut line = String::new();
    BufReader::new(output).read_line(&mut line).unwrap();
    let at = line.find("https://").unwrap_or_else(|| panic!("{line}"));
    let api = line[at..].split_whitespace().next().unwrap();

    let made = cairn(&["token", "--keys", &own, "--ttl", "25h"]);
    assert!(made.0 == 2 && made.1.contains("24h"), "{made:?}");
    let (exit, reader) = cairn(&["token", "--keys", &own]);
    assert_eq!(exit, 0, "{reader}");
    let reader = reader.trim();
    let long_ago = token(Path::new(&own), TokenRole::Reader, SystemTime::now() - 2 * HOUR);
    let foreign = token(Path::new(&other), TokenRole::Reader, SystemTime::now());

    fs::copy(path("api.crt"), path("ca.crt")).unwrap();
    let ca = path("ca.crt");
    let run = |verb: &[&str], token: &str| {
        let node = ["--addr", api, "--ca", &ca, "--token", token];
        cairn(&[verb, &node].concat())
    };
    let refused = |verb: &[&str], token: &str, reason: &str| {
        let (exit, said) = run(verb, token);
        assert!(exit == 2 && said.contains(reason) && said.contains("cairn token"), "{said}");
    };
    refused(&["status"], "nonsense", "not a token created by `cairn token`");
    refused(&["status"], &long_ago, "it expired");
    refused(&["status"], &foreign, "it is for cluster");
    let (exit, said) = cairn(&["status", "--addr", api, "--ca", &ca]);
    assert!(exit == 2 && said.contains("authentication required"), "{said}");
    let (exit, said) = cairn(&["status", "--addr", api, "--token", reader]);
    assert!(exit == 2 && said.contains("--ca"), "{said}");
    let (exit, said) = cairn(&["status", "--addr", &api.replace("https", "http")]);
    assert!(exit == 6 && said.contains("requires HTTPS"), "{said}");

    let rules = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/fixtures/hunt");
    let publish = ["publish", rules, "--version", "1.0.0", "--keys", &own];
    refused(&publish, reader, "requires the publisher role, but the token has the reader role");
    let publisher = token(Path::new(&own), TokenRole::Publisher, SystemTime::now());
    let (exit, said) = run(&publish, &publisher);
    assert_eq!(exit, 0, "{said}");
    // What is live changes by the operator's own signature, whatever the token.
    let rollout = ["rollout", "1.0.0", "--reason", "first", "--keys"];
    let (exit, said) = run(&[&rollout[..], &[&other]].concat(), &publisher);
    assert!(exit != 0 && said.contains("key"), "{said}");
    let (exit, said) = run(&[&rollout[..], &[&own]].concat(), reader);
    assert_eq!(exit, 0, "{said}");

    // A renewed certificate is shown at once.
    certify(home);
    let (exit, said) = run(&["status"], reader);
    assert!(exit == 6 && said.contains("TLS handshake with"), "{said}");
    fs::copy(path("api.crt"), &ca).unwrap();
    let (exit, said) = run(&["status"], reader);
    assert_eq!(exit, 0, "{said}");
}
