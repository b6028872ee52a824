//! Benchmarks fleet-wide propagation: 50 processes of this version alternating with 50 of another, then 50 of
//! each baseline program. The baselines run sequentially, because idle chitchat uses a whole core and would
//! distort the other timings.
//!
//! `cargo xtask bench spread [part…]`; the parts are in [`PARTS`]. `CAIRN_UNDER_TEST` names another build
//! of this version. `CAIRN_RIVAL` names another `cairn`, `CAIRN_SERF` the serf binary, `CAIRN_CHITCHAT`
//! the one of `benches/rivals/chitchat`; each is skipped if its variable is unset. Every fleet has a host
//! of its own with a loopback of its own, all of them share this machine's processors, and their files
//! are on a memory disk when there is one.
#![allow(clippy::disallowed_methods, reason = "a bench reads the real clock")]

mod agents;
mod machine;
mod messages;
mod programs;
mod serf;
mod table;

use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use agents::Releases;
use anyhow::{Context, Result, ensure};
use cairn_tests::shutdown::unless_stopped;
use machine::{Cost, Machine};
use messages::Messages;
use rand::SeedableRng as _;
use rand::rngs::StdRng;
use table::Table;

const NODES: usize = 50;
/// `idle`: traffic, processor and memory of a fleet at rest. `event`: from its publication to every
/// consumer. `weight`: a version with another loot weight, and the way back.
const PARTS: [&str; 3] = ["idle", "event", "weight"];

/// After the start, until nothing more comes of it: the links over which all joined stay for most of a minute.
/// What is left of that would be deducted from every other figure.
const SETTLE: Duration = Duration::from_secs(70);
const REST: Duration = Duration::from_secs(15);
const REST_SHORT: Duration = Duration::from_secs(5);

const EVENT_BYTES: [(usize, &str); 2] = [(500, "500 B"), (16_000, "16 KB")];
/// The listeners never ack, and an agent gives a consumer 256 events without: all rounds together stay below.
const EVENT_ROUNDS: usize = 112;
const WARM_UP: usize = 10;
/// Of other programs: one of their rounds takes as long as many of ours.
const OTHERS_ROUNDS: usize = 14;
/// Messages that a fleet may lose before it is given no more of that size.
const LOST_MAX: usize = 3;

const WEIGHT_ROUNDS: usize = 30;
/// After each command, for what follows it: nodes tell each other that it is done.
const AFTERWARDS: Duration = Duration::from_millis(800);

struct Contender {
    /// Its column of the table.
    who: usize,
    machine: Machine,
    messages: Messages,
    /// Only of Cairn.
    releases: Option<Releases>,
    /// What it costs when nobody wants anything.
    rest: Cost,
}

#[tokio::main(flavor = "current_thread")]
async fn main() -> Result<()> {
    let arguments: Vec<_> = std::env::args().skip(1).filter(|given| given != "--bench").collect();
    if let Some((first, clients)) = arguments.split_first()
        && first == serf::LISTENER
    {
        return serf::listen(clients).await;
    }
    let unknown = arguments.iter().find(|part| !PARTS.contains(&part.as_str()));
    ensure!(unknown.is_none(), "{unknown:?} is no part; there are {}", PARTS.join(", "));
    let wanted = |part: &str| arguments.is_empty() || arguments.iter().any(|given| given == part);

    let table = unless_stopped(measure(wanted)).await?;
    table.print();
    table.print_figures(NODES);
    let drawing = Path::new(env!("CARGO_TARGET_TMPDIR")).join("spread.svg");
    std::fs::write(&drawing, table.draw())?;
    println!("\nThe same, drawn: {}", drawing.display());
    Ok(())
}

