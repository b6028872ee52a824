//! The simulation's configuration: the fleet and the intensity of faults.

use std::sync::Arc;
use std::time::Duration;

use super::bugs::{BUGS, Bug};
use super::chance::Chance;
use super::schedule::Fault;

/// What to simulate. The seed decides everything else.
#[derive(Clone, Debug)]
pub struct SimConfig {
    /// Nodes, 1 to 10,000.
    pub nodes: u32,
    /// Virtual time with faults; up to [`SimConfig::settle_max`] follows without.
    pub duration: Duration,
    /// Virtual time in which the fleet must agree after faults end (I10).
    pub settle_max: Duration,
    /// Days instead of minutes, and how long an epoch lasts then: see [`SimConfig::month`].
    pub epoch: Option<Duration>,
    /// Whether all but the controllers are short-lived sidecars: see [`SimConfig::elastic`].
    pub is_elastic: bool,
    /// See [`SimConfig::with_disasters`].
    pub has_disasters: bool,
    /// Whether somebody leads, who signs epochs: without them nothing is ever forgotten.
    pub is_led: bool,
    /// Whether wall clocks jump.
    pub clocks_jump: bool,
    /// A bug that is put back.
    pub bug: Option<Bug>,
    /// The places of the only strikes that happen, of [`Report::strikes`](super::Report::strikes) in a
    /// run with all of them.
    pub only: Option<Arc<[usize]>>,
    /// Print everything that happens to standard error.
    pub verbose: bool,
}

impl Default for SimConfig {
    fn default() -> SimConfig {
        SimConfig {
            nodes: 5,
            duration: Duration::from_secs(600),
            settle_max: Duration::from_secs(30),
            epoch: None,
            is_elastic: false,
            has_disasters: false,
            is_led: true,
            clocks_jump: true,
            bug: None,
            only: None,
            verbose: false,
        }
    }
}

impl SimConfig {
    /// Thirty days of a small fleet whose nodes restart every few minutes, each time with something
    /// to publish, and whose hosts are replaced for good several times an hour.
    ///
    /// The nodes' periods are longer than those that ship. What bounds memory are epochs: a day each
    /// in the agent. The time that a month takes grows with what nodes keep, and that with `epoch`.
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

    /// An autoscaled fleet of `nodes` on average. Three are controllers, which restart now and then. The others are
    /// ephemeral, publish, and crash for good at a rate of 2,000 an hour. Probes, heartbeats and membership gossip are rarer
    /// than in the agent, which shortens the run and keeps dead nodes in the views for longer.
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

    /// Puts the bug of that name back. False for a name that is none of [`BUGS`].
    pub fn plant(&mut self, name: &str) -> bool {
        self.bug = BUGS.iter().find(|planted| planted.name == name).map(|planted| planted.bug);
        self.bug.is_some()
    }
}

const DAY: u64 = 24 * 3_600;

type Range = (Duration, Duration);

/// How many times longer than usual the nodes' own periods are.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Periods {
    pub(crate) membership: u32,
    pub(crate) pulse: u32,
    pub(crate) redial: u32,
}

const USUAL: Periods = Periods { membership: 1, pulse: 1, redial: 1 };

/// How badly one run is treated; drawn from the seed, so that some runs are calm and some are brutal.
#[derive(Clone, Debug)]
pub(crate) struct Faults {
    /// How often what happens, on average.
    pub(crate) every: Vec<(Fault, Duration)>,
    /// From one machine to another; see also `regions`.
    pub(crate) latency: Range,
    /// The fleet stands in three regions, whose distances are fixed.
    pub(crate) regions: bool,
    /// What a byte takes to leave a machine.
    pub(crate) byte_nanos: u64,
    pub(crate) disk_delay: Range,
    pub(crate) stage_delay: Range,
    pub(crate) partition_for: Duration,
    pub(crate) down_for: Duration,
    /// One crash in so many keeps a node away for up to `away_max`; 0 for none.
    pub(crate) away_one_in: usize,
    pub(crate) away_max: Duration,
    /// Hosts lose what their disks had. Then everything is published so that a second one has it, and
    /// no node is trusted with a consumer's place.
    pub(crate) loses_disks: bool,
    /// A failed zone stays out of reach for longer than nodes wait for its events. Games then use no
    /// keys and no causal order, which are guaranteed only within that wait.
    pub(crate) has_outages: bool,
    /// A limit that makes logs evict.
    pub(crate) log_events_max: Option<u64>,
    /// So many first nodes never lose theirs, and crash with all others only: an epoch ends when
    /// somebody remembers that it lasted long enough.
    pub(crate) steady: usize,
    /// The nodes from this index on are ephemeral.
    pub(crate) ephemeral_from: usize,
    /// How long a full disk stays full, and a machine without memory.
    pub(crate) short_for: Duration,
    pub(crate) publish_every: Duration,
    /// Percent of events that name what some consumer was given.
    pub(crate) because_percent: u64,
    /// How long whoever leads waits before it signs another epoch.
    pub(crate) epoch_lasts: Duration,
    /// Percent of blob frames of a bad link that arrive with a flipped bit.
    pub(crate) corrupt_percent: u64,
    /// Percent of reconnects that repeat the last frames of the connection before.
    pub(crate) repeat_percent: u64,
    /// Percent of a peer's requests for content that nobody gets round to.
    pub(crate) unread_percent: u64,
    /// Peers that a node keeps a connection to: with few, news takes several hops.
    pub(crate) view_max: usize,
    pub(crate) periods: Periods,
}

