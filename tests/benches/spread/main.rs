//! Benchmarks fleet-wide propagation: 50 processes of this version alternating with 50 of another, then 50 of
//! each baseline program. The baselines run sequentially, because idle chitchat uses a whole core and would
//! distort the other timings.
//!
//! `cargo xtask bench spread [part…]`; the parts are in [`PARTS`]. `CAIRN_UNDER_TEST` names another build of
//! this version. The baselines are `CAIRN_RIVAL` (another `cairn`), `CAIRN_SERF` (the serf binary) and
//! `CAIRN_CHITCHAT` (the binary of `tests/rivals/chitchat`); each is skipped if unset. `CAIRN_NODES`
//! changes the size of the fleets. Each has its own network namespace.
//! All share this machine's CPUs, and keep their files on tmpfs if available.
#![allow(clippy::disallowed_methods, reason = "a bench reads the real clock")]

mod agents;
#[path = "../common/mod.rs"]
mod common;

use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use agents::Releases;
use anyhow::{Context, Result, ensure};
use cairn_tests::shutdown::run_until_signal;
use common::machine::{Cost, Machine};
use common::messages::Messages;
use common::table::Table;
use common::{name_of, programs, serf};
use rand::SeedableRng as _;
use rand::rngs::StdRng;
use rand::seq::IteratorRandom as _;

const NODES: usize = 50;
/// `idle`: traffic, CPU and memory of an idle fleet. `event`: latency from publish to every consumer.
/// `weight`: release and rollback of a version with one changed loot weight. `loss`: rollback just after a tenth
/// of the nodes is lost.
const PARTS: [&str; 4] = ["idle", "event", "weight", "loss"];

/// Time for startup traffic to end: the connections used for joining stay open for most of a minute. Any
/// remainder would inflate the idle cost, which is subtracted from every other result.
const SETTLE: Duration = Duration::from_secs(70);
const IDLE: Duration = Duration::from_secs(15);
/// For the part `idle` alone, so that periodic work of up to five minutes counts.
const IDLE_LONG: Duration = Duration::from_secs(300);
const IDLE_SHORT: Duration = Duration::from_secs(5);

const EVENT_BYTES: [(usize, &str); 2] = [(500, "500 B"), (16_000, "16 KB")];
/// The listeners never ack, so all rounds together must stay below an agent's limit of 256 unacked events.
const EVENT_ROUNDS: usize = 112;
const WARM_UP: usize = 10;
/// Baseline programs run fewer rounds, because theirs are much slower.
const BASELINE_ROUNDS: usize = 14;
/// Number of lost messages after which a fleet skips the remaining rounds of that size.
const LOST_MAX: usize = 3;

const WEIGHT_ROUNDS: usize = 30;
const LOSS_ROUNDS: usize = 20;
/// Wait after each command, to include the status gossip that follows it.
const COOLDOWN: Duration = Duration::from_millis(800);

/// The rows for `docs/benchmarks.md`, with their budgets.
const BUDGETS: [(&str, &str); 12] = [
    ("idle, traffic per node", "2 KB/s"),
    ("idle, private dirty memory", "8 MB"),
    ("event of 500 B, median", "25 ms"),
    ("event of 16 KB, median", "35 ms"),
    ("one changed weight, live everywhere, median", ""),
    ("rollback, live everywhere, median", ""),
    ("one changed weight, command's CPU until the first node serves", "twice a rollback's"),
    ("rollback, command's CPU until the first node serves", ""),
    ("one changed weight, published and live, traffic per node", "4 KB"),
    ("rollback, live everywhere, traffic per node", "8 KB"),
    ("rollback without a loss, slowest", ""),
    ("rollback after a tenth is lost, slowest", "twice that without a loss"),
];

struct Contender {
    /// Column in the results table.
    column: usize,
    machine: Machine,
    messages: Messages,
    /// Set only for Cairn fleets.
    releases: Option<Releases>,
    /// Resource use while idle.
    idle: Cost,
}

