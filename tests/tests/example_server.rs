//! The example's game server plays by the live rules, and its players see what others did.
//!
//! This is a test binary of its own because the server runs until its process exits. Next to other
//! tests it would keep reconnecting to a port that another test's agent may have taken.

use std::process::Stdio;

use anyhow::{Context, Result, bail, ensure};
use cairn_harness::deadline;
use cairn_tests::fleet::example;
use cairn_tests::launch::launch;
use hunt_server::players::{Load, play};
use serde_json::Value;
use tokio::io::{AsyncBufReadExt as _, AsyncWriteExt as _, BufReader};
use tokio::net::TcpStream;
use tokio::process::Command;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_example_server_plays() -> Result<()> {
    let _serial = deadline::lock();
    let home = tempfile::tempdir()?;
    let ready = home.path().join("ready.json");
    let mut dev = Command::new(env!("CARGO_BIN_EXE_cairn-under-test"));
    dev.arg("dev").arg(example()).args(["--nodes", "1", "--ready-file"]).arg(&ready);
    dev.env("TMPDIR", home.path()).stdin(Stdio::null()).kill_on_drop(true);
    let mut dev = launch(&mut dev, |_| ready.is_file()).await?;
    let ready: Value = serde_json::from_slice(&std::fs::read(ready)?)?;
    let field = |pointer| ready.pointer(pointer).and_then(Value::as_str).context(pointer);

    let settings = hunt_server::Settings {
        listen: "127.0.0.1:0".parse()?,
        games: field("/nodes/0/state")?.into(),
        agent: Some(field("/nodes/0/api")?.to_owned()),
        channel: field("/channel")?.to_owned(),
        name: "hunt-server".to_owned(),
        zone: None,
        bundle: None,
    };
    let (listening, address) = std::sync::mpsc::channel();
    std::thread::spawn(move || hunt_server::run(&settings, |at| _ = listening.send(at)));
    let server = address.recv()?;
    let seen = play(&Load { server, players: 50, seconds: 2 }).await?;
    ensure!(seen.refusals == 0 && seen.finds > 0 && seen.news > 0, "{seen:?}");

    let (answers, mut requests) = TcpStream::connect(server).await?.into_split();
    let mut answers = BufReader::new(answers).lines();
    let mut ask = async |request: &str| {
        requests.write_all(format!("{request}\n").as_bytes()).await?;
        while let Some(line) = answers.next_line().await? {
            if line.starts_with('=') {
                return Ok(line);
            }
        }
        bail!("the server closed the connection")
    };
    let help = ask("help").await?;
    ensure!(help.contains("chest_open"), "the answer is not the plain file: {help}");
    // The seeds follow from the player and the number of actions, and a boss almost always drops something.
    let mut finds = String::new();
    for _ in 0..10 {
        finds += &ask("boss_kill").await?;
    }
    ensure!(
        finds.contains('*') && !finds.contains('_'),
        "items lack their names from the table: {finds}"
    );
    Ok(dev.kill().await?)
}
