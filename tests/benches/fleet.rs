//! Benchmarks of whole fleets on the example rule set: sizes, compile time, the time of one delta
//! and of a rollback to 5 and to 50 agents, the memory of one agent, simulated node-hours.
//!
//! `cargo xtask bench fleet`. All agents of one fleet share this process, this machine's two cores and one
//! disk (tmpfs if available; the output shows which). A result for 50 agents is therefore 50 times the work
//! of a real node on the cores of one.
//!
//! Only agent 0 talks to the coordinator; the others learn only through gossip.
#![allow(clippy::disallowed_methods, reason = "a bench reads the real clock")]

use std::path::Path;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail};
use cairn_agent::agent::{self, AgentConfig, AgentHandle};
use cairn_coordinator::embedded::Embedded;
use cairn_gossip::directive::DIRECTIVE_FORMAT;
use cairn_gossip::{BundleRef, Directive};
use cairn_merkle::Digest;
use cairn_ruleset::emit::{self, Built};
use cairn_ruleset::envelope::Envelope;
use cairn_ruleset::key::SecretKey;
use cairn_ruleset::lang::{self, Source};
use cairn_ruleset::manifest::{FragmentKind, Provenance};
use cairn_ruleset::trust::Role;
use cairn_runtime::stage::Compile;
use cairn_tests::fleet::example;
use cairn_trust::{directory, identity};
use tempfile::TempDir;

const CHANNEL: &str = "treasure_hunt/bench";
/// Deltas, and rollbacks, per fleet.
const ROUNDS: usize = 15;
const ACTIVE_TIMEOUT: Duration = Duration::from_secs(60);

fn main() -> Result<()> {
    let mut sources = cairn_sources::read(&example())?;
    // This benchmark covers rules only; `large.rs` measures content.
    sources.retain(|source| source.name != "content.rules.hcl");
    bench_sizes(&sources)?;
    let runtime =
        tokio::runtime::Builder::new_multi_thread().worker_threads(2).enable_all().build()?;
    runtime.block_on(bench_fleet(5, &sources))?;
    runtime.block_on(bench_fleet(50, &sources))?;
    runtime.block_on(bench_memory())?;
    bench_simulation();
    Ok(())
}

fn build(sources: &[Source], version: &str) -> Result<Built> {
    let program = lang::check(sources).program.context("the example has errors")?;
    Ok(emit::bundle(&program, version, Provenance::default())?)
}

fn bench_sizes(sources: &[Source]) -> Result<()> {
    let mut times = Vec::new();
    for _ in 0..15 {
        let started = Instant::now();
        build(sources, "1.0.0")?;
        times.push(started.elapsed());
    }
    let built = build(sources, "1.0.0")?;
    let totals = |code: bool| {
        let entries =
            built.manifest.fragments.iter().filter(|f| (f.kind == FragmentKind::Code) == code);
        entries.fold((0_usize, 0_u64), |(n, bytes), f| (n + 1, bytes + u64::from(f.length_bytes)))
    };
    let image = cairn_ruleset::image::build(&built.manifest, &|digest: &Digest| {
        built.blobs.get(digest).cloned()
    })?;
    let source_bytes: usize = sources.iter().map(|source| source.text.len()).sum();
    println!("example: {} files, {source_bytes} source bytes", sources.len());
    println!("figure: the example compiled to a bundle | {}", summarize(&mut times));
    println!("code fragments: {} totaling {} bytes", totals(true).0, totals(true).1);
    println!("data fragments: {} totaling {} bytes", totals(false).0, totals(false).1);
    println!("image: {} bytes", image.len());
    Ok(())
}

/// Formats the minimum, median and maximum.
fn summarize(times: &mut [Duration]) -> String {
    times.sort();
    let at = |index: usize| times.get(index).map_or(0.0, |time| time.as_secs_f64() * 1e3);
    format!(
        "min {:.1} ms, p50 {:.1} ms, max {:.1} ms",
        at(0),
        at(times.len() / 2),
        at(times.len() - 1)
    )
}

/// A fleet in this process.
struct Agents {
    handles: Vec<AgentHandle>,
    publisher: SecretKey,
    operator: SecretKey,
    _directory: TempDir,
}

async fn start(count: usize) -> Result<Agents> {
    let memory_disk = Path::new("/dev/shm");
    let parent = if memory_disk.is_dir() { memory_disk.to_owned() } else { std::env::temp_dir() };
    let directory = tempfile::Builder::new().prefix("cairn-bench").tempdir_in(&parent)?;
    println!("\n{count} agents, state in {}", parent.display());
    let keys = directory.path().join("keys");
    let trust = directory::create(&keys)?;
    let mut handles: Vec<AgentHandle> = Vec::new();
    for index in 0..count {
        let coordinator = Embedded::in_memory();
        let name = format!("node-{index}");
        let state = directory.path().join(&name);
        let channels = vec![CHANNEL.to_owned()];
        let mut config = AgentConfig::new(state, name, trust.clone(), coordinator, channels);
        config.seeds = handles.iter().take(3).map(|peer| peer.gossip_addr().into()).collect();
        config.code_cache = Some(directory.path().join("code"));
        config.compile = Compile::InProcess;
        handles.push(agent::start(config).await?);
    }
    let publisher = directory::secret(&keys, Role::Publisher)?;
    let operator = directory::secret(&keys, Role::Operator)?;
    Ok(Agents { handles, publisher, operator, _directory: directory })
}

impl Agents {
    async fn publish(&self, built: Built) -> Result<BundleRef> {
        let envelope = Envelope::seal(&built.manifest, &[&self.publisher])?;
        let head = identity::seal_head(&envelope, &built.manifest, 1, &self.publisher);
        let blobs = built.blobs.into_values().collect();
        self.handles[0].add_bundle(head.clone(), envelope.encode(), blobs).await?;
        Ok(head.bundle)
    }

