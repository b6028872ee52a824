//! A deterministic simulation of a fleet, in virtual time, on exactly the cores that ship.
//!
//! [`run`] drives one [`cairn_core::Agent`] per node through a queue of simulation events. One seed
//! decides everything: latencies, the faults of machines, disks and the network, what clients publish
//! and where consumers go. What clients and an outside observer see is written into a [`History`] and
//! checked by [`crate::invariant`]. Nothing here reads a clock, so a fleet-hour costs milliseconds and
//! a seed replays in any process.
//!
//! The fault schedule is drawn before the run, so [`shrink()`] can reduce it to the faults that violate
//! an invariant. [`BUGS`] are seeded defects that prove the checkers work. [`spread()`] benchmarks a
//! large fleet in three regions instead of injecting faults.
//!
//! [`control`] runs the control plane on the same cores, network and disks.

mod bugs;
mod bundle;
mod chance;
mod config;
mod consumer;
pub mod control;
mod coordinator;
mod disaster;
mod disk;
mod ephemeral;
mod fault;
mod fleet;
mod games;
mod lying;
mod machine;
mod network;
mod node;
mod observer;
mod outbox;
mod publisher;
mod queue;
mod regions;
mod schedule;
mod settle;
mod shell;
mod shrink;
mod size;
mod spread;
mod tap;
mod timers;
mod trace;
mod traffic;
mod trust;
mod world;

use std::fmt;

use cairn_gossip::Time;

pub use bugs::{BUGS, Bug, Planted, Shows};
pub use config::SimConfig;
pub use schedule::{FAULTS, Fault, Strike};
pub use shrink::{Shrunk, shrink};
pub use size::Sizes;
pub use spread::{Spread, Wave, spread};

use crate::history::History;
use crate::invariant::{self, Violation, i14_clocks, i18_same_trace};

/// What a run showed.
#[derive(Clone, Debug)]
pub struct Report {
    /// Which run.
    pub seed: u64,
    /// How many nodes it had.
    pub nodes: u32,
    /// Every broken promise; empty is good.
    pub violations: Vec<Violation>,
    /// Equal for equal runs (I18).
    pub trace_hash: u64,
    /// How far virtual time went.
    pub virtual_time: Time,
    /// Happenings that were processed.
    pub happenings: u64,
    /// What the world did.
    pub strikes: Vec<Strike>,
    /// What came of that, and what clients did.
    pub counts: Counts,
    /// The most that any node kept.
    pub largest: Sizes,
    /// What was judged.
    pub history: History,
}

/// How much happened: a run that broke nothing and moved nothing proves nothing.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Counts {
    /// Strikes that hit something, by [`Fault`].
    pub struck: [u64; FAULTS],
    /// Frames that arrived.
    pub frames: u64,
    /// Connections that broke.
    pub cuts: u64,
    /// Connections that were closed because nobody needed them.
    pub unneeded: u64,
    /// Connections that were given up because the peer read too slowly.
    pub slow: u64,
    /// Partitions.
    pub partitions: u64,
    /// Crashes.
    pub crashes: u64,
    /// Hosts that were replaced for good.
    pub replaced: u64,
    /// Publishes that were answered, retries included.
    pub published: u64,
    /// Publishes that were refused, or not confirmed in time.
    pub refused: u64,
    /// Deliveries to consumers.
    pub delivered: u64,
    /// Activations.
    pub activated: u64,
    /// Candidates that failed staging.
    pub rejected: u64,
    /// Frames that arrived with a flipped bit in their content.
    pub corrupted: u64,
    /// Frames that arrived once more after a reconnect.
    pub repeated: u64,
    /// Requests for content that nobody got round to.
    pub unread: u64,
    /// Alarms that replicas raised.
    pub alarms: u64,
    /// Transactions that were handed to a disk.
    pub writes: u64,
    /// Transactions that a crash took back because they were not synced.
    pub lost_writes: u64,
    /// Crashes that left files of a transaction behind whose commit is missing.
    pub torn_writes: u64,
    /// Batches that were refused because everybody has forgotten their epoch.
    pub forgotten: u64,
    /// Old records that were proposed again.
    pub stale: u64,
    /// Publishes that were answered with the id of an earlier attempt.
    pub retried: u64,
    /// Batches that arrived at a node that knew them.
    pub duplicates: u64,
    /// Copies of a key that were delivered and not shown.
    pub suppressed: u64,
}

impl Counts {
    /// Strikes of a kind that hit something.
    #[must_use]
    pub fn of(&self, fault: Fault) -> u64 {
        self.struck[fault as usize]
    }

    /// All but the strikes, with their names.
    #[must_use]
    pub fn named(&self) -> Vec<(&'static str, u64)> {
        let mut copy = *self;
        let fields = copy.fields().into_iter();
        fields.map(|(name, count)| (name, *count)).collect()
    }

    fn fields(&mut self) -> [(&'static str, &mut u64); 24] {
        let Counts {
            struck: _,
            frames,
            cuts,
            unneeded,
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
            unread,
            alarms,
            writes,
            lost_writes,
            torn_writes,
            forgotten,
            stale,
            retried,
            duplicates,
            suppressed,
        } = self;
        [
            ("frames", frames),
            ("cuts", cuts),
            ("unneeded connections", unneeded),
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
            ("unread requests", unread),
            ("alarms", alarms),
            ("writes", writes),
            ("lost writes", lost_writes),
            ("torn writes", torn_writes),
            ("forgotten", forgotten),
            ("stale directives", stale),
            ("retried", retried),
            ("duplicates", duplicates),
            ("suppressed", suppressed),
        ]
    }

    /// Adds another run's counts.
    pub fn add(&mut self, other: &Counts) {
        for (sum, more) in self.struck.iter_mut().zip(other.struck) {
            *sum += more;
        }
        for ((_, sum), (_, more)) in self.fields().into_iter().zip(other.named()) {
            *sum += more;
        }
    }
}

impl fmt::Display for Counts {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let happened: Vec<String> =
            self.named().iter().map(|(name, count)| format!("{name} {count}")).collect();
        write!(f, "{}", happened.join(", "))
    }
}

impl Report {
    /// Virtual hours of all nodes together.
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

/// Simulates one seed and judges it.
#[must_use]
pub fn run(seed: u64, config: &SimConfig) -> Report {
    let mut report = world::World::new(seed, config).run();
    report.violations.extend(invariant::check(&report.history));
    report
}

/// Simulates one seed with a planted bug, and once more if that is how the bug shows.
#[must_use]
pub fn hunt(seed: u64, planted: &Planted, config: &SimConfig) -> Report {
    let config = if planted.needs_disasters { config.with_disasters() } else { config.clone() };
    let config = SimConfig { bug: Some(planted.bug), ..config };
    let mut report = run(seed, &config);
    let again = |config: &SimConfig| run(seed, config).trace_hash;
    let (first, at, found) = (report.trace_hash, report.virtual_time, &mut report.violations);
    match planted.shows {
        Shows::InOneRun => {}
        Shows::InASecondRun => i18_same_trace::check(seed, first, again(&config), at, found),
        Shows::WithSteadyClocks => {
            let steady = again(&SimConfig { clocks_jump: false, ..config });
            i14_clocks::check(seed, steady, first, at, found);
        }
    }
    report.violations.retain(|violation| planted.breaks.contains(&violation.invariant));
    report
}
