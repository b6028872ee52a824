//! Benchmarks the traffic and the memory that a large version costs a fleet of 20 processes.
//!
//! `cargo xtask bench large`. One embedded controller publishes a version, and then versions with one changed
//! cell each; 19 agents fetch them. Traffic is the bytes of all gossip frames, without TLS and TCP overhead.
//! The run fails if a traffic ratio is over its budget.
//!
//! It first measures how `init` and `build` grow with a table's source, which needs GNU `time`. The argument
//! `sources` runs only that part.

use std::process::Command;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use cairn_fixtures::proxy::Proxy;
use cairn_harness::{Cli, http};
use cairn_tests::agent::Agent;
use cairn_tests::catalog::{BYTES_PER_ROW, Catalog};
use cairn_tests::fleet::{Fleet, Node, Role, memory_directory};
use cairn_tests::shutdown::run_until_signal;
use flate2::Compression;
use flate2::read::DeflateEncoder;

const BINARY: &str = env!("CARGO_BIN_EXE_cairn-under-test");
const CHANNEL: &str = "game/prod";
const AGENTS: usize = 20;
/// Row counts of the budgeted version, and of a smaller one for comparison.
const ROWS: usize = 100_000;
const FEW_ROWS: usize = 10_000;
const EDITS: usize = 3;
const SAMPLE_PERIOD: Duration = Duration::from_millis(20);
/// Budget for one changed cell, in percent of the full transfer.
const EDIT_PERCENT_MAX: f64 = 1.0;
/// Budget for the publishing node's traffic, in multiples of the compressed size.
const COPIES_MAX: f64 = 6.0;
/// Budget for the CPU time and the peak memory of ten times the rows, as a multiple.
const GROWTH_MAX: f64 = 13.0;
/// Each source's shape, file, header, and repeated text, in which `@` is a counter. The text has two rows.
const SOURCES: [[&str; 4]; 4] = [
    ["composite key", "t.csv", "class,level,hp\nstring,int,int\n", "mage,@,5\n#,,\nmonk,@,5\n"],
    ["no key", "t.csv", "item,weight\n", "item @,1.5\nitem @,1.5\n"],
    ["nested records", "t.yml", "Body:\n", "- {Id: @0, Drop: 1}\n- {Id: @1, Drop: [{Item: @}]}\n"],
    ["flat map", "t.yml", "", "name_@: Sword @\nhint_@: Deals @ damage\n"],
];

/// The bytes that one release cost.
struct Traffic {
    /// Between the command line and the controller.
    uploaded: f64,
    controller_sent: f64,
    /// Sent by all nodes, divided by the number of fetching agents.
    per_agent: f64,
}

struct Bench {
    /// Agent 0 is the controller.
    fleet: Fleet,
    /// Counts the bytes of uploads.
    api: Proxy,
    operator: Cli,
}

#[tokio::main(worker_threads = 2)]
async fn main() -> Result<()> {
    SOURCES.into_iter().try_for_each(measure_source)?;
    if std::env::args().any(|argument| argument == "sources") {
        return Ok(());
    }
    run_until_signal(async {
        measure(FEW_ROWS).await?;
        measure(ROWS).await
    })
    .await
}

fn measure_source([shape, file, header, text]: [&str; 4]) -> Result<()> {
    let costs = |rows: usize| -> Result<_> {
        let folder = tempfile::TempDir::with_prefix("game")?;
        let body: String = (1..=rows / 2).map(|n| text.replace('@', &n.to_string())).collect();
        std::fs::write(folder.path().join(file), format!("{header}{body}"))?;
        let init = cost(folder.path(), &["init", "--table", file])?;
        Ok([init, cost(folder.path(), &["build", ".", "--version", "1.0.0", "--out", "bundle"])?])
    };
    let pairs = costs(FEW_ROWS)?.into_iter().zip(costs(ROWS)?);
    for (verb, (few, (seconds, megabytes))) in ["init", "build"].into_iter().zip(pairs) {
        let (time, memory) = (seconds / few.0, megabytes / few.1);
        println!(
            "figure: `{verb}`, {shape}: {ROWS} rows against {FEW_ROWS} | {seconds:.1} s, {time:.1}×; {megabytes:.0} MB, {memory:.1}× | {GROWTH_MAX}×"
        );
    }
    Ok(())
}

