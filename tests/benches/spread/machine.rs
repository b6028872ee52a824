//! The host of one fleet, with a private loopback interface, and the resource use of its processes.

use std::path::Path;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use cairn_tests::network::{Network, sent_bytes};
use tempfile::TempDir;
use tokio::process::{Child, Command};

/// Where the fleet runs. All that its processes say to each other passes this host's loopback.
const FLEET: u8 = 1;
/// Where that runs which is no part of it: etcd, and who listens to others' programs.
const BESIDE: u8 = 2;
/// Linux tells a process's time in these, on every machine.
const TICK: Duration = Duration::from_millis(10);

/// Hosts, files and processes of one fleet. Dropping it ends them all.
pub(crate) struct Machine {
    nodes: Vec<Child>,
    beside: Vec<Child>,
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
        let memory_disk = Path::new("/dev/shm");
        let on = if memory_disk.is_dir() { memory_disk.to_owned() } else { std::env::temp_dir() };
        let directory = tempfile::Builder::new().prefix("cairn-spread").tempdir_in(on)?;
        Ok(Machine { nodes: Vec::new(), beside: Vec::new(), network, directory })
    }

    pub(crate) fn directory(&self) -> &Path {
        self.directory.path()
    }

    /// A program on the fleet's host.
    pub(crate) fn on_fleet(&self, program: &Path) -> Command {
        self.network.run(Some(FLEET), program)
    }

    /// A program on the host beside it.
    pub(crate) fn on_beside(&self, program: &Path) -> Command {
        self.network.run(Some(BESIDE), program)
    }

    /// The fleet's host as the one beside it sees it, and the other way round.
    pub(crate) fn addresses(&self) -> [std::net::Ipv4Addr; 2] {
        [FLEET, BESIDE].map(|host| self.network.address(host))
    }

    /// Adds a node whose cost counts.
    pub(crate) fn node(&mut self, node: Child) {
        self.nodes.push(node);
    }

    /// Adds a process that only has to live as long.
    pub(crate) fn keep(&mut self, process: Child) {
        self.beside.push(process);
    }

    pub(crate) fn node_count(&self) -> usize {
        self.nodes.len()
    }

    fn ids(&self) -> Result<Vec<u32>> {
        self.nodes.iter().map(|node| node.id().context("a node has ended")).collect()
    }

    /// What all nodes cost since they began. `since` gives the time.
    pub(crate) fn cost(&self, since: Instant) -> Result<Cost> {
        let ids = self.ids()?;
        let first = ids.first().context("no node")?;
        // A number of bytes that a float holds for centuries.
        let wire_bytes = sent_bytes(*first, "lo")? as f64;
        let mut processor = Duration::ZERO;
        for id in ids {
            processor += processor_time(&std::fs::read_to_string(format!("/proc/{id}/stat"))?)?;
        }
        Ok(Cost { time: since.elapsed(), wire_bytes, processor })
    }

    /// Memory that is a node's alone and that no file backs, in the mean, in bytes.
    pub(crate) fn private_dirty_bytes(&self) -> Result<f64> {
        let mut kib = 0.0;
        for id in self.ids()? {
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