async fn measure(wanted: impl Fn(&str) -> bool) -> Result<Table> {
    let named = |variable| std::env::var_os(variable).map(PathBuf::from);
    let built = || PathBuf::from(env!("CARGO_BIN_EXE_cairn-under-test"));
    let ours = ("this version".to_owned(), named("CAIRN_UNDER_TEST").unwrap_or_else(built));
    let rival = named("CAIRN_RIVAL").map(|binary| (name_of(&binary), binary));
    let cairns: Vec<_> = [ours].into_iter().chain(rival).collect();
    let others = [("serf", named("CAIRN_SERF")), ("chitchat", named("CAIRN_CHITCHAT"))];
    let others = others.into_iter().filter_map(|(name, program)| Some((name.to_owned(), program?)));
    let others: Vec<_> = others.collect();
    let mut table = Table::new(cairns.iter().chain(&others).map(|one| one.0.clone()).collect());

    let mut contenders = Vec::new();
    for (who, (name, binary)) in cairns.iter().enumerate() {
        let (machine, messages, releases) =
            agents::start(binary, NODES).await.with_context(|| name.clone())?;
        let (releases, rest) = (Some(releases), Cost::default());
        contenders.push(Contender { who, machine, messages, releases, rest });
    }
    compare(contenders, &wanted, &mut table).await?;
    for (who, (name, program)) in (cairns.len()..).zip(others) {
        let started = match name.as_str() {
            "serf" => serf::start(&program, NODES).await,
            _ => programs::start(&program, NODES).await,
        };
        let (machine, messages) = started.context(name)?;
        let alone = Contender { who, machine, messages, releases: None, rest: Cost::default() };
        compare(vec![alone], &wanted, &mut table).await?;
    }
    Ok(table)
}

/// Measures fleets in turn, and ends them.
async fn compare(
    mut contenders: Vec<Contender>,
    wanted: impl Fn(&str) -> bool,
    table: &mut Table,
) -> Result<()> {
    let began = Instant::now();
    let is_cairn = contenders.iter().all(|one| one.releases.is_some());
    tokio::time::sleep(if is_cairn { SETTLE } else { REST }).await;
    rest(&mut contenders, began, wanted("idle").then_some(&mut *table)).await?;
    if wanted("event") {
        let rounds = if is_cairn { EVENT_ROUNDS } else { OTHERS_ROUNDS };
        for size in EVENT_BYTES {
            events(&mut contenders, began, size, rounds, table).await?;
        }
    }
    if wanted("weight") && is_cairn {
        weights(&mut contenders, began, table).await?;
    }
    Ok(())
}

/// Another `cairn` is called after its file.
fn name_of(binary: &Path) -> String {
    binary.file_name().unwrap_or_default().to_string_lossy().into_owned()
}

impl Contender {
    /// Puts what was spent beyond its rest, for each node and each of `times`.
    fn put_cost(&self, what: &str, cost: Cost, times: usize, table: &mut Table) {
        let (who, (bytes, processor)) = (self.who, cost.beyond(self.rest));
        let shares = (self.machine.node_count() * times) as f64;
        table.put(who, &format!("{what}, on the wire a node"), "KB", bytes / shares / 1e3);
        table.put(who, &format!("{what}, processor a node"), "ms", processor / shares * 1e3);
    }
}

/// What every fleet costs at rest, all at the same time. The other parts deduct it.
async fn rest(
    contenders: &mut [Contender],
    since: Instant,
    table: Option<&mut Table>,
) -> Result<()> {
    let looked = costs(contenders, since)?;
    tokio::time::sleep(if table.is_some() { REST } else { REST_SHORT }).await;
    for ((before, after), one) in looked.iter().zip(costs(contenders, since)?).zip(&mut *contenders)
    {
        one.rest = after.since(*before);
    }
    let Some(table) = table else { return Ok(()) };
    for one in contenders {
        let who = one.who;
        let shares = one.rest.time.as_secs_f64() * one.machine.node_count() as f64;
        table.put(who, "at rest, on the wire a node", "B/s", one.rest.wire_bytes / shares);
        let processor = one.rest.processor.as_secs_f64() * 1e3 / shares;
        table.put(who, "at rest, processor a node", "ms/s", processor);
        let memory = one.machine.private_dirty_bytes()? / 1e6;
        table.put(who, "at rest, private dirty memory", "MB", memory);
    }
    Ok(())
}

fn costs(contenders: &[Contender], since: Instant) -> Result<Vec<Cost>> {
    contenders.iter().map(|one| one.machine.cost(since)).collect()
}

