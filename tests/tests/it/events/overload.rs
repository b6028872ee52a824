//! Event streams: the connection limit, and delivery through a reverse proxy.

use std::fs;
use std::process::Stdio;

use anyhow::{Context, Result, ensure};
use cairn_harness::{http, slot};
use tokio::io::{
    AsyncBufReadExt as _, AsyncRead, AsyncWrite, AsyncWriteExt as _, BufReader, Lines,
};
use tokio::net::{TcpStream, UnixStream};
use tokio::process::Command;

use crate::control::fixture::{Cluster, eventually};

const STREAMS_MAX: usize = 1_024;

/// Opens an event stream and waits for its first message.
async fn stream<S: AsyncRead + AsyncWrite + Unpin>(
    mut socket: S,
    name: &str,
) -> Result<Lines<BufReader<S>>> {
    let headers = "host: localhost\r\naccept: text/event-stream";
    socket
        .write_all(
            format!("GET /v1/events?consumer={name} HTTP/1.1\r\n{headers}\r\n\r\n").as_bytes(),
        )
        .await?;
    let mut lines = BufReader::new(socket).lines();
    let status = lines.next_line().await?.unwrap_or_default();
    ensure!(status.contains(" 200 "), "{name}: {status}");
    while lines.next_line().await?.context("the stream ended")? != "event: open" {}
    Ok(lines)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn stream_limit_does_not_block_short_requests() -> Result<()> {
    let _slot = slot::take();
    cairn_harness::descriptors::raise_limit()?;
    let cluster = Cluster::with_agents(1).await?;
    let api = cluster.api(0)?;
    let open = async |n: usize| stream(TcpStream::connect(api).await?, &format!("game-{n}")).await;
    let mut streams = Vec::new();
    for first in (0..STREAMS_MAX).step_by(64) {
        streams.extend(futures::future::try_join_all((first..first + 64).map(open)).await?);
    }

    let refused = http::send(api, "GET", "/v1/events?consumer=late&wait=5s", &[], "").await?;
    assert_eq!((refused.status, refused.json()?["code"].as_str()), (503, Some("too-many-streams")));
    assert_eq!(http::send(api, "GET", "/livez", &[], "").await?.status, 200);
    cluster.publish_event(0, "served").await?;

    streams.pop();
    eventually(async || open(STREAMS_MAX).await.map(drop)).await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs nginx"]
async fn stream_works_through_nginx_with_default_buffering() -> Result<()> {
    let _slot = slot::take();
    let cluster = Cluster::with_agents(1).await?;
    let (home, api) = (cluster.path("nginx"), cluster.api(0)?);
    fs::create_dir(&home)?;
    let paths = ["client_body", "proxy", "fastcgi", "uwsgi", "scgi"]
        .map(|kind| format!("{kind}_temp_path tmp;"));
    let server =
        format!("server {{ listen unix:http.sock; location / {{ proxy_pass http://{api}; }} }}");
    let process = "pid nginx.pid; daemon off; master_process off; events {}";
    fs::write(
        home.join("nginx.conf"),
        format!("{process} http {{ access_log off; {} {server} }}", paths.concat()),
    )?;
    let mut nginx = Command::new(std::env::var("CAIRN_NGINX").context("set CAIRN_NGINX")?);
    nginx.args(["-e", "stderr", "-c", "nginx.conf", "-p"]).arg(&home).current_dir(&home);
    let _nginx = nginx.stdin(Stdio::null()).kill_on_drop(true).spawn()?;

    // A buffered stream delivers nothing, which fails the check with a timeout.
    eventually(async || {
        let mut lines = stream(UnixStream::connect(home.join("http.sock")).await?, "game").await?;
        cluster.publish_event(0, "dragon").await?;
        while !lines.next_line().await?.context("the stream ended")?.contains("dragon") {}
        Ok(())
    })
    .await
}
