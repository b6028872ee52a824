//! Benchmarks the cost of a long event history: a controller's restart, and a new sidecar with a small log.
//!
//! A sidecar publishes a million events of 200 bytes, so each has a key. `CAIRN_RIVAL` names an earlier release,
//! which is measured first on the same state. Then this version fills the log to its default limit.
#![allow(clippy::disallowed_methods, reason = "a bench reads the real clock")]

mod common;

use std::ops::Range;
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, ensure};
use cairn_harness::eventually;
use cairn_harness::http::{self, Connection, Endpoint};
use cairn_tests::agent::Agent;
use cairn_tests::cpu::cpu_nanos;
use cairn_tests::fleet::{CHANNEL, Fleet, Node, Role, small_rules};
use rand::rngs::StdRng;
use rand::{RngExt as _, SeedableRng as _};
use serde_json::Value;

const EVENTS_FEW: u64 = 100_000;
const EVENTS: u64 = 1_000_000;
/// More than a log of the default size holds.
const EVENTS_FULL: u64 = 4_200_000;
const MIB: f64 = 1_048_576.0;
const BATCH: u64 = 125;
const CONTROLLER: usize = 0;
/// Longer than the ten seconds in which every node keeps an event.
const AGE: Duration = Duration::from_secs(11);
const SMALL_LOG: [&str; 3] = ["--ephemeral", "CAIRN_EVENT_LOG=1MiB", "CAIRN_KEEP_EVENTS=1m"];

/// The label and the budget of each result of [`measure`].
const ROWS: [(&str, &str, &str); 7] = [
    ("restart of a controller", "s", " | 3.9 s"),
    ("restart of a controller, peak memory", "MiB", ""),
    ("new sidecar with a log of 1 MiB, download", "MB", " | 40 MB"),
    ("new sidecar with a log of 1 MiB, CPU", "s", " | 2.2 s"),
    ("new sidecar with a log of 1 MiB, first event", "s", ""),
    ("new sidecar with a log of 1 MiB, anonymous memory", "MB", " | 24 MB"),
    ("new sidecar with a log of 1 MiB, disk", "MB", ""),
];

#[tokio::main(flavor = "current_thread")]
async fn main() -> Result<()> {
    let (ours, rival) = (common::under_test(), std::env::var_os("CAIRN_RIVAL").map(PathBuf::from));
    let builder = Fleet::builder(rival.as_ref().unwrap_or(&ours)).settings(&["RUST_LOG=warn"]);
    let mut fleet = builder.quiet().start(1).await?;
    fleet.deploy(&write_rules(&fleet)?, "1.0.0").await?;
    let empty_ms = first_evaluation_ms(&mut fleet, &ours).await?;
    let empty_kill_ms = missed_kill_ms(&mut fleet, &ours).await?;
    restart(&mut fleet, rival.as_ref().unwrap_or(&ours)).await?;
    publish(&mut fleet, rival.as_ref().unwrap_or(&ours), 0..EVENTS_FEW).await?;
    let [.., few_megabytes, _] = measure(&mut fleet, &ours).await?;
    publish(&mut fleet, rival.as_ref().unwrap_or(&ours), EVENTS_FEW..EVENTS).await?;
    let mut baseline = None;
    if let Some(rival) = &rival {
        baseline = Some((common::name_of(rival), measure(&mut fleet, rival).await?));
    }
    let results = measure(&mut fleet, &ours).await?;
    for (row, (label, unit, budget)) in ROWS.into_iter().enumerate() {
        print!("figure: a million events: {label} | {:.1} {unit}", results[row]);
        if let Some((name, theirs)) = &baseline {
            print!(" | {name} = {:.1} {unit} ({:.2}×)", theirs[row], theirs[row] / results[row]);
        }
        println!("{budget}");
    }
    let [.., megabytes, _] = results;
    println!(
        "figure: a million events: new sidecar's anonymous memory against 100,000 events | {:.2}× of {few_megabytes:.1} MB | 1.5×",
        megabytes / few_megabytes
    );

    let full_ms = first_evaluation_ms(&mut fleet, &ours).await?;
    println!(
        "figure: a million events: first evaluation after a restart | {full_ms:.0} ms, {:.2}× of an empty agent's | 2×",
        full_ms / empty_ms
    );
    let kill_ms = missed_kill_ms(&mut fleet, &ours).await?;
    println!(
        "figure: a million events: a missed kill after a restart | {kill_ms:.0} ms, {:.2}× of an empty agent's | 2×",
        kill_ms / empty_kill_ms
    );

    publish(&mut fleet, &ours, EVENTS..EVENTS_FULL).await?;
    let running = memory_bytes(&fleet, CONTROLLER, "RssAnon:")? / MIB;
    println!(
        "figure: a full log and all keys: a controller's anonymous memory | {running:.0} MiB | 128 MiB"
    );
    let (seconds, peak) = restart(&mut fleet, &ours).await?;
    print!(
        "figure: a full log and all keys: restart of a controller | {seconds:.1} s, peak {peak:.0} MiB"
    );
    if let Some(rival) = &rival {
        let (name, (theirs, peak)) = (common::name_of(rival), restart(&mut fleet, rival).await?);
        print!(" | {name} = {theirs:.1} s ({:.2}×), peak {peak:.0} MiB", theirs / seconds);
    }
    println!();
    Ok(())
}

