//! Fifty agents of one Cairn binary, with a consumer and a reader of versions at each.

use std::path::Path;
use std::process::Stdio;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use cairn_tests::etcd;
use cairn_tests::fleet::CHANNEL;
use cairn_tests::http::{Connection, Endpoint};
use cairn_tests::launch::launch;
use cairn_tests::operator::Operator;
use cairn_tests::reader::read_versions;
use cairn_tests::rules::Rules;
use serde_json::Value;
use tokio::io::{AsyncBufReadExt as _, AsyncWriteExt as _, BufReader};
use tokio::net::UnixStream;
use tokio::process::Command;
use tokio::sync::mpsc;

use crate::machine::Machine;
use crate::messages::{Messages, Publisher, listen};

/// The version that every way back leads to.
const FIRST: &str = "1.0.0";
/// Long enough that only a bug runs into it.
const PATIENCE: Duration = Duration::from_secs(120);
/// Between two questions to what cannot be waited for otherwise.
const ASK_AGAIN: Duration = Duration::from_millis(50);

/// What operators do with a fleet, and who sees it happen.
pub(crate) struct Releases {
    operator: Operator,
    /// As they are released first.
    rules: Rules,
    /// Who serves which version since when.
    live: mpsc::UnboundedReceiver<(usize, String, Instant)>,
    nodes: usize,
}

/// Starts `count` agents with an etcd beside them, and makes the example live.
pub(crate) async fn start(binary: &Path, count: usize) -> Result<(Machine, Messages, Releases)> {
    let mut machine = Machine::new()?;
    let at = machine.directory().to_owned();
    let keys = at.join("keys");
    let made = Command::new(binary).args(["keys", "new"]).arg(&keys).output().await?;
    ensure!(made.status.success(), "{}", String::from_utf8_lossy(&made.stderr));
    let coordinator = start_etcd(&mut machine)?;

    let (tell, arrived) = mpsc::unbounded_channel();
    let (tell_live, live) = mpsc::unbounded_channel();
    let mut seeds = Vec::<String>::new();
    for number in 0..count {
        let (ready, socket) =
            (at.join(format!("{number}.ready")), at.join(format!("{number}.sock")));
        let mut command = machine.on_fleet(binary);
        command
            .args(["agent", "--etcd", &coordinator, "--channel", CHANNEL])
            .args(["--gossip", "127.0.0.1:0", "--api", "127.0.0.1:0"])
            .args(["--name", &format!("node-{number}")])
            .arg("--state")
            .arg(at.join(number.to_string()))
            .arg("--trust")
            .arg(&keys)
            .arg("--socket")
            .arg(&socket)
            .arg("--ready-file")
            .arg(&ready)
            .env("RUST_LOG", "off")
            .stdin(Stdio::null())
            .stderr(Stdio::null());
        for seed in &seeds {
            command.args(["--seed", seed]);
        }
        machine.node(launch(&mut command, |_| ready.is_file()).await?);
        if seeds.len() < 3 {
            let ready: Value = serde_json::from_slice(&std::fs::read(&ready)?)?;
            seeds.push(ready["gossip"].as_str().context("no gossip")?.to_owned());
        }
        let stream = follow(&socket).await?;
        let tell = tell.clone();
        tokio::spawn(listen(stream, move |message| Ok(tell.send(message)?)));
        let tell_live = tell_live.clone();
        let reader = read_versions(socket.into(), move |served| {
            Ok(tell_live.send((number, served.version, Instant::now()))?)
        });
        tokio::spawn(reader);
    }
    let agent = Endpoint::Unix(at.join("0.sock"));
    let publisher = Publisher::Agent(Connection::new(agent.clone()));
    let operator = Operator { binary: binary.to_owned(), keys, agent };
    let messages = Messages { publisher, arrived, nodes: count };
    let rules = Rules::at_rest(at.join("rules"))?.without_content()?;
    let mut releases = Releases { operator, rules, live, nodes: count };
    releases.first().await?;
    Ok((machine, messages, releases))
}