#[tokio::main(flavor = "current_thread")]
async fn main() -> Result<()> {
    let arguments: Vec<_> = std::env::args().skip(1).filter(|arg| arg != "--bench").collect();
    if let Some((first, clients)) = arguments.split_first()
        && first == serf::LISTENER
    {
        return serf::listen(clients).await;
    }
    let unknown = arguments.iter().find(|part| !PARTS.contains(&part.as_str()));
    ensure!(unknown.is_none(), "{unknown:?} is not one of {}", PARTS.join(", "));
    let is_selected = |part: &str| arguments.is_empty() || arguments.iter().any(|arg| arg == part);

    let nodes = std::env::var("CAIRN_NODES").map_or(Ok(NODES), |count| count.parse());
    let nodes = nodes.context("CAIRN_NODES is not a number")?;

    let table = run_until_signal(measure(nodes, is_selected)).await?;
    table.print();
    table.print_doc_rows(nodes, &BUDGETS);
    let chart = Path::new(env!("CARGO_TARGET_TMPDIR")).join("spread.svg");
    std::fs::write(&chart, table.draw())?;
    println!("\nChart: {}", chart.display());
    Ok(())
}

async fn measure(nodes: usize, is_selected: impl Fn(&str) -> bool) -> Result<Table> {
    let env_path = |variable| std::env::var_os(variable).map(PathBuf::from);
    let ours = ("this version".to_owned(), common::under_test());
    let baseline = env_path("CAIRN_RIVAL").map(|binary| (name_of(&binary), binary));
    let cairns: Vec<_> = [ours].into_iter().chain(baseline).collect();
    let others = [("serf", env_path("CAIRN_SERF")), ("chitchat", env_path("CAIRN_CHITCHAT"))];
    let others = others.into_iter().filter_map(|(name, program)| Some((name.to_owned(), program?)));
    let others: Vec<_> = others.collect();
    let mut table = Table::new(cairns.iter().chain(&others).map(|fleet| fleet.0.clone()).collect());

    let mut contenders = Vec::new();
    for (column, (name, binary)) in cairns.iter().enumerate() {
        let (machine, messages, releases) =
            agents::start(binary, nodes).await.with_context(|| name.clone())?;
        let (releases, idle) = (Some(releases), Cost::default());
        contenders.push(Contender { column, machine, messages, releases, idle });
    }
    compare(contenders, &is_selected, &mut table).await?;
    for (column, (name, program)) in (cairns.len()..).zip(others) {
        let started = match name.as_str() {
            "serf" => serf::start(&program, nodes).await,
            _ => programs::start(&program, nodes).await,
        };
        let (machine, messages) = started.context(name)?;
        let alone = Contender { column, machine, messages, releases: None, idle: Cost::default() };
        compare(vec![alone], &is_selected, &mut table).await?;
    }
    Ok(table)
}

/// Measures the fleets in alternation, and then stops them.
async fn compare(
    mut contenders: Vec<Contender>,
    is_selected: impl Fn(&str) -> bool,
    table: &mut Table,
) -> Result<()> {
    let started = Instant::now();
    let is_cairn = contenders.iter().all(|fleet| fleet.releases.is_some());
    tokio::time::sleep(if is_cairn { SETTLE } else { IDLE }).await;
    let length = match PARTS.map(&is_selected) {
        [true, false, false, false] => IDLE_LONG,
        [true, ..] => IDLE,
        _ => IDLE_SHORT,
    };
    measure_idle(&mut contenders, started, length, is_selected("idle").then_some(&mut *table))
        .await?;
    if is_selected("event") {
        let rounds = if is_cairn { EVENT_ROUNDS } else { BASELINE_ROUNDS };
        for size in EVENT_BYTES {
            measure_events(&mut contenders, started, size, rounds, table).await?;
        }
    }
    if is_selected("weight") && is_cairn {
        measure_weights(&mut contenders, started, table).await?;
    }
    if is_selected("loss") && is_cairn {
        measure_losses(&mut contenders, table).await?;
    }
    Ok(())
}

