use std::net::SocketAddr;
use std::time::Duration;

use axum::routing::get;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::{TcpListener, TcpStream};

use super::*;

/// More than the kernel buffers for a client that does not read.
static LARGE: std::sync::LazyLock<Vec<u8>> = std::sync::LazyLock::new(|| vec![0; 32 << 20]);

async fn server(limits: Limits) -> (SocketAddr, watch::Sender<bool>) {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let addr = listener.local_addr().unwrap();
    let (stop, stopping) = watch::channel(false);
    let routes = Router::new()
        .route("/", get(async || "here").post(async |body: String| body))
        .route("/livez", get(async || "here"))
        .route("/readyz", get(std::future::pending::<&str>))
        .route("/long", get(std::future::pending::<&str>))
        .route("/large", get(async || &LARGE[..]));
    let shutdown = stopping.clone();
    let handler = move |io, _| serve_connection(io, routes.clone(), Front::None, shutdown.clone());
    tokio::spawn(serve(listener, stopping, limits, |_| false, handler));
    (addr, stop)
}

async fn send(addr: SocketAddr, text: &str) -> TcpStream {
    let mut stream = TcpStream::connect(addr).await.unwrap();
    stream.write_all(text.as_bytes()).await.unwrap();
    stream
}

async fn read_until(stream: &mut TcpStream, end: &str) -> String {
    let mut response = String::new();
    while !response.ends_with(end) {
        let byte = tokio::time::timeout(Duration::from_secs(30), stream.read_u8()).await;
        response.push(byte.expect("no response").expect("unexpected EOF").into());
    }
    response
}

async fn probe(stream: &mut TcpStream) {
    stream.write_all(b"GET /livez HTTP/1.1\r\n\r\n").await.unwrap();
    assert!(read_until(stream, "here").await.starts_with("HTTP/1.1 200"));
}

#[tokio::test]
async fn connection_over_limit_evicts_longest_idle() {
    let (addr, _stop) = server(Limits::new(2)).await;
    let mut open = [send(addr, "").await, send(addr, "").await];
    for index in [0, 1, 0] {
        probe(&mut open[index]).await;
    }
    probe(&mut send(addr, "").await).await;
    assert_eq!(open[1].read(&mut [0]).await.unwrap(), 0, "expected EOF");
    probe(&mut open[0]).await;
}

#[tokio::test]
async fn probe_is_answered_whatever_other_clients_hold() {
    for held in [
        "",
        "GET / HT",
        "GET / HTTP/1.1\r\n\r\nGET / HT",
        "GET /long HTTP/1.1\r\n\r\n",
        "GET /long?wait=1m HTTP/1.1\r\n\r\n",
        "GET /readyz HTTP/1.1\r\n\r\n",
        "GET /large HTTP/1.1\r\n\r\n",
        "POST / HTTP/1.1\r\ncontent-length: 2\r\n\r\n.",
    ] {
        println!("{held:?}");
        let (addr, _stop) = server(Limits::new(3)).await;
        let _held = futures::future::join_all((0..5).map(|_| send(addr, held))).await;
        probe(&mut send(addr, "").await).await;
    }
}

#[tokio::test]
async fn request_over_limit_is_rejected_and_earlier_one_completes() {
    let (addr, _stop) = server(Limits::new(2)).await;
    let head = "POST / HTTP/1.1\r\nexpect: 100-continue\r\ncontent-length: 4\r\n\r\n";
    let mut upload = send(addr, head).await;
    read_until(&mut upload, "100 Continue").await;
    let rejected = read_until(&mut send(addr, "GET / HTTP/1.1\r\n\r\n").await, "}").await;
    assert!(rejected.starts_with("HTTP/1.1 503") && rejected.contains("too-many-requests"));
    upload.write_all(b"body").await.unwrap();
    read_until(&mut upload, "body").await;
    read_until(&mut send(addr, "GET / HTTP/1.1\r\n\r\n").await, "here").await;
}

#[tokio::test]
async fn evicted_connection_finishes_its_response() {
    let (addr, _stop) = server(Limits::new(2)).await;
    let mut download = send(addr, "GET /large HTTP/1.1\r\n\r\n").await;
    read_until(&mut download, "\r\n\r\n").await;
    let _idle = send(addr, "").await;
    probe(&mut send(addr, "").await).await;
    download.read_exact(&mut vec![0; LARGE.len()]).await.unwrap();
}

#[tokio::test]
async fn only_connections_without_a_request_time_out() {
    let mut limits = Limits::new(8);
    limits.header_timeout = Duration::from_millis(20);
    let (addr, _stop) = server(limits).await;
    // Blocking, so that the request is there before the server runs.
    let mut upload = std::net::TcpStream::connect(addr).unwrap();
    std::io::Write::write_all(&mut upload, b"POST / HTTP/1.1\r\ncontent-length: 4\r\n\r\n")
        .unwrap();
    upload.set_nonblocking(true).unwrap();
    let mut upload = TcpStream::from_std(upload).unwrap();
    for sent in ["", "GET / HT", "GET / HTTP/1.1\r\n\r\n", "GET / HTTP/1.1\r\n\r\nGET / HT"] {
        send(addr, sent).await.read_to_end(&mut Vec::new()).await.unwrap();
    }
    upload.write_all(b"body").await.unwrap();
    assert!(!read_until(&mut upload, "body").await.contains("connection: close"));
}

#[tokio::test]
async fn shutdown_closes_idle_connections() {
    let (addr, stop) = server(Limits::new(8)).await;
    let mut stream = send(addr, "").await;
    probe(&mut stream).await;
    stop.send(true).unwrap();
    stream.read_to_end(&mut Vec::new()).await.unwrap();
}
