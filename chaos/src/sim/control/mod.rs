//! The control-plane mode of the simulation: `cairn-control` on the simulated cores, network and disks.
//!
//! Operators and bridges publish, release, roll back and kill on several channels while nodes crash, leave and
//! join, keys are revoked, etcd fails, etcd's data or every disk is lost, and hosts of another fleet arrive.
//! Helm upgrades and rolls back, commands are retried and repeated, and absent hosts return to a fleet rebuilt
//! from a backup. Every decision comes from `cairn-control`. The code here is only its I/O layer: keys, etcd, the
//! archive's I/O, games and client loops. It records a [`Timeline`], against which the invariants C1 to C10 are checked.
//!
//! Every fourth seed has one embedded controller instead of etcd, with the faults of that controller's disk.
//!
//! With [`Config::has_games`], each seed is instead one rollout among games that crash, hang and exit.

#[cfg(test)]
mod administrators;
mod archive;
mod bugs;
mod client;
mod cluster;
mod embedded;
mod etcd;
mod faults;
mod follow_ups;
mod foreign;
mod game_rollout;
mod games;
mod helm;
mod inspection;
mod keys;
mod large;
mod lifecycle;
mod losses;
mod metric_gates;
mod observer;
mod overload;
mod process;
mod proposal;
mod revocation;
#[cfg(test)]
mod script;
mod search;
mod shell;
mod versions;
mod watch;
mod workload;

use std::collections::BTreeMap;
use std::fmt;
use std::time::Duration;

use cairn_gossip::Time;

pub use self::bugs::{BUGS, Bug, SeededDefect};
pub use self::game_rollout::{
    Case, DEFERRAL_SEEDS, FAMILIES, Family, HARMFUL_SAMPLE_SEEDS, HARMLESS_SAMPLE_SEEDS,
    KNOWN_LIMIT, LATE_CRASH_SEEDS, LOST_HOST_SEEDS, MATCH_SCENARIOS_COUNT, MATCH_SEEDS,
    PARTITION_SEEDS, SCENARIOS_COUNT, Score, YOUNG_FLEET_SEEDS, is_known_limit, match_scenario,
};
pub use self::large::{Stage, large, large_behind_nat};
pub use self::overload::overload;
pub use self::search::{run_with_defect, run_without_defect};
use crate::invariant::{self, Violation};
use crate::timeline::Timeline;

const CHANNELS: [&str; 3] = ["arena/prod", "hunt/prod", "hunt/test"];

/// Simulation parameters. The seed determines everything else.
#[derive(Clone, Debug)]
pub struct Config {
    /// Maximum number of concurrent nodes. The fleet starts with three quarters of them.
    pub nodes_max: u32,
    /// The nodes from this index on can only dial out, as behind NAT. The others are their seeds.
    pub dial_out_from: Option<u32>,
    /// Virtual duration of fault injection. A fault-free period follows.
    pub duration: Duration,
    /// Whether to run one rollout among simulated games, instead of the workload and its faults.
    pub has_games: bool,
    /// The enabled seeded defect.
    pub bug: Option<Bug>,
    /// Whether to print the control plane's events to standard error.
    pub verbose: bool,
}

impl Config {
    fn end(&self) -> Time {
        Time::ZERO.plus(self.duration + cluster::SETTLE_PERIOD)
    }
}

impl Default for Config {
    fn default() -> Config {
        Config {
            nodes_max: 8,
            dial_out_from: None,
            duration: Duration::from_secs(180),
            has_games: false,
            bug: None,
            verbose: false,
        }
    }
}

/// Occurrence counts of each fault, decision and command outcome.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Coverage(BTreeMap<String, u64>);

impl Coverage {
    /// Returns the count for a label such as `fault Crash` or `rollback exit 0`.
    #[must_use]
    pub fn of(&self, name: &str) -> u64 {
        self.0.get(name).copied().unwrap_or(0)
    }

    pub fn add(&mut self, other: &Coverage) {
        for (name, count) in &other.0 {
            *self.0.entry(name.clone()).or_default() += count;
        }
    }

    fn count(&mut self, name: impl Into<String>) {
        *self.0.entry(name.into()).or_default() += 1;
    }
}

impl fmt::Display for Coverage {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.iter().try_for_each(|(name, count)| writeln!(f, "{count:>8}  {name}"))
    }
}

#[derive(Clone, Debug)]
pub struct Report {
    pub seed: u64,
    /// Virtual time at the end of the run.
    pub ended: Time,
    pub violations: Vec<Violation>,
    /// Identical for runs with the same seed and configuration.
    pub trace_hash: u64,
    pub coverage: Coverage,
    pub timeline: Timeline,
}

impl fmt::Display for Report {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        const PRINTED_MAX: usize = 5;
        writeln!(f, "seed {}: {} violations", self.seed, self.violations.len())?;
        self.violations.iter().take(PRINTED_MAX).try_for_each(|one| writeln!(f, "  {one}"))?;
        let games = if self.timeline.rollout_result.is_some() { " --games" } else { "" };
        write!(f, "repeat with: cargo xtask sim --control{games} --seed {}", self.seed)
    }
}

/// Simulates one seed and checks the invariants.
#[must_use]
pub fn run(seed: u64, config: &Config) -> Report {
    run_to(config.end(), seed, config, None)
}

fn run_to(end: Time, seed: u64, config: &Config, focus: Option<Bug>) -> Report {
    let mut report = if config.has_games {
        game_rollout::run(seed, config)
    } else {
        let mut cluster = cluster::Cluster::new(seed, config, focus);
        cluster.run_to(end);
        cluster.into_report()
    };
    report.violations.extend(invariant::check_control(&report.timeline));
    report
}
