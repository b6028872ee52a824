//! The sockets of one agent and what clients of each kind meet there, and what it says of its fleet.

use std::path::Path;

use cairn::agent::{AgentConfig, Compile, MemberState, Status};
use cairn::api::ApiConfig;
use cairn::coordinator::embedded::Embedded;
use cairn::node::Node;
use cairn::secure::{CredentialFiles, Credentials, HttpsServer};
use cairn::trust;
use cairn_gossip::Address;
use cairn_harness::http::Request;
use cairn_harness::{TIMEOUT, deadline};
use tokio::io::{AsyncBufReadExt as _, AsyncReadExt as _, AsyncWriteExt as _, BufReader};
use tokio::net::{TcpListener, TcpStream, UnixStream};

use crate::cairn;

/// An agent of the cluster whose keys are in `home`.
fn config(home: &Path, name: &str, seeds: Vec<Address>) -> AgentConfig {
    let keys = home.join("keys");
    if !keys.exists() {
        trust::create(&keys).unwrap();
    }
    let trusted = trust::open_with(&keys, None).unwrap();
    let (state, channels) = (home.join(name.len().to_string()), vec!["hunt/prod".to_owned()]);
    AgentConfig {
        seeds,
        controller: trust::secret(&keys, cairn_ruleset::trust::Role::Controller)
            .ok()
            .map(std::sync::Arc::new),
        compile: Compile::InProcess,
        ..AgentConfig::new(state, name.to_owned(), trusted, Embedded::in_memory(), channels)
    }
}

