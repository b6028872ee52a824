//! `cairn sim`: Monte Carlo simulation of a loot table.

mod page;
mod rate;
mod text;

use std::collections::BTreeMap;
use std::io::{IsTerminal as _, Write as _};
use std::path::PathBuf;
use std::sync::Mutex;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::{Duration, Instant};

use cairn_ruleset::image::Image;
use cairn_ruleset::loot::{LootError, Tables as _};
use cairn_ruleset::reads::Reads;
use cairn_ruleset::sim::interval::{Z_999, wilson};
use cairn_ruleset::sim::odds::{self, Declared};
use cairn_ruleset::sim::plot::{self, Bar};
use cairn_ruleset::sim::{self, Plan, ROLLS_PER_PLAYER, ROLLS_PER_PLAYER_MAX, RUNS_MAX, Tally};
use cairn_ruleset::{rng, value};
use cairn_runtime::live::json::eval_problem;
use cairn_runtime::live::{EvalRequest, Exclusion};
use cairn_sdk::ImageBytes;
use cairn_types::bits;
use cairn_types::body::from_json;
use cairn_types::evaluate::Request;
use cairn_types::exit::Exit;
use cairn_types::failure::Failure;
use cairn_types::suggest;
use serde::Serialize;
use serde_json::value::RawValue;

use self::text::{absences, sheet, show};
use super::eval::{CONTEXT_EXAMPLE, decoded, object, problem, written};
use super::given::GivenArgs;
use super::place::PlaceArgs;
use super::roll::needs_trigger;
use super::version::Version;
use crate::flags::{ChannelArgs, NodeArgs, or_rules};
use crate::output::{self, Format, Output};
use crate::signal::Stop;

const EXAMPLES: &str = "Examples:
  # simulate the agent's live version
  cairn sim crypt_rare --runs 1000000 --seed 7
  # simulate a bundle or a directory of rules
  cairn sim crypt_rare --rules hunt-1.4.1.bundle
  # include conditional entries
  cairn sim crypt_rare --rules rules/ --trigger boss_kill --context fight.json --at 2026-12-24
  # set a counter that conditions read; --active does the same for timers
  cairn sim crypt_rare --trigger boss_kill --context fight.json --counter claims=3
  # compute the value per roll and plot the odds
  cairn sim crypt_rare --rules rules/ --values prices.json --plot odds.svg
  # export to a spreadsheet
  cairn sim crypt_rare --rules rules/ -o csv > odds.csv
  # write an HTML report
  cairn sim crypt_rare --rules rules/ --page odds.html
  # estimate the drops per hour of an event
  cairn sim --rules rules/ --rate boss_kill=12 --rate chest=90 --context day.json";

/// Rolls where nobody says how many.
const RUNS: u64 = 1_000_000;

/// Players that one thread takes at a time.
const PLAYERS_AT_A_TIME: u64 = 16;
/// How often the bar moves.
const BAR_PERIOD: Duration = Duration::from_millis(100);
/// Largest file of values.
const VALUES_BYTES_MAX: u64 = 1 << 20;