/// Writes a rule set without timers, whose events would be counted too.
fn write_rules(fleet: &Fleet) -> Result<PathBuf> {
    let text = std::fs::read_to_string(small_rules().join("bosses.rules.hcl"))?;
    let folder = fleet.path("rules");
    std::fs::create_dir(&folder)?;
    std::fs::write(
        folder.join("bosses.rules.hcl"),
        text.split("timer ").next().unwrap_or_default(),
    )?;
    Ok(folder)
}

/// Returns the time from the controller's start to its first evaluation, as the best of three restarts.
async fn first_evaluation_ms(fleet: &mut Fleet, binary: &Path) -> Result<f64> {
    let (controller, mut best) = (&mut fleet.agents[CONTROLLER], f64::MAX);
    controller.set_binary(binary.to_owned());
    for _ in 0..3 {
        controller.stop().await?;
        best = best.min(start_until(controller, |_| true).await?);
    }
    Ok(best)
}

/// Returns the time from the controller's start until it applies a kill or an unkill that only a peer has, as the best
/// of four restarts.
async fn missed_kill_ms(fleet: &mut Fleet, binary: &Path) -> Result<f64> {
    let (peer, mut best) = (start_sidecar(fleet, binary).await?, f64::MAX);
    fleet.await_version(peer, CHANNEL, "1.0.0").await?;
    let seeds = vec![fleet.agents[peer].gossip()];
    fleet.agents[CONTROLLER].set_seeds(seeds);
    for command in ["kill", "unkill"].repeat(2) {
        fleet.agents[CONTROLLER].stop().await?;
        fleet.cli(peer)?.ok(&format!("{command} reward --reason bench")).await?;
        let is_applied =
            |answer: &Value| (answer["results"][0]["off"][0] == "reward") == (command == "kill");
        best = best.min(start_until(&mut fleet.agents[CONTROLLER], is_applied).await?);
        eventually(async || {
            ensure!(fleet.status(peer).await?["members"][0]["alive"] == true);
            Ok(())
        })
        .await?;
    }
    fleet.agents[CONTROLLER].set_seeds(Vec::new());
    fleet.agents[peer].kill().await?;
    Ok(best)
}

/// Starts an agent, and returns the milliseconds until an evaluation gives the expected answer.
async fn start_until(agent: &mut Agent, is_expected: impl Fn(&Value) -> bool) -> Result<f64> {
    const BODY: &str = r#"{"requests":[{"trigger":"kill","context":{"level":5}}]}"#;
    // The agent lists its new port there.
    let listing = agent.state().join("live/api");
    std::fs::write(&listing, "")?;
    let started = Instant::now();
    let evaluated = async {
        let evaluate = async || {
            let api: Endpoint = std::fs::read_to_string(&listing)?.trim().parse()?;
            http::send(api, "POST", "/v1/evaluate", &[], BODY).await?.ok()
        };
        while !evaluate().await.is_ok_and(|answer| is_expected(&answer)) {
            tokio::time::sleep(Duration::from_millis(1)).await;
        }
        Ok(started.elapsed())
    };
    Ok(tokio::try_join!(agent.start(), evaluated)?.1.as_secs_f64() * 1e3)
}

/// Starts a sidecar, and returns its number.
async fn start_sidecar(fleet: &mut Fleet, binary: &Path) -> Result<usize> {
    let sidecar =
        fleet.prepare(Node::new(Role::SeedsOnly, &[CHANNEL]).settings(&SMALL_LOG)).await?;
    let seeds = vec![fleet.agents[CONTROLLER].gossip()];
    fleet.agents[sidecar].set_seeds(seeds);
    fleet.agents[sidecar].set_binary(binary.to_owned());
    fleet.agents[sidecar].start().await?;
    Ok(sidecar)
}