    /// Makes `target` live; the time runs from the proposal to the last agent's swap.
    async fn activate(&self, target: &BundleRef) -> Result<Vec<Duration>> {
        let first = &self.handles[0];
        let record = first.channel_record(CHANNEL).await?;
        let (generation, previous) = match &record {
            Some(record) => {
                let newest = record.chain.first().context("an empty chain")?;
                let directive = Directive::decode(&newest.body)?;
                (directive.generation, Some(newest.digest()))
            }
            None => (0, None),
        };
        let directive = Directive {
            format: DIRECTIVE_FORMAT,
            channel: CHANNEL.to_owned(),
            generation: generation + 1,
            target: target.clone(),
            rollout: None,
            freeze: false,
            previous,
            break_glass: false,
            actor: "bench".to_owned(),
            writer: "bench".to_owned(),
            reason: "bench".to_owned(),
            time_ms: 1,
            prior: record.map_or(Vec::new(), |record| record.prior_versions(&target.digest)),
            quarantined: Vec::new(),
            plan: None,
            delegation: None,
            deleted: false,
            lineage: Default::default(),
            is_on_stall_optional: false,
        };
        let signed = identity::sign_directive(&directive, &self.operator)?;
        let waits: Vec<_> = self
            .handles
            .iter()
            .map(|handle| tokio::spawn(wait_until_active(handle.clone(), generation + 1)))
            .collect();
        let started = Instant::now();
        first.propose(signed, generation).await?;
        let mut times = Vec::new();
        for wait in waits {
            times.push(wait.await??.duration_since(started));
        }
        Ok(times)
    }
}

async fn wait_until_active(handle: AgentHandle, generation: u64) -> Result<Instant> {
    let mut changes = handle.live_changes();
    let wait = async {
        loop {
            changes.mark_unchanged();
            if handle.live(CHANNEL).is_some_and(|live| live.generation() >= generation) {
                return Ok(Instant::now());
            }
            changes.changed().await?;
        }
    };
    match tokio::time::timeout(ACTIVE_TIMEOUT, wait).await {
        Ok(at) => at,
        Err(_) => {
            bail!("{} is not at generation {generation} after {ACTIVE_TIMEOUT:?}", handle.name())
        }
    }
}

async fn bench_fleet(count: usize, sources: &[Source]) -> Result<()> {
    let agents = start(count).await?;
    let first = agents.publish(build(sources, "1.0.0")?).await?;
    let mut times = agents.activate(&first).await?;
    println!("first version, everything to stage: {}", summarize(&mut times));

    let mut last = Vec::new();
    let mut all = Vec::new();
    let mut rollbacks = Vec::new();
    let mut previous = first;
    for round in 1..=ROUNDS {
        let edited = with_changed_weight(sources, round)?;
        let next = agents.publish(build(&edited, &format!("1.0.{round}"))?).await?;
        let mut times = agents.activate(&next).await?;
        times.sort();
        last.extend(times.last());
        all.extend(times);
        let mut times = agents.activate(&previous).await?;
        times.sort();
        rollbacks.extend(times.last());
        previous = next;
    }
    println!("delta (one loot weight), each agent: {}", summarize(&mut all));
    println!("figure: one changed weight live on {count} agents | {}", summarize(&mut last));
    println!("figure: rollback on {count} agents | {}", summarize(&mut rollbacks));
    for handle in agents.handles {
        handle.shutdown().await;
    }
    Ok(())
}

fn with_changed_weight(sources: &[Source], round: usize) -> Result<Vec<Source>> {
    let mut sources = sources.to_vec();
    for source in &mut sources {
        if let Some(at) = source.text.find("weight") {
            let digits =
                source.text[at..].find(|c: char| c.is_ascii_digit()).context("a weight")? + at;
            let end =
                source.text[digits..].find(|c: char| !c.is_ascii_digit()).context("no end")?
                    + digits;
            let weight: usize = source.text[digits..end].parse()?;
            source.text.replace_range(digits..end, &(weight + round).to_string());
            return Ok(sources);
        }
    }
    bail!("the example has no weight")
}

/// Measures the memory of one agent process that serves the example.
async fn bench_memory() -> Result<()> {
    let builder = cairn_tests::fleet::Fleet::builder(env!("CARGO_BIN_EXE_cairn-under-test"));
    let fleet = builder.etcd(&[]).quiet().start(1).await?;
    fleet.deploy(&example(), "1.0.0").await?;
    let process = fleet.agents[0].process().context("the agent has ended")?;
    let rollup = std::fs::read_to_string(format!("/proc/{process}/smaps_rollup"))?;
    let kib = |name: &str| -> u64 {
        let lines = rollup.lines().filter(|line| line.starts_with(name));
        lines.filter_map(|line| line.split_whitespace().nth(1)?.parse::<u64>().ok()).sum()
    };
    println!(
        "\nfigure: idle agent | {:.1} MB resident, {:.1} MB private dirty | 8 MB dirty",
        kib("Rss:") as f64 / 1024.0,
        // The binary's pages are clean, and shared by all agents on a machine.
        kib("Private_Dirty:") as f64 / 1024.0
    );
    Ok(())
}

fn bench_simulation() {
    let config = cairn_chaos::sim::SimConfig::default();
    let started = Instant::now();
    let hours: f64 = (0..100).map(|seed| cairn_chaos::sim::run(seed, &config).node_hours()).sum();
    let rate = hours / started.elapsed().as_secs_f64();
    println!("\nsimulation: {rate:.0} node-hours a second on one core");
}
