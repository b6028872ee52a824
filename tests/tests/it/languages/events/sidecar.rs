//! A sidecar forwards an event, and is replaced before the publisher has its response.

use anyhow::Result;
use tokio::io::{AsyncReadExt as _, copy};
use tokio::net::{TcpListener, TcpStream};

use super::{Driver, Game, payload};
use crate::control::fixture::{Cluster, PROD, Role};

/// The retry through the new sidecar returns the first id, and delivers no second copy.
pub(super) async fn check(driver: Driver<'_>, cluster: &mut Cluster, games: &str) -> Result<()> {
    let mut consumer = Game::start(driver, ("CAIRN_GAMES", games), &["consume", "retried", "2"])?;
    for _ in 0..2 {
        cluster.add(Role::SeedsOnly, &[PROD], &["--ephemeral"]).await?;
    }
    assert_eq!(consumer.line().await?, "subscribed true");
    let listener = TcpListener::bind("127.0.0.1:0").await?;
    let url = format!("http://{}", listener.local_addr()?);
    let mut publisher = Game::start(driver, ("CAIRN_ADDR", &url), &["publish"])?;
    publisher.send(0..1).await?;

    let (mut client, _) = listener.accept().await?;
    let (mut response, mut request) = TcpStream::connect(cluster.api(1)?).await?.into_split();
    tokio::select! {
        copied = copy(&mut client, &mut request) => copied.map(drop)?,
        byte = response.read_u8() => byte.map(drop)?,
    }
    let first = consumer.event().await?;
    cluster.agents[1].kill().await?;
    drop(client);

    let replacement = cluster.api(2)?;
    tokio::spawn(async move {
        while let Ok((mut client, _)) = listener.accept().await {
            tokio::spawn(async move {
                let mut sidecar = TcpStream::connect(replacement).await?;
                tokio::io::copy_bidirectional(&mut client, &mut sidecar).await
            });
        }
    });
    publisher.send(1..2).await?;
    publisher.finish().await?;
    assert_eq!(publisher.line().await?, format!("stored {}", first.id));
    assert_eq!(consumer.event().await?.payload, payload(1));
    consumer.finish().await
}