async fn events(
    contenders: &mut [Contender],
    since: Instant,
    (bytes, size): (usize, &str),
    rounds: usize,
    table: &mut Table,
) -> Result<()> {
    let mut letters = StdRng::seed_from_u64(1);
    // Of each fleet the times, and how many messages it lost.
    let mut seen = vec![(Vec::<Duration>::new(), 0); contenders.len()];
    let mut costs_before = costs(contenders, since)?;
    for round in 0..WARM_UP + rounds {
        if round == WARM_UP {
            costs_before = costs(contenders, since)?;
        }
        // No number twice in a fleet's life.
        let number = bytes * 1_000 + round;
        let fleets = contenders.iter_mut().zip(&mut seen);
        for (one, (times, lost)) in fleets.filter(|(_, (_, lost))| *lost < LOST_MAX) {
            match one.messages.spread(number, bytes, &mut letters).await? {
                Some(time) if round >= WARM_UP => times.push(time),
                Some(_) => {}
                None => *lost += 1,
            }
        }
    }
    let what = format!("event of {size}");
    for ((one, (mut times, lost)), before) in contenders.iter().zip(seen).zip(costs_before) {
        put_times(one.who, &what, &mut times, table);
        if lost > 0 {
            table.put(one.who, &format!("{what}, not everywhere after 15 s"), "", lost as f64);
        }
        if !times.is_empty() {
            one.put_cost(&what, one.machine.cost(since)?.since(before), times.len(), table);
        }
    }
    Ok(())
}

fn put_times(who: usize, what: &str, times: &mut [Duration], table: &mut Table) {
    times.sort();
    for (percent, name) in [(50, "median"), (90, "p90")] {
        if let Some(time) = times.get(times.len() * percent / 100) {
            table.put(who, &format!("{what}, {name}"), "ms", time.as_secs_f64() * 1e3);
        }
    }
}

/// One thing that an operator does.
#[derive(Clone, Copy)]
enum Step {
    Publish,
    RollOut,
    GoBack,
}

const STEPS: [(Step, &str); 3] = [
    (Step::Publish, "one changed weight, published"),
    (Step::RollOut, "one changed weight, live everywhere"),
    (Step::GoBack, "rollback, live everywhere"),
];

async fn weights(contenders: &mut [Contender], since: Instant, table: &mut Table) -> Result<()> {
    let none: [Vec<Duration>; STEPS.len()] = Default::default();
    let mut times = vec![none; contenders.len()];
    let mut spent = vec![[Cost::default(); STEPS.len()]; contenders.len()];
    for round in 1..=WEIGHT_ROUNDS {
        for (number, (step, _)) in STEPS.into_iter().enumerate() {
            let before = costs(contenders, since)?;
            for (who, one) in contenders.iter_mut().enumerate() {
                let Some(releases) = &mut one.releases else { continue };
                let version = Releases::version(round);
                times[who][number].push(match step {
                    Step::Publish => releases.publish(round).await?,
                    Step::RollOut => releases.roll_out(&version).await?,
                    Step::GoBack => releases.go_back().await?,
                });
                tokio::time::sleep(AFTERWARDS).await;
            }
            for (who, after) in costs(contenders, since)?.into_iter().enumerate() {
                spent[who][number].add(after.since(before[who]));
            }
        }
    }
    for (who, one) in contenders.iter().enumerate() {
        for (number, (_, what)) in STEPS.iter().enumerate() {
            put_times(one.who, what, &mut times[who][number], table);
            one.put_cost(what, spent[who][number], WEIGHT_ROUNDS, table);
        }
        let [mut whole, rollout, _] = spent[who];
        whole.add(rollout);
        one.put_cost("one changed weight, published and live", whole, WEIGHT_ROUNDS, table);
    }
    nested_weights(contenders, table).await
}

async fn nested_weights(contenders: &mut [Contender], table: &mut Table) -> Result<()> {
    let mut times = vec![Vec::new(); contenders.len()];
    for round in 1..=WEIGHT_ROUNDS {
        for (one, times) in contenders.iter_mut().zip(&mut times) {
            let Some(releases) = &mut one.releases else { continue };
            times.push(releases.roll_out_nested(round).await?);
        }
    }
    for (one, times) in contenders.iter().zip(&mut times) {
        put_times(one.who, "one weight under a pity, until the command exits", times, table);
    }
    Ok(())
}
