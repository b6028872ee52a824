//! Three controllers and their agents, with a past of releases and events, and a consumer and a reader of versions at
//! each node.

use std::path::Path;
use std::time::{Duration, Instant};

use anyhow::{Context, Result};
use cairn_harness::http::Connection;
use cairn_harness::signal::{self, Signal};
use cairn_harness::{Cli, eventually_within};
use cairn_tests::agent::Agent;
use cairn_tests::cpu::cpu_nanos;
use cairn_tests::fleet::{CHANNEL, Fleet, Node, Role, memory_directory};
use cairn_tests::reader::read_versions;
use cairn_tests::rules::Rules;
use tokio::io::{AsyncBufReadExt as _, AsyncWriteExt as _, BufReader};
use tokio::net::UnixStream;
use tokio::sync::mpsc;

use crate::common::machine::Machine;
use crate::common::messages::{Messages, Publisher, listen};

/// The version that is live after the start.
const FIRST_VERSION: &str = "1.0.0";
const CONTROLLERS: usize = 3;
/// More releases than a node retains.
const PAST_RELEASES: usize = 20;
/// Batches of 200 events.
const PAST_BATCHES: usize = 100;
/// Generous enough that only a bug exceeds it.
const TIMEOUT: Duration = Duration::from_secs(120);

/// Runs operator commands, and times their effect on each node.
pub(crate) struct Releases {
    operator: Cli,
    /// The rules of the first release.
    rules: Rules,
    /// Activations: node, version and time.
    activations: mpsc::UnboundedReceiver<(usize, String, Instant)>,
    /// The process id of each node.
    processes: Vec<u32>,
    live: String,
    /// The target of a rollback.
    previous: String,
    /// The CPU time that the last command had used when the first node served its version.
    pub(crate) lead_cpu: Duration,
}

/// Starts `count` nodes and an etcd, and releases the example.
pub(crate) async fn start(binary: &Path, count: usize) -> Result<(Machine, Messages, Releases)> {
    let mut machine = Machine::new()?;
    let builder = Fleet::builder(binary).external_etcd(&["--etcd", &machine.start_etcd()?]);
    let builder = builder.directory(memory_directory("cairn-spread")?).settings(&["RUST_LOG=off"]);
    let mut fleet = builder.quiet().build().await?;

    let (sender, deliveries) = mpsc::unbounded_channel();
    let (live_tx, activations) = mpsc::unbounded_channel();
    for number in 0..count {
        let role = if number < CONTROLLERS { Role::Controller } else { Role::SeedsOnly };
        let node = Node::new(role, &[CHANNEL]).unlabelled();
        fleet.prepare(node.on_host(machine.on_fleet(), ([127, 0, 0, 1], 0))).await?;
        fleet.launch_all().await?;
        machine.add_node(fleet.agents[number].process().context("a node has ended")?);
        let socket = fleet.agents[number].socket();
        let live_tx = live_tx.clone();
        let reader = read_versions(socket.into(), move |served| {
            Ok(live_tx.send((number, served.version, Instant::now()))?)
        });
        tokio::spawn(reader);
    }
    let rules = Rules::idle(machine.directory().join("rules"))?.without_content()?;
    let mut releases = Releases {
        operator: fleet.cli(0)?,
        rules,
        activations,
        processes: fleet.agents.iter().filter_map(Agent::process).collect(),
        live: String::new(),
        previous: String::new(),
        lead_cpu: Duration::ZERO,
    };
    releases.release_past().await?;
    let mut connection = Connection::new(fleet.agents[CONTROLLERS].socket());
    let events = vec![serde_json::json!({"topic": "past", "payload": "x".repeat(200)}); 200];
    let batch = serde_json::json!({"events": events}).to_string();
    for _ in 0..PAST_BATCHES {
        connection.send("POST", "/v1/events/batch", &[], batch.clone()).await?.ok()?;
    }
    for agent in &fleet.agents {
        let (stream, sender) = (subscribe(&agent.socket()).await?, sender.clone());
        tokio::spawn(listen(stream, move |message| Ok(sender.send(message)?)));
    }
    machine.keep(fleet);
    let messages = Messages { publisher: Publisher::Agent(connection), deliveries, nodes: count };
    Ok((machine, messages, releases))
}

