//! A deterministic simulation of a fleet that runs the production cores in virtual time.
//!
//! [`run`] drives one [`cairn_core::Agent`] per node through a queue of simulation events. One seed
//! determines all latencies, faults and client behavior. The observations of clients and of an external
//! observer are recorded in a [`History`] and checked by [`crate::invariant`]. No real clock is read, so a
//! fleet-hour costs milliseconds and a seed replays in any process.
//!
//! The fault schedule is drawn before the run, so [`shrink()`] can reduce it to the faults that violate
//! an invariant. [`BUGS`] are seeded defects that prove the checkers work. [`spread()`] benchmarks a
//! large fleet in three regions instead of injecting faults.
//!
//! [`control`] runs the control plane on the same cores, network and disks.

mod bugs;
mod bundle;
mod config;
mod consumer;
pub mod control;
mod coordinator;
mod disaster;
mod disk;
mod ephemeral;
mod fault;
mod fleet;
mod forgery;
mod games;
mod machine;
mod network;
mod node;
mod observer;
mod publisher;
mod queue;
mod regions;
mod restore;
mod rng;
mod schedule;
mod settle;
mod shell;
mod shrink;
mod size;
mod spread;
mod stall;
mod tap;
mod timers;
mod trace;
mod traffic;
mod trust;
mod world;

use std::fmt;

use cairn_gossip::Time;

pub use bugs::{BUGS, Bug, Detection, SeededDefect};
pub use config::SimConfig;
pub use schedule::{FAULTS, Fault, InjectedFault};
pub use shrink::{Shrunk, shrink};
pub use size::Sizes;
pub use spread::{Spread, Wave, spread};

use crate::history::History;
use crate::invariant::{self, Violation, i14_clocks, i18_same_trace};

#[derive(Clone, Debug)]
pub struct Report {
    pub seed: u64,
    pub nodes: u32,
    pub violations: Vec<Violation>,
    /// Identical for runs with the same seed and configuration (I18).
    pub trace_hash: u64,
    /// Virtual time at the end of the run.
    pub virtual_time: Time,
    pub events: u64,
    /// The fault schedule.
    pub injections: Vec<InjectedFault>,
    pub counts: Counts,
    /// Peak state sizes over all nodes.
    pub largest: Sizes,
    pub history: History,
}

/// Coverage counters, which prove that a run exercised faults and traffic.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Counts {
    /// Injected faults that took effect, indexed by [`Fault`].
    pub injected: [u64; FAULTS],
    /// Frames that arrived.
    pub frames: u64,
    /// Connections that broke.
    pub cuts: u64,
    pub idle_closed: u64,
    /// Connections dropped because the peer read too slowly.
    pub slow: u64,
    pub partitions: u64,
    pub crashes: u64,
    /// Hosts that were permanently replaced.
    pub replaced: u64,
    /// Publishes that were answered, retries included.
    pub published: u64,
    /// Publishes that were refused, or not confirmed in time.
    pub refused: u64,
    pub delivered: u64,
    pub activated: u64,
    /// Candidates that failed staging.
    pub rejected: u64,
    /// Frames that arrived with a flipped bit in their content.
    pub corrupted: u64,
    /// Frames redelivered after a reconnect.
    pub repeated: u64,
    /// Content requests dropped at the read limit.
    pub dropped_requests: u64,
    pub alarms: u64,
    /// Transactions that were handed to a disk.
    pub writes: u64,
    /// Unsynced transactions lost in a crash.
    pub lost_writes: u64,
    /// Crashes that left behind files of an uncommitted transaction.
    pub torn_writes: u64,
    /// Batches rejected because their epoch had expired.
    pub expired: u64,
    /// Old records that were proposed again.
    pub stale: u64,
    /// Publishes that were answered with the id of an earlier attempt.
    pub retried: u64,
    /// Batches received by a node that already had them.
    pub duplicates: u64,
    /// Events hidden from consumers because their key was a duplicate.
    pub suppressed: u64,
}

