//! The host of one fleet, with a private loopback interface, and the resource use of its processes.

use std::any::Any;
use std::collections::BTreeMap;
use std::path::Path;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use cairn_harness::Cli;
use cairn_tests::cpu::{Thread, threads};
use cairn_tests::fleet::memory_directory;
use cairn_tests::network::{Network, sent_bytes};
use tempfile::TempDir;

/// The fleet's host. All traffic between its processes crosses this host's loopback.
const FLEET: u8 = 1;
/// The host for auxiliary processes: etcd and the listeners for baseline programs.
const AUXILIARY: u8 = 2;
/// The unit of process times in `/proc`, on every Linux machine.
const TICK: Duration = Duration::from_millis(10);

/// Hosts, files and processes of one fleet, all cleaned up on drop.
pub(crate) struct Machine {
    /// Ids of the measured processes.
    nodes: Vec<u32>,
    /// The owners of all processes.
    owners: Vec<Box<dyn Any>>,
    network: Network,
    directory: TempDir,
}

/// A fleet's resource use, cumulative or between two samples.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Cost {
    pub(crate) time: Duration,
    /// Bytes sent between nodes, including IP and TCP or UDP headers.
    pub(crate) wire_bytes: f64,
    pub(crate) cpu: Duration,
}

impl Machine {
    pub(crate) fn new() -> Result<Machine> {
        let network = Network::new(AUXILIARY).context("network namespaces require root")?;
        let directory = memory_directory("cairn-bench")?;
        Ok(Machine { nodes: Vec::new(), owners: Vec::new(), network, directory })
    }

    pub(crate) fn directory(&self) -> &Path {
        self.directory.path()
    }

    pub(crate) fn on_fleet(&self) -> Cli {
        self.network.enter(Some(FLEET))
    }

    pub(crate) fn on_auxiliary(&self) -> Cli {
        self.network.enter(Some(AUXILIARY))
    }

    /// Returns the addresses of the fleet's host and the auxiliary host.
    pub(crate) fn addresses(&self) -> [std::net::Ipv4Addr; 2] {
        [FLEET, AUXILIARY].map(|host| self.network.address(host))
    }

    /// Starts etcd on the auxiliary host, so that its traffic does not count as gossip. Returns its endpoint.
    pub(crate) fn start_etcd(&mut self) -> Result<String> {
        let (etcd, endpoint) = self.network.spawn_etcd(AUXILIARY, self.directory())?;
        self.keep(etcd);
        Ok(endpoint)
    }

    /// Includes a process in the measurements.
    pub(crate) fn add_node(&mut self, process: u32) {
        self.nodes.push(process);
    }

    /// Replaces the measured processes.
    pub(crate) fn set_nodes(&mut self, processes: impl Iterator<Item = u32>) {
        self.nodes = processes.collect();
    }

    /// Keeps a process or a fleet running until the machine is dropped.
    pub(crate) fn keep(&mut self, owner: impl Any) {
        self.owners.push(Box::new(owner));
    }

    pub(crate) fn node_count(&self) -> usize {
        self.nodes.len()
    }

    /// Returns the cumulative resource use of all nodes, with the time measured from `since`.
    pub(crate) fn cost(&self, since: Instant) -> Result<Cost> {
        let wire_bytes = self.wire_bytes()?;
        let mut cpu = Duration::ZERO;
        for id in &self.nodes {
            cpu += cpu_time(&std::fs::read_to_string(format!("/proc/{id}/stat"))?)?;
        }
        Ok(Cost { time: since.elapsed(), wire_bytes, cpu })
    }

    /// Returns the bytes that the nodes have sent to each other.
    pub(crate) fn wire_bytes(&self) -> Result<f64> {
        // An `f64` represents any realistic byte count exactly.
        Ok(sent_bytes(*self.nodes.first().context("no node")?, "lo")? as f64)
    }

    /// Returns the live threads of all nodes, by id.
    pub(crate) fn threads(&self) -> Result<BTreeMap<u32, Thread>> {
        let mut all = BTreeMap::new();
        for id in &self.nodes {
            all.extend(threads(*id)?);
        }
        Ok(all)
    }

    /// Returns the mean private dirty memory per node, in bytes.
    pub(crate) fn private_dirty_bytes(&self) -> Result<f64> {
        Ok(self.private_dirty_by_node()?.iter().sum::<f64>() / self.nodes.len() as f64)
    }

    pub(crate) fn private_dirty_by_node(&self) -> Result<Vec<f64>> {
        let mut bytes = Vec::new();
        for id in &self.nodes {
            let rollup = std::fs::read_to_string(format!("/proc/{id}/smaps_rollup"))?;
            let lines = rollup.lines().filter_map(|line| line.strip_prefix("Private_Dirty:"));
            let read = lines.filter_map(|rest| rest.split_whitespace().next()?.parse::<f64>().ok());
            bytes.push(read.sum::<f64>() * 1024.0);
        }
        Ok(bytes)
    }
}

impl Cost {
    /// Returns the increase since `before`.
    pub(crate) fn since(self, before: Cost) -> Cost {
        Cost {
            time: self.time - before.time,
            wire_bytes: self.wire_bytes - before.wire_bytes,
            cpu: self.cpu.saturating_sub(before.cpu),
        }
    }

    pub(crate) fn add(&mut self, other: Cost) {
        self.time += other.time;
        self.wire_bytes += other.wire_bytes;
        self.cpu += other.cpu;
    }

    /// Returns the bytes and CPU seconds in excess of an idle fleet's over the same time.
    pub(crate) fn above_idle(self, idle: Cost) -> (f64, f64) {
        let share = self.time.as_secs_f64() / idle.time.as_secs_f64();
        (
            self.wire_bytes - share * idle.wire_bytes,
            self.cpu.as_secs_f64() - share * idle.cpu.as_secs_f64(),
        )
    }
}

/// Parses the CPU time of a process and its reaped children from `/proc/PID/stat`.
fn cpu_time(stat: &str) -> Result<Duration> {
    // Skip the command name, which may contain any character.
    let (_, rest) = stat.rsplit_once(')').context("no name in /proc/PID/stat")?;
    let ticks = rest.split_whitespace().skip(11).take(4).map(str::parse::<u32>);
    let ticks = ticks.collect::<Result<Vec<_>, _>>()?;
    ensure!(ticks.len() == 4, "no times in /proc/PID/stat");
    Ok(TICK * ticks.iter().sum::<u32>())
}