/// Returns an event. The first has a key of its own, as has every second one beyond the first million.
fn event(number: u64, payload: &str) -> String {
    let has_key = number == 0 || number >= EVENTS && number.is_multiple_of(2);
    let key = has_key.then(|| format!(r#","key":{{"scope":"drop","n":{number}}}"#));
    format!(r#"{{"topic":"loot","payload":"{payload}"{}}}"#, key.unwrap_or_default())
}

async fn publish(fleet: &mut Fleet, binary: &Path, numbers: Range<u64>) -> Result<()> {
    let sidecar = start_sidecar(fleet, binary).await?;
    // No payload repeats within a frame, whose compression would shrink it.
    let mut rng = StdRng::seed_from_u64(1);
    let letters = (0..1 << 20).map(|_| char::from(rng.random_range(b'a'..=b'p')));
    let (letters, mut connection) =
        (String::from_iter(letters), Connection::new(fleet.api(sidecar)?));
    let payload = |number: u64| &letters[number as usize % 5_000 * 200..][..200];
    for first in numbers.step_by(BATCH as usize) {
        let events = (first..first + BATCH).map(|number| event(number, payload(number)));
        let body = format!(r#"{{"events":[{}]}}"#, Vec::from_iter(events).join(","));
        // A sidecar that has just started may not know its controller yet.
        eventually(async || {
            let response = connection.send("POST", "/v1/events/batch", &[], body.clone()).await?;
            ensure!(response.status < 300, "{}", response.text());
            Ok(())
        })
        .await?;
    }
    fleet.agents[sidecar].kill().await
}

/// Returns the results in the order of [`ROWS`].
async fn measure(fleet: &mut Fleet, binary: &Path) -> Result<[f64; 7]> {
    let (restart_seconds, memory) = restart(fleet, binary).await?;
    // The controller waits for its former peers before it supplies a join point.
    eventually(async || fleet.get(CONTROLLER, "/v1/events?consumer=probe").await).await?;
    tokio::time::sleep(AGE).await;

    let (sent_before, started) = (sent_bytes(fleet).await?, Instant::now());
    let sidecar = start_sidecar(fleet, binary).await?;
    fleet.get(sidecar, "/v1/events?consumer=game").await?;
    for event in [&event(0, "again"), r#"{"topic":"new","payload":1}"#] {
        fleet.agents[CONTROLLER].post("/v1/events", event).await?;
    }
    let first = eventually(async || {
        let page = fleet.get(sidecar, "/v1/events?consumer=game&wait=20s").await?;
        page["events"].get(0).cloned().context("no event yet")
    });
    ensure!(first.await?["topic"] == "new", "the sidecar lacks a key of the history");
    let first_seconds = started.elapsed().as_secs_f64();
    let cpu = cpu_nanos(fleet.agents[sidecar].process().context("the sidecar has ended")?)? / 1e9;
    let megabytes = (sent_bytes(fleet).await? - sent_before) / 1e6;
    let anonymous = memory_bytes(fleet, sidecar, "RssAnon:")? / 1e6;
    let disk = open_file_bytes(&fleet.agents[sidecar])? / 1e6;
    fleet.agents[sidecar].kill().await?;
    Ok([restart_seconds, memory, megabytes, cpu, first_seconds, anonymous, disk])
}

/// Returns the seconds that the controller needs to start again, and its peak memory in MiB, with its binary.
async fn restart(fleet: &mut Fleet, binary: &Path) -> Result<(f64, f64)> {
    let controller = &mut fleet.agents[CONTROLLER];
    controller.stop().await?;
    controller.set_binary(binary.to_owned());
    let started = Instant::now();
    controller.start().await?;
    Ok((started.elapsed().as_secs_f64(), memory_bytes(fleet, CONTROLLER, "VmHWM:")? / MIB))
}

/// Returns a field of an agent's process status.
fn memory_bytes(fleet: &Fleet, agent: usize, field: &str) -> Result<f64> {
    let process = fleet.agents[agent].process().context("the agent has ended")?;
    let status = std::fs::read_to_string(format!("/proc/{process}/status"))?;
    let line = status.lines().find_map(|line| line.strip_prefix(field)).context("no such field")?;
    Ok(line.trim().trim_end_matches(" kB").parse::<f64>()? * 1024.0)
}

/// Returns the disk space of an agent's open files. They include its swap file, which has no name.
fn open_file_bytes(agent: &Agent) -> Result<f64> {
    let process = agent.process().context("the agent has ended")?;
    let files = std::fs::read_dir(format!("/proc/{process}/fd"))?;
    let blocks = files.filter_map(|file| Some(std::fs::metadata(file.ok()?.path()).ok()?.blocks()));
    Ok(blocks.sum::<u64>() as f64 * 512.0)
}

async fn sent_bytes(fleet: &Fleet) -> Result<f64> {
    let metrics = http::send(fleet.api(CONTROLLER)?, "GET", "/metrics", &[], "").await?.text();
    let samples = metrics.lines().filter(|line| line.starts_with("cairn_gossip_sent_bytes_total"));
    Ok(samples.filter_map(|line| line.rsplit(' ').next()?.parse::<f64>().ok()).sum())
}
