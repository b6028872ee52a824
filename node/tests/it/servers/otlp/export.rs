//! The exporter: both protocols over mutual TLS, the resource, and the settings that disable it.

use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use cairn_harness::blocking::until;
use cairn_harness::signal::Signal;
use cairn_harness::slot;
use rustls::pki_types::PrivatePkcs8KeyDer;
use rustls::server::WebPkiClientVerifier;
use tokio::net::TcpListener;
use tokio_rustls::TlsAcceptor;

use super::agent::{event, home, isolated, start_agent};
use super::collector::{HEADERS, Spans, collect_grpc, collect_http};

/// Writes `collector.pem`, `client.pem` and `client.key`, and returns an acceptor that requires that client.
fn mutual_tls(home: &Path) -> TlsAcceptor {
    let issue = |name: &str| rcgen::generate_simple_self_signed([name.to_owned()]).unwrap();
    let (server, client) = (issue("127.0.0.1"), issue("client"));
    std::fs::write(home.join("collector.pem"), server.cert.pem()).unwrap();
    std::fs::write(home.join("client.pem"), client.cert.pem()).unwrap();
    std::fs::write(home.join("client.key"), client.signing_key.serialize_pem()).unwrap();
    let mut clients = rustls::RootCertStore::empty();
    clients.add(client.cert.der().clone()).unwrap();
    let key = PrivatePkcs8KeyDer::from(server.signing_key.serialize_der());
    let mut config =
        rustls::ServerConfig::builder_with_provider(cairn_outbound::tls::provider().into())
            .with_safe_default_protocol_versions()
            .unwrap()
            .with_client_cert_verifier(
                WebPkiClientVerifier::builder_with_provider(
                    clients.into(),
                    cairn_outbound::tls::provider().into(),
                )
                .build()
                .unwrap(),
            )
            .with_single_cert(vec![server.cert.der().clone()], key.into())
            .unwrap();
    config.alpn_protocols = vec![b"h2".to_vec()];
    TlsAcceptor::from(Arc::new(config))
}

/// Checks that an outage of the collector is logged once and counted, and that spans arrive after it, with a client
/// certificate that was renewed meanwhile. Returns the agent's log.
async fn check_outage(protocol: &'static str) -> String {
    let home = home();
    let acceptor = mutual_tls(home.path());
    let outdated = rcgen::generate_simple_self_signed(["client".to_owned()]).unwrap();
    let files =
        [("client.pem", outdated.cert.pem()), ("client.key", outdated.signing_key.serialize_pem())];
    let renewed = files.map(|(name, outdated)| {
        let (path, renewed) =
            (home.path().join(name), std::fs::read(home.path().join(name)).unwrap());
        std::fs::write(&path, outdated).unwrap();
        (path, renewed)
    });
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let endpoint = format!("https://{}", listener.local_addr().unwrap());
    let (is_up, seen) = (Arc::new(AtomicBool::new(false)), Spans::default());
    let (accepts, spans) = (is_up.clone(), seen.clone());
    tokio::spawn(async move {
        while let Ok((stream, _)) = listener.accept().await {
            let (acceptor, spans) = (acceptor.clone(), spans.clone());
            if accepts.load(Ordering::Relaxed) {
                tokio::spawn(async move {
                    let stream = acceptor.accept(stream).await.unwrap();
                    match protocol {
                        "http/protobuf" => collect_http(stream, spans).await,
                        _ => collect_grpc(stream, spans).await,
                    }
                });
            }
        }
    });
    let otel = [
        ("EXPORTER_OTLP_ENDPOINT", &*endpoint),
        ("EXPORTER_OTLP_PROTOCOL", protocol),
        ("EXPORTER_OTLP_CERTIFICATE", "collector.pem"),
        ("EXPORTER_OTLP_CLIENT_CERTIFICATE", "client.pem"),
        ("EXPORTER_OTLP_CLIENT_KEY", "client.key"),
        ("EXPORTER_OTLP_HEADERS", HEADERS),
        ("EXPORTER_OTLP_TIMEOUT", "500"),
        ("SERVICE_NAME", "rules-of-europe"),
        ("RESOURCE_ATTRIBUTES", "service.name=other,k8s.pod.name=game-1"),
    ];
    let agent = start_agent(home.path(), "solo", "--embedded", &otel);

    let lost = || {
        event(&agent).returns(201);
        let metrics = agent.request("GET /metrics").call().text();
        let count = metrics.lines().find_map(|line| line.strip_prefix("cairn_spans_lost_total "));
        count.unwrap().parse::<u64>().unwrap()
    };
    until(|| lost() > 0);
    let before = lost();
    until(|| lost() > before);
    assert_eq!(agent.process.stderr().matches("cannot export spans").count(), 1);

    renewed.iter().for_each(|(path, content)| std::fs::write(path, content).unwrap());
    is_up.store(true, Ordering::Relaxed);
    until(|| {
        event(&agent).returns(201);
        agent.process.stderr().contains("span export resumed")
    });
    let span = seen.lock().unwrap()[0].clone();
    assert_eq!(span.attribute("service.name"), "rules-of-europe");
    assert_eq!(span.attribute("k8s.pod.name"), "game-1");
    agent.process.stderr()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_unsupported_protocol_falls_back_to_grpc_which_survives_an_outage() {
    let _slot = slot::take();
    let log = check_outage("http/json").await;
    assert!(log.contains("OTEL_EXPORTER_OTLP_PROTOCOL: `http/json` is not supported"), "{log}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn http_protobuf_survives_an_outage_and_logs_its_cause() {
    let _slot = slot::take();
    let log = check_outage("http/protobuf").await;
    assert!(!log.contains("network error") && !log.contains("OTEL_"), "{log}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_disabled_export_does_not_connect_to_the_collector() {
    let _slot = slot::take();
    let home = home();
    let listener = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
    listener.set_nonblocking(true).unwrap();
    let endpoint = format!("http://{}", listener.local_addr().unwrap());
    for (setting, connects) in [
        (("SDK_DISABLED", "true"), false),
        (("TRACES_EXPORTER", "none"), false),
        (("TRACES_EXPORTER", "zipkin"), true),
    ] {
        let otel =
            [("EXPORTER_OTLP_ENDPOINT", &*endpoint), ("EXPORTER_OTLP_TIMEOUT", "2000"), setting];
        let mut agent = start_agent(home.path(), "solo", "--embedded", &otel);
        event(&agent).returns(201);
        agent.process.stop(Signal::TERM).ok();
        assert_eq!(listener.accept().is_ok(), connects, "{setting:?}");
        assert_eq!(
            agent.process.stderr().contains("`zipkin` is not supported"),
            connects,
            "{}",
            agent.process.stderr()
        );
    }
}

#[tokio::test]
async fn an_invalid_http_setting_is_a_usage_error() {
    let home = home();
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = listener.local_addr().unwrap();
    for (scheme, expected) in [
        ("", "must start with http:// or https://"),
        ("https://", "OTEL_EXPORTER_OTLP_CERTIFICATE: no CA certificate found"),
    ] {
        let line = "agent --embedded --state state --trust keys --channel hunt/prod \
                    --api 127.0.0.1:0 --gossip 127.0.0.1:0";
        isolated(home.path())
            .env("OTEL_EXPORTER_OTLP_PROTOCOL", "http/protobuf")
            .env("OTEL_EXPORTER_OTLP_ENDPOINT", format!("{scheme}{address}"))
            .env("OTEL_EXPORTER_OTLP_CERTIFICATE", "keys/root.pub")
            .fails(2, line, &[expected]);
    }
}
