//! The sockets of one agent and what clients of each kind meet there, and what it says of its fleet.
#![allow(clippy::disallowed_methods, reason = "shell code runs on the real clock")]

use std::path::Path;
use std::process::Command;
use std::time::Duration;

use cairn::agent::{AgentConfig, Compile, MemberState, Status};
use cairn::api::ApiConfig;
use cairn::coordinator::embedded::Embedded;
use cairn::node::Node;
use cairn::secure::{CredentialFiles, Credentials, HttpsServer};
use cairn::trust;
use cairn_gossip::Address;
use cairn_harness::deadline;
use tokio::io::{AsyncBufReadExt as _, AsyncRead, AsyncReadExt as _, AsyncWrite};
use tokio::io::{AsyncWriteExt as _, BufReader};
use tokio::net::{TcpListener, TcpStream, UnixStream};

const PATIENCE: Duration = Duration::from_secs(60);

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

/// Sends one request and reads all of its answer.
async fn ask<S: AsyncRead + AsyncWrite + Unpin>(mut stream: S, head: &str, body: &str) -> String {
    let length = body.len();
    let request = format!("{head}\r\nconnection: close\r\ncontent-length: {length}\r\n\r\n{body}");
    stream.write_all(request.as_bytes()).await.unwrap();
    let mut answer = String::new();
    stream.read_to_string(&mut answer).await.unwrap();
    answer
}

async fn dial(url: &str) -> TcpStream {
    let host = url.split("://").nth(1).unwrap();
    TcpStream::connect(host.split('/').next().unwrap()).await.unwrap()
}

