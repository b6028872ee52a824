//! The agent's handling of game reports, including malformed reports.

use anyhow::{Context as _, Result, ensure};
use cairn_harness::signal::{self, Signal};
use cairn_harness::{http, slot};
use cairn_sdk::report::{self, Batch, Count, Report, socket_path};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::UnixStream;

use super::{Game, await_evaluations, await_finding, await_games, cluster_with_baseline, publish};
use crate::control::fixture::{PROD, assert_contains, eventually, exit};

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn metrics_name_rules_and_items_and_status_shows_a_stuck_game() -> Result<()> {
    let _slot = slot::take();
    let shared = tempfile::tempdir()?;
    // Exceeds the length limit of a Unix socket path.
    let games = shared.path().join("g".repeat(120));
    let cluster = cluster_with_baseline(&[&[&format!("CAIRN_GAMES={}", games.display())]]).await?;
    let mut game = eventually(async || Game::open(&games)).await?;
    game.play(0..1_000);
    await_evaluations(&cluster, 1, 1_000).await?;
    let fires =
        cluster.metric(1, r#"cairn_rule_fires_total{channel="hunt/prod",rule="loot"}"#).await?;
    let drops = async |item: &str| {
        let series =
            format!(r#"cairn_drops_total{{channel="{PROD}",table="chest",item="{item}"}}"#);
        cluster.metric(1, &series).await
    };
    ensure!(fires == 910.0 && drops("coin").await? + drops("crown").await? == fires);

    let status = async |parts| {
        eventually(async || assert_contains(&cluster.cli(0)?.ok("status").await?, parts)).await
    };
    publish(&cluster, "2.0.0", &[]).await?;
    cluster.release(PROD, "2.0.0").await?;
    status(&["STUCK on 1.0.0", concat!("rust ", env!("CARGO_PKG_VERSION"))]).await?;
    ensure!(cluster.metric(1, "cairn_games_stuck").await? == 1.0);
    game.await_version("2.0.0").await?;
    let gauge = async |series: &str| {
        eventually(async || {
            ensure!(cluster.metric(1, series).await? == 0.0, "{series} is not 0");
            Ok(())
        })
        .await
    };
    gauge("cairn_games_stuck").await?;
    drop(game);
    gauge("cairn_games{").await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn rollback_and_kill_wait_for_a_stream_and_a_hung_game_but_not_for_an_idle_one() -> Result<()>
{
    let _slot = slot::take();
    let cluster = cluster_with_baseline(&[&[], &[]]).await?;
    publish(&cluster, "2.0.0", &[]).await?;
    cluster.release(PROD, "2.0.0").await?;
    let (cli, connect) = (cluster.cli(0)?, |agent| Game::connect(&cluster, agent));
    let [mut idle, mut streaming, mut hung] = [connect(0)?, connect(1)?, connect(2)?];
    let _streams = [&mut idle, &mut streaming].map(|game| {
        let mut stream = game.0.request();
        stream.set_long_lived();
        stream
    });
    idle.0.idle();
    for agent in 0..3 {
        await_games(&cluster, agent, true).await?;
    }

    let rollback = "rollback --from 2.0.0 --reason test";
    let mut waiting = cli.spawn(&format!("{rollback} --timeout 120s"))?;
    let line = waiting.until_stderr("waiting for the games on node-1").await?;
    assert_contains(&line, &["only streams are open, on 2.0.0"])?;
    await_finding(&cluster, "game_stuck", &["node-1", "node-2", "stuck on version 2.0.0"]).await?;
    for (command, cause) in [(rollback, "hung on 2.0.0"), ("kill loot --reason test", "stuck on")] {
        let error = cli.stderr(exit::TIMEOUT, &format!("{command} --timeout 4s")).await?;
        assert_contains(&error, &["games lack it on node-1 (", "node-2 (", cause])?;
        ensure!(!error.contains("node-0 ("), "{error}");
    }

    streaming.await_version("1.0.0").await?;
    hung.await_version("1.0.0").await?;
    waiting.exits(exit::OK).await.map(drop)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_stream_that_does_not_update_holds_the_kill_of_an_override_but_not_of_a_rule()
-> Result<()> {
    let _slot = slot::take();
    let cluster = cluster_with_baseline(&[]).await?;
    let sale = "param \"price\" {\n type = int(1, 9)\n default = 5\n override {\n \
                from = \"2020-01-01T00:00:00Z\"\n value = 1\n }\n}\nloot_table";
    publish(&cluster, "2.0.0", &[("loot_table", sale)]).await?;
    cluster.release(PROD, "2.0.0").await?;
    let (cli, mut game) = (cluster.cli(0)?, Game::connect(&cluster, 0)?);
    let mut stream = game.0.request();
    stream.set_long_lived();
    await_games(&cluster, 0, true).await?;

    cli.ok("kill loot --reason test").await?;
    let mut waiting = cli.spawn("kill --param price --reason test --timeout 120s")?;
    waiting.until_stderr("only streams are open, with the earlier overrides").await?;
    game.await_state("2.0.0", &["loot", "overrides:price"]).await?;
    waiting.exits(exit::OK).await.map(drop)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_late_node_does_not_hide_a_stuck_game_from_a_rollback() -> Result<()> {
    let _slot = slot::take();
    let cluster = cluster_with_baseline(&[&[]]).await?;
    publish(&cluster, "2.0.0", &[]).await?;
    cluster.release(PROD, "2.0.0").await?;
    let mut game = Game::connect(&cluster, 0)?;
    let mut stream = game.0.request();
    stream.set_long_lived();
    await_games(&cluster, 0, true).await?;

    let late = cluster.agents[1].process().context("no process")?;
    signal::send(late, Signal::STOP)?;
    let error = cluster.cli(0)?.stderr(exit::TIMEOUT, "rollback --reason test --timeout 4s").await;
    signal::send(late, Signal::CONT)?;
    assert_contains(&error?, &["behind: node-1", "games lack it on: node-0 ("])
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn garbage_closes_connection_and_label_cardinality_is_bounded() -> Result<()> {
    let _slot = slot::take();
    let cluster = cluster_with_baseline(&[]).await?;
    let (socket, mut game) = (socket_path(&cluster.path("node-0")), Game::connect(&cluster, 0)?);
    for garbage in
        [&b"GET / HTTP/1.1\r\n\r\n"[..], &[0xff; 4], &[3, 0, 0, 0, report::FORMAT, 0xff, 0xff]]
    {
        let mut stream = UnixStream::connect(&socket).await?;
        stream.write_all(garbage).await?;
        // Closing a socket with unread bytes causes a reset instead of EOF.
        ensure!(!matches!(stream.read(&mut [0]).await, Ok(1..)));
    }
    let mut stalled = UnixStream::connect(&socket).await?;
    stalled.write_all(&[9, 0, 0, 0, report::FORMAT]).await?;

    let (mut frames, digest) = (Vec::new(), game.0.pin().digest);
    for round in 0..=10 {
        let names =
            (0..1_000).map(|index| format!("rule_{round}_{index}")).chain(["\"}\n\x1b".to_owned()]);
        let mut counts: Vec<_> =
            names.map(|name| Count { kind: Count::FIRES, name, count: u32::MAX }).collect();
        counts.push(Count { kind: Count::EVALUATIONS, name: "open".into(), count: 1 });
        let game = report::Game {
            channel: PROD.into(),
            program: "\x1b[2J".repeat(99),
            digest,
            ..Default::default()
        };
        let batch = Batch { digest, counts, error: None, inputs: vec![vec![0xff; 99], Vec::new()] };
        Report { game, alarm: None, batch }.write(&mut frames);
    }
    let mut flood = UnixStream::connect(&socket).await?;
    flood.write_all(&frames).await?;
    game.play(0..10);
    await_evaluations(&cluster, 0, 21).await?;

    let metrics = http::send(cluster.api(0)?, "GET", "/metrics", &[], "").await?.body;
    let metrics = String::from_utf8_lossy(&metrics);
    let series = metrics.lines().filter(|line| line.starts_with("cairn_rule_fires_total")).count();
    ensure!((500..=501).contains(&series), "{series} series");
    let cli = cluster.cli(0)?;
    ensure!(!metrics.contains('\x1b') && !cli.ok("status").await?.contains('\x1b'));
    ensure!(cli.json("preview 1.0.0").await?["inputs"] == 10);
    Ok(())
}
