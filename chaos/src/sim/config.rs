//! The simulation's configuration: the fleet and the intensity of faults.

use std::sync::Arc;
use std::time::Duration;

use super::bugs::{BUGS, Bug};
use super::rng::Rng;
use super::schedule::{Fault, InjectedFault};

/// Simulation parameters. The seed determines everything else.
#[derive(Clone, Debug)]
pub struct SimConfig {
    /// Number of nodes, 1 to 10,000.
    pub nodes: u32,
    /// The nodes from this index on can only dial out, as behind NAT. The others are their seeds.
    pub dial_out_from: Option<u32>,
    /// Virtual duration of fault injection. Up to [`SimConfig::settle_max`] without faults follows.
    pub duration: Duration,
    /// Virtual time in which the fleet must converge after faults end (I10).
    pub settle_max: Duration,
    /// Length of an epoch, the unit of event expiry. Selects the profile of [`SimConfig::month`].
    pub epoch: Option<Duration>,
    /// Whether all but the controllers are short-lived sidecars: see [`SimConfig::elastic`].
    pub is_elastic: bool,
    /// See [`SimConfig::with_disasters`].
    pub has_disasters: bool,
    /// Whether a leader signs new epochs. Without them nothing expires.
    pub has_leader: bool,
    pub clocks_jump: bool,
    /// The enabled seeded defect.
    pub bug: Option<Bug>,
    /// Replaces the faults that the seed would schedule. They must be in time order.
    pub script: Option<Arc<[InjectedFault]>>,
    /// Restricts injection to these indexes into the [`Report::injections`](super::Report::injections) of a full
    /// run.
    pub only: Option<Arc<[usize]>>,
    /// Whether to print the trace to standard error.
    pub verbose: bool,
}

impl Default for SimConfig {
    fn default() -> SimConfig {
        SimConfig {
            nodes: 5,
            dial_out_from: None,
            duration: Duration::from_secs(600),
            settle_max: Duration::from_secs(30),
            epoch: None,
            is_elastic: false,
            has_disasters: false,
            has_leader: true,
            clocks_jump: true,
            bug: None,
            script: None,
            only: None,
            verbose: false,
        }
    }
}

impl SimConfig {
    /// Thirty days of a small fleet whose nodes restart and publish every few minutes, and whose hosts are
    /// permanently replaced several times an hour.
    ///
    /// Protocol periods are longer than in production. Epochs bound memory, and last a day in the agent. Run
    /// time grows with the retained state, and therefore with `epoch`.
    #[must_use]
    pub fn month(epoch: Duration) -> SimConfig {
        SimConfig {
            nodes: 6,
            duration: Duration::from_secs(30 * DAY),
            settle_max: Duration::from_secs(3_600),
            epoch: Some(epoch),
            ..SimConfig::default()
        }
    }

    /// An autoscaled fleet of `nodes` on average. Three are controllers, which restart occasionally. The
    /// others are ephemeral publishers that fail permanently at a rate of 2,000 an hour. Probes, heartbeats
    /// and membership gossip are rarer than in the agent, which shortens the run and keeps dead nodes in the
    /// views for longer.
    #[must_use]
    pub fn elastic(nodes: u32, duration: Duration) -> SimConfig {
        SimConfig {
            // A quarter of the addresses are vacant at any time.
            nodes: nodes.max(8) * 4 / 3,
            duration,
            settle_max: Duration::from_secs(300),
            is_elastic: true,
            ..SimConfig::default()
        }
    }

    /// Two zones of three nodes, with small logs and a real timer. Zones are lost, and sometimes every
    /// disk, while consumers move between the nodes.
    #[must_use]
    pub fn with_disasters(&self) -> SimConfig {
        // The five minutes of I19, because consumers may still be waiting for lost events.
        let settle_max = Duration::from_secs(300);
        SimConfig { nodes: 6, settle_max, has_disasters: true, ..self.clone() }
    }

    /// Enables the named defect. Returns false if the name is not in [`BUGS`].
    pub fn enable_defect(&mut self, name: &str) -> bool {
        self.bug = BUGS.iter().find(|defect| defect.name == name).map(|defect| defect.bug);
        self.bug.is_some()
    }
}