/// Simulate a loot table: observed and declared odds, droughts and value
#[derive(Debug, clap::Args)]
#[command(before_help = EXAMPLES)]
pub struct Args {
    /// Loot table, by name or by the game's ID
    #[arg(required_unless_present = "rate")]
    table: Option<String>,
    /// Instead of a table, simulate the hourly drops of all rules of a trigger that fires this often
    /// (repeatable)
    #[arg(long, value_name = "TRIGGER=PER_HOUR", value_parser = rate::parse)]
    #[arg(conflicts_with_all = ["table", "trigger", "values", "plot", "page", "threads"])]
    rate: Vec<(String, f64)>,
    /// Use this directory, rule file or bundle instead of the agent's live version
    #[arg(long, value_name = "PATH")]
    rules: Option<PathBuf>,
    /// Total number of rolls, or with --rate the evaluations per trigger [default: 1,000,000; with --rate
    /// 100,000]
    #[arg(long, value_name = "N", allow_negative_numbers = true)]
    #[arg(value_parser = clap::value_parser!(u64).range(1..=RUNS_MAX))]
    runs: Option<u64>,
    /// Random seed; the result does not depend on the number of threads
    #[arg(long, value_name = "N", default_value_t = 0, allow_negative_numbers = true, value_parser = bits::seed)]
    seed: u64,
    /// Rolls per simulated player. Pity carries over between them, so this affects the declared odds
    #[arg(long, value_name = "N", default_value_t = ROLLS_PER_PLAYER)]
    #[arg(value_parser = clap::value_parser!(u32).range(1..=i64::from(ROLLS_PER_PLAYER_MAX)))]
    rolls_per_player: u32,
    /// Trigger for which conditional entries are evaluated; without it they are left out
    #[arg(long, value_name = "TRIGGER")]
    trigger: Option<String>,
    /// Fields of the trigger: inline JSON, a file, or - for stdin. Sources need only the fields that the
    /// table's conditions read; a bundle needs all
    #[arg(long, value_name = "JSON|FILE")]
    context: Option<String>,
    #[command(flatten)]
    place: PlaceArgs,
    /// Evaluation time for conditions: 2026-11-20T20:00:00Z, 2026-11-20 or Unix milliseconds [default: now]
    #[arg(long, value_name = "TIME", value_parser = super::eval::instant)]
    at: Option<i64>,
    #[command(flatten)]
    given: GivenArgs,
    /// JSON file of item values, as {"ITEM": VALUE} with up to six decimals
    #[arg(long, value_name = "FILE")]
    values: Option<PathBuf>,
    /// Write a plot of observed and declared odds to this file
    #[arg(long, value_name = "FILE.svg")]
    plot: Option<PathBuf>,
    /// Write a self-contained HTML report to this file; with --rules it includes the changes from the live
    /// version
    #[arg(long, value_name = "FILE.html")]
    page: Option<PathBuf>,
    /// Number of threads [default: one per core]
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u16).range(1..=1_024))]
    threads: Option<u16>,
    #[command(flatten)]
    channel: ChannelArgs,
    #[command(flatten)]
    node: NodeArgs,
}

/// An entry that takes no part in any roll.
#[derive(Serialize)]
struct Absent {
    /// As in `entries`.
    entry: String,
    /// Its condition, where the sources are at hand.
    #[serde(skip_serializing_if = "Option::is_none")]
    when: Option<String>,
    /// Whether the condition was looked at and does not hold.
    judged: bool,
    /// What the condition reads, where the sources are at hand.
    #[serde(skip)]
    reads: Option<Reads>,
}

/// One entry of the answer.
#[derive(Serialize)]
struct Line {
    entry: String,
    item: String,
    /// Share of the rolls that gave it.
    observed: f64,
    interval: [f64; 2],
    /// Absent when pities combine to too many states.
    declared: Option<f64>,
    inside: Option<bool>,
    drops_per_roll: f64,
    items_per_roll: f64,
    declared_items_per_roll: Option<f64>,
    drought_p50: u32,
    drought_p99: u32,
}

#[derive(Serialize)]
struct Worth {
    mean: f64,
    interval: [f64; 2],
    declared: Option<f64>,
}

#[derive(Serialize)]
struct Answer {
    ruleset: String,
    table: String,
    runs: u64,
    seed: u64,
    players: u64,
    rolls_per_player: u32,
    /// Of every interval.
    confidence: f64,
    /// False when it was interrupted before all rolls were made.
    complete: bool,
    entries: Vec<Line>,
    /// Conditional entries that take no part.
    left_out: Vec<Absent>,
    /// What the conditions were judged by, and when.
    #[serde(skip_serializing_if = "Option::is_none")]
    trigger: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    judged_at_ms: Option<i64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    value_per_roll: Option<Worth>,
}

