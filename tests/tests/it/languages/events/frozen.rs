//! Consumers that are suspended (SIGSTOP) with events in their socket buffers, and then resumed.

use std::time::Duration;

use anyhow::{Context, Result, ensure};
use cairn_harness::signal::{self, Signal};

use super::{Driver, Game, payload};
use crate::control::fixture::{Cluster, eventually};

/// Longer than the 2 s that the SDKs tolerate.
const PAUSE: Duration = Duration::from_millis(2_500);

/// Checks that a replaced consumer neither repeats events nor reclaims its name, and that a consumer that was
/// not replaced loses no events.
pub(super) async fn check(driver: Driver<'_>, cluster: &mut Cluster, games: &str) -> Result<()> {
    let start = |arguments: &[&str]| Game::start(driver, ("CAIRN_GAMES", games), arguments);
    let consume = |name| start(&["consume", name, "2"]);
    let publish = async |n| {
        let mut publisher = start(&["publish"])?;
        publisher.send(n..n + 1).await?;
        publisher.finish().await
    };
    for restarts in [false, true] {
        let (mut old, mut kept) = (consume("replaced")?, consume("kept")?);
        let frozen = [freeze(&mut old).await?, freeze(&mut kept).await?];
        // The length of the pause is the test's input.
        let pause = tokio::time::sleep(PAUSE);
        publish(1).await?;
        if restarts {
            cluster.agents[0].kill().await?;
            cluster.launch(0).await?;
        }
        let mut replacement = consume("replaced")?;
        assert_eq!(replacement.event().await?.payload, payload(1));
        pause.await;
        frozen.into_iter().try_for_each(|process| signal::send(process, Signal::CONT))?;

        let error = old.event().await.err().context("an event was repeated")?;
        ensure!(error.to_string().contains("consumer-replaced"), "{error}");
        assert_eq!(kept.event().await?.payload, payload(1));
        publish(2).await?;
        for mut game in [replacement, kept] {
            assert_eq!(game.event().await?.payload, payload(2));
            game.finish().await?;
        }
    }
    Ok(())
}

/// Stops a game once it has subscribed, and returns its process id.
async fn freeze(game: &mut Game) -> Result<u32> {
    ensure!(game.line().await?.starts_with("subscribed"));
    let process = game.child.id().context("the driver has exited")?;
    signal::send(process, Signal::STOP)?;
    eventually(async || {
        let stat = std::fs::read_to_string(format!("/proc/{process}/stat"))?;
        ensure!(stat.contains(") T "), "still running: {stat}");
        Ok(process)
    })
    .await
}
