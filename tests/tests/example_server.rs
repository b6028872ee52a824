//! The example's game server plays by the live rules, and its players see what others did.
//!
//! This is a test binary of its own because the server runs until its process exits. Next to other
//! tests it would keep reconnecting to a port that another test's agent may have taken.

use std::process::Stdio;

use anyhow::{Context, Result, ensure};
use cairn_harness::deadline;
use cairn_tests::fleet::example;
use cairn_tests::launch::launch;
use hunt_server::players::{Load, play};
use serde_json::Value;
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
    let seen = play(&Load { server: address.recv()?, players: 50, seconds: 2 }).await?;
    ensure!(seen.refusals == 0 && seen.finds > 0 && seen.news > 0, "{seen:?}");
    Ok(dev.kill().await?)
}
