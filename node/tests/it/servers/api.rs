//! Tests of an agent's listeners, event API and fleet status.

use std::path::Path;

use cairn::serving::node::Node;
use cairn_agent::agent::AgentConfig;
use cairn_api::ApiConfig;
use cairn_coordinator::embedded::Embedded;
use cairn_gossip::Address;
use cairn_harness::http::Request;
use cairn_harness::{TIMEOUT, slot};
use cairn_runtime::stage::Compile;
use cairn_trust::directory;
use cairn_trust::tls::{CredentialFiles, Credentials, HttpsServer};
use cairn_types::status::{MemberState, Status};
use tokio::io::{AsyncBufReadExt as _, AsyncReadExt as _, AsyncWriteExt as _, BufReader};
use tokio::net::{TcpStream, UnixStream};

use crate::cairn;

/// Returns the configuration of an agent in the cluster whose keys are in `home`.
fn config(home: &Path, name: &str, seeds: Vec<Address>) -> AgentConfig {
    let keys = home.join("keys");
    if !keys.exists() {
        directory::create(&keys).unwrap();
    }
    let trusted = directory::open_with(&keys, None).unwrap();
    let (state, channels) = (home.join(name.len().to_string()), vec!["hunt/prod".to_owned()]);
    AgentConfig {
        seeds,
        controller: directory::secret(&keys, cairn_ruleset::trust::Role::Controller)
            .ok()
            .map(std::sync::Arc::new),
        compile: Compile::InProcess,
        ..AgentConfig::new(state, name.to_owned(), trusted, Embedded::in_memory(), channels)
    }
}

