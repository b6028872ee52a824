//! What it takes to tell a whole fleet something: 50 processes of this version, 50 of another one, and 50
//! of other programs that spread messages, in turn.
//!
//! `cargo xtask bench spread [part…]`; the parts are in [`PARTS`]. `CAIRN_UNDER_TEST` names another build
//! of this version. `CAIRN_RIVAL` names another `cairn`, `CAIRN_SERF` serf's program, `CAIRN_CHITCHAT`
//! the one of `benches/rivals/chitchat`; each is left out without it. Every fleet has a host of its own
//! with a loopback of its own, all of them share this machine's processors, and their files are on a
//! memory disk when there is one.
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
use cairn_tests::launch::unless_stopped;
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
/// Other programs take part in every so many rounds: one of theirs takes as long as many of ours.
const OTHERS_EVERY: usize = 8;

const WEIGHT_ROUNDS: usize = 10;
/// After each command, for what follows it: nodes tell each other that it is done.
const AFTERWARDS: Duration = Duration::from_millis(800);

struct Contender {
    name: String,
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
    let began = Instant::now();
    let mut contenders = contenders().await?;
    let mut table = Table::new(contenders.iter().map(|one| one.name.clone()).collect());
    tokio::time::sleep(SETTLE).await;
    rest(&mut contenders, began, wanted("idle").then_some(&mut table)).await?;
    if wanted("event") {
        for (bytes, size) in EVENT_BYTES {
            events(&mut contenders, began, bytes, size, &mut table).await?;
        }
    }
    if wanted("weight") {
        weights(&mut contenders, began, &mut table).await?;
    }
    Ok(table)
}

async fn contenders() -> Result<Vec<Contender>> {
    let named = |variable| std::env::var_os(variable).map(PathBuf::from);
    let built = || PathBuf::from(env!("CARGO_BIN_EXE_cairn-under-test"));
    let ours = named("CAIRN_UNDER_TEST").unwrap_or_else(built);
    let mut all = Vec::new();
    let rival = named("CAIRN_RIVAL").map(|binary| (name_of(&binary), binary));
    for (name, binary) in [("this version".to_owned(), ours)].into_iter().chain(rival) {
        let started = agents::start(&binary, NODES).await;
        let (machine, messages, releases) =
            started.with_context(|| binary.display().to_string())?;
        all.push(contender(&name, machine, messages, Some(releases)));
    }
    if let Some(program) = named("CAIRN_SERF") {
        let (machine, messages) = serf::start(&program, NODES).await.context("serf")?;
        all.push(contender("serf", machine, messages, None));
    }
    if let Some(program) = named("CAIRN_CHITCHAT") {
        let (machine, messages) = programs::start(&program, NODES).await.context("chitchat")?;
        all.push(contender("chitchat", machine, messages, None));
    }
    Ok(all)
}

/// Another `cairn` is called after its file.
fn name_of(binary: &Path) -> String {
    binary.file_name().unwrap_or_default().to_string_lossy().into_owned()
}

fn contender(
    name: &str,
    machine: Machine,
    messages: Messages,
    releases: Option<Releases>,
) -> Contender {
    Contender { name: name.to_owned(), machine, messages, releases, rest: Cost::default() }
}

impl Contender {
    /// Puts what was spent beyond its rest, for each node and each of `times`.
    fn put_cost(&self, who: usize, what: &str, cost: Cost, times: usize, table: &mut Table) {
        let (bytes, processor) = cost.beyond(self.rest);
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
    for (who, one) in contenders.iter().enumerate() {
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
    bytes: usize,
    size: &str,
    table: &mut Table,
) -> Result<()> {
    let mut letters = StdRng::seed_from_u64(1);
    let mut times = vec![Vec::<Duration>::new(); contenders.len()];
    let mut lost = vec![0_usize; contenders.len()];
    let mut costs_before = costs(contenders, since)?;
    for round in 0..WARM_UP + EVENT_ROUNDS {
        if round == WARM_UP {
            costs_before = costs(contenders, since)?;
        }
        // No number twice in a fleet's life.
        let number = bytes * 1_000 + round;
        for (who, one) in contenders.iter_mut().enumerate() {
            if one.releases.is_none() && !round.is_multiple_of(OTHERS_EVERY) {
                continue;
            }
            match one.messages.spread(number, bytes, &mut letters).await? {
                Some(time) if round >= WARM_UP => times[who].push(time),
                Some(_) => {}
                None => lost[who] += 1,
            }
        }
    }
    let costs_after = costs(contenders, since)?;
    for (who, one) in contenders.iter().enumerate() {
        let what = format!("event of {size}");
        put_times(who, &what, &mut times[who], table);
        if lost.iter().any(|lost| *lost > 0) {
            table.put(who, &format!("{what}, not everywhere after 15 s"), "", lost[who] as f64);
        }
        let cost = costs_after[who].since(costs_before[who]);
        one.put_cost(who, &what, cost, times[who].len().max(1), table);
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
    (Step::GoBack, "way back, live everywhere"),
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
    for (who, one) in contenders.iter().enumerate().filter(|(_, one)| one.releases.is_some()) {
        for (number, (_, what)) in STEPS.iter().enumerate() {
            put_times(who, what, &mut times[who][number], table);
            one.put_cost(who, what, spent[who][number], WEIGHT_ROUNDS, table);
        }
        let [mut whole, rollout, _] = spent[who];
        whole.add(rollout);
        one.put_cost(who, "one changed weight, published and live", whole, WEIGHT_ROUNDS, table);
    }
    Ok(())
}