/// Runs the command line: its exit code and all that it said.
async fn cairn(arguments: &[&str]) -> (i32, String) {
    let mut command = Command::new(env!("CARGO_BIN_EXE_cairn"));
    let own = std::env::vars_os().map(|(name, _)| name);
    own.filter(|name| name.to_string_lossy().starts_with("CAIRN_")).for_each(|name| {
        command.env_remove(name);
    });
    command.args(arguments);
    let output = tokio::task::spawn_blocking(move || command.output().unwrap()).await.unwrap();
    let said = [output.stdout, output.stderr].concat();
    (output.status.code().unwrap(), String::from_utf8(said).unwrap())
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

    // Clients of a Unix socket name whatever host they like.
    for host in ["host: unix", "host: api.sock", "x-none: 1"] {
        let stream = UnixStream::connect(&socket).await.unwrap();
        let answer = ask(stream, &format!("GET /v1/status HTTP/1.1\r\n{host}"), "").await;
        assert!(answer.starts_with("HTTP/1.1 200"), "{host}: {answer}");
    }

    // Figures and probes for everybody, and nothing else.
    let figures = place.metrics.unwrap();
    let probe = async |path: &str| {
        let head = format!("GET {path} HTTP/1.1\r\nhost: game-1.example");
        ask(dial(&figures).await, &head, "").await
    };
    assert!(probe("/metrics").await.contains("cairn_members"));
    assert!(probe("/livez").await.ends_with("ok\n"));
    assert!(probe("/readyz?verbose").await.ends_with("not ready\n"));
    assert!(probe("/v1/status").await.starts_with("HTTP/1.1 404"));

    // Who forgets the s of https is told so.
    let plain = place.api.replace("https", "http");
    let answer = ask(dial(&plain).await, "GET /livez HTTP/1.1\r\nhost: x", "").await;
    assert!(answer.starts_with("HTTP/1.1 400") && answer.contains("requires HTTPS"), "{answer}");
    let (exit, said) = cairn(&["status", "--addr", &plain]).await;
    assert!(exit == 6 && said.contains("requires HTTPS"), "{said}");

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
    let publish = async |body: &str| {
        let head = "POST /v1/events HTTP/1.1\r\nhost: localhost\r\nidempotency-key: raid-12";
        let answer = ask(dial(&api).await, head, body).await;
        let id = answer.split(r#""id":""#).nth(1).and_then(|rest| rest.split('"').next());
        (answer[9..12].to_owned(), id.map(str::to_owned), answer)
    };
    let (status, first, answer) = publish(r#"{"topic":"raid","payload":{"at":1,"up":true}}"#).await;
    assert_eq!(status, "201", "{answer}");
    let (status, again, answer) = publish(r#"{"topic":"raid","payload":{"up":true,"at":1}}"#).await;
    assert_eq!((status.as_str(), again), ("200", first), "{answer}");
    for other in [
        r#"{"topic":"raid","payload":{"at":1,"up":false}}"#,
        r#"{"topic":"raid.over","payload":{"at":1,"up":true}}"#,
        r#"{"topic":"raid","payload":{"at":1,"up":true},"key":{"scope":"raid","n":12}}"#,
    ] {
        let (status, _, answer) = publish(other).await;
        assert!(status == "422" && answer.contains("key-reused"), "{other}: {answer}");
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
        let mut stream = dial(&api).await;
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
        tokio::time::timeout(PATIENCE, found).await.unwrap()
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
    ask(dial(&api).await, "POST /v1/events HTTP/1.1\r\nhost: localhost", event).await;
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
    let until = async |is_so: &dyn Fn(&Status) -> bool| {
        let asked = async {
            loop {
                let status = node.agent().status().await.unwrap();
                if is_so(&status) {
                    return status;
                }
                tokio::time::sleep(Duration::from_millis(10)).await;
            }
        };
        tokio::time::timeout(PATIENCE, asked).await.expect("the status does not come to say so")
    };
    let api = node.place().api;
    let status = until(&|status| !status.problems.is_empty()).await;
    assert!(status.problems[0].contains(&nobody.to_string()), "{status:#?}");
    let (exit, said) = cairn(&["status", "--check", "--addr", &api]).await;
    assert!(
        exit == 3 && said.contains(&format!("! cannot join the cluster through seed {nobody}")),
        "{said}"
    );
    assert_eq!(cairn(&["status", "--addr", &api]).await.0, 0);

    // Its name is text that somebody wrote.
    let name = "two\u{1b}[31m\nall is well";
    let second = config(home.path(), name, vec![Address::from(node.gossip())]);
    let second = Node::start(second, local()).await.unwrap();
    until(&|status| status.members.iter().any(|member| member.name.is_some())).await;
    let (exit, said) = cairn(&["status", "--check", "--addr", &api]).await;
    assert_eq!(exit, 0, "{said}");
    assert!(said.contains(r"two\u001b[31m\nall is well"), "{said}");
    // Who is stopped is missed by nobody.
    second.stop().await;
    let stopped = |status: &Status| status.members[0].state == MemberState::Stopped;
    let problems = until(&stopped).await.problems;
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
    let (exit, said) = cairn(&add).await;
    assert_eq!(exit, 0, "{said}");

    let one = Node::start(config(home.path(), "one", Vec::new()), local()).await.unwrap();
    let (api, made) = (one.place().api, made.display().to_string());
    let kill = ["kill", "drop", "--unchecked", "--reason", "x", "--addr", &api, "--keys", &made];
    let (exit, said) = cairn(&kill).await;
    assert_eq!(exit, 0, "{said}");
    let seeds = vec![Address::from(one.gossip())];
    let two = Node::start(config(later.path(), "second", seeds), local()).await.unwrap();
    let heard = async {
        while two.agent().kills(None).await.unwrap().is_empty() {
            // Nothing tells when it is in force: ask again, as the command line does.
            tokio::time::sleep(Duration::from_millis(10)).await;
        }
    };
    tokio::time::timeout(PATIENCE, heard).await.unwrap();
    let figures = two.agent().metrics().encode();
    assert!(figures.contains("cairn_alarms_total 0"), "{figures}");
    two.stop().await;
    one.stop().await;
}
