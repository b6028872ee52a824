//! The shape of traces: a root span for each release, and the continuation of a caller's trace.

use std::collections::BTreeSet;
use std::path::Path;

use cairn_harness::blocking::until;
use cairn_harness::receiver::Receiver;
use cairn_harness::signal::Signal;
use cairn_harness::{files, slot};
use serde_json::json;
use tokio::net::TcpListener;

use super::agent::{event, home, isolated, start_agent};
use super::collector::{HEADERS, Span, Spans, collect_http};
use crate::HUNT;
use crate::servers::launch::Server;

const CALLER_TRACE: &str = "4bf92f3577b34da6a3ce929d0e0e4736";
const CALLER_SPAN: &str = "00f067aa0ba902b7";

fn traceparent() -> String {
    format!("00-{CALLER_TRACE}-{CALLER_SPAN}-01")
}

/// Starts a collector for HTTP and returns its endpoint.
async fn collector() -> (String, Spans) {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let endpoint = format!("http://{}", listener.local_addr().unwrap());
    let seen = Spans::default();
    let spans = seen.clone();
    tokio::spawn(async move {
        while let Ok((stream, _)) = listener.accept().await {
            tokio::spawn(collect_http(stream, spans.clone()));
        }
    });
    (endpoint, seen)
}

fn start(home: &Path, name: &str, flags: &str, endpoint: &str) -> Server {
    let otel = [
        ("EXPORTER_OTLP_ENDPOINT", endpoint),
        ("EXPORTER_OTLP_PROTOCOL", "http/protobuf"),
        ("EXPORTER_OTLP_HEADERS", HEADERS),
    ];
    start_agent(home, name, flags, &otel)
}

#[track_caller]
fn only(spans: &[Span], predicate: impl Fn(&Span) -> bool) -> &Span {
    let found: Vec<&Span> = spans.iter().filter(|span| predicate(span)).collect();
    assert_eq!(found.len(), 1, "{found:#?} in {spans:#?}");
    found[0]
}

/// Checks that the release with this reason has one root, from which every span of its trace descends.
/// Returns that trace.
#[track_caller]
fn release_trace<'a>(spans: &'a [Span], reason: &str) -> Vec<&'a Span> {
    let root = only(spans, |span| span.name == "release" && span.attribute("reason") == reason);
    assert!(root.parent.is_empty() && !root.is_error, "{root:#?}");
    let trace: Vec<&Span> = spans.iter().filter(|span| span.trace == root.trace).collect();
    for span in trace.iter().filter(|span| span.id != root.id) {
        assert!(trace.iter().any(|parent| parent.id == span.parent), "orphan: {span:#?}");
    }
    trace
}