impl Faults {
    pub(crate) fn draw(chance: &mut Chance) -> Faults {
        let millis = |chance: &mut Chance, low: u64, high: u64| {
            Duration::from_millis(chance.between(low, high))
        };
        let latency_min = Duration::from_micros(chance.between(50, 20_000));
        let disk_min = Duration::from_micros(chance.between(50, 5_000));
        let publish_every = millis(chance, 4_000, 20_000);
        let epoch_lasts = millis(chance, 50_000, 200_000);
        let mut faults = Faults {
            every: vec![
                (Fault::CutLinks, millis(chance, 2_000, 30_000)),
                (Fault::Partition, millis(chance, 40_000, 300_000)),
                (Fault::Crash, millis(chance, 25_000, 150_000)),
                (Fault::CutSession, millis(chance, 5_000, 60_000)),
                (Fault::Timer, publish_every * 4),
                (Fault::Release, millis(chance, 40_000, 120_000)),
                (Fault::Stale, millis(chance, 40_000, 200_000)),
                (Fault::Kill, millis(chance, 40_000, 200_000)),
                (Fault::JumpClock, millis(chance, 40_000, 200_000)),
                (Fault::Play, Duration::from_secs(6)),
                (Fault::Look, Duration::from_secs(30)),
                (Fault::Lead, epoch_lasts / 8),
            ],
            latency: (latency_min, latency_min * chance.between(2, 10) as u32),
            regions: false,
            byte_nanos: [8, 8, 80, 1_000][chance.below(4)],
            disk_delay: (disk_min, disk_min * chance.between(2, 40) as u32),
            stage_delay: (Duration::from_millis(5), millis(chance, 50, 2_000)),
            partition_for: millis(chance, 1_000, 40_000),
            down_for: millis(chance, 100, 20_000),
            away_one_in: 0,
            away_max: Duration::ZERO,
            loses_disks: false,
            has_outages: false,
            log_events_max: None,
            steady: 0,
            ephemeral_from: usize::MAX,
            short_for: millis(chance, 1_000, 30_000),
            publish_every,
            because_percent: 30,
            epoch_lasts,
            corrupt_percent: chance.between(0, 30),
            repeat_percent: chance.between(0, 60),
            unread_percent: chance.between(0, 20),
            view_max: chance.between(2, 6) as usize,
            periods: USUAL,
        };
        // One kind of misfortune a run, so that there is enough of it.
        let misfortune = chance.below(4);
        let mut add = |kinds: &[Fault]| {
            let each = kinds.iter().map(|kind| (*kind, millis(chance, 40_000, 160_000)));
            faults.every.extend(each);
        };
        match misfortune {
            0 => {}
            1 => {
                add(&[Fault::Snapshot, Fault::Rewind, Fault::Clone, Fault::Replace]);
                faults.loses_disks = true;
                // Shorter than it takes to lose every disk that has an event.
                faults.partition_for = millis(chance, 500, 4_000);
            }
            2 => add(&[Fault::Rot, Fault::FullDisk, Fault::FailedSync, Fault::Starve]),
            _ => add(&[Fault::Flood, Fault::Lie, Fault::Clash, Fault::Forget]),
        }
        if chance.percent(30) {
            faults.ephemeral_from = 3;
        }
        faults
    }

