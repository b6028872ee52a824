//! Every SDK publishes and consumes exactly once, while connections are cut and the agent restarts.
//!
//! A driver finds its agent through the environment, and has these subcommands:
//!
//! - `publish` publishes each input line on the topic `drop`, flushes, and prints each `stored ID`.
//! - `exit` publishes the same, and exits without a flush. Go has no exit handlers, and closes its publisher.
//! - `consume NAME COUNT [CURSOR [MAX_AGE_MS]]` prints and acknowledges `subscribed NEW`, `gap N` and
//!   `event ID CURSOR PAYLOAD`, until it has seen `COUNT` events of that topic.
//! - `fields`, in wrappers of the C library: see [`check_wrapper`].

mod frozen;
mod proxy;
mod reorder;
mod sidecar;

use std::path::Path;
use std::process::{Command, Stdio};

use anyhow::{Context, Result, bail, ensure};
use cairn_harness::http;
use serde_json::{Value, json};
use tokio::io::{AsyncBufReadExt as _, AsyncWriteExt as _, BufReader, Lines};
use tokio::process::{Child, ChildStdout};

use self::proxy::Proxy;
use super::{Project, TIMEOUT, WORKSPACE, blocks, run};
use crate::control::fixture::{Cluster, PROD};

pub(super) const MANUAL: &str = include_str!("../../../../docs/sdk-events.md");
const COUNT: usize = 1_000;
const ROUND: usize = 100;

type Driver<'a> = &'a dyn Fn() -> Result<Command>;

#[derive(Debug, PartialEq)]
struct Received {
    id: String,
    cursor: String,
    payload: Value,
}

/// A running driver.
struct Game {
    child: Child,
    lines: Lines<BufReader<ChildStdout>>,
}

impl Game {
    fn start(driver: Driver<'_>, setting: (&str, &str), arguments: &[&str]) -> Result<Game> {
        let mut command = tokio::process::Command::from(driver()?);
        command.env_remove("CAIRN_ADDR").env_remove("CAIRN_GAMES").env(setting.0, setting.1);
        command.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped());
        let mut child = command.args(arguments).kill_on_drop(true).spawn()?;
        let lines = BufReader::new(child.stdout.take().context("no output")?).lines();
        Ok(Game { child, lines })
    }

    async fn send(&mut self, numbers: std::ops::Range<usize>) -> Result<()> {
        let text: String = numbers.map(|n| format!("{}\n", payload(n))).collect();
        Ok(self.child.stdin.as_mut().context("no input")?.write_all(text.as_bytes()).await?)
    }

    async fn line(&mut self) -> Result<String> {
        let line = tokio::time::timeout(TIMEOUT, self.lines.next_line()).await;
        let Some(line) = line.context("the driver timed out")?? else {
            bail!("the driver has exited: {:?}", self.finish().await);
        };
        Ok(line)
    }

    async fn event(&mut self) -> Result<Received> {
        loop {
            let line = self.line().await?;
            match line.splitn(4, ' ').collect::<Vec<_>>()[..] {
                ["subscribed", _] => {}
                ["event", id, cursor, payload] => {
                    let payload = serde_json::from_str(payload)?;
                    return Ok(Received { id: id.into(), cursor: cursor.into(), payload });
                }
                _ => bail!("unexpected: {line}"),
            }
        }
    }

    /// Closes the driver's input, and requires a successful exit.
    async fn finish(&mut self) -> Result<()> {
        drop(self.child.stdin.take());
        let mut errors = Vec::new();
        tokio::io::copy(self.child.stderr.as_mut().context("no stderr")?, &mut errors).await?;
        let status = self.child.wait().await?;
        ensure!(status.success(), "{status}: {}", String::from_utf8_lossy(&errors));
        Ok(())
    }
}

fn payload(n: usize) -> Value {
    json!({"n": n, "item": "a \"rare\" sword"})
}

pub(super) fn block_on(test: impl Future<Output = Result<()>>) -> Result<()> {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    runtime.block_on(async { tokio::time::timeout(4 * TIMEOUT, test).await? })
}

