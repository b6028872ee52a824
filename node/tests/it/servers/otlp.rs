//! Traces reach an OTLP collector as OpenTelemetry's environment variables specify, and one trace runs from
//! the submission of a release over its hops to staging and activation on every node.
#![allow(clippy::disallowed_types, reason = "shell code runs on the real clock")]

mod agent;
mod collector;
mod export;
mod releases;

use std::collections::{BTreeMap, BTreeSet};

use cairn_harness::slot;
use tokio::net::TcpListener;

use self::collector::{Span, Spans, collect_grpc};
use crate::{HUNT, cairn};

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn one_trace_runs_from_publish_to_activation_on_every_node() {
    let _slot = slot::take();
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let endpoint = format!("http://{}", listener.local_addr().unwrap());
    let seen = Spans::default();
    let sink = seen.clone();
    tokio::spawn(async move {
        while let Ok((stream, _)) = listener.accept().await {
            tokio::spawn(collect_grpc(stream, sink.clone()));
        }
    });
    let cli = cairn().env("OTEL_EXPORTER_OTLP_ENDPOINT", &endpoint);
    cli.ok(&["dev", HUNT, "--nodes", "3", "--exit-after-ready"]);

    // The process flushes its spans before exiting.
    let seen = seen.lock().unwrap();
    let names: BTreeSet<&str> = seen.iter().map(|span| span.name.as_str()).collect();
    for name in ["release", "publish", "hop", "stage", "activate"] {
        assert!(names.contains(name), "no {name} among {names:?}");
    }
    let ours = ["release", "publish", "hop", "stage", "activate", "delivered", "repair"];
    assert!(names.iter().all(|name| ours.contains(name)), "foreign spans: {names:?}");
    assert!(seen.iter().all(|span| span.attribute("service.name") == "cairn"));
    let mut traces: BTreeMap<&str, Vec<&Span>> = BTreeMap::new();
    for span in seen.iter() {
        traces.entry(&span.trace).or_default().push(span);
    }
    let nodes = |trace: &[&Span], name: &str| -> BTreeSet<String> {
        let named = trace.iter().filter(|span| span.name == name);
        named.map(|span| span.attribute("node").to_owned()).collect()
    };
    let all = BTreeSet::from(["node-1", "node-2", "node-3"].map(str::to_owned));
    let complete = traces.values().filter(|trace| {
        trace.iter().any(|span| span.name == "release" && span.parent.is_empty())
            && trace.iter().any(|span| span.name == "publish")
            && trace.iter().any(|span| span.name == "hop")
            && nodes(trace, "stage") == all
            && nodes(trace, "activate") == all
    });
    assert_eq!(complete.count(), 1, "{:#?}", *seen);
}