impl Contender {
    /// Records the cost above idle, per node and per operation.
    fn put_cost(&self, label: &str, cost: Cost, times: usize, table: &mut Table) {
        let (column, (bytes, cpu)) = (self.column, cost.above_idle(self.idle));
        let divisor = (self.machine.node_count() * times) as f64;
        table.put(column, &format!("{label}, traffic per node"), "KB", bytes / divisor / 1e3);
        table.put(column, &format!("{label}, CPU per node"), "ms", cpu / divisor * 1e3);
    }
}

/// Measures the idle cost of all fleets concurrently. The other parts subtract it.
async fn measure_idle(
    contenders: &mut [Contender],
    since: Instant,
    length: Duration,
    table: Option<&mut Table>,
) -> Result<()> {
    let initial = costs(contenders, since)?;
    tokio::time::sleep(length).await;
    for ((before, after), fleet) in
        initial.iter().zip(costs(contenders, since)?).zip(&mut *contenders)
    {
        fleet.idle = after.since(*before);
    }
    let Some(table) = table else { return Ok(()) };
    for fleet in contenders {
        let column = fleet.column;
        let divisor = fleet.idle.time.as_secs_f64() * fleet.machine.node_count() as f64;
        table.put(column, "idle, traffic per node", "B/s", fleet.idle.wire_bytes / divisor);
        let cpu = fleet.idle.cpu.as_secs_f64() * 1e3 / divisor;
        table.put(column, "idle, CPU per node", "ms/s", cpu);
        let memory = fleet.machine.private_dirty_bytes()? / 1e6;
        table.put(column, "idle, private dirty memory", "MB", memory);
    }
    Ok(())
}

fn costs(contenders: &[Contender], since: Instant) -> Result<Vec<Cost>> {
    contenders.iter().map(|fleet| fleet.machine.cost(since)).collect()
}

async fn measure_events(
    contenders: &mut [Contender],
    since: Instant,
    (bytes, size): (usize, &str),
    rounds: usize,
    table: &mut Table,
) -> Result<()> {
    let mut rng = StdRng::seed_from_u64(1);
    // Each fleet's latencies and number of lost messages.
    let mut seen = vec![(Vec::<Duration>::new(), 0); contenders.len()];
    let mut costs_before = costs(contenders, since)?;
    for round in 0..WARM_UP + rounds {
        if round == WARM_UP {
            costs_before = costs(contenders, since)?;
        }
        // Message numbers must be unique across sizes.
        let number = bytes * 1_000 + round;
        let fleets = contenders.iter_mut().zip(&mut seen);
        for (fleet, (times, lost)) in fleets.filter(|(_, (_, lost))| *lost < LOST_MAX) {
            match fleet.messages.broadcast(number, bytes, &mut rng).await? {
                Some(time) if round >= WARM_UP => times.push(time),
                Some(_) => {}
                None => *lost += 1,
            }
        }
    }
    let label = format!("event of {size}");
    for ((fleet, (mut times, lost)), before) in contenders.iter().zip(seen).zip(costs_before) {
        put_times(fleet.column, &label, &mut times, table);
        if lost > 0 {
            table.put(
                fleet.column,
                &format!("{label}, not everywhere after 15 s"),
                "",
                lost as f64,
            );
        }
        if !times.is_empty() {
            fleet.put_cost(&label, fleet.machine.cost(since)?.since(before), times.len(), table);
        }
    }
    Ok(())
}

fn put_times(column: usize, label: &str, times: &mut [Duration], table: &mut Table) {
    times.sort();
    for (percent, name) in [(50, "median"), (90, "p90")] {
        if let Some(time) = times.get(times.len() * percent / 100) {
            table.put(column, &format!("{label}, {name}"), "ms", time.as_secs_f64() * 1e3);
        }
    }
}

/// An operator action.
#[derive(Clone, Copy)]
enum Step {
    Publish,
    RollOut,
    RollBack,
}

const STEPS: [(Step, &str); 3] = [
    (Step::Publish, "one changed weight, published"),
    (Step::RollOut, "one changed weight, live everywhere"),
    (Step::RollBack, "rollback, live everywhere"),
];