/// Sends 1,000 events through a faulty connection, then resumes from both kinds of cursor.
pub(super) fn check(driver: Driver<'_>) -> Result<()> {
    block_on(async {
        let mut cluster = Cluster::with_agents(1).await?;
        let proxy = Proxy::start(cluster.api(0)?).await?;
        let start = |arguments: &[&str]| Game::start(driver, ("CAIRN_ADDR", &proxy.url), arguments);
        let mut consumer = start(&["consume", "game", &COUNT.to_string()])?;
        let mut publisher = start(&["publish"])?;
        assert_eq!(consumer.line().await?, "subscribed true");

        let mut received = Vec::new();
        for first in (0..COUNT).step_by(ROUND) {
            // The previous round is still in flight.
            match first {
                300 => cluster.agents[0].kill().await?,
                700 => cluster.stop(0).await?,
                _ => {}
            }
            proxy.retarget(cluster.api(0).ok());
            publisher.send(first..first + ROUND).await?;
            if cluster.api(0).is_err() {
                cluster.launch(0).await?;
                proxy.retarget(cluster.api(0).ok());
            }
            while received.len() <= first {
                received.push(consumer.event().await?);
            }
        }
        drop(publisher.child.stdin.take());
        while received.len() < COUNT {
            received.push(consumer.event().await?);
        }
        for (n, event) in received.iter().enumerate() {
            assert_eq!(event.payload, payload(n));
            assert_eq!(publisher.line().await?, format!("stored {}", event.id));
        }
        publisher.finish().await?;
        consumer.finish().await?;
        proxy.check_cuts()?;

        let mut recent = start(&["consume", "recent", "1", &received[990].cursor, "1"])?;
        assert_eq!(recent.line().await?, "gap 9");
        drop(recent);

        // A late duplicate or a lost acknowledgement would come before this marker.
        for topic in ["other", "drop"] {
            let body = json!({"topic": topic, "payload": topic}).to_string();
            http::send(cluster.api(0)?, "POST", "/v1/events", &[], body).await?.ok()?;
        }
        let mut by_name = start(&["consume", "game", "1"])?;
        let mut by_cursor = start(&["consume", "restored", "9", &received[990].cursor, "600000"])?;
        let mut invalid = start(&["consume", "invalid", "1", "AAAA"])?;
        assert_eq!(by_name.line().await?, "subscribed false");
        assert_eq!(by_name.event().await?.payload, "drop");
        for event in &received[991..] {
            assert_eq!(by_cursor.event().await?.id, event.id);
        }
        let error = invalid.finish().await.err().context("an invalid cursor was accepted")?;
        ensure!(error.to_string().contains("bad-cursor"), "{error}");
        by_name.finish().await?;
        by_cursor.finish().await?;
        check_exit(driver, &format!("http://{}", cluster.api(0)?)).await?;
        reorder::check(driver, cluster.api(0)?).await
    })
}

/// Checks that the events that are queued at an exit arrive. They need several batches.
async fn check_exit(driver: Driver<'_>, url: &str) -> Result<()> {
    const QUEUED: usize = 600;
    let start = |arguments: &[&str]| Game::start(driver, ("CAIRN_ADDR", url), arguments);
    let mut consumer = start(&["consume", "heir", &QUEUED.to_string()])?;
    assert_eq!(consumer.line().await?, "subscribed true");
    let mut publisher = start(&["exit"])?;
    publisher.send(0..QUEUED).await?;
    publisher.finish().await?;
    for n in 0..QUEUED {
        assert_eq!(consumer.event().await?.payload, payload(n));
    }
    consumer.finish().await
}

/// Checks that an exit without an agent ends, and that only a process with queued events gives up on them. The C
/// driver also has a forked child, which must not.
pub(super) fn check_exit_without_agent(driver: Driver<'_>) -> Result<()> {
    let empty = tempfile::tempdir()?;
    let games = empty.path().display().to_string();
    block_on(async {
        for queued in [0, 1] {
            let mut publisher = Game::start(driver, ("CAIRN_GAMES", &games), &["exit"])?;
            publisher.send(0..queued).await?;
            let output = publisher.child.wait_with_output().await?;
            let errors = String::from_utf8_lossy(&output.stderr);
            ensure!(output.status.success(), "{}: {errors}", output.status);
            assert_eq!(errors.matches("the agent has not confirmed").count(), queued, "{errors}");
        }
        Ok(())
    })
}