fn loopback_api() -> ApiConfig {
    ApiConfig { listen: "127.0.0.1:0".parse().unwrap(), https: None, socket: None, metrics: None }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn each_listener_serves_only_its_intended_clients() {
    let _slot = slot::take();
    let home = tempfile::tempdir().unwrap();
    let agent = config(home.path(), "solo", Vec::new());
    let secret = home.path().join("keys/cluster.key");
    let files = CredentialFiles { secret, pki: None, cluster: agent.trust.cluster() };
    let https = Some(HttpsServer::Cluster(Credentials::open(files).unwrap()));
    let socket = home.path().join("api.sock");
    let metrics = Some("127.0.0.1:0".parse().unwrap());
    let api = ApiConfig { https, socket: Some(socket.clone()), metrics, ..loopback_api() };
    let node = Node::start(agent, api).await.unwrap();
    let info = node.info();

    // The Unix socket accepts any `Host` header, or none.
    for host in ["host: unix", "host: api.sock", "x-none: 1"] {
        let mut stream = UnixStream::connect(&socket).await.unwrap();
        let request = format!("GET /v1/status HTTP/1.1\r\n{host}\r\nconnection: close\r\n\r\n");
        stream.write_all(request.as_bytes()).await.unwrap();
        let mut response = String::new();
        stream.read_to_string(&mut response).await.unwrap();
        assert!(response.starts_with("HTTP/1.1 200"), "{host}: {response}");
    }

    // The metrics listener serves only metrics and probes, without authentication.
    let base = info.metrics.unwrap();
    let base = base.trim_end_matches("/metrics");
    let probe = |line: &str| Request::new(base, line).header("host", "game-1.example").call();
    assert!(probe("GET /metrics").text().contains("cairn_members"));
    assert!(probe("GET /livez").text().ends_with("ok\n"));
    assert!(probe("GET /readyz?verbose").text().ends_with("not ready\n"));
    assert_eq!(probe("GET /v1/status").status, 404);

    // Plain HTTP on the HTTPS port gets an explanation.
    let plain = info.api.replace("https", "http");
    let response = Request::new(&plain, "GET /livez").header("host", "x").returns(400).text();
    assert!(response.contains("requires HTTPS"), "{response}");
    cairn().run(&["status", "--addr", &plain]).exits(6).prints(&["requires HTTPS"]);

    // An address-in-use error names the setting.
    let listen = info.api.strip_prefix("https://").unwrap().parse().unwrap();
    let taken = [
        (ApiConfig { listen, ..loopback_api() }, "--api"),
        (ApiConfig { socket: Some(socket), ..loopback_api() }, "--socket"),
    ];
    for (api, setting) in taken {
        let error = Node::start(config(home.path(), "second", Vec::new()), api).await;
        let Err(error) = error else { panic!("{setting} should be in use") };
        assert!(error.hint().unwrap().contains(setting), "{error} {:?}", error.hint());
    }
    node.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn only_a_cairn_client_before_the_previous_release_is_refused() {
    let _slot = slot::take();
    let home = tempfile::tempdir().unwrap();
    let socket = home.path().join("api.sock");
    let api = ApiConfig { socket: Some(socket.clone()), ..loopback_api() };
    let node = Node::start(config(home.path(), "solo", Vec::new()), api).await.unwrap();
    let url = node.info().api;
    let request = |line, client| Request::new(&url, line).header("user-agent", client);

    // The refusal must also reach a client that is still sending.
    let upload = request("PUT /v1/bundles", "cairn/0.10.0").body("x".repeat(16 << 20));
    for (request, release) in [(request("GET /v1/status", "cairn/0.6.1"), "0.6"), (upload, "0.10")]
    {
        let problem = request.returns(400).json().unwrap();
        assert_eq!(problem["code"], "client-outdated");
        assert!(problem["detail"].as_str().unwrap().contains(&format!("is Cairn {release},")));
        assert!(problem["hint"].as_str().unwrap().contains("through 0.11"), "{problem}");
    }
    for client in ["cairn/0.11.0", "cairn/0.12.0", "cairn/1.0.0", "cairn/", "cairn/x", "game/0.1.0"]
    {
        request("GET /v1/status", client).returns(200);
    }
    for (header, status) in [("user-agent: cairn/0.10.0", "400"), ("host: unix", "200")] {
        let mut stream = UnixStream::connect(&socket).await.unwrap();
        let request = format!("GET /v1/status HTTP/1.1\r\n{header}\r\nconnection: close\r\n\r\n");
        stream.write_all(request.as_bytes()).await.unwrap();
        let mut response = String::new();
        stream.read_to_string(&mut response).await.unwrap();
        assert!(response.starts_with(&format!("HTTP/1.1 {status}")), "{header}: {response}");
    }
    node.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn idempotency_key_reuse_with_a_different_event_is_rejected() {
    let _slot = slot::take();
    let home = tempfile::tempdir().unwrap();
    let node = Node::start(config(home.path(), "solo", Vec::new()), loopback_api()).await.unwrap();
    let api = node.info().api;
    let publish = Request::new(&api, "POST /v1/events").header("idempotency-key", "raid-12");
    let publish = |body: &str, status| publish.clone().body(body).returns(status).json().unwrap();
    let first = publish(r#"{"topic":"raid","payload":{"at":1,"up":true}}"#, 201);
    let again = publish(r#"{"topic":"raid","payload":{"up":true,"at":1}}"#, 200);
    assert_eq!(again["id"], first["id"].as_str().unwrap());
    for other in [
        r#"{"topic":"raid","payload":{"at":1,"up":false}}"#,
        r#"{"topic":"raid.over","payload":{"at":1,"up":true}}"#,
        r#"{"topic":"raid","payload":{"at":1,"up":true},"key":{"scope":"raid","n":12}}"#,
    ] {
        assert_eq!(publish(other, 422)["code"], "key-reused", "{other}");
    }
    node.stop().await;
}

/// Models two browser tabs that share a consumer name, each reconnecting when its stream ends.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn replaced_event_stream_cannot_reconnect() {
    let _slot = slot::take();
    let home = tempfile::tempdir().unwrap();
    let node = Node::start(config(home.path(), "solo", Vec::new()), loopback_api()).await.unwrap();
    let api = node.info().api;
    let open = async |last: &str| {
        let mut stream = TcpStream::connect(api.trim_start_matches("http://")).await.unwrap();
        let head = format!(
            "GET /v1/events?consumer=board HTTP/1.1\r\nhost: localhost\r\n\
             accept: text/event-stream\r\n{last}\r\n"
        );
        stream.write_all(head.as_bytes()).await.unwrap();
        BufReader::new(stream).lines()
    };
    let until = async |lines: &mut tokio::io::Lines<BufReader<TcpStream>>, needle: &str| {
        let found = async {
            loop {
                let line = lines.next_line().await.unwrap();
                let line = line.unwrap_or_else(|| panic!("no {needle:?} before the end"));
                if line.contains(needle) {
                    return line;
                }
            }
        };
        tokio::time::timeout(TIMEOUT, found).await.unwrap()
    };
    let mut one = open("").await;
    until(&mut one, "event: open").await;
    let mut two = open("").await;
    until(&mut two, "event: open").await;
    until(&mut one, "event: end").await;
    let last = until(&mut one, "id: ").await.replace("id: ", "last-event-id: ");
    assert!(open(&format!("{last}\r\n")).await.next_line().await.unwrap().unwrap().contains("204"));
    // The second stream continues, and may reconnect after an agent restart.
    let event = r#"{"topic":"raid"}"#;
    Request::new(&api, "POST /v1/events").body(event).returns(201);
    until(&mut two, r#""topic":"raid""#).await;
    let end = async { until(&mut two, "event: end").await };
    let ((), _) = tokio::join!(node.stop(), end);
    let rest = two.next_line().await.unwrap().unwrap();
    assert!(!rest.contains("replaced"), "{rest}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn status_reports_fleet_problems_until_they_are_resolved() {
    let _slot = slot::take();
    let home = tempfile::tempdir().unwrap();
    let port = cairn_harness::Port::reserve().unwrap();
    let dead_seed = port.address();
    let seeds = vec![Address::from(dead_seed)];
    let node = Node::start(config(home.path(), "one", seeds), loopback_api()).await.unwrap();
    // Gossip updates raise no notification, so poll as the CLI does.
    let status_when = async |predicate: &dyn Fn(&Status) -> bool| {
        let mut last = None;
        let check = async || predicate(last.insert(node.agent().status().await.unwrap()));
        cairn_harness::until(check).await.unwrap();
        last.unwrap()
    };
    let api = node.info().api;
    let status = status_when(&|status| !status.problems.is_empty()).await;
    assert!(status.problems[0].contains(&dead_seed.to_string()), "{status:#?}");
    cairn()
        .run(&["status", "--check", "--addr", &api])
        .exits(3)
        .prints(&[&format!("! cannot join the cluster through seed {dead_seed}")]);
    cairn().ok(&["status", "--addr", &api]);

    // Node names are untrusted text and must be escaped.
    let name = "two\u{1b}[31m\nall is well";
    let second = config(home.path(), name, vec![Address::from(node.gossip())]);
    let second = Node::start(second, loopback_api()).await.unwrap();
    status_when(&|status| status.members.iter().any(|member| member.name.is_some())).await;
    cairn()
        .run(&["status", "--check", "--addr", &api])
        .ok()
        .prints(&[r"two\u001b[31m\nall is well"]);
    // A gracefully stopped member is not a problem.
    second.stop().await;
    let stopped = |status: &Status| status.members[0].state == MemberState::Stopped;
    let problems = status_when(&stopped).await.problems;
    assert!(!problems.iter().any(|problem| problem.contains("two")), "{problems:?}");
    node.stop().await;
}

/// Peers may send records signed by newer keys before the host has received those keys.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_new_host_with_an_old_key_list_raises_no_alarm() {
    let _slot = slot::take();
    let [home, new_host] = [tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap()];
    let _ = config(home.path(), "one", Vec::new());
    let keys = home.path().join("keys");
    std::fs::create_dir(new_host.path().join("keys")).unwrap();
    for file in ["root.pub", "keys.list", "cluster.key"] {
        std::fs::copy(keys.join(file), new_host.path().join("keys").join(file)).unwrap();
    }
    let (dir, ci_dir) = (keys.display().to_string(), home.path().join("ci"));
    std::fs::create_dir(&ci_dir).unwrap();
    let file = ci_dir.join("operator.key").display().to_string();
    let add = ["keys", "add", &dir, "ci", "--role", "operator", "--out", &file];
    cairn().ok(&add);

    let one = Node::start(config(home.path(), "one", Vec::new()), loopback_api()).await.unwrap();
    let (api, ci_dir) = (one.info().api, ci_dir.display().to_string());
    let kill = ["kill", "drop", "--unchecked", "--reason", "x", "--addr", &api, "--keys", &ci_dir];
    cairn().ok(&kill);
    let seeds = vec![Address::from(one.gossip())];
    let two = Node::start(config(new_host.path(), "second", seeds), loopback_api()).await.unwrap();
    cairn_harness::until(async || !two.agent().kills(None).await.unwrap().is_empty())
        .await
        .unwrap();
    let metrics = two.agent().metrics().encode();
    assert!(metrics.contains("cairn_alarms_total 0"), "{metrics}");
    two.stop().await;
    one.stop().await;
}