/// One member on the host beside the fleet, so that what is said to it is no gossip.
fn start_etcd(machine: &mut Machine) -> Result<String> {
    let [_, beside] = machine.addresses();
    let client = format!("http://{beside}:2379");
    let log = std::fs::File::create(machine.directory().join("etcd.log"))?;
    let mut command = machine.on_beside(&etcd::program()?);
    command
        .args(["--listen-client-urls", &client, "--advertise-client-urls", &client])
        .arg("--data-dir")
        .arg(machine.directory().join("etcd"))
        .stdin(Stdio::null())
        .stdout(log.try_clone()?)
        .stderr(log);
    machine.keep(command.spawn()?);
    Ok(client)
}

impl Releases {
    /// As soon as the fleet has its coordinator.
    async fn first(&mut self) -> Result<()> {
        let began = Instant::now();
        while let Err(refused) = self.publish_as(&self.rules, FIRST).await {
            ensure!(began.elapsed() < PATIENCE, refused);
            tokio::time::sleep(ASK_AGAIN).await;
        }
        self.roll_out(FIRST).await?;
        Ok(())
    }

    /// Publishes the rules with another weight in one table.
    pub(crate) async fn publish(&self, round: usize) -> Result<Duration> {
        let rules = self.rules.with_weight(400 + round)?;
        let began = Instant::now();
        self.publish_as(&rules, &Releases::version(round)).await?;
        Ok(began.elapsed())
    }

    async fn publish_as(&self, rules: &Rules, version: &str) -> Result<()> {
        let folder = rules.folder().to_str().context("a path")?;
        self.operator.run(&["publish", folder, "--version", version]).await?;
        Ok(())
    }

    /// What a round's rules are published as.
    pub(crate) fn version(round: usize) -> String {
        format!("1.0.{round}")
    }

    /// Makes a version live; the time runs from the command's start to the last agent's swap.
    pub(crate) async fn roll_out(&mut self, version: &str) -> Result<Duration> {
        self.until_live(&["rollout", version], version).await
    }

    /// Goes back to the version before, which is the first one.
    pub(crate) async fn go_back(&mut self) -> Result<Duration> {
        self.until_live(&["rollback"], FIRST).await
    }

    async fn until_live(&mut self, verb: &[&str], version: &str) -> Result<Duration> {
        while self.live.try_recv().is_ok() {}
        // The first version takes long: fifty agents compile it on the processors of one machine.
        let options = ["--channel", CHANNEL, "--reason", "bench", "--timeout", "2m"];
        let command = [verb, &options].concat();
        let began = Instant::now();
        let command = self.operator.run(&command);
        let everywhere = async {
            let (mut missing, mut last) = (vec![true; self.nodes], began);
            while missing.contains(&true) {
                let (node, now, at) = self.live.recv().await.context("a reader ended")?;
                if now == version {
                    missing[node] = false;
                    last = at;
                }
            }
            Ok(last - began)
        };
        let both = async { tokio::try_join!(command, everywhere) };
        let both = tokio::time::timeout(PATIENCE, both).await;
        let (_, took) = both.with_context(|| format!("{version} is not live everywhere"))??;
        Ok(took)
    }
}

/// A stream of events from an agent, opened.
async fn follow(socket: &Path) -> Result<BufReader<UnixStream>> {
    let mut stream = UnixStream::connect(socket).await?;
    let request = "GET /v1/events?consumer=bench HTTP/1.1\r\nHost: localhost\r\nAccept: text/event-stream\r\n\r\n";
    stream.write_all(request.as_bytes()).await?;
    let mut stream = BufReader::new(stream);
    let mut line = String::new();
    while stream.read_line(&mut line).await? > 0 {
        if line.starts_with("event: open") {
            return Ok(stream);
        }
        line.clear();
    }
    anyhow::bail!("the stream ended")
}