/// Simulates and prints.
///
/// # Errors
/// Exit code 2 for a table, a trigger or a value that does not fit.
pub async fn run(args: &Args, output: Output) -> Result<Exit, Failure> {
    let format = if output == Output::Csv { Format::Table } else { output.format()? };
    let is_csv = output == Output::Csv;
    let Some(asked) = args.table.as_deref() else { return rate::run(args, format, is_csv).await };
    let runs = args.runs.unwrap_or(RUNS);
    let (context, at) = (args.context.is_some(), args.at.is_some());
    let [counter, active] = args.given.options();
    let [zone, shard] = args.place.options();
    let options = [("--context", context), ("--at", at), counter, active, zone, shard];
    needs_trigger(args.trigger.as_deref(), &options)?;
    let opened = match &args.rules {
        Some(path) => Version::at(path)?,
        None => Version::live(&args.node, &args.channel).await.map_err(or_rules)?,
    };
    let live = opened.evaluator(args.trigger.is_some())?;
    let image = live.image();
    let Some(table) = image.table_named(asked) else {
        let names = || (0..image.table_count() as u16).filter_map(|at| image.table(at));
        let known: Vec<&str> = image.table_ids().chain(names().map(|table| table.name)).collect();
        return Err(Failure::usage(format!("there is no loot table `{asked}`"))
            .hint(suggest::hint(asked, known.iter().copied())));
    };
    // The clock is read once: what is judged and what is said are of one moment.
    let judged_at_ms = match &args.trigger {
        Some(_) => Some(args.at.map_or_else(|| super::plan::instant(None), Ok)?),
        None => None,
    };
    // A field that no condition of these entries reads need not be given.
    let trigger = args.trigger.as_deref();
    let read = trigger.and_then(|trigger| opened.reads_of_table(trigger, table.name));
    let reads = |field| read.as_ref().is_none_or(|read| read.fields.contains(&field));
    let eligible = live.eligible_partial(&request(args, judged_at_ms)?, &reads);
    let eligible = eligible.map_err(|error| problem(eval_problem(&error)))?;
    let absent = |out: Exclusion| Absent {
        when: opened.condition(&out.table, &out.entry).map(str::to_owned),
        reads: trigger.and_then(|trigger| opened.reads(trigger, &out.table, &out.entry)),
        judged: out.evaluated,
        entry: match out.table == table.name {
            true => out.entry,
            false => format!("{}.{}", out.table, out.entry),
        },
    };
    let judged_at_ms = judged_at_ms.filter(|_| live.evaluates_conditions(table.index, &eligible));
    let left_out: Vec<Absent> =
        live.excluded(table.index, &eligible).into_iter().map(absent).collect();
    let masks = eligible.iter().map(|one| one.mask).collect();
    let plan = Plan {
        table: table.index,
        hash: rng::name_hash(table.name),
        runs,
        rolls_per_player: args.rolls_per_player,
        seed: args.seed,
        masks,
    };
    let wrong =
        |error: sim::SimError| Failure::usage(format!("{asked} cannot be simulated: {error}"));
    let rows = plan.rows(image).map_err(wrong)?;
    let values = match &args.values {
        Some(path) => Some(values(path, image, &rows)?),
        None => None,
    };
    let threads = match args.threads {
        Some(threads) => usize::from(threads),
        None => std::thread::available_parallelism().map_or(1, usize::from),
    };
    let stopped = AtomicBool::new(false);
    let began = Instant::now();
    let mut stop = Stop::install()?;
    let prices = values.as_deref().unwrap_or(&[]);
    let empty = Tally::new(&rows, prices);
    let tally = tokio::task::block_in_place(|| {
        // Ctrl-C ends the work between two players, so what was counted is whole.
        let handle = tokio::runtime::Handle::current();
        std::thread::scope(|scope| {
            let (done, finished) = tokio::sync::oneshot::channel::<()>();
            let stopped = &stopped;
            scope.spawn(move || {
                handle.block_on(async {
                    tokio::select! {
                        () = stop.requested() => stopped.store(true, Ordering::Relaxed),
                        _ = finished => {}
                    }
                });
            });
            let tally = simulate(image, &plan, &empty, threads, stopped);
            drop(done);
            tally
        })
    })
    .map_err(|error| wrong(error.into()))?;
    let took = began.elapsed();
    let plan = Plan { runs: tally.rolls.max(1), ..plan };
    let declared = odds::declared(image, &plan, &rows).map_err(wrong)?;
    let answer = Answer {
        ruleset: live.ruleset().to_owned(),
        table: asked.to_owned(),
        runs: tally.rolls,
        seed: args.seed,
        players: plan.players(),
        rolls_per_player: args.rolls_per_player,
        confidence: 0.999,
        complete: tally.rolls == runs,
        left_out,
        trigger: args.trigger.clone(),
        judged_at_ms,
        entries: lines(image, &plan, &rows, &tally, declared.as_deref()),
        value_per_roll: values.as_ref().map(|values| {
            let (mean, half) = tally.mean_worth(Z_999);
            let of = |all: &[Declared]| {
                all.iter().zip(values).map(|(one, value)| one.items * *value as f64 / 1e6).sum()
            };
            let (mean, half) = (mean / 1e6, half / 1e6);
            let interval = [mean - half, mean + half];
            Worth { mean, interval, declared: declared.as_deref().map(of) }
        }),
    };
    if let Some(path) = &args.plot {
        draw(path, &answer)?;
    }
    if let Some(path) = &args.page {
        let changes = match &args.rules {
            Some(_) => Some(match Version::live(&args.node, &args.channel).await {
                Ok(live) => Ok(super::plan::markup(&live, &opened)?),
                Err(failure) => Err(failure.message),
            }),
            None => None,
        };
        page::write(path, &answer, &absences(&answer, &opened), changes.as_ref())?;
    }
    match format {
        Format::Json => output::json(&answer)?,
        Format::Table if is_csv => {
            output::raw(&sheet(&answer)?);
            absences(&answer, &opened).iter().for_each(|line| output::note(line));
        }
        Format::Table => output::line(&show(&answer, &opened, took, threads)),
    }
    Ok(Exit::Ok)
}

