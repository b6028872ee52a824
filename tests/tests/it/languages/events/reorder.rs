//! A consumer's abandoned request reaches the agent after the retry, and replaces the retry's session.

use std::net::SocketAddr;

use anyhow::{Result, bail};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::{TcpListener, TcpStream};

use super::{Driver, Game};

/// Checks that the consumer resubscribes, instead of concluding that another instance replaced it.
pub(super) async fn check(driver: Driver<'_>, agent: SocketAddr) -> Result<()> {
    let listener = TcpListener::bind("127.0.0.1:0").await?;
    let url = format!("http://{}", listener.local_addr()?);
    let mut game = Game::start(driver, ("CAIRN_ADDR", &url), &["consume", "reordered", "1"])?;
    let (_, abandoned) = subscription(&listener).await?;
    let (mut client, retry) = subscription(&listener).await?;

    let mut session = TcpStream::connect(agent).await?;
    session.write_all(&retry).await?;
    let mut response = read_through(&mut session, "event: open").await?;
    let mut late = TcpStream::connect(agent).await?;
    late.write_all(&abandoned).await?;
    response.extend(read_through(&mut session, "replaced").await?);
    response.extend(read_through(&mut session, "\r\n0\r\n\r\n").await?);
    // Use a single write, so that the result does not depend on timing.
    client.write_all(&response).await?;

    tokio::select! {
        again = subscription(&listener) => again.map(drop),
        exit = game.finish() => bail!("the consumer gave up: {exit:?}"),
    }
}

/// The next request for events, with its connection. Acknowledgements are dropped.
async fn subscription(listener: &TcpListener) -> Result<(TcpStream, Vec<u8>)> {
    loop {
        let (mut client, _) = listener.accept().await?;
        let request = read_through(&mut client, "\r\n\r\n").await?;
        if request.starts_with(b"GET") {
            return Ok((client, request));
        }
    }
}

async fn read_through(stream: &mut TcpStream, end: &str) -> Result<Vec<u8>> {
    let mut bytes = Vec::new();
    while !bytes.ends_with(end.as_bytes()) {
        bytes.push(stream.read_u8().await?);
    }
    Ok(bytes)
}