fn activated_nodes<'a>(trace: &[&'a Span]) -> BTreeSet<&'a str> {
    trace.iter().filter(|span| span.name == "activate").map(|span| span.attribute("node")).collect()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn each_release_has_one_root_span_above_the_spans_of_all_nodes() {
    let _slot = slot::take();
    let (home, (endpoint, seen)) = (home(), collector().await);
    let home = home.path();
    std::fs::create_dir(home.join("bridge")).unwrap();
    let cli = isolated(home).env("CAIRN_ACTOR", "test");
    cli.ok("keys add keys bridge --role bridge --out bridge/bridge.key");
    cli.ok("keys allow keys bridge --channel hunt/* --out bridge/bridge.policy");
    let mut one = start(home, "one", "--embedded", &endpoint);
    let seed = format!("--seed {}", one.process.ready_file()["gossip"].as_str().unwrap());
    let cli = cli.agent(&one.api).keys("keys");
    for major in 1..=3 {
        cli.ok(&["publish", "--version", &format!("{major}.0.0"), HUNT]);
    }
    cli.env("TRACEPARENT", traceparent()).ok("rollout 1.0.0 --reason first");
    // This node receives the first release by anti-entropy, without a trace context.
    let mut two = start(home, "two", &seed, &endpoint);
    until(|| two.request("GET /readyz").call().text() == "ok\n");
    for (keys, line) in [
        ("keys", "rollout 2.0.0 --steps 50%,100% --bake 1ms --watch --reason staged"),
        ("keys", "rollback --reason rollback"),
        ("bridge", "rollout 3.0.0 --reason bridge"),
    ] {
        cli.keys(keys).ok(line);
    }
    two.process.stop(Signal::TERM).ok();
    one.process.stop(Signal::TERM).ok();

    let spans = seen.lock().unwrap();
    for reason in ["first", "staged", "rollback", "bridge"] {
        assert_eq!(
            activated_nodes(&release_trace(&spans, reason)),
            ["one", "two"].into(),
            "{reason}"
        );
    }
    assert_eq!(spans.iter().filter(|span| span.name == "release").count(), 4);
    // The operator's plan, the second step and the completion.
    let staged = release_trace(&spans, "staged");
    assert_eq!(staged.iter().filter(|span| span.name == "publish").count(), 3, "{staged:#?}");

    let root = only(&spans, |span| span.name == "release" && span.attribute("reason") == "first");
    let request = only(&spans, |span| span.name == "POST /v1/channels/{ruleset}/{name}");
    assert_eq!((&*request.trace, &*request.parent), (CALLER_TRACE, CALLER_SPAN));
    assert_eq!([&*request.links, &*root.links].concat(), [&*root.id, &*request.id]);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_api_continues_the_trace_of_its_caller() {
    let _slot = slot::take();
    let (home, (endpoint, seen)) = (home(), collector().await);
    let mut agent = start(home.path(), "solo", "--embedded", &endpoint);
    let sampled = traceparent();
    event(&agent).header("traceparent", &sampled).returns(201);
    event(&agent).header("traceparent", &sampled.replace("-01", "-00")).returns(201);
    agent.request("GET /v1/ruleset").header("traceparent", &sampled).call();
    agent.request("GET /v1/status").header("traceparent", "nonsense").returns(200);
    agent.request("GET /livez").call();
    agent.process.stop(Signal::TERM).ok();

    // The request that the caller did not sample is not exported.
    let spans = seen.lock().unwrap();
    let request = only(&spans, |span| span.name == "POST /v1/events");
    assert_eq!(
        (&*request.trace, &*request.parent, request.is_error),
        (CALLER_TRACE, CALLER_SPAN, false)
    );
    only(&spans, |span| span.name == "publish" && span.parent == request.id);
    assert!(only(&spans, |span| span.name == "GET /v1/ruleset").is_error, "nothing is live");
    assert_eq!(only(&spans, |span| span.name == "GET /v1/status").parent, "");
    assert!(spans.iter().all(|span| span.name != "GET /livez"));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_node_that_rejects_a_release_fails_its_trace() {
    let _slot = slot::take();
    let (home, (endpoint, seen)) = (home(), collector().await);
    let home = home.path();
    let rules = "ruleset \"hunt\" {\n  dialect = 1\n  context = \"hunt@1\"\n}\nfiles \"c\" { from = \"c\" }\n";
    files::write(home.join("rules/all.rules.hcl"), rules);
    files::write(home.join("rules/c/motd"), "hello");
    let mut agent = start(home, "solo", "--embedded --files out --check-files false", &endpoint);
    let cli = isolated(home).agent(&agent.api).keys("keys");
    cli.ok("publish rules --version 1.0.0");
    cli.run("rollout 1.0.0 --reason refused");
    agent.process.stop(Signal::TERM).ok();

    let spans = seen.lock().unwrap();
    let failed: Vec<_> =
        release_trace(&spans, "refused").into_iter().filter(|one| one.is_error).collect();
    let [span] = failed[..] else { panic!("{spans:#?}") };
    assert_eq!([span.attribute("node"), span.attribute("code")], ["solo", "stage.check"]);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "long: a difference must last 30 s, and its end too"]
async fn a_diverged_node_is_named_by_a_span_a_finding_and_a_webhook() {
    let _slot = slot::take();
    let (home, (endpoint, seen)) = (home(), collector().await);
    let (home, receiver) = (home.path(), Receiver::start().unwrap());
    let webhooks = json!({"ops": {"url_file": receiver.url_file(), "findings": "warning"}});
    let flags = format!("--embedded --webhooks {webhooks}");
    let mut one = start(home, "one", &flags, &endpoint);
    let cli =
        |agent: &Server| isolated(home).env("CAIRN_ACTOR", "test").agent(&agent.api).keys("keys");
    cli(&one).ok(&["publish", "--version", "1.0.0", HUNT]);
    cli(&one).ok("rollout 1.0.0 --reason first");
    let gossip =
        |agent: &mut Server| agent.process.ready_file()["gossip"].as_str().unwrap().to_owned();
    let mut two = start(home, "two", &format!("--seed {}", gossip(&mut one)), &endpoint);
    let rules = "ruleset \"spare\" {\n  dialect = 1\n  context = \"spare@1\"\n}\n";
    files::write(home.join("spare/all.rules.hcl"), rules);
    let published = cli(&one).json("publish spare --version 2.0.0");
    until(|| cli(&one).json("status")["root"] == cli(&two).json("status")["root"]);

    // The controller loses the only copy of a version, whose listing the agent keeps.
    one.process.stop(Signal::TERM).ok();
    let digest = published["digest"].as_str().unwrap();
    std::fs::remove_file(home.join("one/bundles").join(digest)).unwrap();
    let one = start(home, "one", &format!("{flags} --seed {}", gossip(&mut two)), &endpoint);
    let has = |event: &str| {
        receiver
            .accepted()
            .into_iter()
            .find(|one| one["event"] == event && one["code"] == "diverged")
    };
    until(|| has("finding").is_some());
    let message = "one has DIVERGED from two in the content of spare 2.0.0";
    assert!(has("finding").unwrap()["text"].as_str().unwrap().contains(message));
    assert!(cli(&two).ok("status --check --strict").contains(message));
    let gauge = r#"cairn_findings{code="diverged",severity="warning"} 1"#;
    assert!(one.request("GET /metrics").call().text().contains(gauge));
    let spans = seen.lock().unwrap().clone();
    let span = only(&spans, |span| {
        span.is_error && span.attribute("node") == "one" && span.name == "repair"
    });
    assert_eq!(span.attribute("records"), "the content of spare 2.0.0");

    cli(&one).ok("publish spare --version 2.0.0");
    until(|| has("resolved").is_some());
    assert_eq!(cli(&two).json("status")["findings"], json!([]));
}