/// What conditional entries are judged by. Without a trigger they are left out.
fn request(args: &Args, at_ms: Option<i64>) -> Result<EvalRequest, Failure> {
    let context = object("context", args.context.as_deref().unwrap_or("{}"), CONTEXT_EXAMPLE)?;
    match &args.trigger {
        Some(trigger) => request_on(args, trigger, &context, at_ms),
        None => Ok(EvalRequest::default()),
    }
}

/// What happens on a trigger with this context.
fn request_on(
    args: &Args,
    trigger: &str,
    context: &RawValue,
    at_ms: Option<i64>,
) -> Result<EvalRequest, Failure> {
    let mut fields = serde_json::Map::new();
    fields.insert("trigger".to_owned(), trigger.into());
    fields.insert("seed".to_owned(), args.seed.into());
    fields.insert("now_ms".to_owned(), at_ms.into());
    args.place.put(&mut fields);
    args.given.put(&mut fields);
    let text = written(&fields, &[("context", context)])?;
    let request: Request = from_json(text.as_bytes()).map_err(problem)?;
    EvalRequest::try_from(request)
        .map_err(|(field, reason)| Failure::usage(format!("{field}: {reason}")))
}

/// All players on all threads. Sums are of whole numbers: who took which changes nothing.
fn simulate(
    image: &Image<ImageBytes>,
    plan: &Plan,
    empty: &Tally,
    threads: usize,
    stopped: &AtomicBool,
) -> Result<Tally, LootError> {
    let (next, rolled) = (AtomicU64::new(0), AtomicU64::new(0));
    let total = Mutex::new((empty.clone(), None));
    let players = plan.players();
    let bar = std::io::stderr().is_terminal();
    std::thread::scope(|scope| {
        let mut workers = Vec::new();
        for _ in 0..threads {
            workers.push(scope.spawn(|| {
                let (mut own, mut failed) = (empty.clone(), None);
                while !stopped.load(Ordering::Relaxed) {
                    let first = next.fetch_add(PLAYERS_AT_A_TIME, Ordering::Relaxed);
                    if first >= players {
                        break;
                    }
                    let range = first..players.min(first + PLAYERS_AT_A_TIME);
                    let before = own.rolls;
                    if let Err(error) = cairn_rolls::players(image, plan, range, &mut own) {
                        failed = Some(error);
                        break;
                    }
                    rolled.fetch_add(own.rolls - before, Ordering::Relaxed);
                }
                let mut total = total.lock().unwrap_or_else(std::sync::PoisonError::into_inner);
                total.0.add(&own);
                total.1 = total.1.or(failed);
            }));
        }
        while bar && !workers.iter().all(std::thread::ScopedJoinHandle::is_finished) {
            progress(rolled.load(Ordering::Relaxed), plan.runs);
            std::thread::park_timeout(BAR_PERIOD);
        }
        if bar {
            let _ = write!(std::io::stderr(), "\r\x1b[K");
        }
    });
    let (tally, failed) = total.into_inner().unwrap_or_else(std::sync::PoisonError::into_inner);
    failed.map_or(Ok(tally), Err)
}

/// The bar, on its own line of a terminal.
fn progress(rolled: u64, runs: u64) {
    const WIDTH: u64 = 40;
    let full = rolled.saturating_mul(WIDTH) / runs.max(1);
    let bar: String = (0..WIDTH).map(|at| if at < full { '█' } else { '░' }).collect();
    let percent = rolled.saturating_mul(100) / runs.max(1);
    let mut err = std::io::stderr();
    let _ =
        write!(err, "\r{bar} {percent:>3} %  {rolled} of {runs} rolls").and_then(|()| err.flush());
}

