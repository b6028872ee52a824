//! The host of one fleet, with a private loopback interface, and the resource use of its processes.

use std::any::Any;
use std::path::Path;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use cairn_harness::Cli;
use cairn_tests::fleet::memory_directory;
use cairn_tests::network::{Network, sent_bytes};
use tempfile::TempDir;

/// Where the fleet runs. All that its processes say to each other passes this host's loopback.
const FLEET: u8 = 1;
/// Where that runs which is no part of it: etcd, and who listens to others' programs.
const BESIDE: u8 = 2;
/// Linux tells a process's time in these, on every machine.
const TICK: Duration = Duration::from_millis(10);

/// Hosts, files and processes of one fleet. Dropping it ends them all.
pub(crate) struct Machine {
    /// The ids of the processes whose cost counts.
    nodes: Vec<u32>,
    /// The owners of all processes.
    kept: Vec<Box<dyn Any>>,
    network: Network,
    directory: TempDir,
}

/// What a fleet had cost when it was looked at, or between two looks.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Cost {
    pub(crate) time: Duration,
    /// All bytes that its nodes sent to each other, with the headers of IP and TCP or UDP.
    pub(crate) wire_bytes: f64,
    pub(crate) processor: Duration,
}

impl Machine {
    pub(crate) fn new() -> Result<Machine> {
        let network = Network::new(BESIDE).context("hosts of its own, which only root can make")?;
        let directory = memory_directory("cairn-spread")?;
        Ok(Machine { nodes: Vec::new(), kept: Vec::new(), network, directory })
    }

    pub(crate) fn directory(&self) -> &Path {
        self.directory.path()
    }

    /// Runs programs on the fleet's host.
    pub(crate) fn on_fleet(&self) -> Cli {
        self.network.enter(Some(FLEET))
    }

    /// Runs programs on the host beside it.
    pub(crate) fn on_beside(&self) -> Cli {
        self.network.enter(Some(BESIDE))
    }

    /// The fleet's host as the one beside it sees it, and the other way round.
    pub(crate) fn addresses(&self) -> [std::net::Ipv4Addr; 2] {
        [FLEET, BESIDE].map(|host| self.network.address(host))
    }

    /// Starts etcd beside the fleet, so that its traffic does not count as gossip. Returns its endpoint.
    pub(crate) fn start_etcd(&mut self) -> Result<String> {
        let (etcd, endpoint) = self.network.spawn_etcd(BESIDE, self.directory())?;
        self.keep(etcd);
        Ok(endpoint)
    }

    /// Counts the cost of a process.
    pub(crate) fn node(&mut self, process: u32) {
        self.nodes.push(process);
    }

    /// Keeps a process or a fleet running until the machine is dropped.
    pub(crate) fn keep(&mut self, owner: impl Any) {
        self.kept.push(Box::new(owner));
    }

    pub(crate) fn node_count(&self) -> usize {
        self.nodes.len()
    }

    /// What all nodes cost since they began. `since` gives the time.
    pub(crate) fn cost(&self, since: Instant) -> Result<Cost> {
        let first = self.nodes.first().context("no node")?;
        // A number of bytes that a float holds for centuries.
        let wire_bytes = sent_bytes(*first, "lo")? as f64;
        let mut processor = Duration::ZERO;
        for id in &self.nodes {
            processor += processor_time(&std::fs::read_to_string(format!("/proc/{id}/stat"))?)?;
        }
        Ok(Cost { time: since.elapsed(), wire_bytes, processor })
    }

    /// Memory that is a node's alone and that no file backs, in the mean, in bytes.
    pub(crate) fn private_dirty_bytes(&self) -> Result<f64> {
        let mut kib = 0.0;
        for id in &self.nodes {
            let rollup = std::fs::read_to_string(format!("/proc/{id}/smaps_rollup"))?;
            let lines = rollup.lines().filter_map(|line| line.strip_prefix("Private_Dirty:"));
            let read = lines.filter_map(|rest| rest.split_whitespace().next()?.parse::<f64>().ok());
            kib += read.sum::<f64>();
        }
        Ok(kib * 1024.0 / self.nodes.len() as f64)
    }
}

impl Cost {
    /// What was added since `before`.
    pub(crate) fn since(self, before: Cost) -> Cost {
        Cost {
            time: self.time - before.time,
            wire_bytes: self.wire_bytes - before.wire_bytes,
            processor: self.processor.saturating_sub(before.processor),
        }
    }

    pub(crate) fn add(&mut self, other: Cost) {
        self.time += other.time;
        self.wire_bytes += other.wire_bytes;
        self.processor += other.processor;
    }

    /// Bytes, and seconds of processor, beyond what a fleet at rest costs in the same time.
    pub(crate) fn beyond(self, rest: Cost) -> (f64, f64) {
        let share = self.time.as_secs_f64() / rest.time.as_secs_f64();
        (
            self.wire_bytes - share * rest.wire_bytes,
            self.processor.as_secs_f64() - share * rest.processor.as_secs_f64(),
        )
    }
}

/// Time of a process and of its ended children, from `/proc/PID/stat`.
fn processor_time(stat: &str) -> Result<Duration> {
    // Before that stands the program's name, which may hold anything.
    let (_, rest) = stat.rsplit_once(')').context("no name in /proc/PID/stat")?;
    let ticks = rest.split_whitespace().skip(11).take(4).map(str::parse::<u32>);
    let ticks = ticks.collect::<Result<Vec<_>, _>>()?;
    ensure!(ticks.len() == 4, "no times in /proc/PID/stat");
    Ok(TICK * ticks.iter().sum::<u32>())
}
