//! Benchmarks fleets of up to 500 real processes, and checks that they stay correct and recover from faults.
//!
//! `cargo xtask bench scale --help` lists the arguments, and `docs/benchmarks.md` describes the method.
#![allow(clippy::disallowed_methods, reason = "a bench reads the real clock")]

mod agents;
#[path = "../common/mod.rs"]
mod common;
mod events;
mod games;
mod meter;
mod operator;
mod serf;

use std::path::PathBuf;
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use cairn_tests::shutdown::run_until_signal;
use clap::{Parser, ValueEnum};

use common::table::Table;
use meter::Meter;

/// The time between two process starts.
const START_INTERVAL: Duration = Duration::from_millis(50);
/// The size at which `pause` and `restart` run unless `--phases` names them.
const RECOVERY_SIZE: usize = 200;

/// The rows for `docs/benchmarks.md`, with their budgets. Elapsed times have none: in a large fleet they are mostly
/// the sum of all nodes' CPU time.
const DOC_ROWS: [(&str, &str); 18] = [
    ("join, time", ""),
    ("join, CPU per node", ""),
    ("first release, command", ""),
    ("release, live everywhere", ""),
    ("release, traffic per node", ""),
    ("rollback, live everywhere", ""),
    ("rollback, command", ""),
    ("staged rollout, command", ""),
    ("staged rollout, CPU per node", "100 ms"),
    ("staged rollout, traffic per node", "256 KB"),
    ("events, time", ""),
    ("rest, CPU per node", ""),
    ("rest, traffic per node", "2 KB/s"),
    ("rest, private dirty memory", "8 MB"),
    ("rest, highest private dirty memory", ""),
    ("pause, until at rest", ""),
    ("restart, until at rest", ""),
    ("loss of a tenth, time", ""),
];

/// Measure fleets of real processes in network namespaces (needs root)
#[derive(Parser)]
struct Options {
    /// Numbers of processes
    #[arg(long, value_delimiter = ',', default_value = "50,200,500")]
    #[arg(value_parser = clap::value_parser!(u16).range(5..=1000))]
    sizes: Vec<u16>,
    /// Phases after the join and the first release [default: all; pause and restart only at 200]
    #[arg(long, value_delimiter = ',')]
    phases: Vec<Phase>,
    /// Programs to measure [default: this version, and each baseline whose variable is set]
    #[arg(long, value_delimiter = ',')]
    programs: Vec<Program>,
    /// Seconds after which a command or a wait times out
    #[arg(long, default_value_t = 60, value_parser = clap::value_parser!(u64).range(10..=3600))]
    timeout: u64,
    /// Let every game answer requests, as a web service does
    #[arg(long)]
    services: bool,
    /// After each phase, print the gossip bytes by kind of frame
    #[arg(long)]
    frames: bool,
    /// Passed by `cargo bench`
    #[arg(long = "bench", hide = true)]
    _bench: bool,
}

/// The phases, in the order in which they run.
#[derive(Clone, Copy, Debug, PartialEq, ValueEnum)]
enum Phase {
    /// Start the processes; always runs
    Join,
    /// Release a changed weight and roll it back
    Release,
    /// Roll out in three steps
    Staged,
    /// Deliver events to a consumer on every node
    Events,
    /// Measure the idle fleet
    Rest,
    /// Stop all processes for 30 s, then recover and roll back
    Pause,
    /// Restart all agents at once, then recover and roll back
    Restart,
    /// Kill a tenth of the processes
    Loss,
}

#[derive(Clone, Copy, PartialEq, ValueEnum)]
enum Program {
    /// This version, or the binary in CAIRN_UNDER_TEST
    Cairn,
    /// The `cairn` binary in CAIRN_RIVAL
    Rival,
    /// The serf binary in CAIRN_SERF
    Serf,
}

impl Options {
    fn timeout(&self) -> Duration {
        Duration::from_secs(self.timeout)
    }

    fn phases(&self, size: usize) -> impl Iterator<Item = Phase> {
        // Recovery is measured against the traffic at rest.
        let is_recovery = |phase: &Phase| matches!(phase, Phase::Pause | Phase::Restart);
        Phase::value_variants().iter().copied().filter(move |phase| match phase {
            Phase::Join => true,
            _ if self.phases.is_empty() => size == RECOVERY_SIZE || !is_recovery(phase),
            Phase::Rest if self.phases.iter().any(is_recovery) => true,
            _ => self.phases.contains(phase),
        })
    }

    /// Returns the selected programs with their column labels and binaries.
    fn programs(&self) -> Result<Vec<(Program, String, PathBuf)>> {
        let mut programs = Vec::new();
        if self.programs.is_empty() || self.programs.contains(&Program::Cairn) {
            programs.push((Program::Cairn, "this version".to_owned(), common::under_test()));
        }
        for (program, variable) in [(Program::Rival, "CAIRN_RIVAL"), (Program::Serf, "CAIRN_SERF")]
        {
            let binary = std::env::var_os(variable).map(PathBuf::from);
            if self.programs.contains(&program) || self.programs.is_empty() && binary.is_some() {
                let binary = binary.with_context(|| format!("set {variable} to the binary"))?;
                programs.push((program, common::name_of(&binary), binary));
            }
        }
        Ok(programs)
    }
}

#[tokio::main(flavor = "current_thread")]
async fn main() -> Result<()> {
    let options = Options::parse();
    cairn_harness::descriptors::raise_limit()?;
    run_until_signal(measure(&options)).await
}

async fn measure(options: &Options) -> Result<()> {
    let programs = options.programs()?;
    let mut failures = Vec::new();
    for size in options.sizes.iter().copied().map(usize::from) {
        let mut table = Table::new(programs.iter().map(|(_, name, _)| name.clone()).collect());
        for (column, (program, name, binary)) in programs.iter().enumerate() {
            println!("\n{size} processes of {name}");
            let mut meter = Meter::new(&mut table, column, options.timeout())?;
            match program {
                Program::Serf => serf::run(binary, size, options, &mut meter).await?,
                _ => agents::run(binary, size, options, &mut meter).await?,
            }
            if *program == Program::Cairn {
                failures
                    .extend(meter.failures.iter().map(|text| format!("{size} processes: {text}")));
            }
        }
        table.print();
        table.print_doc_rows(size, &DOC_ROWS);
    }
    ensure!(failures.is_empty(), "this version failed:\n{}", failures.join("\n"));
    Ok(())
}