fn lines(
    image: &Image<ImageBytes>,
    plan: &Plan,
    rows: &[(u16, u16)],
    tally: &Tally,
    declared: Option<&[Declared]>,
) -> Vec<Line> {
    let rolls = tally.rolls.max(1) as f64;
    let entry = |(table, index): (u16, u16)| {
        let name = image.entries(table).nth(usize::from(index)).map_or("?", |entry| entry.name);
        match table == plan.table {
            true => name.to_owned(),
            false => format!("{}.{name}", image.table(table).map_or("?", |table| table.name)),
        }
    };
    (rows.iter().zip(&tally.rows).enumerate())
        .map(|(at, (row, seen))| {
            let (low, high) = wilson(seen.hits, tally.rolls, Z_999);
            let declared = declared.and_then(|all| all.get(at));
            Line {
                entry: entry(*row),
                item: item(image, *row).to_owned(),
                observed: seen.hits as f64 / rolls,
                interval: [low, high],
                declared: declared.map(|one| one.share),
                inside: declared.map(|one| one.share >= low - 1e-12 && one.share <= high + 1e-12),
                drops_per_roll: seen.drops as f64 / rolls,
                items_per_roll: seen.items as f64 / rolls,
                declared_items_per_roll: declared.map(|one| one.items),
                drought_p50: seen.drought(500),
                drought_p99: seen.drought(990),
            }
        })
        .collect()
}

fn item(image: &Image<ImageBytes>, (table, index): (u16, u16)) -> &str {
    match image.entry(table, usize::from(index)).map(|entry| entry.gives) {
        Some(cairn_ruleset::loot::Gives::Item(item)) => item,
        _ => "?",
    }
}

/// The value of each row's item in millionths; items that the file does not name are worth nothing.
fn values(
    path: &std::path::Path,
    image: &Image<ImageBytes>,
    rows: &[(u16, u16)],
) -> Result<Vec<i64>, Failure> {
    use std::io::Read as _;
    let wrong = |reason: String| {
        Failure::usage(format!("cannot use the values in {}: {reason}", path.display()))
            .hint("write JSON such as {\"gold_pile\": 12, \"lich_crown\": 2500.5}")
    };
    let mut bytes = Vec::new();
    let file = std::fs::File::open(path).map_err(|error| wrong(error.to_string()))?;
    let read = file.take(VALUES_BYTES_MAX + 1).read_to_end(&mut bytes);
    read.map_err(|error| wrong(error.to_string()))?;
    if bytes.len() as u64 > VALUES_BYTES_MAX {
        return Err(wrong(format!("more than {VALUES_BYTES_MAX} bytes")));
    }
    let text = decoded(bytes).map_err(|error| wrong(error.to_string()))?;
    let given: BTreeMap<String, Box<RawValue>> =
        serde_json::from_str(&text).map_err(|error| wrong(error.to_string()))?;
    let items: Vec<&str> = rows.iter().map(|row| item(image, *row)).collect();
    let mut parsed: BTreeMap<&str, i64> = BTreeMap::new();
    for (name, raw) in &given {
        if !items.contains(&name.as_str()) {
            return Err(wrong(format!("the table gives no item `{name}`"))
                .hint(suggest::hint(name, items.iter().copied())));
        }
        let number = value::parse_decimal(raw.get());
        parsed.insert(name, number.map_err(|error| wrong(format!("{name}: {error}")))?);
    }
    Ok(items.iter().map(|item| parsed.get(item).copied().unwrap_or(0)).collect())
}

fn draw(path: &std::path::Path, answer: &Answer) -> Result<(), Failure> {
    let bars: Vec<Bar> = (answer.entries.iter())
        .map(|line| Bar {
            label: line.entry.clone(),
            observed: line.observed,
            interval: (line.interval[0], line.interval[1]),
            declared: line.declared,
        })
        .collect();
    let title = format!("{} of {}", answer.table, answer.ruleset);
    let subtitle = format!("{} rolls, seed {}", answer.runs, answer.seed);
    std::fs::write(path, plot::svg(&title, &subtitle, &bars)).map_err(|error| {
        Failure::usage(format!("cannot write the plot {}: {error}", path.display()))
    })
}