    /// The faults of [`SimConfig::with_disasters`].
    pub(crate) fn disasters(chance: &mut Chance) -> Faults {
        let (seconds, has_outages) = (Duration::from_secs, chance.percent(40));
        let mut every = vec![
            (Fault::CutLinks, seconds(20)),
            (Fault::Crash, seconds(60)),
            (Fault::CutSession, seconds(6)),
            (Fault::Lead, seconds(15)),
            (Fault::LoseZone, seconds(chance.between(150, 400))),
            (Fault::LoseAllDisks, seconds(chance.between(300, 1_200))),
            (Fault::RestartSidecar, seconds(30)),
            (Fault::Hang, seconds(25)),
        ];
        if !has_outages {
            every.extend([(Fault::Partition, seconds(150)), (Fault::ReuseKey, seconds(15))]);
        }
        Faults {
            every,
            partition_for: seconds(10),
            down_for: seconds(chance.between(1, 10)),
            loses_disks: true,
            has_outages,
            log_events_max: chance.percent(50).then(|| chance.between(30, 80)),
            ephemeral_from: if has_outages { usize::MAX } else { 4 },
            publish_every: seconds(4),
            because_percent: if has_outages { 0 } else { 10 },
            epoch_lasts: seconds(chance.between(100, 200)),
            periods: Periods { membership: 2, ..USUAL },
            ..Faults::draw(chance)
        }
    }

    /// What [`SimConfig::month`] does to its fleet.
    pub(crate) fn month(epoch: Duration) -> Faults {
        let seconds = Duration::from_secs;
        let hours = |hours: u64| seconds(3_600 * hours);
        // Nothing strikes a host that is away, and with long epochs some are away for a week: then it takes
        // more strikes for 5,000 restarts and 2,000 replaced hosts.
        let (crash, replace) = if epoch > hours(2) { (250, 700) } else { (380, 1_050) };
        Faults {
            every: vec![
                (Fault::CutLinks, hours(1)),
                (Fault::Partition, hours(12)),
                (Fault::Crash, seconds(crash)),
                (Fault::Replace, seconds(replace)),
                (Fault::CutSession, hours(2)),
                (Fault::Timer, hours(24)),
                (Fault::Release, hours(7 * 24)),
                (Fault::Stale, hours(1)),
                (Fault::Play, hours(2)),
                (Fault::Look, hours(2)),
                (Fault::Lead, epoch / 8),
            ],
            latency: (Duration::from_millis(1), Duration::from_millis(20)),
            regions: false,
            byte_nanos: 8,
            disk_delay: (Duration::from_millis(1), Duration::from_millis(20)),
            stage_delay: (Duration::from_millis(5), Duration::from_millis(50)),
            // Shorter than it takes to replace every host that has an event.
            partition_for: seconds(120),
            down_for: seconds(20),
            away_one_in: 1_000,
            // Longer than anything is kept.
            away_max: epoch * 7,
            loses_disks: true,
            has_outages: false,
            log_events_max: None,
            steady: 3,
            ephemeral_from: usize::MAX,
            short_for: seconds(30),
            publish_every: hours(6),
            because_percent: 3,
            epoch_lasts: epoch,
            corrupt_percent: 5,
            repeat_percent: 5,
            unread_percent: 0,
            view_max: 5,
            periods: Periods { membership: 100, pulse: 60, redial: 30 },
        }
    }

    /// The faults of [`SimConfig::elastic`], for so many addresses.
    pub(crate) fn elastic(nodes: u32) -> Faults {
        let (minutes, replace) =
            (|count: u64| Duration::from_secs(60 * count), Duration::from_millis(1_780));
        Faults {
            every: vec![
                (Fault::Replace, replace),
                (Fault::Crash, minutes(10)),
                (Fault::CutLinks, minutes(1)),
                (Fault::CutSession, minutes(1)),
                (Fault::Look, minutes(5)),
                (Fault::Lead, minutes(60)),
            ],
            down_for: replace * nodes / 4,
            steady: 3,
            ephemeral_from: 3,
            publish_every: Duration::from_secs(20),
            because_percent: 10,
            periods: Periods { membership: 4, pulse: 4, redial: 4 },
            ..Faults::regions()
        }
    }

    /// A fleet in three regions that nothing happens to, with everything as it ships.
    pub(crate) fn regions() -> Faults {
        Faults {
            every: Vec::new(),
            latency: (Duration::ZERO, Duration::ZERO),
            regions: true,
            // A gigabit a second.
            byte_nanos: 8,
            disk_delay: (Duration::from_micros(500), Duration::from_millis(3)),
            stage_delay: (Duration::from_millis(4), Duration::from_millis(6)),
            partition_for: Duration::from_secs(60),
            // For good.
            down_for: Duration::from_secs(DAY),
            away_one_in: 0,
            away_max: Duration::ZERO,
            loses_disks: false,
            has_outages: false,
            log_events_max: None,
            steady: 0,
            ephemeral_from: usize::MAX,
            short_for: Duration::ZERO,
            publish_every: Duration::from_secs(DAY),
            because_percent: 0,
            epoch_lasts: Duration::from_secs(DAY),
            corrupt_percent: 0,
            repeat_percent: 0,
            unread_percent: 0,
            view_max: cairn_gossip::Config::new(super::node::address(0)).active_view_max,
            periods: USUAL,
        }
    }
}