const DAY: u64 = 24 * 3_600;

type Range = (Duration, Duration);

/// Multipliers for the nodes' protocol periods.
#[derive(Clone, Copy, Debug)]
pub(crate) struct PeriodFactors {
    pub(crate) membership: u32,
    pub(crate) heartbeat: u32,
    pub(crate) redial: u32,
}

const UNSCALED: PeriodFactors = PeriodFactors { membership: 1, heartbeat: 1, redial: 1 };

/// The fault profile of one run. It is drawn from the seed, so that intensity varies between runs.
#[derive(Clone, Debug)]
pub(crate) struct Faults {
    /// Mean interval of each fault.
    pub(crate) intervals: Vec<(Fault, Duration)>,
    /// One-way network latency, unless `regions` is set.
    pub(crate) latency: Range,
    /// Whether the fleet spans three regions with fixed latencies.
    pub(crate) regions: bool,
    /// Transmission time per byte.
    pub(crate) byte_nanos: u64,
    pub(crate) disk_delay: Range,
    pub(crate) stage_delay: Range,
    pub(crate) partition_for: Duration,
    pub(crate) down_for: Duration,
    /// One in this many crashes keeps a node offline for up to `long_outage_max`; 0 disables that. The
    /// other nodes take its faults meanwhile, so that outages do not reduce the workload.
    pub(crate) long_outage_one_in: usize,
    pub(crate) long_outage_max: Duration,
    /// Whether hosts lose their disks. If so, publishes wait for a second copy and consumers store their own
    /// cursors.
    pub(crate) loses_disks: bool,
    /// Whether a failed zone stays unreachable for longer than nodes wait for its events. Games then use
    /// neither keys nor causal order, which are guaranteed only within that timeout.
    pub(crate) has_outages: bool,
    /// A log size limit that forces eviction.
    pub(crate) log_events_max: Option<u64>,
    /// A lower limit for the last node, which therefore skips history.
    pub(crate) sidecar_events_max: Option<u64>,
    /// Number of initial nodes that never lose their disks and crash only with the whole fleet. An epoch can
    /// end only if some node still knows its age.
    pub(crate) stable_nodes: usize,
    /// The nodes from this index on are ephemeral.
    pub(crate) ephemeral_from: usize,
    /// Mean duration of a full or hung disk, or a memory shortage.
    pub(crate) shortage_for: Duration,
    pub(crate) publish_every: Duration,
    /// Percent of events that use a consumer's cursor as their causal context.
    pub(crate) causal_percent: u64,
    /// Minimum age of an epoch before the leader signs the next.
    pub(crate) epoch_length: Duration,
    /// Percent of blob frames of a bad link that arrive with a flipped bit.
    pub(crate) corrupt_percent: u64,
    /// Percent of reconnects that resend the last frames of the previous connection.
    pub(crate) repeat_percent: u64,
    /// Percent of content requests that are dropped.
    pub(crate) unread_percent: u64,
    /// Size of the active view. With a small view, updates take several hops.
    pub(crate) view_max: usize,
    pub(crate) periods: PeriodFactors,
}