/// Runs a command, and returns its CPU seconds and its peak memory in megabytes.
fn cost(folder: &std::path::Path, arguments: &[&str]) -> Result<(f64, f64)> {
    let mut time = Command::new("time");
    time.args(["-f", "%U %S %M", BINARY]).args(arguments).current_dir(folder);
    let output = time.output().context("cannot run GNU `time`")?;
    let stderr = String::from_utf8_lossy(&output.stderr);
    ensure!(output.status.success(), "{arguments:?} failed: {stderr}");
    let mut words = stderr.split_whitespace().rev();
    let mut next = || words.next().and_then(|word| word.parse::<f64>().ok()).context("no timing");
    let (kib, system, user) = (next()?, next()?, next()?);
    Ok((user + system, kib * 1024.0 / 1e6))
}

async fn measure(rows: usize) -> Result<()> {
    let name = format!("{} MB on {AGENTS} agents", rows * BYTES_PER_ROW / 1_000_000);
    let (bench, mut catalog) = (Bench::start().await?, Catalog::generate(rows));
    let content = catalog.write("game", "1.0.0", &bench.bundle())?;
    let mut encoder = DeflateEncoder::new(&content[..], Compression::default());
    let compressed = std::io::copy(&mut encoder, &mut std::io::sink())? as f64;

    let mut anonymous = [0.0; AGENTS];
    let idle = bench.memory("RssAnon:")?;
    let full = tokio::select! {
        full = bench.release("1.0.0") => full?,
        failed = bench.sample(&mut anonymous) => return failed,
    };
    let total = bench.memory("VmHWM:")?;
    let agent_max = |all: &[f64]| all[1..].iter().copied().fold(0.0, f64::max);
    println!(
        "figure: {name}: peak memory, the highest of the agents | {:.0} MB anonymous ({:.0} MB before), {:.0} MB total",
        agent_max(&anonymous),
        agent_max(&idle),
        agent_max(&total)
    );
    println!(
        "figure: {name}: peak memory of the publishing node | {:.0} MB anonymous ({:.0} MB before), {:.0} MB total",
        anonymous[0], idle[0], total[0]
    );
    if rows != ROWS {
        return Ok(());
    }

    let copies = full.controller_sent / compressed;
    println!(
        "figure: {name}: size | {:.1} MB; {:.1} MB compressed as one stream, {:.1} MB uploaded, {:.1} MB for each agent",
        content.len() as f64 / 1e6,
        compressed / 1e6,
        full.uploaded / 1e6,
        full.per_agent / 1e6
    );
    println!(
        "figure: {name}: sent by the publishing node | {copies:.1}× the compressed size | {COPIES_MAX}×"
    );
    let (mut fetched, mut uploaded) = (0.0_f64, 0.0_f64);
    for edit in 1..=EDITS {
        let version = format!("1.0.{edit}");
        catalog.edit(edit * 27_183 % rows);
        catalog.write("game", &version, &bench.bundle())?;
        let traffic = bench.release(&version).await?;
        (fetched, uploaded) = (fetched.max(traffic.per_agent), uploaded.max(traffic.uploaded));
    }
    let percent = 100.0 * fetched / full.per_agent;
    println!(
        "figure: {name}: one changed cell of {rows} rows, for each agent, worst of {EDITS} | {:.0} KB, {percent:.2} % of the full transfer | {EDIT_PERCENT_MAX} %",
        fetched / 1e3
    );
    println!(
        "figure: {name}: one changed cell, uploaded | {:.0} KB, {:.2} % of the full upload",
        uploaded / 1e3,
        100.0 * uploaded / full.uploaded
    );
    ensure!(copies <= COPIES_MAX && percent < EDIT_PERCENT_MAX, "a result is over its budget");
    Ok(())
}