fn local() -> ApiConfig {
    ApiConfig { listen: "127.0.0.1:0".parse().unwrap(), https: None, socket: None, metrics: None }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn each_socket_answers_those_that_it_is_for() {
    let _serial = deadline::lock();
    let home = tempfile::tempdir().unwrap();
    let agent = config(home.path(), "solo", Vec::new());
    let secret = home.path().join("keys/cluster.key");
    let files = CredentialFiles { secret, pki: None, cluster: agent.trust.cluster() };
    let https = Some(HttpsServer::Cluster(Credentials::open(files).unwrap()));
    let socket = home.path().join("api.sock");
    let metrics = Some("127.0.0.1:0".parse().unwrap());
    let api = ApiConfig { https, socket: Some(socket.clone()), metrics, ..local() };
    let node = Node::start(agent, api).await.unwrap();
    let place = node.place();

    // Clients of a Unix socket may name any host, or none.
    for host in ["host: unix", "host: api.sock", "x-none: 1"] {
        let mut stream = UnixStream::connect(&socket).await.unwrap();
        let request = format!("GET /v1/status HTTP/1.1\r\n{host}\r\nconnection: close\r\n\r\n");
        stream.write_all(request.as_bytes()).await.unwrap();
        let mut answer = String::new();
        stream.read_to_string(&mut answer).await.unwrap();
        assert!(answer.starts_with("HTTP/1.1 200"), "{host}: {answer}");
    }

    // Figures and probes for everybody, and nothing else.
    let figures = place.metrics.unwrap();
    let figures = figures.trim_end_matches("/metrics");
    let probe = |line: &str| Request::new(figures, line).header("host", "game-1.example").call();
    assert!(probe("GET /metrics").text().contains("cairn_members"));
    assert!(probe("GET /livez").text().ends_with("ok\n"));
    assert!(probe("GET /readyz?verbose").text().ends_with("not ready\n"));
    assert_eq!(probe("GET /v1/status").status, 404);

    // Who forgets the s of https is told so.
    let plain = place.api.replace("https", "http");
    let answer = Request::new(&plain, "GET /livez").header("host", "x").returns(400).text();
    assert!(answer.contains("requires HTTPS"), "{answer}");
    cairn().run(&["status", "--addr", &plain]).exits(6).prints(&["requires HTTPS"]);

    // A place that is taken names its setting.
    let listen = place.api.strip_prefix("https://").unwrap().parse().unwrap();
    let taken = [
        (ApiConfig { listen, ..local() }, "--api"),
        (ApiConfig { socket: Some(socket), ..local() }, "--socket"),
    ];
    for (api, setting) in taken {
        let refused = Node::start(config(home.path(), "second", Vec::new()), api).await;
        let Err(refused) = refused else { panic!("{setting} was not taken") };
        assert!(refused.hint().unwrap().contains(setting), "{refused} {:?}", refused.hint());
    }
    node.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_event_is_not_taken_for_a_retry_of_another() {
    let _serial = deadline::lock();
    let home = tempfile::tempdir().unwrap();
    let node = Node::start(config(home.path(), "solo", Vec::new()), local()).await.unwrap();
    let api = node.place().api;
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

/// Two tabs of a browser with one consumer name: each reconnects when its stream ends.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_stream_that_another_one_replaced_does_not_come_back() {
    let _serial = deadline::lock();
    let home = tempfile::tempdir().unwrap();
    let node = Node::start(config(home.path(), "solo", Vec::new()), local()).await.unwrap();
    let api = node.place().api;
    let open = async |last: &str| {
        let mut stream = TcpStream::connect(api.trim_start_matches("http://")).await.unwrap();
        let head = format!(
            "GET /v1/events?consumer=board HTTP/1.1\r\nhost: localhost\r\n\
             accept: text/event-stream\r\n{last}\r\n"
        );
        stream.write_all(head.as_bytes()).await.unwrap();
        BufReader::new(stream).lines()
    };
    let until = async |lines: &mut tokio::io::Lines<BufReader<TcpStream>>, wanted: &str| {
        let found = async {
            loop {
                let line = lines.next_line().await.unwrap();
                let line = line.unwrap_or_else(|| panic!("no {wanted:?} before the end"));
                if line.contains(wanted) {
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
    // The other one goes on, and may come back after a restart of the agent.
    let event = r#"{"topic":"raid"}"#;
    Request::new(&api, "POST /v1/events").body(event).returns(201);
    until(&mut two, r#""topic":"raid""#).await;
    let end = async { until(&mut two, "event: end").await };
    let ((), _) = tokio::join!(node.stop(), end);
    let rest = two.next_line().await.unwrap().unwrap();
    assert!(!rest.contains("replaced"), "{rest}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn status_says_what_is_wrong_with_the_fleet_until_it_is_not() {
    let _serial = deadline::lock();
    let home = tempfile::tempdir().unwrap();
    let nobody = TcpListener::bind("127.0.0.1:0").await.unwrap().local_addr().unwrap();
    let seeds = vec![Address::from(nobody)];
    let node = Node::start(config(home.path(), "one", seeds), local()).await.unwrap();
    // Nothing tells when somebody else's word arrives: ask again, as the command line does.
    let status_when = async |is_so: &dyn Fn(&Status) -> bool| {
        let mut last = None;
        let check = async || is_so(last.insert(node.agent().status().await.unwrap()));
        cairn_harness::until(check).await.unwrap();
        last.unwrap()
    };
    let api = node.place().api;
    let status = status_when(&|status| !status.problems.is_empty()).await;
    assert!(status.problems[0].contains(&nobody.to_string()), "{status:#?}");
    cairn()
        .run(&["status", "--check", "--addr", &api])
        .exits(3)
        .prints(&[&format!("! cannot join the cluster through seed {nobody}")]);
    cairn().ok(&["status", "--addr", &api]);

    // Its name is text that somebody wrote.
    let name = "two\u{1b}[31m\nall is well";
    let second = config(home.path(), name, vec![Address::from(node.gossip())]);
    let second = Node::start(second, local()).await.unwrap();
    status_when(&|status| status.members.iter().any(|member| member.name.is_some())).await;
    cairn()
        .run(&["status", "--check", "--addr", &api])
        .ok()
        .prints(&[r"two\u001b[31m\nall is well"]);
    // Who is stopped is missed by nobody.
    second.stop().await;
    let stopped = |status: &Status| status.members[0].state == MemberState::Stopped;
    let problems = status_when(&stopped).await.problems;
    assert!(!problems.iter().any(|problem| problem.contains("two")), "{problems:?}");
    node.stop().await;
}

/// Its peers begin with what newer keys signed, before it knows those.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_new_host_with_an_old_key_list_raises_no_alarm() {
    let _serial = deadline::lock();
    let [home, later] = [tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap()];
    let _ = config(home.path(), "one", Vec::new());
    let keys = home.path().join("keys");
    std::fs::create_dir(later.path().join("keys")).unwrap();
    for file in ["root.pub", "keys.list", "cluster.key"] {
        std::fs::copy(keys.join(file), later.path().join("keys").join(file)).unwrap();
    }
    let (dir, made) = (keys.display().to_string(), home.path().join("ci"));
    std::fs::create_dir(&made).unwrap();
    let file = made.join("operator.key").display().to_string();
    let add = ["keys", "add", &dir, "ci", "--role", "operator", "--out", &file];
    cairn().ok(&add);

    let one = Node::start(config(home.path(), "one", Vec::new()), local()).await.unwrap();
    let (api, made) = (one.place().api, made.display().to_string());
    let kill = ["kill", "drop", "--unchecked", "--reason", "x", "--addr", &api, "--keys", &made];
    cairn().ok(&kill);
    let seeds = vec![Address::from(one.gossip())];
    let two = Node::start(config(later.path(), "second", seeds), local()).await.unwrap();
    cairn_harness::until(async || !two.agent().kills(None).await.unwrap().is_empty())
        .await
        .unwrap();
    let figures = two.agent().metrics().encode();
    assert!(figures.contains("cairn_alarms_total 0"), "{figures}");
    two.stop().await;
    one.stop().await;
}