impl Releases {
    /// Makes the past releases as soon as the coordinator is available, and then that of [`FIRST_VERSION`].
    async fn release_past(&mut self) -> Result<()> {
        for number in 0..PAST_RELEASES {
            let (rules, version) = (self.rules.with_weight(100 + number)?, format!("0.9.{number}"));
            eventually_within(TIMEOUT, async || self.publish_as(&rules, &version).await).await?;
            self.roll_out(&version).await?;
        }
        self.publish_as(&self.rules, FIRST_VERSION).await?;
        self.roll_out(FIRST_VERSION).await?;
        Ok(())
    }

    /// Publishes the rules with another weight in one table.
    pub(crate) async fn publish(&self, round: usize) -> Result<Duration> {
        let rules = self.rules.with_weight(400 + round)?;
        let started = Instant::now();
        self.publish_as(&rules, &Releases::version(round)).await?;
        Ok(started.elapsed())
    }

    async fn publish_as(&self, rules: &Rules, version: &str) -> Result<()> {
        let folder = rules.folder().to_str().context("a path")?;
        self.operator.ok(&["publish", folder, "--version", version]).await?;
        Ok(())
    }

    pub(crate) fn version(round: usize) -> String {
        format!("1.0.{round}")
    }

    /// Makes a version live; the time runs from the command's start to the last agent's swap.
    pub(crate) async fn roll_out(&mut self, version: &str) -> Result<Duration> {
        self.time_activation(&["rollout", version], version, &[]).await
    }

    /// Times `cairn rollout` until it exits, for the change that is costliest to summarize: a weight on which
    /// several loot tables with pity depend.
    pub(crate) async fn roll_out_nested(&mut self, round: usize) -> Result<Duration> {
        let topaz = |weight: usize| format!("\"topaz\"    {{ weight = {weight} }}");
        let (file, version) = ("loot/common.rules.hcl", format!("2.0.{round}"));
        self.rules.replace((file, &topaz(399 + round)), &topaz(400 + round))?;
        self.publish_as(&self.rules, &version).await?;
        let started = Instant::now();
        self.roll_out(&version).await?;
        Ok(started.elapsed())
    }

    /// Rolls back the last release, just after the `lost` nodes have frozen. To their peers that looks like a power
    /// cut. They resume once all others serve the version, and so the command succeeds.
    pub(crate) async fn roll_back(&mut self, lost: &[usize]) -> Result<Duration> {
        self.time_activation(&["rollback"], &self.previous.clone(), lost).await
    }

    async fn time_activation(
        &mut self,
        subcommand: &[&str],
        version: &str,
        lost: &[usize],
    ) -> Result<Duration> {
        self.previous = std::mem::replace(&mut self.live, version.to_owned());
        let processes = &self.processes;
        let signal_lost =
            |signal| lost.iter().try_for_each(|node| signal::send(processes[*node], signal));
        signal_lost(Signal::STOP)?;
        while self.activations.try_recv().is_ok() {}
        // The first version takes long: fifty agents compile it on the processors of one machine.
        let options = ["--channel", CHANNEL, "--reason", "bench", "--timeout", "2m"];
        let command = [subcommand, &options].concat();
        let started = Instant::now();
        let command = self.operator.spawn(&command)?;
        let (process, command) = (command.id(), command.exits(0));
        let everywhere = async {
            let mut missing =
                Vec::from_iter((0..processes.len()).map(|node| !lost.contains(&node)));
            let mut last = started;
            while missing.contains(&true) {
                let (node, served, at) = self.activations.recv().await.context("a reader ended")?;
                if served == version {
                    if last == started {
                        self.lead_cpu = Duration::from_nanos(cpu_nanos(process)? as u64);
                    }
                    missing[node] = false;
                    last = at;
                }
            }
            signal_lost(Signal::CONT)?;
            Ok(last - started)
        };
        let both = async { tokio::try_join!(command, everywhere) };
        let both = tokio::time::timeout(TIMEOUT, both).await;
        let (_, elapsed) = both.with_context(|| format!("{version} is not live everywhere"))??;
        Ok(elapsed)
    }
}

/// Opens an agent's event stream.
async fn subscribe(socket: &Path) -> Result<BufReader<UnixStream>> {
    let mut stream = UnixStream::connect(socket).await?;
    let request = "GET /v1/events?consumer=bench&topics=bench HTTP/1.1\r\nHost: localhost\r\nAccept: text/event-stream\r\n\r\n";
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