impl Faults {
    pub(crate) fn draw(rng: &mut Rng) -> Faults {
        let millis =
            |rng: &mut Rng, low: u64, high: u64| Duration::from_millis(rng.between(low, high));
        let latency_min = Duration::from_micros(rng.between(50, 20_000));
        let disk_min = Duration::from_micros(rng.between(50, 5_000));
        let publish_every = millis(rng, 4_000, 20_000);
        let epoch_length = millis(rng, 50_000, 200_000);
        let mut faults = Faults {
            intervals: vec![
                (Fault::CutLinks, millis(rng, 2_000, 30_000)),
                (Fault::Partition, millis(rng, 40_000, 300_000)),
                (Fault::Crash, millis(rng, 25_000, 150_000)),
                (Fault::CutSession, millis(rng, 5_000, 60_000)),
                (Fault::Timer, publish_every * 4),
                (Fault::Release, millis(rng, 40_000, 120_000)),
                (Fault::Stale, millis(rng, 40_000, 200_000)),
                (Fault::Kill, millis(rng, 40_000, 200_000)),
                (Fault::JumpClock, millis(rng, 40_000, 200_000)),
                (Fault::GameRead, Duration::from_secs(6)),
                (Fault::Inspect, Duration::from_secs(30)),
                (Fault::AdvanceEpoch, epoch_length / 8),
            ],
            latency: (latency_min, latency_min * rng.between(2, 10) as u32),
            regions: false,
            byte_nanos: [8, 8, 80, 1_000][rng.below(4)],
            disk_delay: (disk_min, disk_min * rng.between(2, 40) as u32),
            stage_delay: (Duration::from_millis(5), millis(rng, 50, 2_000)),
            partition_for: millis(rng, 1_000, 40_000),
            down_for: millis(rng, 100, 20_000),
            long_outage_one_in: 0,
            long_outage_max: Duration::ZERO,
            loses_disks: false,
            has_outages: false,
            log_events_max: None,
            sidecar_events_max: None,
            stable_nodes: 0,
            ephemeral_from: usize::MAX,
            shortage_for: millis(rng, 1_000, 30_000),
            publish_every,
            causal_percent: 30,
            epoch_length,
            corrupt_percent: rng.between(0, 30),
            repeat_percent: rng.between(0, 60),
            unread_percent: rng.between(0, 20),
            view_max: rng.between(2, 6) as usize,
            periods: UNSCALED,
        };
        // Enable one family of faults per run, so that it occurs often enough.
        let family = rng.below(4);
        let mut add = |kinds: &[Fault]| {
            let each = kinds.iter().map(|kind| (*kind, millis(rng, 40_000, 160_000)));
            faults.intervals.extend(each);
        };
        match family {
            0 => add(&[Fault::Isolate, Fault::HungDisk]),
            1 => {
                add(&[Fault::Snapshot, Fault::Rewind, Fault::Clone, Fault::Replace]);
                faults.loses_disks = true;
                // Shorter than it takes to lose every disk that has an event.
                faults.partition_for = millis(rng, 500, 4_000);
                // The wait for lost events outlasts a crash, and must end within the time to settle.
                faults.down_for = faults.down_for.min(Duration::from_secs(8));
            }
            2 => add(&[Fault::BitRot, Fault::FullDisk, Fault::FailedSync, Fault::OutOfMemory]),
            _ => {
                add(&[Fault::Flood, Fault::Forgery, Fault::ConcurrentRelease, Fault::RestoreBackup])
            }
        }
        if rng.percent(30) {
            faults.ephemeral_from = 3;
        }
        faults
    }

    /// Returns the faults of [`SimConfig::with_disasters`].
    pub(crate) fn disasters(rng: &mut Rng) -> Faults {
        let (seconds, has_outages) = (Duration::from_secs, rng.percent(40));
        let mut intervals = vec![
            (Fault::CutLinks, seconds(20)),
            (Fault::Crash, seconds(60)),
            (Fault::CutSession, seconds(6)),
            (Fault::AdvanceEpoch, seconds(15)),
            (Fault::LoseZone, seconds(rng.between(150, 400))),
            (Fault::LoseAllDisks, seconds(rng.between(300, 1_200))),
            (Fault::RestartSidecar, seconds(30)),
            (Fault::Hang, seconds(25)),
        ];
        if !has_outages {
            intervals.extend([
                (Fault::Partition, seconds(150)),
                (Fault::ReuseKey, seconds(15)),
                (Fault::JoinBehind, seconds(100)),
            ]);
        }
        Faults {
            intervals,
            partition_for: seconds(10),
            down_for: seconds(rng.between(1, 10)),
            loses_disks: true,
            has_outages,
            log_events_max: rng.percent(50).then(|| rng.between(30, 80)),
            sidecar_events_max: (!has_outages && rng.percent(50)).then(|| rng.between(5, 30)),
            ephemeral_from: if has_outages { usize::MAX } else { 4 },
            publish_every: seconds(4),
            causal_percent: if has_outages { 0 } else { 10 },
            epoch_length: seconds(rng.between(100, 200)),
            periods: PeriodFactors { membership: 2, ..UNSCALED },
            ..Faults::draw(rng)
        }
    }

