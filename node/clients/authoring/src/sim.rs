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

use cairn_cli::flags::{ChannelArgs, NodeArgs, suggest_rules};
use cairn_cli::output::{self, Format, Output};
use cairn_cli::signal::Stop;
use cairn_ruleset::image::Image;
use cairn_ruleset::loot::{LootError, Tables as _};
use cairn_ruleset::reads::Reads;
use cairn_ruleset::sim::interval::{Z_999, wilson};
use cairn_ruleset::sim::odds::{self, Declared};
use cairn_ruleset::sim::plot::{self, Bar};
use cairn_ruleset::sim::{self, Plan, ROLLS_PER_PLAYER, ROLLS_PER_PLAYER_MAX, RUNS_MAX, Tally};
use cairn_ruleset::{rng, value};
use cairn_runtime::live::Exclusion;
use cairn_sdk::ImageBytes;
use cairn_types::exit::Exit;
use cairn_types::failure::Failure;
use cairn_types::{bits, suggest};
use serde::Serialize;
use serde_json::value::RawValue;

use self::text::{exclusion_notes, sheet, show};
use super::condition_args::ConditionArgs;
use super::export::odds::Terms;
use super::version::Version;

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

const DEFAULT_RUNS: u64 = 1_000_000;

/// Number of players that a thread claims at a time.
const BATCH_PLAYERS: u64 = 16;
/// Refresh interval of the progress bar.
const BAR_PERIOD: Duration = Duration::from_millis(100);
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
    #[command(flatten)]
    conditions: ConditionArgs,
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

/// A conditional entry that is excluded from all rolls.
#[derive(Serialize)]
struct Excluded {
    /// The entry's name, in the same form as in `entries`.
    entry: String,
    /// The condition's source text, if the sources are available.
    #[serde(skip_serializing_if = "Option::is_none")]
    when: Option<String>,
    /// True if the condition evaluated to false; false if it was not evaluated.
    #[serde(rename = "judged")]
    evaluated: bool,
    /// The inputs that the condition reads, if the sources are available.
    #[serde(skip)]
    reads: Option<Reads>,
}

#[derive(Serialize)]
struct EntryStats {
    entry: String,
    item: String,
    /// Fraction of rolls that dropped the entry.
    observed: f64,
    interval: [f64; 2],
    /// Absent if the combined pity counters have too many states.
    declared: Option<f64>,
    inside: Option<bool>,
    drops_per_roll: f64,
    items_per_roll: f64,
    declared_items_per_roll: Option<f64>,
    drought_p50: u32,
    drought_p99: u32,
}

#[derive(Serialize)]
struct ValueStats {
    mean: f64,
    interval: [f64; 2],
    declared: Option<f64>,
}

#[derive(Serialize)]
struct Report {
    ruleset: String,
    table: String,
    runs: u64,
    seed: u64,
    players: u64,
    rolls_per_player: u32,
    /// Confidence level of all intervals.
    confidence: f64,
    /// False if the simulation was interrupted.
    complete: bool,
    entries: Vec<EntryStats>,
    left_out: Vec<Excluded>,
    /// The trigger for which conditions were evaluated.
    #[serde(skip_serializing_if = "Option::is_none")]
    trigger: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    #[serde(rename = "judged_at_ms")]
    evaluated_at_ms: Option<i64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    value_per_roll: Option<ValueStats>,
}