impl Bench {
    async fn start() -> Result<Bench> {
        let builder = Fleet::builder(BINARY).directory(memory_directory("cairn-bench")?);
        let mut fleet = builder.quiet().build().await?;
        for number in 0..AGENTS {
            let role = if number == 0 { Role::Controller } else { Role::SeedsOnly };
            fleet.prepare(Node::new(role, &[CHANNEL]).unlabelled()).await?;
            fleet.launch_all().await?;
        }
        fleet.await_membership().await?;
        let api = Proxy::start(fleet.api(0)?, 0).await?;
        // The commands have their own timeouts.
        let operator =
            fleet.offline_cli().agent(format!("http://{}", api.address())).timeout(Duration::MAX);
        Ok(Bench { fleet, api, operator })
    }

    fn bundle(&self) -> std::path::PathBuf {
        self.fleet.path("game.bundle")
    }

    /// Publishes the bundle file, and waits until every node serves it.
    async fn release(&self, version: &str) -> Result<Traffic> {
        let (before, forwarded) = (self.sent_bytes().await?, self.api.forwarded_bytes());
        self.operator.ok(&["publish", self.bundle().to_str().context("a path in UTF-8")?]).await?;
        let uploaded = (self.api.forwarded_bytes() - forwarded) as f64;
        let options = ["--channel", CHANNEL, "--reason", "bench", "--timeout", "5m"];
        self.operator.ok(&[&["rollout", version], &options[..]].concat()).await?;
        for agent in &self.fleet.agents {
            let live = agent.get("/v1/ruleset").await?;
            ensure!(live["version"] == version, "{} serves {}", agent.name(), live["version"]);
        }
        let after = self.sent_bytes().await?;
        let all = after.iter().sum::<f64>() - before.iter().sum::<f64>();
        Ok(Traffic {
            uploaded,
            controller_sent: after[0] - before[0],
            per_agent: all / (AGENTS - 1) as f64,
        })
    }

    /// Returns the bytes that each node has sent to its peers.
    async fn sent_bytes(&self) -> Result<Vec<f64>> {
        let mut sent = Vec::new();
        for agent in &self.fleet.agents {
            let metrics = http::send(agent.api()?, "GET", "/metrics", &[], "").await?.body;
            let samples = std::str::from_utf8(&metrics)?.lines();
            let samples = samples.filter(|line| line.starts_with("cairn_gossip_sent_bytes_total"));
            let values = samples.filter_map(|line| line.rsplit(' ').next()).map(str::parse::<f64>);
            sent.push(values.sum::<Result<f64, _>>()?);
        }
        Ok(sent)
    }

    /// Returns a field of each node's `/proc/PID/status`, in megabytes.
    fn memory(&self, field: &str) -> Result<Vec<f64>> {
        let read = |agent: &Agent| {
            let id = agent.process().context("an agent has ended")?;
            let status = std::fs::read_to_string(format!("/proc/{id}/status"))?;
            let kib = status.lines().find_map(|line| line.strip_prefix(field)?.strip_suffix("kB"));
            Ok(kib.with_context(|| format!("no {field}"))?.trim().parse::<f64>()? * 1024.0 / 1e6)
        };
        self.fleet.agents.iter().map(read).collect()
    }

    /// Samples peak anonymous memory, which the kernel does not track. Returns only on error.
    async fn sample(&self, peaks: &mut [f64]) -> Result<()> {
        loop {
            for (peak, now) in peaks.iter_mut().zip(self.memory("RssAnon:")?) {
                *peak = peak.max(now);
            }
            tokio::time::sleep(SAMPLE_PERIOD).await;
        }
    }
}