impl Counts {
    /// Returns the number of faults of this kind that took effect.
    #[must_use]
    pub fn of(&self, fault: Fault) -> u64 {
        self.injected[fault as usize]
    }

    /// Returns all counters except the injected faults, with their labels.
    #[must_use]
    pub fn labeled(&self) -> Vec<(&'static str, u64)> {
        let mut copy = *self;
        let fields = copy.fields().into_iter();
        fields.map(|(name, count)| (name, *count)).collect()
    }

    fn fields(&mut self) -> [(&'static str, &mut u64); 24] {
        let Counts {
            injected: _,
            frames,
            cuts,
            idle_closed,
            slow,
            partitions,
            crashes,
            replaced,
            published,
            refused,
            delivered,
            activated,
            rejected,
            corrupted,
            repeated,
            dropped_requests,
            alarms,
            writes,
            lost_writes,
            torn_writes,
            expired,
            stale,
            retried,
            duplicates,
            suppressed,
        } = self;
        [
            ("frames", frames),
            ("cuts", cuts),
            ("idle connections", idle_closed),
            ("slow peers", slow),
            ("partitions", partitions),
            ("crashes", crashes),
            ("replaced hosts", replaced),
            ("published", published),
            ("refused publishes", refused),
            ("delivered", delivered),
            ("activated", activated),
            ("rejected", rejected),
            ("corrupted", corrupted),
            ("repeated", repeated),
            ("unread requests", dropped_requests),
            ("alarms", alarms),
            ("writes", writes),
            ("lost writes", lost_writes),
            ("torn writes", torn_writes),
            ("expired", expired),
            ("stale directives", stale),
            ("retried", retried),
            ("duplicates", duplicates),
            ("suppressed", suppressed),
        ]
    }

    pub fn add(&mut self, other: &Counts) {
        for (sum, more) in self.injected.iter_mut().zip(other.injected) {
            *sum += more;
        }
        for ((_, sum), (_, more)) in self.fields().into_iter().zip(other.labeled()) {
            *sum += more;
        }
    }
}

impl fmt::Display for Counts {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let parts: Vec<String> =
            self.labeled().iter().map(|(name, count)| format!("{name} {count}")).collect();
        write!(f, "{}", parts.join(", "))
    }
}

impl Report {
    /// Returns the virtual hours summed over all nodes.
    #[must_use]
    pub fn node_hours(&self) -> f64 {
        f64::from(self.nodes) * self.virtual_time.0 as f64 / 3.6e12
    }
}

impl fmt::Display for Report {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let count = self.violations.len();
        writeln!(f, "seed {}: {count} violations", self.seed)?;
        for violation in self.violations.iter().take(20) {
            writeln!(f, "  {violation}")?;
        }
        if count > 20 {
            writeln!(f, "  and {} more", count - 20)?;
        }
        write!(f, "repeat with: cargo xtask sim --seed {}", self.seed)
    }
}

/// Simulates one seed and checks the invariants.
#[must_use]
pub fn run(seed: u64, config: &SimConfig) -> Report {
    let mut report = world::World::new(seed, config).run();
    report.violations.extend(invariant::check(&report.history));
    report
}

/// Simulates one seed with a seeded defect, twice if detecting it requires comparing traces.
#[must_use]
pub fn run_with_defect(seed: u64, defect: &SeededDefect, config: &SimConfig) -> Report {
    let config = if defect.needs_disasters { config.with_disasters() } else { config.clone() };
    let config = SimConfig { bug: Some(defect.bug), ..config };
    let mut report = run(seed, &config);
    let rerun = |config: &SimConfig| run(seed, config).trace_hash;
    let (first, at, found) = (report.trace_hash, report.virtual_time, &mut report.violations);
    match defect.detection {
        Detection::InOneRun => {}
        Detection::InASecondRun => i18_same_trace::check(seed, first, rerun(&config), at, found),
        Detection::WithSteadyClocks => {
            let steady = rerun(&SimConfig { clocks_jump: false, ..config });
            i14_clocks::check(seed, steady, first, at, found);
        }
    }
    report.violations.retain(|violation| defect.violates.contains(&violation.invariant));
    report
}