/// Exit code 2 for an unknown table or trigger, or an invalid value.
pub async fn run(args: &Args, output: Output) -> Result<Exit, Failure> {
    let format = if output == Output::Csv { Format::Table } else { output.format()? };
    let is_csv = output == Output::Csv;
    let Some(table_name) = args.table.as_deref() else {
        return rate::run(args, format, is_csv).await;
    };
    let runs = args.runs.unwrap_or(DEFAULT_RUNS);
    args.conditions.check()?;
    let version = match &args.rules {
        Some(path) => Version::open(path)?,
        None => Version::live(&args.node, &args.channel).await.map_err(suggest_rules)?,
    };
    let live = version.evaluator(args.conditions.trigger.is_some())?;
    let image = live.image();
    let Some(table) = image.table_named(table_name) else {
        let names = || (0..image.table_count() as u16).filter_map(|at| image.table(at));
        let known: Vec<&str> = image.table_ids().chain(names().map(|table| table.name)).collect();
        return Err(Failure::usage(format!("there is no loot table `{table_name}`"))
            .hint(suggest::hint(table_name, known.iter().copied())));
    };
    let trigger = args.conditions.trigger.as_deref();
    let (eligible, evaluated_at_ms) =
        args.conditions.eligible((&version, &live), &[table.name], args.seed)?;
    let excluded = |out: Exclusion| Excluded {
        when: version.condition(&out.table, &out.entry).map(str::to_owned),
        reads: trigger.and_then(|trigger| version.reads(trigger, &out.table, &out.entry)),
        evaluated: out.evaluated,
        entry: match out.table == table.name {
            true => out.entry,
            false => format!("{}.{}", out.table, out.entry),
        },
    };
    let evaluated_at_ms =
        evaluated_at_ms.filter(|_| live.evaluates_conditions(table.index, &eligible));
    let left_out: Vec<Excluded> =
        live.excluded(table.index, &eligible).into_iter().map(excluded).collect();
    let masks = eligible.iter().map(|one| one.mask).collect();
    let plan = Plan {
        table: table.index,
        hash: rng::name_hash(table.name),
        runs,
        rolls_per_player: args.rolls_per_player,
        seed: args.seed,
        masks,
    };
    let invalid =
        |error: sim::SimError| Failure::usage(format!("{table_name} cannot be simulated: {error}"));
    let rows = plan.rows(image).map_err(invalid)?;
    let values = match &args.values {
        Some(path) => Some(read_values(path, image, &rows)?),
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
        // Ctrl-C stops the workers between players, so the tally stays consistent.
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
    .map_err(|error| invalid(error.into()))?;
    let took = began.elapsed();
    let plan = Plan { runs: tally.rolls.max(1), ..plan };
    let declared = odds::declared(image, &plan, &rows).map_err(invalid)?;
    let report = Report {
        ruleset: live.ruleset().to_owned(),
        table: table_name.to_owned(),
        runs: tally.rolls,
        seed: args.seed,
        players: plan.players(),
        rolls_per_player: args.rolls_per_player,
        confidence: 0.999,
        complete: tally.rolls == runs,
        left_out,
        trigger: args.conditions.trigger.clone(),
        evaluated_at_ms,
        entries: entry_stats(image, &plan, &rows, &tally, declared.as_deref()),
        value_per_roll: values.as_ref().map(|values| {
            let (mean, half) = tally.mean_worth(Z_999);
            let of = |all: &[Declared]| {
                all.iter().zip(values).map(|(one, value)| one.items * *value as f64 / 1e6).sum()
            };
            let (mean, half) = (mean / 1e6, half / 1e6);
            let interval = [mean - half, mean + half];
            ValueStats { mean, interval, declared: declared.as_deref().map(of) }
        }),
    };
    if let Some(path) = &args.plot {
        draw(path, &report)?;
    }
    if let Some(path) = &args.page {
        let changes = match &args.rules {
            Some(rules) => Some(match Version::live(&args.node, &args.channel).await {
                Ok(live) => Ok(super::plan::markup(&live, &version, Some(rules))?),
                Err(failure) => Err(failure.message),
            }),
            None => None,
        };
        let base = odds::base(image, &plan, &rows).map_err(invalid)?;
        let terms = Terms::of(&version.contents.tables, &plan);
        page::write(path, &report, &version, (base.as_deref(), &terms), changes.as_ref())?;
    }
    match format {
        Format::Json => output::json(&report)?,
        Format::Table if is_csv => {
            output::raw(&sheet(&report)?);
            exclusion_notes(&report, &version).iter().for_each(|line| output::note(line));
        }
        Format::Table => output::line(&show(&report, &version, took, threads)),
    }
    Ok(Exit::Ok)
}

/// Simulates all players in parallel. All sums are integers, so the result is independent of scheduling.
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
                    let first = next.fetch_add(BATCH_PLAYERS, Ordering::Relaxed);
                    if first >= players {
                        break;
                    }
                    let range = first..players.min(first + BATCH_PLAYERS);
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

/// Redraws the progress bar on stderr.
fn progress(rolled: u64, runs: u64) {
    const WIDTH: u64 = 40;
    let full = rolled.saturating_mul(WIDTH) / runs.max(1);
    let bar: String = (0..WIDTH).map(|at| if at < full { '█' } else { '░' }).collect();
    let percent = rolled.saturating_mul(100) / runs.max(1);
    let mut err = std::io::stderr();
    let _ =
        write!(err, "\r{bar} {percent:>3} %  {rolled} of {runs} rolls").and_then(|()| err.flush());
}

fn entry_stats(
    image: &Image<ImageBytes>,
    plan: &Plan,
    rows: &[(u16, u16)],
    tally: &Tally,
    declared: Option<&[Declared]>,
) -> Vec<EntryStats> {
    let rolls = tally.rolls.max(1) as f64;
    let entry = |(table, index): (u16, u16)| {
        let name = image.entries(table).nth(usize::from(index)).map_or("?", |entry| entry.name);
        match table == plan.table {
            true => name.to_owned(),
            false => format!("{}.{name}", image.table(table).map_or("?", |table| table.name)),
        }
    };
    (rows.iter().zip(&tally.rows).enumerate())
        .map(|(at, (row, counts))| {
            let (low, high) = wilson(counts.hits, tally.rolls, Z_999);
            let declared = declared.and_then(|all| all.get(at));
            EntryStats {
                entry: entry(*row),
                item: item(image, *row).to_owned(),
                observed: counts.hits as f64 / rolls,
                interval: [low, high],
                declared: declared.map(|one| one.share),
                inside: declared.map(|one| one.share >= low - 1e-12 && one.share <= high + 1e-12),
                drops_per_roll: counts.drops as f64 / rolls,
                items_per_roll: counts.items as f64 / rolls,
                declared_items_per_roll: declared.map(|one| one.items),
                drought_p50: counts.drought(500),
                drought_p99: counts.drought(990),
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

/// Reads the value of each row's item, in millionths. Items missing from the file have the value 0.
fn read_values(
    path: &std::path::Path,
    image: &Image<ImageBytes>,
    rows: &[(u16, u16)],
) -> Result<Vec<i64>, Failure> {
    use std::io::Read as _;
    let invalid = |reason: String| {
        Failure::usage(format!("cannot use the values in {}: {reason}", path.display()))
            .hint("write JSON such as {\"gold_pile\": 12, \"lich_crown\": 2500.5}")
    };
    let mut bytes = Vec::new();
    let file = std::fs::File::open(path).map_err(|error| invalid(error.to_string()))?;
    let read = file.take(VALUES_BYTES_MAX + 1).read_to_end(&mut bytes);
    read.map_err(|error| invalid(error.to_string()))?;
    if bytes.len() as u64 > VALUES_BYTES_MAX {
        return Err(invalid(format!("more than {VALUES_BYTES_MAX} bytes")));
    }
    let text =
        cairn_ruleset::encoding::unicode(&bytes).map_err(|error| invalid(error.to_string()))?;
    let prices: BTreeMap<String, Box<RawValue>> =
        serde_json::from_str(&text).map_err(|error| invalid(error.to_string()))?;
    let items: Vec<&str> = rows.iter().map(|row| item(image, *row)).collect();
    let mut parsed: BTreeMap<&str, i64> = BTreeMap::new();
    for (name, raw) in &prices {
        if !items.contains(&name.as_str()) {
            return Err(invalid(format!("the table gives no item `{name}`"))
                .hint(suggest::hint(name, items.iter().copied())));
        }
        let number = value::parse_decimal(raw.get());
        parsed.insert(name, number.map_err(|error| invalid(format!("{name}: {error}")))?);
    }
    Ok(items.iter().map(|item| parsed.get(item).copied().unwrap_or(0)).collect())
}

fn draw(path: &std::path::Path, report: &Report) -> Result<(), Failure> {
    let bars: Vec<Bar> = (report.entries.iter())
        .map(|line| Bar {
            label: line.entry.clone(),
            observed: line.observed,
            interval: (line.interval[0], line.interval[1]),
            declared: line.declared,
        })
        .collect();
    let title = format!("{} of {}", report.table, report.ruleset);
    let subtitle = format!("{} rolls, seed {}", report.runs, report.seed);
    std::fs::write(path, plot::svg(&title, &subtitle, &bars)).map_err(|error| {
        Failure::usage(format!("cannot write the plot {}: {error}", path.display()))
    })
}
