//! A game server for the tests on real pods. It prints the version that it reads through the SDK, and
//! reports that version's health on the agent's socket.

use std::io::{BufRead as _, BufReader, Write as _};
use std::os::unix::net::UnixStream;
use std::time::Duration;

use anyhow::{Context as _, Result};
use cairn_sdk::Reader;
use serde_json::json;
use tokio::signal::unix::{self, SignalKind};

const CHANNEL: &str = "treasure_hunt/prod";
const BAD_VERSION: &str = "1.1.0";
const FRAME: Duration = Duration::from_millis(50);

#[tokio::main(flavor = "current_thread")]
async fn main() -> Result<()> {
    let mut terminate = unix::signal(SignalKind::terminate())?;
    let games = std::env::var("CAIRN_GAMES")?;
    // A pod that starts without rules exits here, which the tests see as a restart.
    let mut rules = Reader::open(games.as_ref(), CHANNEL)?;
    let mut reported = None;
    loop {
        let live = rules.pin();
        let state = format!("{} kills={}", live.version, live.kills().names().join(","));
        if reported.as_ref() != Some(&state) {
            // An agent that is being replaced has no socket.
            match signal(&live.version) {
                Ok(status) => {
                    println!("{state} signal={status}");
                    reported = Some(state);
                }
                Err(error) => eprintln!("cannot signal {}: {error}", live.version),
            }
        }
        if tokio::time::timeout(FRAME, terminate.recv()).await.is_ok() {
            // Without an orderly exit, the game of a deleted pod counts as crashed.
            rules.close();
            return Ok(());
        }
        if let Err(error) = rules.tick() {
            eprintln!("cannot follow the agent: {error}");
        }
    }
}

/// Returns the response's status code.
fn signal(version: &str) -> Result<String> {
    let ok = version != BAD_VERSION;
    let body = json!({"ok": ok, "reason": "chests are empty", "version": version}).to_string();
    let mut socket = UnixStream::connect(std::env::var("CAIRN_SOCKET")?)?;
    write!(
        socket,
        "POST /v1/signals HTTP/1.1\r\nhost: agent\r\ncontent-type: application/json\r\n\
         content-length: {}\r\n\r\n{body}",
        body.len()
    )?;
    let mut line = String::new();
    BufReader::new(socket).read_line(&mut line)?;
    Ok(line.split(' ').nth(1).context("the agent closed the connection")?.to_owned())
}