/// Checks that a game that knows only the games directory can start before its agent and follow it to a new
/// port. Then runs [`frozen`] and [`sidecar`]. Wrappers of the C library share this logic with the Rust SDK.
pub(super) fn check_discovery(driver: Driver<'_>) -> Result<()> {
    block_on(async {
        let mut cluster = Cluster::embedded().await?;
        let games = cluster.path("games").display().to_string();
        let mut consumer = Game::start(driver, ("CAIRN_GAMES", &games), &["consume", "game", "1"])?;
        cluster.add_agent(&[PROD], &["--games", &games]).await?;
        assert_eq!(consumer.line().await?, "subscribed true");
        cluster.agents[0].kill().await?;
        cluster.launch(0).await?;
        let mut publisher = Game::start(driver, ("CAIRN_GAMES", &games), &["publish"])?;
        publisher.send(0..1).await?;
        publisher.finish().await?;
        assert_eq!(consumer.event().await?.payload, payload(0));
        consumer.finish().await?;
        frozen::check(driver, &mut cluster, &games).await?;
        sidecar::check(driver, &mut cluster, &games).await
    })
}

/// Checks a C library wrapper's fields and status codes, which [`check`] does not cover, then runs [`check`].
pub(super) fn check_wrapper(project: &Project, driver: Driver<'_>) -> Result<()> {
    let (state, channel) =
        (project.ready_field("/nodes/0/state")?, project.ready_field("/channel")?);
    let mut reader = cairn_sdk::Reader::open(state.as_ref(), channel)?;
    let backend = reader.evaluator()?.backend();
    let expected = [
        &format!("event dräche {channel} [1] raid {} pending 1", u64::MAX),
        "failed 2 unknown-channel",
        "problem unknown-channel",
        "statuses 2 6 7",
        &format!("backend {} ({})", backend.name(), backend.reason().unwrap_or_default()),
    ];
    let output = run(driver()?.args(["fields", state, channel]).env("LC_ALL", "C.UTF-8"))?;
    assert_eq!(output.lines().collect::<Vec<_>>(), expected);
    check(driver)
}

#[test]
fn rust_delivers_exactly_once() -> Result<()> {
    let driver = || Ok(Command::new(env!("CARGO_BIN_EXE_events-in-rust")));
    check(&driver)?;
    check_discovery(&driver)
}

#[test]
fn c_delivers_exactly_once() -> Result<()> {
    let folder = tempfile::tempdir()?;
    let (folder, workspace) = (folder.path(), Path::new(WORKSPACE));
    let library = cairn_harness::artifacts::c_library("so")?;
    std::os::unix::fs::symlink(library, folder.join("libcairn.so"))?;
    let mut compile = Command::new(std::env::var_os("CC").unwrap_or_else(|| "cc".into()));
    compile.current_dir(folder).args(["-std=c99", "-Wall", "-Wextra", "-Wpedantic", "-Werror"]);
    compile.arg(workspace.join("tests/tests/it/languages/events.c"));
    compile.arg("-I").arg(workspace.join("sdk/c/include"));
    run(compile.args(["-L.", "-lcairn", "-o", "events"]))?;
    let driver = || {
        let mut driver = Command::new(folder.join("events"));
        driver.env("LD_LIBRARY_PATH", folder);
        Ok(driver)
    };
    check(&driver)?;
    check_exit_without_agent(&driver)
}

#[test]
fn rust_example_matches_doctest() -> Result<()> {
    let (_, example) =
        blocks(MANUAL).into_iter().find(|(info, _)| info == "rust").context("no example")?;
    let source = std::fs::read_to_string(Path::new(WORKSPACE).join("sdk/src/events/mod.rs"))?;
    ensure!(source.replace("//! ", "").contains(&example));
    Ok(())
}
