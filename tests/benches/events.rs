//! Benchmarks an agent's CPU time per acknowledged event, compared with `nats-server` with JetStream on files
//! (`CAIRN_NATS`). The agent syncs each request to disk before it answers; JetStream does not.
//!
//! All get the same payloads from one connection, in alternating rounds. `CAIRN_RIVAL` adds another `cairn` as a
//! baseline, and `CAIRN_UNDER_TEST` replaces this build.

#![allow(clippy::disallowed_methods, reason = "a bench starts real processes")]

use std::path::{Path, PathBuf};
use std::process::Stdio;

use anyhow::{Context as _, Result, ensure};
use cairn_harness::http::Connection;
use cairn_tests::cpu::cpu_nanos;
use cairn_tests::fleet::Fleet;
use tempfile::TempDir;
use tokio::io::{AsyncBufReadExt as _, AsyncWriteExt as _, BufReader, Lines};
use tokio::net::TcpStream;
use tokio::net::tcp::{OwnedReadHalf, OwnedWriteHalf};
use tokio::process::{Child, Command};

const ROUNDS: usize = 15;
const REQUESTS: usize = 100;
const PAYLOAD: &str = r#"{"player":48151623,"item":"crown","count":1,"zone":"crypt","boss":"lich","party":[4,8,15,16]}"#;

#[tokio::main(flavor = "current_thread")]
async fn main() -> Result<()> {
    let binary = std::env::var_os("CAIRN_UNDER_TEST");
    let binary =
        PathBuf::from(binary.unwrap_or_else(|| env!("CARGO_BIN_EXE_cairn-under-test").into()));
    let rival = std::env::var_os("CAIRN_RIVAL").map(PathBuf::from);
    let (mut agents, mut processes) = (Vec::new(), Vec::new());
    for binary in [binary].into_iter().chain(rival.clone()) {
        let fleet = Fleet::builder(binary).quiet().start(1).await?;
        let agent = fleet.agents.first().context("no agent")?;
        processes.push(agent.process().context("the agent ended")?);
        agents.push((Connection::new(agent.api()?), fleet));
    }
    let mut nats = Nats::start().await?;
    processes.push(nats.process.id().context("NATS ended")?);
    let rival = rival.as_deref().and_then(Path::file_name).map(|name| name.to_string_lossy());
    let baselines: Vec<&str> = rival.as_deref().into_iter().chain(["JetStream"]).collect();
    for (count, budget) in [(64, " | 200 % of JetStream"), (1, " | 380 % of JetStream")] {
        let event = format!(r#"{{"topic":"loot","payload":{PAYLOAD}}}"#);
        let (path, body) = match count {
            1 => ("/v1/events", event),
            _ => {
                ("/v1/events/batch", format!(r#"{{"events":[{}]}}"#, vec![event; count].join(",")))
            }
        };
        let mut rounds = vec![Vec::new(); processes.len()];
        for _ in 0..ROUNDS {
            for (side, (process, micros)) in processes.iter().zip(&mut rounds).enumerate() {
                let before = cpu_nanos(*process)?;
                for _ in 0..REQUESTS {
                    match agents.get_mut(side) {
                        Some((cairn, _)) => {
                            drop(cairn.send("POST", path, &[], body.clone()).await?.ok()?)
                        }
                        None => nats.request("loot", PAYLOAD, count).await?,
                    }
                }
                micros.push((cpu_nanos(*process)? - before) / 1e3 / (REQUESTS * count) as f64);
            }
        }
        rounds.iter_mut().for_each(|micros| micros.sort_by(f64::total_cmp));
        let ours = rounds[0][ROUNDS / 2];
        print!("figure: agent CPU per acknowledged event, {count} per request | {ours:.1} µs");
        for (name, micros) in baselines.iter().zip(&rounds[1..]) {
            let theirs = micros[ROUNDS / 2];
            print!(" | {name} = {theirs:.1} µs ({:.2}×)", theirs / ours);
        }
        println!("{budget}");
    }
    Ok(())
}

/// A server with one stream, and a connection in its text protocol.
struct Nats {
    process: Child,
    replies: Lines<BufReader<OwnedReadHalf>>,
    requests: OwnedWriteHalf,
    _home: TempDir,
}

impl Nats {
    async fn start() -> Result<Nats> {
        let home = tempfile::tempdir()?;
        let mut command = Command::new(std::env::var_os("CAIRN_NATS").context("set CAIRN_NATS")?);
        command
            .args(["--addr", "127.0.0.1", "--port", "-1", "--jetstream", "--store_dir"])
            .arg(home.path());
        let mut process = command.stderr(Stdio::piped()).kill_on_drop(true).spawn()?;
        let mut log = BufReader::new(process.stderr.take().context("no log")?).lines();
        let address = loop {
            let line = log.next_line().await?.context("NATS ended")?;
            if let Some((_, address)) = line.split_once("Listening for client connections on ") {
                break address.to_owned();
            }
        };
        tokio::spawn(async move { while let Ok(Some(_)) = log.next_line().await {} });
        let socket = TcpStream::connect(address).await?;
        socket.set_nodelay(true)?;
        let (replies, mut requests) = socket.into_split();
        requests.write_all(b"CONNECT {\"verbose\":false}\r\nSUB reply 1\r\n").await?;
        let mut nats =
            Nats { process, replies: BufReader::new(replies).lines(), requests, _home: home };
        let stream = r#"{"name":"events","subjects":["loot"],"storage":"file"}"#;
        nats.request("$JS.API.STREAM.CREATE.events", stream, 1).await?;
        Ok(nats)
    }

    /// Sends a message `count` times in one write, and waits for every acknowledgement.
    async fn request(&mut self, subject: &str, body: &str, mut count: usize) -> Result<()> {
        let messages = format!("PUB {subject} reply {}\r\n{body}\r\n", body.len()).repeat(count);
        self.requests.write_all(messages.as_bytes()).await?;
        while count > 0 {
            let line = self.replies.next_line().await?.context("NATS closed the connection")?;
            ensure!(!line.starts_with("-ERR") && !line.contains("\"error\""), "{line}");
            if line == "PING" {
                self.requests.write_all(b"PONG\r\n").await?;
            }
            count -= usize::from(line.starts_with('{'));
        }
        Ok(())
    }
}