    /// Returns the faults of [`SimConfig::month`].
    pub(crate) fn month(epoch: Duration) -> Faults {
        let seconds = Duration::from_secs;
        let hours = |hours: u64| seconds(3_600 * hours);
        Faults {
            intervals: vec![
                (Fault::CutLinks, hours(1)),
                (Fault::Partition, hours(12)),
                (Fault::Crash, seconds(380)),
                (Fault::Replace, seconds(1_050)),
                (Fault::CutSession, hours(2)),
                (Fault::Timer, hours(24)),
                (Fault::Release, hours(7 * 24)),
                (Fault::Stale, hours(1)),
                (Fault::GameRead, hours(2)),
                (Fault::Inspect, hours(2)),
                (Fault::AdvanceEpoch, epoch / 8),
            ],
            latency: (Duration::from_millis(1), Duration::from_millis(20)),
            regions: false,
            byte_nanos: 8,
            disk_delay: (Duration::from_millis(1), Duration::from_millis(20)),
            stage_delay: (Duration::from_millis(5), Duration::from_millis(50)),
            // Shorter than it takes to replace every host that has an event.
            partition_for: seconds(120),
            down_for: seconds(20),
            long_outage_one_in: 1_000,
            // Longer than any retention period.
            long_outage_max: epoch * 7,
            loses_disks: true,
            has_outages: false,
            log_events_max: None,
            sidecar_events_max: None,
            stable_nodes: 3,
            ephemeral_from: usize::MAX,
            shortage_for: seconds(30),
            publish_every: hours(6),
            causal_percent: 3,
            epoch_length: epoch,
            corrupt_percent: 5,
            repeat_percent: 5,
            unread_percent: 0,
            view_max: 5,
            periods: PeriodFactors { membership: 100, heartbeat: 60, redial: 30 },
        }
    }

    /// Returns the faults of [`SimConfig::elastic`] for `nodes` addresses.
    pub(crate) fn elastic(nodes: u32) -> Faults {
        let (minutes, replace) =
            (|count: u64| Duration::from_secs(60 * count), Duration::from_millis(1_780));
        Faults {
            intervals: vec![
                (Fault::Replace, replace),
                (Fault::Crash, minutes(10)),
                (Fault::CutLinks, minutes(1)),
                (Fault::CutSession, minutes(1)),
                (Fault::Inspect, minutes(5)),
                (Fault::AdvanceEpoch, minutes(60)),
            ],
            down_for: replace * nodes / 4,
            stable_nodes: 3,
            ephemeral_from: 3,
            publish_every: Duration::from_secs(20),
            causal_percent: 10,
            periods: PeriodFactors { membership: 4, heartbeat: 4, redial: 4 },
            ..Faults::regions()
        }
    }

    /// Returns a fault-free profile with three regions and production settings.
    pub(crate) fn regions() -> Faults {
        Faults {
            intervals: Vec::new(),
            latency: (Duration::ZERO, Duration::ZERO),
            regions: true,
            // A gigabit a second.
            byte_nanos: 8,
            disk_delay: (Duration::from_micros(500), Duration::from_millis(3)),
            stage_delay: (Duration::from_millis(4), Duration::from_millis(6)),
            partition_for: Duration::from_secs(60),
            // Effectively permanent.
            down_for: Duration::from_secs(DAY),
            long_outage_one_in: 0,
            long_outage_max: Duration::ZERO,
            loses_disks: false,
            has_outages: false,
            log_events_max: None,
            sidecar_events_max: None,
            stable_nodes: 0,
            ephemeral_from: usize::MAX,
            shortage_for: Duration::ZERO,
            publish_every: Duration::from_secs(DAY),
            causal_percent: 0,
            epoch_length: Duration::from_secs(DAY),
            corrupt_percent: 0,
            repeat_percent: 0,
            unread_percent: 0,
            view_max: cairn_gossip::Config::new(super::node::address(0)).membership.active_view_max,
            periods: UNSCALED,
        }
    }
}