async fn measure_weights(
    contenders: &mut [Contender],
    since: Instant,
    table: &mut Table,
) -> Result<()> {
    let none: [Vec<Duration>; STEPS.len()] = Default::default();
    let mut times = vec![none; contenders.len()];
    let mut leads = times.clone();
    let mut spent = vec![[Cost::default(); STEPS.len()]; contenders.len()];
    for round in 1..=WEIGHT_ROUNDS {
        for (number, (step, _)) in STEPS.into_iter().enumerate() {
            let before = costs(contenders, since)?;
            for (index, fleet) in contenders.iter_mut().enumerate() {
                let Some(releases) = &mut fleet.releases else { continue };
                let version = Releases::version(round);
                times[index][number].push(match step {
                    Step::Publish => releases.publish(round).await?,
                    Step::RollOut => releases.roll_out(&version).await?,
                    Step::RollBack => releases.roll_back(&[]).await?,
                });
                leads[index][number].push(releases.lead_cpu);
                tokio::time::sleep(COOLDOWN).await;
            }
            for (index, after) in costs(contenders, since)?.into_iter().enumerate() {
                spent[index][number].add(after.since(before[index]));
            }
        }
    }
    for (index, fleet) in contenders.iter().enumerate() {
        for (number, (_, label)) in STEPS.iter().enumerate() {
            put_times(fleet.column, label, &mut times[index][number], table);
            fleet.put_cost(label, spent[index][number], WEIGHT_ROUNDS, table);
        }
        for (step, name) in [(Step::RollOut, "one changed weight"), (Step::RollBack, "rollback")] {
            let leads = &mut leads[index][step as usize];
            leads.sort();
            let label = format!("{name}, command's CPU until the first node serves");
            table.put(fleet.column, &label, "ms", leads[leads.len() / 2].as_secs_f64() * 1e3);
        }
        let [mut total, rollout, _] = spent[index];
        total.add(rollout);
        fleet.put_cost("one changed weight, published and live", total, WEIGHT_ROUNDS, table);
    }
    measure_nested_weights(contenders, table).await
}

async fn measure_nested_weights(contenders: &mut [Contender], table: &mut Table) -> Result<()> {
    let mut times = vec![Vec::new(); contenders.len()];
    for round in 1..=WEIGHT_ROUNDS {
        for (fleet, times) in contenders.iter_mut().zip(&mut times) {
            let Some(releases) = &mut fleet.releases else { continue };
            times.push(releases.roll_out_nested(round).await?);
        }
    }
    for (fleet, times) in contenders.iter().zip(&mut times) {
        put_times(fleet.column, "one weight under a pity, until the command exits", times, table);
    }
    Ok(())
}

/// Alternates between rollbacks without a loss and after the loss of a random tenth, which spares the operator's node.
async fn measure_losses(contenders: &mut [Contender], table: &mut Table) -> Result<()> {
    const LABELS: [&str; 2] = ["rollback without a loss", "rollback after a tenth is lost"];
    let mut rng = StdRng::seed_from_u64(1);
    let mut times = vec![[Vec::new(), Vec::new()]; contenders.len()];
    for round in 0..LOSS_ROUNDS * LABELS.len() {
        // A version that was rolled back is quarantined, so the numbers continue those of `weight`.
        let (number, case) = (WEIGHT_ROUNDS + 1 + round, round % LABELS.len());
        for (fleet, times) in contenders.iter_mut().zip(&mut times) {
            let Some(releases) = &mut fleet.releases else { continue };
            releases.publish(number).await?;
            releases.roll_out(&Releases::version(number)).await?;
            tokio::time::sleep(COOLDOWN).await;
            let nodes = fleet.machine.node_count();
            let lost = (1..nodes).sample(&mut rng, case * nodes / 10);
            times[case].push(releases.roll_back(&lost).await?);
            tokio::time::sleep(COOLDOWN).await;
        }
    }
    for (fleet, times) in contenders.iter().zip(&mut times) {
        for (label, times) in LABELS.into_iter().zip(times) {
            put_times(fleet.column, label, times, table);
            let slowest = times.iter().max().map_or(0.0, Duration::as_secs_f64);
            table.put(fleet.column, &format!("{label}, slowest"), "ms", slowest * 1e3);
        }
    }
    Ok(())
}
