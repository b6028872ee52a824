//! The example game server follows the live rules and relays events between players.
//!
//! This is a test binary of its own because the server runs until its process exits. Next to other
//! tests it would keep reconnecting to a port that another test's agent may have taken.

use std::cell::Cell;
use std::net::SocketAddr;
use std::path::Path;

use anyhow::{Context, Result, bail, ensure};
use cairn_harness::{Cli, Process, slot};
use cairn_tests::fleet::example;
use cairn_tests::rules::Rules;
use futures::future::try_join_all;
use hunt_server::players::{Load, play};
use serde_json::Value;
use tokio::io::{AsyncBufReadExt as _, AsyncWriteExt as _, BufReader};
use tokio::net::TcpStream;

const CAIRN: &str = env!("CARGO_BIN_EXE_cairn-under-test");
/// The players of all servers. Each acts in every frame, so more would leave two cores no time to compile a version.
const PLAYERS: usize = 18;

/// Starts `cairn dev` on the example, and returns its ready file.
async fn dev(home: &Path, nodes: usize) -> Result<(Process, Value)> {
    let dev = Cli::new(CAIRN).dir(home).env("TMPDIR", home).arg("dev").arg(example());
    let dev = dev.serve(&format!("--nodes {nodes} --ready-file ready.json")).await?;
    let ready = dev.ready_file()?;
    Ok((dev, ready))
}

fn text(value: &Value) -> Result<&str> {
    value.as_str().with_context(|| format!("not text: {value}"))
}

/// Starts a server on one node of `dev`. With `agent`, it exchanges events.
fn serve(node: &Value, agent: Option<String>) -> Result<SocketAddr> {
    let settings = hunt_server::Settings {
        listen: "127.0.0.1:0".parse()?,
        games: text(&node["state"])?.into(),
        agent,
        channel: "treasure_hunt/dev".to_owned(),
        name: "hunt-server".to_owned(),
        zone: None,
        bundle: None,
    };
    let (listening, address) = std::sync::mpsc::channel();
    std::thread::spawn(move || {
        hunt_server::run(&settings, |at| _ = listening.send(at), std::future::pending())
    });
    Ok(address.recv()?)
}

/// Releases a new field, a mistyped weight and a harmless change while players play on every node.
async fn release_under_load(nodes: usize) -> Result<()> {
    let home = tempfile::tempdir()?;
    let (_dev, ready) = dev(home.path(), nodes).await?;
    let cli = Cli::new(CAIRN).dir(&home).agent(text(&ready["nodes"][0]["api"])?);
    let cli = cli.keys(text(&ready["keys"])?);
    let cairn = async |line: &str, code: i32| {
        let printed = cli.run(line).await?.try_exits(code)?.text();
        println!("$ cairn {line}\n{printed}");
        anyhow::Ok(printed)
    };
    let copy = |name| Rules::idle(home.path().join(name));
    // Most boss kills roll this entry's table, however fast the players are.
    let draught = |weight: u32| format!("\"healing_draught\" {{\n    weight = {weight}");
    copy("2.0.0")?.add_chest_field()?;
    copy("3.0.0")?.replace(("bosses.rules.hcl", &draught(300)), &draught(300_000))?;
    copy("4.0.0")?.replace(("bosses.rules.hcl", &draught(300)), &draught(310))?;
    for version in ["2.0.0", "3.0.0", "4.0.0"] {
        cairn(&format!("publish {version} --version {version}"), 0).await?;
    }
    let servers = (0..nodes).map(|node| serve(&ready["nodes"][node], None));
    let servers = servers.collect::<Result<Vec<_>>>()?;
    let round = async || {
        let play = async |server: &SocketAddr| {
            play(&Load { server: *server, players: PLAYERS.div_ceil(nodes), seconds: 2 }).await
        };
        try_join_all(servers.iter().map(play)).await
    };
    round().await?;

    let is_done = Cell::new(false);
    let players = async {
        let mut refusals = vec![0; nodes];
        while !is_done.get() {
            refusals.iter_mut().zip(round().await?).for_each(|(sum, stats)| *sum += stats.errors);
        }
        anyhow::Ok(refusals)
    };
    let operator = async {
        let limits = "--max-refused 0% --max-odds-change 3x --min-inputs 200";
        let preview = cairn(&format!("preview 2.0.0 {limits}"), 3).await?;
        ensure!(
            preview.contains("missing field `luck`")
                && preview.contains(&format!("on {nodes} nodes"))
        );
        let preview = cairn(&format!("preview 3.0.0 {limits}"), 3).await?;
        ensure!(preview.contains("item healing_draught") && preview.contains("limit 3x"));
        cairn(&format!("preview 4.0.0 {limits}"), 0).await?;

        let steps = "--steps 1%,100% --bake 1s --min-evaluations 200 --watch --reason test";
        cairn(&format!("rollout 2.0.0 {steps}"), 3).await?;
        ensure!(
            cairn(&format!("rollout 2.0.0 {steps} --allow-breaking"), 4).await?.contains("luck")
        );
        cairn(&format!("rollout 4.0.0 {steps}"), 0).await?;
        is_done.set(true);
        anyhow::Ok(())
    };
    let (refusals, ()) = tokio::try_join!(players, operator)?;
    ensure!(
        refusals.iter().filter(|count| **count > 0).count() == 1,
        "refusals by node: {refusals:?}"
    );
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "slow: three agents compile four versions of the example"]
async fn bad_versions_are_previewed_and_stopped_at_the_canary() -> Result<()> {
    let _slot = slot::take();
    release_under_load(3).await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "long: twenty agents and game servers"]
async fn bad_versions_are_previewed_and_stopped_among_twenty_agents() -> Result<()> {
    let _slot = slot::take();
    release_under_load(20).await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn example_server_serves_players() -> Result<()> {
    let _slot = slot::take();
    let home = tempfile::tempdir()?;
    let (_dev, ready) = dev(home.path(), 1).await?;
    let node = &ready["nodes"][0];
    let server = serve(node, Some(text(&node["api"])?.to_owned()))?;
    let stats = play(&Load { server, players: 50, seconds: 2 }).await?;
    ensure!(stats.errors == 0 && stats.rewards > 0 && stats.announcements > 0, "{stats:?}");

    let (responses, mut requests) = TcpStream::connect(server).await?.into_split();
    let mut responses = BufReader::new(responses).lines();
    let mut send = async |request: &str| {
        requests.write_all(format!("{request}\n").as_bytes()).await?;
        while let Some(line) = responses.next_line().await? {
            if line.starts_with('=') {
                return Ok(line);
            }
        }
        bail!("the server closed the connection")
    };
    let help = send("help").await?;
    ensure!(help.contains("chest_open"), "the response is not the plain file: {help}");
    // The seeds follow from the player and the number of actions, and a boss almost always drops something.
    let mut finds = String::new();
    for _ in 0..10 {
        finds += &send("boss_kill").await?;
    }
    ensure!(
        finds.contains('*') && !finds.contains('_'),
        "items lack their names from the table: {finds}"
    );
    Ok(())
}
